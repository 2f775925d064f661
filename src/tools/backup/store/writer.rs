//! Writes backups: a snapshot, the log after it, and after each file a new manifest.
//!
//! Whatever is written is parsed on the way, so a manifest never names a file that a server could not read. If the process ends at
//! any time, the location has the backup as the last manifest describes it.

use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use zkd_core::config::Compression;
use zkd_core::database::storage::last_backup::BackupPlace;
use zkd_core::database::storage::snapshot::{SnapshotError, read_snapshot};
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_core::database::storage::txn_log::LogError;
use zkd_core::wire::ids::Zxid;

use super::backup::Backup;
use super::catalog::{Catalog, FOLLOWS_PREFIX, UnreadableFolder};
use super::clock::{ClockStep, Clocks};
use super::commit::{CommitError, Committer, ManifestVersion};
use super::encryption::AgeRecipients;
use super::evidence::TailReader;
use super::folder_name::FolderName;
use super::lineage::{Lineage, OtherEnsemble, Relation, SnapshotOrigin};
use super::location::{BackupError, Location};
use super::locked_directory::LockedDirectory;
use super::manifest::{BackupPart, Manifest};
use super::merge::LogMerger;
use super::objects::is_bucket;
use super::pack::Packer;
use super::pack_log::{PackedLog, pack_log};
use super::part::Damage;
use super::place::Place;
use super::source::BackupOrigin;

/// A backup with this many files is not continued: its manifest is rewritten with each one. A day of `--continuous` has fewer.
const FILES_MAX: usize = 30_000;
/// How often the manifest of an idle ensemble is renewed in a bucket, which may keep every version.
const BUCKET_CONFIRMED_EVERY: Duration = Duration::from_secs(60);
/// How often the files of the current backup are listed in a bucket, where requests are slow and cost money.
const BUCKET_CHECKED_EVERY: Duration = Duration::from_secs(60);

/// Writes backups into a location.
#[derive(Debug)]
pub struct BackupWriter {
    location: Location,
    place: Place,
    /// The servers that are copied.
    pub origin: BackupOrigin,
    /// How their clock differs from this host's.
    pub clocks: Clocks,
    /// The newest backup. Its log is continued, unless it is damaged or [of another kind](Self::why_kind_differs).
    current: Option<Backup>,
    /// What is wrong with the files of `current`. Its manifest still identifies the ensemble and the recipients.
    damage: Option<Damage>,
    /// The folders that could not be read when `current` was chosen.
    unreadable: Vec<UnreadableFolder>,
    /// A new backup whose snapshot is stored, and whose manifest may not be. Nobody else would finish or remove it.
    unfinished: Option<Backup>,
    /// When the files of `current` were last checked.
    checked: Instant,
    /// Whether the location may differ from `current`: a manifest may have been stored although that was reported as failed, or
    /// another process has written one.
    is_in_doubt: bool,
    /// When the last manifest was written, if it only confirmed that the backup is complete.
    confirmed: Option<Instant>,
    recipients: AgeRecipients,
    /// Whether the user has named no recipients, so that they are those of the newest backup.
    inherits_recipients: bool,
    committer: Committer,
    merger: LogMerger,
    /// `None` for a bucket.
    directory: Option<LockedDirectory>,
}

/// Why nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Another process writes backups there.
    #[error(
        "another zkd backup writes to {0}; use a separate location for each ensemble, or stop one of the two processes"
    )]
    InUse(String),
    /// The address names a backup, and not a location.
    #[error("{0} is the folder of a single backup; name the location above it")]
    SingleBackup(String),
    /// The path of the location no longer leads to the directory that was opened.
    #[error(
        "the directory {0} was unmounted, moved or deleted, so nothing is written there; bring it back, or restart zkd backup \
         to begin anew in that place"
    )]
    DirectoryGone(String),
    /// The current backup cannot be continued.
    #[error(transparent)]
    Damaged(#[from] Damage),
    /// The snapshot is not known to be from the location's ensemble.
    #[error(transparent)]
    OtherEnsemble(#[from] OtherEnsemble),
    /// The location has no backup that can be read, and it may be wrong to begin one there.
    #[error("nothing was changed: {0}")]
    InDoubt(String),
    /// What is there cannot be read.
    #[error(transparent)]
    Location(#[from] BackupError),
    /// The location cannot be written, or the source cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The snapshot that was sent is damaged.
    #[error("the snapshot was not stored: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The log that was sent is damaged.
    #[error("the log was not stored: {0}")]
    Log(#[from] LogError),
}

impl BackupWriter {
    /// Opens a location, creates its directory if it is missing, and continues the newest backup.
    ///
    /// # Errors
    /// If the location cannot be used, or another process writes there.
    pub fn open(address: &str) -> Result<Self, WriteError> {
        Self::open_for(address, None)
    }

    /// The same, and encrypts to `recipients`. For `None`, these are the recipients of the newest backup.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_for(address: &str, recipients: Option<&AgeRecipients>) -> Result<Self, WriteError> {
        let is_new = !address.contains("://") && !Path::new(address).exists();
        // `Location::open` refuses an address that has a scheme and is no bucket.
        let directory = if address.contains("://") { None } else { Some(LockedDirectory::open(address)?) };
        let location = Location::open(address)?;
        if location.only.is_some() {
            return Err(WriteError::SingleBackup(address.to_owned()));
        }
        let catalog = location.catalog()?;
        let mut writer = Self {
            location,
            place: Place::of(address, is_new),
            origin: BackupOrigin::default(),
            clocks: Clocks::default(),
            current: None,
            damage: None,
            unreadable: Vec::new(),
            unfinished: None,
            checked: Instant::now(),
            is_in_doubt: false,
            confirmed: None,
            recipients: recipients.cloned().unwrap_or_default(),
            inherits_recipients: recipients.is_none(),
            committer: Committer::default(),
            merger: LogMerger::default(),
            directory,
        };
        writer.continue_newest(catalog)?;
        Ok(writer)
    }

    /// Makes the newest backup that can be read the current one, and checks its files.
    fn continue_newest(&mut self, catalog: Catalog) -> Result<(), WriteError> {
        for folder in &catalog.unreadable {
            if self.unreadable.iter().all(|known| known.name() != folder.name()) {
                tracing::warn!("{folder}; it is left as it is");
            }
        }
        let inherited = self.inherit_recipients(&catalog);
        self.unreadable = catalog.unreadable;
        inherited?;
        let newest = catalog.backups.into_iter().next();
        // Known damage stays, because a wrong checksum would not be found again.
        if self.damage.is_some() && newest == self.current {
            return Ok(());
        }
        self.damage = match &newest {
            Some(backup) => self.location.find_damage(backup)?,
            None => None,
        };
        if let Some(damage) = &self.damage {
            tracing::warn!("{damage}; it is left as it is");
        }
        self.checked = Instant::now();
        self.current = newest;
        Ok(())
    }

    /// In a bucket, another process may have begun an encrypted backup. A writer that has encrypted once never stops.
    fn inherit_recipients(&mut self, catalog: &Catalog) -> Result<(), WriteError> {
        let is_newest_encrypted =
            catalog.backups.first().is_some_and(|newest| !newest.manifest().recipients.is_empty());
        if self.inherits_recipients && (is_newest_encrypted || self.recipients.names().is_empty()) {
            self.recipients = catalog.inherited_recipients()?;
        }
        Ok(())
    }

    /// Why no txn may be added to the current backup, although it is not damaged.
    #[must_use]
    pub fn why_kind_differs(&self) -> Option<&'static str> {
        let manifest = self.current.as_ref()?.manifest();
        if manifest.recipients != self.recipients.names() {
            Some("the encryption keys have changed")
        } else if manifest.is_suspect == self.origin.is_suspect {
            None
        } else if self.origin.is_suspect {
            Some("the servers doubt their tree")
        } else {
            Some("the servers no longer doubt their tree")
        }
    }

    /// Whether the servers are not those of the current backup, even if they have its history.
    #[must_use]
    pub fn has_other_members(&self) -> bool {
        let Some(manifest) = self.current.as_ref().map(Backup::manifest) else { return false };
        // Before format 3, a manifest names only one member, which may be gone. The next write adds the others.
        !manifest.members.is_empty() && !self.origin.has_members_of(manifest)
    }

    /// What the servers are told about this location.
    #[must_use]
    pub fn place(&self) -> BackupPlace {
        self.place.to_report(!self.recipients.names().is_empty())
    }

    /// Fails if no backup can be read here, unless the servers show that one may begin. `is_accepted`: the operator has said so.
    ///
    /// # Errors
    /// [`WriteError::InDoubt`].
    pub fn check_beginning(&self, is_accepted: bool) -> Result<(), WriteError> {
        if self.current.is_some() {
            return Ok(());
        }
        let address = self.location.address();
        let remembered = self.place.find_in(&self.origin.places);
        let has_backups = !self.unreadable.iter().all(UnreadableFolder::looks_interrupted);
        let why = match remembered {
            None if has_backups && !is_accepted => format!(
                "no manifest in {address} can be read, so it is unknown whose backups are there. To back up these servers there all \
                 the same, run once with --new-ensemble"
            ),
            Some(place) if self.unreadable.is_empty() && !is_accepted && !self.place.was_deleted(place) => format!(
                "the servers were backed up to {address} before, but it is empty now. If its volume is not mounted, mount it. To \
                 begin anew there, run once with --new-ensemble"
            ),
            Some(place) if place.is_encrypted && self.inherits_recipients && self.recipients.names().is_empty() => {
                format!(
                    "the last backup in {address} was encrypted, and is gone. Pass --recipient or --recipients-file, or --no-encryption \
                 to write unencrypted backups"
                )
            }
            _ => return Ok(()),
        };
        Err(WriteError::InDoubt(why))
    }

    /// Whether the current backup is known to be damaged, so that no txn may be added to it.
    #[must_use]
    pub const fn is_damaged(&self) -> bool {
        self.damage.is_some()
    }

    /// Whether a new backup should begin, however young the current one is.
    #[must_use]
    pub fn needs_new_backup(&self) -> bool {
        let is_full = self.current().is_some_and(|backup| backup.manifest().files().len() >= FILES_MAX);
        self.why_kind_differs().is_some() || self.is_damaged() || self.is_overtaken() || is_full
    }

    /// Whether an unreadable backup has taken over from the current one. Until a newer one begins, a restore is refused.
    fn is_overtaken(&self) -> bool {
        let Some(current) = &self.current else { return false };
        self.unreadable.iter().any(|folder| folder.may_go_beyond(current) && folder.zxid() <= current.last_zxid())
    }

    /// Whether a new backup still lacks its manifest. Call [`reload_if_in_doubt`](Self::reload_if_in_doubt) before another begins.
    #[must_use]
    pub const fn has_unfinished_backup(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Stores the manifest of the unfinished backup, unless its snapshot is gone or another process has taken its folder.
    fn finish_backup(&mut self) -> Result<(), WriteError> {
        let Some(backup) = &self.unfinished else { return Ok(()) };
        let objects = &self.location.objects;
        let folder = backup.name();
        if objects.size(folder, &backup.manifest().snapshot().name)?.is_some() {
            match self.committer.commit(objects, folder, &ManifestVersion::NONE, backup.manifest()) {
                Ok(()) | Err(CommitError::OtherWriter) => {}
                Err(CommitError::Io(error)) => return Err(error.into()),
            }
        }
        self.unfinished = None;
        Ok(())
    }

    /// After a manifest could not be stored or a file was found damaged, continues with whatever the location has now. Returns
    /// whether there was such a failure since the last call.
    ///
    /// # Errors
    /// If the location cannot be read.
    pub fn reload_if_in_doubt(&mut self) -> Result<bool, WriteError> {
        // The operator may move a damaged backup away at any time.
        if self.is_in_doubt || self.is_damaged() {
            self.check_directory()?;
            self.finish_backup()?;
            let catalog = self.location.catalog()?;
            if let Some(current) = &self.current
                && catalog.backups.iter().all(|backup| backup.name() != current.name())
            {
                tracing::warn!("the current backup is gone: {} has no {}", self.location.address(), current.name());
            }
            self.continue_newest(catalog)?;
        }
        Ok(std::mem::take(&mut self.is_in_doubt))
    }

    /// Fails if the location is a directory that is no longer in its place.
    fn check_directory(&mut self) -> Result<(), WriteError> {
        let Some(directory) = &mut self.directory else { return Ok(()) };
        let checked = directory.check(self.current.as_ref());
        if checked.is_err() {
            self.is_in_doubt = true;
        }
        checked
    }

    /// Fails if a file of the current backup is missing or has the wrong length. Call this before the backup is extended.
    fn check_files(&mut self) -> Result<(), WriteError> {
        self.check_directory()?;
        if let Some(damage) = &self.damage {
            return Err(damage.clone().into());
        }
        let Some(backup) = &self.current else { return Ok(()) };
        if is_bucket(self.location.address()) && self.checked.elapsed() < BUCKET_CHECKED_EVERY {
            return Ok(());
        }
        if let Some(damage) = self.location.find_damage(backup)? {
            return Err(self.note_damage(damage));
        }
        self.checked = Instant::now();
        Ok(())
    }

    /// The current backup has this damage, so a new one has to begin.
    pub fn note_damage(&mut self, damage: Damage) -> WriteError {
        self.damage = Some(damage.clone());
        self.is_in_doubt = true;
        damage.into()
    }

    /// The place where it writes.
    #[must_use]
    pub const fn location(&self) -> &Location {
        &self.location
    }

    /// The newest backup.
    #[must_use]
    pub const fn current(&self) -> Option<&Backup> {
        self.current.as_ref()
    }

    /// Begins a new backup with a snapshot file as a server has it on disk, compressed or not. Returns the number of its znodes.
    ///
    /// # Errors
    /// See [`WriteError`]. The current backup then stays as it is.
    pub fn add_snapshot(&mut self, source: impl Read, origin: &SnapshotOrigin) -> Result<u64, WriteError> {
        self.check_directory()?;
        // Even a folder without a manifest may be somebody's only copy.
        let folder = FolderName::next(origin.zxid, &self.location.folders()?).to_string();
        let added = self.add_snapshot_in(folder.clone(), source, origin);
        if added.is_err() {
            // This removes the new folder if it is empty.
            let _left = self.location.objects.remove_half_written(&folder);
        }
        added
    }

    fn add_snapshot_in(
        &mut self,
        folder: String,
        source: impl Read,
        origin: &SnapshotOrigin,
    ) -> Result<u64, WriteError> {
        let mut catalog = self.location.catalog()?;
        // `origin` was compared with the current backup, even if the store has just failed to send its manifest.
        if let Some(current) = &self.current
            && catalog.unreadable.iter().any(|folder| folder.name() == current.name())
        {
            catalog.backups.insert(0, current.clone());
        }
        self.inherit_recipients(&catalog)?;
        let backups = catalog.backups;
        let newest = backups.first().cloned();
        let lineage = Lineage::new(&self.location, backups, origin);
        let name = SnapshotFile::new(origin.zxid, Compression::Gz).name + self.recipients.suffix();
        let mut packer = Packer::new(self.location.objects.upload(&folder, &name)?, &self.recipients)?;
        let mut survey = lineage.survey();
        let mut source = TailReader::new(source);
        let copied = CopyingReader { source: Compression::detect(&mut source)?, copy: &mut packer };
        let trailer = read_snapshot(copied, Compression::Plain, &format!("snapshot.{:x}", origin.zxid.0), &mut survey)?;
        let source = source.finish()?;
        let ensemble = lineage.ensemble_of(&self.location, origin, &self.origin, &survey)?;
        let (upload, packed) = packer.finish()?;
        let name = upload.finish()?;
        let last_zxid = origin.zxid.max(trailer.end_zxid().unwrap_or_default());
        let previous = self.current.as_ref();
        let continued = previous.filter(|previous| match origin.relation {
            Relation::Continues => true,
            Relation::Unknown => previous.ensemble() == ensemble && previous.last_zxid() == last_zxid,
            Relation::AfterGap | Relation::Diverged => false,
        });
        let last_txn_time = origin.last_txn.as_ref().map(|(time, _)| *time);
        let time = if let Some(previous) = continued {
            // Without a new txn, the snapshot has the database with which the previous backup ends.
            match last_txn_time {
                Some(time) if origin.zxid != previous.manifest().log_end() => time,
                _ => previous.last_time(),
            }
        } else if let Some(previous) = previous
            && (previous.ensemble() != ensemble || previous.last_zxid() >= origin.zxid)
        {
            // A database that replaces another one was not in use since its last txn, which can be from long ago.
            origin.taken
        } else {
            last_txn_time.unwrap_or(origin.taken)
        };
        let snapshot = packed.into_part(name, None, origin.zxid..=last_zxid, time);
        let mut manifest = Manifest::new(&origin.server, Timestamp::now(), snapshot);
        if let Some(newest) = &newest {
            self.place_after(newest, &folder, &mut manifest)?;
        }
        manifest.is_suspect = self.origin.is_suspect;
        manifest.continues = continued.map(|previous| previous.name().to_owned());
        manifest.ensemble = ensemble;
        manifest.last_txn = origin.last_txn.as_ref().map(|(_, fingerprint)| fingerprint.clone());
        manifest.snapshot_source = Some(source);
        manifest.witnesses = Some(survey.witnesses());
        manifest.recipients = self.recipients.names().to_vec();
        self.complete(&mut manifest);
        self.unfinished = Some(Backup::new(folder.clone(), manifest.clone()));
        self.store(folder, &ManifestVersion::NONE, manifest)?;
        self.unfinished = None;
        self.damage = None;
        Ok(survey.znodes)
    }

    /// Makes sure that a new backup is taken for newer than `newest`, even if its time or its zxid is lower.
    fn place_after(&self, newest: &Backup, folder: &str, manifest: &mut Manifest) -> io::Result<()> {
        let before = newest.manifest().order();
        if manifest.created <= before {
            manifest.sorts_at = before.checked_add(Duration::from_nanos(1)).ok();
        }
        // This outlasts the loss of the manifest.
        if FolderName::parse(folder) < FolderName::parse(newest.name()) {
            self.location.objects.upload_small(folder, &format!("{FOLLOWS_PREFIX}{}", newest.name()))?.finish()?;
        }
        Ok(())
    }

    /// Adds what is known now to a manifest that is about to be written.
    fn complete(&self, manifest: &mut Manifest) {
        self.origin.record_in(manifest);
        let last_time = manifest.files().last().map(|part| part.time).unwrap_or_default();
        // The servers' clock has been set back since their last txn, and no later one shows that yet.
        if self.clocks.is_in_future(last_time) {
            let step = ClockStep { after: manifest.log_end(), from: last_time, to: self.clocks.latest() };
            step.add_to(&mut manifest.clock_steps);
        }
    }

    /// Adds txns to the current backup, up to `until`. `source` is a log file. Returns the part of the log that was
    /// written, if there were txns.
    ///
    /// If the source ends early, what came until then is stored.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn add_log(&mut self, source: impl Read, until: Option<Zxid>) -> Result<Option<BackupPart>, WriteError> {
        self.check_files()?;
        if self.why_kind_differs().is_some() {
            return Ok(None);
        }
        let Some(backup) = self.current() else { return Ok(None) };
        let folder = backup.name().to_owned();
        let mut manifest = backup.manifest().next_version();
        let begin = |name: &str| self.location.objects.upload_small(&folder, name);
        let packed = pack_log(source, &mut manifest, until, &self.recipients, begin)?;
        let Some(PackedLog { mut part, upload, unencrypted }) = packed else { return Ok(None) };
        let version = self.check_manifest()?;
        part.name = upload.finish()?;
        manifest.add(part.clone());
        self.merger.remember(&manifest, unencrypted);
        match self.merger.merge(&self.location.objects, &folder, &manifest, &self.recipients) {
            Ok(Some(merged)) => manifest = merged,
            Ok(None) => {}
            Err(error) => match Damage::reported_by(&error) {
                Some(damage) => return Err(self.note_damage(damage)),
                // The earlier parts may be archived. The backup is just as good with small ones.
                None => tracing::debug!(%error, "cannot merge the last parts of the log"),
            },
        }
        self.complete(&mut manifest);
        self.store(folder, &version, manifest)?;
        Ok(Some(part))
    }

    /// Records that at `time` the servers had no txn that the current backup lacks.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn confirm(&mut self, time: Timestamp) -> Result<(), WriteError> {
        self.check_files()?;
        let is_recent = self.confirmed.is_some_and(|confirmed| confirmed.elapsed() < BUCKET_CONFIRMED_EVERY);
        if is_recent && is_bucket(self.location.address()) {
            return Ok(());
        }
        let Some(backup) = &self.current else { return Ok(()) };
        let folder = backup.name().to_owned();
        let mut manifest = backup.manifest().next_version();
        manifest.complete_until = Some(time);
        self.complete(&mut manifest);
        let version = self.check_manifest()?;
        self.store(folder, &version, manifest)?;
        self.confirmed = Some(Instant::now());
        Ok(())
    }

    /// Writes a manifest in place of `version`. Its backup becomes the current one.
    fn store(&mut self, folder: String, version: &ManifestVersion, manifest: Manifest) -> Result<(), WriteError> {
        self.is_in_doubt = true;
        self.confirmed = None;
        let committed = self.committer.commit(&self.location.objects, &folder, version, &manifest);
        committed.map_err(|error| self.doubt(error))?;
        self.current = Some(Backup::new(folder, manifest));
        self.is_in_doubt = false;
        Ok(())
    }

    /// Frees the space of files that a killed process had begun to write.
    pub fn remove_half_written(&self) {
        if self.directory.is_none() {
            return;
        }
        for folder in self.location.folders().unwrap_or_default() {
            if let Err(error) = self.location.objects.remove_half_written(&folder) {
                tracing::debug!(%error, folder, "cannot remove half-written files");
            }
        }
    }

    /// A bucket cannot be locked. If somebody else has written the manifest or begun a newer backup, this process must read
    /// the location again.
    fn check_manifest(&mut self) -> Result<ManifestVersion, WriteError> {
        let Some(backup) = &self.current else { return Ok(ManifestVersion::NONE) };
        if is_bucket(self.location.address()) {
            for folder in self.location.folders()?.into_iter().filter(|folder| folder.as_str() > backup.name()) {
                let other = self.location.backup(&folder).ok();
                if other.is_some_and(|other| other.manifest().order() > backup.manifest().order()) {
                    return Err(self.doubt(CommitError::OtherWriter));
                }
            }
        }
        let checked = self.committer.check(&self.location.objects, backup.name(), backup.manifest());
        checked.map_err(|error| self.doubt(error))
    }

    fn doubt(&mut self, error: CommitError) -> WriteError {
        self.is_in_doubt = true;
        match error {
            CommitError::OtherWriter => WriteError::InUse(self.location.address().to_owned()),
            CommitError::Io(error) => error.into(),
        }
    }
}

/// Copies what is read.
struct CopyingReader<'a, R, W> {
    source: R,
    copy: &'a mut W,
}

impl<R: Read, W: Write> Read for CopyingReader<'_, R, W> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        self.copy.write_all(&out[..count])?;
        Ok(count)
    }
}
