//! Two small files that a server reads after a restart: `committedZxid`, the last txn in its log that was known to be committed,
//! and the record of its ensemble. Apache servers ignore both.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use crate::database::storage::disk::read_if_exists;
use crate::database::storage::{Dir, Disk};
use crate::replication::zab::EnsembleRecord;
use crate::wire::ids::Zxid;

const COMMITTED_FILE: &str = "committedZxid";
/// `committedZxid` is written at most this often, ms. It is only a lower bound, so it may be a little old.
const WRITE_EVERY_MS: u64 = 100;

/// Reads the committed zxid and the ensemble record. A damaged zxid is ignored: it is only a lower bound. A damaged record is
/// `None`: it may have named voters without which this server must not form a quorum.
///
/// # Errors
/// If a file exists and cannot be read.
pub(super) fn read_restart_files(disk: &dyn Disk) -> io::Result<(Zxid, Option<EnsembleRecord>)> {
    let committed = read_committed(disk)?.unwrap_or_else(|| {
        tracing::warn!("committedZxid in the version-2 directory of dataDir is damaged, and is ignored");
        Zxid::ZERO
    });
    let record = EnsembleRecord::load(disk)?.inspect_err(|why| {
        tracing::warn!(
            why,
            "ensembleRecord in the version-2 directory of dataDir is damaged: in an ensemble this server does not vote \
             until a leader has sent it the database"
        );
    });
    Ok((committed, record.ok()))
}

/// Returns the last txn in the log that was known to be committed; 0 if it is unknown.
///
/// # Errors
/// If the file exists and cannot be read.
pub fn read_committed_zxid(disk: &dyn Disk) -> io::Result<Zxid> {
    Ok(read_committed(disk)?.unwrap_or_default())
}

/// Returns `None` if the file is damaged.
fn read_committed(disk: &dyn Disk) -> io::Result<Option<Zxid>> {
    let bytes = read_if_exists(disk, Dir::Snapshots, COMMITTED_FILE)?;
    Ok(bytes.map_or(Some(Zxid::ZERO), |bytes| String::from_utf8_lossy(&bytes).trim().parse().ok()))
}

/// Writes `committedZxid`. The file survives the end of the process; after a power cut its content may be some seconds old.
pub(super) struct CommittedZxidFile {
    dir: PathBuf,
    file: Option<File>,
    written: Zxid,
    not_before_ms: u64,
}

impl CommittedZxidFile {
    /// The file in `dir`, which contains `written`.
    pub(super) const fn new(dir: PathBuf, written: Zxid) -> Self {
        Self { dir, file: None, written, not_before_ms: 0 }
    }

    /// Writes a new zxid. If the last write was only a moment ago, it returns the time (steady clock, ms) at which the caller
    /// has to call again.
    pub(super) fn update(&mut self, committed: Zxid, now_ms: u64) -> Option<u64> {
        if committed <= self.written {
            return None;
        }
        if now_ms < self.not_before_ms {
            return Some(self.not_before_ms);
        }
        self.write(committed);
        self.not_before_ms = now_ms + WRITE_EVERY_MS;
        None
    }

    /// Writes the last zxid before the server stops.
    pub(super) fn finish(&mut self, committed: Zxid) {
        if committed > self.written {
            self.write(committed);
        }
    }

    fn write(&mut self, committed: Zxid) {
        self.written = committed;
        if let Err(error) = self.try_write(committed) {
            tracing::warn!(
                %error,
                file = %self.dir.join(COMMITTED_FILE).display(),
                "cannot record the last committed zxid; after a restart, this server may take longer to detect that other \
                 servers have lost transactions"
            );
        }
    }

    fn try_write(&mut self, committed: Zxid) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let mut options = OpenOptions::new();
                none.insert(options.write(true).create(true).truncate(false).open(self.dir.join(COMMITTED_FILE))?)
            }
        };
        // The text always has the same length, so that a new zxid overwrites the old one in place.
        file.write_all_at(format!("0x{:016x}\n", committed.0).as_bytes(), 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;

    #[test]
    fn the_committed_zxid_is_written_at_most_every_tenth_of_a_second_and_at_the_end() {
        let dir = tempfile::tempdir().expect("a directory");
        let read = || std::fs::read_to_string(dir.path().join(COMMITTED_FILE)).unwrap_or_default();
        let mut file = CommittedZxidFile::new(dir.path().to_owned(), Zxid(5));
        assert_eq!((file.update(Zxid(5), 1000), read()), (None, String::new()), "nothing new");
        assert_eq!((file.update(Zxid::new(1, 7), 1000), read().as_str()), (None, "0x0000000100000007\n"));
        assert_eq!(file.update(Zxid::new(1, 8), 1050), Some(1100));
        assert_eq!((file.update(Zxid::new(1, 9), 1100), read().as_str()), (None, "0x0000000100000009\n"));
        file.finish(Zxid::new(1, 10));
        assert_eq!(read(), "0x000000010000000a\n");
    }

    #[test]
    fn files_are_read_again_and_a_damaged_record_is_not_taken_for_an_empty_one() {
        let disk = MemoryDisk::new();
        assert_eq!(read_restart_files(&disk).expect("reads"), (Zxid::ZERO, Some(EnsembleRecord::default())));
        disk.put(Dir::Snapshots, COMMITTED_FILE, "0x000000010000000a\n");
        let mut record = EnsembleRecord::default();
        record.epochs.begin(crate::replication::zab::EpochStart { epoch: 1, after: Zxid::ZERO, mark: 3 });
        record.save(&disk).expect("writes");
        assert_eq!(read_restart_files(&disk).expect("reads"), (Zxid::new(1, 10), Some(record)));
        disk.put(Dir::Snapshots, COMMITTED_FILE, "ten");
        disk.put(Dir::Snapshots, EnsembleRecord::FILE, "\u{fffd}");
        assert_eq!(read_restart_files(&disk).expect("reads"), (Zxid::ZERO, None));
    }
}
