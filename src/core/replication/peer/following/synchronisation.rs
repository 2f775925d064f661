//! How a learner gets its leader's history (zab.md 4, 5): from DIFF, TRUNC or SNAP to UPTODATE.
//!
//! NEWLEADER ends the history with which the epoch begins. From there, this order preserves committed txns across any crash
//! (ZOOKEEPER-4643, -4646, -3911): first that history is on this server's disk, then the epoch, and only then is NEWLEADER
//! acknowledged.

use std::collections::VecDeque;

use bytes::Bytes;

use super::observers::Observers;
use super::serving::Serving;
use super::{LeaderEpoch, LeaderKind, Learner, LearnerPhase, UNKNOWN_ORIGIN};
use crate::database::pipeline::{DatabaseBuilder, Origin, TreeVerdict};
use crate::database::storage::epochs::EpochFile;
use crate::database::storage::log_files::follows;
use crate::events::Event;
use crate::replication::peer::Output;
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::peer::role_status::{Mode, RoleStatus};
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{Ensemble, EpochHistory, EpochStart, HistoryState, LoggedTxn, Packet, reconfiguration};
use crate::time::Now;
use crate::wire::ids::{Epoch, Sid, Zxid};

/// What the leader has sent before UPTODATE.
#[derive(Debug, Default)]
pub(super) struct Synchronisation {
    pub(super) epoch: LeaderEpoch,
    pub(super) step: SyncStep,
    pub(super) is_by_snapshot: bool,
    /// Txns that are not logged yet.
    pub(super) received: VecDeque<LoggedTxn>,
    /// The last txn that was received, or that this server had before.
    pub(super) last: Zxid,
    /// The last committed txn.
    committed: Zxid,
    /// The last txn that was committed when NEWLEADER came. Only txns up to this one have to be on disk before the ACK.
    pub(super) committed_at_new_leader: Zxid,
    /// The last txn in the leader's snapshot, if it has sent one.
    snapshot: Option<Zxid>,
    /// The leader that the last reconfiguration names, if one was committed during the synchronisation.
    designated: Option<i64>,
    /// Without `reconfigEnabled`: the leader's static configuration.
    leader_members: Option<Ensemble>,
    /// Whether the leader's txns have not given the digests in them, and are being removed from the log again.
    is_undoing: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) enum SyncStep {
    /// Until NEWLEADER.
    #[default]
    Receiving,
    /// Until the history is on disk.
    Logging,
    /// Until the epoch is on disk as current.
    Joining,
    /// NEWLEADER was acknowledged. Until UPTODATE.
    Joined,
}

/// The result of truncating the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Truncation {
    Done,
    /// The files on disk do not allow the log to end at the requested txn.
    Impossible,
}

impl Synchronisation {
    /// Begins after the txn `last`, which this server has or gets with a snapshot.
    fn begin(epoch: LeaderEpoch, last: Zxid) -> Self {
        Self { epoch, last, ..Self::default() }
    }

    /// SNAP: begins after the snapshot's last txn.
    pub(super) fn with_snapshot(epoch: LeaderEpoch, last: Zxid) -> Self {
        Self { is_by_snapshot: true, ..Self::begin(epoch, last) }
    }

    /// DIFF: begins after this server's last txn.
    pub(super) fn continue_log(peer: &mut PeerState, epoch: LeaderEpoch) -> Self {
        let synchronisation = Self::begin(epoch, peer.log.last.max(Zxid::ZERO));
        synchronisation.record_leader(peer);
        synchronisation
    }

    /// Before anything of the leader's history reaches this server's disk, records the quorums that go with that history: after
    /// a crash this server could be elected with it.
    pub(super) fn record_leader(&self, peer: &mut PeerState) {
        let mut epochs = peer.provenance.record.epochs.clone();
        match &self.epoch.history {
            // After a crash the disk has either history, so the marks of neither may vouch for it.
            _ if peer.provenance.state == HistoryState::Replaceable => epochs = EpochHistory::default(),
            // Whatever part of the history arrives before a crash, its txns then have their marks.
            Some(of_leader) if peer.log.last <= Zxid::ZERO || of_leader.continues(&epochs, peer.log.last) => {
                epochs.clone_from(of_leader);
            }
            Some(of_leader) => epochs.keep_common(of_leader),
            // An epoch without txns may never have been established, and then is not in this leader's history.
            None => epochs.truncate(peer.log.last.epoch()),
        }
        peer.require_of_leader(&self.epoch.configurations);
        peer.write_record(epochs, self.configurations(peer));
    }

    /// The configurations of which the leader requires a quorum. If it does not tell them all, the earlier ones are kept.
    fn configurations(&self, peer: &PeerState) -> Vec<Ensemble> {
        if !self.epoch.configurations.is_empty() {
            return self.epoch.configurations.clone();
        }
        let earlier = &peer.provenance.record.configurations;
        let mut configurations = earlier.clone();
        if let Some(members) = &self.leader_members
            && !earlier.iter().any(|known| known.same_quorums(members))
        {
            configurations.push(members.clone());
        }
        configurations
    }

    /// Whether this server has acknowledged NEWLEADER.
    pub(super) fn has_joined(&self) -> bool {
        self.step == SyncStep::Joined
    }

    /// What this server waits for, for messages.
    pub(super) const fn awaited(&self) -> &'static str {
        match self.step {
            SyncStep::Receiving => "NEWLEADER",
            SyncStep::Logging => "its own log to be flushed",
            SyncStep::Joining => "currentEpoch to be written to disk",
            SyncStep::Joined => "UPTODATE",
        }
    }

    /// Logs the history that the epoch begins with. Once it is synced, the epoch is written to disk.
    fn log_history(&mut self, peer: &mut PeerState, now: Now) {
        if self.step != SyncStep::Logging || peer.snapshots.is_installing() {
            return;
        }
        let committed = self.committed_at_new_leader;
        let own_last = peer.log.last;
        let mismatches_before = peer.database.read().digests().mismatches;
        let has_differed = peer.is_tree_suspect() || peer.database.read().tree_verdict() == TreeVerdict::Differs;
        while let Some((zxid, txn)) = self.received.pop_front_if(|(zxid, _)| *zxid <= committed) {
            peer.append(zxid, txn, Origin::NoClientRecorded);
        }
        let _no_role_has_sessions = peer.apply(now, committed, &[]);
        // Digests show if a DIFF has continued another history, or has brought a txn that Apache had discarded. If the marks rule
        // that out, or the tree has differed before, a tree is wrong. That is left to rule R5, because it may be the leader's.
        let own_epochs = &peer.provenance.record.epochs;
        let is_same_history = self.epoch.history.as_ref().is_some_and(|leader| leader.agrees_at(own_last, own_epochs));
        let is_unproven_diff = !is_same_history && !self.is_by_snapshot && peer.log.last > own_last;
        if is_unproven_diff && !has_differed && peer.database.read().digests().mismatches > mismatches_before {
            self.is_undoing = true;
            peer.truncate_database(own_last);
            return;
        }
        if !peer.is_log_synced() {
            return;
        }
        self.step = SyncStep::Joining;
        peer.write_record(self.epochs(peer), self.configurations(peer));
        peer.disk_work(Output::WriteEpoch(EpochFile::Current, self.epoch.number));
    }

    /// The epochs of the history that this server has now. An Apache leader tells none, so only its own epoch can be added.
    fn epochs(&self, peer: &PeerState) -> EpochHistory {
        if let Some(of_leader) = &self.epoch.history {
            return of_leader.clone();
        }
        let mut epochs = peer.provenance.record.epochs.clone();
        let before_epoch = Zxid(self.epoch.zxid().0 - 1);
        epochs.begin(EpochStart { epoch: self.epoch.number, after: peer.log.last.min(before_epoch), mark: 0 });
        epochs
    }

    /// An epoch is on disk as current. If this server was waiting for that, it acknowledges NEWLEADER and returns true. The ACK
    /// is a promise that a crash must not break.
    pub(super) fn epoch_joined(&mut self, peer: &mut PeerState, epoch: Epoch) -> bool {
        if self.step != SyncStep::Joining || epoch != self.epoch.number {
            return false;
        }
        assert!(
            peer.is_log_synced(),
            "acking an epoch over an unsynced log: {:?}, {}",
            peer.log.durable,
            peer.log.last
        );
        self.step = SyncStep::Joined;
        peer.provenance.state = HistoryState::Known;
        peer.outbox.send_to_leader(&Packet::Ack(self.epoch.zxid()));
        true
    }

    /// NEWLEADER brings the leader's newest configuration, with which this epoch begins. What this server knew of other members
    /// is void, like every part of its history that the leader does not have. A configuration that comes as a txn later is
    /// taken over then. Without `reconfigEnabled` this server only has to remember which configuration the leader uses.
    fn take_members(&mut self, peer: &mut PeerState, config: Option<&[u8]>) -> Outcome {
        let Some(config) = config.filter(|config| !config.is_empty()) else { return Ok(()) };
        match Ensemble::parse(&String::from_utf8_lossy(config)) {
            Ok(members) if peer.reconfigures() => {
                let begins_with = self.last.max(self.epoch.zxid());
                let is_in_history = members.zxid() <= begins_with;
                peer.rewrite_members(if is_in_history { Some(members) } else { None });
                Ok(())
            }
            Ok(members) => {
                self.leader_members = Some(members);
                self.record_leader(peer);
                Ok(())
            }
            Err(error) => Err(Leave::because(format!("the leader has sent an invalid configuration: {error}"))),
        }
    }
}

impl Learner {
    /// Goes on with the history that the epoch begins with, if this server has received it.
    pub(super) fn log_history(&mut self, peer: &mut PeerState, now: Now) {
        let LearnerPhase::Synchronising(synchronisation) = &mut self.phase else { return };
        synchronisation.log_history(peer, now);
        if synchronisation.is_undoing {
            self.phase = LearnerPhase::Truncating(std::mem::take(synchronisation));
        }
    }

    /// TRUNC: the leader has fewer txns than this server. A txn that is known to be committed is never removed (zab.md 12.2).
    pub(super) fn truncate(&mut self, peer: &mut PeerState, now: Now, zxid: Zxid) -> Outcome {
        let LearnerPhase::AwaitingSync(epoch) = &mut self.phase else { return Ok(()) };
        if peer.has_committed_after(zxid) {
            if epoch.history.is_some() {
                return self.diverged(peer, LeaderKind::WithEpochs);
            }
            // An Apache leader may only have a gap in the part of its log that it looks at (ZOOKEEPER-4925).
            let reason = format!(
                "the leader asked to truncate the log to {zxid}, but {} is committed",
                peer.provenance.known_committed
            );
            return self.ask_for_snapshot(peer, now, &reason);
        }
        if peer.doubts_origin(epoch.history.as_ref()) {
            return self.ask_for_snapshot(peer, now, UNKNOWN_ORIGIN);
        }
        peer.keep_txns_in_doubt(zxid, epoch.history.as_ref(), self.knows_voters_with_data);
        let synchronisation = Synchronisation::begin(std::mem::take(epoch), zxid);
        synchronisation.record_leader(peer);
        self.phase = LearnerPhase::Truncating(synchronisation);
        if peer.is_unapplied_after(zxid) {
            peer.disk_work(Output::TruncateLog(zxid));
        } else {
            peer.truncate_database(zxid);
        }
        Ok(())
    }

    /// The log was truncated, or that was not possible.
    pub(in crate::replication::peer) fn truncated(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        truncation: Truncation,
    ) -> Outcome {
        let LearnerPhase::Truncating(synchronisation) = &mut self.phase else { return Ok(()) };
        if synchronisation.is_undoing {
            return self.ask_for_snapshot(
                peer,
                now,
                "the leader's transactions produce a tree that does not match their digests",
            );
        }
        if truncation == Truncation::Impossible {
            return self.ask_for_snapshot(
                peer,
                now,
                "this server's log cannot be truncated to the zxid that the leader requested",
            );
        }
        self.phase = LearnerPhase::Synchronising(std::mem::take(synchronisation));
        self.handle_inbox(peer, now)
    }

    /// The leader's snapshot has arrived. It replaces this server's database, and is written to disk before anything is logged
    /// after it.
    pub(super) fn take_database(&mut self, peer: &mut PeerState, now: Now, load: DatabaseBuilder) -> Outcome {
        let LearnerPhase::Synchronising(synchronisation) = &mut self.phase else {
            return Err(Leave::because("the leader sent an unexpected snapshot"));
        };
        if self.dialling.target() != self.leader && peer.has_committed_after(load.last_zxid()) {
            return Err(Leave::because("the observer master is behind this server"));
        }
        let epochs = synchronisation.epoch.history.as_ref();
        if peer.has_diverged_from_snapshot(&load, epochs) {
            let leader = synchronisation.epoch.leader_kind();
            return self.diverged(peer, leader);
        }
        let last = peer.last_in_files();
        // An Apache leader does not tell where this server's last epoch has ended.
        let is_later_epoch = load.last_zxid().epoch() > last.epoch();
        if load.last_zxid() < last || epochs.map_or(is_later_epoch, |leader| leader.went_on_without(last)) {
            peer.keep_txns_in_doubt(peer.provenance.known_committed, epochs, self.knows_voters_with_data);
        }
        peer.set_damaged_files_aside();
        peer.provenance.is_tree_copied = true;
        synchronisation.record_leader(peer);
        synchronisation.snapshot = Some(load.last_zxid());
        peer.take_over(now, load);
        Event::SnapshotArrived { zxid: peer.log.last }.report();
        Ok(())
    }

    /// Handles a packet between DIFF, TRUNC or SNAP and UPTODATE.
    pub(super) fn synchronise(&mut self, peer: &mut PeerState, now: Now, packet: Packet) -> Outcome {
        let LearnerPhase::Synchronising(synchronisation) = &mut self.phase else { return Ok(()) };
        match packet {
            Packet::Proposal { zxid, txn } => self.receive_txn(peer, now, zxid, txn),
            Packet::Inform { zxid, txn } => {
                synchronisation.committed = synchronisation.committed.max(zxid);
                self.receive_txn(peer, now, zxid, txn)
            }
            Packet::InformAndActivate { zxid, designated, txn } => {
                synchronisation.committed = synchronisation.committed.max(zxid);
                synchronisation.designated = Some(designated);
                self.receive_txn(peer, now, zxid, txn)
            }
            Packet::Commit(zxid) | Packet::CommitAndActivate { zxid, .. } => {
                if zxid > synchronisation.last {
                    return Err(Leave::because(format!("the leader committed {zxid}, which it has not proposed")));
                }
                if let Packet::CommitAndActivate { designated, .. } = packet {
                    synchronisation.designated = Some(designated);
                }
                synchronisation.committed = synchronisation.committed.max(zxid);
                Ok(())
            }
            Packet::NewLeader { zxid, config } if synchronisation.step == SyncStep::Receiving => {
                if zxid != synchronisation.epoch.zxid() {
                    let epoch = synchronisation.epoch.number;
                    return Err(Leave::because(format!("NEWLEADER has zxid {zxid}, but the epoch is {epoch}")));
                }
                synchronisation.take_members(peer, config.as_deref())?;
                synchronisation.committed_at_new_leader = synchronisation.committed;
                synchronisation.step = SyncStep::Logging;
                self.log_history(peer, now);
                Ok(())
            }
            Packet::UpToDate if synchronisation.has_joined() => {
                let synchronisation = std::mem::take(synchronisation);
                self.serve(peer, now, synchronisation)
            }
            // It is answered from UPTODATE on (zab.md 4.1).
            Packet::Ping(_) => Ok(()),
            packet => {
                let awaited = synchronisation.awaited();
                Err(Leave::because(format!("the leader sent {packet:?} while this server was waiting for {awaited}")))
            }
        }
    }

    fn receive_txn(&mut self, peer: &mut PeerState, now: Now, zxid: Zxid, txn: Bytes) -> Outcome {
        let LearnerPhase::Synchronising(synchronisation) = &mut self.phase else { return Ok(()) };
        if synchronisation.snapshot.is_some_and(|last| zxid <= last) {
            return Ok(());
        }
        if !follows(synchronisation.last, zxid) {
            let last = synchronisation.last;
            let reason = format!("txn {zxid} came after {last}: transactions between them are missing");
            return self.ask_for_snapshot(peer, now, &reason);
        }
        if synchronisation.snapshot.is_none() && zxid.epoch() < peer.epochs.current {
            // A log that an Apache server has written can have txns that were never committed, below the snapshot that has
            // replaced them.
            let reason =
                format!("the leader sent {zxid}, which was not in the history of epoch {}", peer.epochs.current);
            return self.ask_for_snapshot(peer, now, &reason);
        }
        check_txn(peer, &txn, zxid, synchronisation.epoch.number)?;
        synchronisation.last = zxid;
        synchronisation.received.push_back((zxid, txn));
        Ok(())
    }

    /// UPTODATE: the history that the epoch began with is committed, and its members with it.
    fn serve(&mut self, peer: &mut PeerState, now: Now, synchronisation: Synchronisation) -> Outcome {
        let epochs = synchronisation.epochs(peer);
        let Synchronisation { epoch, received, committed, designated, leader_members, .. } = synchronisation;
        peer.outbox.send_to_leader(&Packet::Ack(epoch.zxid()));
        peer.outbox.begin_to_serve();
        Event::Follows { leader: self.leader.0, epoch: epoch.number, observer: self.is_observer }.report();
        let began_with = peer.log.last.max(epoch.zxid());
        let stays_leader = peer.membership().proposed().is_none_or(|next| peer.stays_leader(self.leader, next));
        peer.commit(began_with);
        peer.note_leader(now, self.leader);
        // The epoch is established, so its leader's configuration alone is enough from now on.
        peer.take_rival_members(&epoch.configurations);
        peer.end_change_of_members(leader_members.as_ref());
        let configurations = match leader_members {
            Some(members) => vec![members],
            None => peer.provenance.record.configurations.clone(),
        };
        if !self.knows_voters_with_data {
            let voters = configurations.iter().chain([peer.members()]).flat_map(Ensemble::voters);
            peer.assume_data_at(voters.collect());
        }
        peer.losses.settle();
        peer.write_record(epochs, configurations);
        peer.publish_members(now);
        let mut serving = Serving::begin(peer, now, epoch.number, self);
        for (zxid, txn) in received {
            serving.log(peer, zxid, txn);
            // Members are active before the next ones are proposed.
            peer.commit(zxid.min(committed));
        }
        peer.commit(committed);
        serving.forget_committed(peer);
        // A leader sends UPTODATE after every txn that it has applied while it wrote its snapshot.
        peer.database.write().limit_fuzziness(peer.log.last);
        peer.report_status(RoleStatus {
            mode: if self.is_observer { Mode::Observer } else { Mode::Follower },
            serves: true,
            epoch: epoch.number,
            leader: Some(self.dialling.target()),
            elected: Some(self.leader),
            since: peer.log.last,
            serving_since: now.instant,
            ..RoleStatus::default()
        });
        if peer.quorum().observer_master_port.is_some() && !self.is_observer {
            serving.observers = Some(Observers::begin(peer, now, epoch.zxid(), self.features));
        }
        serving.begin_resumption(peer, now);
        self.phase = LearnerPhase::Serving(Box::new(serving));
        match designated {
            Some(designated) => self.stay(peer, designated),
            None if stays_leader && self.is_observer == peer.observes() => Ok(()),
            None => Err(Leave::because("the leader's configuration changes the role of the leader or of this server")),
        }
    }

    /// Members have changed, and `designated` leads from now on. If that is another server, or this server has another role
    /// now, it leaves the leader, and goes to the new one without an election (election.md 10).
    pub(super) fn stay(&self, peer: &PeerState, designated: i64) -> Outcome {
        let has_same_roles = designated == self.leader.0 && self.is_observer == peer.observes();
        if has_same_roles || !peer.reconfigures() {
            return Ok(());
        }
        match Sid::new(designated) {
            Some(next) => Err(Leave::to(next, None, "a reconfiguration has changed roles; the leader is")),
            None => Err(Leave::because(format!("a reconfiguration names {designated} as the leader"))),
        }
    }
}

/// Checks a txn of the leader of `epoch`. One that does not decode must not get into the log (zab.md 12.2). Nor must a
/// reconfiguration whose quorums this server could not evaluate.
pub(super) fn check_txn(peer: &mut PeerState, txn: &[u8], zxid: Zxid, epoch: Epoch) -> Outcome {
    match crate::wire::txn::LogEntry::decode(txn) {
        Ok(entry) if entry.header.zxid == zxid => {}
        Ok(entry) => {
            return Err(Leave::because(format!("txn {zxid} has the zxid {} in its record", entry.header.zxid)));
        }
        Err(error) => return Err(Leave::because(format!("txn {zxid} does not decode: {error}"))),
    }
    match reconfiguration(txn) {
        // The leader tells the configuration that its epoch begins with, as it does after a snapshot.
        Ok(_) if zxid.epoch() < epoch => Ok(()),
        Ok(Some(members)) if !peer.reconfigures() && !members.same_quorums(peer.members()) => {
            Err(peer.refuse_members())
        }
        Ok(_) => Ok(()),
        Err(error) => {
            Err(Leave::because(format!("txn {zxid} is a reconfiguration with an invalid configuration: {error}")))
        }
    }
}
