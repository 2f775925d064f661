//! The fallbacks for the functions of `linux`, which describes them. Most fail as Linux does on a file system or in a sandbox that
//! lacks the feature, and so their callers need no second path.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit, WaitId, WaitIdOptions, getrlimit, setrlimit, test_kill_process, waitid};

pub const DESCRIPTORS_DIR: &str = "/dev/fd";
pub const PRINT_ENVIRONMENT: &str = "command -p env -0";
pub(crate) const SEARCH_ONLY: OFlags = OFlags::empty();

/// `OPEN_MAX` of macOS, which refuses a higher limit although it reports that there is no maximum: setrlimit(2).
const DESCRIPTORS_MAX: u64 = 10_240;
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) fn set_direct(_: &File, direct: bool) -> io::Result<()> {
    if direct { Err(Errno::OPNOTSUPP.into()) } else { Ok(()) }
}

pub fn allocate(_: &File, _offset: u64, _bytes: u64) -> rustix::io::Result<()> {
    Err(Errno::OPNOTSUPP)
}

pub(crate) fn is_unlistable_as_removed(_: &File) -> bool {
    false
}

pub(crate) fn frees_only_whole_extents(_: &File) -> bool {
    false
}

pub(crate) fn punch_hole(_: &File, _offset: u64, _bytes: u64) -> io::Result<()> {
    Err(Errno::OPNOTSUPP.into())
}

pub fn drop_from_cache(_: &File) {}

pub(crate) fn exchange(_: &File, _: &str, _: &str) -> io::Result<()> {
    Err(Errno::OPNOTSUPP.into())
}

/// TCP's own retransmission limit applies instead.
pub(crate) fn set_unacknowledged_timeout(_: &socket2::Socket, _: Option<Duration>) -> io::Result<()> {
    Ok(())
}

/// TCP's own waits between retransmissions apply.
pub(crate) fn resume_soon_after_outage(_: &socket2::Socket) {}

/// The size of the send buffer applies instead. A small one would limit what is in flight too.
pub(crate) fn limit_unsent(_: &socket2::Socket, _: u32) {}

pub(crate) fn without_unacknowledged_timeout(builder: reqwest::ClientBuilder) -> reqwest::ClientBuilder {
    builder
}

/// A fixed buffer also limits what is in flight, which slows down distant clients.
pub fn keep_little_unsent(socket: &socket2::Socket) {
    let _if_supported = socket.set_send_buffer_size(64 << 10);
}

pub fn abstract_address(_: &[u8]) -> io::Result<SocketAddr> {
    Err(needs_linux())
}

pub(crate) fn is_signalable_peer(_: &impl std::os::fd::AsFd, _: i32) -> bool {
    false
}

pub(crate) fn tcp_listeners() -> io::Result<Vec<(std::net::SocketAddr, u32)>> {
    Err(needs_linux())
}

pub fn read_kernel_file(_: impl AsRef<Path>) -> io::Result<String> {
    Err(needs_linux())
}

pub fn own_program() -> io::Result<PathBuf> {
    std::env::current_exe()
}

pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    File::open("/dev/urandom")?.read_exact(bytes)
}

pub fn raise_descriptor_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let allowed = limit.maximum.unwrap_or(u64::MAX).min(DESCRIPTORS_MAX);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.current.map(|current| current.max(allowed)), ..limit })?)
}

pub fn disable_huge_pages() -> io::Result<()> {
    Ok(())
}

/// Elsewhere a niceness belongs to the whole process, so it would slow down the clients.
pub fn set_thread_niceness(_: i32) -> io::Result<()> {
    Err(needs_linux())
}

pub fn make_thread_idle() {}

pub fn exits_within(pid: Pid, time: Duration) -> bool {
    let began = Instant::now();
    // A child that has exited still accepts signals until its parent waits for it.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    while test_kill_process(pid).is_ok() && !matches!(waitid(WaitId::Pid(pid), options), Ok(Some(_))) {
        if began.elapsed() >= time {
            return false;
        }
        std::thread::sleep(EXIT_POLL_INTERVAL);
    }
    true
}

fn needs_linux() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "this needs Linux")
}
