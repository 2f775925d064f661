//! The options of all commands that talk to servers: where, TLS, the login, the timeout, and JSON.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, bail, ensure};
use clap::Args;
use zkd_client::Security;
use zkd_client::admin_api::http_client::{Connector, Credentials};
use zkd_client::admin_api::overview::{NoResponse, Reached, Route, Targets, ask};
use zkd_core::config::{ClientConfig, Config, ConfiguredFile, SettingSource, StoreConfig, StoreType, TlsSettings};
use zkd_io::security::tls::ClientTls;
use zkd_io::terminal::report_error;
use zkd_server::config_files::load;

use super::client_args::{configuration_file, flags_of_environment, print_warnings, read};
use super::client_ports::ClientPorts;
use super::contract::wants_json;
use super::remote::Remote;
use super::values;

/// The server that is asked if no other is named.
pub(crate) const LOCAL_SERVER: &str = "localhost:2181";
/// The configuration of the packaged service.
const PACKAGED_CONFIG: &str = "/etc/zookeeper/conf/zoo.cfg";

/// Each option takes precedence over its environment variable.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Connection")]
pub struct ConnectArgs {
    /// A member's client or admin port (HOST:PORT), a connection string, a URL or a zoo.cfg; may be repeated [env: ZKD_SERVER]
    ///
    /// One member is enough: the others are discovered. With a zoo.cfg, that server's own certificates are used. Default:
    /// zkd.server in the client configuration, or else the server on this host.
    #[arg(long = "server", short = 's', value_name = "SERVER")]
    pub(crate) servers: Vec<String>,
    /// Use TLS, and trust the CAs of this system unless --cacert is given [env: ZKD_TLS]
    #[arg(long)]
    tls: bool,
    /// Use TLS, and trust the CAs in this PEM file [env: ZKD_CACERT]
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Use TLS, and present the client certificate in this PEM file [env: ZKD_CERT]
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// The private key of the client certificate, if it is in another PEM file [env: ZKD_KEY]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Log in, for example with digest:super:PASSWORD; may be repeated [env: ZKD_AUTH]
    ///
    /// Admin servers get the last login. zkd removes it from its own entry in the process list as it starts. To keep it out of
    /// the shell's history and the command line of sudo too, use --auth-file or the environment variable.
    #[arg(long, value_name = "SCHEME:DATA")]
    auth: Vec<String>,
    /// Read logins from this file, one SCHEME:DATA per line [env: ZKD_AUTH_FILE]
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// Read TLS and SASL settings from a properties file of Apache's clients [env: ZKD_CLIENT_CONFIGURATION]
    ///
    /// `zkd init` writes one. Also use it for JKS and PKCS#12 stores, and for Kerberos.
    /// You can also set the properties in the environment variable
    /// CLIENT_JVMFLAGS, each as -Dkey=value.
    #[arg(long, value_name = "FILE")]
    client_configuration: Option<PathBuf>,
    /// Give up on a server that is silent for this long, such as 10s [env: ZKD_TIMEOUT]
    #[arg(long, value_name = "DURATION", value_parser = timeout)]
    timeout: Option<Duration>,
    /// Print JSON [env: ZKD_JSON]
    #[arg(long)]
    json: bool,
    /// The same as --server with a zoo.cfg
    #[arg(long, short, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Settings that override those in a zoo.cfg.
    #[arg(skip)]
    pub(crate) overrides: Vec<(String, String)>,
}

impl ConnectArgs {
    /// Reads the files that the options name. It connects to nothing yet.
    ///
    /// # Errors
    /// If an option, a variable or a file is invalid.
    pub(crate) fn open(&self) -> anyhow::Result<Remote> {
        self.open_with(LOCAL_SERVER, &flags_without_sasl(), false)
    }

    /// The same for a command that opens sessions, and so uses SASL. `default` applies if no server is named.
    pub(crate) fn open_for_sessions(&self, default: &str) -> anyhow::Result<Remote> {
        self.open_with(default, &flags_of_environment(), true)
    }

    /// The same for a command that runs unattended. The JVM flags in its environment may be meant for zkCli.sh alone, and for
    /// another port, so it does without them if they lead nowhere.
    pub(crate) fn open_for_check(&self) -> anyhow::Result<Remote> {
        self.open_despite_flags(LOCAL_SERVER)
    }

    /// The same, but it prefers the default admin port, which also responds while a server loads its data.
    pub(crate) fn open_for_admin_port(&self) -> anyhow::Result<Remote> {
        let mut remote = self.open_despite_flags("http://localhost:8080")?;
        let is_there = |answer| matches!(answer, Ok(_) | Err(NoResponse::Loading | NoResponse::Late(_)));
        if !self.names_server() && !answers(&remote).any(is_there) {
            let admin_port = std::mem::replace(&mut remote.targets, self.targets(LOCAL_SERVER)?.0);
            remote.connector.guards_password |= remote.connector.requires_tls;
            if !answers(&remote).any(is_there) {
                remote.targets = admin_port;
            }
        }
        Ok(remote)
    }

    fn open_despite_flags(&self, default: &str) -> anyhow::Result<Remote> {
        let flags = flags_without_sasl();
        let has_tls =
            |one: Reached| one.client.is_some_and(|at| at.tls.is_some()) || one.admin.is_some_and(|url| url.secure);
        match self.open_with(default, &flags, false) {
            opened if flags.is_empty() => opened,
            Ok(remote) if !remote.connector.requires_tls || answers(&remote).flatten().any(has_tls) => Ok(remote),
            Ok(remote) => {
                let Ok(mut plain) = self.open_with(default, &[], false) else { return Ok(remote) };
                if answers(&plain).flatten().next().is_none() {
                    return Ok(remote);
                }
                // Other members may need it.
                (plain.connector.client_tls, plain.connector.admin_tls) =
                    (remote.connector.client_tls, remote.connector.admin_tls);
                Ok(plain)
            }
            Err(error) => {
                self.open_with(default, &[], false).inspect(|_| report_error(&error.context("ignoring the JVM flags")))
            }
        }
    }

    fn open_with(&self, default: &str, flags: &[(String, String)], uses_sasl: bool) -> anyhow::Result<Remote> {
        let (targets, config) = self.targets(default)?;
        let mut client = self.client_config(flags, false)?;
        client.sasl.file.take_if(|_| !uses_sasl);
        let security = Security::load(&mut client)?;
        // A URL with https:// asks for TLS to admin servers only, so the stores apply there without zookeeper.client.secure.
        let is_https = |route: &Route| matches!(route, Route::Admin(url) if url.secure);
        let names_https = targets.servers.iter().any(|server| server.routes.iter().all(is_https));
        if names_https && !client.secure {
            client = self.client_config(flags, true)?;
        }
        print_warnings(&mut client);
        let logins = self.logins()?;
        let mut connector = match (security.tls(), config) {
            (Some(tls), _) => {
                let (client_tls, admin_tls) = (Some(Arc::clone(&tls)), Some(tls));
                Connector { client_tls, admin_tls, requires_tls: true, ..Connector::default() }
            }
            (None, Some(config)) => match Connector::of_server(&config.tls) {
                (_, Some(error)) if config.client_port.is_none() => {
                    return Err(error).context("cannot use this server's certificates; use --cacert, --cert and --key");
                }
                (connector, _) => connector,
            },
            (None, None) => Connector::default(),
        };
        let has_stores =
            client.tls.outgoing_key_store().location.is_some() || client.tls.trust_store.location.is_some();
        if has_stores && !security.has_tls() {
            let tls = ClientTls::new(&client.tls)?;
            client.warnings.extend_from_slice(tls.warnings());
            print_warnings(&mut client);
            connector.admin_tls = Some(Arc::new(tls));
        }
        let is_plain = |route: &Route| matches!(route, Route::Admin(url) if !url.secure);
        let allows_http = targets.servers.iter().any(|server| server.routes.iter().all(is_plain));
        let has_https = targets.servers.iter().flat_map(|server| &server.routes).any(is_https);
        connector.guards_password = (connector.guards_password || security.has_tls() || has_https) && !allows_http;
        connector.login = logins.last().cloned();
        connector.has_users_certificate = client.tls.outgoing_key_store().location.is_some();
        connector.timeout = match self.timeout {
            None => timeout_of_environment()?,
            given => given,
        };
        Remote::new(connector, targets, security, logins, self.json()?)
    }

    /// Whether the output is JSON.
    ///
    /// # Errors
    /// If the environment variable is invalid.
    pub(crate) fn json(&self) -> anyhow::Result<bool> {
        wants_json(self.json)
    }

    /// Whether an option, the environment or the client configuration names a server.
    pub(crate) fn names_server(&self) -> bool {
        !self.named().is_empty() || self.config.is_some()
    }

    /// The client configuration that an option or the environment names.
    pub(crate) fn client_file(&self) -> Option<PathBuf> {
        configuration_file(self.client_configuration.as_deref())
    }

    /// These options with this client configuration, unless they name one themselves, or a server, a certificate or a login.
    pub(crate) fn or_client_file(&self, file: Option<PathBuf>) -> Self {
        let is_bare = !self.names_server() && self.cert.is_none() && !self.has_login_option();
        Self { client_configuration: self.client_file().or_else(|| file.filter(|_| is_bare)), ..self.clone() }
    }

    /// Whether the command line gives a login.
    pub(crate) const fn has_login_option(&self) -> bool {
        !self.auth.is_empty() || self.auth_file.is_some()
    }

    fn named(&self) -> Vec<String> {
        if !self.servers.is_empty() || self.config.is_some() {
            return self.servers.clone();
        }
        // The file is read again for its other settings, which reports its errors. A pipe could be read only once.
        let file = self.client_file().filter(|file| file.is_file());
        variable("ZKD_SERVER").or_else(|| read(file.as_deref(), Vec::new()).ok()?.servers).into_iter().collect()
    }

    /// The servers, and the first configuration file among them.
    fn targets(&self, default: &str) -> anyhow::Result<(Targets, Option<Config>)> {
        let mut targets = Targets::default();
        let mut files: Vec<_> = self.config.iter().cloned().collect();
        for text in self.named() {
            let path = Path::new(&text);
            if path.is_file() || is_file_name(&text) {
                files.push(path.to_owned());
            } else {
                targets.add(&text)?;
            }
        }
        if files.is_empty() && targets.servers.is_empty() {
            match self.member_of_this_host() {
                Some(file) => files.push(file),
                None => targets.add(default)?,
            }
        }
        let mut first = None;
        for file in files {
            let config = load(Some(&file), &self.overrides)?;
            targets.add_config(&config);
            ensure!(
                !targets.servers.is_empty(),
                "{} specifies neither a client port nor an admin server",
                file.display()
            );
            first.get_or_insert(config);
        }
        Ok((targets, first))
    }

    /// The configuration of the packaged service, if only its certificates lead to its server, and the user has named no others.
    fn member_of_this_host(&self) -> Option<PathBuf> {
        let is_bare = self.client_file().is_none() && matches!(self.tls_stores(), Ok(None));
        if !is_bare || !rustix::process::geteuid().is_root() {
            return None;
        }
        let file = PathBuf::from(PACKAGED_CONFIG);
        let config = load(Some(&file), &self.overrides).ok()?;
        (config.client_port.is_none() && config.tls.client_port.is_some()).then_some(file)
    }

    /// The stores that the options name, if they ask for TLS.
    pub(crate) fn tls_stores(&self) -> anyhow::Result<Option<TlsSettings>> {
        let config = self.client_config(&[], false)?;
        Ok(config.secure.then_some(config.tls))
    }

    /// The settings for TLS and SASL. With `is_secure`, those for TLS apply even if nothing else asks for it.
    fn client_config(&self, flags: &[(String, String)], is_secure: bool) -> anyhow::Result<ClientConfig> {
        let file = |option: &Option<PathBuf>, name| option.clone().or_else(|| variable(name).map(PathBuf::from));
        let (cacert, cert, key) =
            (file(&self.cacert, "ZKD_CACERT"), file(&self.cert, "ZKD_CERT"), file(&self.key, "ZKD_KEY"));
        ensure!(key.is_none() || cert.is_some(), "--key needs --cert");
        let wants_tls = is_secure || self.tls || switch("ZKD_TLS")? || cacert.is_some() || cert.is_some();
        let mut flags = flags.to_vec();
        flags.extend(wants_tls.then(|| ("zookeeper.client.secure".to_owned(), "true".to_owned())));
        let mut config = read(self.client_file().as_deref(), flags)?;
        config.secure |= wants_tls;
        if let Some(cacert) = &cacert {
            config.tls.trust_store = store("--cacert", cacert);
        }
        if let Some(cert) = &cert {
            if let Some(key) = &key {
                fs::metadata(key).with_context(|| format!("--key: read {}", key.display()))?;
            }
            let key_file = key.and_then(|key| store("--key", &key).location);
            config.tls.set_outgoing_keys(StoreConfig { key_file, ..store("--cert", cert) });
        }
        Ok(config)
    }

    /// Those of the environment, then those of the file, then those of the command line.
    fn logins(&self) -> anyhow::Result<Vec<Credentials>> {
        let mut logins = values::logins("ZKD_AUTH", &variable("ZKD_AUTH").unwrap_or_default())?;
        if let Some(file) = self.auth_file.clone().or_else(|| variable("ZKD_AUTH_FILE").map(PathBuf::from)) {
            logins.extend(values::read_logins(&file)?);
        }
        for text in &self.auth {
            // The text may be a password, so it is not shown.
            let expected = "a login does not have the form SCHEME:DATA, such as digest:bob:secret";
            logins.push(Credentials::parse(text).context(expected)?);
        }
        Ok(logins)
    }
}

/// The connection string for the servers in `ZKD_SERVER`, if that is set.
pub(crate) fn server_of_environment() -> anyhow::Result<Option<String>> {
    let Some(_) = variable("ZKD_SERVER") else { return Ok(None) };
    let remote = ConnectArgs::default().open()?;
    Ok(Some(format!("{}{}", ClientPorts::named(&remote)?, remote.targets.path)))
}

fn flags_without_sasl() -> Vec<(String, String)> {
    flags_of_environment().into_iter().filter(|(name, _)| !name.starts_with("java.security.")).collect()
}

/// Asks the named ports, one after the other.
fn answers(remote: &Remote) -> impl Iterator<Item = Result<Reached, NoResponse>> {
    let routes = remote.targets.servers.iter().flat_map(|server| &server.routes);
    routes.map(|route| remote.block_on(ask(&remote.connector, route, &remote.targets.path)))
}

/// Whether the user means a file, although there is none: then the error should say so.
fn is_file_name(text: &str) -> bool {
    !text.contains(':')
        && (text.starts_with(['/', '.', '~']) || [".cfg", ".toml"].iter().any(|end| text.ends_with(end)))
}

/// A PEM file, or a store whose type its name shows. `option` names it in errors.
pub(crate) fn store(option: &str, path: &Path) -> StoreConfig {
    let location = ConfiguredFile { path: path.to_owned(), key: option.to_owned(), place: SettingSource::CommandLine };
    StoreConfig {
        location: Some(location),
        kind: StoreType::of_file(path).or(Some(StoreType::Pem)),
        ..StoreConfig::default()
    }
}

pub(crate) fn timeout_of_environment() -> anyhow::Result<Option<Duration>> {
    variable("ZKD_TIMEOUT").map(|text| timeout(&text)).transpose().context("ZKD_TIMEOUT")
}

fn timeout(text: &str) -> anyhow::Result<Duration> {
    let timeout = values::seconds_or_duration(text)?;
    ensure!(!timeout.is_zero(), "the timeout must be longer than 0");
    Ok(timeout)
}

/// An environment variable. An empty one counts as not set. One that is not UTF-8 must fail where it is used: ignoring it would send
/// the command to another server.
pub(super) fn variable(name: &str) -> Option<String> {
    env::var_os(name).map(|value| value.to_string_lossy().into_owned()).filter(|value| !value.trim().is_empty())
}

pub(super) fn switch(name: &str) -> anyhow::Result<bool> {
    match variable(name).map(|value| value.trim().to_ascii_lowercase()).as_deref() {
        None | Some("false" | "no" | "0") => Ok(false),
        Some("true" | "yes" | "1") => Ok(true),
        Some(other) => bail!("{name}={other}: expected true or false"),
    }
}
