//! `app_list`: each application's sessions and requests on this member, and its data.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::yield_now;
use zkd_client::admin_api::{AppList, AppSubtree, ListApps, ListedApp};
use zkd_core::config::{AppRule, ApplicationConfig};
use zkd_core::database::auth::NamedRule;
use zkd_core::database::tree::ZnodeRef;

use super::sessions::connected_here;
use super::{ActionCall, ApiResult};
use crate::admin::view::ServerView;

const RATE_INTERVAL: Duration = Duration::from_millis(500);
/// Without a quota, a subtree is counted under the database's lock, up to this many znodes.
const COUNTED_MAX: u64 = 100_000;

pub(in super::super) async fn list(call: &ActionCall, _: ListApps) -> ApiResult<AppList> {
    let view = &call.view;
    let auth = Arc::clone(view.database.read().auth());
    let sessions = connected_here(view);
    let received = || sessions.iter().map(|(_, connection)| connection.info().statistics.received).collect::<Vec<_>>();
    let (before, began) = (received(), Instant::now());
    tokio::time::sleep(RATE_INTERVAL).await;
    let (after, elapsed_ms, mut counts) =
        (received(), began.elapsed().as_millis() as u64, BTreeMap::<_, (u64, u64)>::new());
    for (((_, connection), before), after) in sessions.iter().zip(before).zip(after) {
        for NamedRule { name, .. } in auth.confinement.rules_of(connection.lock().identities()) {
            let count = counts.entry(name).or_default();
            *count = (count.0 + 1, count.1 + after.saturating_sub(before));
        }
    }
    let (mut applications, full_quotas) = (Vec::new(), view.metrics.full_quotas.lock().clone());
    for (name, rule) in &auth.confinement.config.rules {
        let (sessions, requests) = counts.remove(name).unwrap_or_default();
        let (violations, recent_violation) = view.metrics.overload.violations.lock().get(name).cloned().unzip();
        applications.push(ListedApp {
            sessions,
            requests_per_second: requests * 1000 / elapsed_ms.max(1),
            violations: violations.unwrap_or(0),
            recent_violation,
            full_paths: full_quotas.iter().filter(|(app, _)| app == name).map(|(_, path)| path.clone()).collect(),
            ..record(view, name, rule, COUNTED_MAX)
        });
        yield_now().await;
    }
    Ok(AppList { applications })
}

/// An application with this rule, and with today's limits and data. At most `counted_max` znodes of a subtree are counted.
pub(super) fn record(view: &ServerView, name: &str, rule: &AppRule, counted_max: u64) -> ListedApp {
    ListedApp {
        name: name.to_owned(),
        identity: rule.user(),
        mode: rule.mode.name().to_owned(),
        subtrees: rule.paths.iter().map(|path| measure(view, path, counted_max)).collect(),
        read_paths: rule.read_paths.clone(),
        max_rate: view
            .settings
            .get()
            .rate_limits
            .get(&ApplicationConfig::rate_name(name))
            .and_then(|limit| limit.requests),
        ..ListedApp::default()
    }
}

/// Without a quota, the subtree is counted, up to `counted_max` znodes.
pub(super) fn measure(view: &ServerView, path: &str, counted_max: u64) -> AppSubtree {
    let (database, mut subtree) = (view.database.read(), AppSubtree { path: path.to_owned(), ..AppSubtree::default() });
    let tree = database.tree();
    if let Some((_, limits, usage)) = tree.quota_of(path).filter(|(subject, ..)| *subject == path) {
        (subtree.znodes, subtree.bytes) = (usage.count.try_into().unwrap_or(0), usage.bytes.try_into().unwrap_or(0));
        (subtree.max_znodes, subtree.max_bytes) =
            (limits.count_hard.try_into().ok(), limits.bytes_hard.try_into().ok());
        return subtree;
    }
    for znode in tree.find(path).into_iter().flat_map(ZnodeRef::subtree) {
        if subtree.znodes == counted_max {
            return AppSubtree { is_partial: true, ..subtree };
        }
        subtree.znodes += 1;
        subtree.bytes += znode.data().map_or(0, <[u8]>::len) as u64;
    }
    subtree
}
