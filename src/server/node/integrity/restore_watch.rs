//! Notices that somebody restores a backup into the directories of the running server.
//!
//! People delete all files, copy the backup and then restart, which works with Apache. But this server writes deleted files again,
//! and those would undo the restore or be mixed with it. So it gives way, and its next start finds what Apache's would.

use std::io;
use std::time::{Duration, Instant};

use zkd_core::config::Compression;
use zkd_core::database::storage::flushed_zxid::FLUSHED_FILE;
use zkd_core::database::storage::last_logged::LAST_LOGGED_FILE;
use zkd_io::disk::{FileStamp, RealDisk, Writer};

use super::needed_files::NeededFiles;
use crate::node::files::restart_files::COMMITTED_FILE;

/// How long after the deletion a snapshot that appears still belongs to it.
const COPY_MAX: Duration = Duration::from_secs(3600);

pub(super) struct RestoreWatch {
    /// How this server compresses its own snapshots.
    compression: Compression,
    wipe: Option<Wipe>,
}

/// Another program has removed all snapshots and the newest log. Apache would have no database left then.
struct Wipe {
    noticed_at: Instant,
    /// The files from before. If those themselves come back, they were only moved away, and fit the newer ones.
    removed: Vec<FileStamp>,
}

impl RestoreWatch {
    pub(super) const fn new(compression: Compression) -> Self {
        Self { compression, wipe: None }
    }

    /// Gives way if the files were restored. This must come before anything that writes them again.
    pub(super) fn check(&mut self, disk: &RealDisk, needed: &NeededFiles) -> io::Result<()> {
        if disk.snapshot_dir().refuge().is_some() {
            return Ok(());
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
                // These files may tell how far this server's log has reached, and the next start would miss those txns.
                return disk.give_way(&[COMMITTED_FILE, FLUSHED_FILE, LAST_LOGGED_FILE]);
            }
        }
        Ok(())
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
