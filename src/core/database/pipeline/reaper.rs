//! Removes empty containers and expired TTL znodes (semantics.md 4.9). Each check is one pass over them, at the
//! [pace](super::BulkPace) of bulk work. The tree may change during a pass; what the pass misses is found by the next one.

use super::prepare::{Prepared, TxnPreparer};
use crate::config::Config;
use crate::database::tree::{Tree, ZnodeId};
use crate::wire::ids::Now;

/// The progress of the checks on one leader.
#[derive(Debug)]
pub struct Reaper {
    /// When the next pass begins, ms, or as soon as the current one has ended.
    check_at_ms: u64,
    pass: Option<Pass>,
    /// When a pass last ran, ms.
    ran_ms: u64,
}

#[derive(Debug)]
struct Pass {
    /// The last znode that was looked at.
    after: Option<ZnodeId>,
    /// How many more znodes `znode.container.maxPerMinute` lets this pass remove.
    removals_left: u64,
}

impl Reaper {
    /// The first check is one interval from `now`.
    #[must_use]
    pub const fn new(now: Now, settings: &Config) -> Self {
        Self { check_at_ms: now.steady_ms.saturating_add(settings.container_check_ms), pass: None, ran_ms: 0 }
    }

    /// When [`Reaper::next_removal`] is due, if the pace allows it.
    #[must_use]
    pub fn due_ms(&self) -> u64 {
        (self.ran_ms + 1).max(if self.pass.is_some() { 0 } else { self.check_at_ms })
    }

    /// Prepares the next txn. Returns `None` if none is due, or the pace allows no more now.
    pub fn next_removal(
        &mut self,
        now: Now,
        settings: &Config,
        tree: &Tree,
        prepare: &mut TxnPreparer,
    ) -> Option<Prepared> {
        if self.pass.is_none() && now.steady_ms >= self.check_at_ms {
            let interval_ms = settings.container_check_ms.max(1);
            let removals_left = settings.container_per_minute_max.saturating_mul(interval_ms).div_ceil(60_000);
            self.check_at_ms = now.steady_ms.saturating_add(interval_ms);
            self.pass = Some(Pass { after: None, removals_left });
        }
        let pass = self.pass.as_mut()?;
        self.ran_ms = now.steady_ms;
        let mut candidates = tree.reap_candidates(pass.after, now.wall_ms, settings.container_never_used_ms);
        while pass.removals_left > 0 {
            if !prepare.pace.has_room(now) {
                return None;
            }
            let Some((id, due_path)) = candidates.next() else { break };
            pass.after = Some(id);
            prepare.pace.count_steps(now, 1);
            if let Some(path) = due_path {
                pass.removals_left -= 1;
                return Some(prepare.delete_container(now, tree, &path));
            }
        }
        self.pass = None;
        None
    }
}
