//! What the parts of a running server need besides the settings themselves: values that follow from several, or from the host.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use zkd_core::config::{AcceptedLogins, Config, HostPort, HostResources, MemoryBudget, OwnLogin};
use zkd_core::database::auth::sasl::{ClientLoginConfig, NonceGenerator, SaslLogins, SaslMechanism};
use zkd_core::database::auth::{AuthConfig, Confinement, EnsembleNames, Identity};
use zkd_core::database::pipeline::DatabaseLimits;
use zkd_core::database::storage::recovery::RecoveryOptions;
use zkd_core::database::tree::TreeOptions;
use zkd_core::files::FilesConfig;
use zkd_core::replication::peer::EnsembleConfig;
use zkd_core::replication::zab::{ElectionConfig, ElectionLink, EnsembleError, Membership};
use zkd_core::time::Millis;
use zkd_core::wire::ids::Sid;
use zkd_io::disk::{Directories, LoaderThreads, LogOptions};
use zkd_io::memory::memory_limit::host_resources;
use zkd_io::net::{ElectionPortConfig, QuorumLoginConfig, QuorumPortConfig, QuorumSasl, ShownLogin};
use zkd_io::security::secret_bytes;
use zkd_io::security::tls::QuorumTls;

use super::kerberos_keys::{KerberosKeys, KerberosKeysError};

/// How long an empty server with `bootstrapOnce` waits for an existing ensemble.
const BOOTSTRAP_WAIT: Millis = Millis(2000);

/// The settings of a server.
#[derive(Clone, Debug)]
pub struct ServerSettings {
    /// The settings themselves.
    pub config: Arc<Config>,
    /// `clientPortAddress` and `clientPort`. A member of an ensemble may have no client port.
    pub client_address: Option<HostPort>,
    /// `secureClientPortAddress` and `secureClientPort`.
    pub secure_address: Option<HostPort>,
    /// The cores and the memory at the start.
    pub host: HostResources,
    /// The limits that follow from the memory.
    pub budget: MemoryBudget,
    /// What sets the limit on memory, for the log.
    pub memory_source: &'static str,
    /// How clients authenticate, and what ACLs allow.
    pub auth: AuthConfig,
    /// The keytabs of this server.
    pub kerberos: KerberosKeys,
    /// How the log is written.
    pub log: LogOptions,
    /// How the database is recovered.
    pub recovery: RecoveryOptions,
    /// `None` for a standalone server.
    pub ensemble: Option<EnsembleSettings>,
}

/// What only a member of an ensemble has.
#[derive(Clone, Debug)]
pub struct EnsembleSettings {
    /// `myid`.
    pub me: Sid,
    /// The peer's configuration.
    pub config: EnsembleConfig,
    /// Configuration of the election port.
    pub election: ElectionPortConfig,
    /// Configuration of the quorum port.
    pub quorum: QuorumPortConfig,
}

/// Why a server cannot run with its settings.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    /// No `server.N` entry matches this server's myid.
    #[error(
        "myid is {0}, but the configuration has no server.{0} entry; correct myid, or add the entry; if a reconfiguration \
         has rewritten the file, the original entries are next to it, in zoo.cfg.bak"
    )]
    NotAMember(i64),
    /// A member of an ensemble has no myid.
    #[error("an ensemble needs a myid file")]
    NoMyId,
    /// The servers, groups and weights do not form a valid ensemble.
    #[error(transparent)]
    Members(#[from] EnsembleError),
    /// A standalone server has no client port.
    #[error("neither clientPort nor secureClientPort is set")]
    NoClientPort,
    /// The system cannot provide random numbers for the challenges of SASL.
    #[error("cannot get random numbers from the operating system: {0}")]
    Random(String),
    /// A file for Kerberos is missing or not valid.
    #[error(transparent)]
    Kerberos(#[from] KerberosKeysError),
}

impl ServerSettings {
    /// Translates a configuration.
    ///
    /// # Errors
    /// See [`SettingsError`].
    pub fn from_config(config: &Config) -> Result<Self, SettingsError> {
        let (host, memory_source) = host_resources(&config.memory);
        Self::on_host(config, host, memory_source)
    }

    pub(in crate::node) fn on_host(
        config: &Config,
        host: HostResources,
        memory_source: &'static str,
    ) -> Result<Self, SettingsError> {
        let client_address = config.client_port.map(|port| HostPort::new(config.client_host.as_deref(), port));
        let secure_address = config.tls.client_port.map(|port| HostPort::new(config.tls.client_host.as_deref(), port));
        if client_address.is_none() && secure_address.is_none() && !config.is_distributed() {
            return Err(SettingsError::NoClientPort);
        }
        let mut kerberos = KerberosKeys::load(config)?;
        let auth = auth(config, &mut kerberos)?;
        let budget = MemoryBudget::new(&config.memory, config.client_threads, &host);
        let ensemble = if config.is_distributed() { Some(ensemble(config, &budget, &mut kerberos)?) } else { None };
        Ok(Self {
            client_address,
            secure_address,
            config: Arc::new(config.clone()),
            host,
            budget,
            memory_source,
            auth,
            kerberos,
            log: LogOptions::of(config).for_window(budget.writes),
            recovery: RecoveryOptions::of(config),
            ensemble,
        })
    }

    /// The data directories.
    #[must_use]
    pub fn directories(&self) -> Directories {
        let config = &self.config;
        Directories {
            data_dir: config.data_dir.clone(),
            data_log_dir: config.log_dir().to_owned(),
            autocreate: config.data_dir_autocreate,
        }
    }

    /// The options for a tree that hashes names with this seed.
    #[must_use]
    pub fn tree_options(&self, hash_seed: u64) -> TreeOptions {
        TreeOptions::of_config(&self.config, hash_seed)
    }

    /// The address of `clientPort` at the start. A reconfiguration can move the port later.
    pub(in crate::node) fn client_listen_address(&self) -> Option<String> {
        self.client_address.as_ref().map(HostPort::listen)
    }

    /// The address of `secureClientPort`.
    pub(in crate::node) fn secure_listen_address(&self) -> Option<String> {
        self.secure_address.as_ref().map(HostPort::listen)
    }

    /// What the database limits by itself.
    pub(in crate::node) fn database_limits(&self) -> DatabaseLimits {
        DatabaseLimits {
            request_bytes_max: self.config.frame_bytes_max,
            old_versions: self.budget.old_versions,
            unread: self.budget.unread,
            watches: self.budget.watches,
        }
    }

    /// How the server's files are read and written.
    pub(in crate::node) fn files_config(&self, hash_seed: u64) -> FilesConfig {
        let member = self.ensemble.as_ref().map(|ensemble| (ensemble.me, &ensemble.config.membership));
        let mut files = FilesConfig::new(&self.config, member, Arc::new(self.auth.clone()), hash_seed);
        files.znode_loader = LoaderThreads::boxed;
        files.history_bytes_max = self.budget.history;
        files.sync_bytes_max = self.budget.learner_queues as u64 / 3;
        files.data_log_dir = absolute(self.config.log_dir()).display().to_string();
        files
    }
}

/// Makes a path absolute as Java does: without resolving `..` or links.
pub(in crate::node) fn absolute(dir: &Path) -> PathBuf {
    std::env::current_dir().map_or_else(|_| dir.to_owned(), |current| current.join(dir))
}

fn ensemble(
    config: &Config,
    budget: &MemoryBudget,
    kerberos: &mut KerberosKeys,
) -> Result<EnsembleSettings, SettingsError> {
    let quorum = &config.quorum;
    let ticks_ms = |ticks: u32| config.tick_ms.saturating_mul(ticks.into());
    let me = config.my_id.ok_or(SettingsError::NoMyId)?;
    let membership = Membership::of_config(config)?;
    if membership.committed().server(me).is_none() && config.own_server_entry.is_none() {
        return Err(SettingsError::NotAMember(me.0));
    }
    let sasl = quorum_sasl(config, kerberos)?;
    Ok(EnsembleSettings {
        me,
        election: ElectionPortConfig {
            connect: Duration::from_millis(quorum.election_connect_ms),
            hello: Duration::from_millis(quorum.election_greeting_ms.unwrap_or_else(|| ticks_ms(quorum.sync_limit))),
            bind_tries: quorum.election_bind_tries,
            heartbeat: ElectionLink::interval(Millis(quorum.peer_timeout_ms)).to_duration(),
            quorum_tls: QuorumTls::default(),
            sasl: sasl.clone(),
        },
        quorum: QuorumPortConfig {
            connect: Duration::from_millis(ticks_ms(quorum.connect_limit.unwrap_or(quorum.init_limit))),
            txn_bytes_max: config.record_bytes_max(),
            queued_bytes_max: budget.learner_queues,
            tree: TreeOptions::default(),
            keep_alive: quorum.keep_alive,
            quorum_tls: QuorumTls::default(),
            sasl,
        },
        config: EnsembleConfig {
            membership,
            election: ElectionConfig {
                resend_min: Millis(quorum.notification_min_ms),
                resend_max: Millis(quorum.notification_max_ms),
                bootstrap_wait: quorum.bootstraps_once.then_some(BOOTSTRAP_WAIT),
                ..ElectionConfig::default()
            },
        },
    })
}

fn auth(config: &Config, kerberos: &mut KerberosKeys) -> Result<AuthConfig, SettingsError> {
    Ok(AuthConfig {
        skip_acl: config.skip_acl,
        digest_enabled: config.digest_auth,
        digest_algorithm: config.digest_algorithm,
        operators: config.admin.operators.iter().map(|(scheme, id)| Identity::new(scheme, id)).collect(),
        confinement: Confinement::new(config.applications.clone()),
        super_digest: config.super_digest.as_deref().map(Into::into),
        x509_enabled: config.has_provider("x509"),
        x509_identity: config.tls.client.client_identity,
        x509_super: config.x509_super.as_deref().map(Into::into),
        sasl: sasl(config, kerberos)?,
        key_provider: config.has_provider("key"),
        ensemble: config.has_provider("ensemble").then(|| ensemble_names(config)),
        enforced_schemes: config.enforced_schemes().into_iter().map(Into::into).collect(),
    })
}

fn ensemble_names(config: &Config) -> EnsembleNames {
    let names = |names: &Vec<String>| names.iter().map(|name| name.as_str().into()).collect();
    EnsembleNames(config.ensemble_names.as_ref().map(names))
}

fn sasl(config: &Config, kerberos: &mut KerberosKeys) -> Result<ClientLoginConfig, SettingsError> {
    let sasl = &config.sasl;
    Ok(ClientLoginConfig {
        logins: sasl.logins.as_ref().map(|accepted| logins(accepted, kerberos)).transpose()?,
        names: kerberos.names(config),
        provider: config.has_provider("sasl"),
        super_users: sasl.super_users.values().map(|user| user.as_str().into()).collect(),
        any_user_id: sasl.any_user_id.as_deref().map(Into::into),
        allow_failed: sasl.allow_failed,
    })
}

/// How incoming connections authenticate.
fn logins(accepted: &AcceptedLogins, kerberos: &mut KerberosKeys) -> Result<SaslLogins, SettingsError> {
    let mechanism = match accepted {
        AcceptedLogins::Passwords(users) => SaslMechanism::DigestMd5(users.clone()),
        AcceptedLogins::Kerberos(service) => SaslMechanism::Gssapi(kerberos.acceptor(service)?),
    };
    Ok(SaslLogins { mechanism, nonces: nonces()? })
}

/// SASL between servers.
fn quorum_sasl(config: &Config, kerberos: &mut KerberosKeys) -> Result<QuorumSasl, SettingsError> {
    let quorum = &config.sasl.quorum;
    if !quorum.enabled {
        return Ok(QuorumSasl::default());
    }
    let Some(accepted) = &quorum.accepted else { return Ok(QuorumSasl::default()) };
    let own_login = if quorum.learner_required { quorum.own.as_ref() } else { None };
    let own = match own_login {
        Some(OwnLogin::Password(own)) => Some(ShownLogin::Password(own.clone())),
        Some(OwnLogin::Kerberos(own)) => Some(kerberos.login(own, &config.kerberos.quorum_service)?),
        None => None,
    };
    Ok(QuorumSasl::new(QuorumLoginConfig {
        accepted: logins(accepted, kerberos)?,
        required: quorum.server_required,
        own,
    }))
}

/// Returns a generator of nonces that nobody can predict: its secret comes from the system's random numbers.
fn nonces() -> Result<NonceGenerator, SettingsError> {
    secret_bytes().map(NonceGenerator::new).map_err(|error| SettingsError::Random(error.to_string()))
}
