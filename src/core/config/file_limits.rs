//! The limits on a file with settings, in either format, and on how much of it a message repeats.

use std::borrow::Cow;

use super::Setting;

/// An ensemble of 255 servers with groups and weights needs fewer than 1,000.
const SETTINGS_MAX: usize = 5000;
const KEY_BYTES_MAX: usize = 512;
/// How much of the beginning and of the end of a long text a message keeps, bytes.
const KEPT_BYTES: usize = 1000;

/// Fails if `key` is too long, or no setting may follow the `earlier` ones.
pub(super) fn check_next(earlier: &[Setting], key: &str) -> Result<(), String> {
    if earlier.len() >= SETTINGS_MAX {
        return Err(format!("more than {SETTINGS_MAX} settings; this does not look like a configuration file"));
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(format!("the key is longer than {KEY_BYTES_MAX} bytes"));
    }
    Ok(())
}

/// Leaves out the middle of a line that quotes a very long value.
#[must_use]
pub fn abridged(line: &str) -> Cow<'_, str> {
    if line.len() <= 4 * KEPT_BYTES {
        return Cow::Borrowed(line);
    }
    let head = line.floor_char_boundary(KEPT_BYTES);
    let tail = line.ceil_char_boundary(line.len() - KEPT_BYTES);
    Cow::Owned(format!("{}[{} more bytes]{}", &line[..head], tail - head, &line[tail..]))
}
