//! Who holds a lock, and who waits for it, by the conventions of ZooKeeper's recipes, Curator and kazoo.

use std::collections::BinaryHeap;

use zkd_client::admin_api::sessions::{LockContender, LockQueue, SessionIdText};
use zkd_core::database::tree::{Tree, ZnodeOwner, ZnodeRef};

/// What the names of readers contain in the read-write locks of Curator, kazoo and ZooKeeper's recipe.
const READER_MARKS: [&str; 3] = ["__READ__", "__rlock__", "read-"];
/// The digits of the counter that a sequential create appends.
const SEQUENCE_DIGITS: usize = 10;

/// The first `limit` contenders for the lock at `path`: the znode itself if it is ephemeral, otherwise its sequential children.
pub(super) fn lock_queue(tree: &Tree, path: &str, limit: usize) -> Result<LockQueue, String> {
    let znode = tree.find(path).ok_or_else(|| format!("there is no znode {path:?}, so nobody holds a lock there"))?;
    let queue = |contenders, holders, waiters| LockQueue { path: path.to_owned(), contenders, holders, waiters };
    if is_ephemeral(znode) {
        return Ok(queue(1, vec![contender(znode)], Vec::new()));
    }
    let (mut first, mut contenders, mut has_ephemeral) = (BinaryHeap::new(), 0, false);
    for (name, child) in znode.child_znodes() {
        let Some(number) = sequence_number(name) else { continue };
        contenders += 1;
        has_ephemeral = has_ephemeral || is_ephemeral(child);
        first.push((number, name, child.id()));
        if first.len() > limit {
            first.pop();
        }
    }
    if znode.num_children() > 0 && !has_ephemeral {
        return Err(format!(
            "{path:?} is not a lock: it is not ephemeral, and none of its children is ephemeral and sequential. To see who owns \
             ephemerals below it, use `zkd session list --path`"
        ));
    }
    let first = first.into_sorted_vec();
    let is_reader = |name: &str| READER_MARKS.iter().any(|mark| without_sequence_number(name).ends_with(mark));
    let readers = first.iter().take_while(|(_, name, _)| is_reader(name)).count();
    let mut waiters = first.into_iter().map(|(_, _, id)| contender(tree.znode(id)));
    let holders = waiters.by_ref().take(readers.max(1)).collect();
    Ok(queue(contenders, holders, waiters.collect()))
}

fn is_ephemeral(znode: ZnodeRef<'_>) -> bool {
    matches!(znode.owner(), ZnodeOwner::Session(_))
}

fn contender(znode: ZnodeRef<'_>) -> LockContender {
    let session = match znode.owner() {
        ZnodeOwner::Session(session) => Some(SessionIdText(session)),
        ZnodeOwner::Nobody | ZnodeOwner::Container | ZnodeOwner::Ttl(_) => None,
    };
    LockContender { path: znode.path(), session, created_ms: znode.stat().ctime }
}

/// The counter at the end of a name. What comes before it, such as Curator's `_c_UUID-lock-`, says nothing about the order.
fn sequence_number(name: &str) -> Option<u64> {
    let digits = name.get(name.len().checked_sub(SEQUENCE_DIGITS)?..)?;
    digits.parse().ok().filter(|_| !digits.starts_with('+'))
}

fn without_sequence_number(name: &str) -> &str {
    name.get(..name.len().saturating_sub(SEQUENCE_DIGITS)).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_ten_digits_give_the_order() {
        let names = ["_c_9f1-lock-0000000007", "00ab__lock__0000000012", "10000000003", "lock-7", "üüüüüü1", "leases"];
        assert_eq!(names.map(sequence_number), [Some(7), Some(12), Some(3), None, None, None]);
    }
}
