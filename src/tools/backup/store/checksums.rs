//! Finds out whether a backup is sound, by the checksums of its files. That needs no key.

use std::collections::{HashMap, HashSet};
use std::io;
use std::time::{Duration, Instant};

use super::backup::Backup;
use super::bucket::is_archived;
use super::location::{BackupError, Location};
use super::part::{Damage, check_part};

/// The longest that a file counts as sound without being read again.
pub const VERIFIED_HOLDS: Duration = Duration::from_secs(24 * 3600);

/// What the files of a backup are like.
#[derive(Clone, Debug)]
pub enum Soundness {
    /// All have their checksums.
    Sound,
    /// One is missing or has changed.
    Damaged(Damage),
    /// All have their lengths, but one is in an archive class, and cannot be read.
    Archived(Damage),
}

/// Remembers which files were sound, so that a continuous backup does not read them again and again.
#[derive(Debug, Default)]
pub struct Checksums {
    /// When each file was read, by its folder and its checksum.
    verified: HashMap<(String, String), Instant>,
    /// The backups in which a file has had the wrong checksum.
    corrupt: HashSet<String>,
}

impl Checksums {
    /// Whether [`check`](Self::check) has found a wrong checksum in this backup.
    #[must_use]
    pub fn has_failed(&self, backup: &Backup) -> bool {
        self.corrupt.contains(backup.name())
    }

    /// Checks the lengths of all files, and reads those that were not read within `max_age`. `check_stop` can end that with an error.
    ///
    /// # Errors
    /// If the location fails, so that nothing is known.
    pub fn check(
        &mut self,
        location: &Location,
        backup: &Backup,
        max_age: Duration,
        check_stop: &dyn Fn() -> io::Result<()>,
    ) -> Result<Soundness, BackupError> {
        if let Some(damage) = location.find_damage(backup)? {
            return Ok(Soundness::Damaged(damage));
        }
        self.verified.retain(|_, read_at| read_at.elapsed() < VERIFIED_HOLDS);
        for part in backup.manifest().files() {
            let file = (backup.name().to_owned(), part.sha256.clone());
            if self.verified.get(&file).is_some_and(|read_at| read_at.elapsed() < max_age) {
                continue;
            }
            self.verified.remove(&file);
            match check_part(&location.objects, backup.name(), part, &mut |_| check_stop()) {
                Ok(()) => _ = self.verified.insert(file, Instant::now()),
                Err(error) if is_archived(&error) => return Ok(Soundness::Archived(Damage::archived(backup.name()))),
                Err(error) => {
                    let damage = Damage::reported_by(&error).ok_or(error)?;
                    self.corrupt.insert(backup.name().to_owned());
                    return Ok(Soundness::Damaged(damage));
                }
            }
        }
        Ok(Soundness::Sound)
    }
}
