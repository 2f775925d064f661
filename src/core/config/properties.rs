//! Parses Java properties files, the format of zoo.cfg.

use super::apache_view::is_path_key;
use super::file_limits::check_next;
use super::{ConfigError, Key, Setting, SettingSource, subject};

/// Parses all settings, in the order of the file.
pub(super) fn parse(file: &str, text: &str) -> Result<Vec<Setting>, ConfigError> {
    let mut settings = Vec::new();
    for line in lines(text) {
        let Some(logical) = &line.logical else { continue };
        let place = SettingSource::Line(file.to_owned(), line.number);
        let (key, value) = split(logical);
        let refuse = |reason| ConfigError::Syntax { place: place.clone(), reason };
        let key = unescape(key, false).map_err(refuse)?;
        check_next(&settings, &key).map_err(refuse)?;
        let has_subject = Key::find(&key).is_some_and(|row| row.is_shared) && subject::has_subject(&key, value);
        let value = unescape(value, has_subject).map_err(refuse)?;
        let value = trimmed_value(&key, &value).to_owned();
        settings.push(Setting { place, key, value });
    }
    Ok(settings)
}

/// Java removes only control characters and ASCII spaces, so a no-break space belongs to a path or a password. In other values,
/// it comes from pasting.
fn trimmed_value<'a>(key: &str, value: &'a str) -> &'a str {
    let is_free_text = is_path_key(key) || key.ends_with("assword");
    value.trim_matches(|c: char| c <= ' ' || !is_free_text && c.is_whitespace())
}

/// Parses a properties file that is not a server's configuration, into keys and values.
///
/// # Errors
/// The first syntax error.
pub fn parse_properties(file: &str, text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    let settings = parse(file, text)?;
    Ok(settings.into_iter().map(|setting| (setting.key, setting.value)).collect())
}

/// Returns `text` without the settings whose keys `is_dropped` selects. Everything else stays unchanged, with comments.
pub(super) fn without(text: &str, is_dropped: impl Fn(&str) -> bool) -> String {
    let stays = |line: &PropertyLine<'_>| match &line.logical {
        Some(logical) => !unescape(split(logical).0, false).is_ok_and(|key| is_dropped(&key)),
        None => true,
    };
    lines(text).filter(stays).map(|line| line.raw).collect()
}

/// A value of a properties file. It is in ASCII, because Java reads these files as ISO-8859-1.
#[must_use]
pub fn escaped_value(value: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}

/// What becomes of a setting in a file.
pub(super) enum LineEdit {
    Keep,
    /// Each of its lines gets a `#`.
    CommentOut,
    /// This text, with its line end, takes its place.
    Replace(String),
}

/// Returns `text` after the edits. `edit` gets the line number and the key of each setting.
pub(super) fn edited(text: &str, edit: impl Fn(usize, &str) -> LineEdit) -> String {
    let shown = |line: PropertyLine<'_>| {
        let key = line.logical.as_ref().and_then(|logical| unescape(split(logical).0, false).ok());
        match key.map_or(LineEdit::Keep, |key| edit(line.number, &key)) {
            LineEdit::Keep => line.raw.to_owned(),
            LineEdit::CommentOut => line.raw.split_inclusive('\n').flat_map(|part| ["#", part]).collect(),
            LineEdit::Replace(new) => new,
        }
    };
    lines(text).map(shown).collect()
}

/// Returns `text` with the comments emptied, because a comment may contain an old password. Line numbers are preserved.
pub(super) fn without_comments(text: &str) -> String {
    let shown = |line: PropertyLine<'_>| match line.raw.trim_start().chars().next() {
        Some(mark) if line.logical.is_none() => {
            format!("{mark}{}", if line.raw.ends_with(['\n', '\r']) { "\n" } else { "" })
        }
        _ => line.raw.to_owned(),
    };
    lines(text).map(shown).collect()
}

/// A setting with all its continuation lines, or a line without a setting.
struct PropertyLine<'a> {
    /// The number of the first line, from 1.
    number: usize,
    /// The unchanged text with its line ends.
    raw: &'a str,
    /// Key and value; `None` for comments and empty lines.
    logical: Option<String>,
}

fn lines(text: &str) -> impl Iterator<Item = PropertyLine<'_>> {
    let mut rest = text;
    let mut next = 1;
    std::iter::from_fn(move || {
        let number = next;
        // Counts the first physical line of a text, and returns its length with its line end.
        let mut take = |from: &str| {
            next += 1;
            let end = from.find(['\n', '\r']).map_or(from.len(), |end| end + 1);
            if from[..end].ends_with('\r') && from[end..].starts_with('\n') { end + 1 } else { end }
        };
        if rest.is_empty() {
            return None;
        }
        let mut end = take(rest);
        let start = trimmed(&rest[..end]);
        let is_setting = !start.is_empty() && !start.starts_with(['#', '!']);
        let mut logical = is_setting.then(|| start.to_owned());
        // The backslashes before the last physical line are paired, so they need not be counted again.
        let mut last = 0;
        while let Some(logical) = logical.as_mut().filter(|logical| continues(&logical[last..])) {
            logical.pop();
            last = logical.len();
            if end == rest.len() {
                break;
            }
            let more = end + take(&rest[end..]);
            logical.push_str(trimmed(&rest[end..more]));
            end = more;
        }
        let (raw, after) = rest.split_at(end);
        rest = after;
        Some(PropertyLine { number, raw, logical })
    })
}

/// Removes the blanks at the beginning of a line, and its line end.
fn trimmed(line: &str) -> &str {
    let line = line.strip_suffix('\n').unwrap_or(line);
    line.strip_suffix('\r').unwrap_or(line).trim_start_matches(BLANKS)
}

const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];

/// Whether the next line continues this one: it ends with an odd number of backslashes.
fn continues(line: &str) -> bool {
    line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1
}

/// Splits a line into key and value, still with escapes. The key ends before the first `=`, `:` or blank that is not escaped.
/// After it, blanks with at most one `=` or `:` among them separate it from the value.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c| {
        let is_end = !escaped && (BLANKS.contains(&c) || c == '=' || c == ':');
        escaped = c == '\\' && !escaped;
        is_end
    });
    let Some(end) = end else { return (line, "") };
    let rest = line[end..].trim_start_matches(BLANKS);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (&line[..end], value.trim_start_matches(BLANKS))
}

/// Java drops a backslash that begins no escape. In a pasted subject, that would leave an id that matches nobody.
fn unescape(text: &str, has_subject: bool) -> Result<String, String> {
    // As in Java, an escape stands for a unit of UTF-16, so a character above U+FFFF takes two.
    let mut units = Vec::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let follows_backslash = units.last() == Some(&u16::from(b'\\'));
        let is_escape_of_subject = || has_subject && !follows_backslash && subject::is_escape(chars.as_str());
        if c != '\\' || is_escape_of_subject() {
            units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
            continue;
        }
        let c = match chars.next() {
            Some('t') => '\t',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('f') => '\u{c}',
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                let mut unit = [0; 2];
                hex::decode_to_slice(&digits, &mut unit).map_err(|_| format!("malformed \\u escape: \\u{digits}"))?;
                units.push(u16::from_be_bytes(unit));
                continue;
            }
            Some(other) => other,
            None => break,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    Ok(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(usize, String, String)> {
        let settings = parse("f", text).unwrap();
        let line = |place| if let SettingSource::Line(_, line) = place { line } else { 0 };
        settings.into_iter().map(|s| (line(s.place), s.key, s.value)).collect()
    }

    #[test]
    fn keys_end_at_an_equals_sign_a_colon_or_a_blank() {
        for line in ["a=b", "a:b", "a b", "a = b", " a\t:  b ", "a\u{c}=b"] {
            assert_eq!(pairs(line), [(1, "a".to_owned(), "b".to_owned())], "{line:?}");
        }
        assert_eq!(pairs("a==b"), [(1, "a".to_owned(), "=b".to_owned())]);
        assert_eq!(pairs("a"), [(1, "a".to_owned(), String::new())]);
        assert_eq!(pairs("a\\=b=c"), [(1, "a=b".to_owned(), "c".to_owned())]);
    }

    #[test]
    fn comments_continuations_and_escapes() {
        let text = "# x\n! y\n\na=1,\\\n   2\nb=c\\\\\nd=\\u0041\\t\\q\n";
        let expected = [(4, "a", "1,2"), (6, "b", "c\\"), (7, "d", "A\tq")];
        assert_eq!(pairs(text), expected.map(|(line, key, value)| (line, key.to_owned(), value.to_owned())));
        assert!(parse("f", "a=\\u00g0").is_err());
    }

    #[test]
    fn escapes_and_spaces_are_read_as_java_reads_them() {
        let value = |line: &str| pairs(line).remove(0).2;
        assert_eq!(value("dataDir=/\\uD83D\\uDE00"), "/😀");
        assert_eq!(escaped_value("/😀é"), "/\\ud83d\\ude00\\u00e9");
        assert_eq!(value("dataDir=/a\u{a0} \u{1a}"), "/a\u{a0}");
        assert_eq!(value("ssl.keyStore.password=\\u3000a"), "\u{3000}a");
        assert_eq!(value("sslQuorum=true\u{a0}"), "true");
        assert!(parse("f", "a=\\u+041").is_err());
    }

    #[test]
    fn a_carriage_return_alone_ends_a_line() {
        let text = "# x\ra=1\\\r 2\r\nb=3\r\r\nc=4";
        let expected = [(2, "a", "12"), (4, "b", "3"), (6, "c", "4")];
        assert_eq!(pairs(text), expected.map(|(line, key, value)| (line, key.to_owned(), value.to_owned())));
        assert_eq!(without(text, |key| key == "a"), "# x\rb=3\r\r\nc=4");
    }

    #[test]
    fn dropping_a_setting_leaves_the_rest_unchanged() {
        let text = "# x\r\n a = 1\\\n  2\nb=c\\\\\n\n\\u0061 7\n d : e";
        assert_eq!(without(text, |key| key == "a"), "# x\r\nb=c\\\\\n\n d : e");
        assert_eq!(without(text, |_| false), text);
        assert_eq!(without("a=\\", |_| false), "a=\\");
        assert_eq!(
            without("a=1\\\n#2\nb=3", |key| key == "a"),
            "b=3",
            "a continuation line that begins with # is not a comment"
        );
    }
}
