//! A certificate authority for members that are not set up by `zkd init`.

use jiff::{SignedDuration, Timestamp};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair};

use super::hosts::has_own_hosts;

pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Self(CertifiedIssuer::self_signed(params, key).expect("signed"))
    }

    /// The authority's own certificate, as PEM.
    pub(crate) fn certificate(&self) -> String {
        self.0.pem()
    }

    /// A new key and its certificate for this name and these purposes, as PEM. Without purposes, it is valid for all.
    pub(crate) fn issue(&self, name: &str, purposes: &[ExtendedKeyUsagePurpose]) -> String {
        self.issue_until(name, purposes, Timestamp::now() + SignedDuration::from_hours(365 * 24))
    }

    /// Like [`Self::issue`], for a certificate that expires at this time.
    pub(crate) fn issue_until(&self, name: &str, purposes: &[ExtendedKeyUsagePurpose], end: Timestamp) -> String {
        let mut names = vec![name.to_owned()];
        if !has_own_hosts() {
            // All connections come from there.
            names.push("127.0.0.1".to_owned());
        }
        let mut params = CertificateParams::new(names).expect("valid names");
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = purposes.to_vec();
        params.not_after = time::OffsetDateTime::from_unix_timestamp(end.as_second()).expect("a valid time");
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.0).expect("signed");
        key.serialize_pem() + &certificate.pem()
    }
}
