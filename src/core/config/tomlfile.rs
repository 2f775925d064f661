//! Settings in TOML: the keys of zoo.cfg, where keys with dots are tables.
//!
//! ```toml
//! tickTime = 2000
//! dataDir = "/var/lib/zkd"
//! [autopurge]
//! purgeInterval = 1
//! ```

use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml_parser::parser::{RecursionGuard, parse_document};
use toml_parser::{ParseError, Source};

use super::file_limits::check_next;
use super::{ConfigError, Setting, SettingSource};

/// The most inline tables and lists within each other, and the most dots in a key. No setting has more than a few parts.
const NESTING_MAX: u32 = 16;

/// Parses all settings, in the order of the file.
pub(super) fn parse(file: &str, text: &str) -> Result<Vec<Setting>, ConfigError> {
    let line_ends: Vec<usize> = text.match_indices('\n').map(|(offset, _)| offset).collect();
    let line_at = |offset: usize| line_ends.partition_point(|end| *end < offset);
    let at = |offset: usize| SettingSource::Line(file.to_owned(), line_at(offset) + 1);
    let refuse = |offset: usize, reason: &str| {
        let hint = text.lines().nth(line_at(offset)).and_then(hint_at_invisible).unwrap_or_default();
        ConfigError::Syntax { place: at(offset), reason: format!("{reason}{hint}") }
    };
    if let Some(offset) = nested_too_deeply(text) {
        return Err(refuse(offset, &format!("keys and tables are nested more than {NESTING_MAX} levels deep")));
    }
    let table =
        DeTable::parse(text).map_err(|error| refuse(error.span().map_or(0, |span| span.start), error.message()))?;
    let mut settings = Vec::new();
    flatten("", table.get_ref(), &at, &mut settings)?;
    Ok(settings)
}

/// Returns `text` without the settings whose keys `is_dropped` selects, and with the `added` ones. Comments are lost.
pub(super) fn replace(
    file: &str,
    text: &str,
    is_dropped: impl Fn(&str) -> bool,
    added: &[(&str, &str)],
) -> Result<String, ConfigError> {
    let refuse = |reason: String| ConfigError::Syntax { place: SettingSource::Line(file.to_owned(), 1), reason };
    parse(file, text)?;
    let mut table: toml::Table = text.parse().map_err(|error: toml::de::Error| refuse(error.message().to_owned()))?;
    drop_below("", &mut table, &is_dropped);
    table.extend(added.iter().map(|(key, value)| ((*key).to_owned(), (*value).into())));
    toml::to_string(&table).map_err(|error| refuse(error.to_string()))
}

/// Runs the library's parser with a lower limit, and without building a table. Its own limits on nesting and on the parts of a key
/// multiply, to a depth at which dropping the table exhausts the stack.
fn nested_too_deeply(text: &str) -> Option<usize> {
    let mut offset = None;
    let mut note = |error: ParseError| {
        if error.description().contains("recursion") {
            offset.get_or_insert_with(|| error.unexpected().map_or(0, |span| span.start()));
        }
    };
    parse_document(&Source::new(text).lex().into_vec(), &mut RecursionGuard::new(&mut (), NESTING_MAX), &mut note);
    offset
}

/// Text that was pasted from a web page can look right, and have other spaces than TOML allows.
fn hint_at_invisible(line: &str) -> Option<String> {
    let is_invisible = |c: &char| !c.is_ascii() && c.is_whitespace() || matches!(c, '\u{200b}' | '\u{feff}');
    let invisible = u32::from(line.chars().find(is_invisible)?);
    Some(format!("; this line has the invisible character U+{invisible:04X}: replace it with a space"))
}

fn drop_below(prefix: &str, table: &mut toml::Table, is_dropped: &impl Fn(&str) -> bool) {
    table.retain(|name, value| {
        let key = format!("{prefix}{name}");
        let toml::Value::Table(below) = value else { return !is_dropped(&key) };
        drop_below(&format!("{key}."), below, is_dropped);
        !below.is_empty()
    });
}

fn flatten(
    prefix: &str,
    table: &DeTable<'_>,
    at: &impl Fn(usize) -> SettingSource,
    settings: &mut Vec<Setting>,
) -> Result<(), ConfigError> {
    for (name, value) in table {
        let key = format!("{prefix}{}", name.get_ref());
        let place = at(value.span().start);
        check_next(settings, &key).map_err(|reason| ConfigError::Syntax { place: place.clone(), reason })?;
        if let DeValue::Table(below) = value.get_ref() {
            flatten(&format!("{key}."), below, at, settings)?;
            continue;
        }
        let value = scalar(value).ok_or_else(|| ConfigError::Value {
            place: place.clone(),
            key: key.clone(),
            value: text_of(value),
            expected: "a string, a number, true, false, or a list of those".to_owned(),
        })?;
        settings.push(Setting { place, key, value });
    }
    Ok(())
}

fn scalar(value: &Spanned<DeValue<'_>>) -> Option<String> {
    match value.get_ref() {
        DeValue::String(text) => Some(text.trim().to_owned()),
        DeValue::Integer(number) if number.radix() == 10 => Some(number.as_str().to_owned()),
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(flag) => Some(flag.to_string()),
        DeValue::Array(items) => Some(items.iter().map(scalar).collect::<Option<Vec<_>>>()?.join(",")),
        DeValue::Integer(_) | DeValue::Datetime(_) | DeValue::Table(_) => None,
    }
}

fn text_of(value: &Spanned<DeValue<'_>>) -> String {
    match value.get_ref() {
        DeValue::Datetime(date) => date.to_string(),
        _ => "…".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(text: &str) -> String {
        parse("f", text).expect_err("refused").to_string()
    }

    #[test]
    fn no_nesting_exhausts_the_stack() {
        for (stray, levels) in [("", 78), ("],", 78), ("", 16), ("],", 16)] {
            let key = ["a"; 17].join(".");
            let level = format!("{{{stray}{key}=");
            let text = format!("[{key}]\n{key}={}1{}", level.repeat(levels), "}".repeat(levels));
            assert!(refusal(&text).starts_with("f:2: "), "{}", refusal(&text));
            assert!(levels == 16 || refusal(&text).contains("nested more than 16"));
        }
        assert!(parse("f", "ssl = { quorum = { keyStore = { location = ['a'] } } }").is_ok());
    }

    #[test]
    fn the_limits_of_zoo_cfg_apply() {
        let keys = |count| (0..count).map(|number| format!("key{number}=1\n")).collect::<String>();
        assert!(parse("f", &keys(5000)).is_ok());
        assert!(refusal(&keys(5001)).contains("more than 5000 settings"));
        assert!(refusal(&format!("{}=1", "k".repeat(513))).contains("longer than 512 bytes"));
    }

    #[test]
    fn an_invisible_character_is_named() {
        assert!(refusal("a = 1\ntickTime\u{a0}= 2000\n").contains("U+00A0"));
    }

    #[test]
    fn an_error_does_not_repeat_a_long_value() {
        let text = format!("tickTime = '{}'", "é".repeat(1 << 20));
        let error = crate::config::Config::parse("f.toml", &text, &[]).expect_err("no number").to_string();
        assert!(error.len() < 5000 && error.contains("more bytes]"), "{}", error.len());
    }
}
