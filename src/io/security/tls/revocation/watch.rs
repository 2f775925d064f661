//! Notices when a CA revokes a certificate that is already in use.
//!
//! Each distinct certificate path has one task, which repeats the handshake's check until the last [`RevocationWatch`] of that path
//! is dropped. The tasks share the handshakes' cache, so a CRL is fetched no more often for many certificates than for one.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::sync::watch;

use super::answer_cache::Occasion;
use super::{RevocationChecks, RevocationError};

/// How often a path is checked while a response stays cached. Only one of these checks fetches; the others see what a handshake or
/// a slow fetch has added to the cache.
const RECHECKS_PER_FETCH: u32 = 3;

type CertificatePath = Arc<[CertificateDer<'static>]>;

/// The paths that have a task. Each channel says whether its path is revoked.
pub(super) type WatchedPaths = Mutex<HashMap<CertificatePath, watch::Sender<bool>>>;

/// Tells whether a CA has revoked an accepted certificate, or an intermediate CA of its chain. The certificate is checked for as long
/// as a clone exists, even after its connection has ended. The default is never revoked.
#[derive(Clone, Debug, Default)]
pub struct RevocationWatch(Option<watch::Receiver<bool>>);

impl RevocationWatch {
    /// Whether a CRL or an OCSP responder has reported a revocation. An unknown status is none. Once true, it stays true.
    #[must_use]
    pub fn is_revoked(&self) -> bool {
        self.0.as_ref().is_some_and(|revoked| *revoked.borrow())
    }

    /// Returns as soon as [`Self::is_revoked`] is true.
    pub async fn revoked(&mut self) {
        if let Some(revoked) = &mut self.0
            && revoked.wait_for(|is_revoked| *is_revoked).await.is_ok()
        {
            return;
        }
        pending().await
    }
}

impl RevocationChecks {
    /// Keeps checking a path that [`Self::check`] has accepted. The task of a new path runs on the caller's runtime.
    pub(in crate::security::tls) fn watch(self: &Arc<Self>, path: Vec<CertificateDer<'static>>) -> RevocationWatch {
        let mut watched = self.watched.lock();
        if let Some(revoked) = watched.get(&path[..]) {
            return RevocationWatch(Some(revoked.subscribe()));
        }
        let path = CertificatePath::from(path);
        let (sender, receiver) = watch::channel(false);
        watched.insert(Arc::clone(&path), sender.clone());
        tokio::spawn(Arc::clone(self).recheck_while_in_use(path, sender));
        RevocationWatch(Some(receiver))
    }

    async fn recheck_while_in_use(self: Arc<Self>, path: CertificatePath, revoked: watch::Sender<bool>) {
        let reason = loop {
            tokio::time::sleep(self.config.ask_again / RECHECKS_PER_FETCH).await;
            if self.forget_if_unused(&path, &revoked) {
                return;
            }
            // Boxed, so that the task is small while it sleeps.
            if let Some(reason) = Box::pin(self.find_revocation(&path)).await {
                break reason;
            }
        };
        // A CA can lift a hold. A connection that is accepted after that gets a new task.
        self.watched.lock().remove(&path);
        tracing::warn!(%reason, "a certificate in use has been revoked; closing its connections");
        revoked.send_replace(true);
    }

    /// Holds the lock meanwhile, so that no connection subscribes to a task that is ending.
    fn forget_if_unused(&self, path: &CertificatePath, revoked: &watch::Sender<bool>) -> bool {
        let mut watched = self.watched.lock();
        let is_unused = revoked.is_closed();
        if is_unused {
            watched.remove(path);
        }
        is_unused
    }

    /// Unlike a handshake, this goes on after an unknown status: an unreachable root CA must not hide what the issuing CA reports.
    async fn find_revocation(&self, path: &[CertificateDer<'static>]) -> Option<RevocationError> {
        for at in 1..path.len() {
            match self.check_issued_by(path, at, Occasion::Recheck).await {
                Err(revoked @ RevocationError::Revoked { .. }) => return Some(revoked),
                Ok(()) | Err(RevocationError::Undetermined { .. }) => {}
            }
        }
        None
    }
}
