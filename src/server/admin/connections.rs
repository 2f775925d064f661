//! `cons`, `crst`, `connections`: the client connections.

use std::fmt::Write;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use zkd_core::database::pipeline::{ClientPortKind, ConnectionInfo};

use super::json::{Json, JsonContainer, field};
use super::sliced::ReportWriter;
use super::view::ServerView;

/// Lists only the connections of the port that received the command, as in Apache. The same holds for `crst` and `stat`.
pub(super) async fn cons(view: &ServerView, port: ClientPortKind, out: &mut ReportWriter) {
    out.each(view.connections.at(port), |out, connection| out.line(long_line(&connection.info()))).await;
    out.line("");
}

pub(super) fn crst(view: &ServerView, port: ClientPortKind) -> String {
    view.connections.at(port).iter().for_each(|connection| connection.reset_statistics());
    "Connection stats reset.\n".to_owned()
}

/// The line of a connection in `stat`, without the closing bracket.
pub(super) fn short_line(info: &ConnectionInfo) -> String {
    let interest = u8::from(info.session.is_some());
    let (queued, counts) = (info.queued, &info.statistics);
    let (address, received, sent) = (socket_address(info.address), counts.received, counts.sent);
    format!(" /{address}[{interest}](queued={queued},recved={received},sent={sent}")
}

fn long_line(info: &ConnectionInfo) -> String {
    let mut out = short_line(info);
    if let Some(session) = info.session {
        let counts = &info.statistics;
        let op = counts.last_op.map_or("NA", zkd_core::wire::proto::OpCode::abbreviation);
        let _ = write!(out, ",sid={session},lop={op},est={},to={}", info.established_at, info.timeout);
        if counts.last_cxid >= 0 {
            let _ = write!(out, ",lcxid={:#x}", counts.last_cxid);
        }
        let mean = mean_ms(info);
        let _ = write!(
            out,
            ",lzxid={:#x},lresp={},llat={},minlat={},avglat={mean},maxlat={}",
            counts.last_zxid,
            counts.last_response_at,
            counts.last_latency_ms,
            counts.min_latency_ms,
            counts.max_latency_ms
        );
    }
    out + ")"
}

/// All connections as JSON, for `connections` and `stats`. `stats` leaves out the `details`.
pub(super) async fn fields(view: &ServerView, details: bool, out: &mut ReportWriter) {
    let (secure, plain): (Vec<_>, _) =
        view.connections.all().into_iter().partition(|connection| connection.info().secure);
    for (name, connections) in [("connections", plain), ("secure_connections", secure)] {
        out.open(name, JsonContainer::List);
        out.each(connections, |out, connection| out.item(object(view, &connection.info(), details))).await;
        out.close();
    }
}

fn object(view: &ServerView, info: &ConnectionInfo, details: bool) -> Json {
    const READS: i64 = 1;
    let counts = &info.statistics;
    let mut fields = vec![
        field("remote_socket_address", socket_address(info.address)),
        field("interest_ops", READS),
        field("outstanding_requests", info.queued),
        field("packets_received", counts.received),
        field("packets_sent", counts.sent),
    ];
    if details {
        let timeout_ms =
            if info.session.is_some() { i64::from(info.timeout.0) } else { view.settings.get().sessionless_ms as i64 };
        fields.extend([
            field("session_id", info.session.map_or(0, |session| session.0)),
            field("last_operation", counts.last_op.map_or(Json::Null, |op| op.abbreviation().into())),
            field("established", info.established_at.unix_millis()),
            field("session_timeout", timeout_ms),
            field("last_cxid", counts.last_cxid),
            field("last_zxid", counts.last_zxid),
            field("last_response_time", counts.last_response_at.as_millis()),
            field("last_latency", u64::from(counts.last_latency_ms)),
            field("min_latency", u64::from(counts.min_latency_ms)),
            field("avg_latency", mean_ms(info)),
            field("max_latency", u64::from(counts.max_latency_ms)),
        ]);
    }
    Json::Object(fields)
}

fn mean_ms(info: &ConnectionInfo) -> u64 {
    info.statistics.sum_latency_ms.checked_div(info.statistics.count).unwrap_or(0)
}

/// Prints address and port as Java does: an IPv6 address is in brackets and not abbreviated.
pub(super) fn socket_address(address: SocketAddr) -> String {
    match address.ip() {
        IpAddr::V4(ip) => format!("{ip}:{}", address.port()),
        IpAddr::V6(ip) => format!("[{}]:{}", in_full(ip), address.port()),
    }
}

fn in_full(ip: Ipv6Addr) -> String {
    ip.segments().map(|group| format!("{group:x}")).join(":")
}
