//! The keys and certificates of a server: for clients, for other servers, and for the ports of the
//! admin server and of the metrics.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use super::settings::ServerSettings;
use crate::config::TlsConfig;
use crate::metrics::Warning;
use crate::security::tls::PeerDemands;
use crate::security::watched_files::reload_regularly;
use crate::security::{QuorumTls, Tls, TlsError};

const LOG_TARGET: &str = "zkd::server::node::tls_keys";

/// How often the log repeats that a certificate expires soon, seconds.
const REMINDER_S: i64 = 86_400;

/// Loaded keys and certificates; `None` where the configuration uses no TLS.
pub(crate) struct TlsKeys {
    pub(crate) clients: Option<Arc<Tls>>,
    servers: Option<Arc<Tls>>,
    pub(crate) admin: Option<Arc<Tls>>,
    pub(crate) metrics: Option<Arc<Tls>>,
}

impl TlsKeys {
    pub(crate) fn load(settings: &ServerSettings) -> Result<Self, TlsError> {
        let config = &settings.config.tls;
        let clients = config.serves_clients().then(|| Tls::for_clients(&config.client)).transpose()?;
        let servers = config.serves_servers().then(|| Tls::for_servers(&config.quorum_settings)).transpose()?;
        let admin = Some(&settings.config.admin).filter(|admin| admin.has_tls());
        let admin = admin.map(|admin| Tls::for_admin(&config.quorum_settings, admin.needs_certificates)).transpose()?;
        let metrics = settings.config.prometheus.https().as_ref().map(Tls::for_metrics).transpose()?;
        Ok(Self {
            clients: clients.map(Arc::new),
            servers: servers.map(Arc::new),
            admin: admin.map(Arc::new),
            metrics: metrics.map(Arc::new),
        })
    }

    /// All of them.
    pub(crate) fn all(&self) -> Vec<Arc<Tls>> {
        [&self.clients, &self.servers, &self.admin, &self.metrics].into_iter().flatten().cloned().collect()
    }

    /// How connections between servers are protected.
    pub(crate) fn quorum_tls(&self, config: &TlsConfig) -> QuorumTls {
        let quorum_tls = |tls| QuorumTls::new(tls, config.quorum, config.quorum_unification);
        self.servers.clone().map(quorum_tls).unwrap_or_default()
    }

    /// Starts the thread that warns of an expiry and reloads changed files. For clients and servers a setting enables the reload; the
    /// key store for metrics is always reloaded, as Apache does.
    pub(crate) fn watch(self, settings: &ServerSettings) -> io::Result<()> {
        let (config, all) = (&settings.config.tls, self.all());
        let own = settings.ensemble.iter().filter_map(|it| it.config.membership.committed().server(it.me));
        let peers = PeerDemands::new(config, own.flat_map(|own| &own.addresses).map(|at| at.host.clone()).collect());
        let clients = self.clients.filter(|_| config.client_reload);
        let servers = [self.servers, self.admin].into_iter().flatten().filter(|_| config.quorum_reload);
        let reloaded = clients.into_iter().chain(servers).chain(self.metrics).collect();
        let watch = (!all.is_empty()).then(|| CertificateWatch { all, reloaded, peers, warned_s: AtomicI64::new(0) });
        reload_regularly("certificates", Vec::from_iter(watch), CertificateWatch::check)
    }
}

struct CertificateWatch {
    all: Vec<Arc<Tls>>,
    reloaded: Vec<Arc<Tls>>,
    peers: PeerDemands,
    warned_s: AtomicI64,
}

impl CertificateWatch {
    fn check(&self) {
        self.reloaded.iter().for_each(|tls| tls.reload(&self.peers));
        let now_s = jiff::Timestamp::now().as_second();
        let first = self.all.iter().min_by_key(|tls| tls.expiry_s());
        if let Some(Warning::CertificateExpires { seconds_left }) =
            first.and_then(|tls| tls.notices(now_s).into_iter().next())
            && now_s - self.warned_s.load(Relaxed) >= REMINDER_S
        {
            self.warned_s.store(now_s, Relaxed);
            tracing::warn!(target: LOG_TARGET, hours_left = seconds_left / 3600, "a certificate of this server, or its CA, expires soon");
        }
    }
}
