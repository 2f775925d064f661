//! Stored ACLs with a precomputed summary. Long ACLs have an index, because one request may check ten thousand znodes, and an ACL
//! may have ten thousand entries.

use std::hash::{BuildHasher, Hasher};

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashTable};

use super::network::{Address, Network};
use super::{Acl, AclBytes, Perms};
use crate::wire::jute::int;

/// ACLs with more entries have an index.
const ENTRIES_WITHOUT_INDEX_MAX: i32 = 4;

const IP: &str = "ip";
const SASL: &str = "sasl";

/// A stored ACL with its summary.
#[derive(Clone, Copy, Debug)]
pub struct StoredAcl<'a> {
    /// The entries.
    pub list: AclBytes<'a>,
    /// The summary of the entries.
    pub summary: &'a AclSummary,
}

/// What is computed once, when an ACL is stored.
#[derive(Debug)]
pub struct AclSummary {
    /// The permissions of everybody. They decide most checks.
    pub world: Perms,
    /// Only for long ACLs.
    index: Option<Box<AclIndex>>,
}

impl AclSummary {
    /// The summary of the ACL that grants everything to everybody.
    pub const OPEN: Self = Self { world: Perms::ALL, index: None };

    /// Computes the summary. Clients must not be able to guess the seed, since they choose the entries and could cause collisions.
    #[must_use]
    pub fn of(list: AclBytes<'_>, hash_seed: u64) -> Self {
        let is_long = int(list.as_bytes()).is_ok_and(|(_, count)| count > ENTRIES_WITHOUT_INDEX_MAX);
        let mut index = is_long.then(|| Box::new(AclIndex::new(hash_seed)));
        let mut world = Perms(0);
        for (at, entry) in list.iter() {
            if entry.scheme.as_deref() == Some("world") && entry.id.as_deref() == Some("anyone") {
                world = world | entry.perms;
            }
            if let Some(index) = &mut index {
                index.add(list, at, &entry);
            }
        }
        Self { world, index }
    }
}

impl<'a> StoredAcl<'a> {
    /// The index; `None` for a short ACL.
    #[must_use]
    pub fn index(self) -> Option<IndexedAcl<'a>> {
        let index = self.summary.index.as_deref()?;
        Some(IndexedAcl { list: self.list, index })
    }
}

/// A long ACL with its index.
#[derive(Clone, Copy, Debug)]
pub struct IndexedAcl<'a> {
    list: AclBytes<'a>,
    index: &'a AclIndex,
}

impl IndexedAcl<'_> {
    /// The permissions of all entries with this scheme and id.
    #[must_use]
    pub fn perms_of(self, scheme: &str, id: &str) -> Perms {
        let hash = self.index.hash(scheme, id);
        let found = self.index.entries.find(hash, |entry| entry.matches_identity(self.list, scheme, id));
        found.map_or(Perms(0), |entry| entry.perms)
    }

    /// The permissions of all entries with the scheme sasl.
    #[must_use]
    pub const fn perms_of_sasl(self) -> Perms {
        self.index.sasl
    }

    /// The permissions of all networks that contain an address.
    #[must_use]
    pub fn perms_of_address(self, address: &str) -> Perms {
        let Some(address) = Address::parse(address) else { return Perms(0) };
        let networks = self.index.network_bits.iter().filter_map(|bits| address.network(*bits));
        let found = networks.filter_map(|network| self.index.networks.get(&network));
        found.fold(Perms(0), |perms, found| perms | *found)
    }
}

#[derive(Debug)]
struct AclIndex {
    hasher: FixedState,
    entries: HashTable<Indexed>,
    sasl: Perms,
    networks: HashMap<Network, Perms, FixedState>,
    /// The prefix lengths of all networks, without duplicates.
    network_bits: Vec<u32>,
}

/// All entries with the same scheme and id.
#[derive(Debug)]
struct Indexed {
    /// The offset of the first of them in the encoded list.
    at: u32,
    perms: Perms,
}

impl Indexed {
    fn matches_identity(&self, list: AclBytes<'_>, scheme: &str, id: &str) -> bool {
        let entry = list.as_bytes().get(self.at as usize..).and_then(|entry| Acl::decode(entry).ok());
        entry.is_some_and(|(_, entry)| entry.scheme.as_deref() == Some(scheme) && entry.id.as_deref() == Some(id))
    }
}

impl AclIndex {
    fn new(hash_seed: u64) -> Self {
        let hasher = FixedState::with_seed(hash_seed);
        let networks = HashMap::with_hasher(hasher.clone());
        Self { hasher, entries: HashTable::new(), sasl: Perms(0), networks, network_bits: Vec::new() }
    }

    /// Adds the entry at the offset `at`. An entry without a scheme or an id matches nobody, and is left out.
    fn add(&mut self, list: AclBytes<'_>, at: usize, entry: &Acl<'_>) {
        let (Some(scheme), Some(id)) = (entry.scheme.as_deref(), entry.id.as_deref()) else { return };
        if scheme == SASL {
            self.sasl = self.sasl | entry.perms;
        }
        if scheme == IP {
            if let Some(network) = Network::parse(id) {
                let of_network = self.networks.entry(network).or_insert(Perms(0));
                *of_network = *of_network | entry.perms;
                if !self.network_bits.contains(&network.bits()) {
                    self.network_bits.push(network.bits());
                }
            }
            return;
        }
        let hash = self.hash(scheme, id);
        if let Some(known) = self.entries.find_mut(hash, |known| known.matches_identity(list, scheme, id)) {
            known.perms = known.perms | entry.perms;
            return;
        }
        let Self { entries, hasher, .. } = self;
        let rehash = |known: &Indexed| match Acl::decode(&list.as_bytes()[known.at as usize..]) {
            Ok((_, Acl { scheme: Some(scheme), id: Some(id), .. })) => hash_of(hasher, &scheme, &id),
            Ok(_) | Err(_) => unreachable!("only complete entries are in the index"),
        };
        // Offsets fit into 32 bits, because frames are shorter than 4 GiB.
        entries.insert_unique(hash, Indexed { at: at as u32, perms: entry.perms }, rehash);
    }

    fn hash(&self, scheme: &str, id: &str) -> u64 {
        hash_of(&self.hasher, scheme, id)
    }
}

fn hash_of(hasher: &FixedState, scheme: &str, id: &str) -> u64 {
    let mut hasher = hasher.build_hasher();
    hasher.write(scheme.as_bytes());
    hasher.write_u8(b':');
    hasher.write(id.as_bytes());
    hasher.finish()
}
