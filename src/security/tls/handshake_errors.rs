//! Explains why a TLS handshake has failed, and which side has to change its configuration.

use std::io;
use std::net::IpAddr;

use rustls::{AlertDescription, CertificateError, Error};

/// Explains a failed handshake with another server, for the log. The original error follows in brackets.
pub(super) fn explain(error: &io::Error) -> String {
    let explanation = match tls_error(error) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "its certificate is not signed by any authority in this server's ssl.quorum.trustStore"
        }
        Some(Error::NoCertificatesPresented) => "it presented no certificate",
        Some(Error::AlertReceived(_)) if is_refusal(error) => {
            "it does not trust this server's certificate: its ssl.quorum.trustStore must contain the authority that has \
             signed the certificate in this server's ssl.quorum.keyStore"
        }
        Some(Error::InvalidMessage(_)) => "it does not speak TLS: set sslQuorum=true on that server",
        _ => return error.to_string(),
    };
    format!("{explanation} ({error})")
}

/// Explains a failed handshake with a client, for the log.
pub(crate) fn explain_for_client(error: &io::Error) -> String {
    let explanation = match tls_error(error) {
        Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "its certificate is not signed by any authority in this server's ssl.trustStore"
        }
        Some(Error::NoCertificatesPresented) => {
            "it presented no certificate; to accept such clients, set ssl.clientAuth to want or none"
        }
        Some(Error::AlertReceived(_)) if is_refusal(error) => {
            "it does not trust this server's certificate: the client's trust store must contain the authority that has signed \
             the certificate in this server's ssl.keyStore"
        }
        Some(Error::InvalidMessage(_)) => "it does not speak TLS, and this port is for TLS only",
        _ => return error.to_string(),
    };
    format!("{explanation} ({error})")
}

/// Whether the other side has rejected this server's certificate.
pub(crate) fn is_refusal(error: &io::Error) -> bool {
    use AlertDescription::{
        AccessDenied, BadCertificate, CertificateExpired, CertificateRequired, CertificateRevoked, CertificateUnknown,
        DecryptError, UnknownCA, UnsupportedCertificate,
    };
    matches!(
        tls_error(error),
        Some(Error::AlertReceived(
            AccessDenied
                | BadCertificate
                | CertificateExpired
                | CertificateRequired
                | CertificateRevoked
                | CertificateUnknown
                | DecryptError
                | UnknownCA
                | UnsupportedCertificate
        ))
    )
}

pub(super) fn tls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

/// The error for a certificate that names other hosts.
pub(super) fn wrong_host(ip: IpAddr) -> io::Error {
    let reason = format!(
        "the certificate is not for {ip}: its subject alternative names must contain that host's address or name"
    );
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}
