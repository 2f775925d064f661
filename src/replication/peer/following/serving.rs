//! Broadcast on a learner (zab.md 7, 8): it logs and acknowledges proposals, applies committed txns, and passes them on to
//! observers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Waker;

use bytes::{Bytes, BytesMut};

use super::observers::Observers;
use super::synchronisation::check_txn;
use super::{Learner, LearnerPhase};
use crate::database::pipeline::{ClientConnection, Origin, SessionRequest, SyncOutcome};
use crate::database::storage::log_files::follows;
use crate::metrics::{AdvancedSummary, Counter, Metrics, SampleBatch};
use crate::replication::peer::clients::Clients;
use crate::replication::peer::core::{Core, age_ms};
use crate::replication::peer::leave::{Leave, Outcome};
use crate::replication::zab::Packet;
use crate::wire::ids::{Epoch, Now, SessionId, Zxid};

/// How many sessions a leader reads in one packet: each takes 12 bytes, and a packet at most two mebibytes.
const PONG_SESSIONS_MAX: usize = 100_000;
/// The longest interval between a follower's packets to its leader, ms, even while its disk is behind and it reads no pings. A
/// leader that does not hear from a quorum steps down.
const SPEAK_EVERY_MS: u64 = 500;
/// Received txns are copied into buffers of this size, one after the other.
const ARENA_BYTES: usize = 64 * 1024;

/// A learner that serves clients.
#[derive(Debug)]
pub(super) struct Serving {
    epoch: Epoch,
    /// Whether this server acknowledges proposals. Observers do not.
    acknowledges: bool,
    /// Proposals that are logged and not committed yet.
    pending: VecDeque<Zxid>,
    pub(super) clients: Clients,
    /// The observers that learn from this server, if it is an observer master.
    pub(super) observers: Option<Observers>,
    /// When a follower tells the leader next that it is there.
    speak_at_ms: u64,
    /// The rest of the buffer that the last txn was copied to.
    arena: BytesMut,
}

impl Serving {
    pub(super) fn begin(core: &Core, now: Now, epoch: Epoch, acknowledges: bool) -> Self {
        Self {
            epoch,
            acknowledges,
            pending: VecDeque::new(),
            clients: Clients::new(core),
            observers: None,
            speak_at_ms: now.steady_ms + SPEAK_EVERY_MS,
            arena: BytesMut::new(),
        }
    }

    pub(super) const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Logs a proposal.
    pub(super) fn log(&mut self, core: &mut Core, zxid: Zxid, txn: Bytes) {
        core.append(zxid, txn, Origin::NoClientRecorded);
        self.pending.push_back(zxid);
        if self.acknowledges {
            core.outbox.ack_when_synced(zxid);
        }
    }

    /// Copies a txn out of the buffer in which it was received, which may be large and nearly empty. Small txns share their
    /// memory: that saves two allocations for each.
    fn copy(&mut self, txn: &[u8]) -> Bytes {
        if txn.len() > ARENA_BYTES / 8 {
            return Bytes::copy_from_slice(txn);
        }
        if self.arena.capacity() < txn.len() {
            self.arena = BytesMut::with_capacity(ARENA_BYTES);
        }
        self.arena.extend_from_slice(txn);
        self.arena.split().freeze()
    }

    /// No COMMIT will come for what is committed already.
    pub(super) fn forget_committed(&mut self, core: &Core) {
        self.pending.retain(|zxid| *zxid > core.log.committed);
    }

    fn commit(&mut self, core: &mut Core, zxid: Zxid) -> Outcome {
        match self.pending.front() {
            Some(first) if *first == zxid => {
                self.pending.pop_front();
                core.commit(zxid);
            }
            Some(first) => {
                return Err(Leave::because(format!("the leader committed {zxid}, but the next proposal is {first}")));
            }
            None => tracing::warn!(%zxid, "the leader committed a transaction that it has not proposed"),
        }
        Ok(())
    }

    /// INFORM: an observer gets a txn together with its commit.
    fn inform(&mut self, core: &mut Core, zxid: Zxid, txn: &Bytes) -> Outcome {
        self.check_order(core, zxid)?;
        check_txn(core, txn, zxid)?;
        core.append(zxid, self.copy(txn), Origin::NoClientRecorded);
        core.commit(zxid);
        Ok(())
    }

    /// Proposals have to come in the order of their zxids, and without gaps.
    fn check_order(&self, core: &Core, zxid: Zxid) -> Outcome {
        if zxid <= core.log.last {
            return Err(Leave::because(format!("the leader proposed {zxid} after {}", core.log.last)));
        }
        if !follows(core.log.last.max(Zxid::new(self.epoch, 0)), zxid) {
            return Err(Leave::because(format!(
                "the leader proposed {zxid} after {}: transactions between them are missing",
                core.log.last
            )));
        }
        Ok(())
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(super) fn apply(&mut self, core: &mut Core, now: Now, wake: &mut Vec<Waker>) {
        self.pass_on(core, None);
        let latencies = [AdvancedSummary::propagation_latency, AdvancedSummary::commit_propagation_latency];
        let applied = core.apply(now, core.log.committed, &latencies, wake);
        self.clients.ended(core, &applied.ended, wake);
        if let Some(observers) = &mut self.observers {
            observers.applied(core, &applied.ended);
        }
    }

    /// Tells the observers that learn from this server what is committed, before it is applied.
    fn pass_on(&mut self, core: &mut Core, activates: Option<(Zxid, i64)>) {
        if let Some(observers) = &mut self.observers {
            observers.pass_on(core, activates);
        }
    }

    /// Tells the leader that this server is there, and which sessions it has heard of.
    fn send_pong(&mut self, core: &mut Core, now: Now, zxid: Zxid, wake: &mut Vec<Waker>) {
        self.speak_at_ms = now.steady_ms + SPEAK_EVERY_MS;
        let mut sessions = self.clients.heard(core, now, wake);
        sessions.extend(self.observers.iter_mut().flat_map(Observers::heard));
        while sessions.len() > PONG_SESSIONS_MAX {
            let some = sessions.split_off(sessions.len() - PONG_SESSIONS_MAX);
            core.outbox.send_to_leader(&Packet::Pong { zxid, sessions: some });
        }
        core.outbox.send_to_leader(&Packet::Pong { zxid, sessions });
    }

    /// The leader has responded to the oldest SYNC.
    fn synced(&mut self, core: &mut Core, now: Now, wake: &mut Vec<Waker>) -> Outcome {
        let synced = core.clients.forwarded.synced(&core.database.read(), now, wake);
        match synced {
            SyncOutcome::Answered => {}
            SyncOutcome::Relayed(link) => core.outbox.send_to_learner(link, &Packet::Sync),
            SyncOutcome::OutOfTurn => {
                let oldest = core.clients.forwarded.oldest();
                return Err(Leave::because(format!("the leader responded to a sync out of order: {oldest} is older")));
            }
        }
        Ok(())
    }

    /// The leader says whether a session may go on here, or at an observer that learns from this server.
    fn revalidated(&mut self, core: &mut Core, now: Now, session: SessionId, valid: bool, wake: &mut Vec<Waker>) {
        let observer = self.clients.revalidated(core, now, session, valid, wake);
        match (&mut self.observers, observer) {
            (Some(observers), Some(link)) => observers.revalidated(core, link, session, valid),
            (Some(observers), None) if !valid => observers.session_is_gone(session),
            (Some(_) | None, _) => {}
        }
    }

    /// A client asks for a session.
    pub(super) fn connect(
        &mut self,
        core: &mut Core,
        now: Now,
        connection: &Arc<ClientConnection>,
        request: &SessionRequest,
        wake: &mut Vec<Waker>,
    ) {
        let asks_leader = self.clients.connect(core, now, connection, request, wake);
        if let (true, Some(observers)) = (asks_leader, &mut self.observers) {
            observers.session_is_here(request.session);
        }
    }

    pub(super) fn tick(&mut self, core: &mut Core, now: Now, wake: &mut Vec<Waker>) {
        self.clients.tick(core, now, wake);
        if let Some(observers) = &mut self.observers {
            observers.tick(core, now);
        }
        if self.acknowledges && now.steady_ms >= self.speak_at_ms {
            self.send_pong(core, now, core.log.last, wake);
        }
    }

    /// When [`Serving::tick`] is due.
    pub(super) fn next_deadline(&self) -> Option<u64> {
        let observers = self.observers.as_ref().and_then(Observers::next_deadline);
        let speaks = self.acknowledges.then_some(self.speak_at_ms);
        [observers, self.clients.next_deadline(), speaks].into_iter().flatten().min()
    }
}

/// Counts the packets of one input. The metrics get the sums when this is dropped.
pub(super) struct ReceivedPackets<'a> {
    metrics: &'a Metrics,
    proposals: u64,
    commits: u64,
    ages: SampleBatch<'a>,
}

impl<'a> ReceivedPackets<'a> {
    pub(super) const fn new(metrics: &'a Metrics) -> Self {
        Self {
            metrics,
            proposals: 0,
            commits: 0,
            ages: SampleBatch::new(metrics, &[AdvancedSummary::proposal_latency]),
        }
    }
}

impl Drop for ReceivedPackets<'_> {
    fn drop(&mut self) {
        self.metrics.count(Counter::learner_proposal_received_count, self.proposals);
        self.metrics.count(Counter::learner_commit_received_count, self.commits);
    }
}

impl Learner {
    /// Handles a packet after UPTODATE.
    pub(super) fn serve_packet(
        &mut self,
        core: &mut Core,
        now: Now,
        packet: Packet,
        received: &mut ReceivedPackets<'_>,
        wake: &mut Vec<Waker>,
    ) -> Outcome {
        let LearnerPhase::Serving(serving) = &mut self.phase else { return Ok(()) };
        match packet {
            Packet::Proposal { zxid, txn } => {
                received.proposals += 1;
                received.ages.extend(age_ms(now, &txn));
                serving.check_order(core, zxid)?;
                check_txn(core, &txn, zxid)?;
                let txn = serving.copy(&txn);
                serving.log(core, zxid, txn);
            }
            Packet::Commit(zxid) => {
                received.commits += 1;
                serving.commit(core, zxid)?;
            }
            Packet::CommitAndActivate { zxid, designated } => {
                serving.commit(core, zxid)?;
                serving.pass_on(core, Some((zxid, designated)));
                serving.apply(core, now, wake);
                self.stay(core, designated)?;
            }
            Packet::Inform { zxid, txn } => {
                received.commits += 1;
                serving.inform(core, zxid, &txn)?;
            }
            Packet::InformAndActivate { zxid, designated, txn } => {
                serving.inform(core, zxid, &txn)?;
                serving.apply(core, now, wake);
                self.stay(core, designated)?;
            }
            Packet::Ping(zxid) => serving.send_pong(core, now, zxid, wake),
            Packet::Sync => {
                // The client that asked has to see everything that was committed before.
                serving.apply(core, now, wake);
                serving.synced(core, now, wake)?;
            }
            Packet::Revalidated { session, valid } => serving.revalidated(core, now, session, valid, wake),
            Packet::HandOver(next) => {
                return Err(Leave::to(next, Some(self.leader), "the leader is shutting down and hands over to"));
            }
            other => tracing::debug!(?other, "ignored"),
        }
        Ok(())
    }
}
