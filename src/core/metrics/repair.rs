//! What a server reports about damaged files and their repair.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;

use super::Warning;
use crate::wire::ids::Sid;

/// What a server reports about damaged files and their repair.
#[derive(Debug, Default)]
pub struct RepairMetrics {
    /// Why the last repair began.
    reason: Mutex<String>,
    is_repairing: AtomicBool,
    /// Whether a repair has ended a short time ago.
    pub is_just_repaired: AtomicBool,
    /// How many repairs began in the last 24 hours, also before a restart.
    pub repairs_in_last_day: AtomicU64,
    /// Whether the tree has had other digests than the txns of the current leader.
    pub digests_differ: AtomicBool,
    /// Whether a quorum has another tree than this server.
    pub is_outvoted: AtomicBool,
    /// Whether the tree has failed its digests at a start, and nothing has settled that.
    pub is_tree_suspect: AtomicBool,
    /// On a leader: the members with the same tree, if trees differ and none is replaced. Otherwise empty.
    tree_groups: Mutex<Vec<Vec<Sid>>>,
    /// How often damage was found in a file, at the start or by a scrub.
    pub damage_found: AtomicU64,
    /// How many scrubs were completed.
    pub scrubs: AtomicU64,
    /// Damage that a scrub has found, until a scrub finds none.
    scrub_finding: Mutex<Option<String>>,
}

impl RepairMetrics {
    /// The server waits for a leader's database.
    pub fn began(&self, reason: &str) {
        reason.clone_into(&mut self.reason.lock());
        self.is_repairing.store(true, Relaxed);
    }

    /// The server has a leader's database.
    pub fn finished(&self) {
        self.is_repairing.store(false, Relaxed);
        self.is_outvoted.store(false, Relaxed);
        self.set_scrub_finding(None);
    }

    /// A role begins, so what was found under the last leader is void. The new one compares the trees again.
    pub fn forget_comparisons(&self) {
        self.digests_differ.store(false, Relaxed);
        self.is_outvoted.store(false, Relaxed);
        self.set_tree_groups(Vec::new());
    }

    /// Notes which members have the same tree, or nothing if there is no dispute. Returns whether that is new.
    pub fn set_tree_groups(&self, groups: Vec<Vec<Sid>>) -> bool {
        let mut known = self.tree_groups.lock();
        let is_new = *known != groups;
        *known = groups;
        is_new
    }

    /// Notes the damage that the files still have.
    pub fn set_scrub_finding(&self, finding: Option<String>) {
        *self.scrub_finding.lock() = finding;
    }

    /// The metrics, without the prefix `zk_`.
    #[must_use]
    pub fn gauges(&self) -> Vec<(&'static str, u64)> {
        let doubts = [&self.digests_differ, &self.is_outvoted, &self.is_tree_suspect];
        let differs = doubts.iter().any(|holds| holds.load(Relaxed)) || !self.tree_groups.lock().is_empty();
        vec![
            ("self_repair_in_progress", self.is_repairing.load(Relaxed).into()),
            ("self_repairs_last_day", self.repairs_in_last_day.load(Relaxed)),
            ("tree_digest_differs", differs.into()),
            ("file_damage_found", self.damage_found.load(Relaxed)),
            ("file_damage_unrepaired", self.scrub_finding.lock().is_some().into()),
            ("scrubs_completed", self.scrubs.load(Relaxed)),
        ]
    }

    /// What `zkd status` says about this server.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let reason = self.reason.lock().clone();
        let states = [
            (&self.is_repairing, Warning::Repairing { reason: reason.clone() }),
            (&self.is_outvoted, Warning::Outvoted),
            (&self.is_tree_suspect, Warning::SuspectTree),
            (&self.digests_differ, Warning::DigestDiffers),
            (&self.is_just_repaired, Warning::JustRepaired { reason }),
        ];
        let database = states.into_iter().find(|(holds, _)| holds.load(Relaxed)).map(|(_, warning)| warning);
        let files = self.scrub_finding.lock().clone().map(|finding| Warning::DamagedFile { finding });
        let groups = self.tree_groups.lock().clone();
        let dispute = if groups.is_empty() { None } else { Some(Warning::TreesDiffer { groups }) };
        database.into_iter().chain(dispute).chain(files).collect()
    }
}
