//! Checks whether a certificate was revoked, using CRLs and OCSP: `ssl.crl` and `ssl.ocsp`.
//!
//! As in Java, every certificate of a path is checked except the trust anchor, and a certificate is rejected if its status cannot
//! be determined. The checks run after the handshake and before the connection is used, so the URLs come from certificates that a
//! trusted CA has signed, and other connections do not wait. [`watch`] repeats them for as long as a certificate is in use.

mod answer_cache;
mod http_fetch;
mod list;
mod ocsp;
mod watch;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::time::Instant;
use x509_parser::extensions::{DistributionPointName, GeneralName, ParsedExtension};
use x509_parser::oid_registry::OID_PKIX_ACCESS_DESCRIPTOR_OCSP;
use x509_parser::prelude::{FromDer, X509Certificate};
use zkd_core::config::TlsSettings;

use self::answer_cache::{Occasion, Question, ResponseCache};
use self::http_fetch::{FetchRequest, FetchResponse, fetch};
use self::list::RevocationList;
use self::ocsp::{CertificateStatus, StatusQuestion};
pub use self::watch::RevocationWatch;
use self::watch::WatchedPaths;
use super::certificate_names;
use crate::workers::BLOCKING;

/// The allowed clock skew between a CA and this server. Java has the same limit.
const CLOCK_SKEW_S: i64 = 900;
const LIST_BYTES_MAX: usize = 16 << 20;
const STATUS_BYTES_MAX: usize = 64 << 10;
/// A response or a failure is cached for this long before the URL is fetched again, as Java does with CRLs. If that fetch fails,
/// an older response is used as long as it is valid.
const ASK_AGAIN: Duration = Duration::from_secs(30);
/// How many CRLs and how many OCSP statuses are cached before those that are no longer in use are evicted.
const LISTS_MAX: usize = 100;
const STATUSES_MAX: usize = 10_000;
/// The maximum number of CRL URLs that are tried for one certificate.
const ADDRESSES_MAX: usize = 4;

/// Why a certificate is refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum RevocationError {
    /// Its CA has revoked it.
    #[error("the certificate {certificate} was revoked at {when}, according to {address}")]
    Revoked { certificate: String, when: String, address: String },
    /// Its revocation status could not be determined.
    #[error(
        "cannot determine whether the certificate {certificate} was revoked: {reasons}. Fix the cause, or disable revocation \
         checks with {setting}"
    )]
    Undetermined { certificate: String, reasons: String, setting: &'static str },
}

/// Which checks are enabled, and how to disable them.
#[derive(Clone, Copy, Debug)]
pub(super) struct RevocationConfig {
    /// Whether to query OCSP responders first. If that gives no status, CRLs are used.
    asks_responders: bool,
    /// The settings that disable the checks, for messages.
    off_switch: &'static str,
    /// [`ASK_AGAIN`], except in tests.
    ask_again: Duration,
}

impl RevocationConfig {
    /// `None` if the settings ask for no checks.
    pub(super) fn new(settings: &TlsSettings, off_switch: &'static str) -> Option<Self> {
        (settings.crl || settings.ocsp).then_some(Self {
            asks_responders: settings.ocsp,
            off_switch,
            ask_again: ASK_AGAIN,
        })
    }
}

/// Checks certificates, and caches the responses.
pub(super) struct RevocationChecks {
    config: RevocationConfig,
    algorithms: WebPkiSupportedAlgorithms,
    lists: ResponseCache<RevocationList>,
    statuses: ResponseCache<CertificateStatus>,
    watched: WatchedPaths,
}

impl fmt::Debug for RevocationChecks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RevocationChecks").field("config", &self.config).finish_non_exhaustive()
    }
}

/// `None` if the certificate was not revoked. Otherwise the time, in seconds since 1970, and the URL that reported it.
type RevocationStatus = Option<(i64, String)>;

/// What a responder has said.
struct ResponderStatus {
    status: RevocationStatus,
    /// Whether that is an earlier response, because the responder is down now.
    is_old: bool,
}

impl RevocationChecks {
    pub(super) fn new(config: RevocationConfig, algorithms: WebPkiSupportedAlgorithms) -> Self {
        let lists = ResponseCache::new(LISTS_MAX, config.ask_again);
        let statuses = ResponseCache::new(STATUSES_MAX, config.ask_again);
        Self { config, algorithms, lists, statuses, watched: WatchedPaths::default() }
    }

    /// The checks of a restarted server, which has no cache. `None` while every address responds, because then they agree with these.
    pub(super) fn after_restart(&self) -> Option<Self> {
        (self.lists.has_failure() || self.statuses.has_failure()).then(|| Self::new(self.config, self.algorithms))
    }

    /// Checks a verified path: each certificate is signed by the next one, and the last one is trusted.
    ///
    /// # Errors
    /// When a certificate was revoked, or its status cannot be determined.
    pub(super) async fn check(&self, path: &[CertificateDer<'static>]) -> Result<(), RevocationError> {
        let occasion = Occasion::Handshake(Instant::now());
        // As in Java, the trusted CA's own list comes first.
        for at in (1..path.len()).rev() {
            self.check_issued_by(path, at, occasion).await?;
        }
        Ok(())
    }

    /// Checks the certificate that `path[issuer_at]` has signed.
    async fn check_issued_by(
        &self,
        path: &[CertificateDer<'static>],
        issuer_at: usize,
        occasion: Occasion,
    ) -> Result<(), RevocationError> {
        let (certificate, issuer) = (&path[issuer_at - 1], &path[issuer_at]);
        let signs_lists = issuer_at + 1 == path.len() || may_sign_lists(issuer);
        match self.status(certificate, issuer, signs_lists, occasion).await {
            Ok(Some((when, address))) if when <= now_s() => {
                Err(RevocationError::Revoked { certificate: describe(certificate), when: date(when), address })
            }
            Ok(_) => Ok(()),
            Err(reasons) => Err(RevocationError::Undetermined {
                certificate: describe(certificate),
                reasons: reasons.join("; "),
                setting: self.config.off_switch,
            }),
        }
    }

    async fn status(
        &self,
        certificate: &[u8],
        issuer: &[u8],
        signs_lists: bool,
        occasion: Occasion,
    ) -> Result<RevocationStatus, Vec<String>> {
        let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
            return Err(vec!["it is invalid".to_owned()]);
        };
        let mut reasons = Vec::new();
        if self.config.asks_responders {
            let has_list = signs_lists && self.has_list(&distribution_points(&certificate), issuer);
            match self.ask_responder(&certificate, issuer, has_list, occasion).await {
                // A response may be valid for days, and a CRL may know better by now.
                Ok(ResponderStatus { status: None, is_old: true }) if signs_lists => {
                    return Ok(self.search_lists(&certificate, issuer, true, occasion, &mut reasons).await.flatten());
                }
                Ok(ResponderStatus { status, .. }) => return Ok(status),
                Err(reason) => reasons.push(reason),
            }
        }
        if !signs_lists {
            reasons.push("its issuer is not allowed to sign revocation lists".to_owned());
            return Err(reasons);
        }
        self.search_lists(&certificate, issuer, false, occasion, &mut reasons).await.ok_or(reasons)
    }

    async fn ask_responder(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &[u8],
        has_fallback: bool,
        occasion: Occasion,
    ) -> Result<ResponderStatus, String> {
        let address = responder(certificate).ok_or("it names no OCSP responder")?;
        let question = StatusQuestion::new(certificate, issuer).ok_or("its issuer's certificate is invalid")?;
        let request = question.encode().ok_or("its serial number is invalid")?;
        let (asked, key, algorithms) = (address.to_owned(), [&request, issuer].concat(), self.algorithms);
        let status =
            self.statuses.get(Question { address, subject: &key, has_fallback, occasion }, move |_| async move {
                let FetchResponse::New { body, .. } =
                    fetch(&asked, FetchRequest::Ocsp(request), STATUS_BYTES_MAX).await?
                else {
                    return Err("unexpected HTTP status 304 Not Modified".to_owned());
                };
                question.read_answer(&body, &algorithms, now_s()).map(Arc::new)
            });
        let status = status.await.map_err(|reason| format!("{address}: {reason}"))?;
        Ok(ResponderStatus {
            status: status.revocation_s.map(|when| (when, address.to_owned())),
            is_old: self.statuses.is_unconfirmed(address, &key),
        })
    }

    /// Tries the CRLs that the certificate names until one covers it. Adds to `reasons` why the others are not used.
    async fn search_lists(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &[u8],
        has_old_status: bool,
        occasion: Occasion,
        reasons: &mut Vec<String>,
    ) -> Option<RevocationStatus> {
        let points = distribution_points(certificate);
        if points.is_empty() {
            reasons.push("it names no revocation list (CRL distribution point)".to_owned());
        }
        for (at, &(address, point)) in points.iter().enumerate() {
            let has_fallback = has_old_status || self.has_list(&points[at + 1..], issuer);
            let list = self.list(Question { address, subject: issuer, has_fallback, occasion }).await;
            match list.and_then(|list| list.revocation_s(certificate, point)) {
                Ok(when) => return Some(when.map(|when| (when, address.to_owned()))),
                Err(reason) => reasons.push(format!("{address}: {reason}")),
            }
        }
        None
    }

    /// Whether a valid CRL from one of these addresses is cached.
    fn has_list(&self, points: &[(&str, &DistributionPointName<'_>)], issuer: &[u8]) -> bool {
        points.iter().any(|(address, _)| self.lists.has_valid(address, issuer))
    }

    /// The CRL at an address. The subject of the question is the certificate of its issuer.
    async fn list(&self, question: Question<'_>) -> Result<Arc<RevocationList>, String> {
        let (asked, signer, algorithms) = (question.address.to_owned(), question.subject.to_vec(), self.algorithms);
        let read = move |old: Option<Arc<RevocationList>>| async move {
            let unless = old.as_ref().and_then(|old| old.modified.clone());
            match (fetch(&asked, FetchRequest::File { unless }, LIST_BYTES_MAX).await?, old) {
                (FetchResponse::New { body, modified }, _) => {
                    // Parsing a large CRL is slow, and this thread serves clients.
                    let read = move || RevocationList::read(&body, &signer, &algorithms, now_s(), modified);
                    let read = BLOCKING.run(read).await;
                    read.map_err(|error| error.to_string())?.map(Arc::new)
                }
                (FetchResponse::Unchanged, Some(old)) => Ok(old),
                (FetchResponse::Unchanged, None) => Err("unexpected HTTP status 304 Not Modified".to_owned()),
            }
        };
        self.lists.get(question, read).await
    }
}

/// What an OCSP response says about a certificate, without the fetch: when it was revoked, in seconds since 1970.
///
/// # Errors
/// Why the response cannot be used.
pub fn revocation_by_response(
    [certificate, issuer, response]: [&[u8]; 3],
    algorithms: &WebPkiSupportedAlgorithms,
    now_s: i64,
) -> Result<Option<i64>, String> {
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| "the certificate is invalid")?;
    responder(&certificate).ok_or("it names no OCSP responder")?;
    let question = StatusQuestion::new(&certificate, issuer).ok_or("its issuer's certificate is invalid")?;
    question.encode().ok_or("its serial number is invalid")?;
    Ok(question.read_answer(response, algorithms, now_s)?.revocation_s)
}

/// The same for a CRL, as if it came from the certificate's first distribution point.
///
/// # Errors
/// Why the list cannot be used.
pub fn revocation_by_list(
    [certificate, issuer, list]: [&[u8]; 3],
    algorithms: &WebPkiSupportedAlgorithms,
    now_s: i64,
) -> Result<Option<i64>, String> {
    let list = RevocationList::read(list, issuer, algorithms, now_s, None)?;
    let (_, certificate) = X509Certificate::from_der(certificate).map_err(|_| "the certificate is invalid")?;
    let (_, point) = *distribution_points(&certificate).first().ok_or("it names no revocation list")?;
    list.revocation_s(&certificate, point)
}

/// The addresses of the lists that have all revocations of the certificate's issuer, and their distribution points.
fn distribution_points<'c>(certificate: &'c X509Certificate<'_>) -> Vec<(&'c str, &'c DistributionPointName<'c>)> {
    let points = certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::CRLDistributionPoints(points) => Some(&points.points),
        _ => None,
    });
    // Indirect CRLs, and those limited to some revocation reasons, are ignored.
    let points = points.into_iter().flatten().filter(|point| point.reasons.is_none() && point.crl_issuer.is_none());
    let names = points.filter_map(|point| match &point.distribution_point {
        Some(name @ DistributionPointName::FullName(names)) => Some(names.iter().map(move |one| (one, name))),
        _ => None,
    });
    let addresses = names.flatten().filter_map(|(name, point)| match name {
        GeneralName::URI(address) => Some((*address, point)),
        _ => None,
    });
    addresses.take(ADDRESSES_MAX).collect()
}

/// The address of the first OCSP responder that the certificate names.
fn responder<'c>(certificate: &'c X509Certificate<'_>) -> Option<&'c str> {
    let services = certificate.extensions().iter().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityInfoAccess(services) => Some(services),
        _ => None,
    })?;
    services.iter().find_map(|service| match &service.access_location {
        GeneralName::URI(address) if service.access_method == OID_PKIX_ACCESS_DESCRIPTOR_OCSP => Some(*address),
        _ => None,
    })
}

fn may_sign_lists(authority: &[u8]) -> bool {
    X509Certificate::from_der(authority).is_ok_and(|(_, authority)| {
        authority.key_usage().ok().flatten().is_none_or(|extension| extension.value.crl_sign())
    })
}

/// The subject and the serial number of a certificate.
fn describe(certificate: &CertificateDer<'_>) -> String {
    let subject = certificate_names::printable(&certificate_names::subject(certificate).unwrap_or_default());
    let serial = X509Certificate::from_der(certificate).map(|(_, parts)| parts.raw_serial_as_string());
    format!("{subject} (serial number {})", serial.unwrap_or_default())
}

fn now_s() -> i64 {
    i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX)
}

pub(super) fn date(seconds: i64) -> String {
    Timestamp::from_second(seconds).map_or_else(|_| format!("{seconds} s since 1970"), |time| time.to_string())
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod watch_tests;
