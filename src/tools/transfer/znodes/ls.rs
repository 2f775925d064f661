//! `zkd ls`: lists the children or the descendants of a znode.

use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;
use serde_json::json;
use zkd_client::Watch;
use zkd_client::tree::{StatReader, TreeWalk, WalkedZnode};
use zkd_core::wire::proto::ErrorCode;
use zkd_io::terminal::safe_text::{Safe, json_document};
use zkd_io::terminal::{LineBuffer, print_error_line, print_text};

use super::super::connect::explain_listing;
use super::{Session, in_session};
use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Format;
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
    Each name is on a line of its own, and siblings are sorted. The exit status is 1 if the znode does not exist, or a part of the subtree \
    cannot be listed.\n\n\
    Examples:\n  \
    zkd ls /brokers/ids\n  \
    zkd ls -R /app")]
pub struct LsArgs {
    /// The parent znode.
    #[arg(value_parser = values::path, default_value = "/")]
    path: String,
    /// List the full paths of all znodes below it, parents before their children.
    #[arg(long, short = 'R', short_alias = 'r')]
    recursive: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &LsArgs) -> anyhow::Result<ExitCode> {
    in_session(&args.connect, &args.path, |session| {
        let (list, field): (fn(_, _, _) -> _, _) =
            if args.recursive { (each_descendant, "descendants") } else { (each_child, "children") };
        let (mut lines, mut all) = (LineBuffer::default(), Vec::new());
        let mut take = |name: String| if session.format == Format::Text { lines.push(&name) } else { all.push(name) };
        list(session, &args.path, &mut take)?;
        if session.format != Format::Text {
            print_text(&json_document(&json!({ "path": args.path, field: all }))?);
        }
        Ok(ExitCode::SUCCESS)
    })
}

fn each_child(session: &Session<'_>, path: &str, take: &mut dyn FnMut(String)) -> anyhow::Result<()> {
    let ask = || session.client.get_children(path, Watch::No);
    let (names, _) = session.client.wait_or_repeat(ask(), ask).map_err(|error| session.explain(error))?;
    names.into_iter().for_each(take);
    Ok(())
}

fn each_descendant(session: &Session<'_>, root: &str, take: &mut dyn FnMut(String)) -> anyhow::Result<()> {
    let mut walk = TreeWalk::new(session.client, root, StatReader);
    ensure!(walk.next().is_some(), "{root} does not exist");
    let mut refused = Vec::new();
    for walked in walk {
        session.interrupt.check()?;
        match walked {
            // The parent has shown this name. If the znode cannot be read, the walk fails when it lists the children.
            Ok(WalkedZnode { path, .. }) => take(path),
            Err(error) if error.cause.is(ErrorCode::NO_AUTH) => refused.push(error),
            Err(error) => return Err(explain_listing(session.client, error).context("the list is incomplete")),
        }
    }
    let Some(last) = refused.pop() else { return Ok(()) };
    refused.iter().for_each(|error| print_error_line(format!("zkd: {}", Safe(&error.to_string()))));
    Err(explain_listing(session.client, last).context("the list is incomplete"))
}
