//! What a trial shows while it runs, and at its end.

use std::fmt;

use indicatif::{HumanBytes, HumanCount};
use serde::{Deserialize, Serialize};
use zkd_core::database::pipeline::TreeVerdict;
use zkd_core::metrics::{AdvancedSummary, BasicSummary};
use zkd_core::replication::zab::{Ensemble, Membership};
use zkd_core::wire::ids::Sid;
use zkd_io::net::bytes_from_leaders;
use zkd_server::admin::{ServerView, memory_sizes};

use crate::migrate::report::{MigrationReport, list};

/// The exit status of a trial that has neither failed nor verified its tree.
const INCONCLUSIVE: u8 = 4;

/// What the leader's digests say about the observer's tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TreeState {
    #[default]
    Unverified,
    Verified,
    Differs,
}

/// The observer's state. The counts begin with the trial.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct TrialProgress {
    id: Option<i64>,
    pub(super) leader: Option<i64>,
    /// Why it does not observe.
    pub(super) waiting: Option<String>,
    /// How often it has lost a leader, or failed to join one.
    pub(super) ended_roles: u64,
    pub(super) received_bytes: u64,
    pub(super) tree: TreeState,
    /// Whether a reconfiguration has given its ID to a member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_id_taken: bool,
    last_zxid: String,
    znodes: usize,
    txns_applied: u64,
    digests_compared: u64,
    digests_wrong: u64,
    /// From the leader's timestamp until a txn is applied, so it includes the difference of the clocks.
    lag_p50_ms: u64,
    lag_p99_ms: u64,
    memory_bytes: Option<u64>,
    data_bytes: u64,
    /// `None` without a data limit.
    data_room_bytes: Option<u64>,
}

impl TrialProgress {
    pub(super) fn of(view: &ServerView) -> Self {
        let role = view.role_status.read().clone();
        let lag = view.metrics.advanced(AdvancedSummary::propagation_latency);
        let [lag_p50_ms, lag_p99_ms] = lag.quantiles([0.5, 0.99]);
        let memory_bytes = memory_sizes().map(|(_, resident)| resident);
        let data_max = view.metrics.overload.usage.lock().data_max;
        let database = view.database.read();
        let (digests, data_bytes) = (database.digests(), database.tree().memory_bytes());
        let last = database.last_zxid();
        let digests_wrong = digests.mismatches;
        let tree = match database.tree_verdict() {
            // A wrong znode may have been deleted since, so that the last digest fits again.
            _ if digests_wrong > 0 => TreeState::Differs,
            TreeVerdict::Differs => TreeState::Differs,
            TreeVerdict::Matches | TreeVerdict::Excused if digests.matches > 0 => TreeState::Verified,
            TreeVerdict::Matches | TreeVerdict::Excused | TreeVerdict::Unverified => TreeState::Unverified,
        };
        // The trial's own configuration, which lists it, has the version 0.
        let adopted =
            role.membership.iter().flat_map(Membership::configurations).filter(|members| members.version() > 0);
        let is_own = |sid: Sid| view.info.my_id.is_some_and(|me| me.session_prefix() == sid.session_prefix());
        let is_id_taken = adopted.flat_map(Ensemble::servers).any(|(sid, _)| is_own(sid));
        Self {
            id: view.info.my_id.map(|me| me.0),
            leader: role.elected.filter(|_| role.serves).map(|sid| sid.0),
            waiting: (!role.serves).then(|| role.no_service.clone().unwrap_or_else(|| "it is connecting".to_owned())),
            ended_roles: role.ended_roles,
            received_bytes: bytes_from_leaders(),
            tree,
            is_id_taken,
            last_zxid: last.to_string(),
            znodes: database.tree().reported_len() + 1,
            txns_applied: view.metrics.basic(BasicSummary::commit_commit_proc_req_queued).sum(),
            digests_compared: digests.matches + digests_wrong,
            digests_wrong,
            lag_p50_ms,
            lag_p99_ms,
            memory_bytes,
            data_bytes,
            data_room_bytes: (1..u64::MAX).contains(&data_max).then(|| data_max.saturating_sub(data_bytes)),
        }
    }

    fn figures(&self) -> Vec<String> {
        let mut figures = vec![
            format!("{} transactions applied", HumanCount(self.txns_applied)),
            format!("{} digests compared, {} differ", HumanCount(self.digests_compared), self.digests_wrong),
            format!("lag {} ms (p99 {} ms)", self.lag_p50_ms, self.lag_p99_ms),
        ];
        figures.extend(self.memory_bytes.map(|bytes| format!("memory {}", HumanBytes(bytes))));
        figures.extend(self.data_room_bytes.map(|bytes| format!("{} below the data limit", HumanBytes(bytes))));
        figures
    }
}

impl fmt::Display for TrialProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.leader {
            Some(leader) => write!(f, "observing server {leader}: {}", self.figures().join("; ")),
            None => write!(
                f,
                "not joined, {} received: {}",
                HumanBytes(self.received_bytes),
                self.waiting.as_deref().unwrap_or_default()
            ),
        }
    }
}

#[derive(Debug, Serialize)]
pub(in crate::migrate) struct TrialReport {
    pub(super) passed: bool,
    pub(super) failure: Option<String>,
    #[serde(flatten)]
    pub(super) progress: TrialProgress,
    /// The observer's last warnings and errors.
    pub(super) log: Vec<String>,
    pub(super) check: MigrationReport,
}

impl TrialReport {
    pub(in crate::migrate) const fn exit_status(&self) -> u8 {
        match self.failure {
            Some(_) => 1,
            None if self.check.ready && !self.passed => INCONCLUSIVE,
            None => self.check.exit_status(),
        }
    }
}

impl fmt::Display for TrialReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (progress, mut check) = (&self.progress, self.check.clone());
        if self.failure.is_some() {
            check.next.clear();
            check.back.clear();
        }
        writeln!(f, "\n{check}")?;
        list(f, "the observer's last warnings", &self.log)?;
        if let Some(id) = progress.id.filter(|_| self.failure.is_none() || progress.txns_applied > 0) {
            let title = format!("observer {id}, with {} znodes at zxid {}", progress.znodes, progress.last_zxid);
            list(f, &title, &progress.figures())?;
        }
        match &self.failure {
            Some(failure) => writeln!(f, "TRIAL FAILED: {failure}"),
            None if !self.passed => writeln!(
                f,
                "The trial is inconclusive: the observer joined, but no digest has confirmed its tree. That needs a write \
                 during the trial, and digest.enabled on Apache 3.6 or later."
            ),
            None if !check.ready => writeln!(f, "The trial passed, but the check has found problems; see above."),
            None => writeln!(f, "The trial passed."),
        }
    }
}
