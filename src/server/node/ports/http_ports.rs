//! The ports of the admin server and of the Prometheus metrics.
//!
//! A server opens them before it reads its data, so that a port in use is reported at once. Until it runs, it answers
//! only probes there.

use std::io;
use std::sync::Arc;

use crate::client::admin::AdminUrl;
use crate::config::{AdminConfig, HostPort, PrometheusConfig};
use crate::security::TlsMode;
use crate::server::admin::{AdminServer, HttpError, MetricsServer, ServerView};
use crate::server::node::backup::backups::ServerBackups;
use crate::server::node::config::settings::ServerSettings;
use crate::server::node::config::tls_keys::TlsKeys;
use crate::server::node::server_error::ServerError;

const LOG_TARGET: &str = "zkd::server::node::http_ports";

pub(crate) struct HttpPorts {
    admin: Option<AdminServer>,
    metrics: Vec<MetricsServer>,
}

impl HttpPorts {
    /// Opens the ports that the configuration asks for. If `admin.serverPort` is in use, a member of an ensemble starts
    /// without an admin server; a standalone server does not start, as with Apache.
    pub(crate) fn open(settings: &ServerSettings, tls_keys: &TlsKeys) -> Result<Self, ServerError> {
        let metrics = Some(&settings.config.prometheus)
            .filter(|it| it.enabled)
            .map(|metrics| open_metrics(metrics, tls_keys))
            .transpose();
        let metrics = metrics.map_err(ServerError::Metrics)?.unwrap_or_default();
        let open = |config: AdminConfig| {
            let tls_mode = match &tls_keys.admin {
                None => TlsMode::Plain,
                Some(tls) if config.force_https => TlsMode::Secure(Arc::clone(tls)),
                Some(tls) => TlsMode::Either(Arc::clone(tls)),
            };
            AdminServer::open(config, settings.config.snapshot_last_zxid, tls_mode, tls_keys.clients.clone())
        };
        let admin = match Some(settings.config.admin.clone()).filter(|it| it.enabled).map(open).transpose() {
            Err(error) if settings.ensemble.is_some() => {
                tracing::warn!(
                    target: LOG_TARGET,
                    "no admin server: {error}; the server continues without it; set admin.serverPort to a free port"
                );
                None
            }
            admin => admin.map_err(ServerError::Admin)?,
        };
        Ok(Self { admin, metrics })
    }

    /// The URL of the admin server, if there is one.
    pub(crate) fn admin_url(&self) -> Option<AdminUrl> {
        self.admin.as_ref().map(AdminServer::url)
    }

    /// See [`AdminServer::hold_requests`].
    pub(crate) fn hold_requests(&self) {
        self.admin.iter().for_each(AdminServer::hold_requests);
    }

    /// Starts to answer requests.
    pub(crate) fn serve(self, view: ServerView, backups: ServerBackups) -> io::Result<()> {
        for metrics in self.metrics {
            metrics.serve(view.clone())?;
        }
        if let Some(admin) = self.admin {
            admin.serve(view, Arc::new(backups));
        }
        Ok(())
    }
}

/// Opens one port for HTTP and one for HTTPS, or a single port for both if their addresses are equal.
fn open_metrics(config: &PrometheusConfig, tls_keys: &TlsKeys) -> Result<Vec<MetricsServer>, HttpError> {
    let address = |port| HostPort::new(config.host.as_deref(), port).listen();
    let is_shared = config.plain_port() == config.secure_port();
    let http = config.plain_port().map(address).filter(|_| !is_shared).map(|address| (address, TlsMode::Plain));
    let https = config.secure_port().map(address).zip(tls_keys.metrics.clone());
    let https =
        https.map(|(address, tls)| (address, if is_shared { TlsMode::Either(tls) } else { TlsMode::Secure(tls) }));
    http.into_iter().chain(https).map(|(address, tls_mode)| MetricsServer::open(address, tls_mode)).collect()
}
