//! Selects a key from a key store for a handshake. Like Java's `X509KeyManagerImpl`, zkd prefers a certificate that the other
//! side can verify, that is signed by a CA the other side knows, and that is valid and issued for this purpose.

use std::ops::RangeInclusive;
use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::certificate_path::ShownBy;
use super::verifier::CertificateVerifier;

/// The error for a key that rustls does not support, for instance Ed448 or DSA, which Java has.
const UNSUPPORTED_KEY: &str =
    "its private key is not supported: use RSA with 2048 to 8192 bits, ECDSA on P-256, P-384 or P-521, or Ed25519";

/// The keys of a key store, in its order.
#[derive(Debug)]
pub(super) struct StoredKeys(pub(super) Vec<KeyCandidate>);

/// A key that zkd can use, with its certificates.
#[derive(Debug)]
pub(super) struct KeyCandidate {
    certified: Arc<CertifiedKey>,
    facts: Facts,
}

/// What is needed from the certificates of a key.
#[derive(Debug)]
struct Facts {
    /// The issuers of all certificates in the chain.
    issuers: Vec<Vec<u8>>,
    /// When the key's own certificate is valid, in seconds since 1970.
    valid: RangeInclusive<i64>,
    suits_server: bool,
    suits_client: bool,
}

/// How well a certificate fits, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Fitness {
    Good,
    Expired,
    ForAnotherUse,
}

impl StoredKeys {
    /// For each key, its certificate and then those of its CAs.
    pub(super) fn chains(&self) -> impl Iterator<Item = &[CertificateDer<'static>]> {
        self.0.iter().map(|candidate| candidate.certified.cert.as_slice())
    }

    /// When the last of them expires, or one of its CAs: until then there is a valid one to choose.
    pub(super) fn expiry_s(&self, verifier: Option<&CertificateVerifier>, shown_by: ShownBy) -> Option<i64> {
        let end =
            |der: &CertificateDer<'_>| Some(X509Certificate::from_der(der).ok()?.1.validity().not_after.timestamp());
        let ends = self.0.iter().map(|KeyCandidate { certified, facts }| {
            let path = verifier.and_then(|verifier| verifier.path(&certified.cert, UnixTime::now(), shown_by).ok());
            path.iter().flatten().filter_map(end).fold(*facts.valid.end(), i64::min)
        });
        ends.max()
    }

    /// `issuers`: the CAs that the other side knows; empty if it does not say. `schemes`: the signatures that it can check.
    fn choose(&self, by: ShownBy, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
        let usable = self.0.iter().filter(|candidate| candidate.certified.key.choose_scheme(schemes).is_some());
        let best = usable.min_by_key(|candidate| {
            let is_known =
                issuers.is_empty() || candidate.facts.issuers.iter().any(|issuer| issuers.contains(&&issuer[..]));
            let kind = candidate.certified.key.algorithm();
            let preference = schemes.iter().position(|scheme| kind_of(*scheme) == Some(kind));
            (!is_known, candidate.fitness(by, now), preference.unwrap_or(usize::MAX))
        });
        best.map(|candidate| Arc::clone(&candidate.certified))
    }
}

/// Loads a key in DER. The library clears its copy when it is dropped.
fn signing_key(der: &[u8]) -> Result<Arc<dyn SigningKey>, &'static str> {
    let key = PrivateKeyDer::try_from(der);
    let key = key.map_err(|_| "the format of its private key is unknown: expected PKCS#8, PKCS#1 or SEC1")?;
    any_supported_type(&key).map_err(|_| UNSUPPORTED_KEY)
}

/// The public key of a private key, as a certificate contains it.
pub(super) fn public_key_of(private_key: &[u8]) -> Option<Vec<u8>> {
    Some(signing_key(private_key).ok()?.public_key()?.to_vec())
}

impl KeyCandidate {
    /// # Errors
    /// Why the key cannot be used.
    pub(super) fn new(key: &[u8], chain: Vec<Vec<u8>>) -> Result<Self, String> {
        let key = signing_key(key)?;
        let chain: Vec<_> = chain.into_iter().map(CertificateDer::from).collect();
        let facts = Facts::read(&chain, &*key)?;
        Ok(Self { certified: Arc::new(CertifiedKey::new(chain, key)), facts })
    }

    fn fitness(&self, by: ShownBy, now: i64) -> Fitness {
        let suits = match by {
            ShownBy::Client => self.facts.suits_client,
            ShownBy::Server => self.facts.suits_server,
        };
        match suits {
            false => Fitness::ForAnotherUse,
            true if self.facts.valid.contains(&now) => Fitness::Good,
            true => Fitness::Expired,
        }
    }
}

impl Facts {
    fn read(chain: &[CertificateDer<'_>], key: &dyn SigningKey) -> Result<Self, String> {
        let parse = |der| X509Certificate::from_der(der).map_err(|error| format!("not a certificate: {error}"));
        let (_, own) = parse(chain.first().ok_or("it has a private key, and no certificate for it")?)?;
        let is_for_key = |one: &X509Certificate<'_>| key.public_key().is_none_or(|key| *key == *one.public_key().raw);
        if !is_for_key(&own) {
            let is_misplaced = chain.iter().any(|der| parse(der).is_ok_and(|(_, other)| is_for_key(&other)));
            let remedy = if is_misplaced { ", but to a later one; put that one first" } else { "" };
            let subject = own.subject().to_string();
            return Err(format!("its private key does not belong to its certificate {subject:?}{remedy}"));
        }
        let issuers = chain.iter().map(|der| Ok(parse(der)?.1.issuer().as_raw().to_vec()));
        Ok(Self {
            issuers: issuers.collect::<Result<_, String>>()?,
            valid: own.validity().not_before.timestamp()..=own.validity().not_after.timestamp(),
            suits_server: suits(&own, key.algorithm(), ShownBy::Server),
            suits_client: suits(&own, key.algorithm(), ShownBy::Client),
        })
    }
}

/// Whether the extensions of a certificate allow this use, by Java's rules.
fn suits(certificate: &X509Certificate<'_>, kind: SignatureAlgorithm, by: ShownBy) -> bool {
    let (Ok(purposes), Ok(usage)) = (certificate.extended_key_usage(), certificate.key_usage()) else { return false };
    let has_purpose = purposes.is_none_or(|purposes| {
        purposes.value.any
            || match by {
                ShownBy::Client => purposes.value.client_auth,
                ShownBy::Server => purposes.value.server_auth,
            }
    });
    let is_server = by == ShownBy::Server;
    let may_be_used = usage.is_none_or(|usage| match kind {
        SignatureAlgorithm::RSA => usage.value.digital_signature() || is_server && usage.value.key_encipherment(),
        SignatureAlgorithm::ECDSA => usage.value.digital_signature() && (!is_server || usage.value.key_agreement()),
        _ => true,
    });
    has_purpose && may_be_used
}

/// The kind of key that makes signatures of this scheme.
fn kind_of(scheme: SignatureScheme) -> Option<SignatureAlgorithm> {
    match scheme {
        SignatureScheme::ECDSA_NISTP256_SHA256
        | SignatureScheme::ECDSA_NISTP384_SHA384
        | SignatureScheme::ECDSA_NISTP521_SHA512 => Some(SignatureAlgorithm::ECDSA),
        SignatureScheme::RSA_PKCS1_SHA256
        | SignatureScheme::RSA_PKCS1_SHA384
        | SignatureScheme::RSA_PKCS1_SHA512
        | SignatureScheme::RSA_PSS_SHA256
        | SignatureScheme::RSA_PSS_SHA384
        | SignatureScheme::RSA_PSS_SHA512 => Some(SignatureAlgorithm::RSA),
        SignatureScheme::ED25519 => Some(SignatureAlgorithm::ED25519),
        _ => None,
    }
}

impl ResolvesServerCert for StoredKeys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let issuers: Vec<&[u8]> = hello.certificate_authorities().into_iter().flatten().map(AsRef::as_ref).collect();
        self.choose(ShownBy::Server, &issuers, hello.signature_schemes())
    }
}

impl ResolvesClientCert for StoredKeys {
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(ShownBy::Client, issuers, schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use zkd_core::config::{ConfiguredFile, Secret, SettingSource, StoreConfig};

    use super::super::key_stores::read_key_store;
    use super::*;

    /// The keys of a fixture: an expired one, one for clients, a good one, and one of another CA.
    fn keys(name: &str) -> StoredKeys {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/tls").join(name);
        let location =
            ConfiguredFile { path, key: "ssl.keyStore.location".to_owned(), place: SettingSource::CommandLine };
        let password = Secret("secret".to_owned());
        let store = StoreConfig { location: Some(location), password, ..StoreConfig::default() };
        read_key_store(&store, &mut Vec::new()).expect("usable")
    }

    #[test]
    fn the_first_valid_key_for_the_use_is_chosen() {
        let all = [SignatureScheme::ECDSA_NISTP521_SHA512, SignatureScheme::ECDSA_NISTP256_SHA256];
        for name in ["several.p12", "several.jks"] {
            let keys = keys(name);
            let [expired, for_clients, good, other] = &keys.0[..] else { panic!("{name} has {} keys", keys.0.len()) };
            let chosen = |by, issuer: Option<&KeyCandidate>, schemes: &[SignatureScheme]| {
                let issuers: Vec<&[u8]> = issuer.iter().flat_map(|one| &one.facts.issuers).map(AsRef::as_ref).collect();
                keys.choose(by, &issuers, schemes).map(|key| key.cert[0].clone())
            };
            let is = |candidate: &KeyCandidate| Some(candidate.certified.cert[0].clone());
            assert_eq!(chosen(ShownBy::Server, None, &all), is(good), "{name}");
            assert_eq!(chosen(ShownBy::Client, None, &all), is(for_clients), "{name}");
            assert_eq!(chosen(ShownBy::Client, Some(other), &all), is(other), "selected by authority");
            assert_eq!(chosen(ShownBy::Server, None, &all[..1]), is(other), "selected by signature scheme");
            assert_eq!(chosen(ShownBy::Server, None, &[SignatureScheme::ED25519]), None);
            assert!(
                expired.facts.valid.end() < good.facts.valid.end()
                    && expired.fitness(ShownBy::Server, i64::MAX) == Fitness::Expired
            );
        }
    }
}
