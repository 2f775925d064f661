//! What zkd uses on Linux.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::mem::MaybeUninit;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::socket::sockopt::PeerPidfd;
use nix::sys::socket::{getsockopt, setsockopt};
use nix::{libc, setsockopt_impl, sockopt_impl};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{
    Advice, FallocateFlags, OFlags, RawDir, RenameFlags, fadvise, fallocate, fcntl_getfl, fcntl_setfl, fstatfs,
    renameat_with,
};
use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, PidfdFlags, Resource, Rlimit, getrlimit, pidfd_open, setpriority_process, setrlimit, test_kill_process,
};
use rustix::rand::{GetRandomFlags, getrandom};
use thread_priority::{
    NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy, set_thread_priority_and_policy, thread_native_id,
};

/// A directory with one entry for each open file of this process.
pub const DESCRIPTORS_DIR: &str = "/proc/self/fd";
/// A shell command that prints the exported variables, each followed by a zero byte.
pub const PRINT_ENVIRONMENT: &str = "command -p cat /proc/self/environ";
/// Opens a directory only to reach its files, which needs no permission to list it.
pub(crate) const SEARCH_ONLY: OFlags = OFlags::PATH;

/// Makes reads and writes of a file bypass the page cache (`O_DIRECT`), or use it again.
pub(crate) fn set_direct(file: &File, direct: bool) -> io::Result<()> {
    let others = fcntl_getfl(file)? - OFlags::DIRECT;
    Ok(fcntl_setfl(file, if direct { others | OFlags::DIRECT } else { others })?)
}

/// Allocates disk space for a range of a file, and extends the file to its end.
pub fn allocate(file: &File, offset: u64, bytes: u64) -> rustix::io::Result<()> {
    fallocate(file, FallocateFlags::empty(), offset, bytes)
}

/// Whether the file system frees the space of one [`allocate`] only as a whole, when the file uses no part of it any more.
pub(crate) fn frees_only_whole_extents(file: &File) -> bool {
    /// From statfs(2).
    const BTRFS_SUPER_MAGIC: u32 = 0x9123_683e;
    fstatfs(file).is_ok_and(|stats| stats.f_type as u32 == BTRFS_SUPER_MAGIC)
}

/// Frees the disk space of a range, which then reads as zeros. The file keeps its length.
pub(crate) fn punch_hole(file: &File, offset: u64, bytes: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, bytes)?)
}

/// Advises the kernel to remove a file from the page cache.
pub fn drop_from_cache(file: &File) {
    let _only_advice = fadvise(file, 0, None, Advice::DontNeed);
}

/// Swaps two names in a directory atomically.
pub(crate) fn exchange(dir: &File, one: &str, other: &str) -> io::Result<()> {
    Ok(renameat_with(dir, one, dir, other, RenameFlags::EXCHANGE)?)
}

/// Ends a connection whose sent data is not acknowledged within `timeout`. `None` restores the system's default.
pub(crate) fn set_unacknowledged_timeout(socket: &socket2::Socket, timeout: Option<Duration>) -> io::Result<()> {
    socket.set_tcp_user_timeout(timeout)
}

/// From `linux/tcp.h`, since Linux 6.15.
const TCP_RTO_MAX_MS: i32 = 44;

sockopt_impl!(
    /// The longest time between two retransmissions, in ms.
    RetransmissionMax,
    SetOnly,
    libc::IPPROTO_TCP,
    TCP_RTO_MAX_MS,
    u32
);

/// Makes a connection go on within a second after an outage. TCP doubles its waits, so it would stay silent for as long again.
pub(crate) fn resume_soon_after_outage(socket: &socket2::Socket) {
    /// The kernel's usual limit. It counts retransmissions, so it would otherwise give up after 15 s.
    const GIVE_UP: Duration = Duration::from_mins(15);
    if setsockopt(socket, RetransmissionMax, &1000).is_ok() {
        let _if_supported = socket.set_tcp_user_timeout(Some(GIVE_UP));
    }
}

/// Makes a socket queue at most about `bytes` beyond what is in flight, so that later writes do not wait long.
pub(crate) fn limit_unsent(socket: &socket2::Socket, bytes: u32) {
    let _if_supported = socket.set_tcp_notsent_lowat(bytes);
}

/// Removes reqwest's default for that timeout.
pub(crate) fn without_unacknowledged_timeout(builder: reqwest::ClientBuilder) -> reqwest::ClientBuilder {
    builder.tcp_user_timeout(None)
}

/// Makes a socket queue little more than it has sent (`TCP_NOTSENT_LOWAT`). Otherwise it queues megabytes, and is writable again
/// only when a third of them is gone, so that a slow reader looks like a stuck one.
pub fn keep_little_unsent(socket: &socket2::Socket) {
    limit_unsent(socket, 64 << 10);
}

/// The address of a local socket that has no file: unix(7).
pub fn abstract_address(name: &[u8]) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(name)
}

/// Whether this process may send signals to the peer of a Unix socket, whose ID is `pid`. False before Linux 6.5, and for a peer
/// in another PID namespace.
pub(crate) fn is_signalable_peer(socket: &impl AsFd, pid: i32) -> bool {
    let (Ok(process), Some(pid)) = (getsockopt(socket, PeerPidfd), Pid::from_raw(pid.max(0))) else { return false };
    let may_signal = test_kill_process(pid).is_ok();
    // If the peer still runs afterwards, its ID has not passed to another process.
    let is_running = poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&Timespec::default())) == Ok(0);
    may_signal && is_running
}

/// The addresses at which TCP sockets of this network namespace listen, each with the ID of its user.
pub(crate) fn tcp_listeners() -> io::Result<Vec<(std::net::SocketAddr, u32)>> {
    let mut listeners = Vec::new();
    // The second file is missing without IPv6.
    for file in [Some(File::open("/proc/net/tcp")?), File::open("/proc/net/tcp6").ok()].into_iter().flatten() {
        // The listeners come first, and a busy server has very many other lines.
        let lines = BufReader::new(file).lines().skip(1);
        listeners.extend(lines.map_while(|line| parse_listener(&line.ok()?)));
    }
    Ok(listeners)
}

/// Reads a line of `/proc/net/tcp`, if its state is LISTEN. An address consists of 32-bit words in this machine's byte order.
fn parse_listener(line: &str) -> Option<(std::net::SocketAddr, u32)> {
    let [_, local, _, "0A", _, _, _, uid, ..] = *line.split_whitespace().collect::<Vec<_>>() else { return None };
    let (ip, port) = local.split_once(':')?;
    let words = hex::decode(ip).ok()?;
    let bytes: Vec<_> = words.as_chunks().0.iter().flat_map(|word| u32::from_be_bytes(*word).to_ne_bytes()).collect();
    let ip = match <[u8; 4]>::try_from(&*bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&*bytes).ok()?),
    };
    Some(((ip, u16::from_str_radix(port, 16).ok()?).into(), uid.parse().ok()?))
}

/// Reads a file below `/proc` or `/sys`. Bytes that are not UTF-8 are replaced.
pub fn read_kernel_file(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned())
}

/// The program of this process, even after an upgrade has replaced its file.
pub fn own_program() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Fills `bytes` with cryptographically secure random ones. Shortly after boot, this may wait for entropy.
pub fn fill_random(bytes: &mut [u8]) -> io::Result<()> {
    let mut drawn = 0;
    while drawn < bytes.len() {
        drawn += retry_on_intr(|| getrandom(&mut bytes[drawn..], GetRandomFlags::empty()))?;
    }
    Ok(())
}

/// Raises the limit of open files as far as the system allows.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?)
}

/// Disables transparent huge pages for this process.
pub fn disable_huge_pages() -> io::Result<()> {
    Ok(rustix::thread::disable_transparent_huge_pages(true)?)
}

/// Sets the niceness of the calling thread alone.
pub fn set_thread_niceness(niceness: i32) -> io::Result<()> {
    Ok(setpriority_process(None, niceness)?)
}

/// Makes the calling thread give up its processor as soon as another thread wants it (`SCHED_IDLE`).
pub fn make_thread_idle() {
    let idle = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
    // After it has set the policy, this sets the niceness to 0. That fails without root, and does not matter to an idle thread.
    let _niceness_stays = set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, idle);
}

/// Whether the process exits within this time.
pub fn exits_within(pid: Pid, time: Duration) -> bool {
    match (pidfd_open(pid, PidfdFlags::empty()), Timespec::try_from(time)) {
        (Ok(process), Ok(time)) => {
            poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&time)).is_ok_and(|ready| ready > 0)
        }
        // The process has exited, or the kernel is older than Linux 5.3.
        _ => super::portable::exits_within(pid, time),
    }
}

/// Whether listing this open directory fails because it has been removed. The usual iterators take that for its end.
pub(crate) fn is_unlistable_as_removed(directory: &File) -> bool {
    // Enough for one entry with the longest name.
    let mut buffer = [MaybeUninit::uninit(); 512];
    matches!(RawDir::new(directory, &mut buffer).next(), Some(Err(rustix::io::Errno::NOENT)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_thread_has_the_idle_policy() {
        let policy = std::thread::spawn(|| {
            make_thread_idle();
            thread_priority::thread_schedule_policy().expect("a policy")
        });
        assert_eq!(policy.join().expect("ends"), ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle));
    }
}
