//! zkd's sans-I/O core: ZooKeeper's protocols, its database, and a server as a state machine.
//!
//! It uses no sockets, files, threads, clocks or randomness. Begin with [`replication::peer`], which has its inputs and outputs, and
//! [`database::pipeline`], which answers requests. `tests/scenario/tutorial.txt` shows three servers step by step.

pub mod backoff;
pub mod config;
pub mod database;
pub mod events;
pub mod files;
pub mod metrics;
pub mod operations;
pub mod pulse;
pub mod replication;
pub mod shell_word;
pub mod time;
pub mod wire;
