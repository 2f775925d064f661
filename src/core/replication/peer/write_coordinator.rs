//! Orders writes, on a leader or a standalone server: prepares txns, tracks sessions, removes expired znodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use tracing::warn;

use super::Output;
use super::leave::{Leave, Outcome};
use super::local_sessions::LocalSessions;
use super::state::{HeldSession, PeerState, ServiceMode, is_claim};
use crate::config::SessionSecret;
use crate::database::pipeline::{
    ClientConnection, Database, InFlightItem, Origin, Prepared, Reaper, Requester, SessionRequest, SyncRequest,
    TxnPreparer, WriteRequest, makes_ephemeral,
};
use crate::database::session::{EndedSessions, Session, SessionOwner, Sessions};
use crate::database::tree::{Tree, ZnodeOwner};
use crate::events::Event;
use crate::metrics::{AdvancedSummary, BasicSummary, Counter};
use crate::replication::zab::{LearnerRequest, next_members};
use crate::time::{Instant, Now, SessionTimeout, earliest};
use crate::wire::ids::{ConnectionId, SessionId, Sid, Zxid};
use crate::wire::jute::int;
use crate::wire::proto::{ErrorCode, OpCode, OpKind, Request};

/// How much memory the writes that arrive while the disk is full may take, bytes.
const FULL_DISK_BYTES_MAX: usize = 4 << 20;
/// About what a write in flight takes beside its data, bytes.
const WRITE_OVERHEAD_BYTES: usize = 256;

/// Orders writes, and tracks sessions.
#[derive(Debug)]
pub(super) struct WriteCoordinator {
    prepare: TxnPreparer,
    pub(super) sessions: Sessions,
    pub(super) local: Option<LocalSessions>,
    /// The global sessions that have ended recently, so that their late requests are not taken for those of local sessions.
    /// It stays empty without local sessions.
    ended: EndedSessions,
    reaper: Reaper,
    /// The txns in flight that end sessions without a request of their clients.
    pub(super) expiring: BTreeMap<SessionId, Zxid>,
    /// The memory of the writes that have arrived since the disk became full, bytes.
    full_disk_bytes: usize,
    /// When there last was space again after a full disk.
    space_returned_at: Option<Instant>,
    /// Whether the database is still to be founded.
    pub(super) is_database_new: bool,
}

/// What a client asks for: the type of its request, and the encoded rest.
#[derive(Clone, Copy)]
struct Operation<'a> {
    op: OpCode,
    body: &'a [u8],
}

fn apply_limits(peer: &PeerState, prepare: &mut TxnPreparer, tree: &Tree) {
    prepare.configure(peer.config.prepare());
    prepare.limit_data(peer.data_bytes_max(), tree);
}

impl WriteCoordinator {
    /// Begins after the txn `last`. All sessions get their full timeouts again, and no connection has them yet.
    pub(super) fn begin(peer: &mut PeerState, now: Now, last: Zxid) -> Self {
        peer.database.write().set_leader_knows_clickhouse(true);
        peer.database.write().set_zkd_digests_after(Some(last));
        peer.fit_data_limit_to_tree();
        let mut sessions = Sessions::new(peer.config.settings.tick());
        let prepare = {
            let database = peer.database.read();
            for (&id, &timeout) in database.sessions() {
                sessions.track(now, id, timeout).is_inherited = true;
            }
            let mut prepare = TxnPreparer::new(peer.config.prepare(), database.tree(), last);
            prepare.pulse = Arc::clone(&database.pulse);
            apply_limits(peer, &mut prepare, database.tree());
            prepare
        };
        Self {
            prepare,
            sessions,
            local: peer.take_local_sessions(),
            ended: EndedSessions::default(),
            reaper: Reaper::new(now, &peer.config.settings),
            expiring: BTreeMap::new(),
            full_disk_bytes: 0,
            space_returned_at: None,
            is_database_new: peer.database.read().is_new(),
        }
    }

    /// Gives a new database its session secret, unless the operator has chosen one. This waits for the first session, so that a
    /// server that nobody has used keeps an empty database.
    pub(super) fn found_database(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        if !std::mem::take(&mut self.is_database_new) {
            return Ok(());
        }
        let listed = &peer.config.settings.applications.session_secrets;
        let is_wanted = listed.is_empty() || listed.contains(&SessionSecret::Default);
        match &peer.config.generated_secret {
            Some(secret) if is_wanted => {
                let prepared = self.prepare.store_secret(now, peer.database.read().tree(), secret);
                propose(peer, prepared, Origin::NoClientRecorded)
            }
            _ => Ok(()),
        }
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(super) fn apply(&mut self, peer: &mut PeerState, now: Now, latencies: &[AdvancedSummary]) {
        let applied = peer.apply(now, peer.log.committed, latencies);
        let last = peer.database.read().last_zxid();
        let changes = self.prepare.applied(last);
        for (counter, count) in [
            (Counter::outstanding_changes_queued, changes.added),
            (Counter::outstanding_changes_removed, changes.removed),
        ] {
            if count > 0 {
                peer.config.metrics.count(counter, count as u64);
            }
        }
        for session in applied.ended {
            self.expiring.remove(&session);
            if let Some(connection) = self.sessions.remove(session).and_then(|session| session.connection()) {
                peer.close_connection(connection);
            }
            if self.local.is_some() {
                // A learner that is further behind than this has been disconnected.
                self.ended.insert(now, session, peer.init_limit() + 2 * peer.sync_limit());
            }
        }
    }

    /// Ends sessions that have ephemerals but are missing in the session table, which should not happen (storage.md 5).
    /// Without `extendedTypesEnabled`, a time to live looks like such a session.
    pub(super) fn close_orphans(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let mut orphans: Vec<_> = {
            let database = peer.database.read();
            let sessions = database.tree().ephemeral_sessions();
            sessions.filter(|id| !database.sessions().contains_key(id)).collect()
        };
        let found = orphans.len();
        orphans.retain(|owner| !ZnodeOwner::may_be_ttl(owner.0));
        if orphans.len() < found {
            warn!(
                "znodes with a TTL do not expire while this server leads; set extendedTypesEnabled and emulate353TTLNodes as \
                 they were when those were created"
            );
        }
        orphans.sort_unstable();
        for session in orphans {
            warn!(%session, "closing a session that has ephemerals but is not in the session table");
            let prepared = self.prepare.close_session(now, peer.database.read().tree(), session, 0);
            propose(peer, prepared, Origin::NoClientRecorded)?;
        }
        Ok(())
    }

    /// L4: after an accepted loss, a client may believe in a lock that is gone, so no session goes on.
    pub(super) fn end_sessions_after_loss(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        if !std::mem::take(&mut peer.losses.ends_sessions) {
            return Ok(());
        }
        // Even without a session, a txn has to show that the history has gone on from here.
        self.propose_nothing(peer, now)?;
        let mut sessions: Vec<_> = peer.database.read().sessions().keys().copied().collect();
        sessions.sort_unstable();
        sessions.into_iter().try_for_each(|session| self.close_session(peer, now, session))
    }

    pub(super) fn connect(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) -> Outcome {
        let needs_disk = request.session == SessionId::NONE;
        if peer.stopping || (needs_disk && peer.disk_full) {
            peer.outbox.abort_client(connection);
            return Ok(());
        }
        let timeout = peer.config.session_timeouts().negotiate(request.timeout_ms);
        let read_only = ServiceMode::ReadWrite.flag_for(request);
        if request.session == SessionId::NONE {
            if let Some(local) = &mut self.local
                && !peer.may_await_secret()
            {
                local.create(peer, now, connection, request);
                return Ok(());
            }
            return self.create_session(peer, now, connection, timeout, read_only);
        }
        if let Some(local) = &mut self.local
            && local.reattach(peer, now, connection, request)
        {
            return Ok(());
        }
        let session = request.session;
        peer.config.metrics.count(Counter::connection_revalidate_count, 1);
        // The old connection is closed before the password is checked (client-protocol.md 3.2).
        let old = self.sessions.get(session).and_then(Session::connection);
        peer.clients.warn_of_takeover(session, old, connection);
        if let Some(old) = old {
            peer.abort_connection(old);
        }
        if !self.is_alive(session) || !peer.has_password(request) {
            peer.outbox.refuse_client(connection, read_only);
            return Ok(());
        }
        let tracked = match peer.config.ensemble {
            Some(_) => self.sessions.extend(now, session, timeout),
            None => self.sessions.track(now, session, timeout),
        };
        tracked.owner = Some(SessionOwner::Connection(connection.id));
        // This server may have been deposed since its last confirmation.
        let leased_from = earliest(now.instant, peer.database.read().confirmed_at());
        peer.grant_lease(session, timeout, &tracked.heartbeat, leased_from);
        let needs_claim = connection.take_claim();
        // A standalone server logs no claims. The session's earlier writes are all in flight here, so it only waits for those.
        let awaits_own_writes = peer.config.ensemble.is_none() && peer.log.in_flight.has_request_of(session);
        if needs_claim || awaits_own_writes {
            connection.await_claim();
        }
        peer.open_connection(connection, session, timeout, Arc::clone(&tracked.heartbeat), read_only);
        peer.clients.connections.insert(Arc::clone(connection));
        if needs_claim {
            self.awaited_claim(peer, now, session, Origin::Claim(Arc::clone(connection)))?;
        } else if awaits_own_writes {
            let origin = Origin::Claim(Arc::clone(connection));
            peer.log.in_flight.push(InFlightItem::Answer { error: ErrorCode::OK, origin });
        }
        Ok(())
    }

    fn create_session(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        timeout: SessionTimeout,
        read_only: Option<bool>,
    ) -> Outcome {
        self.found_database(peer, now)?;
        let session = peer.new_session(|id| self.sessions.get(id).is_some());
        let tracked = self.sessions.track(now, session, timeout);
        tracked.owner = Some(SessionOwner::Connection(connection.id));
        let heartbeat = Arc::clone(&tracked.heartbeat);
        heartbeat.grant_lease(now.instant, timeout);
        peer.clients.connections.insert(Arc::clone(connection));
        let prepared = self.prepare.create_session(now, peer.database.read().tree(), session, timeout);
        let connection = Arc::clone(connection);
        let origin = Origin::Connect { connection, session, timeout, heartbeat, read_only, asked_at: now.instant };
        propose(peer, prepared, origin)
    }

    /// Takes over the held connections. Like all sessions, theirs get a full timeout from the new leader.
    pub(super) fn take_held(&mut self, peer: &PeerState, now: Now) {
        for HeldSession { session, connection, timeout, logged_timeout, heartbeat } in peer.held_sessions() {
            heartbeat.touch(now.instant);
            let tracked = self.sessions.track(now, session, timeout.max(logged_timeout));
            tracked.owner = Some(SessionOwner::Kept(connection));
            tracked.heartbeat = heartbeat;
        }
    }

    /// Logs that a session's client has reconnected (rule C2 of docs/internals/replication.md).
    fn claim(&mut self, peer: &mut PeerState, now: Now, tree: &Tree, session: SessionId, origin: Origin) -> Outcome {
        let prepared = self.prepare.refuse(now, tree, session, peer.claim_cxid(), ErrorCode::BAD_ARGUMENTS);
        propose(peer, prepared, origin)
    }

    /// Logs a claim before whose commit the client is not served. So no sync depends on it.
    fn awaited_claim(&mut self, peer: &mut PeerState, now: Now, session: SessionId, origin: Origin) -> Outcome {
        let previous = peer.log.last;
        let database = Arc::clone(&peer.database);
        self.claim(peer, now, database.read().tree(), session, origin)?;
        peer.log.in_flight.note_claim(previous, peer.log.last);
        Ok(())
    }

    /// Logs the claim of a client that has moved to an Apache server, which makes none. REVALIDATE is answered after its commit.
    pub(super) fn claim_for_learner(&mut self, peer: &mut PeerState, now: Now, session: SessionId) -> Outcome {
        self.awaited_claim(peer, now, session, Origin::NoClientRecorded)?;
        if let Some(tracked) = self.sessions.get_mut(session) {
            tracked.needs_claim = false;
            tracked.claimed_at = peer.log.last;
        }
        Ok(())
    }

    /// Makes the claim of one of this server's connections, if it has made none yet because its session was local.
    fn claim_here(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        tree: &Tree,
        session: SessionId,
        connection: &Arc<ClientConnection>,
    ) -> Outcome {
        if !connection.take_claim() {
            return Ok(());
        }
        let Some(tracked) = self.sessions.get_mut(session) else { return Ok(()) };
        if !tracked.accept_from(connection.id) {
            return Ok(());
        }
        let outcome = self.claim(peer, now, tree, session, Origin::Claim(Arc::clone(connection)));
        if outcome.is_err() {
            // The epoch is full, so the claim has to be made under the next leader.
            connection.require_claim();
        }
        outcome
    }

    /// Writes of this server's clients. `followers` have the leader's history, which matters for a reconfiguration. Syncs wait
    /// until a quorum has confirmed the leader in `round`.
    pub(super) fn writes(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        requests: Vec<WriteRequest>,
        followers: &BTreeSet<Sid>,
        round: u64,
    ) -> Outcome {
        peer.config.metrics.sample(BasicSummary::prep_processor_queue_size, requests.len() as u64);
        let database = Arc::clone(&peer.database);
        let database = database.read();
        let mut requests = requests.into_iter();
        while let Some(request) = requests.next() {
            let queued = now.since(request.received_at);
            peer.config.metrics.observe(AdvancedSummary::prep_processor_queue_time_ms, queued.0);
            if peer.stopping {
                peer.outbox.drop_request(&request.connection);
                continue;
            }
            if let Err(leave) = self.claim_here(peer, now, database.tree(), request.session, &request.connection) {
                peer.clients.held.unsent.extend(std::iter::once(request).chain(requests));
                return Err(leave);
            }
            if request.op == OpCode::SYNC {
                sync(peer, request, round, now, &database);
                continue;
            }
            match self.prepare_write(peer, now, database.tree(), &request, followers) {
                Some(Prepared::Txn { zxid, body, result_ops, .. }) => {
                    peer.append(zxid, body, Origin::Request { request, result_ops });
                }
                Some(Prepared::Refused(error)) => {
                    peer.log.in_flight.refuse(error, Origin::of(request), &database, now, &mut peer.outbox.wake);
                }
                Some(Prepared::EpochFull) => {
                    peer.clients.held.unsent.extend(std::iter::once(request).chain(requests));
                    return Err(epoch_is_full());
                }
                None => peer.outbox.drop_request(&request.connection),
            }
        }
        Ok(())
    }

    /// Whether there is memory for a write to wait for the disk.
    ///
    /// A full disk is no reason for an error: client libraries repeat a request only after a connection loss, so a lock whose release
    /// has failed would stay taken. A release is small, and always waits.
    fn find_room(&mut self, peer: &PeerState, request: &WriteRequest) -> bool {
        if !peer.disk_full {
            self.full_disk_bytes = 0;
            return true;
        }
        if matches!(request.op, OpCode::DELETE | OpCode::CLOSE_SESSION) {
            return true;
        }
        // The request is kept beside its txn.
        let bytes = self.full_disk_bytes + 2 * request.body.len() + WRITE_OVERHEAD_BYTES;
        if bytes > FULL_DISK_BYTES_MAX {
            return false;
        }
        self.full_disk_bytes = bytes;
        true
    }

    /// `None`: the connection is closed without a response. Its session has moved to another one, or the write cannot wait.
    fn prepare_write(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        tree: &Tree,
        request: &WriteRequest,
        followers: &BTreeSet<Sid>,
    ) -> Option<Prepared> {
        let WriteRequest { session, xid, op, ref connection, ref body, ref identities, .. } = *request;
        if !self.find_room(peer, request) {
            return None;
        }
        let requester = Requester { session, cxid: xid, identities, is_local: false };
        if self.is_local_here(session, connection.id) {
            if op == OpCode::CLOSE_SESSION {
                if let Some(local) = &mut self.local {
                    local.remove(session);
                }
                // The end of a local session needs no txn, so it is answered like a refusal.
                return Some(Prepared::Refused(ErrorCode::OK));
            }
            if !peer.quorum().local_sessions_upgrade || !makes_ephemeral(op, body) {
                let requester = Requester { is_local: true, ..requester };
                return Some(self.prepare(peer, now, tree, requester, Operation { op, body }, followers));
            }
            if self.upgrade(peer, now, tree, session).is_err() {
                return Some(Prepared::EpochFull);
            }
        }
        match self.sessions.get_mut(session) {
            Some(tracked) if !tracked.closing => {
                if !tracked.accept_from(connection.id) && op != OpCode::CLOSE_SESSION {
                    return None;
                }
                tracked.closing = op == OpCode::CLOSE_SESSION;
                Some(self.prepare(peer, now, tree, requester, Operation { op, body }, followers))
            }
            Some(_) | None => Some(self.prepare.refuse(now, tree, session, xid, error_without_session(peer, op))),
        }
    }

    /// Whether this is a global session that has not begun to close.
    pub(super) fn is_alive(&self, session: SessionId) -> bool {
        self.sessions.get(session).is_some_and(|session| !session.closing)
    }

    fn is_local_here(&self, session: SessionId, connection: ConnectionId) -> bool {
        self.local.as_ref().is_some_and(|local| local.is_here(session, connection))
    }

    /// Turns a local session into a global one.
    fn upgrade(&mut self, peer: &mut PeerState, now: Now, tree: &Tree, session: SessionId) -> Outcome {
        let Some(local) = self.local.as_mut().and_then(|local| local.remove(session)) else { return Ok(()) };
        let tracked = self.sessions.track(now, session, local.timeout);
        tracked.owner = local.owner;
        tracked.heartbeat = local.heartbeat;
        tracked.heartbeat.grant_lease(now.instant, local.timeout);
        let prepared = self.prepare.create_session(now, tree, session, local.timeout);
        propose(peer, prepared, Origin::NoClientRecorded)
    }

    /// A write or a sync of a client of the learner `here`. The caller answers a sync.
    pub(super) fn learner_request(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        here: SessionOwner,
        request: &LearnerRequest,
        followers: &BTreeSet<Sid>,
    ) -> Outcome {
        let LearnerRequest { session, cxid, op, .. } = *request;
        if op == OpCode::CREATE_SESSION {
            self.found_database(peer, now)?;
        }
        let database = Arc::clone(&peer.database);
        let database = database.read();
        let tree = database.tree();
        if let Some(tracked) = self.sessions.get_mut(session)
            && tracked.owner == Some(here)
            && tracked.needs_claim
        {
            tracked.needs_claim = false;
            // Apache servers send no claims, so the leader makes one for them.
            if !is_claim(request) {
                self.claim(peer, now, tree, session, Origin::NoClientRecorded)?;
            }
        }
        if op == OpCode::SYNC {
            return Ok(());
        }
        // Each forwarded request comes back as exactly one txn (zab.md 7).
        let prepared = match self.prepare_forwarded(peer, now, tree, here, request, followers) {
            Prepared::Refused(error) => self.prepare.refuse(now, tree, session, cxid, error),
            prepared => prepared,
        };
        let previous = peer.log.last;
        propose(peer, prepared, Origin::NoClientRecorded)?;
        if is_claim(request) && request.is_awaited_claim() {
            peer.log.in_flight.note_claim(previous, peer.log.last);
        }
        let is_closed_by_operator = op == OpCode::CLOSE_SESSION && cxid == 0;
        if is_closed_by_operator && self.sessions.get(session).is_some() {
            // Its client must not hear of that before it is committed.
            self.expiring.insert(session, peer.log.last);
        }
        Ok(())
    }

    /// Checks the session of a write that the learner `here` has forwarded, and makes its txn.
    fn prepare_forwarded(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        tree: &Tree,
        here: SessionOwner,
        request: &LearnerRequest,
        followers: &BTreeSet<Sid>,
    ) -> Prepared {
        let LearnerRequest { session, cxid, op, ref body, ref identities } = *request;
        if op == OpCode::CREATE_SESSION {
            let timeout = SessionTimeout(int(body).map_or(0, |(_, timeout_ms)| timeout_ms));
            self.sessions.track(now, session, timeout).owner = Some(here);
            return self.prepare.create_session(now, tree, session, timeout);
        }
        if op == OpCode::ERROR {
            // An observer master has noticed that the session has moved.
            return self.prepare.refuse(now, tree, session, cxid, ErrorCode::SESSION_MOVED);
        }
        if op.kind() != OpKind::Write {
            return self.prepare.refuse(now, tree, session, cxid, ErrorCode::UNIMPLEMENTED);
        }
        let identities = identities.as_deref().unwrap_or_default();
        let requester = Requester { session, cxid, identities, is_local: false };
        let operation = Operation { op, body };
        // With local sessions, only the server that has created a session may know it.
        let maybe_local = self.local.is_some() && !session.is_from(peer.me()) && !self.ended.contains(session);
        match self.sessions.get_mut(session) {
            Some(tracked) if !tracked.closing => {
                if let Some(SessionOwner::Kept(connection)) = tracked.owner {
                    // The client has moved to the learner while its connection here was held.
                    peer.abort_connection(connection);
                    tracked.owner = None;
                }
                // A client may end its session at any server where it was (client-protocol.md 3.4).
                if *tracked.owner.get_or_insert(here) == here || op == OpCode::CLOSE_SESSION {
                    tracked.closing = op == OpCode::CLOSE_SESSION;
                    self.prepare(peer, now, tree, requester, operation, followers)
                } else {
                    self.prepare.refuse(now, tree, session, cxid, ErrorCode::SESSION_MOVED)
                }
            }
            None if maybe_local => {
                let requester = Requester { is_local: true, ..requester };
                self.prepare(peer, now, tree, requester, operation, followers)
            }
            Some(_) | None => self.prepare.refuse(now, tree, session, cxid, error_without_session(peer, op)),
        }
    }

    /// Makes the txn of a write whose session may write.
    fn prepare(
        &mut self,
        peer: &PeerState,
        now: Now,
        tree: &Tree,
        requester: Requester<'_>,
        Operation { op, body }: Operation<'_>,
        followers: &BTreeSet<Sid>,
    ) -> Prepared {
        if op == OpCode::CLOSE_SESSION {
            peer.config.metrics.session_ends.fetch_add(1, Relaxed);
        }
        if op != OpCode::RECONFIG {
            return self.prepare.request(now, tree, requester, op, body);
        }
        self.prepare.reconfig(now, tree, requester, body, |request, zxid| {
            // A standalone server cannot be reconfigured (semantics.md 4.7).
            let membership = peer.members.membership.as_ref().ok_or(ErrorCode::UNIMPLEMENTED)?;
            let follows = |sid: Sid| sid == peer.me() || followers.contains(&sid);
            let next = next_members(membership, request, zxid, &peer.config.settings, follows)?;
            let Some(next) = next else { return Ok(None) };
            if let Err(reason) = peer.check_voter_sizes(&next, tree.memory_bytes()) {
                warn!(%reason, "refusing a reconfiguration: a new voter has too little memory");
                return Ok(None);
            }
            Ok(Some(next.text()))
        })
    }

    /// A client has moved to a learner with this session. Returns whether the session is valid. If so, it belongs to that
    /// learner, and its connection here is closed (client-protocol.md 3.4).
    pub(super) fn revalidate(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        owner: SessionOwner,
        session: SessionId,
        timeout: SessionTimeout,
    ) -> bool {
        if !self.is_alive(session) {
            return false;
        }
        let tracked = self.sessions.extend(now, session, timeout);
        if let Some(connection) = tracked.connection() {
            peer.abort_connection(connection);
        }
        tracked.owner = Some(owner);
        tracked.needs_claim = true;
        true
    }

    /// A learner has heard of these sessions. A client may have reconnected with a longer timeout than the log has, under an
    /// earlier leader.
    pub(super) fn touch(&mut self, now: Now, sessions: &[(SessionId, SessionTimeout)]) {
        for &(session, timeout) in sessions {
            if let Some(tracked) = self.sessions.get_mut(session) {
                tracked.timeout = tracked.timeout.max(timeout);
                tracked.heartbeat.touch(now.instant);
            }
        }
    }

    /// There is space on the disk again. Meanwhile clients may not have been read, or not been able to reconnect, so their timeouts
    /// restart, as after an election. A session needs a sign of life for each restart: otherwise a dead client would last as long as
    /// the disk keeps filling.
    pub(super) fn space_returned(&mut self, peer: &PeerState, now: Now) {
        let last_restart_at = self.space_returned_at.replace(now.instant);
        for (_, session) in self.sessions.iter() {
            let was_heard = last_restart_at.is_none_or(|at| session.heartbeat.heard_at() > at);
            let connection = session.connection().and_then(|id| peer.clients.connections.get(id));
            let waits_for_server = connection.is_some_and(|connection| connection.lock().waiting() > 0);
            if was_heard || waits_for_server {
                session.heartbeat.touch(now.instant);
            }
        }
    }

    pub(super) fn update_limits(&mut self, peer: &PeerState) {
        apply_limits(peer, &mut self.prepare, peer.database.read().tree());
    }

    /// Expires sessions, containers and znodes with a TTL. A session that is due lives on while `may_expire` is false for it.
    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now, may_expire: impl Fn(&Session) -> bool) -> Outcome {
        if peer.disk_full || peer.stopping {
            return Ok(());
        }
        // The voters change, and so do their limits.
        self.update_limits(peer);
        let has_caught_up = now.instant >= peer.pauses.expires_from();
        while has_caught_up && self.prepare.pace.has_room(now) {
            let Some(session) = self.sessions.expire_next(now, &may_expire) else { break };
            Event::SessionExpired { session }.report();
            peer.outbox.after_log(Output::SessionExpired(session));
            self.end_session(peer, now, session)?;
        }
        if let Some(local) = &mut self.local {
            local.expire(peer, now);
        }
        let database = Arc::clone(&peer.database);
        let database = database.read();
        while let Some(txn) = self.reaper.next_removal(now, &peer.config.settings, database.tree(), &mut self.prepare) {
            propose(peer, txn, Origin::NoClientRecorded)?;
        }
        Ok(())
    }

    /// An operator closes a session. To its client it has expired.
    pub(super) fn close_session(&mut self, peer: &mut PeerState, now: Now, session: SessionId) -> Outcome {
        if peer.disk_full || peer.stopping {
            return Ok(());
        }
        if let Some(local) = &mut self.local
            && local.close(peer, session)
        {
            return Ok(());
        }
        let Some(tracked) = self.sessions.get_mut(session) else { return Ok(()) };
        if tracked.closing {
            return Ok(());
        }
        tracked.closing = true;
        self.end_session(peer, now, session)
    }

    /// Ends a global session, which is marked as closing, without a request of its client.
    fn end_session(&mut self, peer: &mut PeerState, now: Now, session: SessionId) -> Outcome {
        let connection = self.sessions.get(session).and_then(Session::connection);
        if let Some(connection) = connection.and_then(|connection| peer.clients.connections.get(connection)) {
            peer.outbox.abort_client(connection);
        }
        peer.config.metrics.session_ends.fetch_add(1, Relaxed);
        let prepared = self.prepare.close_session(now, peer.database.read().tree(), session, 0);
        propose(peer, prepared, Origin::NoClientRecorded)?;
        self.expiring.insert(session, peer.log.last);
        Ok(())
    }

    /// Proposes a txn that changes nothing and belongs to no session, like that of a container which could not be removed.
    pub(super) fn propose_nothing(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let prepared = self.prepare.refuse(now, peer.database.read().tree(), SessionId::NONE, 0, ErrorCode::NO_NODE);
        propose(peer, prepared, Origin::NoClientRecorded)
    }

    /// When [`WriteCoordinator::tick`] is due. Nothing expires while the expiry cannot be logged.
    pub(super) fn next_deadline(&self, peer: &PeerState) -> Option<Instant> {
        if peer.disk_full || peer.stopping {
            return None;
        }
        let local = self.local.as_ref().and_then(|local| local.next_deadline(peer));
        let global = self.sessions.next_deadline().map(|at| at.max(peer.pauses.expires_from()));
        // The txns that no client has asked for are paced.
        let paced = self.prepare.pace.earliest(earliest(self.reaper.due(), global));
        [paced, local].into_iter().flatten().min()
    }
}

/// The error for a request of a session that has ended.
fn error_without_session(peer: &PeerState, op: OpCode) -> ErrorCode {
    let disabled = op == OpCode::RECONFIG && !peer.config.settings.reconfig;
    if disabled { ErrorCode::RECONFIG_DISABLED } else { ErrorCode::SESSION_EXPIRED }
}

fn propose(peer: &mut PeerState, prepared: Prepared, origin: Origin) -> Outcome {
    match prepared {
        Prepared::Txn { zxid, body, .. } => {
            peer.append(zxid, body, origin);
            Ok(())
        }
        Prepared::Refused(error) => unreachable!("only what a client sends is refused before it is a txn: {error:?}"),
        Prepared::EpochFull => Err(epoch_is_full()),
    }
}

fn epoch_is_full() -> Leave {
    Leave::because("the zxid counter of this epoch is exhausted; a new epoch is needed")
}

fn sync(peer: &mut PeerState, request: WriteRequest, round: u64, now: Now, database: &Database) {
    match Request::decode(OpCode::SYNC, &request.body) {
        Ok((_, Request::Sync(path))) => {
            let path = path.map(std::borrow::Cow::into_owned);
            let sync = SyncRequest { origin: Origin::of(request), path };
            let barrier = peer.sync_barrier(round);
            // On a full disk, writes may stay in flight for long, and no client has received a response to them.
            let stuck = peer.disk_full;
            peer.log.in_flight.sync(sync, barrier, stuck, database, now, &mut peer.outbox.wake);
        }
        Ok(_) | Err(_) => {
            peer.log.in_flight.refuse(ErrorCode::MARSHALLING, Origin::of(request), database, now, &mut peer.outbox.wake)
        }
    }
}
