//! The table of all commands. Commands with a four-letter word use the same functions.

use std::sync::atomic::Ordering::Relaxed;

use futures_util::future::BoxFuture;

use super::super::json::{Fields, Json, field};
use super::super::sliced::{ReportForm, ReportWriter, SlicedReport};
use super::super::view::ServerView;
use super::super::{connections, environment, members, monitor, sessions, status, top, watches};
use crate::database::pipeline::ClientPortKind;
use crate::replication::peer::Mode;

/// A command of the admin server.
pub(super) struct AdminCommand {
    /// Its names, the primary one first.
    pub(super) names: &'static [&'static str],
    /// Whether the server also answers it while it does not serve clients.
    pub(super) works_without_leader: bool,
    pub(super) action: Action,
}

/// Writes the fields of a report that grows with the number of clients, watches or znodes.
type WriteFields = for<'a> fn(&'a ServerView, &'a mut ReportWriter) -> BoxFuture<'a, ()>;

/// What a command does.
#[derive(Clone, Copy)]
pub(super) enum Action {
    Report(fn(&ServerView) -> Fields),
    Sliced(WriteFields),
    SetTraceMask,
    Snapshot,
    SnapshotFile,
    TxnLog,
    Restore,
    ShedConnections,
}

impl AdminCommand {
    pub(super) fn find(name: &str) -> Option<&'static Self> {
        COMMANDS.iter().find(|command| command.names.contains(&name))
    }

    pub(super) fn primary(&self) -> &'static str {
        self.names[0]
    }

    /// The response of this command, with the fields that `write` writes.
    pub(super) fn sliced_document(&self, view: &ServerView, write: WriteFields) -> SlicedReport {
        let last = vec![field("command", self.primary()), field("error", Json::Null)];
        SlicedReport::new(view.clone(), move |view, out| {
            Box::pin(async move {
                out.open_document();
                write(view, out).await;
                out.fields(last);
                out.close();
            })
        })
    }
}

const fn report(names: &'static [&'static str], report: fn(&ServerView) -> Fields) -> AdminCommand {
    AdminCommand { names, works_without_leader: false, action: Action::Report(report) }
}

const fn sliced(names: &'static [&'static str], write: WriteFields) -> AdminCommand {
    AdminCommand { names, works_without_leader: false, action: Action::Sliced(write) }
}

const fn report_without_leader(names: &'static [&'static str], report: fn(&ServerView) -> Fields) -> AdminCommand {
    AdminCommand { names, works_without_leader: true, action: Action::Report(report) }
}

/// All commands, sorted by primary name. The index page lists them in this order.
pub(super) const COMMANDS: [AdminCommand; 32] = [
    report(&["configuration", "conf", "config"], status::configuration),
    report(&["connection_stat_reset", "crst"], |view| {
        for port in [ClientPortKind::Plain, ClientPortKind::Secure] {
            connections::crst(view, port);
        }
        Fields::new()
    }),
    sliced(&["connections", "cons"], |view, out| Box::pin(connections::fields(view, true, out))),
    report(&["dirs"], status::directories),
    sliced(&["dump"], |view, out| Box::pin(sessions::fields(view, out))),
    report_without_leader(&["environment", "env", "envi"], environment::fields),
    report_without_leader(&["get_trace_mask", "gtmk"], |view| vec![field("tracemask", view.trace_mask.load(Relaxed))]),
    report(&["hash"], status::digests),
    report(&["initial_configuration", "icfg"], |view| {
        vec![field("initial_configuration", view.info.configuration.as_str())]
    }),
    report(&["is_read_only", "isro"], |view| vec![field("read_only", view.mode() == Mode::ReadOnly)]),
    report(&["last_snapshot", "lsnp"], status::last_snapshot),
    report(&["leader", "lead"], members::leader),
    report(&["monitor", "mntr"], monitor::monitor),
    report(&["observer_connection_stat_reset", "orst"], members::reset_observers),
    report(&["observers", "obsr"], members::observers),
    AdminCommand { names: &["restore", "rest"], works_without_leader: false, action: Action::Restore },
    report(&["ruok"], |_| Fields::new()),
    report(&["server_stats", "srvr"], status::server_stats),
    AdminCommand { names: &["set_trace_mask", "stmk"], works_without_leader: true, action: Action::SetTraceMask },
    AdminCommand { names: &["shed_connections", "shed"], works_without_leader: false, action: Action::ShedConnections },
    AdminCommand { names: &["snapshot", "snap"], works_without_leader: false, action: Action::Snapshot },
    AdminCommand { names: &["snapshot_file"], works_without_leader: false, action: Action::SnapshotFile },
    report(&["stat_reset", "srst"], |view| {
        monitor::reset(view);
        Fields::new()
    }),
    sliced(&["stats", "stat"], |view, out| Box::pin(status::stats(view, out))),
    report_without_leader(&["system_properties", "sysp"], environment::system_properties),
    report(&["top"], top::top),
    AdminCommand { names: &["txn_log"], works_without_leader: false, action: Action::TxnLog },
    report(&["voting_view"], members::voting_view),
    report(&["watch_summary", "wchs"], watches::summary),
    sliced(&["watches", "wchc"], |view, out| Box::pin(watches::by_session(view, ReportForm::Json, out))),
    sliced(&["watches_by_path", "wchp"], |view, out| Box::pin(watches::by_path(view, ReportForm::Json, out))),
    report_without_leader(&["zabstate"], members::zabstate),
];

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::super::super::tests::{member_view, view_of};
    use super::*;
    use crate::replication::peer::{ExpirySets, RoleStatus};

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
    fn fields_of(command: &AdminCommand, view: &ServerView) -> Option<Fields> {
        match command.action {
            Action::Report(report) => Some(report(view)),
            Action::Sliced(write) => {
                let bytes: Vec<_> = command.sliced_document(view, write).flatten().collect();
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
                include_str!("../../../../tests/golden/ops/admin-standalone.json"),
            ),
            (member(Mode::Leader), include_str!("../../../../tests/golden/ops/admin-leader.json")),
            (member(Mode::Follower), include_str!("../../../../tests/golden/ops/admin-follower.json")),
            (member(Mode::Observer), include_str!("../../../../tests/golden/ops/admin-observer.json")),
            (member(Mode::ReadOnly), include_str!("../../../../tests/golden/ops/admin-readonly.json")),
        ];
        for (view, recorded) in recordings {
            let recorded: Value = serde_json::from_str(recorded).expect("JSON");
            for command in &COMMANDS {
                let Some(mut fields) = fields_of(command, &view) else { continue };
                let (name, mode) = (command.primary(), view.mode());
                if name == "top" {
                    continue; // Apache has none.
                }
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
    fn names_are_sorted_and_unique() {
        let mut names: Vec<_> = COMMANDS.iter().map(AdminCommand::primary).collect();
        assert!(names.is_sorted());
        names = COMMANDS.iter().flat_map(|command| command.names).copied().collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
