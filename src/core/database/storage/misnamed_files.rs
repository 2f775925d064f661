//! Snapshots and logs that no server reads because of their names: copies that somebody has renamed, or has put beside
//! `version-2` instead of into it.

use std::io::{self, Read};

use super::disk::{Dir, Disk, is_own_unfinished_file};
use super::log_files::LogFile;
use super::snapshot::{Trailer, read_snapshot};
use super::snapshot_body::SnapshotSink;
use super::snapshot_files::SnapshotFile;
use super::txn_log::{HEADER_LENGTH, LogReader, LogStep};
use crate::config::Compression;
use crate::database::tree::{ContentCrc, StoredStat, digest_covers};
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::AclBytes;
use crate::wire::txn::TxnDigest;

/// A file that servers ignore.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MisnamedFile {
    /// Where it is.
    pub dir: Dir,
    /// Its name.
    pub name: String,
    /// What it holds.
    pub content: DetectedContent,
}

/// The kind of file, as detected from its first bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DetectedContent {
    /// It begins like a snapshot.
    Snapshot(Compression),
    /// It begins like a txn log.
    Log,
}

/// Finds the files that begin like a snapshot or a log, and that servers ignore. Reads only the first bytes of each file.
///
/// # Errors
/// If a directory cannot be listed.
pub fn misnamed_files(disk: &dyn Disk) -> io::Result<Vec<MisnamedFile>> {
    let mut found = Vec::new();
    for dirs in [[Dir::Snapshots, Dir::Logs], [Dir::DataRoot, Dir::LogRoot]] {
        let mut before = Vec::new();
        for dir in dirs {
            let mut names = disk.names(dir)?;
            names.sort_unstable();
            // Both are usually the same directory.
            if names == before {
                continue;
            }
            let is_ignored = |name: &str| match dir {
                Dir::Snapshots | Dir::Logs => SnapshotFile::parse(name).is_none() && LogFile::parse(name).is_none(),
                Dir::DataRoot | Dir::LogRoot => true,
            };
            for name in names.iter().filter(|name| is_ignored(name) && !is_own_unfinished_file(name)) {
                // The rest of a data directory can have files that this user may not read.
                if let Ok(Some(content)) = content(disk, dir, name) {
                    found.push(MisnamedFile { dir, name: name.clone(), content });
                }
            }
            before = names;
        }
    }
    Ok(found)
}

fn content(disk: &dyn Disk, dir: Dir, name: &str) -> io::Result<Option<DetectedContent>> {
    // Reading a pipe would block forever. Its size is 0.
    if disk.size(dir, name)? < HEADER_LENGTH as u64 {
        return Ok(None);
    }
    let mut head = [0; HEADER_LENGTH];
    disk.open(dir, name, 0)?.read_exact(&mut head)?;
    if head.starts_with(b"ZKLG") {
        return Ok(Some(DetectedContent::Log));
    }
    for compression in [Compression::Plain, Compression::Gz, Compression::Snappy] {
        if head.starts_with(compression.magic()) {
            let mut magic = [0; 4];
            compression.reader(disk.open(dir, name, 0)?).read_exact(&mut magic)?;
            let is_snapshot = magic == Compression::Plain.magic();
            return Ok(is_snapshot.then_some(DetectedContent::Snapshot(compression)));
        }
    }
    Ok(None)
}

impl MisnamedFile {
    /// The name under which servers would read the file. `None` if the content does not determine it: a log without txns, a
    /// snapshot without a digest, or one that was written while the database changed. Reads the whole of a snapshot.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read.
    pub fn needed_name(&self, disk: &dyn Disk) -> io::Result<Option<String>> {
        let source = disk.open(self.dir, &self.name, 0)?;
        match self.content {
            DetectedContent::Log => {
                let mut reader = LogReader::open(source, &self.name, usize::MAX >> 1).map_err(io::Error::other)?;
                match reader.advance().map_err(io::Error::other)? {
                    LogStep::Record => {
                        let first = reader.zxid().map_err(io::Error::other)?;
                        Ok(Some(LogFile::new(first).name))
                    }
                    LogStep::End | LogStep::Torn => Ok(None),
                }
            }
            DetectedContent::Snapshot(compression) => {
                let mut sum = DigestSum(0);
                let trailer = read_snapshot(source, compression, &self.name, &mut sum).map_err(io::Error::other)?;
                Ok(sum.zxid(&trailer).map(|zxid| SnapshotFile::new(zxid, compression).name))
            }
        }
    }
}

/// Describes a file for operators: `dataDir/version-2/snapshot.5.old is a snapshot, but …`. A snapshot larger than `bytes_max`
/// is not read to determine its name.
#[must_use]
pub fn describe(file: &MisnamedFile, disk: &dyn Disk, bytes_max: u64) -> String {
    let MisnamedFile { dir, name, content } = file;
    let (place, reason) = match dir {
        Dir::Snapshots => ("dataDir/version-2", "because of its name"),
        Dir::Logs => ("dataLogDir/version-2", "because of its name"),
        Dir::DataRoot => ("dataDir", "because it is not in version-2"),
        Dir::LogRoot => ("dataLogDir", "because it is not in version-2"),
    };
    let what = match content {
        DetectedContent::Snapshot(_) => "a snapshot",
        DetectedContent::Log => "a txn log",
    };
    let is_large = disk.size(*dir, name).is_ok_and(|size| size > bytes_max) && *content != DetectedContent::Log;
    let needed = if is_large {
        "`zkd snapshot` with this directory shows which name it needs".to_owned()
    } else {
        match file.needed_name(disk) {
            Ok(Some(needed)) => format!("it would be read as version-2/{needed}"),
            Ok(None) => "its content does not show which zxid belongs in its name".to_owned(),
            Err(error) => format!("and it is damaged: {error}"),
        }
    };
    format!("{place}/{} is {what}, but servers ignore it {reason}; {needed}", name.escape_debug())
}

/// Computes the digest of the tree in a snapshot, without the tree.
struct DigestSum(u64);

impl DigestSum {
    /// The last txn in the snapshot, if its tree is exactly the one after that txn.
    fn zxid(&self, trailer: &Trailer) -> Option<Zxid> {
        let digest = trailer.digest?;
        let is_of_this_tree = digest.version == TxnDigest::VERSION && digest.tree == self.0;
        if is_of_this_tree && digest.zxid > Zxid::ZERO { Some(digest.zxid) } else { None }
    }
}

impl SnapshotSink for DigestSum {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: &StoredStat) -> Result<(), String> {
        if digest_covers(path) {
            self.0 = self.0.wrapping_add(ContentCrc::of(path, data).digest(stat).into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::MemoryDisk;
    use crate::database::storage::snapshot::SnapshotDigest;
    use crate::database::storage::snapshot_files::write_snapshot;
    use crate::database::storage::txn_log::{put_header, put_record};
    use crate::database::tree::{Tree, TreeOptions, WalkProgress};
    use crate::wire::proto::OpCode;
    use crate::wire::txn::{LogEntry, Txn, TxnHeader};

    /// The bytes of a snapshot of a new tree, whose trailer names this txn.
    fn snapshot(zxid: Zxid, compression: Compression) -> Vec<u8> {
        let disk = MemoryDisk::new();
        let mut tree = Tree::new(TreeOptions::default());
        let mut body = Vec::new();
        tree.begin_walk(1, std::iter::empty(), &mut body);
        assert_eq!(tree.walk(1, usize::MAX, &mut body), WalkProgress::Done);
        let digest = Some(SnapshotDigest { zxid, version: TxnDigest::VERSION, tree: tree.digest() });
        let file = SnapshotFile::new(zxid, compression);
        write_snapshot(&disk, &file, &mut |out| {
            out.write_body(&body)?;
            Ok(Trailer { digest, last_zxid: Some(zxid) })
        })
        .expect("memory");
        let mut bytes = Vec::new();
        disk.open(Dir::Snapshots, &file.name, 0).expect("the file").read_to_end(&mut bytes).expect("memory");
        bytes
    }

    #[test]
    fn a_renamed_file_is_found_and_tells_its_name() {
        let disk = MemoryDisk::new();
        for compression in [Compression::Plain, Compression::Gz, Compression::Snappy] {
            let name = format!("before-upgrade{}", compression.suffix());
            disk.put(Dir::Snapshots, &name, snapshot(Zxid::new(1, 10), compression));
        }
        let mut log = Vec::new();
        put_header(&mut log);
        let header =
            TxnHeader { session: SessionId(1), cxid: 0, zxid: Zxid(9), time_ms: 0, op: OpCode::CREATE_SESSION };
        let mut body = Vec::new();
        LogEntry { header, txn: Txn::CreateSession(4000), digest: None }.encode(&mut body);
        put_record(&mut log, &body);
        disk.put(Dir::Logs, "log.9.old", log);
        disk.put(Dir::DataRoot, "snapshot.5", snapshot(Zxid(5), Compression::Plain));
        for (name, bytes) in [
            ("snapshot.5", "ZKSN............"),
            ("tmp.snapshot.7", "ZKSN............"),
            ("notes", "a text, no snapshot"),
        ] {
            disk.put(Dir::Snapshots, name, bytes);
        }
        let found = misnamed_files(&disk).expect("memory");
        let needed: Vec<_> =
            found.iter().map(|file| (file.name.as_str(), file.needed_name(&disk).expect("a good file"))).collect();
        let needed: Vec<_> = needed.iter().map(|(name, needed)| (*name, needed.as_deref())).collect();
        let expected = [
            ("before-upgrade", Some("snapshot.10000000a")),
            ("before-upgrade.gz", Some("snapshot.10000000a.gz")),
            ("before-upgrade.snappy", Some("snapshot.10000000a.snappy")),
            ("log.9.old", Some("log.9")),
            ("snapshot.5", Some("snapshot.5")),
        ];
        assert_eq!(needed, expected);
        let text = |file, bytes_max| describe(file, &disk, bytes_max);
        assert_eq!(
            text(&found[0], u64::MAX),
            "dataDir/version-2/before-upgrade is a snapshot, but servers ignore it because of its name; it would be read as \
             version-2/snapshot.10000000a"
        );
        assert!(text(&found[0], 9).ends_with("`zkd snapshot` with this directory shows which name it needs"));
        assert!(text(&found[3], 9).ends_with("it would be read as version-2/log.9"));
    }

    #[test]
    fn a_snapshot_of_a_changing_database_does_not_tell_its_name() {
        let digest = SnapshotDigest { zxid: Zxid(7), version: TxnDigest::VERSION, tree: 5 };
        let trailer = Trailer { digest: Some(digest), last_zxid: Some(Zxid(7)) };
        assert_eq!(DigestSum(5).zxid(&trailer), Some(Zxid(7)));
        assert_eq!(DigestSum(6).zxid(&trailer), None);
        assert_eq!(DigestSum(0).zxid(&Trailer::default()), None);
    }
}
