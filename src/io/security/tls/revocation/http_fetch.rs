//! Fetches CRLs and OCSP responses from the URLs in a certificate. Only plain `http` is used, since the responses are signed.
//! Redirects and proxies are not: a server must not be sent to addresses that the CA has not named.

use std::error::Error;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::Uri;
use jiff::fmt::rfc2822;
use reqwest::header::{CONTENT_TYPE, DATE, HeaderMap, HeaderValue, IF_MODIFIED_SINCE, LAST_MODIFIED};
use reqwest::redirect::Policy;
use reqwest::{Body, Client, StatusCode, Url};

use crate::sockets::resolve::CachingResolver;

/// A file up to this size is downloaded every time, because a new version may have kept the modification time of the old one.
const ALWAYS_DOWNLOADED_BYTES_MAX: usize = 1 << 20;
/// A file that is younger than this may change again without getting another `Last-Modified` (RFC 7232, section 2.2.2).
const SETTLED_AFTER_S: i64 = 60;

/// What to request from a URL.
pub(super) enum FetchRequest {
    /// A file, unless it still has this modification time.
    File { unless: Option<HeaderValue> },
    /// The status of a certificate: an encoded OCSP request.
    Ocsp(Vec<u8>),
}

/// A response with status 200 or 304.
pub(super) enum FetchResponse {
    New {
        body: Bytes,
        /// The modification time to send with the next request; `None` if the file is to be downloaded again.
        modified: Option<HeaderValue>,
    },
    /// The file has not changed.
    Unchanged,
}

/// Sends the request and reads the response, whose body must not be larger than `bytes_max`. The caller limits the time.
///
/// # Errors
/// What went wrong, worded for the log.
pub(super) async fn fetch(address: &str, request: FetchRequest, bytes_max: usize) -> Result<FetchResponse, String> {
    let url = http_url(address).ok_or("only valid URLs that begin with http:// are supported")?;
    let client = client().map_err(|error| root_cause(&error))?;
    let request = match request {
        FetchRequest::File { unless: Some(modified) } => client.get(url).header(IF_MODIFIED_SINCE, modified),
        FetchRequest::File { unless: None } => client.get(url),
        FetchRequest::Ocsp(body) => client.post(url).header(CONTENT_TYPE, "application/ocsp-request").body(body),
    };
    let response = request.send().await.map_err(|error| {
        let what = if error.is_connect() { "cannot connect" } else { "the HTTP request failed" };
        format!("{what}: {}", root_cause(&error))
    })?;
    match response.status() {
        StatusCode::OK => {}
        StatusCode::NOT_MODIFIED => return Ok(FetchResponse::Unchanged),
        status if status.is_redirection() => return Err(format!("HTTP status {status}; zkd follows no redirects")),
        status => return Err(format!("HTTP status {status}")),
    }
    let modified = settled_modification_time(response.headers());
    match Limited::new(Body::from(response), bytes_max).collect().await {
        Ok(body) => {
            let body = body.to_bytes();
            let modified = if body.len() > ALWAYS_DOWNLOADED_BYTES_MAX { modified } else { None };
            Ok(FetchResponse::New { body, modified })
        }
        Err(error) => Err(format!("cannot read a response of at most {bytes_max} bytes: {}", root_cause(&*error))),
    }
}

/// `Last-Modified`, if the web server's own clock shows that any later version will have a later one.
fn settled_modification_time(headers: &HeaderMap) -> Option<HeaderValue> {
    let seconds = |value: &HeaderValue| Some(rfc2822::parse(value.to_str().ok()?).ok()?.timestamp().as_second());
    let modified = headers.get(LAST_MODIFIED)?;
    let age_s = seconds(headers.get(DATE)?)? - seconds(modified)?;
    (age_s >= SETTLED_AFTER_S).then(|| modified.clone())
}

/// Parses an `http` URL, and removes any user name and password, which reqwest would send.
fn http_url(address: &str) -> Option<Url> {
    // `Url` alone repairs malformed input: it would take `http:/list` for the host `list`.
    let uri: Uri = address.parse().ok()?;
    uri.host().filter(|_| uri.scheme_str() == Some("http"))?;
    let mut url = Url::parse(address).ok()?;
    url.set_username("").ok()?;
    url.set_password(None).ok()?;
    Some(url)
}

/// A client for a single request. Requests are rare and come from several runtimes, so no connection is kept. The empty trust
/// store keeps reqwest from loading the system's CA certificates, which is slow and fails on a host that has none.
fn client() -> reqwest::Result<Client> {
    let builder = Client::builder().no_proxy().redirect(Policy::none()).tls_certs_only([]).pool_max_idle_per_host(0);
    // reqwest's default would end a stalled connection before the caller's time limit.
    crate::platform::without_unacknowledged_timeout(builder).dns_resolver(CachingResolver).build()
}

/// The innermost error, which has the details. The outer ones only name reqwest's layers.
fn root_cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
