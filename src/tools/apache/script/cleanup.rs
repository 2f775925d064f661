//! `zkCleanup.sh`: purges old snapshots and transaction logs. It is safe while the server runs (ops-surface.md 4.1).
//!
//! If a volume is still full after that, it keeps fewer snapshots than it was told to: otherwise the server could not write again.

use std::path::Path;
use std::process::ExitCode;

use anyhow::Context;
use zkd_core::database::storage::Dir;
use zkd_core::files::committed_zxid::read_committed;
use zkd_core::files::purge::old_files;
use zkd_core::files::retention::{Purge, SNAPSHOTS_MIN};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{Directories, Directory, DiskUsage, ReadOnlyDisk, VERSION_DIR, Volume, free_padding};

use super::{ScriptEnv, print_error_line, print_text};

/// A volume with this many free bytes does not count as full, however large it is.
const ENOUGH_BYTES: u64 = 64 << 20;

pub(crate) fn run(called: &str, mut args: Vec<String>) -> ExitCode {
    let env = ScriptEnv::new(called, &mut args);
    if let Some(why) = &env.files_error {
        print_error_line(format!("zkd: {why}"));
        return ExitCode::FAILURE;
    }
    let text = env.config_text();
    let dirs = [env.directory(&text, "dataLogDir"), env.directory(&text, "dataDir")];
    let words: Vec<_> = dirs.into_iter().flatten().chain(args).collect();
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    let (logs, snapshots, count) = match *words.as_slice() {
        [dir, "-n", count] => (dir, dir, count),
        [logs, snapshots, "-n", count] => (logs, snapshots, count),
        _ => return usage(None),
    };
    for dir in [logs, snapshots] {
        if !Path::new(dir).exists() {
            let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.into());
            return usage(Some(&format!("Path '{}' does not exist. ", dir.display())));
        }
    }
    let keep = match count.parse() {
        Ok(keep) if keep >= SNAPSHOTS_MIN => keep,
        Ok(_) => return usage(Some("count should be greater than or equal to 3")),
        Err(_) => return usage(Some(&format!("'{count}' can not be parsed to integer."))),
    };
    match purge(Path::new(logs), Path::new(snapshots), keep) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            print_error_line(format!("zkd: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn usage(error: Option<&str>) -> ExitCode {
    if let Some(error) = error {
        print_error_line(error);
    }
    print_text(
        "Usage: zkCleanup.sh [--config DIR] -n COUNT, with COUNT at least 3, where zoo.cfg names the directories\n",
    );
    ExitCode::FAILURE
}

fn purge(logs: &Path, snapshots: &Path, keep: usize) -> anyhow::Result<()> {
    let directories = Directories { data_dir: snapshots.to_owned(), data_log_dir: logs.to_owned(), autocreate: false };
    let disk = ReadOnlyDisk::open(&directories)?;
    let open = |root: &Path| {
        let path = root.join(VERSION_DIR);
        Directory::open(&path).with_context(|| format!("open {}", path.display()))
    };
    let (logs, snapshots) = (open(logs)?, open(snapshots)?);
    remove(&logs, &snapshots, &old_files(&disk, keep).context("find old files")?);
    make_room(&disk, &logs, &snapshots, keep)
}

/// Frees more space for as long as a volume is full.
fn make_room(disk: &ReadOnlyDisk, logs: &Directory, snapshots: &Directory, keep: usize) -> anyhow::Result<()> {
    let measure = || DiskUsage::measure(snapshots, logs).context("list snapshots and logs");
    let mut usage = measure()?;
    if !is_full(&usage) {
        return Ok(());
    }
    // A server may be writing the last log.
    free_padding(logs, &usage.files.logs[..usage.files.logs.len().saturating_sub(1)]);
    usage = measure()?;
    let (committed, before) =
        (read_committed(disk).context("read committedZxid")?.unwrap_or_default(), usage.files.snapshots.len());
    // The beginning of an epoch is not a txn, and the history before it is committed.
    let is_committed = |zxid: Zxid| zxid <= committed || zxid.counter() == 0;
    while is_full(&usage)
        && let Some(old) = usage.files.next_to_give_up(disk, is_committed)
        && remove(logs, snapshots, &old)
    {
        usage = measure()?;
    }
    let kept = usage.files.snapshots.len();
    if kept < before.min(keep) {
        print_error_line(format!(
            "zkd: the disk was still nearly full, so the number of snapshots kept is {kept}, not {keep}"
        ));
    }
    if usage.log_volume.room() == 0 {
        print_error_line(
            "zkd: the disk is still full, and recovery needs the remaining files; free other space or enlarge the volume",
        );
    }
    Ok(())
}

fn is_full(usage: &DiskUsage) -> bool {
    // A log that waits for space shows that the server has spent its reserve, or has stopped. It will reserve that space again.
    let reserve = if usage.files.next_log.is_some() { usage.files.newest_snapshot_bytes() } else { 0 };
    let lacks = |volume: Volume, more: u64| volume.free < (volume.total / 16).min(ENOUGH_BYTES) + more;
    lacks(usage.log_volume, 0) || lacks(usage.snapshot_volume, reserve)
}

/// Returns whether all files were removed.
fn remove(logs: &Directory, snapshots: &Directory, old: &Purge) -> bool {
    let directory = |dir| if dir == Dir::Logs { logs } else { snapshots };
    let remove = |dir, name: &str| {
        let (dir, file) = (directory(dir), directory(dir).describe(name));
        print_text(&format!("Removing file: {}\t{file}\n", modified(dir, name)));
        dir.remove(name).inspect_err(|_| print_error_line(format!("Failed to remove {file}"))).is_ok()
    };
    old.carry_out(remove, |dir| drop(directory(dir).sync()))
}

/// The modification time, in Java's format.
fn modified(dir: &Directory, name: &str) -> String {
    let zoned = dir.facts(name).ok().and_then(|file| jiff::Timestamp::from_second(file.modified_seconds).ok());
    let zoned = zoned.map(|time| time.to_zoned_datetime(jiff::tz::TimeZone::system()));
    zoned.map_or_else(String::new, |time| time.strftime("%b %-d, %Y, %-I:%M:%S %p").to_string())
}
