//! A small HTTP client for the admin server.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use anyhow::{Context, bail};

use crate::client::overview::Endpoint;
use crate::config::Config;

/// The longest time to wait for an answer. The first `top` of a large tree takes some seconds.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The address of the admin server in this configuration. `None` if it is off or needs HTTPS.
pub(super) fn http_address(config: &Config) -> Option<String> {
    let admin = &config.admin;
    let is_http = admin.enabled && !admin.force_https;
    is_http.then(|| Endpoint::on_this_machine(admin.host.as_deref(), admin.port).to_string())
}

/// The status and the body of an answer.
pub(super) fn get(address: &str, path: &str) -> anyhow::Result<(u16, String)> {
    let context = || format!("cannot ask the admin server at {address}");
    let answer = exchange(address, path).with_context(context)?;
    let text = String::from_utf8_lossy(&answer);
    let Some((head, body)) = text.split_once("\r\n\r\n") else { bail!("{}: it closed the connection", context()) };
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    Ok((status.with_context(|| format!("{}: it does not speak HTTP", context()))?, body.to_owned()))
}

fn exchange(address: &str, path: &str) -> std::io::Result<Vec<u8>> {
    let mut last = std::io::ErrorKind::AddrNotAvailable.into();
    for to in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&to, TIMEOUT) {
            Ok(mut socket) => {
                socket.set_read_timeout(Some(TIMEOUT))?;
                write!(socket, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
                let mut answer = Vec::new();
                socket.read_to_end(&mut answer)?;
                return Ok(answer);
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}
