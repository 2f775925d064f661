//! The web console at `/`: its files, and the JSON that its scripts request below `/console/`.
//!
//! The console reads and changes data as a client of this server, with the address, the certificate and the login of its user. So
//! ACLs, quotas and the audit log apply as at the client port. Sessions, traces and actions are routes of the members' admin
//! servers. Without a login, the console shows nothing about clients or znodes.

pub(super) mod acl;
mod assets;
pub(super) mod children;
pub(super) mod data;
mod error;
mod logins;
pub(super) mod relay;
pub(super) mod reports;
pub(super) mod search;
mod seen;
pub(super) mod subtree;

use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, COOKIE, HOST, HeaderValue};
use hyper::{HeaderMap, Request, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;
use zkd_client::admin_api::http_client::Credentials;
use zkd_core::config::ConsoleAccess;

pub(super) use self::logins::ConsoleLogin;
pub use self::logins::ConsoleLogins;
use self::logins::LoginCredentials;
use self::reports::MemberReports;
use super::super::api_error::{ApiError, ApiResult};
use super::super::json::field;
use super::content::Content;
use super::downloads::set_header;
use super::port::{Caller, not_allowed, not_found, parameter, reply};
use super::rights::{Proof, Rights, Visitor};
use super::routes::{AdminRoute, HttpCall, HttpResult, Methods};
use super::server::{Admin, document};

/// The longest request without the data of a znode, bytes.
const REQUEST_BYTES_MAX: usize = 256 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A scan of the tree releases its lock and the admin server's thread after this number of znodes.
const ZNODES_AT_ONCE: usize = 1000;
const TOKEN: &str = "x-console-token";
const COOKIE_PREFIX: &str = "zkd_console_";
const NOT_NAMED: &str = "The name or the password is wrong, or the configuration does not name this user. Run `zkd console` on this \
    server's host for a link that logs you in, or add admin.operators=digest:NAME:HASH to the configuration.";

/// Headers of every response. They forbid content from other hosts, inline scripts and styles, and frames of other sites.
const HEADERS: [(&str, &str); 6] = [
    ("cache-control", "no-store"),
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
];

/// The console of a server.
#[derive(Default)]
pub(super) struct Console {
    pub(super) logins: Arc<ConsoleLogins>,
    reports: MemberReports,
    /// Held while the members' lists of sessions are collected. Each can take megabytes, so one request at a time has them.
    session_lists: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum LoginRequest {
    Password { name: String, password: String },
    Link { token: String },
}

/// Who is logged in, and what the console may do.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Access {
    user: Option<String>,
    token: Option<String>,
    member: Option<i64>,
    is_writable: bool,
    may_read: bool,
    may_write: bool,
    may_operate: bool,
    read_refusal: Option<String>,
    operate_refusal: Option<String>,
    data_bytes_max: usize,
}

/// Answers a request for `/` or something below `/console/`.
pub(super) async fn answer(admin: &Admin, request: Request<Incoming>, caller: &Caller) -> Response<Content> {
    let name = request.uri().path().strip_prefix("/console/").unwrap_or("index.html");
    let route = AdminRoute::find(name, true).filter(|route| route.methods.allow(request.method()));
    let mut response = match (assets::find(name), route) {
        _ if admin.config.console == ConsoleAccess::Off => not_found(),
        (Some((kind, text)), _) if Methods::Get.allow(request.method()) => reply(StatusCode::OK, Some(kind), text),
        (Some(_), _) => not_allowed("GET, HEAD"),
        (None, None) => not_found(),
        (None, Some(route)) => {
            // A new login must not inherit the rights of an earlier one.
            let headers = if name == "login" { &HeaderMap::new() } else { request.headers() };
            let visitor = visitor_of(admin, headers, caller).await;
            let failed = |error: ApiError| {
                reply(error.status, Some("application/json"), json!({ "error": error.text }).to_string())
            };
            admin.run(route, &visitor, request).await.unwrap_or_else(failed)
        }
    };
    HEADERS.into_iter().for_each(|(name, value)| set_header(&mut response, name, value));
    response
}

/// The sender of a request, with the login in its cookie. A login ends when the configuration no longer names its user.
async fn visitor_of(admin: &Admin, headers: &HeaderMap, caller: &Caller) -> Visitor {
    let logins = &admin.console.logins;
    let login = login_ids(headers).find_map(|id| logins.find(id));
    if let Some(login) = login {
        let mut visitor = login.credentials.visitor(&admin.view, caller).await;
        if visitor.is_named {
            let has_token = headers.get(TOKEN).is_some_and(|token| *token == login.token);
            visitor.login = Some((login, has_token));
            return visitor;
        }
        logins.remove(&login);
    }
    Visitor::new(&admin.view, Proof { caller: caller.clone(), header: None }).await
}

pub(super) async fn session(HttpCall { admin, visitor, .. }: HttpCall<'_>) -> HttpResult {
    let (login, is_writable) = (visitor.console_login().ok(), visitor.check_writable().is_ok());
    let [reading, operating] = [Rights::ReadZnodes, Rights::Operator].map(|rights| visitor.check(rights));
    respond(Access {
        user: login.map(|login| login.user.clone()),
        token: login.map(|login| login.token.clone()),
        member: admin.view.info.my_id.map(|me| me.0),
        is_writable,
        may_read: reading.is_ok(),
        may_write: reading.is_ok() && is_writable,
        may_operate: operating.is_ok(),
        read_refusal: login.and_then(|_| reading.err()).map(|refusal| refusal.text),
        operate_refusal: login.and_then(|_| operating.err()).map(|refusal| refusal.text),
        data_bytes_max: data::data_bytes_max(&admin.view),
    })
}

pub(super) async fn log_in(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (from, cookie) = (visitor.from, cookie_name(admin, request.headers()));
    let logged_in = add_login(admin, &visitor.proof.caller, request).await;
    let (id, user) = logged_in.inspect_err(|failure| {
        tracing::warn!(%from, reason = failure.text, "console login failed");
    })?;
    tracing::info!(%from, user, "a user logged in to the console");
    let mut response = respond(json!({}))?;
    set_header(&mut response, "set-cookie", &format!("{cookie}={id}; Path=/; HttpOnly; SameSite=Strict"));
    Ok(response)
}

/// Returns the id of the new login, and its user.
async fn add_login(admin: &Admin, browser: &Caller, request: Request<Incoming>) -> ApiResult<(String, String)> {
    let logins = &admin.console.logins;
    let credentials = match body(request).await? {
        LoginRequest::Password { name, .. } if name.is_empty() || name.contains(':') => {
            return Err(ApiError::invalid("The name must not be empty or contain a colon."));
        }
        LoginRequest::Password { name, password } => {
            LoginCredentials { password: Some(Credentials::digest(&name, &password)), issuer: None }
        }
        LoginRequest::Link { token } => {
            let used_up =
                "This link has expired, was used before, or is for another server. `zkd console` prints a new one.";
            LoginCredentials::of_link(
                logins.take_link(&token, Instant::now()).ok_or_else(|| ApiError::forbidden(used_up))?,
            )
        }
    };
    let Visitor { is_named: true, user, .. } = credentials.visitor(&admin.view, browser).await else {
        return Err(ApiError::forbidden(NOT_NAMED));
    };
    Ok((logins.add(user.clone(), credentials).map_err(no_random_numbers)?, user))
}

/// The command `console_link`.
pub(super) async fn link(HttpCall { admin, route, visitor, .. }: HttpCall<'_>) -> HttpResult {
    if admin.config.console == ConsoleAccess::Off {
        return Err(ApiError::refused("this server has admin.console=off"));
    }
    if admin.config.command_url.is_empty() {
        return Err(ApiError::refused("this server has no console, because admin.commandURL=/ takes its URL"));
    }
    let token = admin.console.logins.add_link(visitor.proof.clone(), Instant::now()).map_err(no_random_numbers)?;
    Ok(document(StatusCode::OK, route, vec![field("token", token)]))
}

fn no_random_numbers(error: std::io::Error) -> ApiError {
    ApiError::failed(format!("Cannot get random numbers from the operating system: {error}"))
}

pub(super) async fn log_out(call: HttpCall<'_>) -> HttpResult {
    call.admin.console.logins.remove(call.visitor.console_login()?);
    respond(json!({}))
}

pub(super) fn respond(body: impl Serialize) -> HttpResult {
    Ok(reply(StatusCode::OK, Some("application/json"), json!(body).to_string()))
}

fn path_parameter(request: &Request<Incoming>) -> String {
    parameter(request, "path").unwrap_or_else(|| "/".to_owned())
}

fn log_change(route: &AdminRoute, visitor: &Visitor, path: &str) {
    let user = visitor.console_login().ok().map(|login| &login.user);
    tracing::info!(from = %visitor.from, user, change = route.primary(), ?path, "change requested through the console");
}

async fn body<T: DeserializeOwned>(request: Request<Incoming>) -> ApiResult<T> {
    let too_long = || {
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, format!("The request is longer than {REQUEST_BYTES_MAX} bytes."))
    };
    limited_body(request, REQUEST_BYTES_MAX).await?.ok_or_else(too_long)
}

/// Reads a JSON body; `None` if it is too long. Other sites cannot send this content type without the server's consent.
async fn limited_body<T: DeserializeOwned>(request: Request<Incoming>, bytes_max: usize) -> ApiResult<Option<T>> {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.split(';').next().map(str::trim) != Some("application/json") {
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "Expected JSON."));
    }
    let mut body = request.into_body();
    let read = async {
        match Limited::new(&mut body, bytes_max).collect().await {
            Ok(whole) => return Ok(Some(whole.to_bytes())),
            Err(error) if error.is::<LengthLimitError>() => {}
            Err(_) => return Err(()),
        }
        // A client that is still sending does not read the response.
        while let Some(Ok(_)) = body.frame().await {}
        Ok(None)
    };
    let Ok(Ok(text)) = timeout(REQUEST_TIMEOUT, read).await else {
        return Err(ApiError::invalid("The request is incomplete."));
    };
    text.map(|text| serde_json::from_slice(&text).map_err(|error| ApiError::invalid(error.to_string()))).transpose()
}

/// Browsers keep cookies by host, whatever the port. So each console needs a name of its own, also behind tunnels and proxies.
fn cookie_name(admin: &Admin, headers: &HeaderMap) -> String {
    let mut name = crc32fast::Hasher::new();
    name.update(headers.get(HOST).map(HeaderValue::as_bytes).unwrap_or_default());
    name.update(&admin.config.port.to_be_bytes());
    name.update(&admin.view.info.my_id.unwrap_or_default().0.to_be_bytes());
    format!("{COOKIE_PREFIX}{:08x}", name.finalize())
}

/// The logins that the browser has at all consoles on this host.
fn login_ids(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let cookies = headers.get_all(COOKIE).iter().filter_map(|header| header.to_str().ok());
    let pairs = cookies.flat_map(|header| header.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.filter(|(name, _)| name.starts_with(COOKIE_PREFIX)).map(|(_, id)| id)
}

#[cfg(test)]
mod tests;
