//! Finds out how many cores and how much memory this process may use: from its cgroups, its resource limits and the machine.

use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};
use zkd_core::config::{HostResources, MappingLimits, MemoryConfig};

/// Assumed if the system tells nothing.
const FALLBACK_BYTES: u64 = 8 << 30;

/// What this process may use, and what sets the limit on its memory.
pub fn host_resources(config: &MemoryConfig) -> (HostResources, &'static str) {
    let (memory_bytes, source) = memory_limit(config);
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (HostResources { cores, memory_bytes, limits: mapping_limits() }, source)
}

/// The lowest limit on this process's memory in bytes, and what sets it.
fn memory_limit(config: &MemoryConfig) -> (u64, &'static str) {
    if let Some(bytes) = config.memory_bytes_max {
        return (bytes, "memoryMaxBytes");
    }
    let read = |path: &Path| crate::platform::read_kernel_file(path).ok();
    let limits = [
        (machine_bytes(&read), "the machine"),
        (cgroup_bytes(&read), "cgroup"),
        (mapping_limits().data, "RLIMIT_DATA"),
        (super::address_space::usable_bytes(), "RLIMIT_AS"),
    ];
    let known = limits.into_iter().filter_map(|(bytes, source)| Some((bytes?, source)));
    known.min_by_key(|(bytes, _)| *bytes).unwrap_or((FALLBACK_BYTES, "a default"))
}

pub(crate) fn mapping_limits() -> MappingLimits {
    MappingLimits { data: getrlimit(Resource::Data).current, address_space: getrlimit(Resource::As).current }
}

type ReadFile<'a> = &'a dyn Fn(&Path) -> Option<String>;

fn machine_bytes(read: ReadFile<'_>) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// The lowest limit of this process's cgroup and of those above it, in either version (cgroups(7)). Above `memory.high` the
/// kernel all but stops a process that has no swap.
fn cgroup_bytes(read: ReadFile<'_>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mounts = read(Path::new("/proc/self/mountinfo"))?;
    let mut limits = Vec::new();
    for (mount_point, own) in mounts.lines().filter_map(|mount| own_directory(mount, &groups)) {
        if let Some(stat) = read(&own.join("memory.stat"))
            && let Some(bytes) = inherited_bytes(&stat)
        {
            limits.push(bytes);
        }
        for dir in own.ancestors().take_while(|dir| dir.starts_with(&mount_point)) {
            for file in ["memory.max", "memory.high", "memory.limit_in_bytes"] {
                // Without a limit, version 2 has the word "max" in the file.
                if let Some(text) = read(&dir.join(file))
                    && let Ok(bytes) = text.trim().parse::<u64>()
                {
                    limits.push(bytes);
                }
            }
        }
    }
    limits.into_iter().min()
}

/// The limit in version 1's `memory.stat`. It includes the parent groups that a container cannot see, such as an ECS task's.
fn inherited_bytes(stat: &str) -> Option<u64> {
    stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok())
}

/// If a line of `mountinfo` is a cgroup file system with the memory controller: its mount point, and this process's directory.
fn own_directory(mount: &str, groups: &str) -> Option<(PathBuf, PathBuf)> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    // A line is `ID PARENT DEVICE ROOT MOUNT_POINT … - TYPE SOURCE OPTIONS` (proc(5)).
    let (place, kind) = mount.split_once(" - ")?;
    let is_v2 = match kind.split(' ').collect::<Vec<_>>()[..] {
        ["cgroup2", ..] => true,
        ["cgroup", _, options] if has_memory(options) => false,
        _ => return None,
    };
    let mut paths = place.split(' ').skip(3).map(|path| path.replace("\\040", " ").replace("\\134", "\\"));
    let root = paths.next()?;
    let mount_point = PathBuf::from(paths.next()?);
    // Each line of `groups` is `ID:CONTROLLERS:PATH`.
    let mut entries = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let (_, group) =
        entries.find(|(controllers, _)| if is_v2 { controllers.is_empty() } else { has_memory(controllers) })?;
    let own = match Path::new(group).strip_prefix(root) {
        Ok(below) => mount_point.join(below),
        // A container without a cgroup namespace has only its own group mounted.
        Err(_) => mount_point.clone(),
    };
    Some((mount_point, own))
}

#[cfg(test)]
mod tests {
    use super::*;

    const V2: &str = "30 24 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";

    fn limit(groups: &str, mounts: &str, files: &[(&str, &str)]) -> Option<u64> {
        let all = [&[("/proc/self/cgroup", groups), ("/proc/self/mountinfo", mounts)], files].concat();
        cgroup_bytes(&|path| all.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| format!("{text}\n")))
    }

    #[test]
    fn version_2_has_the_lowest_limit_of_all_levels() {
        assert_eq!(limit("0::/", V2, &[("/sys/fs/cgroup/memory.max", "134217728")]), Some(128 << 20));
        assert_eq!(limit("0::/", V2, &[("/sys/fs/cgroup/memory.max", "max")]), None);
        let files = [
            ("/sys/fs/cgroup/system.slice/zkd.service/memory.max", "max"),
            ("/sys/fs/cgroup/system.slice/zkd.service/memory.high", "900"),
            ("/sys/fs/cgroup/system.slice/memory.max", "800"),
            ("/sys/fs/cgroup/user.slice/memory.max", "5"),
        ];
        assert_eq!(limit("0::/system.slice/zkd.service", V2, &files), Some(800));
        assert_eq!(limit("0::/system.slice/zkd.service", V2, &files[..2]), Some(900));
    }

    #[test]
    fn version_1_is_found_on_a_host_and_in_a_container() {
        let groups = "5:cpu,cpuacct:/other\n4:memory:/docker/ab\n0::/";
        let mounts = |root| format!("35 30 0:31 {root} /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n{V2}");
        let files = [
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "700"),
            ("/sys/fs/cgroup/memory/docker/ab/memory.limit_in_bytes", "600"),
        ];
        assert_eq!(limit(groups, &mounts("/"), &files), Some(600));
        assert_eq!(limit(groups, &mounts("/docker/ab"), &files), Some(700));
    }

    #[test]
    fn version_1_has_the_limit_of_a_parent_that_is_not_mounted() {
        let mounts = "35 30 0:31 /ecs/task/ab /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory";
        let files = [
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712"),
            ("/sys/fs/cgroup/memory/memory.stat", "rss 5\nhierarchical_memory_limit 600\nhierarchical_memsw_limit 900"),
        ];
        assert_eq!(limit("4:memory:/ecs/task/ab", mounts, &files), Some(600));
    }
}
