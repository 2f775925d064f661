//! Decides what happens to a server's files: at its start, while it runs, and in a repair, a restore or a recovery. The server, the
//! commands, the simulator and the scenarios all call this code. Threads, locks on directories and prompts are theirs.
//!
//! The formats are in [`storage`](crate::database::storage). These are the files in `version-2`. A file that is *replaced* is
//! written under a temporary name, flushed and renamed, and then its directory is flushed.
//!
//! | file | written by | flushed |
//! | --- | --- | --- |
//! | `log.*` | the log thread; cut by [`load`] and [`truncate`] | before each ACK |
//! | `snapshot.*` | `snapshot`; removed by [`purge`] and [`truncate`] | replaced |
//! | `acceptedEpoch`, `currentEpoch` | `start`, `outputs` | before the peer promises or joins an epoch |
//! | `ensembleRecord` | `outputs` | replaced, before the txns that follow |
//! | `lastLoggedZxid` | `progress`: at the start and stop, and after a new log, snapshot or epoch | replaced |
//! | `flushedZxid`, `committedZxid` | `progress`: in place, a moment after the txn | within a second |
//! | `initialized` | `empty_database` | replaced |
//! | `digestMismatch` | [`suspect_tree`] | replaced |
//! | `repairInProgress`, `repairHistory` | `repair` | replaced |
//! | `acceptedLosses` | `inspection`, `outputs` | replaced, before anything is given up |
//! | `damaged.*/`, `truncated.*/`, `discarded.*` | `set_aside`, `log_tail` | before the files are gone from `version-2` |
//! | `lastBackup`, `sharedSettings` | the admin server; [`new_database`] | replaced |
//!
//! [`replacement`] writes `version-2.new` beside that directory, and keeps the old one. An operator writes `initialize`, which is
//! removed once it has had its effect.

pub mod committed_zxid;
mod config;
mod empty_database;
pub mod former_member;
mod inspection;
pub mod load;
mod log_tail;
pub mod needed_files;
pub mod new_database;
mod obstacles;
mod outputs;
mod progress;
pub mod purge;
mod repair;
pub mod replacement;
pub mod restore;
pub mod retention;
pub mod scrub;
mod server_disk;
mod set_aside;
mod snapshot;
mod start;
pub mod survivors;
pub mod suspect_tree;
pub mod truncate;

pub use config::FilesConfig;
pub use outputs::{Done, FileError, changes_log, kept_file_of};
pub use progress::ProgressRecorder;
pub use server_disk::{DiskSpace, ServerDisk, SharedDisk, VERSION_DIR};
pub use snapshot::SNAPSHOT_STEP_BYTES;
pub use start::{StartError, Started, remove_unfinished_files};

use crate::database::pipeline::SharedDatabase;

/// The files of a running server. [`start`](Self::start) opens them, and [`carry_out`](Self::carry_out) changes them for the peer.
/// The server's threads share this value.
#[derive(Debug)]
pub struct ServerFiles<D> {
    /// Where the files are.
    pub disk: D,
    /// How they are read and written.
    pub config: FilesConfig,
    /// The database whose snapshots are written.
    pub database: SharedDatabase,
    /// What the next start would need.
    pub needed: needed_files::NeededFiles,
    progress: progress::Progress,
}
