//! Merges small parts of the log: a continuous backup writes one every few seconds.
//!
//! Files are never changed, because somebody may be reading them. So a merged part needs a name of its own: it gets one more leading
//! zero than the parts that it replaces. `log.0100000004` has the same zxid as `log.100000004`, for zkd and for Apache.
//!
//! The writer cannot decrypt what it has stored. So it keeps its last encrypted parts in memory, and merges only those.

use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Cursor, Read};

use bytes::Bytes;
use zkd_core::database::storage::txn_log::HEADER_LENGTH;

use super::encryption::AgeRecipients;
use super::manifest::{BackupPart, Manifest};
use super::objects::Objects;
use super::pack::Packer;
use super::part::{UnpackedLog, open_part};

/// The number of parts that are merged into one.
const MERGED_PARTS: usize = 32;
/// A merged part is not larger than this, in bytes.
const MERGED_BYTES_MAX: u64 = 16 << 20;

/// Merges the parts that a writer adds.
#[derive(Default)]
pub(super) struct LogMerger {
    /// The last encrypted parts: the SHA-256 of each as it is stored, and its bytes before they were encrypted.
    recent: VecDeque<(String, Bytes)>,
}

impl LogMerger {
    /// Keeps the unencrypted bytes of the last part of `manifest`.
    pub(super) fn remember(&mut self, manifest: &Manifest, unencrypted: Option<Vec<u8>>) {
        let last_parts = || manifest.log().iter().rev().take(MERGED_PARTS);
        self.recent.retain(|(sha256, _)| last_parts().any(|part| part.sha256 == *sha256));
        if let Some(part) = manifest.log().last()
            && let Some(bytes) = unencrypted
        {
            self.recent.push_back((part.sha256.clone(), bytes.into()));
        }
        while self.recent.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>() > MERGED_BYTES_MAX {
            self.recent.pop_front();
        }
    }

    /// Writes the last parts as one, if there are enough of the same kind. Returns the manifest with the new part.
    pub(super) fn merge(
        &self,
        objects: &Objects,
        folder: &str,
        manifest: &Manifest,
        recipients: &AgeRecipients,
    ) -> io::Result<Option<Manifest>> {
        let Some(parts) = manifest.log().last_chunk::<MERGED_PARTS>() else { return Ok(None) };
        let level = merge_level(&parts[0].name);
        let bytes: u64 = parts.iter().map(|part| part.bytes).sum();
        let is_readable = |part| recipients.names().is_empty() || self.unencrypted(part).is_some();
        if bytes > MERGED_BYTES_MAX || parts.iter().any(|part| merge_level(&part.name) != level || !is_readable(part)) {
            return Ok(None);
        }
        let first = &parts[0];
        let last = &parts[MERGED_PARTS - 1];
        let name = first.name.replacen("log.", "log.0", 1);
        let mut packer = Packer::new(objects.upload_small(folder, &name)?, recipients)?;
        for (index, part) in parts.iter().enumerate() {
            let packed = match self.unencrypted(part) {
                Some(bytes) => Box::new(Cursor::new(bytes)),
                None => open_part(objects, folder, part, false)?,
            };
            let mut log = UnpackedLog::new(packed, folder, part);
            if index > 0 {
                // Only the first header stays.
                io::copy(&mut (&mut log).take(HEADER_LENGTH as u64), &mut io::sink())?;
            }
            io::copy(&mut log, &mut packer)?;
        }
        let (upload, packed) = packer.finish()?;
        let merged = packed.into_part(upload.finish()?, first.after, first.first_zxid..=last.last_zxid, last.time);
        Ok(Some(manifest.with_merged(MERGED_PARTS, merged)))
    }

    fn unencrypted(&self, part: &BackupPart) -> Option<Bytes> {
        self.recent.iter().find(|(sha256, _)| *sha256 == part.sha256).map(|(_, bytes)| bytes.clone())
    }
}

/// Without the data.
impl fmt::Debug for LogMerger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogMerger").field("recent", &self.recent.len()).finish()
    }
}

/// The leading zeros in the name of a part. A merged part has more than each that it replaces.
pub(super) fn merge_level(name: &str) -> usize {
    let digits = name.trim_start_matches("log.");
    digits.len() - digits.trim_start_matches('0').len()
}
