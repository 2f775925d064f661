//! The clients of a learner. The leader tracks their sessions and orders their writes (zab.md 8, 9).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::local_sessions::LocalSessions;
use super::state::{HeldSession, PeerState, ServiceMode, Upstream};
use crate::database::pipeline::{
    ClientConnection, Origin, SessionRequest, SyncRequest, WriteRequest, makes_ephemeral, multi_result_ops,
    refuse_unsafe_for_apache,
};
use crate::database::session::{Heartbeat, Session, SessionOwner};
use crate::metrics::Counter;
use crate::replication::zab::{LearnerRequest, Packet};
use crate::time::{Instant, Millis, Now, SessionTimeout};
use crate::wire::ids::{ConnectionId, LinkId, SessionId, Zxid};
use crate::wire::jute::JuteWrite;
use crate::wire::proto::{ErrorCode, OpCode, Request, needs_clickhouse_leader};

/// How long after its session's timeout a connection may stay silent. Apache servers round up by as much. The session
/// expires before that, unless it is alive at another server.
const SILENCE_GRACE: Millis = Millis(10_000);

/// The clients of a learner.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) upstream: Upstream,
    /// When the next probe may be sent; `None` before the first.
    probe_at: Option<Instant>,
    /// When the leader last responded to a probe, or none was needed; `None` before that.
    probe_answered_at: Option<Instant>,
    /// The global sessions whose clients are connected to this server.
    known: BTreeMap<SessionId, GlobalSession>,
    /// Disconnected sessions whose last activity has not been reported to the leader yet, with their timeouts.
    departed: Vec<(SessionId, SessionTimeout)>,
    /// The local sessions, if they are enabled.
    pub(super) local: Option<LocalSessions>,
    /// Clients that reconnect to a session, in the order in which the leader was asked whether it is valid.
    returning: BTreeMap<SessionId, VecDeque<Returning>>,
}

/// A global session whose client is connected to this server.
#[derive(Debug)]
struct GlobalSession {
    connection: ConnectionId,
    timeout: SessionTimeout,
    heartbeat: Arc<Heartbeat>,
    /// The last activity that was reported to the leader.
    /// [`Instant::ORIGIN`] before the first report: an `Option` would make every session larger.
    reported_until: Instant,
}

/// A client that reconnects to a session, while the leader is asked whether it is valid.
#[derive(Debug)]
struct Returning {
    timeout: SessionTimeout,
    asked_at: Instant,
    place: ClientPlace,
}

/// Where a client is.
#[derive(Debug)]
enum ClientPlace {
    /// At this server.
    Here {
        connection: Arc<ClientConnection>,
        /// What the connect response tells of read-only mode.
        read_only: Option<bool>,
    },
    /// At an observer that learns from this server.
    AtObserver(LinkId),
}

impl GlobalSession {
    /// Notes that the activity until `heard_at` is reported to the leader. Returns whether any of it is new.
    fn note_reported(&mut self, heard_at: Instant) -> bool {
        let previous = std::mem::replace(&mut self.reported_until, heard_at);
        heard_at > previous
    }

    fn is_silent(&self, now: Now) -> bool {
        now.since(self.heartbeat.heard_at()) > self.timeout.duration() + SILENCE_GRACE
    }
}

impl Clients {
    /// No clients yet.
    pub(super) fn new(peer: &mut PeerState, upstream: Upstream) -> Self {
        Self {
            upstream,
            probe_at: None,
            probe_answered_at: None,
            known: BTreeMap::new(),
            departed: Vec::new(),
            local: peer.take_local_sessions(),
            returning: BTreeMap::new(),
        }
    }

    /// Takes over the held connections, if no earlier link can still deliver their writes. That renews no session: the leader is
    /// told only of activity that it may have missed, and of timeouts that it does not know.
    pub(super) fn take_held(&mut self, peer: &mut PeerState) {
        let held = &peer.clients.held;
        let is_new_epoch = held.epoch != peer.role_status.epoch;
        let reported_at = held.reported_at;
        // A leader with leases ignores a learner's earlier link once it has admitted the next one.
        let is_direct_as_before = held.upstream == Upstream::Leader && self.upstream == Upstream::Leader;
        if !is_new_epoch && !is_direct_as_before {
            peer.abort_all_held();
        }
        for HeldSession { session, connection, timeout, logged_timeout, heartbeat } in peer.held_sessions() {
            let leader_lacks_timeout = is_new_epoch && timeout > logged_timeout;
            // The last leader has heard of the activity before `reported_at`, but not of that in the same millisecond.
            let reported_until = if leader_lacks_timeout { Instant::ORIGIN } else { reported_at - Millis(1) };
            self.known.insert(session, GlobalSession { connection, timeout, heartbeat, reported_until });
        }
    }

    /// Finds out whether a leader without leases has received everything so far, and has expired no session unnoticed: its own
    /// packets do not show that. It responds to a sync when it has committed all that it had proposed.
    pub(super) fn probe(&mut self, peer: &mut PeerState, now: Now) {
        if self.known.is_empty() || !peer.quorum().keeps_connections {
            // No connection would be held, so there is nothing to find out.
            self.upstream = Upstream::WithoutLeases { reached_at: now.instant };
            self.probe_answered_at = Some(now.instant);
            peer.database.read().pulse.lag.forget();
        } else if self.probe_at.is_none_or(|at| now.instant >= at) {
            self.probe_at = Some(now.instant + peer.config.settings.tick() / 4);
            peer.outbox.send_to_leader(&Packet::Request(LearnerRequest::probe()));
            peer.clients.forwarded.push_probe(now.instant);
        }
    }

    /// The leader responds to the probe of `sent_at`. After a silence it may have expired sessions and not proposed that yet, so
    /// a probe counts only if it was sent soon after a response.
    pub(super) fn probe_answered(&mut self, peer: &PeerState, now: Now, sent_at: Instant) {
        // The response has waited behind the leader's txns, as a heartbeat does. The leader pings twice in a tick.
        peer.database.read().pulse.lag.note(sent_at, now.instant, now.since(sent_at) + peer.config.settings.tick());
        let previous_at = self.probe_answered_at.replace(now.instant).unwrap_or(Instant::ORIGIN);
        if let Upstream::WithoutLeases { reached_at } = &mut self.upstream
            && sent_at >= previous_at
            && now.since(previous_at) <= peer.config.settings.tick()
        {
            *reached_at = sent_at.max(*reached_at);
        }
    }

    /// Takes the sessions that have been active since the last call. A connection that was silent for too long is
    /// closed: its client has gone to another server (client-protocol.md 3.6).
    pub(super) fn take_active_sessions(&mut self, peer: &mut PeerState, now: Now) -> Vec<(SessionId, SessionTimeout)> {
        let mut heard = std::mem::take(&mut self.departed);
        self.known.retain(|id, session| {
            if session.note_reported(session.heartbeat.poll(now.instant)) {
                heard.push((*id, session.timeout));
            }
            let is_silent = session.is_silent(now);
            if is_silent {
                peer.abort_connection(session.connection);
            }
            !is_silent
        });
        heard
    }

    /// These sessions have ended: closes their connections.
    pub(super) fn ended(&mut self, peer: &mut PeerState, ended: &[SessionId]) {
        for session in ended {
            if let Some(known) = self.known.remove(session) {
                peer.close_connection(known.connection);
            }
        }
    }

    /// These sessions have ended at the leader, and their txns may be far behind. A lease that still runs is only kept from growing:
    /// its client may have closed the session, and wait for the response.
    pub(super) fn end_leases(&self, peer: &mut PeerState, now: Now, ended: &[SessionId]) {
        for known in ended.iter().filter_map(|session| self.known.get(session)) {
            let confirmed_at = peer.database.read().confirmed_at().unwrap_or(Instant::ORIGIN);
            let lease_end = known.heartbeat.freeze_lease(confirmed_at, known.timeout);
            if lease_end <= now.instant {
                peer.abort_connection(known.connection);
            }
        }
    }

    /// A client asks for a session. Returns true if the leader has to say first whether its old session is valid.
    pub(super) fn connect(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) -> bool {
        let timeout = peer.config.session_timeouts().negotiate(request.timeout_ms);
        let read_only = ServiceMode::ReadWrite.flag_for(request);
        if request.session == SessionId::NONE {
            let has_zkd_leader = !matches!(self.upstream, Upstream::WithoutLeases { .. });
            match &mut self.local {
                Some(local) if !(has_zkd_leader && peer.may_await_secret()) => {
                    local.create(peer, now, connection, request)
                }
                Some(_) | None => self.create_session(peer, now, connection, timeout, read_only),
            }
            return false;
        }
        if let Some(local) = &mut self.local
            && local.reattach(peer, now, connection, request)
        {
            return false;
        }
        let session = request.session;
        peer.config.metrics.count(Counter::connection_revalidate_count, 1);
        // The old connection is closed before the password is checked (client-protocol.md 3.2).
        peer.clients.warn_of_takeover(session, self.known.get(&session).map(|known| known.connection), connection);
        self.close_old(peer, session);
        if !peer.has_password(request) {
            peer.outbox.refuse_client(connection, read_only);
            return false;
        }
        peer.clients.connections.insert(Arc::clone(connection));
        let place = ClientPlace::Here { connection: Arc::clone(connection), read_only };
        self.ask(peer, now, session, timeout, place);
        // The leader reads the claim after the question, so it need not wait for the response. An observer master would reorder
        // the two, and a session that has ended needs no claim.
        if self.upstream == Upstream::Leader && peer.database.read().sessions().contains_key(&session) {
            claim_and_wait(peer, session, connection);
        }
        true
    }

    /// An observer that learns from this server asks whether a session is valid, because its client has connected there. If the
    /// client had a connection here, that is closed: requests that still come on it would be too late.
    pub(super) fn observer_asks(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        session: SessionId,
        timeout: SessionTimeout,
    ) {
        self.close_old(peer, session);
        self.ask(peer, now, session, timeout, ClientPlace::AtObserver(link));
    }

    /// Closes the connections that have this session, or have asked for it.
    pub(super) fn close_old(&mut self, peer: &mut PeerState, session: SessionId) {
        if let Some(known) = self.known.remove(&session) {
            peer.abort_connection(known.connection);
        }
        peer.abort_held(session);
        let Some(returning) = self.returning.get(&session) else { return };
        for client in returning {
            if let ClientPlace::Here { connection, .. } = &client.place {
                peer.abort_connection(connection.id);
            }
        }
    }

    /// Asks the leader whether a session is valid.
    fn ask(&mut self, peer: &mut PeerState, now: Now, session: SessionId, timeout: SessionTimeout, place: ClientPlace) {
        peer.outbox.send_to_leader(&Packet::Revalidate { session, timeout });
        self.returning.entry(session).or_default().push_back(Returning { timeout, asked_at: now.instant, place });
    }

    fn create_session(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        timeout: SessionTimeout,
        read_only: Option<bool>,
    ) {
        let session = peer.new_session(|id| self.known.contains_key(&id));
        let heartbeat = self.admit(now, session, connection.id, timeout);
        heartbeat.grant_lease(now.instant, timeout);
        peer.clients.connections.insert(Arc::clone(connection));
        let connection = Arc::clone(connection);
        let origin = Origin::Connect { connection, session, timeout, heartbeat, read_only, asked_at: now.instant };
        forward_session(peer, session, timeout, origin);
    }

    fn admit(
        &mut self,
        now: Now,
        session: SessionId,
        connection: ConnectionId,
        timeout: SessionTimeout,
    ) -> Arc<Heartbeat> {
        let heartbeat = Arc::new(Heartbeat::default());
        heartbeat.touch(now.instant);
        let known =
            GlobalSession { connection, timeout, heartbeat: Arc::clone(&heartbeat), reported_until: Instant::ORIGIN };
        self.known.insert(session, known);
        heartbeat
    }

    /// The leader says whether a session is valid. If an observer had asked, returns its connection.
    pub(super) fn revalidated(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        session: SessionId,
        valid: bool,
    ) -> Option<LinkId> {
        let asked = self.returning.get_mut(&session)?;
        let Returning { timeout, asked_at, place } = asked.pop_front()?;
        if asked.is_empty() {
            self.returning.remove(&session);
        }
        let (connection, read_only) = match place {
            ClientPlace::Here { connection, read_only } => (connection, read_only),
            ClientPlace::AtObserver(link) => {
                // The client connected here briefly after it had connected there.
                if valid && let Some(old) = self.known.remove(&session) {
                    peer.abort_connection(old.connection);
                }
                return Some(link);
            }
        };
        // The connection may have been closed while the leader was asked.
        if !peer.clients.connections.contains(connection.id) {
            return None;
        }
        if valid {
            let heartbeat = self.admit(now, session, connection.id, timeout);
            peer.grant_lease(session, timeout, &heartbeat, asked_at);
            // A leader without leases would make all syncs wait for the claim, and no write is sent again after it anyway.
            if !matches!(self.upstream, Upstream::WithoutLeases { .. }) {
                claim_and_wait(peer, session, &connection);
            }
            peer.open_connection(&connection, session, timeout, heartbeat, read_only);
        } else {
            peer.clients.connections.remove(connection.id);
            peer.outbox.refuse_client(&connection, read_only);
        }
        None
    }

    /// Forwards a client's write to the leader, or responds to it locally.
    pub(super) fn write(&mut self, peer: &mut PeerState, now: Now, request: WriteRequest) {
        let WriteRequest { session, xid, op, .. } = request;
        let connection = request.connection.id;
        let is_local = self.local.as_ref().is_some_and(|local| local.is_here(session, connection));
        if !is_local && self.known.get(&session).is_none_or(|known| known.connection != connection) {
            // The session has ended, or has moved to another connection.
            peer.outbox.drop_request(&request.connection);
            return;
        }
        if !peer.database.read().leader_knows_clickhouse() && needs_clickhouse_leader(op, &request.body) {
            // The client has connected under another leader. Once it reconnects, it is told what this leader can do.
            peer.outbox.drop_request(&request.connection);
            return;
        }
        let result_ops = multi_result_ops(op, &request.body);
        let local_answer = if is_local { self.answer_local(peer, now, &request) } else { None };
        if let Some(error) = local_answer.or_else(|| refuse_unsafe_for_apache(op, &request.body)) {
            let origin = Origin::Request { request, result_ops };
            peer.clients.forwarded.answer(error, origin, &peer.database.read(), now, &mut peer.outbox.wake);
            return;
        }
        claim(peer, session, &request.connection);
        peer.outbox.forward_to_leader(&request);
        if op == OpCode::SYNC
            && let Ok((_, Request::Sync(path))) = Request::decode(op, &request.body)
        {
            let path = path.map(std::borrow::Cow::into_owned);
            peer.clients.forwarded.push_sync(SyncRequest { origin: Origin::of(request), path });
        } else {
            let last = last_proposal(peer);
            peer.clients.forwarded.push(session, xid, last, Origin::Request { request, result_ops });
        }
    }

    /// Responds to a request of a local session if it does not need the leader. If the session is about to create an ephemeral,
    /// it becomes a global one first, so that the leader knows it.
    fn answer_local(&mut self, peer: &mut PeerState, now: Now, request: &WriteRequest) -> Option<ErrorCode> {
        let WriteRequest { session, op, ref body, .. } = *request;
        let local = self.local.as_mut()?;
        if op == OpCode::CLOSE_SESSION {
            local.remove(session);
            return Some(ErrorCode::OK);
        }
        // Without upgrading, the leader refuses the request.
        if !peer.quorum().local_sessions_upgrade || !makes_ephemeral(op, body) {
            return None;
        }
        let Session { timeout, heartbeat, owner, .. } = local.remove(session)?;
        heartbeat.grant_lease(now.instant, timeout);
        if let Some(SessionOwner::Connection(connection)) = owner {
            self.known
                .insert(session, GlobalSession { connection, timeout, heartbeat, reported_until: Instant::ORIGIN });
        }
        forward_session(peer, session, timeout, Origin::NoClientRecorded);
        None
    }

    /// An operator closes a session. For a global one the leader gets the request that its client would send, with the cxid of
    /// an expiry. No client waits for that txn, so it has no place among the forwarded requests.
    pub(super) fn close_session(&mut self, peer: &mut PeerState, session: SessionId) {
        if let Some(local) = &mut self.local
            && local.close(peer, session)
        {
            return;
        }
        if peer.database.read().sessions().contains_key(&session) {
            let request = LearnerRequest {
                session,
                cxid: 0,
                op: OpCode::CLOSE_SESSION,
                body: Bytes::new(),
                identities: Some(Vec::new()),
            };
            peer.outbox.send_to_leader(&Packet::Request(request));
        }
    }

    pub(super) fn disconnected(&mut self, session: SessionId, connection: ConnectionId) {
        if self.known.get(&session).is_none_or(|known| known.connection != connection) {
            return;
        }
        let Some(mut known) = self.known.remove(&session) else { return };
        if known.note_reported(known.heartbeat.heard_at()) {
            self.departed.push((session, known.timeout));
        }
    }

    /// Ends the local sessions that have expired.
    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) {
        if let Some(local) = &mut self.local {
            local.expire(peer, now);
        }
    }

    /// When [`Clients::tick`] is due.
    pub(super) fn next_deadline(&self, peer: &PeerState) -> Option<Instant> {
        self.local.as_ref().and_then(|local| local.next_deadline(peer))
    }
}

/// The leader's last proposal that has arrived here, or the beginning of its epoch.
fn last_proposal(peer: &PeerState) -> Zxid {
    peer.log.last.max(Zxid::new(peer.role_status.epoch, 0))
}

/// Has the leader log that the client has reconnected. Its requests wait for that (rule C2 of docs/internals/replication.md).
fn claim_and_wait(peer: &mut PeerState, session: SessionId, connection: &Arc<ClientConnection>) {
    if connection.take_claim() {
        let cxid = peer.claim_cxid();
        connection.await_claim();
        peer.outbox.send_to_leader(&Packet::Request(LearnerRequest::awaited_claim(session, cxid)));
        peer.clients.forwarded.push_awaited_claim(session, cxid, Arc::clone(connection));
    }
}

/// Sends a claim ahead of a connection's first write or sync, if it has made none yet: its session is local, or the leader
/// grants no leases.
fn claim(peer: &mut PeerState, session: SessionId, connection: &Arc<ClientConnection>) {
    if connection.take_claim() {
        let cxid = peer.claim_cxid();
        let last = last_proposal(peer);
        peer.outbox.send_to_leader(&Packet::Request(LearnerRequest::failing(session, cxid)));
        peer.clients.forwarded.push(session, cxid, last, Origin::Claim(Arc::clone(connection)));
    }
}

/// Asks the leader to create a session.
fn forward_session(peer: &mut PeerState, session: SessionId, timeout: SessionTimeout, origin: Origin) {
    let last = last_proposal(peer);
    peer.clients.forwarded.push(session, 0, last, origin);
    let mut body = Vec::with_capacity(4);
    body.int(timeout.0);
    let op = OpCode::CREATE_SESSION;
    peer.outbox.send_to_leader(&Packet::Request(LearnerRequest {
        session,
        cxid: 0,
        op,
        body: body.into(),
        identities: None,
    }));
}
