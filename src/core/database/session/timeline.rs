//! Bounds what a client can have missed while it was disconnected.
//!
//! Its own zxid does not: the Java client takes that only from responses to requests, so a program that only listens names a zxid
//! from long ago. But a live session was in contact within about its timeout, except while nothing could expire.

use std::collections::{BTreeMap, VecDeque};

use crate::database::tree::CatchUpWindow;
use crate::wire::ids::{Epoch, SessionId, Zxid};
use crate::wire::txn::{LogEntry, Txn};

/// A client hears nothing for up to two thirds of its session timeout, and then has one timeout and a tick to reconnect.
const MISSED_TIMEOUTS: i64 = 2;
/// The txns of this many ms share a mark.
const MARK_MS: i64 = 1000;
/// On a busy server, they cover more than an hour.
const MARKS_MAX: usize = 4096;

/// When the recent txns were applied, and with which txns the sessions began.
#[derive(Debug, Default)]
pub struct TxnTimeline {
    marks: VecDeque<TimeMark>,
    /// Whether the time since the last mark is unknown, or sessions may have outlived their timeouts in it.
    is_interrupted: bool,
    /// Sessions that came with a snapshot are missing.
    session_starts: BTreeMap<SessionId, Zxid>,
}

#[derive(Debug)]
struct TimeMark {
    /// The last txn so far.
    last: Zxid,
    /// The times of the first and the last txn, ms. They can be compared with those of the mark before, unless `is_first`.
    from_ms: i64,
    until_ms: i64,
    /// Whether it is the first after an interruption, or in its epoch.
    is_first: bool,
}

impl TxnTimeline {
    /// Notes the beginning or the end of a session.
    #[inline]
    pub fn note_session(&mut self, entry: &LogEntry<'_>) {
        match entry.txn {
            Txn::CreateSession(_) => drop(self.session_starts.entry(entry.header.session).or_insert(entry.header.zxid)),
            Txn::CloseSession(_) => drop(self.session_starts.remove(&entry.header.session)),
            _ => {}
        }
    }

    /// The txns up to `last` are applied. A running server gives its monotonic clock; while a log is loaded, it is the txn's time.
    pub fn note_time(&mut self, last: Zxid, time_ms: i64) {
        let is_interrupted = std::mem::take(&mut self.is_interrupted);
        let newest = self.marks.back_mut().filter(|mark| !is_interrupted && mark.last.epoch() == last.epoch());
        let is_first = newest.is_none();
        if let Some(mark) = newest.filter(|mark| time_ms.saturating_sub(mark.from_ms) < MARK_MS) {
            (mark.last, mark.until_ms) = (last, mark.until_ms.max(time_ms));
            return;
        }
        self.marks.drain(..self.marks.len().saturating_sub(MARKS_MAX - 1));
        self.marks.push_back(TimeMark { last, from_ms: time_ms, until_ms: time_ms, is_first });
    }

    /// The txns after `last` count as applied with the next one.
    pub fn forget_after(&mut self, last: Zxid) {
        self.marks.truncate(self.marks.partition_point(|mark| mark.last < last) + 1);
        if let Some(mark) = self.marks.back_mut() {
            mark.last = mark.last.min(last);
        }
    }

    /// The server serves in this epoch. If that has no txn yet, no mark shows the time without a leader before it.
    pub fn note_epoch(&mut self, epoch: Epoch) {
        self.is_interrupted |= self.marks.back().is_some_and(|mark| mark.last.epoch() < epoch);
    }

    /// The time until the next txn does not count.
    pub const fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    /// What a client with this timeout can have missed since the zxid that it names. `local_start` is that of a local session.
    #[must_use]
    pub fn window(
        &self,
        seen: Zxid,
        (session, local_start): (SessionId, Option<Zxid>),
        timeout_ms: i32,
        now_ms: u64,
    ) -> CatchUpWindow {
        let gap_ms = MISSED_TIMEOUTS * i64::from(timeout_ms);
        let start = local_start.or_else(|| self.session_starts.get(&session).copied());
        let known = self.last_before(now_ms, gap_ms);
        CatchUpWindow {
            since: seen.max(start.max(known).unwrap_or_default()),
            gap_ms: known.is_none().then_some(gap_ms),
        }
    }

    /// The last txn that is more than `gap_ms` old; `None` if the marks do not reach back that far. Timeouts begin again after
    /// each interruption, and so does the gap.
    fn last_before(&self, now_ms: u64, gap_ms: i64) -> Option<Zxid> {
        let mut end_ms = (!self.is_interrupted).then_some(now_ms.cast_signed());
        for mark in self.marks.iter().rev() {
            if end_ms.get_or_insert(mark.until_ms).saturating_sub(mark.until_ms) > gap_ms {
                return Some(mark.last);
            }
            end_ms.take_if(|_| mark.is_first);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_without_a_leader_or_a_process_does_not_count() {
        let mut timeline = TxnTimeline::default();
        (1..=60).for_each(|second| timeline.note_time(Zxid::new(1, second), 1000 * i64::from(second)));
        timeline.note_epoch(1);
        assert_eq!(timeline.last_before(65_000, 10_000), Some(Zxid::new(1, 54)));
        timeline.note_epoch(2);
        assert_eq!(timeline.last_before(499_000, 10_000), Some(Zxid::new(1, 49)));
        timeline.note_time(Zxid::new(2, 1), 500_000);
        assert_eq!(timeline.last_before(505_000, 10_000), Some(Zxid::new(1, 49)));
        assert_eq!(timeline.last_before(511_000, 10_000), Some(Zxid::new(2, 1)));
        timeline.interrupt();
        assert_eq!(timeline.last_before(900_000, 10_000), Some(Zxid::new(1, 49)));
        assert_eq!(timeline.last_before(900_000, 60_000), None);
    }
}
