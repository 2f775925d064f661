//! What all members report, collected by this server: the browser may not be able to reach the others.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::timeout;
use zkd_client::admin_api::http_client::{AdminUrl, Connector};
use zkd_client::admin_api::overview::{Member, Overview};
use zkd_client::admin_api::top::merge;

use super::super::super::json::Json;
use super::super::super::path_reader::PathReader;
use super::super::super::view::ServerView;
use super::super::super::{history, top};
use super::{Admin, HttpCall, HttpResult, Rights, parameter, respond};

/// The members are asked at most once in this time, however many browsers there are.
const AGE_MAX: Duration = Duration::from_secs(1);
/// The list of members that are asked for a report may be this old. A page that shows a report keeps it fresher.
const MEMBERS_AGE_MAX: Duration = Duration::from_secs(5);
/// A member that takes longer is left out, so that the page gets the others.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// A value that takes time to get. Callers that come meanwhile share it.
struct SharedReport<T> {
    /// The last value, and when it was complete.
    latest: parking_lot::Mutex<Option<(Instant, Arc<T>)>>,
    /// Held while a new one is loaded.
    loading: Mutex<()>,
}

impl<T> Default for SharedReport<T> {
    fn default() -> Self {
        Self { latest: parking_lot::Mutex::new(None), loading: Mutex::new(()) }
    }
}

impl<T> SharedReport<T> {
    /// Returns the value and its age.
    async fn get(&self, age_max: Duration, load: impl Future<Output = Arc<T>>) -> (Arc<T>, Duration) {
        if let Some(known) = self.younger_than(age_max) {
            return known;
        }
        let _loading = self.loading.lock().await;
        if let Some(known) = self.younger_than(age_max) {
            return known;
        }
        let value = load.await;
        *self.latest.lock() = Some((Instant::now(), Arc::clone(&value)));
        (value, Duration::ZERO)
    }

    fn younger_than(&self, age_max: Duration) -> Option<(Arc<T>, Duration)> {
        self.latest
            .lock()
            .as_ref()
            .map(|(at, value)| (Arc::clone(value), at.elapsed()))
            .filter(|(_, age)| *age < age_max)
    }
}

/// The admin server of a member that has just answered, or why there is none to ask.
pub(super) fn admin_url(member: &Member) -> Result<&AdminUrl, String> {
    if let Some(why) = &member.error {
        return Err(format!("It does not answer ({why})."));
    }
    if member.is_foreign {
        return Err("A server of another ensemble answers at its address.".to_owned());
    }
    member.admin.as_ref().ok_or_else(|| {
        "It has no admin server that can be reached from here: that is disabled or listens only on a loopback address, or the \
         member runs Apache ZooKeeper or an older release of zkd."
            .to_owned()
    })
}

/// The latest reports of all members.
#[derive(Default)]
pub(super) struct MemberReports {
    overview: SharedReport<Overview>,
    history: SharedReport<Vec<Value>>,
    top: SharedReport<Vec<Value>>,
    top_for_operators: SharedReport<Vec<Value>>,
}

impl MemberReports {
    /// The members as they were a moment ago.
    pub(super) async fn members(&self, view: &ServerView) -> Arc<Overview> {
        self.overview.get(MEMBERS_AGE_MAX, view.peers.overview(view)).await.0
    }
}

pub(in super::super) async fn ensemble(HttpCall { admin, visitor, .. }: HttpCall<'_>) -> HttpResult {
    let (mut overview, age) = admin.console.reports.overview.get(AGE_MAX, admin.view.peers.overview(&admin.view)).await;
    if visitor.check(Rights::ReadZnodes).is_err() {
        Arc::make_mut(&mut overview).hide_paths();
    }
    // This server may have been removed. A leader can outlast its entry in the static configuration.
    let is_member =
        |server: &&Member| overview.belongs(server) || overview.leader().is_some_and(|it| it.id == server.id);
    respond(json!({
        "verdict": overview.verdict,
        "assessment": overview.assessment(),
        "backup": overview.last_backup(),
        "members": overview.members.iter().filter(is_member).collect::<Vec<_>>(),
        "age_ms": age.as_millis() as u64,
    }))
}

pub(in super::super) async fn history(HttpCall { admin, request, .. }: HttpCall<'_>) -> HttpResult {
    let own = || history::report(&admin.view);
    if parameter(&request, "members").is_none() {
        return respond(own());
    }
    respond(of_all(admin, &admin.console.reports.history, "history", admin.view.peers.connector(), &own).await)
}

pub(in super::super) async fn top(HttpCall { admin, visitor, request, .. }: HttpCall<'_>) -> HttpResult {
    let Ok(login) = visitor.console_login() else { return respond(json!({ "members": [] })) };
    let (view, reports, reader) = (&admin.view, &admin.console.reports, visitor.path_reader());
    let own = |reader: &PathReader| json!(Json::from(top::top(view, reader)));
    if parameter(&request, "members").is_none() {
        return respond(own(&reader));
    }
    let is_operator = matches!(reader, PathReader::Operator);
    let (shared, connector) = if is_operator {
        (&reports.top_for_operators, login.connector(view))
    } else {
        (&reports.top, view.peers.connector())
    };
    let mut all = of_all(admin, shared, "top", connector, &|| own(&PathReader::Operator)).await;
    // The others have judged by this server's address and certificate.
    let members = all["members"].as_array_mut().into_iter().flatten();
    let lists = members.filter_map(|member| member["report"].as_object_mut()).flat_map(|report| report.values_mut());
    for row in lists.filter_map(Value::as_array_mut).flatten().filter_map(Value::as_object_mut) {
        if let Some(path) = row.get_mut("path") {
            *path = reader.shorten(&view.database.read(), path.as_str().unwrap_or_default()).into();
        }
        if !is_operator {
            row.remove("user");
        }
    }
    let id = |member: &Value| member["id"].as_u64().and_then(|id| id.try_into().ok());
    let merged =
        |name| merge(name, all["members"].as_array().into_iter().flatten().map(|one| (id(one), &one["report"])));
    all["ensemble"] = json!({ "clients": merged("clients"), "paths": merged("paths") });
    respond(all)
}

/// For each member, its `report` or an `error`.
async fn of_all(
    admin: &Admin,
    shared: &SharedReport<Vec<Value>>,
    command: &str,
    connector: Connector,
    own: &(dyn Fn() -> Value + Sync),
) -> Value {
    let connector = &connector;
    let load = async {
        let overview = admin.console.reports.members(&admin.view).await;
        let answers = overview.members.iter().map(|member| async move {
            let answer = if member.named { Ok(own()) } else { ask(connector, member, command).await };
            json!({ "id": member.id, "report": answer.as_ref().ok(), "error": answer.as_ref().err() })
        });
        Arc::new(join_all(answers).await)
    };
    let (members, age) = shared.get(AGE_MAX, load).await;
    json!({ "members": *members, "age_ms": age.as_millis() as u64, "now_ms": admin.view.clock.now().wall.unix_millis() })
}

async fn ask(connector: &Connector, member: &Member, command: &str) -> Result<Value, String> {
    match timeout(MEMBER_TIMEOUT, connector.get_with_login(admin_url(member)?, command)).await {
        Ok(answer) => answer.map_err(|error| error.to_string()),
        Err(_) => Err(format!("Its admin server did not answer within {} s.", MEMBER_TIMEOUT.as_secs())),
    }
}
