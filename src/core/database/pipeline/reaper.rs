//! Removes empty containers and expired TTL znodes (semantics.md 4.9). Each check is one pass over them, at the
//! [pace](super::BulkPace) of bulk work. The tree may change during a pass; what the pass misses is found by the next one.

use super::prepare::{Prepared, TxnPreparer};
use crate::config::Config;
use crate::database::tree::{Tree, ZnodeId};
use crate::time::{Instant, Millis, Now};

/// The progress of the checks on one leader.
#[derive(Debug)]
pub struct Reaper {
    /// When the next pass begins, or as soon as the current one has ended.
    check_at: Instant,
    pass: Option<Pass>,
    /// When a pass last ran.
    ran_at: Option<Instant>,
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
    pub fn new(now: Now, settings: &Config) -> Self {
        Self { check_at: now.instant + Millis(settings.container_check_ms), pass: None, ran_at: None }
    }

    /// When [`Reaper::next_removal`] is due, if the pace allows it.
    #[must_use]
    pub fn due(&self) -> Instant {
        // Like all bulk work, it runs at most once in a millisecond.
        let earliest_run = self.ran_at.unwrap_or(Instant::ORIGIN) + Millis(1);
        if self.pass.is_some() { earliest_run } else { earliest_run.max(self.check_at) }
    }

    /// Prepares the next txn. Returns `None` if none is due, or the pace allows no more now.
    pub fn next_removal(
        &mut self,
        now: Now,
        settings: &Config,
        tree: &Tree,
        prepare: &mut TxnPreparer,
    ) -> Option<Prepared> {
        if self.pass.is_none() && now.instant >= self.check_at {
            let interval = Millis(settings.container_check_ms.max(1));
            // The limit is per minute, and a pass gets the share of its interval.
            let removals_left = settings.container_per_minute_max.saturating_mul(interval.0).div_ceil(60_000);
            self.check_at = now.instant + interval;
            self.pass = Some(Pass { after: None, removals_left });
        }
        let pass = self.pass.as_mut()?;
        self.ran_at = Some(now.instant);
        let never_used = Millis(u64::try_from(settings.container_never_used_ms).unwrap_or(0));
        let mut candidates = tree.reap_candidates(pass.after, now.wall, never_used);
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
