//! Notices that somebody restores a backup into the directories of the running server.
//!
//! People delete all files and copy the backup, or run `rsync --delete`, and then restart. That works with Apache. But this server
//! writes deleted files again, and those would undo the restore or be mixed with it. So it gives way: it leaves `version-2` to the
//! restored files, and keeps its own database in `version-2.saved.TIME`.
//!
//! The steps of a restore come in any order and at any pace, and the server has replaced what one step deleted before the next begins.
//! So what it has seen adds up for as long as it runs. To give way by mistake destroys nothing.

use std::collections::HashSet;
use std::io;

use zkd_core::config::Compression;
use zkd_core::database::storage::Dir;
use zkd_core::database::storage::flushed_zxid::FLUSHED_FILE;
use zkd_core::database::storage::last_logged::{LAST_LOGGED_FILE, last_logged_in};
use zkd_core::files::committed_zxid::COMMITTED_FILE;
use zkd_core::files::needed_files::{MissingFile, NeededFiles};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{FileStamp, RealDisk};

/// These files may tell how far this server's log has reached, and the next start would miss those txns.
const RECORDS: &[&str] = &[COMMITTED_FILE, FLUSHED_FILE, LAST_LOGGED_FILE];

pub(super) struct RestoreWatch {
    /// How this server compresses its own snapshots.
    compression: Compression,
    /// The server's files before the first deletion. If a restore leaves one of them in place, it is a part of the backup.
    before_deletion: HashSet<FileStamp>,
    /// The server's files at each deletion. If those themselves come back, they were only moved away, and fit the newer ones.
    at_deletions: HashSet<FileStamp>,
    /// Whether a file that the next start needed has ever been missing. Only then does the server write files again.
    has_lost_needed_file: bool,
    /// Whether the newest log has ever been missing. As long as it is there, Apache would replay it over any restored snapshot.
    has_lost_newest_log: bool,
    /// What `lastLoggedZxid` had in each directory at the last check.
    last_logged: [(Dir, Option<Zxid>); 2],
}

impl RestoreWatch {
    pub(super) fn new(compression: Compression, disk: &RealDisk) -> Self {
        Self {
            compression,
            before_deletion: disk.own_stamps(),
            at_deletions: HashSet::new(),
            has_lost_needed_file: false,
            has_lost_newest_log: false,
            last_logged: [Dir::Snapshots, Dir::Logs].map(|dir| (dir, last_logged_in(disk, dir))),
        }
    }

    /// Gives way if the files were restored. Returns the needed file that the server may write again, if one is missing.
    pub(super) fn check(&mut self, disk: &RealDisk, needed: &NeededFiles) -> io::Result<Option<MissingFile>> {
        let has_earlier_record = self.has_earlier_record(disk);
        let missing = self.note_deletions(disk, needed)?;
        // No job that only deletes files puts an earlier record back. If the server truncates its log itself, no file is missing.
        let has_gone_back = has_earlier_record && missing.is_some();
        let has_lost_txns = self.has_lost_needed_file && self.has_lost_newest_log;
        if has_gone_back || (has_lost_txns && self.has_other_data(disk)?) {
            disk.give_way(&self.before_deletion, RECORDS)?;
            return needed.find_missing(disk);
        }
        Ok(missing)
    }

    /// Whether `lastLoggedZxid` is lower than at the last check. One directory is enough, because people restore one after the other.
    fn has_earlier_record(&mut self, disk: &RealDisk) -> bool {
        let mut is_earlier = false;
        for (dir, before) in &mut self.last_logged {
            let Some(found) = last_logged_in(disk, *dir) else { continue };
            is_earlier |= before.is_some_and(|before| found < before);
            *before = Some(found);
        }
        is_earlier
    }

    fn note_deletions(&mut self, disk: &RealDisk, needed: &NeededFiles) -> io::Result<Option<MissingFile>> {
        let had_log = needed.has_newest_log(disk);
        let missing = needed.find_missing(disk)?;
        // The listing has learned of newer logs, so one that was merely purged is no longer the newest.
        let has_log = needed.has_newest_log(disk);
        if missing.is_some() || has_log == Some(false) {
            self.has_lost_needed_file |= missing.is_some();
            // A server that has not logged anything yet has only its snapshots to lose.
            self.has_lost_newest_log |= had_log == Some(false) || has_log != Some(true);
            self.at_deletions.extend(disk.own_stamps());
        } else if !self.has_lost_needed_file && !self.has_lost_newest_log {
            self.before_deletion = disk.own_stamps();
        }
        Ok(missing)
    }

    /// Whether another program has put a snapshot or log into a data directory, or has replaced the directory of the snapshots.
    fn has_other_data(&self, disk: &RealDisk) -> io::Result<bool> {
        if disk.snapshot_dir().refuge().is_some() {
            return Ok(true);
        }
        let mut foreign = disk.foreign_logs()?;
        for (file, stamp) in disk.foreign_snapshots()? {
            let may_be_compressed_by_a_job = file.compression == Compression::Gz && self.compression != Compression::Gz;
            if !may_be_compressed_by_a_job {
                foreign.push(stamp);
            }
        }
        Ok(foreign.iter().any(|stamp| !self.at_deletions.contains(stamp)))
    }
}
