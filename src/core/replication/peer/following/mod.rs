//! The follower and observer roles: replicating from a leader (zab.md 3, 5, 7, 8, 13).
//!
//! ```text
//! connecting ─► handshake ─► synchronisation ─► serving
//!                   │               │              └── logs proposals, applies commits, serves clients
//!                   │               └── gets the leader's history, until UPTODATE
//!                   └── accepts the leader's epoch
//! ```

mod dialling;
mod digest_doubt;
mod invariants;
mod observers;
mod serving;
mod silence;
mod synchronisation;

use std::collections::VecDeque;
use std::sync::Arc;

use self::dialling::Dialling;
pub(super) use self::observers::Observers;
use self::serving::{ReceivedPackets, Serving};
use self::silence::Doubt;
use self::synchronisation::Synchronisation;
pub(super) use self::synchronisation::Truncation;
use super::Output;
use super::learner_clients::Clients;
use super::leave::{Leave, Outcome};
use super::state::PeerState;
use crate::database::pipeline::{ClientConnection, SessionRequest, WriteRequest};
use crate::database::storage::epochs::EpochFile;
use crate::events::Event;
use crate::metrics::BasicSummary;
use crate::replication::zab::{
    Election, Ensemble, EpochHistory, HistoryState, LeaderMessage, LearnerInfo, Oracle, Packet, PeerFeatures,
    StateSummary, Support,
};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{Epoch, LinkId, Sid, Zxid};
use crate::wire::txn::TxnHeader;

/// How long a server takes no part in elections if another one has its `myid`: both would vote, and there could be two
/// leaders. It is shorter than usual session timeouts, because the other may be a predecessor that is about to stop.
const DUPLICATE_MYID_PAUSE: Millis = Millis(5000);

/// While it synchronises, a learner asks its leader to wait for at most this multiple of `initLimit`: an Apache learner has that
/// limit for one flush, and this one needs three.
const SYNC_INIT_LIMITS: u64 = 3;

/// The reason that is logged when only a snapshot can show that this server's history and the leader's have a common origin.
const UNKNOWN_ORIGIN: &str =
    "the leader's history is not known to match this server's, so the databases must be compared";

/// The role of a server that follows a leader, with a vote or without.
#[derive(Debug)]
pub(super) struct Learner {
    phase: LearnerPhase,
    /// The server that was elected.
    pub(super) leader: Sid,
    is_observer: bool,
    /// Whether the last leader has named `leader` its successor. Then `leader` runs zkd, even if it has sent no notification yet.
    pub(super) is_successor: bool,
    /// Finds the server to learn from: the leader, or an observer master in its place. In this module, "the leader" means either.
    dialling: Dialling,
    link: LinkId,
    /// When the last packet of the leader came.
    heard_at: Instant,
    /// Until when the leader's silence is no sign of failure. See [`PeerState::excused_until`].
    excused_until: Option<Instant>,
    /// Present while this server serves, and finds the leader silent.
    doubt: Option<Doubt>,
    /// What the leader can do, as its notification and its LEADERINFO have shown.
    features: PeerFeatures,
    /// When the heartbeats before UPTODATE are sent; `None` until the leader is reached.
    sync_heartbeats: Option<SyncHeartbeats>,
    /// What the leader has sent, and this server cannot handle yet.
    inbox: VecDeque<LeaderMessage>,
    /// The size of the txns that have arrived on this link before UPTODATE, bytes.
    early_bytes: usize,
    /// What this server has connected again to ask for, because it could not accept what the leader sent.
    asked: Option<RequestedSync>,
    /// Whether the leader has told which voters have had data. Apache and 0.6.0 do not.
    knows_voters_with_data: bool,
}

/// The heartbeats with which a learner tells its leader that it is still synchronising.
#[derive(Clone, Copy, Debug)]
struct SyncHeartbeats {
    next_at: Instant,
    /// When they stop, unless the learner has joined the epoch by then.
    until: Instant,
}

/// How a learner asks to be synchronised, in place of the leader's own choice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RequestedSync {
    /// A DIFF that repeats this server's last txn, which shows that both have one history (rule D3 of docs/internals/replication.md).
    Overlap {
        last: TxnHeader,
        /// The zxid before `last`, after which the DIFF begins.
        before: Zxid,
    },
    Snapshot,
}

/// Whether a learner has accepted an epoch for the leader that it is connected to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Promise {
    New,
    /// It had accepted the epoch before, possibly for another server.
    Repeated,
}

/// The phases of a learner. Each owns what exists only in it.
#[derive(Debug)]
enum LearnerPhase {
    /// Until the leader is reached.
    Connecting,
    /// FOLLOWERINFO or OBSERVERINFO was sent. Until LEADERINFO tells the epoch.
    AwaitingEpoch,
    /// This server has refused the leader. Until the leader closes the connection.
    Refused,
    /// Until the epoch is on disk as accepted.
    AcceptingEpoch(LeaderEpoch),
    /// ACKEPOCH was sent. Until DIFF, TRUNC or SNAP.
    AwaitingSync(LeaderEpoch),
    /// TRUNC has come. Until the log is truncated.
    Truncating(Synchronisation),
    /// Until UPTODATE.
    Synchronising(Synchronisation),
    /// UPTODATE has come.
    Serving(Box<Serving>),
}

/// The epoch of the leader that this server follows.
#[derive(Debug, Default)]
struct LeaderEpoch {
    number: Epoch,
    /// The epochs of the leader's history. Only zkd leaders send them.
    history: Option<EpochHistory>,
    /// The configurations of which the leader requires a quorum. Only zkd leaders send them; NEWLEADER has one of them.
    configurations: Vec<Ensemble>,
}

/// Whether a leader tells the epochs of its history, as zkd does and Apache does not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LeaderKind {
    WithEpochs,
    WithoutEpochs,
}

impl LeaderEpoch {
    const fn leader_kind(&self) -> LeaderKind {
        if self.history.is_some() { LeaderKind::WithEpochs } else { LeaderKind::WithoutEpochs }
    }

    /// The epoch's zxid before its first txn.
    const fn zxid(&self) -> Zxid {
        Zxid::new(self.number, 0)
    }
}

impl LearnerPhase {
    /// What this server waits for, for messages.
    const fn awaited(&self) -> &'static str {
        match self {
            Self::Connecting => "a connection",
            Self::AwaitingEpoch => "LEADERINFO",
            Self::Refused => "the end of the connection",
            Self::AcceptingEpoch(_) => "acceptedEpoch to be written to disk",
            Self::AwaitingSync(_) => "DIFF, TRUNC or SNAP",
            Self::Truncating(_) => "its own log to be truncated",
            Self::Synchronising(synchronisation) => synchronisation.awaited(),
            Self::Serving(_) => "proposals",
        }
    }
}

impl Learner {
    /// Begins to follow the server that was elected.
    pub(super) fn begin(peer: &mut PeerState, now: Now, leader: Sid, features: PeerFeatures) -> Self {
        let mut dialling = Dialling::begin(peer, now, leader);
        Self {
            phase: LearnerPhase::Connecting,
            leader,
            is_observer: peer.observes(),
            is_successor: false,
            link: dialling.dial(peer, now),
            features: if dialling.target() == leader { features } else { PeerFeatures::Apache },
            sync_heartbeats: None,
            dialling,
            heard_at: now.instant,
            excused_until: None,
            doubt: None,
            inbox: VecDeque::new(),
            early_bytes: 0,
            asked: None,
            knows_voters_with_data: false,
        }
    }

    /// The epoch that this server serves in.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        self.serving().map(|serving| serving.epoch)
    }

    /// Whether this server serves, and can send its leader CARDS, DATALIMITS and MOVE.
    pub(super) fn can_send_cards(&self) -> bool {
        self.serving().is_some() && self.features.is_zkd()
    }

    /// What this server waits for, once the leader has begun to send its history.
    pub(super) const fn awaited_history(&self) -> Option<&'static str> {
        match self.phase {
            LearnerPhase::Truncating(_) | LearnerPhase::Synchronising(_) => Some(self.phase.awaited()),
            _ => None,
        }
    }

    /// The size of the txns in memory that wait for work on this server's files, bytes.
    pub(super) fn backlog_bytes(&self, peer: &PeerState) -> usize {
        let is_sync_blocked = !peer.is_disk_work_done() && self.serving().is_none();
        let waits = !self.inbox.is_empty() || is_sync_blocked;
        if waits { self.early_bytes } else { 0 }
    }

    /// This server's clients, while it serves.
    pub(super) fn clients(&self) -> Option<&Clients> {
        self.serving().map(|serving| &serving.clients)
    }

    pub(super) fn clients_mut(&mut self) -> Option<&mut Clients> {
        self.serving_mut().map(|serving| &mut serving.clients)
    }

    fn serving(&self) -> Option<&Serving> {
        if let LearnerPhase::Serving(serving) = &self.phase { Some(serving) } else { None }
    }

    fn serving_mut(&mut self) -> Option<&mut Serving> {
        if let LearnerPhase::Serving(serving) = &mut self.phase { Some(serving) } else { None }
    }

    /// The observers that learn from this server, while it is an observer master.
    pub(super) fn observers_mut(&mut self) -> Option<&mut Observers> {
        self.serving_mut()?.observers.as_mut()
    }

    /// Ends the role.
    pub(super) fn leave(&self, peer: &mut PeerState) {
        peer.outbox.close_leader();
        peer.config.metrics.lag.forget();
        if self.serving().is_some_and(|serving| serving.observers.is_some()) {
            Observers::leave(peer);
        }
    }

    /// The leader was reached.
    pub(super) fn leader_connected(&mut self, peer: &mut PeerState, now: Now, link: LinkId) {
        if link != self.link || !matches!(self.phase, LearnerPhase::Connecting) {
            return;
        }
        self.heard_at = now.instant;
        self.phase = LearnerPhase::AwaitingEpoch;
        // With an oracle, commits wait for a follower that is synchronising, so it asks for no more time.
        let init_limits = if peer.oracle() == Oracle::Absent { SYNC_INIT_LIMITS } else { 0 };
        self.sync_heartbeats = Some(SyncHeartbeats {
            next_at: now.instant + peer.heartbeat_interval(),
            until: now.instant + init_limits * peer.init_limit(),
        });
        peer.outbox.send_to_leader(&Packet::LearnerInfo(LearnerInfo {
            observer: self.is_observer,
            epoch: peer.epochs.accepted,
            sid: Some(peer.me().0),
            config_version: peer.members().version(),
            features: PeerFeatures::Current,
        }));
    }

    /// The leader was not reached, or its connection is gone.
    pub(super) fn leader_gone(&mut self, peer: &mut PeerState, now: Now, link: LinkId) -> Outcome {
        if link != self.link {
            return Ok(());
        }
        match self.phase {
            LearnerPhase::Connecting => {}
            // A proxy accepts every connection, and closes it if nothing listens behind it yet.
            LearnerPhase::AwaitingEpoch => self.phase = LearnerPhase::Connecting,
            LearnerPhase::Refused => return Err(peer.refuse_leader(self.leader)),
            _ => return Err(Leave::because("the connection to the leader was lost")),
        }
        if let Some(link) = self.dialling.failed(peer, now)? {
            self.link = link;
        }
        Ok(())
    }

    /// The leader's packets cannot be decoded. It would send the same again, and each synchronisation is work for it, so this
    /// server pauses before it follows again.
    pub(super) fn leader_unreadable(&self, link: LinkId, reason: &str) -> Outcome {
        const PAUSE: Millis = Millis(1000);
        if link != self.link {
            return Ok(());
        }
        Err(Leave::for_a_while(&format!("cannot read what server {} sends: {reason}", self.leader.0), PAUSE))
    }

    /// Ends the role if the leader has not admitted this server yet, and no longer means to lead, or if another voter leads in a
    /// later epoch (rule E7 of docs/internals/replication.md).
    pub(super) fn check_support(&self, peer: &PeerState, election: &Election) -> Outcome {
        let is_waiting = matches!(self.phase, LearnerPhase::Connecting | LearnerPhase::AwaitingEpoch);
        let has_withdrawn = match election.support_of(self.leader) {
            Support::Present => false,
            // The end of an election connection alone says nothing about the leader. One that has stopped refuses its quorum port too.
            Support::Disconnected => self.dialling.has_failed(),
            Support::Absent => true,
        };
        if is_waiting && has_withdrawn {
            return Err(Leave::because(format!("server {} was elected but is not leading", self.leader.0)));
        }
        if is_waiting && let Some(later) = election.later_leader() {
            // The elected server is avoided, because it might be the first to respond in the next election, too.
            let reason = format!("server {} leads in a later epoch", later.0);
            return Err(Leave::avoiding(self.leader, peer.avoid_time(), &reason));
        }
        Ok(())
    }

    /// The leader's history has diverged from this server's (rule D4 of docs/internals/replication.md).
    fn diverged(&mut self, peer: &mut PeerState, leader: LeaderKind) -> Outcome {
        if peer.give_up_untouched_history() {
            return Err(Leave::because(
                "the leader has a different history; this server's has no client writes and will be replaced",
            ));
        }
        if leader == LeaderKind::WithoutEpochs {
            // Such a leader does not understand REFUSE.
            return Err(peer.refuse_leader(self.leader));
        }
        peer.outbox.send_to_leader(&Packet::Refuse(peer.last_in_files()));
        self.phase = LearnerPhase::Refused;
        Ok(())
    }

    /// Connects to this leader again, and asks for a snapshot.
    fn ask_for_snapshot(&mut self, peer: &mut PeerState, now: Now, reason: &str) -> Outcome {
        if self.asked == Some(RequestedSync::Snapshot) {
            let reason = format!("synchronisation failed even after asking for a snapshot: {reason}");
            return Err(Leave::avoiding(self.leader, peer.avoid_time(), &reason));
        }
        Event::AsksForSnapshot { leader: self.leader.0, reason }.report();
        self.ask_for(peer, now, RequestedSync::Snapshot)
    }

    fn ask_for(&mut self, peer: &mut PeerState, now: Now, request: RequestedSync) -> Outcome {
        peer.outbox.close_leader();
        self.asked = Some(request);
        self.inbox.clear();
        self.early_bytes = 0;
        self.phase = LearnerPhase::Connecting;
        self.link = self.dialling.again(peer, now);
        Ok(())
    }

    /// The leader has sent something.
    pub(super) fn leader_messages(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        messages: Vec<LeaderMessage>,
    ) -> Outcome {
        if link != self.link {
            return Ok(());
        }
        if self.serving().is_none() {
            self.early_bytes += messages.iter().map(txn_bytes).sum::<usize>();
        }
        self.note_heard(peer, now);
        self.inbox.extend(messages);
        self.handle_inbox(peer, now)
    }

    /// Handles what the leader has sent, as far as that is possible now. It has to wait while the log is being truncated, or
    /// while a snapshot file is written and the next message changes files as well.
    fn handle_inbox(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let metrics = Arc::clone(&peer.config.metrics);
        let mut received = ReceivedPackets::new(&metrics);
        while !matches!(self.phase, LearnerPhase::Truncating(_))
            && let Some(message) = self.inbox.pop_front()
        {
            if peer.snapshots.is_writing_file() && changes_files(&message) {
                self.inbox.push_front(message);
                return Ok(());
            }
            match message {
                _ if matches!(self.phase, LearnerPhase::Refused) => {}
                LeaderMessage::Packet(Packet::Refuse(last)) => {
                    peer.give_up_untouched_history();
                    return Err(Leave::because(format!(
                        "the leader is stepping down for a member that has data up to {last}"
                    )));
                }
                LeaderMessage::Packet(Packet::Unleased(times)) => self.take_unleased(peer, now, times),
                LeaderMessage::Packet(Packet::HadData(voters)) => self.take_voters_with_data(peer, voters),
                LeaderMessage::Database(load) => self.take_database(peer, now, *load)?,
                LeaderMessage::Packet(packet) => match &mut self.phase {
                    LearnerPhase::Serving(_) => self.serve_packet(peer, now, packet, &mut received)?,
                    LearnerPhase::Synchronising(_) => self.synchronise(peer, now, packet)?,
                    _ => self.handshake(peer, now, packet)?,
                },
            }
        }
        Ok(())
    }

    /// UNLEASED: the members that may be serving without leases, as Apache servers do, each with the milliseconds for which it may go
    /// on. If this server becomes the leader, it expires no session of theirs before then (rule C7 of docs/internals/replication.md).
    fn take_unleased(&self, peer: &mut PeerState, now: Now, times: Vec<(Sid, u64)>) {
        if !self.features.is_zkd_leader() {
            return;
        }
        let list = times.into_iter().map(|(sid, ms)| (sid, now.instant + Millis(ms))).collect();
        if self.serving().is_some() {
            peer.store_unleased(list);
        } else {
            // Before UPTODATE, the list is saved with the rest of `ensembleRecord`, which precedes the synchronised history.
            peer.provenance.unleased = Some(list);
        }
    }

    /// HADDATA: the voters that have had data (rule L1 of docs/internals/replication.md). This server may know of more.
    fn take_voters_with_data(&mut self, peer: &mut PeerState, voters: Vec<(Sid, Zxid)>) {
        self.knows_voters_with_data = true;
        // Having had a history without client writes is no loss. A server that has joined no epoch can have the list of such a one.
        if peer.provenance.state == HistoryState::Replaceable || peer.epochs.current == 0 {
            peer.losses.voters_with_data.clear();
        }
        peer.losses.voters_with_data.extend(voters);
        // Before UPTODATE, the list is saved with the rest of `ensembleRecord`.
        if self.serving().is_some() {
            peer.update_record();
        }
    }

    /// LEADERINFO: the leader tells its epoch, and what it can do.
    fn leader_info(&mut self, peer: &mut PeerState, now: Now, epoch: LeaderEpoch, features: PeerFeatures) -> Outcome {
        // This server would serve without leases, and that leader would not wait for it. A lock could then have two holders.
        let is_too_old = self.dialling.target() == self.leader && epoch.history.is_some() && !features.is_zkd_leader();
        if is_too_old {
            let reason = "the leader runs zkd 0.3.0 or older, which this release cannot follow safely; upgrade all members to \
                          0.6.0 first, or stop all servers for the upgrade";
            return Err(Leave::avoiding(self.leader, peer.avoid_time(), reason));
        }
        if peer.has_diverged_from(epoch.history.as_ref()) {
            return self.diverged(peer, epoch.leader_kind());
        }
        peer.begin_repair(now);
        self.features = features;
        if !features.is_zkd_leader() {
            // This leader would not keep the list up to date.
            peer.provenance.unleased = None;
        }
        peer.database.write().set_leader_knows_clickhouse(features.is_zkd());
        peer.database.write().set_zkd_digests_after(features.is_zkd().then(|| epoch.zxid()));
        self.accept_epoch(peer, epoch)
    }

    /// Handles a packet before the leader has begun to send its history.
    fn handshake(&mut self, peer: &mut PeerState, now: Now, packet: Packet) -> Outcome {
        // Txns cannot continue a log that is damaged, incomplete, or of another history.
        let has_unusable_log = peer.provenance.state != HistoryState::Known && peer.log.last > Zxid::ZERO;
        let needs_snapshot = self.asked == Some(RequestedSync::Snapshot) || peer.is_repairing() || has_unusable_log;
        match (&mut self.phase, packet) {
            (_, Packet::Ping(_)) => Ok(()),
            (LearnerPhase::AwaitingEpoch, Packet::LeaderInfo { zxid, features, epochs, configurations }) => {
                let epoch = LeaderEpoch { number: zxid.epoch(), history: epochs, configurations };
                self.leader_info(peer, now, epoch, features)
            }
            (LearnerPhase::AwaitingEpoch, Packet::DuplicateMyid) => Err(Leave::for_a_while(
                "another server with the same myid follows the leader, so this one stays out of the ensemble for 5 s; \
                 give one of them a different myid and its own server.N entry",
                DUPLICATE_MYID_PAUSE,
            )),
            (LearnerPhase::AwaitingSync(_), Packet::Diff(_) | Packet::Trunc(_)) if needs_snapshot => {
                let reason = "the leader did not send the snapshot that this server needs";
                Err(Leave::avoiding(self.leader, peer.avoid_time(), reason))
            }
            // The arm above has taken a request for a snapshot, so this server has asked for an overlap: it has claimed to be one txn
            // behind. The first txn after DIFF shows whether the leader's last txn is the same.
            (LearnerPhase::AwaitingSync(_), Packet::Diff(_)) if self.asked.is_some() => Ok(()),
            (LearnerPhase::AwaitingSync(epoch), Packet::Diff(_)) if peer.doubts_last_txn(epoch.history.as_ref()) => {
                match peer.last_txn() {
                    Some((last, before)) => self.ask_for(peer, now, RequestedSync::Overlap { last, before }),
                    None => self.ask_for_snapshot(peer, now, UNKNOWN_ORIGIN),
                }
            }
            (LearnerPhase::AwaitingSync(epoch), Packet::Diff(_)) => {
                self.phase = LearnerPhase::Synchronising(Synchronisation::continue_log(peer, std::mem::take(epoch)));
                Ok(())
            }
            (LearnerPhase::AwaitingSync(epoch), Packet::Snap(zxid)) => {
                peer.unload_large_tree();
                self.phase = LearnerPhase::Synchronising(Synchronisation::with_snapshot(std::mem::take(epoch), zxid));
                Ok(())
            }
            (LearnerPhase::AwaitingSync(epoch), packet)
                if let Some(RequestedSync::Overlap { last, .. }) = self.asked =>
            {
                let (Packet::Proposal { txn, .. } | Packet::Inform { txn, .. }) = packet else {
                    return self.ask_for_snapshot(peer, now, UNKNOWN_ORIGIN);
                };
                let leader = epoch.leader_kind();
                match TxnHeader::decode(&txn) {
                    Ok((_, first)) if first == last => {
                        self.phase =
                            LearnerPhase::Synchronising(Synchronisation::continue_log(peer, std::mem::take(epoch)));
                        Ok(())
                    }
                    // The leader has another txn under the same zxid.
                    Ok((_, first)) if first.zxid == last.zxid => self.diverged(peer, leader),
                    Ok(_) | Err(_) => self.ask_for_snapshot(peer, now, UNKNOWN_ORIGIN),
                }
            }
            (LearnerPhase::AwaitingSync(_), Packet::Trunc(zxid)) => self.truncate(peer, now, zxid),
            (phase, packet) => Err(Leave::because(format!(
                "the leader sent {packet:?} while this server was waiting for {}",
                phase.awaited()
            ))),
        }
    }

    /// LEADERINFO: this server promises to follow no older epoch.
    fn accept_epoch(&mut self, peer: &mut PeerState, epoch: LeaderEpoch) -> Outcome {
        let number = epoch.number;
        let accepted = peer.epochs.accepted;
        if number < accepted {
            peer.has_later_epoch = self.dialling.target() != self.leader;
            let reason = format!(
                "the leader's epoch {number} is older than the accepted epoch {accepted}; if the other members were emptied or \
                 rolled back, this server may have the only copy of some data: save its files before you resynchronise it"
            );
            return Err(Leave::avoiding(self.leader, peer.avoid_time(), &reason));
        }
        peer.unused_epoch = None;
        if number == accepted {
            self.acknowledge_epoch(peer, epoch, Promise::Repeated);
        } else {
            self.phase = LearnerPhase::AcceptingEpoch(epoch);
            peer.disk_work(Output::WriteEpoch(EpochFile::Accepted, number));
        }
        Ok(())
    }

    /// Sends ACKEPOCH.
    fn acknowledge_epoch(&mut self, peer: &mut PeerState, epoch: LeaderEpoch, promise: Promise) {
        assert!(peer.epochs.accepted == epoch.number, "epoch {} is acknowledged before it is on disk", epoch.number);
        let history = match self.asked {
            None => peer.own_history().reported(),
            // With the epoch -1, the leader cannot take this server's history for newer than its own.
            Some(RequestedSync::Overlap { before, .. }) => StateSummary::new(-1, before),
            Some(RequestedSync::Snapshot) => StateSummary::SNAPSHOT_REQUEST,
        };
        // The epoch -1 keeps this server out of the leader's quorum, where only a new promise may count.
        let joined = match promise {
            Promise::New => Epoch::try_from(history.epoch).unwrap_or(-1),
            Promise::Repeated => -1,
        };
        let has_accepted_loss = peer.losses.ends_sessions;
        peer.outbox.send_to_leader(&Packet::AckEpoch { zxid: history.zxid, epoch: joined, has_accepted_loss });
        self.phase = LearnerPhase::AwaitingSync(epoch);
    }

    /// An epoch file of this server is written.
    pub(super) fn epoch_written(&mut self, peer: &mut PeerState, now: Now, file: EpochFile, epoch: Epoch) {
        match (&mut self.phase, file) {
            (LearnerPhase::AcceptingEpoch(accepted), EpochFile::Accepted) if accepted.number == epoch => {
                let accepted = std::mem::take(accepted);
                self.heard_at = now.instant;
                self.acknowledge_epoch(peer, accepted, Promise::New);
            }
            (LearnerPhase::Synchronising(synchronisation), EpochFile::Current) => {
                if synchronisation.epoch_joined(peer, epoch) {
                    self.heard_at = now.instant;
                    peer.finish_repair(now);
                }
            }
            (_, _) => {}
        }
    }

    /// This server's log is synced up to `peer.log.durable`.
    pub(super) fn log_synced(&mut self, peer: &mut PeerState, now: Now) {
        peer.outbox.log_synced(peer.log.durable);
        self.log_history(peer, now);
    }

    /// A snapshot file is written, or could not be written.
    pub(super) fn snapshot_written(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        self.log_history(peer, now);
        self.handle_inbox(peer, now)
    }

    /// Packets from an observer that learns from this server.
    pub(super) fn observer_packets(&mut self, peer: &mut PeerState, now: Now, link: LinkId, packets: Vec<Packet>) {
        let Some(Serving { observers: Some(observers), clients, .. }) = self.serving_mut() else { return };
        for (session, timeout) in observers.packets(peer, now, link, packets) {
            clients.observer_asks(peer, now, link, session, timeout);
        }
    }

    /// A client asks for a session.
    pub(super) fn connect(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
    ) {
        match self.serving_mut() {
            Some(serving) if !peer.stopping => serving.connect(peer, now, connection, request),
            Some(_) | None => peer.outbox.abort_client(connection),
        }
    }

    /// Writes of this server's clients.
    pub(super) fn writes(&mut self, peer: &mut PeerState, now: Now, requests: Vec<WriteRequest>) {
        peer.config.metrics.sample(BasicSummary::learner_request_processor_queue_size, requests.len() as u64);
        match self.serving_mut() {
            Some(serving) => serving.writes(peer, now, requests),
            None => peer.outbox.drop_requests(&requests),
        }
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(super) fn apply(&mut self, peer: &mut PeerState, now: Now) {
        if let Some(serving) = self.serving_mut() {
            serving.apply(peer, now);
        }
    }

    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        match &mut self.phase {
            LearnerPhase::Connecting => {
                if let Some(link) = self.dialling.tick(peer, now)? {
                    self.link = link;
                }
            }
            LearnerPhase::Serving(serving) => serving.tick(peer, now),
            _ => {}
        }
        let is_heartbeat_due = self.next_heartbeat().is_some_and(|at| at <= now.instant);
        if is_heartbeat_due && let Some(heartbeats) = &mut self.sync_heartbeats {
            heartbeats.next_at = now.instant + peer.heartbeat_interval();
            // The heartbeat is a PING without sessions.
            peer.outbox.report_sessions(Zxid::ZERO, Vec::new());
        }
        self.check_silence(peer, now)
    }

    /// When this server next tells the leader that it is still synchronising.
    fn next_heartbeat(&self) -> Option<Instant> {
        let (LearnerPhase::Truncating(synchronisation) | LearnerPhase::Synchronising(synchronisation)) = &self.phase
        else {
            return None;
        };
        let heartbeats = self.sync_heartbeats?;
        let goes_on = synchronisation.has_joined() || heartbeats.next_at < heartbeats.until;
        if goes_on && self.features.is_zkd_leader() { Some(heartbeats.next_at) } else { None }
    }

    /// When [`Learner::tick`] is due.
    pub(super) fn next_deadline(&self, peer: &PeerState) -> Option<Instant> {
        let phase_due = match &self.phase {
            LearnerPhase::Connecting => Some(self.dialling.next_deadline()),
            LearnerPhase::Serving(serving) => serving.next_deadline(peer),
            _ => self.next_heartbeat(),
        };
        [self.silence_deadline(peer), phase_due].into_iter().flatten().min()
    }
}

/// Whether handling this message truncates or replaces what is on disk.
const fn changes_files(message: &LeaderMessage) -> bool {
    matches!(message, LeaderMessage::Database(_) | LeaderMessage::Packet(Packet::Trunc(_)))
}

fn txn_bytes(message: &LeaderMessage) -> usize {
    match message {
        LeaderMessage::Packet(Packet::Proposal { txn, .. } | Packet::Inform { txn, .. }) => txn.len(),
        LeaderMessage::Packet(_) | LeaderMessage::Database(_) => 0,
    }
}
