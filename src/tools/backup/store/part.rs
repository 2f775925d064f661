//! Reads the files of a backup, and rejects those that are missing, truncated or modified.

use std::collections::HashMap;
use std::io::{self, Cursor, ErrorKind, Read};

use flate2::read::GzDecoder;
use sha2::{Digest, Sha256};

use super::encryption::AGE_SUFFIX;
use super::manifest::BackupPart;
use super::objects::{Backend, Objects};

/// A part up to this length is kept in memory while it is read, in bytes. A longer one is read twice.
const WHOLE_BYTES_MAX: u64 = 16 << 20;
const MISSING: &str = "the file is missing";

/// Opens a file of a backup, decrypted but still compressed. No byte is returned before the whole file was checked, unless `checked`
/// says that this was done before.
///
/// All errors name the file.
pub(super) fn open_part(
    objects: &Objects,
    folder: &str,
    part: &BackupPart,
    checked: bool,
) -> io::Result<Box<dyn Read + Send>> {
    let file = open_stored(objects, folder, part, checked)?;
    if !part.name.ends_with(AGE_SUFFIX) {
        return Ok(file);
    }
    let name = format!("{folder}/{}", part.name);
    let source = objects.identities.decrypt(file).map_err(|error| blame(&name, "it cannot be decrypted", error))?;
    Ok(Box::new(DecryptedFile { source, name }))
}

fn open_stored(objects: &Objects, folder: &str, part: &BackupPart, checked: bool) -> io::Result<Box<dyn Read + Send>> {
    let mut file = CheckedFile::open(objects, folder, part)?;
    if checked {
        return Ok(Box::new(file));
    }
    if part.bytes <= WHOLE_BYTES_MAX {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        return Ok(Box::new(Cursor::new(bytes)));
    }
    io::copy(&mut file, &mut io::sink())?;
    Ok(Box::new(CheckedFile::open(objects, folder, part)?))
}

/// Reads a whole file and checks it. `progress` gets the number of bytes after each step.
pub(super) fn check_part(
    objects: &Objects,
    folder: &str,
    part: &BackupPart,
    progress: &mut dyn FnMut(u64) -> io::Result<()>,
) -> io::Result<()> {
    let mut file = CheckedFile::open(objects, folder, part)?;
    let mut piece = vec![0; 256 << 10];
    loop {
        match file.read(&mut piece)? {
            0 => return Ok(()),
            count => progress(count as u64)?,
        }
    }
}

/// A file of a backup is known to be missing or changed. A store that fails or is slow never causes this.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Damage(String);

impl Damage {
    fn new(name: &str, why: impl std::fmt::Display) -> Self {
        Self(format!("{name} is damaged: {why}"))
    }

    /// The backup in this folder may be sound, but no restore could read it now.
    pub(super) fn archived(folder: &str) -> Self {
        Self(format!("the backup {folder} is in an archive class, so its checksums cannot be verified"))
    }

    /// The damage that an error of reading a part reports, if any.
    pub(super) fn reported_by(error: &io::Error) -> Option<Self> {
        let is_of_part = error.get_ref().is_some_and(|inner| inner.is::<PartError>());
        let is_damage = is_of_part && error.kind() == ErrorKind::InvalidData;
        is_damage.then(|| Self(error.to_string()))
    }
}

/// The first of `parts` that is missing or has the wrong length. No file is read.
pub(super) fn find_damage(objects: &Objects, folder: &str, parts: &[BackupPart]) -> io::Result<Option<Damage>> {
    let listed = match objects.backend {
        // One listing saves a request for each file.
        Backend::Bucket(_) => objects.files(folder).map_err(|error| cannot_read(folder, &error))?,
        Backend::Directory(_) => Vec::new(),
    };
    let listed: HashMap<_, _> = listed.into_iter().map(|file| (file.name, file.bytes)).collect();
    for part in parts {
        if listed.get(&part.name) == Some(&part.bytes) {
            continue;
        }
        // With some providers a listing lags behind the writes, so it does not prove damage.
        let name = format!("{folder}/{}", part.name);
        match objects.size(folder, &part.name).map_err(|error| cannot_read(&name, &error))? {
            None => return Ok(Some(Damage::new(&name, MISSING))),
            Some(size) if size != part.bytes => return Ok(Some(Damage::new(&name, wrong_size(size, part)))),
            Some(_) => {}
        }
    }
    Ok(None)
}

fn wrong_size(size: u64, part: &BackupPart) -> String {
    format!("it has {size} bytes instead of {}", part.bytes)
}

fn cannot_read(name: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot read {name}: {error}"))
}

/// Compares length and checksum of a file while it is read. The last bytes are returned only if both are right.
struct CheckedFile {
    source: Box<dyn Read + Send>,
    /// With the folder.
    name: String,
    bytes: u64,
    sha256: String,
    read: u64,
    hash: Sha256,
}

impl CheckedFile {
    fn open(objects: &Objects, folder: &str, part: &BackupPart) -> io::Result<Self> {
        let name = format!("{folder}/{}", part.name);
        let (size, source) = objects.read(folder, &part.name).map_err(|error| match error.kind() {
            // Not `NotFound`: to the users of a disk, that means that the file was never written.
            ErrorKind::NotFound => damaged(&name, MISSING),
            _ => cannot_read(&name, &error),
        })?;
        if size != part.bytes {
            return Err(damaged(&name, wrong_size(size, part)));
        }
        let bytes = part.bytes;
        let sha256 = part.sha256.clone();
        Ok(Self { source, name, bytes, sha256, read: 0, hash: Sha256::new() })
    }
}

impl Read for CheckedFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.read == self.bytes || out.is_empty() {
            return Ok(0);
        }
        let left = usize::try_from(self.bytes - self.read).unwrap_or(usize::MAX);
        let room = out.len().min(left);
        let count = self.source.read(&mut out[..room]).map_err(|error| match error.kind() {
            ErrorKind::Interrupted => error,
            kind => io::Error::new(kind, PartError(format!("cannot read {}: {error}", self.name))),
        })?;
        if count == 0 {
            return Err(damaged(&self.name, format!("it ends after {} of {} bytes", self.read, self.bytes)));
        }
        self.read += count as u64;
        self.hash.update(&out[..count]);
        if self.read == self.bytes {
            let found = hex::encode(self.hash.finalize_reset());
            if found != self.sha256 {
                return Err(damaged(&self.name, format!("its SHA-256 is {found} instead of {}", self.sha256)));
            }
        }
        Ok(count)
    }
}

/// Adds the name of the file to the errors of decryption.
struct DecryptedFile {
    source: Box<dyn Read + Send>,
    /// With the folder.
    name: String,
}

impl Read for DecryptedFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.source.read(out).map_err(|error| blame(&self.name, "it cannot be decrypted", error))
    }
}

/// Unpacks a part of the log.
pub(super) struct UnpackedLog {
    decoder: GzDecoder<Box<dyn Read + Send>>,
    /// With the folder.
    name: String,
    bytes: u64,
    read: u64,
}

impl UnpackedLog {
    pub(super) fn new(packed: Box<dyn Read + Send>, folder: &str, part: &BackupPart) -> Self {
        let name = format!("{folder}/{}", part.name);
        Self { decoder: GzDecoder::new(packed), name, bytes: part.unpacked_bytes, read: 0 }
    }
}

impl Read for UnpackedLog {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.decoder.read(out).map_err(|error| blame(&self.name, "it cannot be unpacked", error))?;
        self.read += count as u64;
        let is_at_end = count == 0 && !out.is_empty();
        let ends_early = is_at_end && self.read < self.bytes;
        if self.read > self.bytes || ends_early {
            return Err(damaged(&self.name, format!("it does not unpack to {} bytes", self.bytes)));
        }
        Ok(count)
    }
}

/// An error that names its file. A decoder passes it on as it is: a lost connection is no damage.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct PartError(String);

/// Reports the error of a decoder as damage, unless it comes from the decoder's source.
fn blame(name: &str, what: &str, error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::Interrupted || error.get_ref().is_some_and(|inner| inner.is::<PartError>()) {
        return error;
    }
    damaged(name, format!("{what}: {error}"))
}

fn damaged(name: &str, why: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, PartError(Damage::new(name, why).0))
}
