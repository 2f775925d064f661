//! A running server: connects the peer, which decides and does no I/O, to files, sockets and the clock.
//!
//! [`Server::start`] shows the startup sequence. Then the event loop runs: it gives the peer its inputs (`event_loop`) and
//! carries out its outputs (`output_executor`).

mod address_space;
mod autopurge;
mod backups;
mod clock;
mod damaged_files;
mod ensemble_ports;
mod event_loop;
mod file_executor;
mod file_queue;
mod file_watch;
mod http_ports;
mod kept_files;
mod kerberos_keys;
mod last_logged;
mod live_settings;
mod log_files;
mod log_index;
mod member_files;
mod memory;
mod memory_limit;
mod memory_watch;
mod needed_files;
mod oracle_file;
mod output_executor;
mod peer_config;
mod quota_watch;
mod recovery_advice;
mod restart_files;
mod role_times;
mod scrubber;
mod server;
mod server_data;
mod server_error;
mod server_view;
mod service_manager;
mod settings;
mod snapshot_writer;
mod space_wait;
mod spare_blocks;
mod stored_backups;
mod threads;
mod ticker;
mod tls_keys;
mod work_times;

pub(crate) use address_space::divide_address_space;
pub use clock::SystemClock;
pub use event_loop::EventLoopHandle;
pub(crate) use kerberos_keys::{KerberosKeys, KerberosKeysError, LoadedKeytab};
pub use live_settings::LiveSettings;
pub use memory::Allocator;
pub use recovery_advice::recovery_advice;
pub use restart_files::{read_committed_zxid, write_committed_zxid};
pub use server::Server;
pub use server_error::ServerError;
pub use service_manager::ServiceManager;
pub use settings::{ServerSettings, SettingsError};
