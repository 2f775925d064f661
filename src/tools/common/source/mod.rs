//! The source of a database for offline commands: a data directory, a server's configuration file, or a backup location.

pub(crate) mod absent_log;
pub(crate) mod file_kind;

use std::cell::OnceCell;
use std::fs::{File, ReadDir};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Once;

use anyhow::{Context, bail, ensure};
use clap::Args;
use zkd_core::config::{Compression, decode};
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_io::disk::{ReadOnlyDisk, VERSION_DIR};
use zkd_io::terminal::print_error_line;
use zkd_server::config_files::load;

use self::absent_log::{AbsentLog, kept_logs};
use self::file_kind::{HEAD_BYTES, binary_kind, is_export};
use crate::backup::key_args::IdentityArgs;
use crate::backup::store::{BackupDisk, BackupError, Catalog, Location, MANIFEST};
use crate::common::offline::PointInTime;

/// What the user names as the source of a database.
#[derive(Debug, Args)]
pub(crate) struct SourceArgs {
    /// A data directory (dataDir), a server's configuration file, or a backup location (a directory, or a bucket such as
    /// s3://BUCKET/PREFIX).
    #[arg(value_name = "SOURCE")]
    pub(crate) source: String,
    /// The transaction log directory (dataLogDir), if SOURCE is a data directory that does not contain the logs.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_log_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) identity: IdentityArgs,
    /// A location is read once, so that all steps of a command see the same backups.
    #[arg(skip)]
    pub(crate) catalog: OnceCell<Catalog>,
}

impl SourceArgs {
    /// Opens the source read-only, with its whole log. For a backup location, this includes all that can be decrypted.
    ///
    /// # Errors
    /// If there is no database.
    pub(crate) fn open(&self) -> anyhow::Result<Box<dyn Disk>> {
        self.open_with(Catalog::disk_of_readable)
    }

    /// The same for a caller that needs only the names of the files, and therefore no key.
    ///
    /// # Errors
    /// If there is no database.
    pub(crate) fn open_names(&self) -> anyhow::Result<Box<dyn Disk>> {
        self.open_with(Catalog::disk_of_all)
    }

    /// Opens the source to read the database at a point in time. For a backup location, this includes only the logs needed to
    /// find that point.
    ///
    /// # Errors
    /// If there is no database that is old enough.
    pub(crate) fn open_at(&self, point: &PointInTime) -> anyhow::Result<Box<dyn Disk>> {
        self.open_with(|catalog| catalog.disk_for(point))
    }

    /// Opens the latest state that can be read, even if an unreadable backup may be newer.
    ///
    /// # Errors
    /// If there is no database, or no key for it.
    pub(crate) fn open_end(&self) -> anyhow::Result<Box<dyn Disk>> {
        self.open_with(Catalog::disk_of_latest_readable)
    }

    fn open_with(
        &self,
        read_backups: impl FnOnce(&Catalog) -> Result<BackupDisk, BackupError>,
    ) -> anyhow::Result<Box<dyn Disk>> {
        let path = Path::new(&self.source);
        if path.is_file() {
            refuse_other_file(path)?;
            let config = load(Some(path), &[])
                .with_context(|| format!("{} is a file, so it is read as a server's configuration", self.source))?;
            let data_log_dir = config.data_log_dir.as_ref().unwrap_or(&config.data_dir);
            return open_files(config.data_dir.join(VERSION_DIR), data_log_dir.join(VERSION_DIR));
        }
        let Some(snapshots) = files_of(path) else {
            let disk = read_backups(self.read_catalog()?);
            return Ok(Box::new(disk.with_context(|| format!("read the backups in {}", self.source))?));
        };
        refuse_backup_without_manifest(&snapshots)?;
        let logs = match &self.data_log_dir {
            Some(dir) => files_of(dir).unwrap_or_else(|| dir.join(VERSION_DIR)),
            None => kept_logs(&snapshots).unwrap_or_else(|| snapshots.clone()),
        };
        if let Some(absent @ AbsentLog::Lost(_)) = self.absent_log() {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| print_error_line(format!("zkd: warning: {absent}")));
        }
        open_files(snapshots, logs)
    }

    fn read_catalog(&self) -> anyhow::Result<&Catalog> {
        if let Some(catalog) = self.catalog.get() {
            return Ok(catalog);
        }
        let context = || format!("{} is neither a data directory nor a configuration file", self.source);
        let location = Location::open(&self.source).with_context(context)?.with_identities(self.identity.read()?);
        let catalog = location.catalog().with_context(|| format!("read the backups in {}", self.source))?;
        catalog.print_warnings();
        Ok(self.catalog.get_or_init(|| catalog))
    }

    /// The `dataDir` of the source; `None` for a backup location.
    pub(crate) fn data_dir(&self) -> Option<PathBuf> {
        let path = Path::new(&self.source);
        if path.is_file() {
            return Some(load(Some(path), &[]).ok()?.data_dir);
        }
        Some(files_of(path)?.parent()?.to_owned())
    }

    /// Whether the source is a data directory without a log, and the user has not said where that is.
    pub(crate) fn absent_log(&self) -> Option<AbsentLog> {
        let snapshots = files_of(Path::new(&self.source))?;
        let is_found = self.data_log_dir.is_some() || kept_logs(&snapshots).is_some();
        if is_found { None } else { AbsentLog::of(&snapshots) }
    }
}

/// Whether a path is a file, a data directory or a backup location, and not just any directory.
pub(crate) fn is_source(path: &Path) -> bool {
    let has_backup =
        |mut entries: ReadDir| entries.any(|entry| entry.is_ok_and(|entry| entry.path().join(MANIFEST).is_file()));
    path.is_file() || files_of(path).is_some() || path.read_dir().is_ok_and(has_backup)
}

/// Rejects a file that is clearly not a configuration file, and says what it is.
fn refuse_other_file(path: &Path) -> anyhow::Result<()> {
    let name = path.display();
    let mut head = Vec::new();
    let text = File::open(path).and_then(Compression::detect).with_context(|| format!("read {name}"))?;
    text.take(HEAD_BYTES).read_to_end(&mut head).with_context(|| format!("read {name}"))?;
    if let Some(kind) = binary_kind(&head) {
        bail!("{name} is {kind}");
    }
    ensure!(!is_export(&head), "{name} is an export, not a database; zkd import writes it to a running ensemble");
    ensure!(!path.ends_with(MANIFEST), "{name} is the manifest of a backup; specify the backup location instead");
    ensure!(!decode(&head).contains('\0'), "{name} is not a data directory, a configuration file or a backup location");
    Ok(())
}

/// Its snapshot would be read like a server's, and its packed log would be left out.
fn refuse_backup_without_manifest(dir: &Path) -> anyhow::Result<()> {
    let names = file_names(dir);
    let is_unpacked = names.iter().any(|name| LogFile::parse(name).is_some());
    let has_packed_log =
        names.iter().filter_map(|name| name.strip_suffix(".gz")).any(|name| LogFile::parse(name).is_some());
    ensure!(
        is_unpacked || !has_packed_log,
        "{} has a packed log, but no {MANIFEST}; unpack a copy of its files with gunzip, and give that copy as the source",
        dir.display()
    );
    Ok(())
}

fn file_names(dir: &Path) -> Vec<String> {
    let Ok(entries) = dir.read_dir() else { return Vec::new() };
    entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect()
}

/// The directory with the files of a database, if the user names a data directory, its `version-2`, or a copy of that one under
/// another name, such as the old files that `zkd restore` keeps.
fn files_of(path: &Path) -> Option<PathBuf> {
    let inner = path.join(VERSION_DIR);
    if inner.is_dir() {
        return Some(inner);
    }
    let path = std::path::absolute(path).ok()?;
    (path.is_dir() && (path.ends_with(VERSION_DIR) || has_files(&path))).then_some(path)
}

/// Whether a directory contains snapshots or logs and is not a backup folder.
fn has_files(dir: &Path) -> bool {
    let names = file_names(dir);
    let is_data = |name: &String| SnapshotFile::parse(name).is_some() || LogFile::parse(name).is_some();
    names.iter().any(is_data) && !names.iter().any(|name| name == MANIFEST)
}

fn open_files(snapshots: PathBuf, logs: PathBuf) -> anyhow::Result<Box<dyn Disk>> {
    let context = format!("read {}", snapshots.display());
    Ok(Box::new(ReadOnlyDisk::with_files_in(snapshots, logs).context(context)?))
}
