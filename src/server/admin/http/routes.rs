//! The table of all routes of the admin server and the console. Commands with a four-letter word use the same functions.
//!
//! Only the probes, the metrics, the list of commands and the console's files are served without it.

use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use zkd_client::admin_api::parameters::Parameters;
use zkd_client::admin_api::{self, Action};
use zkd_core::database::pipeline::ClientPortKind;
use zkd_core::replication::peer::Mode;

use self::Methods::{Any, Get, Post};
use super::super::actions::{self as act, ActionCall};
use super::super::api_error::ApiResult;
use super::super::json::{Fields, Json, field};
use super::super::path_reader::PathReader;
use super::super::sliced::{ReportForm, ReportWriter, SlicedReport};
use super::super::view::ServerView;
use super::super::{connections, environment, members, monitor, sessions, status, top, watches};
use super::audit::Audit::{self, Change, Each, Failures, Never, Summary};
use super::content::Content;
use super::rights::Rights::{self, Anyone, ConsoleUser, CurrentOperator, Database, Operator, ReadZnodes, WriteZnodes};
use super::rights::Visitor;
use super::server::{self, Admin};
use super::{backup_routes, console, shed};

pub(super) struct AdminRoute {
    /// Its names, the primary one first.
    pub(super) names: &'static [&'static str],
    /// Whether they are below `/console/`, or else below `admin.commandURL`.
    pub(super) is_console: bool,
    pub(super) methods: Methods,
    pub(super) rights: Rights,
    pub(super) audit: Audit,
    /// The status while the server looks for a leader, unless the route works then.
    pub(super) while_looking: Option<StatusCode>,
    pub(super) handler: RouteHandler,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Methods {
    Get,
    Post,
    Any,
}

impl Methods {
    pub(super) fn allow(self, method: &Method) -> bool {
        self != Post && [Method::GET, Method::HEAD].contains(method) || self != Get && method == Method::POST
    }
}

/// A request whose rights and method are checked.
pub(super) struct HttpCall<'a> {
    pub(super) admin: &'a Admin,
    pub(super) route: &'static AdminRoute,
    pub(super) visitor: &'a Visitor,
    pub(super) request: Request<Incoming>,
}

pub(super) type HttpResult = ApiResult<Response<Content>>;

/// Writes the fields of a report that grows with the number of clients, watches or znodes.
type WriteFields = for<'a> fn(&'a ServerView, &'a PathReader, &'a mut ReportWriter) -> BoxFuture<'a, ()>;
/// Reads the request for an action, and returns its work.
type PrepareAction = fn(ActionCall, &Parameters) -> Result<BoxFuture<'static, ApiResult>, String>;

#[derive(Clone, Copy)]
pub(super) enum RouteHandler {
    Report(fn(&ServerView) -> Fields),
    /// A report that can name znodes.
    WithNames(fn(&ServerView, &PathReader) -> Fields),
    Sliced(WriteFields),
    Action(PrepareAction),
    Http(for<'a> fn(HttpCall<'a>) -> BoxFuture<'a, HttpResult>),
}

impl AdminRoute {
    pub(super) fn find(name: &str, is_console: bool) -> Option<&'static Self> {
        ROUTES.iter().find(|route| route.is_console == is_console && route.names.contains(&name))
    }

    pub(super) fn primary(&self) -> &'static str {
        self.names[0]
    }

    const fn without_leader(self) -> Self {
        Self { while_looking: None, ..self }
    }

    /// Apache responds with 200, but a script must not save that error as a snapshot.
    const fn for_backups(self) -> Self {
        Self { while_looking: Some(StatusCode::SERVICE_UNAVAILABLE), ..self }
    }

    /// The response of this command, with the fields that `write` writes.
    pub(super) fn sliced_document(&self, view: &ServerView, reader: PathReader, write: WriteFields) -> SlicedReport {
        let last = vec![field("command", self.primary()), field("error", Json::Null)];
        SlicedReport::new(view.clone(), move |view, out| {
            Box::pin(async move {
                out.open_document();
                write(view, &reader, out).await;
                out.fields(last);
                out.close();
            })
        })
    }
}

type RouteNames = &'static [&'static str];

const fn command(
    names: RouteNames,
    methods: Methods,
    rights: Rights,
    audit: Audit,
    handler: RouteHandler,
) -> AdminRoute {
    AdminRoute { names, is_console: false, methods, rights, audit, while_looking: Some(StatusCode::OK), handler }
}

const fn report(names: RouteNames, report: fn(&ServerView) -> Fields) -> AdminRoute {
    command(names, Get, Anyone, Never, RouteHandler::Report(report))
}

const fn sliced(names: RouteNames, write: WriteFields) -> AdminRoute {
    command(names, Get, Anyone, Never, RouteHandler::Sliced(write))
}

/// The console's changes are audited as a client's, or as the action that it passes on.
const fn page(names: RouteNames, methods: Methods, rights: Rights, handler: RouteHandler) -> AdminRoute {
    AdminRoute { is_console: true, ..command(names, methods, rights, Never, handler).without_leader() }
}

macro_rules! http {
    ($run:path) => {
        RouteHandler::Http(|call| Box::pin($run(call)))
    };
}

macro_rules! action {
    ($request:ident, $methods:expr, $rights:expr, $audit:expr, $run:path) => {{
        let prepare: PrepareAction = |call, parameters| {
            let request = admin_api::$request::read(parameters)?;
            let json = |response: <admin_api::$request as Action>::Response| serde_json::json!(response);
            Ok(Box::pin(async move { $run(&call, request).await.map(json) }))
        };
        command(&[admin_api::$request::NAME], $methods, $rights, $audit, RouteHandler::Action(prepare)).without_leader()
    }};
}

pub(super) static ROUTES: &[AdminRoute] = &[
    report(&["configuration", "conf", "config"], status::configuration),
    report(&["connection_stat_reset", "crst"], |view| {
        for port in [ClientPortKind::Plain, ClientPortKind::Secure] {
            connections::crst(view, port);
        }
        Fields::new()
    }),
    sliced(&["connections", "cons"], |view, _, out| Box::pin(connections::fields(view, true, out))),
    report(&["dirs"], status::directories),
    sliced(&["dump"], |view, reader, out| Box::pin(sessions::fields(view, reader, out))),
    report(&["environment", "env", "envi"], environment::fields).without_leader(),
    report(&["get_trace_mask", "gtmk"], |view| vec![field("tracemask", view.trace_mask.load(Relaxed))])
        .without_leader(),
    report(&["hash"], status::digests),
    report(&["initial_configuration", "icfg"], |view| {
        vec![field("initial_configuration", view.settings.get().shown_text.as_str())]
    }),
    report(&["is_read_only", "isro"], |view| vec![field("read_only", view.mode() == Mode::ReadOnly)]),
    report(&["last_snapshot", "lsnp"], status::last_snapshot),
    report(&["leader", "lead"], members::leader),
    command(&["monitor", "mntr"], Get, Anyone, Never, RouteHandler::WithNames(monitor::monitor)),
    report(&["observer_connection_stat_reset", "orst"], members::reset_observers),
    report(&["observers", "obsr"], members::observers),
    report(&["ruok"], |_| Fields::new()),
    report(&["server_stats", "srvr"], status::server_stats),
    report(&["stat_reset", "srst"], |view| {
        monitor::reset(view);
        Fields::new()
    }),
    sliced(&["stats", "stat"], |view, _, out| Box::pin(status::stats(view, out))),
    report(&["system_properties", "sysp"], environment::system_properties).without_leader(),
    report(&["voting_view"], members::voting_view),
    report(&["watch_summary", "wchs"], watches::summary),
    sliced(&["watches", "wchc"], |view, reader, out| {
        Box::pin(watches::by_session(view, reader, ReportForm::Json, out))
    }),
    sliced(&["watches_by_path", "wchp"], |view, reader, out| {
        Box::pin(watches::by_path(view, reader, ReportForm::Json, out))
    }),
    report(&["zabstate"], members::zabstate).without_leader(),
    command(&["set_trace_mask", "stmk"], Get, Anyone, Never, http!(server::set_trace_mask)).without_leader(),
    command(&["info"], Any, Anyone, Never, http!(server::info)).without_leader(),
    command(&["history"], Any, Anyone, Never, http!(server::history)).without_leader(),
    command(&["top"], Get, Anyone, Never, RouteHandler::WithNames(top::top)),
    command(&["snapshot", "snap"], Get, Database, Each, http!(backup_routes::snapshot)).for_backups(),
    command(&["snapshot_file"], Get, Database, Each, http!(backup_routes::snapshot_file)).for_backups(),
    command(&["txn_log"], Get, Database, Summary, http!(backup_routes::txn_log)).for_backups(),
    command(&["restore", "rest"], Post, Database, Change("restore", false), http!(backup_routes::restore))
        .for_backups(),
    command(&["shed_connections", "shed"], Post, Database, Each, http!(shed::run)),
    action!(ReportBackup, Post, Database, Failures, act::backup::run),
    action!(ListMembers, Any, Anyone, Never, act::members::list::run),
    action!(ListConnected, Any, Anyone, Never, act::sessions::ids),
    action!(ListSessions, Any, Operator, Each, act::sessions::list),
    action!(ShowSession, Any, Operator, Each, act::sessions::show),
    action!(TracePath, Any, Operator, Each, act::trace::run),
    action!(EndSession, Post, Operator, Change("close a session", false), act::sessions::close::run),
    action!(MoveLeader, Post, Operator, Change("move the leadership", true), act::leader::run),
    action!(AddMember, Post, Operator, Change("add a member", true), act::members::add),
    action!(RemoveMember, Post, Operator, Change("remove a member", true), act::members::remove),
    action!(ReplaceMember, Post, Operator, Change("replace a member", true), act::members::replace),
    action!(DrainMember, Post, Operator, Change("drain", false), act::drain::drain),
    action!(ResumeMember, Post, Operator, Change("take clients again", false), act::drain::resume),
    action!(Rebalance, Post, Operator, Change("rebalance its clients", false), act::rebalance::run),
    action!(ReloadConfig, Post, Operator, Change("reload its configuration", false), act::reload::run),
    action!(ListSettings, Any, Operator, Each, act::settings::list),
    action!(GetSetting, Any, Operator, Each, act::settings::get),
    action!(SetSetting, Post, CurrentOperator, Change("change a shared setting", false), act::settings::set),
    action!(UnsetSetting, Post, CurrentOperator, Change("remove a shared setting", false), act::settings::unset),
    action!(SetPassword, Post, CurrentOperator, Change("change a shared setting", false), act::settings::password),
    action!(
        AdoptProtections,
        Post,
        CurrentOperator,
        Change("store or discard the security settings that it has kept", false),
        act::kept_protections::adopt
    ),
    action!(ListAccess, Any, Operator, Each, act::access::list),
    action!(ListApps, Any, Operator, Each, act::app_usage::list),
    action!(AddApp, Post, CurrentOperator, Change("add an application", false), act::applications::add),
    action!(RemoveApp, Post, CurrentOperator, Change("remove an application", false), act::applications::remove),
    command(&[admin_api::GetConsoleLink::NAME], Post, Operator, Each, http!(console::link)).without_leader(),
    page(&["session"], Get, Anyone, http!(console::session)),
    page(&["login"], Post, Anyone, http!(console::log_in)),
    page(&["logout"], Post, ConsoleUser, http!(console::log_out)),
    page(&["act"], Post, ConsoleUser, http!(console::relay::act)),
    page(&["ensemble"], Get, Anyone, http!(console::reports::ensemble)),
    page(&["history"], Get, Anyone, http!(console::reports::history)),
    page(&["top"], Get, Anyone, http!(console::reports::top)),
    page(&["children"], Get, ReadZnodes, http!(console::children::children)),
    page(&["znode"], Get, ReadZnodes, http!(console::data::znode)),
    page(&["search"], Get, ReadZnodes, http!(console::search::search)),
    page(&["subtree"], Get, ReadZnodes, http!(console::subtree::count)),
    page(&["create"], Post, WriteZnodes, http!(console::data::create)),
    page(&["set"], Post, WriteZnodes, http!(console::data::set)),
    page(&["delete"], Post, WriteZnodes, http!(console::data::delete)),
    page(&["delete_subtree"], Post, WriteZnodes, http!(console::subtree::delete)),
    page(&["set_acl"], Post, WriteZnodes, http!(console::acl::set_acl)),
];

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use zkd_core::replication::peer::{ExpirySets, RoleStatus};

    use super::super::super::tests::{member_view, view_of};
    use super::*;

    /// Whether a value has the form of a recorded one. In recordings, `<…>` replaces values that vary.
    fn fits(recorded: &Value, value: &Json) -> bool {
        match (recorded, value) {
            (Value::Null, Json::Null) | (Value::Array(_), Json::List(_)) => true,
            (Value::Bool(recorded), Json::Bool(value)) => recorded == value,
            (Value::String(form), Json::Int(_)) => form == "<int>",
            (Value::String(form), Json::Real(_)) => form == "<float>",
            (Value::String(form), Json::Text(_)) => !["<int>", "<float>"].contains(&&**form),
            (Value::Object(recorded), Json::Object(fields)) => {
                // Some names are ids, which differ from the recorded ones.
                recorded.keys().all(|name| name.starts_with(['<', '/']) || name.parse::<u64>().is_ok())
                    || recorded.len() == fields.len()
                        && fields.iter().all(|(name, value)| recorded.get(name).is_some_and(|form| fits(form, value)))
            }
            _ => false,
        }
    }

    fn parsed(value: Value) -> Json {
        match value {
            Value::Null => Json::Null,
            Value::Bool(value) => value.into(),
            Value::Number(number) => number.as_i64().map_or_else(|| Json::Real(number.as_f64().unwrap()), Json::Int),
            Value::String(text) => text.into(),
            Value::Array(values) => values.into_iter().map(parsed).collect(),
            Value::Object(fields) => {
                Json::Object(fields.into_iter().map(|(name, value)| (name, parsed(value))).collect())
            }
        }
    }

    /// The fields of a command that only reports.
    fn fields_of(command: &AdminRoute, view: &ServerView) -> Option<Fields> {
        match command.handler {
            RouteHandler::Report(report) => Some(report(view)),
            RouteHandler::WithNames(report) if command.primary() != "top" => Some(report(view, &PathReader::Operator)),
            RouteHandler::Sliced(write) => {
                let bytes: Vec<_> = command.sliced_document(view, PathReader::Operator, write).flatten().collect();
                let Json::Object(mut fields) = parsed(serde_json::from_slice(&bytes).unwrap()) else {
                    panic!("no object")
                };
                fields.retain(|(name, _)| name != "command" && name != "error");
                Some(fields)
            }
            _ => None,
        }
    }

    #[test]
    fn every_command_has_the_fields_of_apaches_answer() {
        let sets = || Some(ExpirySets::default());
        let member = |mode| member_view(mode, sets());
        let recordings = [
            (
                view_of("*", RoleStatus::default(), None, sets()),
                include_str!("../../../../tests/data/vectors/ops/admin-standalone.json"),
            ),
            (member(Mode::Leader), include_str!("../../../../tests/data/vectors/ops/admin-leader.json")),
            (member(Mode::Follower), include_str!("../../../../tests/data/vectors/ops/admin-follower.json")),
            (member(Mode::Observer), include_str!("../../../../tests/data/vectors/ops/admin-observer.json")),
            (member(Mode::ReadOnly), include_str!("../../../../tests/data/vectors/ops/admin-readonly.json")),
        ];
        for (view, recorded) in recordings {
            let recorded: Value = serde_json::from_str(recorded).expect("JSON");
            for command in ROUTES {
                let Some(mut fields) = fields_of(command, &view) else { continue };
                let (name, mode) = (command.primary(), view.mode());
                let mut body = recorded[name]["body"].as_object().expect(name).clone();
                body.remove("command");
                if body.get("error") == Some(&Value::Null) {
                    body.remove("error");
                }
                // Properties differ between servers. Metrics by namespace and by learner appear with their first sample.
                let is_set = |name: &String| name.contains("_per_namespace") || name.contains("_learner_handler_qp_");
                body.retain(|name, _| name != "<property>" && !is_set(name));
                // The recordings are from Apache 3.9, which does not have these.
                fields.retain(|(name, _)| !name.starts_with("op_count_") && !name.starts_with("ttl_node_"));
                let own = super::super::super::zkd_metrics::names();
                fields.retain(|(name, _)| !own.contains(&&**name));
                for (field, form) in &body {
                    let value = fields.iter().find(|(name, _)| name == field);
                    let (_, value) = value.unwrap_or_else(|| panic!("{name} of a {mode:?} lacks {field}"));
                    assert!(fits(form, value), "{field} in {name} of a {mode:?} is {value:?} and not like {form}");
                }
                assert!(name == "system_properties" || fields.len() == body.len(), "{name} of a {mode:?}: {fields:?}");
            }
        }
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<_> =
            ROUTES.iter().flat_map(|route| route.names.iter().map(|name| (route.is_console, name))).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
