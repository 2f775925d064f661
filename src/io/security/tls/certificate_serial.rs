//! Tells which certificate the other side of a connection has presented.

use x509_parser::prelude::{FromDer, X509Certificate};

use super::Stream;

impl Stream {
    /// The serial number of the other side's certificate, in hexadecimal as OpenSSL prints it.
    pub fn certificate_serial(&self) -> Option<String> {
        let (_, certificate) = X509Certificate::from_der(self.certificate()?).ok()?;
        Some(hex::encode_upper(certificate.serial.to_bytes_be()))
    }

    /// When the other side's certificate became valid, seconds since 1970; 0 if there is none.
    pub fn certificate_not_before(&self) -> i64 {
        let parsed = self.certificate().and_then(|certificate| X509Certificate::from_der(certificate).ok());
        parsed.map_or(0, |(_, certificate)| certificate.validity().not_before.timestamp())
    }
}
