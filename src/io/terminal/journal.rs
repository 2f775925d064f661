//! Standard error as a connection to journald: systemd.exec(5), sd-daemon(3).

use std::sync::LazyLock;

use tracing::Level;

/// Children inherit the variable, so it has to be compared with standard error.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let own = rustix::fs::fstat(std::io::stderr()).map(|stream| format!("{}:{}", stream.st_dev, stream.st_ino));
    own.is_ok_and(|own| std::env::var("JOURNAL_STREAM") == Ok(own))
});

/// Whether standard error is connected to journald.
pub fn is_journal() -> bool {
    *IS_JOURNAL
}

/// What a line begins with, to tell journald its priority. It is empty for any other output.
pub fn priority_prefix(level: Level) -> &'static str {
    match level {
        _ if !is_journal() => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}
