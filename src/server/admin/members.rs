//! `leader`, `voting_view`, `zabstate`, `observers`: the members of the ensemble and this server's role.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use zkd_core::config::{ServerAddress, ServerRole, ServerSpec};
use zkd_core::replication::peer::{Mode, RoleStatus};
use zkd_core::replication::zab::{Ensemble, Membership};
use zkd_core::wire::ids::Sid;

use super::json::{Fields, Json, field};
use super::view::ServerView;

pub(super) fn leader(view: &ServerView) -> Fields {
    let role_status = Arc::clone(&view.role_status.read());
    let Some(members) = members(&role_status) else { return vec![field("error", "server is not initialized")] };
    let leader = role_status.leader.and_then(|leader| members.server(leader));
    let hosts = leader.map(|leader| leader.addresses.iter().map(|address| address.host.as_str()).collect::<Vec<_>>());
    vec![
        field("is_leader", role_status.mode == Mode::Leader),
        field("leader_id", role_status.leader.map_or(-1, |leader| leader.0)),
        field("leader_ip", hosts.unwrap_or_default().join("|")),
    ]
}

pub(super) fn voting_view(view: &ServerView) -> Fields {
    let role_status = Arc::clone(&view.role_status.read());
    let voters: Fields = members(&role_status)
        .into_iter()
        .flat_map(|members| members.voters().filter_map(|sid| members.server(sid)))
        .map(|server| (server.id.to_string(), voter(view, server).into()))
        .collect();
    vec![field("current_config", voters)]
}

fn voter(view: &ServerView, server: &ServerSpec) -> Fields {
    let addresses = |port: fn(&ServerAddress) -> u16| {
        server.addresses.iter().map(|address| host_port(&address.host, port(address)).into()).collect::<Json>()
    };
    let role = match server.role {
        ServerRole::Participant => "participant",
        ServerRole::Observer => "observer",
    };
    vec![
        field("server_addresses", addresses(|address| address.quorum_port)),
        field("election_addresses", addresses(|address| address.election_port)),
        field("client_address", client_address(view, server).unwrap_or_default()),
        field("learner_type", role),
    ]
}

pub(super) fn zabstate(view: &ServerView) -> Fields {
    let role_status = Arc::clone(&view.role_status.read());
    let (Some(me), Some(members)) = (view.info.my_id, members(&role_status)) else {
        return vec![field("voting", false), field("zabstate", "")];
    };
    let own = members.server(me);
    let addresses = |port| own.map_or(Json::Null, |own| addresses(own, port).into());
    let zxid = view.database.read().last_zxid();
    vec![
        field("myid", me.0),
        field("is_leader", role_status.mode == Mode::Leader),
        field("quorum_address", addresses(|address| address.quorum_port)),
        field("election_address", addresses(|address| address.election_port)),
        field("client_address", own.and_then(|own| client_address(view, own)).map_or(Json::Null, Json::from)),
        field("voting", members.voters().any(|voter| voter == me)),
        field("last_zxid", format!("{zxid}")),
        field("zab_epoch", i64::from(zxid.epoch())),
        field("zab_counter", i64::from(zxid.counter())),
        field("zabstate", "broadcast"),
    ]
}

/// The fields of Apache's `MultipleAddresses`. zkd does not test whether an address can be reached.
fn addresses(own: &ServerSpec, port: fn(&ServerAddress) -> u16) -> Fields {
    let list = |text: &dyn Fn(&ServerAddress) -> Json| own.addresses.iter().map(text).collect::<Json>();
    let all = || list(&|address| host_port(&address.host, port(address)).into());
    let one = || own.addresses.first().map_or(Json::Null, |address| host_port(&address.host, port(address)).into());
    vec![
        field("empty", own.addresses.is_empty()),
        ("all_addresses".to_owned(), all()),
        ("wildcard_addresses".to_owned(), list(&|address| host_port("0.0.0.0", port(address)).into())),
        ("all_ports".to_owned(), list(&|address| i64::from(port(address)).into())),
        ("all_host_strings".to_owned(), list(&|address| address.host.as_str().into())),
        ("reachable_address".to_owned(), one()),
        ("all_reachable_addresses".to_owned(), all()),
        ("all_reachable_addresses_or_all".to_owned(), all()),
        ("reachable_or_one".to_owned(), one()),
        ("one".to_owned(), one()),
    ]
}

/// The members of the ensemble, if this server serves as one of them. `None` for a standalone or read-only server, and for one
/// that looks for a leader.
fn members(role_status: &RoleStatus) -> Option<&Ensemble> {
    let serves = matches!(role_status.mode, Mode::Leader | Mode::Follower | Mode::Observer);
    role_status.membership.as_ref().filter(|_| serves).map(Membership::committed)
}

/// The address for clients of a server: from its `server.N` entry, or for this server from `clientPort`.
pub(super) fn client_address(view: &ServerView, server: &ServerSpec) -> Option<String> {
    let is_own = view.info.my_id == Some(Sid(server.id));
    let own = || view.info.client_address.as_ref().filter(|_| is_own);
    server.client.as_ref().or_else(own).map(|address| host_port(&address.host, address.port))
}

fn host_port(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(ip @ IpAddr::V6(_)) => super::connections::socket_address((ip, port).into()),
        Ok(IpAddr::V4(_)) | Err(_) => format!("{host}:{port}"),
    }
}

/// `observers`: the connections of the observers that replicate from this server.
pub(super) fn observers(view: &ServerView) -> Fields {
    let role_status = Arc::clone(&view.role_status.read());
    let synced = role_status.learners.iter().filter(|learner| learner.observer && learner.synced);
    let observers: Vec<_> = synced.map(|learner| observer(view, learner.sid)).collect();
    vec![field("synced_observers", observers.len()), field("observers", observers.into_iter().collect::<Json>())]
}

/// `orst`: resets the packet counters of observers.
pub(super) fn reset_observers(view: &ServerView) -> Fields {
    for (_, learner) in view.metrics.learners.all() {
        if let Some(observer) = &*learner.observer.lock() {
            // Packets that are still queued stay in the count.
            observer.packets_queued.fetch_sub(observer.packets_sent.swap(0, Relaxed), Relaxed);
            observer.packets_received.store(0, Relaxed);
            observer.requests.store(0, Relaxed);
            observer.last_zxid.store(-1, Relaxed);
        }
    }
    Fields::new()
}

/// An observer without a valid id is reported with the id -1 and no other fields.
fn observer(view: &ServerView, sid: Option<Sid>) -> Json {
    let connection = sid.and_then(|sid| view.metrics.learners.of(sid).observer.lock().clone());
    let sid = field("sid", sid.map_or(-1, |sid| sid.0));
    let Some(connection) = connection else { return Json::Object(vec![sid]) };
    let (queued, sent) = (connection.packets_queued.load(Relaxed), connection.packets_sent.load(Relaxed));
    Json::Object(vec![
        field("remote_socket_address", format!("/{}", super::connections::socket_address(connection.address))),
        sid,
        field("established", connection.established_at.unix_millis()),
        field("queued_packets", queued.saturating_sub(sent)),
        field("queued_packets_size", connection.unsent_bytes.load(Relaxed)),
        field("packets_received", connection.packets_received.load(Relaxed)),
        field("packets_sent", sent),
        field("requests", connection.requests.load(Relaxed)),
        field("last_zxid", connection.last_zxid.load(Relaxed)),
    ])
}
