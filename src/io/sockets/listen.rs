//! Opens listening sockets, and moves them when the configured addresses change.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::sockets::resolve::{no_address, resolve};

/// The listen backlog of the ports for other servers.
const BACKLOG: i32 = 1024;
/// How often a server checks whether its own name has another address.
const OWN_NAME_CHECK: Duration = Duration::from_secs(5);

/// Listens on `host:port`: on the first address of the host that can be bound. `backlog` is -1 for the system's default.
///
/// # Errors
/// The error of the last address.
pub async fn listen_on(address: &str, backlog: i32) -> io::Result<TcpListener> {
    listen_on_first(resolve(address.to_owned()).await?, backlog)
}

fn listen_on_first(addresses: Vec<SocketAddr>, backlog: i32) -> io::Result<TcpListener> {
    let mut failure = no_address();
    for resolved in addresses {
        match bind(resolved).and_then(|socket| listening(socket, backlog)) {
            Ok(listener) => return Ok(listener),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Checks that no other process listens on `host:port`.
///
/// # Errors
/// The error of the last address of the host, if none can be bound.
pub(crate) async fn check_port_free(address: &str) -> io::Result<()> {
    let mut failure = no_address();
    for resolved in resolve(address.to_owned()).await? {
        match bind(resolved) {
            Ok(_unused) => return Ok(()),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Listens for other servers (election.md 1).
///
/// # Errors
/// The error of the last address. If the address is not one of this host's, the error says what to configure.
pub(crate) async fn listen_for_servers(address: &str) -> io::Result<TcpListener> {
    let advise = |error: io::Error| match error.kind() {
        io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied => error,
        kind => {
            let advice =
                "if other servers reach this host at an address that it does not have, set quorumListenOnAllIPs=true";
            io::Error::new(kind, format!("{error}; {advice}"))
        }
    };
    resolve(address.to_owned()).await.and_then(listen_for_other_hosts).map_err(advise)
}

/// Debian's /etc/hosts gives a host's own name the address 127.0.1.1, at which no other member can reach it.
fn listen_for_other_hosts(mut addresses: Vec<SocketAddr>) -> io::Result<TcpListener> {
    // Only within a family: the first address tells which one the members use.
    let is_ipv4 = addresses.first().is_some_and(SocketAddr::is_ipv4);
    addresses.sort_by_key(|address| (address.is_ipv4() != is_ipv4, address.ip().is_loopback()));
    listen_on_first(addresses, BACKLOG)
}

/// Returns a new listener once `host:port` no longer resolves to `bound`, but to another address of this host. A host's name may
/// stand for a loopback address until its network is configured.
pub(crate) async fn listen_when_moved(address: &str, bound: SocketAddr) -> TcpListener {
    if address.parse::<SocketAddr>().is_ok() {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(OWN_NAME_CHECK).await;
        let Ok(found) = resolve(address.to_owned()).await else { continue };
        // Without DNS, some resolvers fall back to loopback.
        let is_better =
            |new: &SocketAddr| new.ip() != bound.ip() && (bound.ip().is_loopback() || !new.ip().is_loopback());
        if found.iter().all(is_better)
            && let Ok(listener) = listen_for_other_hosts(found)
        {
            return listener;
        }
    }
}

/// Runs `serve` for each of the `addresses`. When the addresses change, all these tasks are stopped before new ones start: a
/// port may stay the same while its host changes.
pub(crate) async fn keep_listening<A, F>(mut addresses: watch::Receiver<Vec<A>>, serve: impl Fn(A) -> F)
where
    A: Clone,
    F: Future<Output = ()> + Send + 'static,
{
    loop {
        let mut listeners = JoinSet::new();
        for address in addresses.borrow_and_update().clone() {
            listeners.spawn(serve(address));
        }
        if addresses.changed().await.is_err() {
            return;
        }
        listeners.shutdown().await;
    }
}

/// If the host has no IPv6, the wildcard address `::` becomes that of IPv4.
fn bind(address: SocketAddr) -> io::Result<Socket> {
    let all_v4 = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
    match bind_to(address) {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse && address.ip() == Ipv6Addr::UNSPECIFIED => {
            bind_to(all_v4)
        }
        bound => bound,
    }
}

fn bind_to(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        // The IPv6 wildcard address takes IPv4 connections as well, as in Java.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn listening(socket: Socket, backlog: i32) -> io::Result<TcpListener> {
    socket.listen(if backlog > 0 { backlog } else { 4096 })?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::atomic::{AtomicU16, Ordering};

    use tokio::net::TcpStream;

    use super::*;

    /// An address of this host where no process listens. Its port is below those that the system gives to outgoing connections.
    pub(crate) async fn free_address() -> SocketAddr {
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let first = 20_000 + (std::process::id() % 100 * 100) as u16;
        loop {
            let port = first + NEXT.fetch_add(1, Ordering::Relaxed);
            if listen_on(&format!("0.0.0.0:{port}"), -1).await.is_ok() {
                return ([127, 0, 0, 1], port).into();
            }
        }
    }

    #[tokio::test]
    async fn errors_for_an_address_of_another_host_say_what_to_configure() {
        let elsewhere = listen_for_servers("192.0.2.1:0").await.expect_err("not an address of this host").to_string();
        assert!(elsewhere.contains("set quorumListenOnAllIPs=true"), "{elsewhere}");
        let nowhere = listen_for_servers("nowhere.invalid:1").await.expect_err("no such name").to_string();
        assert!(nowhere.starts_with("cannot resolve nowhere.invalid:1: "), "{nowhere}");
        assert!(nowhere.contains("set quorumListenOnAllIPs=true"), "{nowhere}");
        let listener = listen_on("127.0.0.1:0", -1).await.expect("listens");
        let taken = listener.local_addr().expect("has one").to_string();
        let taken = listen_for_servers(&taken).await.expect_err("taken").to_string();
        assert!(!taken.contains("quorumListenOnAllIPs"), "{taken}");
    }

    #[tokio::test]
    async fn members_are_awaited_at_loopback_only_if_no_other_address_is_local() {
        let chosen = |addresses: [&str; 2]| {
            let listener = listen_for_other_hosts(addresses.map(|text| text.parse().expect("an address")).into());
            listener.and_then(|listener| listener.local_addr()).expect("listens").ip().to_string()
        };
        assert_eq!(chosen(["127.0.1.1:0", "0.0.0.0:0"]), "0.0.0.0");
        assert_eq!(chosen(["127.0.0.1:0", "192.0.2.1:0"]), "127.0.0.1");
        assert_eq!(chosen(["127.0.0.1:0", "[::]:0"]), "127.0.0.1");
    }

    #[tokio::test]
    async fn listeners_move_and_free_their_old_addresses() {
        let (first, second) = (free_address().await, free_address().await);
        let (addresses, wanted) = watch::channel(vec![first.to_string()]);
        let (report, mut listening) = tokio::sync::mpsc::unbounded_channel();
        let keeping = tokio::spawn(keep_listening(wanted, move |address| {
            let report = report.clone();
            async move {
                let _listener = listen_on(&address, -1).await.expect("listens");
                let _test_is_over = report.send(address);
                std::future::pending::<()>().await;
            }
        }));
        assert_eq!(listening.recv().await, Some(first.to_string()));
        // The old address is free before the new one is bound: here the port stays and its host changes.
        addresses.send_replace(vec![format!("0.0.0.0:{}", first.port()), second.to_string()]);
        let both = [listening.recv().await, listening.recv().await];
        assert!(both.contains(&Some(second.to_string())), "{both:?}");
        addresses.send_replace(Vec::new());
        drop(addresses);
        keeping.await.expect("ends");
        assert!(TcpStream::connect(second).await.is_err());
    }
}
