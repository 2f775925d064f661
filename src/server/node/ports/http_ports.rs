//! The ports of the admin server and of the Prometheus metrics.
//!
//! A server opens them before it reads its data, so that a port in use is reported at once. Until it runs, it answers
//! only probes there.

use std::io;
use std::sync::Arc;

use zkd_client::admin_api::http_client::AdminUrl;
use zkd_core::config::{HostPort, PrometheusConfig};
use zkd_io::security::tls::TlsMode;

use crate::admin::{AdminServer, ConsoleLogins, HttpError, MetricsServer, ServerView};
use crate::node::backup::backups::ServerBackups;
use crate::node::config::settings::ServerSettings;
use crate::node::config::tls_keys::TlsKeys;
use crate::node::server_error::ServerError;

pub(crate) struct HttpPorts {
    admin: Option<AdminServer>,
    metrics: Vec<MetricsServer>,
}

impl HttpPorts {
    /// Opens the ports that the configuration asks for. If `admin.serverPort` is in use, a member of an ensemble starts
    /// without an admin server; a standalone server does not start, as with Apache.
    pub(crate) fn open(settings: &ServerSettings, tls_keys: &TlsKeys) -> Result<Self, ServerError> {
        let metrics = open_metrics(&settings.config.prometheus, tls_keys).map_err(ServerError::Metrics)?;
        let admin = match open_admin(settings, tls_keys) {
            Ok(admin) => admin,
            Err(error) if settings.ensemble.is_some() => {
                tracing::warn!(
                    "no admin server: {error}; the server continues without it; set admin.serverPort to a free port"
                );
                None
            }
            Err(error) => return Err(ServerError::Admin(error)),
        };
        Ok(Self { admin, metrics })
    }

    /// The URL of the admin server, if there is one.
    pub(crate) fn admin_url(&self) -> Option<AdminUrl> {
        self.admin.as_ref().map(AdminServer::url)
    }

    /// See [`AdminServer::hold_requests`].
    pub(crate) fn hold_requests(&self) {
        if let Some(admin) = &self.admin {
            admin.hold_requests();
        }
    }

    /// Starts to answer requests. Returns the logins of the console, if there is an admin server.
    pub(crate) fn serve(self, view: ServerView, backups: ServerBackups) -> io::Result<Option<Arc<ConsoleLogins>>> {
        for metrics in self.metrics {
            metrics.serve(view.clone())?;
        }
        Ok(self.admin.map(|admin| admin.serve(view, Arc::new(backups))))
    }
}

/// Opens one port for HTTP and one for HTTPS, or a single port for both if their addresses are equal.
fn open_metrics(config: &PrometheusConfig, tls_keys: &TlsKeys) -> Result<Vec<MetricsServer>, HttpError> {
    let mut servers = Vec::new();
    if !config.enabled {
        return Ok(servers);
    }
    let address = |port| HostPort::new(config.host.as_deref(), port).listen();
    let is_shared = config.plain_port() == config.secure_port();
    if !is_shared && let Some(port) = config.plain_port() {
        servers.push(MetricsServer::open(address(port), TlsMode::Plain)?);
    }
    if let Some(port) = config.secure_port()
        && let Some(tls) = tls_keys.metrics.clone()
    {
        let tls_mode = if is_shared { TlsMode::Either(tls) } else { TlsMode::Secure(tls) };
        servers.push(MetricsServer::open(address(port), tls_mode)?);
    }
    Ok(servers)
}

/// Returns `None` if the admin server is disabled.
fn open_admin(settings: &ServerSettings, tls_keys: &TlsKeys) -> Result<Option<AdminServer>, HttpError> {
    let config = &settings.config.admin;
    if !config.enabled {
        return Ok(None);
    }
    let tls_mode = match &tls_keys.admin {
        None => TlsMode::Plain,
        Some(tls) if config.force_https => TlsMode::Secure(Arc::clone(tls)),
        Some(tls) => TlsMode::Either(Arc::clone(tls)),
    };
    let callers = tls_keys.for_admin_callers();
    let server = AdminServer::open(config.clone(), settings.config.snapshot_last_zxid, tls_mode, callers)?;
    Ok(Some(server))
}
