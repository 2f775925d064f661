//! Read access to the tree, for clients, checks and reports.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::quota::{QUOTA_LIMITS, QUOTA_STATS, QuotaLimits, QuotaUsage, Quotas};
use super::znode_table::ROOT;
use super::{
    AclId, EphemeralRank, PathBuffer, RECORD_BYTES, SecretZnode, StoredStat, Tree, ZNODE_BYTES, ZnodeId, ZnodeOwner,
    java_order,
};
use crate::time::{Millis, WallTime};
use crate::wire::ids::SessionId;
use crate::wire::jute::JuteWrite;
use crate::wire::path::QUOTA_ROOT;
use crate::wire::proto::{AclBytes, Perms, Stat, StoredAcl};

/// A znode, borrowed from the tree.
#[derive(Clone, Copy, Debug)]
pub struct ZnodeRef<'a> {
    pub(super) tree: &'a Tree,
    id: ZnodeId,
}

impl<'a> ZnodeRef<'a> {
    /// Its data; `None` means null.
    #[must_use]
    pub fn data(self) -> Option<&'a [u8]> {
        self.tree.nodes.get(self.id).data()
    }

    /// Its Stat as clients see it.
    #[must_use]
    pub fn stat(self) -> Stat {
        let stat = self.tree.stat(self.id);
        // No txn has created the built-in znodes.
        if stat.czxid == 0 { self.without_secret(stat) } else { stat }
    }

    /// Its counters and times as they are stored.
    #[must_use]
    pub fn stored_stat(self) -> StoredStat {
        self.tree.nodes.stat(self.id)
    }

    /// Its kind.
    #[must_use]
    pub fn owner(self) -> ZnodeOwner {
        self.tree.owner(self.id)
    }

    /// Its ACL.
    #[must_use]
    pub fn acl(self) -> AclBytes<'a> {
        self.tree.acls.get(self.acl_id())
    }

    /// Its ACL with its summary.
    #[must_use]
    pub fn stored_acl(self) -> StoredAcl<'a> {
        self.tree.acls.with_summary(self.acl_id())
    }

    /// The number of its ACL in the ACL table.
    #[must_use]
    pub fn acl_id(self) -> AclId {
        self.tree.nodes.get(self.id).acl
    }

    /// The permissions that its ACL gives to everybody.
    #[must_use]
    pub fn world_perms(self) -> Perms {
        self.tree.acls.world_perms(self.acl_id())
    }

    /// The number of its children.
    #[must_use]
    pub fn num_children(self) -> u32 {
        self.tree.nodes.num_children(self.id)
    }

    /// The names of its children, in any order.
    pub fn children(self) -> impl Iterator<Item = &'a str> {
        self.tree.nodes.children(self.id).map(|id| self.tree.nodes.get(id).name())
    }

    /// Its children with their names, in any order.
    pub fn child_znodes(self) -> impl Iterator<Item = (&'a str, Self)> {
        let znode = move |id| (self.tree.nodes.get(id).name(), Self { tree: self.tree, id });
        self.tree.nodes.children(self.id).map(znode)
    }

    /// Itself and the znodes below it, parents before children.
    pub fn subtree(self) -> impl Iterator<Item = Self> {
        self.tree.nodes.subtree(self.id).map(move |id| Self { tree: self.tree, id })
    }

    /// The total length of the names of its children in bytes.
    #[must_use]
    pub fn child_name_bytes(self) -> usize {
        self.tree.child_name_bytes(self.id)
    }

    /// Appends the names of its children as a response has them, in Apache's order. Returns how many bytes the names have.
    pub fn put_children(self, out: &mut Vec<u8>) -> usize {
        let unlisted = self.unlisted_children();
        if unlisted.is_empty() {
            return self.tree.put_children(self.id, out);
        }
        let mut names = Vec::new();
        java_order::each_child(&self.tree.nodes, self.id, |name| {
            names.extend(unlisted.iter().all(|other| other.as_bytes() != name).then_some(name))
        });
        out.length(names.len());
        names.iter().for_each(|name| out.buffer(Some(name)));
        names.iter().map(|name| name.len()).sum()
    }

    /// The number of znodes below it, at any depth, without those of the generated secret.
    #[must_use]
    pub fn num_descendants(self) -> usize {
        if self.id == ROOT {
            return self.tree.reported_len() - 1;
        }
        let uncounted = if self.is_system_znode() { SecretZnode::count_in(self.tree) } else { 0 };
        self.tree.nodes.subtree(self.id).count() - 1 - uncounted
    }

    /// The last part of its path.
    #[must_use]
    pub fn name(self) -> &'a str {
        self.tree.nodes.get(self.id).name()
    }

    /// Its path.
    #[must_use]
    pub fn path(self) -> String {
        if self.id == ROOT { "/".to_owned() } else { self.tree.nodes.path(self.id) }
    }

    /// Its slot in this tree, which does not change while it exists.
    pub const fn id(self) -> ZnodeId {
        self.id
    }

    /// What it adds to the tree digest.
    pub(crate) fn digest(self, path: &str) -> u64 {
        self.tree.znode_digest(path, self.id)
    }
}

impl Tree {
    /// Finds the znode at `path`. An invalid path is not an error: there is no such znode (semantics.md 1.6).
    #[must_use]
    pub fn find(&self, path: &str) -> Option<ZnodeRef<'_>> {
        Some(ZnodeRef { tree: self, id: self.nodes.find(path)? })
    }

    /// Speeds up the look-ups of these paths that follow.
    pub fn prefetch<'a>(&self, paths: impl Iterator<Item = &'a str>) {
        self.nodes.prefetch(paths);
    }

    /// The znode in a slot that [`ZnodeRef::id`] has returned.
    pub const fn znode(&self, id: ZnodeId) -> ZnodeRef<'_> {
        ZnodeRef { tree: self, id }
    }

    /// An ACL of the ACL table.
    pub(crate) fn acl(&self, id: AclId) -> StoredAcl<'_> {
        self.acls.with_summary(id)
    }

    /// Whether an entry in the ACL of some znode has this scheme.
    #[must_use]
    pub fn has_scheme(&self, scheme: &str) -> bool {
        self.acls.entries().any(|(_, acl)| acl.entries().iter().any(|entry| entry.scheme.as_deref() == Some(scheme)))
    }

    /// Whether some znode has this encoded ACL.
    pub(crate) fn has_acl(&self, acl: &[u8]) -> bool {
        self.acls.contains(acl)
    }

    /// The number of znodes, including the root.
    #[must_use]
    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Always false: the root always exists.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether no client has ever changed anything in this tree.
    #[must_use]
    pub fn is_untouched(&self) -> bool {
        let founded = SecretZnode::zxid_in(self).unwrap_or(0);
        let is_new = |znode: ZnodeRef<'_>| {
            let StoredStat { mzxid, version, aversion, pzxid, .. } = znode.stored_stat();
            (mzxid, version, aversion) == (0, 0, 0) && [0, founded].contains(&pzxid)
        };
        ["/", "/zookeeper", QUOTA_ROOT].iter().all(|path| self.find(path).is_some_and(is_new))
    }

    /// The total length of all paths and data in bytes: `approximate_data_size`.
    #[must_use]
    pub const fn approximate_bytes(&self) -> u64 {
        self.bytes
    }

    /// About how long a snapshot of the tree is, without compression, bytes.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.bytes + self.len() as u64 * RECORD_BYTES + self.acls.memory_bytes() / 2
    }

    /// An estimate of the memory that the znodes and their ACLs take, bytes. All servers compute the same number.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.bytes + self.len() as u64 * ZNODE_BYTES + self.acls.memory_bytes()
    }

    /// The same with the slots of deleted znodes that this server could not free. Only new znodes can use those.
    #[must_use]
    pub fn held_bytes(&self) -> u64 {
        self.memory_bytes() + self.nodes.vacant_bytes() as u64
    }

    /// The ephemerals of a session, in the order in which Apache lists them.
    #[must_use]
    pub fn ephemerals_of(&self, session: SessionId) -> Vec<String> {
        self.ephemerals_with_prefix(session, "")
    }

    /// The same for those whose paths begin with `prefix`.
    pub(crate) fn ephemerals_with_prefix(&self, session: SessionId, prefix: &str) -> Vec<String> {
        let Some(all) = self.ephemerals.get(&session) else { return Vec::new() };
        let mut buffer = PathBuffer::default();
        let matching = |&id: &ZnodeId| {
            let path = buffer.path_in(&self.nodes, id);
            path.starts_with(prefix).then(|| (id, path.to_owned()))
        };
        let mut znodes: Vec<_> = all.iter().filter_map(matching).collect();
        java_order::sort_ephemerals(&self.nodes, &mut znodes, all.len());
        znodes.into_iter().map(|(_, path)| path).collect()
    }

    /// The ranks of a session's ephemerals, unsorted, for a reader that lets the tree change between its calls. It continues
    /// after the last one that it has taken. Ranks are comparable if `count`, the number of ephemerals, is the same.
    pub fn ephemeral_ranks(
        &self,
        session: SessionId,
        count: usize,
        last: Option<EphemeralRank>,
    ) -> impl Iterator<Item = EphemeralRank> {
        let rest = (last.map_or(Bound::Unbounded, |last| Bound::Excluded(last.id)), Bound::Unbounded);
        let ids = self.ephemerals.get(&session).into_iter().flat_map(move |ids| ids.range(rest));
        ids.map(move |&id| EphemeralRank::new(&self.nodes, id, &self.nodes.path(id), count))
    }

    /// The path of a session's ephemeral, unless that was deleted.
    #[must_use]
    pub fn ephemeral_path(&self, session: SessionId, rank: EphemeralRank) -> Option<String> {
        let exists = self.ephemerals.get(&session)?.contains(&rank.id) && self.nodes.get(rank.id).czxid() == rank.czxid;
        exists.then(|| self.nodes.path(rank.id))
    }

    /// The ephemerals of a session, in the order of their slots in memory. This is faster for many znodes than the
    /// order of Apache, which would touch the memory at random.
    pub(crate) fn unsorted_ephemerals_of(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.ephemerals.get(&session).into_iter().flatten().map(|&id| self.nodes.path(id))
    }

    /// The ephemerals of a session, in no order.
    pub fn ephemeral_znodes_of(&self, session: SessionId) -> impl Iterator<Item = ZnodeRef<'_>> {
        self.ephemerals.get(&session).into_iter().flatten().map(|&id| ZnodeRef { tree: self, id })
    }

    /// Passes up to `count` znodes to `each`, in slot order. Returns where to resume, if there may be more.
    pub fn scan(&self, from: ZnodeId, count: usize, mut each: impl FnMut(ZnodeRef<'_>)) -> Option<ZnodeId> {
        let end = self.nodes.end().min(from.saturating_add(count as u32));
        (from..end).filter(|id| self.nodes.is_alive(*id)).for_each(|id| each(ZnodeRef { tree: self, id }));
        (end < self.nodes.end()).then_some(end)
    }

    /// The sessions that own the most ephemerals, at most `limit`.
    #[must_use]
    pub fn most_ephemerals(&self, limit: usize) -> Vec<(SessionId, usize)> {
        let mut all: Vec<_> = self.ephemerals.iter().map(|(session, znodes)| (*session, znodes.len())).collect();
        all.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        all.truncate(limit);
        all
    }

    /// The number of ephemerals that a session owns.
    #[must_use]
    pub fn num_ephemerals_of(&self, session: SessionId) -> usize {
        self.ephemerals.get(&session).map_or(0, BTreeSet::len)
    }

    /// Whether any path has a quota.
    #[must_use]
    #[inline]
    pub fn has_quotas(&self) -> bool {
        !self.quotas.is_empty()
    }

    /// The path of the nearest quota at or above `path`.
    #[must_use]
    pub fn quota_subject<'a>(&self, path: &'a str) -> Option<&'a str> {
        self.quotas.subject_of(path)
    }

    /// The number of ephemerals.
    #[must_use]
    pub fn num_ephemerals(&self) -> usize {
        self.ephemerals.values().map(|znodes| znodes.len()).sum()
    }

    /// The sessions that own ephemerals.
    pub fn ephemeral_sessions(&self) -> impl Iterator<Item = SessionId> {
        self.ephemerals.keys().copied()
    }

    /// All znodes with their paths, parents before children. The path of the root is empty.
    pub fn walk_paths(&self) -> impl Iterator<Item = (String, ZnodeRef<'_>)> {
        self.nodes.subtree(ROOT).map(|id| (self.nodes.path(id), ZnodeRef { tree: self, id }))
    }

    /// The containers and TTL znodes after `after`, each with its path if it can be deleted at `wall` (semantics.md 4.9). If
    /// `never_used` is above zero, that includes containers that never had a child in all that time.
    pub(crate) fn reap_candidates(
        &self,
        after: Option<ZnodeId>,
        wall: WallTime,
        never_used: Millis,
    ) -> impl Iterator<Item = (ZnodeId, Option<String>)> {
        let rest = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.reapable.range(rest).map(move |&id| {
            let stat = self.nodes.stat(id);
            let age = wall.since(WallTime::from_unix_millis(stat.mtime));
            let is_due = match self.owner(id) {
                ZnodeOwner::Container => stat.cversion > 0 || never_used > Millis::ZERO && age > never_used,
                // 3.5.3 accepted a TTL that is 0 after encoding. Such a znode is never deleted.
                ZnodeOwner::Ttl(ttl_ms) => ttl_ms != 0 && age > Millis(ttl_ms.unsigned_abs()),
                ZnodeOwner::Nobody | ZnodeOwner::Session(_) => false,
            };
            (id, (is_due && self.nodes.num_children(id) == 0).then(|| self.nodes.path(id)))
        })
    }

    /// The nearest quota that applies to `path`: its path, limits and usage.
    #[must_use]
    pub fn quota_of<'a>(&self, path: &'a str) -> Option<(&'a str, QuotaLimits, QuotaUsage)> {
        let subject = self.quotas.subject_of(path)?;
        self.find(&Quotas::znode(subject, QUOTA_STATS))?;
        let limits = QuotaLimits::parse(self.find(&Quotas::znode(subject, QUOTA_LIMITS)).and_then(ZnodeRef::data));
        Some((subject, limits, self.quotas.usage(subject)?))
    }

    /// All quotas with path, limits and usage.
    pub fn quotas(&self) -> impl Iterator<Item = (&str, QuotaLimits, QuotaUsage)> {
        self.quotas.subjects().filter_map(|subject| {
            let limits = QuotaLimits::parse(self.find(&Quotas::znode(subject, QUOTA_LIMITS)).and_then(ZnodeRef::data));
            Some((subject, limits, self.quotas.usage(subject)?))
        })
    }

    pub(super) fn stat(&self, id: ZnodeId) -> Stat {
        self.visible_stat(&self.nodes.stat(id), self.nodes.num_children(id), self.nodes.get(id).data_length())
    }

    /// The Stat as clients see it, of a znode that may not be in the tree yet.
    pub(crate) fn visible_stat(&self, stored: &StoredStat, num_children: u32, data_length: usize) -> Stat {
        let num_children = num_children as i32;
        Stat {
            czxid: stored.czxid,
            mzxid: stored.mzxid,
            ctime: stored.ctime,
            mtime: stored.mtime,
            version: stored.version,
            cversion: stored.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: stored.aversion,
            ephemeral_owner: ZnodeOwner::from_stored(stored.owner, self.options.ttl_encoding).visible(),
            data_length: data_length as i32,
            num_children,
            pzxid: stored.pzxid,
        }
    }

    pub(super) fn owner(&self, id: ZnodeId) -> ZnodeOwner {
        ZnodeOwner::from_stored(self.nodes.stat(id).owner, self.options.ttl_encoding)
    }
}
