//! Finds and deletes the znodes that are on the server but not in the file, for `--delete`.

use std::collections::HashSet;

use zkd_client::Client;
use zkd_client::tree::{DELETE_BATCH, StatReader, WalkedZnode, delete_all};
use zkd_core::wire::path::ancestors;
use zkd_io::terminal::interrupt::{Interrupt, Interrupted};

use super::compare::ImportTarget;
use super::connect::{explain, explain_listing};
use super::server_kind::ServerKind;
use super::survey::Survey;

/// Finds the extra znodes, parents before children. Ephemeral znodes belong to live clients, so they and their ancestors are
/// kept.
///
/// # Errors
/// If the server cannot be read, or the user stops the command.
pub(super) fn find_extra(
    target: &ImportTarget<'_>,
    survey: &Survey,
    interrupt: &Interrupt,
) -> anyhow::Result<Vec<String>> {
    let ImportTarget { client, root, .. } = target;
    let (mut extra, mut kept) = (Vec::new(), HashSet::new());
    // The root stays, even if the file lacks it.
    for walked in ServerKind::ask(client).walk(client, root, StatReader).skip(1) {
        interrupt.check()?;
        let WalkedZnode { path, znode } = walked.map_err(|error| explain_listing(client, error))?;
        let is_ephemeral = znode.map_err(|error| explain(client, error))?.ephemeral_owner != 0;
        let below = if *root == "/" { path.as_str() } else { &path[root.len()..] };
        if survey.contains(below) {
            continue;
        }
        if is_ephemeral {
            kept.extend(ancestors(&path).map(str::to_owned));
        } else {
            extra.push(path);
        }
    }
    extra.retain(|path| !kept.contains(path));
    Ok(extra)
}

/// Deletes them, children before parents.
///
/// # Errors
/// If the server refuses one, or the user stops the command.
pub(super) fn delete_extra(client: &Client, extra: &[String], interrupt: &Interrupt) -> anyhow::Result<()> {
    delete_all(client, extra, DELETE_BATCH, || interrupt.check().is_ok())
        .map_err(|error| error.cause.map_or_else(|| Interrupted.into(), |cause| explain(client, cause)))
}
