//! How much space the snapshots and logs take.

use std::collections::BTreeMap;
use std::io;

use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_core::files::purge::DataFiles;

use super::directory::Directory;
use super::volume::Volume;

/// The files of a server and their volumes at one moment.
#[derive(Clone, Debug)]
pub struct DiskUsage {
    /// The volume of the snapshots.
    pub snapshot_volume: Volume,
    /// The volume of the logs, which may be the same.
    pub log_volume: Volume,
    /// The space that the snapshot in progress takes, bytes.
    pub unfinished_snapshot_bytes: u64,
    /// The snapshots and logs.
    pub files: DataFiles,
}

impl DiskUsage {
    /// Lists the two `version-2` directories.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn measure(snapshot_dir: &Directory, log_dir: &Directory) -> io::Result<Self> {
        // A file may have been removed or renamed since it was listed.
        let size = |dir: &Directory, name: String| dir.facts(&name).map_or(0, |file| file.allocated_bytes);
        let (mut snapshots, mut logs, mut allocated) = (Vec::new(), Vec::new(), BTreeMap::new());
        let (mut next_log, mut unfinished_snapshot_bytes) = (None, 0);
        for name in snapshot_dir.names()? {
            if let Some(file) = SnapshotFile::parse(&name) {
                snapshots.push(file);
                allocated.insert(name.clone(), size(snapshot_dir, name));
            } else if name.starts_with("tmp.snapshot.") {
                unfinished_snapshot_bytes += size(snapshot_dir, name);
            }
        }
        for name in log_dir.names()? {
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
        let (snapshot_volume, log_volume) = (snapshot_dir.volume(), log_dir.volume());
        Ok(Self {
            snapshot_volume,
            log_volume,
            unfinished_snapshot_bytes,
            files: DataFiles { snapshots, logs, next_log, allocated },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use zkd_core::config::Compression;
    use zkd_core::database::storage::snapshot::Trailer;
    use zkd_core::database::storage::snapshot_body::{put_count, put_terminator};
    use zkd_core::database::storage::snapshot_files::write_snapshot;
    use zkd_core::database::storage::{Dir, Disk};
    use zkd_core::wire::ids::Zxid;

    use super::*;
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
            fs::write(root.join("version-2").join(LogFile::new(Zxid(zxid + 1)).name), log).expect("writes");
        }
        disk
    }

    /// Gives up all that may go, and returns the names of each step.
    fn steps(disk: &RealDisk, committed: i64) -> Vec<String> {
        let next = || {
            let usage = DiskUsage::measure(disk.snapshot_dir(), disk.log_dir()).expect("lists");
            let old = usage.files.next_to_give_up(disk, |zxid| zxid <= Zxid(committed))?;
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
        let path = root.path().join("version-2/snapshot.14");
        let mut bytes = fs::read(&path).expect("reads");
        bytes[10] ^= 1;
        fs::write(path, bytes).expect("writes");
        assert_eq!(steps(&disk, 30), ["log.1 snapshot.0"]);
    }
}
