//! Tells who is at the other end of a Unix socket. An abstract name proves nothing: any local user can bind one, or connect to it.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use tokio::net::UnixStream;
use tokio::net::unix::UCred;

use crate::platform::{is_signalable_peer, read_kernel_file, tcp_listeners};

/// The default of `/proc/sys/kernel/overflowuid`.
const OVERFLOW_UID: u32 = 65_534;

/// Whether Linux reports this ID for several users: for all whom this user namespace does not map (user_namespaces(7)).
fn is_ambiguous(uid: u32) -> bool {
    let overflow = read_kernel_file("/proc/sys/kernel/overflowuid").ok().and_then(|text| text.trim().parse().ok());
    if uid != overflow.unwrap_or(OVERFLOW_UID) {
        return false;
    }
    !read_kernel_file("/proc/self/uid_map").is_ok_and(|map| maps_all_users(&map))
}

/// Each line of the map ends with the length of a range, and no ranges overlap.
fn maps_all_users(map: &str) -> bool {
    let lengths = map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u32>().ok());
    lengths.map(u64::from).sum::<u64>() == u64::from(u32::MAX)
}

/// Whether the kernel reports this very process as the peer, as gVisor did for every peer before November 2025.
/// No process of zkd calls itself.
pub fn hides_peer(socket: &UnixStream) -> bool {
    let pid = socket.peer_cred().ok().and_then(|peer| peer.pid());
    pid == Some(rustix::process::getpid().as_raw_nonzero().get())
}

fn credentials(socket: &UnixStream) -> Option<UCred> {
    if hides_peer(socket) { None } else { socket.peer_cred().ok() }
}

/// The peer's user ID, if it is proven to be root or the user of this process.
pub fn root_or_own_user(socket: &UnixStream) -> Option<u32> {
    let peer = credentials(socket)?;
    let uid = peer.uid();
    let own = rustix::process::geteuid().as_raw();
    let is_proven = if is_ambiguous(uid) {
        // The kernel compares the real users when it checks the right to send a signal.
        uid == own && peer.pid().is_some_and(|pid| is_signalable_peer(socket, pid))
    } else {
        uid == 0 || uid == own
    };
    is_proven.then_some(uid)
}

/// Whether the peer is the user who listens at one of these TCP `addresses`, on this host.
pub fn listens_at(socket: &UnixStream, addresses: &[SocketAddr]) -> bool {
    credentials(socket).is_some_and(|peer| has_listeners(peer.uid(), addresses))
}

fn has_listeners(uid: u32, addresses: &[SocketAddr]) -> bool {
    let Ok(listeners) = tcp_listeners() else { return false };
    let mut owners = Vec::new();
    for address in addresses {
        if !is_of_this_host(*address) {
            return false;
        }
        let serves = |bound: &SocketAddr| {
            let ip = bound.ip().to_canonical();
            bound.port() == address.port() && (ip.is_unspecified() || ip == address.ip().to_canonical())
        };
        owners.extend(listeners.iter().filter(|(bound, _)| serves(bound)).map(|(_, owner)| *owner));
    }
    !owners.is_empty() && owners.iter().all(|owner| *owner == uid) && !is_ambiguous(uid)
}

/// The route to a local address begins at that address. A test by `bind` would pass anywhere with `ip_nonlocal_bind`.
fn is_of_this_host(address: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    let any = if ip.is_ipv4() { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
    let source = || {
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect(if ip.is_ipv4() { SocketAddr::new(ip, address.port()) } else { address })?;
        socket.local_addr()
    };
    ip.is_loopback() || source().is_ok_and(|source| source.ip() == ip)
}

#[cfg(test)]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn only_a_map_of_all_users_leaves_no_doubt() {
        assert!(maps_all_users("         0          0 4294967295\n"));
        assert!(!maps_all_users("65534 61001 1\n") && !maps_all_users(""));
    }

    #[test]
    fn a_user_is_the_server_only_if_it_has_the_servers_port() {
        let own = rustix::process::geteuid().as_raw();
        let listener = TcpListener::bind("127.0.0.1:0").expect("a socket");
        let address = listener.local_addr().expect("a socket");
        assert!(has_listeners(own, &[address]));
        assert!(!has_listeners(own + 1, &[address]));
        assert!(!has_listeners(own, &[SocketAddr::from(([127, 0, 0, 1], 0))]));
        assert!(!has_listeners(own, &[]));
    }

    #[tokio::test]
    async fn the_credentials_of_this_very_process_prove_nothing() {
        let (socket, _peer) = UnixStream::pair().expect("a socket");
        let listener = TcpListener::bind("127.0.0.1:0").expect("a socket");
        assert_eq!(root_or_own_user(&socket), None);
        assert!(!listens_at(&socket, &[listener.local_addr().expect("a socket")]));
    }
}
