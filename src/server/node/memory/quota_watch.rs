//! Finds the applications whose quotas keep them from writing.

use std::collections::BTreeMap;

use crate::config::AppMode;
use crate::replication::peer::Mode;
use crate::server::admin::ServerView;
use crate::time::{Instant, Millis};

/// A quota that has refused a write counts as full for this long, unless its limits change. A large write can fail long before
/// the limit is reached.
const REFUSAL_TIME: Millis = Millis(60_000);

/// For each subtree whose quota has refused a write: when that was, and the limits then.
#[derive(Default)]
pub(crate) struct QuotaWatch(BTreeMap<String, (Instant, [i64; 2])>);

impl QuotaWatch {
    pub(crate) fn measure(&mut self, view: &ServerView) {
        let (now, refusing) =
            (view.clock.now().instant, std::mem::take(&mut *view.metrics.overload.refusing_quotas.lock()));
        self.0.retain(|_, (since, _)| now < *since + REFUSAL_TIME);
        let enforces = matches!(view.mode(), Mode::Leader | Mode::Standalone) && view.settings.get().enforce_quota;
        let (database, mut full) = (view.database.read(), Vec::new());
        for (name, rule) in database
            .auth()
            .confinement
            .config
            .rules
            .iter()
            .filter(|(_, rule)| enforces && rule.mode == AppMode::Enforce)
        {
            for path in &rule.paths {
                let Some((_, limits, usage)) = database.tree().quota_of(path) else { continue };
                let hard = [limits.count_hard, limits.bytes_hard];
                if refusing.contains(path) {
                    self.0.insert(path.clone(), (now, hard));
                }
                let is_used_up = (0..=usage.count).contains(&hard[0]) || (0..=usage.bytes).contains(&hard[1]);
                if is_used_up || self.0.get(path).is_some_and(|(_, then)| *then == hard) {
                    full.push((name.clone(), path.clone()));
                }
            }
        }
        *view.metrics.settings.full_quotas.lock() = full;
    }
}
