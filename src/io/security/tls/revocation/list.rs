//! Certificate revocation lists (RFC 5280, section 5).

use std::collections::HashMap;

use reqwest::header::HeaderValue;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::extensions::{DistributionPointName, GeneralName, IssuingDistributionPoint, ParsedExtension};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::answer_cache::Expires;
use super::{CLOCK_SKEW_S, date};
use crate::security::tls::certificate_names::{CanonicalName, for_message};
use crate::security::tls::certificate_path::has_signed;

/// A revocation list with a valid signature.
pub(super) struct RevocationList {
    /// When each certificate was revoked, in seconds since 1970, by serial number.
    revoked: HashMap<Box<[u8]>, i64>,
    valid_until_s: i64,
    /// The distribution points that it is for; `None` is all of its issuer's.
    names: Option<Vec<String>>,
    /// Whether it covers CA certificates, and whether it covers end-entity certificates.
    has_authorities: bool,
    has_others: bool,
    /// The `Last-Modified` header of the response, if the next request may rely on it.
    pub(super) modified: Option<HeaderValue>,
}

impl RevocationList {
    /// Reads a list in DER or PEM that `issuer`, a certificate, has signed.
    ///
    /// # Errors
    /// Why the list cannot be used.
    pub(super) fn read(
        bytes: &[u8],
        issuer: &[u8],
        algorithms: &WebPkiSupportedAlgorithms,
        now_s: i64,
        modified: Option<HeaderValue>,
    ) -> Result<Self, String> {
        let pem = CertificateRevocationListDer::from_pem_slice(bytes);
        let bytes = pem.as_ref().map_or(bytes, |pem| pem.as_ref());
        let list = CertificateRevocationList::from_der(bytes).map_err(|_| "this is not a revocation list")?.1;
        let (_, issuer_parts) = X509Certificate::from_der(issuer).map_err(|_| "its issuer's certificate is invalid")?;
        if CanonicalName::new(list.issuer()) != CanonicalName::new(issuer_parts.subject()) {
            return Err(format!("the CRL is from another issuer, {}", for_message(list.issuer())));
        }
        if !has_signed(issuer, list.tbs_cert_list.as_ref(), &list.signature_value.data, algorithms.all) {
            return Err("the CRL's signature was not made by the certificate's issuer".to_owned());
        }
        let next = list.next_update().ok_or("the CRL has no expiry time (nextUpdate)")?.timestamp();
        if next + CLOCK_SKEW_S < now_s {
            return Err(format!("the CRL expired at {}: the CA must publish a new one", date(next)));
        }
        if list.last_update().timestamp() - CLOCK_SKEW_S > now_s {
            return Err(format!(
                "the CRL is not valid until {}: check the clocks",
                date(list.last_update().timestamp())
            ));
        }
        let mut scope = None;
        for extension in list.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(found) => scope = Some(found),
                ParsedExtension::AuthorityKeyIdentifier(_) | ParsedExtension::CRLNumber(_) => {}
                _ if extension.critical => {
                    return Err(format!("the CRL has the unsupported critical extension {}", extension.oid));
                }
                _ => {}
            }
        }
        if scope.is_some_and(|scope| {
            scope.indirect_crl || scope.only_contains_attribute_certs || scope.only_some_reasons.is_some()
        }) {
            let reason =
                "unsupported CRL: it is indirect, or covers only some revocation reasons or attribute certificates";
            return Err(reason.to_owned());
        }
        let revoked = list.iter_revoked_certificates();
        let revoked = revoked.map(|one| (one.raw_serial().into(), one.revocation_date.timestamp())).collect();
        Ok(Self {
            revoked,
            valid_until_s: next,
            names: scope.and_then(|scope: &IssuingDistributionPoint<'_>| scope.distribution_point.as_ref()).map(names),
            has_authorities: !scope.is_some_and(|scope| scope.only_contains_user_certs),
            has_others: !scope.is_some_and(|scope| scope.only_contains_ca_certs),
            modified,
        })
    }

    /// When the certificate was revoked, in seconds since 1970. `None` if it was not. `point` is the distribution point that
    /// has led to this list.
    ///
    /// # Errors
    /// When the list is not for this certificate.
    pub(super) fn revocation_s(
        &self,
        certificate: &X509Certificate<'_>,
        point: &DistributionPointName<'_>,
    ) -> Result<Option<i64>, String> {
        let is_in_scope = if certificate.is_ca() { self.has_authorities } else { self.has_others };
        let is_for_point = self.names.as_ref().is_none_or(|own| names(point).iter().any(|name| own.contains(name)));
        if !is_in_scope || !is_for_point {
            return Err("the CRL covers other certificates of this issuer".to_owned());
        }
        Ok(self.revoked.get(certificate.raw_serial()).copied())
    }
}

impl Expires for RevocationList {
    fn is_valid_at(&self, now_s: i64) -> bool {
        now_s <= self.valid_until_s + CLOCK_SKEW_S
    }
}

/// The names of a distribution point that can be compared.
fn names(point: &DistributionPointName<'_>) -> Vec<String> {
    let DistributionPointName::FullName(names) = point else { return Vec::new() };
    let text = |name: &GeneralName<'_>| match name {
        GeneralName::URI(address) => Some((*address).to_owned()),
        GeneralName::DirectoryName(name) => Some(name.to_string()),
        _ => None,
    };
    names.iter().filter_map(text).collect()
}
