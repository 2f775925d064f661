//! Escapes untrusted text, such as paths and znode data, so that it cannot move the cursor, reorder a line or hide anything.

use std::fmt::{self, Write};
use std::io;

use serde::Serialize;
use zkd_core::wire::text::is_harmful;

/// How many bytes of the data of a znode are shown in a table.
const DATA_BYTES_MAX: usize = 80;

/// Shows text on one line, with its control characters and invisible characters escaped, for example as `\n` or `\u{1b}`.
pub struct Safe<'a>(pub &'a str);

impl fmt::Display for Safe<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_escaped(f, self.0, is_harmful)
    }
}

/// Like [`Safe`], but keeps line ends and tabs.
pub struct SafeLines<'a>(pub &'a str);

impl fmt::Display for SafeLines<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_escaped(f, &self.0.replace("\r\n", "\n"), |c| is_harmful(c) && !matches!(c, '\n' | '\t'))
    }
}

/// Whether text has only the characters from the space to `~`. Most does, and this is much faster than decoding each character.
#[must_use]
pub fn is_printable_ascii(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    text.bytes().fold(true, |is_printable, byte| is_printable & matches!(byte, b' '..=b'~'))
}

fn write_escaped(f: &mut fmt::Formatter<'_>, text: &str, is_escaped: impl Fn(char) -> bool) -> fmt::Result {
    if is_printable_ascii(text) {
        return f.write_str(text);
    }
    let mut plain_from = 0;
    for (at, c) in text.char_indices().filter(|(_, c)| is_escaped(*c)) {
        f.write_str(&text[plain_from..at])?;
        // `escape_debug` has the short forms such as `\n`, but leaves some invisible characters as they are.
        if c.is_ascii() { write!(f, "{}", c.escape_debug()) } else { write!(f, "{}", c.escape_unicode()) }?;
        plain_from = at + c.len_utf8();
    }
    f.write_str(&text[plain_from..])
}

/// Writes text as [`SafeLines`]. Each write must end between two characters, as those of `write!` do.
pub struct SafeWriter<W>(pub W);

impl<W: io::Write> io::Write for SafeWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        write!(self.0, "{}", SafeLines(&String::from_utf8_lossy(bytes))).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Shows the beginning of a znode's data in quotes: as text, or in hexadecimal if it is not UTF-8.
pub struct ShortData<'a>(pub &'a [u8]);

impl fmt::Display for ShortData<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = &self.0[..self.0.len().min(DATA_BYTES_MAX)];
        let text = match std::str::from_utf8(shown) {
            Ok(text) => Some(text),
            // The cut can be inside a character.
            Err(error) if error.error_len().is_none() && shown.len() < self.0.len() => {
                std::str::from_utf8(&shown[..error.valid_up_to()]).ok()
            }
            Err(_) => None,
        };
        match text {
            Some(text) => write!(f, "\"{}\"", Safe(text))?,
            None => write!(f, "0x{}", hex::encode(shown))?,
        }
        f.write_str(if shown.len() < self.0.len() { "…" } else { "" })
    }
}

/// One line of JSON, in which all harmful characters are escaped.
pub fn json_line(value: &impl Serialize) -> serde_json::Result<String> {
    serde_json::to_string(value).map(finish_json)
}

/// Like [`json_line`], but indented over several lines.
pub fn json_document(value: &impl Serialize) -> serde_json::Result<String> {
    serde_json::to_string_pretty(value).map(finish_json)
}

/// Escapes the harmful characters that JSON itself allows, and adds a line end. They can only be inside strings.
fn finish_json(mut json: String) -> String {
    let is_escaped = |c: char| c > '~' && is_harmful(c);
    if !is_printable_ascii(&json) && json.contains(is_escaped) {
        let mut escaped = String::with_capacity(json.len() + 8);
        for c in json.chars() {
            let _infallible = match is_escaped(c) {
                true => c.encode_utf16(&mut [0; 2]).iter().try_for_each(|unit| write!(escaped, "\\u{unit:04x}")),
                false => escaped.write_char(c),
            };
        }
        json = escaped;
    }
    json.push('\n');
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminals_get_no_control_characters() {
        let text = "/a\u{1b}[2J\n\u{9b}2J\u{202e}/ü \"x\"";
        assert_eq!(Safe(text).to_string(), "/a\\u{1b}[2J\\n\\u{9b}2J\\u{202e}/ü \"x\"");
        assert_eq!(json_line(&text).expect("a string"), "\"/a\\u001b[2J\\n\\u009b2J\\u202e/ü \\\"x\\\"\"\n");
    }

    #[test]
    fn every_harmful_character_becomes_visible_and_json_keeps_its_meaning() {
        let text: String = ('\0'..=char::MAX).filter(|c| is_harmful(*c)).collect();
        assert!(Safe(&text).to_string().chars().all(|c| c.is_ascii_graphic()));
        for json in [json_line(&[&text]), json_document(&[&text])] {
            let json = json.expect("a list");
            assert!(json.chars().all(|c| c.is_ascii_graphic() || c == ' ' || c == '\n'));
            assert_eq!(serde_json::from_str::<[String; 1]>(&json).expect("valid")[0], text);
        }
    }

    #[test]
    fn lines_and_tabs_can_be_kept() {
        assert_eq!(SafeLines("a\tb\r\n\u{1b}[2J\rc\n").to_string(), "a\tb\n\\u{1b}[2J\\rc\n");
        let mut out = SafeWriter(Vec::new());
        io::Write::write_all(&mut out, "日本\u{202e}\n".as_bytes()).expect("written");
        assert_eq!(out.0, "日本\\u{202e}\n".as_bytes());
    }

    #[test]
    fn long_data_are_cut_between_characters() {
        assert_eq!(ShortData(b"x\ty").to_string(), "\"x\\ty\"");
        assert_eq!(ShortData(b"\xff\0").to_string(), "0xff00");
        let long = "ü".repeat(41);
        assert_eq!(ShortData(&long.as_bytes()[1..]).to_string().len(), 2 + 2 * DATA_BYTES_MAX + "…".len());
        let long = format!("x{long}");
        assert_eq!(ShortData(long.as_bytes()).to_string(), format!("\"x{}\"…", "ü".repeat(39)));
    }
}
