//! Restores the watches of a client that has reconnected, and sends the events that it has missed.

use std::collections::BTreeSet;

use super::ReadContext;
use crate::database::auth::PathAccess;
use crate::database::pipeline::Database;
use crate::database::pipeline::activity::cut;
use crate::database::pipeline::client_connection::{ConnectionState, ReadRequest};
use crate::database::tree::{ChangedZnode, MissedEvent, NetChanges, StoredStat};
use crate::database::watch::WantedWatch::{self, Child, Creation, Data, Lasting};
use crate::metrics::ClientLimit;
use crate::time::Instant;
use crate::wire::ids::Zxid;
use crate::wire::path;
use crate::wire::proto::AddWatchMode::{Persistent, PersistentRecursive};
use crate::wire::proto::{AclBytes, EventType, OpCode, Perms, Request, SetWatches, put_event};

/// The txn after which the persistent watches of a request can have missed changes; `None` if they do not catch up.
fn missed_since(database: &Database, state: &ConnectionState, wanted: &SetWatches<'_>, now: Instant) -> Option<Zxid> {
    let has_watches = !(wanted.persistent.is_empty() && wanted.persistent_recursive.is_empty());
    (database.settings().watches_catch_up && has_watches && wanted.relative_zxid > Zxid::ZERO).then(|| {
        let timeout = database.sessions().get(&state.session()).copied().unwrap_or_default().max(state.timeout());
        // A local session that was upgraded is older than its txn.
        let unknown = database.settings().quorum.local_sessions.then_some(Zxid::ZERO);
        let start = state.heartbeat().and_then(|heartbeat| heartbeat.local_start()).or(unknown);
        database.timeline.missed_since(wanted.relative_zxid, (state.session(), start), timeout.duration(), now)
    })
}

/// Whether a request restores persistent watches that have missed many changes.
pub(crate) fn restores_much(database: &Database, state: &ConnectionState, request: &ReadRequest<'_>) -> bool {
    let decoded = (request.header.op == OpCode::SET_WATCHES2).then(|| Request::decode(request.header.op, request.body));
    let Some(Ok((_, Request::SetWatches(wanted)))) = decoded else { return false };
    let since = missed_since(database, state, &wanted, request.received_at);
    since.is_some_and(|since| !database.tree().has_few_changes(&wanted, since))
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
        hurries: bool,
    ) {
        let (database, tree) = (self.database, self.database.tree());
        let restore =
            |state: &mut _, path, kind| database.watch(self.connection, state, |all, id| all.set(path, id, kind));
        let missed = |kind: WantedWatch, stat: StoredStat| match kind {
            Data => (stat.mzxid > wanted.relative_zxid.0).then_some(EventType::DataChanged),
            Child => (stat.pzxid > wanted.relative_zxid.0).then_some(EventType::ChildrenChanged),
            Creation | Lasting { .. } => Some(EventType::Created),
        };
        database.note_excess_watches();
        for (paths, kind) in [(&wanted.data, Data), (&wanted.exist, Creation), (&wanted.child, Child)] {
            for (path, znode) in paths.iter().map(|path| (path, tree.find(path))) {
                let deleted = (kind != Creation).then_some(EventType::Deleted);
                match znode.map_or(deleted, |znode| missed(kind, znode.stored_stat())) {
                    None => restore(state, path, kind),
                    Some(_) if znode.is_some_and(|znode| !self.is_allowed(znode, Perms::READ)) => {}
                    Some(event) if self.check_path(state, path, PathAccess::of_event(event)).is_err() => {}
                    Some(event) => self.send_event(state, Zxid(-1), event, path),
                }
            }
        }
        for (paths, mode) in [(&wanted.persistent, Persistent), (&wanted.persistent_recursive, PersistentRecursive)] {
            paths.iter().for_each(|path| restore(state, path, Lasting { mode, is_absent: tree.find(path).is_none() }));
        }
        let Some(since) = missed_since(database, state, wanted, now) else { return };
        if (hurries || !self.catch_up(state, wanted, since)) && database.overload().reach(ClientLimit::Replay) {
            let path = wanted.persistent_recursive.iter().chain(&wanted.persistent).next().map(|path| cut(path));
            let reason =
                if hurries { "too many clients are catching up" } else { "this server cannot replay them all" };
            warn!(
                client = %self.connection.address(), session = %state.session(), path, since = %wanted.relative_zxid, reason,
                "a client's persistent watches may have missed changes"
            );
        }
    }

    /// Sends what watching would have told the client. Returns whether that was all.
    fn catch_up(&self, state: &mut ConnectionState, wanted: &SetWatches<'_>, since: Zxid) -> bool {
        let (tree, auth, mut is_sure) = (self.database.tree(), self.database.auth(), true);
        let could_read = |acl| auth.allows(AclBytes::from_valid_bytes(acl), Perms(0), Perms::READ, self.identities);
        let named: BTreeSet<_> = wanted.persistent_recursive.iter().chain(&wanted.persistent).map(|at| &**at).collect();
        let can_list = |path: &str| {
            let lists = path::ancestors(path).zip(std::iter::once(path).chain(path::ancestors(path)));
            let mut parents = lists.take_while(|(_, child)| !named.contains(child)).map(|(at, _)| tree.find(at));
            parents.all(|parent| parent.is_some_and(|parent| self.is_allowed(parent, Perms::READ)))
        };
        let NetChanges { mut events, is_complete } = tree.net_changes(wanted, since, |missed| match missed.znode {
            _ if auth.hides(self.identities, &missed.path, PathAccess::of_event(missed.event)) => false,
            ChangedZnode::Deleted(_, acl) => acl.is_none_or(could_read),
            ChangedZnode::Existing(id) if !self.is_allowed(tree.znode(id), Perms::READ) => false,
            // An earlier ACL may have hidden the change. Then the client learns only a name that it can find anyway.
            ChangedZnode::Existing(id) => {
                let is_known = tree.znode(id).stored_stat().aversion == 0 || can_list(&missed.path);
                is_sure &= is_known;
                is_known
            }
        });
        self.database.watch(self.connection, state, |watches, id| {
            events.retain(|MissedEvent { path, event, .. }| !watches.would_use_up(path, id, *event));
        });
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
}
