//! Reads and writes the file in which a server keeps the last intact shared settings.

use std::io::{self, Write};
use std::path::Path;

use crate::database::auth::SavedSettings;
use crate::disk::NewFile;

pub(super) fn read(dir: &Path) -> Option<SavedSettings> {
    let file = dir.join(SavedSettings::FILE);
    let read = std::fs::read(&file)
        .and_then(|bytes| SavedSettings::parse(&bytes).ok_or_else(|| io::Error::other("it is damaged")));
    if let Some(error) = read.as_ref().err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(file = %file.display(), %error, "cannot read the copy of the shared settings; those in the database apply");
    }
    read.ok()
}

/// `None` removes the file.
pub(super) fn write(dir: &Path, saved: Option<&SavedSettings>) {
    let written = match saved {
        None => std::fs::remove_file(dir.join(SavedSettings::FILE)),
        Some(saved) => NewFile::create(dir, SavedSettings::FILE).and_then(|mut file| {
            file.write_all(saved.text().as_bytes())?;
            file.finish().map(drop)
        }),
    };
    if let Some(error) = written.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(dir = %dir.display(), %error, "cannot save a copy of the shared settings");
    }
}
