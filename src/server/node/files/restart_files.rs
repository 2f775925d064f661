//! Two small files that a server reads after a restart: `committedZxid`, the last txn in its log that was known to be committed,
//! and the record of its ensemble. Apache servers ignore both.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

use zkd_core::database::storage::disk::read_if_exists;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{Epoch, Zxid};
use zkd_io::disk::{Directory, open_unshared};

pub(crate) const COMMITTED_FILE: &str = "committedZxid";
/// `committedZxid` is written at most this often. It is only a lower bound, so it may be a little old.
const WRITE_EVERY: Millis = Millis(100);

/// Reads the committed zxid and the ensemble record.
///
/// A damaged zxid is ignored, because it is only a lower bound. One from a later epoch than `accepted` counts as damaged.
/// A damaged record is returned as `None`: it may have named voters without which this server must not form a quorum.
///
/// # Errors
/// If a file exists and cannot be read.
pub(crate) fn read_restart_files(disk: &dyn Disk, accepted: Epoch) -> io::Result<(Zxid, Option<EnsembleRecord>)> {
    let possible_epochs = 0..=accepted.max(0);
    let committed = match read_committed(disk)? {
        Some(zxid) if possible_epochs.contains(&zxid.epoch()) => zxid,
        _ => {
            tracing::warn!("committedZxid in the version-2 directory of dataDir is damaged, and is ignored");
            Zxid::ZERO
        }
    };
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

/// Records in a new database that its txns up to this one are committed.
///
/// # Errors
/// If the file cannot be written.
pub fn write_committed_zxid(disk: &dyn Disk, committed: Zxid) -> io::Result<()> {
    disk.replace(Dir::Snapshots, COMMITTED_FILE, &mut |out| out.write_all(committed_text(committed).as_bytes()))
        .map(drop)
}

/// The content of `committedZxid`. It always has the same length, so that a new zxid overwrites the old one in place.
fn committed_text(committed: Zxid) -> String {
    format!("0x{:016x}\n", committed.0)
}

/// Returns `None` if the file is damaged.
fn read_committed(disk: &dyn Disk) -> io::Result<Option<Zxid>> {
    let Some(bytes) = read_if_exists(disk, Dir::Snapshots, COMMITTED_FILE)? else { return Ok(Some(Zxid::ZERO)) };
    // The file is never flushed, so a power cut can leave it without its first content.
    if bytes.iter().all(|byte| *byte == 0) {
        return Ok(Some(Zxid::ZERO));
    }
    Ok(String::from_utf8_lossy(&bytes).trim().parse().ok())
}

/// Writes `committedZxid`. The file survives the end of the process; after a power cut its content may be some seconds old.
/// A thread of its own does the writing: a leader whose event loop waits for the disk looks dead to its followers.
pub(crate) struct CommittedZxidFile {
    to_writer: Sender<Zxid>,
    writer: JoinHandle<()>,
    written: Zxid,
    /// The earliest time for the next write. `None` before the first one.
    not_before: Option<Instant>,
}

impl CommittedZxidFile {
    /// The file in `dir`, which contains `written`.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn start(dir: Directory, written: Zxid) -> io::Result<Self> {
        let (to_writer, zxids) = channel();
        let work = move || write_each(&dir, &zxids);
        let writer = thread::Builder::new().name("committed-zxid".to_owned()).spawn(work)?;
        Ok(Self { to_writer, writer, written, not_before: None })
    }

    /// Writes a new zxid. If the last write was only a moment ago, it returns the time at which the caller
    /// has to call again.
    pub(crate) fn update(&mut self, committed: Zxid, now: Instant) -> Option<Instant> {
        if committed <= self.written {
            return None;
        }
        if let Some(not_before) = self.not_before
            && now < not_before
        {
            return Some(not_before);
        }
        self.write(committed);
        self.not_before = Some(now + WRITE_EVERY);
        None
    }

    /// Writes the last zxid before the server stops.
    pub(crate) fn finish(mut self, committed: Zxid) {
        if committed > self.written {
            self.write(committed);
        }
        drop(self.to_writer);
        let _reported = self.writer.join();
    }

    fn write(&mut self, committed: Zxid) {
        self.written = committed;
        let _reported = self.to_writer.send(committed);
    }
}

/// Writes the newest zxid whenever there is one, until the sender is gone.
fn write_each(dir: &Directory, zxids: &Receiver<Zxid>) {
    let mut file = None;
    while let Ok(first) = zxids.recv() {
        let newest = zxids.try_iter().last().unwrap_or(first);
        if let Err(error) = write_in_place(&mut file, dir, newest) {
            tracing::warn!(
                %error,
                file = %dir.describe(COMMITTED_FILE),
                "cannot record the last committed zxid; after a restart, this server may take longer to detect that other \
                 servers have lost transactions"
            );
        }
    }
}

fn write_in_place(file: &mut Option<File>, dir: &Directory, committed: Zxid) -> io::Result<()> {
    // Somebody may have removed the file, or linked it into a copy.
    if let Some(open) = file
        && open.metadata().is_ok_and(|metadata| metadata.nlink() != 1)
    {
        *file = None;
    }
    let file = match file {
        Some(file) => file,
        none => none.insert(open_unshared(dir, COMMITTED_FILE, u64::MAX)?),
    };
    file.write_all_at(committed_text(committed).as_bytes(), 0)
}

#[cfg(test)]
mod tests {
    use zkd_core::database::storage::MemoryDisk;

    use super::*;

    #[test]
    fn the_committed_zxid_is_written_at_most_every_tenth_of_a_second_and_at_the_end() {
        let dir = tempfile::tempdir().expect("a directory");
        let read = || std::fs::read_to_string(dir.path().join(COMMITTED_FILE)).unwrap_or_default();
        let opened = Directory::open(dir.path()).expect("opens");
        let start = |written| CommittedZxidFile::start(opened.clone(), written).expect("a thread");
        let mut file = start(Zxid(5));
        assert_eq!(file.update(Zxid(5), Instant::from_millis(1000)), None);
        file.finish(Zxid(5));
        assert_eq!(read(), "", "nothing new");
        let mut file = start(Zxid(5));
        assert_eq!(file.update(Zxid::new(1, 7), Instant::from_millis(1000)), None);
        assert_eq!(file.update(Zxid::new(1, 8), Instant::from_millis(1050)), Some(Instant::from_millis(1100)));
        assert_eq!(file.update(Zxid::new(1, 9), Instant::from_millis(1100)), None);
        file.finish(Zxid::new(1, 9));
        assert_eq!(read(), "0x0000000100000009\n");
        start(Zxid::new(1, 9)).finish(Zxid::new(1, 10));
        assert_eq!(read(), "0x000000010000000a\n");
    }

    #[test]
    fn files_are_read_again_and_a_damaged_record_is_not_taken_for_an_empty_one() {
        let disk = MemoryDisk::new();
        assert_eq!(read_restart_files(&disk, 1).expect("reads"), (Zxid::ZERO, Some(EnsembleRecord::default())));
        disk.put(Dir::Snapshots, COMMITTED_FILE, "0x000000010000000a\n");
        let mut record = EnsembleRecord::default();
        record.epochs.begin(zkd_core::replication::zab::EpochStart { epoch: 1, after: Zxid::ZERO, mark: 3 });
        record.save(&disk).expect("writes");
        assert_eq!(read_restart_files(&disk, 1).expect("reads"), (Zxid::new(1, 10), Some(record)));
        for unwritten in ["", "\0\0\0"] {
            disk.put(Dir::Snapshots, COMMITTED_FILE, unwritten);
            assert_eq!(read_committed(&disk).expect("reads"), Some(Zxid::ZERO));
        }
        disk.put(Dir::Snapshots, COMMITTED_FILE, "ten");
        disk.put(Dir::Snapshots, EnsembleRecord::FILE, "\u{fffd}");
        assert_eq!(read_restart_files(&disk, 1).expect("reads"), (Zxid::ZERO, None));
    }
}
