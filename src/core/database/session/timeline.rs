//! Bounds what a client can have missed while it was disconnected.
//!
//! Its own zxid does not: the Java client takes that only from responses to requests, so a program that only listens names a zxid
//! from long ago. But a live session was in contact within about its timeout, except while nothing could expire.
//!
//! Only this process's clock is used. The time in a txn is that of its proposal, and its commit can come any time later. So the txns
//! of a loaded log count as applied when the server begins to serve.

use std::collections::{BTreeMap, VecDeque};

use crate::time::{Instant, Millis};
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::txn::{LogEntry, Txn};

/// A client hears nothing for up to two thirds of its session timeout, and then has one timeout and a tick to reconnect.
const MISSED_TIMEOUTS: u64 = 2;
/// The txns that are applied within this time share a mark.
const MARK_SPAN: Millis = Millis(1000);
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
    /// The times of the first and the last txn. They can be compared with those of the mark before, unless `is_first`.
    from: Instant,
    until: Instant,
    /// Whether it is the first after an interruption.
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

    /// The txns up to `last` are applied at this time.
    pub fn note_time(&mut self, last: Zxid, now: Instant) {
        let is_first = std::mem::take(&mut self.is_interrupted) || self.marks.is_empty();
        if !is_first
            && let Some(mark) = self.marks.back_mut()
            && now.since(mark.from) < MARK_SPAN
        {
            mark.last = last;
            mark.until = mark.until.max(now);
            return;
        }
        self.marks.drain(..self.marks.len().saturating_sub(MARKS_MAX - 1));
        self.marks.push_back(TimeMark { last, from: now, until: now, is_first });
    }

    /// The server begins to serve, or goes on after a pause, with the txns up to `last`. Sessions may have outlived their timeouts
    /// until now, so only the time from now on counts.
    pub fn resume(&mut self, last: Zxid, now: Instant) {
        self.interrupt();
        self.note_time(last, now);
    }

    /// The time until the next txn does not count.
    pub const fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    /// The txn after which a client with this timeout can have missed changes. `seen` is the zxid that it names, and `local_start`
    /// the start of a local session.
    #[must_use]
    pub fn missed_since(
        &self,
        seen: Zxid,
        (session, local_start): (SessionId, Option<Zxid>),
        timeout: Millis,
        now: Instant,
    ) -> Zxid {
        let gap = MISSED_TIMEOUTS * timeout;
        let start = local_start.or_else(|| self.session_starts.get(&session).copied());
        let too_old = self.last_before(now, gap);
        seen.max(start.max(too_old).unwrap_or_default())
    }

    /// The last txn that is more than `gap` old; `None` if the marks do not reach back that far. Timeouts begin again after
    /// each interruption, and so does the gap.
    fn last_before(&self, now: Instant, gap: Millis) -> Option<Zxid> {
        let mut end = (!self.is_interrupted).then_some(now);
        for mark in self.marks.iter().rev() {
            if end.get_or_insert(mark.until).since(mark.until) > gap {
                return Some(mark.last);
            }
            if mark.is_first {
                end = None;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watch_replay_window_excludes_elections_and_downtime() {
        let mut timeline = TxnTimeline::default();
        (1..=60).for_each(|second| {
            timeline.note_time(Zxid::new(1, second), Instant::from_millis(1000 * u64::from(second)))
        });
        assert_eq!(timeline.last_before(Instant::from_millis(65_000), Millis(10_000)), Some(Zxid::new(1, 54)));
        timeline.interrupt();
        assert_eq!(timeline.last_before(Instant::from_millis(499_000), Millis(10_000)), Some(Zxid::new(1, 49)));
        timeline.resume(Zxid::new(1, 60), Instant::from_millis(500_000));
        assert_eq!(timeline.last_before(Instant::from_millis(505_000), Millis(10_000)), Some(Zxid::new(1, 49)));
        assert_eq!(timeline.last_before(Instant::from_millis(511_000), Millis(10_000)), Some(Zxid::new(1, 60)));
        timeline.interrupt();
        assert_eq!(timeline.last_before(Instant::from_millis(900_000), Millis(10_000)), Some(Zxid::new(1, 49)));
        assert_eq!(timeline.last_before(Instant::from_millis(900_000), Millis(60_000)), None);
    }
}
