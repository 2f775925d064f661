//! Resolves host names. A name is resolved again each time it is used, because its address can change, as it does in containers.
//! If DNS fails or is slow, zkd uses the last known addresses, as Apache does: an ensemble should survive a DNS outage.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::time::timeout;

/// How long to wait for DNS if the name was resolved before.
pub(crate) const LOOKUP_MAX: Duration = Duration::from_secs(1);
/// The maximum number of cached names. No ensemble has this many.
const CACHED_NAMES_MAX: usize = 1024;

/// What is known of each name.
static CACHE: NameCache = NameCache(Mutex::new(BTreeMap::new()));

/// Resolves `host:port`. If the name was resolved before, waits for at most `time_limit` and then uses those addresses.
pub(crate) async fn resolve(address: String, time_limit: Duration) -> io::Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let (host, port) = address.rsplit_once(':').unwrap_or((&address, ""));
    let port = port.parse().map_err(|_| io::Error::other(format!("there is no port in {address}")))?;
    if host.contains('%') {
        // An IPv6 address with its interface, as in `fe80::1%eth0`. It is not cached: the cache would lose the interface.
        return lookup_host((host.trim_matches(['[', ']']), port)).await.map(Iterator::collect);
    }
    let found = CACHE.resolve(look_up(host.to_owned()), host, time_limit).await;
    let hosts = found.map_err(|error| io::Error::new(error.kind(), format!("cannot resolve {address}: {error}")))?;
    Ok(hosts.into_iter().map(|host| SocketAddr::new(host, port)).collect())
}

/// Caches the addresses of a server that is connected, so that it can be reached later without a DNS server.
pub(crate) async fn cache_addresses(addresses: Vec<String>) {
    for address in addresses {
        let _ignored = resolve(address, LOOKUP_MAX).await;
    }
}

/// Asks DNS. IPv4 addresses come first, as in Java.
async fn look_up(host: String) -> io::Result<Vec<IpAddr>> {
    let mut found: Vec<_> = lookup_host((host.trim_matches(['[', ']']), 0)).await?.map(|found| found.ip()).collect();
    found.sort_by_key(IpAddr::is_ipv6);
    if found.is_empty() { Err(no_address()) } else { Ok(found) }
}

/// What is known of each name.
struct NameCache(Mutex<BTreeMap<String, CachedName>>);

struct CachedName {
    /// Its last addresses.
    addresses: Vec<IpAddr>,
    /// Whether the last lookup has failed. Only the first failure is logged, because names are resolved again and again.
    is_failing: bool,
}

impl NameCache {
    async fn resolve(
        &'static self,
        look_up: impl Future<Output = io::Result<Vec<IpAddr>>> + Send + 'static,
        host: &str,
        time_limit: Duration,
    ) -> io::Result<Vec<IpAddr>> {
        let cached = self.0.lock().get(host).map(|cached| cached.addresses.clone());
        let name = host.to_owned();
        // The lookup goes on in its own task: a response that comes too late for this call is cached for the next one.
        let lookup = tokio::spawn(async move { look_up.await.inspect(|found| self.insert(name, found)) });
        let Some(cached) = cached else { return lookup.await.map_err(io::Error::other)? };
        let found = timeout(time_limit, lookup).await.map_err(io::Error::from);
        found.and_then(|found| found.map_err(io::Error::other)?).or_else(|error| {
            let mut names = self.0.lock();
            let was_failing = names.get_mut(host).is_some_and(|name| std::mem::replace(&mut name.is_failing, true));
            drop(names);
            if !was_failing {
                tracing::warn!(
                    host,
                    %error,
                    addresses = ?cached,
                    "cannot resolve a host name; using its last known addresses. Check DNS and /etc/hosts"
                );
            }
            Ok(cached)
        })
    }

    fn insert(&self, host: String, found: &[IpAddr]) {
        let mut cache = self.0.lock();
        if cache.len() < CACHED_NAMES_MAX || cache.contains_key(&host) {
            cache.insert(host, CachedName { addresses: found.to_vec(), is_failing: false });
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
            cache.resolve(answer, "zk1", Duration::from_secs(5))
        };
        assert!(resolve(None).await.is_err(), "it was never resolved");
        assert_eq!(resolve(Some(&old)).await.expect("found"), old);
        assert_eq!(resolve(None).await.expect("cached"), old);
        let (answer, late) = tokio::sync::oneshot::channel();
        let slow = async { late.await.map_err(io::Error::other) };
        assert_eq!(cache.resolve(slow, "zk1", Duration::ZERO).await.expect("cached"), old);
        answer.send(new.clone()).expect("the lookup still runs");
        tokio::task::yield_now().await;
        assert_eq!(resolve(None).await.expect("cached since"), new);
        let other = cache.resolve(std::future::ready(Err(no_address())), "zk2", Duration::from_secs(5)).await;
        assert!(other.is_err());
    }
}
