//! The directories `version-2/damaged.TIME`, into which a repair moves the old snapshots and logs. They also keep those that a
//! suspect tree has replaced.
//!
//! No server reads them. They are kept for the operator, as far as the volume can spare the space.

use std::cmp::Reverse;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::{SystemTime, UNIX_EPOCH};

use zkd_core::database::storage::Dir;
use zkd_core::database::storage::log_files::{LogFile, list_logs};
use zkd_core::database::storage::repair::RepairStep;
use zkd_core::database::storage::snapshot_files::{SnapshotFile, list_snapshots};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{Directory, RealDisk, create_subdirectory, free_at_once, remove_gradually};

const PREFIX: &str = "damaged.";
/// The files of this many repairs are kept at most.
const REPAIRS_KEPT: usize = 3;
/// The kept files take at most the size of their volume divided by this.
const VOLUME_SHARE: u64 = 10;
/// The kept files take at most the space that would be free without them, divided by this.
const FREE_SHARE: u64 = 4;

/// Carries out a step of a repair. The log thread must be stopped.
pub(crate) fn carry_out_repair(disk: &RealDisk, step: &RepairStep) -> io::Result<()> {
    let name = new_directory_name();
    step.carry_out(disk, &mut |dir, file| {
        let dir = disk.dir(dir);
        let repair = create_subdirectory(dir, &name)?;
        match dir.move_to(file, &repair) {
            // It was purged meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            moved => moved,
        }
    })?;
    if *step == RepairStep::SetAside {
        tracing::info!(directory = name, "moved the old snapshots and logs to a subdirectory of version-2");
        limit_sizes(disk);
    }
    Ok(())
}

/// Keeps the files from before the newest snapshot out of the purge's reach. That snapshot is a leader's suspect tree, so they may
/// be the only right copy.
pub(crate) fn keep_replaced_files(disk: &RealDisk) -> io::Result<()> {
    let snapshots = list_snapshots(disk)?;
    let newest = snapshots.iter().map(|file| file.zxid).max().unwrap_or(Zxid::ZERO);
    let snapshots = snapshots.into_iter().map(|file| (Dir::Snapshots, file.zxid, file.name));
    let logs = list_logs(disk)?.into_iter().map(|file| (Dir::Logs, file.zxid, file.name));
    let replaced: Vec<_> = snapshots.chain(logs).filter(|(_, zxid, _)| *zxid < newest).collect();
    let was_empty = replaced.iter().all(|(_, zxid, _)| *zxid == Zxid::ZERO);
    if was_empty {
        return Ok(());
    }
    let name = new_directory_name();
    for (dir, _, file) in replaced {
        let dir = disk.dir(dir);
        dir.link_into(&file, &create_subdirectory(dir, &name)?)?;
    }
    tracing::info!(directory = name, "kept the old snapshots and logs in a subdirectory of version-2");
    limit_sizes(disk);
    Ok(())
}

fn new_directory_name() -> String {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    format!("{PREFIX}{now_ms}")
}

fn limit_sizes(disk: &RealDisk) {
    for dir in [disk.dir(Dir::Logs), disk.dir(Dir::Snapshots)] {
        if let Err(error) = limit_size(dir) {
            tracing::warn!(
                %error, directory = %dir,
                "cannot limit the size of the subdirectories damaged.*; remove them if space gets short"
            );
        }
    }
}

/// A file that a repair has set aside.
struct DamagedFile {
    repair: Directory,
    name: String,
    bytes: u64,
}

fn limit_size(dir: &Directory) -> io::Result<()> {
    let repairs = repair_directories(dir)?;
    let mut files = Vec::new();
    for (age, repair) in repairs.iter().enumerate() {
        let repair = dir.subdirectory(repair)?;
        for name in files_newest_first(&repair)? {
            if age < REPAIRS_KEPT {
                let bytes = remove_padding(&repair, &name)?;
                files.push(DamagedFile { repair: repair.clone(), name, bytes });
            } else {
                remove_gradually(&repair, &name)?;
            }
        }
    }
    // Removed files must not count as used space, or more would be given up. Freeing them at once can delay writes, but
    // this runs only in a repair, or right after a member has copied a suspect tree.
    free_at_once();
    let space = dir.space()?;
    let used: u64 = files.iter().map(|file| file.bytes).sum();
    let free_without_files = space.free_bytes.saturating_add(used);
    let bytes_max = (space.total_bytes / VOLUME_SHARE).min(free_without_files / FREE_SHARE);
    keep_within(files, bytes_max)?;
    for repair in repairs {
        let _not_empty = dir.remove_subdirectory(&repair);
    }
    Ok(())
}

/// Keeps each file that still fits, and removes the others.
fn keep_within(files: Vec<DamagedFile>, mut bytes_max: u64) -> io::Result<()> {
    for DamagedFile { repair, name, bytes } in files {
        match bytes_max.checked_sub(bytes) {
            Some(left) => bytes_max = left,
            None => {
                tracing::info!(
                    file = %repair.describe(&name), bytes,
                    "removing a file that was set aside, to save space"
                );
                remove_gradually(&repair, &name)?;
            }
        }
    }
    Ok(())
}

/// Lists the directories of repairs, newest first.
fn repair_directories(dir: &Directory) -> io::Result<Vec<String>> {
    newest_first(dir, |name| name.strip_prefix(PREFIX)?.parse::<u64>().ok())
}

fn files_newest_first(repair: &Directory) -> io::Result<Vec<String>> {
    newest_first(repair, |name| {
        LogFile::parse(name).map(|file| file.zxid).or_else(|| SnapshotFile::parse(name).map(|file| file.zxid))
    })
}

/// Lists the entries of a directory for whose names `time` returns something.
fn newest_first<T: Ord + Copy>(dir: &Directory, time: impl Fn(&str) -> Option<T>) -> io::Result<Vec<String>> {
    let mut names = dir.names()?;
    names.retain(|name| time(name).is_some());
    names.sort_by_key(|name| Reverse(time(name)));
    Ok(names)
}

/// Truncates the preallocated zeros at the end of a log, unless a copy shares the file. Returns the size of the file.
fn remove_padding(repair: &Directory, name: &str) -> io::Result<u64> {
    let mut size = repair.facts(name)?.bytes;
    if LogFile::parse(name).is_none() || repair.open_file(name)?.metadata()?.nlink() > 1 {
        return Ok(size);
    }
    let file = repair.open_to_change(name)?;
    let zeros = vec![0; 64 << 10];
    let mut block = zeros.clone();
    while let Some(before) = size.checked_sub(block.len() as u64)
        && file.read_exact_at(&mut block, before).is_ok()
        && block == zeros
    {
        size = before;
    }
    file.set_len(size)?;
    Ok(size)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_newest_files_of_the_newest_repairs_are_kept_without_their_padding() {
        let dir = tempfile::tempdir().expect("a directory");
        for repair in ["damaged.9", "damaged.10", "damaged.11", "damaged.12", "damaged.mine"] {
            fs::create_dir(dir.path().join(repair)).expect("created");
            for name in ["snapshot.5", "log.6", "log.10"] {
                let padding = if name == "snapshot.5" { 0 } else { 128 << 10 };
                fs::write(dir.path().join(repair).join(name), [vec![1; 100], vec![0; padding]].concat())
                    .expect("written");
            }
        }
        let dir = Directory::open(dir.path()).expect("opens");
        limit_size(&dir).expect("limited");
        assert_eq!(repair_directories(&dir).expect("listed"), ["damaged.12", "damaged.11", "damaged.10"]);
        assert!(!dir.subdirectory("damaged.mine").expect("there").lacks("log.6"));

        let repair = dir.subdirectory("damaged.12").expect("there");
        let sized = |name: String| DamagedFile {
            bytes: repair.facts(&name).expect("there").bytes,
            repair: repair.clone(),
            name,
        };
        keep_within(files_newest_first(&repair).expect("listed").into_iter().map(sized).collect(), 250)
            .expect("removed");
        assert_eq!(files_newest_first(&repair).expect("listed"), ["log.10", "log.6"]);
    }
}
