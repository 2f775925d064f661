//! Sockets by host name: DNS lookups, listening, and connecting to a host that has several addresses.

pub(crate) mod caller_names;
pub mod connect;
pub mod listen;
pub mod local_peer;
pub mod resolve;
mod source_address;
pub(crate) mod srv;
