//! The retention policy for backups.

use std::time::Duration;

use clap::Args;
use jiff::{SignedDuration, Timestamp};

use crate::backup::store::{Backup, Clocks, later_by};
use crate::common::values::retention;

/// A run trusts its clock for this time beyond the previous run. So one run with a clock that is far ahead removes nothing early.
const TRUSTED_ADVANCE: SignedDuration = SignedDuration::from_mins(5);

/// What is known about the present time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Present {
    /// The time that the clocks and the previous run all agree to have passed.
    earliest: Timestamp,
    /// Any later time was recorded by a wrong clock.
    latest: Timestamp,
}

impl Present {
    /// `previous_run` is the last time that the location had recorded before this run or snapshot.
    pub(super) fn new(clocks: Clocks, previous_run: Option<Timestamp>) -> Self {
        let trusted = previous_run.map_or(Timestamp::MAX, |time| later_by(time, TRUSTED_ADVANCE));
        Self { earliest: clocks.earliest().min(trusted), latest: clocks.latest() }
    }
}

/// Without either option, all backups are kept. With both, a backup is removed only if neither keeps it.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct RetentionConfig {
    /// Keep the newest COUNT backups, and remove older ones once the checksums of those are verified.
    #[arg(long = "keep", value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    count: Option<u32>,
    /// Keep the backups needed to restore to any point in this period, such as 30d, and remove older ones.
    ///
    /// With both --keep and --keep-for, a backup is removed only if neither keeps it. With neither, all backups are kept.
    /// Backups of another ensemble, and damaged or unreadable ones, are neither counted nor removed.
    #[arg(long = "keep-for", value_name = "DURATION", value_parser = retention)]
    time: Option<Duration>,
}

impl RetentionConfig {
    /// The backups that may be removed. `backups` are those of one ensemble, and begin with the newest one.
    ///
    /// Each is older than the newest one, and than all that a rule needs, and `is_sound` has confirmed those.
    pub(super) fn outdated<'a>(
        &self,
        backups: &'a [Backup],
        present: Present,
        mut is_sound: impl FnMut(&Backup) -> bool,
    ) -> &'a [Backup] {
        let mut counts = |index: &usize| !backups[*index].manifest().is_suspect && is_sound(&backups[*index]);
        let has_rule = self.count.is_some() || self.time.is_some();
        if !has_rule || backups.is_empty() || !counts(&0) {
            return &[];
        }
        let by_count = match self.count {
            Some(count @ 2..) => (1..backups.len()).filter(&mut counts).nth(count as usize - 2),
            _ => Some(0),
        };
        let by_time = match self.time {
            Some(time) => {
                (0..backups.len()).filter(|index| began_before(&backups[*index..], time, present)).find(counts)
            }
            None => Some(0),
        };
        match (by_count, by_time) {
            (Some(one), Some(other)) => &backups[one.max(other) + 1..],
            _ => &[],
        }
    }
}

/// Whether the first of `backups` is known to have begun more than `period` ago, so that no older one is needed for that period.
fn began_before(backups: &[Backup], period: Duration, present: Present) -> bool {
    let Some((backup, older)) = backups.split_first() else { return false };
    let began = |backup: &Backup| backup.manifest().created.max(backup.first_time());
    let age = Duration::try_from(present.earliest.duration_since(began(backup))).unwrap_or_default();
    // Its clock may have been behind. If that of the older one was ahead instead, a later backup takes its place here.
    let is_out_of_order = |older: &Backup| began(older) > began(backup) && began(older) <= present.latest;
    age > period && !older.iter().any(is_out_of_order)
}

#[cfg(test)]
mod tests {
    use zkd_core::wire::ids::Zxid;

    use super::*;
    use crate::backup::store::{BackupPart, Manifest};

    const DAY: i64 = 86_400;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(1_800_000_000 + second).expect("a time")
    }

    /// The backup of a day, by clocks that both have this error.
    fn backup(day: i64, error: i64) -> Backup {
        let zxid = Zxid(day);
        let time = at(day * DAY + error);
        let snapshot = BackupPart {
            name: String::new(),
            bytes: 0,
            unpacked_bytes: 0,
            sha256: String::new(),
            after: None,
            first_zxid: zxid,
            last_zxid: zxid,
            time,
        };
        Backup::new(day.to_string(), Manifest::new("", time, snapshot))
    }

    #[test]
    fn nightly_runs_keep_the_period_and_little_more_whichever_has_a_wrong_clock_or_is_damaged() {
        for seed in 0..300 {
            let mut random = fastrand::Rng::with_seed(seed);
            let days = random.i64(1..8);
            let count = random.bool().then(|| random.u32(1..5));
            let keep = RetentionConfig { count, time: Some(Duration::from_secs((days * DAY) as u64)) };
            let wrong_day = random.i64(0..15);
            let damaged_day = random.i64(0..15);
            let error = random.choice([-9000, -400, -3, 3, 400, 9000]).expect("one") * DAY;
            let is_sound = |backup: &Backup| backup.last_zxid().0 != damaged_day;
            let mut backups: Vec<Backup> = Vec::new();
            for day in 0..35 {
                let previous_run = backups.first().map(|backup| later_by(backup.manifest().created, TRUSTED_ADVANCE));
                backups.insert(0, backup(day, if day == wrong_day { error } else { 0 }));
                let now = backups[0].manifest().created;
                let present = Present { earliest: now.min(previous_run.unwrap_or(now)), latest: now };
                let outdated = keep.outdated(&backups, present, is_sound).len();
                backups.truncate(backups.len() - outdated);
                if outdated > 0 {
                    let sound: Vec<_> = backups.iter().filter(|backup| is_sound(backup)).collect();
                    let oldest = sound.last().expect("a sound one").last_zxid().0;
                    assert!(day != damaged_day && oldest <= day - days, "seed {seed}, day {day}: {oldest}");
                    assert!(sound.len() >= count.unwrap_or(1) as usize, "seed {seed}, day {day}");
                }
            }
            assert!(
                backups.len() as i64 <= (days + 2).max(count.unwrap_or(0).into()),
                "seed {seed}: {}",
                backups.len()
            );
        }
    }
}
