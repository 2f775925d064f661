//! How a client protects its connections with TLS, and how it logs in with SASL.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::net::TcpStream;
use zkd_core::config::{ClientConfig, ConfigError, decode};
use zkd_io::security::tls::{ClientTls, Stream, TlsError, explain_for_user};

use super::connection::Connection;
use super::error::ConnectionError;
use super::login::ClientLogin;

/// How a client protects its connections, and how it logs in. The default is plaintext without a login.
#[derive(Clone, Debug, Default)]
pub struct Security {
    tls: Option<Arc<ClientTls>>,
    login: Option<Arc<ClientLogin>>,
}

/// Why the settings for TLS and SASL cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    /// A key store or trust store.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The JAAS configuration is invalid.
    #[error(transparent)]
    Login(#[from] ConfigError),
    /// The JAAS configuration cannot be read.
    #[error("java.security.auth.login.config: read {file}: {reason}")]
    LoginFile {
        /// The file.
        file: PathBuf,
        /// The system's error.
        reason: String,
    },
    /// The Kerberos configuration cannot be used.
    #[error("Kerberos: {0}")]
    Kerberos(String),
    /// The system cannot provide random numbers for the login.
    #[error("cannot get random numbers from the operating system")]
    Random,
}

impl Security {
    /// Reads the stores and the JAAS configuration that the settings name. A JAAS configuration without the section causes only a
    /// warning, as for a server: the file may be for other programs.
    ///
    /// # Errors
    /// See [`SecurityError`].
    pub fn load(config: &mut ClientConfig) -> Result<Self, SecurityError> {
        let tls = config.secure.then(|| ClientTls::new(&config.tls)).transpose()?.map(Arc::new);
        config.warnings.extend(tls.iter().flat_map(|tls| tls.warnings()).cloned());
        let Some(path) = config.sasl.file.clone() else { return Ok(Self { tls, login: None }) };
        let name = path.display().to_string();
        let text = fs::read(&path)
            .map_err(|error| SecurityError::LoginFile { file: path.clone(), reason: error.to_string() })?;
        let Some(own) = config.sasl.login(&name, &decode(&text))? else {
            let section = &config.sasl.section;
            config.warnings.push(format!(
                "{name}: there is no section {section}, so this client does not authenticate; add it, or select another \
                 section with zookeeper.sasl.clientconfig"
            ));
            return Ok(Self { tls, login: None });
        };
        let login = ClientLogin::new(own, &config.sasl)?;
        Ok(Self { tls, login: Some(Arc::new(login)) })
    }

    /// Whether connections are in plaintext and without a login.
    #[must_use]
    pub const fn is_none(&self) -> bool {
        self.tls.is_none() && self.login.is_none()
    }

    /// Whether connections use TLS.
    #[must_use]
    pub const fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// The settings for TLS, if connections use it.
    #[must_use]
    pub fn tls(&self) -> Option<Arc<ClientTls>> {
        self.tls.clone()
    }

    /// The same login, with other settings for TLS or with none.
    #[must_use]
    pub fn with_tls(self, tls: Option<Arc<ClientTls>>) -> Self {
        Self { tls, ..self }
    }

    /// Whether clients log in.
    #[must_use]
    pub const fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// Prepares a socket that was connected to `host`: makes the TLS handshake, if connections use TLS.
    ///
    /// # Errors
    /// When the socket or the handshake fails.
    pub async fn secure(&self, socket: TcpStream, host: &str) -> Result<Stream, ConnectionError> {
        socket.set_nodelay(true).map_err(ConnectionError::socket("set TCP_NODELAY"))?;
        match &self.tls {
            Some(tls) => {
                tls.connect(socket, host).await.map_err(|error| ConnectionError::Tls(explain_for_user(&error)))
            }
            None => Ok(Stream::Plain(socket)),
        }
    }

    /// Gets what a login at the server on `host` needs. Call it before connecting, so that a slow KDC does not use up the time
    /// that the server has to respond.
    ///
    /// # Errors
    /// [`ConnectionError::NoTicket`].
    pub async fn prepare_login(&self, host: &str) -> Result<(), ConnectionError> {
        match &self.login {
            Some(login) => login.prepare(host).await,
            None => Ok(()),
        }
    }

    /// Logs in on a connection to the server on `host`, if clients log in. This must come before all other requests.
    ///
    /// # Errors
    /// [`ConnectionError::LoginRefused`] if another attempt would fail as well.
    pub async fn log_in(&self, connection: &mut Connection, host: &str) -> Result<(), ConnectionError> {
        match &self.login {
            Some(login) => login.log_in(connection, host).await,
            None => Ok(()),
        }
    }
}
