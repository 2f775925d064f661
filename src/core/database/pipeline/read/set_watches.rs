//! Restores the watches of a client that has reconnected, and sends the events that it has missed.

use std::collections::BTreeSet;

use tracing::warn;

use super::{IfLong, ReadContext};
use crate::database::auth::PathAccess;
use crate::database::pipeline::Database;
use crate::database::pipeline::activity::abbreviate;
use crate::database::pipeline::client_connection::{ConnectionState, ReadRequest};
use crate::database::tree::{ChangedZnode, MissedEvent, NetChanges, ZnodeRef};
use crate::database::watch::WantedWatch::{self, Child, Creation, Data, Lasting};
use crate::metrics::ClientLimit;
use crate::time::Instant;
use crate::wire::ids::Zxid;
use crate::wire::path;
use crate::wire::proto::AddWatchMode::{Persistent, PersistentRecursive};
use crate::wire::proto::{AclBytes, EventType, OpCode, Perms, Request, SetWatches, put_event};

/// The txn after which the persistent watches of a request can have missed changes; `None` if they do not catch up.
fn missed_since(database: &Database, state: &ConnectionState, wanted: &SetWatches<'_>, now: Instant) -> Option<Zxid> {
    let has_watches = !wanted.persistent.is_empty() || !wanted.persistent_recursive.is_empty();
    if !database.settings().watches_catch_up || !has_watches || wanted.relative_zxid <= Zxid::ZERO {
        return None;
    }
    let logged_timeout = database.sessions().get(&state.session()).copied().unwrap_or_default();
    let timeout = logged_timeout.max(state.timeout());
    let session_start = match state.heartbeat().and_then(|heartbeat| heartbeat.local_start()) {
        Some(start) => start,
        // A local session that was upgraded is older than its txn.
        None if database.settings().quorum.local_sessions => Zxid::ZERO,
        None => database.timeline.session_start(state.session()).unwrap_or_default(),
    };
    Some(database.timeline.missed_since(wanted.relative_zxid, session_start, timeout.duration(), now))
}

/// The event that a one-shot watch has missed, if its client has seen the txns up to `seen`.
fn missed_event(kind: WantedWatch, znode: Option<ZnodeRef<'_>>, seen: Zxid) -> Option<EventType> {
    let Some(znode) = znode else {
        return if kind == Creation { None } else { Some(EventType::Deleted) };
    };
    let stat = znode.stored_stat();
    match kind {
        Data if stat.mzxid > seen.0 => Some(EventType::DataChanged),
        Child if have_children_changed(znode, seen) => Some(EventType::ChildrenChanged),
        Data | Child => None,
        Creation | Lasting { .. } => Some(EventType::Created),
    }
}

/// Whether a child has been created or deleted after the txn `seen`.
fn have_children_changed(parent: ZnodeRef<'_>, seen: Zxid) -> bool {
    let stat = parent.stored_stat();
    // Once the counter of creates has stopped, only deletes raise pzxid (semantics.md 1.5).
    let has_stopped = stat.cversion == i32::MAX;
    stat.pzxid > seen.0 || (has_stopped && parent.child_znodes().any(|(_, child)| child.stored_stat().czxid > seen.0))
}

/// Whether a request restores persistent watches that have missed many changes.
pub(crate) fn restores_much(database: &Database, state: &ConnectionState, request: &ReadRequest<'_>) -> bool {
    if request.header.op != OpCode::SET_WATCHES2 {
        return false;
    }
    let Ok((_, Request::SetWatches(wanted))) = Request::decode(request.header.op, request.body) else { return false };
    let Some(since) = missed_since(database, state, &wanted, request.received_at) else { return false };
    !database.tree().has_few_changes(&wanted, since)
}

impl ReadContext<'_> {
    /// Sets the watches of a client that has reconnected, whatever the limits are (semantics.md 6.2). For znodes that have changed
    /// meanwhile it gets an event at once. As in Apache since 3.9.6, it gets none for a znode that it may not read.
    #[inline(never)]
    pub(super) fn set_watches(
        &self,
        state: &mut ConnectionState,
        wanted: &SetWatches<'_>,
        now: Instant,
        if_long: &IfLong<'_>,
    ) {
        self.database.note_excess_watches();
        for (paths, kind) in [(&wanted.data, Data), (&wanted.exist, Creation), (&wanted.child, Child)] {
            for path in paths {
                self.restore_or_trigger(state, path, kind, wanted.relative_zxid);
            }
        }
        for (paths, mode) in [(&wanted.persistent, Persistent), (&wanted.persistent_recursive, PersistentRecursive)] {
            for path in paths {
                let is_absent = self.database.tree().find(path).is_none();
                self.restore(state, path, Lasting { mode, is_absent });
            }
        }
        let Some(since) = missed_since(self.database, state, wanted, now) else { return };
        if matches!(if_long, IfLong::Skip) {
            self.log_incomplete_replay(state, wanted, "too many clients are catching up");
            return;
        }
        let is_complete = self.catch_up(state, wanted, since);
        if !is_complete {
            self.log_incomplete_replay(state, wanted, "this server cannot replay them all");
        }
    }

    /// Sets a one-shot watch again, unless its znode has changed after the txn `seen`. That uses the watch up.
    fn restore_or_trigger(&self, state: &mut ConnectionState, path: &str, kind: WantedWatch, seen: Zxid) {
        let znode = self.database.tree().find(path);
        let Some(event) = missed_event(kind, znode, seen) else {
            self.restore(state, path, kind);
            return;
        };
        let may_read = znode.is_none_or(|znode| self.is_allowed(znode, Perms::READ));
        if may_read && self.check_path(state, path, PathAccess::of_event(event)).is_ok() {
            self.send_event(state, Zxid(-1), event, path);
        }
    }

    fn restore(&self, state: &mut ConnectionState, path: &str, kind: WantedWatch) {
        self.database.watch(self.connection, state, |watches, id| watches.set(path, id, kind));
    }

    fn log_incomplete_replay(&self, state: &ConnectionState, wanted: &SetWatches<'_>, reason: &str) {
        if self.database.overload().reach(ClientLimit::Replay) {
            let path = wanted.persistent_recursive.iter().chain(&wanted.persistent).next().map(|path| abbreviate(path));
            warn!(
                client = %self.connection.address(), session = %state.session(), path, since = %wanted.relative_zxid, reason,
                "a client's persistent watches may have missed changes"
            );
        }
    }

    /// Sends what watching would have told the client. Returns whether that was all.
    fn catch_up(&self, state: &mut ConnectionState, wanted: &SetWatches<'_>, since: Zxid) -> bool {
        let tree = self.database.tree();
        let auth = self.database.auth();
        let could_read = |acl| auth.allows(AclBytes::from_valid_bytes(acl), Perms(0), Perms::READ, self.identities);
        let watched: BTreeSet<_> =
            wanted.persistent_recursive.iter().chain(&wanted.persistent).map(|path| &**path).collect();
        let mut has_withheld_event = false;
        let NetChanges { mut events, is_complete } = tree.net_changes(wanted, since, |missed| {
            if auth.hides(self.identities, &missed.path, PathAccess::of_event(missed.event)) {
                return false;
            }
            let znode = match missed.znode {
                ChangedZnode::Deleted(_, acl) => return acl.is_none_or(could_read),
                ChangedZnode::Existing(id) => tree.znode(id),
            };
            if !self.is_allowed(znode, Perms::READ) {
                return false;
            }
            // An earlier ACL may have hidden the change. Then the client learns only a name that it can find anyway.
            let has_first_acl = znode.stored_stat().aversion == 0;
            if has_first_acl || self.can_find_by_listing(&missed.path, &watched) {
                return true;
            }
            has_withheld_event = true;
            false
        });
        self.database.watch(self.connection, state, |watches, id| {
            events.retain(|MissedEvent { path, event, .. }| !watches.would_use_up(path, id, *event));
        });
        for missed in &events {
            self.send_event(state, missed.zxid, missed.event, &missed.path);
        }
        is_complete && !has_withheld_event
    }

    /// Whether the client may list every ancestor of `path`, up to the nearest of the `watched` paths, which it knows already.
    fn can_find_by_listing(&self, path: &str, watched: &BTreeSet<&str>) -> bool {
        let mut child = path;
        for parent in path::ancestors(path) {
            if watched.contains(child) {
                break;
            }
            let may_list = self.database.tree().find(parent).is_some_and(|znode| self.is_allowed(znode, Perms::READ));
            if !may_list {
                return false;
            }
            child = parent;
        }
        true
    }

    fn send_event(&self, state: &mut ConnectionState, zxid: Zxid, event: EventType, path: &str) {
        let mut frame = Vec::with_capacity(32 + path.len());
        put_event(&mut frame, zxid, event, path);
        self.connection.statistics().count_event_frames(1, frame.len());
        state.push_event(&frame);
        if self.database.tracer().is_on() {
            self.database.tracer().notification(self.database.auth(), self.connection, state, event, path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::tree::{Tree, TreeOptions};
    use crate::wire::ids::SessionId;
    use crate::wire::proto::OPEN_ACL;
    use crate::wire::txn::{CreateKind, CreateTxn, Txn, TxnHeader};

    #[test]
    fn a_child_watch_misses_no_create_after_the_counter_has_stopped() {
        let mut tree = Tree::new(TreeOptions::default());
        for (zxid, path, parent_cversion) in [(1, "/last", i32::MAX), (2, "/uncounted", i32::MIN)] {
            let header = TxnHeader { session: SessionId(1), cxid: 0, zxid: Zxid(zxid), time_ms: 0, op: OpCode::CREATE };
            let kind = CreateKind::Persistent;
            let create = CreateTxn { path: path.into(), data: None, acl: OPEN_ACL, kind, parent_cversion };
            tree.apply(&header, &Txn::Create(create), &mut (), &mut Vec::new());
        }
        assert_eq!(missed_event(Child, tree.find("/"), Zxid(1)), Some(EventType::ChildrenChanged));
        assert_eq!(missed_event(Child, tree.find("/"), Zxid(2)), None);
    }
}
