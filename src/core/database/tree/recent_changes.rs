//! The last changes of the tree, for persistent watches that were disconnected.
//!
//! The txns in memory would not do: there are few, a standalone server has none, and they lack the ACL of a deleted znode.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::ops::Range;

use foldhash::fast::FixedState;
use parking_lot::Mutex;

use super::change_index::ChangeIndex;
use super::znode_table::{ROOT, ZnodeId, ZnodeTable};
use crate::wire::ids::Zxid;
use crate::wire::proto::{Perms, StoredAcl};

/// They take 1 MiB.
const WRITES_MAX: usize = 1 << 16;
const DELETION_BYTES_MAX: usize = 1 << 20;
/// A deletion with a longer path and ACL is not kept, bytes.
const ONE_DELETION_BYTES_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Tombstone {
    pub(super) zxid: Zxid,
    pub(super) path: Box<str>,
    /// Encoded; `None` if everybody could read the znode.
    pub(super) acl: Option<Box<[u8]>>,
}

impl Tombstone {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.path.len() + self.acl.as_ref().map_or(0, |acl| acl.len())
    }
}

#[derive(Debug, Default)]
pub(super) struct RecentChanges {
    /// Creates and setDatas. An entry is current if the znode in that slot still has this mzxid.
    writes: VecDeque<(Zxid, ZnodeId)>,
    deletions: VecDeque<Tombstone>,
    deletion_bytes: usize,
    /// How many writes and deletions were dropped, which is the number of the first one that is left.
    dropped_writes: u64,
    dropped_deletions: u64,
    /// Its keys are the slots of the ancestors, which stay the same while an entry is current.
    write_index: Mutex<ChangeIndex>,
    /// Its keys are hashes of the path and of its ancestors.
    deletion_index: Mutex<ChangeIndex>,
    /// Writes up to this txn may be missing.
    pub(super) writes_after: Zxid,
    /// Deletions up to this txn may be missing.
    pub(super) deletions_after: Zxid,
}

impl RecentChanges {
    #[inline]
    pub(super) fn written(&mut self, zxid: Zxid, id: ZnodeId) {
        if self.writes.len() == WRITES_MAX {
            let dropped = WRITES_MAX / 16;
            self.writes_after = self.writes_after.max(self.writes[dropped - 1].0);
            self.writes.drain(..dropped);
            self.dropped_writes += dropped as u64;
            self.write_index.get_mut().drop_if_stale(&numbers(self.dropped_writes, &self.writes));
        }
        self.writes.push_back((zxid, id));
    }

    pub(super) fn deleted(&mut self, zxid: Zxid, path: &str, acl: StoredAcl<'_>) {
        let acl = (!acl.summary.world.intersects(Perms::READ)).then(|| acl.list.as_bytes());
        if path.len() + acl.map_or(0, <[u8]>::len) > ONE_DELETION_BYTES_MAX {
            self.deletions_after = self.deletions_after.max(zxid);
            return;
        }
        let deletion = Tombstone { zxid, path: path.into(), acl: acl.map(Into::into) };
        self.deletion_bytes += deletion.memory_bytes();
        self.deletions.push_back(deletion);
        while let Some(old) = self.deletions.pop_front_if(|_| self.deletion_bytes > DELETION_BYTES_MAX) {
            self.deletion_bytes -= old.memory_bytes();
            self.deletions_after = self.deletions_after.max(old.zxid);
            self.dropped_deletions += 1;
            self.deletion_index.get_mut().drop_if_stale(&numbers(self.dropped_deletions, &self.deletions));
        }
    }

    pub(super) fn lack(&mut self, upto: Zxid) {
        (self.writes_after, self.deletions_after) = (self.writes_after.max(upto), self.deletions_after.max(upto));
    }

    /// The znodes below `top` whose last write came after `since`, newest first. It looks at no more than `most` writes, and also
    /// returns their number. `None` if the index is full.
    pub(super) fn writes_below(
        &self,
        nodes: &ZnodeTable,
        top: ZnodeId,
        since: Zxid,
        most: usize,
    ) -> Option<(Vec<ZnodeId>, usize)> {
        let log = numbers(self.dropped_writes, &self.writes);
        let current = |number: u64| {
            let (zxid, id) = self.writes[(number - log.start) as usize];
            (nodes.is_alive(id) && nodes.stat(id).mzxid == zxid.0).then_some(id)
        };
        let parent = |id: &ZnodeId| (*id != ROOT).then(|| nodes.get(*id).parent());
        let ancestors = |number| std::iter::successors(current(number), parent).skip(1).map(u64::from);
        let from = log.start + self.writes.partition_point(|(zxid, _)| *zxid <= since) as u64;
        let mut index = self.write_index.lock();
        let found = index.find(top.into(), from, &log, ancestors)?.take(most);
        let count = found.len();
        Some((found.filter_map(current).collect(), count))
    }

    /// At most `most` deletions after `since`, newest first: those at and below `path`, and perhaps a few others.
    pub(super) fn deletions_below(&self, path: &str, since: Zxid, most: usize) -> Option<Vec<&Tombstone>> {
        let log = numbers(self.dropped_deletions, &self.deletions);
        let deletion = |number: u64| &self.deletions[(number - log.start) as usize];
        let from = log.start + self.deletions.partition_point(|deletion| deletion.zxid <= since) as u64;
        let mut index = self.deletion_index.lock();
        let found = index.find(path_keys(path).last()?, from, &log, |number| path_keys(&deletion(number).path))?;
        Some(found.take(most).map(deletion).collect())
    }
}

fn numbers<T>(first: u64, log: &VecDeque<T>) -> Range<u64> {
    first..first + log.len() as u64
}

/// A hash for the root, for each further ancestor of a path, and for the path.
fn path_keys(path: &str) -> impl Iterator<Item = u64> {
    let names = std::iter::once("").chain(path.split('/').filter(|name| !name.is_empty()));
    names.scan(0, |key, name| {
        *key = FixedState::default().hash_one((*key, name));
        Some(*key)
    })
}
