//! The web console at `/`: its files, and the JSON that its scripts request below `/console/`.
//!
//! The console reads and changes data as a client of this server, with the address, the certificate and the login of its user. So
//! ACLs, quotas and the audit log apply as at the client port. Sessions, traces and actions are routes of the members' admin
//! servers. Without a login, the console shows nothing about clients or znodes.

pub(super) mod acl;
mod assets;
pub(super) mod data;
mod error;
mod logins;
pub(super) mod relay;
pub(super) mod reports;
pub(super) mod search;
pub(super) mod subtree;

use std::time::Duration;

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, COOKIE};
use hyper::{Request, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::timeout;
use zkd_client::admin_api::http_client::Credentials;
use zkd_core::config::ConsoleAccess;

pub(super) use self::logins::ConsoleLogin;
use self::logins::{Logins, digest_identities};
use self::reports::MemberReports;
use super::super::api_error::{ApiError, ApiResult};
use super::content::Content;
use super::downloads::set_header;
use super::port::{Caller, not_allowed, not_found, parameter, reply};
use super::rights::{Rights, Visitor};
use super::routes::{AdminRoute, HttpCall, HttpResult, Methods};
use super::server::Admin;

/// The longest request without the data of a znode, bytes.
const REQUEST_BYTES_MAX: usize = 256 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const TOKEN: &str = "x-console-token";
const COOKIE_NAME: &str = "zkd_console";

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
    logins: Logins,
    reports: MemberReports,
}

#[derive(Deserialize)]
struct LoginRequest {
    name: String,
    password: String,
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
            let login = cookie(&request).and_then(|id| admin.console.logins.find(&id));
            let header = login.as_ref().map(|login| login.credentials.header());
            let mut visitor = Visitor::new(&admin.view, &admin.config, caller, header.as_deref()).await;
            let has_token =
                login.as_ref().zip(request.headers().get(TOKEN)).is_some_and(|(login, token)| *token == login.token);
            visitor.login = login.map(|login| (login, has_token));
            let failed = |error: ApiError| {
                reply(error.status, Some("application/json"), json!({ "error": error.text }).to_string())
            };
            admin.run(route, &visitor, request).await.unwrap_or_else(failed)
        }
    };
    HEADERS.into_iter().for_each(|(name, value)| set_header(&mut response, name, value));
    response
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
    let logged_in = body(request).await.and_then(|LoginRequest { name, password }| {
        if name.is_empty() || name.contains(':') {
            return Err(ApiError::invalid("The name must not be empty or contain a colon."));
        }
        let (credentials, auth) = (Credentials::digest(&name, &password), admin.view.database.read().auth().clone());
        let proven = digest_identities(&auth, &credentials.data)
            .filter(|all| auth.admits(all) || auth.admits(&visitor.identities));
        let proven =
            proven.ok_or_else(|| ApiError::forbidden("This server does not accept digest logins from clients."))?;
        if proven.iter().any(|one| auth.is_wrong_password(one)) {
            return Err(ApiError::forbidden("The password is wrong."));
        }
        let no_id = |error| ApiError::failed(format!("Cannot get random numbers from the operating system: {error}"));
        Ok((admin.console.logins.add(name.clone(), credentials).map_err(no_id)?, name))
    });
    let from = visitor.from;
    let (id, user) = logged_in.inspect_err(|failure| {
        tracing::warn!(%from, reason = failure.text, "console login failed");
    })?;
    tracing::info!(%from, user, "a user logged in to the console");
    let mut response = respond(json!({}))?;
    set_header(&mut response, "set-cookie", &format!("{COOKIE_NAME}={id}; Path=/; HttpOnly; SameSite=Strict"));
    Ok(response)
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

fn cookie(request: &Request<Incoming>) -> Option<String> {
    let cookies = request.headers().get_all(COOKIE).iter().filter_map(|header| header.to_str().ok());
    let mut pairs = cookies.flat_map(|header| header.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(name, _)| *name == COOKIE_NAME).map(|(_, id)| id.to_owned())
}

#[cfg(test)]
mod tests;
