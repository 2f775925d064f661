//! The passwords of stores: how files hold them, and how formats encode them.

use zeroize::Zeroizing;
use zkd_core::config::text_of;

use super::SecretBytes;

/// The passwords that a file may mean, the most likely first. A byte order mark, line ends and spaces around the text are
/// usually an editor's. But Apache removes only one line feed, and so does `openssl -passout file:`, so a store may have been
/// made with the rest.
pub(super) fn passwords_in(file: &[u8]) -> Vec<Zeroizing<String>> {
    let text = Zeroizing::new(text_of(file));
    let clean = text.trim_start_matches('\u{feff}').trim_end_matches(['\n', '\r']);
    let with_mark = str::from_utf8(file).unwrap_or(&text);
    let mut passwords = vec![Zeroizing::new(clean.to_owned())];
    for other in
        [with_mark.strip_suffix('\n').unwrap_or(with_mark), with_mark.trim_end_matches(['\n', '\r']), clean.trim()]
    {
        // An empty password would switch off the integrity check of JKS.
        if !other.is_empty() && !passwords.iter().any(|known| known.as_str() == other) {
            passwords.push(Zeroizing::new(other.to_owned()));
        }
    }
    passwords
}

/// UTF-16 with the high byte first, as JKS and PKCS#12 hash passwords.
pub(super) fn utf16_bytes(units: impl Iterator<Item = u16> + Clone) -> SecretBytes {
    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * units.clone().count()));
    units.for_each(|unit| bytes.extend_from_slice(&unit.to_be_bytes()));
    bytes
}
