//! Sends a request to the KDCs of a realm until one serves it. As in MIT Kerberos, the attempts overlap: a KDC that is slow to
//! respond delays the next one only briefly, and its response is still accepted later.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use zkd_core::wire::kerberos::{KdcAddress, KdcError, Krb5Conf, TOKEN_BYTES_MAX};

use super::kdc_locator::KdcLocator;
use super::kerberos::TicketError;
use crate::sockets::connect::{connect_one, connect_udp};
use crate::sockets::resolve::resolve;

/// How long an attempt runs alone before the next one starts.
const HEAD_START: Duration = Duration::from_secs(1);
/// The delay between further attempts. A realm may have dozens of KDCs behind one firewall.
const NEXT_START: Duration = Duration::from_millis(250);
/// When a datagram is first sent again. The delay then doubles.
const RESEND_AFTER: Duration = Duration::from_secs(1);
/// The defaults of `kdc_timeout` and `max_retries`. Their product is the timeout of an attempt.
const KDC_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RETRIES: u32 = 3;
/// The least `kdc_timeout`. Java reads a bare number as milliseconds, but a file for Heimdal means seconds.
const KDC_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// The longest timeout of an attempt, which is Java's default.
const ATTEMPT_MAX: Duration = Duration::from_secs(90);

/// Talks to KDCs, and remembers which of them work.
pub(super) struct KdcClient {
    conf: Arc<Krb5Conf>,
    locator: KdcLocator,
    /// For each realm, the route that has served the last request.
    preferred: BTreeMap<String, KdcRoute>,
    /// The KDCs whose failure is in the log already.
    failing: BTreeSet<String>,
}

/// One way to reach a KDC.
#[derive(Clone, PartialEq, Eq)]
struct KdcRoute {
    /// `host:port`.
    name: String,
    is_tcp: bool,
    /// `None` until the name is resolved.
    address: Option<SocketAddr>,
}

impl fmt::Display for KdcRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = if self.is_tcp { "TCP" } else { "UDP" };
        match self.address.map(|address| address.to_string()) {
            None => f.write_str(&self.name),
            Some(address) if address == self.name => write!(f, "{address} over {protocol}"),
            Some(address) => write!(f, "{} ({address}) over {protocol}", self.name),
        }
    }
}

/// What an attempt yields.
enum KdcProgress {
    Addresses(Vec<SocketAddr>),
    Response(Vec<u8>),
}

/// No KDC could serve a request.
#[derive(Default)]
struct KdcOutage {
    failures: Vec<(KdcRoute, String)>,
    /// The last error that a KDC has responded with.
    refusal: Option<KdcError>,
}

impl KdcClient {
    pub(super) fn new(conf: Arc<Krb5Conf>) -> Self {
        let locator = KdcLocator::new(Arc::clone(&conf), None);
        Self { conf, locator, preferred: BTreeMap::new(), failing: BTreeSet::new() }
    }

    /// Asks the KDCs of a realm. `take` interprets a response; it is called again if that KDC turns out to be unable to serve.
    ///
    /// # Errors
    /// The outer error: no KDC can be reached. The inner error: the realm refuses the request.
    pub(super) async fn ask<T>(
        &mut self,
        realm: &str,
        request: &[u8],
        mut take: impl FnMut(&[u8]) -> Result<T, KdcError>,
    ) -> Result<Result<T, KdcError>, TicketError> {
        let mut kdcs = self.locator.kdcs(realm).await?;
        if let Some(name) = self.preferred.get(realm).map(|route| route.name.clone())
            && !is_listed(&kdcs, &name)
        {
            kdcs.extend(self.locator.primaries(realm).await.into_iter().filter(|kdc| kdc.address == name));
        }
        let (name, refusal) = match self.ask_any(realm, &kdcs, request, &mut take).await {
            Ok((_, Ok(taken))) => return Ok(Ok(taken)),
            Ok((name, Err(refusal))) => (name, refusal),
            Err(KdcOutage { refusal: Some(refusal), .. }) => return Ok(Err(refusal)),
            Err(KdcOutage { failures, .. }) => {
                let mut failures: Vec<_> = failures.iter().map(|(route, why)| format!("{route}: {why}")).collect();
                failures.dedup();
                return Err(TicketError::Unreachable { realm: realm.to_owned(), failures: failures.join("; ") });
            }
        };
        // A replica may not know a new principal or key yet.
        let primaries = self.locator.primaries(realm).await;
        if is_listed(&primaries, &name) {
            return Ok(Err(refusal));
        }
        Ok(self.ask_any(realm, &primaries, request, &mut take).await.map_or(Err(refusal), |(_, taken)| taken))
    }

    /// The KDC that is preferred may have outdated keys. Sends the next request to the primary KDC, or else to the first one.
    pub(super) async fn prefer_primary(&mut self, realm: &str) {
        self.preferred.remove(realm);
        if let Some(kdc) = self.locator.primaries(realm).await.into_iter().next() {
            let route = KdcRoute { name: kdc.address, is_tcp: kdc.only_tcp, address: None };
            self.preferred.insert(realm.to_owned(), route);
        }
    }

    /// Returns the name of the first KDC that grants or refuses the request, and the result.
    #[expect(clippy::result_large_err, reason = "it is returned once, after a wait for the network")]
    async fn ask_any<T>(
        &mut self,
        realm: &str,
        kdcs: &[KdcAddress],
        request: &[u8],
        take: &mut impl FnMut(&[u8]) -> Result<T, KdcError>,
    ) -> Result<(String, Result<T, KdcError>), KdcOutage> {
        let preferred = self.preferred.remove(realm);
        let mut waiting = routes(kdcs, request.len() > self.conf.udp_limit(realm), preferred.as_ref());
        let time_limit = attempt_timeout(&self.conf, realm);
        let (mut running, mut outage) = (FuturesUnordered::new(), KdcOutage::default());
        let (mut tried, mut unfinished) = (Vec::new(), Vec::new());
        loop {
            if let Some(route) = waiting.pop_front() {
                if tried.contains(&route) {
                    continue;
                }
                tried.push(route.clone());
                unfinished.push(route.clone());
                running.push(attempt(route, request, time_limit));
            }
            let delay = if running.len() > 1 { NEXT_START } else { HEAD_START };
            let finished = tokio::select! {
                finished = running.next() => finished,
                () = sleep(delay), if !waiting.is_empty() => continue,
            };
            let Some((route, progress)) = finished else { return Err(outage) };
            let overtaken = unfinished.iter().take_while(|other| **other != route).count();
            unfinished.retain(|other| *other != route);
            let taken = match progress {
                Ok(KdcProgress::Response(response)) => take(&response),
                Ok(KdcProgress::Addresses(mut addresses)) => {
                    addresses.sort_by_key(|&address| Some(address) != preferred.as_ref().and_then(|last| last.address));
                    for address in addresses.into_iter().rev() {
                        waiting.push_front(KdcRoute { address: Some(address), ..route.clone() });
                    }
                    continue;
                }
                Err(error) => {
                    outage.failures.push((route, error.to_string()));
                    continue;
                }
            };
            match taken {
                Err(KdcError::TooLongForUdp) if !route.is_tcp => waiting.push_front(KdcRoute { is_tcp: true, ..route }),
                Err(error) if error.is_fault_of_kdc() => {
                    outage.failures.push((route.clone(), error.to_string()));
                    if matches!(error, KdcError::Refused { .. }) {
                        // It would say the same over TCP.
                        tried.push(KdcRoute { is_tcp: true, ..route });
                        outage.refusal = Some(error);
                    }
                }
                taken => {
                    let silent = unfinished.into_iter().take(overtaken);
                    outage.failures.extend(silent.map(|route| (route, "no response so far".to_owned())));
                    self.log_failures(realm, &route, outage.failures);
                    // A KDC that refuses is not preferred: it may be out of date.
                    if taken.is_ok() {
                        if preferred.as_ref() != Some(&route) {
                            tracing::info!(realm, kdc = %route, "a KDC has responded; it is asked first from now on");
                        }
                        self.preferred.insert(realm.to_owned(), route.clone());
                    }
                    return Ok((route.name, taken));
                }
            }
        }
    }

    /// Logs each KDC once, until it has worked again.
    fn log_failures(&mut self, realm: &str, working: &KdcRoute, failures: Vec<(KdcRoute, String)>) {
        self.failing.remove(&working.name);
        for (route, reason) in failures {
            if route.name != working.name && self.failing.insert(route.name.clone()) {
                tracing::warn!(
                    realm,
                    kdc = %route,
                    %reason,
                    instead = %working,
                    "a KDC does not work; using another one. Repair it, or remove it from krb5.conf or DNS"
                );
            }
        }
    }
}

fn is_listed(kdcs: &[KdcAddress], name: &str) -> bool {
    kdcs.iter().any(|kdc| kdc.address.eq_ignore_ascii_case(name))
}

/// The preferred route, then all KDCs over UDP if that is allowed, then all over TCP: a firewall may block one protocol.
fn routes(kdcs: &[KdcAddress], only_tcp: bool, preferred: Option<&KdcRoute>) -> VecDeque<KdcRoute> {
    let route = |kdc: &KdcAddress, is_tcp: bool| KdcRoute {
        name: kdc.address.clone(),
        is_tcp: is_tcp || only_tcp || kdc.only_tcp,
        address: None,
    };
    let first = preferred.and_then(|last| Some(route(kdcs.iter().find(|kdc| kdc.address == last.name)?, last.is_tcp)));
    let others = [false, true].into_iter().flat_map(|is_tcp| kdcs.iter().map(move |kdc| route(kdc, is_tcp)));
    first.into_iter().chain(others).collect()
}

fn attempt_timeout(conf: &Krb5Conf, realm: &str) -> Duration {
    let each = conf.kdc_timeout(realm).unwrap_or(KDC_TIMEOUT).max(KDC_TIMEOUT_MIN);
    each.saturating_mul(conf.max_retries(realm).unwrap_or(MAX_RETRIES).max(1)).min(ATTEMPT_MAX)
}

/// Takes the next step on a route: resolves its name, or sends the request.
async fn attempt(route: KdcRoute, request: &[u8], time_limit: Duration) -> (KdcRoute, io::Result<KdcProgress>) {
    let step = async {
        match route.address {
            None => resolve(route.name.clone()).await.map(KdcProgress::Addresses),
            Some(address) if route.is_tcp => ask_over_tcp(address, request).await.map(KdcProgress::Response),
            Some(address) => ask_over_udp(address, request).await.map(KdcProgress::Response),
        }
    };
    let progress = timeout(time_limit, step).await.unwrap_or_else(|_| {
        let from = if route.address.is_none() { " from DNS" } else { "" };
        Err(io::Error::other(format!("no response{from} within {} s", time_limit.as_secs_f32())))
    });
    (route, progress)
}

async fn ask_over_udp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let socket = connect_udp(address).await?;
    let mut response = vec![0; usize::from(u16::MAX)];
    let mut delay = RESEND_AFTER;
    loop {
        socket.send(request).await?;
        if let Ok(length) = timeout(delay, socket.recv(&mut response)).await {
            response.truncate(length?);
            return Ok(response);
        }
        delay = delay.saturating_mul(2);
    }
}

/// Each message has a 32-bit length prefix.
async fn ask_over_tcp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let explain = |error: io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof => io::Error::other("it closed the connection without a complete response"),
        _ => error,
    };
    let mut stream = connect_one(None, address).await?;
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), request].concat()).await?;
    let length = stream.read_u32().await.map_err(explain)? as usize;
    if length > TOKEN_BYTES_MAX {
        return Err(io::Error::other(format!("a response of {length} bytes is too long")));
    }
    let mut response = vec![0; length];
    stream.read_exact(&mut response).await.map_err(explain)?;
    Ok(response)
}
