//! The Online Certificate Status Protocol (OCSP, RFC 6960): the request for one certificate's status, and the signed response.

use der::asn1::{Any, BitString, GeneralizedTime, Null, ObjectIdentifier, OctetString};
use der::{Choice, Decode, Encode, Enumerated, Sequence, Tag};
use rustls::crypto::WebPkiSupportedAlgorithms;
use sha1::{Digest, Sha1};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::answer_cache::Expires;
use super::{CLOCK_SKEW_S, date};
use crate::security::tls::certificate_path::{has_issued, has_signed};

const SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
const BASIC_RESPONSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1.1");
/// The maximum number of certificates in a response that are tried as the responder's.
const SIGNERS_MAX: usize = 8;

/// What a responder has said about one certificate.
pub(super) struct CertificateStatus {
    /// When it was revoked, in seconds since 1970; `None` if it is good.
    pub(super) revocation_s: Option<i64>,
    valid_until_s: i64,
}

impl Expires for CertificateStatus {
    fn is_valid_at(&self, now_s: i64) -> bool {
        now_s <= self.valid_until_s + CLOCK_SKEW_S
    }
}

/// A request for the status of a certificate.
#[derive(Clone)]
pub(super) struct StatusQuestion {
    id: CertificateId,
    /// The certificate of the CA that has issued it.
    issuer: Vec<u8>,
}

impl StatusQuestion {
    /// `None` if the certificates are invalid.
    pub(super) fn new(certificate: &X509Certificate<'_>, issuer: &[u8]) -> Option<Self> {
        let (_, authority) = X509Certificate::from_der(issuer).ok()?;
        let hash = |bytes: &[u8]| OctetString::new(Sha1::digest(bytes).to_vec()).ok();
        let id = CertificateId {
            hash: HashAlgorithm { id: SHA_1, parameters: Some(Null) },
            issuer_name: hash(certificate.issuer().as_raw())?,
            issuer_key: hash(&authority.public_key().subject_public_key.data)?,
            serial: Any::new(Tag::Integer, certificate.raw_serial()).ok()?,
        };
        Some(Self { id, issuer: issuer.to_vec() })
    }

    /// The request for a responder.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        OcspRequest { unsigned: UnsignedRequest { questions: vec![OcspQuery { id: self.id.clone() }] } }.to_der().ok()
    }

    /// Reads the response of a responder, and checks who has signed it and that it is recent.
    ///
    /// # Errors
    /// Why the response cannot be used.
    pub(super) fn read_answer(
        &self,
        bytes: &[u8],
        algorithms: &WebPkiSupportedAlgorithms,
        now_s: i64,
    ) -> Result<CertificateStatus, String> {
        let invalid = |error: der::Error| format!("this is not an OCSP response: {error}");
        let response = Response::from_der(bytes).map_err(invalid)?;
        let content = match (response.status, response.content) {
            (ResponseStatus::Successful, Some(content)) if content.kind == BASIC_RESPONSE => content.content,
            (status, _) => return Err(format!("the OCSP responder returned an error: {status:?}")),
        };
        let basic = BasicResponse::from_der(content.as_bytes()).map_err(invalid)?;
        let signed = basic.signed.to_der().map_err(invalid)?;
        let signature = basic.signature.as_bytes().ok_or("the OCSP response has a malformed signature")?;
        let mut signers = vec![self.issuer.clone()];
        for certificate in basic.certificates.iter().flatten().take(SIGNERS_MAX) {
            let certificate = certificate.to_der().map_err(invalid)?;
            if self.may_answer(&certificate, algorithms, now_s) {
                signers.push(certificate);
            }
        }
        if !signers.iter().any(|signer| has_signed(signer, &signed, signature, algorithms.all)) {
            return Err(
                "the OCSP response is not signed by the certificate's issuer or a responder that it authorized"
                    .to_owned(),
            );
        }
        let data = ResponseData::from_der(&signed).map_err(invalid)?;
        let is_asked = |answer: &&SingleResponse| {
            let (id, asked) = (&answer.id, &self.id);
            (&id.issuer_name, &id.issuer_key, &id.serial) == (&asked.issuer_name, &asked.issuer_key, &asked.serial)
        };
        let answer = data.answers.iter().find(is_asked).ok_or("the OCSP response is about other certificates")?;
        let extensions = [&data.extensions, &answer.extensions].into_iter().flatten().flatten();
        if extensions.into_iter().any(|extension| extension.critical) {
            return Err("the OCSP response has an unsupported critical extension".to_owned());
        }
        let from_s = seconds(answer.this_update);
        let valid_until_s = answer.next_update.map_or(from_s, seconds);
        if valid_until_s + CLOCK_SKEW_S < now_s || from_s - CLOCK_SKEW_S > now_s {
            let (from, until) = (date(from_s), date(valid_until_s));
            return Err(format!(
                "the OCSP response is only valid from {from} until {until}: check the clocks and the responder"
            ));
        }
        let revocation_s = match &answer.status {
            OcspCertStatus::Good(_) => None,
            OcspCertStatus::Revoked(revoked) => Some(seconds(revoked.time)),
            OcspCertStatus::Unknown(_) => return Err("the responder does not know the certificate".to_owned()),
        };
        Ok(CertificateStatus { revocation_s, valid_until_s })
    }

    /// Whether the issuer has authorized the holder of this certificate to sign OCSP responses.
    fn may_answer(&self, certificate: &[u8], algorithms: &WebPkiSupportedAlgorithms, now_s: i64) -> bool {
        let Ok((_, signer)) = X509Certificate::from_der(certificate) else { return false };
        let purposes = signer.extended_key_usage().ok().flatten();
        let validity = signer.validity();
        purposes.is_some_and(|purposes| purposes.value.ocsp_signing)
            && (validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&now_s)
            && has_issued(&self.issuer, certificate, algorithms.all)
    }
}

fn seconds(time: GeneralizedTime) -> i64 {
    i64::try_from(time.to_unix_duration().as_secs()).unwrap_or(i64::MAX)
}

// The records below are in the order of the RFC.

#[derive(Sequence)]
struct OcspRequest {
    unsigned: UnsignedRequest,
}

#[derive(Sequence)]
struct UnsignedRequest {
    questions: Vec<OcspQuery>,
}

#[derive(Sequence)]
struct OcspQuery {
    id: CertificateId,
}

#[derive(Clone, Sequence)]
struct CertificateId {
    hash: HashAlgorithm,
    issuer_name: OctetString,
    issuer_key: OctetString,
    serial: Any,
}

#[derive(Clone, Sequence)]
struct HashAlgorithm {
    id: ObjectIdentifier,
    parameters: Option<Null>,
}

#[derive(Sequence)]
struct Response {
    status: ResponseStatus,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    content: Option<ResponseContent>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Enumerated)]
#[repr(u8)]
enum ResponseStatus {
    Successful = 0,
    MalformedRequest = 1,
    InternalError = 2,
    TryLater = 3,
    SignatureRequired = 5,
    Unauthorized = 6,
}

#[derive(Sequence)]
struct ResponseContent {
    kind: ObjectIdentifier,
    content: OctetString,
}

#[derive(Sequence)]
struct BasicResponse {
    /// A [`ResponseData`]. Its bytes are signed.
    signed: Any,
    algorithm: Any,
    signature: BitString,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    certificates: Option<Vec<Any>>,
}

#[derive(Sequence)]
struct ResponseData {
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    version: Option<u8>,
    responder: Any,
    produced_at: GeneralizedTime,
    answers: Vec<SingleResponse>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    extensions: Option<Vec<Extension>>,
}

#[derive(Sequence)]
struct SingleResponse {
    id: CertificateId,
    status: OcspCertStatus,
    this_update: GeneralizedTime,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    next_update: Option<GeneralizedTime>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    extensions: Option<Vec<Extension>>,
}

#[derive(Choice)]
enum OcspCertStatus {
    #[asn1(context_specific = "0", tag_mode = "IMPLICIT")]
    Good(Null),
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", constructed = "true")]
    Revoked(Revocation),
    #[asn1(context_specific = "2", tag_mode = "IMPLICIT")]
    Unknown(Null),
}

#[derive(Sequence)]
struct Revocation {
    time: GeneralizedTime,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    reason: Option<Any>,
}

#[derive(Sequence)]
struct Extension {
    id: ObjectIdentifier,
    #[asn1(default = "bool::default")]
    critical: bool,
    value: OctetString,
}
