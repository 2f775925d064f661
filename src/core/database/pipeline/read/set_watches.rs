//! Restores the watches of a client that has reconnected, and sends the events that it has missed.

use std::collections::BTreeSet;

use super::watch_limits::OneShot;
use super::{IfLong, ReadContext, add_lasting};
use crate::database::auth::PathAccess;
use crate::database::pipeline::Database;
use crate::database::pipeline::activity::cut;
use crate::database::pipeline::client_connection::ConnectionState;
use crate::database::tree::{CatchUpWindow, ChangedZnode, MissedEvent, NetChanges, StoredStat};
use crate::database::watch::{WatchTable, WatcherId};
use crate::metrics::ClientLimit;
use crate::wire::ids::Zxid;
use crate::wire::path;
use crate::wire::proto::{
    AclBytes, AddWatchMode, EventType, OpCode, Perms, Request, SetWatches, WatcherType, put_event,
};

/// A client hears nothing for up to two thirds of its session timeout, and then has one timeout and a tick to reconnect.
const MISSED_TIMEOUTS: i64 = 2;

/// What the persistent watches of a request can have missed; `None` if they do not catch up.
fn window(database: &Database, state: &ConnectionState, wanted: &SetWatches<'_>, now_ms: u64) -> Option<CatchUpWindow> {
    let has_watches = !(wanted.persistent.is_empty() && wanted.persistent_recursive.is_empty());
    (database.settings().watches_catch_up && has_watches && wanted.relative_zxid > Zxid::ZERO).then(|| {
        let logged_ms = database.sessions().get(&state.session()).copied().unwrap_or(0);
        let gap_ms = MISSED_TIMEOUTS * i64::from(state.timeout_ms().max(logged_ms));
        let local_start = state.heartbeat().and_then(|heartbeat| heartbeat.local_start());
        let start = local_start.or_else(|| database.timeline.session_start(state.session()));
        let known = database.timeline.last_before(now_ms, gap_ms);
        CatchUpWindow {
            since: wanted.relative_zxid.max(start.max(known).unwrap_or_default()),
            gap_ms: known.is_none().then_some(gap_ms),
        }
    })
}

/// Whether the body of a setWatches2 restores persistent watches that have missed many changes.
pub(in crate::database::pipeline) fn restores_much(
    database: &Database,
    state: &ConnectionState,
    body: &[u8],
    now_ms: u64,
) -> bool {
    let Ok((_, Request::SetWatches(wanted))) = Request::decode(OpCode::SET_WATCHES2, body) else { return false };
    window(database, state, &wanted, now_ms)
        .is_some_and(|window| !database.tree().has_few_changes(&wanted, window.since))
}

/// The client's library hands an event to its one-shot watchers of that path as well, and forgets them.
fn uses_up_watch(watches: &WatchTable, id: WatcherId, missed: &MissedEvent<'_>) -> bool {
    missed.event != EventType::ChildrenChanged && watches.contains(&missed.path, id, WatcherType::Data)
        || matches!(missed.event, EventType::Deleted | EventType::ChildrenChanged)
            && watches.contains(&missed.path, id, WatcherType::Children)
}

impl ReadContext<'_> {
    /// Sets the watches of a client that has reconnected (semantics.md 6.2). For znodes that have changed meanwhile it gets an
    /// event at once. As in Apache since 3.9.6, it gets none for a znode that it may not read. Returns false if the request is
    /// deferred; then nothing has changed.
    #[inline(never)]
    pub(super) fn set_watches(
        &self,
        state: &mut ConnectionState,
        wanted: &SetWatches<'_>,
        received_ms: u64,
        if_long: &IfLong<'_>,
    ) -> bool {
        let (tree, window) = (self.database.tree(), window(self.database, state, wanted, received_ms));
        if matches!(if_long, IfLong::Defer) && window.is_some_and(|window| !tree.has_few_changes(wanted, window.since))
        {
            return false;
        }
        self.database.note_excess_watches();
        let is_newer = |kind, stat: StoredStat| match kind {
            OneShot::Data => (stat.mzxid > wanted.relative_zxid.0).then_some(EventType::DataChanged),
            OneShot::Creation => Some(EventType::Created),
            OneShot::Child => (stat.pzxid > wanted.relative_zxid.0).then_some(EventType::ChildrenChanged),
        };
        for (paths, kind) in
            [(&wanted.data, OneShot::Data), (&wanted.exist, OneShot::Creation), (&wanted.child, OneShot::Child)]
        {
            for path in paths {
                let znode = tree.find(path);
                let deleted = (kind != OneShot::Creation).then_some(EventType::Deleted);
                let Some(event) = znode.map_or(deleted, |znode| is_newer(kind, znode.stored_stat())) else {
                    self.restore_watch(state, path, znode.is_none(), |watches, id| kind.add(watches, id, path));
                    continue;
                };
                if znode.is_none_or(|znode| self.is_allowed(znode, Perms::READ))
                    && self.check_path(state, path, PathAccess::of_event(event)).is_ok()
                {
                    self.send_event(state, Zxid(-1), event, path);
                }
            }
        }
        for (paths, mode) in [
            (&wanted.persistent, AddWatchMode::Persistent),
            (&wanted.persistent_recursive, AddWatchMode::PersistentRecursive),
        ] {
            for path in paths {
                self.restore_watch(state, path, tree.find(path).is_none(), |watches, id| {
                    add_lasting(watches, id, path, mode)
                });
            }
        }
        let is_skipped = matches!(if_long, IfLong::Skip);
        if window.is_some_and(|window| is_skipped || !self.catch_up(state, wanted, window))
            && self.database.overload().reach(ClientLimit::Replay)
        {
            let path = wanted.persistent_recursive.iter().chain(&wanted.persistent).next().map(|path| cut(path));
            let reason =
                if is_skipped { "too many clients are catching up" } else { "this server cannot replay all of them" };
            warn!(
                client = %self.connection.address(), session = %state.session(), path, since = %wanted.relative_zxid, reason,
                "a client's persistent watches may have missed changes"
            );
        }
        true
    }

    /// Sends what watching would have told the client. Returns whether that was all.
    fn catch_up(&self, state: &mut ConnectionState, wanted: &SetWatches<'_>, window: CatchUpWindow) -> bool {
        let (tree, auth, mut is_sure) = (self.database.tree(), self.database.auth(), true);
        let is_readable = |path: &str| tree.find(path).is_some_and(|znode| self.is_allowed(znode, Perms::READ));
        let NetChanges { mut events, is_complete } = tree.net_changes(wanted, window, |missed| {
            let may_read = match missed.znode {
                ChangedZnode::Deleted(_, acl) => acl.is_none_or(|acl| {
                    auth.allows(AclBytes::from_valid_bytes(acl), Perms(0), Perms::READ, self.identities)
                }),
                ChangedZnode::Existing(id) => self.is_allowed(tree.znode(id), Perms::READ),
            };
            let rules = PathAccess::of_event(missed.event);
            may_read && !auth.hides(self.identities, &missed.path, rules)
        });
        // An earlier ACL may have hidden the change. Then the client learns only a name that it has watched, or could list.
        let named: BTreeSet<&str> =
            wanted.persistent_recursive.iter().chain(&wanted.persistent).map(|path| &**path).collect();
        events.retain(|MissedEvent { znode, path, .. }| {
            let has_new_acl =
                matches!(znode, ChangedZnode::Existing(id) if tree.znode(*id).stored_stat().aversion != 0);
            let lists = path::ancestors(path).zip(std::iter::once(&**path).chain(path::ancestors(path)));
            let is_known = !has_new_acl
                || lists.take_while(|(_, child)| !named.contains(child)).all(|(parent, _)| is_readable(parent));
            is_sure &= is_known;
            is_known
        });
        self.database
            .watch(self.connection, state, |watches, id| events.retain(|missed| !uses_up_watch(watches, id, missed)));
        events.iter().for_each(|missed| self.send_event(state, missed.zxid, missed.event, &missed.path));
        is_complete && is_sure
    }

    fn send_event(&self, state: &mut ConnectionState, zxid: Zxid, event: EventType, path: &str) {
        let mut frame = Vec::with_capacity(32 + path.len());
        put_event(&mut frame, zxid, event, path);
        self.connection.statistics().count_event_frames(1, frame.len());
        state.push_event(&frame);
        if self.database.tracer().is_on() {
            self.database.tracer().notification(self.database.auth(), (self.connection, state), event, path);
        }
    }

    /// Sets a watch that the client had before, whatever the limits are.
    fn restore_watch(
        &self,
        state: &mut ConnectionState,
        path: &str,
        is_absent: bool,
        add: impl FnOnce(&mut WatchTable, WatcherId),
    ) {
        self.database.watch(self.connection, state, |watches, id| {
            add(watches, id);
            watches.set_absent(path, is_absent);
        });
    }
}
