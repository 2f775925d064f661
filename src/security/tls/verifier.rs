//! Verifies the other side's certificate during a handshake. As in Java, a certificate that is itself in the trust store is
//! trusted. Any other one needs a path to a trusted one. Host names are checked after the handshake, where the address is
//! known.

use std::iter::once;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage};

use super::certificate_path::{self, ShownBy};

/// Verifies certificates against a trust store.
#[derive(Debug)]
pub(super) struct CertificateVerifier {
    /// The trusted certificates, for webpki.
    roots: Arc<RootCertStore>,
    /// The same certificates as they are in the store.
    trusted: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    /// webpki's own verifier for the certificates of clients.
    client_verifier: Arc<dyn ClientCertVerifier>,
}

impl CertificateVerifier {
    /// `mandatory`: a client must present a certificate.
    ///
    /// # Errors
    /// When an entry is not a valid certificate.
    pub(super) fn new(
        certificates: Vec<CertificateDer<'static>>,
        mandatory: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone()).map_err(|error| format!("it contains an invalid certificate: {error}"))?;
        }
        let roots = Arc::new(roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let verifier = if mandatory { verifier } else { verifier.allow_unauthenticated() };
        let verifier = verifier.build().map_err(|error| error.to_string())?;
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self { roots, trusted: certificates, algorithms, client_verifier: verifier })
    }

    fn is_in_store(&self, certificate: &CertificateDer<'_>) -> bool {
        self.trusted.iter().any(|trusted| trusted == certificate)
    }

    /// Returns webpki's result, unless webpki has refused a path because it cannot read one of the certificates. Then zkd's
    /// own check decides.
    fn check_unreadable(
        &self,
        webpki_result: Result<(), Error>,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
        shown_by: ShownBy,
    ) -> Result<(), Error> {
        if webpki_result.is_ok() || once(end_entity).chain(intermediates).all(webpki_can_read) {
            return webpki_result;
        }
        certificate_path::verify(end_entity, intermediates, &self.trusted, &self.algorithms, now, shown_by)
            .map(drop)
            .map_err(Error::from)
    }

    /// The trust path of the other side's certificates: it begins with the end-entity certificate, each is signed by the next,
    /// and the last is in the trust store. `None` if they are not trusted.
    pub(super) fn path(
        &self,
        certificates: &[CertificateDer<'_>],
        now: UnixTime,
        shown_by: ShownBy,
    ) -> Option<Vec<CertificateDer<'static>>> {
        let (end_entity, others) = certificates.split_first()?;
        if self.is_in_store(end_entity) {
            return Some(vec![end_entity.clone().into_owned()]);
        }
        if let Some(path) = self.webpki_path(end_entity, others, now, shown_by) {
            return Some(path);
        }
        let is_unreadable = !certificates.iter().all(webpki_can_read);
        let path = || certificate_path::verify(end_entity, others, &self.trusted, &self.algorithms, now, shown_by);
        is_unreadable.then(path)?.ok()
    }

    fn webpki_path(
        &self,
        end_entity: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
        shown_by: ShownBy,
    ) -> Option<Vec<CertificateDer<'static>>> {
        let usage = match shown_by {
            ShownBy::Client => KeyUsage::client_auth(),
            ShownBy::Server => KeyUsage::server_auth(),
        };
        let (algorithms, anchors) = (self.algorithms.all, &self.roots.roots);
        let own = EndEntityCert::try_from(end_entity).ok()?;
        let verified = own.verify_for_usage(algorithms, anchors, others, now, usage, None, None).ok()?;
        let mut path = vec![end_entity.clone().into_owned()];
        path.extend(verified.intermediate_certificates().map(|one| one.der().into_owned()));
        let last = path.last()?;
        let anchor = self.trusted.iter().find(|anchor| certificate_path::has_issued(anchor, last, algorithms))?;
        path.push(anchor.clone());
        Some(path)
    }

    pub(super) fn algorithms(&self) -> WebPkiSupportedAlgorithms {
        self.algorithms
    }

    fn check_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if webpki_can_read(certificate) {
            verify_tls12_signature(message, certificate, signature, &self.algorithms)
        } else {
            self.verify_signature_of_unreadable(certificate, message, signature)
        }
    }

    fn check_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match ParsedCertificate::try_from(certificate) {
            Ok(_) => verify_tls13_signature(message, certificate, signature, &self.algorithms),
            Err(_) => {
                let key = certificate_path::public_key(certificate).ok_or(CertificateError::BadEncoding)?;
                verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
            }
        }
    }

    /// Checks a TLS 1.2 signature made with the key of a certificate that webpki cannot read.
    fn verify_signature_of_unreadable(
        &self,
        certificate: &CertificateDer<'_>,
        message: &[u8],
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
        let algorithms = algorithms.map_or(&[][..], |(_, algorithms)| *algorithms);
        if certificate_path::has_signed(certificate, message, signature.signature(), algorithms) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }
}

fn webpki_can_read(certificate: &CertificateDer<'_>) -> bool {
    ParsedCertificate::try_from(certificate).is_ok()
}

impl ClientCertVerifier for CertificateVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.client_verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.client_verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.is_in_store(end_entity) {
            return Ok(ClientCertVerified::assertion());
        }
        let result = self.client_verifier.verify_client_cert(end_entity, intermediates, now).map(drop);
        self.check_unreadable(result, end_entity, intermediates, now, ShownBy::Client)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for CertificateVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.is_in_store(end_entity) {
            let result = ParsedCertificate::try_from(end_entity).and_then(|certificate| {
                let algorithms = self.algorithms.all;
                verify_server_cert_signed_by_trust_anchor(&certificate, &self.roots, intermediates, now, algorithms)
            });
            self.check_unreadable(result, end_entity, intermediates, now, ShownBy::Server)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.check_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
