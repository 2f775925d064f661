//! The clients of an Apache member (zab.md 8, 9). Their requests become packets for the leader, which may be this member.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use zkd_core::database::pipeline::{
    ClientConnection, ForwardedRequests, Origin, SessionRequest, SyncOutcome, SyncRequest, WriteRequest,
    multi_result_ops,
};
use zkd_core::database::session::{Heartbeat, SessionTimeoutBounds};
use zkd_core::replication::zab::{LearnerRequest, Packet};
use zkd_core::time::{Instant, SessionTimeout};
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{ErrorCode, OpCode, Request};
use zkd_core::wire::txn::{LogEntry, Txn};

use super::state::ApacheState;

#[derive(Clone)]
struct ApacheConnection {
    connection: Arc<ClientConnection>,
    timeout: SessionTimeout,
    read_only: Option<bool>,
    heartbeat: Arc<Heartbeat>,
    /// The last activity that was reported to the leader.
    reported_at: Instant,
}

pub(super) struct ApacheClients {
    pub(super) forwarded: ForwardedRequests,
    /// The newest connection of each session, which may be closed.
    sessions: BTreeMap<SessionId, ApacheConnection>,
    /// The connections that wait for REVALIDATE, oldest first.
    revalidating: BTreeMap<SessionId, VecDeque<ApacheConnection>>,
    /// The sessions that were created since the last report, at any server.
    created: Vec<(SessionId, SessionTimeout)>,
    next_session: SessionId,
}

impl ApacheClients {
    pub(super) fn new(next_session: SessionId) -> Self {
        let forwarded = ForwardedRequests::default();
        Self { forwarded, sessions: BTreeMap::new(), revalidating: BTreeMap::new(), created: Vec::new(), next_session }
    }

    pub(super) fn close_all(&mut self) {
        self.sessions.values().for_each(|client| drop(client.connection.lock().abort()));
        *self = Self::new(self.next_session);
    }

    /// A txn is applied.
    pub(super) fn note_txn(&mut self, body: &[u8]) {
        let entry = LogEntry::decode(body).expect("a txn that was applied");
        match entry.txn {
            Txn::CreateSession(timeout_ms) => self.created.push((entry.header.session, SessionTimeout(timeout_ms))),
            Txn::CloseSession(_) => {
                let client = self.sessions.remove(&entry.header.session);
                client.inspect(|client| drop(client.connection.lock().close_after_sending()));
            }
            _ => {}
        }
    }

    /// The sessions that have been active since the last call, with their timeouts.
    pub(super) fn take_active(&mut self) -> Vec<(SessionId, SessionTimeout)> {
        let mut active = std::mem::take(&mut self.created);
        for (session, client) in &mut self.sessions {
            let heard_at = client.heartbeat.heard_at();
            if heard_at > std::mem::replace(&mut client.reported_at, heard_at) {
                active.push((*session, client.timeout));
            }
        }
        active
    }
}

impl ApacheState {
    /// A client asks for a session. Returns the packet for the leader.
    pub(super) fn connect(&mut self, connection: &Arc<ClientConnection>, request: &SessionRequest) -> Option<Packet> {
        let Some(epoch) = self.serves_in else {
            connection.lock().abort();
            return None;
        };
        let (min_ms, max_ms) = self.config.settings.session_timeouts_ms();
        let timeout = SessionTimeoutBounds { min: SessionTimeout(min_ms), max: SessionTimeout(max_ms) }
            .negotiate(request.timeout_ms);
        let (clients, is_new) = (&mut self.clients, request.session == SessionId::NONE);
        let session = if is_new { clients.next_session } else { request.session };
        let (connection, read_only) = (Arc::clone(connection), request.read_only.map(|_| false));
        let client = ApacheConnection {
            connection,
            timeout,
            read_only,
            heartbeat: Arc::default(),
            reported_at: Instant::ORIGIN,
        };
        clients.sessions.insert(session, client.clone()).inspect(|old| drop(old.connection.lock().abort()));
        if !is_new {
            clients.revalidating.entry(session).or_default().push_back(client);
            return Some(Packet::Revalidate { session, timeout });
        }
        clients.next_session = session.next();
        let (ApacheConnection { connection, heartbeat, .. }, asked_at) = (client, self.now.instant);
        let origin = Origin::Connect { connection, session, timeout, heartbeat, read_only, asked_at };
        clients.forwarded.push(session, 0, Zxid::new(epoch, 0), origin);
        let body = timeout.0.to_be_bytes().to_vec().into();
        Some(Packet::Request(LearnerRequest { session, cxid: 0, op: OpCode::CREATE_SESSION, body, identities: None }))
    }

    /// A client sends a write or a `sync`. Returns the packet for the leader.
    pub(super) fn write(&mut self, request: WriteRequest) -> Option<Packet> {
        let (session, cxid, op, body) = (request.session, request.xid, request.op, request.body.clone());
        let epoch = self.serves_in?;
        self.clients.sessions.get(&session).filter(|client| client.connection.id == request.connection.id)?;
        let (identities, forwarded) = (Some(request.identities.to_vec()), &mut self.clients.forwarded);
        if op != OpCode::SYNC {
            let origin = Origin::Request { result_ops: multi_result_ops(op, &body), request };
            forwarded.push(session, cxid, Zxid::new(epoch, 0), origin);
        } else if let Ok((_, Request::Sync(path))) = Request::decode(op, &body) {
            forwarded.push_sync(SyncRequest { origin: Origin::of(request), path: path.map(Into::into) });
        } else {
            let database = self.database.read();
            forwarded.answer(ErrorCode::MARSHALLING, Origin::of(request), &database, self.now, &mut Vec::new());
            return None;
        }
        Some(Packet::Request(LearnerRequest { session, cxid, op, body, identities }))
    }

    /// The leader responds to SYNC or REVALIDATE. Other packets are ignored.
    pub(super) fn leader_responds(&mut self, packet: &Packet) {
        let (database, clients) = (self.database.read(), &mut self.clients);
        match *packet {
            Packet::Sync => {
                let outcome = clients.forwarded.synced(&database, self.now, &mut Vec::new());
                assert_eq!(outcome, SyncOutcome::Answered, "[order of syncs] at an Apache member");
            }
            Packet::Revalidated { session, valid } => {
                let ApacheConnection { connection, timeout, read_only, heartbeat, .. } = clients
                    .revalidating
                    .get_mut(&session)
                    .and_then(VecDeque::pop_front)
                    .expect("[apache] REVALIDATE responds to a question");
                if !valid {
                    connection.refuse(read_only);
                    return;
                }
                // The reads of a session wait for its writes, also for those of an earlier connection.
                let has_writes = clients.forwarded.has_request_of(session);
                connection.open(&database, session, timeout, heartbeat, read_only, has_writes);
                if has_writes {
                    clients.forwarded.push_answer(ErrorCode::OK, Origin::Reconnected(connection));
                }
            }
            _ => {}
        }
    }
}
