//! The global sessions that have ended recently. With local sessions, a leader takes every session that it does not know for a
//! local one of a learner. But a learner may still forward writes of a session whose end it has not heard of.

use std::collections::{BTreeSet, VecDeque};

use crate::time::{Instant, Millis, Now};
use crate::wire::ids::SessionId;

/// Sessions that have ended, each until its time is over.
#[derive(Debug, Default)]
pub struct EndedSessions {
    sessions: BTreeSet<SessionId>,
    /// When each session may be forgotten, in the order of their ends.
    expiries: VecDeque<(Instant, SessionId)>,
}

impl EndedSessions {
    /// Remembers a session for at least `keep_for`.
    pub fn insert(&mut self, now: Now, session: SessionId, keep_for: Millis) {
        while let Some((_, old)) = self.expiries.pop_front_if(|(at, _)| *at < now.instant) {
            self.sessions.remove(&old);
        }
        self.sessions.insert(session);
        self.expiries.push_back((now.instant + keep_for, session));
    }

    /// Whether this session has ended recently.
    #[must_use]
    pub fn contains(&self, session: SessionId) -> bool {
        self.sessions.contains(&session)
    }
}
