//! The address and TLS settings of a server's client port.

use std::sync::Arc;

use zkd_core::config::{HostPort, is_wildcard};
use zkd_io::security::tls::ClientTls;

use crate::DEFAULT_PORT;

/// Where clients connect to a server.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// A name or an address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The TLS settings of the client, if the port needs TLS.
    pub tls: Option<Arc<ClientTls>>,
}

impl Endpoint {
    /// `HOST`, `HOST:PORT`, `[IPV6]` or `[IPV6]:PORT`; without a port it is 2181.
    #[must_use]
    pub fn parse(address: &str) -> Option<Self> {
        HostPort::parse(address, DEFAULT_PORT).map(|HostPort { host, port }| Self { host, port, tls: None })
    }

    /// Where programs on the same machine reach a server that listens on this host. `None`: on all addresses.
    #[must_use]
    pub fn on_this_machine(host: Option<&str>, port: u16) -> Self {
        let host = host.filter(|host| !is_wildcard(host)).unwrap_or("localhost");
        Self { host: host.to_owned(), port, tls: None }
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        HostPort::new(Some(&self.host), self.port).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_as_people_type_them() {
        let read = |text| Endpoint::parse(text).map(|endpoint| endpoint.to_string());
        for (text, expected) in [
            ("zoo1", Some("zoo1:2181")),
            ("zoo1:", Some("zoo1:2181")),
            ("zoo1:2182", Some("zoo1:2182")),
            ("::1", Some("[::1]:2181")),
            ("[::1]:2182", Some("[::1]:2182")),
            ("zoo1:x", None),
            ("", None),
            ("zoo1:2181,zoo2:2181", None),
            ("zoo1:2888:3888", None),
        ] {
            assert_eq!(read(text).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_server_that_listens_on_all_addresses_is_reached_at_localhost() {
        let on = |host| Endpoint::on_this_machine(host, 2181).to_string();
        for host in [None, Some(""), Some("0.0.0.0"), Some("::"), Some("0:0:0:0:0:0:0:0")] {
            assert_eq!(on(host), "localhost:2181", "{host:?}");
        }
        assert_eq!((on(Some("10.0.0.1")), on(Some("::1"))), ("10.0.0.1:2181".into(), "[::1]:2181".into()));
    }
}
