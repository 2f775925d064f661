//! Options that name a moment in the history of a database: a time, a transaction, or the deletion of a znode.

use anyhow::Context;
use clap::Args;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use super::log::path;
use crate::tools::offline::Moment;
use crate::wire::ids::Zxid;

/// The moment that a user asks for; without an option, the latest.
#[derive(Debug, Default, Args)]
#[group(multiple = false)]
pub(super) struct MomentArgs {
    /// At this time: 2026-12-20T10:15:00Z, or 2026-12-20 10:15 in the time zone of this machine.
    #[arg(long, value_name = "TIME", value_parser = time)]
    time: Option<i64>,
    /// Right after this transaction.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    zxid: Option<Zxid>,
    /// Right before this transaction.
    #[arg(long, value_name = "ZXID", value_parser = zxid)]
    before: Option<Zxid>,
    /// Before this znode, and what was below it, was deleted for the last time.
    #[arg(long, value_name = "PATH", value_parser = path)]
    before_delete: Option<String>,
}

impl MomentArgs {
    /// The moment.
    pub(super) fn moment(&self) -> Moment {
        match self {
            Self { time: Some(time_ms), .. } => Moment::Time(*time_ms),
            Self { zxid: Some(zxid), .. } => Moment::After(*zxid),
            Self { before: Some(zxid), .. } => Moment::Before(*zxid),
            Self { before_delete: Some(path), .. } => Moment::BeforeDelete(path.clone()),
            _ => Moment::Latest,
        }
    }
}

/// Parses a zxid as logs and tools print it: hexadecimal, with or without `0x`.
pub(super) fn zxid(text: &str) -> anyhow::Result<Zxid> {
    let trimmed = text.trim();
    let digits = trimmed.strip_prefix("0x").or_else(|| trimmed.strip_prefix("0X")).unwrap_or(trimmed);
    Zxid::from_digits(digits).with_context(|| format!("{text:?} is no zxid such as 0x100000003"))
}

/// Parses a time, and returns it in ms since the Unix epoch. Without an offset it is a time on the clock of this machine.
pub(super) fn time(text: &str) -> anyhow::Result<i64> {
    let text = text.trim();
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time.as_millisecond());
    }
    let local: DateTime = text.parse().with_context(|| format!("{text:?} is no time such as 2026-12-20 10:15"))?;
    Ok(local.to_zoned(TimeZone::system())?.timestamp().as_millisecond())
}

/// One end of a part of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeOrZxid {
    /// In ms since the Unix epoch.
    Time(i64),
    Zxid(Zxid),
}

/// Parses a time or a zxid. Digits without `0x` are a date if they can be one.
pub(super) fn time_or_zxid(text: &str) -> anyhow::Result<TimeOrZxid> {
    let is_zxid = text.trim_start().starts_with(['0', 'x', 'X']) && text.to_ascii_lowercase().contains('x');
    match time(text) {
        Ok(time_ms) if !is_zxid => Ok(TimeOrZxid::Time(time_ms)),
        _ => zxid(text).map(TimeOrZxid::Zxid).map_err(|_| {
            anyhow::anyhow!("{text:?} is neither a time such as 2026-12-20 10:15 nor a zxid such as 0x100000003")
        }),
    }
}

/// A time as the tools print it, in the time zone of this machine.
pub(super) fn show_time(time_ms: i64) -> String {
    let time = Timestamp::from_millisecond(time_ms).map(|time| time.to_zoned(TimeZone::system()));
    time.map_or_else(|_| format!("{time_ms} ms"), |time| time.strftime("%Y-%m-%d %H:%M:%S%.3f").to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxids_and_times_are_read_as_people_type_them() {
        for text in ["0x100000003", "100000003", " 0X100000003 "] {
            assert_eq!(zxid(text).ok(), Some(Zxid::new(1, 3)), "{text}");
        }
        for text in ["", "-1", "+1", "0x-1", "x", "10000000000000000"] {
            assert!(zxid(text).is_err(), "{text}");
        }
        assert_eq!(time("2026-12-20T10:15:00Z").ok(), Some(1_797_761_700_000));
        assert_eq!(time("2026-12-20 10:15:00.5+01:00").ok(), Some(1_797_758_100_500));
        assert_eq!(time("2026-12-20").is_ok(), time("2026-12-20 00:00").is_ok());
        assert!(time("yesterday").is_err());
    }

    #[test]
    fn a_date_is_no_zxid() {
        assert_eq!(time_or_zxid("0x20261220").ok(), Some(TimeOrZxid::Zxid(Zxid(0x2026_1220))));
        assert_eq!(time_or_zxid("100000003").ok(), Some(TimeOrZxid::Zxid(Zxid::new(1, 3))));
        assert_eq!(time_or_zxid("2026-12-20T10:15:00Z").ok(), Some(TimeOrZxid::Time(1_797_761_700_000)));
        assert!(matches!(time_or_zxid("20261220"), Ok(TimeOrZxid::Time(_))));
        assert!(time_or_zxid("yesterday").is_err());
    }
}
