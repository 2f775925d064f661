//! Commands on whole trees: what Apache's `ZKUtil` does for `ls -R`, `setAcl -R`, `deleteall` and quotas.

use std::collections::VecDeque;

use zkd_client::{Client, ClientError, Op, Watch};
use zkd_core::wire::proto::ErrorCode;

use super::command_error::CommandError;

/// Multis in flight while a tree is deleted.
const MULTIS_MAX: usize = 10;

/// The paths of a znode and its descendants, parents first.
pub(super) fn list(client: &Client, path: &str) -> Result<Vec<String>, ClientError> {
    let mut tree = vec![path.to_owned()];
    let mut at = 0;
    while let Some(parent) = tree.get(at).cloned() {
        let (children, _) = client.get_children(&parent, Watch::No).wait()?;
        tree.extend(children.iter().map(|child| child_path(&parent, child)));
        at += 1;
    }
    Ok(tree)
}

/// Calls `visit` for a znode and its descendants: first for all children of a znode, then for the subtree of each child in turn.
/// Znodes that are deleted concurrently are skipped.
pub(super) fn visit(
    client: &Client,
    path: &str,
    watch: Watch,
    mut visit: impl FnMut(&str) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    client.get_data(path, watch).wait()?;
    visit(path)?;
    let mut left = vec![path.to_owned()];
    while let Some(parent) = left.pop() {
        let children = match client.get_children(&parent, watch).wait() {
            Ok((children, _)) => children,
            Err(error) if error.is(ErrorCode::NO_NODE) => continue,
            Err(error) => return Err(error.into()),
        };
        let paths: Vec<_> = children.iter().map(|child| child_path(&parent, child)).collect();
        paths.iter().try_for_each(|path| visit(path))?;
        left.extend(paths.into_iter().rev());
    }
    Ok(())
}

/// Deletes znodes in the order of `paths`, `batch` of them in each multi. Returns whether all were deleted. No multi is sent after
/// one has failed.
pub(super) fn delete_all(client: &Client, paths: &[String], batch: usize) -> bool {
    let mut in_flight = VecDeque::new();
    let mut is_good = true;
    for paths in paths.chunks(batch) {
        if in_flight.len() >= MULTIS_MAX
            && let Some(multi) = in_flight.pop_front()
        {
            is_good &= is_done(multi);
        }
        if !is_good {
            break;
        }
        let deletes: Vec<_> = paths.iter().map(|path| Op::Delete { path, version: -1 }).collect();
        in_flight.push_back(client.multi(&deletes));
    }
    in_flight.into_iter().fold(is_good, |is_good, multi| is_done(multi) && is_good)
}

fn is_done(multi: zkd_client::Pending<()>) -> bool {
    multi.wait().is_ok()
}

fn child_path(parent: &str, child: &str) -> String {
    format!("{}/{child}", if parent == "/" { "" } else { parent })
}
