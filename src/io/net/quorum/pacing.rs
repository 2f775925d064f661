//! Slows writes down for a follower that could otherwise never join (docs/reference/limits.md).
//!
//! Txns are queued behind a snapshot. If they fill the queue before the snapshot is through, every attempt fails in the same way.
//! So after such a failure the leader delays the ACKs of its followers, as slow disks would, while the queue is ahead of the
//! transfer. That limits the writes, because each server has a budget for those in flight.

use std::collections::BTreeMap;

use zkd_core::backoff::Backoff;
use zkd_core::replication::peer::Input;
use zkd_core::replication::zab::Packet;
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{LinkId, Zxid};

/// An ACK is delayed at most this long.
const DELAY_MAX: Millis = Millis(1000);
/// After this many of the longest delays, the follower is too slow to wait for.
const LONG_DELAYS_MAX: u32 = 5;
/// How long the follower may take to store the snapshot and to catch up.
const CATCH_UP_TIME: Millis = Millis(5000);
/// The time between two paced transfers. It doubles after each that fails, up to about an hour.
const REST: Millis = Millis(15_000);
const REST_MAX: Millis = Millis(256 * REST.0);

/// How a transfer stands, percent.
#[derive(Clone, Copy, Debug)]
pub(super) struct TransferState {
    /// The part of the snapshot that was sent.
    pub(super) sent: u64,
    /// How full the queue is.
    pub(super) queued: u64,
}

#[derive(Debug)]
struct PacedTransfer {
    link: LinkId,
    long_delays: u32,
    end: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Pacing {
    has_overflowed: bool,
    rest_end: Option<Instant>,
    failures: Backoff,
    transfer: Option<PacedTransfer>,
    /// The last delayed ACK of each follower, and since when there are any.
    acks: BTreeMap<LinkId, Zxid>,
    since: Instant,
}

impl Pacing {
    /// A follower was disconnected because its queue was full.
    pub(super) const fn note_overflow(&mut self) {
        self.has_overflowed = true;
    }

    /// A follower is sent a snapshot. Returns whether writes are paced for it.
    pub(super) fn begin(&mut self, link: LinkId) -> bool {
        let is_paced = self.transfer.is_none() && std::mem::take(&mut self.has_overflowed) && self.rest_end.is_none();
        if is_paced {
            self.transfer = Some(PacedTransfer { link, long_delays: 0, end: None });
        }
        is_paced
    }

    pub(super) fn is_delaying(&self) -> bool {
        !self.acks.is_empty()
    }

    /// Takes ACKs out of `inputs`, or adds the delayed ones. `state_of` returns `None` for a closed link.
    pub(super) fn apply(
        &mut self,
        now: Instant,
        inputs: &mut Vec<Input>,
        state_of: impl Fn(LinkId) -> Option<TransferState>,
    ) {
        self.rest_end.take_if(|until| *until <= now);
        let Some(transfer) = &mut self.transfer else { return };
        if self.acks.is_empty() {
            self.since = now;
        }
        let is_overdue = now >= self.since + DELAY_MAX;
        transfer.long_delays += u32::from(is_overdue);
        match state_of(transfer.link).filter(|_| transfer.long_delays < LONG_DELAYS_MAX) {
            None => {
                self.failures.fail(now);
                self.end(now);
            }
            Some(state) if state.sent >= 100 && *transfer.end.get_or_insert(now + CATCH_UP_TIME) <= now => {
                self.failures = Backoff::NONE;
                self.end(now);
            }
            // The rest of the queue is for the writes that follow each release.
            Some(state) if state.queued > 10 + state.sent / 2 && !is_overdue => return self.take_acks(inputs),
            Some(_) => {}
        }
        let acks = std::mem::take(&mut self.acks).into_iter();
        inputs.splice(..0, acks.map(|(link, zxid)| Input::FromLearner(link, vec![Packet::Ack(zxid)])));
    }

    fn end(&mut self, now: Instant) {
        (self.transfer, self.rest_end) = (None, Some(now + self.failures.grow(REST, REST_MAX)));
    }

    fn take_acks(&mut self, inputs: &mut [Input]) {
        for input in inputs {
            let Input::FromLearner(link, packets) = input else { continue };
            packets.retain(|packet| match *packet {
                // The ACK of NEWLEADER has the counter 0.
                Packet::Ack(zxid) if zxid.counter() > 0 => {
                    self.acks.entry(*link).and_modify(|last| *last = zxid.max(*last)).or_insert(zxid);
                    false
                }
                _ => true,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin_after_overflow(pacing: &mut Pacing) -> bool {
        pacing.note_overflow();
        pacing.begin(LinkId(1))
    }

    /// The counters of the ACKs that reach the leader when those with `counters` arrive.
    fn passed(pacing: &mut Pacing, millis: u64, (sent, queued): (u64, u64), counters: &[u32]) -> Vec<u32> {
        let acks = counters.iter().map(|counter| Packet::Ack(Zxid::new(1, *counter)));
        let mut inputs = vec![Input::FromLearner(LinkId(2), acks.collect())];
        pacing.apply(Instant::from_millis(millis), &mut inputs, |_| Some(TransferState { sent, queued }));
        let packets = inputs
            .into_iter()
            .flat_map(|input| if let Input::FromLearner(_, packets) = input { packets } else { Vec::new() });
        packets.filter_map(|packet| if let Packet::Ack(zxid) = packet { Some(zxid.counter()) } else { None }).collect()
    }

    #[test]
    fn a_first_attempt_delays_nothing() {
        let mut pacing = Pacing::default();
        assert!(!pacing.begin(LinkId(1)));
        assert_eq!(passed(&mut pacing, 0, (0, 99), &[1]), [1]);
    }

    #[test]
    fn acks_wait_while_the_queue_is_ahead_of_the_snapshot() {
        let mut pacing = Pacing::default();
        assert!(begin_after_overflow(&mut pacing));
        assert_eq!(passed(&mut pacing, 0, (0, 5), &[1]), [1]);
        assert_eq!(passed(&mut pacing, 10, (10, 30), &[2, 0, 3]), [0]);
        assert_eq!(passed(&mut pacing, 20, (50, 30), &[4]), [3, 4]);
        assert_eq!(passed(&mut pacing, 30, (100, 30), &[5]), [5]);
        assert_eq!(passed(&mut pacing, 30 + CATCH_UP_TIME.0, (100, 99), &[6]), [6]);
    }

    #[test]
    fn a_follower_that_is_too_slow_delays_writes_briefly_and_ever_more_rarely() {
        let (mut pacing, mut attempts, mut waited, mut delayed) = (Pacing::default(), 0, 0, 0);
        for millis in (0..3_600_000).step_by(100) {
            attempts += u32::from(begin_after_overflow(&mut pacing));
            let waits = passed(&mut pacing, millis, (0, 99), &[1]).is_empty();
            (waited, delayed) = if waits { (waited + 100, delayed + 100) } else { (0, delayed) };
            assert!(waited <= 1000);
        }
        assert_eq!((attempts, delayed), (7, 35_000));
    }
}
