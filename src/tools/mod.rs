//! zkd's own subcommands, each with its options, and the code that they share.

mod acl_text;
mod admin_client;
pub mod backup;
pub mod bench;
pub(crate) mod client_args;
mod ensemble_status;
mod load;
pub(crate) mod log;
pub mod offline;
mod point_in_time_args;
pub(crate) mod probe;
pub(crate) mod recover;
pub(crate) mod restore;
pub(crate) mod snapshot;
mod source;
pub(crate) mod status;
pub(crate) mod top;
pub(crate) mod transfer;
mod values;
mod watched_disk;
