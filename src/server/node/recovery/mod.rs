//! Loads the database from disk at startup, and advises the operator if that fails.

pub(super) mod recovery_advice;
pub(super) mod server_data;
