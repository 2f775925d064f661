//! Network addresses as users write them: `HOST:PORT`, with brackets around an IPv6 address.

use std::fmt;
use std::net::IpAddr;

use super::values::{ValueResult, ValueText, choice};

/// Which of a name's addresses are tried first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressOrder {
    /// Java's default.
    Ipv4First,
    /// IPv6 addresses come first.
    Ipv6First,
    /// The order of the system's resolver.
    System,
}

pub(super) fn address_order(value: &mut ValueText<'_>) -> ValueResult<AddressOrder> {
    use AddressOrder::{Ipv4First, Ipv6First, System};
    choice(value, &[("false", Ipv4First), ("true", Ipv6First), ("system", System)])
}

/// A host and a port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostPort {
    /// A name or an address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl HostPort {
    /// Without a host, this is a port on all addresses of a machine.
    #[must_use]
    pub fn new(host: Option<&str>, port: u16) -> Self {
        Self { host: host.unwrap_or("0.0.0.0").to_owned(), port }
    }

    /// Parses `HOST`, `HOST:PORT`, `IPV6`, `[IPV6]` or `[IPV6]:PORT`.
    #[must_use]
    pub fn parse(address: &str, default_port: u16) -> Option<Self> {
        let (host, port) = match address.rsplit_once(':') {
            Some((host, "")) if !host.contains(':') => (host, default_port),
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port.parse().ok()?),
            _ => (address, default_port),
        };
        let host = host.trim_matches(['[', ']']);
        let is_address = || host.split('%').next().is_some_and(|address| address.parse::<IpAddr>().is_ok());
        let is_name = host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c));
        let is_valid = !host.is_empty() && port != 0 && (is_name || is_address());
        is_valid.then(|| Self::new(Some(host), port))
    }

    /// The host in an address that is known to have a port.
    #[must_use]
    pub fn host_of(address: &str) -> &str {
        address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
    }

    /// The address to listen on. `0.0.0.0` and `::` both mean all IPv4 and IPv6 addresses.
    #[must_use]
    pub fn listen(&self) -> String {
        if is_wildcard(&self.host) { format!("[::]:{}", self.port) } else { self.to_string() }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", Host(&self.host), self.port)
    }
}

/// Formats a host for `host:port`.
pub(super) struct Host<'a>(pub(super) &'a str);

impl fmt::Display for Host<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.contains(':') { write!(f, "[{}]", self.0) } else { f.write_str(self.0) }
    }
}

/// Whether a host stands for the machine that uses it.
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Whether a host stands for all addresses of a machine, in any spelling.
#[must_use]
pub fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified())
}
