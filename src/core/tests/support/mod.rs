//! Simulated servers for several test programs: the production core, and one executor of its outputs. A test program
//! has its own clock, network and faults: it implements [`Environment`].
//!
//! Tests of real server processes share `tests/process/support` instead.
#![allow(dead_code, reason = "no test program uses all of it")]

pub(crate) mod agreement;
pub(crate) mod client_port;
pub(crate) mod consent;
pub(crate) mod disk;
pub(crate) mod durability;
pub(crate) mod environment;
pub(crate) mod executor;
pub(crate) mod log_writer;
pub(crate) mod member_files;
pub(crate) mod quorum_port;
pub(crate) mod standalone;
pub(crate) mod storage;
mod waits;
