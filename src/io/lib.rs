//! zkd's I/O layer: the files, sockets, threads and system calls that the sans-I/O core does without.
//!
//! It carries bytes, and decides nothing about data, existing sessions or leadership. Begin with [`disk::LogWriter`], which makes
//! txns durable, and [`net::ClientPort`], which serves clients.

pub mod disk;
pub mod java;
pub mod memory;
pub mod net;
pub mod platform;
pub mod security;
pub mod sockets;
pub mod terminal;
pub mod workers;
