//! What Linux tells about this host's processes: their commands, users, services, files, ports and locks.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use zkd_io::platform::{process_stat, read_kernel_file};

use super::accounts::Account;

/// The start time is derived from the uptime, and a script may write a file just before it becomes the JVM.
const START_TIME_ERROR: Duration = Duration::from_secs(1);
/// The state of a listening socket in /proc/net/tcp.
const LISTEN: &str = "0A";
/// Programs that only wait for the command that they have started.
const WRAPPERS: [&str; 6] = ["sh", "bash", "dash", "su", "sudo", "runuser"];

/// A command that runs, or that a service would run.
#[derive(Clone, Debug, Default)]
pub(super) struct Invocation {
    /// The program and its arguments.
    pub(super) words: Vec<String>,
    pub(super) variables: BTreeMap<String, String>,
    /// The working directory, if it is known.
    pub(super) directory: Option<PathBuf>,
    /// Where its `/` is seen from here, if that is known: it may be in a container.
    pub(super) root: Option<PathBuf>,
}

impl Invocation {
    /// The name of the program, without its directory.
    pub(super) fn program(&self) -> &str {
        self.words.first().map_or("", |program| file_name(program))
    }

    /// The absolute path of a file that the command names, as the command sees it.
    pub(super) fn own_path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.as_deref().unwrap_or_else(|| Path::new("/")).join(name)
    }

    /// Where a file that the command names is seen from here.
    pub(super) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        let path = self.own_path(name);
        match (&self.root, path.strip_prefix("/")) {
            (Some(root), Ok(below)) => root.join(below),
            _ => path,
        }
    }

    /// Whether the command means this file by that name.
    pub(super) fn names(&self, name: impl AsRef<Path>, file: &Path) -> bool {
        is_same_file(&self.path(name), file)
    }

    pub(super) fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }
}

pub(super) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Whether both paths lead to one file that exists.
pub(super) fn is_same_file(one: &Path, other: &Path) -> bool {
    match (fs::metadata(one), fs::metadata(other)) {
        (Ok(one), Ok(other)) => one.dev() == other.dev() && one.ino() == other.ino(),
        _ => false,
    }
}

/// A file or socket that a process has open.
pub(super) struct OpenFile {
    /// As the process knows it. Linux appends " (deleted)" to the name of a file that is gone.
    pub(super) name: PathBuf,
    /// Leads to the file itself, wherever it is now.
    pub(super) descriptor: PathBuf,
}

impl OpenFile {
    /// The offset at which the process writes next.
    pub(super) fn position(&self) -> Option<u64> {
        let info = self.descriptor.parent()?.with_file_name("fdinfo").join(self.descriptor.file_name()?);
        let info = fs::read_to_string(info).ok()?;
        info.lines().find_map(|line| line.strip_prefix("pos:"))?.trim().parse().ok()
    }
}

/// A process of this host.
#[derive(Clone, Debug)]
pub(super) struct RunningProcess {
    pub(super) id: u32,
    pub(super) command: Invocation,
    /// Only root and the process's own user can read its variables and its directories.
    pub(super) is_readable: bool,
}

impl RunningProcess {
    /// The processes that may be servers, as far as this user can see them. There are none on a system without /proc.
    pub(super) fn servers() -> Vec<Self> {
        process_ids().filter_map(Self::server).collect()
    }

    fn server(id: u32) -> Option<Self> {
        let directory = PathBuf::from(format!("/proc/{id}"));
        let list = |name: &str| {
            let bytes = fs::read(directory.join(name)).ok()?;
            Some(String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect::<Vec<_>>())
        };
        let words = list("cmdline")?;
        if !words.iter().any(|word| word.contains("zookeeper") || word.contains("zkd") || word.starts_with('@')) {
            return None;
        }
        let environment = list("environ");
        let pairs = environment.iter().flatten().filter_map(|text| text.split_once('='));
        let command = Invocation {
            words,
            variables: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            directory: fs::read_link(directory.join("cwd")).ok(),
            root: Some(directory.join("root")).filter(|root| root.is_dir()),
        };
        Some(Self { id, command, is_readable: environment.is_some() })
    }

    fn read(&self, name: &str) -> Option<String> {
        read_kernel_file(format!("/proc/{}/{name}", self.id)).ok()
    }

    /// Whether the process may have read another content of this file than the present one.
    pub(super) fn started_before_edit_of(&self, file: &Path) -> bool {
        match (self.start_time(), fs::metadata(file).and_then(|file| file.modified())) {
            (Some(started), Ok(modified)) => modified > started + START_TIME_ERROR,
            _ => false,
        }
    }

    fn start_time(&self) -> Option<SystemTime> {
        let ticks = process_stat(self.id).ok()?.starttime as f64;
        let uptime: f64 = read_kernel_file("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
        let age = uptime - ticks / rustix::param::clock_ticks_per_second() as f64;
        SystemTime::now().checked_sub(Duration::try_from_secs_f64(age).ok()?)
    }

    pub(super) fn account(&self) -> Option<Account> {
        let status = self.read("status")?;
        let numbers = |field: &str| -> Option<Vec<u32>> {
            let line = status.lines().find_map(|line| line.strip_prefix(field))?;
            line.split_whitespace().map(|number| number.parse().ok()).collect()
        };
        Some(Account {
            user: *numbers("Uid:")?.first()?,
            group: *numbers("Gid:")?.first()?,
            groups: numbers("Groups:")?,
        })
    }

    pub(super) fn service(&self) -> Option<String> {
        service_of(self.id)
    }

    pub(super) fn has_parent_in(&self, service: &str) -> bool {
        parent_of(self.id).and_then(service_of).as_deref() == Some(service)
    }

    /// Whether it has the network of this process. `false` if this user may not know.
    pub(super) fn shares_network(&self) -> bool {
        is_same_file(Path::new(&format!("/proc/{}/ns/net", self.id)), Path::new("/proc/self/ns/net"))
    }

    fn descriptors(&self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten().map(|entry| entry.path())
    }

    pub(super) fn open_files(&self) -> Vec<OpenFile> {
        let open = |descriptor| Some(OpenFile { name: fs::read_link(&descriptor).ok()?, descriptor });
        self.descriptors().filter_map(open).collect()
    }

    /// The listening TCP ports in its network, and for each whether this process has it.
    pub(super) fn listeners(&self) -> BTreeMap<u16, bool> {
        let own: Vec<_> = self.open_files().into_iter().map(|open| open.name).collect();
        let tables = ["net/tcp", "net/tcp6"].map(|name| self.read(name).unwrap_or_default());
        let mut ports = BTreeMap::new();
        for line in tables.iter().flat_map(|table| table.lines()) {
            if let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
                && let Some(port) = local.rsplit(':').next().and_then(|port| u16::from_str_radix(port, 16).ok())
            {
                *ports.entry(port).or_default() |= own.contains(&format!("socket:[{inode}]").into());
            }
        }
        ports
    }

    pub(super) fn listens_on(&self, port: u16) -> bool {
        self.listeners().get(&port) == Some(&true)
    }
}

/// All processes but this one.
fn process_ids() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| *id != std::process::id())
}

/// The system service in which a process runs. That may be a supervisor's, or cron's.
fn service_of(id: u32) -> Option<String> {
    let groups = read_kernel_file(format!("/proc/{id}/cgroup")).ok()?;
    groups.lines().find_map(service_in_line).map(str::to_owned)
}

/// The service in a line of /proc/PID/cgroup. What lies below a service or a user's slice has another systemd.
fn service_in_line(line: &str) -> Option<&str> {
    let (_, path) = line.split_once(":/")?;
    let unit = path.split('/').find(|part| !part.ends_with(".slice") || *part == "user.slice")?;
    unit.ends_with(".service").then_some(unit)
}

fn parent_of(id: u32) -> Option<u32> {
    process_stat(id).ok()?.ppid.try_into().ok()
}

/// The name of a process's program, or of its script's interpreter.
fn program_of(id: u32) -> String {
    let words = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
    let words = String::from_utf8_lossy(&words);
    // That of a login shell begins with a hyphen.
    file_name(words.split('\0').next().unwrap_or_default()).trim_start_matches('-').to_owned()
}

/// Names a process of a service that is neither `server` nor a wrapper around it.
pub(super) fn other_process_in(service: &str, server: Option<u32>) -> Option<String> {
    let ancestors: Vec<_> = std::iter::successors(server, |id| parent_of(*id)).skip(1).collect();
    // A script that has started the server in the background may have become a broker since.
    let is_wrapper = |id: u32| ancestors.contains(&id) && WRAPPERS.contains(&program_of(id).as_str());
    let mut of_service = process_ids().filter(|id| service_of(*id).as_deref() == Some(service));
    let other = of_service.find(|id| Some(*id) != server && !is_wrapper(*id))?;
    Some(format!("process {other} ({})", program_of(other)))
}

/// The ID of the process that has locked this directory. An attempt to take the lock could make a starting server fail.
pub(super) fn lock_holder(directory: &Path) -> Option<u32> {
    let locked = directory.metadata().ok()?;
    let device = format!("{:02x}:{:02x}", rustix::fs::major(locked.dev() as _), rustix::fs::minor(locked.dev() as _));
    for line in read_kernel_file("/proc/locks").ok()?.lines() {
        let [_, "FLOCK", _, _, id, file, ..] = line.split_whitespace().collect::<Vec<_>>()[..] else { continue };
        let (Ok(id), Some(lock_device)) = (id.parse(), file.strip_suffix(&format!(":{}", locked.ino()))) else {
            continue;
        };
        // On btrfs and overlayfs, the list has another device than `stat`. The holder's descriptors tell then.
        let holder = RunningProcess { id, command: Invocation::default(), is_readable: false };
        if lock_device == device || holder.descriptors().any(|open| is_same_file(&open, directory)) {
            return Some(id);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_found_in_any_slice_of_the_system() {
        for (line, service) in [
            ("0::/system.slice/zk.service", Some("zk.service")),
            ("1:name=systemd:/data.slice/data-fast.slice/zk.service/payload", Some("zk.service")),
            ("0::/user.slice/user-0.slice/user@0.service/app.slice/zk.service", None),
            ("0::/system.slice/docker-1.scope/system.slice/zk.service", None),
            ("0::/", None),
        ] {
            assert_eq!(service_in_line(line), service, "{line}");
        }
    }
}
