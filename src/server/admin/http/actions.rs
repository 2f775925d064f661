//! Runs an authorised action: its parameters, the audit log, and its response.
//!
//! The response has one JSON object per line: any number with `progress` or `item`, and a last one with `command` and `error`. An
//! action that ends before it has reported anything determines the HTTP status. Otherwise the status is 200.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use serde_json::{Map, Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{interval, timeout};
use zkd_client::admin_api::parameters::{Parameters, read};
use zkd_core::events::Event;

use super::super::actions::{ActionCall, line};
use super::super::api_error::{ApiError, ApiResult};
use super::super::view::ServerView;
use super::audit::{Audit, AuditResult};
use super::content::Content;
use super::port::reply;
use super::rights::Visitor;
use super::routes::{AdminRoute, Methods, RouteHandler};

/// The maximum size of a request's body, bytes.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the head of the response waits for the action's first line. The safety checks take less time.
const HEAD_DELAY_MAX: Duration = Duration::from_secs(3);
/// An empty line at this interval shows the caller that the server is alive, and the server that the caller is gone.
const HEARTBEAT: Duration = Duration::from_millis(250);
/// How many lines wait for a slow caller.
const LINES_MAX: usize = 256;
pub(super) const JSON_LINES: &str = "application/x-ndjson";

pub(super) async fn answer(
    view: &ServerView,
    route: &'static AdminRoute,
    visitor: &Visitor,
    request: Request<Incoming>,
) -> Response<Content> {
    let (sender, mut lines) = mpsc::channel(LINES_MAX);
    let work = match parameters(request).await.and_then(|all| prepare(view, route, visitor, all, sender.clone())) {
        Ok(work) => work,
        Err(error) => {
            route.log(view, visitor, &[], AuditResult::Ended { is_success: false });
            return reply(error.status, Some(JSON_LINES), last_line(route, Err(error)));
        }
    };
    let (status_sender, mut status) = oneshot::channel();
    tokio::spawn(async move {
        let result = tokio::select! {
            result = work => result,
            never = heartbeat(&sender) => never,
        };
        let _too_late = status_sender.send(result.as_ref().map_or_else(|error| error.status, |_| StatusCode::OK));
        let _gone = sender.send(last_line(route, result)).await;
    });
    let first = async {
        loop {
            match lines.recv().await {
                Some(line) if line == "\n" => {}
                line => break line,
            }
        }
    };
    let first = timeout(HEAD_DELAY_MAX, first).await.ok().flatten();
    let status = status.try_recv().unwrap_or(StatusCode::OK);
    let mut response = Response::new(Content::Lines { first, rest: lines });
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON_LINES));
    response
}

/// Checks the parameters, and returns the work. Every route accepts `myid`, which names the server that the caller means to reach.
pub(super) fn prepare(
    view: &ServerView,
    route: &'static AdminRoute,
    visitor: &Visitor,
    mut parameters: Parameters,
    lines: mpsc::Sender<Bytes>,
) -> ApiResult<BoxFuture<'static, ApiResult>> {
    let RouteHandler::Action(prepare) = route.handler else {
        return Err(ApiError::invalid("There is no such action."));
    };
    let own = view.info.my_id.map(|me| me.0.to_string());
    if let Some((_, meant)) = parameters.iter().find(|(name, id)| name == "myid" && Some(id) != own.as_ref()) {
        let own = own.map_or_else(|| "a standalone server".to_owned(), |id| format!("server {id}"));
        let text = format!("this request is for server {meant}, but it has reached {own}; nothing was done");
        return Err(ApiError { status: StatusCode::MISDIRECTED_REQUEST, text });
    }
    parameters.retain(|(name, _)| name != "myid");
    let call = ActionCall { view: view.clone(), user: visitor.user.clone(), ip: visitor.ip, lines };
    let work = prepare(call, &parameters).map_err(ApiError::invalid)?;
    let (view, visitor, is_real) = (view.clone(), visitor.clone(), read(&parameters, "dry_run") != Ok(true));
    Ok(Box::pin(async move {
        if is_real {
            route.log(&view, &visitor, &parameters, AuditResult::Invoked);
        }
        // A change goes on, because it may be the one that ends the caller's rights.
        let result = tokio::select! {
            result = work => result,
            refusal = visitor.loses(&view, route.rights), if route.methods != Methods::Post => Err(refusal),
        };
        route.log(&view, &visitor, &parameters, AuditResult::Ended { is_success: result.is_ok() });
        if is_real {
            report_change(route, &visitor, read::<String>(&parameters, "id").ok().as_deref(), &result);
        }
        result
    }))
}

fn report_change(route: &AdminRoute, visitor: &Visitor, id: Option<&str>, result: &ApiResult) {
    let Audit::Change(request, may_quote) = route.audit else { return };
    let result = result.as_ref().map(|done| done["message"].as_str().unwrap_or_default()).map_err(|error| &*error.text);
    let summary = &match result.map(|message| message.lines().next().filter(|_| may_quote)) {
        Ok(Some(outcome)) => format!("handled an operator's request to {request}. {outcome}"),
        Ok(None) => format!("handled an operator's request to {request}"),
        Err(_) => format!("did not complete an operator's request to {request}; its log says why"),
    };
    Event::ActionEnded { action: route.primary(), id, user: &visitor.user, from: visitor.ip, result, summary }.report();
}

async fn heartbeat(lines: &mpsc::Sender<Bytes>) -> ApiResult {
    let mut ticks = interval(HEARTBEAT);
    ticks.tick().await;
    loop {
        ticks.tick().await;
        let _full = lines.try_send(Bytes::from_static(b"\n"));
    }
}

fn last_line(route: &AdminRoute, result: ApiResult) -> Bytes {
    let (mut fields, error) = match result {
        Ok(Value::Object(fields)) => (fields, None),
        Ok(_) => (Map::new(), None),
        Err(error) => (Map::new(), Some(error.text)),
    };
    fields.extend([("command".to_owned(), json!(route.primary())), ("error".to_owned(), json!(error))]);
    line(&fields)
}

/// The parameters in the query, and those in the body as a form or a JSON object.
async fn parameters(request: Request<Incoming>) -> ApiResult<Parameters> {
    let mut all: Vec<_> =
        form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes()).into_owned().collect();
    let read = timeout(BODY_TIMEOUT, Limited::new(request.into_body(), BODY_BYTES_MAX).collect()).await;
    let Ok(Ok(body)) = read else {
        return Err(ApiError::invalid(format!(
            "the request's body is incomplete, or longer than {BODY_BYTES_MAX} bytes"
        )));
    };
    let body = body.to_bytes();
    match body.trim_ascii() {
        body if body.starts_with(b"{") => {
            let fields: Map<String, Value> =
                serde_json::from_slice(body).map_err(|error| ApiError::invalid(format!("invalid JSON: {error}")))?;
            let text = |value: Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            all.extend(
                fields.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| (name, text(value))),
            );
        }
        body => all.extend(form_urlencoded::parse(body).into_owned()),
    }
    Ok(all)
}
