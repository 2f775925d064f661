//! Queries the state of one server with four-letter words.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Endpoint, MemberInfo};
use crate::security::Stream;

/// A server that does not respond within this time is reported as unreachable.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Longer responses are truncated: no ZooKeeper server sends them.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Why there is no response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NoResponse {
    /// The request timed out.
    #[error("no answer within {} s", .0.as_secs())]
    Late(Duration),
    /// The connection was lost before the response. Apache's servers close it if they do not know the word.
    #[error("{0}")]
    Lost(String),
    /// Any other failure, as a message.
    #[error("{0}")]
    Other(String),
}

/// Asks a server for its state. Apache's servers do not know the word `info`, so they are sent `srvr`, which reports less.
///
/// # Errors
/// Why there is no response.
pub async fn ask(endpoint: &Endpoint) -> Result<MemberInfo, NoResponse> {
    let answer = match four_letter_word(endpoint, b"info", TIMEOUT).await {
        Err(NoResponse::Lost(_)) => String::new(),
        answer => answer?,
    };
    if answer.starts_with('{') {
        return serde_json::from_str(&answer)
            .map_err(|error| NoResponse::Other(format!("its response cannot be parsed: {error}")));
    }
    let info = parse_srvr(&four_letter_word(endpoint, b"srvr", TIMEOUT).await?);
    info.ok_or_else(|| NoResponse::Other("the response is not from a ZooKeeper server".to_owned()))
}

/// Sends a four-letter word and returns the response. The whole exchange may take as long as `time_limit`.
///
/// # Errors
/// Why there is no response.
pub async fn four_letter_word(endpoint: &Endpoint, word: &[u8; 4], time_limit: Duration) -> Result<String, NoResponse> {
    let exchange = async {
        let socket = TcpStream::connect((&*endpoint.host, endpoint.port)).await.map_err(other)?;
        let mut stream = match &endpoint.tls {
            None => Stream::Plain(socket),
            Some(tls) => tls.connect(socket).await.map_err(other)?,
        };
        stream.write_all(word).await.map_err(lost)?;
        stream.flush().await.map_err(lost)?;
        let mut answer = Vec::new();
        while answer.len() < RESPONSE_BYTES_MAX {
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

fn other(error: std::io::Error) -> NoResponse {
    NoResponse::Other(reason(&error))
}

fn lost(error: std::io::Error) -> NoResponse {
    NoResponse::Lost(reason(&error))
}

/// The operating system's message without the error number.
fn reason(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or(&text).to_lowercase()
}

fn parse_srvr(answer: &str) -> Option<MemberInfo> {
    if answer.contains("not currently serving") {
        return Some(MemberInfo { role: "looking".to_owned(), ..MemberInfo::default() });
    }
    let value = |name: &str| answer.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let number = |name: &str| value(name).and_then(|text| text.parse().ok()).unwrap_or_default();
    let version = value("Zookeeper version:")?.split(['-', ',']).next().unwrap_or_default();
    let latency = value("Latency min/avg/max:").and_then(|text| text.split('/').nth(1)?.parse().ok());
    Some(MemberInfo {
        role: value("Mode:")?.to_owned(),
        serves: true,
        zxid: value("Zxid:").unwrap_or_default().to_owned(),
        clients: number("Connections:"),
        outstanding: i64::try_from(number("Outstanding:")).unwrap_or_default(),
        latency_ms: latency.unwrap_or_default(),
        version: format!("Apache {version}"),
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
        assert_eq!((&*info.role, info.zxid(), info.clients, info.latency_ms, &*info.version, info.serves), expected);
        let looking = parse_srvr("This ZooKeeper instance is not currently serving requests\n").expect("an answer");
        assert_eq!((&*looking.role, looking.serves), ("looking", false));
        assert_eq!(parse_srvr("HTTP/1.1 400 Bad Request"), None);
    }
}
