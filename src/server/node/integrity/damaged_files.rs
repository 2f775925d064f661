//! The directories `version-2/damaged.TIME`, into which a repair moves the old snapshots and logs.
//!
//! No server reads them. They are kept for the operator, as far as the volume can spare the space.

use std::cmp::Reverse;
use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use crate::database::storage::Dir;
use crate::database::storage::log_files::LogFile;
use crate::database::storage::repair::RepairStep;
use crate::database::storage::snapshot_files::SnapshotFile;
use crate::disk::{RealDisk, create_directory};

const LOG_TARGET: &str = "zkd::server::node::damaged_files";

const PREFIX: &str = "damaged.";
/// The files of this many repairs are kept at most.
const REPAIRS_KEPT: usize = 3;
/// The kept files take at most the size of their volume divided by this.
const VOLUME_SHARE: u64 = 10;
/// The kept files take at most the space that would be free without them, divided by this.
const FREE_SHARE: u64 = 4;

/// Carries out a step of a repair. The log thread must be stopped.
pub(crate) fn carry_out_repair(disk: &RealDisk, step: &RepairStep) -> io::Result<()> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    let name = format!("{PREFIX}{now_ms}");
    step.carry_out(disk, &mut |dir, file| {
        let dir = if dir == Dir::Logs { disk.log_dir() } else { disk.snapshot_dir() };
        create_directory(&dir.join(&name))?;
        match fs::rename(dir.join(file), dir.join(&name).join(file)) {
            // It was purged meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            moved => moved,
        }
    })?;
    if *step == RepairStep::SetAside {
        tracing::info!(
            target: LOG_TARGET,
            directory = name,
            "moved the old snapshots and logs to a subdirectory of version-2"
        );
        for dir in [disk.log_dir(), disk.snapshot_dir()] {
            if let Err(error) = limit_size(dir) {
                tracing::warn!(
                    target: LOG_TARGET,
                    %error, directory = %dir.display(),
                    "cannot limit the size of the subdirectories damaged.*; remove them if space gets short"
                );
            }
        }
    }
    Ok(())
}

fn limit_size(dir: &Path) -> io::Result<()> {
    let repairs = repair_directories(dir)?;
    let mut files = Vec::new();
    for (age, repair) in repairs.iter().enumerate() {
        for path in files_newest_first(repair)? {
            if age < REPAIRS_KEPT {
                files.push((remove_padding(&path)?, path));
            } else {
                fs::remove_file(path)?;
            }
        }
    }
    let volume = rustix::fs::statvfs(dir)?;
    let total = volume.f_blocks.saturating_mul(volume.f_frsize);
    let free = volume.f_bavail.saturating_mul(volume.f_frsize);
    let used: u64 = files.iter().map(|(bytes, _)| bytes).sum();
    let free_without_files = free.saturating_add(used);
    let bytes_max = (total / VOLUME_SHARE).min(free_without_files / FREE_SHARE);
    keep_within(files, bytes_max)?;
    for repair in repairs {
        let _not_empty = fs::remove_dir(repair);
    }
    Ok(())
}

/// Keeps each file that still fits, and removes the others.
fn keep_within(files: Vec<(u64, PathBuf)>, mut bytes_max: u64) -> io::Result<()> {
    for (bytes, path) in files {
        match bytes_max.checked_sub(bytes) {
            Some(left) => bytes_max = left,
            None => {
                tracing::info!(
                    target: LOG_TARGET,
                    file = %path.display(), bytes,
                    "removing a file that was set aside, to save space"
                );
                fs::remove_file(path)?;
            }
        }
    }
    Ok(())
}

/// Lists the directories of repairs, newest first.
fn repair_directories(dir: &Path) -> io::Result<Vec<PathBuf>> {
    newest_first(dir, |name| name.strip_prefix(PREFIX)?.parse::<u64>().ok())
}

fn files_newest_first(repair: &Path) -> io::Result<Vec<PathBuf>> {
    newest_first(repair, |name| {
        LogFile::parse(name).map(|file| file.zxid).or_else(|| SnapshotFile::parse(name).map(|file| file.zxid))
    })
}

/// Lists the entries of a directory for whose names `time` returns something.
fn newest_first<T: Ord + Copy>(dir: &Path, time: impl Fn(&str) -> Option<T>) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if let Some(time) = entry.file_name().to_str().and_then(&time) {
            found.push((time, entry.path()));
        }
    }
    found.sort_by_key(|(time, _)| Reverse(*time));
    Ok(found.into_iter().map(|(_, path)| path).collect())
}

/// Truncates the preallocated zeros at the end of a log, unless a copy shares the file. Returns the size of the file.
fn remove_padding(path: &Path) -> io::Result<u64> {
    let metadata = fs::metadata(path)?;
    let mut size = metadata.len();
    let is_log = path.file_name().and_then(|name| LogFile::parse(name.to_str()?)).is_some();
    if metadata.nlink() > 1 || !is_log {
        return Ok(size);
    }
    let file = OpenOptions::new().read(true).write(true).open(path)?;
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
        limit_size(dir.path()).expect("limited");
        let kept = ["damaged.12", "damaged.11", "damaged.10"].map(|name| dir.path().join(name));
        assert_eq!(repair_directories(dir.path()).expect("listed"), kept);
        assert!(dir.path().join("damaged.mine/log.6").exists());

        let sized = |path: PathBuf| (fs::metadata(&path).expect("there").len(), path);
        keep_within(files_newest_first(&kept[0]).expect("listed").into_iter().map(sized).collect(), 250)
            .expect("removed");
        assert_eq!(files_newest_first(&kept[0]).expect("listed"), [kept[0].join("log.10"), kept[0].join("log.6")]);
    }
}
