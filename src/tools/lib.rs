//! zkd's commands, and its replacements for Apache's programs (`apache`). A server uses only one check at its start,
//! that of a container's volumes.
//!
//! Each module is the command of its name, with its options and a function `run`; `transfer` is export, import, get, put, ls and rm. The
//! exceptions are [`apache`], and [`common`], which has what several commands use. Begin with [`status`].

#![expect(missing_docs, reason = "the help describes each command, and clap would print a comment on its options")]

pub mod access;
pub mod apache;
pub mod app;
pub mod backup;
pub mod bench;
pub mod cert;
pub mod common;
pub mod config;
pub mod console;
pub mod init;
pub mod leader;
pub mod log;
pub mod member;
pub mod migrate;
pub mod probe;
pub mod rebalance;
pub mod recover;
pub mod reload;
pub mod restore;
pub mod session;
pub mod snapshot;
pub mod status;
pub mod top;
pub mod trace;
pub mod transfer;
