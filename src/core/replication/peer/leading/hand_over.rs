//! How a leader hands over to another server (rule H2 of docs/internals/replication.md): because it stops, because an operator asks for it,
//! or because that server is preferred.
//!
//! ```text
//! no new txns ── the successor has them all ──► HANDOVER ──► this server stops, or follows
//!      └── it takes too long, and this server does not stop ──► the writes that have waited are ordered
//! ```

use super::{Leader, LeaderPhase};
use crate::events::Event;
use crate::replication::peer::leave::Outcome;
use crate::replication::peer::state::PeerState;
use crate::replication::peer::succession::{
    Succession, Successor, WAIT_FACTOR_MAX, keeps_up, pause_max, recent_attempts,
};
use crate::replication::zab::{MoveMessage, MoveRequest, Packet};
use crate::time::{Instant, Now};
use crate::wire::ids::{LinkId, Sid};

/// How far a leader has come with handing over.
#[derive(Debug)]
pub(super) enum Transfer {
    NotBegun,
    /// A leader that does not stop waits for its successor.
    Paused(Pause),
    /// The learners know the successor, or this server stops without one.
    Ended,
}

/// A leader makes no txns, so that its successor can catch up. The writes of its own clients wait with the held ones.
#[derive(Debug)]
pub(super) struct Pause {
    successor: Sid,
    /// The round of PINGs that began with the pause.
    round: u64,
    /// When this leader gives up, and serves on.
    pub(super) until: Instant,
    /// Who has asked for the hand-over; `None` if the leader acts by itself.
    asker: Option<Asker>,
    /// Requests of learners, oldest first. After a hand-over the learners send them again (C3).
    pub(super) deferred: Vec<DeferredRequest>,
}

/// A learner's REQUEST or REVALIDATE that has come during a pause.
#[derive(Debug)]
pub(super) struct DeferredRequest {
    pub(super) link: LinkId,
    pub(super) packet: Packet,
}

/// An operator's request for another leader, and where the verdict goes.
#[derive(Clone, Copy, Debug)]
struct Asker {
    request: MoveRequest,
    /// The learner that has passed the request on; `None` if the operator has asked this server.
    link: Option<LinkId>,
}

impl Asker {
    fn send_verdict(self, peer: &mut PeerState, successor: Result<Sid, String>) {
        match self.link {
            Some(link) => {
                peer.outbox.send_to_learner(link, &Packet::Move(MoveMessage::Verdict(self.request, successor)))
            }
            None => peer.report_verdict(self.request, successor),
        }
    }
}

impl Leader {
    fn transfer(&self) -> Option<&Transfer> {
        Some(&self.broadcast()?.transfer)
    }

    fn set_transfer(&mut self, transfer: Transfer) -> Option<Transfer> {
        Some(std::mem::replace(&mut self.broadcast_mut()?.transfer, transfer))
    }

    /// Whether this leader must make no txn, because its successor would lack it.
    pub(super) fn is_handing_over(&self) -> bool {
        matches!(self.transfer(), Some(Transfer::Paused(_) | Transfer::Ended))
    }

    pub(super) fn pause_mut(&mut self) -> Option<&mut Pause> {
        if let Transfer::Paused(pause) = &mut self.broadcast_mut()?.transfer { Some(pause) } else { None }
    }

    fn succession<'a>(&'a self, peer: &'a PeerState, now: Now) -> Succession<'a> {
        Succession { learners: &self.learners, peer, now }
    }

    /// Why no hand-over can begin now, whatever the successor.
    fn why_busy(&self, peer: &PeerState) -> Option<&'static str> {
        if self.epoch().is_none() {
            Some("the ensemble is electing a leader")
        } else if peer.stopping || self.is_handing_over() || !self.takes_writes() {
            Some("the leader is already handing over or stepping down")
        } else if peer.membership().pending().is_some() {
            Some("a reconfiguration is in progress")
        } else {
            None
        }
    }

    /// An operator wants another leader. `link` is the learner that has passed the request on.
    pub(in crate::replication::peer) fn move_asked(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        request: MoveRequest,
        link: Option<LinkId>,
    ) {
        let asker = Asker { request, link };
        if link.is_some_and(|link| !self.is_member(peer, link)) {
            return asker.send_verdict(peer, Err("this server is not a member; ask one that is".to_owned()));
        }
        let successor = match self.why_busy(peer) {
            Some(reason) => Err(reason.to_owned()),
            None if request.wanted == Some(peer.me()) => Ok(peer.me()),
            None => self.succession(peer, now).for_operator(request.wanted),
        };
        if let Ok(successor) = successor
            && successor != peer.me()
            && !request.is_dry_run
        {
            self.begin_pause(peer, now, successor, Some(asker), "an operator has asked for it");
        }
        asker.send_verdict(peer, successor);
    }

    /// H1: a follower whose last ACK was late stays behind until it has shown otherwise. Without writes it could not, so the leader
    /// proposes a txn that changes nothing: at once, and then ever less often.
    pub(super) fn retest_slow_followers(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        if self.why_busy(peer).is_some() || !peer.log.in_flight.is_empty() {
            return Ok(());
        }
        let mut is_due = false;
        for learner in self.learners.values_mut() {
            let is_idle = learner.features.is_zkd() && learner.acked >= peer.log.last;
            let Some(late) = &mut learner.late_ack else { continue };
            let wait = late.retests.grow(peer.peer_timeout(), WAIT_FACTOR_MAX * peer.sync_limit());
            if is_idle && late.retests.last_failure().is_none_or(|at| at + wait <= now.instant) {
                late.retests.fail(now.instant);
                is_due = true;
            }
        }
        match self.coordinator_mut() {
            Some(coordinator) if is_due => coordinator.propose_nothing(peer, now),
            Some(_) | None => Ok(()),
        }
    }

    /// Begins to hand over if another server is preferred. It is called with every heartbeat.
    pub(super) fn consider_moving(&mut self, peer: &mut PeerState, now: Now) {
        for learner in self.learners.values_mut() {
            if keeps_up(learner, peer, now) {
                learner.steady_since.get_or_insert(now.instant);
            } else {
                learner.steady_since = None;
            }
        }
        if self.why_busy(peer).is_none()
            && let Some(successor) = self.succession(peer, now).preferred()
        {
            // Every attempt counts as a failure, so that a successor which does not last is tried less and less often.
            let mut attempts = recent_attempts(peer, now, successor);
            attempts.fail(now.instant);
            peer.attempts.insert(successor, attempts);
            let is_draining = peer.is_draining(peer.me());
            let reason = if is_draining { "this server is draining" } else { "it has a higher leaderPriority" };
            self.begin_pause(peer, now, successor, None, reason);
        }
    }

    fn begin_pause(&mut self, peer: &mut PeerState, now: Now, successor: Sid, asker: Option<Asker>, reason: &str) {
        Event::HandOverBegan { successor: successor.0, reason }.report();
        let round = self.confirmation.request();
        let until = now.instant + pause_max(peer);
        self.set_transfer(Transfer::Paused(Pause { successor, round, until, asker, deferred: Vec::new() }));
    }

    /// Once nothing is in flight and the successor has everything, tells the learners that run zkd whom to follow now. Apache
    /// servers find out by an election.
    pub(in crate::replication::peer) fn hand_over(&mut self, peer: &mut PeerState, now: Now) {
        let stays = !peer.stopping;
        let successor = match self.transfer() {
            None | Some(Transfer::Ended) => return,
            Some(Transfer::NotBegun) if stays => return,
            Some(Transfer::Paused(pause)) if stays => self.succession(peer, now).for_move(pause.successor, pause.round),
            Some(Transfer::NotBegun | Transfer::Paused(_)) => self.succession(peer, now).for_stop(),
        };
        let LeaderPhase::Broadcast(broadcast) = &mut self.phase else { return };
        let has_to_wait = broadcast.is_replaced() || !peer.log.in_flight.is_empty();
        match (successor, &mut broadcast.transfer) {
            // The pause is overdue now, so the next tick gives it up.
            (Successor::Nobody, Transfer::Paused(pause)) if stays => pause.until = now.instant,
            (Successor::NotYet, _) => {}
            _ if has_to_wait => {}
            (Successor::Nobody, _) => broadcast.transfer = Transfer::Ended,
            (Successor::Ready(successor), _) => {
                let packet = Packet::HandOver { successor, stays };
                for learner in
                    self.learners.values().filter(|learner| learner.features.is_zkd() && learner.is_serving())
                {
                    peer.outbox.send_to_learner(learner.link, &packet);
                }
                broadcast.transfer = Transfer::Ended;
                if stays {
                    // Closing the connections at once could discard the packet.
                    broadcast.replace_by(successor, now.instant + peer.heartbeat_interval());
                } else {
                    Event::HandsOverToStop { successor: successor.0 }.report();
                }
            }
        }
    }

    /// Gives up a hand-over that takes too long or has lost its successor, and orders the requests that have waited.
    pub(super) fn end_overdue_pause(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        if self.pause_mut().is_none_or(|pause| now.instant < pause.until) {
            return Ok(());
        }
        let Some(Transfer::Paused(pause)) = self.set_transfer(Transfer::NotBegun) else { return Ok(()) };
        let sid = pause.successor.0;
        let reason = match self.succession(peer, now).for_move(pause.successor, pause.round) {
            Successor::Nobody => format!("server {sid} no longer follows the leader"),
            Successor::Ready(_) | Successor::NotYet => {
                format!("server {sid} and a quorum did not catch up within {} ms", pause_max(peer))
            }
        };
        Event::HandOverFailed { reason: &reason }.report();
        if let Some(asker) = pause.asker {
            asker.send_verdict(peer, Err(reason));
        }
        let writes = std::mem::take(&mut peer.clients.held.unsent);
        if !writes.is_empty() {
            self.writes(peer, now, writes)?;
        }
        for DeferredRequest { link, packet } in pause.deferred {
            // A learner that has connected again relies on its earlier connection being void (C3).
            if self.learners.contains_key(&link) {
                self.request(peer, now, link, packet)?;
            }
        }
        Ok(())
    }

    /// Whether this server can stop: nothing is in flight, and no learner has to hear anything more.
    pub(in crate::replication::peer) fn can_stop(&self, peer: &PeerState) -> bool {
        match self.transfer() {
            None => true,
            Some(Transfer::Ended) => peer.log.in_flight.is_empty(),
            Some(Transfer::NotBegun | Transfer::Paused(_)) => false,
        }
    }
}
