//! Resolves host names through one cache. Each use of a name refreshes it in the background, because its address can change, as it
//! does in containers. Only the first use depends on DNS: an ensemble must elect a leader while DNS is slow or down.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use zkd_core::config::{AddressOrder, Config};

use crate::workers::WorkerPool;

/// For this time after a lookup has begun, callers wait for it although the name is cached. A healthy name server is faster, so a
/// new address is used at once.
const FRESH_WAIT: Duration = Duration::from_millis(20);
/// How long a request waits for the first lookup of a name. By default, the C library waits 5 s for a name server that is down, and
/// does so for each search domain.
pub(super) const FIRST_WAIT: Duration = Duration::from_secs(40);
/// How long a request waits for a name whose lookups have all failed.
const RETRY_WAIT: Duration = Duration::from_secs(1);
/// The maximum number of cached names. No ensemble has this many.
const CACHED_NAMES_MAX: usize = 1024;

static CACHE: NameCache = NameCache(Mutex::new(BTreeMap::new()));
/// A lookup cannot be cancelled, so it holds its thread until the C library gives up.
static LOOKUPS: WorkerPool = WorkerPool::new("lookup", 16, || ());

/// `java.net.preferIPv4Stack` and `java.net.preferIPv6Addresses`. As in a JVM, they apply to the whole process.
static FAMILIES: Mutex<(bool, AddressOrder)> = Mutex::new((false, AddressOrder::Ipv4First));

/// Makes [`resolve`] follow a server's settings for IPv4 and IPv6.
pub fn choose_families(config: &Config) {
    *FAMILIES.lock() = (config.only_ipv4, config.address_order);
}

fn apply_families(found: &mut Vec<SocketAddr>, (only_ipv4, order): (bool, AddressOrder)) {
    if only_ipv4 {
        found.iter_mut().filter(|at| at.ip().is_unspecified()).for_each(|at| at.set_ip(Ipv4Addr::UNSPECIFIED.into()));
        if found.iter().any(SocketAddr::is_ipv4) {
            found.retain(SocketAddr::is_ipv4);
        }
    }
    match order {
        AddressOrder::Ipv4First => found.sort_by_key(SocketAddr::is_ipv6),
        AddressOrder::Ipv6First => found.sort_by_key(SocketAddr::is_ipv4),
        AddressOrder::System => {}
    }
}

/// Resolves `host:port`, for listening or for connecting to a member. By default, IPv4 addresses come first, as in Java.
pub async fn resolve(address: String) -> io::Result<Vec<SocketAddr>> {
    let (host, port) = address.rsplit_once(':').unwrap_or((&address, ""));
    let port = port.parse().map_err(|_| io::Error::other(format!("there is no port in {address}")))?;
    let mut found = with_port(CACHE.resolve(look_up, host, |_| true).await, &address, port)?;
    apply_families(&mut found, *FAMILIES.lock());
    Ok(found)
}

/// The addresses for a request to a server, in the system's order. Call it before the timeout for the response begins: a slow name
/// server says nothing about that server. Only the first request to a host waits long.
pub async fn locate(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let time_limit = if CACHE.has_failed(host) { RETRY_WAIT } else { FIRST_WAIT };
    let found = timeout(time_limit, CACHE.resolve(look_up, host, |_| true)).await;
    with_port(found.unwrap_or_else(|_| CACHE.cached(host)), host, port)
}

/// Whether a host has this address. It waits for DNS only if the cache says no.
pub(crate) async fn has_address(host: String, ip: IpAddr) -> bool {
    let has = |addresses: &[SocketAddr]| addresses.iter().any(|address| address.ip().to_canonical() == ip);
    CACHE.resolve(look_up, &host, has).await.is_ok_and(|found| has(&found))
}

/// Whether a host had this address at its last lookup. It never waits for DNS.
pub(crate) fn has_cached_address(host: &str, ip: IpAddr) -> bool {
    cached_addresses(host).iter().any(|at| at.ip().to_canonical() == ip.to_canonical())
}

/// The addresses of a host at its last lookup, with the port 0. It never waits for DNS.
pub(crate) fn cached_addresses(host: &str) -> Vec<SocketAddr> {
    match host.trim_matches(['[', ']']).parse() {
        Ok(ip) => vec![SocketAddr::new(ip, 0)],
        Err(_) => CACHE.cached(host).unwrap_or_default(),
    }
}

/// Caches the addresses of a host, so that it can be reached later without DNS.
pub(crate) async fn cache_addresses(host: String) {
    let _ignored = CACHE.resolve(look_up, &host, |_| true).await;
}

/// The names that have had an address.
pub(crate) fn cached_names() -> Vec<String> {
    let names = CACHE.0.lock();
    names.iter().filter(|(_, name)| !name.addresses.is_empty()).map(|(host, _)| host.clone()).collect()
}

/// Caches a name from a caller's certificate. Callers cannot take the room that the members' names need.
pub(super) fn cache_callers_name(host: &str, addresses: Vec<SocketAddr>) {
    let mut names = CACHE.0.lock();
    if names.len() < CACHED_NAMES_MAX / 2 {
        names.entry(host.to_owned()).or_default().addresses = addresses;
    }
}

/// Makes an HTTP client use the cache.
#[derive(Debug)]
pub(crate) struct CachingResolver;

impl reqwest::dns::Resolve for CachingResolver {
    fn resolve(&self, name: reqwest::dns::Name) -> reqwest::dns::Resolving {
        Box::pin(async move { Ok(Box::new(locate(name.as_str(), 0).await?.into_iter()) as reqwest::dns::Addrs) })
    }
}

fn with_port(found: io::Result<Vec<SocketAddr>>, name: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut found = found.map_err(|error| io::Error::new(error.kind(), format!("cannot resolve {name}: {error}")))?;
    found.iter_mut().for_each(|address| address.set_port(port));
    Ok(found)
}

/// Asks the C library, which blocks unless `host` is an address. The result has the port 0, and keeps the interface of an address
/// such as `fe80::1%eth0`.
pub(super) fn look_up(host: &str) -> io::Result<Vec<SocketAddr>> {
    let found: Vec<_> = match (host.trim_matches(['[', ']']), 0).to_socket_addrs() {
        // As in Java, this name needs no line in /etc/hosts. It is the default of zkd's commands.
        Err(_) if host.eq_ignore_ascii_case("localhost") => vec![(Ipv4Addr::LOCALHOST, 0).into()],
        found => found?.collect(),
    };
    if found.is_empty() { Err(no_address()) } else { Ok(found) }
}

/// What is known of each name.
struct NameCache(Mutex<BTreeMap<String, CachedName>>);

#[derive(Default)]
struct CachedName {
    /// Its last addresses; empty if it has never had any.
    addresses: Vec<SocketAddr>,
    /// Why the last lookup has failed.
    error: Option<io::Error>,
    /// When the last lookup began, and a channel that closes when it ends. A name has one lookup at a time.
    lookup: Option<(Instant, watch::Receiver<()>)>,
}

impl NameCache {
    /// `suffices` says whether the caller can use these cached addresses instead of waiting for `look_up`.
    async fn resolve(
        &'static self,
        look_up: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
        host: &str,
        suffices: impl Fn(&[SocketAddr]) -> bool,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(ip) = host.trim_matches(['[', ']']).parse() {
            return Ok(vec![SocketAddr::new(ip, 0)]);
        }
        if !self.has_room_for(host) {
            let host = host.to_owned();
            return LOOKUPS.run(move || look_up(&host)).await?;
        }
        let (began, mut ended) = self.refresh(look_up, host);
        if self.cached(host).is_ok_and(|cached| suffices(&cached)) {
            let _too_slow = timeout_at(began + FRESH_WAIT, ended.changed()).await;
        } else {
            let _closed = ended.changed().await;
        }
        self.cached(host)
    }

    fn has_room_for(&self, host: &str) -> bool {
        let names = self.0.lock();
        names.len() < CACHED_NAMES_MAX || names.contains_key(host)
    }

    fn has_failed(&self, host: &str) -> bool {
        self.0.lock().get(host).is_some_and(|name| name.error.is_some())
    }

    fn cached(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        match self.0.lock().get(host) {
            Some(name) if !name.addresses.is_empty() => Ok(name.addresses.clone()),
            Some(CachedName { error: Some(error), .. }) => Err(io::Error::new(error.kind(), error.to_string())),
            Some(_) | None => Err(io::Error::new(io::ErrorKind::TimedOut, "the name servers do not respond")),
        }
    }

    /// Begins a lookup, unless one is running. It does not depend on the caller's runtime, which may end or stand still.
    fn refresh(
        &'static self,
        look_up: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
        host: &str,
    ) -> (Instant, watch::Receiver<()>) {
        let mut names = self.0.lock();
        let name = names.entry(host.to_owned()).or_default();
        name.lookup.take_if(|(_, ended)| ended.has_changed().is_err());
        let begin = || {
            let ((running, ended), host) = (watch::channel(()), host.to_owned());
            let begun = LOOKUPS.begin(move || {
                self.note(&host, look_up(&host));
                drop(running);
            });
            if let Err(error) = begun {
                name.error = Some(error);
            }
            (Instant::now(), ended)
        };
        name.lookup.get_or_insert_with(begin).clone()
    }

    fn note(&self, host: &str, found: io::Result<Vec<SocketAddr>>) {
        let mut names = self.0.lock();
        let Some(name) = names.get_mut(host) else { return };
        match found {
            Ok(found) => (name.addresses, name.error) = (found, None),
            Err(error) => {
                // Only the first failure is logged, because names are resolved again and again.
                if name.error.is_none() && !name.addresses.is_empty() {
                    tracing::warn!(
                        host,
                        %error,
                        addresses = ?name.addresses.iter().map(SocketAddr::ip).collect::<Vec<_>>(),
                        "cannot resolve a host name; using its last known addresses. Check DNS and /etc/hosts"
                    );
                }
                name.error = Some(error);
            }
        }
    }
}

pub(crate) fn no_address() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the name has no address")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_name_keeps_its_addresses_when_the_name_service_fails() {
        let cache: &'static NameCache = Box::leak(Box::new(NameCache(Mutex::default())));
        let [old, new] = ["192.0.2.1:0", "192.0.2.2:0"].map(|ip| vec![ip.parse::<SocketAddr>().expect("an address")]);
        // No cached address suffices, so it waits for the lookup.
        let resolve = |found: Option<&Vec<SocketAddr>>| {
            let answer = found.cloned().ok_or_else(no_address);
            cache.resolve(|_| answer, "zk1", |_| false)
        };
        assert!(resolve(None).await.is_err(), "it was never resolved");
        assert_eq!(resolve(Some(&old)).await.expect("found"), old);
        assert_eq!(resolve(None).await.expect("cached"), old);
        let (answer, late) = std::sync::mpsc::channel();
        let slow = move |_: &str| late.recv().map_err(io::Error::other);
        assert_eq!(cache.resolve(slow, "zk1", |_| true).await.expect("cached"), old);
        let second = |_: &str| panic!("there is no second lookup meanwhile");
        assert_eq!(cache.resolve(second, "zk1", |_| true).await.expect("cached"), old);
        answer.send(new.clone()).expect("the lookup still runs");
        assert_eq!(resolve(None).await.expect("awaited"), new);
        assert!(cache.resolve(|_| Err(no_address()), "zk2", |_| true).await.is_err());
    }

    #[test]
    fn javas_settings_choose_the_address_families() {
        let chosen = |found: &str, families| {
            let mut found = found.split(' ').map(|at| at.parse().expect("an address")).collect();
            apply_families(&mut found, families);
            found.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(" ")
        };
        let (v6_first, v4_first) = ("[::1]:1 127.0.0.1:1", "127.0.0.1:1 [::1]:1");
        assert_eq!(chosen(v6_first, (false, AddressOrder::Ipv4First)), v4_first);
        assert_eq!(chosen(v4_first, (false, AddressOrder::Ipv6First)), v6_first);
        assert_eq!(chosen(v6_first, (false, AddressOrder::System)), v6_first);
        for (found, used) in [(v6_first, "127.0.0.1:1"), ("[::]:1", "0.0.0.0:1"), ("[::1]:1", "[::1]:1")] {
            assert_eq!(chosen(found, (true, AddressOrder::Ipv6First)), used);
        }
    }

    #[tokio::test]
    async fn an_address_needs_no_lookup_and_keeps_its_interface() {
        for text in ["192.0.2.1:2181", "[::1]:2181", "[fe80::1%1]:2181"] {
            assert_eq!(resolve(text.to_owned()).await.expect("an address"), [text.parse().expect("valid")]);
        }
        assert!(!CACHE.0.lock().contains_key("192.0.2.1"));
    }
}
