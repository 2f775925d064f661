//! The clients of a learner. The leader tracks their sessions and orders their writes (zab.md 8, 9).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::core::{Core, HeldSession, Upstream};
use super::local_sessions::LocalSessions;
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
    /// When the next probe may be sent, and when the leader last responded to one.
    probe_at: Instant,
    probe_answered_at: Instant,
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
    told_at: Instant,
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
    /// At this server: its connection, and what to tell it of read-only mode.
    Here(Arc<ClientConnection>, Option<bool>),
    /// At an observer that learns from this server.
    AtObserver(LinkId),
}

impl GlobalSession {
    /// The session with its timeout, if it has new activity to report to the leader. That counts as reported from now on.
    fn take_unreported(&mut self, session: SessionId, heard_at: Instant) -> Option<(SessionId, SessionTimeout)> {
        let previous = std::mem::replace(&mut self.told_at, heard_at);
        (heard_at > previous).then_some((session, self.timeout))
    }

    fn is_silent(&self, now: Now) -> bool {
        now.since(self.heartbeat.heard_at()) > self.timeout.duration() + SILENCE_GRACE
    }
}

impl Clients {
    /// No clients yet.
    pub(super) fn new(core: &mut Core, upstream: Upstream) -> Self {
        Self {
            upstream,
            probe_at: Instant::ORIGIN,
            probe_answered_at: Instant::ORIGIN,
            known: BTreeMap::new(),
            departed: Vec::new(),
            local: core.take_local_sessions(),
            returning: BTreeMap::new(),
        }
    }

    /// Takes over the held connections, if no earlier link can still deliver their writes. That renews no session: the leader is
    /// told only of activity that it may have missed, and of timeouts that it does not know.
    pub(super) fn take_held(&mut self, core: &mut Core) {
        let held = &core.clients.held;
        let (is_new_epoch, reported_at) = (held.epoch != core.role_status.epoch, held.reported_at);
        let is_fenced = is_new_epoch || [held.upstream, self.upstream] == [Upstream::Leader; 2];
        core.cut_held_if(|_| !is_fenced);
        for HeldSession { session, connection, timeout, logged_timeout, heartbeat } in core.held_sessions() {
            let told_at =
                if is_new_epoch && timeout > logged_timeout { Instant::ORIGIN } else { reported_at - Millis(1) };
            self.known.insert(session, GlobalSession { connection, timeout, heartbeat, told_at });
        }
    }

    /// Finds out whether an older leader has received everything so far, and has expired no session unnoticed: its own packets do
    /// not show that. It responds to a sync when it has committed all that it had proposed.
    pub(super) fn probe(&mut self, core: &mut Core, now: Now) {
        if self.known.is_empty() || !core.quorum().keeps_connections {
            (self.upstream, self.probe_answered_at) = (Upstream::Older { reached_at: now.instant }, now.instant);
        } else if now.instant >= self.probe_at {
            self.probe_at = now.instant + core.config.settings.tick() / 4;
            core.outbox.send_to_leader(&Packet::Request(LearnerRequest::probe()));
            core.clients.forwarded.push_probe(now.instant);
        }
    }

    /// The leader responds to the probe of `sent_at`. After a silence it may have expired sessions and not proposed that yet, so
    /// a probe counts only if it was sent soon after a response.
    pub(super) fn probe_answered(&mut self, core: &Core, now: Now, sent_at: Instant) {
        let previous_at = std::mem::replace(&mut self.probe_answered_at, now.instant);
        if let Upstream::Older { reached_at } = &mut self.upstream
            && sent_at >= previous_at
            && now.since(previous_at) <= core.config.settings.tick()
        {
            *reached_at = sent_at.max(*reached_at);
        }
    }

    /// Takes the sessions that have been active since the last call. A connection that was silent for too long is
    /// closed: its client has gone to another server (client-protocol.md 3.6).
    pub(super) fn heard(&mut self, core: &mut Core, now: Now) -> Vec<(SessionId, SessionTimeout)> {
        let mut heard = std::mem::take(&mut self.departed);
        self.known.retain(|id, session| {
            heard.extend(session.take_unreported(*id, session.heartbeat.poll(now.instant)));
            let is_silent = session.is_silent(now);
            core.cut_connection(is_silent.then_some(session.connection));
            !is_silent
        });
        heard
    }

    /// These sessions have ended: closes their connections.
    pub(super) fn ended(&mut self, core: &mut Core, ended: &[SessionId]) {
        for session in ended {
            let connection = self.known.remove(session).map(|session| session.connection);
            core.close_connection(connection);
        }
    }

    /// A client asks for a session. Returns true if the leader has to say first whether its old session is valid.
    pub(super) fn connect(
        &mut self,
        core: &mut Core,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) -> bool {
        let timeout = core.config.session_timeouts().negotiate(request.timeout_ms);
        let read_only = request.read_only.map(|_| false);
        if request.session == SessionId::NONE {
            match &mut self.local {
                Some(local) => local.create(core, now, connection, request),
                None => self.create_session(core, now, connection, (timeout, read_only)),
            }
            return false;
        }
        if self.local.as_mut().is_some_and(|local| local.reattach(core, now, connection, request)) {
            return false;
        }
        let session = request.session;
        core.config.metrics.count(Counter::connection_revalidate_count, 1);
        // The old connection is closed before the password is checked (CL-10).
        core.clients.warn_of_takeover(session, self.known.get(&session).map(|known| known.connection), connection);
        self.close_old(core, session);
        if !core.has_password(request) {
            core.outbox.wake.extend(connection.refuse(read_only));
            return false;
        }
        core.clients.connections.insert(Arc::clone(connection));
        self.ask(core, now, (session, timeout), ClientPlace::Here(Arc::clone(connection), read_only));
        true
    }

    /// An observer that learns from this server asks whether a session is valid, because its client has connected there. If the
    /// client had a connection here, that is closed: requests that still come on it would be too late.
    pub(super) fn observer_asks(
        &mut self,
        core: &mut Core,
        now: Now,
        link: LinkId,
        (session, timeout): (SessionId, SessionTimeout),
    ) {
        self.close_old(core, session);
        self.ask(core, now, (session, timeout), ClientPlace::AtObserver(link));
    }

    /// Closes the connections that have this session, or have asked for it.
    pub(super) fn close_old(&mut self, core: &mut Core, session: SessionId) {
        let known = self.known.remove(&session).map(|session| session.connection);
        core.cut_connection(known);
        core.cut_held(session);
        for returning in self.returning.get(&session).into_iter().flatten() {
            if let ClientPlace::Here(connection, _) = &returning.place {
                core.cut_connection(Some(connection.id));
            }
        }
    }

    fn ask(&mut self, core: &mut Core, now: Now, (session, timeout): (SessionId, SessionTimeout), place: ClientPlace) {
        core.outbox.send_to_leader(&Packet::Revalidate { session, timeout });
        self.returning.entry(session).or_default().push_back(Returning { timeout, asked_at: now.instant, place });
    }

    fn create_session(
        &mut self,
        core: &mut Core,
        now: Now,
        connection: &Arc<ClientConnection>,
        (timeout, read_only): (SessionTimeout, Option<bool>),
    ) {
        let session = core.new_session(|id| self.known.contains_key(&id));
        let heartbeat = self.admit(now, session, connection.id, timeout);
        heartbeat.grant_lease(now.instant, timeout);
        core.clients.connections.insert(Arc::clone(connection));
        let (connection, asked_at) = (Arc::clone(connection), now.instant);
        let origin = Origin::Connect { connection, session, timeout, heartbeat, read_only, asked_at };
        forward_session(core, session, timeout, origin);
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
        let local = GlobalSession { connection, timeout, heartbeat: Arc::clone(&heartbeat), told_at: Instant::ORIGIN };
        self.known.insert(session, local);
        heartbeat
    }

    /// The leader says whether a session is valid. If an observer had asked, returns its connection.
    pub(super) fn revalidated(&mut self, core: &mut Core, now: Now, session: SessionId, valid: bool) -> Option<LinkId> {
        let asked = self.returning.get_mut(&session)?;
        let Returning { timeout, asked_at, place } = asked.pop_front()?;
        if asked.is_empty() {
            self.returning.remove(&session);
        }
        let (connection, read_only) = match place {
            ClientPlace::Here(connection, read_only) => (connection, read_only),
            ClientPlace::AtObserver(link) => {
                // The client connected here briefly after it had connected there.
                let old = if valid { self.known.remove(&session) } else { None };
                core.cut_connection(old.map(|session| session.connection));
                return Some(link);
            }
        };
        // The connection may have been closed while the leader was asked.
        if !core.clients.connections.contains(connection.id) {
            return None;
        }
        if valid {
            let heartbeat = self.admit(now, session, connection.id, timeout);
            core.grant_lease((session, timeout), &heartbeat, asked_at);
            // An older leader would make all syncs wait for the claim, and no write is sent again after such a leader anyway.
            if !matches!(self.upstream, Upstream::Older { .. }) {
                claim_and_wait(core, session, &connection);
            }
            core.open_connection(&connection, (session, timeout), heartbeat, read_only);
        } else {
            core.clients.connections.remove(connection.id);
            core.outbox.wake.extend(connection.refuse(read_only));
        }
        None
    }

    /// Forwards a client's write to the leader, or responds to it locally.
    pub(super) fn write(&mut self, core: &mut Core, now: Now, request: WriteRequest) {
        let (connection, session, xid, op) = (request.connection.id, request.session, request.xid, request.op);
        let is_local = self.local.as_ref().is_some_and(|local| local.is_here(session, connection));
        if !is_local && self.known.get(&session).is_none_or(|known| known.connection != connection) {
            core.outbox.drop_request(&request.connection);
            return;
        }
        if !core.database.read().leader_knows_clickhouse() && needs_clickhouse_leader(op, &request.body) {
            // The client has connected under another leader. Once it reconnects, it is told what this leader can do.
            core.outbox.drop_request(&request.connection);
            return;
        }
        let result_ops = multi_result_ops(op, &request.body);
        let local_answer = self.answer_local(core, now, is_local, session, (op, &request.body));
        if let Some(error) = local_answer.or_else(|| refuse_unsafe_for_apache(op, &request.body)) {
            let origin = Origin::Request { request, result_ops };
            core.clients.forwarded.answer(error, origin, &core.database.read(), now, &mut core.outbox.wake);
            return;
        }
        claim(core, session, &request.connection);
        core.outbox.forward_to_leader(&request);
        if op == OpCode::SYNC
            && let Ok((_, Request::Sync(path))) = Request::decode(op, &request.body)
        {
            let path = path.map(std::borrow::Cow::into_owned);
            core.clients.forwarded.push_sync(SyncRequest { origin: Origin::of(request), path });
        } else {
            let last = last_proposal(core);
            core.clients.forwarded.push(session, xid, last, Origin::Request { request, result_ops });
        }
    }

    /// Responds to a request of a local session if it does not need the leader. If the session is about to create an ephemeral,
    /// it becomes a global one first, so that the leader knows it.
    fn answer_local(
        &mut self,
        core: &mut Core,
        now: Now,
        is_local: bool,
        session: SessionId,
        (op, body): (OpCode, &[u8]),
    ) -> Option<ErrorCode> {
        let local = self.local.as_mut().filter(|_| is_local)?;
        if op == OpCode::CLOSE_SESSION {
            local.remove(session);
            return Some(ErrorCode::OK);
        }
        // Without upgrading, the leader refuses the request.
        if !core.quorum().local_sessions_upgrade || !makes_ephemeral(op, body) {
            return None;
        }
        let Session { timeout, heartbeat, owner, .. } = local.remove(session)?;
        heartbeat.grant_lease(now.instant, timeout);
        if let Some(SessionOwner::Connection(connection)) = owner {
            self.known.insert(session, GlobalSession { connection, timeout, heartbeat, told_at: Instant::ORIGIN });
        }
        forward_session(core, session, timeout, Origin::NoClientRecorded);
        None
    }

    /// An operator closes a session. For a global one the leader gets the request that its client would send, with the cxid of
    /// an expiry. No client waits for that txn, so it has no place among the forwarded requests.
    pub(super) fn close_session(&mut self, core: &mut Core, session: SessionId) {
        let is_local = self.local.as_mut().is_some_and(|local| local.close(core, session));
        if !is_local && core.database.read().sessions().contains_key(&session) {
            let (op, identities) = (OpCode::CLOSE_SESSION, Some(Vec::new()));
            let request = LearnerRequest { session, cxid: 0, op, body: Bytes::new(), identities };
            core.outbox.send_to_leader(&Packet::Request(request));
        }
    }

    pub(super) fn disconnected(&mut self, session: SessionId, connection: ConnectionId) {
        if self.known.get(&session).is_some_and(|known| known.connection == connection)
            && let Some(mut known) = self.known.remove(&session)
        {
            self.departed.extend(known.take_unreported(session, known.heartbeat.heard_at()));
        }
    }

    /// Ends the local sessions that have expired.
    pub(super) fn tick(&mut self, core: &mut Core, now: Now) {
        if let Some(local) = &mut self.local {
            local.expire(core, now);
        }
    }

    /// When [`Clients::tick`] is due.
    pub(super) fn next_deadline(&self, core: &Core) -> Option<Instant> {
        self.local.as_ref().and_then(|local| local.next_deadline(core))
    }
}

/// The leader's last proposal that has arrived here, or the beginning of its epoch.
fn last_proposal(core: &Core) -> Zxid {
    core.log.last.max(Zxid::new(core.role_status.epoch, 0))
}

/// Has the leader log that the client has reconnected. Its requests wait for that (rule C2 of docs/replication.md).
fn claim_and_wait(core: &mut Core, session: SessionId, connection: &Arc<ClientConnection>) {
    if connection.take_claim() {
        let cxid = core.claim_cxid();
        connection.await_claim();
        core.outbox.send_to_leader(&Packet::Request(LearnerRequest::awaited_claim(session, cxid)));
        core.clients.forwarded.push_awaited_claim(session, cxid, Arc::clone(connection));
    }
}

/// Sends a claim ahead of a connection's first write or sync, if it has made none yet: its session is local, or the leader is older.
fn claim(core: &mut Core, session: SessionId, connection: &Arc<ClientConnection>) {
    if connection.take_claim() {
        let (cxid, last) = (core.claim_cxid(), last_proposal(core));
        core.outbox.send_to_leader(&Packet::Request(LearnerRequest::failing(session, cxid)));
        core.clients.forwarded.push(session, cxid, last, Origin::Claim(Arc::clone(connection)));
    }
}

/// Asks the leader to create a session.
fn forward_session(core: &mut Core, session: SessionId, timeout: SessionTimeout, origin: Origin) {
    let last = last_proposal(core);
    core.clients.forwarded.push(session, 0, last, origin);
    let mut body = Vec::with_capacity(4);
    body.int(timeout.0);
    let op = OpCode::CREATE_SESSION;
    core.outbox.send_to_leader(&Packet::Request(LearnerRequest {
        session,
        cxid: 0,
        op,
        body: body.into(),
        identities: None,
    }));
}
