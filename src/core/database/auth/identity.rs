//! Identities: what a connection has proven about its client.

use std::net::IpAddr;
use std::sync::Arc;

use super::{IP, X509};

/// One identity that a connection has proven.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Identity {
    /// The scheme that has proven it: `ip`, `digest`, `x509`, `sasl`, `key`, or `super` for the super user.
    pub scheme: Box<str>,
    /// The id within that scheme, as ACLs contain it.
    pub id: Box<str>,
}

impl Identity {
    /// Creates an identity.
    #[must_use]
    pub fn new(scheme: &str, id: &str) -> Self {
        Self { scheme: scheme.into(), id: id.into() }
    }

    /// The client's address. Every connection has this identity from the start.
    #[must_use]
    pub fn ip(address: IpAddr) -> Self {
        Self::new(IP, &java_address(address))
    }

    /// The id of the certificate that a client has presented.
    #[must_use]
    pub fn x509(id: &str) -> Self {
        Self::new(X509, id)
    }
}

/// An address in Java's notation: IPv6 addresses are not shortened.
#[must_use]
pub fn java_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => ip.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

/// All identities of a connection at the time of a request.
pub type Identities = Arc<[Identity]>;
