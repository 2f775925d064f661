//! Decodes configuration files in the encodings that editors write.

/// Decodes UTF-8 and UTF-16 in both byte orders, with or without a byte-order mark. Anything else is ISO-8859-1, the encoding
/// that Java assumes for every zoo.cfg. A single carriage return ends a line, as in Java.
#[must_use]
pub fn decode(bytes: &[u8]) -> String {
    let text = match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        // Without a mark, the zero byte shows the byte order: the first character of a configuration file is in ASCII.
        [first, 0, ..] if *first != 0 => utf16(bytes, u16::from_le_bytes),
        [0, first, ..] if *first != 0 => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes),
    };
    if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text }
}

fn utf8(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let (units, _) = bytes.as_chunks();
    char::decode_utf16(units.iter().copied().map(unit)).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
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
    vec![marks(&by_bytes), marks(path), by_bytes]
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
            little,
            big,
            latin_1,
            text.replace('\n', "\r").into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
        ] {
            assert_eq!(decode(&bytes), text, "{bytes:?}");
        }
        assert_eq!((decode(b"").as_str(), decode(b"\0").as_str(), decode(b"\xff\xfea").as_str()), ("", "\0", ""));
    }

    #[test]
    fn java_misreads_a_path_that_is_not_ascii() {
        assert_eq!(java_path_variants("/data"), Vec::<String>::new());
        assert_eq!(java_path_variants("/é"), ["/??", "/?", "/Ã©"]);
    }
}
