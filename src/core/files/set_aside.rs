//! The directories in `version-2` that keep what a server gives up: `damaged.TIME` has the files that a repair or a suspect tree
//! has replaced, and `discarded.TIME` has the txns that a leader lacks.
//!
//! No server reads them. They are kept for the operator, as far as the volume can spare the space.

use std::cmp::Reverse;
use std::io::{self, ErrorKind, Read};

use tracing::{info, warn};

use super::ServerDisk;
use super::truncate::Truncation;
use crate::database::storage::last_logged::remove_last_logged;
use crate::database::storage::log_files::{LogFile, LogWalk, list_logs};
use crate::database::storage::snapshot_files::list_snapshots;
use crate::database::storage::txn_log::{put_header, put_record};
use crate::database::storage::{Dir, Disk};
use crate::time::WallTime;
use crate::wire::ids::Zxid;
use crate::wire::jute::RECORD_BYTES_MAX;

/// A kind of directory.
#[derive(Clone, Copy)]
struct Kind {
    prefix: &'static str,
    /// So many of the newest are kept.
    count_max: usize,
}

const DAMAGED: Kind = Kind { prefix: "damaged.", count_max: 3 };
/// Most of these are small, and an ordinary change of the leader can make one.
const DISCARDED: Kind = Kind { prefix: "discarded.", count_max: 20 };
/// The files of one kind take at most the size of their volume divided by this.
const VOLUME_SHARE: u64 = 10;
/// The kept files take at most the space that would be free without them, divided by this.
const FREE_SHARE: u64 = 4;
/// The zeros at the end of a log are removed in blocks of this size, bytes.
const PADDING_BLOCK: u64 = 64 << 10;

/// A snapshot or a log.
struct DataFile {
    dir: Dir,
    zxid: Zxid,
    name: String,
}

/// The logs, oldest first, and then the snapshots.
fn data_files(disk: &dyn Disk) -> io::Result<Vec<DataFile>> {
    let logs = list_logs(disk)?.into_iter().map(|file| DataFile { dir: Dir::Logs, zxid: file.zxid, name: file.name });
    let snapshots = list_snapshots(disk)?.into_iter();
    Ok(logs.chain(snapshots.map(|file| DataFile { dir: Dir::Snapshots, zxid: file.zxid, name: file.name })).collect())
}

impl Kind {
    fn time_of(self, name: &str) -> Option<i64> {
        name.strip_prefix(self.prefix)?.parse().ok()
    }

    /// The newest directory's files are kept first, so its name must be the highest even if the clock was set back.
    fn new_name(self, disk: &dyn Disk, wall: WallTime) -> io::Result<String> {
        let names = [disk.names(Dir::Snapshots)?, disk.names(Dir::Logs)?].concat();
        let after_others = names.iter().filter_map(|name| self.time_of(name)?.checked_add(1));
        Ok(format!("{}{}", self.prefix, after_others.fold(wall.unix_millis(), i64::max)))
    }
}

/// Moves all snapshots and logs out of the way.
pub(super) fn set_aside(disk: &impl ServerDisk, wall: WallTime) -> io::Result<()> {
    let directory = &DAMAGED.new_name(disk, wall)?;
    remove_last_logged(disk)?;
    for DataFile { dir, name, .. } in data_files(disk)? {
        match disk.move_into(dir, &name, &disk.subdirectory(dir, directory)?) {
            // It was purged meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            moved => moved?,
        }
    }
    disk.sync_dir(Dir::Logs)?;
    disk.sync_dir(Dir::Snapshots)?;
    info!(directory, "moved the old snapshots and logs to a subdirectory of version-2");
    limit_sizes(disk, DAMAGED);
    Ok(())
}

/// Keeps the files from before the newest snapshot out of the purge's reach. That snapshot is a leader's suspect tree, so they may
/// be the only right copy.
pub(super) fn keep_replaced(disk: &impl ServerDisk, wall: WallTime) -> io::Result<()> {
    let newest = list_snapshots(disk)?.first().map_or(Zxid::ZERO, |file| file.zxid);
    let mut replaced = data_files(disk)?;
    replaced.retain(|file| file.zxid < newest);
    let was_empty = replaced.iter().all(|file| file.zxid == Zxid::ZERO);
    if was_empty {
        return Ok(());
    }
    let directory = &DAMAGED.new_name(disk, wall)?;
    for DataFile { dir, name, .. } in replaced {
        disk.link_into(dir, &name, &disk.subdirectory(dir, directory)?)?;
    }
    info!(directory, "kept the old snapshots and logs in a subdirectory of version-2");
    limit_sizes(disk, DAMAGED);
    Ok(())
}

/// Keeps what `plan` is about to remove above `zxid`. Those txns may have been acknowledged a moment before a crash, and the leader
/// lacks them only because other members have lost their disks. This server cannot tell.
pub(super) fn keep_discarded(disk: &impl ServerDisk, plan: &Truncation, zxid: Zxid, wall: WallTime) -> io::Result<()> {
    if *plan == Truncation::default() {
        return Ok(());
    }
    let directory = &DISCARDED.new_name(disk, wall)?;
    let logs = disk.subdirectory(Dir::Logs, directory)?;
    if let Some(file) = plan.cut.as_ref().and_then(|(name, _)| LogFile::parse(name)) {
        copy_txns_after(disk, file, zxid, &logs)?;
    }
    for name in &plan.logs {
        disk.link_into(Dir::Logs, name, &logs)?;
    }
    logs.sync_dir(Dir::Logs)?;
    for name in plan.snapshots.iter().chain(&plan.covers) {
        let snapshots = disk.subdirectory(Dir::Snapshots, directory)?;
        disk.link_into(Dir::Snapshots, name, &snapshots)?;
        snapshots.sync_dir(Dir::Snapshots)?;
    }
    info!(directory, "kept the txns that the leader does not have in a subdirectory of version-2");
    limit_sizes(disk, DISCARDED);
    Ok(())
}

/// Copies the end of a log, up to any damage. A link would make the truncation copy all the rest of it.
fn copy_txns_after(disk: &dyn Disk, file: LogFile, zxid: Zxid, to: &dyn Disk) -> io::Result<()> {
    let files = [file];
    let mut walk = LogWalk::new(disk, &files, zxid, RECORD_BYTES_MAX);
    let Ok(Some(first)) = walk.advance() else { return Ok(()) };
    let mut bytes = Vec::new();
    put_header(&mut bytes);
    let copied = to.replace(Dir::Logs, &LogFile::new(first).name, &mut |out| {
        loop {
            put_record(&mut bytes, walk.body());
            out.write_all(&std::mem::take(&mut bytes))?;
            let Ok(Some(_)) = walk.advance() else { return Ok(()) };
        }
    });
    copied.map(drop)
}

fn limit_sizes(disk: &impl ServerDisk, kind: Kind) {
    for dir in [Dir::Logs, Dir::Snapshots] {
        if let Err(error) = limit_size(disk, dir, kind) {
            warn!(
                %error, directory = %disk.describe(dir, ""),
                "cannot limit the size of the subdirectories damaged.* and discarded.*; remove them if space gets short"
            );
        }
    }
}

/// Keeps each file that still fits, from the newest file of the newest directory on, and removes the others.
fn limit_size(disk: &impl ServerDisk, dir: Dir, kind: Kind) -> io::Result<()> {
    let mut names = disk.names(dir)?;
    names.retain(|name| kind.time_of(name).is_some());
    names.sort_by_key(|name| Reverse(kind.time_of(name)));
    let directories = names.iter().map(|name| disk.subdirectory(dir, name)).collect::<io::Result<Vec<_>>>()?;
    let mut kept = Vec::new();
    for (age, directory) in directories.iter().enumerate() {
        let mut files = data_files(directory)?;
        files.sort_by_key(|file| Reverse(file.zxid));
        for DataFile { name, .. } in files {
            if age < kind.count_max {
                kept.push((remove_padding(directory, &name)?, directory, name));
            } else {
                directory.remove(dir, &name)?;
            }
        }
    }
    // Waiting until removed files are freed can delay writes. But this runs only while a member joins a leader.
    let space = disk.space(dir)?;
    let used: u64 = kept.iter().map(|(bytes, ..)| bytes).sum();
    let free_without_files = space.free_bytes.saturating_add(used);
    let mut room = (space.total_bytes / VOLUME_SHARE).min(free_without_files / FREE_SHARE);
    for (bytes, directory, name) in kept {
        if bytes <= room {
            room -= bytes;
        } else {
            info!(file = %directory.describe(dir, &name), bytes, "removing a file that was set aside, to save space");
            directory.remove(dir, &name)?;
        }
    }
    for name in names {
        let _not_empty = disk.remove_subdirectory(dir, &name);
    }
    Ok(())
}

/// Truncates the preallocated zeros at the end of a log, unless a copy shares the file. Returns the size of the file.
fn remove_padding(directory: &dyn Disk, name: &str) -> io::Result<u64> {
    let mut size = directory.size(Dir::Logs, name)?;
    if LogFile::parse(name).is_none() || !directory.can_overwrite(Dir::Logs, name) {
        return Ok(size);
    }
    let zeros = vec![0; PADDING_BLOCK as usize];
    let mut block = zeros.clone();
    while let Some(before) = size.checked_sub(PADDING_BLOCK)
        && directory.open(Dir::Logs, name, before)?.read_exact(&mut block).is_ok()
        && block == zeros
    {
        size = before;
    }
    directory.truncate(Dir::Logs, name, size)?;
    Ok(size)
}
