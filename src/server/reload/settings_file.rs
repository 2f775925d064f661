//! Reads and writes the file in which a server keeps the last intact shared settings.

use std::io;

use zkd_core::database::auth::SavedSettings;
use zkd_io::disk::{Directory, write_file};

pub(super) fn read(dir: &Directory) -> Option<SavedSettings> {
    let file = dir.describe(SavedSettings::FILE);
    let read = dir
        .read(SavedSettings::FILE)
        .and_then(|bytes| SavedSettings::parse(&bytes).ok_or_else(|| io::Error::other("it is damaged")));
    if let Some(error) = read.as_ref().err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(%file, %error, "cannot read the copy of the shared settings; those in the database apply");
    }
    read.ok()
}

/// `None` removes the file.
pub(super) fn write(dir: &Directory, saved: Option<&SavedSettings>) {
    let written = match saved {
        None => dir.remove(SavedSettings::FILE),
        Some(saved) => write_file(dir, SavedSettings::FILE, saved.text().as_bytes()),
    };
    if let Some(error) = written.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(%dir, %error, "cannot save a copy of the shared settings");
    }
}
