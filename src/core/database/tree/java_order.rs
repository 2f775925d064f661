//! The order in which Apache lists children and ephemerals: that of a Java `HashSet` of their names. The order is
//! stable, and there are programs that depend on it because they take the first child.
//!
//! The number of buckets of such a set is a power of two. It doubles when the number of names exceeds three quarters of
//! it. The lowest bits of the hash of a name select its bucket; inside a bucket, older names come first. In Apache, a
//! set that has shrunk keeps its buckets until the server restarts. Here the number of buckets always follows from the
//! current number of names.

use super::znode_table::{ZnodeId, ZnodeTable};

/// The initial number of buckets of the set with the children of a znode.
const CHILDREN_BUCKETS_MIN: u32 = 8;
/// The initial number of buckets of the set with the ephemerals of a session.
const EPHEMERALS_BUCKETS_MIN: u32 = 16;

/// Lists up to this length are sorted without an allocation.
const SHORT_LIST: usize = 16;

/// Calls `each` with the names of the children of a znode, in Apache's order.
pub(super) fn each_child<'a>(nodes: &'a ZnodeTable, parent: ZnodeId, each: impl FnMut(&'a [u8])) {
    let count = nodes.num_children(parent) as usize;
    if count <= SHORT_LIST {
        let (mut names, mut keys) = ([&[][..]; SHORT_LIST], [0; SHORT_LIST]);
        each_of(nodes, parent, (&mut names[..count], &mut keys[..count]), each);
    } else {
        let (mut names, mut keys) = (vec![&[][..]; count], vec![0; count]);
        each_of(nodes, parent, (&mut names[..], &mut keys[..]), each);
    }
}

/// The same, with buffers for the name of each child and for its sort key: its bucket, then its age.
fn each_of<'a>(
    nodes: &'a ZnodeTable,
    parent: ZnodeId,
    (names, keys): (&mut [&'a [u8]], &mut [u64]),
    mut each: impl FnMut(&'a [u8]),
) {
    let mask = child_mask(names.len() as u32);
    let key_of = |name: &[u8], age: usize| u64::from(spread(name) & mask) << 32 | age as u64;
    let (mut newer, mut is_sorted) = (i64::MAX, true);
    // The newest child is the first of the linked list.
    for ((age, (name, key)), id) in names.iter_mut().zip(keys.iter_mut()).enumerate().rev().zip(nodes.children(parent))
    {
        let znode = nodes.get(id);
        *name = znode.name_bytes();
        *key = key_of(name, age);
        is_sorted &= znode.czxid() <= newer;
        newer = znode.czxid();
    }
    // Children that were loaded from a snapshot can be linked in another order. Children that one txn has created stay in
    // the order of its parts.
    if !is_sorted {
        let mut by_age: Vec<_> = nodes.children(parent).map(|id| nodes.get(id)).collect();
        by_age.reverse();
        by_age.sort_by_key(|znode| znode.czxid());
        for (age, (znode, (name, key))) in by_age.iter().zip(names.iter_mut().zip(keys.iter_mut())).enumerate() {
            *name = znode.name_bytes();
            *key = key_of(name, age);
        }
    }
    keys.sort_unstable();
    keys.iter().for_each(|&key| each(names[key as u32 as usize]));
}

/// Sorts some of a session's `count` ephemerals, given as znodes with their paths, in Apache's order.
pub(super) fn sort_ephemerals(nodes: &ZnodeTable, znodes: &mut [(ZnodeId, String)], count: usize) {
    znodes.sort_by_cached_key(|(id, path)| EphemeralRank::new(nodes, *id, path, count));
}

/// Identifies an ephemeral, and sorts it among those of its session in Apache's order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct EphemeralRank {
    buckets: (u32, u32),
    pub(super) czxid: i64,
    pub(super) id: ZnodeId,
}

impl EphemeralRank {
    /// The rank in a session with `count` ephemerals.
    pub(super) fn new(nodes: &ZnodeTable, id: ZnodeId, path: &str, count: usize) -> Self {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        // Apache lists a copy of the set, which has room for its names and one more. Names in the same bucket of the copy
        // have the order that they have in the set itself.
        let copy = (count + count.div_ceil(3) + u32::from(count.is_multiple_of(3))).next_power_of_two();
        let (in_copy, in_set) = (copy - 1, buckets(EPHEMERALS_BUCKETS_MIN, count) - 1);
        let hash = spread(path.as_bytes());
        Self { buckets: (hash & in_copy, hash & in_set), czxid: nodes.get(id).czxid(), id }
    }
}

/// The order in which a new Java set lists the names of children that were added to it in this order.
#[must_use]
pub fn java_order_of_names(names: &[&str]) -> Vec<usize> {
    order(CHILDREN_BUCKETS_MIN, names.iter().map(|name| spread(name.as_bytes())))
}

/// The order in which a new Java map lists numbers that were added to it as keys in this order.
#[must_use]
pub fn java_order_of_longs(numbers: &[i64]) -> Vec<usize> {
    let hash = |number: &i64| (*number ^ (*number as u64 >> 32) as i64) as u32;
    order(EPHEMERALS_BUCKETS_MIN, numbers.iter().map(|number| hash(number) ^ hash(number) >> 16))
}

fn order(first_buckets: u32, hashes: impl ExactSizeIterator<Item = u32>) -> Vec<usize> {
    let mask = buckets(first_buckets, hashes.len() as u32) - 1;
    let mut order: Vec<_> = hashes.map(|hash| hash & mask).enumerate().collect();
    order.sort_by_key(|(_, bucket)| *bucket);
    order.into_iter().map(|(at, _)| at).collect()
}

/// The bits of a name's hash that select its bucket among this many children.
pub(super) fn child_mask(count: u32) -> u32 {
    buckets(CHILDREN_BUCKETS_MIN, count) - 1
}

/// The number of buckets of a set that had `first` buckets in the beginning.
fn buckets(first: u32, names: u32) -> u32 {
    let needed = (u64::from(names) * 4).div_ceil(3).next_power_of_two();
    first.max(u32::try_from(needed).unwrap_or(1 << 31))
}

/// The hash with which a `HashMap` selects the bucket of a string: `String.hashCode`, with the upper half mixed into
/// the lower one.
pub(super) fn spread(name: &[u8]) -> u32 {
    let hash = ascii_hash(name).unwrap_or_else(|| {
        let name = std::str::from_utf8(name).unwrap_or_default();
        name.encode_utf16().fold(0, |hash, unit| next_hash(hash, unit.into()))
    });
    hash ^ hash >> 16
}

const fn next_hash(hash: u32, unit: u32) -> u32 {
    hash.wrapping_mul(31).wrapping_add(unit)
}

/// `String.hashCode` of an ASCII name, eight characters at a time: first pairs of characters are added, then pairs of
/// pairs, then both halves. Returns `None` if the name is not ASCII.
fn ascii_hash(name: &[u8]) -> Option<u32> {
    const HIGH_BITS: u64 = 0x8080_8080_8080_8080;
    const BYTES: u64 = 0x00ff_00ff_00ff_00ff;
    const PAIRS: u64 = 0x0000_ffff_0000_ffff;
    let (eights, rest) = name.as_chunks::<8>();
    let (mut hash, mut seen) = (0u32, 0);
    for eight in eights {
        let eight = u64::from_be_bytes(*eight);
        seen |= eight;
        let pairs = (eight >> 8 & BYTES) * 31 + (eight & BYTES);
        let fours = (pairs >> 16 & PAIRS) * 31u64.pow(2) + (pairs & PAIRS);
        let all = ((fours >> 32) as u32).wrapping_mul(31u32.pow(4)).wrapping_add(fours as u32);
        hash = hash.wrapping_mul(31u32.wrapping_pow(8)).wrapping_add(all);
    }
    for &byte in rest {
        seen |= u64::from(byte);
        hash = next_hash(hash, byte.into());
    }
    (seen & HIGH_BITS == 0).then_some(hash)
}

#[cfg(test)]
mod tests {
    use super::super::AclId;
    use super::super::znode_table::{ROOT, Znode};
    use super::*;

    #[test]
    fn names_hash_as_in_java() {
        // Values of String.hashCode in Java 17.
        for (name, hash) in
            [("", 0), ("a", 97), ("lock-0000000001", 3_430_640_611), ("müller_1", 200_236_430), ("日本", 835_047)]
        {
            assert_eq!(spread(name.as_bytes()), hash ^ hash >> 16, "{name}");
        }
        let name: String = ('!'..='~').collect();
        for end in 0..name.len() {
            let name = &name[..end];
            assert_eq!(ascii_hash(name.as_bytes()), Some(name.bytes().fold(0, |hash, b| next_hash(hash, b.into()))));
        }
        assert_eq!(ascii_hash("12345678ü".as_bytes()), None);
    }

    /// As `new ArrayList<>(set.clone())` has them in Java 17.
    #[test]
    fn ephemerals_have_the_order_of_a_copy_of_their_set() {
        for (count, expected) in
            [(3, "0 919 838"), (5, "0 757 919 676 838"), (12, "109 757 514 676 433 919 838 190 0 595 352 271")]
        {
            let nodes = ZnodeTable::new(1, Znode::new("", None, AclId::OPEN));
            let mut znodes: Vec<_> = (0..count).map(|i| (ROOT, format!("/e/m{}", i * 7919 % 1000))).collect();
            sort_ephemerals(&nodes, &mut znodes, count);
            let order: Vec<_> = znodes.iter().map(|(_, path)| &path[4..]).collect();
            assert_eq!(order.join(" "), expected);
        }
    }

    #[test]
    fn a_new_set_lists_names_and_numbers_by_their_buckets() {
        // As new HashSet<>(8) and new HashMap<Long, Integer>() have them in Java 17.
        let names = ["root", "b", "a", "zookeeper", "lock-1", "j", "c"];
        let order: Vec<_> = java_order_of_names(&names).into_iter().map(|at| names[at]).collect();
        assert_eq!(order.join(" "), "a b c zookeeper root lock-1 j");
        let numbers = [0x1_0000_1234_0001, 0x1_0000_1234_0000, -1, 17, 1, i64::MIN];
        let order: Vec<_> = java_order_of_longs(&numbers).into_iter().map(|at| numbers[at].to_string()).collect();
        assert_eq!(order.join(" "), "-1 -9223372036854775808 17 1 281475282108417 281475282108416");
    }

    #[test]
    fn buckets_double_when_three_quarters_are_filled() {
        for (names, expected) in
            [(0, 8), (6, 8), (7, 16), (12, 16), (13, 32), (24, 32), (25, 64), (98304, 131_072), (98305, 262_144)]
        {
            assert_eq!(buckets(CHILDREN_BUCKETS_MIN, names), expected, "{names}");
        }
    }
}
