//! This server's Kerberos keys: the keytabs in its JAAS configuration, which are reloaded when they change.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zkd_core::config::{AcceptedLogins, Config, KerberosClient, KerberosConfig, KerberosService, OwnLogin};
use zkd_core::database::auth::sasl::{PrincipalNames, TicketAcceptor};
use zkd_core::wire::kerberos::{Acceptor, EncryptionType, Keytab, Krb5Conf, Principal, ReplayCache};
use zkd_io::net::ShownLogin;
use zkd_io::security::keytab_files::{keytab_path, read_keytab};
use zkd_io::security::watched_files::{WatchedFiles, reload_regularly};
use zkd_io::security::{KerberosLogin, kerberos_credentials, krb5_conf};

/// Why this server cannot use Kerberos. The messages begin with the place in the JAAS configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KerberosKeysError {
    /// `krb5.conf` cannot be read.
    #[error(
        "cannot read the Kerberos configuration: {0}; correct it, or select another file with java.security.krb5.conf"
    )]
    Configuration(String),
    /// The principal has no realm, or is not valid.
    #[error("{place}: the principal {name} is not valid: {reason}; write principal=\"service/host@REALM\"")]
    Principal {
        /// File and line.
        place: String,
        /// The principal.
        name: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The keytab cannot be read.
    #[error(
        "{place}: cannot read the keytab {}: {reason}; export it with kadmin (ktadd), and let the user that runs zkd read it",
        .keytab.display()
    )]
    Keytab {
        /// File and line.
        place: String,
        /// The keytab.
        keytab: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The keytab has no key for the principal.
    #[error(
        "{place}: the keytab {} has no key for {principal} (it has keys for {others}); correct the principal, or export its key \
         with kadmin (ktadd)",
        .keytab.display()
    )]
    NoKey {
        /// File and line.
        place: String,
        /// The keytab.
        keytab: PathBuf,
        /// The principal.
        principal: String,
        /// The principals that the keytab has keys for.
        others: String,
    },
    /// The keytab has only keys of unsupported encryption types for the principal.
    #[error(
        "{place}: the keytab {} has only keys of type {types} for {principal}, which zkd does not support; export it again with an \
         AES key (ktadd -e aes256-cts-hmac-sha1-96:normal, or ktpass /crypto AES256-SHA1)",
        .keytab.display()
    )]
    KeyTypes {
        /// File and line.
        place: String,
        /// The keytab.
        keytab: PathBuf,
        /// The principal.
        principal: String,
        /// The encryption types of its keys.
        types: String,
    },
}

/// The Kerberos configuration, and the keytabs that are in use.
#[derive(Clone, Debug, Default)]
pub struct KerberosKeys {
    conf: Arc<Krb5Conf>,
    replays: Arc<ReplayCache>,
    keytabs: Vec<Arc<ServiceKeytab>>,
}

impl KerberosKeys {
    /// Reads `krb5.conf` if the JAAS configuration has keytabs or ticket caches.
    pub fn load(config: &Config) -> Result<Self, KerberosKeysError> {
        let sasl = &config.sasl;
        let for_clients = matches!(sasl.logins, Some(AcceptedLogins::Kerberos(_)));
        let for_incoming_servers = matches!(sasl.quorum.accepted, Some(AcceptedLogins::Kerberos(_)));
        let for_own_login = matches!(sasl.quorum.own, Some(OwnLogin::Kerberos(_)));
        if for_clients || for_incoming_servers || for_own_login {
            Self::new(&config.kerberos)
        } else {
            Ok(Self::default())
        }
    }

    /// Reads `krb5.conf`.
    pub fn new(settings: &KerberosConfig) -> Result<Self, KerberosKeysError> {
        let conf = krb5_conf(settings).map_err(|error| KerberosKeysError::Configuration(error.to_string()))?;
        Ok(Self { conf: Arc::new(conf), ..Self::default() })
    }

    /// The content of `krb5.conf`.
    pub fn conf(&self) -> &Krb5Conf {
        &self.conf
    }

    /// The mapping from principals to the user names in ACLs.
    pub(in crate::node) fn names(&self, config: &Config) -> PrincipalNames {
        let kerberos = &config.kerberos;
        PrincipalNames {
            rules: kerberos.name_rules.clone(),
            default_realm: self.conf.default_realm().map(Into::into),
            remove_host: kerberos.remove_host,
            remove_realm: kerberos.remove_realm,
        }
    }

    /// Reads the keytab of a service. From now on it is read again when it changes.
    pub(in crate::node) fn acceptor(
        &mut self,
        service: &KerberosService,
    ) -> Result<Arc<TicketAcceptor>, KerberosKeysError> {
        let file = keytab_path(&service.keytab, service.is_default_keytab, &self.conf);
        let watched = WatchedFiles::new(vec![file]);
        let keytab = self.service_keytab(service)?;
        let file = keytab.file.clone();
        let principal = keytab.principal.clone();
        let acceptor = Arc::new(TicketAcceptor::new(keytab.acceptor(&self.conf), Arc::clone(&self.replays)));
        let conf = Arc::clone(&self.conf);
        self.keytabs.push(Arc::new(ServiceKeytab { file, principal, conf, acceptor: Arc::clone(&acceptor), watched }));
        Ok(acceptor)
    }

    /// How this server authenticates to other servers, whose principal is `service`. It contacts a KDC only when it connects to
    /// them.
    pub(in crate::node) fn login(
        &self,
        client: &KerberosClient,
        service: &str,
    ) -> Result<ShownLogin, KerberosKeysError> {
        self.client_keytab(client)?;
        let credentials = kerberos_credentials(client, &self.conf).map_err(|error| KerberosKeysError::Principal {
            place: client.place.clone(),
            name: client.principal.clone().unwrap_or_default(),
            reason: error.to_string(),
        })?;
        let login = Box::new(KerberosLogin::new(Arc::clone(&self.conf), credentials));
        Ok(ShownLogin::Ticket { login, conf: Arc::clone(&self.conf), service: service.to_owned() })
    }

    /// Reads the keytab of a section for incoming connections.
    pub fn service_keytab(&self, service: &KerberosService) -> Result<LoadedKeytab, KerberosKeysError> {
        let file = keytab_path(&service.keytab, service.is_default_keytab, &self.conf);
        self.keys(service.principal.as_deref(), &file, &service.place)
    }

    /// Reads the keytab of a section for outgoing connections, if it has one. As in Java, a section with a ticket cache can do
    /// without its keytab.
    pub fn client_keytab(&self, client: &KerberosClient) -> Result<Option<LoadedKeytab>, KerberosKeysError> {
        let Some(keytab) = &client.keytab else { return Ok(None) };
        let file = keytab_path(keytab, client.is_default_keytab, &self.conf);
        let keys = self.keys(client.principal.as_deref(), &file, &client.place);
        if client.ticket_cache.is_some() { Ok(keys.ok()) } else { keys.map(Some) }
    }

    /// Reads a keytab, which must have a key for the principal with this name.
    fn keys(&self, name: Option<&str>, file: &Path, place: &str) -> Result<LoadedKeytab, KerberosKeysError> {
        let place = place.to_owned();
        let keytab = file.to_owned();
        let principal = match name.map(|name| Principal::parse(name, self.conf.default_realm())).transpose() {
            Ok(principal) => principal,
            Err(error) => {
                let name = name.unwrap_or_default().to_owned();
                return Err(KerberosKeysError::Principal { place, name, reason: error.to_string() });
            }
        };
        let keys = match read_keytab(file) {
            Ok(keys) => keys,
            Err(reason) => return Err(KerberosKeysError::Keytab { place, keytab, reason }),
        };
        let Some(missing) = principal.as_ref().filter(|principal| keys.keys_of(principal).is_empty()) else {
            return Ok(LoadedKeytab { file: keytab, principal, keys });
        };
        let principal = missing.to_string();
        let types = listed(keys.unsupported_types(missing));
        Err(if types.is_empty() {
            let others = listed(keys.entries().iter().map(|entry| &entry.principal));
            KerberosKeysError::NoKey { place, keytab, principal, others }
        } else {
            KerberosKeysError::KeyTypes { place, keytab, principal, types }
        })
    }

    /// Starts a thread that reads changed keytabs again, for as long as the process runs.
    pub(in crate::node) fn reload_on_change(&self) -> io::Result<()> {
        reload_regularly("keytabs", self.keytabs.clone(), |keytab| keytab.reload())
    }
}

/// A keytab that has a key for its principal.
#[derive(Debug)]
pub struct LoadedKeytab {
    /// Where it was read.
    pub file: PathBuf,
    /// `None`: every principal in the keytab.
    pub principal: Option<Principal>,
    keys: Keytab,
}

impl LoadedKeytab {
    /// The encryption types of the principal's keys.
    pub fn types(&self) -> Vec<EncryptionType> {
        let own = match &self.principal {
            Some(principal) => self.keys.keys_of(principal),
            None => self.keys.entries().iter().collect(),
        };
        EncryptionType::ALL
            .into_iter()
            .filter(|known| own.iter().any(|entry| entry.key.encryption_type() == *known))
            .collect()
    }

    fn acceptor(self, conf: &Krb5Conf) -> Acceptor {
        Acceptor::new(Arc::new(self.keys), self.principal, conf.clock_skew).permitting(&conf.permitted_types)
    }
}

/// A keytab, and the acceptor that uses its keys.
#[derive(Debug)]
struct ServiceKeytab {
    file: PathBuf,
    principal: Option<Principal>,
    conf: Arc<Krb5Conf>,
    acceptor: Arc<TicketAcceptor>,
    watched: WatchedFiles,
}

impl ServiceKeytab {
    /// Reads the file again if it has changed. While it cannot be used, the old keys stay in use, and each call tries again.
    fn reload(&self) {
        let reloaded = self.watched.reload(|| {
            let keys = read_keytab(&self.file)?;
            if let Some(principal) = &self.principal
                && keys.keys_of(principal).is_empty()
            {
                return Err(format!("it has no key for {principal}"));
            }
            let keytab = LoadedKeytab { file: self.file.clone(), principal: self.principal.clone(), keys };
            self.acceptor.replace(keytab.acceptor(&self.conf));
            Ok(())
        });
        let keytab = self.file.display();
        match reloaded {
            None => {}
            Some(Ok(())) => {
                let principal = self.principal.as_ref().map_or_else(|| "*".to_owned(), Principal::to_string);
                tracing::info!(
                    %keytab, %principal,
                    "the keytab has changed, and its keys are in use"
                );
            }
            Some(Err(reason)) => tracing::warn!(
                %keytab,
                reason,
                "the keytab has changed and cannot be used. The old keys stay in use until it is corrected"
            ),
        }
    }
}

/// Names for a message, each once.
fn listed(names: impl IntoIterator<Item = impl ToString>) -> String {
    let names: BTreeSet<_> = names.into_iter().map(|name| name.to_string()).collect();
    Vec::from_iter(names).join(", ")
}
