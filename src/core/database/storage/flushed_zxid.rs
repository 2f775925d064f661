//! The file `flushedZxid`: how far the log was flushed a moment ago. It shows that a disk has lost the end of the log.
//!
//! Unlike `lastLoggedZxid` it follows the log closely, and no write waits for it. So in a copy of a running server's directory it is
//! often newer than the log. The file names its own inode, by which a copy is recognised. A second line names that of a file
//! in `dataDir`: if that is still the original, only the logs were replaced by an older copy, which is a loss.
//!
//! The file exists from the start of a server to its orderly stop. So even without a zxid it shows that the end of the log may not
//! have been flushed.

use std::io;

use super::disk::{Dir, Disk, read_if_exists};
use super::last_logged::{LastLogged, accepted_epoch, read_last_logged};
use crate::wire::ids::{Epoch, Zxid};

/// The name of the file, which is beside the logs so that a snapshot of their volume has both in one state.
pub const FLUSHED_FILE: &str = "flushedZxid";
/// A file beside the snapshots that is written in place, and so keeps its inode.
pub const COMMITTED_FILE: &str = "committedZxid";

/// What the file tells.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Flushed {
    /// It is missing or empty, or a crash has damaged it.
    Unknown,
    /// Both directories were copied from a server that had not been stopped.
    Copied,
    /// The log was flushed this far.
    UpTo(LastLogged),
}

/// The content of an intact file.
struct FlushedRecord {
    zxid: Zxid,
    epoch: Epoch,
    /// The [`Disk::identity`] of the file into which this was written.
    identity: u64,
    /// That of [`COMMITTED_FILE`] at the time. 0.6.0 does not record it.
    beside_snapshots: Option<u64>,
}

/// The text always has the same length, so that it can be overwritten in place.
fn text(zxid: Zxid, epoch: Epoch, identity: u64) -> String {
    let fields = format!("0x{:016x} {epoch:010} {identity:020}", zxid.0);
    format!("{fields} {:08x}\n", crc32fast::hash(fields.as_bytes()))
}

fn parse(found: &str) -> Option<FlushedRecord> {
    let (found, second_line) = found.split_at(found.find('\n')? + 1);
    let mut fields = found.split(' ');
    let zxid: Zxid = fields.next()?.parse().ok()?;
    let epoch: Epoch = fields.next()?.parse().ok()?;
    let identity: u64 = fields.next()?.parse().ok()?;
    // This compares the checksum too.
    if found != text(zxid, epoch, identity) {
        return None;
    }
    Some(FlushedRecord { zxid, epoch, identity, beside_snapshots: second_line.trim_end().parse().ok() })
}

pub(crate) fn read_flushed(disk: &dyn Disk) -> io::Result<Flushed> {
    let bytes = read_if_exists(disk, Dir::Logs, FLUSHED_FILE)?.unwrap_or_default();
    let Some(record) = parse(&String::from_utf8_lossy(&bytes)) else { return Ok(Flushed::Unknown) };
    if record.identity != disk.identity(Dir::Logs, FLUSHED_FILE)? {
        let found = disk.identity(Dir::Snapshots, COMMITTED_FILE).ok();
        let is_data_dir_original = found.is_some() && found == record.beside_snapshots;
        return Ok(if is_data_dir_original { Flushed::Unknown } else { Flushed::Copied });
    }
    Ok(Flushed::UpTo(LastLogged { zxid: record.zxid, epoch: record.epoch, data_log_dir: String::new() }))
}

/// Whether the server was interrupted, and neither this file nor `lastLoggedZxid` records a flush of a txn after `last`. Without
/// the file nothing shows how far the log was flushed, as in the directories of an Apache server, so all of it counts as flushed.
pub(super) fn may_be_unflushed_after(disk: &dyn Disk, last: Zxid) -> io::Result<bool> {
    let was_interrupted = read_if_exists(disk, Dir::Logs, FLUSHED_FILE)?.is_some();
    Ok(was_interrupted && last_recorded(disk)?.is_none_or(|zxid| zxid <= last))
}

/// The last txn that this file or `lastLoggedZxid` names, also in a copy.
pub(crate) fn last_recorded(disk: &dyn Disk) -> io::Result<Option<Zxid>> {
    let bytes = read_if_exists(disk, Dir::Logs, FLUSHED_FILE)?.unwrap_or_default();
    let flushed = parse(&String::from_utf8_lossy(&bytes)).map(|record| record.zxid);
    let logged = read_last_logged(disk)?.last.map(|logged| logged.zxid);
    Ok(flushed.max(logged))
}

/// Creates the file if it is missing, so that it survives a power cut. A server calls this before it appends to the log, and only if
/// the log is intact: afterwards, a hole that `lastLoggedZxid` does not cover passes for an interrupted write.
///
/// # Errors
/// Disk errors.
pub fn create_flushed(disk: &dyn Disk) -> io::Result<()> {
    if disk.size(Dir::Logs, FLUSHED_FILE).is_err() {
        disk.overwrite(Dir::Logs, FLUSHED_FILE, b"")?;
    }
    disk.sync_dir(Dir::Logs)
}

/// Removes the zxid from the file, if there is one.
pub(super) fn clear_flushed(disk: &dyn Disk) -> io::Result<()> {
    match disk.truncate(Dir::Logs, FLUSHED_FILE, 0) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        cleared => cleared,
    }
}

/// Records that everything up to `zxid` is on stable storage.
///
/// # Errors
/// Disk errors.
pub fn write_flushed(disk: &dyn Disk, zxid: Zxid) -> io::Result<()> {
    if zxid <= Zxid::ZERO {
        return Ok(());
    }
    if !disk.can_overwrite(Dir::Logs, FLUSHED_FILE) {
        disk.overwrite(Dir::Logs, FLUSHED_FILE, b"")?;
    }
    let identity = disk.identity(Dir::Logs, FLUSHED_FILE)?;
    let epoch = accepted_epoch(disk)?.max(zxid.epoch());
    let beside_snapshots = disk.identity(Dir::Snapshots, COMMITTED_FILE).unwrap_or_default();
    let lines = format!("{}{beside_snapshots:020}\n", text(zxid, epoch, identity));
    disk.overwrite(Dir::Logs, FLUSHED_FILE, lines.as_bytes())
}
