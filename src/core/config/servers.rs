//! Parses and formats `server.N=host:quorumPort:electionPort[:role][;[clientHost:]clientPort]`. `|` separates several addresses.
//!
//! Addresses are normalized to the form that Apache writes, so formatting and parsing round-trip.

use std::fmt;
use std::net::Ipv6Addr;

use super::host_port::{Host, HostPort, is_wildcard};

/// Whether a server votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerRole {
    /// It votes.
    Participant,
    /// It follows without a vote.
    Observer,
}

impl fmt::Display for ServerRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Participant => "participant",
            Self::Observer => "observer",
        })
    }
}

/// One address of a server.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ServerAddress {
    /// A host name or an address. Names are resolved for each connection.
    pub host: String,
    /// The port for learners, `quorumPort`.
    pub quorum_port: u16,
    /// The port for elections.
    pub election_port: u16,
}

/// One server of an ensemble.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerSpec {
    /// Its `myid`.
    pub id: i64,
    /// Its addresses, at least one, in order of their hosts.
    pub addresses: Vec<ServerAddress>,
    /// Whether it votes.
    pub role: ServerRole,
    /// The address for clients, if the line has one.
    pub client: Option<HostPort>,
    /// The address for clients with TLS. Apache servers before 3.10 refuse a line with this part.
    pub secure_client: Option<HostPort>,
}

pub(super) const SERVER_LINE_FORM: &str =
    "host:quorumPort:electionPort[:participant|:observer][;[clientHost:]clientPort], with two different ports";

impl ServerSpec {
    /// Parses the value of `server.N`.
    #[must_use]
    pub fn parse(id: i64, text: &str) -> Option<Self> {
        let mut parts = text.trim_end_matches([';', ' ']).split(';');
        let mut addresses = Vec::new();
        let mut roles = Vec::new();
        for address in parts.next()?.split('|') {
            let (address, role) = parse_address(address)?;
            addresses.push(address);
            roles.extend(role);
        }
        addresses.sort();
        addresses.dedup();
        let role = roles.first().copied().unwrap_or(ServerRole::Participant);
        if roles.iter().any(|other| *other != role) {
            return None;
        }
        // The outer `None` is an invalid address, the inner one a part that is left out.
        let mut next_client = || match parts.next().map(str::trim) {
            None | Some("") => Some(None),
            Some(text) => parse_client(text).map(Some),
        };
        let client = next_client()?;
        let secure_client = next_client()?;
        parts.next().is_none().then_some(Self { id, addresses, role, client, secure_client })
    }
}

impl ServerAddress {
    /// `host:port` for one of the ports.
    #[must_use]
    pub fn at(&self, port: u16) -> String {
        format!("{}:{port}", Host(&self.host))
    }
}

impl ServerSpec {
    /// Whether an address for other servers is a wildcard, which says where to listen and not how to reach this server.
    #[must_use]
    pub fn has_wildcard(&self) -> bool {
        self.addresses.iter().any(|address| is_wildcard(&address.host))
    }

    /// Replaces wildcards in the addresses for other servers by a host from `known`, another entry of the same server.
    pub fn replace_wildcards(&mut self, known: &Self) {
        let Some(known) = known.addresses.iter().find(|address| !is_wildcard(&address.host)) else { return };
        for address in self.addresses.iter_mut().filter(|address| is_wildcard(&address.host)) {
            address.host.clone_from(&known.host);
        }
        self.addresses.sort();
        self.addresses.dedup();
    }

    /// All hosts and ports in this entry.
    pub fn places(&self) -> impl Iterator<Item = (&str, u16)> {
        let peers = self.addresses.iter().flat_map(|at| [(&*at.host, at.quorum_port), (&*at.host, at.election_port)]);
        peers.chain([&self.client, &self.secure_client].into_iter().flatten().map(|at| (&*at.host, at.port)))
    }

    /// The addresses at which this server listens for other servers. With `on_all`, it listens on all addresses of the machine.
    #[must_use]
    pub fn listen(&self, on_all: bool, port: impl Fn(&ServerAddress) -> u16) -> Vec<String> {
        let mut places: Vec<_> = self
            .addresses
            .iter()
            .map(|address| if on_all { format!("[::]:{}", port(address)) } else { address.at(port(address)) })
            .collect();
        places.dedup();
        places
    }
}

/// The value of `server.N` as Apache writes it (election.md 6).
impl fmt::Display for ServerSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, address) in self.addresses.iter().enumerate() {
            let between = if at == 0 { "" } else { "|" };
            write!(f, "{between}{}:{}:{}", Host(&address.host), address.quorum_port, address.election_port)?;
        }
        write!(f, ":{}", self.role)?;
        match (&self.client, &self.secure_client) {
            (None, None) => Ok(()),
            (Some(client), None) => write!(f, ";{client}"),
            (None, Some(secure)) => write!(f, ";;{secure}"),
            (Some(client), Some(secure)) => write!(f, ";{client};{secure}"),
        }
    }
}

fn parse_address(text: &str) -> Option<(ServerAddress, Option<ServerRole>)> {
    let (host, rest) = split_host(text)?;
    let mut parts = rest.split(':');
    let quorum_port = parts.next()?.trim().parse().ok()?;
    let election_port = parts.next()?.trim().parse().ok()?;
    let role = match parts.next().map(|role| role.trim().to_ascii_lowercase()) {
        None => None,
        Some(role) if role == "participant" => Some(ServerRole::Participant),
        Some(role) if role == "observer" => Some(ServerRole::Observer),
        Some(_) => return None,
    };
    let is_whole = parts.next().is_none() && quorum_port != election_port;
    is_whole.then_some((ServerAddress { host, quorum_port, election_port }, role))
}

fn parse_client(text: &str) -> Option<HostPort> {
    let (host, port) = split_host(text).unwrap_or_else(|| ("0.0.0.0".to_owned(), text));
    Some(HostPort { host, port: port.trim().parse().ok()? })
}

/// Splits a text after the host: at the first colon that is not in brackets.
fn split_host(text: &str) -> Option<(String, &str)> {
    let text = text.trim();
    let (host, rest) = match text.strip_prefix('[') {
        Some(bracketed) => {
            let (host, rest) = bracketed.split_once(']')?;
            (host, rest.strip_prefix(':')?)
        }
        None => text.split_once(':')?,
    };
    // A host with one of these characters could not be parsed again after it was written.
    let strange = |c: char| c.is_control() || c.is_whitespace() || "=;|[]\\".contains(c);
    (!host.is_empty() && !host.contains(strange)).then(|| (spell(host), rest))
}

/// Writes a host as Java does: an IPv6 address without `::`, and an IPv4-mapped address as IPv4.
fn spell(host: &str) -> String {
    let Ok(address) = host.parse::<Ipv6Addr>() else { return host.to_owned() };
    match address.to_ipv4_mapped() {
        Some(address) => address.to_string(),
        None => address.segments().map(|segment| format!("{segment:x}")).as_slice().join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(text: &str) -> Option<ServerSpec> {
        ServerSpec::parse(1, text)
    }

    #[test]
    fn all_forms_of_a_server_line() {
        let client = |host: &str, port| Some(HostPort { host: host.to_owned(), port });
        let plain = spec("a:2888:3888").unwrap();
        assert_eq!((plain.role, plain.client), (ServerRole::Participant, None));
        let full = spec("b:1:2:observer|[::1]:3:4:observer;0.0.0.0:2181").unwrap();
        let local = ServerAddress { host: "0:0:0:0:0:0:0:1".to_owned(), quorum_port: 3, election_port: 4 };
        assert_eq!(full.addresses[0], local);
        assert_eq!((full.role, full.client), (ServerRole::Observer, client("0.0.0.0", 2181)));
        assert_eq!(spec("a:1:2;2181").unwrap().client, client("0.0.0.0", 2181));
        assert_eq!(spec("a:1:2;;2281").unwrap().secure_client, client("0.0.0.0", 2281));
    }

    #[test]
    fn the_wildcard_address_covers_ipv4_and_ipv6() {
        let listen = |text: &str| spec(text).unwrap().client.unwrap().listen();
        assert_eq!((listen("a:1:2;5"), listen("a:1:2;[::]:5")), ("[::]:5".to_owned(), "[::]:5".to_owned()));
        assert_eq!(
            (listen("a:1:2;b:5"), listen("a:1:2;[::1]:5")),
            ("b:5".to_owned(), "[0:0:0:0:0:0:0:1]:5".to_owned())
        );
    }

    #[test]
    fn only_wildcards_for_other_servers_are_replaced() {
        for (entry, known, replaced) in [
            ("0.0.0.0:1:2;3", "a:4:5", "a:1:2;3"),
            ("[::]:1:2|b:1:2", "0.0.0.0:1:2|b:1:2", "b:1:2"),
            ("0.0.0.0:1:2", "[::]:1:2", "0.0.0.0:1:2"),
            ("b:1:2", "a:1:2", "b:1:2"),
        ] {
            let mut entry = spec(entry).unwrap();
            entry.replace_wildcards(&spec(known).unwrap());
            assert_eq!(Some(entry), spec(replaced));
        }
    }

    #[test]
    fn lines_are_written_as_apache_writes_them() {
        for (read, written) in [
            ("a:1:2", "a:1:2:participant"),
            ("a:1:2;", "a:1:2:participant"),
            ("a:1:2:Observer;2181", "a:1:2:observer;0.0.0.0:2181"),
            ("b:1:2|a:3:4:participant;[::1]:5;x:6", "a:3:4|b:1:2:participant;[0:0:0:0:0:0:0:1]:5;x:6"),
            ("[::ffff:10.0.0.1]:1:2", "10.0.0.1:1:2:participant"),
            ("[a]:1:2;;[::]:7", "a:1:2:participant;;[0:0:0:0:0:0:0:0]:7"),
            ("a:1:2|a:1:2", "a:1:2:participant"),
        ] {
            let once = spec(read).unwrap();
            assert_eq!(once.to_string(), written);
            assert_eq!(spec(written), Some(once));
        }
    }

    #[test]
    fn invalid_server_lines_are_refused() {
        for bad in [
            "",
            "a",
            "a:1",
            "a:1:2:voter",
            "a:x:2",
            ":1:2",
            "a:1:1",
            "a:1:2:observer:5",
            "a:1:2;x",
            "a:1:2;3;4;5",
            "a:1:2:observer|b:1:2:participant",
            "a b:1:2",
            "a=b:1:2",
            "::1:2:3",
            "[::1:2:3",
            "a:1:70000",
        ] {
            assert_eq!(spec(bad), None, "{bad}");
        }
    }
}
