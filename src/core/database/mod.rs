//! One server's database: the tree, watches, sessions and ACLs, the formats of its files, and the processing of requests. No I/O.

pub mod auth;
pub mod pipeline;
pub mod session;
pub mod storage;
pub mod tree;
pub mod watch;
