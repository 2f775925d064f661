//! Parses Java properties files, the format of zoo.cfg.

use super::{ConfigError, Key, Setting, SettingSource, subject};

/// The most settings in a file. An ensemble of 255 servers with groups and weights needs fewer than 1,000.
const SETTINGS_MAX: usize = 5000;

/// Parses all settings, in the order of the file.
pub(super) fn parse(file: &str, text: &str) -> Result<Vec<Setting>, ConfigError> {
    let mut settings = Vec::new();
    for line in lines(text) {
        let Some(logical) = &line.logical else { continue };
        let place = SettingSource::Line(file.to_owned(), line.number);
        if settings.len() == SETTINGS_MAX {
            let reason = format!("more than {SETTINGS_MAX} settings; this does not look like a configuration file");
            return Err(ConfigError::Syntax { place, reason });
        }
        let (key, value) = split(logical);
        let refuse = |reason| ConfigError::Syntax { place: place.clone(), reason };
        let key = unescape(key, false).map_err(refuse)?;
        let has_subject = Key::find(&key).is_some_and(|row| row.is_shared) && subject::has_subject(&key, value);
        let value = unescape(value, has_subject).map_err(refuse)?;
        settings.push(Setting { place, key, value: value.trim().to_owned() });
    }
    Ok(settings)
}

/// Parses a properties file that is not a server's configuration, into keys and values (TO-10).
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
    let escape = |c: char| match c {
        '\\' => "\\\\".to_owned(),
        ' '..='~' => c.to_string(),
        _ => format!("\\u{:04x}", u32::from(c)),
    };
    value.chars().map(escape).collect()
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
    let mut out = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let is_escape_of_subject = || has_subject && !out.ends_with('\\') && subject::is_escape(chars.as_str());
        if c != '\\' || is_escape_of_subject() {
            out.push(c);
            continue;
        }
        match chars.next() {
            Some('t') => out.push('\t'),
            Some('n') => out.push('\n'),
            Some('r') => out.push('\r'),
            Some('f') => out.push('\u{c}'),
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                let code = match u32::from_str_radix(&digits, 16) {
                    Ok(code) if digits.len() == 4 => code,
                    _ => return Err(format!("malformed \\u escape: \\u{digits}")),
                };
                out.push(char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER));
            }
            Some(other) => out.push(other),
            None => {}
        }
    }
    Ok(out)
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
