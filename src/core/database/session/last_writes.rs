//! When each global session has written last. A server that keeps a connection through an election learns from this whether the
//! session has writes that the connection does not know of (rule C3 of docs/replication.md).

use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::wire::ids::{SessionId, Zxid};

/// For each global session, a zxid after which it has no write. Snapshots do not store them.
#[derive(Debug)]
pub struct LastWrites(HashMap<SessionId, Zxid, FixedState>);

impl LastWrites {
    /// The sessions of a database that was loaded up to `last`.
    pub fn at_most(last: Zxid, sessions: impl Iterator<Item = SessionId>) -> Self {
        Self(sessions.map(|session| (session, last)).collect())
    }

    /// A session is created.
    pub fn begin(&mut self, session: SessionId) {
        self.0.insert(session, Zxid::ZERO);
    }

    /// A session has ended.
    pub fn end(&mut self, session: SessionId) {
        self.0.remove(&session);
    }

    /// A write of a session is applied. Those of local sessions are ignored.
    pub fn note(&mut self, session: SessionId, zxid: Zxid) {
        if let Some(last) = self.0.get_mut(&session) {
            *last = zxid;
        }
    }

    /// The server that has sent the snapshot at `snapshot` knows that the session has no write after `zxid`.
    pub fn refine(&mut self, snapshot: Zxid, session: SessionId, zxid: Zxid) {
        if let Some(last) = self.0.get_mut(&session).filter(|last| **last <= snapshot) {
            *last = zxid.min(*last);
        }
    }

    /// The session has no write after this zxid. `None` if it is not a global session.
    #[must_use]
    pub fn of(&self, session: SessionId) -> Option<Zxid> {
        self.0.get(&session).copied()
    }
}
