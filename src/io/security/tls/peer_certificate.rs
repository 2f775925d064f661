//! What this server knows of another one from its certificate.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use zkd_core::replication::zab::CertifiedHosts;
use zkd_core::wire::ids::Sid;

use super::{OwnCertificate, RevocationWatch};

/// The certificate of the server at the other end of a connection. The default stands for none.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerCertificate {
    /// The hosts that it has proved; `None` if hosts are not verified.
    pub(crate) hosts: Option<CertifiedHosts>,
    /// What the revocations of `zkd cert revoke` go by.
    pub(super) identity: Option<OwnCertificate>,
    /// Tells when its CA revokes it.
    pub(super) revocation: RevocationWatch,
    /// Whether the other server presents this certificate when it calls. It may have one for each direction.
    pub(super) is_for_calls: bool,
}

/// The x509 ID with which each member has last connected. It is needed to lock out a host that is down.
#[derive(Debug, Default)]
pub(super) struct MemberIdentities(Mutex<BTreeMap<Sid, String>>);

impl MemberIdentities {
    pub(super) fn note(&self, member: Sid, certificate: &PeerCertificate) {
        if certificate.is_for_calls
            && let Some(identity) = &certificate.identity
        {
            self.0.lock().insert(member, identity.id.clone());
        }
    }

    pub(super) fn of(&self, member: Sid) -> Option<String> {
        self.0.lock().get(&member).cloned()
    }
}
