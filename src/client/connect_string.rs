//! Connect strings: `host:port,host:port/chroot`, in the format that Apache's clients accept.

use std::borrow::Cow;
use std::str::FromStr;

use super::path::{InvalidPath, validate};

/// The port that is used if the connect string gives none.
pub const DEFAULT_PORT: u16 = 2181;

/// Where a client connects: the servers of one ensemble, and the part of the tree that it sees.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConnectString {
    /// Host names or addresses, and ports. At least one.
    pub servers: Vec<(String, u16)>,
    /// The znode that the client sees as its root.
    pub chroot: Chroot,
}

/// Why a connect string cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum InvalidConnectString {
    /// It names no server, or one in a form that is not understood.
    #[error("expected HOST:PORT[,...][/CHROOT], not \"{0}\"")]
    Servers(String),
    /// The chroot is not a valid path.
    #[error(transparent)]
    Chroot(#[from] InvalidPath),
}

impl FromStr for ConnectString {
    type Err = InvalidConnectString;

    fn from_str(text: &str) -> Result<Self, InvalidConnectString> {
        let (servers, chroot) = text.find('/').map_or((text, "/"), |slash| text.split_at(slash));
        let chroot = Chroot::new(chroot)?;
        let servers = servers.split(',').map(str::trim).filter(|server| !server.is_empty());
        let servers: Option<Vec<_>> = servers.map(host_and_port).collect();
        match servers.filter(|servers| !servers.is_empty()) {
            Some(servers) => Ok(Self { servers, chroot }),
            None => Err(InvalidConnectString::Servers(text.to_owned())),
        }
    }
}

/// `host`, `host:port`, `[address]` or `[address]:port`; the brackets are for IPv6. Unlike in `HostPort::parse`, the last
/// colon of `::1:2181` precedes the port, because Apache's client reads it so.
fn host_and_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => match rest.split_once(']')? {
            (host, "") => (host, ""),
            (host, rest) => (host, rest.strip_prefix(':').filter(|port| !port.is_empty())?),
        },
        None => text.rsplit_once(':').unwrap_or((text, "")),
    };
    let port = if port.is_empty() { DEFAULT_PORT } else { port.parse().ok()? };
    (!host.is_empty()).then(|| (host.to_owned(), port))
}

/// The znode that a client sees as its root: the server's `/app/a` is the client's `/a` if the chroot is `/app`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Chroot {
    /// Empty for the root of the tree.
    prefix: String,
}

impl Chroot {
    /// # Errors
    /// When `path` cannot name a znode.
    pub fn new(path: &str) -> Result<Self, InvalidPath> {
        validate(path)?;
        Ok(Self { prefix: if path == "/" { String::new() } else { path.to_owned() } })
    }

    /// Converts a client's path to the server's path.
    #[must_use]
    pub fn server_path<'a>(&self, path: &'a str) -> Cow<'a, str> {
        match (self.prefix.as_str(), path) {
            ("", path) => Cow::Borrowed(path),
            (prefix, "/") => Cow::Owned(prefix.to_owned()),
            (prefix, path) => Cow::Owned([prefix, path].concat()),
        }
    }

    /// Converts a server's path to the client's path. A path outside the chroot is unchanged.
    #[must_use]
    pub fn client_path<'a>(&self, path: &'a str) -> &'a str {
        match path.strip_prefix(self.prefix.as_str()) {
            Some("") => "/",
            Some(rest) if rest.starts_with('/') => rest,
            _ => path,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connect_string_names_servers_and_a_chroot() {
        let parse = |text: &str| text.parse::<ConnectString>();
        let parsed = parse("a, [::1]:5,b:3,c:/x/y").expect("valid");
        let server = |host: &str, port| (host.to_owned(), port);
        assert_eq!(parsed.servers, [server("a", 2181), server("::1", 5), server("b", 3), server("c", 2181)]);
        assert_eq!(parsed.chroot.server_path("/z"), "/x/y/z");
        assert_eq!(parse("a/").expect("valid").chroot, Chroot::default());
        for bad in ["", ",", "a:x", "a:70000", "[::1", "[::1]:", "[::1]5", "a/x/", ":5"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn paths_are_translated_in_both_directions() {
        let chroot = Chroot::new("/app").expect("valid");
        for (client, server) in [("/", "/app"), ("/a", "/app/a"), ("/app", "/app/app")] {
            assert_eq!((&*chroot.server_path(client), chroot.client_path(server)), (server, client));
        }
        assert_eq!(chroot.client_path("/apple"), "/apple", "outside of the chroot");
        assert_eq!((&*Chroot::default().server_path("/a"), Chroot::default().client_path("/")), ("/a", "/"));
    }
}
