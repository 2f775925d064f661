//! The keys of a location: which ones decrypt its backups, and to which ones the next backup is encrypted.

use std::io;

use super::backup::Backup;
use super::catalog::Catalog;
use super::encryption::{AgeIdentities, AgeRecipients, MissingKey};
use super::location::{BackupError, Location};

impl Location {
    /// The same location, which decrypts with these keys.
    #[must_use]
    pub fn with_identities(mut self, identities: AgeIdentities) -> Self {
        self.objects.identities = identities;
        self
    }

    /// Checks that the data of a backup can be read.
    ///
    /// # Errors
    /// If it is encrypted, and none of the keys fits.
    pub fn check_key(&self, backup: &Backup) -> Result<(), MissingKey> {
        self.objects.identities.check(backup.name(), &backup.manifest().recipients)
    }
}

impl Catalog {
    /// The recipients for a writer that was given none: those of the newest backup.
    ///
    /// # Errors
    /// If they are unknown, because the newest encrypted backup cannot be read.
    pub(super) fn inherited_recipients(&self) -> Result<AgeRecipients, BackupError> {
        let ask = |why: String| {
            let choose = "pass --recipient or --recipients-file, or --no-encryption to write unencrypted backups";
            io::Error::other(format!("{}: {why}; {choose}", self.location.address()))
        };
        let newest = self.backups.first();
        let mut recipients = AgeRecipients::default();
        if let Some(newest) = newest {
            for name in &newest.manifest().recipients {
                recipients.add(name).map_err(|error| ask(format!("the backup {}: {error}", newest.name())))?;
            }
        }
        for folder in &self.unreadable {
            let is_newer = newest.is_none_or(|newest| folder.begins_after(newest));
            // A manifest that is only out of reach may name newer keys.
            let decides = is_newer && (recipients.names().is_empty() || folder.was_not_read());
            let why = match folder.is_encrypted() {
                Some(true) if decides => "has encrypted files, but no usable manifest that names their keys",
                None if decides => "cannot be read (check its owner), and may be encrypted",
                _ => continue,
            };
            return Err(ask(format!("{} {why}", folder.name())).into());
        }
        Ok(recipients)
    }
}
