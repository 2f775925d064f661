//! Delays the expiry of sessions that may be at a member without leases (rule C7 of docs/internals/replication.md).
//!
//! An Apache server answers its clients' pings until it has heard nothing from its leader for `syncLimit`. If a session expired
//! meanwhile, its client would go on using a lock that another client can take.

use std::collections::{BTreeMap, BTreeSet};

use super::Leader;
use crate::database::session::Session;
use crate::replication::peer::learner_handler::LearnerStage;
use crate::replication::peer::state::PeerState;
use crate::time::{Instant, Now};
use crate::wire::ids::{LinkId, SessionId, Sid, Zxid};

/// In place of the time at which a member stops serving: it has a leader. This is a time and not `None`, because the packet
/// UNLEASED carries the time that is left until then, as it does for the other members.
const OPEN_ENDED: Instant = Instant::MAX;

/// The members that may be serving clients without leases.
#[derive(Debug, Default)]
pub(super) struct Unleased {
    /// Members that may still follow an earlier leader, and until when.
    inherited: BTreeMap<Sid, Instant>,
    /// Members that follow this leader or have done so, and until when they may be serving.
    direct: BTreeMap<Sid, Instant>,
    /// For each learner: it has reported all activity of its clients before this time.
    pub(super) reported_at: BTreeMap<Sid, Instant>,
    /// Observers that may be learning from an observer master. This leader does not see them leave.
    pub(super) relayed: BTreeSet<Sid>,
    /// A txn after the last addition to the list. Once it is committed, every later leader has that list.
    pub(super) barrier: Zxid,
}

impl Unleased {
    /// A member has accepted this epoch, here or at an observer master, so it no longer serves in an earlier role.
    pub(super) fn connected(&mut self, sid: Sid) {
        self.inherited.remove(&sid);
        self.direct.remove(&sid);
        self.relayed.remove(&sid);
    }

    /// Whether a session that is due can expire.
    pub(super) fn may_expire(&self, session: &Session) -> bool {
        let due = session.heartbeat.heard_at() + session.timeout.duration();
        let has_reported = |sid| self.reported_at.get(sid) >= Some(&due);
        // Its client may be at a member that still follows an earlier leader.
        let is_free_of_earlier_leaders = !session.is_inherited || self.inherited.is_empty();
        if !is_free_of_earlier_leaders {
            return false;
        }
        // Its client may be at a learner without leases that has not reported the time until `due` yet.
        !session.was_unleased || self.direct.keys().all(has_reported)
    }

    /// All members that may be serving without leases, and until when.
    fn list(&self) -> BTreeMap<Sid, Instant> {
        let timed = self.inherited.iter().chain(&self.direct).map(|(sid, until)| (*sid, *until));
        timed.chain(self.relayed.iter().map(|sid| (*sid, OPEN_ENDED))).collect()
    }
}

impl Leader {
    /// Takes over the last leader's list when the epoch is claimed. Without one, any member may be serving.
    pub(super) fn inherit_unleased(&mut self, peer: &mut PeerState, now: Now) {
        // The last leader has lost its quorum by now. It, an observer master and a learner each take `syncLimit` to notice.
        let hops = 2 + u64::from(peer.quorum().observer_master_port.is_some());
        let end = now.instant + hops * peer.sync_limit() + peer.config.settings.tick();
        let members = peer.membership().configurations().flat_map(|members| members.servers());
        let everybody = members.map(|(sid, _)| (sid, OPEN_ENDED)).collect();
        let mut list = peer.provenance.unleased.take().unwrap_or(everybody);
        let has_accepted_epoch = |sid| {
            self.learners.values().any(|learner| learner.sid == Some(sid) && learner.stage > LearnerStage::EpochSent)
        };
        let is_here = |sid| sid == peer.me() || has_accepted_epoch(sid);
        // A quorum without an epoch shows that there has been no leader: the sessions are a standalone server's.
        let is_needed = peer.epochs.current > 0 && !peer.database.read().sessions().is_empty();
        list.retain(|sid, until| is_needed && !is_here(*sid) && *until > now.instant);
        for until in list.values_mut() {
            *until = end.min(*until);
        }
        peer.provenance.unleased = Some(list.clone());
        self.unleased.inherited = list;
    }

    /// Updates the list. If it has changed, stores it and sends it to the learners.
    pub(super) fn update_unleased(&mut self, peer: &mut PeerState, now: Now) {
        if self.epoch().is_none() {
            return;
        }
        let unleased = &mut self.unleased;
        let serving = || self.learners.values().filter(|learner| learner.is_serving());
        let end = now.instant + peer.sync_limit() + peer.config.settings.tick();
        // Every learner gets an end, and those that are still connected lose it again. So one that has left keeps its first end.
        for until in unleased.direct.values_mut() {
            *until = end.min(*until);
        }
        let without_leases = serving().filter(|learner| !learner.features.has_leases()).filter_map(|one| one.sid);
        unleased.direct.extend(without_leases.map(|sid| (sid, OPEN_ENDED)));
        for timed in [&mut unleased.inherited, &mut unleased.direct] {
            timed.retain(|_, until| *until > now.instant);
        }
        // Apache's observer master does not say who learns from it.
        let has_apache_master = peer.quorum().observer_master_port.is_some()
            && serving().any(|learner| !learner.is_observer() && !learner.features.is_zkd());
        if has_apache_master {
            let members = peer.members();
            unleased.relayed.extend(members.servers().map(|(sid, _)| sid).filter(|sid| members.is_observer(*sid)));
        }
        let list = unleased.list();
        let before = peer.provenance.unleased.as_ref();
        if before == Some(&list) {
            return;
        }
        let is_new_or_extended = |(sid, until)| before.and_then(|before| before.get(sid)) < Some(until);
        if list.iter().any(is_new_or_extended) {
            unleased.barrier = Zxid(peer.log.last.0 + 1);
        }
        peer.store_unleased(list);
        for learner in self.learners.values().filter(|learner| learner.stage > LearnerStage::EpochSent) {
            learner.send_unleased(peer);
        }
    }

    /// A learner is told that it may serve a session.
    pub(super) fn note_served(&mut self, now: Now, link: LinkId, session: SessionId) {
        let is_unleased = self.learners.get(&link).is_some_and(|learner| !learner.features.has_leases());
        if is_unleased
            && let Some(coordinator) = self.coordinator_mut()
            && let Some(session) = coordinator.sessions.get_mut(session)
        {
            session.was_unleased = true;
            session.heartbeat.touch(now.instant);
        }
    }

    /// An observer master says that these observers without leases learn from it.
    pub(super) fn note_relayed(&mut self, peer: &mut PeerState, now: Now, observers: &[(Sid, u64)]) {
        for &(sid, _) in observers {
            self.unleased.connected(sid);
            self.unleased.relayed.insert(sid);
        }
        self.update_unleased(peer, now);
    }
}
