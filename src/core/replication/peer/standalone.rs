//! A standalone server: its own log is the quorum, so that a txn is committed as soon as it is synced.

use std::collections::BTreeSet;

use super::leave::{Leave, Outcome};
use super::role_status::{Mode, RoleStatus};
use super::state::PeerState;
use super::write_coordinator::WriteCoordinator;
use crate::database::pipeline::WriteRequest;
use crate::database::storage::epochs::is_epoch_of_restore;
use crate::metrics::AdvancedSummary;
use crate::time::Now;
use crate::wire::ids::Zxid;

/// The role of a server without an ensemble.
#[derive(Debug)]
pub(super) struct Standalone {
    pub(super) coordinator: WriteCoordinator,
}

impl Standalone {
    /// Begins to serve. Everything in the log is committed.
    pub(super) fn begin(peer: &mut PeerState, now: Now) -> Result<Self, Leave> {
        let last = peer.log.last;
        peer.commit(last);
        // After an accepted loss, the start has chosen a later epoch.
        let epoch = peer.epochs.current;
        let before_first = if is_epoch_of_restore(epoch) { last.max(Zxid::new(epoch, 0)) } else { last };
        let mut coordinator = WriteCoordinator::begin(peer, now, before_first);
        coordinator.close_orphans(peer, now)?;
        coordinator.end_sessions_after_loss(peer, now)?;
        peer.fork_if_written();
        peer.report_status(RoleStatus { mode: Mode::Standalone, serves: true, since: last, ..RoleStatus::default() });
        Ok(Self { coordinator })
    }

    pub(super) fn writes(&mut self, peer: &mut PeerState, now: Now, requests: Vec<WriteRequest>) -> Outcome {
        // There are no followers, and a sync needs no round of confirmation.
        self.coordinator.writes(peer, now, requests, &BTreeSet::new(), 0)
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(super) fn apply(&mut self, peer: &mut PeerState, now: Now) {
        peer.fork_if_written();
        self.coordinator.apply(peer, now, &[AdvancedSummary::propagation_latency]);
    }
}
