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
/// The txns that are applied within this time form one interval.
const INTERVAL_LENGTH: Millis = Millis(1000);
/// How many intervals are kept. Even on a busy server, they cover more than an hour.
const INTERVALS_MAX: usize = 4096;

/// When the recent txns were applied, and with which txns the sessions began.
#[derive(Debug, Default)]
pub struct TxnTimeline {
    /// Oldest first.
    intervals: VecDeque<TxnInterval>,
    /// Whether the time since the last interval is unknown, or sessions may have outlived their timeouts in it.
    is_interrupted: bool,
    /// The createSession txn of each session. Sessions that came with a snapshot are missing.
    session_starts: BTreeMap<SessionId, Zxid>,
}

/// Consecutive txns that were applied at about the same time.
#[derive(Debug)]
struct TxnInterval {
    /// The last txn so far.
    last: Zxid,
    /// When the first txn was applied.
    from: Instant,
    /// When the last txn was applied.
    until: Instant,
    /// Whether the time between the previous interval and this one does not count.
    follows_interruption: bool,
}

impl TxnTimeline {
    /// Notes the beginning or the end of a session.
    #[inline]
    pub fn note_session(&mut self, entry: &LogEntry<'_>) {
        match entry.txn {
            Txn::CreateSession(_) => {
                self.session_starts.entry(entry.header.session).or_insert(entry.header.zxid);
            }
            Txn::CloseSession(_) => {
                self.session_starts.remove(&entry.header.session);
            }
            _ => {}
        }
    }

    /// The txns up to `last` are applied at this time.
    pub fn note_time(&mut self, last: Zxid, now: Instant) {
        let follows_interruption = self.is_interrupted || self.intervals.is_empty();
        self.is_interrupted = false;
        if !follows_interruption
            && let Some(current) = self.intervals.back_mut()
            && now.since(current.from) < INTERVAL_LENGTH
        {
            current.last = last;
            current.until = current.until.max(now);
            return;
        }
        if self.intervals.len() == INTERVALS_MAX {
            self.intervals.pop_front();
        }
        self.intervals.push_back(TxnInterval { last, from: now, until: now, follows_interruption });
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

    /// The txn that created a session, if that is known.
    #[must_use]
    pub fn session_start(&self, session: SessionId) -> Option<Zxid> {
        self.session_starts.get(&session).copied()
    }

    /// The txn after which a client with this timeout can have missed changes. `seen` is the zxid that it names. Its session began
    /// after `session_start`, which is zero if that is unknown.
    #[must_use]
    pub fn missed_since(&self, seen: Zxid, session_start: Zxid, timeout: Millis, now: Instant) -> Zxid {
        let longest_absence = MISSED_TIMEOUTS * timeout;
        let before_absence = self.last_before(now, longest_absence).unwrap_or_default();
        seen.max(session_start).max(before_absence)
    }

    /// The last txn that is more than `gap` old; `None` if the intervals do not reach back that far. Timeouts begin again after
    /// each interruption, and so does the gap.
    fn last_before(&self, now: Instant, gap: Millis) -> Option<Zxid> {
        // The end of the uninterrupted time that is being searched. `None`: it ends with the next interval that is looked at.
        let mut uninterrupted_until = if self.is_interrupted { None } else { Some(now) };
        for interval in self.intervals.iter().rev() {
            let end = uninterrupted_until.unwrap_or(interval.until);
            if end.since(interval.until) > gap {
                return Some(interval.last);
            }
            uninterrupted_until = if interval.follows_interruption { None } else { Some(end) };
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
        for second in 1..=60 {
            timeline.note_time(Zxid::new(1, second), Instant::from_millis(1000 * u64::from(second)));
        }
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
