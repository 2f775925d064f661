//! Chooses the user of a server whose container starts as root.

use std::ffi::OsString;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

use anyhow::{Context, bail};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use zkd_io::disk::VERSION_DIR;

use super::directories::Directories;
use super::environment::Environment;
use super::image::{Image, Tag};

/// The bits of `CAP_SETGID` and `CAP_SETUID`.
const SWITCH_USER: u64 = 1 << 6 | 1 << 7;

#[derive(Clone, Copy)]
struct User {
    uid: u32,
    gid: u32,
}

/// If this process is root and can become the server's user, executes the entry point again as that user. Otherwise it returns.
pub(super) fn leave_root(
    environment: &Environment,
    directories: &Directories,
    words: &[OsString],
) -> anyhow::Result<()> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let Some(user) = server_user(environment.image, &directories.data) else { return Ok(()) };
    if !can_switch_user() {
        super::warn(
            "the server runs as root, because the container lacks the capabilities to switch users; name a user for it",
        );
        return Ok(());
    }
    // An engine creates a missing host directory for root. The official image hands it over too, and could take it back.
    let log_dir = environment.variables.get("ZOO_LOG_DIR").map(Path::new);
    for dir in directories.all().chain(log_dir) {
        fs::create_dir_all(dir).with_context(|| format!("create {}", dir.display()))?;
        give(dir, user).with_context(|| format!("make user {} the owner of {}", user.uid, dir.display()))?;
    }
    let mut command = Command::new(env::current_exe()?);
    command.arg0("zkd").arg("container").args(words).uid(user.uid).gid(user.gid);
    Err(command.exec()).with_context(|| format!("run as user {}", user.uid))
}

/// Names the owner of a database that the server may not write. Its own message would only say "Permission denied".
pub(super) fn check_access(environment: &Environment, directories: &Directories) -> anyhow::Result<()> {
    for dir in directories.all() {
        let database = dir.join(VERSION_DIR);
        if access(&database, Access::WRITE_OK) == Err(Errno::ACCESS) {
            bail!("cannot {}", cannot_write(environment, &database));
        }
    }
    Ok(())
}

/// The context for a file that cannot be written. The usual cause is a volume that belongs to another user.
pub(super) fn cannot_write(environment: &Environment, file: &Path) -> String {
    let own = rustix::process::geteuid().as_raw();
    let text = format!("write {} as user {own}", file.display());
    match owner(file) {
        Some(owner) if owner != own => {
            let advice = match environment.tag {
                Tag::Default => format!(", or, {}", environment.image.advice()),
                Tag::Of(_) => String::new(),
            };
            format!("{text} (it belongs to user {owner}: change its owner, or run the container as that user{advice})")
        }
        Some(_) | None => text,
    }
}

/// The owner of a file, or of the directory in which it would be created.
pub(super) fn owner(path: &Path) -> Option<u32> {
    path.ancestors().find_map(|path| fs::metadata(path).ok()).map(|metadata| metadata.uid())
}

fn server_user(image: Image, data_dir: &Path) -> Option<User> {
    let usual = user_named("zookeeper")?;
    match owner(data_dir) {
        // Bitnami's image runs as any user in the group root, and cannot change owners. So its volumes keep theirs.
        Some(uid) if image == Image::Bitnami && uid != 0 && uid != usual.uid => Some(User { uid, gid: 0 }),
        Some(_) | None => Some(usual),
    }
}

fn user_named(name: &str) -> Option<User> {
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let fields: Vec<_> = users.lines().map(|line| line.split(':').collect::<Vec<_>>()).find(|line| line[0] == name)?;
    Some(User { uid: fields.get(2)?.parse().ok()?, gid: fields.get(3)?.parse().ok()? })
}

fn can_switch_user() -> bool {
    let status = zkd_io::platform::read_kernel_file("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok());
    effective.is_none_or(|bits| bits & SWITCH_USER == SWITCH_USER)
}

/// Changes only what belongs to another user, and no group.
fn give(path: &Path, user: User) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.uid() != user.uid {
        lchown(path, Some(user.uid), None)?;
    }
    if !metadata.is_dir() {
        return Ok(());
    }
    match fs::read_dir(path) {
        Ok(mut entries) => entries.try_for_each(|entry| give(&entry?.path(), user)),
        // Without CAP_DAC_OVERRIDE, root may not look into a directory that the server has made.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && metadata.uid() == user.uid => Ok(()),
        Err(error) => Err(error),
    }
}
