//! One certificate of a path, and the checks that need no other certificate than its issuer's.

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

use super::{CertificateFault, ShownBy, SignatureAlgorithms};
use crate::security::tls::certificate_names::{CanonicalName, for_message, oid_text};
use crate::security::tls::der::{BIT_STRING, SEQUENCE, element};

// The last numbers of the extensions 2.5.29.N.
const KEY_USAGE: u8 = 15;
const ALTERNATIVE_NAMES: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
pub(super) const NAME_CONSTRAINTS: u8 = 30;
const DISTRIBUTION_POINTS: u8 = 31;
const POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const POLICY_CONSTRAINTS: u8 = 36;
const EXTENDED_KEY_USAGE: u8 = 37;
const INHIBIT_ANY_POLICY: u8 = 54;

/// The lengths of an RSA modulus that the signature algorithms accept, in bytes.
const RSA_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

pub(super) struct Certificate<'a> {
    pub(super) x509: X509Certificate<'a>,
    pub(super) subject: CanonicalName,
    pub(super) issuer: CanonicalName,
    /// The algorithm of its signature: the content of an `AlgorithmIdentifier`.
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// `None` if the bytes are not exactly one certificate.
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        let Ok((b"", x509)) = X509Certificate::from_der(der) else { return None };
        let (content, _) = element(der, SEQUENCE)?;
        let (_, rest) = element(content, SEQUENCE)?;
        let (algorithm, rest) = element(rest, SEQUENCE)?;
        let (signature, b"") = element(rest, BIT_STRING)? else { return None };
        let (subject, issuer) = (CanonicalName::new(x509.subject()), CanonicalName::new(x509.issuer()));
        Some(Self { x509, subject, issuer, algorithm, signature })
    }

    pub(super) fn der(&self) -> CertificateDer<'static> {
        self.x509.as_raw().to_vec().into()
    }

    /// Its subject, for a message.
    pub(super) fn name(&self) -> String {
        for_message(self.x509.subject())
    }

    /// Its issuer, for a message.
    pub(super) fn issuer_name(&self) -> String {
        for_message(self.x509.issuer())
    }

    /// Whether a CA has issued it to itself, as it does when it changes its key.
    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    pub(super) fn extensions(&self) -> impl Iterator<Item = &ParsedExtension<'a>> {
        self.x509.extensions().iter().map(X509Extension::parsed_extension)
    }

    /// The checks for every certificate of a path but the trusted one: encoding, dates, critical extensions, purpose.
    pub(super) fn check(&self, now_s: i64, shown_by: ShownBy) -> Result<(), CertificateFault> {
        let malformed = |part| CertificateFault::Malformed { certificate: self.name(), part };
        if self.x509.signature_algorithm != self.x509.tbs_certificate.signature {
            return Err(malformed("two different signature algorithms".to_owned()));
        }
        if self.x509.extensions_map().is_err() {
            return Err(malformed("the same extension twice".to_owned()));
        }
        let validity = self.x509.validity();
        let (from_s, until_s) = (validity.not_before.timestamp(), validity.not_after.timestamp());
        if now_s < from_s {
            return Err(CertificateFault::NotYetValid { certificate: self.name(), from_s });
        }
        if now_s > until_s {
            return Err(CertificateFault::Expired { certificate: self.name(), until_s });
        }
        for extension in self.x509.extensions() {
            // An extension that restricts the certificate has to be readable even if it is not critical.
            let is_needed = match number(extension) {
                Some(
                    KEY_USAGE | ALTERNATIVE_NAMES | BASIC_CONSTRAINTS | NAME_CONSTRAINTS | POLICY_MAPPINGS
                    | POLICY_CONSTRAINTS | EXTENDED_KEY_USAGE | INHIBIT_ANY_POLICY,
                ) => true,
                Some(DISTRIBUTION_POINTS | POLICIES) => extension.critical,
                _ if extension.critical => {
                    let extension = oid_text(&extension.oid).unwrap_or_default();
                    return Err(CertificateFault::CriticalExtension { certificate: self.name(), extension });
                }
                _ => false,
            };
            if is_needed && extension.parsed_extension().error().is_some() {
                return Err(malformed(format!("an invalid extension {}", extension.oid)));
            }
        }
        let purposes = self.x509.extended_key_usage().ok().flatten().map(|extension| extension.value);
        let (is_allowed, purpose) = match shown_by {
            ShownBy::Client => (purposes.is_none_or(|all| all.any || all.client_auth), "clientAuth"),
            ShownBy::Server => (purposes.is_none_or(|all| all.any || all.server_auth), "serverAuth"),
        };
        if is_allowed { Ok(()) } else { Err(CertificateFault::Purpose { certificate: self.name(), purpose }) }
    }

    /// Checks that this certificate may sign others.
    pub(super) fn check_authority(&self, is_anchor: bool) -> Result<(), CertificateFault> {
        // Certificates before version 3 cannot be marked as CA certificates. One that is in the trust store is treated as such.
        let is_authority = if self.x509.version() == X509Version::V3 { self.x509.is_ca() } else { is_anchor };
        let may_sign = self.x509.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
        let lacks = match (is_authority, may_sign) {
            (true, true) => return Ok(()),
            (false, _) => "its basic constraints do not say CA:TRUE",
            (true, false) => "its key usage does not include keyCertSign",
        };
        Err(CertificateFault::NotAuthority { certificate: self.name(), lacks })
    }

    /// How many CAs may be below this one.
    pub(super) fn path_length_max(&self) -> Option<u32> {
        self.x509.basic_constraints().ok()??.value.path_len_constraint
    }

    /// The algorithm of its key (the content of an `AlgorithmIdentifier`), and the key.
    pub(super) fn key(&self) -> Option<(&[u8], &[u8])> {
        let (info, _) = element(self.x509.public_key().raw, SEQUENCE)?;
        let (kind, rest) = element(info, SEQUENCE)?;
        let (key, _) = element(rest, BIT_STRING)?;
        Some((kind, key.strip_prefix(&[0])?))
    }

    /// Checks that signatures can be verified with its key.
    pub(super) fn check_key(&self, algorithms: SignatureAlgorithms<'_>) -> Result<(), CertificateFault> {
        let kind = self.key().map(|(kind, _)| kind);
        let key = if algorithms.iter().any(|algorithm| Some(algorithm.public_key_alg_id().as_ref()) == kind) {
            let Ok(PublicKey::RSA(key)) = self.x509.public_key().parsed() else { return Ok(()) };
            let bytes = key.modulus.iter().skip_while(|byte| **byte == 0).count();
            if RSA_BYTES.contains(&bytes) {
                return Ok(());
            }
            format!("an RSA key of {} bits", bytes * 8)
        } else {
            "an unsupported kind of key".to_owned()
        };
        Err(CertificateFault::WeakKey { certificate: self.name(), key })
    }

    /// Whether `signature` over `message` was made with its key, by one of `algorithms`.
    pub(super) fn has_signed<'g>(
        &self,
        message: &[u8],
        signature: &[u8],
        algorithms: impl Iterator<Item = &'g &'g dyn SignatureVerificationAlgorithm>,
    ) -> bool {
        let Some((kind, key)) = self.key() else { return false };
        let mut suitable = algorithms.filter(|algorithm| algorithm.public_key_alg_id().as_ref() == kind);
        suitable.any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
    }

    /// # Errors
    /// When the signature cannot be checked.
    pub(super) fn is_signed_by(
        &self,
        issuer: &Certificate<'_>,
        algorithms: SignatureAlgorithms<'_>,
    ) -> Result<bool, CertificateFault> {
        let named = || algorithms.iter().filter(|algorithm| algorithm.signature_alg_id().as_ref() == self.algorithm);
        if named().next().is_none() {
            let algorithm = algorithm_name(oid_text(&self.x509.signature_algorithm.algorithm).unwrap_or_default());
            return Err(CertificateFault::WeakSignature { certificate: self.name(), algorithm });
        }
        issuer.check_key(algorithms)?;
        let Some(signature) = self.signature.strip_prefix(&[0]) else { return Ok(false) };
        Ok(issuer.has_signed(self.x509.tbs_certificate.as_ref(), signature, named()))
    }
}

/// N, if the extension is 2.5.29.N.
pub(super) fn number(extension: &X509Extension<'_>) -> Option<u8> {
    match extension.oid.as_bytes() {
        [0x55, 0x1d, number] => Some(*number),
        _ => None,
    }
}

/// The usual name of an unsupported signature algorithm.
fn algorithm_name(oid: String) -> String {
    match oid.as_str() {
        "1.2.840.113549.1.1.4" => "MD5".to_owned(),
        "1.2.840.113549.1.1.5" | "1.2.840.10045.4.1" | "1.2.840.10040.4.3" => "SHA-1".to_owned(),
        "1.2.840.113549.1.1.14" | "1.2.840.10045.4.3.1" => "SHA-224".to_owned(),
        "1.2.840.113549.1.1.10" => "RSA-PSS with an unusual hash or salt length".to_owned(),
        "2.16.840.1.101.3.4.3.2" => "DSA".to_owned(),
        "1.3.101.113" => "Ed448".to_owned(),
        _ => oid,
    }
}
