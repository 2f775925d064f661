//! The four-letter word and the command `info`: the state of this server as one line of JSON, for the tools and the other members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use zkd_client::admin_api::overview::{BackupSource, KnownMember, LastBackup, MemberInfo, MemberPorts, SharingState};
use zkd_core::config::{HostPort, ServerSpec};
use zkd_core::metrics::{Warning, WarningKind};
use zkd_core::replication::peer::{Input, Mode, RoleStatus};
use zkd_core::replication::zab::{Ensemble, MemberCard, Membership};
use zkd_core::time::{Millis, Now};
use zkd_core::wire::ids::Sid;
use zkd_io::security::tls::QuorumCredentials;

use super::health::{harmful_lag, own_state};
use super::members::client_address;
use super::path_reader::PathReader;
use super::view::ServerView;

pub(super) fn info(view: &ServerView, reader: &PathReader) -> String {
    let mut info = member_info(view, reader);
    if matches!(reader, PathReader::Operator) {
        info.secrets = owned(&view.settings.get().secrets_to_match());
    }
    let quorum_credentials = info.quorum_credentials.take();
    let warning_kinds = std::mem::take(&mut info.warning_kinds);
    let backup_source = info.backup_source.take();
    let response = InfoResponse { id: info.id, info, quorum_credentials, warning_kinds, backup_source };
    // Serialising cannot fail: all keys are strings.
    serde_json::to_string(&response).unwrap_or_default() + "\n"
}

fn owned(values: &BTreeMap<&str, String>) -> BTreeMap<String, String> {
    values.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect()
}

/// The response with the server's id, by which `zkd status` recognises members.
#[derive(serde::Serialize)]
struct InfoResponse {
    id: Option<i64>,
    #[serde(flatten)]
    info: MemberInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    quorum_credentials: Option<QuorumCredentials>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    warning_kinds: BTreeMap<String, WarningKind>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_source: Option<BackupSource>,
}

pub(super) fn member_info(view: &ServerView, reader: &PathReader) -> MemberInfo {
    let role_status = Arc::clone(&view.role_status.read());
    let me = view.info.my_id;
    let ensemble = role_status.membership.as_ref().map(Membership::committed);
    let state = own_state(view);
    let sharing = view.settings_health.lock().clone();
    let mut warnings = [view.disks.warnings(), view.metrics.warnings(), sharing.warnings()].concat();
    let full_quotas = view.metrics.full_quotas.lock().clone();
    warnings.extend(full_quotas.into_iter().map(|(name, path)| Warning::FullQuota { name, path }));
    let closed_ports = view.connections.closed_ports.lock().clone();
    warnings.extend(closed_ports.into_iter().flatten().map(|address| Warning::ClosedClientPort { address }));
    if view.connections.is_memory_full.load(Relaxed) {
        warnings.push(Warning::NoRoomForClients);
    }
    let Now { instant: now, wall } = view.clock.now();
    let lag = if role_status.mode == Mode::Leader { Some(Millis::ZERO) } else { view.pulse.lag.at(now) };
    warnings.extend(harmful_lag(view).map(|lag| Warning::Lags { lag }));
    let texts = |reader: &PathReader| -> Vec<_> {
        warnings.iter().map(|warning| warning.text(|path| reader.may_name(&view.database.read(), path))).collect()
    };
    let (for_reader, without_paths) = (texts(reader), texts(&PathReader::Outsider));
    let mut warning_kinds = BTreeMap::new();
    for texts in [&for_reader, &without_paths] {
        warning_kinds.extend(texts.iter().cloned().zip(warnings.iter().map(Warning::kind)));
    }
    let recent = view.history.last_minute();
    let space = view.disks.spaces().logs;
    let backup = view.backup.end(wall).map(|end| LastBackup {
        age_seconds: wall.since(end.time()).as_secs(),
        zxid: end.zxid.to_string(),
        is_overdue: end.is_overdue(wall),
    });
    let mut notices: Vec<_> = view.certificates.iter().flat_map(|tls| tls.notices(wall.unix_seconds())).collect();
    notices.extend(view.metrics.files.notice());
    notices.extend(non_members(view));
    if view.settings.get().unknown_security_keys().next().is_some() {
        notices.push(Warning::IgnoresSecurityKey);
    }
    let lacks_inodes = *view.metrics.disk_space.last_inodes.lock() == Some(0);
    let auth = Arc::clone(view.database.read().auth());
    let uses_generated_secret = Some(view.database.read().session_passwords().uses_generated_secret());
    // A set, because several ports often have the same certificate.
    let certificates: BTreeSet<_> =
        view.certificates.iter().flat_map(|tls| tls.outgoing_certificates(auth.x509_identity)).collect();
    if certificates.iter().any(|own| auth.is_revoked(&own.id, own.not_before)) {
        notices.push(Warning::RevokedCertificate);
    }
    let mut info = MemberInfo {
        ensemble_id: role_status.ensemble_id.map(|id| id.to_string()),
        shared_settings: sharing
            .applied
            .map(|zxid| SharingState { zxid: zxid.to_string(), ignored: view.settings.get().sharing.ignored.clone() }),
        protections: Some(sharing.protections.iter().map(|protection| protection.name().to_owned()).collect()),
        uses_generated_secret,
        unenforced: sharing.warnings().iter().map(|warning| warning.text(|_| false)).collect(),
        host_socket: process_name(view),
        certificates,
        quorum_credentials: view
            .certificates
            .iter()
            .find_map(|tls| tls.quorum_credentials(view.settings.get().tls.quorum)),
        notices: BTreeSet::new(),
        settings: owned(&view.settings.get().settings_to_match()),
        secrets: BTreeMap::new(),
        id: me.map(|me| me.0),
        role: role_status.mode,
        serves: role_status.serves,
        is_cut_off: role_status.is_cut_off,
        stalls: state.stalls,
        link_tests: ensemble.map(|_| role_status.link_tests.iter().map(|(sid, test)| (sid.0, test.clone())).collect()),
        zxid: view.database.read().last_zxid().to_string(),
        leader: role_status.leader.map(|leader| leader.0),
        lag_ms: lag.map(|lag| lag.0),
        clients: view.connections.num_clients(),
        latency_ms: recent.latency_ms.unwrap_or_else(|| view.statistics.latency().mean_ms),
        flush_ms: recent.flush_ms,
        outstanding: view.outstanding(),
        disk_free_bytes: space.map(|space| space.free_bytes),
        disk_total_bytes: space.map(|space| space.total_bytes),
        disk_full: state.disk_full,
        lacks_inodes,
        unsaved_members: view.metrics.files.outdated_members(),
        uptime_seconds: now.since(view.info.started_at).as_secs(),
        version: concat!("zkd ", env!("CARGO_PKG_VERSION")).to_owned(),
        hangs: view.pulse.hangs(now),
        warnings_without_paths: Some(without_paths).filter(|texts| *texts != for_reader),
        warnings: for_reader,
        warning_kinds,
        no_service: role_status
            .no_service
            .as_ref()
            .map(|why| explain_no_service(view, why, state.disk_full && lacks_inodes)),
        draining: state.draining,
        drain_paused: state.drain_paused,
        leader_priority: view.settings.get().quorum.leader_priority,
        backup,
        backup_source: backup_source(view),
        ports: Some(own_ports(view)),
        observers: role_status.observers().map(|sid| sid.0).collect(),
        members: ensemble.map(|ensemble| known_members(view, &role_status, ensemble)).unwrap_or_default(),
        survives_failure: ensemble.is_some() && role_status.failures_tolerated() != Some(0),
        non_voting_followers: non_voting_followers(&role_status),
        quorum: role_status.quorum().iter().map(|sid| sid.0).collect(),
    };
    for notice in &notices {
        info.note(notice);
    }
    info
}

/// `None` unless this server leads.
fn non_voting_followers(role_status: &RoleStatus) -> Option<Vec<i64>> {
    if role_status.mode != Mode::Leader {
        return None;
    }
    let followers = role_status.learners.iter().filter(|learner| learner.synced && !learner.observer);
    let non_voting = followers.filter(|learner| !learner.voter);
    Some(non_voting.filter_map(|learner| learner.sid).map(|sid| sid.0).collect())
}

/// Adds to the peer's reason what only the I/O layer knows.
fn explain_no_service(view: &ServerView, why: &str, lacks_inodes: bool) -> String {
    // The peer would blame a lack of space.
    if lacks_inodes {
        return "it cannot create files".to_owned();
    }
    match view.certificates.iter().find_map(|tls| tls.recent_refusal()) {
        Some(refusal) => format!("{}. Certificates may be the cause: {refusal}", why.trim_end_matches('.')),
        None => why.to_owned(),
    }
}

/// The servers that learn from this one, and are not members.
pub(super) fn non_members(view: &ServerView) -> Option<Warning> {
    let role_status = Arc::clone(&view.role_status.read());
    let has_entry = |sid| role_status.membership.as_ref().is_some_and(|members| members.server(sid).is_some());
    view.metrics.connected_learners.notice(has_entry)
}

/// Tells the other members this server's ports, its priority, and whether it is drained. Call it after each change of these.
pub fn announce(view: &ServerView) {
    let MemberPorts { client, secure_client, admin } = own_ports(view);
    view.event_loop.send(Input::Announce(Box::new(MemberCard {
        client_address: client,
        secure_client_address: secure_client,
        admin_url: admin,
        process: process_name(view),
        leader_priority: view.settings.get().quorum.leader_priority,
        draining: view.connections.is_draining(),
    })));
}

/// The client port without TLS, and the one with it.
pub(super) fn client_ports(view: &ServerView) -> [Option<HostPort>; 2] {
    let info = &view.info;
    // A reconfiguration can move the client port.
    let role_status = Arc::clone(&view.role_status.read());
    let entry = info.my_id.zip(role_status.membership.as_ref());
    let entry = entry.and_then(|(me, membership)| membership.committed().server(me)?.client.as_ref());
    let host = entry.or(info.client_address.as_ref()).map(|client| &*client.host);
    let port = u16::try_from(view.client_port.load(Relaxed)).ok().filter(|port| *port > 0);
    let client = port.map(|port| HostPort::new(host, port));
    [
        client.clone(),
        Option::clone(&view.secure_address.get())
            .or_else(|| client.filter(|_| view.settings.get().tls.client_unification)),
    ]
}

/// `None` without an admin server, from which backups are read.
fn backup_source(view: &ServerView) -> Option<BackupSource> {
    let port = view.info.admin_url.as_ref()?.port;
    let repair = &view.metrics.repair;
    let doubts = [&repair.is_tree_suspect, &repair.is_outvoted, &repair.digests_differ];
    Some(BackupSource {
        host: format!("{}:{port}", rustix::system::uname().nodename().to_string_lossy()),
        directory: view.backup.directory_id.map(|id| format!("{id:016x}")),
        locations: view.backup.places().iter().map(ToString::to_string).collect(),
        is_tree_suspect: doubts.iter().any(|doubt| doubt.load(Relaxed)),
    })
}

/// The name of the host socket, which is random and so identifies this process.
fn process_name(view: &ServerView) -> Option<String> {
    Some(view.info.admin_url.as_ref()?.host_socket.as_ref()?.name.clone())
}

fn own_ports(view: &ServerView) -> MemberPorts {
    let [client, secure_client] = client_ports(view).map(|port| port.as_ref().map(HostPort::to_string));
    MemberPorts { client, secure_client, admin: view.info.admin_url.as_ref().map(ToString::to_string) }
}

fn known_members(view: &ServerView, role_status: &RoleStatus, ensemble: &Ensemble) -> Vec<KnownMember> {
    let known = |(_, server): (Sid, &ServerSpec)| KnownMember {
        id: server.id,
        host: server.addresses.first().map(|address| address.host.clone()).unwrap_or_default(),
        client_address: client_address(view, server),
        voter: !ensemble.is_observer(Sid(server.id)),
        group: ensemble.group(Sid(server.id)).map(|group| (group, ensemble.weight(Sid(server.id)))),
        ports: role_status.cards.get(&Sid(server.id)).map(|card| MemberPorts {
            // A reconfiguration can have moved the port since the member has announced it.
            client: client_address(view, server).or_else(|| card.client_address.clone()),
            secure_client: card.secure_client_address.clone(),
            admin: card.admin_url.clone(),
        }),
        host_socket: role_status.cards.get(&Sid(server.id)).and_then(|card| card.process.clone()),
    };
    ensemble.servers().map(known).collect()
}
