//! Carries out the outputs of the peer, on the event loop's thread: queues work on files, sends packets, reports the role.
//!
//! The peer makes the decisions and does no I/O; this module does the I/O and makes no decisions.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc};
use zkd_core::config::MemoryBudget;
use zkd_core::metrics::{Counter, Metrics};
use zkd_core::replication::peer::{Output, RoleStatus};
use zkd_core::wire::ids::Zxid;
use zkd_io::net::ClientContext;

use super::role_times::RoleTimes;
use crate::admin::SharedRoleStatus;
use crate::node::event_loop_handle::EventLoopHandle;
use crate::node::files::file_queue::FileQueue;
use crate::node::ports::ensemble_ports::EnsembleOutputs;

/// Scripts expect the configuration files to be written when `reconfig` returns, as they are with Apache. So the event loop waits
/// for them, but for less than the interval between heartbeats.
const MEMBER_FILES_WAIT: Duration = Duration::from_millis(200);

/// Everything that is needed to carry out outputs.
pub(crate) struct OutputExecutor {
    pub(crate) files: FileQueue,
    pub(crate) budget: MemoryBudget,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) event_loop: EventLoopHandle,
    /// Tells the server why it has to stop.
    pub(crate) failures: mpsc::Sender<String>,
    pub(crate) role_status: SharedRoleStatus,
    pub(crate) role_times: RoleTimes,
    pub(crate) clients: Arc<ClientContext>,
    /// `None` for a standalone server.
    pub(crate) ensemble: Option<EnsembleOutputs>,
    /// Wakes backups that wait for the next txn.
    pub(crate) history_changed: Arc<Notify>,
}

impl OutputExecutor {
    pub(crate) fn carry_out(&mut self, output: Output) {
        match output {
            Output::MembershipChanged(membership) => {
                let was_idle = self.files.is_idle();
                self.files.carry_out(Output::MembershipChanged(membership.clone()));
                if was_idle {
                    self.files.wait_until_idle(MEMBER_FILES_WAIT);
                }
                self.carry_out_in_ensemble(Output::MembershipChanged(membership));
            }
            _ if output.file_work().is_some() => self.files.carry_out(output),
            Output::SessionExpired(_) => self.metrics.count(Counter::stale_sessions_expired, 1),
            Output::ElectionStarted => self.role_times.election_started(Instant::now()),
            Output::ElectionEnded => self.role_times.election_ended(Instant::now()),
            Output::RoleStatus(role_status) => self.report_role(role_status),
            // Only the first reason is reported.
            Output::Fail(reason) => drop(self.failures.try_send(reason)),
            _ => self.carry_out_in_ensemble(output),
        }
    }

    fn carry_out_in_ensemble(&mut self, output: Output) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.carry_out(output);
        }
    }

    /// Whether the backlog of the log is so large that the server should stop reading from other servers. This bounds its
    /// memory. A follower with a slow disk then falls behind, until its leader closes the connection. A leader with a slow disk
    /// receives no more acknowledgements: its clients wait. If that disk makes no progress at all, the leader steps down.
    pub(crate) fn is_log_behind(&self, sync_backlog: usize) -> bool {
        // A server that is synchronising has no learners and no clients, so it can use their shares.
        let sync_backlog_max = self.budget.learner_queues.saturating_mul(2);
        sync_backlog > sync_backlog_max || self.files.waiting_bytes() > self.budget.log_backlog
    }

    fn report_role(&mut self, role_status: Arc<RoleStatus>) {
        self.clients.serving.store(role_status.serves, Relaxed);
        self.role_times.role_changed(Instant::now(), role_status.mode);
        let serving_since = role_status.serving_since;
        let before = std::mem::replace(&mut *self.role_status.write(), role_status);
        self.history_changed.notify_waiters();
        // Apache creates a new server object for each role, so its statistics are reset as well.
        if serving_since > before.serving_since {
            self.clients.statistics.reset();
        }
    }

    /// Sends learners their last packets and finishes the log.
    pub(crate) async fn stop(mut self, committed: Zxid) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.stop().await;
        }
        self.files.finish(committed);
    }
}
