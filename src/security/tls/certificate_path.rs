//! Verifies certificate paths that Java accepts and the webpki library cannot read: those with certificates of X.509 version 1,
//! which `openssl x509 -req` makes without extensions, and those with critical extensions about policies.
//!
//! The rules are those of RFC 5280, section 6.1. Where it leaves a choice, zkd takes the stricter one: paths with name
//! constraints are refused here, because webpki handles them.

use std::collections::HashSet;

use rustls::CertificateError;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime};
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate, X509Version};

use super::der::{BIT_STRING, SEQUENCE, element};

/// The maximum number of intermediate certificates. webpki has the same limit.
const INTERMEDIATES_MAX: usize = 6;
/// Signatures that are checked for one path. If many certificates had the same name, the search could try them in every order.
const SIGNATURES_MAX: usize = 100;
const ANY_POLICY: &str = "2.5.29.32.0";

/// Which side has presented a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ShownBy {
    /// The side that initiated the connection.
    Client,
    /// The side that accepted it.
    Server,
}

/// Finds a path from `end_entity`, through some of the `intermediates`, to one of the `anchors`. Both ends are included.
///
/// # Errors
/// What is wrong with `end_entity`, or with the last issuer that was tried.
pub(super) fn verify(
    end_entity: &[u8],
    intermediates: &[CertificateDer<'_>],
    anchors: &[CertificateDer<'_>],
    algorithms: &WebPkiSupportedAlgorithms,
    now: UnixTime,
    shown_by: ShownBy,
) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let now = i64::try_from(now.as_secs()).ok().and_then(|now| ASN1Time::from_timestamp(now).ok());
    let now = now.ok_or(CertificateError::Expired)?;
    let end_entity = Certificate::parse(end_entity)?;
    end_entity.check(now, shown_by)?;
    if end_entity.key_usage(|usage| !usage.digital_signature()) {
        return Err(CertificateError::InvalidPurpose);
    }
    let (intermediates, anchors) = (parse_all(intermediates), parse_all(anchors));
    let mut search = PathSearch {
        intermediates: &intermediates,
        anchors: &anchors,
        algorithms: algorithms.all,
        now,
        shown_by,
        signatures: 0,
        failure: CertificateError::UnknownIssuer,
    };
    let mut path = vec![&end_entity];
    if search.reaches_anchor(&mut path) {
        Ok(path.into_iter().map(|one| CertificateDer::from(one.x509.as_raw().to_vec())).collect())
    } else {
        Err(search.failure)
    }
}

/// Skips what cannot be parsed: it cannot be an issuer.
fn parse_all<'a>(certificates: &'a [CertificateDer<'_>]) -> Vec<Certificate<'a>> {
    certificates.iter().filter_map(|one| Certificate::parse(one).ok()).collect()
}

/// The public key of a certificate. `None` if the bytes are not a certificate.
pub(super) fn public_key(certificate: &[u8]) -> Option<SubjectPublicKeyInfoDer<'static>> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(certificate.public_key().raw.to_vec().into())
}

/// Whether `signature` over `message` was made with the key of `certificate`, by one of `algorithms`.
pub(super) fn has_signed(
    certificate: &[u8],
    message: &[u8],
    signature: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let Ok(certificate) = Certificate::parse(certificate) else { return false };
    let Some((kind, key)) = certificate.key() else { return false };
    let mut suitable = algorithms.iter().filter(|algorithm| algorithm.public_key_alg_id().as_ref() == kind);
    suitable.any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Whether the CA certificate `issuer` has issued `certificate`: its name and its key match.
pub(super) fn has_issued(
    issuer: &[u8],
    certificate: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let (Ok(issuer), Ok(certificate)) = (Certificate::parse(issuer), Certificate::parse(certificate)) else {
        return false;
    };
    issuer.x509.subject().as_raw() == certificate.x509.issuer().as_raw()
        && certificate.is_signed_by(&issuer, algorithms)
}

struct PathSearch<'s> {
    intermediates: &'s [Certificate<'s>],
    anchors: &'s [Certificate<'s>],
    algorithms: &'s [&'s dyn SignatureVerificationAlgorithm],
    now: ASN1Time,
    shown_by: ShownBy,
    /// How many signatures were checked.
    signatures: usize,
    /// Why the last issuer that was tried was rejected.
    failure: CertificateError,
}

impl<'s> PathSearch<'s> {
    /// `path` begins with the certificate that was presented. Each further one has signed the one before it.
    fn reaches_anchor(&mut self, path: &mut Vec<&'s Certificate<'s>>) -> bool {
        let (anchors, intermediates) = (self.anchors, self.intermediates);
        if let Some(anchor) = anchors.iter().find(|anchor| self.has_issued(anchor, path, true)) {
            if policies_hold(path) {
                path.push(anchor);
                return true;
            }
            self.failure = CertificateError::InvalidPurpose;
        }
        if path.len() > INTERMEDIATES_MAX {
            return false;
        }
        for issuer in intermediates {
            let is_new = path.iter().all(|known| known.x509.as_raw() != issuer.x509.as_raw());
            if is_new && self.has_issued(issuer, path, false) {
                path.push(issuer);
                if self.reaches_anchor(path) {
                    return true;
                }
                path.pop();
            }
        }
        false
    }

    /// Whether `issuer` has signed the last certificate of `path`, and is allowed to.
    fn has_issued(&mut self, issuer: &Certificate<'_>, path: &[&Certificate<'_>], is_anchor: bool) -> bool {
        let Some(last) = path.last() else { return false };
        if issuer.x509.subject().as_raw() != last.x509.issuer().as_raw() {
            return false;
        }
        // As in Java, an anchor is trusted even if it has expired: the operator has put it into the trust store.
        let checked = if is_anchor { Ok(()) } else { issuer.check(self.now, self.shown_by) };
        let checked = checked.and_then(|()| issuer.may_issue(path.len() - 1, is_anchor));
        if let Err(failure) = checked {
            self.failure = failure;
            return false;
        }
        self.signatures += 1;
        if self.signatures > SIGNATURES_MAX {
            return false;
        }
        let signed = last.is_signed_by(issuer, self.algorithms);
        if !signed {
            self.failure = CertificateError::BadSignature;
        }
        signed
    }
}

struct Certificate<'a> {
    x509: X509Certificate<'a>,
    /// The algorithm of its signature: the content of an `AlgorithmIdentifier`.
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    fn parse(der: &'a [u8]) -> Result<Self, CertificateError> {
        let Ok((b"", x509)) = X509Certificate::from_der(der) else { return Err(CertificateError::BadEncoding) };
        let parts = element(der, SEQUENCE).and_then(|(certificate, _)| {
            let (_, rest) = element(certificate, SEQUENCE)?;
            let (algorithm, rest) = element(rest, SEQUENCE)?;
            let (signature, _) = element(rest, BIT_STRING)?;
            Some((algorithm, signature.strip_prefix(&[0])?))
        });
        let (algorithm, signature) = parts.ok_or(CertificateError::BadEncoding)?;
        let is_readable = x509.extensions_map().is_ok()
            && x509.extensions().iter().all(|extension| extension.parsed_extension().error().is_none())
            && x509.signature_algorithm == x509.tbs_certificate.signature;
        if is_readable { Ok(Self { x509, algorithm, signature }) } else { Err(CertificateError::BadEncoding) }
    }

    /// The checks for every certificate of a path: validity, critical extensions, purpose.
    fn check(&self, now: ASN1Time, shown_by: ShownBy) -> Result<(), CertificateError> {
        let validity = self.x509.validity();
        if now < validity.not_before {
            return Err(CertificateError::NotValidYet);
        }
        if now > validity.not_after {
            return Err(CertificateError::Expired);
        }
        if self.x509.extensions().iter().any(|one| one.critical && !is_known(one.parsed_extension())) {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        let purposes = self.x509.extended_key_usage().ok().flatten().map(|extension| extension.value);
        let is_for = purposes.is_none_or(|purposes| {
            purposes.any
                || match shown_by {
                    ShownBy::Client => purposes.client_auth,
                    ShownBy::Server => purposes.server_auth,
                }
        });
        if is_for { Ok(()) } else { Err(CertificateError::InvalidPurpose) }
    }

    /// Checks that this certificate belongs to a CA that may have `below` other CAs under it.
    fn may_issue(&self, below: usize, is_anchor: bool) -> Result<(), CertificateError> {
        if self.x509.name_constraints().ok().flatten().is_some() {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        // Certificates before version 3 cannot be marked as CA certificates. One that is in the trust store is treated as such.
        let is_old_anchor = is_anchor && self.x509.version() != X509Version::V3;
        let constraints = self.x509.basic_constraints().ok().flatten().map(|extension| extension.value);
        let is_authority = constraints.is_some_and(|constraints| {
            constraints.ca && constraints.path_len_constraint.is_none_or(|max| below <= max as usize)
        });
        let may_sign = !self.key_usage(|usage| !usage.key_cert_sign());
        if may_sign && (is_old_anchor || is_authority) { Ok(()) } else { Err(CertificateError::InvalidPurpose) }
    }

    /// Whether the certificate has a key usage extension for which `holds` is true.
    fn key_usage(&self, holds: impl Fn(&x509_parser::extensions::KeyUsage) -> bool) -> bool {
        self.x509.key_usage().ok().flatten().is_some_and(|extension| holds(extension.value))
    }

    /// The algorithm of its key (the content of an `AlgorithmIdentifier`), and the key.
    fn key(&self) -> Option<(&[u8], &[u8])> {
        let (info, _) = element(self.x509.public_key().raw, SEQUENCE)?;
        let (kind, rest) = element(info, SEQUENCE)?;
        let (key, _) = element(rest, BIT_STRING)?;
        Some((kind, key.strip_prefix(&[0])?))
    }

    fn is_signed_by(&self, issuer: &Certificate<'_>, algorithms: &[&dyn SignatureVerificationAlgorithm]) -> bool {
        let Some((kind, key)) = issuer.key() else { return false };
        let mut suitable = algorithms.iter().filter(|algorithm| {
            algorithm.public_key_alg_id().as_ref() == kind && algorithm.signature_alg_id().as_ref() == self.algorithm
        });
        let message = self.x509.tbs_certificate.as_ref();
        suitable.any(|algorithm| algorithm.verify_signature(key, message, self.signature).is_ok())
    }
}

/// The extensions that this module checks.
fn is_known(extension: &ParsedExtension<'_>) -> bool {
    matches!(
        extension,
        ParsedExtension::KeyUsage(_)
            | ParsedExtension::ExtendedKeyUsage(_)
            | ParsedExtension::BasicConstraints(_)
            | ParsedExtension::SubjectAlternativeName(_)
            | ParsedExtension::CertificatePolicies(_)
            | ParsedExtension::PolicyMappings(_)
            | ParsedExtension::PolicyConstraints(_)
            | ParsedExtension::InhibitAnyPolicy(_)
    )
}

/// Checks the policies of a path. zkd asks for no policy itself, so they matter only if a CA requires one. Then all certificates
/// of the path must have a policy in common. If such a path maps policies of one CA to those of another, it is refused.
fn policies_hold(path: &[&Certificate<'_>]) -> bool {
    let extensions = || path.iter().flat_map(|one| one.x509.extensions()).map(|one| one.parsed_extension());
    let is_required = extensions().any(|one| match one {
        ParsedExtension::PolicyConstraints(constraints) => constraints.require_explicit_policy.is_some(),
        _ => false,
    });
    if !is_required {
        return true;
    }
    if extensions().any(|one| matches!(one, ParsedExtension::PolicyMappings(_))) {
        return false;
    }
    let any_counts = !extensions().any(|one| matches!(one, ParsedExtension::InhibitAnyPolicy(_)));
    let mut common: Option<HashSet<String>> = None;
    for certificate in path {
        let policies = certificate.x509.extensions().iter().find_map(|one| match one.parsed_extension() {
            ParsedExtension::CertificatePolicies(policies) => Some(policies),
            _ => None,
        });
        let policies: HashSet<_> =
            policies.into_iter().flatten().map(|policy| policy.policy_id.to_id_string()).collect();
        if !(any_counts && policies.contains(ANY_POLICY)) {
            common = Some(match common {
                Some(common) => &common & &policies,
                None => policies,
            });
        }
    }
    common.is_none_or(|common| common.iter().any(|policy| policy != ANY_POLICY))
}
