//! Finds the applications whose quotas keep them from writing.

use std::collections::BTreeMap;

use zkd_core::config::AppMode;
use zkd_core::replication::peer::Mode;
use zkd_core::time::{Instant, Millis};

use crate::admin::ServerView;

/// A quota that has refused a write counts as full for this long, unless its limits change. A large write can fail long before
/// the limit is reached.
const REFUSAL_TIME: Millis = Millis(60_000);

#[derive(Default)]
pub(crate) struct QuotaWatch {
    /// The recent refusals, by the path of their subtree.
    refusals: BTreeMap<String, Refusal>,
}

/// A quota has refused a write.
struct Refusal {
    at: Instant,
    /// The limits of the quota at that time.
    limits: HardLimits,
}

/// A negative number means no limit.
#[derive(Clone, Copy, PartialEq, Eq)]
struct HardLimits {
    count: i64,
    bytes: i64,
}

impl QuotaWatch {
    /// Publishes the full quotas in the metrics.
    pub(crate) fn measure(&mut self, view: &ServerView) {
        let now = view.clock.now().instant;
        let refusing = std::mem::take(&mut *view.metrics.overload.refusing_quotas.lock());
        self.refusals.retain(|_, refusal| now < refusal.at + REFUSAL_TIME);
        // Quotas are checked where txns are made.
        let enforces = matches!(view.mode(), Mode::Leader | Mode::Standalone) && view.settings.get().enforce_quota;
        let database = view.database.read();
        let mut full = Vec::new();
        for (name, rule) in &database.auth().confinement.config.rules {
            if !enforces || rule.mode != AppMode::Enforce {
                continue;
            }
            for path in &rule.paths {
                let Some((_, quota, usage)) = database.tree().quota_of(path) else { continue };
                let limits = HardLimits { count: quota.count_hard, bytes: quota.bytes_hard };
                if refusing.contains(path) {
                    self.refusals.insert(path.clone(), Refusal { at: now, limits });
                }
                let is_count_used_up = limits.count >= 0 && usage.count >= limits.count;
                let are_bytes_used_up = limits.bytes >= 0 && usage.bytes >= limits.bytes;
                let has_refused = self.refusals.get(path).is_some_and(|refusal| refusal.limits == limits);
                if is_count_used_up || are_bytes_used_up || has_refused {
                    full.push((name.clone(), path.clone()));
                }
            }
        }
        *view.metrics.full_quotas.lock() = full;
    }
}
