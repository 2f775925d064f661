//! Finds the net change of each path that a client's persistent watches cover, since a zxid.
//!
//! The client may have had live events after that zxid. So the last event of each path is true of the tree as it is now, and a znode
//! that came and went is reported as deleted.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::Tree;
use super::recent_changes::Tombstone;
use super::znode_table::{ROOT, ZnodeId};
use crate::wire::ids::Zxid;
use crate::wire::path;
use crate::wire::proto::{EventType, SetWatches};

/// Limits on the changes for one request. A creation and the last write after it are one change with two events.
const CHANGES_MAX: usize = 10_000;
const PATH_BYTES_MAX: usize = 1 << 20;
/// The same for the paths that the client may not see.
const HIDDEN_BYTES_MAX: usize = 16 << 20;
/// How many znodes are searched if the recent changes do not reach back far enough.
const WALKED_MAX: usize = 20_000;
/// How many changes and znodes one search looks at. That takes a few milliseconds.
const STEPS_MAX: usize = 100_000;
/// This many take less time than the request's system calls.
const FEW_STEPS: usize = 256;

/// What has changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ChangedZnode<'a> {
    /// One that was deleted, with its encoded ACL unless everybody could read it. Children sort before their parents.
    Deleted(Reverse<&'a str>, Option<&'a [u8]>),
    /// One that exists. Parents sort before their children.
    Existing(ZnodeId),
}

/// An event that a client has missed.
#[derive(Debug)]
pub struct MissedEvent<'a> {
    /// The txn that has caused it.
    pub zxid: Zxid,
    /// Its type.
    pub event: EventType,
    /// Its path.
    pub path: Cow<'a, str>,
    /// Its znode.
    pub znode: ChangedZnode<'a>,
}

/// The events that a client has missed.
#[derive(Debug)]
pub struct NetChanges<'a> {
    /// Oldest first.
    pub events: Vec<MissedEvent<'a>>,
    /// Whether there can be no others.
    pub is_complete: bool,
}

struct FoundChange<'a> {
    /// The last txn that it stands for. The newest are kept if there are too many.
    last: i64,
    /// Its place among the events.
    zxid: i64,
    znode: ChangedZnode<'a>,
    event: EventType,
}

struct ChangeSearch<'a> {
    tree: &'a Tree,
    since: Zxid,
    found: Vec<FoundChange<'a>>,
    steps_left: usize,
    is_complete: bool,
}

impl Tree {
    /// The tree has effects of txns up to `zxid` that were not applied one by one.
    pub fn lacks_changes(&mut self, zxid: Zxid) {
        self.recent.lack(zxid);
    }

    /// Whether [`Tree::net_changes`] has next to nothing to search.
    #[must_use]
    pub fn has_few_changes(&self, watches: &SetWatches<'_>, since: Zxid) -> bool {
        self.search(watches, since, FEW_STEPS).steps_left > 0
    }

    /// What the persistent watches of this request have missed after the txn `since`, as far as the client `may_see` it.
    #[must_use]
    pub fn net_changes<'a>(
        &'a self,
        watches: &SetWatches<'_>,
        since: Zxid,
        may_see: impl FnMut(&MissedEvent<'a>) -> bool,
    ) -> NetChanges<'a> {
        self.search(watches, since, STEPS_MAX).finish(may_see)
    }

    fn search(&self, watches: &SetWatches<'_>, since: Zxid, steps: usize) -> ChangeSearch<'_> {
        let mut search = ChangeSearch { tree: self, since, found: Vec::new(), steps_left: steps, is_complete: true };
        for (paths, is_recursive) in [(&watches.persistent, false), (&watches.persistent_recursive, true)] {
            paths.iter().filter(|path| !path.is_empty()).for_each(|path| search.search_path(path, is_recursive));
        }
        search.is_complete &= search.steps_left > 0;
        search
    }
}

impl<'a> ChangeSearch<'a> {
    fn search_path(&mut self, path: &str, is_recursive: bool) {
        let (nodes, since) = (&self.tree.nodes, self.since.0);
        let found = nodes.find(path);
        let mut may_have_deletions = found.map_or_else(
            || {
                // The nearest ancestor shows whether there can have been such a znode.
                let (Ok(nearest) | Err(nearest)) =
                    path.split('/').skip(1).try_fold(ROOT, |at, name| nodes.child(at, name).ok_or(at));
                nodes.stat(nearest).pzxid > since
            },
            |id| nodes.stat(id).czxid > since,
        );
        if let Some(id) = found {
            self.note_data(id);
            if is_recursive {
                may_have_deletions |= self.search_subtree(id);
            } else {
                self.note_children(id);
            }
        }
        if may_have_deletions {
            self.search_deletions(path, is_recursive);
        }
    }

    /// Notes the writes below `top`. Returns whether znodes may have been deleted there.
    fn search_subtree(&mut self, top: ZnodeId) -> bool {
        let Tree { nodes, recent, .. } = self.tree;
        if recent.writes_after > self.since {
            if let Some(has_new_lists) = self.walk(top, WALKED_MAX) {
                return has_new_lists;
            }
            self.is_complete = false;
        }
        let Some((written, steps)) = recent.writes_below(nodes, top, self.since, self.steps_left) else {
            let has_new_lists = self.walk(top, WALKED_MAX);
            self.is_complete &= has_new_lists.is_some();
            return has_new_lists.unwrap_or(true);
        };
        self.steps_left -= steps;
        written.into_iter().for_each(|id| self.note_data(id));
        // Deletions elsewhere may have displaced those here. A small subtree shows whether it had any.
        recent.deletions_after <= self.since || self.walk(top, FEW_STEPS / 2).unwrap_or(true)
    }

    /// Notes the writes in a subtree. Returns whether any list of children has changed; `None` unless it has seen all znodes.
    fn walk(&mut self, top: ZnodeId, most: usize) -> Option<bool> {
        let (nodes, most) = (&self.tree.nodes, most.min(self.steps_left));
        let (mut all, mut next, mut has_new_lists) = (vec![top], 0, false);
        while let Some(&id) = all.get(next) {
            self.note_data(id);
            has_new_lists |= nodes.stat(id).pzxid > self.since.0;
            all.extend(nodes.children(id).take(most.saturating_sub(all.len())));
            next += 1;
        }
        self.steps_left = self.steps_left.saturating_sub(all.len());
        (all.len() < most).then_some(has_new_lists)
    }

    fn search_deletions(&mut self, watched: &str, is_recursive: bool) {
        let deletions = self.tree.recent.deletions_below(watched, self.since, self.steps_left);
        self.is_complete &= deletions.is_some() && self.tree.recent.deletions_after <= self.since;
        let mut seen = BTreeSet::new();
        for Tombstone { zxid, path, acl } in deletions.into_iter().flatten() {
            self.steps_left -= 1;
            if (**path == *watched || is_recursive && path::covers(watched, path)) && seen.insert(path) {
                let znode = ChangedZnode::Deleted(Reverse(path), acl.as_deref());
                self.found.push(FoundChange { last: zxid.0, zxid: zxid.0, znode, event: EventType::Deleted });
                // Whatever else is missing, a znode that exists again must not be left as deleted.
                self.tree.nodes.find(path).into_iter().for_each(|id| self.note_data(id));
            }
        }
    }

    fn note_data(&mut self, id: ZnodeId) {
        let stat = self.tree.nodes.stat(id);
        let (event, zxid) = if stat.czxid > self.since.0 {
            (EventType::Created, stat.czxid)
        } else {
            (EventType::DataChanged, stat.mzxid)
        };
        if zxid > self.since.0 {
            self.found.push(FoundChange { last: stat.mzxid, zxid, znode: ChangedZnode::Existing(id), event });
        }
    }

    fn note_children(&mut self, id: ZnodeId) {
        let (stat, event) = (self.tree.nodes.stat(id), EventType::ChildrenChanged);
        if stat.pzxid > self.since.0 && stat.cversion != 0 {
            self.found.push(FoundChange {
                last: stat.pzxid,
                zxid: stat.pzxid,
                znode: ChangedZnode::Existing(id),
                event,
            });
        }
    }

    fn finish(mut self, mut may_see: impl FnMut(&MissedEvent<'a>) -> bool) -> NetChanges<'a> {
        self.found.sort_unstable_by_key(|change| Reverse((change.last, change.znode, change.event as u8)));
        self.found.dedup_by_key(|change| (change.znode, change.event));
        let mut events = Vec::new();
        let mut changes = 0;
        let mut bytes = 0;
        let mut hidden_bytes = 0;
        for FoundChange { last, zxid, znode, event } in self.found {
            if changes == CHANGES_MAX || bytes > PATH_BYTES_MAX || hidden_bytes > HIDDEN_BYTES_MAX {
                self.is_complete = false;
                break;
            }
            let path: Cow<'_, str> = match znode {
                ChangedZnode::Deleted(Reverse(path), _) => path.into(),
                ChangedZnode::Existing(id) => self.tree.znode(id).path().into(),
            };
            let missed = MissedEvent { zxid: Zxid(zxid), event, path, znode };
            if !may_see(&missed) {
                hidden_bytes += missed.path.len();
                continue;
            }
            changes += 1;
            bytes += missed.path.len();
            // The client may have had the creation as a live event, and then takes it for a duplicate.
            if event == EventType::Created && last > zxid {
                let path = missed.path.clone();
                let written = MissedEvent { zxid: Zxid(last), event: EventType::DataChanged, path, znode };
                if may_see(&written) {
                    events.push(written);
                }
            }
            events.push(missed);
        }
        events.sort_unstable_by_key(|missed| (missed.zxid, missed.znode, missed.event as u8));
        NetChanges { events, is_complete: self.is_complete }
    }
}
