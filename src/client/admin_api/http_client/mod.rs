//! A client of the admin server, for the tools and for a member that asks the others.

mod credentials;
mod destination;
mod url;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
pub use credentials::{Credentials, DIGEST_IN_BASE64};
use destination::socket_for_login;
pub use destination::{ExpectedServer, host_socket_address};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue};
use hyper::http::request::Builder;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;
use tokio::time::timeout;
pub use url::{ADMIN_PORT, AdminUrl, HostSocket};
use zkd_core::config::{TlsConfig, TlsSettings, is_loopback};
use zkd_io::security::tls::{ClientTls, Stream, TlsError};

use super::overview::{Endpoint, NoResponse, addresses_of, open};

/// The response of an admin server that answers only probes so far.
pub const LOADING: &str = "the server is loading its data\n";
/// How long an admin server may be silent by default. The first `top` request on a large tree takes several seconds.
const TIMEOUT: Duration = Duration::from_secs(20);
/// A server that runs an action is never silent for this long.
const ACTION_SILENCE: Duration = Duration::from_secs(5);
/// The longest response, or line of an action's response, bytes.
const DOCUMENT_BYTES_MAX: usize = 64 << 20;

/// How to reach servers: TLS, the login and the timeout.
#[derive(Clone, Debug, Default)]
pub struct Connector {
    /// TLS for client ports.
    pub client_tls: Option<Arc<ClientTls>>,
    /// TLS for admin servers. Without it, HTTPS trusts the CAs of this system.
    pub admin_tls: Option<Arc<ClientTls>>,
    /// Whether the certificates are a server's own, which other servers' client ports need not accept.
    pub has_servers_certificates: bool,
    /// Whether client ports without TLS must not be used.
    pub requires_tls: bool,
    /// Whether a password must not go to another machine without TLS.
    pub guards_password: bool,
    /// The login at admin servers. Without one, the caller's address and certificate identify it.
    pub login: Option<Credentials>,
    /// Whether the user has given a certificate. A caller without credentials is whoever the operating system says, to a server
    /// on this host.
    pub has_users_certificate: bool,
    /// How long a server may be silent. `None`: a default that suits the request.
    pub timeout: Option<Duration>,
}

/// Why a request to an admin server has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AdminError {
    /// The server cannot be reached, or the connection was lost.
    #[error("{url}: {why}")]
    Connection {
        /// The server.
        url: AdminUrl,
        /// What has happened.
        why: NoResponse,
    },
    /// The server does not have this command.
    #[error("{url} does not have the command {command}: it runs Apache ZooKeeper or an older release of zkd")]
    Unsupported {
        /// The server.
        url: AdminUrl,
        /// The name of the command.
        command: String,
    },
    /// The server has responded with an error.
    #[error("{why}")]
    Refused {
        /// The status. It is 200 if an action has failed after it began, and for the errors of Apache's commands.
        status: StatusCode,
        /// The server's text.
        why: String,
    },
}

/// What an action reports before its result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ActionEvent {
    /// A sentence about its progress.
    Progress(String),
    /// One of many results, such as an event of a trace.
    Item(Value),
}

impl Connector {
    /// Connects with the stores of a server: `ssl.*` for client ports, and `ssl.quorum.*` for admin servers. Host names are
    /// checked in a certificate in which the members check them, and in all with `fips-mode=false`. Also returns the error of a store that cannot be used.
    #[must_use]
    pub fn of_server(config: &TlsConfig) -> (Self, Option<TlsError>) {
        let mut failure = None;
        let mut load = |settings: &TlsSettings| {
            settings.key_store.location.as_ref()?;
            let (quorum, file) = (&config.quorum_settings, settings.key_store.location.as_ref().map(|file| &file.path));
            let is_checked = config.quorum
                && quorum.verify_hosts
                && quorum.key_store.location.as_ref().map(|file| &file.path) == file;
            let verify_hosts = settings.verify_hosts && (is_checked || !config.fips);
            let loaded = ClientTls::of_server(&TlsSettings { verify_hosts, ..settings.clone() });
            loaded.map(Arc::new).map_err(|error| failure = Some(error)).ok()
        };
        let (client_tls, admin_tls) = (load(&config.client), load(&config.quorum_settings));
        let guards_password = config.quorum
            || [&config.client, &config.quorum_settings].iter().any(|tls| tls.key_store.location.is_some());
        (Self { client_tls, admin_tls, has_servers_certificates: true, guards_password, ..Self::default() }, failure)
    }

    /// How long an admin server may be silent.
    #[must_use]
    pub fn admin_timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT)
    }

    /// The client port at this address, with TLS if `secure`.
    ///
    /// # Errors
    /// If it needs TLS, and there are no settings for that.
    pub fn endpoint(&self, host: &str, port: u16, secure: bool) -> Result<Endpoint, NoResponse> {
        let tls = secure.then(|| self.client_tls.clone().ok_or(NoResponse::NeedsTls)).transpose()?;
        Ok(Endpoint { host: host.to_owned(), port, tls })
    }

    /// Sends a request without a login, for a path such as `/readyz`. Returns the status and the text of the response.
    ///
    /// # Errors
    /// If there is no response.
    pub async fn page(&self, url: &AdminUrl, path: &str) -> Result<(StatusCode, String), AdminError> {
        let request = (Request::get(path), String::new());
        self.read_all(url, exchange(self, url, None, request, self.admin_timeout()).await?).await
    }

    async fn read_all(&self, url: &AdminUrl, response: Response<Incoming>) -> Result<(StatusCode, String), AdminError> {
        let limit = self.admin_timeout();
        let status = response.status();
        let (mut body, mut text) = (response.into_body(), BytesMut::new());
        while read_more(url, &mut body, &mut text, limit).await? {}
        Ok((status, String::from_utf8_lossy(&text).into_owned()))
    }

    /// Runs a command that needs no login, such as `info`, and returns its JSON.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn get(&self, url: &AdminUrl, command: &str) -> Result<Value, AdminError> {
        let (status, text) = self.page(url, &format!("{}/{command}", url.commands)).await?;
        result(url, command, status, text.as_bytes())
    }

    /// The same for a command that shows more to a caller with rights.
    pub async fn get_with_login(&self, url: &AdminUrl, command: &str) -> Result<Value, AdminError> {
        if self.withholds_password(url) {
            return self.get(url, command).await;
        }
        let response = self.send(Method::GET, url, command, HeaderMap::new(), self.admin_timeout()).await?;
        let (status, text) = self.read_all(url, response).await?;
        result(url, command, status, text.as_bytes())
    }

    /// Whether the login has a password that must not go to this server.
    #[must_use]
    pub fn withholds_password(&self, url: &AdminUrl) -> bool {
        self.has_password() && self.guards_password && !url.secure && !is_loopback(&url.host)
    }

    /// Whether the login has a password.
    #[must_use]
    pub fn has_password(&self) -> bool {
        self.login.as_ref().is_some_and(|login| !login.data.is_empty())
    }

    /// Whether the caller has no credentials for this server. A certificate is of no use without HTTPS.
    fn uses_host_socket(&self, url: &AdminUrl) -> bool {
        !(self.has_password() || self.has_users_certificate && url.secure)
    }

    /// Sends a request with the login. `command` may have a query. Waits at most `time_limit` for the head of the response.
    ///
    /// # Errors
    /// If there is no response. Any status is a response.
    pub async fn send(
        &self,
        method: Method,
        url: &AdminUrl,
        command: &str,
        headers: HeaderMap,
        time_limit: Duration,
    ) -> Result<Response<Incoming>, AdminError> {
        self.exchange_with_login(url, (self.request(method, url, command, headers)?, String::new()), time_limit).await
    }

    async fn exchange_with_login(
        &self,
        url: &AdminUrl,
        request: (Builder, String),
        time_limit: Duration,
    ) -> Result<Response<Incoming>, AdminError> {
        let limit = time_limit.min(self.admin_timeout());
        let Ok(socket) = timeout(limit, socket_for_login(self, url)).await else {
            return Err(AdminError::Connection { url: url.clone(), why: NoResponse::Late(limit) });
        };
        exchange(self, url, socket?, request, time_limit).await
    }

    fn request(
        &self,
        method: Method,
        url: &AdminUrl,
        command: &str,
        headers: HeaderMap,
    ) -> Result<Builder, AdminError> {
        if self.withholds_password(url) {
            let why = "this admin server has no HTTPS, so the password was not sent; set admin.forceHttps=true there, or \
                       allow plain text with --server http://HOST:PORT";
            return Err(failure(url, why));
        }
        let login = self.login.as_ref().map_or_else(|| "ip".to_owned(), Credentials::header);
        let mut login = HeaderValue::from_bytes(login.as_bytes())
            .map_err(|_| failure(url, "the login has characters that an HTTP header cannot carry"))?;
        login.set_sensitive(true);
        let mut request = Request::builder().method(method).uri(format!("{}/{command}", url.commands));
        if let Some(all) = request.headers_mut() {
            all.extend(headers);
        }
        Ok(request.header(AUTHORIZATION, login))
    }

    /// Runs an action, passes on what it reports meanwhile, and returns its result. If `member` is given, any other server at
    /// this URL refuses the action.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn act(
        &self,
        (url, member): (&AdminUrl, Option<i64>),
        action: &str,
        parameters: &[(String, String)],
        mut on_event: impl FnMut(ActionEvent),
    ) -> Result<Value, AdminError> {
        let limit = self.admin_timeout().max(ACTION_SILENCE);
        // Parameters can be secrets, and proxies log URLs.
        let mut form = String::new();
        form_urlencoded::Serializer::new(&mut form)
            .extend_pairs(parameters)
            .extend_pairs(member.map(|id| ("myid", id.to_string())));
        let request = self
            .request(Method::POST, url, action, HeaderMap::new())?
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = self.exchange_with_login(url, (request, form), limit).await?;
        let status = response.status();
        let (mut body, mut text) = (response.into_body(), BytesMut::new());
        // Everything but progress and items belongs to the result. Other servers' errors have several lines.
        let (mut rest, mut searched) = (BytesMut::new(), 0);
        while read_more(url, &mut body, &mut text, limit).await? {
            while let Some(end) = text[searched..].iter().position(|byte| *byte == b'\n') {
                let line = text.split_to(searched + end + 1);
                searched = 0;
                match event(&line) {
                    Some(event) => on_event(event),
                    None if line.trim_ascii().is_empty() => {}
                    None if rest.len() > DOCUMENT_BYTES_MAX => return Err(failure(url, "the response is too long")),
                    None => rest.unsplit(line),
                }
            }
            searched = text.len();
        }
        rest.unsplit(text);
        result(url, action, status, &rest)
    }
}

fn event(line: &[u8]) -> Option<ActionEvent> {
    if !line.starts_with(b"{\"progress\":") && !line.starts_with(b"{\"item\":") {
        return None;
    }
    let mut line: Value = serde_json::from_slice(line).ok()?;
    match line["progress"].as_str() {
        Some(text) => Some(ActionEvent::Progress(text.to_owned())),
        None => Some(ActionEvent::Item(line.get_mut("item")?.take())),
    }
}

fn result(url: &AdminUrl, command: &str, status: StatusCode, text: &[u8]) -> Result<Value, AdminError> {
    let Some(document) = serde_json::from_slice::<Value>(text).ok().filter(Value::is_object) else {
        return Err(match status {
            StatusCode::SERVICE_UNAVAILABLE if text == LOADING.as_bytes() => {
                AdminError::Connection { url: url.clone(), why: NoResponse::Loading }
            }
            _ => failure(url, &format!("the response (HTTP status {status}) is not from a ZooKeeper admin server")),
        });
    };
    match document["error"].as_str() {
        None => Ok(document),
        Some(why) if why.starts_with("Unknown command") => {
            Err(AdminError::Unsupported { url: url.clone(), command: command.to_owned() })
        }
        Some(why) => Err(AdminError::Refused { status, why: why.to_owned() }),
    }
}

fn failure(url: &AdminUrl, why: &str) -> AdminError {
    AdminError::Connection { url: url.clone(), why: NoResponse::Other(why.to_owned()) }
}

/// Sends a request on a new connection, which ends when the response is dropped.
async fn exchange(
    connector: &Connector,
    url: &AdminUrl,
    host_socket: Option<UnixStream>,
    (request, body): (Builder, String),
    time_limit: Duration,
) -> Result<Response<Incoming>, AdminError> {
    let other = |error: &dyn std::fmt::Display| NoResponse::Other(error.to_string());
    let request = request.header(HOST, url.address()).body(Full::new(Bytes::from(body)));
    let failed = |why| AdminError::Connection { url: url.clone(), why };
    let addresses = addresses_of(&url.host, url.port).await.map_err(failed)?;
    let exchange = async {
        let request = request.map_err(|error| other(&error))?;
        let limit = time_limit.min(connector.admin_timeout());
        let stream = match host_socket {
            Some(socket) => Stream::Local(Box::new(socket)),
            None => {
                timeout(limit, connect(connector, url, &addresses)).await.unwrap_or(Err(NoResponse::Late(limit)))?
            }
        };
        // After Ctrl-C, the server must end an action at once.
        if request.method() == Method::POST {
            let _noticed_later = stream.reset_at_end();
        }
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| lost(&error))?;
        tokio::spawn(connection);
        sender.send_request(request).await.map_err(|error| lost(&error))
    };
    let response = timeout(time_limit, exchange).await.unwrap_or(Err(NoResponse::Late(time_limit)));
    response.map_err(failed)
}

async fn connect(connector: &Connector, url: &AdminUrl, addresses: &[SocketAddr]) -> Result<Stream, NoResponse> {
    let tls = match (url.secure, &connector.admin_tls) {
        (false, _) => None,
        (true, Some(tls)) => Some(Arc::clone(tls)),
        (true, None) => Some(Arc::new(ClientTls::new(&TlsSettings::default()).map_err(|_| NoResponse::NeedsTls)?)),
    };
    open(&Endpoint { host: url.host.clone(), port: url.port, tls }, addresses).await
}

/// Appends the next bytes of a response. Returns `false` at its end.
async fn read_more(
    url: &AdminUrl,
    body: &mut Incoming,
    text: &mut BytesMut,
    time_limit: Duration,
) -> Result<bool, AdminError> {
    let why = match timeout(time_limit, body.frame()).await {
        Ok(None) => return Ok(false),
        Ok(Some(Ok(_))) if text.len() > DOCUMENT_BYTES_MAX => return Err(failure(url, "the response is too long")),
        Ok(Some(Ok(frame))) => {
            text.extend_from_slice(&frame.into_data().unwrap_or_default());
            return Ok(true);
        }
        Ok(Some(Err(error))) => lost(&error),
        Err(_) => NoResponse::Late(time_limit),
    };
    Err(AdminError::Connection { url: url.clone(), why })
}

fn lost(error: &hyper::Error) -> NoResponse {
    match std::error::Error::source(error).and_then(|source| source.downcast_ref::<std::io::Error>()) {
        _ if error.is_parse() => NoResponse::Other("this port does not speak HTTP; it may need https://".to_owned()),
        Some(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => NoResponse::of_exchange(error),
        _ => NoResponse::Lost("the connection was closed before the response was complete".to_owned()),
    }
}
