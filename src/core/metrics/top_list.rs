//! The most frequent keys of a stream, in bounded memory (Metwally, Agrawal and El Abbadi, "Space-Saving", 2005).

use hashbrown::HashMap;

/// Counts keys. If the list is full, a new key replaces the rarest one and continues its count. So counts can be too high, never
/// too low, and each key that makes up more than 1/`capacity` of the stream is in the list.
#[derive(Clone, Debug)]
pub struct TopList {
    capacity: usize,
    counts: HashMap<Box<str>, Count>,
}

/// How often a key occurred, and with how many bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Count {
    /// An upper bound on the number of occurrences.
    pub times: u64,
    /// An upper bound on the total bytes.
    pub bytes: u64,
}

impl TopList {
    /// An empty list for `capacity` keys.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self { capacity, counts: HashMap::with_capacity(capacity) }
    }

    /// Counts a key once, with this many bytes.
    pub fn add(&mut self, key: &str, bytes: u64) {
        if let Some(count) = self.counts.get_mut(key) {
            (count.times, count.bytes) = (count.times + 1, count.bytes + bytes);
            return;
        }
        let mut count = Count::default();
        if self.counts.len() >= self.capacity
            && let Some(rarest) = self.counts.iter().min_by_key(|(_, count)| count.times).map(|(key, _)| key.clone())
        {
            count = self.counts.remove(&rarest).unwrap_or_default();
        }
        self.counts.insert(key.into(), Count { times: count.times + 1, bytes: count.bytes + bytes });
    }

    /// Up to `limit` keys, the most frequent first.
    #[must_use]
    pub fn top(&self, limit: usize) -> Vec<(&str, Count)> {
        let mut all: Vec<_> = self.counts.iter().map(|(key, count)| (&**key, *count)).collect();
        all.sort_unstable_by(|one, other| (other.1.times, one.0).cmp(&(one.1.times, other.0)));
        all.truncate(limit);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_key_is_found_among_many_rare_ones() {
        let mut list = TopList::new(10);
        for round in 0..1000 {
            list.add("/hot", 3);
            (0..3).for_each(|rare| list.add(&format!("/rare{round}-{rare}"), 1));
        }
        let top = list.top(2);
        assert_eq!(top[0].0, "/hot");
        assert!((1000..1300).contains(&top[0].1.times), "{top:?}");
        assert_eq!(list.counts.len(), 10);
    }
}
