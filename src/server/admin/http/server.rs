//! The admin server: finds a request's route, checks its rights and its method, and runs it.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{ALLOW, AUTHORIZATION, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;
use tokio::sync::SetOnce;
use zkd_client::admin_api::http_client::{AdminUrl, HostSocket, LOADING};
use zkd_core::config::{AdminConfig, ConsoleAccess, HostPort};
use zkd_core::metrics::Counter;
use zkd_core::replication::peer::Mode;
use zkd_core::time::Millis;
use zkd_io::security::secret_bytes;
use zkd_io::security::tls::{Stream, Tls, TlsMode};

use super::super::api_error::ApiError;
use super::super::four_letter_words::NOT_SERVING;
use super::super::json::{Fields, Json, field, print};
use super::super::view::ServerView;
use super::super::{history, member_info};
use super::audit::AuditResult;
use super::backups::{BackupService, RateLimiter};
use super::console::{self, Console, ConsoleLogins};
use super::content::Content;
use super::port::{Caller, HttpHandler, HttpPort, not_allowed, not_found, parameter, reply};
use super::rights::{Proof, Visitor};
use super::routes::{AdminRoute, HttpCall, HttpResult, Methods, ROUTES, RouteHandler};
use super::{HttpError, METRICS_PATH, actions, metrics, probes};

/// The admin server with its open port.
pub struct AdminServer {
    address: SocketAddr,
    /// The name of its host socket. It also identifies this process, so there is one even if the socket cannot be opened.
    host_socket: String,
    config: AdminConfig,
    snapshot_last_zxid: bool,
    counts_insecure: bool,
    clients: Option<Arc<Tls>>,
    handler: Arc<Starting>,
}

impl AdminServer {
    /// Opens the port. `tls_mode` says whether it accepts HTTP, HTTPS or both. `clients` is the TLS configuration of the client
    /// port, or what stands in for it: a certificate that it trusts authenticates a caller.
    ///
    /// # Errors
    /// The port cannot be opened.
    pub fn open(
        config: AdminConfig,
        snapshot_last_zxid: bool,
        tls_mode: TlsMode,
        clients: Option<Arc<Tls>>,
    ) -> Result<Self, HttpError> {
        let counts_insecure = matches!(tls_mode, TlsMode::Either(_));
        let handler = Arc::<Starting>::default();
        let address = HostPort::new(config.host.as_deref(), config.port).listen();
        let opened = HttpPort::open(&address, tls_mode, Duration::from_millis(config.idle_ms)).and_then(|mut port| {
            let address = port.address()?;
            let host_socket = hex::encode(secret_bytes::<16>()?);
            if let Err(error) = port.open_host_socket(&host_socket)
                && error.kind() != ErrorKind::Unsupported
            {
                tracing::warn!(
                    %error,
                    "cannot open the local socket for operators, so root must authenticate on this host too"
                );
            }
            port.serve("admin-http", Arc::clone(&handler))?;
            Ok((address, host_socket))
        });
        match opened {
            Ok((address, host_socket)) => {
                Ok(Self { address, host_socket, config, snapshot_last_zxid, counts_insecure, clients, handler })
            }
            Err(source) => Err(HttpError { address, source }),
        }
    }

    /// Where it listens.
    #[must_use]
    pub fn url(&self) -> AdminUrl {
        let Self { address, config, .. } = self;
        // Certificates name hosts, so the configured name is better than the address that it was resolved to.
        let host = config.host.as_deref().unwrap_or("::");
        let secure = config.has_tls();
        let commands = config.command_url.clone();
        let host_socket = HostSocket { name: self.host_socket.clone(), host: host.to_owned(), port: address.port() };
        AdminUrl { commands, host_socket: Some(Box::new(host_socket)), ..AdminUrl::new(host, address.port(), secure) }
    }

    /// Makes requests wait for [`AdminServer::serve`]. Whoever has seen the client port open must not be told here that the
    /// server is still loading.
    pub fn hold_requests(&self) {
        self.handler.is_loaded.store(true, SeqCst);
    }

    /// Starts serving commands. Until this is called, only probes are served.
    pub fn serve(self, view: ServerView, backups: Arc<dyn BackupService>) -> Arc<ConsoleLogins> {
        let Self { address, config, snapshot_last_zxid, counts_insecure, clients, handler, .. } = self;
        let now = view.clock.now();
        let url = config.command_url.clone();
        // As in Apache, the interval is in microseconds for snapshots, and in milliseconds for restores.
        let snapshots = RateLimiter::new(Millis(config.interval_ms / 1000), now);
        let restores = RateLimiter::new(Millis(config.interval_ms), now);
        let console = Console::default();
        let logins = Arc::clone(&console.logins);
        // Setting `admin` cannot fail: only this method sets it, and it consumes `self`.
        let _set = handler.admin.set(Admin {
            config,
            snapshot_last_zxid,
            counts_insecure,
            clients,
            view,
            console,
            backups,
            snapshots,
            restores,
        });
        tracing::info!(%address, url, "the admin server is ready");
        // Test suites wait for this line of Apache's.
        let host = if address.ip().is_unspecified() { "0.0.0.0".to_owned() } else { address.ip().to_string() };
        tracing::info!("Started AdminServer on address {host}, port {} and command URL {url}", address.port());
        logins
    }
}

/// Answers probes while the server loads its data, and then hands requests over.
#[derive(Default)]
struct Starting {
    is_loaded: AtomicBool,
    admin: SetOnce<Admin>,
}

impl Starting {
    async fn admin(&self) -> Option<&Admin> {
        if self.is_loaded.load(SeqCst) { Some(self.admin.wait().await) } else { self.admin.get() }
    }
}

impl HttpHandler for Starting {
    fn unsent_bytes_max(&self) -> usize {
        self.admin.get().map_or(0, HttpHandler::unsent_bytes_max)
    }

    fn is_revoked(&self, caller: &Caller) -> bool {
        self.admin.get().is_some_and(|admin| admin.is_revoked(caller))
    }

    async fn on_connect(&self, stream: &Stream, caller: &mut Caller) {
        if let Some(admin) = self.admin().await {
            admin.on_connect(stream, caller).await;
        }
    }

    async fn answer(&self, request: Request<Incoming>, caller: Caller) -> Response<Content> {
        let admin = self.admin().await;
        if let Some(answer) = probes::answer(&request, admin.map(|admin| &admin.view)) {
            return answer;
        }
        match admin {
            Some(admin) => admin.answer(request, caller).await,
            None => reply(StatusCode::SERVICE_UNAVAILABLE, Some("text/plain; charset=utf-8"), LOADING),
        }
    }
}

pub(super) struct Admin {
    pub(super) config: AdminConfig,
    /// `serializeLastProcessedZxid.enabled`: `snapshot` and `restore` need it (ops-surface.md 3.3).
    pub(super) snapshot_last_zxid: bool,
    /// Whether connections without TLS are counted in `insecure_admin_count`: the port accepts both HTTP and HTTPS.
    counts_insecure: bool,
    clients: Option<Arc<Tls>>,
    pub(super) view: ServerView,
    pub(super) console: Console,
    pub(super) backups: Arc<dyn BackupService>,
    pub(super) snapshots: Arc<RateLimiter>,
    pub(super) restores: Arc<RateLimiter>,
}

/// The methods that the admin server supports.
const METHODS: &str = "GET, HEAD, POST, TRACE, OPTIONS";

impl HttpHandler for Admin {
    fn unsent_bytes_max(&self) -> usize {
        self.view.unsent_bytes_max()
    }

    fn is_revoked(&self, caller: &Caller) -> bool {
        caller.is_revoked(self.view.database.read().auth())
    }

    async fn on_connect(&self, stream: &Stream, caller: &mut Caller) {
        if self.counts_insecure && !stream.is_secure() {
            self.view.metrics.count(Counter::insecure_admin_count, 1);
        }
        if let Some(clients) = &self.clients {
            caller.certificate_id = clients.trusted_client_id(stream).await;
            caller.revocation = stream.revocation();
            caller.as_member = self.view.peers.member_certificate(&self.view, stream).await;
        }
    }

    async fn answer(&self, request: Request<Incoming>, caller: Caller) -> Response<Content> {
        let caller = if self.config.uses_forwarded_for { caller.behind_proxy(request.headers()) } else { caller };
        if self.is_revoked(&caller) {
            return error(StatusCode::FORBIDDEN, "", "The client certificate is revoked");
        }
        if request.method() == Method::TRACE {
            return reply(StatusCode::FORBIDDEN, None, "");
        }
        // With admin.commandURL=/ the root is the list of commands.
        let path = request.uri().path();
        if path.starts_with("/console/") || path == "/" && !self.config.command_url.is_empty() {
            return console::answer(self, request, &caller).await;
        }
        // Unlike `monitor`, this also responds without a leader: the alerts must tell that from a server that is down.
        if path == METRICS_PATH && self.config.command_url != METRICS_PATH {
            return metrics(&self.view, &self.visitor(&request, &caller).await.path_reader(), &request);
        }
        let name = match request.uri().path().strip_prefix(&self.config.command_url) {
            Some("" | "/") => None,
            Some(rest) if rest.starts_with('/') => Some(decode(&rest[1..])),
            Some(_) | None => return not_found(),
        };
        match *request.method() {
            Method::GET | Method::HEAD | Method::POST => match name {
                Some(name) => self.command(&name, request, &caller).await,
                None => reply(StatusCode::OK, None, self.index()),
            },
            Method::OPTIONS => {
                let mut response = reply(StatusCode::OK, None, "");
                response.headers_mut().insert(ALLOW, HeaderValue::from_static(METHODS));
                response
            }
            _ => not_allowed(METHODS),
        }
    }
}

impl Admin {
    fn index(&self) -> String {
        let url = &self.config.command_url;
        let link = |name: &str| format!("<a href=\"{url}/{name}\">{name}</a>\n<br/>\n");
        let mut names: Vec<_> = ROUTES.iter().filter(|route| !route.is_console).map(AdminRoute::primary).collect();
        names.sort_unstable();
        names.into_iter().map(link).collect()
    }

    async fn command(&self, name: &str, request: Request<Incoming>, caller: &Caller) -> Response<Content> {
        let Some(route) = AdminRoute::find(name, false) else {
            return error(StatusCode::OK, name, &format!("Unknown command: {name}"));
        };
        let visitor = self.visitor(&request, caller).await;
        self.run(route, &visitor, request).await.unwrap_or_else(|failure| error(failure.status, name, &failure.text))
    }

    async fn visitor(&self, request: &Request<Incoming>, caller: &Caller) -> Visitor {
        let header =
            request.headers().get(AUTHORIZATION).map(|header| String::from_utf8_lossy(header.as_bytes()).into());
        Visitor::new(&self.view, Proof { caller: caller.clone(), header }).await
    }

    /// As in Apache, rights are checked before the method.
    pub(super) async fn run(
        &self,
        route: &'static AdminRoute,
        visitor: &Visitor,
        request: Request<Incoming>,
    ) -> HttpResult {
        let view = &self.view;
        if let Some(status) = route.while_looking.filter(|_| view.mode() == Mode::Looking) {
            return Err(ApiError::new(status, NOT_SERVING));
        }
        visitor.check(route.rights).inspect_err(|refusal| route.log_refusal(view, visitor, refusal))?;
        if !route.methods.allow(request.method()) {
            return Ok(not_allowed(if route.methods == Methods::Post { "POST" } else { "GET, HEAD" }));
        }
        match route.handler {
            RouteHandler::Report(report) => Ok(document(StatusCode::OK, route, report(view))),
            RouteHandler::WithNames(report) => {
                Ok(document(StatusCode::OK, route, report(view, &visitor.path_reader())))
            }
            RouteHandler::Sliced(write) => {
                let content = Content::report(route.sliced_document(view, visitor.path_reader(), write)).await;
                Ok(reply(StatusCode::OK, Some("application/json"), "").map(|_| content))
            }
            RouteHandler::Action(_) => Ok(actions::answer(view, route, visitor, request).await),
            RouteHandler::Http(run) => {
                route.log(view, visitor, &[], AuditResult::Invoked);
                let result = run(HttpCall { admin: self, route, visitor, request }).await;
                let is_success = result.as_ref().is_ok_and(|response| response.status().is_success());
                route.log(view, visitor, &[], AuditResult::Ended { is_success });
                result
            }
        }
    }
}

pub(super) async fn info(call: HttpCall<'_>) -> HttpResult {
    Ok(reply(
        StatusCode::OK,
        Some("application/json"),
        member_info::info(&call.admin.view, &call.visitor.path_reader()),
    ))
}

pub(super) async fn history(call: HttpCall<'_>) -> HttpResult {
    match call.admin.config.console {
        ConsoleAccess::Off => Err(ApiError::forbidden("this server has admin.console=off")),
        _ => console::respond(history::report(&call.admin.view)),
    }
}

pub(super) async fn set_trace_mask(call: HttpCall<'_>) -> HttpResult {
    let answer = |field| Ok(document(StatusCode::OK, call.route, vec![field]));
    let refuse = |more: &str| answer(field("error", format!("setTraceMask requires long traceMask argument{more}")));
    let Some(text) = parameter(&call.request, "traceMask") else { return refuse("") };
    let Ok(mask) = text.parse::<i64>() else { return refuse(&format!(", got {text}")) };
    call.admin.view.trace_mask.store(mask, Relaxed);
    answer(field("tracemask", mask))
}

/// The response of a command: its fields, its name, and `error`, which is null unless the command has set it.
pub(super) fn document(status: StatusCode, command: &AdminRoute, mut fields: Fields) -> Response<Content> {
    let says_error = fields.iter().any(|(name, _)| name == "error");
    fields.push(field("command", command.primary()));
    if !says_error {
        fields.push(field("error", Json::Null));
    }
    json(status, fields)
}

/// The response if a command was not run. It has the name from the request, which may be unknown.
pub(super) fn error(status: StatusCode, name: &str, text: &str) -> Response<Content> {
    json(status, vec![field("command", name), field("error", text)])
}

fn json(status: StatusCode, fields: Fields) -> Response<Content> {
    reply(status, Some("application/json"), print(&fields.into()))
}

/// Decodes the name of a command in a path. As in Jetty, a semicolon and the text after it in a part of the path are ignored.
fn decode(path: &str) -> String {
    let parts = path.split('/').map(|part| part.split(';').next().unwrap_or_default());
    let parts: Vec<_> = parts.map(|part| percent_decode_str(part).decode_utf8_lossy()).collect();
    parts.join("/")
}
