//! A standalone server: its own log is the quorum, so that a txn is committed as soon as it is synced.

use std::collections::BTreeSet;

use super::core::Core;
use super::leave::{Leave, Outcome};
use super::role_status::{Mode, RoleStatus};
use super::write_coordinator::WriteCoordinator;
use crate::database::pipeline::WriteRequest;
use crate::metrics::AdvancedSummary;
use crate::time::Now;

/// The role of a server without an ensemble.
#[derive(Debug)]
pub(super) struct Standalone {
    pub(super) coordinator: WriteCoordinator,
}

impl Standalone {
    /// Begins to serve. Everything in the log is committed.
    pub(super) fn begin(core: &mut Core, now: Now) -> Result<Self, Leave> {
        let last = core.log.last;
        core.commit(last);
        let mut coordinator = WriteCoordinator::begin(core, now, last);
        coordinator.close_orphans(core, now)?;
        core.fork_if_written();
        core.report_status(RoleStatus { mode: Mode::Standalone, serves: true, since: last, ..RoleStatus::default() });
        Ok(Self { coordinator })
    }

    pub(super) fn writes(&mut self, core: &mut Core, now: Now, requests: Vec<WriteRequest>) -> Outcome {
        // There are no followers, and a sync needs no round of confirmation.
        self.coordinator.writes(core, now, requests, &BTreeSet::new(), 0)
    }

    /// Applies what is committed, and sends the responses to clients.
    pub(super) fn apply(&mut self, core: &mut Core, now: Now) {
        core.fork_if_written();
        self.coordinator.apply(core, now, &[AdvancedSummary::propagation_latency]);
    }
}
