//! The four-letter word `info`: the state of this server as one line of JSON, for `zkd status` and the web console.

use std::sync::Arc;

use super::members::client_address;
use super::system::disk_space;
use super::view::ServerView;
use crate::client::overview::{KnownMember, MemberInfo};
use crate::config::ServerSpec;
use crate::replication::peer::{Mode, RoleStatus};
use crate::replication::zab::{Ensemble, Membership};
use crate::wire::ids::Sid;

pub(super) fn info(view: &ServerView) -> String {
    // Serialising cannot fail: all keys are strings.
    serde_json::to_string(&InfoResponse::of(member_info(view))).unwrap_or_default() + "\n"
}

/// The response with the server's id, by which `zkd status` recognises members.
#[derive(serde::Serialize)]
struct InfoResponse {
    id: Option<u8>,
    #[serde(flatten)]
    info: MemberInfo,
}

impl InfoResponse {
    const fn of(info: MemberInfo) -> Self {
        Self { id: info.id, info }
    }
}

pub(super) fn member_info(view: &ServerView) -> MemberInfo {
    let role_status = Arc::clone(&view.role_status.read());
    let me = view.info.ensemble.as_ref().map(|ensemble| ensemble.me);
    let ensemble = role_status.membership.as_ref().map(Membership::committed);
    let quorum = me.filter(|_| role_status.mode == Mode::Leader).map(|me| quorum(&role_status, me)).unwrap_or_default();
    let survives = |ensemble: &Ensemble| {
        quorum.iter().all(|failed| ensemble.is_quorum(|sid| sid.0 != *failed && quorum.contains(&sid.0)))
    };
    let recent = view.history.last_minute();
    let space = disk_space(&view.info.log_dir);
    let now_ms = view.clock.now().steady_ms;
    MemberInfo {
        id: me.map(|me| me.0),
        role: role_status.mode.name().to_owned(),
        serves: role_status.serves,
        zxid: view.database.read().last_zxid().to_string(),
        leader: role_status.leader.map(|leader| leader.0),
        clients: view.connections.len() as u64,
        latency_ms: recent.latency_ms.unwrap_or_else(|| view.statistics.latency().mean_ms),
        flush_ms: recent.flush_ms,
        outstanding: view.outstanding(),
        disk_free_bytes: space.map(|space| space.free_bytes),
        disk_total_bytes: space.map(|space| space.total_bytes),
        disk_full: view.metrics.pulse.disk_is_full(),
        uptime_seconds: now_ms.saturating_sub(view.info.started_ms) / 1000,
        version: concat!("zkd ", env!("CARGO_PKG_VERSION")).to_owned(),
        hangs: view.metrics.pulse.hangs(now_ms),
        warnings: view.metrics.warnings(),
        members: ensemble.map(|ensemble| known_members(view, ensemble)).unwrap_or_default(),
        survives_failure: ensemble.is_some_and(survives),
        quorum,
    }
}

/// The ids of the voters that follow this leader, and its own.
fn quorum(role_status: &RoleStatus, me: Sid) -> Vec<u8> {
    let synced = role_status.learners.iter().filter(|learner| learner.synced && learner.voter);
    let mut quorum: Vec<_> = synced.filter_map(|learner| learner.sid).chain([me]).map(|sid| sid.0).collect();
    quorum.sort_unstable();
    quorum.dedup();
    quorum
}

fn known_members(view: &ServerView, ensemble: &Ensemble) -> Vec<KnownMember> {
    let known = |(_, server): (Sid, &ServerSpec)| KnownMember {
        id: server.id,
        host: server.addresses.first().map(|address| address.host.clone()).unwrap_or_default(),
        client_address: client_address(view, server),
        voter: !ensemble.is_observer(Sid(server.id)),
    };
    ensemble.servers().map(known).collect()
}
