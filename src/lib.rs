//! zkd: a coordination server that speaks Apache ZooKeeper's protocols and reads and writes its files.
//!
//! The crate's modules are internal: they may change in every release. What stays is in CONTRIBUTING.md, "Promises".
//!
//! The modules are layers, and each imports only from the lower ones (`tests/repo/tidy.rs` checks it). ARCHITECTURE.md has the map.

pub mod apache;
pub mod cli;
pub mod client;
pub mod disk;
mod free_pages;
mod jvm_options;
pub mod net;
mod platform;
pub mod security;
pub mod server;
mod sockets;
mod terminal;
pub mod tools;
mod workers;

pub use zkd_core::{backoff, config, database, events, metrics, operations, replication, time, wire};
