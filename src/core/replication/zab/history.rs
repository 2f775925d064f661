//! The most recent committed txns in memory (Apache's "committed log"), which a briefly disconnected learner gets as a DIFF. Also
//! chooses between DIFF, TRUNC and SNAP (zab.md 4).

use std::collections::VecDeque;

use bytes::Bytes;

use super::PeerFeatures;
use crate::wire::ids::Zxid;

/// A txn's zxid and its log record.
pub type LoggedTxn = (Zxid, Bytes);

/// The last committed txns.
#[derive(Debug)]
pub struct History {
    txns: VecDeque<LoggedTxn>,
    txns_max: usize,
    bytes: usize,
    /// If the txns are larger than this, the oldest are dropped whatever `commitLogCount` says.
    bytes_max: usize,
    /// For how many learners txns are being read from the log on disk. Until that is done, only `bytes_max` drops txns.
    holds: usize,
}

impl History {
    /// An empty history that keeps `txns_max` txns (`zookeeper.commitLogCount`).
    #[must_use]
    pub fn new(txns_max: usize) -> Self {
        Self { txns: VecDeque::new(), txns_max, bytes: 0, bytes_max: 64 << 20, holds: 0 }
    }

    /// Sets the limit on the size of the txns.
    #[must_use]
    pub const fn keep_at_most(mut self, bytes: usize) -> Self {
        self.bytes_max = bytes;
        self
    }

    /// The txns, oldest first.
    #[must_use]
    pub fn into_txns(self) -> Vec<LoggedTxn> {
        self.txns.into()
    }

    /// Adds the next txn.
    pub fn push(&mut self, zxid: Zxid, body: Bytes) {
        self.bytes += body.len();
        self.txns.push_back((zxid, body));
        self.trim();
    }

    fn trim(&mut self) {
        while self.bytes > self.bytes_max || (self.holds == 0 && self.txns.len() > self.txns_max) {
            match self.txns.pop_front() {
                Some((_, body)) => self.bytes -= body.len(),
                None => return,
            }
        }
    }

    /// Older txns are being read from disk for a learner, which needs the txns in memory after them. So they are kept.
    pub fn hold(&mut self) {
        self.holds += 1;
    }

    /// The reading for one learner has ended.
    pub fn release(&mut self) {
        self.holds = self.holds.saturating_sub(1);
        self.trim();
    }

    /// The reading for all learners has ended.
    pub fn release_all(&mut self) {
        self.holds = 0;
        self.trim();
    }

    /// Removes all txns, because the next one does not follow them.
    pub fn clear(&mut self) {
        self.txns.clear();
        self.bytes = 0;
    }

    /// The oldest and the newest zxid; `None` if there are no txns.
    #[must_use]
    pub fn bounds(&self) -> Option<(Zxid, Zxid)> {
        Some((self.txns.front()?.0, self.txns.back()?.0))
    }

    /// The txns up to `zxid`, newest first.
    pub fn back_from(&self, zxid: Zxid) -> impl Iterator<Item = &LoggedTxn> {
        self.txns.range(..self.txns.partition_point(|(of, _)| *of <= zxid)).rev()
    }

    /// The txns after `zxid`, oldest first.
    pub fn after(&self, zxid: Zxid) -> impl Iterator<Item = &LoggedTxn> {
        self.txns.range(self.txns.partition_point(|(of, _)| *of <= zxid)..)
    }

    fn position(&self, zxid: Zxid) -> Result<usize, usize> {
        self.txns.binary_search_by_key(&zxid, |(of, _)| *of)
    }
}

/// How a learner is synchronised.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncPlan {
    /// DIFF: the txns after `from`, up to `to`. All of them are in memory.
    Diff {
        /// The learner's last txn.
        from: Zxid,
        /// Its last txn after that.
        to: Zxid,
    },
    /// TRUNC: the learner removes its txns after `to`. Then it gets the txns after `to` from memory.
    Trunc {
        /// The last txn that both have.
        to: Zxid,
    },
    /// SNAP: the whole database.
    Snap,
    /// The txns after `from` are not all in memory. If the log on disk has them, the learner gets a DIFF, else a SNAP.
    Log {
        /// The learner's last txn.
        from: Zxid,
        /// The oldest txn in memory.
        until: Zxid,
    },
}

/// Chooses how a learner is synchronised, by the table of zab.md 4. `last` is the leader's last txn, or the beginning of its
/// epoch, and `learner_last` the learner's. Where the choice of an Apache leader can be unsafe, this returns
/// [`SyncPlan::Snap`], which is always correct (zab.md 12.1).
#[must_use]
pub fn plan_sync(
    history: &History,
    last: Zxid,
    learner_last: Zxid,
    learner: PeerFeatures,
    force_snapshot: bool,
) -> SyncPlan {
    if force_snapshot || learner_last == Zxid(-1) {
        return SyncPlan::Snap;
    }
    if learner_last == last {
        return SyncPlan::Diff { from: learner_last, to: learner_last };
    }
    if learner_last == Zxid::ZERO {
        // The learner has no data. The log, even if it is complete, is longer than the database.
        return SyncPlan::Snap;
    }
    let (min, max) = history.bounds().unwrap_or((last, last));
    if history.bounds().is_none() && learner_last < last {
        // No txn is in memory, so the last one has to come from the log as well.
        let Some(until) = last.next() else { return SyncPlan::Snap };
        return SyncPlan::Log { from: learner_last, until };
    }
    if learner_last > max {
        if learner_last.counter() == 0 {
            // The learner knows the beginning of an epoch that this leader does not know.
            return SyncPlan::Snap;
        }
        return truncate(max, learner_last, learner);
    }
    if learner_last < min {
        return SyncPlan::Log { from: learner_last, until: min };
    }
    match history.position(learner_last) {
        Ok(_) => SyncPlan::Diff { from: learner_last, to: max },
        Err(_) if learner_last.counter() == 0 => SyncPlan::Diff { from: learner_last, to: max },
        Err(at) => match at.checked_sub(1).and_then(|before| history.txns.get(before)) {
            Some((last_common, _)) => truncate(*last_common, learner_last, learner),
            None => SyncPlan::Snap,
        },
    }
}

/// TRUNC to `to` if that is safe: within one epoch, never to its beginning, and only for a zkd learner (storage.md 6).
fn truncate(to: Zxid, learner_last: Zxid, learner: PeerFeatures) -> SyncPlan {
    if learner.is_zkd() && to.epoch() == learner_last.epoch() && to.counter() != 0 {
        SyncPlan::Trunc { to }
    } else {
        SyncPlan::Snap
    }
}

#[cfg(test)]
#[path = "history_tests.rs"]
mod tests;
