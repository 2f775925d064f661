//! File I/O for the database. No other module opens its files.
//!
//! [`RealDisk`] is the [`Disk`](zkd_core::database::storage::Disk) of a running server.
//! [`LogWriter`] is the thread that appends to the txn log and reports when txns are durable. File formats are in
//! [`zkd_core::database::storage`], and decisions in [`zkd_core::files`].
//!
//! A server reaches its files only through a [`Directory`], never by a path: a path can come to lead to somebody else's files.

mod atomic_file;
mod background_pace;
mod config_files;
mod data_directory;
mod direct_io;
mod directory;
mod disk_usage;
mod file_lock;
mod file_stamp;
mod flush_pace;
mod live_log;
mod load_database;
mod loader_threads;
mod log_padding;
mod log_segment;
mod log_writer;
mod own_files;
mod read_ahead;
mod read_only_disk;
mod real_disk;
mod real_log_file;
mod reporting_disk;
#[cfg(test)]
mod server_disk_tests;
mod snapshot_reserve;
mod volume;
mod write_ahead;

pub use atomic_file::{NewFile, replace_file, write_file};
pub use background_pace::{BackgroundPace, BackgroundSpeed};
pub use config_files::{RealConfigFiles, read_text};
pub use data_directory::{DataDirectory, PathTarget};
pub use direct_io::PieceSize;
pub use directory::{Directory, FileFacts, sync_dir};
pub use disk_usage::DiskUsage;
pub use file_lock::LockableFile;
pub use file_stamp::FileStamp;
pub use load_database::load_database_until;
pub use loader_threads::LoaderThreads;
pub use log_padding::free_padding;
pub use log_writer::{FlushConfig, LogOptions, LogReport, LogWriter, LogWriterStopped, WaitedTxns, WriterThread};
pub use own_files::{access_control_list, create_directory, create_file, create_subdirectory, open_unshared};
pub use read_only_disk::ReadOnlyDisk;
pub use real_disk::{Directories, OpenError, RealDisk, is_same};
pub use reporting_disk::ReportingDisk;
pub use snapshot_reserve::{FreeingPace, SnapshotReserve};
pub use volume::{Volume, is_out_of_space};
pub use zkd_core::files::{DiskSpace, VERSION_DIR};
