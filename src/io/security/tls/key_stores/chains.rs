//! Builds the chain of a key from the unordered certificates of a PKCS#12 file, as Java does.

use std::collections::{HashMap, HashSet};

use x509_parser::prelude::{FromDer, ParsedExtension, X509Certificate, X509Name};

use super::{FILE_BYTES_MAX, StoreRefusal};

/// A name in the form in which it is compared, and a key identifier.
type NameAndKeyId = (String, Option<Vec<u8>>);

/// Certificates, which are referred to by their positions. Each map has the first that fits.
#[derive(Default)]
pub(super) struct CertificatePool<'a> {
    /// Each certificate with its issuer, unless it is a root.
    certificates: Vec<(&'a [u8], Option<NameAndKeyId>)>,
    by_name: HashMap<String, usize>,
    by_name_and_key_id: HashMap<NameAndKeyId, usize>,
    by_public_key: HashMap<&'a [u8], usize>,
    /// Many keys may share a long chain, and each gets a copy.
    copied_bytes: usize,
}

impl<'a> CertificatePool<'a> {
    pub(super) fn new(certificates: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut pool = Self::default();
        for (at, der) in certificates.enumerate() {
            let issuer = X509Certificate::from_der(der).ok().and_then(|(_, parsed)| pool.index(at, &parsed));
            pool.certificates.push((der, issuer));
        }
        pool
    }

    /// Returns the issuer, unless the certificate is a root.
    fn index(&mut self, at: usize, certificate: &X509Certificate<'a>) -> Option<NameAndKeyId> {
        let (mut own_id, mut issuer_id) = (None, None);
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(id) => own_id = Some(id.0.to_vec()),
                ParsedExtension::AuthorityKeyIdentifier(authority) => {
                    issuer_id = authority.key_identifier.as_ref().map(|id| id.0.to_vec());
                }
                _ => {}
            }
        }
        let (subject, issuer) = (comparable(certificate.subject()), comparable(certificate.issuer()));
        let is_root = subject == issuer && (issuer_id.is_none() || issuer_id == own_id);
        self.by_name.entry(subject.clone()).or_insert(at);
        self.by_name_and_key_id.entry((subject, own_id)).or_insert(at);
        self.by_public_key.entry(certificate.tbs_certificate.subject_pki.raw).or_insert(at);
        (!is_root).then_some((issuer, issuer_id))
    }

    pub(super) fn with_public_key(&self, public_key: &[u8]) -> Option<usize> {
        self.by_public_key.get(public_key).copied()
    }

    /// The certificate at `first`, then its issuers.
    pub(super) fn chain(&mut self, first: Option<usize>) -> Result<Vec<Vec<u8>>, StoreRefusal> {
        let (mut chain, mut seen, mut next) = (Vec::new(), HashSet::new(), first);
        while let Some((der, issuer)) = next.filter(|at| seen.insert(*at)).and_then(|at| self.certificates.get(at)) {
            self.copied_bytes += der.len();
            if self.copied_bytes > FILE_BYTES_MAX {
                return Err(format!("its chains add up to more than the limit of {} MiB", FILE_BYTES_MAX >> 20).into());
            }
            chain.push(der.to_vec());
            next = issuer.as_ref().and_then(|issuer| self.find(issuer));
        }
        Ok(chain)
    }

    /// A CA that has got a new key has two certificates with one name. The key identifier tells them apart.
    fn find(&self, issuer: &NameAndKeyId) -> Option<usize> {
        let exact = issuer.1.as_ref().and_then(|_| {
            self.by_name_and_key_id.get(issuer).or_else(|| self.by_name_and_key_id.get(&(issuer.0.clone(), None)))
        });
        exact.or_else(|| self.by_name.get(&issuer.0)).copied()
    }
}

/// Java ignores the type of a string, letter case and repeated spaces.
fn comparable(name: &X509Name<'_>) -> String {
    match name.to_string_with_registry(x509_parser::objects::oid_registry()) {
        Ok(text) => text.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" "),
        Err(_) => hex::encode(name.as_raw()),
    }
}
