//! CPU time and memory of processes, from /proc, and the limit of open files.

use std::time::Duration;

use anyhow::{Context, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use zkd_io::platform::read_kernel_file;

/// CPU time and memory of one or more processes.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ProcessUsage {
    /// User and system time of all threads since the start, including threads that have ended.
    pub(super) cpu: Duration,
    /// Resident memory, bytes.
    pub(super) resident: u64,
}

/// Ticks in a second in `/proc/PID/stat`: USER_HZ of the kernel, which is 100 on every architecture that Rust supports.
const TICKS_PER_SECOND: u64 = 100;

impl ProcessUsage {
    /// The sum of these processes.
    ///
    /// # Errors
    /// When one of them has ended.
    pub(super) fn of(pids: &[u32]) -> anyhow::Result<Self> {
        pids.iter().try_fold(Self::default(), |sum, pid| {
            let one = Self::read(&pid.to_string()).with_context(|| format!("read the usage of process {pid}"))?;
            Ok(Self { cpu: sum.cpu + one.cpu, resident: sum.resident + one.resident })
        })
    }

    fn read(pid: &str) -> anyhow::Result<Self> {
        let stat = read_kernel_file(format!("/proc/{pid}/stat"))?;
        let status = read_kernel_file(format!("/proc/{pid}/status"))?;
        let ticks = parse_ticks(&stat).context("its stat file has another format")?;
        let resident = parse_resident(&status).context("its status file has another format")?;
        Ok(Self { cpu: Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND), resident })
    }
}

/// CPU time of this process. This needs no `/proc`.
///
/// # Errors
/// When the system refuses the call.
pub(super) fn own_cpu_time() -> anyhow::Result<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).context("read the usage of this process")?;
    Ok(Duration::from_micros((usage.user_time() + usage.system_time()).num_microseconds().unsigned_abs()))
}

/// CPU time of these processes, more exact than in [`ProcessUsage`], which counts hundredths of a second. Threads that have ended do not
/// count, so only the difference of two values is of use.
///
/// # Errors
/// When one of the processes has ended.
pub(super) fn thread_time(pids: &[u32]) -> anyhow::Result<Duration> {
    let mut sum = Duration::ZERO;
    for pid in pids {
        let tasks = std::fs::read_dir(format!("/proc/{pid}/task"))
            .with_context(|| format!("read the usage of process {pid}"))?;
        for task in tasks {
            // A thread may end while its file is read.
            let text = std::fs::read_to_string(task?.path().join("schedstat")).unwrap_or_default();
            let on_cpu = text.split_ascii_whitespace().next().and_then(|ns| ns.parse().ok());
            sum += Duration::from_nanos(on_cpu.unwrap_or(0));
        }
    }
    Ok(sum)
}

/// Descriptors that the process needs in addition to those of the connections.
const DESCRIPTORS_SPARE: u64 = 64;

/// Raises the soft limit of open files if this many connections need more.
///
/// # Errors
/// When the hard limit is too low.
pub(super) fn raise_descriptors(connections: usize) -> anyhow::Result<()> {
    let needed = connections as u64 + DESCRIPTORS_SPARE;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= needed) {
        return Ok(());
    }
    ensure!(
        limit.maximum.is_none_or(|max| max >= needed),
        "{needed} open files are needed, but the hard limit is lower; raise it with ulimit -Hn, or use fewer connections"
    );
    setrlimit(Resource::Nofile, Rlimit { current: Some(needed), ..limit }).context("raise the limit of open files")
}

/// The sum of utime and stime, fields 14 and 15. Field 2 is a name that may contain spaces, so fields are counted from its closing
/// bracket.
fn parse_ticks(stat: &str) -> Option<u64> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_ascii_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

/// The value of VmRSS, in bytes.
fn parse_resident(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_spaces_and_brackets_does_not_shift_the_fields() {
        let stat = "12 (a (b) c) S 1 12 12 0 -1 4194304 100 0 0 0 250 50 0 0 20 0 3 0 1 2 3";
        assert_eq!(parse_ticks(stat), Some(300));
        assert_eq!(parse_resident("Name:\tx\nVmRSS:\t    2048 kB\n"), Some(2 << 20));
        assert!(ProcessUsage::of(&[std::process::id()]).unwrap().resident > 0);
        assert!(own_cpu_time().unwrap() > Duration::ZERO);
        assert!(thread_time(&[std::process::id()]).unwrap() > Duration::ZERO);
    }
}
