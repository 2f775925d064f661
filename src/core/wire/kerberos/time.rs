//! Converts the timestamps in Kerberos messages, which have two fields: seconds as text, and microseconds as a number.

use std::time::Duration;

use der::DateTime;
use der::asn1::GeneralizedTime;

/// A time in milliseconds since the Unix epoch as a field of a message. What messages cannot express becomes 1970 or 9999.
pub(super) fn time_field(wall_ms: i64) -> GeneralizedTime {
    let since_epoch = Duration::from_secs(u64::try_from(wall_ms / 1000).unwrap_or_default());
    GeneralizedTime::from_unix_duration(since_epoch)
        .unwrap_or_else(|_| GeneralizedTime::from_date_time(DateTime::INFINITY))
}

/// The field in milliseconds since the Unix epoch.
pub(super) fn time_ms(time: GeneralizedTime) -> i64 {
    // The last year is 9999.
    time.to_unix_duration().as_secs() as i64 * 1000
}

/// The microseconds of a time, the last three digits random: two logins of one millisecond differ.
pub(super) fn microseconds(wall_ms: i64, random: [u8; 2]) -> u32 {
    wall_ms.rem_euclid(1000) as u32 * 1000 + u32::from(u16::from_be_bytes(random)) % 1000
}
