//! Paces the work that a leader starts by itself: expiring sessions, and removing containers and TTL znodes.
//!
//! Any number of those can be due at once, and no client's window limits them. So the work is done in slices, between which the event
//! loop sends heartbeats and serves clients, and it pauses while too many of its txns are in flight.
//!
//! Work is measured in *steps*. One step is a look at a znode.

use std::collections::VecDeque;

use super::prepare::Prepared;
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::Zxid;

/// The steps of a txn, and of each znode that it removes.
const CHANGE_STEPS: usize = 20;
/// A txn takes one more step for this many bytes.
const BYTES_PER_STEP: usize = 16;
/// A slice ends after this many steps, which remove about 450 containers. There is at most one slice per millisecond.
const SLICE_STEPS: usize = 20_000;
/// No txn is added while those in flight have this many steps. That is at most 5 MB, plus the last txn.
const IN_FLIGHT_STEPS: usize = 16 * SLICE_STEPS;

/// The bulk work that was done recently.
#[derive(Debug, Default)]
pub struct BulkPace {
    /// The time of the last slice.
    slice_at: Instant,
    /// The steps that were done in the last slice.
    slice_steps: usize,
    /// The txns that are not applied yet, oldest first.
    in_flight: VecDeque<BulkTxn>,
    /// The sum of the steps in `in_flight`.
    in_flight_steps: usize,
}

#[derive(Debug)]
struct BulkTxn {
    zxid: Zxid,
    steps: usize,
}

impl BulkPace {
    /// Whether more work may be done now.
    #[must_use]
    pub fn has_room(&self, now: Now) -> bool {
        self.earliest(now.instant) == Some(now.instant)
    }

    /// When work that is due at `due` may be done. `None`: txns have to be applied first.
    #[must_use]
    pub fn earliest(&self, due: Instant) -> Option<Instant> {
        if self.in_flight_steps >= IN_FLIGHT_STEPS {
            return None;
        }
        let is_slice_full = self.slice_steps >= SLICE_STEPS;
        let free_at = if is_slice_full { self.slice_at + Millis(1) } else { self.slice_at };
        Some(due.max(free_at))
    }

    pub(super) fn count_steps(&mut self, now: Now, steps: usize) {
        if now.instant > self.slice_at {
            self.slice_at = now.instant;
            self.slice_steps = 0;
        }
        self.slice_steps += steps;
    }

    /// Counts a txn that removes this many znodes.
    pub(super) fn count_txn(&mut self, now: Now, prepared: &Prepared, znodes: usize) {
        let Prepared::Txn { zxid, body, .. } = prepared else { return };
        let steps = (1 + znodes) * CHANGE_STEPS + body.len() / BYTES_PER_STEP;
        self.count_steps(now, steps);
        self.in_flight.push_back(BulkTxn { zxid: *zxid, steps });
        self.in_flight_steps += steps;
    }

    /// The txns up to `last` are applied.
    pub(super) fn applied(&mut self, last: Zxid) {
        while let Some(txn) = self.in_flight.pop_front_if(|txn| txn.zxid <= last) {
            self.in_flight_steps -= txn.steps;
        }
    }
}
