//! Finds out whose tree is wrong when a server's digest differs from those in the txns (rule R5 of docs/internals/replication.md).
//!
//! The digests in txns are the leader's, so they cannot tell. The leader asks all learners for theirs at one place in the stream
//! of commits. A tree is wrong if a quorum of voters has another one in common. Suspect trees (R8) are in no such quorum: servers
//! that were given the same wrong files must not outvote the only one with the right ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use super::Leader;
use crate::replication::peer::leave::Outcome;
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{DigestMessage, Oracle, Packet};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{LinkId, Sid, Zxid};

/// How long a poll is open before another one may replace it.
const POLL_TIMEOUT: Millis = Millis(4000);

/// The digests of the servers after one txn.
#[derive(Debug)]
struct DigestPoll {
    zxid: Zxid,
    own: u64,
    /// The answers of the learners that were not told a verdict yet.
    answers: BTreeMap<LinkId, u64>,
    /// The learners whose trees are suspect.
    suspects: BTreeSet<LinkId>,
    until: Instant,
}

/// The comparisons of the trees under one leader.
#[derive(Debug)]
pub(super) struct DigestPolls {
    last: Option<DigestPoll>,
    /// Whether a server doubts its tree, so that the next poll is due.
    pub(super) is_due: bool,
    /// The number of this server's own mismatches when they were last checked.
    mismatches: u64,
}

impl DigestPolls {
    pub(super) fn new(peer: &PeerState) -> Self {
        peer.config.metrics.repair.digests_differ.store(false, Relaxed);
        Self { last: None, is_due: false, mismatches: peer.database.read().digests().mismatches }
    }

    fn is_open(&self, now: Now) -> bool {
        self.last.as_ref().is_some_and(|poll| now.instant < poll.until)
    }

    /// The digests in txns are computed ahead of the tree, so the leader's own tree can differ from them.
    pub(super) fn check_own(&mut self, peer: &PeerState, now: Now) {
        // Members with sound trees may join at any time.
        if peer.is_tree_suspect() && !self.is_open(now) {
            self.is_due = true;
        }
        let mismatches = peer.database.read().digests().mismatches;
        if mismatches != self.mismatches {
            self.mismatches = mismatches;
            self.is_due = true;
        }
    }
}

impl Leader {
    /// A learner doubts its tree, or answers a poll.
    pub(super) fn digest_message(
        &mut self,
        peer: &mut PeerState,
        now: Now,
        link: LinkId,
        message: DigestMessage,
    ) -> Outcome {
        match (message, &mut self.digest_polls.last) {
            (DigestMessage::Doubt, _) => self.digest_polls.is_due = true,
            (DigestMessage::Answer(zxid, digest), Some(poll)) if poll.zxid == zxid => {
                poll.answers.insert(link, digest);
                return self.judge_digests(peer, now);
            }
            (DigestMessage::Suspect(zxid), Some(poll)) if poll.zxid == zxid => {
                poll.suspects.insert(link);
            }
            (_, _) => {}
        }
        Ok(())
    }

    /// Asks the learners for their digests, if a server doubts its tree. Everything that is committed must be applied.
    pub(super) fn poll_digests(&mut self, peer: &mut PeerState, now: Now) {
        if !self.digest_polls.is_due || self.digest_polls.is_open(now) {
            return;
        }
        // A follower that has committed early is ahead of this leader, and could not answer.
        if self.announced.values().any(|upto| *upto > peer.log.committed) {
            return;
        }
        self.digest_polls.is_due = false;
        let zxid = peer.log.committed;
        let Some(own) = peer.committed_digest() else { return };
        let until = now.instant + POLL_TIMEOUT;
        self.digest_polls.last =
            Some(DigestPoll { zxid, own, answers: BTreeMap::new(), suspects: BTreeSet::new(), until });
        for learner in self.learners.values().filter(|learner| learner.features.is_zkd() && learner.is_serving()) {
            peer.outbox.send_to_learner(learner.link, &Packet::Digest(DigestMessage::Question(zxid)));
        }
    }

    /// Once a quorum has the same digest, tells each server with another digest that its tree is wrong.
    fn judge_digests(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        let Some(DigestPoll { zxid, own, answers, suspects, .. }) = &mut self.digest_polls.last else { return Ok(()) };
        let voter = |(link, digest): (&LinkId, &u64)| Some((self.learners.get(link)?.follower()?, *digest));
        let sound_answers = answers.iter().filter(|(link, _)| !suspects.contains(link));
        let mut digests: BTreeMap<Sid, u64> = sound_answers.filter_map(voter).collect();
        if !peer.is_tree_suspect() {
            digests.insert(peer.me(), *own);
        }
        // An oracle makes one voter a quorum, but does not know whose tree is right.
        let quorums = peer.membership().quorums(Oracle::Absent);
        let has_quorum = |digest: &&u64| quorums.is_quorum(|sid| digests.get(&sid) == Some(*digest));
        let Some(&right) = digests.values().find(has_quorum) else { return Ok(()) };
        if *own != right {
            // A learner with yet another tree must not copy this one, so it is told nothing.
            return peer.leaders_tree_is_outvoted(now, *zxid);
        }
        peer.config.metrics.repair.is_outvoted.store(false, Relaxed);
        for (link, _) in answers.extract_if(.., |_, digest| *digest != right) {
            peer.outbox.send_to_learner(link, &Packet::Digest(DigestMessage::Outvoted(*zxid)));
        }
        Ok(())
    }
}
