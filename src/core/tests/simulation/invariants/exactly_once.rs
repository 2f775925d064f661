//! Each write takes effect at most once, and in the order in which its session sent it, also over several connections. A write that
//! was answered took effect exactly once, or not at all if the response is an error (ZooKeeper, USENIX ATC 2010, section 2.3: "FIFO
//! client order"). No write takes effect after a later one has failed, or after a later `sync` was answered, unless a deposed
//! Apache leader has answered it. If all members run this release, that holds for any later read of a global session.
//!
//! A session and an xid do not identify a write, because some clients restart their xids with each connection. So the check is that
//! the txns of a session are a subsequence of its writes, in which each answered write has the txn that its response names.

use std::collections::BTreeMap;

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::OpCode;
use zkd_core::wire::txn::{LogEntry, Txn};

use super::super::client::Pending;
use super::super::requests::Request;

/// What a request and its txn have in common.
#[derive(PartialEq, Eq, Debug)]
struct Content {
    xid: i32,
    change: String,
}

struct Write {
    serial: u32,
    content: Content,
    /// The last txn that was committed when the write was sent.
    after: Zxid,
    /// The zxid at which a later write or `sync` of the session was answered.
    until: Option<Zxid>,
    is_answered: bool,
}

/// A committed txn that is not an error.
struct Effect {
    zxid: Zxid,
    content: Content,
    /// The index of the write that was answered with this txn.
    write: Option<usize>,
}

#[derive(Default)]
struct SessionHistory {
    writes: Vec<Write>,
    effects: Vec<Effect>,
}

/// The writes and txns of all sessions.
#[derive(Default)]
pub(super) struct ExactlyOnce {
    sessions: BTreeMap<SessionId, SessionHistory>,
}

impl ExactlyOnce {
    /// A client sends a request, while `committed` is the last committed txn.
    pub(super) fn sent(&mut self, session: SessionId, pending: &Pending, committed: Zxid) {
        let Some(change) = requested(&pending.request) else { return };
        let content = Content { xid: pending.xid, change };
        let write = Write { serial: pending.serial, content, after: committed, until: None, is_answered: false };
        self.sessions.entry(session).or_default().writes.push(write);
    }

    pub(super) fn committed(&mut self, entry: &LogEntry<'_>) {
        let header = &entry.header;
        let Some(change) = logged(header.op, &entry.txn).filter(|_| header.session != SessionId::NONE) else { return };
        let history = self.sessions.entry(header.session).or_default();
        history.effects.push(Effect { zxid: header.zxid, content: Content { xid: header.cxid, change }, write: None });
        history.check(header.session);
    }

    /// A request that follows the connection's claim is answered at `zxid`, so the outcome of all earlier writes is final there.
    pub(super) fn ordered(&mut self, session: SessionId, pending: &Pending, zxid: Zxid) {
        let history = self.sessions.entry(session).or_default();
        let open = history.writes.iter_mut().rev().take_while(|write| write.until.is_none());
        open.filter(|write| write.serial < pending.serial).for_each(|write| write.until = Some(zxid));
        history.check(session);
    }

    /// A write is answered with the txn `zxid`, or was refused without one.
    pub(super) fn answered(&mut self, session: SessionId, pending: &Pending, zxid: Option<Zxid>) {
        let history = self.sessions.entry(session).or_default();
        let Some(at) = history.writes.iter().rposition(|write| write.serial == pending.serial) else { return };
        let write = &mut history.writes[at];
        write.is_answered = true;
        if let Some(zxid) = zxid {
            let content = &write.content;
            assert!(
                zxid > write.after,
                "[exactly once] {content:?} of {session} is answered with {zxid}, which was committed before it was sent"
            );
            if let Some(effect) = history.effects.iter_mut().rfind(|effect| effect.zxid == zxid) {
                assert!(
                    effect.content == *content && effect.write.replace(at).is_none(),
                    "[exactly once] {content:?} of {session} is answered with {zxid}, which is another write: {:?}",
                    effect.content
                );
            }
        }
        history.check(session);
    }
}

impl SessionHistory {
    /// Gives each txn the earliest write that fits. If this fails, every other assignment does.
    fn check(&self, session: SessionId) {
        let mut next = 0;
        for Effect { zxid, content, write } in &self.effects {
            let is_in_time = |write: &Write| write.after < *zxid && write.until.is_none_or(|until| *zxid <= until);
            let fits = |write: &Write| !write.is_answered && is_in_time(write) && write.content == *content;
            let found = write.or_else(|| self.writes[next..].iter().position(fits).map(|at| next + at));
            let Some(at) = found.filter(|at| *at >= next) else {
                panic!(
                    "[exactly once] {content:?} of {session} takes effect at {zxid}: for the second time, after a later request, or \
                     although its response says otherwise"
                )
            };
            next = at + 1;
        }
    }
}

/// The change that a write asks for.
fn requested(request: &Request) -> Option<String> {
    Some(match request {
        Request::Create { path, data, .. } => describe("create", path, data.as_bytes()),
        Request::SetData { path, data, .. } => describe("set", path, data.as_bytes()),
        Request::Delete { path, .. } => describe("delete", path, &[]),
        Request::Check { path, .. } => describe("check", path, &[]),
        Request::Multi(parts) => parts.iter().map(requested).collect::<Option<Vec<_>>>()?.join(", "),
        Request::Reconfig { .. } => "reconfig".to_owned(),
        Request::Malformed(_) => "malformed".to_owned(),
        _ => return None,
    })
}

/// The change that a txn makes, in the words of [`requested`]. `None` if it has failed, or begins or ends a session.
fn logged(op: OpCode, txn: &Txn<'_>) -> Option<String> {
    Some(match txn {
        Txn::SetData(_) if op == OpCode::RECONFIG => "reconfig".to_owned(),
        Txn::Create(create) => describe("create", &create.path, create.data.unwrap_or_default()),
        Txn::SetData(set) => describe("set", &set.path, set.data.unwrap_or_default()),
        Txn::Delete(path) => describe("delete", path, &[]),
        Txn::Check(path, _) => describe("check", path, &[]),
        Txn::Multi(parts) => parts.iter().map(|(_, part)| logged(op, part)).collect::<Option<Vec<_>>>()?.join(", "),
        Txn::SetAcl(_) | Txn::Error(_) | Txn::CreateSession(_) | Txn::CloseSession(_) => return None,
    })
}

/// Leaves out the number of a sequential znode, which the request does not have.
fn describe(verb: &str, path: &str, data: &[u8]) -> String {
    let path = path.trim_end_matches(|last: char| last.is_ascii_digit());
    format!("{verb} {path} {}", String::from_utf8_lossy(data))
}
