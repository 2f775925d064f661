//! Converts the timestamps in Kerberos messages, which have two fields: seconds as text, and microseconds as a number.

use std::time::Duration;

use der::DateTime;
use der::asn1::GeneralizedTime;

use crate::time::WallTime;

/// A time as a field of a message. What messages cannot express becomes 1970 or 9999.
pub(super) fn time_field(wall: WallTime) -> GeneralizedTime {
    let since_epoch = Duration::from_secs(u64::try_from(wall.unix_seconds()).unwrap_or_default());
    GeneralizedTime::from_unix_duration(since_epoch)
        .unwrap_or_else(|_| GeneralizedTime::from_date_time(DateTime::INFINITY))
}

/// The time in a field of a message.
pub(super) fn wall_time(time: GeneralizedTime) -> WallTime {
    // The last year is 9999.
    WallTime::from_unix_millis(time.to_unix_duration().as_secs() as i64 * 1000)
}

/// The microseconds of a time, the last three digits random: two logins of one millisecond differ.
pub(super) fn microseconds(wall: WallTime, random: [u8; 2]) -> u32 {
    wall.unix_millis().rem_euclid(1000) as u32 * 1000 + u32::from(u16::from_be_bytes(random)) % 1000
}
