//! `zkd access`: shows who can get in.

use std::process::ExitCode;

use clap::Args;
use zkd_client::admin_api::ListAccess;
use zkd_client::admin_api::access::{AccessEntry, AccessList};
use zkd_io::terminal::print_text;
use zkd_io::terminal::safe_text::Safe;

use crate::common::connect_args::ConnectArgs;
use crate::common::contract::list_document;
use crate::common::table::align;

const COLUMNS: [&str; 6] = ["KIND", "IDENTITY", "SERVERS", "CLIENTS", "EXPIRES", "DETAILS"];

#[derive(Debug, Args)]
#[command(after_help = "\
    Passwords and their hashes are not shown, and neither are the ACLs of znodes or the users in a JAAS configuration. The exit \
    status is 1 if a member could not be asked.")]
pub struct AccessArgs {
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &AccessArgs) -> anyhow::Result<ExitCode> {
    let remote = args.connect.open()?;
    let overview = remote.overview()?;
    let (lists, is_complete) = remote.ask_members(&overview, None, &ListAccess {})?;
    let mut lists: Vec<_> = lists.into_iter().map(|(id, list)| (id, Some(list))).collect();
    for member in overview.members.iter().filter(|member| overview.belongs(member)) {
        if !lists.iter().any(|(id, _)| *id == member.id) {
            lists.push((member.id, None));
        }
    }
    let AccessList { answers, entries, .. } = AccessList::merge(lists);
    let gaps = overview.gaps_in_enforcement();
    if remote.json {
        print_text(&list_document(
            &serde_json::json!({ "answers": answers, "entries": entries, "not_enforced": gaps }),
            is_complete,
        )?);
    } else if !entries.is_empty() {
        for answer in answers {
            print_text(&format!("{}\n", Safe(&answer.text)));
        }
        print_text("\n");
        let mut rows = vec![COLUMNS.map(str::to_owned).to_vec()];
        rows.extend(entries.into_iter().map(cells));
        print_text(&align(&rows));
        for gap in gaps {
            print_text(&format!("{}\n", Safe(&gap)));
        }
    }
    Ok(if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn cells(entry: AccessEntry) -> Vec<String> {
    let servers: Vec<_> = entry.servers.iter().map(i64::to_string).collect();
    let connections = if entry.connections == 0 { String::new() } else { entry.connections.to_string() };
    let expires = entry.expires.unwrap_or_default();
    vec![entry.kind.name().to_owned(), entry.identity, servers.join(","), connections, expires, entry.details]
}
