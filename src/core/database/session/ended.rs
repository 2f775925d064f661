//! The global sessions that have ended recently. With local sessions, a leader takes every session that it does not know for a
//! local one of a learner. But a learner may still forward writes of a session whose end it has not heard of.

use std::collections::{BTreeSet, VecDeque};

use crate::wire::ids::{Now, SessionId};

/// Sessions that have ended, each until its time is over.
#[derive(Debug, Default)]
pub struct EndedSessions {
    sessions: BTreeSet<SessionId>,
    /// When each is forgotten, ms.
    expiries: VecDeque<(u64, SessionId)>,
}

impl EndedSessions {
    /// Remembers a session for at least `keep_ms`.
    pub fn insert(&mut self, now: Now, session: SessionId, keep_ms: u64) {
        while let Some((_, old)) = self.expiries.pop_front_if(|(at_ms, _)| *at_ms < now.steady_ms) {
            self.sessions.remove(&old);
        }
        self.sessions.insert(session);
        self.expiries.push_back((now.steady_ms + keep_ms, session));
    }

    /// Whether this session has ended recently.
    #[must_use]
    pub fn contains(&self, session: SessionId) -> bool {
        self.sessions.contains(&session)
    }
}
