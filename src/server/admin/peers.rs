//! How a server reaches the other members, for the console and for the safety checks of actions.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zkd_client::admin_api::http_client::Connector;
use zkd_client::admin_api::overview::{Overview, collect_around};
use zkd_core::config::TlsConfig;
use zkd_io::security::tls::{RevocationWatch, Stream};

use super::member_info::member_info;
use super::path_reader::PathReader;
use super::view::ServerView;

/// When a store that could not be used at all is tried again. Once it is in use, the connector follows its changes.
const STORE_RETRY: Duration = Duration::from_secs(60);

/// The other members of the ensemble.
#[derive(Debug)]
pub struct Peers {
    tls: TlsConfig,
    /// The connector, and when one of its stores has failed to load.
    connector: Mutex<Option<(Connector, Option<Instant>)>>,
    /// The last overview, and when its collection began.
    overview: tokio::sync::Mutex<Option<(Instant, Arc<Overview>)>>,
}

impl Peers {
    /// `tls` has this server's own stores.
    #[must_use]
    pub fn new(tls: TlsConfig) -> Self {
        Self { tls, connector: Mutex::default(), overview: tokio::sync::Mutex::default() }
    }

    /// Connects with this server's certificates. These and the host socket can be a login, so a request for a user must set that
    /// user's.
    pub(super) fn connector(&self) -> Connector {
        let mut known = self.connector.lock();
        if let Some((connector, failed)) = &*known
            && failed.is_none_or(|at| at.elapsed() < STORE_RETRY)
        {
            return connector.clone();
        }
        let (mut connector, failure) = Connector::of_server(&self.tls);
        if let Some((old, _)) = known.take() {
            connector.client_tls = old.client_tls.or(connector.client_tls);
            connector.admin_tls = old.admin_tls.or(connector.admin_tls);
        }
        *known = Some((connector.clone(), failure.map(|_| Instant::now())));
        connector
    }

    /// `Some` if the caller's certificate is a member's: with it, its holder could join the ensemble. It tells when that ends.
    pub(super) async fn member_certificate(&self, view: &ServerView, stream: &Stream) -> Option<RevocationWatch> {
        // An application on a member's host has that host's name in its certificate too.
        let members_call_as_clients = self.tls.quorum_settings.client_key_store.location.is_some();
        if !stream.has_server_certificate() && !members_call_as_clients {
            return None;
        }
        let role_status = Arc::clone(&view.role_status.read());
        let servers = role_status.membership.iter().flat_map(|membership| membership.committed().servers());
        let is_for_member = servers.flat_map(|(_, server)| &server.addresses).any(|at| stream.is_for_host(&at.host));
        if !self.tls.quorum || !is_for_member {
            return None;
        }
        // The admin server may trust more CAs than the quorum ports do.
        for tls in &view.certificates {
            if let Some(revocation) = tls.trusts_as_server(stream).await {
                return Some(revocation);
            }
        }
        None
    }

    /// The state of all members. They were asked after this call, so it shows every earlier change. Callers that wait at the
    /// same time share one.
    pub(super) async fn overview(&self, view: &ServerView) -> Arc<Overview> {
        let called = Instant::now();
        let mut known = self.overview.lock().await;
        if let Some((began, overview)) = &*known
            && *began > called
        {
            return Arc::clone(overview);
        }
        let began = Instant::now();
        let overview = Arc::new(collect_around(&self.connector(), member_info(view, &PathReader::anybody())).await);
        *known = Some((began, Arc::clone(&overview)));
        overview
    }
}
