//! `zkd rebalance`: has every member with too many clients send some away, until all have their share.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use serde_json::{Value, json};
use zkd_client::admin_api::Rebalance;
use zkd_client::admin_api::http_client::ActionEvent;
use zkd_client::admin_api::overview::{Member, Overview};
use zkd_client::admin_api::rebalance::{ClientShare, RebalancePasses, RebalanceVerdict, balanced_clients, overloaded};
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::table::align;
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
Each member with more than its share closes some connections, gradually. Their clients keep their sessions, and choose their next
server themselves, so it takes several rounds. Clients that keep coming back are left alone. Interrupting this command stops it.

ClickHouse cannot resume a session, and is left alone too. A member stops if it loses more sessions than it moves.

Exits with status 0 if no member has more than 5 % above its share in the end, and with 1 otherwise.

Examples:
  zkd rebalance --dry-run
  zkd rebalance --over 2m")]
pub struct RebalanceArgs {
    /// Spread a member's surplus over this time; later rounds keep that pace [default: 5s for 100 clients, 50s for 10,000]
    #[arg(long, value_name = "DURATION", value_parser = values::seconds_or_duration)]
    over: Option<Duration>,
    /// Only print the plan.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &RebalanceArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open()?;
    let before = remote.overview()?;
    let mut passes = RebalancePasses::new(&before, args.dry_run).map_err(anyhow::Error::msg)?;
    let mut after = before.clone();
    let request = Rebalance { over: args.over, dry_run: args.dry_run };
    let print = |event| {
        if let ActionEvent::Progress(text) = event {
            print_error_line(Safe(&text).to_string());
        }
    };
    while let Some(members) = passes.next(&after) {
        let results = remote.block_on(join_all(members.iter().map(|member| remote.call(member, &request, print))));
        for (member, result) in members.iter().zip(results) {
            passes.note(member, result.map(|(done, _)| done).map_err(|error| format!("{error:#}")));
        }
        if args.dry_run {
            break;
        }
        after = remote.overview()?;
    }
    let RebalanceVerdict { message, even, lost, is_success } = passes.verdict(&before, &after);
    let rows: Vec<_> = after.members.iter().map(|member| row(member, &before, &after)).collect();
    let lines: Vec<_> = message.lines().map(|line| Safe(line).to_string()).collect();
    let message = format!("{}\n{}", table(&rows, args.dry_run), lines.join("\n"));
    let outcome = Outcome::new(!overloaded(&before).is_empty(), message)
        .with(&json!({ "even": even, "lost": lost, "members": rows }));
    remote.report(if is_success { outcome } else { outcome.failing(1, lines.last().map_or("", String::as_str)) })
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
