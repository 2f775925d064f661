//! `zkd session`: lists, shows and closes the sessions of all members, and finds the holder of a lock.

mod members;
mod text;

use std::collections::HashMap;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use clap::builder::RangedU64ValueParser;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use zkd_client::admin_api::parameters::{Parameter, UpTo};
use zkd_client::admin_api::sessions::{
    IDS_MAX, LIMIT_MAX, LockContender, SessionIdText, SessionOrder, ShownSession, parse_session_id,
};
use zkd_client::admin_api::{EndSession, ListSessions, SessionClosed, ShowSession};
use zkd_core::wire::ids::SessionId;
use zkd_io::terminal::safe_text::{Safe, json_document};
use zkd_io::terminal::{print_error_line, print_text};

use self::members::{MemberResponses, ask_all, find_session};
use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::remote::{Remote, any_member, member_with_id};
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
Example, to find out who holds a lock and to free it:
  zkd session show /locks/orders
  zkd session close 0x100002c3a5b0000")]
pub struct SessionArgs {
    #[command(subcommand)]
    command: SessionSubcommand,
}

#[derive(Debug, Subcommand)]
enum SessionSubcommand {
    /// List the sessions of all members.
    List(SessionListArgs),
    /// Show a session with its ephemerals and watches, or who holds a lock.
    Show(SessionShowArgs),
    /// Close a session, which deletes its ephemerals and frees its locks.
    Close(SessionCloseArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
AGE is the age of the connection. A session that is connected nowhere is listed as long as it owns ephemerals.

If a member cannot be asked, the others' sessions are listed, and the exit status is 1.

Examples:
  zkd session list --limit 5                 the clients with the most requests per second
  zkd session list --path /brokers/ids       the owners of the ephemerals there
  zkd session list --member 2 --sort watches")]
struct SessionListArgs {
    /// The order of the list.
    #[arg(long, value_name = "ORDER", default_value = "rate")]
    sort: SessionOrder,
    /// List at most this many sessions.
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = limit())]
    limit: u64,
    /// Only sessions that own an ephemeral at or below this path.
    #[arg(long, value_parser = values::path)]
    path: Option<String>,
    /// Only clients at this IP address, with or without a port.
    #[arg(long, value_name = "IP")]
    address: Option<String>,
    /// Only clients with an identity that contains this text.
    #[arg(long, value_name = "TEXT")]
    user: Option<String>,
    /// Only clients of the member with this myid.
    #[arg(long, value_name = "ID")]
    member: Option<i64>,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The holder of a lock is the owner of the znode if that is ephemeral. Otherwise it is the owner of the child with the lowest sequence
number, as in the recipes of ZooKeeper, Curator and kazoo.

Examples:
  zkd session show /locks/orders
  zkd session show 0x100002c3a5b0000")]
struct SessionShowArgs {
    /// A session id, in hexadecimal or decimal, or the path of a lock.
    #[arg(value_name = "ID|PATH", value_parser = subject, allow_negative_numbers = true)]
    subject: ShownSubject,
    /// List at most this many ephemerals, watched paths or contenders for the lock.
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = limit())]
    limit: u64,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Clone, Debug)]
enum ShownSubject {
    Session(SessionId),
    Lock(String),
}

#[derive(Debug, Args)]
#[command(after_help = "\
This has the same effect as an expiry. It does not stop the client: one that is still running may act as the holder of its lock
until it notices, and may then ask for the lock again.

Example:
  zkd session close 0x100002c3a5b0000 --dry-run")]
struct SessionCloseArgs {
    /// The session id, in hexadecimal or decimal.
    #[arg(value_parser = parse_session_id, allow_negative_numbers = true)]
    id: SessionId,
    /// Only print what would be deleted.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn limit() -> RangedU64ValueParser<u64> {
    RangedU64ValueParser::new().range(1..=LIMIT_MAX)
}

fn subject(text: &str) -> anyhow::Result<ShownSubject> {
    if text.starts_with('/') {
        return values::path(text).map(ShownSubject::Lock);
    }
    parse_session_id(text).map(ShownSubject::Session).map_err(|error| anyhow!("{error}; a path begins with /"))
}

pub fn run(args: &SessionArgs) -> anyhow::Result<ExitCode> {
    match &args.command {
        SessionSubcommand::List(args) => list(&args.connect.open()?, args),
        SessionSubcommand::Show(args) => match &args.subject {
            ShownSubject::Session(id) => show_session(&args.connect.open()?, *id, args.limit),
            ShownSubject::Lock(path) => show_lock(&args.connect.open()?, path, args.limit),
        },
        SessionSubcommand::Close(args) => close(&args.connect.open()?, args),
    }
}

fn list(remote: &Remote, args: &SessionListArgs) -> anyhow::Result<ExitCode> {
    let overview = remote.overview()?;
    let request = ListSessions {
        sort: Some(args.sort),
        limit: Some(UpTo(args.limit)),
        path: args.path.as_ref().map(|path| remote.znode(&overview, path)),
        address: args
            .address
            .as_deref()
            .map(Parameter::parse)
            .transpose()
            .map_err(|why| anyhow!("--address: {why}"))?,
        user: args.user.clone(),
        ids: Vec::new(),
        detached: false,
    };
    let (members, surveyor) = match args.member {
        Some(id) => (vec![member_with_id(&overview, id)?], None),
        None => (overview.members.iter().collect(), Some(any_member(&overview, None)?)),
    };
    let MemberResponses { responses, mut gaps } = ask_all(remote, &members, |member| ListSessions {
        detached: surveyor.is_some_and(|surveyor| std::ptr::eq(surveyor, member)),
        ..request.clone()
    })?;
    for (member, list) in &responses {
        let rows = list.sessions.len();
        if rows < list.matching.min(args.limit as usize) {
            gaps.push(format!(
                "{} has the memory to list only {rows} of its {} sessions; select some with --address, --user or --path",
                member.name(),
                list.matching
            ));
        }
    }
    let answered: Vec<_> = responses.iter().filter_map(|(member, _)| member.id).collect();
    let all = request.merge(responses.into_iter().map(|(_, list)| list));
    if all.sessions.iter().any(|row| !row.connected) {
        let unseen = all.unasked.iter().filter(|id| answered.contains(id));
        gaps.extend(unseen.map(|id| format!("another member could not ask server {id} which sessions it has")));
    }
    let document = json!({ "matching": all.matching, "sessions": all.sessions });
    print(remote, document, &text::list(&all, gaps.is_empty()), &gaps)
}

fn show_session(remote: &Remote, id: SessionId, limit: u64) -> anyhow::Result<ExitCode> {
    let overview = remote.overview()?;
    let (_, details, gaps) = find_session(remote, &overview, id, limit)?.with_context(|| no_session(id))?;
    print(remote, json!(details), &text::session(&details, gaps.is_empty()), &gaps)
}

fn show_lock(remote: &Remote, path: &str, limit: u64) -> anyhow::Result<ExitCode> {
    let overview = remote.overview()?;
    let request = ShowSession { id: None, path: Some(remote.znode(&overview, path)), limit: Some(UpTo(limit)) };
    let (ShownSession::Lock(queue), _) = remote.act(any_member(&overview, None)?, &request)? else {
        bail!("the response is not about a lock")
    };
    let contenders = || queue.holders.iter().chain(&queue.waiters);
    let ids: Vec<_> = contenders().filter_map(|contender| Some(contender.session?.0)).collect();
    let (mut clients, mut gaps) = (HashMap::new(), Vec::new());
    for ids in ids.chunks(IDS_MAX) {
        let (ids, limit) = (ids.to_vec(), Some(UpTo(LIMIT_MAX)));
        let request = ListSessions { sort: None, limit, path: None, address: None, user: None, ids, detached: false };
        let found = ask_all(remote, &Vec::from_iter(&overview.members), |_| request.clone())?;
        clients.extend(found.responses.into_iter().flat_map(|(_, list)| list.sessions).map(|row| (row.id, row)));
        gaps.extend(found.gaps);
    }
    gaps.sort();
    gaps.dedup();
    let with_clients = |contenders: &[LockContender]| -> Vec<Value> {
        let one = |contender: &LockContender| {
            let mut value = json!(contender);
            value["client"] = json!(contender.session.and_then(|id| clients.get(&id)));
            value
        };
        contenders.iter().map(one).collect()
    };
    let (holders, waiters) = (with_clients(&queue.holders), with_clients(&queue.waiters));
    let document =
        json!({ "path": queue.path, "contenders": queue.contenders, "holders": holders, "waiters": waiters });
    print(remote, document, &text::lock(&queue, &clients, gaps.is_empty()), &gaps)
}

fn close(remote: &Remote, args: &SessionCloseArgs) -> anyhow::Result<ExitCode> {
    let overview = remote.overview()?;
    // Only its own member can close a local session.
    let Some((member, details, gaps)) = find_session(remote, &overview, args.id, 1)? else {
        let fields = SessionClosed { session: SessionIdText(args.id), ..SessionClosed::default() };
        return remote
            .report(Outcome::new(false, format!("Nothing to change: {}.", no_session(args.id))).with(&fields));
    };
    print_error_line(text::summary(&details.session, gaps.is_empty()));
    let (_, json) = remote.act(member, &EndSession { id: args.id, dry_run: args.dry_run })?;
    remote.report(Outcome::of_response(true, &json))
}

fn no_session(id: SessionId) -> String {
    format!("there is no session {id}: it has ended, or the id is wrong")
}

/// Prints a result. `gaps` are the reasons why it may be incomplete, in which case the command fails.
fn print(remote: &Remote, mut document: Value, text: &str, gaps: &[String]) -> anyhow::Result<ExitCode> {
    document["complete"] = gaps.is_empty().into();
    document["incomplete_because"] = gaps.into();
    if !gaps.is_empty() {
        document["error"] = format!("the result is incomplete: {}", gaps.join("; ")).into();
    }
    print_text(&if remote.json { json_document(&document)? } else { text.to_owned() });
    gaps.iter().for_each(|gap| print_error_line(format!("This is incomplete: {}.", Safe(gap))));
    Ok(if gaps.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
