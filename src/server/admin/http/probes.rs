//! `/livez` and `/readyz`, as in Kubernetes and etcd. They are answered from the moment the port is open, also while the server
//! still loads its data.

use hyper::{Method, Request, Response, StatusCode};

use super::super::health::Checks;
use super::super::view::ServerView;
use super::content::Content;
use super::port::{not_allowed, reply};

/// The response, if the request is for one of the two. `view` is missing while the server loads its data.
pub(super) fn answer<B>(request: &Request<B>, view: Option<&ServerView>) -> Option<Response<Content>> {
    let checks = match request.uri().path() {
        "/livez" => Checks::live(view),
        "/readyz" => Checks::ready(view),
        _ => return None,
    };
    if ![Method::GET, Method::HEAD].contains(request.method()) {
        return Some(not_allowed("GET, HEAD"));
    }
    let query = request.uri().query().unwrap_or_default();
    let verbose = form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name == "verbose");
    let status = if checks.passed() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    Some(reply(status, Some("text/plain; charset=utf-8"), checks.text(verbose)))
}
