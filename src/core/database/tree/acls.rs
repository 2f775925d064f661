//! The ACL table: each distinct ACL is stored once, with a small number and a reference count.

use std::hash::{BuildHasher, Hasher};

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::wire::proto::{AclBytes, AclSummary, OPEN_ACL, Perms, StoredAcl};

/// The number of an ACL in the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Default)]
pub struct AclId(u32);

impl AclId {
    /// `world:anyone` with all permissions. The built-in znodes have it, and snapshots do not list it.
    pub const OPEN: AclId = AclId(0);

    /// The key of this ACL in a snapshot (storage.md 3.2).
    #[must_use]
    pub const fn file_key(self) -> i64 {
        if self.0 == 0 { -1 } else { self.0 as i64 }
    }
}

#[derive(Debug)]
struct CountedAcl {
    bytes: Box<[u8]>,
    references: u64,
    summary: AclSummary,
}

/// All ACLs in use.
#[derive(Debug)]
pub(crate) struct AclTable {
    /// Number 0 is [`AclId::OPEN`].
    acls: Vec<CountedAcl>,
    free: Vec<u32>,
    index: HashTable<u32>,
    hasher: FixedState,
    hash_seed: u64,
    memory_bytes: u64,
}

/// An estimate of the memory of an ACL: its list, about as much for its summary, and its entry in the table.
const fn memory_bytes(list: &[u8]) -> u64 {
    (2 * list.len() + size_of::<CountedAcl>()) as u64
}

impl AclTable {
    pub(crate) fn new(hash_seed: u64) -> Self {
        let open = CountedAcl { bytes: OPEN_ACL.as_bytes().into(), references: 1, summary: AclSummary::OPEN };
        let hasher = FixedState::with_seed(hash_seed);
        Self { acls: vec![open], free: Vec::new(), index: HashTable::new(), hasher, hash_seed, memory_bytes: 0 }
    }

    /// Returns the number of an ACL and adds a reference to it. A null ACL is the open ACL.
    pub(crate) fn add(&mut self, acl: AclBytes<'_>) -> AclId {
        let bytes = acl.as_bytes();
        if acl.is_null() {
            return AclId::OPEN;
        }
        let hash = hash(&self.hasher, bytes);
        if let Some(&id) = self.index.find(hash, |&id| *self.acls[id as usize].bytes == *bytes) {
            self.acls[id as usize].references += 1;
            return AclId(id);
        }
        let acl = CountedAcl { bytes: bytes.into(), references: 1, summary: AclSummary::of(acl, self.hash_seed) };
        self.memory_bytes += memory_bytes(bytes);
        let id = match self.free.pop() {
            Some(id) => {
                self.acls[id as usize] = acl;
                id
            }
            None => {
                self.acls.push(acl);
                (self.acls.len() - 1) as u32
            }
        };
        let Self { index, acls, hasher, .. } = self;
        index.insert_unique(hash, id, |&id| self::hash(hasher, &acls[id as usize].bytes));
        AclId(id)
    }

    /// Whether the table has this encoded ACL.
    pub(crate) fn contains(&self, bytes: &[u8]) -> bool {
        self.index.find(hash(&self.hasher, bytes), |&id| *self.acls[id as usize].bytes == *bytes).is_some()
    }

    /// An estimate of the memory of all ACLs, bytes.
    pub(crate) const fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Adds a reference to an ACL.
    pub(crate) fn add_reference(&mut self, id: AclId) {
        self.acls[id.0 as usize].references += 1;
    }

    /// Removes a reference to an ACL.
    pub(crate) fn remove_reference(&mut self, id: AclId) {
        if id == AclId::OPEN {
            return;
        }
        let acl = &mut self.acls[id.0 as usize];
        acl.references -= 1;
        if acl.references == 0 {
            let hash = hash(&self.hasher, &acl.bytes);
            self.memory_bytes -= memory_bytes(&acl.bytes);
            (acl.bytes, acl.summary) = (Box::default(), AclSummary::OPEN);
            if let Ok(entry) = self.index.find_entry(hash, |&other| other == id.0) {
                entry.remove();
            }
            self.free.push(id.0);
        }
    }

    pub(crate) fn get(&self, id: AclId) -> AclBytes<'_> {
        AclBytes::from_valid_bytes(&self.acls[id.0 as usize].bytes)
    }

    /// The ACL with its summary.
    pub(crate) fn with_summary(&self, id: AclId) -> StoredAcl<'_> {
        let CountedAcl { bytes, summary, .. } = &self.acls[id.0 as usize];
        StoredAcl { list: AclBytes::from_valid_bytes(bytes), summary }
    }

    /// The permissions that the ACL gives to everybody. This answers most checks quickly.
    pub(crate) fn world_perms(&self, id: AclId) -> Perms {
        self.acls[id.0 as usize].summary.world
    }

    /// All ACLs with their keys, as a snapshot has them.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (i64, AclBytes<'_>)> {
        (1..self.acls.len() as u32)
            .filter(|&id| self.acls[id as usize].references > 0)
            .map(|id| (i64::from(id), self.get(AclId(id))))
    }
}

fn hash(state: &FixedState, bytes: &[u8]) -> u64 {
    let mut hasher = state.build_hasher();
    hasher.write(bytes);
    hasher.finish()
}
