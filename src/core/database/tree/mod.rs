//! The tree of znodes. One writer applies txns to it, and others read it.
//!
//! The tree never refuses a txn: `pipeline` checks a request before it becomes a txn. A txn can be applied twice, which
//! replaying a log over a fuzzy snapshot requires (storage.md 5).

mod acls;
mod apply;
mod builder;
mod bulk_index;
mod change_index;
mod child_list;
mod digest;
mod java_order;
mod list_cache;
mod net_changes;
mod owner;
mod partial_scan;
mod path_buffer;
mod quota;
mod read;
mod recent_changes;
mod secret_znode;
mod settings_znode;
mod snapshot_walk;
mod stat;
mod subtree_sizes;
mod znode_table;

use std::collections::{BTreeMap, BTreeSet};

pub use acls::AclId;
use acls::AclTable;
pub use apply::{ChangeListener, TreeChange};
pub use builder::{ParsedZnodes, SnapshotZnodeError, TreeBuilder};
use digest::CharsetOffsets;
pub use digest::ContentCrc;
pub(crate) use digest::covers as digest_covers;
pub use java_order::{EphemeralRank, java_order_of_longs, java_order_of_names};
use list_cache::ListCache;
pub use list_cache::ListState;
pub use net_changes::{ChangedZnode, MissedEvent, NetChanges};
pub use owner::{TTL_MAX_MS, TtlEncoding, ZnodeOwner};
use parking_lot::RwLock;
pub(crate) use path_buffer::PathBuffer;
pub(crate) use quota::Quotas;
pub use quota::{QUOTA_LIMITS, QUOTA_STATS, QuotaLimits, QuotaUsage, is_quota_of_root};
pub use read::ZnodeRef;
use recent_changes::RecentChanges;
pub use secret_znode::SecretZnode;
pub use settings_znode::SettingsZnode;
use snapshot_walk::Walk;
pub use snapshot_walk::WalkProgress;
pub use stat::StoredStat;
pub use subtree_sizes::SubtreeSizes;
pub(crate) use znode_table::ZnodeId;
use znode_table::{ROOT, Znode, ZnodeTable};

use crate::config::Config;
use crate::wire::ids::SessionId;
use crate::wire::path::{CONFIG, QUOTA_ROOT};
use crate::wire::proto::READ_ACL;

/// What a znode counts towards [`Tree::memory_bytes`] beside its path and its data: its records, and its entries in indexes.
pub const ZNODE_BYTES: u64 = 128;

/// What a snapshot has for each znode besides its path and data: two lengths, the key of its ACL, and its Stat (storage.md 3.2).
pub const RECORD_BYTES: u64 = 4 + 4 + 8 + StoredStat::LENGTH as u64;

/// The settings of a tree.
#[derive(Clone, Copy, Debug)]
pub struct TreeOptions {
    /// The seed of the hash tables. Clients choose the names of znodes, so they must not know it.
    pub hash_seed: u64,
    /// `zookeeper.extendedTypesEnabled`, `zookeeper.emulate353TTLNodes`: how a TTL is encoded in the owner of a znode.
    pub ttl_encoding: TtlEncoding,
    /// `zookeeper.digest.enabled`: keep the tree digest (storage.md 4).
    pub digest: bool,
}

impl TreeOptions {
    /// The options for a server with these settings, whose tree hashes names with this seed.
    #[must_use]
    pub const fn of_config(config: &Config, hash_seed: u64) -> Self {
        let ttl_encoding = match (config.extended_types, config.emulate_353) {
            (false, _) => TtlEncoding::None,
            (true, false) => TtlEncoding::TopByte,
            (true, true) => TtlEncoding::TopBit,
        };
        Self { hash_seed, ttl_encoding, digest: config.digest }
    }
}

impl Default for TreeOptions {
    fn default() -> Self {
        Self { hash_seed: 0, ttl_encoding: TtlEncoding::None, digest: true }
    }
}

/// All znodes with their ACLs, and the indexes over them.
#[derive(Debug)]
pub struct Tree {
    options: TreeOptions,
    nodes: ZnodeTable,
    acls: AclTable,
    ephemerals: BTreeMap<SessionId, BTreeSet<ZnodeId>>,
    /// The containers and TTL znodes.
    reapable: BTreeSet<ZnodeId>,
    quotas: Quotas,
    digest: u64,
    other_charsets: CharsetOffsets,
    /// The lengths of all paths and data in bytes. The root counts twice, as in Apache.
    bytes: u64,
    lists: RwLock<ListCache>,
    recent: RecentChanges,
    walks: Vec<Walk>,
    /// The memory for the old records of all walks, bytes.
    old_bytes_max: u64,
}

impl Tree {
    /// The tree of a new database: four znodes (semantics.md 1.1).
    #[must_use]
    pub fn new(options: TreeOptions) -> Self {
        let mut tree = Self::with_root(options);
        for path in ["/zookeeper", QUOTA_ROOT, CONFIG] {
            let acl = if path == CONFIG { tree.acls.add(READ_ACL) } else { AclId::OPEN };
            tree.attach(path, Some(b""), &StoredStat::default(), acl);
        }
        // Apache sets the ACL of this znode with an ordinary setACL from version -1.
        if let Some(id) = tree.nodes.find(CONFIG) {
            tree.nodes.update(id, |stat| stat.aversion = -1);
        }
        tree
    }

    /// A tree with nothing but the root, into which a snapshot is loaded.
    fn with_root(options: TreeOptions) -> Self {
        let root = Znode::new("", Some(b""), AclId::OPEN);
        let mut tree = Self {
            options,
            nodes: ZnodeTable::new(options.hash_seed, root),
            acls: AclTable::new(options.hash_seed),
            ephemerals: BTreeMap::new(),
            reapable: BTreeSet::new(),
            quotas: Quotas::default(),
            digest: 0,
            other_charsets: CharsetOffsets::default(),
            bytes: 1,
            lists: RwLock::default(),
            recent: RecentChanges::default(),
            walks: Vec::new(),
            old_bytes_max: u64::MAX,
        };
        tree.add_digest("", ROOT);
        tree
    }

    /// The digest of the whole tree (storage.md 4).
    #[must_use]
    pub const fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether a server can have computed `said` for this tree. Apache encodes paths in the JVM's default charset.
    #[must_use]
    pub fn has_digest(&self, said: u64) -> bool {
        said == self.digest || self.other_charsets.explain(said.wrapping_sub(self.digest))
    }

    /// The settings of this tree.
    #[must_use]
    pub const fn options(&self) -> TreeOptions {
        self.options
    }

    /// Adds a znode and its entries in all indexes. Returns `None` if its parent is missing.
    fn attach(&mut self, path: &str, data: Option<&[u8]>, stat: &StoredStat, acl: AclId) -> Option<ZnodeId> {
        let (parent, name) = crate::wire::path::split(path)?;
        let parent = self.nodes.find(parent)?;
        Some(self.attach_below(parent, name, path, data, stat, acl))
    }

    /// The same below a parent that has no child of this name.
    fn attach_below(
        &mut self,
        parent: ZnodeId,
        name: &str,
        path: &str,
        data: Option<&[u8]>,
        stat: &StoredStat,
        acl: AclId,
    ) -> ZnodeId {
        let id = self.insert(parent, Znode::new(name, data, acl), stat, path.len());
        self.lists.get_mut().follow(&self.nodes, id, true);
        self.add_digest(path, id);
        id
    }

    fn insert(&mut self, parent: ZnodeId, znode: Znode, stat: &StoredStat, path_length: usize) -> ZnodeId {
        self.bytes += (path_length + znode.data_length()) as u64;
        let id = self.nodes.insert(parent, znode);
        self.nodes.set_stat(id, stat);
        self.index_owner(id, stat.owner);
        id
    }

    /// Removes a znode, all znodes below it, and their entries in all indexes.
    fn detach(&mut self, path: &str, id: ZnodeId) {
        let has_children = self.nodes.num_children(id) > 0;
        let below: Vec<_> = if has_children { self.nodes.subtree(id).skip(1).collect() } else { Vec::new() };
        for &child in below.iter().rev() {
            let path = self.nodes.path(child);
            self.detach_one(&path, child);
        }
        self.detach_one(path, id);
    }

    fn detach_one(&mut self, path: &str, id: ZnodeId) {
        self.preserve(id);
        self.remove_digest(path, id);
        self.unindex_owner(id);
        self.lists.get_mut().follow(&self.nodes, id, false);
        let znode = self.nodes.remove(id);
        self.acls.remove_reference(znode.acl);
        self.bytes -= (path.len() + znode.data_length()) as u64;
    }

    fn index_owner(&mut self, id: ZnodeId, owner: i64) {
        match ZnodeOwner::from_stored(owner, self.options.ttl_encoding) {
            ZnodeOwner::Nobody => {}
            ZnodeOwner::Session(session) => {
                self.ephemerals.entry(session).or_default().insert(id);
            }
            ZnodeOwner::Container | ZnodeOwner::Ttl(_) => {
                self.reapable.insert(id);
            }
        }
    }

    fn unindex_owner(&mut self, id: ZnodeId) {
        match ZnodeOwner::from_stored(self.nodes.stat(id).owner, self.options.ttl_encoding) {
            ZnodeOwner::Nobody => {}
            ZnodeOwner::Session(session) => {
                if let Some(znodes) = self.ephemerals.get_mut(&session) {
                    znodes.remove(&id);
                    if znodes.is_empty() {
                        self.ephemerals.remove(&session);
                    }
                }
            }
            ZnodeOwner::Container | ZnodeOwner::Ttl(_) => {
                self.reapable.remove(&id);
            }
        }
    }

    /// Writes the configuration of the ensemble into `/zookeeper/config`. As in Apache, there is no txn for it: the
    /// version of the znode is -1 afterwards, and the digest does not change (zab.md 5).
    pub fn publish_config(&mut self, text: &str, version: i64, wall_ms: i64) {
        let Some(id) = self.nodes.find(CONFIG) else { return };
        let before = self.nodes.get(id).data().map_or(0, <[u8]>::len) as u64;
        self.change(CONFIG, id, |nodes| {
            nodes.set_data(id, Some(text.as_bytes()));
            nodes.update(id, |stat| (stat.mzxid, stat.mtime, stat.version) = (version, wall_ms, -1));
        });
        self.bytes = self.bytes - before + text.len() as u64;
    }

    /// Changes a znode. A running snapshot gets its old image, and the digest is adjusted.
    fn change(&mut self, path: &str, id: ZnodeId, change: impl FnOnce(&mut ZnodeTable)) {
        self.preserve(id);
        self.remove_digest(path, id);
        change(&mut self.nodes);
        self.add_digest(path, id);
    }

    /// Adds the digest of a znode after a change. Every server computes it from what it has stored. So the digest that
    /// the leader puts into a txn is a check of the tree of every server.
    fn add_digest(&mut self, path: &str, id: ZnodeId) {
        if !self.is_in_digest(path) {
            return;
        }
        let digest = self.compute_digest(path, id);
        self.nodes.cache_digest(id, digest);
        self.digest = self.digest.wrapping_add(digest.into());
        if !path.is_ascii() {
            self.other_charsets.add(self.charset_offsets(path, id));
        }
    }

    /// Subtracts the digest that a znode had before a change. This can be the cached digest, which is exactly the number that
    /// was added. If this server's znode differs from the leader's, the cached digest differs too, and the check fails. This
    /// does not detect memory corruption. Loading a snapshot does, because it recomputes all digests.
    fn remove_digest(&mut self, path: &str, id: ZnodeId) {
        self.digest = self.digest.wrapping_sub(self.znode_digest(path, id));
        if !path.is_ascii() && self.is_in_digest(path) {
            self.other_charsets.subtract(self.charset_offsets(path, id));
        }
    }

    fn charset_offsets(&self, path: &str, id: ZnodeId) -> CharsetOffsets {
        CharsetOffsets::of(path, self.nodes.get(id).data(), &self.nodes.stat(id))
    }

    fn znode_digest(&self, path: &str, id: ZnodeId) -> u64 {
        if !self.is_in_digest(path) {
            return 0;
        }
        let cached = self.nodes.digest(id);
        debug_assert!(
            cached.is_none_or(|cached| cached == self.compute_digest(path, id)),
            "the cached digest of {path} is wrong"
        );
        cached.unwrap_or_else(|| self.compute_digest(path, id)).into()
    }

    fn is_in_digest(&self, path: &str) -> bool {
        self.options.digest && digest::covers(path)
    }

    fn compute_digest(&self, path: &str, id: ZnodeId) -> u32 {
        digest::of(path, self.nodes.get(id).data(), &self.nodes.stat(id))
    }
}

#[cfg(test)]
mod tests;
