//! `srvr`, `stat`, `conf`, `dirs`, `hash`, and their JSON forms.

use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

use zkd_core::config::{QuorumConfig, ServerAddress};
use zkd_core::database::pipeline::{ClientPortKind, ResponseBytes};
use zkd_core::metrics::{format_java_rounded, round_to_4_decimals};
use zkd_core::replication::peer::Mode;
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_core::wire::txn::TxnDigest;

use super::VERSION;
use super::connections::{self, short_line};
use super::disk_figures::Listing;
use super::json::{Fields, Json, field};
use super::measurements::proposal_bytes;
use super::sliced::ReportWriter;
use super::view::ServerView;

pub(super) fn srvr(view: &ServerView) -> String {
    let mut out = format!("Zookeeper version: {VERSION}\n");
    put_read_only(view, &mut out);
    put_status(view, &mut out);
    out
}

pub(super) async fn stat(view: &ServerView, port: ClientPortKind, out: &mut ReportWriter) {
    let (mut head, mut tail) = (format!("Zookeeper version: {VERSION}\n"), "\n".to_owned());
    put_read_only(view, &mut head);
    put_status(view, &mut tail);
    out.line(head + "Clients:");
    out.each(view.connections.at(port), |out, connection| out.line(short_line(&connection.info()) + ")")).await;
    out.text(&tail);
}

fn put_read_only(view: &ServerView, out: &mut String) {
    if view.mode() == Mode::ReadOnly {
        out.push_str("READ-ONLY mode; serving only read-only clients\n");
    }
}

fn put_status(view: &ServerView, out: &mut String) {
    let (statistics, latency) = (&view.statistics, view.statistics.latency());
    let (zxid, znodes) = {
        let database = view.database.read();
        (database.last_zxid(), database.tree().reported_len())
    };
    let mean = format_java_rounded(latency.mean_ms);
    let _ = writeln!(out, "Latency min/avg/max: {}/{mean}/{}", latency.min_ms, latency.max_ms);
    let _ = writeln!(out, "Received: {}", statistics.packets_received());
    let _ = writeln!(out, "Sent: {}", statistics.packets_sent());
    let _ = writeln!(out, "Connections: {}", view.connections.len());
    let _ = writeln!(out, "Outstanding: {}", view.outstanding());
    let _ = writeln!(out, "Zxid: {zxid}");
    let mode = view.mode();
    let _ = writeln!(out, "Mode: {}", mode.name());
    // Apache counts the root twice, because it has two names: the empty path and /.
    let _ = writeln!(out, "Node count: {}", znodes + 1);
    if mode == Mode::Leader {
        let [last, min, max] = proposal_bytes(&view.event_loop.report());
        let _ = writeln!(out, "Proposal sizes last/min/max: {last}/{min}/{max}");
    }
}

/// `server_stats`.
pub(super) fn server_stats(view: &ServerView) -> Fields {
    let mode = view.mode();
    let (zxid, znodes) = {
        let database = view.database.read();
        (database.last_zxid(), database.tree().reported_len())
    };
    let ResponseBytes { last, min, max } = view.statistics.response_bytes();
    let mut fields = vec![
        field("version", VERSION),
        field("read_only", mode == Mode::ReadOnly),
        field("server_stats", statistics(view, mode, zxid)),
        field("client_response", buffer_sizes([last, min, max])),
    ];
    if mode == Mode::Leader {
        fields.push(field("proposal_stats", buffer_sizes(proposal_bytes(&view.event_loop.report()))));
    }
    fields.push(field("node_count", znodes + 1));
    fields
}

/// `stats`.
pub(super) async fn stats(view: &ServerView, out: &mut ReportWriter) {
    out.fields(server_stats(view));
    connections::fields(view, false, out).await;
}

fn statistics(view: &ServerView, mode: Mode, zxid: Zxid) -> Fields {
    let (statistics, latency) = (&view.statistics, view.statistics.latency());
    let ResponseBytes { last, min, max } = statistics.response_bytes();
    let listing = view.disks.listing();
    vec![
        field("packets_sent", statistics.packets_sent()),
        field("packets_received", statistics.packets_received()),
        field("fsync_threshold_exceed_count", statistics.slow_flushes.load(Relaxed)),
        field("client_response_stats", buffer_sizes([last, min, max])),
        field("data_dir_size", listing.snapshot_dir_bytes),
        field("log_dir_size", listing.log_dir_bytes),
        field("provider_null", false),
        field("last_processed_zxid", zxid.0),
        field("outstanding_requests", view.outstanding()),
        field("server_state", mode.name()),
        field("avg_latency", Json::Real(round_to_4_decimals(latency.mean_ms))),
        field("max_latency", latency.max_ms),
        field("min_latency", latency.min_ms),
        field("num_alive_client_connections", view.connections.len()),
        field("uptime", view.uptime().0),
        field("auth_failed_count", statistics.auth_failed.load(Relaxed)),
        field("non_mtlsremote_conn_count", view.connections.plain_remote.load(Relaxed)),
        field("non_mtlslocal_conn_count", view.connections.plain_local.load(Relaxed)),
    ]
}

fn buffer_sizes([last, min, max]: [i64; 3]) -> Fields {
    vec![field("last_buffer_size", last), field("min_buffer_size", min), field("max_buffer_size", max)]
}

/// `configuration`. Unlike `conf`, it does not show the ensemble.
pub(super) fn configuration(view: &ServerView) -> Fields {
    let (info, config) = (&view.info, view.settings.get());
    let (min_ms, max_ms) = config.session_timeouts_ms();
    vec![
        field("client_port", view.client_port.load(Relaxed)),
        field("data_dir", info.snapshot_dir.clone()),
        field("data_log_dir", info.log_dir.clone()),
        field("tick_time", config.tick_ms),
        field("max_client_cnxns", config.connections_per_address_max.unwrap_or(0)),
        field("min_session_timeout", min_ms),
        field("max_session_timeout", max_ms),
        field("server_id", info.my_id.map_or(0, |me| me.0)),
        field("client_port_listen_backlog", config.listen_backlog),
    ]
}

pub(super) fn conf(view: &ServerView) -> String {
    let (info, config) = (&view.info, view.settings.get());
    let (min_ms, max_ms) = config.session_timeouts_ms();
    let Listing { snapshot_dir_bytes: snapshots, log_dir_bytes: logs, .. } = view.disks.listing();
    let me = info.my_id.map_or(0, |me| me.0);
    let mut out = format!(
        "clientPort={}\nsecureClientPort={}\ndataDir={}\ndataDirSize={snapshots}\ndataLogDir={}\ndataLogSize={logs}\n\
         tickTime={}\nmaxClientCnxns={}\nminSessionTimeout={min_ms}\nmaxSessionTimeout={max_ms}\n\
         clientPortListenBacklog={}\nserverId={me}\n",
        view.client_port.load(Relaxed),
        Option::as_ref(&view.secure_address.get()).map_or(-1, |secure| i32::from(secure.port)),
        info.snapshot_dir,
        info.log_dir,
        config.tick_ms,
        config.connections_per_address_max.unwrap_or(0),
        config.listen_backlog,
    );
    let role_status = view.role_status.read();
    if let (Some(me), Some(membership)) = (info.my_id, &role_status.membership) {
        put_ensemble(me, &config.quorum, membership.committed(), &mut out);
        if role_status.mode != Mode::ReadOnly {
            let _ = write!(out, "membership: \n{}", membership.committed().text());
        }
    }
    out
}

/// Adds the lines that only members of an ensemble have.
fn put_ensemble(me: Sid, config: &QuorumConfig, members: &Ensemble, out: &mut String) {
    let own = members.server(me);
    let ports = |port: fn(&ServerAddress) -> u16| {
        let ports = own.iter().flat_map(|own| &own.addresses).map(|address| port(address).to_string());
        ports.collect::<Vec<_>>().join("|")
    };
    let observes = u8::from(members.is_observer(me));
    let _ = write!(
        out,
        "initLimit={}\nsyncLimit={}\nelectionAlg=3\nelectionPort={}\nquorumPort={}\npeerType={observes}\n",
        config.init_limit,
        config.sync_limit,
        ports(|own| own.election_port),
        ports(|own| own.quorum_port),
    );
}

pub(super) fn dirs(view: &ServerView) -> String {
    let Listing { snapshot_dir_bytes: snapshots, log_dir_bytes: logs, .. } = view.disks.listing();
    let mut text = format!("datadir_size: {snapshots}\nlogdir_size: {logs}\n");
    if view.settings.get().has_keeper_format {
        let _ = write!(text, "snapshot_dir_size: {snapshots}\nlog_dir_size: {logs}\n");
    }
    text
}

/// `dirs`, as JSON.
pub(super) fn directories(view: &ServerView) -> Fields {
    let Listing { snapshot_dir_bytes: snapshots, log_dir_bytes: logs, .. } = view.disks.listing();
    vec![field("datadir_size", snapshots), field("logdir_size", logs)]
}

/// `last_snapshot`: zxid and time, in seconds, of the newest snapshot file.
pub(super) fn last_snapshot(view: &ServerView) -> Fields {
    let newest = view.disks.listing().newest_snapshot;
    let zxid = newest.map_or(-1, |snapshot| snapshot.zxid.0);
    let seconds = newest.map_or(-1, |snapshot| snapshot.written_seconds);
    vec![field("zxid", format!("{zxid:x}")), field("timestamp", seconds)]
}

/// `hash`, as JSON: the recent digests of the tree.
pub(super) fn digests(view: &ServerView) -> Fields {
    let database = view.database.read();
    let object = |sample: zkd_core::database::pipeline::DigestSample| {
        Json::Object(vec![
            field("zxid", sample.zxid.0),
            field("digest", sample.digest as i64),
            field("digest_version", i64::from(TxnDigest::VERSION)),
        ])
    };
    vec![field("digests", database.digests().samples().map(object).collect::<Json>())]
}

pub(super) fn hash(view: &ServerView) -> String {
    let database = view.database.read();
    let line =
        |sample: zkd_core::database::pipeline::DigestSample| format!("{:x}: {}\n", sample.zxid.0, sample.digest as i64);
    database.digests().samples().map(line).collect()
}
