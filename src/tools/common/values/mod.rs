//! Parsers for the values that several tools accept (zxids, times, durations, paths, sizes, session ids, logins, settings), and the format of times.
//!
//! No text is misread silently. A parser either refuses it and names the accepted forms, or returns a [`TypedValue`], whose warning
//! shows both readings of an ambiguous text. Where the wrong reading would lose data, the text is refused with that warning.

mod durations;
mod logins;
mod range_limit;
mod times;

use anyhow::Context;
pub(crate) use durations::seconds_or_duration;
pub(crate) use durations::{duration, retention};
use jiff::Timestamp;
use jiff::tz::TimeZone;
pub(crate) use logins::{logins, read_logins};
pub(crate) use range_limit::{RangeLimit, TimeOrZxid, range_end, range_start};
pub(crate) use times::time;
use zkd_core::config::{CheckedValue, SIZES, ValueContext, parse_size, znode_path};
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

/// How a text was read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TypedValue<T> {
    value: T,
    /// Present if the user may have meant something else.
    warning: Option<String>,
}

impl<T> TypedValue<T> {
    const fn certain(value: T) -> Self {
        Self { value, warning: None }
    }

    const fn ambiguous(value: T, warning: String) -> Self {
        Self { value, warning: Some(warning) }
    }

    /// Prints the warning, and returns the value.
    pub(crate) fn accept(self) -> T {
        if let Some(warning) = self.warning {
            warn(&warning);
        }
        self.value
    }

    /// Returns the value, unless the user may have meant something else.
    fn require_certain(self) -> anyhow::Result<T> {
        match self.warning {
            Some(readings) => anyhow::bail!("it is ambiguous: {readings}"),
            None => Ok(self.value),
        }
    }
}

fn warn(warning: &str) {
    print_error_line(format!("zkd: warning: {}", Safe(warning)));
}

/// Removes blanks, and the quotes that cmd.exe or a copy from JSON leaves around a value.
fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inside = |(open, close): (char, char)| text.strip_prefix(open)?.strip_suffix(close);
    [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')].into_iter().find_map(inside).map_or(text, str::trim)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Reads an id, which logs print in hexadecimal, and metrics and client libraries in decimal. Digits without `0x` are hexadecimal,
/// unless there are too many for that.
fn read_id(what: &str, text: &str) -> Option<TypedValue<u64>> {
    let text = unquoted(text);
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
    let hexadecimal = u64::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'));
    let decimal = text.parse::<u64>().ok().filter(|_| is_digits(text));
    match (hexadecimal, decimal) {
        (Some(id), Some(other)) if id != other => Some(TypedValue::ambiguous(
            id,
            format!("{what} {text} is read as hexadecimal {id:#x}; if it is decimal, write {other:#x} instead"),
        )),
        (id, other) => id.or(other).map(TypedValue::certain),
    }
}

fn read_zxid(text: &str) -> Option<TypedValue<Zxid>> {
    let TypedValue { value, warning } = read_id("zxid", text)?;
    Some(TypedValue { value: Zxid(value.try_into().ok()?), warning })
}

/// Parses a zxid that selects a point in time.
pub(crate) fn zxid(text: &str) -> anyhow::Result<Zxid> {
    let expected = || format!("invalid zxid {text:?}: expected a hexadecimal number such as 0x100000003");
    let read = read_zxid(text).with_context(expected)?;
    if let Some(decimal) = unquoted(text).parse().ok().map(Zxid).filter(|decimal| *decimal != read.value) {
        anyhow::bail!("it is ambiguous: write {} if it is hexadecimal, or {decimal} if it is decimal", read.value);
    }
    Ok(read.value)
}

/// Parses the id of a session. Java prints those of servers 128 to 255 as negative numbers.
pub(crate) fn session(text: &str) -> anyhow::Result<SessionId> {
    let negative = unquoted(text).parse().ok().filter(|id: &i64| *id < 0);
    let id = negative.or_else(|| Some(read_id("session id", text)?.accept().cast_signed()));
    id.map(SessionId).with_context(|| format!("invalid session id {text:?}: expected for example 0x100002c3a5b0000"))
}

/// A time as the tools print it, in the time zone of this machine.
pub(crate) fn show_time(time_ms: i64) -> String {
    let time = Timestamp::from_millisecond(time_ms).map(|time| time.to_zoned_datetime(TimeZone::system()));
    time.map_or_else(|_| format!("{time_ms} ms"), |time| time.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string())
}

/// Parses a path, with or without a slash at the end.
pub(crate) fn path(text: &str) -> anyhow::Result<String> {
    Ok(znode_path(text)?)
}

/// Parses the path of a znode that a command overwrites or deletes. `/jobs/$NAME` with an empty variable must not mean `/jobs`.
pub(crate) fn exact_path(text: &str) -> anyhow::Result<String> {
    let path = path(text)?;
    anyhow::ensure!(
        path == text,
        "it ends with a slash, so a name may be missing; to mean {path} itself, leave the slash out"
    );
    Ok(path)
}

/// Parses a number of bytes, with or without a unit.
pub(crate) fn size<T: TryFrom<u64>>(text: &str) -> anyhow::Result<T> {
    parse_size(unquoted(text)).and_then(|bytes| bytes.try_into().ok()).with_context(|| format!("expected {SIZES}"))
}

/// Parses a quota. A small number without a unit may have been meant with one.
pub(crate) fn quota_size(text: &str) -> anyhow::Result<u64> {
    let bytes = size(text)?;
    if is_digits(unquoted(text)) && (1..1024).contains(&bytes) {
        warn(&format!("{bytes} is read as bytes; write {bytes}B for that, or for example {bytes}M"));
    }
    Ok(bytes)
}

/// Brings the value of a setting into its normal form. The member that stores it may run an earlier release, which does not.
pub(crate) fn setting(key: &str, text: &str, context: ValueContext) -> anyhow::Result<String> {
    let CheckedValue { text, warnings } = CheckedValue::new(key, text, context).map_err(anyhow::Error::msg)?;
    warnings.iter().for_each(|warning| warn(warning));
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_without_0x_are_hexadecimal_with_a_warning() {
        for text in ["0x10000000a", "10000000a", " 0X10000000A ", "\"0x10000000a\""] {
            assert_eq!(read_zxid(text), Some(TypedValue::certain(Zxid::new(1, 10))), "{text}");
        }
        for text in ["", "-1", "+1", "0x-1", "0x+1", "x", "0x10000000000000000", "4.294967299e+09"] {
            assert_eq!(read_zxid(text), None, "{text}");
        }
        assert_eq!(read_zxid("7"), Some(TypedValue::certain(Zxid(7))));
        let TypedValue { value, warning } = read_zxid("4294967299").expect("valid");
        assert_eq!(value, Zxid(0x42_9496_7299));
        assert!(warning.is_some_and(|warning| warning.contains("0x4294967299") && warning.contains("0x100000003")));
    }

    #[test]
    fn a_zxid_to_restore_has_only_one_reading() {
        let refusal = zxid("4294967299").expect_err("two readings").to_string();
        assert!(refusal.contains("0x4294967299") && refusal.contains("0x100000003"), "{refusal}");
        assert_eq!(["7", "10000000a", "0x10"].map(|text| zxid(text).ok()), [7, 0x1_0000_000a, 16].map(Zxid).map(Some));
    }

    #[test]
    fn a_session_id_that_can_only_be_decimal_is_decimal() {
        assert_eq!(session("72057594037927937").ok(), Some(SessionId(0x100_0000_0000_0001)));
        assert_eq!(session("-72057594037927936").ok(), session("0xff00000000000000").ok());
        assert!(session("soon").is_err());
    }
}
