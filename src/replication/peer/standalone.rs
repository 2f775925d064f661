//! A standalone server: its own log is the quorum, so that a txn is committed as soon as it is synced.

use std::collections::BTreeSet;
use std::task::Waker;

use super::Output;
use super::core::{Core, Leave, Outcome};
use super::role_status::{Mode, RoleStatus};
use super::write_coordinator::WriteCoordinator;
use crate::database::pipeline::WriteRequest;
use crate::metrics::AdvancedSummary;
use crate::wire::ids::Now;

/// The role of a server without an ensemble.
#[derive(Debug)]
pub(super) struct Standalone {
    pub(super) coordinator: WriteCoordinator,
}

impl Standalone {
    /// Begins to serve. Everything in the log is committed.
    pub(super) fn begin(core: &mut Core, now: Now) -> Result<Self, Leave> {
        let last = core.last_logged;
        core.commit(last);
        let coordinator = WriteCoordinator::begin(core, now, last)?;
        core.fork_if_written();
        core.report_status(RoleStatus { mode: Mode::Standalone, serves: true, since: last, ..RoleStatus::default() });
        Ok(Self { coordinator })
    }

    pub(super) fn writes(
        &mut self,
        core: &mut Core,
        now: Now,
        requests: Vec<WriteRequest>,
        wake: &mut Vec<Waker>,
    ) -> Outcome {
        self.coordinator.writes(core, now, requests, &BTreeSet::new(), wake)
    }

    /// Applies what is committed, and answers clients.
    pub(super) fn apply(&mut self, core: &mut Core, now: Now, wake: &mut Vec<Waker>) {
        core.fork_if_written();
        self.coordinator.apply(core, now, &[AdvancedSummary::propagation_latency], wake);
    }
}

impl Core {
    /// Before the first txn of a standalone server goes into a member's log, records that this history is no longer the
    /// ensemble's (rule D2 of docs/replication.md).
    fn fork_if_written(&mut self) {
        let Some(after) = self.forks_after.take_if(|after| self.last_logged > *after) else { return };
        self.record.epochs.fork(after.epoch(), &mut self.random);
        self.record.configurations.clear();
        // This overtakes the txns, which are still in the outbox.
        self.outbox.push(Output::WriteEnsembleRecord(Box::new(self.record.clone())));
    }
}
