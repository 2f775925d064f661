//! Turns the bytes of files that people save into text.

use encoding_rs::{Encoding, UTF_8};

/// What to say of a file for which [`is_unmarked_utf16`] holds.
pub const UNMARKED_UTF16: &str = "in UTF-16 without a byte-order mark; save it as UTF-8";

/// Decodes UTF-8 or UTF-16, as the byte-order mark says. Bytes that are not valid UTF-8 are ISO-8859-1, the encoding that Java
/// assumes for every zoo.cfg.
#[must_use]
pub fn text_of(bytes: &[u8]) -> String {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let bytes = &bytes[mark_bytes..];
    if encoding == UTF_8 && str::from_utf8(bytes).is_err() {
        return encoding_rs::mem::decode_latin1(bytes).into_owned();
    }
    // `echo >> FILE` leaves half a unit at the end of UTF-16.
    let bytes = if encoding == UTF_8 { bytes } else { bytes.as_chunks::<2>().0.as_flattened() };
    encoding.decode_without_bom_handling(bytes).0.into_owned()
}

/// The same for a file with lines. A single carriage return ends a line, as in Java.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    let text = text_of(bytes);
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text }
}

/// Whether a file begins with two ASCII characters in UTF-16. Read as UTF-8, it would have no known key.
#[must_use]
pub const fn is_unmarked_utf16(bytes: &[u8]) -> bool {
    matches!(bytes, [1..0x80, 0, 1..0x80, 0, ..] | [0, 1..0x80, 0, 1..0x80, ..])
}

/// The directories that an Apache server may have created for a non-ASCII path in a UTF-8 zoo.cfg. Java reads the file as
/// ISO-8859-1, so each byte of the path becomes a character. On disk this character has two bytes, or is a question mark if
/// the server ran without a locale. Returns nothing for an ASCII path.
#[must_use]
pub fn java_path_variants(path: &str) -> Vec<String> {
    if path.is_ascii() {
        return Vec::new();
    }
    let marks = |text: &str| text.chars().map(|c| if c.is_ascii() { c } else { '?' }).collect::<String>();
    let by_bytes: String = path.bytes().map(char::from).collect();
    let by_units = path.encode_utf16().map(|unit| u8::try_from(unit).ok().filter(u8::is_ascii).map_or('?', char::from));
    let mut variants = vec![marks(&by_bytes), marks(path), by_units.collect(), by_bytes];
    variants.dedup();
    variants
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_encodings_give_the_same_text() {
        let text = "dataDir=/é\ntickTime=5\n";
        let units: Vec<_> = text.encode_utf16().collect();
        let little: Vec<_> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<_> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        let latin_1: Vec<_> = text.chars().map(|c| u8::try_from(u32::from(c)).expect("in ISO-8859-1")).collect();
        let marked = |mark: &[u8], text: &[u8]| [mark, text].concat();
        for bytes in [
            text.as_bytes().to_vec(),
            marked(b"\xef\xbb\xbf", text.as_bytes()),
            marked(b"\xff\xfe", &little),
            marked(b"\xfe\xff", &big),
            latin_1,
            text.replace('\n', "\r").into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
        ] {
            assert_eq!(decode(&bytes), text, "{bytes:?}");
        }
        assert_eq!((decode(b"").as_str(), decode(b"\0").as_str(), decode(b"\xff\xfea").as_str()), ("", "\0", ""));
        assert!(is_unmarked_utf16(&little) && is_unmarked_utf16(&big) && !is_unmarked_utf16(b"a\0\0\0"));
    }

    #[test]
    fn java_misreads_a_path_that_is_not_ascii() {
        assert_eq!(java_path_variants("/data"), Vec::<String>::new());
        assert_eq!(java_path_variants("/é"), ["/??", "/?", "/Ã©"]);
    }
}
