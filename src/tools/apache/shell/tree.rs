//! Visits a subtree as Apache's `ZKUtil` does, for `ls -R`, `setAcl -R` and quotas.

use zkd_client::tree::{StatReader, TreeWalk, WalkedZnode, ZnodeReader};
use zkd_client::{Client, ClientError, Pending, Watch};
use zkd_core::wire::proto::{ErrorCode, Stat};

use super::command_error::CommandError;

/// Calls `visit` for a znode and its descendants: first for all children of a znode, then for the subtree of each child in turn.
/// Znodes that are deleted concurrently are skipped.
pub(super) fn visit(
    client: &Client,
    path: &str,
    watch: Watch,
    visit: impl FnMut(&str) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    client.get_data(path, watch).wait()?;
    match watch {
        Watch::No => visit_each(TreeWalk::new(client, path, StatReader), visit),
        Watch::OneShot => visit_each(TreeWalk::new(client, path, ChildWatcher), visit),
    }
}

fn visit_each(
    walk: TreeWalk<'_, impl ZnodeReader>,
    mut visit: impl FnMut(&str) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    for walked in walk {
        let WalkedZnode { path, znode } = walked.map_err(|error| error.cause)?;
        match znode {
            Err(error) if !error.is(ErrorCode::NO_AUTH) => return Err(error.into()),
            // The visit may make the znode readable. If not, the walk fails when it lists the children.
            _ => visit(&path)?,
        }
    }
    Ok(())
}

/// Leaves a watch on the children of each znode, even if it has none.
struct ChildWatcher;

impl ZnodeReader for ChildWatcher {
    type Asked = Pending<(Vec<String>, Stat)>;
    type Znode = Stat;

    fn ask(&self, client: &Client, path: &str) -> Self::Asked {
        client.get_children(path, Watch::OneShot)
    }

    fn wait(&mut self, client: &Client, path: &str, asked: Self::Asked) -> Result<Option<Stat>, ClientError> {
        match client.wait_or_repeat(asked, || self.ask(client, path)) {
            Ok((_, stat)) => Ok(Some(stat)),
            Err(error) if error.is(ErrorCode::NO_NODE) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn stat(stat: &Stat) -> &Stat {
        stat
    }
}
