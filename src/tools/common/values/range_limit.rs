//! The start or end of a range of the log, which is a time or a zxid. Texts such as `1d` or `1797761700` can be both.

use anyhow::anyhow;
use jiff::{SignedDuration, Timestamp, ZonedDateTime};
use zkd_core::wire::ids::Zxid;

use super::times::{TIME_FORMS, doubt_whole_day, read_time, unix_time};
use super::{TypedValue, read_zxid, unquoted};

/// A number is not taken for a Unix time that is further in the future.
const FUTURE_MAX: SignedDuration = SignedDuration::from_hours(366 * 24);

/// A position in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum TimeOrZxid {
    /// In ms since the Unix epoch.
    Time(i64),
    Zxid(Zxid),
}

/// The readings of a text. The log decides between them.
#[derive(Clone, Debug)]
pub(crate) struct RangeLimit {
    reading: TypedValue<TimeOrZxid>,
    /// The reading that applies if the first one is a zxid that the log does not have.
    otherwise: Option<TypedValue<TimeOrZxid>>,
}

impl RangeLimit {
    /// Chooses a reading. `is_in_log` is only called for a number that can be a zxid or a Unix time.
    pub(crate) fn resolve(self, is_in_log: impl FnOnce(Zxid) -> bool) -> TypedValue<TimeOrZxid> {
        match (self.reading.value, self.otherwise) {
            (TimeOrZxid::Zxid(zxid), Some(otherwise)) if !is_in_log(zxid) => otherwise,
            _ => self.reading,
        }
    }
}

/// Parses the start of a range.
pub(crate) fn range_start(text: &str) -> anyhow::Result<RangeLimit> {
    let now = ZonedDateTime::now();
    read_limit(text, read_time(text, &now), now.timestamp())
}

/// Parses the end of a range.
pub(crate) fn range_end(text: &str) -> anyhow::Result<RangeLimit> {
    let now = ZonedDateTime::now();
    read_limit(text, read_time(text, &now).map(|time| doubt_whole_day(text, time)), now.timestamp())
}

fn read_limit(text: &str, time: anyhow::Result<TypedValue<Timestamp>>, now: Timestamp) -> anyhow::Result<RangeLimit> {
    let text = unquoted(text);
    let at = |time: Timestamp| TimeOrZxid::Time(time.as_millisecond());
    let only = |value, warning| RangeLimit { reading: TypedValue { value, warning }, otherwise: None };
    let Some(TypedValue { value: zxid, warning }) = read_zxid(text) else {
        let time = time.map_err(|why| {
            anyhow!(
                "invalid time or zxid {text:?}: {why}; expected a zxid such as 0x100000003, or for example {TIME_FORMS}"
            )
        })?;
        return Ok(only(at(time.value), time.warning));
    };
    let is_number = unix_time(text).is_some();
    // More than 999 days are more likely to be a zxid that ends with d.
    let is_likely = |time: &Timestamp| match is_number {
        true => time.duration_since(now) <= FUTURE_MAX,
        false => !text.ends_with('d') || text.len() <= "999d".len(),
    };
    let Some(time) = time.ok().map(|time| time.value).filter(is_likely) else {
        return Ok(only(TimeOrZxid::Zxid(zxid), warning));
    };
    let as_time = format!("{text} is read as the time {time:.0}; for the zxid, write {zxid}");
    if !is_number {
        return Ok(only(at(time), Some(as_time)));
    }
    let as_zxid = format!("{text} is read as the zxid {zxid}; for the Unix time {time:.0}, write @{text}");
    Ok(RangeLimit {
        reading: TypedValue::ambiguous(TimeOrZxid::Zxid(zxid), as_zxid),
        otherwise: Some(TypedValue::ambiguous(at(time), as_time)),
    })
}

#[cfg(test)]
mod tests {
    use super::super::times::tests::now;
    use super::*;

    /// The reading, and whether it has a warning.
    fn read(text: &str, is_in_log: bool) -> (TimeOrZxid, bool) {
        let limit = read_limit(text, read_time(text, &now()), now().timestamp()).expect(text);
        let TypedValue { value, warning } = limit.resolve(|_| is_in_log);
        (value, warning.is_some())
    }

    #[test]
    fn a_text_that_can_be_a_time_or_a_zxid_has_a_warning() {
        let yesterday = TimeOrZxid::Time(now().timestamp().as_millisecond() - 86_400_000);
        assert_eq!([read("1d", true), read("1d ago", true)], [(yesterday, true), (yesterday, false)]);
        assert_eq!(read("0x1d", true), (TimeOrZxid::Zxid(Zxid(0x1d)), false));
        assert_eq!(read("10000001d", false), (TimeOrZxid::Zxid(Zxid::new(1, 0x1d)), false));
        assert!(matches!(read("20261220", true), (TimeOrZxid::Time(_), true)));
        assert_eq!(read("1700000003", true), (TimeOrZxid::Zxid(Zxid::new(0x17, 3)), true));
        assert_eq!(read("1700000003", false), (TimeOrZxid::Time(1_700_000_003_000), true));
        assert_eq!(read("@1700000003", true), (TimeOrZxid::Time(1_700_000_003_000), false));
        assert_eq!(read("4294967299", false), (TimeOrZxid::Zxid(Zxid(0x42_9496_7299)), true));
    }
}
