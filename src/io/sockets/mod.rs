//! Sockets by host name: DNS lookups, listening, and connecting to a host that has several addresses.

pub(crate) mod caller_names;
pub(crate) mod connect;
pub(crate) mod listen;
pub(crate) mod local_peer;
pub(crate) mod resolve;
pub(crate) mod srv;
