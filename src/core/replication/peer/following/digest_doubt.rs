//! A learner whose tree does not have the digests in the txns asks its leader to find out who is wrong (rule R5 of
//! docs/internals/replication.md).

use std::sync::atomic::Ordering::Relaxed;

use tracing::error;

use crate::database::pipeline::TreeVerdict;
use crate::database::storage::repair::{RepairStep, Suspicion};
use crate::replication::peer::Output;
use crate::replication::peer::leave::Outcome;
use crate::replication::peer::state::{PeerState, TreeTrust, Upstream};
use crate::replication::zab::{DigestMessage, Packet};
use crate::time::{Instant, Millis, Now};

/// How often a learner repeats its doubt while digests differ.
const REPEAT_INTERVAL: Millis = Millis(5000);

/// Watches the digests of a learner that serves.
#[derive(Debug)]
pub(super) struct DigestDoubt {
    /// Whether this server is connected to the leader itself, and that is a zkd server.
    can_ask: bool,
    /// Whether this server learns from an observer master. Then no leader compares its tree, not even when it joins.
    has_master: bool,
    /// When this server last told the leader of its doubt.
    asked_at: Option<Instant>,
}

impl DigestDoubt {
    pub(super) fn new(peer: &PeerState, upstream: Upstream) -> Self {
        peer.config.metrics.repair.forget_comparisons();
        Self { can_ask: upstream == Upstream::Leader, has_master: upstream == Upstream::ObserverMaster, asked_at: None }
    }

    /// Reports the verdict of the leader's last digest, and tells the leader if there is a doubt.
    pub(super) fn tick(&mut self, peer: &mut PeerState, now: Now) {
        let database = peer.database.read();
        let is_of_this_leader = database.digests().last_compared.epoch() == peer.role_status.epoch;
        let still_counts = is_of_this_leader || self.has_master;
        let verdict = if still_counts { database.tree_verdict() } else { TreeVerdict::Unverified };
        drop(database);
        peer.config.metrics.repair.digests_differ.store(verdict == TreeVerdict::Differs, Relaxed);
        // A comparison of the trees themselves needs no excuses.
        let has_doubt = matches!(verdict, TreeVerdict::Differs | TreeVerdict::Excused) || peer.is_tree_suspect();
        let has_just_asked = self.asked_at.is_some_and(|at| now.instant < at + REPEAT_INTERVAL);
        if self.can_ask && has_doubt && !has_just_asked {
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
                match peer.tree_trust() {
                    TreeTrust::Witness => {}
                    TreeTrust::Copied => peer.outbox.send_to_leader(&Packet::Digest(DigestMessage::Copied(zxid))),
                    TreeTrust::Suspect => peer.outbox.send_to_leader(&Packet::Digest(DigestMessage::Suspect(zxid))),
                }
                peer.outbox.send_to_leader(&Packet::Digest(DigestMessage::Answer(zxid, digest)));
            }
            Ok(())
        }
        DigestMessage::Outvoted(zxid) => peer.tree_is_outvoted(now, zxid),
        DigestMessage::Suspect(zxid) | DigestMessage::Withheld(zxid) => {
            error!(%zxid, "the tree that the leader has just sent failed its digest check when that leader started");
            let is_certain = matches!(message, DigestMessage::Withheld(_));
            peer.set_suspicion(Some(Suspicion { since: zxid, is_certain }));
            peer.losses.is_keeping_txns = true;
            peer.outbox.after_log(Output::Repair(RepairStep::KeepReplaced));
            Ok(())
        }
        DigestMessage::Confirmed(_) => {
            peer.confirm_tree();
            Ok(())
        }
        DigestMessage::Doubt | DigestMessage::Answer(..) | DigestMessage::Copied(_) => Ok(()),
    }
}
