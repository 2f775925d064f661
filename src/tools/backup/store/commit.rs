//! Replaces the manifest of a backup: the one step that makes new files part of it.
//!
//! A directory is locked by its writer. In a bucket, the manifest is written only if it is still the one that this process
//! knows. Since other files are never replaced there, neither a second writer nor a late request can damage a backup.

use std::io::{self, ErrorKind, Write};

use bytes::Bytes;
use object_store::UpdateVersion;

use super::manifest::{MANIFEST, MANIFEST_BYTES_MAX, Manifest};
use super::objects::{Backend, Objects};
use super::upload::cannot_write;

/// Why a manifest was not written, or may not have been.
#[derive(Debug)]
pub(super) enum CommitError {
    /// Another process has written the manifest.
    OtherWriter,
    Io(io::Error),
}

/// Writes the manifests of one process.
#[derive(Debug, Default)]
pub(super) struct Committer {
    /// The manifest that was checked last.
    previous: Option<Manifest>,
    /// The manifests that were to replace it, and whose writes were reported as failed. Each may be stored.
    unconfirmed: Vec<Bytes>,
}

/// The version of a manifest that may be replaced.
#[derive(Debug)]
pub(super) struct ManifestVersion(Option<UpdateVersion>);

impl ManifestVersion {
    /// For a new backup, which must not have a manifest yet.
    pub(super) const NONE: Self = Self(None);
}

impl Committer {
    /// Checks that nobody else has changed the manifest `previous`. Call this before new files are stored.
    pub(super) fn check(
        &mut self,
        objects: &Objects,
        folder: &str,
        previous: &Manifest,
    ) -> Result<ManifestVersion, CommitError> {
        let Backend::Bucket(bucket) = &objects.backend else { return Ok(ManifestVersion::NONE) };
        if self.previous.as_ref() != Some(previous) {
            *self = Self { previous: Some(previous.clone()), unconfirmed: Vec::new() };
        }
        let path = objects.path(folder, MANIFEST);
        let read = || {
            let context =
                |error| CommitError::Io(io::Error::other(format!("cannot read {folder}/{MANIFEST}: {error}")));
            let missing =
                || CommitError::Io(io::Error::new(ErrorKind::NotFound, format!("{folder}/{MANIFEST} is missing")));
            bucket.get(&path, MANIFEST_BYTES_MAX).map_err(context)?.ok_or_else(missing)
        };
        let is_own = |stored: &Bytes| {
            self.unconfirmed.contains(stored) || Manifest::parse(stored).is_ok_and(|stored| stored == *previous)
        };
        let (mut stored, mut version) = read()?;
        // The failed write is repeated first, so that no more files pile up beside a manifest that cannot be written.
        if let Some(last) = self.unconfirmed.last()
            && *last != stored
            && is_own(&stored)
        {
            bucket.put_if(&path, last, Some(&version)).map_err(|error| failed(folder, &error))?;
            (stored, version) = read()?;
        }
        if is_own(&stored) { Ok(ManifestVersion(Some(version))) } else { Err(CommitError::OtherWriter) }
    }

    /// Writes a manifest in place of `version`.
    pub(super) fn commit(
        &mut self,
        objects: &Objects,
        folder: &str,
        version: &ManifestVersion,
        manifest: &Manifest,
    ) -> Result<(), CommitError> {
        let Backend::Bucket(bucket) = &objects.backend else {
            return replace_in_directory(objects, folder, manifest).map_err(CommitError::Io);
        };
        let text = Bytes::from(manifest.to_text());
        match bucket.put_if(&objects.path(folder, MANIFEST), &text, version.0.as_ref()) {
            Ok(is_stored) => {
                self.unconfirmed.clear();
                if is_stored { Ok(()) } else { Err(CommitError::OtherWriter) }
            }
            Err(error) => {
                // The manifest of a new backup replaces none.
                if version.0.is_some() {
                    self.unconfirmed.push(text);
                }
                Err(failed(folder, &error))
            }
        }
    }
}

fn replace_in_directory(objects: &Objects, folder: &str, manifest: &Manifest) -> io::Result<()> {
    let mut upload = objects.upload_small(folder, MANIFEST)?;
    upload.write_all(&manifest.to_text())?;
    upload.finish().map(drop)
}

fn failed(folder: &str, error: &io::Error) -> CommitError {
    CommitError::Io(cannot_write(folder, MANIFEST, error))
}
