//! Notices that somebody restores a backup into the directories of the running server.
//!
//! People delete all files and copy the backup, or run `rsync --delete`, and then restart. That works with Apache. But this server
//! writes deleted files again, and those would undo the restore or be mixed with it. So it gives way, and its next start
//! finds what Apache's would.
//!
//! That depends on the moment at which the files are checked, so the manual does not promise it.

use std::io;
use std::time::{Duration, Instant};

use zkd_core::config::Compression;
use zkd_core::database::storage::Dir;
use zkd_core::database::storage::flushed_zxid::FLUSHED_FILE;
use zkd_core::database::storage::last_logged::{LAST_LOGGED_FILE, last_logged_in};
use zkd_core::files::committed_zxid::COMMITTED_FILE;
use zkd_core::files::needed_files::NeededFiles;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{FileStamp, OwnFiles, RealDisk, Writer};

/// How long after the deletion a snapshot that appears still belongs to it.
const COPY_MAX: Duration = Duration::from_secs(3600);
/// These files may tell how far this server's log has reached, and the next start would miss those txns.
const RECORDS: &[&str] = &[COMMITTED_FILE, FLUSHED_FILE, LAST_LOGGED_FILE];

pub(super) struct RestoreWatch {
    /// How this server compresses its own snapshots.
    compression: Compression,
    wipe: Option<Wipe>,
    /// What `lastLoggedZxid` had in each directory at the last check.
    last_logged: [(Dir, Option<Zxid>); 2],
}

/// Another program has removed all snapshots and the newest log. Apache would have no database left then.
struct Wipe {
    noticed_at: Instant,
    /// The files from before. If those themselves come back, they were only moved away, and fit the newer ones.
    removed: Vec<FileStamp>,
}

impl RestoreWatch {
    pub(super) fn new(compression: Compression, disk: &RealDisk) -> Self {
        let last_logged = [Dir::Snapshots, Dir::Logs].map(|dir| (dir, last_logged_in(disk, dir)));
        Self { compression, wipe: None, last_logged }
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

    /// Whether another program has removed a needed file, and has put back an earlier `lastLoggedZxid`. No job that only deletes
    /// files does that. One directory is enough, because people restore one after the other.
    fn has_gone_back(&mut self, disk: &RealDisk, needed: &NeededFiles) -> io::Result<bool> {
        let mut is_earlier = false;
        for (dir, before) in &mut self.last_logged {
            let Some(found) = last_logged_in(disk, *dir) else { continue };
            is_earlier |= before.is_some_and(|before| found < before);
            *before = Some(found);
        }
        // If the server truncates its log itself, no file is missing.
        Ok(is_earlier && needed.find_missing(disk)?.is_some())
    }
}

fn is_wiped(disk: &RealDisk, needed: &NeededFiles) -> io::Result<bool> {
    // The usual case needs no listing of the directories.
    if needed.has_newest_log(disk) {
        return Ok(false);
    }
    // That log may just have been purged. The listing learns of newer ones.
    if needed.find_missing(disk)?.is_none() || needed.has_newest_log(disk) {
        return Ok(false);
    }
    Ok(disk.snapshot_writers()?.iter().all(|(writer, _)| matches!(writer, Writer::AnotherProgram(_))))
}
