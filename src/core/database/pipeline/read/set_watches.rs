//! Restores the watches of a client that has reconnected, and sends the events that it has missed.

use super::{ReadContext, add_lasting};
use crate::database::auth::PathAccess;
use crate::database::pipeline::Database;
use crate::database::pipeline::activity::cut;
use crate::database::pipeline::client_connection::ConnectionState;
use crate::database::tree::{ChangedZnode, NetChanges, ZnodeRef};
use crate::database::watch::{WatchKind, WatchModes};
use crate::metrics::ClientLimit;
use crate::wire::ids::Zxid;
use crate::wire::proto::{AclBytes, AddWatchMode, EventType, Perms, Request, SetWatches, put_event};

fn catches_up(database: &Database, wanted: &SetWatches<'_>) -> bool {
    database.settings().watches_catch_up
        && wanted.relative_zxid > Zxid::ZERO
        && !(wanted.persistent.is_empty() && wanted.persistent_recursive.is_empty())
}

/// Whether a request restores persistent watches that may have missed many changes.
#[inline]
pub(in crate::database::pipeline) fn is_long_catch_up(database: &Database, request: &Request<'_>) -> bool {
    let Request::SetWatches(wanted) = request else { return false };
    catches_up(database, wanted) && !database.tree().has_few_changes(wanted.relative_zxid)
}

impl ReadContext<'_> {
    /// Sets the watches of a client that has reconnected (semantics.md 6.2). For znodes that have changed meanwhile it
    /// gets an event at once. As in Apache since 3.9.6, it gets no event for a znode that it may not read.
    pub(super) fn set_watches(&self, state: &mut ConnectionState, wanted: &SetWatches<'_>) {
        let tree = self.database.tree();
        let since = wanted.relative_zxid.0;
        self.database.note_excess_watches();
        for path in &wanted.data {
            match tree.find(path) {
                None => self.send_event(state, EventType::Deleted, path),
                Some(znode) if znode.stored_stat().mzxid > since => {
                    self.send_event_if_readable(state, znode, EventType::DataChanged, path);
                }
                Some(_) => self.restore_watch(state, WatchKind::Data, path),
            }
        }
        for path in &wanted.exist {
            match tree.find(path) {
                Some(znode) => self.send_event_if_readable(state, znode, EventType::Created, path),
                None => self.restore_watch(state, WatchKind::Data, path),
            }
        }
        for path in &wanted.child {
            match tree.find(path) {
                None => self.send_event(state, EventType::Deleted, path),
                Some(znode) if znode.stored_stat().pzxid > since => {
                    self.send_event_if_readable(state, znode, EventType::ChildrenChanged, path);
                }
                Some(_) => self.restore_watch(state, WatchKind::Child, path),
            }
        }
        for path in &wanted.persistent {
            self.add_watch(state, path, AddWatchMode::Persistent);
        }
        for path in &wanted.persistent_recursive {
            self.add_watch(state, path, AddWatchMode::PersistentRecursive);
        }
        if catches_up(self.database, wanted) {
            self.catch_up(state, wanted);
        }
    }

    fn catch_up(&self, state: &mut ConnectionState, wanted: &SetWatches<'_>) {
        let (tree, auth) = (self.database.tree(), self.database.auth());
        let NetChanges { events, is_complete } = tree.net_changes(wanted);
        let could_read = |acl| auth.allows(AclBytes::from_valid_bytes(acl), Perms(0), Perms::READ, self.identities);
        for (event, path, znode) in events {
            match znode {
                ChangedZnode::Existing(id) => self.send_event_if_readable(state, tree.znode(id), event, &path),
                ChangedZnode::Deleted(_, acl) if acl.is_none_or(could_read) => self.send_event(state, event, &path),
                ChangedZnode::Deleted(..) => {}
            }
        }
        if !is_complete && self.database.overload().reach(ClientLimit::Replay) {
            let path = wanted.persistent_recursive.iter().chain(&wanted.persistent).next().map(|path| cut(path));
            warn!(
                client = %self.connection.address(), session = %state.session(), path, since = %wanted.relative_zxid,
                "a client's persistent watches may have missed changes: this server cannot replay all since its last zxid"
            );
        }
    }

    fn send_event_if_readable(&self, state: &mut ConnectionState, znode: ZnodeRef<'_>, event: EventType, path: &str) {
        if self.is_allowed(znode, Perms::READ) {
            self.send_event(state, event, path);
        }
    }

    fn send_event(&self, state: &mut ConnectionState, event: EventType, path: &str) {
        if self.check_path(state, path, PathAccess::of_event(event)).is_err() {
            return;
        }
        let mut frame = Vec::with_capacity(32 + path.len());
        put_event(&mut frame, Zxid(-1), event, path);
        self.connection.statistics().count_event_frames(1, frame.len());
        state.push_event(&frame);
        if self.database.tracer().is_on() {
            self.database.tracer().notification(self.database.auth(), (self.connection, state), event, path);
        }
    }

    /// Sets a one-shot watch that the client had before, whatever the limits are.
    fn restore_watch(&self, state: &mut ConnectionState, kind: WatchKind, path: &str) {
        self.database.watch(self.connection, state, |watches, id| watches.add(kind, path, id, WatchModes::ONE_SHOT));
    }

    fn add_watch(&self, state: &mut ConnectionState, path: &str, mode: AddWatchMode) {
        self.database.watch(self.connection, state, |watches, id| add_lasting(watches, id, path, mode));
    }
}
