//! Merges small parts of the log: a continuous backup writes one every few seconds.
//!
//! Files are never changed, because somebody may be reading them. So a merged part needs a name of its own: it gets one more leading
//! zero than the parts that it replaces. `log.0100000004` has the same zxid as `log.100000004`, for zkd and for Apache.

use std::io;

use super::manifest::{BackupPart, Manifest};
use super::objects::Objects;
use super::pack::Packer;
use super::part::{UnpackedLog, open_part};
use crate::database::storage::txn_log::HEADER_LENGTH;

/// The number of parts that are merged into one.
const MERGED_PARTS: usize = 32;
/// A merged part is not larger than this, in bytes.
const MERGED_BYTES_MAX: u64 = 16 << 20;

/// Writes the last parts as one, if there are enough of the same kind. Returns the manifest with the new part.
pub(super) fn merge_log(objects: &Objects, folder: &str, manifest: &Manifest) -> io::Result<Option<Manifest>> {
    let Some(parts) = manifest.log().last_chunk::<MERGED_PARTS>() else { return Ok(None) };
    let level = leading_zeros(&parts[0]);
    let bytes: u64 = parts.iter().map(|part| part.bytes).sum();
    if bytes > MERGED_BYTES_MAX || parts.iter().any(|part| leading_zeros(part) != level) {
        return Ok(None);
    }
    let (first, last) = (&parts[0], &parts[MERGED_PARTS - 1]);
    let name = first.name.replacen("log.", "log.0", 1);
    let mut packer = Packer::new(objects.upload_log(folder, &name)?);
    for (index, part) in parts.iter().enumerate() {
        let mut log = UnpackedLog::new(open_part(objects, folder, part, false)?, folder, part);
        if index > 0 {
            // Only the first header stays.
            io::copy(&mut io::Read::take(&mut log, HEADER_LENGTH as u64), &mut io::sink())?;
        }
        io::copy(&mut log, &mut packer)?;
    }
    let (upload, packed) = packer.finish()?;
    upload.finish()?;
    let merged = packed.into_part(name, first.after, (first.first_zxid, last.last_zxid), last.time);
    Ok(Some(manifest.with_merged(MERGED_PARTS, merged)))
}

fn leading_zeros(part: &BackupPart) -> usize {
    let digits = part.name.trim_start_matches("log.");
    digits.len() - digits.trim_start_matches('0').len()
}
