//! Detects duplicate `myid`s. If a learner connects with the id of a connected server, either it is that server and its old
//! connection is stale, or it is another server with the same `myid`, for example after copying a data directory. If the later
//! connection replaced the earlier one at once, two such servers would disconnect each other hundreds of times a second.
//!
//! So the later connection waits. If the earlier one ends, or falls silent, the later one is admitted. If the earlier one answers
//! a PING that was sent after the later one had connected, there are two servers; other packets may just be late. Then the later one
//! is told so, if it runs zkd, and stays out of the ensemble for a while: two votes with one `myid` could make two quorums.
//!
//! The configured address wins: a connection from it replaces one from elsewhere at once. Behind NAT or a proxy neither
//! connection comes from it, and the order decides.

use std::collections::BTreeMap;

use super::Leader;
use crate::replication::peer::Output;
use crate::replication::peer::learner_handler::{earlier_connection, sid_of};
use crate::replication::peer::leave::Outcome;
use crate::replication::peer::state::PeerState;
use crate::replication::zab::{LearnerInfo, Packet};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::LinkId;

/// How long the earlier connection may be silent before it is closed. If a tick is longer, the tick applies instead. A zkd
/// server that serves has `peerTimeoutMs`.
const SILENCE_MAX: Millis = Millis(1000);

/// The learners that wait because an earlier connection has their `myid`.
pub(super) type Duplicates = BTreeMap<LinkId, Duplicate>;

/// A learner that waits because an earlier connection has its `myid`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Duplicate {
    pub(super) info: LearnerInfo,
    /// When the learner began to wait.
    since: Instant,
    /// The first round of PINGs after the learner has connected; `None` once the earlier connection has answered that round.
    round: Option<u64>,
}

impl Leader {
    /// The earlier connection with this learner's `myid`, if there is one. A learner that does not count under it displaces nobody.
    fn earlier(&self, peer: &PeerState, link: LinkId, info: LearnerInfo) -> Option<LinkId> {
        let sid = self.learners.get(&link)?.accepted_id(sid_of(info), peer.membership());
        earlier_connection(&self.learners, link, sid)
    }

    /// Whether a waiting learner can be admitted now.
    pub(super) fn can_admit_duplicate(&self, peer: &PeerState) -> bool {
        self.duplicates.iter().any(|(link, later)| self.earlier(peer, *link, later.info).is_none())
    }

    /// A learner's connection comes from an address in the `server.N` entry of the `myid` that it is about to name.
    pub(in crate::replication::peer) fn note_configured_address(&mut self, link: LinkId) {
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.has_configured_address = true;
        }
    }

    /// FOLLOWERINFO or OBSERVERINFO.
    pub(super) fn greet(&mut self, peer: &mut PeerState, now: Now, link: LinkId, info: LearnerInfo) -> Outcome {
        let Some(earlier) = self.earlier(peer, link, info) else { return self.admit(peer, now, link, info) };
        let is_configured = |link| self.learners.get(&link).is_some_and(|learner| learner.has_configured_address);
        if is_configured(link) && !is_configured(earlier) {
            self.close(
                peer,
                earlier,
                "a server with the same myid has connected from the address in its server.N entry",
            );
        }
        let later = Duplicate { info, since: now.instant, round: Some(self.confirmation.request()) };
        self.duplicates.insert(link, later);
        Ok(())
    }

    /// Admits the learners that have waited long enough, and warns of two servers with one `myid`.
    pub(super) fn admit_duplicates(&mut self, peer: &mut PeerState, now: Now) -> Outcome {
        for link in self.duplicates.keys().copied().collect::<Vec<_>>() {
            let Some(later) = self.duplicates.get(&link).copied() else { continue };
            if let Some(earlier) = self.earlier(peer, link, later.info) {
                if now.instant <= self.silence_deadline(peer, earlier, later) {
                    self.report_if_proven(peer, link, earlier, later);
                    continue;
                }
                self.close(peer, earlier, "it has sent nothing for too long, and the same server has connected again");
            }
            if self.duplicates.remove(&link).is_some() {
                // It gets a tick to synchronise.
                self.check_quorum_at(now.instant + peer.config.settings.tick());
                self.admit(peer, now, link, later.info)?;
            }
        }
        Ok(())
    }

    /// Until when the `earlier` connection may stay silent before the `later` one replaces it.
    fn silence_deadline(&self, peer: &PeerState, earlier: LinkId, later: Duplicate) -> Instant {
        let timeout = peer.config.settings.tick().max(SILENCE_MAX);
        match self.learners.get(&earlier) {
            Some(earlier) if earlier.features.is_zkd() && earlier.is_serving() => {
                earlier.heard_at.max(peer.pauses.listening_since()) + peer.peer_timeout()
            }
            Some(earlier) => earlier.heard_at.max(later.since) + timeout,
            None => later.since + timeout,
        }
    }

    /// Reports two servers with one `myid`, once, if the earlier connection has answered a PING since the later one has connected.
    fn report_if_proven(&mut self, peer: &mut PeerState, link: LinkId, earlier: LinkId, later: Duplicate) {
        let Some(sid) = sid_of(later.info) else { return };
        let Some(round) = later.round else { return };
        let answered = self.learners.get(&earlier).map_or(0, |learner| learner.answered_round);
        if answered < round {
            return;
        }
        self.duplicates.insert(link, Duplicate { round: None, ..later });
        peer.outbox.push(Output::DuplicateMyid { sid, serves: earlier, waits: link });
        if later.info.features.is_zkd() {
            peer.outbox.send_to_learner(link, &Packet::DuplicateMyid);
        }
    }
}
