//! The data directories that `zkd restore` and `zkd recover` write to.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use jiff::Zoned;
use zkd_core::config::SharedSettings;
use zkd_core::database::auth::SavedSettings;
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::epochs::{EpochFile, is_epoch_of_restore, read_epoch};
use zkd_core::database::storage::last_backup::{BackupEnd, LAST_BACKUP_FILE};
use zkd_core::database::storage::last_logged::read_last_logged;
use zkd_core::database::storage::log_files::list_logs;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::operations::new_database::write_new_database;
use zkd_core::replication::zab::{Ensemble, EnsembleRecord};
use zkd_core::time::WallTime;
use zkd_core::wire::ids::{Epoch, RESTORE_EPOCH_STEP, Zxid};
use zkd_core::wire::path::CONFIG;
use zkd_io::disk::{Directories, ReadOnlyDisk, VERSION_DIR};
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::print_error_line;
use zkd_server::config_files::load_for_new_disk;
use zkd_server::node::{ServerSettings, write_committed_zxid};

use super::operators::configured_operators;
use crate::common::offline::Replacement;
use crate::common::progress::{Progress, Unit};

/// The servers that get the database.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct TargetArgs {
    /// Write the database to the dataDir and dataLogDir in this configuration file; may be repeated.
    #[arg(long, short, value_name = "FILE")]
    pub(crate) config: Vec<PathBuf>,
    /// Write the database to this data directory; may be repeated.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Vec<PathBuf>,
}

/// A server that gets a database.
#[derive(Clone, Debug)]
pub(crate) struct RestoreTarget {
    pub(crate) directories: Directories,
    pub(crate) config_file: Option<PathBuf>,
    /// The members that its configuration file names.
    pub(crate) members: Option<Ensemble>,
    /// The TLS port in that file, unless it comes from the server's entry.
    pub(crate) secure_port: Option<u16>,
    /// Whether that file is from `zkd init`, and no member has run on it, so that its members may be outdated.
    pub(crate) is_template: bool,
    /// The superuser and the operators in that file.
    pub(super) operators: SharedSettings,
}

impl TargetArgs {
    /// All these servers.
    ///
    /// # Errors
    /// If a configuration file cannot be used.
    pub(crate) fn targets(&self) -> anyhow::Result<Vec<RestoreTarget>> {
        self.targets_with_id(None)
    }

    /// The same, with an ID for those that have no `myid`.
    pub(crate) fn targets_with_id(&self, new_id: Option<i64>) -> anyhow::Result<Vec<RestoreTarget>> {
        let configured = self.config.iter().map(|file| {
            let config = load_for_new_disk(file, new_id)?;
            let settings = ServerSettings::from_config(&config)?;
            let directories = Directories { autocreate: true, ..settings.directories() };
            let members = settings.ensemble.map(|ensemble| ensemble.config.membership.committed().clone());
            Ok(RestoreTarget {
                directories,
                config_file: Some(file.clone()),
                members,
                secure_port: if config.tls.is_port_from_entry { None } else { config.tls.client_port },
                is_template: config.quorum.bootstraps_once && config.members.version == 0,
                operators: configured_operators(&config),
            })
        });
        let named = self.data_dir.iter().map(|dir| {
            let dir = if dir.ends_with(VERSION_DIR) { dir.parent().unwrap_or(dir) } else { dir };
            let directories = Directories { data_dir: dir.to_owned(), data_log_dir: dir.to_owned(), autocreate: true };
            Ok(RestoreTarget {
                directories,
                config_file: None,
                members: None,
                secure_port: None,
                is_template: false,
                operators: SharedSettings::default(),
            })
        });
        configured.chain(named).collect()
    }
}

/// What is in a server's directories now.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Existing {
    /// How many snapshots and logs there are.
    pub(crate) files: usize,
    /// The newest epoch that they show.
    pub(crate) epoch: Epoch,
    /// If they are as a restore has left them: the last txn in its database.
    unused_restore: Option<Zxid>,
}

impl Existing {
    /// Looks only at names and at small files.
    pub(crate) fn of(disk: &dyn Disk) -> io::Result<Self> {
        let snapshots = list_snapshots(disk)?.into_iter().map(|file| file.zxid);
        let zxids: Vec<_> = snapshots.chain(list_logs(disk)?.into_iter().map(|file| file.zxid)).collect();
        // Unreadable epoch files are ignored: the names of logs and snapshots also reveal the epoch.
        let epochs = [EpochFile::Accepted, EpochFile::Current].map(|file| read_epoch(disk, file).ok().flatten());
        let logged = read_last_logged(disk)?.last.map(|last| last.zxid);
        let epoch = zxids.iter().copied().chain(logged).map(Zxid::epoch).chain(epochs.into_iter().flatten()).max();
        let epoch = epoch.unwrap_or_default().max(0);
        let epoch_start = Zxid::new(epoch, 0);
        let is_unused = is_epoch_of_restore(epoch) && zxids == [epoch_start] && logged <= Some(epoch_start);
        let unused_restore = if is_unused && let Ok(history) = read_history(disk) {
            history.epochs.starts().last().map(|start| start.after)
        } else {
            None
        };
        Ok(Self { files: zxids.len(), epoch, unused_restore })
    }

    /// The epoch that a restore up to the txn `last` must surpass. One that is merely repeated chooses the same epoch again, or this
    /// host would seem newer than the others even after they have served.
    pub(super) fn epoch_seen_before(self, last: Zxid) -> Epoch {
        if self.unused_restore == Some(last) { self.epoch - 2 * RESTORE_EPOCH_STEP } else { self.epoch }
    }

    /// Like [`of`](Self::of), for directories that may not exist.
    pub(crate) fn in_directories(directories: &Directories) -> anyhow::Result<Self> {
        let Directories { data_dir, data_log_dir, .. } = directories;
        let exists = |dir: &Path| dir.join(VERSION_DIR).is_dir();
        if !exists(data_dir) && !exists(data_log_dir) {
            return Ok(Self::default());
        }
        // If one of them is missing, the other one still has files to keep.
        let (data_dir, data_log_dir) = match (exists(data_dir), exists(data_log_dir)) {
            (false, _) => (data_log_dir, data_log_dir),
            (_, false) => (data_dir, data_dir),
            _ => (data_dir, data_log_dir),
        };
        let directories =
            Directories { data_dir: data_dir.clone(), data_log_dir: data_log_dir.clone(), autocreate: false };
        let disk = ReadOnlyDisk::open(&directories)?;
        Self::of(&disk).with_context(|| format!("read {}", data_dir.display()))
    }
}

/// Warns that a client which resumes its session cannot tell that its locks have been rolled back. Empty if none can resume.
pub(crate) fn advice_on_sessions(database: &Database) -> &'static str {
    if database.sessions().is_empty() {
        return "";
    }
    "before you start a server, stop the applications that use locks, leader elections or other ephemeral znodes: they can \
     resume their sessions, and would not notice that those znodes have been rolled back\n"
}

/// What is written beside a new database.
pub(crate) struct SideFiles {
    pub(crate) history: EnsembleRecord,
    /// The servers follow no leader whose history lacks this txn.
    pub(crate) committed: Option<Zxid>,
    pub(crate) protections: Option<SavedSettings>,
}

/// Writes a database into the directories of all `targets`, and returns the directories that hold their old files. No database is
/// put in place until all have been written.
pub(crate) fn write_to_all(
    targets: &[RestoreTarget],
    database: &mut Database,
    zxid: Zxid,
    members: Option<Ensemble>,
    side_files: SideFiles,
    interrupt: &Interrupt,
) -> anyhow::Result<Vec<PathBuf>> {
    let SideFiles { history, committed, protections } = side_files;
    let (text, version) = members.map(|members| (members.text(), members.version())).unwrap_or_default();
    database.publish_config(&text, version, WallTime::UNIX_EPOCH);
    let protections = protections.as_ref().map(SavedSettings::text);
    let mut written = Vec::new();
    let mut progress = Progress::start("writing", Unit::Bytes, None);
    for RestoreTarget { directories, .. } in targets {
        let replacement = begin_replacement(directories)?;
        let mut step = |bytes| {
            progress.add(bytes);
            interrupt.check().map_err(io::Error::other)
        };
        let disk = replacement.disk();
        let mut write = || -> io::Result<()> {
            write_new_database(disk, database, zxid, history.clone(), &mut step)?;
            if let Some(committed) = committed {
                write_committed_zxid(disk, committed)?;
            }
            keep_last_backup(directories, disk)?;
            if let Some(file) = &protections {
                disk.replace(Dir::Snapshots, SavedSettings::FILE, &mut |out| out.write_all(file.as_bytes()))?;
            }
            Ok(())
        };
        write().with_context(|| format!("write the new database below {}", directories.data_dir.display()))?;
        written.push(replacement);
    }
    drop(progress);
    interrupt.check()?;
    put_in_place(written, targets)
}

/// Copies the record of the last backup. Without it, nobody would be told if the backup job does not come back after the incident.
fn keep_last_backup(old: &Directories, new: &dyn Disk) -> io::Result<()> {
    let old = ReadOnlyDisk::open(&Directories { autocreate: false, ..old.clone() });
    let Some(end) = old.ok().and_then(|disk| BackupEnd::read(&disk)) else { return Ok(()) };
    new.replace(Dir::Snapshots, LAST_BACKUP_FILE, &mut |out| out.write_all(end.text().as_bytes())).map(drop)
}

/// Locks a server's directories, and begins new ones.
pub(crate) fn begin_replacement(directories: &Directories) -> anyhow::Result<Replacement> {
    let replacement = Replacement::begin(directories)?;
    if !replacement.disk().is_locked() {
        let dir = directories.data_dir.display();
        print_error_line(format!(
            "zkd: warning: {dir} has no file locks, so zkd cannot tell whether its server is stopped"
        ));
    }
    Ok(replacement)
}

/// Finishes the replacement of each target, and returns the directories that hold the old files.
pub(crate) fn put_in_place(written: Vec<Replacement>, targets: &[RestoreTarget]) -> anyhow::Result<Vec<PathBuf>> {
    let suffix = Zoned::now().strftime("before-%Y%m%d-%H%M%S").to_string();
    let mut kept = Vec::new();
    for (replacement, RestoreTarget { directories, .. }) in written.into_iter().zip(targets) {
        let old = replacement.finish(&suffix);
        kept.extend(
            old.with_context(|| format!("put the new database in place in {}", directories.data_dir.display()))?,
        );
    }
    Ok(kept)
}

/// The members in `/zookeeper/config`.
pub(crate) fn members_in(database: &Database) -> Option<Ensemble> {
    let znode = database.tree().find(CONFIG)?;
    let text = std::str::from_utf8(znode.data()?).ok()?;
    Ensemble::parse(text).ok()
}

/// Refuses directories with a database, unless the user has asked to replace it.
pub(crate) fn refuse_existing(targets: &[(RestoreTarget, Existing)]) -> anyhow::Result<()> {
    match targets.iter().find(|(_, existing)| existing.files > 0) {
        None => Ok(()),
        Some((target, existing)) => bail!(
            "{} has a database ({} snapshots and logs); nothing was changed; to replace it, stop the server and add --force, which \
             keeps the old files beside the new ones",
            target.directories.data_dir.display(),
            existing.files
        ),
    }
}

/// Reads a file that only zkd writes, with the epochs of a history.
pub(crate) fn read_history(disk: &dyn Disk) -> io::Result<EnsembleRecord> {
    // The new history has no previous configuration, and is valid without the earlier epochs.
    let record = EnsembleRecord::load(disk)?.unwrap_or_default();
    Ok(EnsembleRecord { epochs: record.epochs, ..EnsembleRecord::default() })
}
