//! zkd's sans-I/O core: ZooKeeper's protocols, its database, and a server as a state machine.
//!
//! It uses no sockets, files, threads, clocks or randomness. The crate is internal, and may change in every release.

#[macro_use]
mod logging;

pub mod backoff;
pub mod config;
pub mod database;
pub mod events;
pub mod metrics;
pub mod operations;
pub mod replication;
pub mod time;
pub mod wire;
