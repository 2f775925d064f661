//! What several commands use. Begin with [`connect_args`], by which commands reach servers, and [`contract`], which
//! is what they promise to scripts.

pub(crate) mod acl_text;
pub(crate) mod client_args;
pub(crate) mod client_ports;
pub mod connect_args;
pub mod contract;
pub(crate) mod deployment;
pub(crate) mod load;
pub mod offline;
pub(crate) mod point_in_time_args;
pub(crate) mod progress;
pub(crate) mod remote;
pub(crate) mod source;
pub(crate) mod table;
pub(crate) mod values;
pub(crate) mod watched_disk;
