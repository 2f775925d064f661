//! Durations such as `90s`, `24h` or `2 weeks`.

use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use jiff::Span;
use zkd_core::config::parse_duration;

use super::{TypedValue, is_digits, unquoted};

/// Parses a duration such as 90s, 24h or 30d. A bare number is refused: `--keep-for 30` must not mean seconds.
pub(crate) fn duration(text: &str) -> anyhow::Result<Duration> {
    let duration = with_unit(text).filter(|duration| !duration.value.is_zero());
    duration.map(TypedValue::accept).ok_or_else(|| invalid(text, "90s, 24h or 30d"))
}

/// Parses the time for which something is kept. There, `m` can easily be meant as months.
pub(crate) fn retention(text: &str) -> anyhow::Result<Duration> {
    let read = with_unit(text).filter(|duration| !duration.value.is_zero());
    let duration = read.ok_or_else(|| invalid(text, "90s, 24h or 30d"))?.require_certain()?;
    // Beside another unit, as in 1h30m, it is clear.
    let is_number = |count: &&str| count.replace(',', ".").parse::<f64>().is_ok();
    if let Some(count) = unquoted(text).strip_suffix('m').map(str::trim_end).filter(is_number) {
        let days = duration.as_secs() / 60 * 31;
        bail!("it is ambiguous: write {count}min for minutes, or days such as {days}d for months");
    }
    Ok(duration)
}

/// Parses a duration, or a number of seconds. It may be 0.
pub(crate) fn seconds_or_duration(text: &str) -> anyhow::Result<Duration> {
    let seconds = unquoted(text).parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let duration = seconds.or_else(|| with_unit(text).map(TypedValue::accept));
    // Longer times would overflow when they are added to the clock.
    duration.filter(|duration| duration.as_secs() <= u32::MAX.into()).with_context(|| invalid(text, "500ms, 90s or 5m"))
}

fn with_unit(text: &str) -> Option<TypedValue<Duration>> {
    let text = unquoted(text);
    let duration = parse_duration(text)?;
    let has_thousands = text.split(',').skip(1).any(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() == 3);
    let warning = has_thousands.then(|| {
        let (fraction, whole) = (text.replace(',', "."), text.replace(',', ""));
        format!("{text} is read as {fraction}; if the comma separates thousands, write {whole} instead")
    });
    Some(TypedValue { value: duration, warning })
}

fn invalid(text: &str, examples: &str) -> anyhow::Error {
    let value = unquoted(text);
    let cause = match value.parse::<Span>() {
        Ok(span) if span.get_months() != 0 || span.get_years() != 0 => "months and years vary in length, so use days; ",
        Err(_) if value.ends_with('M') => "M could mean minutes (write min) or months (use days); ",
        Err(_) if is_digits(value) => "the unit is missing; ",
        _ => "",
    };
    anyhow!("invalid duration {text:?}: {cause}expected for example {examples}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_people_type_them() {
        let seconds = |text| duration(text).ok().map(|duration| duration.as_secs());
        assert_eq!(["90s", "24h", "'30d'", "2 weeks"].map(seconds), [90, 86_400, 2_592_000, 1_209_600].map(Some));
        assert_eq!(["", "7", "-1h", "0s", "soon", "1M", "1mo", "P1M"].map(seconds), [None; 8]);
        assert!(with_unit("1,000s").is_some_and(|read| read.warning.is_some()));
    }

    #[test]
    fn a_bare_m_is_no_time_to_keep_something() {
        for text in ["1m", " 6 m", "'1.5m'", "1,000s"] {
            assert!(retention(text).is_err_and(|error| error.to_string().contains("ambiguous")), "{text}");
        }
        assert_eq!(
            ["1min", "1h30m", "90s"].map(|text| retention(text).ok()),
            [60, 5400, 90].map(Duration::from_secs).map(Some)
        );
    }

    #[test]
    fn a_bare_number_can_be_seconds() {
        let ms = |text| seconds_or_duration(text).ok().map(|duration| duration.as_millis());
        assert_eq!(
            ["0", "0s", "0m", " 1.5", "1.5s", "250ms", "2m"].map(ms),
            [0, 0, 0, 1500, 1500, 250, 120_000].map(Some)
        );
        assert_eq!(["", "-1", "-1s", "NaN", "inf", "1e19", "5ss", "soon"].map(ms), [None; 8]);
    }
}
