//! Notices that somebody restores a backup into the directories of the running server.
//!
//! People delete all files and copy the backup, or run `rsync --delete`, and then restart. That works with Apache. But this server
//! writes deleted files again, and those would undo the restore or be mixed with it. So it gives way, and its next start
//! finds what Apache's would.

use std::io;
use std::time::{Duration, Instant};

use zkd_core::config::Compression;
use zkd_core::database::storage::flushed_zxid::FLUSHED_FILE;
use zkd_core::database::storage::last_logged::{LAST_LOGGED_FILE, read_last_logged};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{FileStamp, OwnFiles, RealDisk, Writer};

use super::needed_files::NeededFiles;
use crate::node::files::restart_files::COMMITTED_FILE;

/// How long after the deletion a snapshot that appears still belongs to it.
const COPY_MAX: Duration = Duration::from_secs(3600);
/// These files may tell how far this server's log has reached, and the next start would miss those txns.
const RECORDS: &[&str] = &[COMMITTED_FILE, FLUSHED_FILE, LAST_LOGGED_FILE];

pub(super) struct RestoreWatch {
    /// How this server compresses its own snapshots.
    compression: Compression,
    wipe: Option<Wipe>,
    /// What `lastLoggedZxid` had at the last check.
    last_logged: Option<Zxid>,
}

/// Another program has removed all snapshots and the newest log. Apache would have no database left then.
struct Wipe {
    noticed_at: Instant,
    /// The files from before. If those themselves come back, they were only moved away, and fit the newer ones.
    removed: Vec<FileStamp>,
}

impl RestoreWatch {
    pub(super) fn new(compression: Compression, disk: &RealDisk) -> Self {
        Self { compression, wipe: None, last_logged: last_logged(disk) }
    }

    /// Gives way if the files were restored. This must come before anything that writes them again.
    pub(super) fn check(&mut self, disk: &RealDisk, needed: &NeededFiles) -> io::Result<()> {
        if disk.snapshot_dir().refuge().is_some() {
            return Ok(());
        }
        if self.has_gone_back(disk, needed)? {
            return disk.give_way(OwnFiles::Stay, RECORDS);
        }
        self.wipe.take_if(|wipe| wipe.noticed_at.elapsed() > COPY_MAX);
        if self.wipe.is_none() && is_wiped(disk, needed)? {
            self.wipe = Some(Wipe { noticed_at: Instant::now(), removed: disk.snapshot_dir().own_stamps() });
        }
        let Some(wipe) = &self.wipe else { return Ok(()) };
        for (writer, file) in disk.snapshot_writers()? {
            let Writer::AnotherProgram(stamp) = writer else { continue };
            let may_be_compressed_by_a_job = file.compression == Compression::Gz && self.compression != Compression::Gz;
            let was_only_moved_away = wipe.removed.contains(&stamp);
            if !was_only_moved_away && !may_be_compressed_by_a_job {
                return disk.give_way(OwnFiles::GoAlong, RECORDS);
            }
        }
        Ok(())
    }

    /// Whether another program has removed the newest log, and has put back an earlier `lastLoggedZxid`. No job that only deletes
    /// files does that. If the server truncates its log itself, it misses no log.
    fn has_gone_back(&mut self, disk: &RealDisk, needed: &NeededFiles) -> io::Result<bool> {
        let Some(found) = last_logged(disk) else { return Ok(false) };
        let is_earlier = self.last_logged.is_some_and(|before| found < before);
        self.last_logged = Some(found);
        Ok(is_earlier && lacks_newest_log(disk, needed)?)
    }
}

fn last_logged(disk: &RealDisk) -> Option<Zxid> {
    let last = read_last_logged(disk).ok()?.last?;
    Some(last.zxid)
}

fn is_wiped(disk: &RealDisk, needed: &NeededFiles) -> io::Result<bool> {
    if !lacks_newest_log(disk, needed)? {
        return Ok(false);
    }
    Ok(disk.snapshot_writers()?.iter().all(|(writer, _)| matches!(writer, Writer::AnotherProgram(_))))
}

fn lacks_newest_log(disk: &RealDisk, needed: &NeededFiles) -> io::Result<bool> {
    // The usual case needs no listing of the directories.
    if needed.has_newest_log(disk) {
        return Ok(false);
    }
    // That log may just have been purged. The listing learns of newer ones.
    Ok(needed.find_missing(disk)?.is_some() && !needed.has_newest_log(disk))
}
