//! What can still be read in a damaged database. A member compares it with a leader's history before it gives its files up
//! (rule R3 of docs/internals/replication.md).

use std::collections::BTreeSet;
use std::io;
use std::ops::{Range, RangeInclusive};

use super::disk::{Dir, Disk};
use super::log_files::{LogFile, files_from, list_logs};
use super::snapshot::read_snapshot;
use super::snapshot_body::SnapshotSink;
use super::snapshot_files::list_snapshots;
use super::txn_log::{HEADER_LENGTH, LogReader, LogStep, Rest};
use crate::database::tree::{StoredStat, Tree, ZnodeRef};
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::AclBytes;
use crate::wire::txn::{CreateKind, LogEntry, Txn, TxnHeader};

/// How many snapshots are read at most, until one is intact.
const SNAPSHOTS_READ_MAX: usize = 3;
/// How many children of the root are kept.
const TOP_ZNODES_MAX: usize = 1000;
/// How many damaged places of the log are kept.
const HOLES_MAX: usize = 100;
/// If the log begins with damage, those txns are assumed to be at most this much older than the first intact one, ms.
const FIRST_HOLE_MS: i64 = 60_000;

/// What the intact parts of the snapshots and logs show.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Remains {
    /// The last txn in the log or in a snapshot.
    pub last: Zxid,
    /// The last txn in the log that a later epoch follows, which shows that it is committed.
    pub before_last_epoch: Zxid,
    top_znodes: BTreeSet<TopZnode>,
    holes: Vec<Hole>,
}

/// A persistent child of the root, with the zxid and the time of its creation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct TopZnode {
    path: String,
    czxid: i64,
    ctime: i64,
}

/// The zxids and the times of unreadable txns, as their neighbours in the log bound them.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Hole {
    zxids: Range<i64>,
    times_ms: RangeInclusive<i64>,
}

impl Remains {
    /// Reads the newest snapshots and the log after them. What cannot be read is skipped.
    ///
    /// # Errors
    /// If a directory cannot be listed.
    pub fn read(disk: &dyn Disk, body_bytes_max: usize) -> io::Result<Self> {
        let snapshots = list_snapshots(disk)?;
        let newest = snapshots.first().map_or(Zxid::ZERO, |file| file.zxid);
        let mut remains = Self { last: newest, ..Self::default() };
        let mut snapshot = Zxid::ZERO;
        for file in snapshots.iter().take(SNAPSHOTS_READ_MAX) {
            snapshot = file.zxid;
            let Ok(source) = disk.open(Dir::Snapshots, &file.name, 0) else { continue };
            if read_snapshot(source, file.compression, &file.name, &mut remains).is_ok() {
                break;
            }
        }
        let mut previous = snapshot;
        let mut previous_ms: Option<i64> = None;
        let mut is_after_damage = false;
        for file in files_from(&list_logs(disk)?, snapshot) {
            each_txn(disk, file, body_bytes_max, |entry| {
                let Some(LogEntry { header, txn, .. }) = entry else {
                    is_after_damage = true;
                    return;
                };
                if header.zxid > previous {
                    if is_after_damage && remains.holes.len() < HOLES_MAX {
                        let from_ms = previous_ms.unwrap_or_else(|| header.time_ms.saturating_sub(FIRST_HOLE_MS));
                        let hole = Hole { zxids: previous.0 + 1..header.zxid.0, times_ms: from_ms..=header.time_ms };
                        remains.holes.push(hole);
                    }
                    is_after_damage = false;
                    previous = header.zxid;
                    previous_ms = Some(header.time_ms);
                    remains.note_txn(header, txn);
                }
                // Below a snapshot, the log may have txns that were never committed.
                if remains.last > newest && header.zxid.epoch() > remains.last.epoch() {
                    remains.before_last_epoch = remains.last;
                }
                remains.last = remains.last.max(header.zxid);
            });
        }
        Ok(remains)
    }

    /// Whether clients have created znodes in this database, and `tree` has none of them.
    #[must_use]
    pub fn is_unrelated_to(&self, tree: &Tree) -> bool {
        let is_in_tree = |known: &TopZnode| {
            let Some(znode) = tree.find(&known.path) else { return false };
            let stat = znode.stored_stat();
            stat.czxid == known.czxid && stat.ctime == known.ctime
        };
        !self.top_znodes.is_empty() && !self.top_znodes.iter().any(is_in_tree) && !self.has_hole_for(tree)
    }

    /// Whether a child of the root was created at the zxid and the time of an unreadable txn.
    fn has_hole_for(&self, tree: &Tree) -> bool {
        let names = tree.find("/").into_iter().flat_map(ZnodeRef::children);
        let mut stats = names.filter_map(|name| Some(tree.find(&format!("/{name}"))?.stored_stat()));
        stats.any(|stat| {
            self.holes.iter().any(|hole| hole.zxids.contains(&stat.czxid) && hole.times_ms.contains(&stat.ctime))
        })
    }

    fn note_txn(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        match txn {
            Txn::Create(create) if matches!(create.kind, CreateKind::Persistent) => {
                self.note_znode(&create.path, header.zxid.0, header.time_ms);
            }
            Txn::Delete(path) if is_top_znode(path) => self.top_znodes.retain(|known| known.path != *path),
            Txn::Multi(txns) if !txns.iter().any(|(_, txn)| matches!(txn, Txn::Error(_))) => {
                for (_, part) in txns {
                    self.note_txn(header, part);
                }
            }
            _ => {}
        }
    }

    fn note_znode(&mut self, path: &str, czxid: i64, ctime: i64) {
        // The built-in znodes were created by no txn.
        if czxid > 0 && self.top_znodes.len() < TOP_ZNODES_MAX && is_top_znode(path) {
            self.top_znodes.insert(TopZnode { path: path.to_owned(), czxid, ctime });
        }
    }
}

fn is_top_znode(path: &str) -> bool {
    path.rfind('/') == Some(0)
}

impl SnapshotSink for Remains {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, path: &str, _: Option<&[u8]>, _: i64, stat: &StoredStat) -> Result<(), String> {
        if stat.owner == 0 {
            self.note_znode(path, stat.czxid, stat.ctime);
        }
        Ok(())
    }
}

/// Calls `each` with the intact txns, and with `None` where it skips damage.
fn each_txn(disk: &dyn Disk, file: &LogFile, body_bytes_max: usize, mut each: impl FnMut(Option<&LogEntry<'_>>)) {
    let offset = HEADER_LENGTH as u64;
    let Ok(source) = disk.open(Dir::Logs, &file.name, offset) else { return };
    let mut reader = LogReader::continue_at(source, offset, &file.name, body_bytes_max);
    loop {
        if !matches!(reader.advance_on(disk), Ok(LogStep::Record)) {
            if !matches!(reader.rest(), Ok(Rest::Records)) {
                return;
            }
            each(None);
        }
        each(LogEntry::decode(reader.body()).ok().as_ref());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::pipeline::DatabaseBuilder;
    use crate::database::storage::MemoryDisk;
    use crate::database::storage::txn_log::{put_header, put_record};
    use crate::database::tree::TreeOptions;
    use crate::wire::proto::{OPEN_ACL, OpCode};
    use crate::wire::txn::CreateTxn;

    fn create(path: &str, zxid: i64, time_ms: i64) -> LogEntry<'_> {
        let header = TxnHeader { session: SessionId(1), cxid: 0, zxid: Zxid(zxid), time_ms, op: OpCode::CREATE };
        let kind = CreateKind::Persistent;
        let txn = Txn::Create(CreateTxn { path: path.into(), data: None, acl: OPEN_ACL, kind, parent_cversion: -1 });
        LogEntry { header, txn, digest: None }
    }

    #[test]
    fn a_znode_that_fits_the_damaged_record_shows_a_common_origin() {
        let disk = MemoryDisk::default();
        let mut log = Vec::new();
        put_header(&mut log);
        for entry in [create("/a", 1, 100), create("/lost", 2, 200), create("/b", 3, 300)] {
            let mut body = Vec::new();
            entry.encode(&mut body);
            put_record(&mut log, &body);
        }
        let at = log.windows(5).position(|bytes| bytes == b"/lost").expect("the path");
        log[at] ^= 1;
        disk.put(Dir::Logs, "log.1", log);
        let remains = Remains::read(&disk, 1000).expect("memory");
        let is_unrelated = |(zxid, time_ms)| {
            let mut load = DatabaseBuilder::new(TreeOptions::default());
            load.apply(&create("/lost", zxid, time_ms));
            remains.is_unrelated_to(load.tree().expect("a tree"))
        };
        assert_eq!([(2, 200), (2, 99), (2, 301), (3, 200)].map(is_unrelated), [false, true, true, true]);
    }
}
