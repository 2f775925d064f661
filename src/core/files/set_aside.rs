//! Where a server keeps what it gives up, in `version-2`. No server reads these files: they are for the operator.
//!
//! | name | content | removed by zkd |
//! | --- | --- | --- |
//! | `damaged.TIME/` | files that a repair has replaced by a leader's database, which has their txns | the oldest, at a bound |
//! | `truncated.TIME/` | txns that are known to be uncommitted | the oldest, at a bound |
//! | `discarded.*` | whatever may be the only copy | never: at the bound, the server waits |

use std::cmp::Reverse;
use std::io::{self, ErrorKind, Read};

use tracing::{info, warn};

use super::ServerDisk;
use super::replacement::remove_all;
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

/// Begins the names of what zkd never removes.
pub(super) const DISCARDED_PREFIX: &str = "discarded.";
const DISCARDED: Kind = Kind { prefix: DISCARDED_PREFIX, count_max: usize::MAX };
const DAMAGED: Kind = Kind { prefix: "damaged.", count_max: 3 };
/// Most of these are small, and an ordinary change of the leader can make one.
const TRUNCATED: Kind = Kind { prefix: "truncated.", count_max: 20 };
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

/// Moves all snapshots and logs, and these small files, to `discarded.TIME`. An operator has given them up, so no bound applies.
pub(super) fn discard_all(disk: &impl ServerDisk, small_files: &[&str], wall: WallTime) -> io::Result<()> {
    let directory = &DISCARDED.new_name(disk, wall)?;
    let mut files = data_files(disk)?;
    // The newest go first, so that what a crash leaves is an earlier state.
    files.sort_by_key(|file| (file.dir != Dir::Logs, Reverse(file.zxid)));
    let small_files = small_files.iter().map(|name| (Dir::Snapshots, *name));
    for (dir, name) in files.iter().map(|file| (file.dir, file.name.as_str())).chain(small_files) {
        if disk.size(dir, name).is_ok() {
            let target = disk.subdirectory(dir, directory)?;
            disk.move_into(dir, name, &target)?;
            target.sync_dir(dir)?;
            disk.sync_dir(dir)?;
        }
    }
    info!(directory, "moved the old snapshots and logs to a subdirectory of version-2");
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
    let names = |dir| replaced.iter().filter(|file| file.dir == dir).map(|file| file.name.clone()).collect();
    let plan = Truncation { snapshots: names(Dir::Snapshots), logs: names(Dir::Logs), ..Truncation::default() };
    keep_for_good(disk, &plan, Some(newest), wall)
}

/// Keeps in `discarded.TIME` what `plan` is about to remove. Of a log that is cut, only the txns after `zxid` are kept. `None`: an
/// operator gives up a damaged log, so all of that is kept, and no bound applies.
///
/// # Errors
/// As for a full disk, if the earlier ones have reached their bound.
pub(super) fn keep_for_good(
    disk: &impl ServerDisk,
    plan: &Truncation,
    zxid: Option<Zxid>,
    wall: WallTime,
) -> io::Result<()> {
    if *plan == Truncation::default() {
        return Ok(());
    }
    for dir in [Dir::Logs, Dir::Snapshots] {
        if zxid.is_some() && !has_room(disk, dir, DISCARDED_PREFIX)? {
            let files = disk.describe(dir, &format!("{DISCARDED_PREFIX}*"));
            let reason = format!(
                "{files} take a tenth of the volume, and may be the only copy of some writes; move them to a safe place"
            );
            return Err(io::Error::new(ErrorKind::QuotaExceeded, reason));
        }
    }
    let directory = keep(disk, DISCARDED, plan, zxid, wall)?;
    warn!(directory, "kept txns that may be the only copy in a subdirectory of version-2; zkd never removes it");
    Ok(())
}

/// Keeps in `truncated.TIME` what `plan` is about to remove above `zxid`, for the case that the leader's quorum was wrong about it.
pub(super) fn keep_truncated(disk: &impl ServerDisk, plan: &Truncation, zxid: Zxid, wall: WallTime) -> io::Result<()> {
    if *plan == Truncation::default() {
        return Ok(());
    }
    let directory = keep(disk, TRUNCATED, plan, Some(zxid), wall)?;
    info!(directory, "kept the txns that the leader does not have in a subdirectory of version-2");
    limit_sizes(disk, TRUNCATED);
    Ok(())
}

/// Returns the name of the new directory. After an error there is none, because the attempt may be repeated often.
fn keep(
    disk: &impl ServerDisk,
    kind: Kind,
    plan: &Truncation,
    zxid: Option<Zxid>,
    wall: WallTime,
) -> io::Result<String> {
    let directory = kind.new_name(disk, wall)?;
    let kept = fill(disk, &directory, plan, zxid);
    if kept.is_err() {
        for dir in [Dir::Logs, Dir::Snapshots] {
            let _has_only_copies = remove_all(disk, dir, &directory);
        }
    }
    kept.map(|()| directory)
}

fn fill(disk: &impl ServerDisk, directory: &str, plan: &Truncation, zxid: Option<Zxid>) -> io::Result<()> {
    let logs = disk.subdirectory(Dir::Logs, directory)?;
    if let Some((name, _)) = &plan.cut {
        let copied = LogFile::parse(name).zip(zxid).map(|(file, zxid)| copy_txns_after(disk, file, zxid, &logs));
        // Behind damage there may be more txns.
        if !copied.transpose()?.unwrap_or(false) {
            logs.names(Dir::Logs)?.iter().try_for_each(|copy| logs.remove(Dir::Logs, copy))?;
            disk.link_into(Dir::Logs, name, &logs)?;
        }
    }
    for name in &plan.logs {
        disk.link_into(Dir::Logs, name, &logs)?;
    }
    logs.sync_dir(Dir::Logs)?;
    drop(logs);
    for name in plan.snapshots.iter().chain(&plan.covers) {
        let snapshots = disk.subdirectory(Dir::Snapshots, directory)?;
        disk.link_into(Dir::Snapshots, name, &snapshots)?;
        snapshots.sync_dir(Dir::Snapshots)?;
    }
    Ok(())
}

/// Copies the end of a log, and returns whether all of it could be read. A link would make the truncation copy all the rest of it.
fn copy_txns_after(disk: &dyn Disk, file: LogFile, zxid: Zxid, to: &dyn Disk) -> io::Result<bool> {
    let files = [file];
    let mut walk = LogWalk::new(disk, &files, zxid, RECORD_BYTES_MAX);
    let Ok(Some(first)) = walk.advance() else { return Ok(false) };
    let mut bytes = Vec::new();
    let mut is_whole = false;
    put_header(&mut bytes);
    to.replace(Dir::Logs, &LogFile::new(first).name, &mut |out| {
        loop {
            put_record(&mut bytes, walk.body());
            out.write_all(&std::mem::take(&mut bytes))?;
            match walk.advance() {
                Ok(Some(_)) => {}
                end => {
                    is_whole = end.is_ok() && walk.altered_tail().is_none();
                    return Ok(());
                }
            }
        }
    })?;
    Ok(is_whole)
}

/// Whether the files and directories with this prefix are below their bound. What is added then may pass it, so that one database
/// always fits.
pub(super) fn has_room(disk: &impl ServerDisk, dir: Dir, prefix: &str) -> io::Result<bool> {
    let mut bytes = 0;
    for name in disk.names(dir)?.iter().filter(|name| name.starts_with(prefix)) {
        // The operator may be moving them away.
        let size =
            if DISCARDED.time_of(name).is_some() { size_of_directory(disk, dir, name) } else { disk.size(dir, name) };
        bytes += size.unwrap_or(0);
    }
    Ok(bytes == 0 || bytes < disk.space(dir)?.total_bytes / VOLUME_SHARE)
}

fn size_of_directory(disk: &impl ServerDisk, dir: Dir, name: &str) -> io::Result<u64> {
    let directory = disk.subdirectory(dir, name)?;
    data_files(&directory)?.iter().map(|file| remove_padding(&directory, &file.name)).sum()
}

fn limit_sizes(disk: &impl ServerDisk, kind: Kind) {
    for dir in [Dir::Logs, Dir::Snapshots] {
        if let Err(error) = limit_size(disk, dir, kind) {
            warn!(
                %error, directory = %disk.describe(dir, ""),
                "cannot limit the size of the subdirectories damaged.* and truncated.*; remove them if space gets short"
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
