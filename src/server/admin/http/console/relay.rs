//! Runs a route of the admin server on several members for a user, and merges what they report into one response. A browser opens
//! too few connections to have one for each member.
//!
//! Each line of the response is a JSON object with `member`, and `progress`, `item`, `result` or `error`. The line `{}` only shows
//! that this server is alive. A last line with `merged` has the combined lists of all members, or the verdict on a rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::sync::mpsc::{self, Sender};
use tokio::time::interval;
use zkd_client::admin_api::access::AccessList;
use zkd_client::admin_api::http_client::{ActionEvent, AdminError, Connector};
use zkd_client::admin_api::overview::{Member, Overview};
use zkd_client::admin_api::parameters::{Parameters, read};
use zkd_client::admin_api::rebalance::{RebalancePasses, RebalanceVerdict};
use zkd_client::admin_api::{Action, AppList, ListAccess, ListApps, ListSessions, Rebalance, Rebalanced};

use super::super::super::actions::line;
use super::super::super::view::ServerView;
use super::super::actions::{JSON_LINES, prepare};
use super::super::routes::RouteHandler;
use super::reports::admin_url;
use super::{AdminRoute, ApiError, Content, HttpCall, HttpResult, Methods, Rights, Visitor, body, reply};

/// Only a write shows that the browser has left, which is how its user stops an action.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// How long another member may be silent. One that runs an action sends a line every second.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// How many lines wait for a slow browser.
const LINES_MAX: usize = 1024;

/// What the page asks for. It names members by id, so a password goes only to addresses that members have announced.
#[derive(Deserialize)]
struct RelayRequest {
    route: String,
    calls: Vec<MemberCall>,
}

#[derive(Deserialize)]
struct MemberCall {
    /// `None` for a standalone server.
    member: Option<i64>,
    parameters: BTreeMap<String, String>,
}

pub(in super::super) async fn act(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let (view, RelayRequest { route, calls }) = (&admin.view, body(request).await?);
    if calls.iter().map(|call| call.member).collect::<BTreeSet<_>>().len() < calls.len() {
        return Err(ApiError::invalid("A member is named twice."));
    }
    let route = AdminRoute::find(&route, false).filter(|route| matches!(route.handler, RouteHandler::Action(_)));
    let route = route.ok_or_else(|| ApiError::invalid("There is no such action."))?;
    let permitted = if route.methods == Methods::Post { visitor.check_writable() } else { Ok(()) };
    if let Err(refusal) = permitted.and_then(|()| visitor.check(Rights::Operator)) {
        route.log_refusal(view, visitor, &refusal);
        // To the page, 401 means that its login has ended.
        return Err(ApiError::forbidden(refusal.text));
    }
    let calls: Vec<_> = calls.into_iter().map(|call| (call.member, Parameters::from_iter(call.parameters))).collect();
    let changes = route.methods == Methods::Post && calls.iter().any(|(_, all)| read(all, "dry_run") != Ok(true));
    // Other members see only this server's address.
    if changes {
        tracing::info!(from = %visitor.from, user = visitor.user, action = route.primary(), "action requested through the console");
    }
    let overview = admin.console.reports.members(view).await;
    let connector = Connector { timeout: Some(SILENCE_MAX), ..visitor.console_login()?.connector(view) };
    let (lines, rest) = mpsc::channel(LINES_MAX);
    let session_lists = Arc::clone(&admin.console.session_lists);
    let relay =
        Relay { view: view.clone(), overview, route, visitor: visitor.clone(), connector, lines, session_lists };
    // When the response is dropped, the members see their caller disconnect.
    tokio::spawn(async move {
        tokio::select! {
            () = relay.run(&calls) => {}
            () = heartbeat(&relay.lines) => {}
            _ = relay.visitor.loses(&relay.view, Rights::Operator), if !changes => {}
            () = relay.lines.closed() => {}
        }
    });
    Ok(reply(StatusCode::OK, Some(JSON_LINES), "").map(|_| Content::Lines { first: None, rest }))
}

/// A request of a user whose rights this server has checked. The other members check the login again.
struct Relay {
    view: ServerView,
    overview: Arc<Overview>,
    route: &'static AdminRoute,
    visitor: Visitor,
    connector: Connector,
    lines: Sender<Bytes>,
    session_lists: Arc<Mutex<()>>,
}

impl Relay {
    async fn run(&self, calls: &[(Option<i64>, Parameters)]) {
        let Some((_, parameters)) = calls.first() else { return };
        if self.route.primary() == Rebalance::NAME {
            let _gone = self.lines.send(line(&json!({ "merged": self.rebalance(calls).await }))).await;
            return;
        }
        let lists_sessions = self.route.primary() == ListSessions::NAME;
        let _turn = if lists_sessions { Some(self.session_lists.lock().await) } else { None };
        let results = join_all(calls.iter().map(|(id, parameters)| self.call(*id, parameters))).await;
        if lists_sessions && let Ok(request) = ListSessions::read(parameters) {
            let merged =
                request.merge(results.into_iter().filter_map(|(_, list)| serde_json::from_value(list.ok()?).ok()));
            let _gone = self.lines.send(line(&json!({ "merged": merged }))).await;
        } else if self.route.primary() == ListApps::NAME {
            let merged =
                AppList::merge(results.into_iter().filter_map(|(_, list)| serde_json::from_value(list.ok()?).ok()));
            let _gone = self.lines.send(line(&json!({ "merged": merged }))).await;
        } else if self.route.primary() == ListAccess::NAME {
            let read =
                |(id, list): (_, Result<_, _>)| (id, list.ok().and_then(|list| serde_json::from_value(list).ok()));
            let merged = AccessList::merge(results.into_iter().map(read).collect());
            let _gone = self.lines.send(line(&json!({ "merged": merged }))).await;
        }
    }

    /// Calls only the members that have too many clients, as often as `zkd rebalance` would.
    async fn rebalance(&self, calls: &[(Option<i64>, Parameters)]) -> RebalanceVerdict {
        let is_dry_run = calls.iter().all(|(_, parameters)| read(parameters, "dry_run") == Ok(true));
        let before = self.view.peers.overview(&self.view).await;
        let mut passes = match RebalancePasses::new(&before, is_dry_run) {
            Ok(passes) => passes,
            Err(message) => return RebalanceVerdict { message, even: false, lost: 0, is_success: false },
        };
        let mut after = Arc::clone(&before);
        while let Some(members) = passes.next(&after) {
            let results = join_all(members.iter().map(|member| self.rebalance_member(member.id, calls))).await;
            members.into_iter().zip(results).for_each(|(member, result)| passes.note(member, result));
            after = self.view.peers.overview(&self.view).await;
        }
        passes.verdict(&before, &after)
    }

    async fn rebalance_member(
        &self,
        id: Option<i64>,
        calls: &[(Option<i64>, Parameters)],
    ) -> Result<Rebalanced, String> {
        let planned = calls.iter().find(|(named, _)| *named == id);
        let (_, parameters) = planned.ok_or("it was not a member when this dialog was opened")?;
        serde_json::from_value(self.call(id, parameters).await.1?).map_err(|error| error.to_string())
    }

    async fn call(&self, id: Option<i64>, parameters: &Parameters) -> (Option<i64>, Result<Value, String>) {
        let outcome = match self.overview.members.iter().find(|member| member.id == id) {
            None => Err("It is not a member of this ensemble.".to_owned()),
            Some(member) if member.named => self.run_here(id, parameters.clone()).await,
            Some(member) => self.forward(member, parameters).await,
        };
        let last = match &outcome {
            Ok(result) => json!({ "member": id, "message": result["message"], "result": result }),
            Err(error) => json!({ "member": id, "error": error }),
        };
        let _gone = self.lines.send(line(&last)).await;
        (id, outcome)
    }

    async fn run_here(&self, id: Option<i64>, parameters: Parameters) -> Result<Value, String> {
        let (sender, mut reported) = mpsc::channel(LINES_MAX);
        // In a task of its own, the action goes on if the browser disconnects.
        let running = tokio::spawn(
            prepare(&self.view, self.route, &self.visitor, parameters, sender).map_err(|error| error.text)?,
        );
        while let Some(text) = reported.recv().await {
            if let Ok(Value::Object(mut fields)) = serde_json::from_slice(&text) {
                fields.insert("member".to_owned(), json!(id));
                let _gone = self.lines.send(line(&fields)).await;
            }
        }
        running.await.map_err(|error| error.to_string())?.map_err(|error| error.text)
    }

    async fn forward(&self, member: &Member, parameters: &Parameters) -> Result<Value, String> {
        let (url, lines) = (admin_url(member)?, &self.lines);
        if self.connector.withholds_password(url) {
            let refusal =
                "Its admin server has no HTTPS, so your password was not sent. Set admin.forceHttps=true there.";
            return Err(refusal.to_owned());
        }
        let mut dropped = 0_u64;
        let pass_on = |event| match event {
            ActionEvent::Progress(text) => {
                drop(lines.try_send(line(&json!({ "member": member.id, "progress": text }))))
            }
            ActionEvent::Item(item) => {
                dropped += u64::from(lines.try_send(line(&json!({ "member": member.id, "item": item }))).is_err());
            }
        };
        let outcome = self.connector.act((url, member.id), self.route.primary(), parameters, pass_on).await;
        if dropped > 0 {
            let _gone = lines
                .send(line(&json!({ "member": member.id, "item": { "kind": "dropped", "count": dropped } })))
                .await;
        }
        outcome.map_err(|error| match error {
            AdminError::Refused { status, .. } if [401, 403].contains(&status.as_u16()) => {
                "It does not accept your login from this server. Log in as the superuser, or as a user in admin.operators."
                    .to_owned()
            }
            error => error.to_string(),
        })
    }
}

async fn heartbeat(lines: &Sender<Bytes>) {
    let mut ticks = interval(HEARTBEAT);
    loop {
        ticks.tick().await;
        let _full = lines.try_send(Bytes::from_static(b"{}\n"));
    }
}
