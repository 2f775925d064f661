//! An Apache follower or observer (zab.md 2, 3, 5, 7). One thread reads the leader's packets, and blocks on the disk until it has
//! acknowledged NEWLEADER.

use std::collections::VecDeque;

use zkd_core::database::pipeline::DatabaseBuilder;
use zkd_core::database::storage::epochs::EpochFile;
use zkd_core::replication::peer::{Input, LearnerPort, Mode, Output};
use zkd_core::replication::zab::{LeaderMessage, LoggedTxn, Packet};
use zkd_core::time::{Instant, Millis};
use zkd_core::wire::ids::{Epoch, LinkId, Sid, Zxid};

use super::RoleResult;
use super::handshake::learner_info;
use super::state::ApacheState;

const CONNECT_TRIES: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Debug)]
enum JoinStep {
    Dialling,
    /// Until the next attempt to connect.
    Resting,
    /// Until LEADERINFO.
    Introduced,
    /// Until DIFF, TRUNC or SNAP.
    Promised,
    /// Until NEWLEADER.
    Receiving,
    /// Until UPTODATE.
    Joined,
    Serving,
}

/// What the learner does when its disk is done.
#[derive(Clone, Copy)]
enum AfterDisk {
    AckEpoch(Epoch),
    Read,
    LogHistory,
    WriteCurrentEpoch,
    AckNewLeader,
}

pub(super) struct ApacheLearner {
    leader: Sid,
    link: LinkId,
    tries: u32,
    connect_by: Instant,
    step: JoinStep,
    blocked: Option<AfterDisk>,
    deadline: Instant,
    unread: VecDeque<LeaderMessage>,
    is_closed: bool,
    epoch: Epoch,
    /// The leader's snapshot, until NEWLEADER.
    snapshot: Option<Box<DatabaseBuilder>>,
    is_truncated: bool,
    /// The log does not lead to the zxid of TRUNC. Apache would keep a txn too many; the model asks for a snapshot.
    must_discard: bool,
    /// The txns that have arrived before UPTODATE and are not logged, and the last commit among them.
    received: VecDeque<LoggedTxn>,
    committed: Zxid,
    unacknowledged: VecDeque<Zxid>,
}

impl ApacheLearner {
    pub(super) fn new(state: &mut ApacheState, leader: Sid) -> Self {
        let mut learner = Self {
            leader,
            link: LinkId(0),
            tries: 0,
            connect_by: state.now.instant + state.init_limit(),
            step: JoinStep::Dialling,
            blocked: None,
            deadline: Instant::ORIGIN,
            unread: VecDeque::new(),
            is_closed: false,
            epoch: 0,
            snapshot: None,
            is_truncated: false,
            must_discard: false,
            received: VecDeque::new(),
            committed: Zxid::ZERO,
            unacknowledged: VecDeque::new(),
        };
        learner.dial(state);
        learner
    }

    fn dial(&mut self, state: &mut ApacheState) {
        state.last_link += 1;
        (self.link, self.tries) = (LinkId(state.last_link), self.tries + 1);
        (self.step, self.deadline) = (JoinStep::Dialling, self.connect_by);
        let timeout = self.connect_by.since(state.now.instant);
        state.outputs.push_back(Output::Dial {
            link: self.link,
            server: self.leader,
            port: LearnerPort::Quorum,
            timeout,
        });
    }

    pub(super) fn close(&self, state: &mut ApacheState) {
        state.outputs.push_back(Output::CloseLeader(self.link));
    }

    pub(super) fn send(&self, state: &mut ApacheState, packet: &Packet) {
        state.outputs.push_back(Output::ToLeader(self.link, packet.to_bytes().to_vec()));
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.blocked.is_none().then_some(self.deadline)
    }

    fn restart_read_timeout(&mut self, state: &ApacheState) {
        let limit = if self.step >= JoinStep::Joined { state.sync_limit() } else { state.init_limit() };
        self.deadline = state.now.instant + limit;
    }

    pub(super) fn handle(&mut self, state: &mut ApacheState, input: Input) -> RoleResult {
        match input {
            Input::LeaderConnected(link) if link == self.link => {
                self.step = JoinStep::Introduced;
                self.restart_read_timeout(state);
                state.outputs.push_back(Output::ToLeader(link, learner_info(state)));
            }
            Input::LeaderGone(link) if link == self.link => {
                if self.step == JoinStep::Dialling && self.tries < CONNECT_TRIES {
                    let retry = Millis(state.config.settings.quorum.connect_retry_ms);
                    (self.step, self.deadline) = (JoinStep::Resting, state.now.instant + retry);
                } else {
                    self.is_closed = true;
                }
            }
            Input::FromLeader(link, messages) if link == self.link => {
                self.unread.extend(messages);
                self.restart_read_timeout(state);
            }
            Input::Durable(durable) => {
                while let Some(zxid) = self.unacknowledged.pop_front_if(|zxid| *zxid <= durable.zxid()) {
                    self.send(state, &Packet::Ack(zxid));
                }
            }
            Input::Truncated(Some(reloaded)) => state.reload(*reloaded),
            Input::Truncated(None) => {
                (self.must_discard, self.is_closed, self.blocked) = (true, false, None);
                (self.unread, self.connect_by) = (VecDeque::new(), state.now.instant + state.init_limit());
                self.dial(state);
            }
            Input::Tick if self.next_deadline().is_some_and(|at| at <= state.now.instant) => {
                if self.step != JoinStep::Resting || self.connect_by <= state.now.instant {
                    return Err("the leader is silent");
                }
                self.dial(state);
            }
            _ => {}
        }
        self.run(state)
    }

    /// Reads packets until there is none, or the disk blocks.
    fn run(&mut self, state: &mut ApacheState) -> RoleResult {
        loop {
            if let Some(next) = self.blocked {
                if !state.is_on_disk() {
                    return Ok(());
                }
                self.blocked = self.after_disk(state, next);
                self.restart_read_timeout(state);
                continue;
            }
            match self.unread.pop_front() {
                Some(LeaderMessage::Database(load)) => self.snapshot = Some(load),
                Some(LeaderMessage::Packet(packet)) if self.step == JoinStep::Serving => self.serve(state, packet),
                Some(LeaderMessage::Packet(packet)) => self.join(state, packet)?,
                None if self.is_closed => return Err("the connection to the leader is closed"),
                None => return Ok(()),
            }
        }
    }

    fn after_disk(&mut self, state: &mut ApacheState, next: AfterDisk) -> Option<AfterDisk> {
        match next {
            AfterDisk::Read => {}
            AfterDisk::AckEpoch(epoch) => {
                let zxid = if self.must_discard { Zxid::ZERO } else { state.last_zxid() };
                self.send(state, &Packet::AckEpoch { zxid, epoch, has_accepted_loss: false });
            }
            AfterDisk::LogHistory => {
                if self.must_discard {
                    state.outputs.push_back(Output::DiscardAbove(state.last_zxid()));
                }
                while let Some((zxid, txn)) = self.received.pop_front_if(|(zxid, _)| *zxid <= self.committed) {
                    state.log(zxid, txn);
                }
                state.apply(self.committed);
                return Some(AfterDisk::WriteCurrentEpoch);
            }
            AfterDisk::WriteCurrentEpoch => {
                state.write_epoch(EpochFile::Current, self.epoch);
                return Some(AfterDisk::AckNewLeader);
            }
            AfterDisk::AckNewLeader => {
                self.step = JoinStep::Joined;
                self.send(state, &Packet::Ack(Zxid::new(self.epoch, 0)));
            }
        }
        None
    }

    /// A packet before UPTODATE.
    fn join(&mut self, state: &mut ApacheState, packet: Packet) -> RoleResult {
        match (self.step, packet) {
            (JoinStep::Introduced, Packet::LeaderInfo { zxid, .. }) => {
                (self.step, self.epoch) = (JoinStep::Promised, zxid.epoch());
                if self.epoch < state.epochs.accepted {
                    return Err("the leader's epoch is older than the accepted one");
                }
                let is_new = self.epoch > state.epochs.accepted;
                self.blocked = Some(AfterDisk::AckEpoch(if is_new { state.epochs.current } else { -1 }));
                if is_new {
                    state.write_epoch(EpochFile::Accepted, self.epoch);
                }
            }
            (JoinStep::Promised, Packet::Diff(_) | Packet::Snap(_)) => self.step = JoinStep::Receiving,
            (JoinStep::Promised, Packet::Trunc(zxid)) => {
                (self.step, self.is_truncated, self.blocked) = (JoinStep::Receiving, true, Some(AfterDisk::Read));
                state.begin_disk_work(Output::Truncate(zxid));
            }
            (JoinStep::Receiving | JoinStep::Joined, Packet::Proposal { zxid, txn }) => {
                self.received.push_back((zxid, txn));
            }
            (JoinStep::Receiving | JoinStep::Joined, Packet::Inform { zxid, txn }) => {
                self.received.push_back((zxid, txn));
                self.committed = zxid;
            }
            (JoinStep::Receiving | JoinStep::Joined, Packet::Commit(zxid)) => self.committed = zxid,
            (JoinStep::Receiving, Packet::NewLeader { .. }) => {
                let is_replaced = self.snapshot.take().map(|load| state.install(*load)).is_some();
                if is_replaced || self.is_truncated {
                    state.write_snapshot();
                }
                self.blocked = Some(AfterDisk::LogHistory);
            }
            (JoinStep::Joined, Packet::UpToDate) => self.begin_serving(state),
            (JoinStep::Receiving | JoinStep::Joined, Packet::Ping(_)) => {}
            (step, packet) => panic!("[apache] a learner gets {packet:?} while it is {step:?}"),
        }
        Ok(())
    }

    fn begin_serving(&mut self, state: &mut ApacheState) {
        self.step = JoinStep::Serving;
        self.send(state, &Packet::Ack(Zxid::new(self.epoch, 0)));
        state.serve(if state.is_observer() { Mode::Observer } else { Mode::Follower }, self.epoch);
        for (zxid, txn) in std::mem::take(&mut self.received) {
            self.serve(state, Packet::Proposal { zxid, txn });
            if zxid <= self.committed {
                self.serve(state, Packet::Commit(zxid));
            }
        }
    }

    /// A packet after UPTODATE.
    fn serve(&mut self, state: &mut ApacheState, packet: Packet) {
        match packet {
            Packet::Proposal { zxid, txn } => {
                state.log(zxid, txn);
                self.unacknowledged.extend((!state.is_observer()).then_some(zxid));
            }
            Packet::Inform { zxid, txn } => {
                state.log(zxid, txn);
                state.commit(zxid);
            }
            Packet::Commit(zxid) => {
                let Some(oldest) = state.in_flight.txns().next().map(|(zxid, _)| zxid) else { return };
                assert_eq!(oldest, zxid, "[apache] a follower exits: COMMIT is not for its oldest proposal");
                state.commit(zxid);
            }
            Packet::Ping(zxid) => {
                let sessions = state.clients.take_active();
                self.send(state, &Packet::Pong { zxid, sessions });
            }
            packet => state.leader_responds(&packet),
        }
    }
}
