//! A learner whose tree does not have the digests in the txns asks its leader to find out who is wrong (rule R5 of
//! docs/internals/replication.md).

use std::sync::atomic::Ordering::Relaxed;

use tracing::error;

use crate::replication::peer::leave::Outcome;
use crate::replication::peer::state::{PeerState, Upstream};
use crate::replication::zab::{DigestMessage, Packet};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::Zxid;

/// How often a learner repeats its doubt while digests differ.
const REPEAT_INTERVAL: Millis = Millis(5000);

/// Watches the digests of a learner that serves.
#[derive(Debug)]
pub(super) struct DigestDoubt {
    /// Whether this server is connected to the leader itself, and that is a zkd server.
    can_ask: bool,
    /// The number of mismatches at the last check.
    mismatches: u64,
    /// The last txn in the tree at the last check.
    checked: Zxid,
    /// When this server last told the leader of its doubt.
    asked_at: Option<Instant>,
}

impl DigestDoubt {
    pub(super) fn new(peer: &PeerState, upstream: Upstream) -> Self {
        peer.config.metrics.repair.digests_differ.store(false, Relaxed);
        let database = peer.database.read();
        Self {
            can_ask: upstream == Upstream::Leader,
            mismatches: database.digests().mismatches,
            checked: database.last_zxid(),
            asked_at: None,
        }
    }

    /// Tells the leader if digests have differed since the last time, or the tree is suspect.
    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) {
        let database = peer.database.read();
        let has_just_asked = self.asked_at.is_some_and(|at| now.instant < at + REPEAT_INTERVAL);
        let is_suspect = peer.is_tree_suspect();
        if has_just_asked || (database.last_zxid() == self.checked && !is_suspect) {
            return;
        }
        self.checked = database.last_zxid();
        let mismatches = database.digests().mismatches;
        let differs = mismatches != self.mismatches;
        self.mismatches = mismatches;
        // A snapshot is compared only from the first equal digest on. That of a zkd leader is exact, so the first must be equal.
        let has_never_matched =
            database.is_fuzzy() && database.tree().options().digest && database.last_zxid() > peer.role_status.since;
        drop(database);
        peer.config.metrics.repair.digests_differ.store(differs, Relaxed);
        if self.can_ask && (differs || has_never_matched || is_suspect) {
            self.asked_at = Some(now.instant);
            peer.outbox.send_to_leader(&Packet::Digest(DigestMessage::Doubt));
        }
    }
}

/// Handles a message of the leader. Everything that is committed must be applied.
pub(super) fn digest_message(peer: &mut PeerState, now: Now, message: DigestMessage) -> Outcome {
    match message {
        DigestMessage::Question(zxid) => {
            if zxid == peer.log.committed
                && let Some(digest) = peer.committed_digest()
            {
                if peer.is_tree_suspect() {
                    peer.outbox.send_to_leader(&Packet::Digest(DigestMessage::Suspect(zxid)));
                }
                peer.outbox.send_to_leader(&Packet::Digest(DigestMessage::Answer(zxid, digest)));
            }
            Ok(())
        }
        DigestMessage::Outvoted(zxid) => peer.tree_is_outvoted(now, zxid),
        DigestMessage::Suspect(zxid) => {
            error!(%zxid, "the tree that the leader has just sent failed its digest check when that leader started");
            peer.set_tree_suspect(true);
            Ok(())
        }
        DigestMessage::Doubt | DigestMessage::Answer(..) => Ok(()),
    }
}
