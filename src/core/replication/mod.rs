//! Leader election and atomic broadcast, as state machines without I/O. `zab` has the messages and rules of the protocol, and `peer`
//! a server that follows them. docs/internals/replication.md explains why they are safe.

pub mod peer;
pub mod zab;
