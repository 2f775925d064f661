//! What ClickHouse's table `system.zookeeper_info` asks of ClickHouse Keeper beyond Apache's four-letter words.

use zkd_core::wire::ids::Zxid;

use super::view::ServerView;

/// `lgif`. Zxids stand for Keeper's log indexes, and epochs for its terms. A server applies each commit that it learns of at once,
/// so the three committed indexes are equal. Uncommitted txns are left out.
pub(super) fn lgif(view: &ServerView) -> String {
    let listing = view.disks.listing();
    let first = listing.first_logged.unwrap_or(Zxid::ZERO);
    let snapshot = listing.newest_snapshot.map_or(Zxid::ZERO, |snapshot| snapshot.zxid);
    let last = view.database.read().last_zxid();
    let lines = [
        ("first_log_idx", first.0),
        ("first_log_term", first.epoch().into()),
        ("last_log_idx", last.0),
        ("last_log_term", last.epoch().into()),
        ("last_committed_log_idx", last.0),
        ("leader_committed_log_idx", last.0),
        ("target_committed_log_idx", last.0),
        ("last_snapshot_idx", snapshot.0),
    ];
    lines.iter().map(|(name, value)| format!("{name}\t{value}\n")).collect()
}
