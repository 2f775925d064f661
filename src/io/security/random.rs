//! Random numbers for secrets.

use std::io;

/// Cryptographically secure random bytes. Shortly after boot, this may block until the kernel has enough entropy.
///
/// # Errors
/// When the system has no random numbers, for example because its kernel is older than Linux 3.17.
pub fn secret_bytes<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    crate::platform::fill_random(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_are_random() {
        // A byte is zero ten times in a row in one case of 10^24.
        let mut seen = [0; 300];
        for _attempt in 0..10 {
            let drawn = secret_bytes::<300>().expect("random numbers");
            seen.iter_mut().zip(drawn).for_each(|(seen, byte)| *seen |= byte);
        }
        assert!(!seen.contains(&0), "{seen:?}");
    }
}
