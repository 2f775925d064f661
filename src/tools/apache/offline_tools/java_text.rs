//! Formats and parses numbers, times and strings as Java does.

use std::path::Path;

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// Decodes UTF-8 as `new String(bytes, UTF_8)` does: invalid bytes become U+FFFD. An encoded surrogate is one invalid character in
/// Java, but three in Rust.
pub(super) fn decode(bytes: &[u8], out: &mut String) {
    let mut of_surrogate = 0;
    for chunk in bytes.utf8_chunks() {
        out.push_str(chunk.valid());
        if !chunk.valid().is_empty() {
            of_surrogate = 0;
        }
        of_surrogate = match (of_surrogate, chunk.invalid()) {
            (_, []) => 0,
            (1, [0xa0..=0xbf]) => 2,
            (2, [0x80..=0xbf]) => 0,
            (_, invalid) => {
                out.push(char::REPLACEMENT_CHARACTER);
                u8::from(invalid == [0xed])
            }
        };
    }
}

/// A time as `DateFormat` prints it for an English locale: short date, long time.
pub(super) fn short_date(time_ms: i64, zone: &TimeZone) -> String {
    Timestamp::from_millisecond(time_ms).map_or_else(
        |_| time_ms.to_string(),
        |time| time.to_zoned_datetime(zone.clone()).strftime("%-m/%-d/%y, %-I:%M:%S %p %Z").to_string(),
    )
}

/// Parses a `long` as `Long.decode` does: decimal, hexadecimal after `0x` or `#`, octal after `0`.
pub(super) fn decode_long(text: &str) -> Option<i64> {
    let (sign, digits) = match text.as_bytes().first()? {
        b'-' => ("-", &text[1..]),
        b'+' => ("", &text[1..]),
        _ => ("", text),
    };
    let hexadecimal = ["0x", "0X", "#"].iter().find_map(|prefix| digits.strip_prefix(prefix));
    let (digits, radix) = match (hexadecimal, digits.strip_prefix('0')) {
        (Some(digits), _) => (digits, 16),
        (None, Some(octal)) if !octal.is_empty() => (octal, 8),
        (None, _) => (digits, 10),
    };
    let is_signed = digits.starts_with(['-', '+']);
    i64::from_str_radix(&format!("{sign}{digits}"), radix).ok().filter(|_| !is_signed)
}

/// Imitates `File.getAbsolutePath`, which keeps `.` and `..`.
pub(super) fn absolute(path: &str) -> String {
    let full = match std::env::current_dir() {
        Ok(dir) if !Path::new(path).is_absolute() => format!("{}/{path}", dir.display()),
        _ => path.to_owned(),
    };
    let mut shown = String::with_capacity(full.len());
    for c in full.chars() {
        if c != '/' || !shown.ends_with('/') {
            shown.push(c);
        }
    }
    if shown.len() > 1 && shown.ends_with('/') {
        shown.pop();
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_bytes_are_replaced_as_in_java() {
        // Results of new String(bytes, UTF_8) in Java 17.
        for (bytes, expected) in [
            (&b"a\xffb"[..], "a?b"),
            (b"\xed\xa0\x80x", "?x"),
            (b"\xed\xa0x", "?x"),
            (b"\xed\xa0\x80\xed\xb0\x80", "??"),
            (b"\xed\x41\xa0", "?A?"),
            (b"\xe2\x82", "?"),
            (b"\xf0\x9f\x98", "?"),
            (b"\xf0\x9fA", "?A"),
            (b"\xc0\x80", "??"),
            (b"\xe0\x80\x80", "???"),
            ("ü€😀".as_bytes(), "ü€😀"),
        ] {
            let mut found = String::new();
            decode(bytes, &mut found);
            assert_eq!(found.replace(char::REPLACEMENT_CHARACTER, "?"), expected, "{bytes:x?}");
        }
    }

    #[test]
    fn numbers_have_the_radix_of_their_prefix() {
        let cases = [
            ("10", Some(10)),
            ("0x10", Some(16)),
            ("#a", Some(10)),
            ("010", Some(8)),
            ("-0x1", Some(-1)),
            ("0", Some(0)),
        ];
        for (text, expected) in cases.into_iter().chain([("", None), ("x", None), ("--1", None), ("08", None)]) {
            assert_eq!(decode_long(text), expected, "{text}");
        }
    }

    #[test]
    fn dates_are_american() {
        assert_eq!(short_date(1_797_761_700_007, &TimeZone::UTC), "12/20/26, 10:15:00 AM UTC");
        assert_eq!(short_date(1_797_724_800_000, &TimeZone::UTC), "12/20/26, 12:00:00 AM UTC");
    }
}
