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
/// their turn.
#[derive(Debug, Default)]
pub struct ForwardedRequests {
    queue: VecDeque<ForwardedRequest>,
    /// The requests that were in flight when the last role ended. The next leader's history may have txns for the first of them
    /// (rule C3 of docs/replication.md).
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
    /// A response that needs no leader.
    Answer(ErrorCode, Origin),
}

impl ForwardedRequest {
    fn is_answered_by(&self, txn: &TxnHeader) -> bool {
        let Self::Write { session, cxid, sent_after, origin } = self else { return false };
        // A leader accepts the end of a session from any of its connections.
        let closes = || matches!(origin, Origin::Request { request, .. } if request.op == OpCode::CLOSE_SESSION);
        (*session, *cxid) == (txn.session, txn.cxid)
            && txn.zxid > *sent_after
            && txn.zxid.epoch() == sent_after.epoch()
            && (txn.op != OpCode::CLOSE_SESSION || closes())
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
        requests.any(|request| matches!(request, ForwardedRequest::Write { session: of, origin, .. } if *of == session && !origin.is_claim()))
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

    /// Adds a response that needs no leader and waits for its turn.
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
        while let Some(request) = self
            .queue
            .pop_front_if(|request| matches!(request, ForwardedRequest::Answer(..)) && self.interrupted.is_empty())
        {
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
        self.queue.drain(..).for_each(|request| request.into_origin().abandon());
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

    /// Notes where a txn's client is. A write that came too late tells nothing.
    pub(super) fn note_writer(&mut self, txn: &TxnHeader, error: ErrorCode, origin: &Origin, database: &Database) {
        match origin {
            _ if error == ErrorCode::SESSION_MOVED => {}
            _ if txn.op == OpCode::CLOSE_SESSION => self.arrived(txn.session),
            Origin::Claim(_) => self.arrived(txn.session),
            Origin::NoClientRecorded
                if !self.has_moved(txn.session) && database.sessions().contains_key(&txn.session) =>
            {
                self.moved.insert(txn.session);
            }
            _ => {}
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
        let first = self.interrupted.iter().position(|request| matches!(request, ForwardedRequest::Write { .. }));
        if let Some(at) = first.filter(|at| self.interrupted[*at].is_answered_by(txn)) {
            // A write that its connection sent after a sync is in the history. So is everything that the sync had to wait for. The
            // syncs of others must not rely on that: if the client has left, the txn may be an older one of its next connection.
            let write = self.interrupted.remove(at)?;
            let before: Vec<_> = self.interrupted.drain(..at).collect();
            let (own, others): (Vec<_>, Vec<_>) =
                before.into_iter().partition(|other| other.connection() == write.connection());
            own.into_iter().for_each(|request| request.answer(database, now, wake));
            others.into_iter().rev().for_each(|request| self.interrupted.push_front(request));
            return Some(write.into_origin());
        }
        self.queue.pop_front_if(|request| request.is_answered_by(txn)).map(ForwardedRequest::into_origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The client library kazoo restarts its request numbers with each connection.
    #[test]
    fn a_txn_of_an_earlier_or_a_later_connection_does_not_answer_a_request() {
        let (session, sent_after) = (SessionId(7), Zxid::new(1, 5));
        let request = ForwardedRequest::Write { session, cxid: 1, sent_after, origin: Origin::NoClientRecorded };
        let answers =
            |zxid| request.is_answered_by(&TxnHeader { session, cxid: 1, zxid, time_ms: 0, op: OpCode::CREATE });
        assert_eq!([Zxid::new(1, 5), Zxid::new(1, 6), Zxid::new(2, 1)].map(answers), [false, true, false]);
    }
}
