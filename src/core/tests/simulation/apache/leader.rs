//! An Apache leader until its epoch is established, and the handlers of its learners (zab.md 2 to 4, 6).

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::database::storage::epochs::EpochFile;
use zkd_core::replication::peer::{Input, LearnerPort, Mode, Output};
use zkd_core::replication::zab::{LoggedTxn, Packet};
use zkd_core::time::Instant;
use zkd_core::wire::ids::{Epoch, LinkId, Sid, Zxid};

use super::RoleResult;
use super::broadcast::{ApacheBroadcast, OWN_CLIENTS};
use super::handshake::leader_info;
use super::state::ApacheState;
use super::sync_table::{ApacheSync, choose_sync};

/// What the leader waits for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd)]
enum LeadStep {
    OwnSnapshot,
    LearnerInfos,
    AcceptedEpochFile,
    AckEpochs,
    CurrentEpochFile,
    NewLeaderAcks,
    Nothing,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd)]
pub(super) enum HandlerStep {
    Connected,
    /// It has this accepted epoch.
    Introduced(Epoch),
    Invited,
    /// Its history ends at this zxid.
    Promised(Zxid),
    /// The txns between these two are read for it.
    ReadingLog(Zxid, Zxid),
    NewLeaderSent,
    Joined,
    Serving,
}

pub(super) struct ApacheHandler {
    pub(super) sid: Option<Sid>,
    pub(super) is_observer: bool,
    pub(super) step: HandlerStep,
    /// When its read timeout began.
    heard_at: Instant,
    /// The proposals that it has not acknowledged, each with the time at which it was sent.
    pub(super) unacknowledged: BTreeMap<Zxid, Instant>,
}

pub(super) type ApacheHandlers = BTreeMap<LinkId, ApacheHandler>;

pub(super) struct ApacheLeader {
    step: LeadStep,
    step_since: Instant,
    epoch: Epoch,
    /// The servers that have done what the step waits for.
    counted: BTreeSet<Sid>,
    handlers: ApacheHandlers,
    broadcast: Option<ApacheBroadcast>,
    pub(super) ping_at: Instant,
    pings: u64,
}

pub(super) fn send_to_learner(state: &mut ApacheState, link: LinkId, packet: &Packet) {
    if link == OWN_CLIENTS {
        return state.leader_responds(packet);
    }
    state.outputs.push_back(Output::ToLearner(link, packet.to_bytes().to_vec()));
}

impl ApacheLeader {
    pub(super) fn new(state: &mut ApacheState) -> Self {
        state.outputs.push_back(Output::Listen(Some(LearnerPort::Quorum)));
        state.write_snapshot();
        Self {
            step: LeadStep::OwnSnapshot,
            step_since: state.now.instant,
            epoch: state.epochs.accepted + 1,
            counted: BTreeSet::new(),
            handlers: ApacheHandlers::new(),
            broadcast: None,
            ping_at: state.now.instant + state.config.settings.tick() / 2,
            pings: 0,
        }
    }

    /// A request of one of this member's clients.
    pub(super) fn own_packet(&mut self, state: &mut ApacheState, packet: Packet) {
        if let Some(broadcast) = &mut self.broadcast {
            broadcast.receive(state, &mut self.handlers, OWN_CLIENTS, packet);
        }
    }

    pub(super) fn handle(&mut self, state: &mut ApacheState, input: Input) -> RoleResult {
        let heard_at = state.now.instant;
        match input {
            Input::LearnerConnected(link, _) => {
                let (step, unacknowledged) = (HandlerStep::Connected, BTreeMap::new());
                self.handlers
                    .insert(link, ApacheHandler { sid: None, is_observer: false, step, heard_at, unacknowledged });
            }
            Input::LearnerGone(link) => drop(self.handlers.remove(&link)),
            Input::FromLearner(link, packets) => {
                packets.into_iter().for_each(|packet| self.receive(state, link, packet))
            }
            Input::LogRead(link, txns) => self.log_read(state, link, txns),
            Input::Tick if self.ping_at <= heard_at => self.tick(state)?,
            _ => {}
        }
        while self.take_step(state) {}
        for link in self.handlers.keys().copied().collect::<Vec<_>>() {
            self.advance_handler(state, link);
        }
        if let Some(broadcast) = &mut self.broadcast {
            broadcast.commit(state, &self.handlers);
        }
        Ok(())
    }

    fn close_if(&mut self, state: &mut ApacheState, closes: impl Fn(LinkId, &ApacheHandler) -> bool) {
        let closed = self.handlers.extract_if(.., |link, handler| closes(*link, handler));
        state.outputs.extend(closed.map(|(link, _)| Output::CloseLearner(link)));
    }

    fn receive(&mut self, state: &mut ApacheState, link: LinkId, packet: Packet) {
        let Some(handler) = self.handlers.get_mut(&link) else { return };
        handler.heard_at = state.now.instant;
        match (handler.step, packet) {
            (HandlerStep::Connected, Packet::LearnerInfo(info)) => {
                handler.sid = info.sid.and_then(Sid::new);
                (handler.is_observer, handler.step) = (info.observer, HandlerStep::Introduced(info.epoch));
                let sid = handler.sid;
                self.close_if(state, |other, handler| other < link && handler.sid == sid);
            }
            (HandlerStep::Invited, Packet::AckEpoch { zxid, epoch, .. }) => {
                handler.step = HandlerStep::Promised(zxid);
                if self.step != LeadStep::AckEpochs || epoch == -1 {
                    return;
                }
                if (epoch, zxid) > (state.epochs.current, state.last_zxid()) {
                    self.close_if(state, |other, _| other == link);
                } else if zxid != Zxid(-1) {
                    self.counted.extend(handler.sid);
                }
            }
            (HandlerStep::NewLeaderSent, Packet::Ack(zxid)) => {
                assert_eq!(zxid, Zxid::new(self.epoch, 0), "[apache] the first ACK is taken for that of NEWLEADER");
                handler.step = HandlerStep::Joined;
                handler.unacknowledged.values_mut().for_each(|sent_at| *sent_at = state.now.instant);
                self.counted.extend(handler.sid);
            }
            (HandlerStep::Serving, packet) => {
                let broadcast = self.broadcast.as_mut().expect("a leader that serves");
                broadcast.receive(state, &mut self.handlers, link, packet);
            }
            (_, packet) => panic!("[apache] a leader closes the connection because of {packet:?} in the handshake"),
        }
    }

    /// Goes on to the next step if this one is complete. Returns whether it has.
    fn take_step(&mut self, state: &mut ApacheState) -> bool {
        if self.step == LeadStep::LearnerInfos {
            for handler in self.handlers.values() {
                let HandlerStep::Introduced(accepted) = handler.step else { continue };
                self.epoch = self.epoch.max(accepted + 1);
                self.counted.extend(handler.sid);
            }
        }
        let has_quorum = state.members.is_quorum(|sid| sid == state.config.sid || self.counted.contains(&sid));
        self.step = match self.step {
            LeadStep::OwnSnapshot if state.is_on_disk() => LeadStep::LearnerInfos,
            LeadStep::LearnerInfos if has_quorum => {
                state.write_epoch(EpochFile::Accepted, self.epoch);
                LeadStep::AcceptedEpochFile
            }
            LeadStep::AcceptedEpochFile if state.is_on_disk() => LeadStep::AckEpochs,
            LeadStep::AckEpochs if has_quorum => {
                state.write_epoch(EpochFile::Current, self.epoch);
                LeadStep::CurrentEpochFile
            }
            LeadStep::CurrentEpochFile if state.is_on_disk() => LeadStep::NewLeaderAcks,
            LeadStep::NewLeaderAcks if has_quorum => {
                state.begin_epoch(self.epoch);
                state.serve(Mode::Leader, self.epoch);
                self.broadcast = Some(ApacheBroadcast::new(state));
                LeadStep::Nothing
            }
            _ => return false,
        };
        self.step_since = state.now.instant;
        self.counted.clear();
        true
    }

    /// Lets a handler continue that has waited for the leader's step.
    fn advance_handler(&mut self, state: &mut ApacheState, link: LinkId) {
        let Some(handler) = self.handlers.get_mut(&link) else { return };
        match handler.step {
            HandlerStep::Introduced(_) if self.step >= LeadStep::AckEpochs => {
                (handler.step, handler.heard_at) = (HandlerStep::Invited, state.now.instant);
                state.outputs.push_back(Output::ToLearner(link, leader_info(self.epoch)));
            }
            HandlerStep::Promised(peer) if self.step >= LeadStep::NewLeaderAcks => match choose_sync(state, peer) {
                ApacheSync::Log(until) => {
                    handler.step = HandlerStep::ReadingLog(peer, until);
                    state.outputs.push_back(Output::ReadLog { link, after: peer, before: until });
                }
                ApacheSync::Diff(zxid) => {
                    let txns = state.window.after(peer).cloned().collect();
                    self.synchronise(state, link, Some(Packet::Diff(zxid)), txns);
                }
                ApacheSync::Trunc(zxid) => self.synchronise(state, link, Some(Packet::Trunc(zxid)), Vec::new()),
                ApacheSync::Snap => self.synchronise(state, link, None, Vec::new()),
            },
            HandlerStep::Joined if self.step == LeadStep::Nothing => {
                (handler.step, handler.heard_at) = (HandlerStep::Serving, state.now.instant);
                send_to_learner(state, link, &Packet::UpToDate);
            }
            _ => {}
        }
    }

    /// Apache reads the log under a lock. Here the window may have moved meanwhile, and then the learner gets a snapshot.
    fn log_read(&mut self, state: &mut ApacheState, link: LinkId, txns: Option<Vec<LoggedTxn>>) {
        let Some(HandlerStep::ReadingLog(from, until)) = self.handlers.get(&link).map(|handler| handler.step) else {
            return;
        };
        match txns.zip(state.window.bounds()).filter(|(_, (min, _))| *min == until) {
            Some((mut txns, (_, max))) => {
                txns.extend(state.window.after(from).cloned());
                self.synchronise(state, link, Some(Packet::Diff(max)), txns);
            }
            None => self.synchronise(state, link, None, Vec::new()),
        }
    }

    /// Sends `first` or else a snapshot, the committed txns, the outstanding proposals, and NEWLEADER last (zab.md 4.1).
    fn synchronise(&mut self, state: &mut ApacheState, link: LinkId, first: Option<Packet>, txns: Vec<LoggedTxn>) {
        let Some(handler) = self.handlers.get_mut(&link) else { return };
        (handler.step, handler.heard_at) = (HandlerStep::NewLeaderSent, state.now.instant);
        if first.is_none() {
            state.outputs.push_back(Output::SnapshotToLearner(link, state.begin_walk()));
        }
        let mut packets = Vec::from_iter(first);
        packets.extend(txns.into_iter().flat_map(|(zxid, txn)| [Packet::Proposal { zxid, txn }, Packet::Commit(zxid)]));
        for (zxid, txn) in state.in_flight.txns().filter(|_| !handler.is_observer) {
            handler.unacknowledged.insert(zxid, state.now.instant);
            packets.push(Packet::Proposal { zxid, txn: txn.clone() });
        }
        packets.push(Packet::NewLeader { zxid: Zxid::new(self.epoch, 0), config: Some(state.members.text().into()) });
        packets.iter().for_each(|packet| send_to_learner(state, link, packet));
    }

    /// Twice in a tick: the timeouts, the PINGs, and every other time the check of the quorum.
    fn tick(&mut self, state: &mut ApacheState) -> RoleResult {
        let (now, init_limit, sync_limit) = (state.now.instant, state.init_limit(), state.sync_limit());
        (self.ping_at, self.pings) = (now + state.config.settings.tick() / 2, self.pings + 1);
        self.close_if(state, |_, handler| match handler.step {
            HandlerStep::Connected | HandlerStep::Invited | HandlerStep::NewLeaderSent => {
                handler.heard_at + init_limit <= now
            }
            HandlerStep::Serving => {
                handler.unacknowledged.values().chain([&handler.heard_at]).any(|since| *since + sync_limit <= now)
            }
            _ => false,
        });
        let Some(broadcast) = &mut self.broadcast else {
            let needs_quorum =
                matches!(self.step, LeadStep::LearnerInfos | LeadStep::AckEpochs | LeadStep::NewLeaderAcks);
            let is_late = needs_quorum && self.step_since + init_limit <= now;
            return if is_late { Err("no quorum has joined within initLimit") } else { Ok(()) };
        };
        let is_synced = |sid| sid == state.config.sid || self.handlers.values().any(|handler| handler.sid == Some(sid));
        if self.pings.is_multiple_of(2) && !state.members.is_quorum(is_synced) {
            return Err("no quorum follows");
        }
        broadcast.tick(state, &mut self.handlers);
        Ok(())
    }
}
