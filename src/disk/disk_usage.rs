//! How much space the snapshots and logs take, and which of them have to go if a volume is full nevertheless.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use super::real_disk::names;
use super::volume::{Volume, allocated_bytes};
use crate::database::storage::log_files::LogFile;
use crate::database::storage::retention::{Purge, purge_before};
use crate::database::storage::snapshot::read_snapshot;
use crate::database::storage::snapshot_body::SnapshotSink;
use crate::database::storage::snapshot_files::{SnapshotFile, looks_complete};
use crate::database::storage::{Dir, Disk};
use crate::database::tree::StoredStat;
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::AclBytes;

/// Retention is not given up to free less than this many bytes.
const GAIN_BYTES_MIN: u64 = 1 << 20;

/// The files of a server and their volumes at one moment.
#[derive(Clone, Debug)]
pub struct DiskUsage {
    /// The volume of the snapshots.
    pub snapshot_volume: Volume,
    /// The volume of the logs, which may be the same.
    pub log_volume: Volume,
    /// The snapshots, oldest first.
    pub snapshots: Vec<SnapshotFile>,
    /// The logs, oldest first.
    pub logs: Vec<LogFile>,
    /// The first txn of a log that has been created and is still empty. The logs before it are closed.
    pub next_log: Option<Zxid>,
    /// The space that the snapshot in progress takes, bytes.
    pub unfinished_snapshot_bytes: u64,
    /// The space that each snapshot and log takes, by name.
    allocated: BTreeMap<String, u64>,
}

impl DiskUsage {
    /// Lists the two `version-2` directories.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn measure(snapshot_dir: &Path, log_dir: &Path) -> io::Result<Self> {
        // A file may have been removed or renamed since it was listed.
        let size = |dir: &Path, name| fs::metadata(dir.join(name)).map_or(0, |metadata| allocated_bytes(&metadata));
        let (mut snapshots, mut logs, mut allocated) = (Vec::new(), Vec::new(), BTreeMap::new());
        let (mut next_log, mut unfinished_snapshot_bytes) = (None, 0);
        for name in names(snapshot_dir)? {
            if let Some(file) = SnapshotFile::parse(&name) {
                snapshots.push(file);
                allocated.insert(name.clone(), size(snapshot_dir, name));
            } else if name.starts_with("tmp.snapshot.") {
                unfinished_snapshot_bytes += size(snapshot_dir, name);
            }
        }
        for name in names(log_dir)? {
            if let Some(file) = LogFile::parse(&name) {
                logs.push(file);
                allocated.insert(name.clone(), size(log_dir, name));
            } else if let Some(file) = name.strip_prefix("tmp.").and_then(LogFile::parse)
                && size(log_dir, name) == 0
            {
                next_log = next_log.max(Some(file.zxid));
            }
        }
        snapshots.sort_by_key(|file| file.zxid);
        logs.sort_by_key(|file| file.zxid);
        let next_log = next_log.filter(|next| logs.last().is_none_or(|last| last.zxid < *next));
        let (snapshot_volume, log_volume) = (Volume::of(snapshot_dir), Volume::of(log_dir));
        Ok(Self { snapshot_volume, log_volume, snapshots, logs, next_log, unfinished_snapshot_bytes, allocated })
    }

    /// The space that these snapshots and logs take, bytes.
    pub fn bytes_of<'n>(&self, names: impl IntoIterator<Item = &'n String>) -> u64 {
        names.into_iter().filter_map(|name| self.allocated.get(name)).sum()
    }

    /// The space that the newest snapshot takes, bytes.
    #[must_use]
    pub fn newest_snapshot_bytes(&self) -> u64 {
        self.bytes_of(self.snapshots.last().map(|file| &file.name))
    }

    /// The next step below the configured retention: the oldest snapshot, and the logs that only it needs. `None` if there is
    /// little left to gain.
    ///
    /// What stays must be enough for recovery, so one of the remaining snapshots is read in full first. It must also be
    /// committed, since a leader may tell this server to remove any other.
    #[must_use]
    pub fn next_to_give_up(&self, disk: &dyn Disk, is_committed: impl Fn(Zxid) -> bool) -> Option<Purge> {
        let before = |file: &SnapshotFile| purge_before(&self.snapshots, &self.logs, self.next_log, file.zxid);
        let gain = |old: Purge| self.bytes_of(old.logs.iter().chain(&old.snapshots));
        let newest_first = self.snapshots.iter().rev().filter(|file| is_committed(file.zxid));
        let base =
            newest_first.take_while(|file| gain(before(file)) >= GAIN_BYTES_MIN).find(|file| is_intact(disk, file))?;
        let usable = self.snapshots.iter().filter(|file| file.zxid <= base.zxid);
        usable
            .filter(|file| looks_complete(disk, file).unwrap_or(false))
            .map(before)
            .find(|old| *old != Purge::default())
    }
}

fn is_intact(disk: &dyn Disk, file: &SnapshotFile) -> bool {
    let source = disk.open(Dir::Snapshots, &file.name, 0);
    source.is_ok_and(|source| read_snapshot(source, file.compression, &file.name, &mut ChecksumsOnly).is_ok())
}

struct ChecksumsOnly;

impl SnapshotSink for ChecksumsOnly {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: &StoredStat) -> Result<(), String> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::compression::Compression;
    use crate::database::storage::snapshot::Trailer;
    use crate::database::storage::snapshot_body::{put_count, put_terminator};
    use crate::database::storage::snapshot_files::write_snapshot;
    use crate::disk::{Directories, RealDisk};

    /// Snapshots at 0, 10 and 20, each followed by a log of 1 MiB.
    fn database(root: &Path) -> RealDisk {
        let directories = Directories { data_dir: root.to_owned(), data_log_dir: root.to_owned(), autocreate: true };
        let disk = RealDisk::open(&directories).expect("free");
        for zxid in [0, 10, 20] {
            let written = write_snapshot(&disk, &SnapshotFile::new(Zxid(zxid), Compression::Plain), &mut |writer| {
                let mut body = Vec::new();
                put_count(&mut body, 0);
                put_count(&mut body, 0);
                put_terminator(&mut body);
                writer.write_body(&body)?;
                Ok(Trailer::default())
            });
            written.expect("writes");
            let mut log = vec![0; 1 << 20];
            fastrand::fill(&mut log);
            fs::write(disk.log_dir().join(LogFile::new(Zxid(zxid + 1)).name), log).expect("writes");
        }
        disk
    }

    /// Gives up all that may go, and returns the names of each step.
    fn steps(disk: &RealDisk, committed: i64) -> Vec<String> {
        let next = || {
            let usage = DiskUsage::measure(disk.snapshot_dir(), disk.log_dir()).expect("lists");
            let old = usage.next_to_give_up(disk, |zxid| zxid <= Zxid(committed))?;
            let names = [old.logs, old.snapshots].concat();
            names.iter().for_each(|name| disk.remove(Dir::Logs, name).expect("removes"));
            Some(names.join(" "))
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn snapshots_are_given_up_one_at_a_time_down_to_the_newest_committed_one() {
        let root = tempfile::tempdir().expect("a directory");
        let disk = database(root.path());
        assert_eq!(steps(&disk, 9), [""; 0]);
        assert_eq!(steps(&disk, 19), ["log.1 snapshot.0"]);
        assert_eq!(steps(&disk, 20), ["log.b snapshot.a"]);
    }

    #[test]
    fn a_damaged_snapshot_that_looks_complete_replaces_nothing() {
        let root = tempfile::tempdir().expect("a directory");
        let disk = database(root.path());
        let path = disk.snapshot_dir().join("snapshot.14");
        let mut bytes = fs::read(&path).expect("reads");
        bytes[10] ^= 1;
        fs::write(path, bytes).expect("writes");
        assert_eq!(steps(&disk, 30), ["log.1 snapshot.0"]);
    }
}
