//! `zkd reload`: makes running servers read their configuration again.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::Args;
use futures_util::future::join_all;
use serde::Serialize;
use serde_json::json;
use zkd_client::admin_api::http_client::AdminError;
use zkd_client::admin_api::overview::Member;
use zkd_client::admin_api::{ReloadConfig, ReloadReport};
use zkd_core::config::{Key, SettingChange, is_secret};
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;
use zkd_io::terminal::signals::runtime;
use zkd_server::reload::socket;

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::{Format, Outcome};
use crate::common::remote::{Remote, admin_of, member_with_id};

fn long_help() -> String {
    format!(
        "Edit the configuration on each server first. Each server reads its own files, and checks them before any server changes \
         anything. The exit status is 1 if a server was not reloaded.\n\nA reload applies the passwords of clients in the JAAS \
         configuration, and these keys: {}. It lists all other changes as needing a restart.\n\n{EXAMPLES}",
        Key::names_of(|key| key.is_reloadable).join(", ")
    )
}

const EXAMPLES: &str = "\
Examples:
  zkd reload --server zk1:2181 --dry-run
  zkd reload --server zk1:2181 --auth-file super.txt
  zkd reload --server zk1:2181 --member 3
  zkd reload --pid 4711";

#[derive(Debug, Args)]
#[command(after_long_help = long_help())]
pub struct ReloadArgs {
    /// Reload only this member. Default: all members.
    #[arg(long, value_name = "ID")]
    member: Option<i64>,
    /// Check the configuration and show the changes, but apply nothing.
    #[arg(long)]
    dry_run: bool,
    /// Reload only the server with this process id on this host, as systemctl reload does.
    ///
    /// This needs no admin server and no login, but you must be root or the server's user.
    #[arg(long, conflicts_with_all = ["member", "servers"])]
    pid: Option<u32>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// What has happened on one server.
#[derive(Serialize)]
struct ServerReload {
    id: Option<i64>,
    #[serde(skip)]
    name: String,
    state: ReloadState,
    error: Option<String>,
    #[serde(flatten)]
    report: Option<ReloadReport>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum ReloadState {
    /// Its configuration is valid, and was not applied.
    Checked,
    Reloaded,
    /// It has refused its configuration or the login.
    Refused,
    /// It cannot be asked.
    Skipped,
    /// The connection has failed during the reload.
    Unknown,
}

pub fn run(args: &ReloadArgs) -> anyhow::Result<ExitCode> {
    let format = Format::of(args.connect.json()?);
    let servers = match args.pid {
        Some(pid) => vec![reload_process(pid, args.dry_run)?],
        None => reload_members(&args.connect.open()?, args.member, args.dry_run)?,
    };
    let changes = || servers.iter().filter_map(|server| server.report.as_ref()).map(|report| &report.changes);
    let expected = ReloadState::of_success(args.dry_run);
    let applies = |server: &ServerReload| {
        server.state == expected && server.report.as_ref().is_some_and(|report| !report.changes.applied.is_empty())
    };
    let message = servers.iter().map(ServerReload::text).collect::<String>() + &note_on_logins(&servers);
    let mut outcome = Outcome::new(servers.iter().any(applies), message)
        .with(&json!({ "dry_run": args.dry_run, "members": servers }));
    if changes().any(|changes| !changes.needs_restart.is_empty()) {
        outcome = outcome.with_steps_left();
    }
    if servers.iter().all(|server| server.state == expected) {
        return outcome.print(format);
    }
    let error = explain_failure(&servers);
    let status = outcome.failing(1, error).print(format)?;
    print_error_line(format!("zkd: {error}"));
    Ok(status)
}

fn explain_failure(servers: &[ServerReload]) -> &'static str {
    let has = |state| servers.iter().any(|server| server.state == state);
    if has(ReloadState::Refused) && !has(ReloadState::Reloaded) && !has(ReloadState::Unknown) {
        "nothing was changed; correct the error and try again"
    } else if has(ReloadState::Skipped) {
        "not every server could be asked; on the host of a running zkd server, you can use systemctl reload zkd or zkd \
         reload --pid"
    } else {
        "the reload has not been confirmed by every server; repeat it with --member for each server that has not confirmed it"
    }
}

fn reload_process(pid: u32, dry_run: bool) -> anyhow::Result<ServerReload> {
    let response = runtime()?.block_on(socket::ask(pid, dry_run))?;
    let state = if response.is_ok() { ReloadState::of_success(dry_run) } else { ReloadState::Refused };
    Ok(ServerReload::new(None, format!("Process {pid}"), state, response))
}

/// Checks all members, and reloads them unless one refuses. A member that is down does not stop the others: it reads its
/// configuration when it starts.
fn reload_members(remote: &Remote, only: Option<i64>, dry_run: bool) -> anyhow::Result<Vec<ServerReload>> {
    let overview = remote.overview()?;
    let members = match only {
        Some(id) => vec![member_with_id(&overview, id)?],
        None => overview.members.iter().collect(),
    };
    let checked = remote.block_on(join_all(members.iter().map(|member| ask(remote, member, true))));
    if dry_run || checked.iter().any(|server| server.state == ReloadState::Refused) {
        return Ok(checked);
    }
    Ok(remote.block_on(join_all(members.into_iter().zip(checked).map(|(member, checked)| async move {
        if checked.state == ReloadState::Checked { ask(remote, member, false).await } else { checked }
    }))))
}

async fn ask(remote: &Remote, member: &Member, dry_run: bool) -> ServerReload {
    let ended = |state, result: anyhow::Result<ReloadReport>| {
        ServerReload::new(member.id, member.name(), state, result.map_err(|error| format!("{error:#}")))
    };
    if member.info.is_none() {
        let why = member.error.as_deref().unwrap_or_default();
        return ended(ReloadState::Skipped, Err(anyhow!("it does not answer ({why})")));
    }
    if let Err(error) = admin_of(member) {
        return ended(ReloadState::Skipped, Err(error));
    }
    match remote.call(member, &ReloadConfig { dry_run }, drop).await {
        Ok((done, _)) => ended(ReloadState::of_success(dry_run), Ok(done.report)),
        Err(error) if error.is::<serde_json::Error>() => ended(ReloadState::Unknown, Err(error)),
        Err(error) => match error.downcast_ref() {
            Some(AdminError::Connection { .. }) if !dry_run => ended(ReloadState::Unknown, Err(error)),
            Some(AdminError::Connection { .. } | AdminError::Unsupported { .. }) => {
                ended(ReloadState::Skipped, Err(error))
            }
            _ => ended(ReloadState::Refused, Err(error)),
        },
    }
}

impl ReloadState {
    const fn of_success(dry_run: bool) -> Self {
        if dry_run { Self::Checked } else { Self::Reloaded }
    }
}

impl ServerReload {
    fn new(id: Option<i64>, name: String, state: ReloadState, result: Result<ReloadReport, String>) -> Self {
        Self { id, name, state, error: result.as_ref().err().cloned(), report: result.ok() }
    }

    fn text(&self) -> String {
        let name = Safe(&self.name);
        let Some(report) = &self.report else {
            let what =
                if self.state == ReloadState::Unknown { "may or may not have reloaded" } else { "cannot be reloaded" };
            return format!("{name} {what}: {}\n", Safe(self.error.as_deref().unwrap_or_default()));
        };
        let is_checked = self.state == ReloadState::Checked;
        let file = Safe(report.file.as_deref().unwrap_or("its configuration"));
        let done = if is_checked { "has checked" } else { "has reloaded" };
        let mut text = format!("{name} {done} {file}: {}.\n", report.summary(is_checked));
        let applied =
            report.changes.applied.iter().map(|change| (if is_checked { "to apply" } else { "applied" }, change));
        for (what, change) in
            applied.chain(report.changes.needs_restart.iter().map(|change| ("needs a restart", change)))
        {
            let _infallible = writeln!(text, "  {what:15}  {}", Safe(&describe(change)));
        }
        for warning in &report.changes.warnings {
            let _infallible = writeln!(text, "  {:15}  {}", "warning", Safe(warning));
        }
        text
    }
}

fn describe(SettingChange { key, old, new }: &SettingChange) -> String {
    match (old.as_deref(), new.as_deref()) {
        // Only hidden values look the same.
        (old, new) if old == new => format!("{key}: changed (hidden)"),
        (old, new) => format!("{key}: {} -> {}", old.unwrap_or("(not set)"), new.unwrap_or("(not set)")),
    }
}

/// A sentence for operators who have changed a secret, perhaps to lock somebody out.
fn note_on_logins(servers: &[ServerReload]) -> String {
    let reloaded = servers.iter().filter(|server| server.state == ReloadState::Reloaded);
    let applied = reloaded.filter_map(|server| server.report.as_ref()).flat_map(|report| &report.changes.applied);
    let is_login = |key: &str| is_secret(key) || key.starts_with("JAAS ") || key.contains("superUser");
    let note = |change: &SettingChange| match change.key.as_str() {
        "sessionSecret" => Some(
            "A session expires if its client reconnects with a password from a secret that sessionSecret no longer lists. \
             `none` stands for Apache's passwords.\n",
        ),
        key if change.old.is_some() && is_login(key) => Some(
            "Replaced logins of superusers and operators have lost their rights. Other clients stay logged in; to end a session, \
             use zkd session close.\n",
        ),
        _ => None,
    };
    applied.filter_map(note).collect::<BTreeSet<_>>().into_iter().collect()
}
