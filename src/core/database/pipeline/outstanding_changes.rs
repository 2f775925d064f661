//! The changes of txns that are proposed and not applied yet. Together with the tree they show the znodes as they will
//! be: new writes are checked against these. ZooKeeper calls them outstandingChanges.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::hash_map::EntryRef;
use hashbrown::{HashMap, HashSet};

use super::pending_usage::{PendingUsage, UsageChange, UsageSavepoint, memory_growth};
use crate::database::tree::{
    AclId, ContentCrc, PathBuffer, QuotaUsage, StoredStat, Tree, ZnodeId, ZnodeOwner, ZnodeRef, digest_covers,
};
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::path::is_inside;
use crate::wire::proto::{AclBytes, AclSummary, OPEN_ACL, Stat, StoredAcl};

/// After a large txn, the table of changes keeps room for at most about this many.
const ROOM_KEPT: usize = 1 << 15;

/// The ACL of a znode that may not be in the tree yet.
#[derive(Clone, Debug)]
pub(super) enum FutureAcl {
    /// An ACL that the tree has already, usually for this znode.
    Present(AclId),
    /// An ACL that the znode will get.
    New(Arc<NewAcl>),
}

#[derive(Debug)]
pub(super) struct NewAcl {
    list: Box<[u8]>,
    summary: AclSummary,
}

impl FutureAcl {
    pub(super) fn new(bytes: &[u8], tree: &Tree) -> Self {
        let list = AclBytes::from_valid_bytes(bytes);
        if list == OPEN_ACL {
            return Self::Present(AclId::OPEN);
        }
        let summary = AclSummary::of(list, tree.options().hash_seed);
        Self::New(Arc::new(NewAcl { list: bytes.into(), summary }))
    }

    /// The ACL with its precomputed summary.
    pub(super) fn resolve<'a>(&'a self, tree: &'a Tree) -> StoredAcl<'a> {
        match self {
            Self::Present(id) => tree.acl(*id),
            Self::New(acl) => StoredAcl { list: AclBytes::from_valid_bytes(&acl.list), summary: &acl.summary },
        }
    }
}

/// The path and data of a znode that may not be in the tree yet, in the form that its digest needs.
#[derive(Clone, Copy, Debug)]
pub(super) enum FutureContents {
    /// Path and data are in the tree.
    Present(ZnodeId),
    /// The checksum of future data.
    New(ContentCrc),
}

/// A znode as it will be after all proposed txns.
#[derive(Clone, Debug)]
pub(super) struct FutureZnode {
    pub(super) stat: StoredStat,
    pub(super) num_children: u32,
    pub(super) data_length: usize,
    pub(super) acl: FutureAcl,
    pub(super) contents: FutureContents,
}

impl FutureZnode {
    fn present(znode: ZnodeRef<'_>) -> Self {
        Self {
            stat: znode.stored_stat(),
            num_children: znode.num_children(),
            data_length: znode.data().map_or(0, <[u8]>::len),
            acl: FutureAcl::Present(znode.acl_id()),
            contents: FutureContents::Present(znode.id()),
        }
    }

    /// The Stat as clients will see it.
    pub(super) fn visible_stat(&self, tree: &Tree) -> Stat {
        tree.visible_stat(&self.stat, self.num_children, self.data_length)
    }

    /// Returns the digest. The checksum of the data is kept for the next change of the znode.
    fn digest(&mut self, tree: &Tree, path: &str) -> u64 {
        if !tree.options().digest || !digest_covers(path) {
            return 0;
        }
        let contents = match self.contents {
            FutureContents::Present(id) => ContentCrc::of(path, tree.znode(id).data()),
            FutureContents::New(contents) => contents,
        };
        self.contents = FutureContents::New(contents);
        contents.digest(&self.stat).into()
    }
}

/// The last proposed change of one path.
#[derive(Debug, Clone)]
struct ChangeRecord {
    zxid: Zxid,
    /// `None`: the znode will be deleted.
    znode: Option<FutureZnode>,
    /// What the znode will add to the tree digest.
    digest: u64,
}

impl ChangeRecord {
    /// The future `ephemeralOwner`; 0 if there is none.
    fn owner(&self) -> i64 {
        self.znode.as_ref().map_or(0, |znode| znode.stat.owner)
    }
}

/// The last proposed change of each path that is not applied yet.
#[derive(Debug)]
pub struct OutstandingChanges {
    by_path: HashMap<Arc<str>, ChangeRecord, FixedState>,
    /// Every change, oldest first. A path that several txns change is here several times.
    by_zxid: VecDeque<(Zxid, Arc<str>)>,
    /// The paths of znodes that will have an owner, by their stored `ephemeralOwner`. This index makes it cheap to end many
    /// sessions at once.
    owned: HashMap<i64, HashSet<Arc<str>, FixedState>, FixedState>,
    /// The sessions that a txn closes, if they have ephemerals in the tree that no txn changes. Those count as deleted without a
    /// record: there can be so many that the records would take several times the memory of the tree.
    closed: HashSet<i64, FixedState>,
    /// The sessions in `closed`, with the txns that close them, oldest first.
    closed_by_zxid: VecDeque<(Zxid, SessionId)>,
    /// The tree digest after all these changes.
    digest: u64,
    /// The old values of what the current multi has changed, in case it fails. Empty outside of a multi.
    undo: Vec<(Arc<str>, Option<ChangeRecord>)>,
    in_multi: bool,
    /// How many changes were still outstanding after the last [`OutstandingChanges::applied`].
    left: usize,
    pub(super) usage: PendingUsage,
    /// Whether `usage` has the number of each session's ephemerals.
    pub(super) counts_ephemerals: bool,
}

/// How many changes were added and removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeCounts {
    /// Changes added since the last count.
    pub added: usize,
    /// Changes that were removed now.
    pub removed: usize,
}

/// The state before a multi.
#[derive(Debug)]
pub(super) struct Savepoint {
    digest: u64,
    /// The length of `by_zxid`.
    changes: usize,
    usage: UsageSavepoint,
}

/// An ephemeral of a session that is being closed.
enum Ephemeral<'a> {
    Present(ZnodeRef<'a>),
    /// The path of one that a proposed txn creates or changes.
    Proposed(&'a str),
}

/// The change of usage by the deletion of some ephemerals. All numbers are negative.
#[derive(Default)]
struct FreedUsage {
    added: QuotaUsage,
    memory_bytes: i64,
}

impl OutstandingChanges {
    /// No changes yet; the tree has this digest.
    #[must_use]
    pub fn new(hash_seed: u64, digest: u64) -> Self {
        Self {
            by_path: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            by_zxid: VecDeque::new(),
            owned: HashMap::with_hasher(FixedState::with_seed(hash_seed)),
            closed: HashSet::with_hasher(FixedState::with_seed(hash_seed)),
            closed_by_zxid: VecDeque::new(),
            digest,
            undo: Vec::new(),
            in_multi: false,
            left: 0,
            usage: PendingUsage::default(),
            counts_ephemerals: false,
        }
    }

    /// The tree digest after all proposed changes.
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// The znode as it will be; `None` if it will not exist.
    pub(super) fn find(&self, tree: &Tree, path: &str) -> Option<FutureZnode> {
        if let Some(record) = self.by_path.get(path) {
            return record.znode.clone();
        }
        tree.find(path).filter(|znode| !self.is_closed(*znode)).map(FutureZnode::present)
    }

    /// Whether a znode of the tree is an ephemeral of a session that a proposed txn closes.
    #[inline]
    fn is_closed(&self, znode: ZnodeRef<'_>) -> bool {
        !self.closed.is_empty() && matches!(znode.owner(), ZnodeOwner::Session(owner) if self.closed.contains(&owner.0))
    }

    /// Deletes the ephemerals that a session will have, and calls `deleted` for each. It does not change their parents.
    ///
    /// It must not be called inside a multi, because `closed` cannot be undone.
    pub(super) fn close_session(&mut self, zxid: Zxid, tree: &Tree, session: SessionId, mut deleted: impl FnMut(&str)) {
        let owner = ZnodeOwner::Session(session);
        let was_closed = self.closed.contains(&session.0);
        let proposed: Vec<String> = match self.owned.get(&session.0) {
            Some(paths) => paths.iter().map(ToString::to_string).collect(),
            None => Vec::new(),
        };
        // By the path of the quota that they count towards.
        let mut freed: BTreeMap<Option<Arc<str>>, FreedUsage> = BTreeMap::new();
        // A path can be in both lists. Its second visit finds the record of the deletion, and skips it.
        let present = tree.ephemeral_znodes_of(session).map(Ephemeral::Present);
        let mut buffer = PathBuffer::default();
        for ephemeral in present.chain(proposed.iter().map(|path| Ephemeral::Proposed(path))) {
            let (path, znode) = match ephemeral {
                Ephemeral::Present(znode) => (buffer.path_of(znode), Some(znode)),
                Ephemeral::Proposed(path) => (path, tree.find(path)),
            };
            if let Some(record) = self.by_path.get(path) {
                let Some(before) = &record.znode else { continue };
                // After its deletion, a znode may be created again by another session.
                if ZnodeOwner::from_stored(before.stat.owner, tree.options().ttl_encoding) != owner {
                    continue;
                }
                let before = before.clone();
                deleted(path);
                self.change(zxid, tree, path, Some(&before), None);
            } else if !was_closed && let Some(znode) = znode {
                // This znode gets no record: `closed` hides it.
                deleted(path);
                self.digest = self.digest.wrapping_sub(znode.digest(path));
                let data_length = znode.data().map_or(0, <[u8]>::len);
                let added = QuotaUsage { count: -1, bytes: -(data_length as i64) };
                let sum = freed.entry(tree.quota_subject(path).map(Arc::from)).or_default();
                sum.added.count += added.count;
                sum.added.bytes += added.bytes;
                sum.memory_bytes += memory_growth(added, path.len());
            }
        }
        // Each znode without a record has added to `freed`, also one without a quota.
        let hides_znodes = !freed.is_empty();
        if hides_znodes && self.closed.insert(session.0) {
            self.closed_by_zxid.push_back((zxid, session));
        }
        for (quota, FreedUsage { added, memory_bytes }) in freed {
            self.usage.add_memory(zxid, memory_bytes);
            if quota.is_some() {
                self.usage.add(UsageChange { zxid, added, quota, owner: None });
            }
        }
    }

    /// How many znodes have changes that are not applied yet.
    pub(super) fn len(&self) -> usize {
        self.by_path.len()
    }

    /// The paths of a znode and of everything below it, as they will be, children before their parents. `None` if there
    /// are more than `paths_max`, or if they are longer than `bytes_max` together.
    pub(super) fn subtree(&self, tree: &Tree, top: &str, paths_max: usize, bytes_max: usize) -> Option<Vec<String>> {
        let staying = |znode: ZnodeRef<'_>| {
            let path = znode.path();
            let stays = match self.by_path.get(path.as_str()) {
                Some(record) => record.znode.is_some(),
                None => !self.is_closed(znode),
            };
            if stays { Some(path) } else { None }
        };
        let present = tree.find(top).into_iter().flat_map(ZnodeRef::subtree).filter_map(staying);
        let is_new = |(path, record): &(&Arc<str>, &ChangeRecord)| {
            record.znode.is_some() && is_inside(path, top) && tree.find(path).is_none()
        };
        let new = self.by_path.iter().filter(is_new).map(|(path, _)| path.to_string());
        let mut paths = Vec::new();
        let mut bytes = 0;
        for path in present.chain(new) {
            bytes += path.len();
            if paths.len() == paths_max || bytes > bytes_max {
                return None;
            }
            paths.push(path);
        }
        // A parent's path is a prefix of its children's, so in descending order it comes after them.
        paths.sort_unstable_by(|a, b| b.cmp(a));
        Some(paths)
    }

    /// Adds the change of a znode by a txn: from `before` to `after`.
    pub(super) fn change(
        &mut self,
        zxid: Zxid,
        tree: &Tree,
        path: &str,
        before: Option<&FutureZnode>,
        mut after: Option<FutureZnode>,
    ) {
        // The usage changes if the znode is created or deleted, or its data get another length.
        let length_before = before.map(|znode| znode.data_length);
        let length_after = after.as_ref().map(|znode| znode.data_length);
        if length_before != length_after {
            self.change_usage(zxid, tree, path, before, after.as_ref());
        }
        let digest = after.as_mut().map_or(0, |znode| znode.digest(tree, path));
        let record = ChangeRecord { zxid, znode: after, digest };
        let owner = record.owner();
        let (key, old) = match self.by_path.entry_ref(path) {
            EntryRef::Occupied(mut entry) => (Arc::clone(entry.key()), Some(entry.insert(record))),
            EntryRef::Vacant(entry) => (Arc::clone(entry.insert_entry_with_key(path.into(), record).key()), None),
        };
        // The tree digest is the sum of the digests of all znodes.
        let old_digest = match (&old, before.map(|znode| znode.contents)) {
            (Some(old), _) => old.digest,
            (None, Some(FutureContents::Present(id))) => tree.znode(id).digest(path),
            // The znode is new. Contents that are not the tree's would have a record.
            (None, Some(FutureContents::New(_)) | None) => 0,
        };
        self.digest = self.digest.wrapping_sub(old_digest).wrapping_add(digest);
        self.change_owner(&key, old.as_ref().map_or(0, ChangeRecord::owner), owner);
        if self.in_multi {
            self.undo.push((Arc::clone(&key), old));
        }
        self.by_zxid.push_back((zxid, key));
    }

    fn change_usage(
        &mut self,
        zxid: Zxid,
        tree: &Tree,
        path: &str,
        before: Option<&FutureZnode>,
        after: Option<&FutureZnode>,
    ) {
        let length = |znode: Option<&FutureZnode>| znode.map_or(0, |znode| znode.data_length as i64);
        let count = i64::from(after.is_some()) - i64::from(before.is_some());
        let added = QuotaUsage { count, bytes: length(after) - length(before) };
        self.usage.add_memory(zxid, memory_growth(added, path.len()));
        if !self.counts_ephemerals && !tree.has_quotas() {
            return;
        }
        let created_or_deleted = before.xor(after);
        let mut owner = None;
        if self.counts_ephemerals
            && let Some(znode) = created_or_deleted
            && let ZnodeOwner::Session(session) = ZnodeOwner::from_stored(znode.stat.owner, tree.options().ttl_encoding)
        {
            owner = Some(session);
        }
        self.usage.add(UsageChange { zxid, added, quota: tree.quota_subject(path).map(Arc::from), owner });
    }

    /// A session has at most this many ephemerals after all proposed txns.
    pub(super) fn ephemerals_at_most(&self, tree: &Tree, session: SessionId) -> usize {
        tree.num_ephemerals_of(session) + self.owned.get(&session.0).map_or(0, HashSet::len)
    }

    /// Moves a path in the index `owned`. The owner 0 stands for none.
    #[inline]
    fn change_owner(&mut self, path: &Arc<str>, before: i64, after: i64) {
        // Most znodes have no owner, and their writes should not pay for a call.
        if before != after {
            self.move_to_owner(path, before, after);
        }
    }

    #[inline(never)]
    fn move_to_owner(&mut self, path: &Arc<str>, before: i64, after: i64) {
        if let EntryRef::Occupied(mut owned) = self.owned.entry_ref(&before) {
            owned.get_mut().remove(path);
            if owned.get().is_empty() {
                owned.remove();
            }
        }
        if after != 0 {
            let hasher = self.owned.hasher().clone();
            self.owned.entry(after).or_insert_with(|| HashSet::with_hasher(hasher)).insert(Arc::clone(path));
        }
    }

    /// Begins a multi: the changes that follow can be rolled back.
    pub(super) fn begin(&mut self) -> Savepoint {
        self.in_multi = true;
        Savepoint { digest: self.digest, changes: self.by_zxid.len(), usage: self.usage.savepoint() }
    }

    /// Ends a successful multi: its changes stay.
    pub(super) fn keep(&mut self) {
        self.in_multi = false;
        self.undo.clear();
    }

    /// Ends a failed multi: removes its changes.
    pub(super) fn roll_back(&mut self, to: &Savepoint) {
        self.in_multi = false;
        while let Some((path, old)) = self.undo.pop() {
            let owner = old.as_ref().map_or(0, ChangeRecord::owner);
            let undone = match old {
                Some(old) => self.by_path.insert(Arc::clone(&path), old),
                None => self.by_path.remove(&path),
            };
            self.change_owner(&path, undone.as_ref().map_or(0, ChangeRecord::owner), owner);
        }
        self.by_zxid.truncate(to.changes);
        self.usage.roll_back(to.usage);
        self.digest = to.digest;
    }

    /// Removes the changes up to `zxid`, which the tree now contains.
    pub fn applied(&mut self, zxid: Zxid) -> ChangeCounts {
        let before = self.by_zxid.len();
        self.usage.applied(zxid);
        while let Some((_, session)) = self.closed_by_zxid.pop_front_if(|(of, _)| *of <= zxid) {
            self.closed.remove(&session.0);
        }
        while let Some((_, path)) = self.by_zxid.pop_front_if(|(of, _)| *of <= zxid) {
            // The record stays if a later txn has changed the path again.
            if let EntryRef::Occupied(entry) = self.by_path.entry_ref(&*path)
                && entry.get().zxid <= zxid
            {
                let owner = entry.remove().owner();
                self.change_owner(&path, owner, 0);
            }
        }
        let left = self.by_zxid.len();
        if before > left && self.by_path.capacity() > ROOM_KEPT.max(8 * left) {
            self.by_path.shrink_to(ROOM_KEPT / 2);
        }
        let added = before.saturating_sub(self.left);
        self.left = left;
        ChangeCounts { added, removed: before - left }
    }
}
