//! The manifest of a backup: its files, with their lengths and checksums.

use std::fmt::Display;
use std::str::FromStr;

use jiff::Timestamp;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use zkd_core::config::Compression;
use zkd_core::database::storage::log_files::LogFile;
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_core::wire::ids::Zxid;

use super::clock::ClockStep;
use super::encryption::{AGE_SUFFIX, RECIPIENTS_MAX};
use super::evidence::{SnapshotSource, Witness};

/// The name of the manifest in the folder of a backup.
pub(crate) const MANIFEST: &str = "manifest.json";
/// A longer manifest is refused, in bytes. It is enough for 100,000 files.
pub(super) const MANIFEST_BYTES_MAX: u64 = 32 << 20;
/// The newest format that this version reads, and the one that it writes.
const FORMAT: u64 = 3;

/// What belongs to a backup: a snapshot, and the parts of the log after it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    format: u64,
    /// The address of the server that was asked.
    pub server: String,
    /// The names of the members when it was last written. Before format 3, only `server` is known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) members: Vec<String>,
    /// The identity that those members have reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ensemble_id: Option<String>,
    /// When the backup was begun, by the clock of the host that backs up.
    #[serde(with = "as_text")]
    pub created: Timestamp,
    /// Takes the place of `created` in the [order](Self::order), if an earlier backup has a later time.
    #[serde(with = "as_optional_text", default, skip_serializing_if = "Option::is_none")]
    pub(super) sorts_at: Option<Timestamp>,
    /// Whether the server doubted the tree in the snapshot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_suspect: bool,
    /// Where the times of the txns go back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) clock_steps: Vec<ClockStep>,
    /// The ID that all backups of one ensemble share. It is empty in a location that began with format 1.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) ensemble: String,
    /// The name of the backup before this one, if no txn lies between its end and this snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continues: Option<String>,
    /// The last time at which the servers had no txn that this backup lacks, by the clock of the host that backs up.
    #[serde(with = "as_optional_text", default, skip_serializing_if = "Option::is_none")]
    pub(super) complete_until: Option<Timestamp>,
    /// The fingerprint of the txn at [`log_end`](Self::log_end), if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_txn: Option<String>,
    /// The server's file from which the snapshot was copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_source: Option<SnapshotSource>,
    /// `None` in a backup that began with format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) witnesses: Option<Vec<Witness>>,
    /// The public keys to which all files are encrypted, sorted. Empty if they are not encrypted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
    /// The snapshot, and then the log in its order.
    files: Vec<BackupPart>,
}

/// A file of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupPart {
    /// The name in the folder of the backup.
    pub name: String,
    /// The length in bytes.
    pub bytes: u64,
    /// The length of the unpacked file in bytes.
    pub unpacked_bytes: u64,
    /// The SHA-256 of the file as it is stored, in hexadecimal digits.
    pub sha256: String,
    /// For a part of the log: the txn after which it follows. Between two epochs the zxids do not show a gap.
    #[serde(with = "as_optional_text", default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Zxid>,
    /// The first txn, or that in the name of the snapshot.
    #[serde(with = "as_text")]
    pub first_zxid: Zxid,
    /// The last txn whose effects the file has.
    #[serde(with = "as_text")]
    pub last_zxid: Zxid,
    /// When the leader made the last txn. For a snapshot whose last txn is not known: when the snapshot was made.
    #[serde(with = "as_text")]
    pub time: Timestamp,
}

/// Why a manifest cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// A later version has written it.
    #[error("it has format {0}, and this version of zkd reads formats up to {FORMAT}; use a newer zkd")]
    Newer(u64),
    /// It is not valid JSON, or has unexpected fields.
    #[error("it cannot be parsed: {0}")]
    Json(#[from] serde_json::Error),
    /// The files do not make a backup.
    #[error("{0}")]
    Files(String),
}

impl Manifest {
    /// The manifest of a new backup, which has only a snapshot.
    #[must_use]
    pub fn new(server: &str, created: Timestamp, snapshot: BackupPart) -> Self {
        Self {
            format: FORMAT,
            server: server.to_owned(),
            members: Vec::new(),
            ensemble_id: None,
            created,
            sorts_at: None,
            is_suspect: false,
            clock_steps: Vec::new(),
            ensemble: String::new(),
            continues: None,
            complete_until: None,
            last_txn: None,
            snapshot_source: None,
            witnesses: None,
            recipients: Vec::new(),
            files: vec![snapshot],
        }
    }

    /// Grows from each backup of a location to the next, whatever the clock does. It is no time at which anything has happened.
    pub(super) fn order(&self) -> Timestamp {
        self.sorts_at.unwrap_or(self.created)
    }

    /// A copy to make changes in, which has the current format.
    pub(super) fn next_version(&self) -> Self {
        Self { format: FORMAT, ..self.clone() }
    }

    /// Adds the next part of the log.
    ///
    /// # Panics
    /// If it does not follow after [`log_end`](Self::log_end).
    pub fn add(&mut self, part: BackupPart) {
        assert!(part.after == Some(self.log_end()), "{} does not follow {}", part.name, self.log_end());
        self.files.push(part);
    }

    /// The same with one part instead of the last `count` ones.
    pub(super) fn with_merged(&self, count: usize, merged: BackupPart) -> Self {
        let mut manifest = self.clone();
        manifest.files.truncate(self.files.len() - count);
        manifest.add(merged);
        manifest
    }

    /// Parses a manifest and checks that its files follow one another.
    ///
    /// # Errors
    /// See [`ManifestError`].
    pub fn parse(text: &[u8]) -> Result<Self, ManifestError> {
        #[derive(Deserialize)]
        struct Format {
            format: u64,
        }
        // Parse only the format number first: a later format may have different fields.
        let Format { format } = serde_json::from_slice(text)?;
        if format > FORMAT {
            return Err(ManifestError::Newer(format));
        }
        let manifest: Self = serde_json::from_slice(text)?;
        manifest.check().map_err(ManifestError::Files)?;
        Ok(manifest)
    }

    /// The text of the file.
    #[must_use]
    pub fn to_text(&self) -> Vec<u8> {
        // Fails only for maps whose keys are not strings.
        let mut text = serde_json::to_vec_pretty(self).unwrap_or_default();
        text.push(b'\n');
        text
    }

    fn check(&self) -> Result<(), String> {
        if self.format == 0 {
            return Err(format!("there is no format {}", self.format));
        }
        let Some((snapshot, log)) = self.files.split_first() else { return Err("it lists no files".to_owned()) };
        for part in &self.files {
            part.check()?;
            let is_encrypted = part.name.ends_with(AGE_SUFFIX);
            let has_recipients = !self.recipients.is_empty();
            if is_encrypted != has_recipients {
                return Err(format!("the name {:?} does not match the list of recipients", part.name));
            }
        }
        let is_key = |name: &String| name.starts_with("age1") && name.bytes().all(|b| b.is_ascii_alphanumeric());
        if self.recipients.len() > RECIPIENTS_MAX || !self.recipients.iter().all(is_key) {
            return Err("its recipients are not public keys of age".to_owned());
        }
        let named = SnapshotFile::parse(snapshot.decrypted_name()).filter(|file| file.compression == Compression::Gz);
        if named.is_none_or(|file| file.zxid != snapshot.first_zxid) || snapshot.after.is_some() {
            return Err(format!("{:?} is not the name of its snapshot", snapshot.name));
        }
        let mut last = snapshot.first_zxid;
        for part in log {
            let named = part.log_name().and_then(LogFile::parse);
            if named.is_none_or(|file| file.zxid != part.first_zxid) {
                return Err(format!("{:?} is not the name of a log that begins with {}", part.name, part.first_zxid));
            }
            if part.after != Some(last) || part.first_zxid <= last {
                return Err(format!("{} does not follow {last}", part.name));
            }
            last = part.last_zxid;
        }
        Ok(())
    }

    /// All files: the snapshot first.
    #[must_use]
    pub fn files(&self) -> &[BackupPart] {
        &self.files
    }

    /// The snapshot. There is always one.
    #[must_use]
    pub fn snapshot(&self) -> &BackupPart {
        &self.files[0]
    }

    /// The log, in its order.
    #[must_use]
    pub fn log(&self) -> &[BackupPart] {
        &self.files[1..]
    }

    /// The txn after which the next part of the log starts.
    #[must_use]
    pub fn log_end(&self) -> Zxid {
        self.log().last().map_or_else(|| self.snapshot().first_zxid, |part| part.last_zxid)
    }
}

impl BackupPart {
    fn check(&self) -> Result<(), String> {
        let is_digest = self.sha256.len() == 64 && self.sha256.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        if !is_digest {
            return Err(format!("{:?} has no SHA-256", self.name));
        }
        if self.first_zxid < Zxid::ZERO || self.last_zxid < self.first_zxid {
            return Err(format!("{:?} cannot have the txns {} to {}", self.name, self.first_zxid, self.last_zxid));
        }
        Ok(())
    }

    /// The name without `.age`.
    pub(super) fn decrypted_name(&self) -> &str {
        self.name.strip_suffix(AGE_SUFFIX).unwrap_or(&self.name)
    }

    /// The name of the unpacked file, if this is a part of the log.
    pub(super) fn log_name(&self) -> Option<&str> {
        self.decrypted_name().strip_suffix(Compression::Gz.suffix()).filter(|name| name.starts_with("log."))
    }
}

/// Zxids as `0x100000003`, times as `2026-12-20T10:15:00.123Z`.
pub(super) mod as_text {
    use super::*;

    pub(crate) fn serialize<T: Display, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: FromStr<Err: Display>,
        D: Deserializer<'de>,
    {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

mod as_optional_text {
    use super::*;

    pub(super) fn serialize<T: Display, S: Serializer>(value: &Option<T>, serializer: S) -> Result<S::Ok, S::Error> {
        value.as_ref().map(T::to_string).serialize(serializer)
    }

    pub(super) fn deserialize<'de, T, D>(deserializer: D) -> Result<Option<T>, D::Error>
    where
        T: FromStr<Err: Display>,
        D: Deserializer<'de>,
    {
        as_text::deserialize(deserializer).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A part with a made-up checksum.
    fn part(name: &str, after: Option<i64>, first: i64, last: i64) -> BackupPart {
        BackupPart {
            name: name.to_owned(),
            bytes: 10,
            unpacked_bytes: 20,
            sha256: "0".repeat(64),
            after: after.map(Zxid),
            first_zxid: Zxid(first),
            last_zxid: Zxid(last),
            time: Timestamp::UNIX_EPOCH,
        }
    }

    fn manifest(log: Vec<BackupPart>) -> Manifest {
        let mut manifest = Manifest::new("localhost:8080", Timestamp::UNIX_EPOCH, part("snapshot.5.gz", None, 5, 5));
        manifest.files.extend(log);
        manifest
    }

    #[test]
    fn a_manifest_is_read_as_it_was_written() {
        let written = manifest(vec![part("log.6.gz", Some(5), 6, 8), part("log.09.gz", Some(8), 9, 9)]);
        let read = Manifest::parse(&written.to_text()).expect("what we wrote");
        assert_eq!(read, written);
        assert_eq!((read.log_end(), read.log().len()), (Zxid(9), 2));
    }

    #[test]
    fn files_that_do_not_follow_each_other_are_refused() {
        for log in [
            part("log.7.gz", Some(6), 7, 8),
            part("log.6.gz", None, 6, 8),
            part("log.6.gz", Some(5), 7, 8),
            part("log.6", Some(5), 6, 8),
            part("log.6.gz", Some(5), 6, 4),
            part("../log.6.gz", Some(5), 6, 8),
            part("log.5.gz", Some(5), 5, 8),
            part("snapshot.6.gz", Some(5), 6, 8),
        ] {
            let text = manifest(vec![log.clone()]).to_text();
            assert!(matches!(Manifest::parse(&text), Err(ManifestError::Files(_))), "{log:?}");
        }
        let mut empty = manifest(Vec::new());
        empty.files.clear();
        assert!(Manifest::parse(&empty.to_text()).is_err());
    }

    #[test]
    fn another_format_or_unknown_fields_are_refused() {
        let error = Manifest::parse(br#"{"format": 4, "layers": []}"#).expect_err("too new");
        assert!(matches!(error, ManifestError::Newer(4)));
        let text = String::from_utf8(manifest(Vec::new()).to_text()).expect("text");
        for (old, new) in [
            ("\"format\": 3", "\"format\": 0"),
            ("\"server\"", "\"servers\""),
            ("\"0x5\"", "\"5\""),
            ("\"0x5\"", "\"0x-5\""),
            ("1970-", "x-"),
            ("0000000000", "000000000"),
        ] {
            assert!(text.contains(old), "{old}");
            assert!(Manifest::parse(text.replace(old, new).as_bytes()).is_err(), "{old}");
        }
    }
}
