//! The checks of a handshake as functions of bytes, for the fuzz targets.

use std::time::Duration;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use zkd_core::config::ClientIdentity;

use super::certificate_names::{client_id, hosts, is_for_host};
use super::certificate_path::{ShownBy, TrustAnchors};
pub use super::revocation::{revocation_by_list, revocation_by_response};

/// What a server learns from a chain of certificates that it accepts.
#[derive(Debug)]
pub struct AcceptedChain {
    /// From the end-entity certificate to the trusted one.
    pub path: Vec<CertificateDer<'static>>,
    /// The client's id for each of [`ClientIdentity::ALL`].
    pub ids: [Option<String>; 3],
    /// The hosts that it is for, as a message shows them.
    pub hosts: String,
    /// Whether `zk1.example.com` is one of them.
    pub is_for_example: bool,
}

/// Checks a chain that a client or a server has presented, and reads its names.
///
/// # Errors
/// The message for the log.
pub fn check_chain(
    chain: &[CertificateDer<'_>],
    trusted: Vec<CertificateDer<'static>>,
    is_of_server: bool,
    algorithms: &WebPkiSupportedAlgorithms,
    now_s: u64,
) -> Result<AcceptedChain, String> {
    let anchors =
        TrustAnchors::new(trusted).map_err(|position| format!("trusted certificate {position} is invalid"))?;
    let shown_by = if is_of_server { ShownBy::Server } else { ShownBy::Client };
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s));
    let path = anchors.verify(chain, algorithms.all, now, shown_by).map_err(|fault| fault.to_string())?;
    let own = chain.first().map_or(&[][..], |own| own);
    let ids = ClientIdentity::ALL.map(|kind| client_id(own, kind).ok());
    Ok(AcceptedChain { path, ids, hosts: hosts(own), is_for_example: is_for_host(own, "zk1.example.com") })
}
