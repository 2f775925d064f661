//! What an Apache member keeps in every role: its database, its log and its epochs.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use zkd_core::database::pipeline::{DatabaseBuilder, InFlight, InFlightItem, Origin, SharedDatabase};
use zkd_core::database::storage::epochs::{EpochFile, Epochs};
use zkd_core::replication::peer::{
    Input, Mode, Output, PeerConfig, RecoveredState, ReloadedDatabase, RoleStatus, SnapshotStart,
};
use zkd_core::replication::zab::{Ensemble, History, Membership};
use zkd_core::time::{Millis, Now};
use zkd_core::wire::ids::{Epoch, SessionId, Zxid};
use zkd_core::wire::proto::{ErrorCode, OpCode};
use zkd_core::wire::txn::{LogEntry, Txn, TxnHeader};

use super::clients::ApacheClients;

pub(super) struct ApacheState {
    pub(super) config: PeerConfig,
    pub(super) members: Ensemble,
    pub(super) now: Now,
    pub(super) database: SharedDatabase,
    /// The epoch files, once [`ApacheState::is_on_disk`] holds.
    pub(super) epochs: Epochs,
    /// The last applied txns, which Apache calls the committed log.
    pub(super) window: History,
    /// The txns that are logged and not applied.
    pub(super) in_flight: InFlight,
    pub(super) committed: Zxid,
    /// The logged txns that are not flushed.
    pub(super) unflushed: VecDeque<Zxid>,
    /// The number of snapshots, epoch files and truncations that are under way.
    disk_work: usize,
    txns_since_snapshot: u64,
    /// The epoch in which clients are served.
    pub(super) serves_in: Option<Epoch>,
    ended_roles: u64,
    pub(super) last_link: u64,
    pub(super) clients: ApacheClients,
    pub(super) outputs: VecDeque<Output>,
}

impl ApacheState {
    pub(super) fn new(config: PeerConfig, recovered: RecoveredState, now: Now) -> Self {
        let members = config.ensemble.as_ref().expect("a member of an ensemble").membership.committed().clone();
        let mut window = History::new(config.settings.quorum.commit_log_count);
        recovered.history.into_iter().for_each(|(zxid, txn)| window.push(zxid, txn));
        recovered.database.write().configure(Arc::clone(&config.settings));
        let mut state = Self {
            clients: ApacheClients::new(SessionId::first(
                config.sid,
                now.wall.unix_millis().unsigned_abs(),
                config.seed,
            )),
            config,
            members,
            now,
            database: recovered.database,
            epochs: recovered.epochs,
            window,
            in_flight: InFlight::default(),
            committed: Zxid::ZERO,
            unflushed: VecDeque::new(),
            disk_work: 0,
            txns_since_snapshot: 0,
            serves_in: None,
            ended_roles: 0,
            last_link: 0,
            outputs: VecDeque::new(),
        };
        state.report(Mode::Looking);
        state
    }

    pub(super) fn is_observer(&self) -> bool {
        self.members.is_observer(self.config.sid)
    }

    pub(super) fn init_limit(&self) -> Millis {
        self.config.settings.tick() * u64::from(self.config.settings.quorum.init_limit)
    }

    pub(super) fn sync_limit(&self) -> Millis {
        self.config.settings.tick() * u64::from(self.config.settings.quorum.sync_limit)
    }

    /// The zxid of the tree, which may be the beginning of an epoch.
    pub(super) fn last_zxid(&self) -> Zxid {
        self.database.read().last_zxid()
    }

    /// Whether all that this member has begun to write is on disk.
    pub(super) fn is_on_disk(&self) -> bool {
        self.disk_work == 0 && self.unflushed.is_empty()
    }

    /// Notes the end of work on disk, if the input reports one.
    pub(super) fn note_disk(&mut self, input: &Input) {
        match input {
            Input::Durable(durable) => self.unflushed.retain(|zxid| *zxid > durable.zxid()),
            Input::EpochWritten(..) | Input::Truncated(_) => self.disk_work -= 1,
            Input::SnapshotWritten { durable: None, .. } => {
                self.outputs.push_back(Output::Fail("no snapshot".to_owned()))
            }
            Input::SnapshotWritten { snapshot, .. } => {
                self.disk_work -= 1;
                self.database.write().end_snapshot(*snapshot);
            }
            Input::SnapshotSent { snapshot, .. } => self.database.write().end_snapshot(*snapshot),
            _ => {}
        }
    }

    pub(super) fn begin_disk_work(&mut self, output: Output) {
        self.disk_work += 1;
        self.outputs.push_back(output);
    }

    pub(super) fn write_epoch(&mut self, file: EpochFile, epoch: Epoch) {
        match file {
            EpochFile::Accepted => self.epochs.accepted = epoch,
            EpochFile::Current => self.epochs.current = epoch,
        }
        self.begin_disk_work(Output::WriteEpoch(file, epoch));
    }

    /// Begins a walk of the tree, for a file or for a learner.
    pub(super) fn begin_walk(&self) -> SnapshotStart {
        let (mut database, mut head) = (self.database.write(), Vec::new());
        let snapshot = database.begin_transfer(&mut head);
        SnapshotStart {
            snapshot,
            zxid: database.last_zxid(),
            digest: database.snapshot_digest(),
            head,
            blocks_txns: false,
        }
    }

    pub(super) fn write_snapshot(&mut self) {
        self.txns_since_snapshot = 0;
        self.begin_disk_work(Output::WriteSnapshot(self.begin_walk()));
    }

    pub(super) fn log(&mut self, zxid: Zxid, body: Bytes) {
        self.unflushed.push_back(zxid);
        self.outputs.push_back(Output::Append(vec![(zxid, body.clone())]));
        self.in_flight.push(InFlightItem::Txn { zxid, body, origin: Origin::NoClientRecorded });
    }

    /// Applies the logged txns up to `upto`, and responds to their clients. Returns the sessions that have ended.
    pub(super) fn apply(&mut self, upto: Zxid) -> Vec<SessionId> {
        let Self { window, clients, .. } = self;
        let mut txns = Vec::new();
        let keep = |zxid, body, _| txns.push((zxid, body));
        let forwarded = &mut clients.forwarded;
        let applied =
            self.in_flight.apply(upto, &mut self.database.write(), forwarded, self.now, keep, &mut Vec::new());
        for (zxid, body) in txns {
            clients.note_txn(&body);
            window.push(zxid, body);
        }
        self.txns_since_snapshot += applied.txns as u64;
        applied.ended
    }

    /// Applies a txn that is committed while this member serves. Returns the sessions that have ended.
    pub(super) fn commit(&mut self, zxid: Zxid) -> Vec<SessionId> {
        self.committed = zxid;
        let ended = self.apply(zxid);
        if self.disk_work == 0 && self.config.settings.snapshot_txns.is_some_and(|max| self.txns_since_snapshot >= max)
        {
            self.outputs.push_back(Output::RollLog);
            self.write_snapshot();
        }
        ended
    }

    /// Replaces the database in memory. The old logs and snapshots stay, and the open log file is continued.
    pub(super) fn install(&mut self, load: DatabaseBuilder) {
        self.window.clear();
        self.database.write().install(load);
    }

    /// Takes the database that a truncation has left.
    pub(super) fn reload(&mut self, reloaded: ReloadedDatabase) {
        self.install(reloaded.load);
        reloaded.history.into_iter().for_each(|(zxid, txn)| self.window.push(zxid, txn));
    }

    /// Gives a leader's tree the zxid of its epoch. Only a txn moves that zxid, so this applies one that changes nothing, and does
    /// not log it.
    pub(super) fn begin_epoch(&self, epoch: Epoch) {
        let (session, zxid) = (SessionId::NONE, Zxid::new(epoch, 0));
        let header = TxnHeader { session, cxid: 0, zxid, time_ms: self.now.wall.unix_millis(), op: OpCode::ERROR };
        let entry = LogEntry { header, txn: Txn::Error(ErrorCode::NO_NODE), digest: None };
        self.database.write().apply(&entry, &mut Vec::new());
    }

    /// The epoch is established, so everything in the tree is committed.
    pub(super) fn serve(&mut self, mode: Mode, epoch: Epoch) {
        (self.serves_in, self.committed) = (Some(epoch), self.last_zxid());
        self.clients.close_all();
        self.report(mode);
    }

    pub(super) fn stop_serving(&mut self) {
        self.serves_in = None;
        self.ended_roles += 1;
        self.clients.close_all();
        self.report(Mode::Looking);
    }

    fn report(&mut self, mode: Mode) {
        self.database.write().timeline.interrupt();
        self.outputs.push_back(Output::RoleStatus(Arc::new(RoleStatus {
            mode,
            serves: self.serves_in.is_some(),
            epoch: self.serves_in.unwrap_or(0),
            membership: Some(Membership::settled(self.members.clone())),
            ended_roles: self.ended_roles,
            ..RoleStatus::default()
        })));
    }
}
