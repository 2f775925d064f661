//! All that zkd deletes in a location: a backup that the caller names, parts that a merge has replaced, and half-written files.

use std::collections::HashMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use zkd_core::database::storage::disk::is_unfinished_file;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::Directory;

use super::backup::Backup;
use super::location::Location;
use super::manifest::{MANIFEST, Manifest};
use super::merge::merge_level;
use super::objects::{Backend, Objects, StoredFile};
use super::upload::Upload;

/// How long to keep files that a merge has replaced: a reader may still be using an older manifest.
pub(crate) const REPLACED_FILES_STAY: Duration = Duration::from_secs(3600);
/// An empty file that tells a half-removed backup from one that has lost its manifest.
pub(super) const REMOVAL_MARKER: &str = "being-removed";
/// A removal can be stopped after this many files.
const BATCH_FILES: usize = 200;

/// Is called now and then during a removal, and ends it with an error.
type StopCheck<'a> = &'a dyn Fn() -> io::Result<()>;

impl Location {
    /// Removes the parts of a backup's log that a merge has replaced at least an hour ago.
    ///
    /// # Errors
    /// Errors of the location, and that of `check_stop`.
    pub fn remove_replaced(&self, backup: &Backup, check_stop: StopCheck<'_>) -> io::Result<()> {
        let replaced = replaced_files(backup.manifest(), &self.objects.files(backup.name())?);
        self.objects.remove_all(backup.name(), &replaced, check_stop)
    }

    /// Removes a whole backup. If that ends early, the backup is either whole, or [`finish_removal`](Self::finish_removal) can go on.
    ///
    /// # Errors
    /// Errors of the location, and that of `check_stop`.
    pub fn remove(&self, backup: &Backup, check_stop: StopCheck<'_>) -> io::Result<()> {
        let folder = backup.name();
        check_stop()?;
        // A full location may have no room for the marker, and needs the retention most.
        if let Err(error) = self.objects.upload_small(folder, REMOVAL_MARKER).and_then(Upload::finish) {
            tracing::debug!(%error, "cannot mark the backup that is removed");
        }
        self.objects.remove_batch(folder, &[MANIFEST.to_owned()])?;
        self.finish_removal(folder, check_stop)
    }

    /// Removes the rest of a backup whose removal has begun.
    ///
    /// # Errors
    /// Errors of the location, and that of `check_stop`.
    pub fn finish_removal(&self, folder: &str, check_stop: StopCheck<'_>) -> io::Result<()> {
        let mut names: Vec<_> = self.objects.files(folder)?.into_iter().map(|file| file.name).collect();
        names.retain(|name| name != REMOVAL_MARKER);
        self.objects.remove_all(folder, &names, check_stop)?;
        self.objects.remove_batch(folder, &[REMOVAL_MARKER.to_owned()])?;
        self.objects.remove_half_written(folder)
    }
}

/// The files whose txns are in a merged part of the manifest.
///
/// That the manifest does not name a file proves nothing, because the manifest may be outdated. But no later one names a part
/// again once it was merged.
fn replaced_files(manifest: &Manifest, files: &[StoredFile]) -> Vec<String> {
    let by_name: HashMap<_, _> = files.iter().map(|file| (file.name.as_str(), file)).collect();
    let is_replaced = |name: &str| {
        let Some(zxid) = first_zxid_of_log(name) else { return false };
        let index = manifest.log().partition_point(|part| part.last_zxid < zxid);
        let Some(merged) = manifest.log().get(index).filter(|part| part.first_zxid <= zxid) else { return false };
        // Without the merged part, the small ones are the only copy.
        let Some(stored) = by_name.get(merged.name.as_str()) else { return false };
        merge_level(name) < merge_level(&merged.name)
            && stored.bytes == merged.bytes
            && stored.age > REPLACED_FILES_STAY
    };
    files.iter().filter(|file| is_replaced(&file.name)).map(|file| file.name.clone()).collect()
}

/// Returns `None` unless this is the name of a part of the log.
fn first_zxid_of_log(name: &str) -> Option<Zxid> {
    match name.strip_prefix("log.")?.split_once('.')? {
        (digits, "gz" | "gz.age") => Zxid::from_digits(digits),
        _ => None,
    }
}

impl Objects {
    fn remove_all(&self, folder: &str, names: &[String], check_stop: StopCheck<'_>) -> io::Result<()> {
        for batch in names.chunks(BATCH_FILES) {
            check_stop()?;
            self.remove_batch(folder, batch)?;
        }
        Ok(())
    }

    /// It is not an error if a file is gone already.
    fn remove_batch(&self, folder: &str, names: &[String]) -> io::Result<()> {
        let outcomes: Vec<io::Result<()>> = match &self.backend {
            Backend::Bucket(bucket) => {
                let paths: Vec<_> = names.iter().map(|name| Ok(self.path(folder, name))).collect();
                // The library sends several requests at a time.
                let deleted = self.store.delete_stream(stream::iter(paths).boxed());
                let deleted = deleted.map(|outcome| outcome.map(drop).map_err(|error| bucket.explain(&error)));
                self.runtime.block_on(deleted.collect())
            }
            Backend::Directory(location) => {
                let dir = Directory::open(&location.join(folder))?;
                let outcomes = names.iter().map(|name| dir.remove(name)).collect();
                dir.sync()?;
                outcomes
            }
        };
        let mut errors = outcomes.into_iter().filter_map(Result::err);
        match errors.find(|error| error.kind() != ErrorKind::NotFound) {
            Some(error) => Err(io::Error::other(format!("cannot remove files in {folder}: {error}"))),
            None => Ok(()),
        }
    }

    /// Removes the files that a killed process had not finished, and the folder if it is empty then. Nobody may be writing there.
    /// In a bucket such files are invisible, and its lifecycle rules remove them.
    pub(super) fn remove_half_written(&self, folder: &str) -> io::Result<()> {
        let Backend::Directory(directory) = &self.backend else { return Ok(()) };
        for entry in fs::read_dir(directory.join(folder))? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(is_half_written) {
                fs::remove_file(entry.path())?;
            }
        }
        let _not_empty = fs::remove_dir(directory.join(folder));
        Ok(())
    }
}

fn is_half_written(name: &str) -> bool {
    // Earlier releases added # and a number while they wrote a file.
    let Some((finished, number)) = name.rsplit_once('#') else { return is_unfinished_file(name) };
    let is_ours = finished == MANIFEST || finished.starts_with("snapshot.") || finished.starts_with("log.");
    is_ours && number.parse::<u32>().is_ok()
}
