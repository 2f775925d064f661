//! The database of a server: its tree, the watches on it, the sessions, and the last applied zxid.

mod event_run;
mod limits;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::task::Waker;

use parking_lot::{Mutex, RwLock};
use tracing::error;

use self::event_run::EventRun;
pub use self::limits::DatabaseLimits;
use super::audit::ephemeral_deleted;
use super::client_connection::{ClientConnection, ConnectionState};
use super::trace::Tracer;
use crate::config::Config;
use crate::database::auth::{AuthConfig, Identity, PathAccess, SessionPasswords};
use crate::database::pipeline::digest_check::{DigestAuthor, DigestCheck, TreeVerdict};
use crate::database::session::TxnTimeline;
use crate::database::storage::snapshot::SnapshotDigest;
use crate::database::tree::{ChangeListener, SecretZnode, Tree, TreeChange, WalkProgress, ZnodeOwner};
use crate::database::watch::{WatchKind, WatchTable, WatcherId};
use crate::metrics::{CachedNamespace, Counter, Metrics, Namespaces, OverloadMetrics};
use crate::pulse::Pulse;
use crate::time::{AtomicOptionInstant, Instant, SessionTimeout, WallTime};
use crate::wire::ids::{SessionId, SnapshotId, Zxid};
use crate::wire::proto::{EventType, OpCode, Perms, Stat, StoredAcl, put_event};
use crate::wire::txn::{LogEntry, Txn, TxnDigest, TxnHeader};

/// The database, as it is shared: connections read it, and the event loop applies txns.
///
/// Lock order: the database, its watches, connections. Only a thread that holds the database lock may lock watches and
/// connections together. So the event loop, which locks the database exclusively, never waits for such a thread.
pub type SharedDatabase = Arc<RwLock<Database>>;

/// The database of a server.
#[derive(Debug)]
pub struct Database {
    tree: Tree,
    last_zxid: Zxid,
    /// The sessions of the log and the snapshots, with their timeouts.
    sessions: BTreeMap<SessionId, SessionTimeout>,
    /// When txns were applied, and sessions began.
    pub timeline: TxnTimeline,
    /// See [`Database::confirmed_at`].
    confirmed_at: AtomicOptionInstant,
    watchers: Mutex<Watchers>,
    auth: Arc<AuthConfig>,
    /// Counts the changes of `auth`, from 1.
    pub(super) auth_version: u32,
    digests: DigestLog,
    settings: Arc<Config>,
    /// The user who runs this server.
    audit_user: Box<str>,
    metrics: Arc<Metrics>,
    /// The progress of the server, of which each change of a znode is a step.
    pub pulse: Arc<Pulse>,
    tracer: Arc<Tracer>,
    /// The namespace of the last write.
    written: CachedNamespace,
    pub(super) digest_check: DigestCheck,
    /// See [`Database::set_zkd_digests_after`].
    zkd_digests_after: Option<Zxid>,
    /// The number of the last snapshot: see [`Database::begin_snapshot`].
    last_snapshot: u64,
    file_snapshot: Option<FileSnapshot>,
    limits: DatabaseLimits,
    /// Whether [`Database::close_largest_watchers`] may have something to do.
    has_excess_watches: AtomicBool,
    /// How far the watches exceed their share, bytes. The other shares cannot borrow that memory.
    excess_watch_bytes: AtomicU64,
    /// The memory of the client connections, as the I/O layer last reported it.
    connection_bytes: AtomicU64,
    /// See [`Database::leader_knows_clickhouse`].
    leader_knows_clickhouse: bool,
    /// See [`Database::stats`].
    stats: Vec<Option<Stat>>,
}

/// The snapshot that is being written to a file.
#[derive(Clone, Copy, Debug)]
struct FileSnapshot {
    snapshot: SnapshotId,
    /// Whether the next snapshot is due, and waits for this one.
    is_awaited: bool,
}

/// An earlier tree digest, which the four-letter word `hash` prints.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DigestSample {
    /// The last txn before it was computed.
    pub zxid: Zxid,
    /// The digest of the tree.
    pub digest: u64,
}

/// Earlier tree digests, one every 128 txns, and how often a digest differed from the leader's.
#[derive(Debug, Default)]
pub struct DigestLog {
    samples: VecDeque<DigestSample>,
    /// The number of txns after which the tree's digest differed from the one in the txn, and nothing excused that.
    pub mismatches: u64,
    /// The number of txns after which the tree's digest equalled the one in the txn.
    pub matches: u64,
    /// The last txn whose digest was compared. Failed requests have none.
    pub last_compared: Zxid,
}

const DIGEST_SAMPLE_ZXIDS: u32 = 128;
const DIGEST_SAMPLES_MAX: usize = 1024;

impl DigestLog {
    /// The digests, oldest first.
    pub fn samples(&self) -> impl Iterator<Item = DigestSample> + '_ {
        self.samples.iter().copied()
    }

    fn note(&mut self, zxid: Zxid, digest: u64) {
        if !zxid.counter().is_multiple_of(DIGEST_SAMPLE_ZXIDS) {
            return;
        }
        if self.samples.len() == DIGEST_SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(DigestSample { zxid, digest });
    }
}

/// The watches, and the connection of each watcher id.
#[derive(Debug)]
pub(super) struct Watchers {
    table: WatchTable,
    /// By watcher id; `None` for an id that is in `free`.
    connections: Vec<Option<Arc<ClientConnection>>>,
    free: Vec<WatcherId>,
}

impl Database {
    /// A database with a tree that has applied all txns up to `last_zxid`.
    #[must_use]
    pub fn new(
        tree: Tree,
        sessions: BTreeMap<SessionId, SessionTimeout>,
        last_zxid: Zxid,
        auth: Arc<AuthConfig>,
    ) -> Self {
        let table = WatchTable::new(tree.options().hash_seed);
        let watchers = Mutex::new(Watchers { table, connections: Vec::new(), free: Vec::new() });
        Self {
            tree,
            last_zxid,
            sessions,
            timeline: TxnTimeline::default(),
            confirmed_at: AtomicOptionInstant::default(),
            watchers,
            auth,
            auth_version: 1,
            digests: DigestLog::default(),
            settings: Arc::default(),
            audit_user: Box::default(),
            metrics: Arc::default(),
            pulse: Arc::default(),
            tracer: Arc::default(),
            written: None,
            digest_check: DigestCheck::default(),
            zkd_digests_after: None,
            last_snapshot: 0,
            file_snapshot: None,
            limits: DatabaseLimits::NONE,
            has_excess_watches: AtomicBool::new(false),
            excess_watch_bytes: AtomicU64::new(0),
            connection_bytes: AtomicU64::new(0),
            leader_knows_clickhouse: false,
            stats: Vec::new(),
        }
    }

    /// Whether the tree may contain effects of txns after the last one.
    #[must_use]
    pub fn is_fuzzy(&self) -> bool {
        self.digest_check.is_fuzzy()
    }

    /// What the last digest in a txn or snapshot has said about the tree.
    #[must_use]
    pub const fn tree_verdict(&self) -> TreeVerdict {
        self.digest_check.verdict()
    }

    /// See [`DigestCheck::limit_fuzziness`].
    pub(crate) fn limit_fuzziness(&mut self, last: Zxid) {
        self.digest_check.limit_fuzziness(last);
    }

    /// Records that the new leader, which may be this server, is a zkd server and writes all txns after this zxid. `None` for an
    /// Apache leader.
    pub const fn set_zkd_digests_after(&mut self, zxid: Option<Zxid>) {
        self.zkd_digests_after = zxid;
    }

    /// The digest that a snapshot of the current tree contains; `None` if digests are disabled.
    #[must_use]
    pub fn snapshot_digest(&self) -> Option<SnapshotDigest> {
        if !self.tree.options().digest {
            return None;
        }
        // The digest of a tree between two txns has no meaning, but Apache does not read a snapshot without one.
        if self.is_fuzzy() {
            return Some(SnapshotDigest::UNKNOWN);
        }
        Some(SnapshotDigest { zxid: self.last_zxid, version: TxnDigest::VERSION, tree: self.tree.digest() })
    }

    /// Writes the configuration of the ensemble to `/zookeeper/config`, where clients read it.
    pub fn publish_config(&mut self, text: &str, version: i64, wall: WallTime) {
        self.tree.publish_config(text, version, wall.unix_millis());
    }

    /// The tree.
    #[must_use]
    pub const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// The last txn applied.
    #[must_use]
    pub const fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// The sessions of the log, with their timeouts.
    #[must_use]
    pub const fn sessions(&self) -> &BTreeMap<SessionId, SessionTimeout> {
        &self.sessions
    }

    /// Ends all sessions, and deletes their ephemeral znodes as a txn with this zxid would. The last zxid stays, and no watch fires.
    pub(crate) fn end_all_sessions(&mut self, zxid: Zxid) {
        // A tool does not know the server's settings, so in its tree a TTL looks like a session.
        let is_session = |owner: &SessionId| self.sessions.contains_key(owner) || !ZnodeOwner::may_be_ttl(owner.0);
        let owners: Vec<_> = self.tree.ephemeral_sessions().filter(is_session).collect();
        // All deletions have the same zxid, so their order does not matter.
        for session in owners {
            let header = TxnHeader { session, cxid: 0, zxid, time_ms: 0, op: OpCode::CLOSE_SESSION };
            self.tree.apply(&header, &Txn::CloseSession(None), &mut (), &mut Vec::new());
        }
        self.sessions.clear();
    }

    /// Replaces the tree and the sessions with those that a leader has sent or that are left after a truncation. No watch fires, so
    /// all connections must be closed. Snapshots that are being written or sent are aborted.
    pub fn install(&mut self, load: super::DatabaseBuilder) {
        self.digest_check = load.digest_check;
        self.last_zxid = load.last_zxid();
        self.file_snapshot = None;
        (self.tree, self.sessions, self.timeline) = load.into_parts();
    }

    /// Frees the tree until [`Database::install`] brings another.
    pub fn drop_tree(&mut self) {
        self.tree = Tree::new(self.tree.options());
    }

    /// The time that the leases of sessions depend on: see [`Heartbeat`](crate::database::session::Heartbeat). `None` if there are no
    /// leases: this server expires sessions alone, or its leader confirms nothing.
    #[must_use]
    pub fn confirmed_at(&self) -> Option<Instant> {
        // A lease that was frozen before this confirmation must be seen as frozen.
        self.confirmed_at.load(Acquire)
    }

    /// Sets [`Database::confirmed_at`].
    pub fn confirm(&self, confirmed_at: Option<Instant>) {
        self.confirmed_at.store(confirmed_at, Release);
    }

    /// How clients authenticate, and what ACLs allow.
    #[must_use]
    pub const fn auth(&self) -> &Arc<AuthConfig> {
        &self.auth
    }

    /// Whether the database is still to be founded: it has no session and no generated secret, and no client has changed it.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.sessions().is_empty() && self.tree().is_untouched() && SecretZnode::secret_in(self.tree()).is_none()
    }

    /// The passwords of sessions.
    #[must_use]
    pub fn session_passwords(&self) -> SessionPasswords<'_> {
        SessionPasswords::new(&self.auth.confinement.config.session_secrets, self.tree())
    }

    /// Replaces the passwords and rules. Connections keep the identities that they have proven.
    pub fn set_auth(&mut self, auth: Arc<AuthConfig>) {
        self.metrics.overload.violations.lock().retain(|rule, _| auth.confinement.config.rules.contains_key(rule));
        self.auth = auth;
        self.auth_version = self.auth_version.wrapping_add(1);
    }

    /// The traces that are running.
    #[must_use]
    pub const fn tracer(&self) -> &Arc<Tracer> {
        &self.tracer
    }

    /// Sets the metrics in which reads and writes are counted.
    pub fn set_metrics(&mut self, metrics: &Arc<Metrics>) {
        self.metrics = Arc::clone(metrics);
    }

    pub(super) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// The metrics that count reads and writes by namespace.
    #[must_use]
    pub fn namespaces(&self) -> &Arc<Namespaces> {
        self.metrics.namespaces()
    }

    /// Counts the requests that reach a limit.
    #[must_use]
    pub fn overload(&self) -> &OverloadMetrics {
        &self.metrics.overload
    }

    /// Whether the current leader can prepare ClickHouse's additional writes. Apache servers cannot.
    #[must_use]
    pub const fn leader_knows_clickhouse(&self) -> bool {
        self.leader_knows_clickhouse
    }

    /// Records whether the new leader, which may be this server, has the features of ClickHouse Keeper.
    pub const fn set_leader_knows_clickhouse(&mut self, leader_knows_clickhouse: bool) {
        self.leader_knows_clickhouse = leader_knows_clickhouse;
    }

    /// What the server does by itself is in the audit log under the name of `user`.
    pub fn audit_as(&mut self, user: &str) {
        self.audit_user = user.into();
    }

    /// Whether there is an audit log.
    #[must_use]
    pub fn audits(&self) -> bool {
        self.settings.audit
    }

    /// Logs the ephemerals that are deleted with a session.
    fn audit_session_end(&self, entry: &LogEntry<'_>) {
        if !matches!(entry.txn, Txn::CloseSession(_)) || !self.audits() {
            return;
        }
        let session = entry.header.session;
        for path in self.tree.unsorted_ephemerals_of(session) {
            ephemeral_deleted(&self.audit_user, session, &path);
        }
    }

    /// Earlier tree digests.
    #[must_use]
    pub const fn digests(&self) -> &DigestLog {
        &self.digests
    }

    /// Calls `look` with the watches.
    pub fn with_watches<T>(&self, look: impl FnOnce(&WatchTable) -> T) -> T {
        look(&self.watchers.lock().table)
    }

    /// Calls `change` with the watches.
    pub(super) fn with_watches_mut<T>(&self, change: impl FnOnce(&mut WatchTable) -> T) -> T {
        change(&mut self.watchers.lock().table)
    }

    /// The connection of a watcher, if it is still open.
    #[must_use]
    pub fn watcher(&self, id: WatcherId) -> Option<Arc<ClientConnection>> {
        self.watchers.lock().connections.get(id.0 as usize).cloned().flatten()
    }

    /// Calls `act` with the watches and the connection's watcher id, which the first call assigns.
    pub(super) fn watch<T>(
        &self,
        connection: &Arc<ClientConnection>,
        state: &mut ConnectionState,
        act: impl FnOnce(&mut WatchTable, WatcherId) -> T,
    ) -> T {
        let mut watchers = self.watchers.lock();
        let id = match state.watcher {
            Some(id) => id,
            None => *state.watcher.insert(watchers.admit(connection)),
        };
        act(&mut watchers.table, id)
    }

    /// Removes the watches of a closed connection.
    pub(super) fn forget_watcher(&self, id: WatcherId) {
        let mut watchers = self.watchers.lock();
        watchers.table.remove_watcher(id);
        watchers.connections[id.0 as usize] = None;
        watchers.free.push(id);
    }

    /// Applies one txn and triggers the watches on the changed znodes. Connections that have to be woken to send events
    /// are added to `wake`.
    pub fn apply(&mut self, entry: &LogEntry<'_>, wake: &mut Vec<Waker>) {
        self.audit_session_end(entry);
        if self.tree.walks().len() > 0 {
            self.tree.limit_old_records(self.old_version_bytes_max());
        }
        let Self { tree, watchers, auth, stats, metrics, pulse, written, tracer, .. } = self;
        stats.clear();
        let watchers = watchers.get_mut();
        let zxid = entry.header.zxid;
        // The rules of applications and traces look at the path of each event.
        let has_runs = matches!(entry.txn, Txn::Multi(_) | Txn::CloseSession(_))
            && !watchers.table.is_empty()
            && auth.confinement.is_empty()
            && !tracer.is_on();
        let run = if has_runs { Some(Box::default()) } else { None };
        let mut trigger =
            WatchTrigger { watchers, auth, zxid, triggered: Vec::new(), run, wake, metrics, pulse, written, tracer };
        tree.apply(&entry.header, &entry.txn, &mut trigger, stats);
        if let Some(run) = &mut trigger.run {
            run.deliver(trigger.watchers, trigger.wake);
        }
        self.apply_outside_tree(entry);
    }

    /// The Stat of each znode that the last txn changed, right after that txn, in the order of its parts.
    pub(super) fn stats(&self) -> &[Option<Stat>] {
        &self.stats
    }

    /// Applies what a txn changes outside of the tree.
    fn apply_outside_tree(&mut self, entry: &LogEntry<'_>) {
        self.timeline.note_session(entry);
        let session = entry.header.session;
        match entry.txn {
            Txn::CreateSession(timeout_ms) => {
                self.sessions.insert(session, SessionTimeout(timeout_ms));
            }
            Txn::CloseSession(_) => {
                self.sessions.remove(&session);
            }
            _ => {}
        }
        self.last_zxid = self.last_zxid.max(entry.header.zxid);
        if self.tree.options().digest {
            self.compare_digest(entry);
        }
    }

    fn compare_digest(&mut self, entry: &LogEntry<'_>) {
        let zxid = entry.header.zxid;
        let digest = self.tree.digest();
        self.digests.note(zxid, digest);
        let author = match self.zkd_digests_after {
            Some(start) if zxid > start => DigestAuthor::Zkd,
            Some(_) | None => DigestAuthor::MaybeApache,
        };
        let verdict = self.digest_check.judge_txn(&self.tree, entry, author);
        if verdict != TreeVerdict::Unverified {
            self.digests.last_compared = zxid;
        }
        match verdict {
            TreeVerdict::Matches => self.digests.matches += 1,
            TreeVerdict::Differs => {
                self.digests.mismatches += 1;
                if self.digests.mismatches == 1 {
                    let said = entry.digest.map(|said| said.tree);
                    error!(%zxid, said, found = digest, "tree digest differs from the txn's");
                }
            }
            TreeVerdict::Unverified | TreeVerdict::Excused => {}
        }
    }

    /// Begins a snapshot of the current database for a file, and returns its id. Returns `None` while another snapshot file
    /// is being written.
    pub fn begin_snapshot(&mut self, out: &mut Vec<u8>) -> Option<SnapshotId> {
        if let Some(running) = &mut self.file_snapshot {
            running.is_awaited = true;
            return None;
        }
        let snapshot = self.begin_transfer(out);
        self.file_snapshot = Some(FileSnapshot { snapshot, is_awaited: false });
        Some(snapshot)
    }

    /// Begins a snapshot of the current database for a learner, and returns its id. It waits for no other snapshot.
    pub fn begin_transfer(&mut self, out: &mut Vec<u8>) -> SnapshotId {
        self.last_snapshot += 1;
        let sessions = self.sessions.iter().map(|(&id, &timeout)| (id, timeout.0));
        self.tree.begin_walk(self.last_snapshot, sessions, out);
        SnapshotId(self.last_snapshot)
    }

    /// Encodes the next part of a snapshot; see [`Tree::walk`].
    pub fn continue_snapshot(&self, snapshot: SnapshotId, bytes_max: usize, out: &mut Vec<u8>) -> WalkProgress {
        self.tree.walk(snapshot.0, bytes_max, out)
    }

    /// Whether a snapshot file is being written.
    #[must_use]
    pub const fn is_writing_snapshot(&self) -> bool {
        self.file_snapshot.is_some()
    }

    /// Whether the snapshot file has to be written at full speed: the next one waits for it, or old versions of znodes pile up.
    #[must_use]
    pub fn snapshot_is_awaited(&self) -> bool {
        if self.file_snapshot.is_some_and(|running| running.is_awaited) {
            return true;
        }
        self.tree.walks().any(|(_, old_version_bytes)| old_version_bytes > self.old_version_bytes_max() / 8)
    }

    /// Ends a snapshot.
    pub fn end_snapshot(&mut self, snapshot: SnapshotId) {
        self.file_snapshot.take_if(|running| running.snapshot == snapshot);
        self.tree.end_walk(snapshot.0);
    }
}

impl Watchers {
    /// Gives a connection a watcher id, if possible one that was used before.
    fn admit(&mut self, connection: &Arc<ClientConnection>) -> WatcherId {
        let id = match self.free.pop() {
            Some(id) => id,
            None => {
                self.connections.push(None);
                WatcherId((self.connections.len() - 1) as u32)
            }
        };
        self.connections[id.0 as usize] = Some(Arc::clone(connection));
        id
    }
}

/// A connection with more unsent output shares further events with other connections, bytes.
const COPIED_EVENT_BYTES_MAX: usize = 2048;

/// Counts the changes of one txn and triggers watches, while the txn is applied.
struct WatchTrigger<'a> {
    watchers: &'a mut Watchers,
    auth: &'a AuthConfig,
    zxid: Zxid,
    /// Watchers whose watch has been triggered. Not all of them may read the znode.
    triggered: Vec<WatcherId>,
    /// `None` if each event is delivered by itself.
    run: Option<Box<EventRun>>,
    wake: &'a mut Vec<Waker>,
    metrics: &'a Metrics,
    pulse: &'a Pulse,
    written: &'a mut CachedNamespace,
    tracer: &'a Arc<Tracer>,
}

impl WatchTrigger<'_> {
    /// Sends an event to the triggered watchers, beginning at index `from`, that may read the znode. The one-shot watches of
    /// the others are used up as well.
    fn send_event(&mut self, from: usize, event: EventType, path: &str, acl: StoredAcl<'_>) {
        if self.triggered.len() == from {
            return;
        }
        let mut frame = Vec::new();
        put_event(&mut frame, self.zxid, event, path);
        if let Some(run) = &mut self.run {
            if run.has_audience(&self.triggered[from..], acl) {
                return run.add(event, &frame, self.watchers, self.wake);
            }
            run.deliver(self.watchers, self.wake);
            run.begin(&self.triggered[from..], acl);
        }
        let watches = self.triggered.len() - from;
        let is_traced = self.tracer.is_on();
        // The server's statistics, which are reached through any of its connections.
        let mut statistics = None;
        let mut notified = 0;
        // The one copy of the frame for all connections that have much unsent output.
        let mut shared_frame = None;
        for id in &self.triggered[from..] {
            let Some(Some(connection)) = self.watchers.connections.get(id.0 as usize) else { continue };
            statistics = Some(connection.statistics());
            let mut state = connection.lock();
            if !self.may_see(state.identities(), event, path, acl) {
                continue;
            }
            if watches > 1 && state.unsent() >= COPIED_EVENT_BYTES_MAX {
                let output = &connection.statistics().unread.shared;
                state.push_shared_events(shared_frame.get_or_insert_with(|| output.add_event(&frame)), 1);
            } else {
                state.push_event(&frame);
            }
            if let Some(run) = &mut self.run {
                run.notified.push(*id);
            }
            if is_traced {
                self.tracer.notification(self.auth, connection, &state, event, path);
            }
            notified += 1;
            connection.announce_output(state, self.wake);
        }
        if let Some(statistics) = statistics {
            statistics.count_event(event, watches);
            statistics.count_event_frames(notified, frame.len());
        }
    }

    /// Whether both the znode's ACL and the rules of applications let a client learn of an event.
    #[inline]
    fn may_see(&self, identities: &[Identity], event: EventType, path: &str, acl: StoredAcl<'_>) -> bool {
        if !self.auth.allows_stored(acl, Perms::READ, identities) {
            return false;
        }
        self.auth.check_path(&self.metrics.overload, identities, path, PathAccess::of_event(event)).is_ok()
    }

    /// Triggers the data watches and the child watches of a deleted znode. A connection that has both gets one event.
    fn fire_deleted(&mut self, path: &str, acl: StoredAcl<'_>) {
        self.fire(WatchKind::Data, EventType::Deleted, path, acl);
        let data_watchers = self.triggered.len();
        self.watchers.table.trigger(WatchKind::Child, path, &mut self.triggered);
        if self.triggered.len() > data_watchers {
            let child_watchers = self.triggered.split_off(data_watchers);
            let notified: HashSet<_> = self.triggered.iter().copied().collect();
            self.triggered.extend(child_watchers.into_iter().filter(|id| !notified.contains(id)));
            self.send_event(data_watchers, EventType::Deleted, path, acl);
        }
        if !self.triggered.is_empty() {
            self.watchers.table.set_absent(path, true);
        }
    }

    fn fire(&mut self, kind: WatchKind, event: EventType, path: &str, acl: StoredAcl<'_>) {
        self.triggered.clear();
        self.watchers.table.trigger(kind, path, &mut self.triggered);
        self.send_event(0, event, path, acl);
    }
}

impl ChangeListener for WatchTrigger<'_> {
    fn on_change(&mut self, change: TreeChange<'_>) {
        let (path, length) = match change {
            TreeChange::Created { path, length, .. } | TreeChange::DataChanged { path, length, .. } => (path, length),
            TreeChange::Deleted { path, .. } => (path, 0),
        };
        self.pulse.count_step();
        self.metrics.namespaces().count_write(path, length, self.written);
        match change {
            TreeChange::Created { has_ttl: true, .. } => self.metrics.count(Counter::ttl_node_created_count, 1),
            TreeChange::Deleted { had_ttl: true, .. } => self.metrics.count(Counter::ttl_node_deleted_count, 1),
            TreeChange::Created { .. } | TreeChange::Deleted { .. } | TreeChange::DataChanged { .. } => {}
        }
        if self.watchers.table.is_empty() {
            return;
        }
        match change {
            TreeChange::Created { path, acl, parent, parent_acl, .. } => {
                self.watchers.table.set_absent(path, false);
                self.fire(WatchKind::Data, EventType::Created, path, acl);
                self.fire(WatchKind::Child, EventType::ChildrenChanged, parent, parent_acl);
            }
            TreeChange::Deleted { path, acl, parent, parent_acl, .. } => {
                self.fire_deleted(path, acl);
                self.fire(WatchKind::Child, EventType::ChildrenChanged, parent, parent_acl);
            }
            TreeChange::DataChanged { path, acl, .. } => self.fire(WatchKind::Data, EventType::DataChanged, path, acl),
        }
    }
}
