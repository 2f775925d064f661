//! The keys and certificates of a server: for clients, for other servers, and for the ports of the
//! admin server and of the metrics.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use zkd_core::config::{ClientAuth, TlsConfig, TlsSettings};
use zkd_core::metrics::Warning;
use zkd_io::security::tls::{PeerDemands, QuorumTls, Tls, TlsError};
use zkd_io::security::watched_files::reload_regularly;

use super::settings::ServerSettings;

/// How often the log repeats that a certificate expires soon, seconds.
const REMINDER_S: i64 = 86_400;

/// Loaded keys and certificates; `None` where the configuration uses no TLS.
pub(crate) struct TlsKeys {
    pub(crate) clients: Option<Arc<Tls>>,
    servers: Option<Arc<Tls>>,
    pub(crate) admin: Option<Arc<Tls>>,
    /// Stands in for `clients` at the admin port. The keys of that port check no revocation, as in Apache.
    admin_callers: Option<Arc<Tls>>,
    pub(crate) metrics: Option<Arc<Tls>>,
}

impl TlsKeys {
    pub(crate) fn load(settings: &ServerSettings) -> Result<Self, TlsError> {
        let config = &settings.config.tls;
        let mut keys = Self { clients: None, servers: None, admin: None, admin_callers: None, metrics: None };
        if config.serves_clients() {
            keys.clients = Some(Arc::new(Tls::for_clients(&config.client)?));
        }
        if config.serves_servers() {
            keys.servers = Some(Arc::new(Tls::for_servers(&config.quorum_settings)?));
        }
        let admin = &settings.config.admin;
        if admin.has_tls() {
            keys.admin = Some(Arc::new(Tls::for_admin(&config.quorum_settings, admin.needs_certificates)?));
        }
        if admin.has_tls() && admin.needs_certificates && keys.clients.is_none() {
            // `admin.operators` names a certificate as an ACL does.
            let client_identity = config.client.client_identity;
            let client_auth = ClientAuth::Need;
            let stores = TlsSettings { client_identity, client_auth, ..config.quorum_settings.clone() };
            keys.admin_callers = Some(Arc::new(Tls::for_clients(&stores)?));
        }
        if let Some(https) = settings.config.prometheus.https() {
            keys.metrics = Some(Arc::new(Tls::for_metrics(&https)?));
        }
        Ok(keys)
    }

    /// What decides whether a certificate names a caller of the admin port.
    pub(crate) fn for_admin_callers(&self) -> Option<Arc<Tls>> {
        self.clients.clone().or_else(|| self.admin_callers.clone())
    }

    /// All keys that a port presents.
    pub(crate) fn all(&self) -> Vec<Arc<Tls>> {
        [&self.clients, &self.servers, &self.admin, &self.metrics].into_iter().flatten().cloned().collect()
    }

    /// Why the other members would refuse these keys, whatever they trust: for their dates, their purpose or their host.
    pub(crate) fn why_members_would_refuse(&self, settings: &ServerSettings) -> Option<String> {
        self.servers.as_ref()?.why_refused_by(&PeerDemands::new(&settings.config.tls, own_hosts(settings)))
    }

    /// How connections between servers are protected.
    pub(crate) fn quorum_tls(&self, config: &TlsConfig) -> QuorumTls {
        match &self.servers {
            Some(tls) => QuorumTls::new(Arc::clone(tls), config.quorum, config.quorum_unification),
            None => QuorumTls::default(),
        }
    }

    /// Starts the thread that warns of an expiry and reloads changed files. For clients and servers a setting enables the reload; the
    /// key store for metrics is always reloaded, as Apache does.
    pub(crate) fn watch(self, settings: &ServerSettings) -> io::Result<()> {
        let mut all = self.all();
        all.extend(self.admin_callers.clone());
        if all.is_empty() {
            return Ok(());
        }
        let config = &settings.config.tls;
        let peers = PeerDemands::new(config, own_hosts(settings));
        let mut reloadable = Vec::new();
        if config.client_reload {
            reloadable.push(self.clients);
        }
        if config.quorum_reload {
            reloadable.push(self.servers);
            reloadable.push(self.admin);
            reloadable.push(self.admin_callers);
        }
        reloadable.push(self.metrics);
        let reloaded = reloadable.into_iter().flatten().collect();
        let watch = CertificateWatch { all, reloaded, peers, warned_s: AtomicI64::new(0) };
        reload_regularly("certificates", vec![watch], CertificateWatch::check)
    }
}

/// The hosts in this server's own `server.N` entry.
fn own_hosts(settings: &ServerSettings) -> Vec<String> {
    let Some(ensemble) = &settings.ensemble else { return Vec::new() };
    let Some(own) = ensemble.config.membership.committed().server(ensemble.me) else { return Vec::new() };
    own.addresses.iter().map(|address| address.host.clone()).collect()
}

struct CertificateWatch {
    all: Vec<Arc<Tls>>,
    /// The keys whose files are read again when they change.
    reloaded: Vec<Arc<Tls>>,
    peers: PeerDemands,
    /// When an expiry was last logged, in seconds since 1970.
    warned_s: AtomicI64,
}

impl CertificateWatch {
    fn check(&self) {
        for tls in &self.all {
            if self.reloaded.iter().any(|reloaded| Arc::ptr_eq(reloaded, tls)) {
                tls.reload(&self.peers);
            } else {
                tls.check_changed_files(&self.peers);
            }
            tls.check_as_client();
        }
        let now_s = jiff::Timestamp::now().as_second();
        let Some(first_to_expire) = self.all.iter().min_by_key(|tls| tls.expiry_s()) else { return };
        let notice = first_to_expire.notices(now_s).into_iter().next();
        if let Some(Warning::CertificateExpires { seconds_left }) = notice
            && now_s - self.warned_s.load(Relaxed) >= REMINDER_S
        {
            self.warned_s.store(now_s, Relaxed);
            tracing::warn!(hours_left = seconds_left / 3600, "a certificate of this server, or its CA, expires soon");
        }
    }
}
