//! How many znodes a reader asks for before it waits for the first.

/// Limits the number of znode reads in flight. Small znodes need many, to keep the server busy. Large ones need few, because
/// their responses are buffered in memory.
#[derive(Debug)]
pub struct ReadAhead {
    /// The size of recent znodes, in bytes. It follows larger ones at once, and smaller ones slowly.
    recent_bytes: usize,
}

/// The memory for responses that wait.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
const ASKED_MIN: usize = 8;
const ASKED_MAX: usize = 1000;

impl Default for ReadAhead {
    /// It begins as if znodes were large.
    fn default() -> Self {
        Self { recent_bytes: 1 << 20 }
    }
}

impl ReadAhead {
    /// How many znodes may be asked for now.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit_within(RESPONSE_BYTES_MAX)
    }

    /// The same, if their responses should not take more than `bytes`.
    pub(super) fn limit_within(&self, bytes: usize) -> usize {
        (bytes / self.recent_bytes.max(1)).clamp(ASKED_MIN, ASKED_MAX)
    }

    /// Learns the size of a znode.
    pub fn learn(&mut self, bytes: usize) {
        self.recent_bytes = bytes.max(self.recent_bytes - self.recent_bytes / 8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_large_znodes_are_asked_for() {
        let mut ahead = ReadAhead::default();
        let mut limit = |bytes| {
            (0..200).for_each(|_| ahead.learn(bytes));
            ahead.limit()
        };
        assert_eq!([100, 1 << 20, 50 << 20, 100].map(&mut limit), [ASKED_MAX, 32, ASKED_MIN, ASKED_MAX]);
    }
}
