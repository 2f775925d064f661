//! Sends a request to the KDCs of a realm and returns the first response. Only the addresses in `krb5.conf` are used, never DNS
//! SRV records.

use std::fmt::Write;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::sockets::connect::connect;
use crate::sockets::resolve::{LOOKUP_MAX, resolve};
use crate::wire::kerberos::{KdcAddress, TOKEN_BYTES_MAX};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Protocol {
    Udp,
    Tcp,
}

/// The rounds in which all KDCs are tried, each with its timeout per KDC. A firewall may block one protocol.
const ROUNDS: [(Protocol, Duration); 3] = [
    (Protocol::Udp, Duration::from_secs(1)),
    (Protocol::Tcp, Duration::from_secs(3)),
    (Protocol::Udp, Duration::from_secs(3)),
];
/// The rounds for requests that are too long for UDP, or whose responses are.
const ROUNDS_OVER_TCP: [(Protocol, Duration); 2] =
    [(Protocol::Tcp, Duration::from_secs(3)), (Protocol::Tcp, Duration::from_secs(5))];

/// Asks the KDCs in turn.
///
/// # Errors
/// What happened at each KDC, if none has answered.
pub(super) async fn ask(kdcs: &[KdcAddress], request: &[u8], preferred: Protocol) -> Result<Vec<u8>, String> {
    let rounds = if preferred == Protocol::Udp { &ROUNDS[..] } else { &ROUNDS_OVER_TCP };
    let mut failures = String::new();
    for &(protocol, time_limit) in rounds {
        for kdc in kdcs {
            let protocol = if kdc.only_tcp { Protocol::Tcp } else { protocol };
            let answer = async {
                match protocol {
                    Protocol::Udp => ask_over_udp(&kdc.address, request).await,
                    Protocol::Tcp => ask_over_tcp(&kdc.address, request, time_limit).await,
                }
            };
            let failure = match timeout(time_limit, answer).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no response within {} s", time_limit.as_secs()),
            };
            let separator = if failures.is_empty() { "" } else { "; " };
            let protocol = if protocol == Protocol::Udp { "UDP" } else { "TCP" };
            let _infallible = write!(failures, "{separator}{} over {protocol}: {failure}", kdc.address);
        }
    }
    Err(failures)
}

async fn ask_over_udp(address: &str, request: &[u8]) -> io::Result<Vec<u8>> {
    let address = resolve(address.to_owned(), LOOKUP_MAX).await?.into_iter().next();
    let address = address.ok_or_else(|| io::Error::other("the name has no address"))?;
    let any: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    // A connected socket takes answers only from that address.
    socket.connect(address).await?;
    socket.send(request).await?;
    let mut answer = vec![0; usize::from(u16::MAX)];
    let length = socket.recv(&mut answer).await?;
    answer.truncate(length);
    Ok(answer)
}

/// Each message has a 32-bit length prefix.
async fn ask_over_tcp(address: &str, request: &[u8], time_limit: Duration) -> io::Result<Vec<u8>> {
    let mut stream = connect(&[address.to_owned()], time_limit).await?;
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), request].concat()).await?;
    let length = stream.read_u32().await? as usize;
    if length > TOKEN_BYTES_MAX {
        return Err(io::Error::other(format!("a response of {length} bytes is too long")));
    }
    let mut answer = vec![0; length];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}
