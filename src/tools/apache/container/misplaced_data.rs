//! Keeps a server from starting on an empty database while its data are elsewhere, or are meant to be.

use std::path::{Path, PathBuf};

use anyhow::bail;
use zkd_io::disk::VERSION_DIR;
use zkd_io::terminal::safe_text::Safe;

use super::directories::{Directories, was_used};
use super::environment::Environment;
use super::image::{Image, Tag};
use super::mounted_databases::{Search, database_files, file_names, has_data, search};
use super::mounts::{Mounts, Storage, resolved};

/// With this file in `dataDir`, the operator says that the server may start without data, as in Apache ZooKeeper.
const MARKER: &str = "initialize";
/// What a new volume for ZooKeeper may contain. A volume with other files is mounted for another purpose.
const USUAL_FILES: [&str; 5] = ["data", "log", "lost+found", "myid", VERSION_DIR];

/// A directory in which an image or a variable puts data, and that this server does not use.
struct OtherDirectory {
    path: PathBuf,
    /// The image that uses it.
    image: Option<Image>,
}

pub(super) fn check(environment: &Environment, own: &Directories, mounts: &Mounts) -> anyhow::Result<()> {
    if !own.data.join(MARKER).exists() {
        if !own.all().any(has_data) {
            refuse_other_directories(environment, own, mounts)?;
        }
        check_lost_logs(environment, own, mounts)?;
    }
    warn_of_missing_volume(environment, own, mounts);
    Ok(())
}

fn refuse_other_directories(environment: &Environment, own: &Directories, mounts: &Mounts) -> anyhow::Result<()> {
    let others = other_directories(environment, own);
    let data = own.data.display();
    if let Some(other) = others.iter().find(|other| has_data(&other.path)) {
        bail!(
            "{data} has no data, but {} has, so the server is not started; {}; {}",
            other.path.display(),
            remedy(environment, own, other),
            start_empty(own)
        );
    }
    check_mounted_databases(own, mounts)?;
    if mounts.storage(&own.data) == Storage::Volume {
        return Ok(());
    }
    let is_meant =
        |other: &&OtherDirectory| mounts.storage(&other.path) == Storage::Volume && is_new_volume(&other.path);
    if let Some(other) = others.iter().find(is_meant) {
        bail!(
            "a volume is mounted for {}, but the data would be in {data}, and be lost with the container, so the server is not \
             started; {}, and copy any data from the previous container's unnamed volumes there; if the data need not be kept, \
             remove that mount",
            other.path.display(),
            remedy(environment, own, other)
        );
    }
    Ok(())
}

fn check_mounted_databases(own: &Directories, mounts: &Mounts) -> anyhow::Result<()> {
    let results: Vec<_> = mounts.volumes().map(|volume| (volume, search(volume))).collect();
    let is_other = |dir: &Path| own.all().all(|own| resolved(own) != dir);
    let found = results.iter().find_map(|(_, result)| match result {
        Search::Found(dir) if is_other(dir) => Some(dir.display().to_string()),
        Search::Found(_) | Search::Nothing | Search::Incomplete => None,
    });
    match found {
        // A server that has run here was told to start beside that database, and must be able to restart.
        Some(other) if was_used(&own.data) => {
            tracing::warn!("the server starts empty, and does not use the database in {}", Safe(&other));
        }
        Some(other) => bail!(
            "{} has no data, but {other} has, so the server is not started; if they are this server's, {}; they may also be a \
             backup or another server's: {}, or, for a member that has lost its data, an empty directory {VERSION_DIR} there",
            own.data.display(),
            where_to_mount(own),
            start_empty(own)
        ),
        None => {
            for (volume, _) in results.iter().filter(|(_, result)| *result == Search::Incomplete) {
                let volume = volume.display().to_string();
                tracing::warn!("the server starts empty, and has not searched all of {} for its data", Safe(&volume));
            }
        }
    }
    Ok(())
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

fn start_empty(own: &Directories) -> String {
    format!("to start without those data, create the file {}", own.data.join(MARKER).display())
}

/// Apache creates `version-2` in both directories. If only that of the snapshots is left, the volume of the logs is lost.
fn check_lost_logs(environment: &Environment, own: &Directories, mounts: &Mounts) -> anyhow::Result<()> {
    let Some(log) = &own.log else { return Ok(()) };
    let files = database_files(&own.data);
    let has_snapshot = files.iter().any(|name| name.starts_with("snapshot."));
    // The recovery knows more in these cases: how far zkd has logged, or that the logs are in the wrong directory.
    let is_left_to_recovery = files.iter().any(|name| name == "lastLoggedZxid" || name.starts_with("log."));
    if !has_snapshot || was_used(log) || is_left_to_recovery {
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
    bail!(
        "a server has used {data}, but its transaction logs are not in {log_name}, so the server is not started; they may be in an \
         unnamed volume of the previous container: mount that volume at {log_name}{advice}; {}",
        start_empty(own)
    )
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
