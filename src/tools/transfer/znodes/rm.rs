//! `zkd rm`: deletes a znode, or a subtree.

use std::process::ExitCode;

use anyhow::{anyhow, ensure};
use clap::Args;
use serde_json::json;
use zkd_client::admin_api::sessions::counted;
use zkd_client::tree::{DELETE_BATCH, DeleteError, StatReader, TreeWalk, WalkedZnode, delete_all};
use zkd_client::{ClientError, Watch};
use zkd_core::wire::path::RESERVED;
use zkd_core::wire::proto::ErrorCode;
use zkd_io::terminal::interrupt::Interrupted;

use super::super::connect::explain_listing;
use super::{Session, check_version, in_session};
use crate::common::connect_args::ConnectArgs;
use crate::common::contract::{DRY_RUN, Outcome};
use crate::common::values;

#[derive(Debug, Args)]
#[command(after_help = "\
    If the znode does not exist, there is nothing to change, and the command succeeds. A subtree is first listed, and then deleted \
    in many transactions, children before parents. If that is interrupted, run the command again.\n\n\
    Examples:\n  \
    zkd rm /app/mode\n  \
    zkd rm -r /jobs/done --dry-run")]
pub struct RmArgs {
    /// The znode.
    #[arg(value_parser = values::path)]
    path: String,
    /// Also delete all znodes below it, including ephemeral ones.
    #[arg(long, short, short_alias = 'R')]
    recursive: bool,
    /// Fail if the znode has another version than this, as `zkd get --json` shows it.
    #[arg(long, value_name = "VERSION", allow_negative_numbers = true)]
    if_version: Option<i32>,
    /// Only print how many znodes would be deleted.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &RmArgs) -> anyhow::Result<ExitCode> {
    let path = &args.path;
    // This is also what a script passes if a variable in "/$NAME" is empty.
    ensure!(path != "/", "nothing was changed: the root cannot be deleted; name the znodes below it");
    in_session(&args.connect, path, |session| {
        let is_reserved = RESERVED.contains(&&*session.client.server_path(path));
        ensure!(!is_reserved, "nothing was changed: {path} belongs to the server");
        let deleted = match find_descendants(session, args)? {
            None => 0,
            Some(descendants) if args.dry_run => descendants.len() + 1,
            Some(descendants) => delete(session, args, &descendants)?,
        };
        let znodes = counted(deleted as u64, "znode");
        let message = match (deleted, args.dry_run) {
            (0, _) => format!("{path} does not exist."),
            (_, true) => format!("{DRY_RUN} Deleting {path} would remove {znodes}."),
            (_, false) => format!("Deleted {path} ({znodes})."),
        };
        Outcome::new(deleted > 0, message).with(&json!({ "path": path, "deleted": deleted })).print(session.format)
    })
}

/// Checks the znode against the options, and lists what is below it. `None`: it does not exist.
fn find_descendants(session: &Session<'_>, args: &RmArgs) -> anyhow::Result<Option<Vec<String>>> {
    let (client, path) = (session.client, &args.path);
    let ask = || client.exists(path, Watch::No);
    let stat = match client.wait_or_repeat(ask(), ask) {
        Ok(Some(stat)) => stat,
        Ok(None) => return Ok(None),
        // Only the parent's ACL decides about a deletion. The server then checks the version and the children.
        Err(error) if error.is(ErrorCode::NO_AUTH) && !args.dry_run => return Ok(Some(Vec::new())),
        Err(error) => return Err(session.explain(error)),
    };
    check_version(path, &stat, args.if_version)?;
    if stat.num_children == 0 {
        return Ok(Some(Vec::new()));
    }
    ensure!(args.recursive, "nothing was changed: {path} has children; -r deletes them too");
    let mut descendants = Vec::new();
    for walked in TreeWalk::new(client, path, StatReader).skip(1) {
        session.interrupt.check()?;
        let WalkedZnode { path, .. } =
            walked.map_err(|error| explain_listing(client, error).context("nothing was changed"))?;
        descendants.push(path);
    }
    Ok(Some(descendants))
}

/// Returns how many znodes were deleted.
fn delete(session: &Session<'_>, args: &RmArgs, descendants: &[String]) -> anyhow::Result<usize> {
    let client = session.client;
    let explain = |error: ClientError| match &error {
        ClientError::Code { code: ErrorCode::NOT_EMPTY, path: Some(path) } => {
            anyhow!("{path} has children that were created meanwhile, or that this client may not list")
        }
        _ => session.explain_write(error),
    };
    let incomplete = |deleted: usize| format!("deleted only {deleted} of {} znodes", descendants.len() + 1);
    delete_all(client, descendants, DELETE_BATCH, || session.interrupt.check().is_ok()).map_err(
        |DeleteError { deleted, cause }| cause.map_or_else(|| Interrupted.into(), explain).context(incomplete(deleted)),
    )?;
    match client.delete(&args.path, args.if_version.unwrap_or(-1)).wait() {
        Ok(()) => Ok(descendants.len() + 1),
        Err(error) if error.is(ErrorCode::NO_NODE) => Ok(descendants.len()),
        Err(error) if descendants.is_empty() => Err(explain(error)),
        Err(error) => Err(explain(error).context(incomplete(descendants.len()))),
    }
}
