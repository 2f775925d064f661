//! Looks for a server with a quorum while the client is connected to a read-only one.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use zkd_io::sockets::connect::connect_any;
use zkd_io::sockets::resolve::locate;

use super::Security;

/// The first and the longest pause between two polls. The pause doubles each time, as in Apache's client.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a server may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks the servers in turn until one of them is writable, and returns it.
pub(super) async fn find_writable(servers: Vec<(String, u16)>, security: Security) -> (String, u16) {
    let mut pause = PAUSE_MIN;
    for (host, port) in servers.iter().cycle() {
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
        let Ok(addresses) = locate(host, *port).await else { continue };
        if let Ok(Some(true)) = timeout(RESPONSE_TIMEOUT, is_writable(host, &addresses, &security)).await {
            return (host.clone(), *port);
        }
    }
    // A connect string has at least one server.
    std::future::pending().await
}

/// Sends the command `isro`, which only servers with a read-only mode answer. `None` if there is no response.
async fn is_writable(host: &str, addresses: &[SocketAddr], security: &Security) -> Option<bool> {
    let socket = connect_any(addresses).await.ok()?;
    let mut stream = security.secure(socket, host).await.ok()?;
    stream.write_all(b"isro").await.ok()?;
    stream.flush().await.ok()?;
    let mut answer = [0; 2];
    stream.read_exact(&mut answer).await.ok()?;
    Some(&answer == b"rw")
}
