//! Builds certificate chains for tests, including those that no careful CA would issue.

use std::net::IpAddr;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use der::asn1::ObjectIdentifier;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData, SigningKey};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::{CertificateFault, ShownBy, TrustAnchors};

/// 2030-01-01.
pub(crate) const NOW_S: u64 = 1_893_456_000;
pub(crate) const SERVER_AUTH: &str = "1.3.6.1.5.5.7.3.1";
pub(crate) const CLIENT_AUTH: &str = "1.3.6.1.5.5.7.3.2";
pub(crate) const ECDSA_SHA_1: &str = "1.2.840.10045.4.1";
const ECDSA_SHA_256: &str = "1.2.840.10045.4.3.2";

/// What a certificate will contain.
#[derive(Clone, Debug)]
pub(crate) struct CertificateDraft {
    /// In the order of the encoding, such as `O=Example/CN=app`.
    pub(crate) subject: String,
    /// `None` is the subject of the next certificate of the chain.
    pub(crate) issuer: Option<String>,
    /// Valid from the start of the first year until the start of the second.
    pub(crate) years: (u32, u32),
    pub(crate) algorithm: &'static str,
    pub(crate) has_bad_signature: bool,
    /// The object identifier, whether it is critical, and the value. Without any, the certificate has version 1.
    pub(crate) extensions: Vec<(&'static str, bool, Vec<u8>)>,
}

pub(crate) fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key")
}

/// A certificate of version 1.
pub(crate) fn bare(subject: &str) -> CertificateDraft {
    CertificateDraft {
        subject: subject.to_owned(),
        issuer: None,
        years: (2020, 2049),
        algorithm: ECDSA_SHA_256,
        has_bad_signature: false,
        extensions: Vec::new(),
    }
}

pub(crate) fn leaf(subject: &str) -> CertificateDraft {
    bare(subject).with("2.5.29.19", true, sequence(&[]))
}

pub(crate) fn authority(subject: &str) -> CertificateDraft {
    bare(subject).with("2.5.29.19", true, sequence(&[tagged(1, &[0xff])]))
}

impl CertificateDraft {
    /// Adds an extension, or replaces it.
    pub(crate) fn with(mut self, id: &'static str, is_critical: bool, value: Vec<u8>) -> Self {
        self.extensions.retain(|(known, ..)| *known != id);
        self.extensions.push((id, is_critical, value));
        self
    }

    pub(crate) fn valid(self, from: u32, until: u32) -> Self {
        Self { years: (from, until), ..self }
    }

    pub(crate) fn path_length(self, limit: u8) -> Self {
        self.with("2.5.29.19", true, sequence(&[tagged(1, &[0xff]), tagged(2, &[limit])]))
    }

    /// 0x80 is digitalSignature, 0x20 keyEncipherment, 0x04 keyCertSign.
    pub(crate) fn key_usage(self, bits: u8) -> Self {
        self.with("2.5.29.15", true, tagged(3, &[0, bits]))
    }

    pub(crate) fn purposes(self, ids: &[&str]) -> Self {
        self.with("2.5.29.37", false, list(ids, oid))
    }

    /// Names such as `DNS:example.com`: see [`general_name`].
    pub(crate) fn names(self, names: &[&str]) -> Self {
        let is_critical = self.subject.is_empty();
        self.with("2.5.29.17", is_critical, list(names, general_name))
    }

    pub(crate) fn constraints(self, permitted: &[&str], excluded: &[&str]) -> Self {
        let lists = [(0xa0, permitted), (0xa1, excluded)].into_iter().filter(|(_, names)| !names.is_empty());
        let lists = lists.map(|(tag, names)| {
            tagged(tag, &names.iter().flat_map(|name| sequence(&[general_name(name)])).collect::<Vec<_>>())
        });
        self.with("2.5.29.30", true, sequence(&lists.collect::<Vec<_>>()))
    }

    pub(crate) fn policies(self, ids: &[&str]) -> Self {
        self.with("2.5.29.32", false, list(ids, |id| sequence(&[oid(id)])))
    }

    pub(crate) fn maps_policy(self, from: &str, to: &str) -> Self {
        self.with("2.5.29.33", true, sequence(&[sequence(&[oid(from), oid(to)])]))
    }

    /// After how many certificates a policy is required, and mappings are inhibited.
    pub(crate) fn policy_constraints(self, required: u8, no_mapping: u8) -> Self {
        self.with("2.5.29.36", true, sequence(&[tagged(0x80, &[required]), tagged(0x81, &[no_mapping])]))
    }

    pub(crate) fn sign(&self, key: &KeyPair, issuer: &str, issuer_key: &KeyPair) -> CertificateDer<'static> {
        let algorithm = sequence(&[oid(self.algorithm)]);
        let time = |year: u32| tagged(0x17, format!("{:02}0101000000Z", year % 100).as_bytes());
        let mut fields = vec![
            tagged(2, &[1]),
            algorithm.clone(),
            distinguished_name(self.issuer.as_deref().unwrap_or(issuer)),
            sequence(&[time(self.years.0), time(self.years.1)]),
            distinguished_name(&self.subject),
            key.subject_public_key_info(),
        ];
        if !self.extensions.is_empty() {
            let extensions = self.extensions.iter().map(|(id, is_critical, value)| {
                sequence(&[oid(id), if *is_critical { tagged(1, &[0xff]) } else { Vec::new() }, tagged(4, value)])
            });
            fields.insert(0, tagged(0xa0, &tagged(2, &[2])));
            fields.push(tagged(0xa3, &sequence(&extensions.collect::<Vec<_>>())));
        }
        let signed = sequence(&fields);
        let signature = issuer_key.sign(if self.has_bad_signature { b"other" } else { &signed }).expect("signs");
        sequence(&[signed, algorithm, tagged(3, &[&[0], &signature[..]].concat())]).into()
    }
}

/// Signed certificates.
pub(crate) struct IssuedChain {
    /// The end-entity certificate and the intermediate ones.
    pub(crate) presented: Vec<CertificateDer<'static>>,
    pub(crate) root: CertificateDer<'static>,
    /// The private key of the end-entity certificate.
    pub(crate) key: KeyPair,
}

impl IssuedChain {
    /// Each of `drafts` is signed by the next, and the last by itself.
    pub(crate) fn new(drafts: &[CertificateDraft]) -> Self {
        let mut keys: Vec<_> = drafts.iter().map(|_| new_key()).collect();
        let sign = |(at, draft): (usize, &CertificateDraft)| {
            let above = (at + 1).min(drafts.len() - 1);
            draft.sign(&keys[at], &drafts[above].subject, &keys[above])
        };
        let mut presented: Vec<_> = drafts.iter().enumerate().map(sign).collect();
        Self { root: presented.pop().expect("a root"), presented, key: keys.swap_remove(0) }
    }

    pub(in crate::security::tls) fn verify(&self, shown_by: ShownBy) -> Result<usize, CertificateFault> {
        verify(&self.presented, vec![self.root.clone()], shown_by)
    }
}

/// The length of the path.
pub(in crate::security::tls) fn verify(
    chain: &[CertificateDer<'_>],
    trusted: Vec<CertificateDer<'static>>,
    shown_by: ShownBy,
) -> Result<usize, CertificateFault> {
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms.all;
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW_S));
    Ok(TrustAnchors::new(trusted).expect("certificates").verify(chain, algorithms, now, shown_by)?.len())
}

pub(crate) fn pem<'a>(certificates: impl IntoIterator<Item = &'a CertificateDer<'static>>) -> String {
    let mut text = String::new();
    for certificate in certificates {
        let lines: Vec<_> = certificate.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
        text += &format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"));
    }
    text
}

pub(crate) fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = match u16::try_from(content.len()).expect("short").to_be_bytes() {
        [0, low @ ..0x80] => vec![low],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    [&[tag], &length[..], content].concat()
}

pub(crate) fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    tagged(0x30, &elements.concat())
}

fn list(texts: &[&str], encode: impl Fn(&str) -> Vec<u8>) -> Vec<u8> {
    sequence(&texts.iter().map(|text| encode(text)).collect::<Vec<_>>())
}

fn oid(text: &str) -> Vec<u8> {
    tagged(6, ObjectIdentifier::new(text).expect("an object identifier").as_bytes())
}

/// A keyword in lower case makes the value a PrintableString.
fn distinguished_name(text: &str) -> Vec<u8> {
    let parts = text.split('/').filter_map(|part| part.split_once('=')).map(|(keyword, value)| {
        let (id, tag) = match keyword {
            "CN" => ("2.5.4.3", 0x0c),
            "O" => ("2.5.4.10", 0x0c),
            "o" => ("2.5.4.10", 0x13),
            "OU" => ("2.5.4.11", 0x0c),
            _ => ("1.2.840.113549.1.9.1", 0x16),
        };
        tagged(0x31, &sequence(&[oid(id), tagged(tag, value.as_bytes())]))
    });
    sequence(&parts.collect::<Vec<_>>())
}

/// `DNS:`, `URI:`, `email:`, `dir:`, `other:`, or `IP:` with an address and perhaps a mask after a slash.
pub(crate) fn general_name(text: &str) -> Vec<u8> {
    let octets = |address: &str| match address.parse().expect("an address") {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    match text.split_once(':').expect("a kind") {
        ("email", value) => tagged(0x81, value.as_bytes()),
        ("DNS", value) => tagged(0x82, value.as_bytes()),
        ("dir", value) => tagged(0xa4, &distinguished_name(value)),
        ("URI", value) => tagged(0x86, value.as_bytes()),
        ("IP", value) => tagged(0x87, &value.split('/').flat_map(octets).collect::<Vec<_>>()),
        (_, value) => tagged(0xa0, &[oid("1.2.3.4"), tagged(0xa0, &tagged(0x0c, value.as_bytes()))].concat()),
    }
}
