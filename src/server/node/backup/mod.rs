//! The server's side of backups: the admin server's commands that take, download and restore snapshots, and that stream the log.

pub(super) mod backups;
mod limited_sink;
mod stored_backups;
