//! A running server: connects the peer, which decides and does no I/O, to files, sockets and the clock.
//!
//! [`Server::start`] shows the startup sequence. Then the event loop runs: it gives the peer its inputs and carries out its
//! outputs.
//!
//! Each folder uses only those above it, which `tests/repo/tidy.rs` checks.
//!
//! | folder | contents |
//! | --- | --- |
//! | `config` | derived settings, keys and keytabs; applying a reload |
//! | `files` | the threads that write the log, snapshots and small files |
//! | `integrity` | the threads that find and replace removed or damaged files |
//! | `autopurge` | removing old files, and managing free disk space |
//! | `backup` | the admin server's backup commands |
//! | `memory` | watching the memory and the quotas |
//! | `ports` | the election port, the quorum port and the HTTP ports |
//! | `event_loop` | the only task that calls the peer, with its timer |

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod autopurge;
mod backup;
mod clock;
mod config;
mod event_loop;
mod event_loop_handle;
mod files;
mod integrity;
mod memory;
mod oracle_file;
mod ports;
mod server;
mod server_error;
mod server_view;
mod service_manager;
mod threads;

pub use clock::SystemClock;
pub use config::kerberos_keys::{KerberosKeys, KerberosKeysError, LoadedKeytab};
pub use config::live_settings::LiveSettings;
pub use config::settings::{ServerSettings, SettingsError};
pub(crate) use config::tls_keys::TlsKeys;
pub use event_loop_handle::EventLoopHandle;
pub use files::recovery_advice::recovery_advice;
pub use server::Server;
pub use server_error::ServerError;
pub use service_manager::ServiceManager;
