//! Tells which of two sets of protections is the later one, without a clock.
//!
//! Each change by an operator gets a random number, its version. A set is later than another if it has that one's version in its
//! history. Zxids cannot tell this, because a restore begins a second history, and all ensembles count through the same zxids.

use std::fmt;

use crate::wire::ids::{Epoch, RESTORE_EPOCH_STEP, Zxid};

/// How many versions a history keeps. A set that has missed more changes looks unrelated.
const VERSIONS_MAX: usize = 256;

/// How many bits of a version are random.
const RANDOM_BITS: u32 = 48;

/// The generation of a database in this epoch. Every restore and recovery raises it, so a clone has a higher one than its original.
fn generation_of(epoch: Epoch) -> u64 {
    u64::from(u16::try_from(epoch / RESTORE_EPOCH_STEP).unwrap_or_default())
}

/// Identifies one change of the protections: the generation of the database in which it was made, and a random number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProtectionVersion(u64);

impl ProtectionVersion {
    /// The version before the first change.
    pub(super) const NONE: Self = Self(0);

    /// A version for a change in a database that has reached `zxid`.
    #[must_use]
    pub fn new(zxid: Zxid, random: u64) -> Self {
        let generation_bits = generation_of(zxid.epoch()) << RANDOM_BITS;
        let random_bits = random % (1 << RANDOM_BITS);
        Self(generation_bits | random_bits)
    }

    /// Whether the change was made after a restore that a server in this `epoch` has had no part in.
    pub(super) fn is_of_later_restore_than(self, epoch: Epoch) -> bool {
        let generation = self.0 >> RANDOM_BITS;
        generation > generation_of(epoch)
    }

    /// Reads the list in the line that [`Self::list`] has written with this `name`.
    pub(super) fn parse_list(name: &str, text: &str) -> Option<Vec<Self>> {
        let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        let list = line.split(' ').next()?;
        list.split_terminator(',').map(|version| u64::from_str_radix(version, 16).ok().map(Self)).collect()
    }

    /// `NAME:A,B,C`, with the versions in hexadecimal.
    pub(super) fn list(name: &str, versions: &[Self]) -> String {
        let versions: Vec<_> = versions.iter().map(|version| format!("{:x}", version.0)).collect();
        format!("{name}:{}", versions.join(","))
    }
}

/// The versions through which a set of protections has gone, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ProtectionHistory(Vec<ProtectionVersion>);

impl ProtectionHistory {
    const NAME: &'static str = "versions";

    /// Reads the history in `text`. Releases before 0.5.0 write none, so their write itself is the only known version.
    pub(super) fn read(text: &str, zxid: Zxid, time_ms: i64) -> Self {
        /// An odd number that spreads the bits of the time.
        const MIXER: i64 = 0x2545_f491_4f6c_dd1d;
        if let Some(versions) = ProtectionVersion::parse_list(Self::NAME, text) {
            return Self(versions);
        }
        // Every server must derive the same version from the same txn.
        let hash = zxid.0 ^ time_ms.wrapping_mul(MIXER);
        Self(vec![ProtectionVersion::new(zxid, hash.cast_unsigned())])
    }

    pub(super) fn current(&self) -> ProtectionVersion {
        self.0.last().copied().unwrap_or(ProtectionVersion::NONE)
    }

    /// Whether these protections are the `other` ones, or have been made from them.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        self.contains(other.current())
    }

    /// Every history contains [`ProtectionVersion::NONE`].
    pub(super) fn contains(&self, version: ProtectionVersion) -> bool {
        version == ProtectionVersion::NONE || self.0.contains(&version)
    }

    pub(super) fn is_later_than(&self, other: &Self) -> bool {
        self.includes(other) && !other.includes(self)
    }

    pub(super) fn shares_version_with(&self, other: &Self) -> bool {
        self.0.iter().any(|version| other.0.contains(version))
    }

    /// Records a change.
    pub fn push(&mut self, version: ProtectionVersion) {
        self.0.push(version);
        let excess = self.0.len().saturating_sub(VERSIONS_MAX);
        self.0.drain(..excess);
    }

    /// Records that a restore has preferred these protections to those with the version `overruled`.
    pub(super) fn overrule(&mut self, overruled: ProtectionVersion) {
        if self.contains(overruled) || self.0.is_empty() {
            return;
        }
        // This may exceed the limit until the next change.
        self.0.insert(0, overruled);
    }

    /// The versions that have followed `version`, or `None` if this history lacks it.
    pub(super) fn after(&self, version: ProtectionVersion) -> Option<&[ProtectionVersion]> {
        if version == ProtectionVersion::NONE {
            return Some(&self.0);
        }
        let position = self.0.iter().position(|other| *other == version)?;
        Some(&self.0[position + 1..])
    }
}

/// The data of the znode `/zookeeper/settings`.
impl fmt::Display for ProtectionHistory {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&ProtectionVersion::list(Self::NAME, &self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_is_bounded_and_is_read_as_it_was_written() {
        let mut history = ProtectionHistory::default();
        assert_eq!(ProtectionHistory::read(&history.to_string(), Zxid(1), 1), history);
        for version in 1..1000 {
            history.push(ProtectionVersion(version));
        }
        assert_eq!((history.0.len(), history.current()), (VERSIONS_MAX, ProtectionVersion(999)));
        assert_eq!(ProtectionHistory::read(&history.to_string(), Zxid(1), 1), history);
    }
}
