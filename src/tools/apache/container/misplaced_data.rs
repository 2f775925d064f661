//! Keeps a server from starting on an empty database while its data are elsewhere, or are meant to be.

use std::path::{Path, PathBuf};

use zkd_core::database::storage::consent::Loss;
use zkd_core::database::storage::snapshot_files::SnapshotFile;
use zkd_io::disk::VERSION_DIR;
use zkd_io::terminal::safe_text::Safe;

use super::accepted_losses::AcceptedLosses;
use super::directories::{Directories, was_used};
use super::environment::Environment;
use super::image::{Image, Tag};
use super::mounted_databases::{Search, database_files, file_names, has_data, search};
use super::mounts::{Mounts, Storage, resolved};

/// What a new volume for ZooKeeper may contain. A volume with other files is mounted for another purpose.
const USUAL_FILES: [&str; 5] = ["data", "log", "lost+found", "myid", VERSION_DIR];

/// A directory in which an image or a variable puts data, and that this server does not use.
struct OtherDirectory {
    path: PathBuf,
    /// The image that uses it.
    image: Option<Image>,
}

pub(super) fn check(
    environment: &Environment,
    own: &Directories,
    mounts: &Mounts,
    losses: &AcceptedLosses<'_>,
) -> anyhow::Result<()> {
    if !own.all().any(has_data) {
        let others = other_directories(environment, own);
        check_other_databases(environment, own, &others, losses)?;
        check_mounted_databases(own, mounts, losses)?;
        check_unused_volume(environment, own, mounts, &others, losses)?;
    }
    check_lost_logs(environment, own, mounts, losses)?;
    warn_of_missing_volume(environment, own, mounts);
    Ok(())
}

fn check_other_databases(
    environment: &Environment,
    own: &Directories,
    others: &[OtherDirectory],
    losses: &AcceptedLosses<'_>,
) -> anyhow::Result<()> {
    let with_data: Vec<_> = others.iter().filter(|other| has_data(&other.path)).collect();
    let Some(first) = with_data.first() else { return Ok(()) };
    let refusal = format!(
        "{} has no data, but {} has, so the server is not started; {}",
        own.data.display(),
        first.path.display(),
        remedy(environment, own, first)
    );
    losses.require(&unused_data(with_data.iter().map(|other| other.path.as_path())), &refusal)
}

fn unused_data<'a>(dirs: impl Iterator<Item = &'a Path>) -> Loss {
    let dirs: Vec<_> = dirs.map(|dir| dir.display().to_string()).collect();
    Loss(format!("the data in {}", dirs.join(" and ")))
}

fn check_unused_volume(
    environment: &Environment,
    own: &Directories,
    mounts: &Mounts,
    others: &[OtherDirectory],
    losses: &AcceptedLosses<'_>,
) -> anyhow::Result<()> {
    if mounts.storage(&own.data) == Storage::Volume {
        return Ok(());
    }
    let is_meant =
        |other: &&OtherDirectory| mounts.storage(&other.path) == Storage::Volume && is_new_volume(&other.path);
    // The data in a volume are the subject of another check.
    let Some(other) = others.iter().filter(is_meant).find(|other| !has_data(&other.path)) else { return Ok(()) };
    let (data, volume) = (own.data.display(), other.path.display());
    let refusal = format!(
        "a volume is mounted for {volume}, but the data would be in {data}, and be lost with the container, so the server is not \
         started; {}, and copy any data from the previous container's unnamed volumes there; if the data need not be kept, \
         remove that mount",
        remedy(environment, own, other)
    );
    losses.require(&Loss(format!("all that is written to {data} instead of the volume for {volume}")), &refusal)
}

fn check_mounted_databases(own: &Directories, mounts: &Mounts, losses: &AcceptedLosses<'_>) -> anyhow::Result<()> {
    let results: Vec<_> = mounts.volumes().map(|volume| (volume, search(volume))).collect();
    let is_other = |dir: &Path| own.all().all(|own| resolved(own) != dir);
    let found = results.iter().find_map(|(_, result)| match result {
        Search::Found(dir) if is_other(dir) => Some(dir),
        Search::Found(_) | Search::Nothing | Search::Incomplete => None,
    });
    let Some(found) = found else {
        for (volume, _) in results.iter().filter(|(_, result)| *result == Search::Incomplete) {
            let volume = volume.display().to_string();
            tracing::warn!("the server starts empty, and has not searched all of {} for its data", Safe(&volume));
        }
        return Ok(());
    };
    let other = found.display().to_string();
    // A server that has run here must be able to restart, even if a backup or another server's database has appeared since.
    if was_used(&own.data) {
        tracing::warn!("the server starts empty, and does not use the database in {}", Safe(&other));
        return Ok(());
    }
    let refusal = format!(
        "{} has no data, but {other} has, so the server is not started; they may be a backup or another server's, but if they are \
         this server's, {}",
        own.data.display(),
        where_to_mount(own)
    );
    losses.require(&unused_data([found.as_path()].into_iter()), &refusal)
}

fn other_directories(environment: &Environment, own: &Directories) -> Vec<OtherDirectory> {
    let mut others = Vec::new();
    for image in Image::ALL {
        let usual = Directories::usual(image);
        others.extend(usual.all().map(|dir| OtherDirectory { path: dir.to_owned(), image: Some(image) }));
    }
    // The unnamed volumes of Confluent's image hide the content of a volume that is mounted above them.
    others.push(OtherDirectory { path: "/var/lib/zookeeper".into(), image: None });
    for name in ["ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR", "ZOOKEEPER_DATA_DIR", "ZOOKEEPER_DATA_LOG_DIR"] {
        let value = environment.variables.get(name).or_else(|| environment.ignored.get(name));
        others.extend(value.map(|dir| OtherDirectory { path: dir.into(), image: None }));
    }
    others.retain(|other| own.all().all(|dir| resolved(dir) != resolved(&other.path)));
    others
}

fn remedy(environment: &Environment, own: &Directories, other: &OtherDirectory) -> String {
    let mount = where_to_mount(own);
    match other.image {
        Some(image) if environment.tag != Tag::Of(image) => format!("{mount}, or, {}", image.advice()),
        Some(_) | None => mount,
    }
}

fn where_to_mount(own: &Directories) -> String {
    let mut dirs: Vec<_> = own.all().map(|dir| dir.display().to_string()).collect();
    dirs.dedup();
    format!("mount the volumes at {}", dirs.join(" and "))
}

/// Apache creates `version-2` in both directories. If only that of the snapshots is left, the volume of the logs is lost.
fn check_lost_logs(
    environment: &Environment,
    own: &Directories,
    mounts: &Mounts,
    losses: &AcceptedLosses<'_>,
) -> anyhow::Result<()> {
    let Some(log) = &own.log else { return Ok(()) };
    let files = database_files(&own.data);
    let snapshots = files.iter().filter_map(|name| SnapshotFile::parse(name));
    let Some(newest) = snapshots.map(|file| file.zxid).max() else { return Ok(()) };
    // The recovery knows more in these cases: how far zkd has logged, or that the logs are in the wrong directory.
    let is_left_to_recovery = files.iter().any(|name| name == "lastLoggedZxid" || name.starts_with("log."));
    if was_used(log) || is_left_to_recovery {
        return Ok(());
    }
    let (data, log_name) = (own.data.display().to_string(), log.display().to_string());
    // Compose hands an unnamed volume on only to an image that declares it, and the default tag does not declare Confluent's.
    let was_dropped = environment.tag == Tag::Default && mounts.storage(log) == Storage::Container;
    if has_data(&own.data) && !was_dropped {
        // This is also how a snapshot is restored by hand.
        tracing::warn!(
            "there are snapshots but no transaction logs: changes after the last snapshot in {} are lost unless the logs' volume is \
             mounted at {}",
            Safe(&data),
            Safe(&log_name)
        );
        return Ok(());
    }
    let advice = if was_dropped { format!("; {}", environment.image.advice()) } else { String::new() };
    let refusal = format!(
        "a server has used {data}, but its transaction logs are not in {log_name}, so the server is not started; they may be in an \
         unnamed volume of the previous container: mount that volume at {log_name}{advice}"
    );
    losses.require(&Loss(format!("the transaction logs after the snapshot at {newest}")), &refusal)
}

/// A container without any volume is meant to forget. One with a volume for only a part of its data is not.
fn warn_of_missing_volume(environment: &Environment, own: &Directories, mounts: &Mounts) {
    let is_stored = |dir: &Path| mounts.storage(dir) == Storage::Volume;
    // The image would have had a volume there.
    let is_undeclared = |dir: &Path| environment.image != Image::Bitnami && mounts.storage(dir) == Storage::Container;
    for dir in own.all() {
        if is_undeclared(dir) || !is_stored(dir) && own.all().any(is_stored) {
            let dir = dir.display().to_string();
            tracing::warn!("no named volume is mounted for {}: its data will be lost with the container", Safe(&dir));
        }
    }
}

fn is_new_volume(dir: &Path) -> bool {
    file_names(dir).iter().all(|name| USUAL_FILES.contains(&name.as_str()) || name.starts_with('.'))
}
