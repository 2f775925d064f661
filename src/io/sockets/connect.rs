//! Opens all outgoing connections, to a server that may have several addresses, from a host that may have several too.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::resolve::{no_address, resolve};
use super::source_address::choose_source;

/// Delay between connection attempts to successive addresses of a server.
const HEAD_START: Duration = Duration::from_millis(100);
/// The same for the addresses of one name, as RFC 8305 recommends.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);
/// Once one address has failed, the others have this long to answer: enough for one lost packet.
const OTHERS_MAX: Duration = Duration::from_secs(2);
/// Meanwhile, an address that has refused is tried this often. A new leader opens its port a moment after its followers call.
const REPEAT_INTERVAL: Duration = Duration::from_millis(25);

/// How often a name is resolved again while its address does not respond. In containers a restarted server has a new address,
/// which appears in DNS only later.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(1);

/// Tries the addresses, each as `host:port`, concurrently and returns the first connection. Earlier addresses have a head start.
/// `own` are the addresses by which the other server knows this one.
///
/// # Errors
/// The error of the last address that failed, or a timeout after `time_limit`.
pub(crate) async fn connect(addresses: &[String], own: &[SocketAddr], time_limit: Duration) -> io::Result<TcpStream> {
    connect_with(resolve, addresses, own, time_limit).await
}

/// Like [`connect`], with `resolve` in place of DNS.
async fn connect_with<R, F>(
    resolve: R,
    addresses: &[String],
    own: &[SocketAddr],
    time_limit: Duration,
) -> io::Result<TcpStream>
where
    R: Fn(String) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = io::Result<Vec<SocketAddr>>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    for (before, address) in (0..).zip(addresses.iter().cloned()) {
        let resolve = resolve.clone();
        let own = own.to_vec();
        attempts.spawn(async move {
            if before > 0 {
                sleep(HEAD_START * before).await;
            }
            let mut resolved = resolve(address.clone()).await.map_err(|error| (error, Vec::new()))?;
            loop {
                resolved = tokio::select! {
                    connected = connect_from(&own, &resolved) => return connected.map_err(|error| (error, resolved)),
                    new = new_addresses(&resolve, &address, &resolved) => new,
                };
            }
        });
    }
    let first = async {
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "that server is not in the configuration");
        let mut until = None;
        let mut repeats = FuturesUnordered::new();
        loop {
            let next = tokio::select! {
                next = attempts.join_next() => next.transpose().map_err(io::Error::other)?,
                Some(stream) = repeats.next() => return Ok(stream),
                () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => None,
            };
            let refusing;
            (failure, refusing) = match next {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(failed)) => failed,
                None => return Err(failure),
            };
            if failure.kind() == io::ErrorKind::ConnectionRefused {
                repeats.extend(routes(own, &refusing).into_iter().map(repeat));
            }
            // If one address refuses, its server may be starting and is tried again soon. So do not spend all of `time_limit` on
            // an address that does not answer at all.
            until = until.or_else(|| Some(Instant::now() + OTHERS_MAX));
        }
    };
    let stream = timeout(time_limit, first).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Resolves a name repeatedly; returns its addresses once one of them is not in `before`.
async fn new_addresses<F>(resolve: impl Fn(String) -> F, name: &str, before: &[SocketAddr]) -> Vec<SocketAddr>
where
    F: Future<Output = io::Result<Vec<SocketAddr>>>,
{
    loop {
        sleep(LOOKUP_INTERVAL).await;
        match resolve(name.to_owned()).await {
            Ok(now) if now.iter().any(|address| !before.contains(address)) => return now,
            _ => {}
        }
    }
}

/// Connects to one of the addresses of a name. The next attempt begins when one fails or is slow, so an address that a firewall
/// drops does not take the caller's whole timeout.
///
/// # Errors
/// The error of the last address that failed. It is a refusal only if no attempt is still waiting.
pub async fn connect_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    connect_from(&[], addresses).await
}

/// The source of a connection, unless the system chooses it, and the destination.
type Route = (Option<SocketAddr>, SocketAddr);

/// Each address is first tried from one of `own`. The system's choice of a source follows, because a firewall or a route may allow
/// only that.
fn routes(own: &[SocketAddr], addresses: &[SocketAddr]) -> Vec<Route> {
    let preferred = addresses.iter().filter_map(|to| Some((Some(choose_source(own, *to)?), *to)));
    preferred.chain(addresses.iter().map(|to| (None, *to))).collect()
}

/// Tries a route that was refused until it connects.
async fn repeat((from, to): Route) -> TcpStream {
    loop {
        sleep(REPEAT_INTERVAL).await;
        if let Ok(stream) = connect_one(from, to).await {
            return stream;
        }
    }
}

/// Like [`connect_any`], over all [`routes`].
async fn connect_from(own: &[SocketAddr], addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut waiting = routes(own, addresses).into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut repeats = FuturesUnordered::new();
    let mut failure = no_address();
    loop {
        attempts.extend(waiting.next().map(|route| async move { (route, connect_one(route.0, route.1).await) }));
        let is_last = waiting.len() == 0;
        let ended = tokio::select! {
            ended = attempts.next() => ended,
            Some(stream) = repeats.next() => return Ok(stream),
            () = sleep(ATTEMPT_DELAY), if !is_last => continue,
            // The host is up, so its other addresses would answer soon. If they do not, that is no proof that the server is down.
            () = sleep(OTHERS_MAX), if is_last && !repeats.is_empty() => return Err(io::ErrorKind::TimedOut.into()),
        };
        match ended {
            Some((_, Ok(stream))) => return Ok(stream),
            Some((route, Err(error))) => {
                if error.kind() == io::ErrorKind::ConnectionRefused {
                    repeats.push(repeat(route));
                }
                failure = error;
            }
            None => return Err(failure),
        }
    }
}

/// Connects to one address. Without `from`, the system chooses the source.
///
/// # Errors
/// Those of the system.
pub async fn connect_one(from: Option<SocketAddr>, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(from) = from {
        socket.bind(from)?;
    }
    socket.connect(to).await
}

/// A socket that sends datagrams to `address`, and receives them only from there.
pub(crate) async fn connect_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    let any: SocketAddr = match address {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(address).await?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tokio::net::TcpListener;

    use super::*;
    use crate::sockets::listen::tests::free_address;

    const TIMEOUT: Duration = Duration::from_secs(60);

    async fn listener() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("listens");
        let address = listener.local_addr().expect("has one");
        (listener, address)
    }

    /// A DNS server whose names the test sets.
    #[derive(Clone, Default)]
    struct Names(Arc<Mutex<BTreeMap<String, Vec<SocketAddr>>>>);

    impl Names {
        fn set(&self, name: &str, addresses: &[SocketAddr]) {
            self.0.lock().insert(name.to_owned(), addresses.to_vec());
        }

        async fn connect(&self, addresses: &[&str]) -> io::Result<SocketAddr> {
            let names = self.clone();
            let resolve = move |name: String| {
                let found = names.0.lock().get(&name).cloned();
                async move { found.ok_or_else(no_address) }
            };
            let addresses: Vec<_> = addresses.iter().map(|&address| address.to_owned()).collect();
            connect_with(resolve, &addresses, &[], TIMEOUT).await?.peer_addr()
        }
    }

    #[tokio::test]
    async fn a_host_with_a_new_address_is_found_by_its_name() {
        let (names, (_first, old), (_second, new)) = (Names::default(), listener().await, listener().await);
        assert!(names.connect(&["zk1:2888"]).await.is_err(), "the name does not exist yet");
        names.set("zk1:2888", &[old]);
        assert_eq!(names.connect(&["zk1:2888"]).await.expect("connects"), old);
        names.set("zk1:2888", &[new]);
        assert_eq!(names.connect(&["zk1:2888"]).await.expect("connects"), new);
    }

    /// The kernel ignores further connection attempts once the backlog is full.
    async fn silent_address() -> (impl Sized, SocketAddr) {
        let silent = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).expect("a socket");
        silent.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).expect("bound");
        silent.listen(0).expect("listens");
        let old = silent.local_addr().expect("has one").as_socket().expect("an IP address");
        let waiting = [TcpStream::connect(old), TcpStream::connect(old)].map(tokio::spawn);
        while !waiting.iter().any(tokio::task::JoinHandle::is_finished) {
            tokio::task::yield_now().await;
        }
        ((silent, waiting), old)
    }

    #[tokio::test]
    async fn a_silent_address_only_delays_the_next_one() {
        let (_silent, dropped) = silent_address().await;
        let (_listener, alive) = listener().await;
        for addresses in [[dropped, alive], [alive, dropped]] {
            let connected = timeout(TIMEOUT / 2, connect_any(&addresses)).await.expect("in time");
            assert_eq!(connected.and_then(|stream| stream.peer_addr()).expect("connects"), alive);
        }
        let failure = connect_any(&[dropped, free_address().await]).await.expect_err("nobody answers");
        assert_eq!(failure.kind(), io::ErrorKind::TimedOut, "the server may be behind the slow address");
        let failure = connect_any(&[free_address().await, free_address().await]).await.expect_err("nobody listens");
        assert_eq!(failure.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn a_port_that_opens_late_is_found_beside_a_silent_address() {
        let ((_silent, dropped), names) = (silent_address().await, Names::default());
        for entry in [&["both"] as &[_], &["late", "dropped"]] {
            let late = free_address().await;
            names.set("both", &[late, dropped]);
            names.set("late", &[late]);
            names.set("dropped", &[dropped]);
            let mut connecting = Box::pin(names.connect(entry));
            assert!(timeout(HEAD_START, &mut connecting).await.is_err(), "nothing listens yet");
            let _listener = TcpListener::bind(late).await.expect("listens");
            assert_eq!(connecting.await.expect("connects"), late, "{entry:?}");
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_member_calls_from_its_own_address_only_if_this_host_has_it() {
        let (_listener, to) = listener().await;
        for (case, own, expected) in [
            ("a second address", &["127.0.0.9:0"] as &[_], "127.0.0.9"),
            ("one of several is the system's choice", &["127.0.0.9:0", "127.0.0.1:0"], "127.0.0.1"),
            ("NAT, or a stale name", &["192.0.2.1:0"], "127.0.0.1"),
            ("a stale address beside the new one", &["192.0.2.1:0", "127.0.0.9:0"], "127.0.0.9"),
            ("a wildcard", &["0.0.0.0:0"], "127.0.0.1"),
            ("another family", &["[::1]:0"], "127.0.0.1"),
        ] {
            let own: Vec<SocketAddr> = own.iter().map(|text| text.parse().expect("an address")).collect();
            let stream = connect_from(&own, &[to]).await.expect("connects");
            assert_eq!(stream.local_addr().expect("has one").ip().to_string(), expected, "{case}");
        }
    }

    #[tokio::test]
    async fn a_name_is_resolved_again_while_its_address_does_not_answer() {
        let (_silent, old) = silent_address().await;
        let (names, (_listener, new)) = (Names::default(), listener().await);
        names.set("zk1:2888", &[old]);
        let mut connecting = Box::pin(names.connect(&["zk1:2888"]));
        assert!(timeout(HEAD_START, &mut connecting).await.is_err(), "the old address should not answer");
        names.set("zk1:2888", &[new]);
        assert_eq!(connecting.await.expect("connects"), new);
    }

    #[tokio::test]
    async fn one_address_that_answers_is_enough() {
        let (names, dead, (_listener, alive)) = (Names::default(), free_address().await, listener().await);
        names.set("dead", &[dead]);
        names.set("mixed", &[dead, alive]);
        names.set("alive", &[alive]);
        for addresses in [&["mixed"] as &[_], &["dead", "alive"], &["nowhere", "dead", "alive"], &["alive", "dead"]] {
            assert_eq!(names.connect(addresses).await.expect("connects"), alive, "{addresses:?}");
        }
        assert_eq!(names.connect(&["dead"]).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        assert!(names.connect(&[]).await.unwrap_err().to_string().contains("not in the configuration"));
    }
}
