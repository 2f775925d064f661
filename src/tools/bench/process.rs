//! CPU time and memory of processes, from /proc, and the limit of open files.

use std::time::Duration;

use anyhow::{Context, ensure};
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use zkd_io::platform::process_stat;

/// CPU time and memory of one or more processes.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ProcessUsage {
    /// User and system time of all threads since the start, including threads that have ended.
    pub(super) cpu: Duration,
    /// Resident memory, bytes.
    pub(super) resident: u64,
}

impl ProcessUsage {
    /// The sum of these processes.
    ///
    /// # Errors
    /// When one of them has ended.
    pub(super) fn of(pids: &[u32]) -> anyhow::Result<Self> {
        pids.iter().try_fold(Self::default(), |sum, pid| {
            let stat = process_stat(pid).with_context(|| format!("read the usage of process {pid}"))?;
            let cpu = Duration::from_millis((stat.utime + stat.stime) * 1000 / clock_ticks_per_second());
            Ok(Self { cpu: sum.cpu + cpu, resident: sum.resident + stat.rss * page_size() as u64 })
        })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usage_of_this_process_is_read() {
        assert!(ProcessUsage::of(&[std::process::id()]).unwrap().resident > 0);
        assert!(own_cpu_time().unwrap() > Duration::ZERO);
        assert!(thread_time(&[std::process::id()]).unwrap() > Duration::ZERO);
    }
}
