//! Finds expired sessions. Their deadlines are rounded up to the next tick, and all sessions with the same deadline are
//! in one bucket (semantics.md 7).
//!
//! A request does not move its session to another bucket. The thread that receives it only stores the time in the
//! session's [`Heartbeat`]. When a bucket is due, sessions that were active since then move to a later one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::Heartbeat;
use crate::time::{Instant, Millis, Now, SessionTimeout, earliest};
use crate::wire::id_table::{HasId, IdTable};
use crate::wire::ids::{ConnectionId, LinkId, SessionId, Zxid};

/// [`Sessions::expire`] returns at most this many sessions.
const SLICE_SESSIONS: usize = 1000;

/// The bounds of a session timeout (client-protocol.md 3.2).
#[derive(Clone, Copy, Debug)]
pub struct SessionTimeoutBounds {
    /// `minSessionTimeout`.
    pub min: SessionTimeout,
    /// `maxSessionTimeout`.
    pub max: SessionTimeout,
}

impl SessionTimeoutBounds {
    /// The timeout of a session whose client asks for `wanted_ms`.
    #[must_use]
    pub fn negotiate(self, wanted_ms: i32) -> SessionTimeout {
        SessionTimeout(wanted_ms).min(self.max).max(self.min)
    }
}

/// The connection or learner from which requests of a session are accepted. Requests from others are late: the session
/// has moved (client-protocol.md 3.4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionOwner {
    /// A connection to this server.
    Connection(ConnectionId),
    /// A connection that this server has kept through its election, and that has not written since. Its client may have left.
    Kept(ConnectionId),
    /// The learner to which the client is connected, by its first link in this epoch.
    Learner(LinkId),
}

/// A session.
#[derive(Debug)]
pub struct Session {
    /// The session expires after this time without activity.
    pub timeout: SessionTimeout,
    /// `None` after a restart of the server, until the client sends a request.
    pub owner: Option<SessionOwner>,
    /// Set when the session begins to close. From then on its requests are dropped.
    pub closing: bool,
    /// Whether the client has moved to a learner, and the log does not show that yet.
    pub needs_claim: bool,
    /// The last claim that the leader has made for it at an Apache learner; zero if there is none.
    pub claimed_at: Zxid,
    /// Whether it is older than the leader's epoch, so that it may be at a member which follows an earlier leader.
    pub is_inherited: bool,
    /// Whether its client has connected to a member without leases in this epoch. It may be there whoever the owner is.
    pub was_unleased: bool,
    /// Shared with the connection.
    pub heartbeat: Arc<Heartbeat>,
    id: SessionId,
    /// The bucket in which the session is checked next. Entries for it in other buckets are stale.
    bucket: Instant,
}

/// A session as it was found in a bucket. It is stale if the session has since moved to another one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct BucketEntry {
    id: SessionId,
    bucket: Instant,
}

impl HasId for Session {
    type Id = SessionId;

    fn id(&self) -> SessionId {
        self.id
    }
}

impl Session {
    /// Whether a write from this connection is accepted. From then on the session is its own.
    pub fn accept_from(&mut self, connection: ConnectionId) -> bool {
        let is_owner = self.connection() == Some(connection);
        if is_owner {
            self.owner = Some(SessionOwner::Connection(connection));
        }
        is_owner
    }

    /// The client's connection, if it is to this server.
    #[must_use]
    pub const fn connection(&self) -> Option<ConnectionId> {
        match self.owner {
            Some(SessionOwner::Connection(connection) | SessionOwner::Kept(connection)) => Some(connection),
            Some(SessionOwner::Learner(_)) | None => None,
        }
    }
}

/// All sessions, by id and by deadline.
#[derive(Debug)]
pub struct Sessions {
    tick: Millis,
    by_id: IdTable<Box<Session>>,
    /// By the time at which they are due. Removing an entry would need a search, so stale ones stay until then.
    buckets: BTreeMap<Instant, Vec<SessionId>>,
    /// The sessions that were silent when their bucket was due. They are not closing yet.
    overdue: VecDeque<BucketEntry>,
    /// The time of the last call of [`Sessions::expire_next`].
    expired_at: Option<Instant>,
}

impl Sessions {
    /// No sessions; `tick` is `tickTime`.
    #[must_use]
    pub fn new(tick: Millis) -> Self {
        Self {
            tick: tick.max(Millis(1)),
            by_id: IdTable::default(),
            buckets: BTreeMap::new(),
            overdue: VecDeque::new(),
            expired_at: None,
        }
    }

    /// Adds a session, or changes the timeout of an existing one. Either way it counts as active now.
    pub fn track(&mut self, now: Now, id: SessionId, timeout: SessionTimeout) -> &mut Session {
        let bucket = self.bucket(now.instant, timeout);
        self.track_in(bucket, now, id, timeout)
    }

    /// Like [`Sessions::track`], but the session expires no earlier than it would have. Another server may have a lease until then.
    pub fn extend(&mut self, now: Now, id: SessionId, timeout: SessionTimeout) -> &mut Session {
        let mut bucket = self.bucket(now.instant, timeout);
        if let Some(known) = self.get(id) {
            bucket = bucket.max(self.deadline(known));
        }
        self.track_in(bucket, now, id, timeout)
    }

    /// Puts a session into `bucket` if it is new, or if its timeout gets shorter.
    fn track_in(&mut self, bucket: Instant, now: Now, id: SessionId, timeout: SessionTimeout) -> &mut Session {
        let buckets = &mut self.buckets;
        let session = self.by_id.get_or_insert_with(id, || {
            buckets.entry(bucket).or_default().push(id);
            Box::new(Session {
                timeout,
                owner: None,
                closing: false,
                needs_claim: false,
                claimed_at: Zxid::ZERO,
                is_inherited: false,
                was_unleased: false,
                heartbeat: Arc::default(),
                id,
                bucket,
            })
        });
        session.heartbeat.touch(now.instant);
        let is_shorter = timeout < session.timeout;
        session.timeout = timeout;
        // A longer timeout takes effect when the old bucket is due.
        if is_shorter && bucket != session.bucket {
            session.bucket = bucket;
            buckets.entry(bucket).or_default().push(id);
        }
        session
    }

    /// The session, if it is tracked.
    #[must_use]
    pub fn get(&self, id: SessionId) -> Option<&Session> {
        self.by_id.get(id).map(Box::as_ref)
    }

    /// The session, mutable.
    pub fn get_mut(&mut self, id: SessionId) -> Option<&mut Session> {
        self.by_id.get_mut(id).map(Box::as_mut)
    }

    /// Stops tracking a session.
    pub fn remove(&mut self, id: SessionId) -> Option<Session> {
        self.by_id.remove(id).map(|session| *session)
    }

    /// All sessions with their ids, in no order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (SessionId, &Session)> {
        self.by_id.iter().map(|session| (session.id, session.as_ref()))
    }

    /// The number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether there is no session.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// When [`Sessions::expire_next`] is due next.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let first_bucket = self.buckets.keys().next().copied();
        if self.overdue.is_empty() {
            return first_bucket;
        }
        // The last call has left overdue sessions. They get the next millisecond, so that other work comes in between.
        let next_slice_at = self.expired_at? + Millis(1);
        Some(earliest(next_slice_at, first_bucket))
    }

    /// Marks the next expired session as closing, and returns it. Those that are found together come in the order of their ids. The
    /// caller may stop at any time: a session that is active again before it is returned does not expire. One for which `may_expire`
    /// is false is due again after a quarter of a tick.
    pub fn expire_next(&mut self, now: Now, may_expire: &impl Fn(&Session) -> bool) -> Option<SessionId> {
        self.expired_at = Some(now.instant);
        self.empty_due_buckets(now, may_expire);
        while let Some(entry) = self.overdue.pop_front() {
            // The session may have been active since it was found.
            if self.check_expiry(now, entry, may_expire) {
                self.get_mut(entry.id)?.closing = true;
                return Some(entry.id);
            }
        }
        None
    }

    /// Moves each session of the buckets that are due to `overdue`, or to a later bucket.
    fn empty_due_buckets(&mut self, now: Now, may_expire: &impl Fn(&Session) -> bool) {
        let mut found = Vec::new();
        while let Some(first) = self.buckets.first_entry()
            && *first.key() <= now.instant
        {
            let (bucket, ids) = first.remove_entry();
            for id in ids {
                let entry = BucketEntry { id, bucket };
                if self.check_expiry(now, entry, may_expire) {
                    found.push(entry);
                }
            }
        }
        found.sort_unstable();
        self.overdue.extend(found);
    }

    /// Marks a slice of the expired sessions as closing, and returns them.
    pub fn expire(&mut self, now: Now) -> Vec<SessionId> {
        std::iter::from_fn(|| self.expire_next(now, &|_| true)).take(SLICE_SESSIONS).collect()
    }

    /// Returns whether a session that was taken from its bucket has expired. If it was active meanwhile, or may not expire yet, it
    /// moves to a later bucket.
    fn check_expiry(&mut self, now: Now, entry: BucketEntry, may_expire: &impl Fn(&Session) -> bool) -> bool {
        let Some(session) = self.by_id.get_mut(entry.id) else { return false };
        let is_stale = session.bucket != entry.bucket;
        if is_stale || session.closing {
            return false;
        }
        let timeout_ends_at = session.heartbeat.heard_at() + session.timeout.duration();
        let deadline = timeout_ends_at.next_tick(self.tick);
        session.bucket = if deadline > now.instant {
            deadline
        } else if may_expire(session) {
            return true;
        } else {
            now.instant.next_tick(self.tick.div_ceil(4))
        };
        self.buckets.entry(session.bucket).or_default().push(entry.id);
        false
    }

    /// For each tick, the sessions that will expire then unless they become active again, in the order of their ids.
    #[must_use]
    pub fn expiry_sets(&self) -> BTreeMap<Instant, Vec<SessionId>> {
        let mut sets: BTreeMap<Instant, Vec<SessionId>> = BTreeMap::new();
        for (id, session) in self.iter() {
            sets.entry(self.deadline(session)).or_default().push(id);
        }
        for ids in sets.values_mut() {
            ids.sort_unstable();
        }
        sets
    }

    /// Checks the invariants of the sessions. Only tests call this.
    ///
    /// # Panics
    /// If one of them is violated.
    pub fn check_invariants(&self) {
        for (id, session) in self.iter() {
            // A session has exactly one bucket, `session.bucket`. Its entries in others are stale, and are skipped. Whatever sets
            // that field adds the entry, and an entry leaves its bucket only for `overdue`, for a later bucket, or when the
            // session begins to close. Without an entry, the session would never expire.
            let is_in_bucket = self.buckets.get(&session.bucket).is_some_and(|ids| ids.contains(&id));
            let is_overdue = self.overdue.contains(&BucketEntry { id, bucket: session.bucket });
            assert!(session.closing || is_in_bucket || is_overdue, "[sessions] {id} is in no expiry bucket");
        }
        for (bucket, ids) in &self.buckets {
            // A bucket is created with its first entry, and removed as a whole.
            assert!(!ids.is_empty(), "[sessions] the bucket {bucket} is empty");
            // `expire_next` removes all buckets that are due, and a new one is always in the future. Otherwise
            // `next_deadline` would stay in the past, and the event loop would spin.
            assert!(self.expired_at.is_none_or(|at| *bucket > at), "[sessions] the bucket {bucket} was passed over");
        }
        for BucketEntry { id, bucket } in &self.overdue {
            // Only `expire_next` adds to `overdue`, from the buckets that are due.
            assert!(
                self.expired_at.is_some_and(|at| *bucket <= at),
                "[sessions] {id} is overdue before its bucket is due"
            );
        }
    }

    /// When a session expires unless it becomes active again.
    fn deadline(&self, session: &Session) -> Instant {
        self.bucket(session.heartbeat.heard_at(), session.timeout).max(session.bucket)
    }

    /// The bucket for a session that was last active at `heard_at`.
    fn bucket(&self, heard_at: Instant, timeout: SessionTimeout) -> Instant {
        (heard_at + timeout.duration()).next_tick(self.tick)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::WallTime;

    fn at(millis: u64) -> Now {
        Now { instant: Instant::from_millis(millis), wall: WallTime::UNIX_EPOCH }
    }

    #[test]
    fn a_session_expires_after_its_timeout_rounded_up_to_the_next_tick() {
        let mut sessions = Sessions::new(Millis(2000));
        sessions.track(at(500), SessionId(1), SessionTimeout(4000));
        assert_eq!(sessions.next_deadline(), Some(at(6000).instant));
        assert_eq!(sessions.expire(at(5999)), []);
        assert_eq!(sessions.expire(at(6000)), [SessionId(1)]);
        assert!(sessions.get(SessionId(1)).is_some_and(|session| session.closing));
        assert_eq!(sessions.expire(at(60000)), []);
    }

    #[test]
    fn a_heartbeat_keeps_a_session_alive() {
        let mut sessions = Sessions::new(Millis(2000));
        let heartbeat = sessions.track(at(0), SessionId(1), SessionTimeout(4000)).heartbeat.clone();
        heartbeat.touch(Instant::from_millis(3000));
        assert_eq!(sessions.expire(at(6000)), []);
        assert_eq!(sessions.next_deadline(), Some(at(8000).instant));
        assert_eq!(sessions.expire(at(8000)), [SessionId(1)]);
    }

    #[test]
    fn a_reconnect_with_a_shorter_timeout_expires_earlier() {
        let mut sessions = Sessions::new(Millis(2000));
        sessions.track(at(0), SessionId(1), SessionTimeout(40_000));
        sessions.track(at(1000), SessionId(1), SessionTimeout(4000));
        assert_eq!(sessions.expire(at(6000)), [SessionId(1)]);
    }

    #[test]
    fn many_sessions_expire_in_slices_unless_they_return_before_their_slice() {
        let mut sessions = Sessions::new(Millis(2000));
        for id in 1..=1002 {
            sessions.track(at(0), SessionId(id), SessionTimeout(4000));
        }
        assert_eq!((sessions.expire(at(6000)).len(), sessions.next_deadline()), (1000, Some(at(6001).instant)));
        sessions.extend(at(6000), SessionId(1001), SessionTimeout(4000));
        assert_eq!(sessions.expire(at(6001)), [SessionId(1002)]);
        assert_eq!(sessions.expire(at(12_000)), [SessionId(1001)]);
    }

    #[test]
    fn timeouts_are_clamped() {
        let bounds = SessionTimeoutBounds { min: SessionTimeout(4000), max: SessionTimeout(40_000) };
        assert_eq!([0, -5, 10_000, i32::MAX].map(|ms| bounds.negotiate(ms).0), [4000, 4000, 10_000, 40_000]);
    }
}
