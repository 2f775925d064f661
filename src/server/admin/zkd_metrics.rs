//! Metrics that Apache does not have. The alert rules in `deploy/monitoring` use them.

use std::sync::Arc;

use zkd_core::replication::peer::{LinkTest, Mode};

use super::disk_figures::Spaces;
use super::json::Json;
use super::view::ServerView;
use crate::logging::dropped_lines;

/// Their names, without `zk_`.
#[cfg(test)]
pub(super) fn names() -> Vec<&'static str> {
    let of_protection = zkd_core::metrics::Metrics::default().protection_gauges();
    let of_settings = zkd_core::database::auth::SettingsHealth::default().gauges();
    of_protection.into_iter().chain(of_settings).map(|(name, _)| name).chain(NAMES).collect()
}

#[cfg(test)]
const NAMES: [&str; 16] = [
    "app_quotas_full",
    "failures_tolerated",
    "failed_link_tests",
    "serving",
    "last_processed_zxid",
    "disk_full",
    "data_dir_free_bytes",
    "data_dir_total_bytes",
    "data_log_dir_free_bytes",
    "data_log_dir_total_bytes",
    "certificate_seconds_left",
    "last_backup_timestamp_seconds",
    "log_lines_dropped",
    "followers",
    "event_loop_busy_ms",
    "client_threads",
];

/// The names and values of these gauges; `None` where a value is not available.
pub(super) fn zkd_gauges(view: &ServerView) -> Vec<(&'static str, Option<Json>)> {
    let Spaces { snapshots: data, logs: log } = view.disks.spaces();
    let number = |flag: bool| Some(Json::from(i64::from(flag)));
    let wall = view.clock.now().wall;
    let wall_s = wall.unix_seconds();
    let expiry_s = view.certificates.iter().filter_map(|tls| tls.expiry_s()).min();
    let role_status = Arc::clone(&view.role_status.read());
    let followers = role_status.learners.iter().filter(|learner| !learner.observer).count();
    let failed_tests = role_status.link_tests.values().filter(|test| matches!(test, LinkTest::Failed(_))).count();
    let mut gauges = vec![
        ("serving", number(role_status.serves)),
        ("last_processed_zxid", Some(view.database.read().last_zxid().0.into())),
        ("disk_full", number(view.pulse.disk_is_full())),
        ("data_dir_free_bytes", data.map(|space| space.free_bytes.into())),
        ("data_dir_total_bytes", data.map(|space| space.total_bytes.into())),
        ("data_log_dir_free_bytes", log.map(|space| space.free_bytes.into())),
        ("data_log_dir_total_bytes", log.map(|space| space.total_bytes.into())),
        ("certificate_seconds_left", expiry_s.map(|expiry_s| (expiry_s - wall_s).into())),
        ("last_backup_timestamp_seconds", view.backup.end(wall).map(|end| end.time().unix_seconds().into())),
        ("log_lines_dropped", Some(dropped_lines().into())),
        ("event_loop_busy_ms", Some((view.event_loop.busy_time().as_millis() as u64).into())),
        ("client_threads", Some(view.info.client_threads.into())),
        ("failures_tolerated", role_status.failures_tolerated().map(Json::from)),
        ("failed_link_tests", Some(failed_tests.into())),
        // Apache dropped this name in 3.6. ClickHouse recognises the leader by it.
        ("followers", (role_status.mode == Mode::Leader).then(|| followers.into())),
    ];
    let mut protections = view.metrics.protection_gauges();
    protections.extend(view.settings_health.lock().gauges());
    protections.push(("app_quotas_full", view.metrics.full_quotas.lock().len() as u64));
    gauges.extend(protections.into_iter().map(|(name, value)| (name, Some(value.into()))));
    gauges
}
