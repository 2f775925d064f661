//! The backup that `zkd recover --backup` compares with the survivors.

use std::ops::ControlFlow;
use std::path::Path;

use anyhow::{Context, bail};
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::read_until::each_txn;
use zkd_core::wire::ids::{RESTORE_EPOCH_STEP, Zxid};
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::safe_text::Safe;

use crate::backup::store::{Backup, BackupDisk, Location, txn_fingerprint};
use crate::common::load::load_database;
use crate::common::offline::{LogPosition, PointInTime, zoned_time};
use crate::common::watched_disk::watch_disk;

/// How many znodes of a survivor are looked for in the backup.
const SAMPLE_ZNODES: usize = 10_000;

/// The most complete backup of a location.
pub(super) struct LatestBackup {
    pub(super) address: String,
    pub(super) disk: BackupDisk,
    /// The address and the last txn of each backup in the location.
    pub(super) ends: Vec<(String, Zxid)>,
    backup: Backup,
}

impl LatestBackup {
    pub(super) fn find(location: &Location) -> anyhow::Result<Self> {
        let catalog = location.catalog()?;
        catalog.print_warnings();
        let backup = catalog.backup_for(&PointInTime::Latest)?;
        location.check_key(&backup)?;
        let address = location.address().to_owned();
        let end = |each: &Backup| (location.address_of(each.name()), each.last_zxid());
        let ends = catalog.backups.iter().map(end).collect();
        Ok(Self { address, disk: location.disk(&backup), ends, backup })
    }

    pub(super) fn last_zxid(&self) -> Zxid {
        self.backup.last_zxid()
    }

    pub(super) fn describe(&self) -> String {
        format!(
            "{}: last transaction {}, complete until {} (backup {} of {})\n",
            self.address,
            self.last_zxid(),
            zoned_time(self.backup.complete_until().as_millisecond()),
            self.backup.name(),
            Safe(&self.backup.manifest().server)
        )
    }

    /// Fails unless the backup is known to be of the same ensemble as a survivor whose last txn is `last`. Zxids do not show
    /// that, because every ensemble counts through the same ones.
    pub(super) fn check_history(
        &self,
        survivor: &dyn Disk,
        data_dir: &Path,
        last: Zxid,
        interrupt: &Interrupt,
    ) -> anyhow::Result<()> {
        let common = last.min(self.backup.manifest().log_end());
        let theirs = fingerprint(survivor, common)?;
        let ours = self.fingerprint(common)?;
        let can_compare = theirs.is_some() && ours.is_some();
        let is_restored_later = self.last_zxid().epoch() / RESTORE_EPOCH_STEP > last.epoch() / RESTORE_EPOCH_STEP;
        let why = if can_compare && theirs != ours {
            format!("is of another ensemble: its transaction {common} differs from the survivor's")
        } else if is_restored_later {
            // A test system that was restored from this ensemble has all of its history, too.
            "is of a database that was restored or recovered after the survivor's last transaction, so it may be another \
             ensemble"
                .to_owned()
        } else if can_compare || self.shares_znode(survivor, data_dir, interrupt)? {
            return Ok(());
        } else {
            "may be of another ensemble: no transaction or znode was found that it shares with the survivor".to_owned()
        };
        bail!(
            "nothing was changed: the backup in {} {why}. Check --backup, or omit it to recover from the survivors alone. To use \
             only the backup, run zkd restore",
            self.address
        )
    }

    fn fingerprint(&self, zxid: Zxid) -> anyhow::Result<Option<String>> {
        let manifest = self.backup.manifest();
        match &manifest.last_txn {
            Some(known) if zxid == manifest.log_end() => Ok(Some(known.clone())),
            _ => fingerprint(&self.disk, zxid).with_context(|| format!("read the backup in {}", self.address)),
        }
    }

    /// Whether both have a znode that was created by the same txn in the same millisecond. This needs no log, which may have been
    /// purged. Only one database is in memory at a time.
    fn shares_znode(&self, survivor: &dyn Disk, data_dir: &Path, interrupt: &Interrupt) -> anyhow::Result<bool> {
        let mut sample = Vec::new();
        let database = load_latest(survivor, Some(data_dir), interrupt)?;
        // Znodes near the root tend to stay.
        let mut level: Vec<_> = database.tree().find("/").into_iter().collect();
        while !level.is_empty() {
            let children = level.iter().flat_map(|znode| znode.child_znodes()).map(|(_, child)| child);
            level = children.take(SAMPLE_ZNODES - sample.len()).collect();
            sample.extend(level.iter().map(|znode| (znode.path(), znode.stat())));
        }
        drop(database);
        // Built-in znodes were created by no txn, and are the same everywhere.
        sample.retain(|(_, stat)| stat.czxid > 0);
        let database = load_latest(&self.disk, None, interrupt)?;
        Ok(sample.iter().any(|(path, theirs)| {
            let ours = database.tree().find(path).map(|znode| znode.stat());
            ours.is_some_and(|ours| (ours.czxid, ours.ctime) == (theirs.czxid, theirs.ctime))
        }))
    }
}

/// The database after the last txn on a disk. For `data_dir`, see [`load_database`].
pub(super) fn load_latest(disk: &dyn Disk, data_dir: Option<&Path>, interrupt: &Interrupt) -> anyhow::Result<Database> {
    Ok(load_database(&watch_disk(disk, "reading", interrupt), &LogPosition::LATEST, data_dir)?.0)
}

/// Returns `None` if the log does not have this txn.
fn fingerprint(disk: &dyn Disk, zxid: Zxid) -> anyhow::Result<Option<String>> {
    let mut found = None;
    each_txn(disk, zxid, |entry| {
        if entry.header.zxid == zxid {
            found = Some(txn_fingerprint(&entry.header, entry.digest));
        }
        ControlFlow::Break(())
    })?;
    Ok(found)
}
