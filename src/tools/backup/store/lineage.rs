//! Decides whether a new snapshot belongs into a location, and to which of its ensembles.
//!
//! 1. A server descends from an ensemble if its log has the last txn of the newest backup. The copier checks that. Otherwise it must
//!    have the ID of that ensemble, or a [`Witness`] of it.
//! 2. A descendant is the same ensemble only if it has [its members](BackupOrigin::has_members_of).
//! 3. With other members, it may be a test system. If it was restored, it gets an ID of its own, unless it has changes from a time
//!    for which the backups are complete without them. It is refused later if the original goes on. An Apache server does not show a restore, and is treated in the same way.
//! 4. Copies and strangers are refused, unless the operator accepts them.

use std::ops::ControlFlow;

use jiff::Timestamp;
use zkd_core::config::Compression;
use zkd_core::database::storage::read_until::each_txn;
use zkd_core::database::storage::snapshot::read_snapshot;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::wire::ids::{RESTORE_EPOCH_STEP, Zxid};
use zkd_io::terminal::safe_text::Safe;

use super::backup::Backup;
use super::evidence::{SnapshotSurvey, WITNESSES_MAX, Witness};
use super::location::Location;
use super::source::BackupOrigin;
use crate::common::offline::zoned_time;

/// What the log of a server shows about the newest backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Relation {
    /// The server has the backup's history, and no txn lies between the backup and the snapshot.
    Continues,
    /// The server has the backup's history, but txns after it are missing.
    AfterGap,
    /// The server has another txn with the backup's last zxid.
    Diverged,
    /// Its log does not tell.
    Unknown,
}

/// Where a snapshot comes from.
#[derive(Clone, Debug)]
pub struct SnapshotOrigin {
    /// The zxid in the name of the file.
    pub zxid: Zxid,
    /// The address of the server.
    pub server: String,
    /// Whether it is a zkd server.
    pub has_log: bool,
    /// When the server had the snapshot ready.
    pub taken: Timestamp,
    /// The time and the fingerprint of the txn `zxid`, if the server has it in its log.
    pub last_txn: Option<(Timestamp, String)>,
    /// See [`Relation`].
    pub relation: Relation,
    /// Whether the operator accepts another ensemble than that of the newest backup.
    pub accepts_new_ensemble: bool,
}

/// A server that is not known to belong to the location's ensemble.
#[derive(Debug, thiserror::Error)]
#[error(
    "nothing was changed: {location} has the backups of the ensemble at {}, and {server} {why}. Check --server. To back up this \
     server there all the same, run once with --new-ensemble, which keeps the existing backups",
    Safe(.owner)
)]
pub struct OtherEnsemble {
    location: String,
    owner: String,
    server: String,
    why: String,
}

/// The backups of a location with their witnesses, the newest first. `None`: they are unknown.
pub(super) struct Lineage(Vec<(Backup, Option<Vec<Witness>>)>);

impl Lineage {
    pub(super) fn new(location: &Location, backups: Vec<Backup>, origin: &SnapshotOrigin) -> Self {
        let is_proven = matches!(origin.relation, Relation::Continues | Relation::AfterGap);
        let with_witnesses = |(index, backup): (usize, Backup)| {
            let mut witnesses = backup.manifest().witnesses.clone();
            if witnesses.is_none() && index == 0 && !is_proven {
                let read = read_witnesses(location, &backup);
                witnesses = read.inspect_err(|error| tracing::debug!("cannot read {}: {error:#}", backup.name())).ok();
            }
            (backup, witnesses)
        };
        Self(backups.into_iter().enumerate().map(with_witnesses).collect())
    }

    /// The reader for the new snapshot.
    pub(super) fn survey(&self) -> SnapshotSurvey {
        let wanted = self.0.iter().flat_map(|(_, witnesses)| witnesses.iter().flatten());
        SnapshotSurvey::new(wanted, self.0.first().map_or(Zxid::ZERO, |(newest, _)| newest.last_zxid()))
    }

    /// The ID of the ensemble that the snapshot belongs to.
    pub(super) fn ensemble_of(
        &self,
        location: &Location,
        origin: &SnapshotOrigin,
        servers: &BackupOrigin,
        survey: &SnapshotSurvey,
    ) -> Result<String, OtherEnsemble> {
        // A copy of the data directories reports the identity of the original, so a new ensemble gets only one that is unused.
        let unused =
            servers.ensemble_id.as_ref().filter(|id| self.0.iter().all(|(backup, _)| backup.ensemble() != *id));
        let new_id = || unused.cloned().unwrap_or_else(|| format!("{:08x}", fastrand::u32(..)));
        let Some((newest, newest_witnesses)) = self.0.first() else { return Ok(new_id()) };
        let current = newest.ensemble();
        if matches!(origin.relation, Relation::Continues | Relation::AfterGap) {
            return Ok(current.to_owned());
        }
        let backups_of = |id: &str| self.0.iter().filter(|(backup, _)| backup.ensemble() == id).collect::<Vec<_>>();
        let witnesses = |id: &str| backups_of(id).into_iter().flat_map(|(_, witnesses)| witnesses.iter().flatten());
        let has_address = |id: &str| {
            // An earlier backup names hosts that may have been replaced, and serve as a test system now.
            let backups = backups_of(id);
            let with_members = backups.iter().position(|(backup, _)| !backup.manifest().members.is_empty());
            let last = with_members.unwrap_or(backups.len());
            backups.iter().take(last + 1).any(|(backup, _)| servers.has_members_of(backup.manifest()))
        };
        let has_witness =
            |id: &str| servers.ensemble_id.as_deref() == Some(id) || witnesses(id).any(|witness| survey.has(witness));
        // An ensemble that never had a persistent znode has nothing but its address.
        if newest_witnesses.is_some() && witnesses(current).next().is_none() && has_address(current) {
            return Ok(current.to_owned());
        }
        let own = self.0.iter().map(|(backup, _)| backup.ensemble()).find(|id| has_address(id) && has_witness(id));
        let complete_ms = newest.complete_until().as_millisecond();
        let was_restored = origin.zxid.epoch() / RESTORE_EPOCH_STEP > newest.last_zxid().epoch() / RESTORE_EPOCH_STEP;
        let why = if !has_witness(current) {
            Some(
                "has neither their last transaction nor any of their oldest znodes, so it may be another ensemble, or have \
                 lost its data"
                    .to_owned(),
            )
        } else if own.is_none()
            && let Some(news_ms) = survey.first_news_ms
            && news_ms < complete_ms
        {
            Some(format!(
                "is a copy of that ensemble: it has a change from {} that the backups lack, although they are \
                 complete until {}",
                zoned_time(news_ms),
                zoned_time(complete_ms)
            ))
        } else if own.is_some_and(|own| own != current) && was_restored {
            Some("was restored from them, and that ensemble has been backed up since, so it is a copy".to_owned())
        } else if own.is_none() && origin.has_log && !was_restored {
            Some(
                "has their data, but none of that ensemble's members, so it may be a copy such as a test system"
                    .to_owned(),
            )
        } else {
            None
        };
        if let Some(why) = why
            && !origin.accepts_new_ensemble
        {
            return Err(OtherEnsemble {
                location: location.address().to_owned(),
                owner: newest.manifest().server.clone(),
                server: origin.server.clone(),
                why,
            });
        }
        Ok(own.map_or_else(new_id, str::to_owned))
    }
}

/// Manifests of format 1 have no witnesses.
fn read_witnesses(location: &Location, backup: &Backup) -> anyhow::Result<Vec<Witness>> {
    let disk = location.disk(backup);
    let name = &backup.manifest().snapshot().name;
    let mut survey = SnapshotSurvey::default();
    read_snapshot(disk.open(Dir::Snapshots, name, 0)?, Compression::Gz, name, &mut survey)?;
    let mut witnesses = survey.witnesses();
    each_txn(&disk, Zxid::ZERO, |entry| {
        Witness::collect(entry, &mut witnesses);
        if witnesses.len() < WITNESSES_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    Ok(witnesses)
}
