//! The address of an admin server.

use std::fmt;

use serde::{Serialize, Serializer};
use zkd_core::config::HostPort;

use super::ExpectedServer;

/// The default of `admin.serverPort`.
pub const ADMIN_PORT: u16 = 8080;
/// The default of `admin.commandURL`.
const COMMANDS: &str = "/commands";

/// Where the commands of an admin server are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AdminUrl {
    /// A name or an address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether it is HTTPS.
    pub secure: bool,
    /// `admin.commandURL`, without a slash at its end.
    pub commands: String,
    /// Its socket for root and the server's own user, if that is known.
    pub host_socket: Option<Box<HostSocket>>,
    /// Who must answer there, if the user has not named this address.
    pub expected: Option<Box<ExpectedServer>>,
}

/// The Unix socket of an admin server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostSocket {
    /// Its name, which is no secret.
    pub name: String,
    /// The host of the TCP port that has told the name.
    pub host: String,
    /// That port. The user who listens there is the server's user.
    pub port: u16,
}

impl AdminUrl {
    /// The URL of a server whose commands are at the default path.
    #[must_use]
    pub fn new(host: &str, port: u16, secure: bool) -> Self {
        Self { host: host.to_owned(), port, secure, commands: COMMANDS.to_owned(), host_socket: None, expected: None }
    }

    /// Parses `http[s]://HOST[:PORT][/PATH]`. The address of a page of the console is accepted as well.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let secure = scheme.eq_ignore_ascii_case("https");
        if !secure && !scheme.eq_ignore_ascii_case("http") {
            return None;
        }
        let rest = rest.split(['#', '?']).next()?;
        let (address, path) = rest.find('/').map_or((rest, ""), |slash| rest.split_at(slash));
        let HostPort { host, port } = HostPort::parse(address, ADMIN_PORT)?;
        path.chars().all(|c| c.is_ascii_graphic()).then(|| Self::new(&host, port, secure).with_path(path))
    }

    /// Sets the path of the commands. An empty path and `/` leave it as it is, and `//` stands for commands at the root.
    #[must_use]
    pub fn with_path(mut self, path: &str) -> Self {
        if !["", "/"].contains(&path) {
            path.trim_end_matches('/').clone_into(&mut self.commands);
        }
        self
    }

    /// `HOST:PORT`.
    #[must_use]
    pub fn address(&self) -> String {
        HostPort::new(Some(&self.host), self.port).to_string()
    }
}

/// The form that [`AdminUrl::parse`] reads.
impl fmt::Display for AdminUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = match &*self.commands {
            COMMANDS => "",
            "" => "//",
            path => path,
        };
        write!(f, "{}://{}{path}", if self.secure { "https" } else { "http" }, self.address())
    }
}

impl Serialize for AdminUrl {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_people_paste_them() {
        for (text, address, secure, commands) in [
            ("http://zk1", "zk1:8080", false, "/commands"),
            ("HTTPS://zk1:8443/", "zk1:8443", true, "/commands"),
            ("https://[::1]:8443/#/sessions", "[::1]:8443", true, "/commands"),
            ("http://zk1:1/admin/", "zk1:1", false, "/admin"),
            ("http://zk1:1//", "zk1:1", false, ""),
        ] {
            let url = AdminUrl::parse(text).expect(text);
            assert_eq!((&*url.address(), url.secure, &*url.commands), (address, secure, commands), "{text}");
            assert_eq!(AdminUrl::parse(&url.to_string()), Some(url));
        }
        for text in ["ftp://zk1", "http://", "http://ann:secret@zk1:8080", "http://zk1:x", "http://zk1/a b"] {
            assert_eq!(AdminUrl::parse(text), None, "{text}");
        }
    }
}
