//! Builds a tree from the znodes of a snapshot.
//!
//! The work has two parts, so that two threads can share it ([`crate::disk::load_database`]). [`ParsedZnodes`] does what
//! needs only the record of a znode: it copies the name and the data. [`TreeBuilder`] finds the parent, computes the digest and adds
//! the znode to all indexes.

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::acls::AclId;
use super::digest::ChildDigests;
use super::znode_table::{ROOT, Znode, ZnodeId};
use super::{StoredStat, Tree, TreeOptions};
use crate::wire::path::CONFIG;
use crate::wire::proto::{AclBytes, READ_ACL};

/// Why a snapshot cannot be loaded: one of its znodes does not fit into the tree.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotZnodeError {
    /// The znode's parent does not precede it in the snapshot.
    #[error("znode {0:?} comes before its parent")]
    Orphan(String),
    /// The snapshot has this znode already.
    #[error("znode {0:?} appears twice")]
    Duplicate(String),
}

/// Consecutive znodes of a snapshot that are not in the tree yet.
#[derive(Debug)]
pub struct ParsedZnodes {
    znodes: Vec<ParsedZnode>,
    /// The path of the last znode's parent; empty before the first znode.
    parent: String,
}

/// All that can be computed of a znode without the tree.
#[derive(Debug)]
struct ParsedZnode {
    /// The path of its parent. `None`: the parent is that of the znode before it in the same [`ParsedZnodes`].
    parent: Option<Box<str>>,
    /// Its ACL is not set yet.
    znode: Znode,
    /// The key of its ACL in the snapshot's ACL table.
    acl_key: i64,
    /// `None`: no counter has changed since the znode was created, which holds for most znodes.
    changed_stat: Option<Box<StoredStat>>,
    /// In bytes; 0 for the root.
    path_length: u32,
}

impl ParsedZnodes {
    /// Makes room for `capacity` znodes.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self { znodes: Vec::with_capacity(capacity), parent: String::new() }
    }

    /// Returns the znodes, and begins anew with the same capacity.
    #[must_use]
    pub fn take(&mut self) -> Self {
        let znodes = Vec::with_capacity(self.znodes.capacity());
        std::mem::replace(self, Self { znodes, parent: String::new() })
    }

    /// How many znodes there are.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.znodes.len()
    }

    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.znodes.is_empty()
    }

    /// Adds the next znode of the snapshot.
    ///
    /// # Errors
    /// [`SnapshotZnodeError::Orphan`] if the path has no slash.
    pub fn push(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_key: i64,
        stat: &StoredStat,
    ) -> Result<(), SnapshotZnodeError> {
        let (parent, name) = split(path)?;
        let mut parsed = ParsedZnode::new(path, name, data, acl_key, stat);
        if !parsed.is_root() && self.parent != parent {
            parent.clone_into(&mut self.parent);
            parsed.parent = Some(parent.into());
        }
        self.znodes.push(parsed);
        Ok(())
    }
}

impl ParsedZnode {
    fn new(path: &str, name: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) -> Self {
        let StoredStat { czxid, ctime, .. } = *stat;
        let znode = Znode::created(czxid, ctime, name, data);
        let is_changed = *stat != StoredStat::at_creation(czxid, ctime);
        let path_length = u32::try_from(path.len()).unwrap_or(u32::MAX);
        Self { parent: None, znode, acl_key, changed_stat: is_changed.then(|| Box::new(*stat)), path_length }
    }

    const fn is_root(&self) -> bool {
        self.path_length == 0
    }
}

/// The paths of a znode's parent and its own name; both are empty for the root.
fn split(path: &str) -> Result<(&str, &str), SnapshotZnodeError> {
    if path.is_empty() {
        return Ok(("", ""));
    }
    crate::wire::path::split(path).ok_or_else(|| SnapshotZnodeError::Orphan(path.to_owned()))
}

/// A tree that a snapshot is loaded into.
#[derive(Debug)]
pub struct TreeBuilder {
    tree: Tree,
    /// The ACL table of the snapshot.
    acls: HashMap<i64, AclId, FixedState>,
    unknown_acls: usize,
    /// The parent of the last znode, by path and slot: often the next znode has the same one.
    parent: (Box<str>, ZnodeId),
    /// For the children of that parent. `None` if they are in no digest.
    digests: Option<ChildDigests>,
    /// Size of the snapshot in bytes; 0 if it is not known, or once the index has been sized.
    snapshot_bytes: u64,
    /// Size of the records of all znodes so far, in bytes.
    znode_bytes: u64,
}

impl TreeBuilder {
    /// Begins with an empty tree.
    #[must_use]
    pub fn new(options: TreeOptions) -> Self {
        Self {
            tree: Tree::with_root(options),
            acls: HashMap::with_hasher(FixedState::with_seed(options.hash_seed)),
            unknown_acls: 0,
            parent: ("/".into(), ROOT),
            digests: ChildDigests::below("/").filter(|_| options.digest),
            snapshot_bytes: 0,
            znode_bytes: 0,
        }
    }

    /// The options of the tree.
    #[must_use]
    pub const fn options(&self) -> TreeOptions {
        self.tree.options
    }

    /// Whether no znode was added yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tree.len() == 1
    }

    /// Sets the size of the snapshot, from which the size of the index is estimated. Without it the index grows step by step,
    /// which takes longer.
    pub const fn expect_bytes(&mut self, bytes: u64) {
        self.snapshot_bytes = bytes;
    }

    /// Adds an entry of the ACL table.
    pub fn acl(&mut self, key: i64, acl: AclBytes<'_>) {
        let id = self.tree.acls.add(acl);
        self.acls.insert(key, id);
    }

    /// Adds one znode. Its parent must be there.
    ///
    /// # Errors
    /// If there is no parent, or the znode is there already.
    pub fn znode(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_key: i64,
        stat: &StoredStat,
    ) -> Result<(), SnapshotZnodeError> {
        let (parent, name) = split(path)?;
        let parsed = ParsedZnode::new(path, name, data, acl_key, stat);
        if !parsed.is_root() && *self.parent.0 != *parent {
            self.go_to(parent.into(), name)?;
        }
        self.add(parsed);
        self.index()
    }

    /// Adds several znodes, in their order.
    ///
    /// # Errors
    /// As [`znode`](Self::znode). The tree is then of no use.
    pub fn insert(&mut self, znodes: ParsedZnodes) -> Result<(), SnapshotZnodeError> {
        for mut parsed in znodes.znodes {
            if let Some(parent) = parsed.parent.take() {
                self.go_to(parent, parsed.znode.name())?;
            }
            self.add(parsed);
        }
        self.index()
    }

    /// Adds the znodes that were inserted since the last call to the index by name.
    fn index(&mut self) -> Result<(), SnapshotZnodeError> {
        self.tree.nodes.index_linked().map_err(|id| SnapshotZnodeError::Duplicate(self.tree.nodes.path(id)))?;
        self.size_index();
        Ok(())
    }

    /// Finds the parent of the next znodes, of which the first is called `name`.
    fn go_to(&mut self, parent: Box<str>, name: &str) -> Result<(), SnapshotZnodeError> {
        let mut found = self.tree.nodes.find(&parent);
        if found.is_none() {
            self.index()?;
            found = self.tree.nodes.find(&parent);
        }
        match found {
            Some(id) => {
                self.digests = ChildDigests::below(&parent).filter(|_| self.tree.options.digest);
                self.parent = (parent, id);
                Ok(())
            }
            None => Err(SnapshotZnodeError::Orphan(child_path(&parent, name))),
        }
    }

    /// Adds a znode below `self.parent`, or replaces the root.
    fn add(&mut self, parsed: ParsedZnode) {
        let is_root = parsed.is_root();
        let ParsedZnode { mut znode, acl_key, changed_stat, path_length, .. } = parsed;
        let stat = changed_stat.map_or_else(|| znode.stat_at_creation(), |stat| *stat);
        let acl = self.find_acl(acl_key);
        if is_root {
            self.set_root(znode.data(), acl, &stat);
            return;
        }
        znode.acl = acl;
        let path_length = path_length as usize;
        self.znode_bytes += ZNODE_BYTES + (path_length + znode.data_length()) as u64;
        let digest = self.digests.as_ref().map_or(0, |digests| digests.of(znode.name_and_data(), &stat));
        self.tree.attach_with_digest(self.parent.1, znode, &stat, path_length, digest);
    }

    /// Makes room in the index for all znodes of the snapshot, once the first ones show how long a record is.
    fn size_index(&mut self) {
        let znodes = self.tree.nodes.len();
        if znodes >= SAMPLE && self.snapshot_bytes > 0 {
            let snapshot_bytes = std::mem::take(&mut self.snapshot_bytes);
            self.tree.nodes.expect((snapshot_bytes / (self.znode_bytes / znodes as u64)) as usize);
        }
    }

    fn find_acl(&mut self, key: i64) -> AclId {
        match self.acls.get(&key) {
            Some(&id) => {
                self.tree.acls.add_reference(id);
                id
            }
            None if key == AclId::OPEN.file_key() => AclId::OPEN,
            None => {
                self.unknown_acls += 1;
                self.tree.acls.add(AclBytes::from_valid_bytes(NO_PERMISSIONS))
            }
        }
    }

    fn set_root(&mut self, data: Option<&[u8]>, acl: AclId, stat: &StoredStat) {
        let tree = &mut self.tree;
        tree.change("", ROOT, |nodes| {
            nodes.set_data(ROOT, data);
            nodes.set_acl(ROOT, acl);
            // The root never has an owner, whatever the snapshot says.
            nodes.set_stat(ROOT, &StoredStat { owner: 0, ..*stat });
        });
        tree.bytes += 2 * data.map_or(0, <[u8]>::len) as u64;
    }

    /// Returns the tree, and the number of znodes whose ACL is missing in the ACL table.
    #[must_use]
    pub fn finish(mut self) -> (Tree, usize) {
        for &id in self.acls.values() {
            self.tree.acls.remove_reference(id);
        }
        if self.tree.nodes.find(CONFIG).is_none() {
            let acl = self.tree.acls.add(READ_ACL);
            self.tree.attach(CONFIG, Some(b""), &StoredStat { aversion: -1, ..StoredStat::default() }, acl);
        }
        self.tree.register_all_quotas();
        (self.tree, self.unknown_acls)
    }
}

fn child_path(parent: &str, name: &str) -> String {
    if parent == "/" { format!("/{name}") } else { format!("{parent}/{name}") }
}

/// The total number of znodes is estimated after this many have been read.
const SAMPLE: usize = 4096;
/// Bytes of a znode in a snapshot besides its path and data (storage.md 3.2).
const ZNODE_BYTES: u64 = 76;
/// `world:anyone` without any permission. A znode gets it if its own ACL is missing from the snapshot, so that only the super
/// user has access until the replay of the log has set the ACL.
const NO_PERMISSIONS: &[u8] = b"\0\0\0\x01\0\0\0\0\0\0\0\x05world\0\0\0\x06anyone";
