//! Resolves host names through one cache. Each use of a name refreshes it in the background, because its address can change, as it
//! does in containers. Only the first use depends on DNS: an ensemble must elect a leader while DNS is slow or down.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// For this time after a lookup has begun, callers wait for it although the name is cached. A healthy name server is faster, so a
/// new address is used at once.
const FRESH_WAIT: Duration = Duration::from_millis(20);
/// The maximum number of cached names. No ensemble has this many.
const CACHED_NAMES_MAX: usize = 1024;

static CACHE: NameCache = NameCache(Mutex::new(BTreeMap::new()));

/// Resolves `host:port`.
pub(crate) async fn resolve(address: String) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let (host, port) = address.rsplit_once(':').unwrap_or((&address, ""));
    let port = port.parse().map_err(|_| io::Error::other(format!("there is no port in {address}")))?;
    if host.contains('%') {
        // An IPv6 address with its interface, as in `fe80::1%eth0`. It is not cached: the cache would lose the interface.
        return lookup_host((host.trim_matches(['[', ']']), port)).await.map(Iterator::collect);
    }
    let found = CACHE.resolve(look_up(host.to_owned()), host, |_| true).await;
    let hosts = found.map_err(|error| io::Error::new(error.kind(), format!("cannot resolve {address}: {error}")))?;
    Ok(hosts.into_iter().map(|host| SocketAddr::new(host, port)).collect())
}

/// Whether a host has this address. It waits for DNS only if the cache says no.
pub(crate) async fn has_address(host: String, ip: IpAddr) -> bool {
    let has = |addresses: &[IpAddr]| addresses.iter().any(|address| address.to_canonical() == ip);
    CACHE.resolve(look_up(host.clone()), &host, has).await.is_ok_and(|found| has(&found))
}

/// Caches the addresses of a host, so that it can be reached later without DNS.
pub(crate) async fn cache_addresses(host: String) {
    let _ignored = CACHE.resolve(look_up(host.clone()), &host, |_| true).await;
}

/// Asks DNS. IPv4 addresses come first, as in Java.
async fn look_up(host: String) -> io::Result<Vec<IpAddr>> {
    let mut found: Vec<_> = lookup_host((host.trim_matches(['[', ']']), 0)).await?.map(|found| found.ip()).collect();
    found.sort_by_key(IpAddr::is_ipv6);
    if found.is_empty() { Err(no_address()) } else { Ok(found) }
}

/// What is known of each name.
struct NameCache(Mutex<BTreeMap<String, CachedName>>);

#[derive(Default)]
struct CachedName {
    /// Its last addresses; empty if it has never had any.
    addresses: Vec<IpAddr>,
    /// Why the last lookup has failed.
    error: Option<io::Error>,
    /// When the last lookup began, and a channel that closes when it ends. A name has one lookup at a time.
    lookup: Option<(Instant, watch::Receiver<()>)>,
}

impl NameCache {
    /// `suffices` says whether the caller can use these cached addresses instead of waiting for `look_up`.
    async fn resolve(
        &'static self,
        look_up: impl Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
        host: &str,
        suffices: impl Fn(&[IpAddr]) -> bool,
    ) -> io::Result<Vec<IpAddr>> {
        if !self.has_room_for(host) {
            return look_up.await;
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

    fn cached(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        match self.0.lock().get(host) {
            Some(name) if !name.addresses.is_empty() => Ok(name.addresses.clone()),
            Some(CachedName { error: Some(error), .. }) => Err(io::Error::new(error.kind(), error.to_string())),
            Some(_) | None => Err(no_address()),
        }
    }

    /// Begins a lookup, unless one is running.
    fn refresh(
        &'static self,
        look_up: impl Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
        host: &str,
    ) -> (Instant, watch::Receiver<()>) {
        let mut names = self.0.lock();
        let lookup = &mut names.entry(host.to_owned()).or_default().lookup;
        lookup.take_if(|(_, ended)| ended.has_changed().is_err());
        let begin = || {
            let ((running, ended), host) = (watch::channel(()), host.to_owned());
            tokio::spawn(async move {
                self.note(&host, look_up.await);
                drop(running);
            });
            (Instant::now(), ended)
        };
        lookup.get_or_insert_with(begin).clone()
    }

    fn note(&self, host: &str, found: io::Result<Vec<IpAddr>>) {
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
                        addresses = ?name.addresses,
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
        let [old, new] = ["192.0.2.1", "192.0.2.2"].map(|ip| vec![ip.parse::<IpAddr>().expect("an address")]);
        let resolve = |found: Option<&Vec<IpAddr>>| {
            let answer = std::future::ready(found.cloned().ok_or_else(no_address));
            cache.resolve(answer, "zk1", |_| true)
        };
        assert!(resolve(None).await.is_err(), "it was never resolved");
        assert_eq!(resolve(Some(&old)).await.expect("found"), old);
        assert_eq!(resolve(None).await.expect("cached"), old);
        let (answer, late) = tokio::sync::oneshot::channel();
        let slow = async { late.await.map_err(io::Error::other) };
        assert_eq!(cache.resolve(slow, "zk1", |_| true).await.expect("cached"), old);
        assert_eq!(resolve(Some(&new)).await.expect("cached"), old, "there is no second lookup meanwhile");
        answer.send(new.clone()).expect("the lookup still runs");
        assert_eq!(cache.resolve(std::future::pending(), "zk1", |cached| cached == new).await.expect("awaited"), new);
        assert_eq!(resolve(None).await.expect("cached since"), new);
        let other = cache.resolve(std::future::ready(Err(no_address())), "zk2", |_| true).await;
        assert!(other.is_err());
    }
}
