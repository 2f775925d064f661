//! Walks a subtree of a database on disk, in the same order as for a running server.

use zkd_client::tree::child_path;
use zkd_core::database::pipeline::Database;
use zkd_core::database::tree::{Tree, TtlEncoding, ZnodeOwner, ZnodeRef};
use zkd_core::wire::ids::Zxid;
use zkd_io::terminal::interrupt::Interrupt;

use super::SYSTEM_NAME;
use crate::common::load::load_database;
use crate::common::offline::{PointInTime, find_position};
use crate::common::source::SourceArgs;
use crate::common::watched_disk::watch_disk;

/// Loads the database as it was at a point in time. Returns its last txn as well.
///
/// # Errors
/// If the files are damaged or have no such point in time.
pub(super) fn load(
    source: &SourceArgs,
    point: &PointInTime,
    interrupt: &Interrupt,
) -> anyhow::Result<(Database, Zxid)> {
    let disk = source.open_at(point)?;
    let disk = watch_disk(&*disk, "reading", interrupt);
    let (database, read) = load_database(&disk, &find_position(&disk, point)?, source.data_dir().as_deref())?;
    Ok((database, read.last_zxid))
}

/// The owner of a znode. The server's settings are unknown, but a server without TTLs never stores an owner that looks like a
/// TTL.
pub(super) fn owner(znode: ZnodeRef<'_>) -> ZnodeOwner {
    ZnodeOwner::from_stored(znode.stored_stat().owner, TtlEncoding::TopByte)
}

/// Calls `each` for all znodes below `root`, except for `/zookeeper`.
///
/// # Errors
/// Those of `each`.
pub(super) fn each_below(
    tree: &Tree,
    root: &str,
    mut each: impl FnMut(&str, ZnodeRef<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut parents = vec![root.to_owned()];
    while let Some(parent) = parents.pop() {
        let Some(znode) = tree.find(&parent) else { continue };
        let mut names: Vec<_> = znode.children().filter(|name| parent != "/" || *name != SYSTEM_NAME).collect();
        names.sort_unstable();
        let first = parents.len();
        for name in names {
            let path = child_path(&parent, name);
            let Some(child) = tree.find(&path) else { continue };
            each(&path, child)?;
            if child.num_children() > 0 {
                parents.push(path);
            }
        }
        parents[first..].reverse();
    }
    Ok(())
}
