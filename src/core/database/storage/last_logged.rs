//! The files `lastLoggedZxid`: how far this server has logged. With them a starting server notices that txns are
//! missing.
//!
//! One file is in the directory of the snapshots, one in that of the logs. If one of the directories is lost, empty or
//! replaced, the file in the other one still has the zxid. The zxid is a lower bound: it is written when the server
//! starts and stops, when a log file begins, when a snapshot is complete and when an epoch is accepted, but never for a
//! single txn.
//!
//! Apache servers ignore the files. An Apache server that uses the directories in the meantime can truncate the log and
//! leave the files as they are. It truncates only for the leader of a later epoch, and `acceptedEpoch` shows that
//! epoch.

use std::io;

use super::disk::{Dir, Disk, read_if_exists};
use super::epochs::{EpochError, EpochFile, read_epoch};
use super::flushed_zxid::clear_flushed;
use crate::wire::ids::{Epoch, Zxid};

/// The name of the files.
pub const LAST_LOGGED_FILE: &str = "lastLoggedZxid";

/// The content of one file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastLogged {
    /// The log or a snapshot has at least the txns up to this one.
    pub zxid: Zxid,
    /// The newest accepted epoch at that time. [`INCOMPLETE_DATABASE`]: the database is known to be incomplete.
    pub epoch: Epoch,
    /// The directory of the log, for operators who search for it.
    pub data_log_dir: String,
}

/// The content of both files together.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LastLoggedFiles {
    /// The content with the higher zxid; `None` if there is no file.
    pub last: Option<LastLogged>,
    /// Whether one of the files cannot be parsed.
    pub damaged: bool,
}

impl LastLogged {
    fn parse(text: &str) -> Option<Self> {
        let value = |key: &str| text.lines().find_map(|line| line.trim().strip_prefix(key)?.strip_prefix('='));
        Some(Self {
            zxid: value("zxid")?.parse().ok()?,
            epoch: value("epoch")?.parse().ok()?,
            data_log_dir: value("dataLogDir").unwrap_or_default().to_owned(),
        })
    }

    fn text(&self) -> String {
        let Self { zxid, epoch, data_log_dir } = self;
        // Control characters are replaced, so that the path stays on one line.
        let data_log_dir = data_log_dir.replace(char::is_control, "?");
        format!("zxid={zxid}\nepoch={epoch}\ndataLogDir={data_log_dir}\n")
    }

    /// The newest epoch that was accepted when the file was written, if it tells that.
    #[must_use]
    pub fn accepted_epoch(&self) -> Option<Epoch> {
        (self.epoch != INCOMPLETE_DATABASE).then_some(self.epoch)
    }

    /// Whether a later epoch was accepted without writing this file. Only an Apache server does that, and it can have
    /// truncated the log.
    ///
    /// # Errors
    /// Disk errors.
    pub fn is_outdated(&self, disk: &dyn Disk) -> io::Result<bool> {
        Ok(accepted_epoch(disk)? > self.epoch)
    }
}

/// Reads the files in both directories.
///
/// # Errors
/// Disk errors.
pub fn read_last_logged(disk: &dyn Disk) -> io::Result<LastLoggedFiles> {
    let mut files = LastLoggedFiles::default();
    for dir in DIRS {
        let Some(bytes) = read_if_exists(disk, dir, LAST_LOGGED_FILE)? else { continue };
        match LastLogged::parse(&String::from_utf8_lossy(&bytes)) {
            Some(found) if files.last.as_ref().is_none_or(|last| last.zxid < found.zxid) => {
                files.last = Some(found);
            }
            Some(_) => {}
            None => files.damaged = true,
        }
    }
    Ok(files)
}

/// The zxid in the file of one directory; `None` if it cannot be read.
#[must_use]
pub fn last_logged_in(disk: &dyn Disk, dir: Dir) -> Option<Zxid> {
    let Ok(Some(bytes)) = read_if_exists(disk, dir, LAST_LOGGED_FILE) else { return None };
    Some(LastLogged::parse(&String::from_utf8_lossy(&bytes))?.zxid)
}

/// Records that everything up to `zxid` is on stable storage. Files with a higher zxid stay as they are.
///
/// # Errors
/// Disk errors.
pub fn write_last_logged(disk: &dyn Disk, zxid: Zxid, data_log_dir: &str) -> io::Result<()> {
    let before = read_last_logged(disk)?.last;
    if before.as_ref().is_some_and(|before| before.epoch == INCOMPLETE_DATABASE) {
        return Ok(());
    }
    let zxid = before.map_or(zxid, |before| before.zxid.max(zxid));
    if zxid <= Zxid::ZERO {
        return Ok(());
    }
    let epoch = accepted_epoch(disk)?.max(zxid.epoch());
    write(disk, &LastLogged { zxid, epoch, data_log_dir: data_log_dir.to_owned() })
}

/// Records that the database is incomplete, until [`remove_last_logged`] is called. An epoch that is accepted in the
/// meantime does not change this.
///
/// # Errors
/// Disk errors.
pub(crate) fn write_incomplete(disk: &dyn Disk, last: &LastLogged) -> io::Result<()> {
    write(disk, &LastLogged { epoch: INCOMPLETE_DATABASE, ..last.clone() })
}

/// Removes the files, and empties `flushedZxid`. The caller knows that the database in the directories is complete, or is about to be.
///
/// # Errors
/// Disk errors.
pub fn remove_last_logged(disk: &dyn Disk) -> io::Result<()> {
    clear_flushed(disk)?;
    for dir in DIRS {
        match disk.remove(dir, LAST_LOGGED_FILE) {
            Ok(()) => disk.sync_dir(dir)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Writes both files. If the two directories are the same, the second write is skipped.
fn write(disk: &dyn Disk, last: &LastLogged) -> io::Result<()> {
    let text = last.text();
    for dir in DIRS {
        if read_if_exists(disk, dir, LAST_LOGGED_FILE)?.as_deref() != Some(text.as_bytes()) {
            disk.replace(dir, LAST_LOGGED_FILE, &mut |out| out.write_all(text.as_bytes()))?;
        }
    }
    Ok(())
}

/// Returns 0 if the server was never in an ensemble. A file without a number is reported elsewhere.
pub(super) fn accepted_epoch(disk: &dyn Disk) -> io::Result<Epoch> {
    match read_epoch(disk, EpochFile::Accepted) {
        Ok(epoch) => Ok(epoch.unwrap_or(0)),
        Err(EpochError::Io { source, .. }) => Err(source),
        Err(_) => Ok(0),
    }
}

const DIRS: [Dir; 2] = [Dir::Snapshots, Dir::Logs];
const INCOMPLETE_DATABASE: Epoch = Epoch::MAX;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;

    fn last(disk: &MemoryDisk) -> Option<LastLogged> {
        read_last_logged(disk).expect("memory").last
    }

    #[test]
    fn both_directories_have_the_file_and_its_zxid_never_decreases() {
        let disk = MemoryDisk::new();
        write_last_logged(&disk, Zxid::ZERO, "/logs").expect("memory");
        assert_eq!(last(&disk), None, "a new database has nothing to lose");
        write_last_logged(&disk, Zxid::new(2, 7), "/lo\ngs").expect("memory");
        let text = "zxid=0x200000007\nepoch=2\ndataLogDir=/lo?gs\n";
        for dir in DIRS {
            assert_eq!(disk.get(dir, LAST_LOGGED_FILE).as_deref(), Some(text.as_bytes()));
        }
        write_last_logged(&disk, Zxid::new(2, 3), "/logs").expect("memory");
        assert_eq!(last(&disk).map(|last| last.zxid), Some(Zxid::new(2, 7)));
        disk.remove(Dir::Snapshots, LAST_LOGGED_FILE).expect("there");
        assert_eq!(last(&disk).map(|last| last.zxid), Some(Zxid::new(2, 7)), "one of them is enough");
        remove_last_logged(&disk).expect("memory");
        assert_eq!(last(&disk), None);
    }

    #[test]
    fn an_invalid_file_is_reported_and_written_again() {
        for text in ["", "zxid=7\nepoch=1", "zxid=0x\nepoch=1", "zxid=0xffffffffffffffff\nepoch=1", "zxid=0x5\nepoch="]
        {
            let disk = MemoryDisk::new();
            disk.put(Dir::Logs, LAST_LOGGED_FILE, text);
            assert_eq!(read_last_logged(&disk).ok(), Some(LastLoggedFiles { last: None, damaged: true }), "{text:?}");
            write_last_logged(&disk, Zxid(5), "").expect("memory");
            assert!(
                matches!(read_last_logged(&disk), Ok(LastLoggedFiles { last: Some(_), damaged: false })),
                "{text:?}"
            );
        }
    }

    #[test]
    fn an_epoch_that_another_server_has_accepted_makes_it_outdated() {
        let disk = MemoryDisk::new();
        disk.put(Dir::Snapshots, "acceptedEpoch", "3");
        write_last_logged(&disk, Zxid::new(2, 7), "").expect("memory");
        let before = last(&disk).expect("just written");
        assert_eq!((before.epoch, before.is_outdated(&disk).ok()), (3, Some(false)));
        disk.put(Dir::Snapshots, "acceptedEpoch", "4");
        assert_eq!(before.is_outdated(&disk).ok(), Some(true));
        write_incomplete(&disk, &before).expect("memory");
        write_last_logged(&disk, Zxid::new(4, 1), "").expect("memory");
        let lost = last(&disk).expect("still there");
        assert_eq!((lost.zxid, lost.is_outdated(&disk).ok()), (Zxid::new(2, 7), Some(false)));
    }
}
