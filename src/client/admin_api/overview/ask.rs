//! Queries the state of one server, on its client port or its admin port.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use zkd_core::replication::peer::Mode;
use zkd_io::security::tls::{Stream, certificate_fault, explain_for_user, is_not_tls, is_refusal, is_tls_error};
use zkd_io::sockets::connect::connect_any;
use zkd_io::sockets::resolve::locate;

use super::{Endpoint, MemberInfo, Route};
use crate::admin_api::http_client::{AdminError, AdminUrl, Connector};

/// By default, a server that does not respond within this time is reported as unreachable.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Longer responses are truncated: no ZooKeeper server sends them.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// How a TLS alert begins.
const TLS_ALERT: &str = "\x15\x03";

/// Why there is no response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoResponse {
    /// The request timed out.
    #[error("no answer within {} s", .0.as_secs_f32())]
    Late(Duration),
    /// The host is up, and nothing listens on the port.
    #[error("connection refused")]
    Refused,
    /// The host cannot be found or reached.
    #[error("{0}")]
    Unreachable(String),
    /// The server runs, and has not opened its client port yet.
    #[error("it is loading its data")]
    Loading,
    /// The connection was lost before the response. Apache's servers close it if they do not know the word.
    #[error("{0}")]
    Lost(String),
    /// The port needs TLS, and there are no settings for that.
    #[error("it needs TLS: use --cacert, --cert and --key, or --client-configuration")]
    NeedsTls,
    /// The port has responded to a TLS handshake in another protocol.
    #[error("this port does not speak TLS")]
    NotTls,
    /// The server has rejected this client's certificate, or demands one.
    #[error("{0}")]
    RejectsCertificate(String),
    /// This client has refused the server's certificate.
    #[error("{0}")]
    BadCertificate(String),
    /// The response is from another member than the one that was meant.
    #[error("server {0} is at its address")]
    OtherServer(i64),
    /// The response has the id of a member that is another server.
    #[error("answers with the myid {0}, which belongs to another server; stop it, and correct its myid")]
    WrongId(i64),
    /// Any other failure, as a message.
    #[error("{0}")]
    Other(String),
}

impl NoResponse {
    /// The failure of a connection that was open.
    pub(crate) fn of_exchange(error: &io::Error) -> Self {
        if is_not_tls(error) {
            Self::NotTls
        } else if is_refusal(error) {
            Self::RejectsCertificate(explain_for_user(error))
        } else if certificate_fault(error).is_some() {
            Self::BadCertificate(explain_for_user(error))
        } else if is_tls_error(error) || error.kind() == ErrorKind::PermissionDenied {
            Self::Other(explain_for_user(error))
        } else {
            Self::Lost(reason(error))
        }
    }
}

/// A server's response, and the ports that have given it.
#[derive(Clone, Debug)]
pub struct Reached {
    /// The response.
    pub info: MemberInfo,
    /// The client port, if it has responded.
    pub client: Option<Endpoint>,
    /// The admin server, if it has responded.
    pub admin: Option<AdminUrl>,
}

/// Asks a server for its state. If a port of unknown kind belongs to an admin server, its commands are at `path`.
///
/// # Errors
/// Why there is no response.
pub async fn ask(connector: &Connector, route: &Route, path: &str) -> Result<Reached, NoResponse> {
    let connector = &Connector { timeout: connector.timeout.or(Some(TIMEOUT)), ..connector.clone() };
    let (host, port) = route.place();
    let at = |secure| async move { ask_port(connector, connector.endpoint(host, port, secure)?, path).await };
    match route {
        Route::Admin(url) => ask_admin(connector, url.clone()).await,
        Route::Client { secure, .. } => at(*secure || connector.requires_tls).await,
        Route::Any { .. } => match at(connector.requires_tls).await {
            Err(NoResponse::NeedsTls) => at(true).await,
            // Many ensembles have TLS for clients, and plain HTTP on the admin port.
            Err(NoResponse::NotTls) => ask_admin(connector, AdminUrl::new(host, port, false).with_path(path))
                .await
                .map_err(|_| NoResponse::NotTls),
            answer => answer,
        },
    }
}

/// Asks a port that may be a client port or an admin port.
async fn ask_port(connector: &Connector, endpoint: Endpoint, path: &str) -> Result<Reached, NoResponse> {
    match ask_client_port(&endpoint, connector.admin_timeout()).await? {
        Some(info) => Ok(Reached { info, client: Some(endpoint), admin: None }),
        None => {
            let url = AdminUrl::new(&endpoint.host, endpoint.port, endpoint.tls.is_some());
            ask_admin(connector, url.with_path(path)).await
        }
    }
}

/// Returns `None` if the port speaks HTTP. Apache's servers do not know the word `info`, so they are sent `srvr`, which reports
/// less.
async fn ask_client_port(endpoint: &Endpoint, time_limit: Duration) -> Result<Option<MemberInfo>, NoResponse> {
    // With a fifth byte, servers that speak HTTP or TLS respond at once, instead of waiting for more.
    let answer = match four_letter_word(endpoint, b"info\n", time_limit).await {
        Err(NoResponse::Lost(_)) => String::new(),
        answer => answer?,
    };
    if answer.starts_with('{') {
        return serde_json::from_str(&answer).map(Some).map_err(|error| unparsable(&error));
    } else if answer.starts_with("HTTP/") {
        return Ok(None);
    } else if answer.starts_with(TLS_ALERT) {
        return Err(NoResponse::NeedsTls);
    }
    match four_letter_word(endpoint, b"srvr", time_limit).await? {
        answer if answer.is_empty() => Err(NoResponse::Lost("it closes the connection without a response".to_owned())),
        answer => match parse_srvr(&answer) {
            None => Err(NoResponse::Other("the response is not from a ZooKeeper server".to_owned())),
            info => Ok(info),
        },
    }
}

async fn ask_admin(connector: &Connector, url: AdminUrl) -> Result<Reached, NoResponse> {
    let info = match connector.get(&url, "info").await {
        Ok(info) => serde_json::from_value(info).map_err(|error| unparsable(&error))?,
        Err(AdminError::Unsupported { .. }) => return ask_older_admin(connector, url).await,
        Err(error) => return Err(error.into()),
    };
    Ok(Reached { info, client: None, admin: Some(url) })
}

/// Apache's admin servers and those of older releases have no command `info`, but they name their client port.
async fn ask_older_admin(connector: &Connector, url: AdminUrl) -> Result<Reached, NoResponse> {
    let stats = match connector.get(&url, "server_stats").await {
        Ok(stats) => stats,
        Err(AdminError::Refused { why, .. }) => {
            let info = parse_srvr(&why).ok_or(NoResponse::Other(why))?;
            return Ok(Reached { info, client: None, admin: Some(url) });
        }
        Err(error) => return Err(error.into()),
    };
    let port = connector.get(&url, "configuration").await.ok().and_then(|config| config["client_port"].as_u64());
    let endpoint =
        port.and_then(|port| connector.endpoint(&url.host, port.try_into().ok()?, connector.requires_tls).ok());
    let from_stats = parse_server_stats(&stats);
    if let Some(endpoint) = endpoint
        && let Ok(Some(info)) = ask_client_port(&endpoint, connector.admin_timeout() / 2).await
        // Where ports are forwarded, another server may be at that port.
        && info.role == from_stats.role
        && let Ok(later) = connector.get(&url, "server_stats").await
        && has_answered_between(&stats, &info, &later)
    {
        return Ok(Reached { info, client: Some(endpoint), admin: Some(url) });
    }
    Ok(Reached { info: from_stats, client: None, admin: Some(url) })
}

/// Whether the response of a client port fits between two of an admin port, and that server has counted the request.
fn has_answered_between(before: &Value, info: &MemberInfo, after: &Value) -> bool {
    let received = |stats: &Value| stats["server_stats"]["packets_received"].as_u64();
    let zxids = parse_server_stats(before).zxid()..=parse_server_stats(after).zxid();
    zxids.contains(&info.zxid()) && received(before) < received(after)
}

impl From<AdminError> for NoResponse {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Connection { why, .. } => why,
            AdminError::Unsupported { .. } | AdminError::Refused { .. } => Self::Other(error.to_string()),
        }
    }
}

/// The addresses of a host, for [`open`]. This is not part of the timeout for a response.
pub(crate) async fn addresses_of(host: &str, port: u16) -> Result<Vec<SocketAddr>, NoResponse> {
    locate(host, port).await.map_err(|error| NoResponse::Unreachable(reason(&error)))
}

/// Connects, and makes the TLS handshake if the port needs one.
pub(crate) async fn open(endpoint: &Endpoint, addresses: &[SocketAddr]) -> Result<Stream, NoResponse> {
    let socket = connect_any(addresses).await.map_err(|error| match error.kind() {
        ErrorKind::ConnectionRefused => NoResponse::Refused,
        _ => NoResponse::Unreachable(reason(&error)),
    })?;
    let Some(tls) = &endpoint.tls else { return Ok(Stream::Plain(socket)) };
    tls.connect(socket, &endpoint.host).await.map_err(|error| match NoResponse::of_exchange(&error) {
        NoResponse::Lost(why) => {
            NoResponse::Other(format!("it ends the TLS handshake ({why}); the port may have no TLS"))
        }
        other => other,
    })
}

/// Sends a four-letter word and returns the response. After the host is found, the exchange may take as long as `time_limit`.
///
/// # Errors
/// Why there is no response.
pub async fn four_letter_word(endpoint: &Endpoint, word: &[u8], time_limit: Duration) -> Result<String, NoResponse> {
    let addresses = addresses_of(&endpoint.host, endpoint.port).await?;
    let exchange = async {
        let lost = |error| NoResponse::of_exchange(&error);
        let mut stream = open(endpoint, &addresses).await?;
        stream.write_all(word).await.map_err(lost)?;
        stream.flush().await.map_err(lost)?;
        let mut answer = Vec::new();
        while answer.len() < RESPONSE_BYTES_MAX
            && !answer.starts_with(b"HTTP/")
            && !answer.starts_with(TLS_ALERT.as_bytes())
        {
            match stream.read_buf(&mut answer).await {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) if answer.is_empty() => return Err(lost(error)),
                // Some servers reset the connection after the response.
                Err(_) => break,
            }
        }
        Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    timeout(time_limit, exchange).await.unwrap_or(Err(NoResponse::Late(time_limit)))
}

fn unparsable(error: &serde_json::Error) -> NoResponse {
    NoResponse::Other(format!("its response cannot be parsed: {error}"))
}

/// The operating system's message without the error number.
fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_lowercase()
}

/// The software and its version, from a text such as `3.9.6-0b8ae5a, built on …`.
fn version(text: &str) -> String {
    let mut parts = text.split(['-', ',']);
    let number = parts.next().unwrap_or_default();
    parts
        .next()
        .and_then(|part| part.strip_prefix("zkd"))
        .map_or_else(|| format!("Apache {number}"), |own| format!("zkd {own}"))
}

fn parse_server_stats(response: &Value) -> MemberInfo {
    let stats = &response["server_stats"];
    MemberInfo {
        role: serde_json::from_value(stats["server_state"].clone()).unwrap_or(Mode::Looking),
        serves: true,
        zxid: stats["last_processed_zxid"].as_u64().map(|zxid| format!("{zxid:#x}")).unwrap_or_default(),
        clients: stats["num_alive_client_connections"].as_u64().unwrap_or_default(),
        outstanding: stats["outstanding_requests"].as_i64().unwrap_or_default(),
        latency_ms: stats["avg_latency"].as_f64().unwrap_or_default(),
        version: version(response["version"].as_str().unwrap_or_default()),
        ..MemberInfo::default()
    }
}

fn parse_srvr(answer: &str) -> Option<MemberInfo> {
    if answer.contains("not currently serving") {
        return Some(MemberInfo { role: Mode::Looking, ..MemberInfo::default() });
    }
    let value = |name: &str| answer.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let number = |name: &str| value(name).and_then(|text| text.parse().ok()).unwrap_or_default();
    let latency = value("Latency min/avg/max:").and_then(|text| text.split('/').nth(1)?.parse().ok());
    Some(MemberInfo {
        role: serde_json::from_value(value("Mode:")?.into()).ok()?,
        serves: true,
        zxid: value("Zxid:").unwrap_or_default().to_owned(),
        clients: number("Connections:"),
        outstanding: i64::try_from(number("Outstanding:")).unwrap_or_default(),
        latency_ms: latency.unwrap_or_default(),
        version: version(value("Zookeeper version:")?),
        ..MemberInfo::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_of_an_apache_server_is_understood() {
        let answer = "Zookeeper version: 3.9.6-0b8ae5a, built on 2026-06-01 00:00 UTC\nLatency min/avg/max: 0/0.4321/12\n\
                      Received: 12\nSent: 11\nConnections: 3\nOutstanding: 1\nZxid: 0x10000000a\nMode: leader\n\
                      Node count: 5\nProposal sizes last/min/max: 48/48/48\n";
        let info = parse_srvr(answer).expect("an answer");
        let expected = ("leader", 0x1_0000_000a, 3, 0.4321, "Apache 3.9.6", true);
        assert_eq!(
            (info.role.name(), info.zxid(), info.clients, info.latency_ms, &*info.version, info.serves),
            expected
        );
        let looking = parse_srvr("This ZooKeeper instance is not currently serving requests\n").expect("an answer");
        assert_eq!((looking.role.name(), looking.serves), ("looking", false));
        assert_eq!(parse_srvr("HTTP/1.1 400 Bad Request"), None);
    }
}
