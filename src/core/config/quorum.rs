//! Parsers for the settings that only an ensemble uses.

use super::ServerRole;
use super::values::{ValueResult, ValueText, choice, expected, number, only, unless_negative};

pub(super) fn role(value: &mut ValueText<'_>) -> ValueResult<ServerRole> {
    choice(value, &[("participant", ServerRole::Participant), ("observer", ServerRole::Observer)])
}

pub(super) fn election_algorithm(value: &mut ValueText<'_>) -> ValueResult<()> {
    only(value, &["3"], "3, the only election algorithm since ZooKeeper 3.5; remove the line")
}

pub(super) fn master_port(value: &mut ValueText<'_>) -> ValueResult<Option<u16>> {
    number(value, -1..=65_535).map(|port: i32| u16::try_from(port).ok().filter(|port| *port > 0))
}

/// As in Apache, a negative number means 3, and 0 means without limit.
pub(super) fn bind_tries(value: &mut ValueText<'_>) -> ValueResult<Option<u32>> {
    let tries: u32 = unless_negative(value)?.unwrap_or(3);
    Ok(if tries == 0 { None } else { Some(tries) })
}

/// As in Apache, a factor above 1 means 0.33, and a negative one switches the feature off.
pub(super) fn log_sync_factor(value: &mut ValueText<'_>) -> ValueResult<Option<f64>> {
    match value.text.parse::<f64>() {
        Ok(factor) if factor > 1.0 => Ok(Some(0.33)),
        Ok(factor) if !factor.is_nan() => Ok((factor >= 0.0).then_some(factor)),
        _ => expected("a fraction of a snapshot's size from 0 to 1, or -1 for none"),
    }
}
