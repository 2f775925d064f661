//! Why a certificate is refused.

use rustls::CertificateError;

use crate::security::tls::revocation::date;

/// Why a chain of certificates is refused. Certificates are named by their subjects; all text is safe to print.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(in crate::security::tls) enum CertificateFault {
    #[error("the certificate is not a valid X.509 certificate")]
    Unreadable,
    #[error("the certificate {certificate} has {part}; have it issued again")]
    Malformed { certificate: String, part: String },
    #[error(
        "the certificate {certificate} was issued by {issuer}, which is neither in the trust store nor an intermediate CA that \
         was sent with it"
    )]
    UnknownIssuer { certificate: String, issuer: String },
    #[error(
        "the trust store has a CA named {issuer}, but the certificate {certificate} was signed with another key; the CA may have \
         been created again"
    )]
    OtherKey { certificate: String, issuer: String },
    #[error(
        "the certificate {certificate} was not signed with the key of the CA certificate {issuer} that was sent with it"
    )]
    BadSignature { certificate: String, issuer: String },
    #[error("the certificate {certificate} expired at {}; renew it", date(*.until_s))]
    Expired { certificate: String, until_s: i64 },
    #[error("the certificate {certificate} is not yet valid, only from {}; check the clocks", date(*.from_s))]
    NotYetValid { certificate: String, from_s: i64 },
    #[error(
        "the extended key usage of the certificate {certificate} does not include {purpose}; use a certificate that allows it"
    )]
    Purpose { certificate: String, purpose: &'static str },
    #[error(
        "the certificate {certificate} has the unknown critical extension {extension}; have it issued without that"
    )]
    CriticalExtension { certificate: String, extension: String },
    #[error(
        "the certificate {certificate} is signed with a weak or unsupported algorithm, {algorithm}; have it signed with SHA-256"
    )]
    WeakSignature { certificate: String, algorithm: String },
    #[error(
        "the certificate {certificate} has {key}; zkd accepts RSA with 2048 to 8192 bits, ECDSA on P-256, P-384 or P-521, and \
         Ed25519"
    )]
    WeakKey { certificate: String, key: String },
    #[error("the certificate {certificate} has signed another one, but is not a CA certificate: {lacks}")]
    NotAuthority { certificate: String, lacks: &'static str },
    #[error("the path length constraint of the CA {authority} allows {limit} CAs below it, and the chain has more")]
    PathLength { authority: String, limit: u32 },
    #[error("{name} of the certificate {certificate} is {verdict} the name constraints of the CA {authority}")]
    NameConstraint { certificate: String, name: String, verdict: &'static str, authority: String },
    #[error(
        "the certificate {certificate} has no certificate policy that its CAs allow, and their policy constraints require one"
    )]
    Policy { certificate: String },
    #[error(
        "the certificate chain has too many CAs, names or name constraints to be checked; send only the CAs that are needed"
    )]
    TooComplex,
}

impl CertificateFault {
    /// Whether another trust store could make the certificate acceptable.
    pub(in crate::security::tls) const fn is_untrusted(&self) -> bool {
        matches!(self, Self::UnknownIssuer { .. } | Self::OtherKey { .. })
    }

    /// Whether a certificate is outside its period of validity.
    pub(in crate::security::tls) const fn is_about_dates(&self) -> bool {
        matches!(self, Self::Expired { .. } | Self::NotYetValid { .. })
    }

    /// The error for which rustls sends the alert that describes this fault best.
    pub(in crate::security::tls) const fn for_alert(&self) -> CertificateError {
        match self {
            Self::UnknownIssuer { .. } | Self::OtherKey { .. } => CertificateError::UnknownIssuer,
            Self::Expired { .. } => CertificateError::Expired,
            Self::NotYetValid { .. } => CertificateError::NotValidYet,
            Self::Purpose { .. } => CertificateError::InvalidPurpose,
            // The alert is bad_certificate.
            _ => CertificateError::BadEncoding,
        }
    }
}
