//! Asks DNS whether a name that a caller claims belongs to the caller's address.
//!
//! The caller chooses these names. So the lookups have threads of their own, and cannot delay those for the members.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;

use super::resolve::{FIRST_WAIT, cache_callers_name, look_up};
use crate::workers::WorkerPool;

const THREADS: usize = 8;

static LOOKUPS: WorkerPool = WorkerPool::new("caller-lookup", THREADS, || ());
/// One permit for each thread. A lookup cannot be cancelled, so waiting here keeps abandoned ones out of the pool's queue.
static FREE_THREADS: Semaphore = Semaphore::const_new(THREADS);

/// The blocking lookups, which tests replace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NameService {
    pub(crate) forward: fn(&str) -> io::Result<Vec<SocketAddr>>,
    pub(crate) reverse: fn(IpAddr) -> Option<String>,
    /// How long a caller should wait for all its lookups.
    pub(crate) timeout: Duration,
}

impl NameService {
    /// The C library: DNS and /etc/hosts.
    pub(crate) const SYSTEM: Self = Self { forward: look_up, reverse: look_up_name, timeout: FIRST_WAIT };

    /// Whether `name` resolves to `ip`.
    pub(crate) fn confirms_name(self, name: String, ip: IpAddr) -> BoxFuture<'static, bool> {
        Box::pin(run(move || self.resolves_to(&name, ip)))
    }

    /// Whether `ip` has a reverse name that `is_claimed`, and that resolves to it.
    pub(crate) fn confirms_reverse_name(
        self,
        ip: IpAddr,
        is_claimed: impl FnOnce(&str) -> bool + Send + 'static,
    ) -> BoxFuture<'static, bool> {
        Box::pin(run(move || {
            let Some(name) = (self.reverse)(ip) else { return false };
            // Whoever owns an address chooses its reverse name, so the name's own zone must agree.
            is_claimed(&name) && self.resolves_to(&name, ip)
        }))
    }

    fn resolves_to(self, name: &str, ip: IpAddr) -> bool {
        if is_numeric(name) {
            return false;
        }
        let Ok(addresses) = (self.forward)(name) else { return false };
        let has_address = addresses.iter().any(|address| address.ip().to_canonical() == ip);
        if has_address {
            // The caller may have given up by now. Its next attempt then needs no lookup.
            cache_callers_name(name, addresses);
        }
        has_address
    }
}

async fn run(lookup: impl FnOnce() -> bool + Send + 'static) -> bool {
    let Ok(permit) = FREE_THREADS.acquire().await else { return false };
    let finished = LOOKUPS.run(move || {
        let is_confirmed = lookup();
        drop(permit);
        is_confirmed
    });
    finished.await.unwrap_or(false)
}

fn look_up_name(ip: IpAddr) -> Option<String> {
    // For an address without a name, this returns the address as text, which `resolves_to` rejects.
    let (name, _service) = dns_lookup::getnameinfo(&SocketAddr::new(ip, 0), 0).ok()?;
    Some(name)
}

/// Whether the C library would read the name as an address, such as `10.1` or `0x7f000001`, instead of looking it up.
fn is_numeric(name: &str) -> bool {
    let is_number = |label: &str| match label.to_ascii_lowercase().strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => label.bytes().all(|byte| byte.is_ascii_digit()),
    };
    name.contains(':') || name.trim_matches(['[', ']']).split('.').all(is_number)
}
