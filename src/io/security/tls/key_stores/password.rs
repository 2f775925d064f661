//! The passwords of stores: how files hold them, and how formats encode them.

use zeroize::Zeroizing;

use super::SecretBytes;

/// The passwords that a file may mean, the most likely first. A byte order mark, line ends and spaces around the text are
/// usually an editor's. But Apache removes only one line feed, and so does `openssl -passout file:`, so a store may have been
/// made with the rest.
pub(super) fn passwords_in(file: &[u8]) -> Vec<Zeroizing<String>> {
    let text = decode(file);
    let line = text.trim_end_matches(['\n', '\r']);
    let clean = line.trim_start_matches('\u{feff}');
    let mut passwords = vec![Zeroizing::new(clean.to_owned())];
    for other in [text.strip_suffix('\n').unwrap_or(&text), line, clean.trim()] {
        // An empty password would switch off the integrity check of JKS.
        if !other.is_empty() && !passwords.iter().any(|known| known.as_str() == other) {
            passwords.push(Zeroizing::new(other.to_owned()));
        }
    }
    passwords
}

/// Decodes like [`zkd_core::config::decode`], but keeps every character and leaves no copy behind.
fn decode(file: &[u8]) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(2 * file.len()));
    let unit: Option<fn([u8; 2]) -> u16> = match file {
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => Some(u16::from_be_bytes),
        _ => None,
    };
    match (unit, str::from_utf8(file)) {
        (Some(unit), _) => {
            let characters = char::decode_utf16(file.as_chunks().0.iter().copied().map(unit));
            text.extend(characters.map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)));
        }
        (None, Ok(utf8)) => text.push_str(utf8),
        (None, Err(_)) => text.extend(file.iter().copied().map(char::from)),
    }
    text
}

/// UTF-16 with the high byte first, as JKS and PKCS#12 hash passwords.
pub(super) fn utf16_bytes(units: impl Iterator<Item = u16> + Clone) -> SecretBytes {
    let mut bytes = Zeroizing::new(Vec::with_capacity(2 * units.clone().count()));
    units.for_each(|unit| bytes.extend_from_slice(&unit.to_be_bytes()));
    bytes
}
