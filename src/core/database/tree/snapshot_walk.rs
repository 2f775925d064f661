//! Iterates over the tree as it was at one zxid, for a snapshot, while writes continue.
//!
//! A walk goes through the [`ZnodeTable`] from start to end, a few znodes at a time. Before a write changes a znode that the
//! walk has not reached yet, its old record is saved. If a znode is created in a slot that the walk has not reached yet, the
//! walk remembers that the slot was empty. So the result is the tree as it was when the walk began. The cost is proportional to
//! the znodes that change in the meantime. Several walks may run at once, each at its own pace.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tracing::warn;

use super::Tree;
use super::znode_table::{ROOT, ZnodeId, ZnodeTable};
use crate::wire::ids::SessionId;
use crate::wire::jute::JuteWrite;

/// A running walk.
#[derive(Debug)]
pub(super) struct Walk {
    number: u64,
    /// The next slot. The walker changes it under the shared lock of the tree; the writer only reads it.
    next: AtomicU32,
    /// The end of the slots that existed when the walk began.
    end: ZnodeId,
    /// The old records of slots that have changed since; `None` for a slot that was empty. Unlike a hash table, a B-tree
    /// never makes a write wait while it grows.
    old_records: BTreeMap<ZnodeId, Option<Arc<[u8]>>>,
    /// The memory that they take, bytes.
    copied_bytes: u64,
}

/// What an entry of `old_records` takes beside its record, bytes.
const ENTRY_BYTES: u64 = 64;
/// Each write frees at most this many old records that the walk has passed. Freeing all at its end would stop all requests.
const FREED_MAX: usize = 16;
/// Two lengths, the key of the ACL, and the Stat.
const RECORD_FIXED_BYTES: usize = 2 * 4 + 8 + 60;

fn entry_bytes(record: Option<&Arc<[u8]>>) -> u64 {
    ENTRY_BYTES + record.map_or(0, |record| record.len() as u64)
}

impl Walk {
    fn needs_old_record(&self, id: ZnodeId) -> bool {
        (self.next.load(Ordering::Relaxed)..self.end).contains(&id) && !self.old_records.contains_key(&id)
    }

    fn free_passed_records(&mut self) {
        let next = *self.next.get_mut();
        for _ in 0..FREED_MAX {
            let Some(passed) = self.old_records.first_entry().filter(|first| *first.key() < next) else { return };
            self.copied_bytes -= entry_bytes(passed.remove().as_ref());
        }
    }
}

/// The result of a step of a walk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WalkProgress {
    /// There are more znodes.
    More,
    /// All znodes are written, and the terminator is appended.
    Done,
    /// The tree was replaced, or the walk was given up for lack of memory. What was written is of no use.
    Lost,
}

impl Tree {
    /// Begins walk `number`. Appends what a snapshot has before the znodes: the sessions and the ACL table (storage.md
    /// 3.2).
    pub fn begin_walk(
        &mut self,
        number: u64,
        sessions: impl ExactSizeIterator<Item = (SessionId, i32)>,
        out: &mut Vec<u8>,
    ) {
        out.length(sessions.len());
        for (session, timeout_ms) in sessions {
            out.long(session.0);
            out.int(timeout_ms);
        }
        out.length(self.acls.entries().count());
        for (key, acl) in self.acls.entries() {
            out.long(key);
            out.extend_from_slice(acl.as_bytes());
        }
        self.walks.push(Walk {
            number,
            next: AtomicU32::new(ROOT),
            end: self.nodes.end(),
            old_records: BTreeMap::new(),
            copied_bytes: 0,
        });
    }

    /// Appends the next znodes of walk `number`, until more than `bytes_max` bytes are appended.
    pub fn walk(&self, number: u64, bytes_max: usize, out: &mut Vec<u8>) -> WalkProgress {
        let Some(walk) = self.walks.iter().find(|walk| walk.number == number) else { return WalkProgress::Lost };
        let start = out.len();
        let mut next = walk.next.load(Ordering::Relaxed);
        let mut path = LastPath::default();
        let mut old_records = walk.old_records.range(next..).peekable();
        while next < walk.end && out.len() - start < bytes_max {
            match old_records.next_if(|(id, _)| **id == next) {
                Some((_, Some(record))) => out.extend_from_slice(record),
                Some((_, None)) => {}
                None if self.nodes.is_alive(next) => self.put_record(next, path.of(&self.nodes, next), out),
                None => {}
            }
            next += 1;
        }
        walk.next.store(next, Ordering::Relaxed);
        if next < walk.end {
            return WalkProgress::More;
        }
        out.ustring("/");
        WalkProgress::Done
    }

    /// Ends walk `number`, complete or not, and frees the old records.
    pub fn end_walk(&mut self, number: u64) {
        self.walks.retain(|walk| walk.number != number);
    }

    /// The running walks, oldest first, each with the bytes of the old records that it keeps.
    pub fn walks(&self) -> impl ExactSizeIterator<Item = (u64, u64)> {
        self.walks.iter().map(|walk| (walk.number, walk.copied_bytes))
    }

    /// Beyond this many bytes of old records, the walk with the most is given up. That can happen in the middle of a txn: the end
    /// of a session may delete most of the tree.
    pub const fn limit_old_records(&mut self, bytes: u64) {
        self.old_bytes_max = bytes;
    }

    /// Keeps the record of a znode that is about to change, if a walk needs it.
    #[inline]
    pub(super) fn preserve(&mut self, id: ZnodeId) {
        if !self.walks.is_empty() {
            self.preserve_for_walks(id);
        }
    }

    fn preserve_for_walks(&mut self, id: ZnodeId) {
        self.walks.iter_mut().for_each(Walk::free_passed_records);
        if self.needs_old_record(id) {
            let mut path = LastPath::default();
            let path = path.of(&self.nodes, id);
            let mut record = Vec::with_capacity(path.len() + self.nodes.get(id).data_length() + RECORD_FIXED_BYTES);
            self.put_record(id, path, &mut record);
            self.keep(id, Some(record));
        }
    }

    /// Remembers that the slot of a new znode was empty when the walk began.
    pub(super) fn preserve_absence(&mut self, id: ZnodeId) {
        if self.needs_old_record(id) {
            self.keep(id, None);
        }
    }

    fn keep(&mut self, id: ZnodeId, record: Option<Vec<u8>>) {
        let record = record.map(Arc::<[u8]>::from);
        for walk in self.walks.iter_mut().filter(|walk| walk.needs_old_record(id)) {
            walk.old_records.insert(id, record.clone());
            walk.copied_bytes += entry_bytes(record.as_ref());
        }
        let bytes: u64 = self.walks().map(|(_, bytes)| bytes).sum();
        if bytes > self.old_bytes_max
            && let Some((number, _)) = self.walks().max_by_key(|(_, bytes)| *bytes)
        {
            warn!(
                bytes,
                "giving up a snapshot: the old versions of znodes that have changed since it began take too \
                much memory"
            );
            self.end_walk(number);
        }
    }

    fn needs_old_record(&self, id: ZnodeId) -> bool {
        self.walks.iter().any(|walk| walk.needs_old_record(id))
    }

    fn put_record(&self, id: ZnodeId, path: &[u8], out: &mut Vec<u8>) {
        let znode = self.nodes.get(id);
        if path.is_ascii() {
            out.buffer(Some(path));
        } else {
            out.ustring(&String::from_utf8_lossy(path));
        }
        out.buffer(znode.data());
        out.long(znode.acl.file_key());
        self.nodes.stat(id).encode(out);
    }
}

/// Builds paths in one buffer. Valid only while the tree does not change.
#[derive(Default)]
struct LastPath {
    path: Vec<u8>,
    /// The parent of the last znode: the next one often has the same.
    parent: Option<ZnodeId>,
    /// Where the name of the last znode begins in `path`.
    name_start: usize,
}

impl LastPath {
    fn of(&mut self, nodes: &ZnodeTable, id: ZnodeId) -> &[u8] {
        if id == ROOT {
            return b"";
        }
        let znode = nodes.get(id);
        if self.parent.replace(znode.parent()) != Some(znode.parent()) {
            nodes.write_path(znode.parent(), &mut self.path);
            self.path.push(b'/');
            self.name_start = self.path.len();
        }
        self.path.truncate(self.name_start);
        self.path.extend_from_slice(znode.name_bytes());
        &self.path
    }
}
