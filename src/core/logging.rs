//! The macros of `tracing`, with targets that begin with `zkd::` like those of the rest of the server. Operators' log filters name
//! these targets, so they must not depend on the crate that a module is in.

const CRATE: &str = env!("CARGO_CRATE_NAME");
const PROGRAM: &[u8] = b"zkd";

pub(crate) const fn target_length(module: &str) -> usize {
    module.len() - CRATE.len() + PROGRAM.len()
}

/// The path of a module, with the program's name in place of the crate's.
pub(crate) const fn target_bytes<const N: usize>(module: &str) -> [u8; N] {
    let mut target = [0; N];
    let (program, path) = target.split_at_mut(PROGRAM.len());
    program.copy_from_slice(PROGRAM);
    path.copy_from_slice(module.as_bytes().split_at(CRATE.len()).1);
    target
}

macro_rules! log_target {
    () => {{
        const BYTES: [u8; $crate::logging::target_length(module_path!())] =
            $crate::logging::target_bytes(module_path!());
        const TARGET: &str = match str::from_utf8(&BYTES) {
            Ok(target) => target,
            Err(_) => module_path!(),
        };
        TARGET
    }};
}

macro_rules! error {
    ($($event:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::ERROR, $($event)+) };
}

macro_rules! warn {
    ($($event:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::WARN, $($event)+) };
}

macro_rules! info {
    ($($event:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::INFO, $($event)+) };
}

macro_rules! debug {
    ($($event:tt)+) => { tracing::event!(target: log_target!(), tracing::Level::DEBUG, $($event)+) };
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_target_begins_with_the_name_of_the_program() {
        assert_eq!(log_target!(), "zkd::logging::tests");
    }
}
