//! The requests of a learner's clients that wait for the leader, and those that were in flight when a role ended.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};

use super::client_connection::ClientConnection;
use super::commit::{Origin, SyncRequest};
use super::database::Database;
use crate::time::{Instant, Now};
use crate::wire::ids::{ConnectionId, LinkId, SessionId, Zxid};
use crate::wire::proto::{ErrorCode, OpCode};
use crate::wire::txn::TxnHeader;

/// The requests of this server's clients that were forwarded to the leader and have not come back, oldest first.
///
/// The leader turns each forwarded write into exactly one txn, in the order in which they were sent. So a txn answers the
/// oldest write if session and cxid match (zab.md 7). Some clients restart their cxids when they reconnect, so a claim with a random
/// cxid goes before the writes of such a connection. Syncs come back in the same order, and responses that need no leader wait for
/// the requests before them.
#[derive(Debug, Default)]
pub struct ForwardedRequests {
    queue: VecDeque<ForwardedRequest>,
    /// The requests that were in flight when the last role ended. The next leader's history may have txns for the first of them
    /// (rule C3 of docs/internals/replication.md).
    interrupted: VecDeque<ForwardedRequest>,
    /// The global sessions that have written elsewhere since they last connected to this server or made a claim here.
    moved: HashSet<SessionId, FixedState>,
    /// The connections that wait for their claims, by session and cxid. They are outside of `queue`, because the leader lets the
    /// syncs of other clients overtake such a claim.
    claims: HashMap<(SessionId, i32), Arc<ClientConnection>, FixedState>,
}

#[derive(Debug)]
enum ForwardedRequest {
    /// A write, which comes back as a txn.
    Write {
        session: SessionId,
        cxid: i32,
        /// The last proposal when the write was sent, or the beginning of the epoch. The txn is a later one of the same epoch.
        sent_after: Zxid,
        origin: Origin,
    },
    Sync(SyncRequest),
    /// A sync of an observer that is connected to this server.
    Relayed(LinkId),
    /// A sync that this server sent for itself at this time.
    Probe(Instant),
    /// A response that needs no leader, and only waits for the requests before it.
    Answer(ErrorCode, Origin),
}

impl ForwardedRequest {
    fn is_answered_by(&self, txn: &TxnHeader) -> bool {
        let Self::Write { session, cxid, sent_after, origin } = self else { return false };
        if *session != txn.session || *cxid != txn.cxid {
            return false;
        }
        // Another connection of the session may have used the same cxid, before this write was sent or under a later leader.
        if txn.zxid <= *sent_after || txn.zxid.epoch() != sent_after.epoch() {
            return false;
        }
        // A leader accepts the end of a session from any of its connections, so that txn answers only a closeSession.
        if txn.op == OpCode::CLOSE_SESSION {
            return matches!(origin, Origin::Request { request, .. } if request.op == OpCode::CLOSE_SESSION);
        }
        true
    }

    fn connection(&self) -> Option<ConnectionId> {
        match self {
            Self::Write { origin, .. } | Self::Sync(SyncRequest { origin, .. }) | Self::Answer(_, origin) => {
                Some(origin.connection()?.id)
            }
            Self::Relayed(_) | Self::Probe(_) => None,
        }
    }

    fn into_origin(self) -> Origin {
        match self {
            Self::Write { origin, .. } | Self::Sync(SyncRequest { origin, .. }) | Self::Answer(_, origin) => origin,
            Self::Relayed(_) | Self::Probe(_) => Origin::NoClientRecorded,
        }
    }

    /// Answers a request that is not a write.
    fn answer(self, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        match self {
            Self::Sync(request) => request.answer(database, now, wake),
            Self::Answer(error, origin) => origin.answer(error, database, now, wake),
            Self::Write { .. } | Self::Relayed(_) | Self::Probe(_) => {}
        }
    }
}

/// What became of a sync that has come back from the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncOutcome {
    /// It was requested by a client of this server, and is answered.
    Answered,
    /// It was requested by an observer, which has to be told.
    Relayed(LinkId),
    /// This server sent it for itself at this time.
    Probe(Instant),
    /// No sync was expected: another request is older.
    OutOfTurn,
}

impl ForwardedRequests {
    /// Adds a write that was sent to the leader. `last` was the last proposal at that time, or the beginning of the epoch.
    pub fn push(&mut self, session: SessionId, cxid: i32, last: Zxid, origin: Origin) {
        self.queue.push_back(ForwardedRequest::Write { session, cxid, sent_after: last, origin });
    }

    /// Adds a claim that was sent to the leader, and that its connection waits for.
    pub fn push_awaited_claim(&mut self, session: SessionId, cxid: i32, connection: Arc<ClientConnection>) {
        self.claims.insert((session, cxid), connection);
    }

    /// Whether a write of this session has not come back.
    #[must_use]
    pub fn has_request_of(&self, session: SessionId) -> bool {
        let mut requests = self.interrupted.iter().chain(&self.queue);
        requests.any(|request| match request {
            ForwardedRequest::Write { session: writer, origin, .. } => *writer == session && !origin.is_claim(),
            _ => false,
        })
    }

    /// Adds a sync that was sent to the leader.
    pub fn push_sync(&mut self, request: SyncRequest) {
        self.queue.push_back(ForwardedRequest::Sync(request));
    }

    /// Adds a sync that was sent to the leader for an observer.
    pub fn push_relayed(&mut self, link: LinkId) {
        self.queue.push_back(ForwardedRequest::Relayed(link));
    }

    /// Adds a sync that this server has sent for itself.
    pub fn push_probe(&mut self, sent_at: Instant) {
        self.queue.push_back(ForwardedRequest::Probe(sent_at));
    }

    /// Answers a request without the leader, after everything that was sent before it.
    pub fn answer(&mut self, error: ErrorCode, origin: Origin, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        self.push_answer(error, origin);
        self.answer_first(database, now, wake);
    }

    /// Adds a response that needs no leader and waits for the requests before it.
    pub fn push_answer(&mut self, error: ErrorCode, origin: Origin) {
        self.queue.push_back(ForwardedRequest::Answer(error, origin));
    }

    /// Handles the return of the oldest sync.
    pub fn synced(&mut self, database: &Database, now: Now, wake: &mut Vec<Waker>) -> SyncOutcome {
        let synced = match self.queue.pop_front() {
            Some(ForwardedRequest::Sync(request)) => {
                request.answer(database, now, wake);
                SyncOutcome::Answered
            }
            Some(ForwardedRequest::Relayed(link)) => SyncOutcome::Relayed(link),
            Some(ForwardedRequest::Probe(sent_at)) => SyncOutcome::Probe(sent_at),
            Some(other) => {
                self.queue.push_front(other);
                return SyncOutcome::OutOfTurn;
            }
            None => return SyncOutcome::OutOfTurn,
        };
        self.answer_first(database, now, wake);
        synced
    }

    /// Sends the responses at the front of the queue that need no leader.
    pub fn answer_first(&mut self, database: &Database, now: Now, wake: &mut Vec<Waker>) {
        // Interrupted requests are older than all in the queue, and a client gets its responses in order.
        if !self.interrupted.is_empty() {
            return;
        }
        while let Some(request) = self.queue.pop_front_if(|request| matches!(request, ForwardedRequest::Answer(..))) {
            request.answer(database, now, wake);
        }
    }

    /// Describes the oldest request, for messages about one that does not come back.
    #[must_use]
    pub fn oldest(&self) -> String {
        match self.queue.front() {
            None => "nothing".to_owned(),
            Some(ForwardedRequest::Write { session, cxid, .. }) => format!("a txn of session {session}, number {cxid}"),
            Some(ForwardedRequest::Sync(_) | ForwardedRequest::Probe(_)) => "a sync".to_owned(),
            Some(ForwardedRequest::Relayed(_)) => "an observer's sync".to_owned(),
            Some(ForwardedRequest::Answer(error, _)) => format!("a response {error:?}"),
        }
    }

    /// The role has ended, so its leader will answer none of the requests. No earlier ones may be left.
    pub fn interrupt(&mut self) {
        assert!(self.interrupted.is_empty(), "requests of two roles are interrupted");
        self.interrupted = std::mem::take(&mut self.queue);
    }

    /// Drops the requests of the present role: their clients are disconnected.
    pub fn abandon(&mut self) {
        for request in self.queue.drain(..) {
            request.into_origin().abandon();
        }
        self.claims.clear();
    }

    /// Whether the history shows that the session's client has left its connection to this server.
    #[must_use]
    pub fn has_moved(&self, session: SessionId) -> bool {
        self.moved.contains(&session)
    }

    /// The session's client has connected to this server.
    pub fn arrived(&mut self, session: SessionId) {
        self.moved.remove(&session);
    }

    /// Updates `moved` with what a txn shows about where its client is.
    pub(super) fn note_writer(&mut self, txn: &TxnHeader, error: ErrorCode, origin: &Origin, database: &Database) {
        // A write that came too late tells nothing.
        if error == ErrorCode::SESSION_MOVED {
            return;
        }
        if txn.op == OpCode::CLOSE_SESSION || origin.is_claim() {
            self.moved.remove(&txn.session);
            return;
        }
        let is_from_elsewhere = matches!(origin, Origin::NoClientRecorded);
        if is_from_elsewhere && !self.has_moved(txn.session) && database.sessions().contains_key(&txn.session) {
            self.moved.insert(txn.session);
        }
    }

    /// Takes the interrupted requests that are not answered, oldest first.
    pub fn take_interrupted(&mut self) -> Vec<Origin> {
        std::mem::take(&mut self.interrupted).into_iter().map(ForwardedRequest::into_origin).collect()
    }

    /// Takes the client that waits for a txn which is about to be applied.
    pub(super) fn take(
        &mut self,
        txn: &TxnHeader,
        database: &Database,
        now: Now,
        wake: &mut Vec<Waker>,
    ) -> Option<Origin> {
        if txn.cxid < 0
            && let Some(connection) = self.claims.remove(&(txn.session, txn.cxid))
        {
            return Some(Origin::Claim(connection));
        }
        let first_write = self.interrupted.iter().position(|request| matches!(request, ForwardedRequest::Write { .. }));
        if let Some(at) = first_write
            && self.interrupted[at].is_answered_by(txn)
        {
            return self.take_interrupted_write(at, database, now, wake);
        }
        self.queue.pop_front_if(|request| request.is_answered_by(txn)).map(ForwardedRequest::into_origin)
    }

    /// Takes the interrupted write at position `at`, which the history has, and answers the earlier requests of its connection.
    ///
    /// A write that its connection sent after a sync is in the history. So is everything that the sync had to wait for. The syncs
    /// of others must not rely on that: if the client has left, the txn may be an older one of its next connection.
    fn take_interrupted_write(
        &mut self,
        at: usize,
        database: &Database,
        now: Now,
        wake: &mut Vec<Waker>,
    ) -> Option<Origin> {
        let write = self.interrupted.remove(at)?;
        let mut of_others = Vec::new();
        for earlier in self.interrupted.drain(..at) {
            if earlier.connection() == write.connection() {
                earlier.answer(database, now, wake);
            } else {
                of_others.push(earlier);
            }
        }
        for request in of_others.into_iter().rev() {
            self.interrupted.push_front(request);
        }
        Some(write.into_origin())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The client library kazoo restarts its request numbers with each connection.
    #[test]
    fn a_txn_of_an_earlier_or_a_later_connection_does_not_answer_a_request() {
        let session = SessionId(7);
        let sent_after = Zxid::new(1, 5);
        let request = ForwardedRequest::Write { session, cxid: 1, sent_after, origin: Origin::NoClientRecorded };
        let answers =
            |zxid| request.is_answered_by(&TxnHeader { session, cxid: 1, zxid, time_ms: 0, op: OpCode::CREATE });
        assert_eq!([Zxid::new(1, 5), Zxid::new(1, 6), Zxid::new(2, 1)].map(answers), [false, true, false]);
    }
}
