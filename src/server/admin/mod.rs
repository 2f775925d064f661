//! Reports for operators: four-letter words, the admin server, and metrics for Prometheus. Scripts parse their text and JSON,
//! so they match Apache's to the letter (ops-surface.md 1 to 3). Each value is read in one place, for all forms.

pub mod actions;
mod api_error;
mod connections;
mod disk_figures;
mod environment;
mod four_letter_words;
mod health;
mod history;
mod http;
mod json;
mod keeper_words;
mod measurements;
mod member_info;
mod members;
mod monitor;
mod own_client;
mod path_reader;
mod peers;
mod prometheus;
mod sampler;
mod sessions;
mod settings_store;
mod sliced;
mod status;
mod system;
mod top;
mod top_cache;
mod view;
mod watches;
mod workers;
mod zkd_metrics;

pub use actions::backup::BackupRecord;
pub use actions::reload::ConfigReloader;
pub use disk_figures::{DiskFigures, ListedSnapshot, Listing, Measurement, Spaces};
pub use environment::user_name;
pub use four_letter_words::FourLetterCommands;
pub use http::{
    AdminServer, BackupCommandError, BackupService, ConsoleLogins, FilePart, HttpError, MetricsServer, StoredSnapshot,
    StoredTxns, TakenSnapshot,
};
pub use member_info::announce;
pub use peers::Peers;
pub use sampler::start_history;
pub(crate) use settings_store::store_kept_settings;
pub use system::{cpu_seconds, memory_sizes};
pub use view::{EventLoopQueries, ServerInfo, ServerView, SharedRoleStatus, TRACE_MASK};

/// The newest Apache ZooKeeper 3.9 that the tests compare zkd with, and zkd's own version.
/// Parsers read up to the first dash or comma.
pub const VERSION: &str = concat!("3.9.6-zkd", env!("CARGO_PKG_VERSION"), ", built on 2026-11-24 00:00 UTC");

#[cfg(test)]
mod tests;
