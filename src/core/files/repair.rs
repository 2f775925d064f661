//! The steps of a repair, and the directories `version-2/damaged.TIME` into which it moves the old snapshots and logs. They also keep
//! those that a suspect tree has replaced.
//!
//! No server reads them. They are kept for the operator, as far as the volume can spare the space.

use std::cmp::Reverse;
use std::io::{self, ErrorKind, Read};

use tracing::{info, warn};

use super::{ServerDisk, ServerFiles, SharedDisk, suspect_tree};
use crate::database::storage::disk::write_text;
use crate::database::storage::epochs::EpochFile;
use crate::database::storage::flushed_zxid::create_flushed;
use crate::database::storage::last_logged::remove_last_logged;
use crate::database::storage::log_files::{LogFile, list_logs};
use crate::database::storage::repair::{REPAIR_MARKER, RepairStep};
use crate::database::storage::snapshot_files::list_snapshots;
use crate::database::storage::{Dir, Disk};
use crate::time::WallTime;
use crate::wire::ids::Zxid;

const PREFIX: &str = "damaged.";
/// The files of this many repairs are kept at most.
const REPAIRS_KEPT: usize = 3;
/// The kept files take at most the size of their volume divided by this.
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

impl<D: SharedDisk> ServerFiles<D> {
    pub(super) fn repair(&self, step: &RepairStep, wall: WallTime) -> io::Result<()> {
        let disk = &*self.disk;
        match step {
            RepairStep::Begin(history, accepted) => {
                write_text(
                    disk,
                    REPAIR_MARKER,
                    "This server is getting its database from a leader. Its files are incomplete.\n",
                )?;
                history.save(disk)?;
                write_text(disk, EpochFile::Accepted.name(), &accepted.to_string())
            }
            RepairStep::SetAside => self.while_removing(|| set_aside(disk, wall)),
            RepairStep::Finish => {
                create_flushed(disk)?;
                suspect_tree::record(disk, false)?;
                remove_marker(disk)
            }
            RepairStep::KeepReplaced => {
                if let Err(error) = keep_replaced(disk, wall) {
                    warn!(%error, "cannot keep the old snapshots and logs; copy version-2 before a purge removes them");
                }
                Ok(())
            }
        }
    }
}

pub(super) fn remove_marker(disk: &dyn Disk) -> io::Result<()> {
    match disk.remove(Dir::Snapshots, REPAIR_MARKER) {
        Ok(()) => disk.sync_dir(Dir::Snapshots),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// The time in the name of a repair's directory.
fn time_of(name: &str) -> Option<i64> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

/// The newest repair's files are kept first, so its name must be the highest even if the clock was set back.
fn new_directory_name(disk: &dyn Disk, wall: WallTime) -> io::Result<String> {
    let names = [disk.names(Dir::Snapshots)?, disk.names(Dir::Logs)?].concat();
    let after_others = names.iter().filter_map(|name| time_of(name)?.checked_add(1));
    Ok(format!("{PREFIX}{}", after_others.fold(wall.unix_millis(), i64::max)))
}

fn set_aside(disk: &impl ServerDisk, wall: WallTime) -> io::Result<()> {
    let directory = &new_directory_name(disk, wall)?;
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
    limit_sizes(disk);
    Ok(())
}

/// Keeps the files from before the newest snapshot out of the purge's reach. That snapshot is a leader's suspect tree, so they may
/// be the only right copy.
fn keep_replaced(disk: &impl ServerDisk, wall: WallTime) -> io::Result<()> {
    let newest = list_snapshots(disk)?.first().map_or(Zxid::ZERO, |file| file.zxid);
    let mut replaced = data_files(disk)?;
    replaced.retain(|file| file.zxid < newest);
    let was_empty = replaced.iter().all(|file| file.zxid == Zxid::ZERO);
    if was_empty {
        return Ok(());
    }
    let directory = &new_directory_name(disk, wall)?;
    for DataFile { dir, name, .. } in replaced {
        disk.link_into(dir, &name, &disk.subdirectory(dir, directory)?)?;
    }
    info!(directory, "kept the old snapshots and logs in a subdirectory of version-2");
    limit_sizes(disk);
    Ok(())
}

fn limit_sizes(disk: &impl ServerDisk) {
    for dir in [Dir::Logs, Dir::Snapshots] {
        if let Err(error) = limit_size(disk, dir) {
            warn!(
                %error, directory = %disk.describe(dir, ""),
                "cannot limit the size of the subdirectories damaged.*; remove them if space gets short"
            );
        }
    }
}

/// Keeps each file that still fits, from the newest file of the newest repair on, and removes the others.
fn limit_size(disk: &impl ServerDisk, dir: Dir) -> io::Result<()> {
    let mut names = disk.names(dir)?;
    names.retain(|name| time_of(name).is_some());
    names.sort_by_key(|name| Reverse(time_of(name)));
    let repairs = names.iter().map(|name| disk.subdirectory(dir, name)).collect::<io::Result<Vec<_>>>()?;
    let mut kept = Vec::new();
    for (age, repair) in repairs.iter().enumerate() {
        let mut files = data_files(repair)?;
        files.sort_by_key(|file| Reverse(file.zxid));
        for DataFile { name, .. } in files {
            if age < REPAIRS_KEPT {
                kept.push((remove_padding(repair, &name)?, repair, name));
            } else {
                repair.remove(dir, &name)?;
            }
        }
    }
    // Waiting until removed files are freed can delay writes. But this runs only in a repair, or after a suspect tree was copied.
    let space = disk.space(dir)?;
    let used: u64 = kept.iter().map(|(bytes, ..)| bytes).sum();
    let free_without_files = space.free_bytes.saturating_add(used);
    let mut room = (space.total_bytes / VOLUME_SHARE).min(free_without_files / FREE_SHARE);
    for (bytes, repair, name) in kept {
        if bytes <= room {
            room -= bytes;
        } else {
            info!(file = %repair.describe(dir, &name), bytes, "removing a file that was set aside, to save space");
            repair.remove(dir, &name)?;
        }
    }
    for name in names {
        let _not_empty = disk.remove_subdirectory(dir, &name);
    }
    Ok(())
}

/// Truncates the preallocated zeros at the end of a log, unless a copy shares the file. Returns the size of the file.
fn remove_padding(repair: &dyn Disk, name: &str) -> io::Result<u64> {
    let mut size = repair.size(Dir::Logs, name)?;
    if LogFile::parse(name).is_none() || !repair.can_overwrite(Dir::Logs, name) {
        return Ok(size);
    }
    let zeros = vec![0; PADDING_BLOCK as usize];
    let mut block = zeros.clone();
    while let Some(before) = size.checked_sub(PADDING_BLOCK)
        && repair.open(Dir::Logs, name, before)?.read_exact(&mut block).is_ok()
        && block == zeros
    {
        size = before;
    }
    repair.truncate(Dir::Logs, name, size)?;
    Ok(size)
}
