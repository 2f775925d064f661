//! Finds and deletes the znodes that are on the server but not in the file, for `--delete`.

use std::collections::{HashSet, VecDeque};

use zkd_client::{Client, Pending, Watch};
use zkd_core::wire::path::ancestors;
use zkd_core::wire::proto::ErrorCode;
use zkd_io::terminal::interrupt::Interrupt;

use super::compare::ImportTarget;
use super::connect::explain;
use super::server_kind::ServerKind;
use super::server_tree::ServerTree;
use super::survey::Survey;

/// The maximum number of deletions in flight.
const DELETIONS_IN_FLIGHT: usize = 1000;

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
    let root_stat = client.exists(root, Watch::No).wait().map_err(|error| explain(client, error))?;
    let Some(root_stat) = root_stat else { return Ok(Vec::new()) };
    let (mut extra, mut kept) = (Vec::new(), HashSet::new());
    let mut tree = ServerTree::below(client, ServerKind::ask(client), root, root_stat.num_children);
    while let Some((path, znode)) = tree.next()? {
        interrupt.check()?;
        let is_ephemeral = znode.map_err(|error| explain(client, error))?.stat.ephemeral_owner != 0;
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
    let wait = |pending: Pending<()>| match pending.wait() {
        // It was deleted by somebody else, or is a container.
        Err(error) if !error.is(ErrorCode::NO_NODE) => Err(explain(client, error)),
        _ => Ok::<_, anyhow::Error>(()),
    };
    let mut in_flight: VecDeque<Pending<()>> = VecDeque::new();
    for path in extra.iter().rev() {
        interrupt.check()?;
        if in_flight.len() >= DELETIONS_IN_FLIGHT
            && let Some(oldest) = in_flight.pop_front()
        {
            wait(oldest)?;
        }
        in_flight.push_back(client.delete(path, -1));
    }
    in_flight.into_iter().try_for_each(wait)
}
