//! Figures from the operating system: file descriptors, CPU time and memory.

use std::fs;

use zkd_io::platform::{DESCRIPTORS_DIR, process_stat};

/// The number of open file descriptors.
pub(super) fn descriptors() -> usize {
    fs::read_dir(DESCRIPTORS_DIR).map_or(0, Iterator::count)
}

/// The maximum number of open file descriptors.
pub(super) fn descriptors_max() -> u64 {
    rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// The CPU time of this process, in user and system mode together.
#[must_use]
pub fn cpu_seconds() -> Option<f64> {
    let stat = process_stat("self").ok()?;
    Some((stat.utime + stat.stime) as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// The virtual and the resident size of this process, in bytes.
#[must_use]
pub fn memory_sizes() -> Option<(u64, u64)> {
    let stat = process_stat("self").ok()?;
    Some((stat.vsize, stat.rss * rustix::param::page_size() as u64))
}
