//! What a server keeps in every role: the database, its place in the log, its clients, and what is in flight.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use bytes::Bytes;

use super::config::{EnsembleConfig, PeerConfig};
use super::local_sessions::LocalSessions;
use super::outbox::Outbox;
use super::role_status::{Mode, RoleStatus};
use super::snapshot_schedule::SnapshotSchedule;
use super::{OracleAnswer, Output, RecoveredState, ReloadedDatabase, SnapshotStart, TxnRecord};
use crate::database::pipeline::{
    Applied, ClientConnection, Database, DatabaseBuilder, ForwardedRequests, InFlight, InFlightItem, Origin,
    SharedDatabase, WriteRequest,
};
use crate::database::session::Heartbeat;
use crate::database::storage::Durable;
use crate::database::storage::epochs::{EpochFile, Epochs};
use crate::metrics::{AdvancedSummary, BasicSummary, SampleBatch};
use crate::replication::zab::{EnsembleRecord, History, HistoryState, LoggedTxn, Membership};
use crate::wire::id_table::IdTable;
use crate::wire::ids::{ConnectionId, Epoch, LinkId, Now, SessionId, Sid, Zxid};
use crate::wire::proto::ErrorCode;
use crate::wire::txn::TxnHeader;

/// A leader that could not be joined is passed over for at least so many times the wait for a better vote.
const AVOID_FINALIZE_WAITS: u64 = 5;

/// The end of a role.
#[derive(Debug)]
pub(super) struct Leave {
    /// The reason, for the operator.
    pub(super) reason: String,
    pub(super) next: AfterRole,
}

/// What follows the end of a role.
#[derive(Clone, Copy, Debug)]
pub(super) enum AfterRole {
    /// An election.
    Election,
    /// An election after this time, ms.
    Pause(u64),
    /// An election in which this leader is passed over for this time, ms.
    Avoid(Sid, u64),
    /// The next role without an election.
    HandOver(HandOver),
}

/// A leader has named its successor.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandOver {
    pub(super) successor: Sid,
    /// The old leader, if it stops.
    pub(super) stopping: Option<Sid>,
}

impl Leave {
    pub(super) fn because(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), next: AfterRole::Election }
    }

    pub(super) fn to(successor: Sid, stopping: Option<Sid>, reason: &str) -> Self {
        let next = AfterRole::HandOver(HandOver { successor, stopping });
        Self { reason: format!("{reason} server {}", successor.0), next }
    }

    /// Leaves, and stays out of elections for a while.
    pub(super) fn for_a_while(reason: &str, pause_ms: u64) -> Self {
        Self { reason: reason.to_owned(), next: AfterRole::Pause(pause_ms) }
    }

    /// Leaves a leader that this server cannot join. The next election would have the same result, so it passes that one over.
    pub(super) fn avoiding(leader: Sid, avoid_ms: u64, reason: &str) -> Self {
        Self { reason: reason.to_owned(), next: AfterRole::Avoid(leader, avoid_ms) }
    }
}

/// The result of handling an input. An error ends the role.
pub(super) type Outcome = Result<(), Leave>;

/// The snapshot for which the tree is being walked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WalkFor {
    /// A snapshot file on disk.
    File,
    /// A snapshot for a learner.
    Learner(LinkId),
}

/// A database that has replaced this server's, and is being written to disk.
#[derive(Debug)]
struct Installing {
    walk: u64,
    /// The last txn in the log before that.
    logged_before: Zxid,
}

/// What a server keeps in every role.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) config: PeerConfig,
    pub(super) database: SharedDatabase,
    pub(super) connections: IdTable<Arc<ClientConnection>>,
    pub(super) in_flight: InFlight,
    pub(super) forwarded: ForwardedRequests,
    /// The members of the ensemble; `None` on a standalone server.
    pub(super) membership: Option<Membership>,
    /// The oracle's last answer; `None` without an oracle.
    pub(super) oracle_answer: Option<OracleAnswer>,
    pub(super) history: History,
    pub(super) epochs: Epochs,
    /// The last txn in the log, or on its way there; -1 if the database is lost.
    pub(super) last_logged: Zxid,
    /// The log is synced up to here.
    pub(super) durable: Durable,
    /// The last txn that is known to be committed.
    pub(super) committed: Zxid,
    /// The last txn in the log that is known to be committed. Unlike `committed`, this is kept over a restart.
    pub(super) known_committed: Zxid,
    /// How far this server can vouch for its history.
    pub(super) history_state: HistoryState,
    /// On a standalone server with a member's data: their last txn, until this server has logged one of its own.
    pub(super) forks_after: Option<Zxid>,
    /// How many leaders this server has refused since it served last.
    pub(super) refusals: u32,
    /// The content of the file `ensembleRecord`.
    pub(super) record: EnsembleRecord,
    /// The newest epoch that a voter had accepted while this server led with an older one.
    pub(super) promised: Epoch,
    /// This server was an observer without a log, and has become a voter. Its database has to go to disk before it votes.
    pub(super) has_unlogged: bool,
    pub(super) snapshots: SnapshotSchedule,
    walk: Option<(u64, WalkFor)>,
    installing: Option<Installing>,
    /// How many epoch files are being written, and logs truncated. No new role begins before that is done.
    disk_work: usize,
    next_session: SessionId,
    next_link: u64,
    pub(super) random: fastrand::Rng,
    /// The size of the last proposal, the smallest and the largest, bytes.
    pub(super) proposal_bytes: Option<(usize, usize, usize)>,
    pub(super) disk_full: bool,
    pub(super) stopping: bool,
    /// The last status that was reported.
    pub(super) role_status: RoleStatus,
    pub(super) outbox: Outbox,
}

impl Core {
    pub(super) fn new(config: PeerConfig, recovered_state: RecoveredState, now: Now) -> Self {
        let RecoveredState { database, history: txns, durable, replayed_txns, epochs, committed, record } =
            recovered_state;
        let mut history = History::new(config.ensemble.as_ref().map_or(0, |ensemble| ensemble.history_txns));
        txns.into_iter().for_each(|(zxid, body)| history.push(zxid, body));
        let origin = fastrand::Rng::with_seed(config.seed).u64(..);
        let is_lost = durable.zxid() == Zxid(-1) || record.is_none();
        let mut core = Self {
            next_session: SessionId::first(config.sid, now.wall_ms.unsigned_abs(), origin),
            snapshots: SnapshotSchedule::new(config.snapshots, replayed_txns, config.seed),
            membership: config.ensemble.as_ref().map(|ensemble| ensemble.membership.clone()),
            random: fastrand::Rng::with_seed(config.seed),
            config,
            database,
            connections: IdTable::default(),
            in_flight: InFlight::default(),
            forwarded: ForwardedRequests::default(),
            history,
            epochs,
            last_logged: durable.zxid(),
            durable,
            committed: Zxid::ZERO,
            known_committed: Zxid::ZERO,
            oracle_answer: None,
            history_state: if is_lost { HistoryState::Lost } else { HistoryState::Known },
            forks_after: None,
            refusals: 0,
            record: record.unwrap_or_default(),
            has_unlogged: false,
            promised: 0,
            walk: None,
            installing: None,
            disk_work: 0,
            next_link: 0,
            proposal_bytes: None,
            disk_full: false,
            stopping: false,
            role_status: RoleStatus::default(),
            outbox: Outbox::default(),
        };
        core.note_committed(committed);
        core.infer_committed();
        core.recover_members(now);
        core
    }

    pub(super) const fn me(&self) -> Sid {
        self.config.sid
    }

    /// The settings of the ensemble. A standalone server must not ask.
    pub(super) fn ensemble(&self) -> &EnsembleConfig {
        match &self.config.ensemble {
            Some(ensemble) => ensemble,
            None => unreachable!("a standalone server has no ensemble"),
        }
    }

    /// An empty table of local sessions, if they are enabled.
    pub(super) fn local_sessions(&self) -> Option<LocalSessions> {
        let wanted = self.config.ensemble.as_ref().is_some_and(|ensemble| ensemble.local_sessions);
        wanted.then(|| LocalSessions::new(self, false))
    }

    /// How long a leader that was replaced by a reconfiguration waits for its followers to leave, ms.
    pub(super) fn leave_timeout_ms(&self) -> u64 {
        self.ticks_ms(self.ensemble().sync_limit)
    }

    /// How long a leader that could not be joined is passed over, ms: long enough for the others to elect another one.
    pub(super) fn avoid_ms(&self) -> u64 {
        self.config.tick_ms.max(AVOID_FINALIZE_WAITS * self.ensemble().election.finalize_ms)
    }

    pub(super) fn ticks_ms(&self, ticks: u32) -> u64 {
        self.config.tick_ms * u64::from(ticks)
    }

    /// How long a learner may be silent, ms: until it is synchronised, and from then on (zab.md 2).
    pub(super) fn timeout_ms(&self) -> (u64, u64) {
        let config = self.ensemble();
        (self.ticks_ms(config.init_limit), self.ticks_ms(config.sync_limit))
    }

    /// The last zxid of this server's history, for votes: the last logged txn, or the beginning of an epoch.
    pub(super) fn last_zxid(&self) -> Zxid {
        if self.last_logged == Zxid(-1) {
            self.last_logged
        } else {
            self.last_logged.max(self.database.read().last_zxid())
        }
    }

    /// An epoch file is written.
    pub(super) fn epoch_written(&mut self, file: EpochFile, epoch: Epoch) {
        self.disk_work_done();
        assert!(epoch >= self.epochs.accepted, "{file:?} epoch {epoch} breaks a promise: {:?}", self.epochs);
        match file {
            EpochFile::Accepted => self.epochs.accepted = epoch,
            EpochFile::Current => {
                assert!(epoch == self.epochs.accepted, "epoch {epoch} is joined and not accepted: {:?}", self.epochs);
                self.epochs.current = epoch;
            }
        }
    }

    /// Reports this server's role.
    pub(super) fn report_status(&mut self, role_status: RoleStatus) {
        if role_status.epoch > 0 {
            self.forget_reported();
        }
        self.role_status = RoleStatus { membership: self.membership.clone(), ..role_status };
        self.outbox.push(Output::RoleStatus(Arc::new(self.role_status.clone())));
    }

    pub(super) fn new_link(&mut self) -> LinkId {
        self.next_link += 1;
        LinkId(self.next_link)
    }

    /// The next id for a session of a client of this server.
    pub(super) fn new_session(&mut self, is_taken: impl Fn(SessionId) -> bool) -> SessionId {
        let database = Arc::clone(&self.database);
        let database = database.read();
        while is_taken(self.next_session) || database.sessions().contains_key(&self.next_session) {
            self.next_session = self.next_session.next();
        }
        let session = self.next_session;
        self.next_session = session.next();
        session
    }

    /// Logs the next txn. It is applied once it is committed.
    pub(super) fn log(&mut self, zxid: Zxid, body: TxnRecord, origin: Origin) {
        self.note_members(&body);
        self.snapshots.logged(body.len() as u64);
        self.last_logged = zxid;
        let (bytes, known) = (body.len(), self.proposal_bytes);
        self.proposal_bytes =
            Some(known.map_or((bytes, bytes, bytes), |(_, min, max)| (bytes, min.min(bytes), max.max(bytes))));
        if self.keeps_log() {
            self.outbox.log(zxid, body.clone());
        }
        self.in_flight.push(InFlightItem::Txn { zxid, body, origin });
    }

    /// The log is synced up to `durable`. Members of an ensemble acknowledge these txns now: their ages go into a metric.
    pub(super) fn log_synced(&mut self, now: Now, durable: Durable) {
        let (before, upto) = (self.durable.zxid(), durable.zxid());
        self.durable = self.durable.max(durable);
        if self.config.ensemble.is_none() || self.observes() {
            return;
        }
        // Txns may be committed by a quorum without this server, and then they are applied already.
        let applied = self.history.after(before).map(|(zxid, txn)| (*zxid, txn));
        let in_flight = self.in_flight.txns().skip_while(|(zxid, _)| *zxid <= before);
        let mut ages = SampleBatch::new(&self.config.metrics, &[AdvancedSummary::proposal_ack_creation_latency]);
        for (zxid, txn) in applied.chain(in_flight).take_while(|(zxid, _)| *zxid <= upto) {
            ages.extend(age_ms(now, txn));
            if self.role_status.mode == Mode::Leader {
                self.observe_ack(now, self.me(), zxid);
            }
        }
    }

    /// A server has synced its log up to this txn. The age of each n-th txn goes into that server's `ack_latency`.
    pub(super) fn observe_ack(&self, now: Now, server: Sid, zxid: Zxid) {
        let every = self.ensemble().ack_latency_every;
        if every == 0 || !zxid.0.unsigned_abs().is_multiple_of(every) {
            return;
        }
        // If a quorum has acknowledged it before, it is applied already.
        let applied = self.history.back_from(zxid).next().filter(|(of, _)| *of == zxid).map(|(_, txn)| txn);
        let txn = applied.or_else(|| self.in_flight.txns().find(|(of, _)| *of == zxid).map(|(_, txn)| txn));
        if let Some(age_ms) = txn.and_then(|txn| age_ms(now, txn)) {
            self.config.metrics.learners.of(server).ack_latency.add(age_ms);
        }
    }

    /// Everything up to `upto` is committed. A leader decides that when a quorum has synced it; a learner hears it from its
    /// leader; on a standalone server it is what the log has synced.
    pub(super) fn commit(&mut self, upto: Zxid) {
        self.committed = self.committed.max(upto);
        self.note_committed(upto);
        self.commit_members(upto);
    }

    /// Whether txns and snapshots go to disk now. An observer may work without (EN-23).
    pub(super) fn keeps_log(&self) -> bool {
        self.wants_log() && !self.has_unlogged
    }

    /// Whether txns and snapshots should go to disk in this server's present role among the members.
    pub(super) fn wants_log(&self) -> bool {
        self.config.ensemble.as_ref().is_none_or(|config| config.observer_writes || !self.observes())
    }

    /// If this server was an observer without a log and has become a voter, it writes its database to disk. That waits until no
    /// older snapshot is being written.
    pub(super) fn write_unlogged(&mut self, now: Now, wake: &mut Vec<Waker>) {
        self.has_unlogged &= self.wants_log();
        if self.has_unlogged && self.walk.is_none() {
            let _nobody_is_connected = self.apply(now, self.last_logged, &[], wake);
            let database = Arc::clone(&self.database);
            let walk = self.begin_file(&mut database.write());
            self.installing = walk.map(|walk| Installing { walk, logged_before: self.durable.zxid() });
            self.has_unlogged = self.installing.is_none();
        }
    }

    /// Applies everything in flight up to `upto`, and begins a snapshot if one is due. `latencies` are the metrics that get the
    /// age of each txn.
    pub(super) fn apply(
        &mut self,
        now: Now,
        upto: Zxid,
        latencies: &[AdvancedSummary],
        wake: &mut Vec<Waker>,
    ) -> Applied {
        if !self.in_flight.is_ready(upto) {
            return Applied::default();
        }
        let (keeps, keeps_log) = (self.config.ensemble.is_some(), self.keeps_log());
        let database = Arc::clone(&self.database);
        let mut database = database.write();
        let history = &mut self.history;
        let metrics = &self.config.metrics;
        let mut ages = SampleBatch::new(metrics, latencies);
        let keep = move |zxid, body: Bytes, time_ms| {
            ages.extend(ms_since(now, time_ms));
            if keeps {
                history.push(zxid, body);
            }
        };
        let applied = self.in_flight.apply(upto, &mut database, &mut self.forwarded, now, keep, wake);
        if applied.txns > 0 {
            metrics.sample(BasicSummary::commit_commit_proc_req_queued, applied.txns as u64);
            metrics.own_commits.fetch_add(applied.own_txns as u64, Relaxed);
        }
        if self.snapshots.is_due() && self.walk.is_none() && keeps_log {
            self.begin_file(&mut database);
        }
        applied
    }

    /// If this server serves and a snapshot is due, begins it without waiting for the next txn.
    pub(super) fn begin_due_snapshot(&mut self) {
        if !self.snapshots.is_due() {
            return;
        }
        let in_service = self.role_status.epoch > 0 || self.role_status.mode == Mode::Standalone;
        if in_service && self.walk.is_none() && self.keeps_log() {
            let database = Arc::clone(&self.database);
            let _walk = self.begin_file(&mut database.write());
        }
    }

    /// Begins to write a snapshot file. Returns the number of its tree walk; `None` while the tree is walked for another
    /// snapshot.
    pub(super) fn begin_file(&mut self, database: &mut Database) -> Option<u64> {
        let start = self.begin_walk(database, WalkFor::File)?;
        let walk = start.walk;
        self.snapshots.begun();
        self.outbox.after_log(Output::RollLog);
        self.outbox.after_log(Output::WriteSnapshot(start));
        Some(walk)
    }

    /// Begins to walk the tree for a snapshot. An input tells the end of the walk. `None` while another walk is under way.
    pub(super) fn begin_walk(&mut self, database: &mut Database, whom: WalkFor) -> Option<SnapshotStart> {
        let mut head = Vec::new();
        let walk = database.begin_snapshot(&mut head)?;
        self.walk = Some((walk, whom));
        Some(SnapshotStart { walk, zxid: database.last_zxid(), digest: database.snapshot_digest(), head })
    }

    /// Whether a snapshot is being sent to a learner.
    pub(super) const fn walks_for_learner(&self) -> bool {
        matches!(self.walk, Some((_, WalkFor::Learner(_))))
    }

    /// A tree walk has ended. Returns its snapshot, unless the tree has been replaced.
    pub(super) fn end_walk(&mut self, number: u64) -> Option<WalkFor> {
        self.database.write().end_snapshot(number);
        self.walk.take_if(|(walk, _)| *walk == number).map(|(_, whom)| whom)
    }

    /// A snapshot file is written, or could not be written.
    pub(super) fn snapshot_written(&mut self, number: u64, durable: Option<Durable>) {
        let _this_file = self.end_walk(number);
        if let Some(installing) = self.installing.take_if(|installing| installing.walk == number) {
            match durable {
                Some(durable) => self.installed(&installing, durable),
                None => self.outbox.push(Output::Fail(
                    "the database that takes the place of this server's cannot be written to disk".to_owned(),
                )),
            }
        }
    }

    fn installed(&mut self, installing: &Installing, durable: Durable) {
        self.durable = durable;
        if installing.logged_before > self.last_logged {
            // These txns were never committed. After a restart, they must not be replayed on the leader's database.
            self.outbox.after_log(Output::DiscardAbove(self.last_logged));
        }
    }

    /// Another database replaces this server's. It is written to disk before anything is logged after it.
    pub(super) fn take_over(&mut self, now: Now, load: DatabaseBuilder) {
        let before = match &self.installing {
            Some(earlier) => earlier.logged_before,
            // The remains of a lost or replaced database may have any zxid.
            None if self.history_state != HistoryState::Known => Zxid(i64::MAX),
            None => self.last_logged,
        };
        let logged_before = before.max(self.last_logged);
        if self.history_state == HistoryState::Replaceable {
            self.known_committed = Zxid::ZERO;
        }
        self.install(now, load, Vec::new());
        if !self.keeps_log() {
            return;
        }
        let database = Arc::clone(&self.database);
        let walk = self.begin_file(&mut database.write());
        self.installing = walk.map(|walk| Installing { walk, logged_before });
    }

    /// The log was truncated, and this database is left.
    pub(super) fn take_truncated(&mut self, now: Now, restored: ReloadedDatabase) {
        self.install(now, restored.load, restored.history);
        self.durable = restored.durable;
    }

    /// Replaces the database. Nothing is in flight, and no client is connected.
    fn install(&mut self, now: Now, load: DatabaseBuilder, history: Vec<LoggedTxn>) {
        self.last_logged = load.last_zxid();
        self.history.clear();
        history.into_iter().for_each(|(zxid, body)| self.history.push(zxid, body));
        self.walk = None;
        self.database.write().install(load);
        self.reload_members(now);
    }

    /// Whether a snapshot file is being written. Until it has its final name, nothing may be truncated or replaced.
    pub(super) const fn is_writing_file(&self) -> bool {
        matches!(self.walk, Some((_, WalkFor::File)))
    }

    /// Whether a database that has replaced this server's is not on disk yet.
    pub(super) const fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Begins work on disk. [`Core::disk_work_done`] has to follow.
    pub(super) fn disk_work(&mut self, output: Output) {
        self.disk_work += 1;
        self.outbox.after_log(output);
    }

    pub(super) const fn disk_work_done(&mut self) {
        self.disk_work = self.disk_work.saturating_sub(1);
    }

    /// Whether the whole log is synced, if this server has one.
    pub(super) fn is_log_synced(&self) -> bool {
        !self.keeps_log() || self.durable.zxid() >= self.last_logged
    }

    /// Whether no work on disk is under way that a new role has to wait for, except for the log.
    pub(super) fn is_free(&self) -> bool {
        self.disk_work == 0 && self.installing.is_none()
    }

    /// Whether everything that this server has begun to write is on disk.
    pub(super) fn is_settled(&self) -> bool {
        self.is_free() && !self.has_unlogged && self.is_log_synced()
    }

    /// Closes a client's connection after everything that was sent on it.
    pub(super) fn close_connection(&mut self, connection: Option<ConnectionId>, wake: &mut Vec<Waker>) {
        if let Some(connection) = connection.and_then(|connection| self.connections.remove(connection)) {
            wake.extend(connection.lock().close());
        }
    }

    /// Opens a connection for an existing session. Its reads come after the writes that the session has in flight: a client
    /// that has lost its connection comes back to see whether its writes have succeeded.
    pub(super) fn open_connection(
        &mut self,
        connection: &Arc<ClientConnection>,
        (session, timeout_ms): (SessionId, i32),
        heartbeat: Arc<Heartbeat>,
        read_only: Option<bool>,
        wake: &mut Vec<Waker>,
    ) {
        // On a learner, the writes of its clients are in `forwarded` until they come back from the leader.
        let learns = matches!(self.role_status.mode, Mode::Follower | Mode::Observer);
        // On a full disk, writes may stay in flight for long, and no client has an answer to them. So reads do not wait for
        // them.
        let behind = if learns {
            self.forwarded.has_request_of(session)
        } else {
            !self.disk_full && self.in_flight.has_request_of(session)
        };
        wake.extend(connection.open(session, timeout_ms, heartbeat, read_only, behind));
        let origin = Origin::Reconnected(Arc::clone(connection));
        match (behind, learns) {
            (false, _) => {}
            (true, true) => self.forwarded.push_answer(ErrorCode::OK, origin),
            (true, false) => self.in_flight.push(InFlightItem::Answer { error: ErrorCode::OK, origin }),
        }
    }

    /// Warns if a client at another address takes over a session, whose old connection is closed then.
    pub(super) fn warn_of_takeover(&self, session: SessionId, old: Option<ConnectionId>, client: &ClientConnection) {
        let old = old.and_then(|old| self.connections.get(old)).map(|connection| connection.address());
        if let Some(old) = old.filter(|old| old.ip() != client.address().ip()) {
            tracing::warn!(%session, %old, new = %client.address(), "a client at another address wants this session: its old connection is closed");
        }
    }

    /// Closes a client's connection at once.
    pub(super) fn cut_connection(&mut self, connection: Option<ConnectionId>, wake: &mut Vec<Waker>) {
        if let Some(connection) = connection.and_then(|connection| self.connections.remove(connection)) {
            wake.extend(connection.lock().cut());
        }
    }

    /// This server does not serve any more: it closes all connections of clients, and answers none of the requests in flight.
    pub(super) fn cut_clients(&mut self, wake: &mut Vec<Waker>) {
        for connection in self.connections.take_all() {
            wake.extend(connection.lock().cut());
        }
        self.forwarded.abandon();
        self.in_flight.abandon();
    }
}

/// The age of a txn. `None` if it comes from the future, because the clocks of two servers differ.
pub(super) fn age_ms(now: Now, txn: &[u8]) -> Option<u64> {
    let (_, TxnHeader { time_ms, .. }) = TxnHeader::decode(txn).ok()?;
    ms_since(now, time_ms)
}

fn ms_since(now: Now, time_ms: i64) -> Option<u64> {
    u64::try_from(now.wall_ms.checked_sub(time_ms)?).ok()
}

/// Closes a connection without an answer to what it asked.
pub(super) fn drop_request(connection: &ClientConnection, wake: &mut Vec<Waker>) {
    connection.statistics().outstanding.fetch_sub(1, Relaxed);
    wake.extend(connection.lock().cut());
}

/// Closes the connections of these requests, because this server cannot order writes.
pub(super) fn refuse_all(requests: &[WriteRequest], wake: &mut Vec<Waker>) -> Outcome {
    requests.iter().for_each(|request| drop_request(&request.connection, wake));
    Ok(())
}
