//! The data directories that `zkd restore` and `zkd recover` write to.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, ensure};
use clap::Args;
use jiff::ZonedDateTime;
use zkd_core::config::SharedSettings;
use zkd_core::database::pipeline::Database;
use zkd_core::files::new_database::NewDatabase;
use zkd_core::files::replacement::{Replacement, STAGING_DIR};
use zkd_core::files::restore::Existing;
use zkd_core::replication::zab::Ensemble;
use zkd_io::disk::{Directories, ReadOnlyDisk, RealDisk, VERSION_DIR};
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::print_error_line;
use zkd_server::config_files::load_for_new_disk;
use zkd_server::node::ServerSettings;

use super::operators::configured_operators;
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

impl RestoreTarget {
    /// What is in the directories now. They may not exist.
    pub(crate) fn existing(&self) -> anyhow::Result<Existing> {
        let Directories { data_dir, data_log_dir, .. } = &self.directories;
        let exists = |dir: &Path| dir.join(VERSION_DIR).is_dir();
        if !exists(data_dir) && !exists(data_log_dir) {
            return Ok(Existing::default());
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
        Existing::of(&disk).with_context(|| format!("read {}", data_dir.display()))
    }
}

/// What [`write_to_all`] means for clients. That includes those whose sessions are newer than the database.
pub(crate) const SESSIONS_END: &str = "all sessions end, and their ephemeral znodes are deleted: clients must open new sessions, and take their locks again\n";

/// Writes a database into the directories of all `targets`, and returns the directories that hold their old files. No database is
/// put in place until all have been written.
pub(crate) fn write_to_all(
    targets: &[RestoreTarget],
    database: &mut Database,
    new: &NewDatabase,
    interrupt: &Interrupt,
) -> anyhow::Result<Vec<String>> {
    let disks = targets.iter().map(lock).collect::<anyhow::Result<Vec<_>>>()?;
    let mut written = Vec::new();
    let mut progress = Progress::start("writing", Unit::Bytes, None);
    for (disk, RestoreTarget { directories, .. }) in disks.iter().zip(targets) {
        let mut step = |bytes| {
            progress.add(bytes);
            interrupt.check().map_err(io::Error::other)
        };
        let replacement = new.write(disk, database, &mut step);
        written.push(
            replacement.with_context(|| format!("write the new database below {}", directories.data_dir.display()))?,
        );
    }
    drop(progress);
    interrupt.check()?;
    put_in_place(written, targets)
}

/// Keeps servers from using the directories, which are created if they are missing.
pub(crate) fn lock(target: &RestoreTarget) -> anyhow::Result<RealDisk> {
    let disk = RealDisk::lock(&target.directories)?;
    if !disk.is_locked() {
        let dir = target.directories.data_dir.display();
        print_error_line(format!(
            "zkd: warning: {dir} has no file locks, so zkd cannot tell whether its server is stopped"
        ));
    }
    Ok(disk)
}

/// Finishes the replacement of each target, and returns the directories that hold the old files.
pub(crate) fn put_in_place(
    written: Vec<Replacement<'_, RealDisk>>,
    targets: &[RestoreTarget],
) -> anyhow::Result<Vec<String>> {
    let suffix = ZonedDateTime::now().strftime("before-%Y%m%d-%H%M%S").to_string();
    let mut kept = Vec::new();
    for (replacement, target) in written.into_iter().zip(targets) {
        let Directories { data_dir, data_log_dir, .. } = &target.directories;
        let finish = || -> io::Result<()> {
            give_to_owner(&data_dir.join(STAGING_DIR), data_dir)?;
            kept.extend(replacement.finish(&suffix)?);
            give_to_owner(&data_log_dir.join(VERSION_DIR), data_log_dir)
        };
        finish().with_context(|| format!("put the new database in place in {}", data_dir.display()))?;
    }
    Ok(kept)
}

/// Gives a file, or a directory and its files, the owner of `like`. If root restores the data of a server that runs as another
/// user, that user must be able to use them.
pub(crate) fn give_to_owner(path: &Path, like: &Path) -> io::Result<()> {
    let owner = fs::metadata(like)?;
    let give = |path: &Path| {
        let now = fs::metadata(path)?;
        if (now.uid(), now.gid()) == (owner.uid(), owner.gid()) {
            return Ok(());
        }
        chown(path, Some(owner.uid()), Some(owner.gid()))
    };
    if path.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| give(&entry?.path()))?;
    }
    give(path)
}

/// Refuses a directory with a database. This is for a user who has not asked to replace it.
pub(super) fn refuse_existing(target: &RestoreTarget, existing: &Existing) -> anyhow::Result<()> {
    ensure!(
        existing.files == 0,
        "{} has a database ({} snapshots and logs); nothing was changed; to replace it, stop the server and add --force, which \
         keeps the old files beside the new ones",
        target.directories.data_dir.display(),
        existing.files
    );
    Ok(())
}
