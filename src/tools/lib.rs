//! zkd's commands, and its replacements for Apache's programs (`apache`). A server uses only one check at its start,
//! that of a container's volumes.
//!
//! A command is a module with its options and a function `run`. Begin with [`status`], and with [`connect_args`], by which
//! commands reach servers.

#![expect(missing_docs, reason = "the help describes each command, and clap would print a comment on its options")]

pub mod access;
mod acl_text;
pub mod apache;
pub mod app;
pub mod backup;
pub mod bench;
pub mod cert;
pub(crate) mod client_args;
mod client_ports;
pub mod connect_args;
mod deployment;
mod drain;
mod ensemble_status;
pub mod init;
pub mod leader;
mod load;
pub mod log;
pub mod member;
pub mod migrate;
pub mod offline;
mod point_in_time_args;
pub mod probe;
mod progress;
pub mod rebalance;
pub mod recover;
pub mod reload;
mod remote;
pub mod restore;
pub mod session;
pub mod shared_settings;
pub mod snapshot;
mod source;
pub mod status;
mod table;
pub mod top;
pub mod trace;
pub mod transfer;
pub(crate) mod values;
mod watched_disk;
