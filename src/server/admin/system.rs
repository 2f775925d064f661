//! Figures from the operating system: file descriptors, CPU time and memory.

use std::fs;

use zkd_io::platform::{DESCRIPTORS_DIR, read_kernel_file};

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
    let text = read_kernel_file("/proc/self/stat").ok()?;
    // The fields are counted after the name of the program, which may contain spaces.
    let mut fields = text.rsplit_once(')')?.1.split_whitespace().skip(11);
    let (user, system): (u64, u64) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    Some((user + system) as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// The virtual and the resident size of this process, in pages.
pub fn memory_pages() -> Option<(u64, u64)> {
    let text = read_kernel_file("/proc/self/statm").ok()?;
    let mut fields = text.split_whitespace();
    Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}
