//! Requests to the admin server.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use super::{Server, TIMEOUT};

/// The line of zoo.cfg for an admin server at the server's own address. Its port stays the same after a restart, and no other
/// test's server can take it in between.
pub(crate) const ADMIN_SERVER: &str = "admin.enableServer=true\n";
/// The same, with an operator's rights for [`ask_admin`].
pub(crate) const OPEN_ADMIN_SERVER: &str = "admin.enableServer=true\nadmin.operators=ip:127.0.0.1\n";
/// The lines for an admin server on a free port of 127.0.0.1, the address in the tests' certificates.
pub(crate) const LOCALHOST_ADMIN_SERVER: &str =
    "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort=0\n";

/// An answer over HTTP.
pub(crate) struct Answer {
    pub(crate) status: u16,
    /// The status line and the headers.
    pub(crate) head: String,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    /// The value of a header; `None` if there is none. `name` is in lower case.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.into_iter().find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }
}

/// The address of the admin server since the last start.
pub(crate) fn admin_address(server: &Server) -> SocketAddr {
    server.logged_address("the admin server is ready")
}

/// Runs a command as the caller's address. Each line in `headers` ends with a line end.
pub(crate) fn ask_admin(address: SocketAddr, method: &str, command: &str, headers: &str, body: &[u8]) -> Answer {
    ask_http(address, method, &format!("/commands/{command}"), &format!("Authorization: ip\r\n{headers}"), body)
}

/// Sends any request.
pub(crate) fn ask_http(address: SocketAddr, method: &str, path: &str, headers: &str, body: &[u8]) -> Answer {
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout above 0");
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).expect("sent");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).expect("an answer");
    let end = answer.windows(4).position(|bytes| bytes == b"\r\n\r\n").expect("a head");
    let body = answer.split_off(end + 4);
    let head = String::from_utf8(answer).expect("text");
    Answer { status: head[9..12].parse().expect("a number"), head, body }
}
