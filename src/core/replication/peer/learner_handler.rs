//! A learner as the server that it learns from sees it: the leader, or an observer master.

use std::collections::BTreeMap;

use super::learner_sync::SyncMethod;
use super::outbox::Outbox;
use super::role_status::LearnerStatus;
use super::state::PeerState;
use crate::backoff::Backoff;
use crate::events::Event;
use crate::replication::zab::{
    DigestMessage, LearnerInfo, Membership, Packet, PeerFeatures, Proof, Standing, StateSummary,
};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{Epoch, LinkId, Sid, Zxid};

/// How far a learner has come (zab.md 3, 4, 6).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum LearnerStage {
    /// It has connected.
    #[default]
    Connected,
    /// It has sent FOLLOWERINFO or OBSERVERINFO, with its accepted epoch.
    Introduced,
    /// It was sent LEADERINFO, with the new epoch.
    EpochSent,
    /// It has accepted the epoch, and waits for DIFF, TRUNC or SNAP. This is the last txn in its log.
    Unsynced(Zxid),
    /// Txns are being read from the log on disk for it.
    ReadingLog {
        /// The last txn in the learner's log.
        from: Zxid,
        /// The oldest txn in memory when the reading began.
        until: Zxid,
    },
    /// It was sent the history, and NEWLEADER.
    NewLeaderSent,
    /// It has acknowledged NEWLEADER: it has the history that the epoch begins with.
    Synced,
    /// It was sent UPTODATE.
    Serving,
}

/// One connected learner.
#[derive(Debug, Default)]
pub(super) struct LearnerHandler {
    pub(super) link: LinkId,
    pub(super) stage: LearnerStage,
    /// What FOLLOWERINFO or OBSERVERINFO has shown.
    pub(super) features: PeerFeatures,
    is_observer: bool,
    /// Whether it takes urgent packets, and has shown that it has got UPTODATE. They must not overtake that.
    pub(super) takes_urgent: bool,
    /// What its certificate proves.
    pub(super) proof: Proof,
    /// The `myid` that it has told, if that is a valid one.
    pub(super) claimed_sid: Option<Sid>,
    /// The same, unless that ID belongs to another host. A learner without an ID follows, and counts for nothing.
    pub(super) sid: Option<Sid>,
    /// Whether its connection comes from an address in its `server.N` entry.
    pub(super) has_configured_address: bool,
    /// When its last packet came.
    pub(super) heard_at: Instant,
    /// Until when its silence is no sign of failure. See [`PeerState::excused_until`].
    pub(super) excused_until: Option<Instant>,
    /// The epoch that it had accepted when it connected.
    pub(super) accepted_epoch: Epoch,
    /// The history that it has reported when it accepted the epoch.
    pub(super) came_with: Option<StateSummary>,
    /// If it has lost its data: the round that a quorum has to confirm before it is synchronised (L1).
    pub(super) awaited_round: Option<u64>,
    /// The last txn that it has acknowledged.
    pub(super) acked: Zxid,
    /// The last committed txn that it was sent before NEWLEADER. For these it sends no ACK.
    pub(super) synced_upto: Zxid,
    /// The last txn that it may have committed early, on its earlier connections. It is not synchronised to an older state.
    pub(super) may_have_committed: Option<Zxid>,
    /// How it was synchronised. Only valid from [`LearnerStage::NewLeaderSent`] on.
    pub(super) synced_by: SyncMethod,
    /// The oldest ACK that it has not sent.
    missing_ack: Option<MissingAck>,
    /// Present from an ACK that came late, until a later proposal is acknowledged in time.
    pub(super) late_ack: Option<LateAck>,
    /// The last round of PINGs that it has answered.
    pub(super) answered_round: u64,
    /// Whether it was sent the last UNHEARD of this epoch, which is empty.
    pub(super) knows_all_heard: bool,
    /// Since when it has served without falling silent or behind.
    pub(super) steady_since: Option<Instant>,
    /// COMMITs that are sent after UPTODATE. If the learner does not come that far within initLimit, it is disconnected.
    held_commits: Vec<Packet>,
}

#[derive(Clone, Copy, Debug)]
struct MissingAck {
    zxid: Zxid,
    since: Instant,
    /// From when the delay counts towards `syncLimit`.
    blamed_at: Instant,
}

/// A follower was slow to acknowledge a proposal.
#[derive(Clone, Copy, Debug)]
pub(super) struct LateAck {
    /// The last proposal at that time. One flush covers many, so only the ACK of a later one shows more.
    upto: Zxid,
    /// The txns that the leader has proposed only to time this follower again.
    pub(super) retests: Backoff,
}

impl LearnerHandler {
    pub(super) fn new(link: LinkId, now: Instant, proof: Proof) -> Self {
        Self { link, proof, heard_at: now, ..Self::default() }
    }

    /// FOLLOWERINFO or OBSERVERINFO: it has said who it is.
    pub(super) fn introduce(&mut self, info: LearnerInfo, membership: &Membership) {
        self.claimed_sid = sid_of(info);
        self.sid = self.accepted_id(self.claimed_sid, membership);
        self.is_observer = info.observer;
        self.features = info.features;
        self.accepted_epoch = info.epoch;
        self.stage = LearnerStage::Introduced;
    }

    /// The ID under which it counts, if it claims this one.
    pub(super) fn accepted_id(&self, claimed: Option<Sid>, membership: &Membership) -> Option<Sid> {
        claimed.filter(|sid| self.proof.standing(*sid, membership) != Standing::OtherHost)
    }

    /// Notes whether a packet shows that its sender has got UPTODATE.
    pub(super) fn note_packet(&mut self, packet: &Packet) {
        let shows_that_it_serves = match packet {
            Packet::Pong { sessions, .. } => !sessions.is_empty(),
            _ => matches!(packet, Packet::Heartbeat(_)),
        };
        self.takes_urgent |= shows_that_it_serves && self.features.is_zkd();
    }

    pub(super) const fn is_observer(&self) -> bool {
        self.is_observer
    }

    /// Its `myid`, if it is a follower: followers acknowledge proposals. Whether its ACKs count is for the quorums to say.
    pub(super) fn follower(&self) -> Option<Sid> {
        if self.is_observer { None } else { self.sid }
    }

    /// Whether it has accepted the epoch, and has not been sent DIFF, TRUNC or SNAP yet.
    pub(super) const fn awaits_sync(&self) -> bool {
        matches!(self.stage, LearnerStage::Unsynced(_))
    }

    /// Whether it has acknowledged NEWLEADER.
    pub(super) fn is_synced(&self) -> bool {
        self.stage >= LearnerStage::Synced
    }

    pub(super) fn is_serving(&self) -> bool {
        self.stage == LearnerStage::Serving
    }

    /// Whether it is sent new proposals and commits.
    pub(super) fn is_forwarded_to(&self) -> bool {
        self.stage >= LearnerStage::NewLeaderSent
    }

    /// Sends a follower COMMIT or COMMITANDACTIVATE.
    ///
    /// Between NEWLEADER and UPTODATE an Apache server compares COMMITANDACTIVATE with the first txn that it has received
    /// since NEWLEADER. If they differ, it keeps the old members. So it gets this packet, and all commits after it, only after
    /// UPTODATE.
    pub(super) fn send_commit(&mut self, outbox: &mut Outbox, commit: &Packet) {
        let activates = matches!(commit, Packet::CommitAndActivate { .. });
        let keeps_order = activates || !self.held_commits.is_empty();
        let is_joining_apache = !self.features.is_zkd() && !self.is_serving();
        if is_joining_apache && keeps_order {
            self.held_commits.push(commit.clone());
        } else {
            outbox.send_to_learner(self.link, commit);
        }
    }

    /// Sends PING. It must not wait behind txns: leases depend on the answer, and the learner takes silence for a failure.
    pub(super) fn send_ping(&self, outbox: &mut Outbox, ping: &Packet) {
        if self.takes_urgent {
            outbox.send_urgently(self.link, ping);
        } else {
            outbox.send_to_learner(self.link, ping);
        }
    }

    /// Sends UNLEASED, if it understands that.
    pub(super) fn send_unleased(&self, peer: &mut PeerState) {
        if !self.features.is_zkd() {
            return;
        }
        let Some(list) = &peer.provenance.unleased else { return };
        let times = list.iter().map(|(sid, until)| (*sid, until.since(peer.pauses.last_input_at()).0));
        peer.outbox.send_to_learner(self.link, &Packet::Unleased(times.collect()));
    }

    /// Sends HADDATA, if it understands that.
    pub(super) fn send_voters_with_data(&self, peer: &mut PeerState) {
        if self.features.tracks_voters_with_data() {
            let voters = peer.losses.voters_with_data.iter().map(|(sid, zxid)| (*sid, *zxid));
            peer.outbox.send_to_learner(self.link, &Packet::HadData(voters.collect()));
        }
    }

    /// Sends UPTODATE: from now on the learner serves clients.
    pub(super) fn let_serve(&mut self, peer: &mut PeerState, now: Now) {
        peer.outbox.let_learner_serve(self.link);
        for commit in self.held_commits.drain(..) {
            peer.outbox.send_to_learner(self.link, &commit);
        }
        // R8: copies of a suspect tree must not outvote a sound one either.
        if peer.is_tree_suspect() && self.synced_by == SyncMethod::Snapshot && self.features.is_zkd() {
            let warning = if peer.withholds_tree() { DigestMessage::Withheld } else { DigestMessage::Suspect };
            peer.outbox.send_to_learner(self.link, &Packet::Digest(warning(self.synced_upto)));
        }
        self.stage = LearnerStage::Serving;
        self.heard_at = now.instant;
    }

    /// The last txn that it needs no ACK for.
    fn settled_upto(&self) -> Zxid {
        self.acked.max(self.synced_upto)
    }

    /// Why it has to be disconnected, if it has to (zab.md 2): it is silent, or does not acknowledge.
    pub(super) fn why_late(&self, peer: &PeerState, now: Instant) -> Option<&'static str> {
        let timeout = peer.sync_limit();
        let silence_max = match self.stage {
            LearnerStage::Serving => Some(timeout),
            // It has nothing to say until the epoch begins.
            LearnerStage::Synced => None,
            _ => Some(peer.init_limit()),
        };
        if silence_max.is_some_and(|max| now.since(self.heard_at) > max) {
            return Some("it has sent nothing for too long");
        }
        let is_overdue = self.owed_ack().is_some_and(|missing| now > missing.blamed_at + timeout);
        if is_overdue { Some("it does not acknowledge proposals") } else { None }
    }

    fn owed_ack(&self) -> Option<MissingAck> {
        self.missing_ack.filter(|missing| self.settled_upto() < missing.zxid)
    }

    /// Restarts the time for its ACK if no quorum has that txn either.
    pub(super) fn excuse_uncommitted(&mut self, now: Instant, committed: Zxid) {
        if let Some(missing) = &mut self.missing_ack
            && missing.zxid > committed
        {
            missing.blamed_at = now;
        }
    }

    /// ACK: it has flushed its log up to `zxid`. `last` is the last proposal, and an ACK is late after `delay_max`.
    pub(super) fn note_ack(&mut self, now: Instant, zxid: Zxid, last: Zxid, delay_max: Millis) {
        let is_late = self.lag(now) > delay_max;
        self.acked = self.acked.max(zxid);
        if is_late {
            let retests = self.late_ack.map_or(Backoff::NONE, |late| late.retests);
            self.late_ack = Some(LateAck { upto: last, retests });
        } else if self.owed_ack().is_none() {
            self.late_ack.take_if(|late| late.upto < zxid);
        }
    }

    /// Whether its silence is still no sign of failure.
    pub(super) fn is_excused(&self, now: Instant) -> bool {
        self.excused_until.is_some_and(|until| now <= until)
    }

    /// For how long it has owed an ACK.
    pub(super) fn lag(&self, now: Instant) -> Millis {
        self.owed_ack().map_or(Millis::ZERO, |missing| now.since(missing.since))
    }

    /// Notes that the ACK of `last`, the last proposal of this epoch, is missing, unless an older one still is.
    pub(super) fn note_missing_ack(&mut self, now: Instant, last: Option<Zxid>) {
        if self.owed_ack().is_some() {
            return;
        }
        let acknowledges = self.is_synced() && !self.is_observer();
        self.missing_ack = match last {
            Some(zxid) if acknowledges && zxid > self.settled_upto() => {
                Some(MissingAck { zxid, since: now, blamed_at: now })
            }
            Some(_) | None => None,
        };
    }
}

/// All connected learners.
pub(super) type LearnerHandlers = BTreeMap<LinkId, LearnerHandler>;

/// A learner's connection has ended.
pub(super) fn remove_learner(
    learners: &mut LearnerHandlers,
    peer: &mut PeerState,
    link: LinkId,
) -> Option<LearnerHandler> {
    let learner = learners.remove(&link)?;
    if learner.is_synced() {
        Event::MemberLeft { server: learner.claimed_sid.map(|sid| sid.0), observer: learner.is_observer() }.report();
    }
    peer.outbox.learner_gone(link);
    if let LearnerStage::ReadingLog { .. } = learner.stage {
        peer.log.history.release();
    }
    Some(learner)
}

/// A learner's `myid`, if it is a valid one.
pub(super) fn sid_of(info: LearnerInfo) -> Option<Sid> {
    info.sid.and_then(Sid::new)
}

/// Why a learner must not be admitted because its epoch or its configuration is too new. After the last possible epoch no
/// leader can begin another one: a learner that is believed to have accepted it would keep this server from ever leading again.
pub(super) fn too_new(info: LearnerInfo, peer: &PeerState) -> Option<String> {
    if info.epoch == Epoch::MAX {
        return Some(format!("it has accepted the last possible epoch, {}", info.epoch));
    }
    // A server whose files have no version may have newer members in its database than this learner has.
    let config_version = peer.membership().newest_version();
    let has_same_quorums = sid_of(info).is_some_and(|sid| peer.has_same_static_quorums(sid));
    if info.config_version > config_version && !has_same_quorums {
        return Some(format!("its configuration {:x} is newer than {config_version:x}", info.config_version));
    }
    None
}

/// Sends CARDS or DATALIMITS to the learners that understand it.
pub(super) fn send_cards(learners: &LearnerHandlers, outbox: &mut Outbox, packet: &Packet) {
    for learner in learners.values().filter(|learner| learner.is_serving() && learner.features.is_zkd()) {
        outbox.send_to_learner(learner.link, packet);
    }
}

/// Another connection of the same server, if there is one.
pub(super) fn earlier_connection(learners: &LearnerHandlers, link: LinkId, sid: Option<Sid>) -> Option<LinkId> {
    let sid = sid?;
    let earlier = learners.values().find(|learner| learner.link != link && learner.sid == Some(sid))?;
    Some(earlier.link)
}

/// The learners as reports show them.
pub(super) fn learner_statuses(learners: &LearnerHandlers, membership: &Membership) -> Vec<LearnerStatus> {
    let status = |learner: &LearnerHandler| LearnerStatus {
        sid: learner.sid,
        voter: learner.follower().is_some_and(|sid| membership.is_voter(sid)),
        observer: learner.is_observer(),
        synced: learner.is_synced(),
    };
    learners.values().filter(|learner| learner.stage > LearnerStage::Connected).map(status).collect()
}
