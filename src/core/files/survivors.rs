//! What `zkd recover` makes of the surviving members' files: whose database is kept, and with which history and members.

use std::io;
use std::ops::ControlFlow;

use super::committed_zxid::read_committed;
use super::new_database::{NewDatabase, read_epochs};
use super::restore::Existing;
use crate::config::{HostPort, ServerSpec};
use crate::database::storage::Disk;
use crate::database::storage::epochs::{EpochFile, is_epoch_of_restore, read_epoch};
use crate::database::storage::last_backup::BackupEnd;
use crate::database::storage::last_logged::read_last_logged;
use crate::database::storage::log_files::list_logs;
use crate::database::storage::read_until::each_txn;
use crate::database::storage::snapshot_files::list_snapshots;
use crate::replication::zab::{Ensemble, EpochHistory};
use crate::wire::ids::{Epoch, Sid, Zxid};

/// The state of one surviving data directory.
#[derive(Clone, Debug)]
pub struct SurvivingData {
    /// The member's current epoch. An earlier recovery does not raise it.
    pub joined: Epoch,
    /// Its last txn. An earlier recovery does not advance it.
    pub last_txn: Zxid,
    /// The zxid of its database. After a recovery, that is no txn's.
    pub zxid: Zxid,
    /// The time of its last txn, in ms since the Unix epoch.
    pub last_time_ms: Option<i64>,
    /// The member knew that txns up to this one were logged or committed.
    pub known: Zxid,
    /// What its own files say about a missing log.
    pub missing_log: Option<String>,
    newest_epoch: Epoch,
    /// The epochs of its history.
    pub epochs: EpochHistory,
    /// The last backup that was reported to the member.
    pub reported: Option<BackupEnd>,
}

impl SurvivingData {
    /// Changes nothing.
    ///
    /// # Errors
    /// If there is no database, or it cannot be read.
    pub fn read(disk: &dyn Disk) -> io::Result<Self> {
        let newest_snapshot = list_snapshots(disk)?.first().map(|file| file.zxid);
        let newest_snapshot = newest_snapshot.ok_or_else(|| io::Error::other("there is no snapshot"))?;
        let mut last = newest_snapshot;
        let mut last_time_ms = None;
        // If no txn follows the snapshot, the snapshot's last txn provides the time.
        each_txn(disk, newest_snapshot, |entry| {
            last = last.max(entry.header.zxid);
            last_time_ms = Some(entry.header.time_ms);
            ControlFlow::Continue(())
        })
        .map_err(io::Error::other)?;
        let joined =
            read_epoch(disk, EpochFile::Current).map_err(io::Error::other)?.unwrap_or_default().max(last.epoch());
        let epochs = read_epochs(disk)?;
        let end = last_txn_at(last, &epochs);
        let joined = if end < last && joined == last.epoch() { end.epoch() } else { joined };
        let logged = read_last_logged(disk)?.last;
        let missing_log = match &logged {
            Some(logged) if logged.zxid > last => Some(format!(
                "its log is incomplete: the server had logged up to {} (its dataLogDir was {})",
                logged.zxid, logged.data_log_dir
            )),
            _ if end == last && list_logs(disk)?.is_empty() => Some("there is no log here, only snapshots".to_owned()),
            _ => None,
        };
        let logged = logged.map_or(Zxid::ZERO, |last| last.zxid);
        Ok(Self {
            joined,
            last_txn: end,
            zxid: last,
            last_time_ms,
            known: last_txn_at(logged.max(read_committed(disk)?.unwrap_or_default()), &epochs),
            missing_log,
            newest_epoch: Existing::of(disk)?.epoch,
            epochs,
            reported: BackupEnd::read(disk),
        })
    }

    /// The survivor with the highest rank has the newest database. As in leader election, the epoch decides first.
    #[must_use]
    pub const fn rank(&self) -> (Epoch, Zxid) {
        (self.joined, self.last_txn)
    }

    /// Whether a backup that ends with this zxid has txns that the member lacks. The beginning of an epoch is no txn.
    #[must_use]
    pub fn lacks(&self, zxid: Zxid) -> bool {
        zxid > self.last_txn && (zxid.counter() != 0 || zxid.epoch() > self.joined || self.missing_log.is_some())
    }

    /// If the member has served since a recovery or restore that left out this txn: the last txn which that one kept. A database
    /// that ends with `zxid` is then neither older nor newer than the member's.
    #[must_use]
    pub fn parted_before(&self, zxid: Zxid) -> Option<Zxid> {
        let next = self.epochs.starts().iter().find(|start| start.epoch > zxid.epoch())?;
        let is_left_out = is_epoch_of_restore(next.epoch) && next.after < zxid && zxid.counter() != 0;
        (is_left_out && zxid < self.last_txn).then_some(next.after)
    }

    /// Plans to go on from this survivor, the newest of `all`. The database ends at `last`: it is the survivor's own, or that of a
    /// backup with txns which the survivor [lacks](Self::lacks). `None`: there are no epochs left.
    #[must_use]
    pub fn plan_recovery<'a>(&self, last: Zxid, all: impl Iterator<Item = &'a Self>) -> Option<NewDatabase> {
        let mut epochs = self.epochs.clone();
        if last != self.zxid && last.epoch() > self.joined {
            // The survivor does not know where the epochs of a backup began if it has missed them. Only its identity is certain.
            let first = epochs.starts().iter().find(|start| start.mark != 0);
            epochs.truncate(first.map_or(-1, |first| first.epoch));
        }
        let end = last_txn_at(last, &epochs);
        // An epoch that left out txns of this database, as an earlier recovery may have, is not in its history.
        if let Some(start) = epochs.starts().iter().find(|start| start.epoch > end.epoch() && start.after < end) {
            epochs.truncate(start.epoch - 1);
        }
        let seen = all.map(|survivor| survivor.newest_epoch.max(survivor.joined)).fold(last.epoch(), Epoch::max);
        Some(NewDatabase { epochs, committed: Some(end), ..NewDatabase::after_epoch(seen)? })
    }
}

/// Whether a database with this zxid is as a recovery or a restore has written it.
#[must_use]
pub const fn is_recovered(zxid: Zxid) -> bool {
    zxid.counter() == 0 && is_epoch_of_restore(zxid.epoch())
}

/// The last txn in a database with this zxid, as far as its epochs tell it. A recovery advances the zxid, but adds no txn.
#[must_use]
pub fn last_txn_at(zxid: Zxid, epochs: &EpochHistory) -> Zxid {
    let mut last = zxid;
    for start in epochs.starts().iter().rev() {
        if is_recovered(last) && start.epoch == last.epoch() {
            last = start.after;
        }
    }
    last
}

/// The members for a database that begins with `zxid`. With that version they replace the members in each server's files; with
/// version 0 the files apply.
///
/// `configured` are those in the survivors' files. An operator may have edited them, so only a later reconfiguration in the data
/// overrules them.
#[must_use]
pub fn recovered_members<'a>(
    named: Option<Ensemble>,
    configured: impl Iterator<Item = &'a Ensemble>,
    in_data: Option<&'a Ensemble>,
    zxid: Zxid,
) -> Option<Ensemble> {
    let newest = match configured.max_by_key(|members| members.version()) {
        Some(configured) if configured.version() == 0 => Some(configured),
        configured => in_data.into_iter().chain(configured).max_by_key(|members| members.version()),
    };
    // A client port that is in the entry is no longer in zoo.cfg.
    let with_port = |(sid, server): (Sid, &ServerSpec)| {
        let earlier = || client_address_after_move(newest?.server(sid)?, server);
        ServerSpec { client: server.client.clone().or_else(earlier), ..server.clone() }
    };
    let named = named.map(|named| Ensemble::new(0, named.servers().map(with_port)));
    // The files of the first day are right until the first reconfiguration.
    let is_binding = named.is_some() || newest.is_some_and(|members| members.zxid() > Zxid::new(1, 0));
    let mut members = named.or_else(|| newest.cloned()).filter(|members| members.voters().next().is_some())?;
    members.set_version(if is_binding { zxid.0 } else { 0 });
    Some(members)
}

/// A server that stays on its host keeps its address for clients. On another host, only the port is known.
fn client_address_after_move(before: &ServerSpec, after: &ServerSpec) -> Option<HostPort> {
    let client = before.client.as_ref()?;
    let stays = before.addresses.iter().any(|old| after.addresses.iter().any(|new| new.host == old.host));
    Some(if stays { client.clone() } else { HostPort::new(None, client.port) })
}
