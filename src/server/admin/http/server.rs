//! The admin server: routing, methods, authorization and responses of its commands.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, Release, SeqCst};
use std::thread;
use std::time::{Duration, Instant};

use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::{Method, Request, Response, StatusCode};
use percent_encoding::percent_decode_str;
use tokio::sync::{SetOnce, oneshot};
use tokio::time::timeout;

use super::actions::{self, Operator};
use super::backups::{
    BackupCommandError, BackupService, Permission, RateLimiter, RatePermit, RequestBodyReader, TakenSnapshot,
    permission, user_names,
};
use super::commands::{Action, AdminCommand, COMMANDS};
use super::console::Console;
use super::content::{Content, FilePart};
use super::downloads::{snapshot_file, txn_log};
use super::port::{Caller, HttpHandler, HttpPort, not_allowed, not_found, parameter, reply};
use super::shed::{read_percentage, shed_connections};
use super::{HttpError, probes};
use crate::client::admin::AdminUrl;
use crate::config::ConsoleAccess;
use crate::disk::{BackgroundPace, BackgroundSpeed};
use crate::metrics::Counter;
use crate::replication::peer::Mode;
use crate::security::{Stream, Tls, TlsMode};

use super::super::actions::{ActionRoute, RouteKind, routes};
use super::super::four_letter_words::NOT_SERVING;
use super::super::json::{Fields, Json, field, print};
use super::super::view::ServerView;
use super::super::{history, member_info};

/// The settings of the admin server.
#[derive(Clone, Debug)]
pub struct AdminServerConfig {
    /// The address to listen on, `host:port`.
    pub address: String,
    /// `admin.commandURL`, without a slash at its end.
    pub command_url: String,
    /// `admin.idleTimeout`.
    pub idle: Duration,
    /// `admin.portUnification`: the port accepts both HTTP and HTTPS.
    pub port_unification: bool,
    /// `admin.forceHttps`: the port accepts only HTTPS.
    pub force_https: bool,
    /// `admin.needClientAuth`.
    pub needs_certificates: bool,
    /// `admin.snapshot.enabled`.
    pub snapshot: bool,
    /// `admin.restore.enabled`.
    pub restore: bool,
    /// `admin.backup.allowAnonymous`.
    pub allow_anonymous: bool,
    /// `admin.console`.
    pub console: ConsoleAccess,
    /// `IPAuthenticationProvider.usexforwardedfor`.
    pub uses_forwarded_for: bool,
    /// `admin.rateLimiterIntervalInMS`.
    pub interval_ms: u64,
    /// `serializeLastProcessedZxid.enabled`: `snapshot` and `restore` need it (AD-28).
    pub snapshot_last_zxid: bool,
}

/// The admin server with its open port.
pub struct AdminServer {
    address: SocketAddr,
    config: AdminServerConfig,
    counts_insecure: bool,
    clients: Option<Arc<Tls>>,
    handler: Arc<Starting>,
}

impl AdminServer {
    /// Opens the port. `tls_mode` says whether it accepts HTTP, HTTPS or both. `clients` is the TLS configuration of the client
    /// port: a certificate that is trusted there authenticates a caller here.
    ///
    /// # Errors
    /// The port cannot be opened.
    pub fn open(config: AdminServerConfig, tls_mode: TlsMode, clients: Option<Arc<Tls>>) -> Result<Self, HttpError> {
        let counts_insecure = matches!(tls_mode, TlsMode::Either(_));
        let handler = Arc::<Starting>::default();
        let opened = HttpPort::open(&config.address, tls_mode, config.idle).and_then(|port| {
            let address = port.address()?;
            port.serve("admin-http", Arc::clone(&handler))?;
            Ok(address)
        });
        match opened {
            Ok(address) => Ok(Self { address, config, counts_insecure, clients, handler }),
            Err(source) => Err(HttpError { address: config.address, source }),
        }
    }

    /// Where it listens.
    #[must_use]
    pub fn url(&self) -> AdminUrl {
        let Self { address, config, .. } = self;
        // Certificates name hosts, so the configured name is better than the address that it was resolved to.
        let host = config.address.rsplit_once(':').map_or("", |(host, _)| host.trim_matches(['[', ']']));
        let secure = config.force_https || config.port_unification;
        AdminUrl { host: host.to_owned(), port: address.port(), secure, commands: config.command_url.clone() }
    }

    /// Makes requests wait for [`AdminServer::serve`]. Whoever has seen the client port open must not be told here that the
    /// server is still loading.
    pub fn hold_requests(&self) {
        self.handler.is_loaded.store(true, SeqCst);
    }

    /// Starts serving commands. Until this is called, only probes are served.
    pub fn serve(self, view: ServerView, backups: Arc<dyn BackupService>) {
        let Self { address, config, counts_insecure, clients, handler } = self;
        let now = view.clock.now();
        let url = config.command_url.clone();
        // As in Apache, the interval is in microseconds for snapshots, and in milliseconds for restores.
        let snapshots = RateLimiter::new(config.interval_ms / 1000, now);
        let restores = RateLimiter::new(config.interval_ms, now);
        let console = Console::new(&config);
        // Setting `admin` cannot fail: only this method sets it, and it consumes `self`.
        let _set =
            handler.admin.set(Admin { config, counts_insecure, clients, view, console, backups, snapshots, restores });
        tracing::info!(%address, url, "the admin server is ready");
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
    async fn on_connect(&self, stream: &Stream) -> Option<String> {
        self.admin().await?.on_connect(stream).await
    }

    async fn answer(&self, request: Request<Incoming>, caller: Caller) -> Response<Content> {
        let admin = self.admin().await;
        if let Some(answer) = probes::answer(&request, admin.map(|admin| &admin.view)) {
            return answer;
        }
        match admin {
            Some(admin) => admin.answer(request, caller).await,
            None => reply(
                StatusCode::SERVICE_UNAVAILABLE,
                Some("text/plain; charset=utf-8"),
                "the server is loading its data\n",
            ),
        }
    }
}

struct Admin {
    config: AdminServerConfig,
    /// Whether connections without TLS are counted in `insecure_admin_count`: the port accepts both HTTP and HTTPS.
    counts_insecure: bool,
    clients: Option<Arc<Tls>>,
    view: ServerView,
    console: Console,
    backups: Arc<dyn BackupService>,
    snapshots: Arc<RateLimiter>,
    restores: Arc<RateLimiter>,
}

/// The refusal of a caller from another machine who has presented no identity that this server knows.
const ANONYMOUS: &str = "Not authenticated: from another machine this command needs the super user's password, a digest \
    identity listed in the ACL of /, or a client certificate. zkd's commands take these with --auth and --cert. \
    admin.backup.allowAnonymous=true disables this check";

/// If a restore fails early, the server still reads the rest of the request body for this time: a client that is sending does not
/// read the response.
const DRAIN_MAX: Duration = Duration::from_secs(10);

/// The methods that the admin server supports.
const METHODS: &str = "GET, HEAD, POST, TRACE, OPTIONS";

impl HttpHandler for Admin {
    async fn on_connect(&self, stream: &Stream) -> Option<String> {
        if self.counts_insecure && !stream.is_secure() {
            self.view.metrics.count(Counter::insecure_admin_count, 1);
        }
        self.clients.as_ref()?.trusted_client_id(stream).await
    }

    async fn answer(&self, request: Request<Incoming>, caller: Caller) -> Response<Content> {
        let caller = if self.config.uses_forwarded_for { caller.behind_proxy(request.headers()) } else { caller };
        if request.method() == Method::TRACE {
            return reply(StatusCode::FORBIDDEN, None, "");
        }
        // With admin.commandURL=/ the root is the list of commands.
        let path = request.uri().path();
        if path.starts_with("/console/") || path == "/" && !self.config.command_url.is_empty() {
            return self.console.answer(&self.view, request, &caller).await;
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
        let mut names: Vec<_> =
            COMMANDS.iter().map(AdminCommand::primary).chain(routes().map(|route| route.name)).collect();
        names.extend(["history", "info"]);
        names.sort_unstable();
        names.into_iter().map(link).collect()
    }

    /// Runs a command. As in Apache, permissions are checked before the method.
    async fn command(&self, name: &str, request: Request<Incoming>, caller: &Caller) -> Response<Content> {
        if let Some(route) = routes().find(|route| route.name == name) {
            return self.act(route, request, caller).await;
        }
        if name == "info" {
            return reply(StatusCode::OK, Some("application/json"), member_info::info(&self.view));
        }
        if name == "history" {
            return match self.config.console {
                ConsoleAccess::Off => error(StatusCode::FORBIDDEN, name, "this server has admin.console=off"),
                _ => reply(StatusCode::OK, Some("application/json"), history::report(&self.view).to_string()),
            };
        }
        let Some(command) = AdminCommand::find(name) else {
            return error(StatusCode::OK, name, &format!("Unknown command: {name}"));
        };
        if !command.works_without_leader && self.view.mode() == Mode::Looking {
            // Apache answers with the status 200, and scripts rely on that. For backups the status is an error, so that a script
            // does not save this response as a snapshot.
            let is_backup =
                matches!(command.action, Action::Snapshot | Action::SnapshotFile | Action::TxnLog | Action::Restore);
            let status = if is_backup { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
            return error(status, name, NOT_SERVING);
        }
        let is_post = request.method() == Method::POST;
        match command.action {
            Action::Report(_) | Action::Sliced(_) | Action::SetTraceMask if is_post => not_allowed("GET, HEAD"),
            Action::Report(report) => document(StatusCode::OK, command, report(&self.view)),
            Action::Sliced(write) => {
                let content = Content::report(command.sliced_document(&self.view, write)).await;
                reply(StatusCode::OK, Some("application/json"), "").map(|_| content)
            }
            Action::SetTraceMask => document(StatusCode::OK, command, self.set_trace_mask(&request)),
            Action::Snapshot | Action::SnapshotFile | Action::TxnLog => match self.refusal(name, &request, caller) {
                Some(refusal) => refusal,
                None if is_post => not_allowed("GET, HEAD"),
                None if matches!(command.action, Action::Snapshot) => self.snapshot(command, &request, caller).await,
                None => self.download(command, &request, caller).await,
            },
            Action::Restore | Action::ShedConnections => match self.refusal(name, &request, caller) {
                Some(refusal) => refusal,
                None if !is_post => not_allowed("POST"),
                None if matches!(command.action, Action::Restore) => self.restore(command, request, caller).await,
                None => self.shed_connections(command, request, caller).await,
            },
        }
    }

    async fn act(&self, route: &'static ActionRoute, request: Request<Incoming>, caller: &Caller) -> Response<Content> {
        let login = request.headers().get(AUTHORIZATION).map(|header| String::from_utf8_lossy(header.as_bytes()));
        let user = user_names(self.view.database.read().auth(), &login.unwrap_or_default(), caller);
        let operator = Operator { user, ip: caller.ip.unwrap_or_else(|| caller.from.ip()) };
        if route.kind != RouteKind::Open
            && let Some(refusal) = self.refusal(route.name, &request, caller)
        {
            operator.audit(&self.view, route, &[], "failure");
            return refusal;
        }
        if route.kind.writes() && request.method() != Method::POST {
            return not_allowed("POST");
        }
        actions::answer(&self.view, route, request, operator).await
    }

    fn set_trace_mask(&self, request: &Request<Incoming>) -> Fields {
        let refuse =
            |more: String| vec![field("error", format!("setTraceMask requires long traceMask argument{more}"))];
        let Some(text) = parameter(request, "traceMask") else { return refuse(String::new()) };
        let Ok(mask) = text.parse::<i64>() else { return refuse(format!(", got {text}")) };
        self.view.trace_mask.store(mask, Relaxed);
        vec![field("tracemask", mask)]
    }

    /// Returns the response for a caller without permission, or `None` for others.
    fn refusal(&self, name: &str, request: &Request<Incoming>, caller: &Caller) -> Option<Response<Content>> {
        let permission = request.headers().get(AUTHORIZATION).map(|header| {
            let header = String::from_utf8_lossy(header.as_bytes());
            permission(&self.view.database.read(), &header, caller, self.config.allow_anonymous)
        });
        let (status, why) = match permission {
            Some(Permission::Granted) => return None,
            Some(Permission::NotAuthorized) => (StatusCode::FORBIDDEN, "Not authorized"),
            Some(Permission::NotAuthenticated) => (StatusCode::UNAUTHORIZED, "Not authenticated"),
            Some(Permission::Anonymous) => (StatusCode::UNAUTHORIZED, ANONYMOUS),
            None => (StatusCode::UNAUTHORIZED, "Auth info is missing for the command"),
        };
        tracing::warn!(from = %caller.from, command = name, why, "refused a command of the admin server");
        Some(error(status, name, why))
    }

    /// Returns the response if the configuration disables the command.
    fn switched_off(&self, command: &AdminCommand) -> Option<BackupRefusal> {
        let (is_enabled, setting) = if matches!(command.action, Action::Restore) {
            (self.config.restore, "admin.restore.enabled")
        } else {
            (self.config.snapshot, "admin.snapshot.enabled")
        };
        let why = || format!("{} is disabled; set {setting}=true to enable it", command.primary());
        (!is_enabled).then(|| BackupRefusal { status: StatusCode::SERVICE_UNAVAILABLE, why: why(), wait_seconds: None })
    }

    /// Permits a snapshot or restore, or returns why it is refused.
    fn permit(&self, command: &AdminCommand) -> Result<RatePermit, BackupRefusal> {
        let name = command.primary();
        let (limiter, limited) = if matches!(command.action, Action::Restore) {
            (&self.restores, Counter::restore_rate_limited_count)
        } else {
            (&self.snapshots, Counter::snapshot_rate_limited_count)
        };
        if let Some(refusal) = self.switched_off(command) {
            return Err(refusal);
        }
        if !self.config.snapshot_last_zxid {
            let why = format!("{name} needs serializeLastProcessedZxid.enabled=true");
            return Err(BackupRefusal { status: StatusCode::INTERNAL_SERVER_ERROR, why, wait_seconds: None });
        }
        limiter.permit(self.view.clock.now()).map_err(|wait_ms| {
            self.view.metrics.count(limited, 1);
            let seconds = wait_ms.div_ceil(1000);
            let why = format!(
                "another {name} is running or has completed recently; try again in {seconds} s \
                 (admin.rateLimiterIntervalInMS={})",
                self.config.interval_ms
            );
            BackupRefusal { status: StatusCode::TOO_MANY_REQUESTS, why, wait_seconds: Some(seconds) }
        })
    }

    async fn snapshot(
        &self,
        command: &AdminCommand,
        request: &Request<Incoming>,
        caller: &Caller,
    ) -> Response<Content> {
        let permit = match self.permit(command) {
            Ok(permit) => permit,
            Err(refusal) => return refusal.answer(command),
        };
        let is_streamed = parameter(request, "streaming").is_none_or(|text| text.eq_ignore_ascii_case("true"));
        let backups = Arc::clone(&self.backups);
        let is_slow = parameter(request, "slowly").is_some_and(|text| text.eq_ignore_ascii_case("true"));
        let speed = if is_slow { BackgroundSpeed::SlowWrites } else { BackgroundSpeed::Normal };
        let TakenSnapshot { file, bytes, zxid } = match run(permit, move || backups.take(speed)).await {
            Ok(taken) => taken,
            Err(failure) => return self.failed(command, Counter::snapshot_error_count, &failure),
        };
        tracing::info!(to = %caller.from, %zxid, bytes, is_streamed, "took a snapshot for the admin server");
        let mut response = if is_streamed {
            let part = FilePart { file: Arc::new(file), start: 0, end: bytes };
            let mut response = Response::new(Content::files(None, vec![part], self.pace(speed)));
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
            response
        } else {
            document(StatusCode::OK, command, Fields::new())
        };
        let headers = [("last_zxid", zxid.to_string()), ("snapshot_size", bytes.to_string())];
        for (name, value) in headers {
            if let Ok(value) = HeaderValue::from_str(&value) {
                response.headers_mut().insert(HeaderName::from_static(name), value);
            }
        }
        response
    }

    fn pace(&self, speed: BackgroundSpeed) -> BackgroundPace {
        BackgroundPace::new(&self.view.metrics, speed, Instant::now())
    }

    /// Sends what is already on disk.
    async fn download(
        &self,
        command: &AdminCommand,
        request: &Request<Incoming>,
        caller: &Caller,
    ) -> Response<Content> {
        if let Some(refusal) = self.switched_off(command) {
            return refusal.answer(command);
        }
        let pace = |speed| self.pace(speed);
        let answer = if matches!(command.action, Action::TxnLog) {
            txn_log(&self.backups, request, pace).await
        } else {
            snapshot_file(&self.backups, request, pace).await
        };
        answer.unwrap_or_else(|failure| {
            tracing::info!(to = %caller.from, command = command.primary(), %failure, "nothing to download");
            error(failure.status(), command.primary(), &failure.to_string())
        })
    }

    async fn restore(&self, command: &AdminCommand, request: Request<Incoming>, caller: &Caller) -> Response<Content> {
        let permit = match self.permit(command) {
            Ok(permit) => permit,
            Err(refusal) => return refusal.answer(command),
        };
        tracing::info!(from = %caller.from, "received a snapshot restore request, which will replace the database");
        let (reader, pieces, is_whole) = RequestBodyReader::new();
        let backups = Arc::clone(&self.backups);
        let restored = tokio::spawn(run(permit, move || backups.restore(Box::new(reader))));
        let mut body = request.into_body();
        let ended = loop {
            match timeout(self.config.idle, body.frame()).await {
                Ok(None) => break true,
                Ok(Some(Ok(frame))) => {
                    // Trailers are ignored. The send fails if the restore has already failed.
                    if let Ok(piece) = frame.into_data()
                        && pieces.send(piece).await.is_err()
                    {
                        let rest = async { while let Some(Ok(_)) = body.frame().await {} };
                        let _endless = timeout(DRAIN_MAX, rest).await;
                        break false;
                    }
                }
                Ok(Some(Err(_))) | Err(_) => break false,
            }
        };
        is_whole.store(ended, Release);
        drop(pieces);
        match restored.await.unwrap_or_else(|error| Err(BackupCommandError::Failed(error.to_string()))) {
            Ok(zxid) => document(StatusCode::OK, command, vec![field("last_zxid", zxid.0)]),
            Err(failure) => self.failed(command, Counter::restore_error_count, &failure),
        }
    }

    async fn shed_connections(
        &self,
        command: &AdminCommand,
        request: Request<Incoming>,
        caller: &Caller,
    ) -> Response<Content> {
        let read = timeout(self.config.idle, read_percentage(request.into_body())).await;
        let percentage = match read.unwrap_or_else(|_| Err("Request body is required".to_owned())) {
            Ok(percentage) => percentage,
            Err(why) => return document(StatusCode::BAD_REQUEST, command, vec![field("error", why)]),
        };
        let count = shed_connections(&self.view, percentage);
        tracing::info!(from = %caller.from, count, percentage, "closed client connections for the command shed_connections");
        let fields = vec![field("connections_shed", count), field("percentage_requested", percentage)];
        document(StatusCode::OK, command, fields)
    }

    fn failed(&self, command: &AdminCommand, counter: Counter, failure: &BackupCommandError) -> Response<Content> {
        self.view.metrics.count(counter, 1);
        tracing::warn!(command = command.primary(), %failure, "a command of the admin server failed");
        error(failure.status(), command.primary(), &failure.to_string())
    }
}

/// Why a backup is refused.
struct BackupRefusal {
    status: StatusCode,
    why: String,
    /// In how many seconds it is allowed, if only the rate limit is the reason.
    wait_seconds: Option<u64>,
}

impl BackupRefusal {
    fn answer(&self, command: &AdminCommand) -> Response<Content> {
        let mut response = error(self.status, command.primary(), &self.why);
        if let Some(seconds) = self.wait_seconds {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        response
    }
}

/// Runs a snapshot or restore in a dedicated thread. The threads for downloads have a low priority: if other programs kept one of
/// them from running while it holds the lock of the database, all clients would wait.
async fn run<T: Send + 'static>(
    permit: RatePermit,
    act: impl FnOnce() -> Result<T, BackupCommandError> + Send + 'static,
) -> Result<T, BackupCommandError> {
    let (sender, done) = oneshot::channel();
    let work = move || drop(sender.send(permit.run(act)));
    match thread::Builder::new().name("backup".to_owned()).spawn(work) {
        Ok(_detached) => done.await.unwrap_or_else(|error| Err(BackupCommandError::Failed(error.to_string()))),
        Err(error) => Err(BackupCommandError::Failed(format!("cannot start a thread: {error}"))),
    }
}

/// The response of a command: its fields, its name, and `error`, which is null unless the command has set it.
fn document(status: StatusCode, command: &AdminCommand, mut fields: Fields) -> Response<Content> {
    let says_error = fields.iter().any(|(name, _)| name == "error");
    fields.push(field("command", command.primary()));
    if !says_error {
        fields.push(field("error", Json::Null));
    }
    json(status, fields)
}

/// The response if a command was not run. It has the name from the request, which may be unknown.
fn error(status: StatusCode, name: &str, text: &str) -> Response<Content> {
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
