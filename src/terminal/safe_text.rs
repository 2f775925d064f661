//! Escapes untrusted text, such as paths and znode data, so that it cannot send control sequences to a terminal.

use std::fmt::{self, Write};

use serde::Serialize;

/// How many bytes of the data of a znode are shown in a table.
const DATA_BYTES_MAX: usize = 80;

/// Shows text with its control characters escaped, for example as `\n` or `\u{1b}`.
pub(crate) struct Safe<'a>(pub(crate) &'a str);

impl fmt::Display for Safe<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        while let Some(at) = rest.find(is_harmful) {
            let (plain, others) = rest.split_at(at);
            f.write_str(plain)?;
            let mut others = others.chars();
            if let Some(c) = others.next() {
                write!(f, "{}", c.escape_debug())?;
            }
            rest = others.as_str();
        }
        f.write_str(rest)
    }
}

/// Control characters, and those that change the direction in which the rest of a line is shown.
pub(crate) fn is_harmful(c: char) -> bool {
    !c.is_ascii_graphic()
        && (c.is_control() || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'))
}

/// Shows the beginning of a znode's data in quotes: as text, or in hexadecimal if it is not UTF-8.
pub(crate) struct ShortData<'a>(pub(crate) &'a [u8]);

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

/// One line of JSON, in which all control characters are escaped.
pub(crate) fn json_line(value: &impl Serialize) -> serde_json::Result<String> {
    let mut line = serde_json::to_string(value)?;
    // JSON itself allows some of them. They can only be inside strings.
    if line.contains(is_harmful) {
        let mut escaped = String::with_capacity(line.len() + 8);
        for c in line.chars() {
            let _infallible =
                if is_harmful(c) { write!(escaped, "\\u{:04x}", u32::from(c)) } else { escaped.write_char(c) };
        }
        line = escaped;
    }
    line.push('\n');
    Ok(line)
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
    fn long_data_are_cut_between_characters() {
        assert_eq!(ShortData(b"x\ty").to_string(), "\"x\\ty\"");
        assert_eq!(ShortData(b"\xff\0").to_string(), "0xff00");
        let long = "ü".repeat(41);
        assert_eq!(ShortData(&long.as_bytes()[1..]).to_string().len(), 2 + 2 * DATA_BYTES_MAX + "…".len());
        let long = format!("x{long}");
        assert_eq!(ShortData(long.as_bytes()).to_string(), format!("\"x{}\"…", "ü".repeat(39)));
    }
}
