//! `zkd rebalance`: has every member with too many clients send some away, until all have their share.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::connect_args::ConnectArgs;
use super::drain::over_parameter;
use super::remote::Remote;
use super::values;
use crate::client::admin::ActionEvent;
use crate::client::overview::{Member, Overview};
use crate::server::admin::actions::rebalance::{ClientShare, balanced_clients};
use crate::terminal::safe_text::Safe;
use crate::terminal::{align, print_error_line};

/// Clients that one member sends away can give another too many, so the members are called up to this often.
const PASSES_MAX: u32 = 6;

#[derive(Debug, Args)]
#[command(after_help = "\
Each member with more than its share closes some connections, gradually. Their clients keep their sessions, and choose their next
server themselves, so it takes several rounds. Clients that keep coming back are left alone. Interrupting this command stops it.

ClickHouse cannot resume a session, and is left alone too. A member stops if it loses more sessions than it moves.

Exits with status 0 if no member has more than 5 % above its share in the end, and with 1 otherwise.

Examples:
  zkd rebalance --dry-run
  zkd rebalance --over 2m")]
pub(crate) struct RebalanceArgs {
    /// Spread a member's surplus over this time; later rounds keep that pace [default: 5s for 100 clients, 50s for 10,000]
    #[arg(long, value_name = "DURATION", value_parser = values::seconds_or_duration)]
    over: Option<Duration>,
    /// Only print the plan.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) fn run(args: &RebalanceArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open()?;
    let before = remote.overview()?;
    ensure!(
        before.members.iter().filter_map(balanced_clients).count() >= 2,
        "there is nothing to rebalance: fewer than two members are known to take clients. {}",
        before.verdict.text
    );
    let mut after = before.clone();
    // By member: why it has stopped, or its plan. Such a member is not called again.
    let (mut notes, mut has_failed, mut lost) = (BTreeMap::new(), false, 0u64);
    for _ in 0..PASSES_MAX {
        let mut members = overloaded(&after);
        members.retain(|member| !notes.contains_key(&member.id));
        if members.is_empty() {
            break;
        }
        for (member, result) in members.iter().zip(call_all(&remote, &members, args)) {
            has_failed |= result.is_err();
            let lost_here = result.as_ref().ok().and_then(|result| result["lost"].as_u64()).unwrap_or(0);
            lost = lost.saturating_add(lost_here);
            let note = match result {
                Ok(result) if result["even"] == true && lost_here == 0 => continue,
                Ok(result) => result["message"].as_str().unwrap_or_default().to_owned(),
                Err(error) => format!("{} has not rebalanced: {error:#}.", member.name()),
            };
            notes.insert(member.id, note);
        }
        if args.dry_run {
            break;
        }
        after = remote.overview()?;
        // Such a client may have opened its new session at a member that would close it again.
        if lost > 0 {
            break;
        }
    }
    let is_even = overloaded(&after).is_empty();
    let verdict = match (is_even, overloaded(&before).is_empty(), args.dry_run) {
        (true, true, _) => "Nothing to do: the clients are spread evenly.",
        (true, false, _) => "The clients are spread evenly now.",
        (false, _, true) => "Nothing was changed.",
        (false, _, false) => "The clients could not be spread evenly.",
    };
    let rows: Vec<_> = after.members.iter().map(|member| row(member, &before, &after)).collect();
    let notes: String =
        notes.values().filter(|_| !is_even || lost > 0).map(|note| format!("{}\n", Safe(note))).collect();
    let message = format!("{}\n{notes}{verdict}", table(&rows, args.dry_run));
    remote.finish(&json!({ "message": message, "even": is_even, "lost": lost, "members": rows }))?;
    Ok(if is_even || args.dry_run && !has_failed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The members with more than their share.
fn overloaded(overview: &Overview) -> Vec<&Member> {
    let share = ClientShare::of(overview);
    let has_surplus = |member: &&Member| balanced_clients(member).is_some_and(|clients| share.surplus(clients) > 0);
    overview.members.iter().filter(has_surplus).collect()
}

fn call_all(remote: &Remote, members: &[&Member], args: &RebalanceArgs) -> Vec<anyhow::Result<Value>> {
    let mut parameters = vec![("dry_run", args.dry_run.to_string())];
    parameters.extend(args.over.map(over_parameter));
    let print = |event| {
        if let ActionEvent::Progress(text) = event {
            print_error_line(Safe(&text).to_string());
        }
    };
    remote.block_on(join_all(members.iter().map(|member| remote.call(member, "rebalance", &parameters, print))))
}

fn row(member: &Member, before: &Overview, after: &Overview) -> Value {
    let clients = |member: &Member| member.info.as_ref().map(|info| info.clients);
    let takes_part = balanced_clients(member).is_some();
    let left_out = match &member.info {
        _ if takes_part => None,
        None => Some("does not answer"),
        Some(info) if info.draining => Some("is draining"),
        Some(_) => Some("does not take clients"),
    };
    json!({
        "id": member.id,
        "before": member.id.and_then(|id| before.member(id)).and_then(clients),
        "after": clients(member),
        "share": takes_part.then(|| ClientShare::of(after).0),
        "left_out": left_out,
    })
}

fn table(rows: &[Value], is_plan: bool) -> String {
    let columns: &[(&str, &str)] = if is_plan {
        &[("id", "MEMBER"), ("before", "CLIENTS"), ("share", "SHARE")]
    } else {
        &[("id", "MEMBER"), ("before", "BEFORE"), ("after", "AFTER"), ("share", "SHARE")]
    };
    let mut lines = vec![columns.iter().map(|(_, title)| (*title).to_owned()).collect::<Vec<_>>()];
    for row in rows {
        let number = |(name, _): &(&str, &str)| row[name].as_u64().map_or_else(|| "-".to_owned(), |n| n.to_string());
        let note = row["left_out"].as_str().map(|why| format!("left out: it {why}"));
        lines.push(columns.iter().map(number).chain(note).collect());
    }
    align(&lines)
}
