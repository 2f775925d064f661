//! Points in time: ISO 8601, the output of `date` and of logs, Unix times, and times relative to now.

use std::env;

use anyhow::{Context, anyhow, bail, ensure};
use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Span, SpanRelativeTo, Timestamp, ZonedDateTime};

use super::{TypedValue, is_digits, unquoted};

/// The accepted forms, for messages.
pub(super) const TIME_FORMS: &str = "2026-12-20T10:15:00Z, \"2026-12-20 10:15\" in the local time zone, \
    \"2026-12-20 10:15 Europe/Berlin\", \"2h ago\", or a Unix time such as @1797761700";

/// Dates and times of day as `date`, Java, HTTP and Go print them. `{}` stands for the time of day.
const LAYOUTS: [&str; 6] =
    ["%Y-%m-%d {}", "%Y/%m/%d {}", "%a %b %d {} %Y", "%a %d %b %Y {}", "%a, %d %b %Y {}", "%a %d %b {} %Y"];
const TIMES_OF_DAY: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];

/// Parses a time that selects a point in time, and returns it in ms since the Unix epoch. A time without a zone is in the local time zone.
pub(crate) fn time(text: &str) -> anyhow::Result<i64> {
    let read = read_time(text, &ZonedDateTime::now());
    let read = read.map_err(|why| anyhow!("invalid time {text:?}: {why}; expected for example {TIME_FORMS}"))?;
    Ok(doubt_whole_day(text, read).require_certain()?.as_millisecond())
}

/// Adds a warning to a date without a time of day, for the options with which people may mean the end of the day.
pub(super) fn doubt_whole_day(text: &str, mut read: TypedValue<Timestamp>) -> TypedValue<Timestamp> {
    let text = unquoted(text);
    if let Some(date) = text.parse::<Date>().ok().filter(|_| text.len() <= "2026-12-20".len()) {
        read.warning.get_or_insert_with(|| {
            format!(
                "{text} is read as the start of that day, \"{date} 00:00\"; for its end, write \"{date} 23:59:59.999\""
            )
        });
    }
    read
}

/// Reads a time. `now` also gives the local time zone. The error names the cause, but not the text.
pub(super) fn read_time(text: &str, now: &ZonedDateTime) -> anyhow::Result<TypedValue<Timestamp>> {
    let text = unquoted(text);
    if let Ok(time) = text.parse::<Timestamp>() {
        let may_be_minutes = !text.contains(':') && text.rfind('-') == Some("2026-12-20 10".len());
        let warning = may_be_minutes.then(|| {
            format!("{text} is read as an hour and an offset from UTC, which is {time}; for minutes, write HH:MM")
        });
        return Ok(TypedValue { value: time, warning });
    }
    if let Some(time) = unix_time(text).or_else(|| relative_time(text, now)) {
        return Ok(TypedValue::certain(time));
    }
    // The form of RFC 9557: 2026-12-20T10:15[Europe/Berlin].
    let words = text.replace(['[', ']'], " ");
    let (zones, words): (Vec<_>, Vec<_>) = words.split_whitespace().partition(|word| is_zone(word));
    let civil = civil_time(&words, now.date())?;
    let zone = match zones[..] {
        [] => return in_local_zone(civil, now.time_zone()),
        [zone] => zone,
        // Go prints both the offset and the abbreviation.
        [offset, _] if fixed_offset(offset).is_some() => offset,
        _ => bail!("it has several time zones"),
    };
    if let Some(offset) = fixed_offset(zone) {
        Ok(TypedValue::certain(offset.to_timestamp(civil)?))
    } else if zone.contains('/') {
        in_zone(civil, &TimeZone::get(zone).ok().with_context(|| format!("this host has no time zone named {zone}"))?)
    } else {
        with_abbreviation(civil, zone, now.time_zone()).map(TypedValue::certain)
    }
}

/// Reads `@SECONDS`, or a number with as many digits as present times have in seconds or in milliseconds.
pub(super) fn unix_time(text: &str) -> Option<Timestamp> {
    let number = text.strip_prefix('@').unwrap_or(text);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let count: i64 = whole.parse().ok().filter(|_| is_digits(whole) && is_digits(fraction))?;
    let ms = match whole.len() {
        13 => count,
        digits if digits == 10 || digits < 10 && text.starts_with('@') => {
            count * 1000 + format!("{fraction:0<3.3}").parse::<i64>().ok()?
        }
        _ => return None,
    };
    Timestamp::from_millisecond(ms).ok()
}

/// Reads `now`, `2h`, `-2h` or `2 hours ago`. A day has 24 hours, as in durations.
fn relative_time(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    if text.eq_ignore_ascii_case("now") {
        return Some(now.timestamp());
    }
    // 10:15:00 would be a valid duration, but is a time of day.
    let span = text.parse::<Span>().ok().filter(|_| !text.starts_with('+') && !text.contains(':'))?.abs();
    match span.to_duration(SpanRelativeTo::days_are_24_hours()) {
        Ok(duration) => now.timestamp().checked_sub(duration).ok(),
        Err(_) => Some(now.checked_sub(span).ok()?.timestamp()),
    }
    .filter(|time| *time >= Timestamp::UNIX_EPOCH)
}

fn is_zone(word: &str) -> bool {
    let is_abbreviation = (3..=5).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let is_name = word.starts_with(|c: char| c.is_ascii_alphabetic()) && word.contains('/');
    is_abbreviation || is_name || fixed_offset(word).is_some()
}

/// Reads `Z`, `UTC`, `+01:00`, `-0500` or `UTC+1`.
fn fixed_offset(word: &str) -> Option<Offset> {
    let word = word.to_ascii_uppercase();
    let offset = ["UTC", "GMT", "Z"].into_iter().find_map(|name| word.strip_prefix(name)).unwrap_or(&word);
    let (sign, digits) = match offset.split_at_checked(1) {
        None if offset.is_empty() => return Some(Offset::UTC),
        Some(("+", digits)) => (1, digits),
        Some(("-", digits)) => (-1, digits),
        _ => return None,
    };
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let number = |text: &str, max| text.parse::<i32>().ok().filter(|number| is_digits(text) && *number <= max);
    Offset::from_seconds(sign * (number(hours, 14)? * 3600 + number(minutes, 59)? * 60)).ok()
}

/// Reads a date and a time of day without a zone.
fn civil_time(words: &[&str], today: Date) -> anyhow::Result<DateTime> {
    let text = match words {
        [day, rest @ ..] if ["today", "yesterday"].contains(day) => {
            ensure!(!rest.is_empty(), "the time of day is missing, as in \"{day} 10:15\"");
            format!("{} {}", if *day == "today" { today } else { today.yesterday()? }, rest.join(" "))
        }
        _ => words.join(" "),
    };
    ensure!(text.parse::<Timestamp>().is_err(), "it has several time zones");
    let formats = LAYOUTS.iter().flat_map(|layout| TIMES_OF_DAY.map(|time| layout.replace("{}", time)));
    // Without the limit, 12/11/10 would be in the year 12.
    let mut others = formats.filter_map(|format| DateTime::strptime(format, &text).ok()).filter(|it| it.year() >= 1970);
    let first = words.first().copied().unwrap_or_default();
    text.parse().ok().or_else(|| others.next()).context(match first.find(['/', '.', ':', '-']) {
        Some(1 | 2) if first.contains(':') => "the date is missing",
        Some(1 | 2) => "the date must begin with the year, because the order of day and month varies",
        Some(4) => "it has no valid date and time of day",
        _ => "it has none of the known forms",
    })
}

fn in_local_zone(civil: DateTime, local: &TimeZone) -> anyhow::Result<TypedValue<Timestamp>> {
    let mut read = in_zone(civil, local)?;
    if let Some(name) = env::var("TZ").ok().filter(|_| local.is_unknown()) {
        read.warning = Some(format!(
            "{civil} is read as UTC, because this host has no time zone TZ={name}; add an offset such as +01:00"
        ));
    }
    Ok(read)
}

/// When the clocks change, a time occurs twice or not at all. It then has the offset from before the change.
fn in_zone(civil: DateTime, zone: &TimeZone) -> anyhow::Result<TypedValue<Timestamp>> {
    let (before, after, what) = match zone.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => return Ok(TypedValue::certain(offset.to_timestamp(civil)?)),
        AmbiguousOffset::Gap { before, after } => (before, after, "does not exist"),
        AmbiguousOffset::Fold { before, after } => (before, after, "occurs twice"),
    };
    let show = |offset: Offset| offset.to_timestamp(civil).map(|time| time.display_with_offset(offset).to_string());
    let warning = format!(
        "{civil} {what}, because the clocks change then; it is read as {}; for the other reading, write {}",
        show(before)?,
        show(after)?
    );
    Ok(TypedValue::ambiguous(before.to_timestamp(civil)?, warning))
}

/// Abbreviations such as IST or CST stand for several zones, so only that of the local zone at that time is accepted.
fn with_abbreviation(civil: DateTime, abbreviation: &str, local: &TimeZone) -> anyhow::Result<Timestamp> {
    let readings = [local.to_ambiguous_timestamp(civil).earlier()?, local.to_ambiguous_timestamp(civil).later()?];
    let fits = |time: &Timestamp| {
        local.to_datetime(*time) == civil && local.to_offset_info(*time).abbreviation() == abbreviation
    };
    readings.into_iter().find(fits).with_context(|| {
        format!(
            "{abbreviation} is not this host's time zone at that time, and abbreviations are not unique, so write an \
             offset such as +01:00 or the name of the zone"
        )
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// 2026-12-20 13:15 in central Europe.
    pub(in crate::common::values) fn now() -> ZonedDateTime {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("valid");
        "2026-12-20T12:15:00Z".parse::<Timestamp>().expect("valid").to_zoned_datetime(zone)
    }

    #[test]
    fn a_time_has_many_spellings() {
        for text in [
            "2026-12-20T10:15:00Z",
            "'2026-12-20 11:15'",
            "2026-12-20 11:15:00,000",
            "2026-12-20 10:15 utc",
            "2026-12-20 15:45 UTC+5:30",
            "2026-12-20 11:15:00 +0100 CET",
            "2026/12/20 11:15:00",
            "Sun Dec 20 11:15:00 CET 2026",
            "Sun Dec 20 01:15:00 PM +03 2026",
            "Sun, 20 Dec 2026 10:15:00 GMT",
            "today 11:15",
            "1797761700",
            "@1797761700.0",
            "1797761700000",
            "2h",
            "-2h",
            "2 hours ago",
        ] {
            let expected = Timestamp::from_second(1_797_761_700).expect("valid");
            assert_eq!(read_time(text, &now()).expect(text), TypedValue::certain(expected), "{text}");
        }
    }

    #[test]
    fn a_refusal_names_the_cause() {
        for (text, cause) in [
            ("10:15:00", "the date is missing"),
            ("12/11/10 10:15", "must begin with the year"),
            ("2026-02-30 10:15", "no valid date"),
            ("2026-12-20 10:15 IST", "not unique"),
            ("2026-07-01 10:15 CET", "not unique"),
            ("2026-12-20T10:15[Europe/Berln]", "no time zone named Europe/Berln"),
            ("2026-12-20T10:15Z +01:00", "several time zones"),
            ("yesterday", "the time of day is missing"),
            ("1M", "known forms"),
            ("+2h", "known forms"),
        ] {
            let refusal = read_time(text, &now()).expect_err(text).to_string();
            assert!(refusal.contains(cause), "{text}: {refusal}");
        }
    }

    #[test]
    fn a_time_to_restore_has_only_one_reading() {
        for (text, readings) in [("2026-12-20", ["00:00", "23:59"]), ("2026-12-20 10-15", ["offset", "HH:MM"])] {
            let refusal = time(text).expect_err(text).to_string();
            assert!(readings.iter().all(|reading| refusal.contains(reading)), "{refusal}");
        }
    }

    #[test]
    fn a_change_of_the_clocks_gives_two_readings() {
        for (text, time) in [("2026-10-25 02:30", "2026-10-25T00:30:00Z"), ("2026-03-29 02:30", "2026-03-29T01:30:00Z")]
        {
            let TypedValue { value, warning } = read_time(text, &now()).expect(text);
            assert_eq!(value.to_string(), time);
            assert!(warning.is_some_and(|warning| warning.contains("+01:00") && warning.contains("+02:00")));
        }
        let named = read_time("2026-10-25 02:30 CET", &now()).expect("valid");
        assert_eq!((named.value.to_string().as_str(), named.warning), ("2026-10-25T01:30:00Z", None));
    }
}
