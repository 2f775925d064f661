//! A simple model of an ensemble: one sequence of txns, and the state after each of them. The tests compare it with
//! the state of servers and the answers to clients. It shares no code with `zkd_core::database::tree`.

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::jute::{int, ustring};
use zkd_core::wire::proto::OpCode;
use zkd_core::wire::txn::{CreateKind, LogEntry, Txn};

/// A znode after some txn.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Znode {
    pub(crate) data: Vec<u8>,
    pub(crate) version: i32,
    pub(crate) owner: SessionId,
    pub(crate) czxid: Zxid,
    pub(crate) mzxid: Zxid,
}

pub(crate) const CREATED: i32 = 1;
pub(crate) const DELETED: i32 = 2;
pub(crate) const DATA_CHANGED: i32 = 3;
pub(crate) const CHILDREN_CHANGED: i32 = 4;

/// A change, as a watch reports it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct WatchEvent {
    pub(crate) zxid: Zxid,
    pub(crate) kind: i32,
    pub(crate) path: String,
}

impl WatchEvent {
    pub(crate) fn decode(zxid: Zxid, body: &[u8]) -> Self {
        let (rest, kind) = int(body).expect("an event's type");
        let (rest, _) = int(rest).expect("a state");
        let path = ustring(rest).ok().and_then(|(_, path)| path).expect("a path").into_owned();
        Self { zxid, kind, path }
    }
}

/// The state of every path after each committed txn.
#[derive(Default)]
pub(crate) struct Model {
    znodes: BTreeMap<String, Vec<(Zxid, Option<Znode>)>>,
    children: BTreeMap<String, Vec<(Zxid, BTreeSet<String>)>>,
    /// The zxids at which data watches and child watches of a path fire.
    pub(crate) data_events: BTreeMap<String, Vec<Zxid>>,
    pub(crate) child_events: BTreeMap<String, Vec<Zxid>>,
    /// All changes, oldest first.
    pub(crate) events: Vec<WatchEvent>,
    pub(crate) sessions: BTreeSet<SessionId>,
    /// Sessions that a txn has ended.
    ended: BTreeSet<SessionId>,
    /// Sessions begin without a txn.
    has_local_sessions: bool,
    has_secret: bool,
    pub(crate) last: Zxid,
}

/// The znode that every server creates itself.
const BUILT_IN: &str = "zookeeper";

fn parent_of(path: &str) -> &str {
    match path.rsplit_once('/') {
        Some(("", _)) | None => "/",
        Some((parent, _)) => parent,
    }
}

fn name_of(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}

fn at<T>(states: &[(Zxid, T)], zxid: Zxid) -> Option<&T> {
    let count = states.partition_point(|(of, _)| *of <= zxid);
    count.checked_sub(1).map(|at| &states[at].1)
}

impl Model {
    pub(crate) fn new(has_local_sessions: bool) -> Self {
        Self { has_local_sessions, ..Self::default() }
    }

    /// Whether only one server knows this session.
    pub(crate) fn is_local(&self, session: SessionId) -> bool {
        self.has_local_sessions && !self.sessions.contains(&session) && !self.ended.contains(&session)
    }

    /// The znode after a txn.
    pub(crate) fn znode(&self, path: &str, zxid: Zxid) -> Option<&Znode> {
        at(self.znodes.get(path)?, zxid)?.as_ref()
    }

    fn exists(&self, path: &str) -> bool {
        path == "/" || self.znode(path, self.last).is_some()
    }

    /// The names of the children after a txn, without the built-in ones.
    pub(crate) fn children(&self, path: &str, zxid: Zxid) -> BTreeSet<String> {
        self.children.get(path).and_then(|states| at(states, zxid)).cloned().unwrap_or_default()
    }

    /// All existing paths.
    pub(crate) fn paths(&self) -> impl Iterator<Item = (&String, &Znode)> {
        self.znodes.iter().filter_map(|(path, states)| Some((path, states.last()?.1.as_ref()?)))
    }

    /// The first event after `since`.
    pub(crate) fn first_event(events: &BTreeMap<String, Vec<Zxid>>, path: &str, since: Zxid) -> Option<Zxid> {
        let events = events.get(path)?;
        events.get(events.partition_point(|of| *of <= since)).copied()
    }

    /// Applies the next committed txn.
    ///
    /// # Panics
    /// If the txn does not fit the state: its leader prepared it against another state.
    pub(crate) fn apply(&mut self, entry: &LogEntry<'_>) {
        let header = &entry.header;
        let (session, zxid) = (header.session, header.zxid);
        assert!(zxid > self.last, "[total order] {zxid} is committed after {}", self.last);
        let last = std::mem::replace(&mut self.last, zxid);
        match &entry.txn {
            Txn::Error(_) => return,
            Txn::CreateSession(_) => {
                assert!(self.sessions.insert(session), "[sessions] {session} begins twice, at {zxid}");
                return;
            }
            Txn::CloseSession(paths) => {
                assert!(self.sessions.remove(&session), "[sessions] {session} ends twice, at {zxid}");
                self.ended.insert(session);
                self.close(session, zxid, paths.as_deref());
                return;
            }
            Txn::Multi(parts) if parts.iter().any(|(_, part)| matches!(part, Txn::Error(_))) => return,
            // Only a leader's own multi stores the generated secret, which no client sees.
            Txn::Multi(_) if session == SessionId::NONE => {
                assert!(self.sessions.is_empty(), "[sessions] {zxid} invalidates the passwords of live sessions");
                assert!(!std::mem::replace(&mut self.has_secret, true), "[sessions] {zxid} stores a second secret");
                return;
            }
            Txn::Create(_) | Txn::Delete(_) | Txn::SetData(_) | Txn::SetAcl(_) | Txn::Check(..) | Txn::Multi(_) => {}
        }
        if session != SessionId::NONE {
            assert!(
                self.sessions.contains(&session) || self.is_local(session),
                "[sessions] {session} writes {zxid} before it begins or after its end"
            );
        }
        self.last = last;
        match &entry.txn {
            // A reconfiguration changes no znode that the clients of this model use.
            Txn::SetData(_) if header.op == OpCode::RECONFIG => {}
            Txn::Multi(parts) => parts.iter().for_each(|(_, part)| self.part(part, session, zxid)),
            txn => self.part(txn, session, zxid),
        }
        self.last = zxid;
    }

    fn part(&mut self, txn: &Txn<'_>, session: SessionId, zxid: Zxid) {
        // A part of a multi sees the effects of earlier parts.
        self.last = zxid;
        match txn {
            Txn::Create(create) => {
                let path = create.path.as_ref();
                assert!(!self.exists(path), "[model] {zxid} creates {path}, which is there");
                assert!(self.exists(parent_of(path)), "[model] {zxid} creates {path} without a parent");
                let owner = if create.kind == CreateKind::Ephemeral { session } else { SessionId::NONE };
                let data = create.data.unwrap_or_default().to_vec();
                self.put(path, zxid, Some(Znode { data, version: 0, owner, czxid: zxid, mzxid: zxid }));
            }
            Txn::Delete(path) => self.delete(path, zxid),
            Txn::SetData(set) => {
                let path = set.path.as_ref();
                let Some(before) = self.znode(path, zxid).cloned() else {
                    panic!("[model] {zxid} sets {path}, which is not there")
                };
                assert_eq!(set.version, before.version + 1, "[model] {zxid} sets {path} to a version that is not next");
                let data = set.data.unwrap_or_default().to_vec();
                self.put(path, zxid, Some(Znode { data, version: set.version, mzxid: zxid, ..before }));
            }
            Txn::Check(path, version) => {
                let znode = self.znode(path, zxid);
                assert!(
                    znode.is_some_and(|znode| znode.version + 1 == *version),
                    "[model] {zxid} checks {path} for {version}, and there is {znode:?}"
                );
            }
            other => panic!("[model] {zxid} is {other:?}, which no client requests"),
        }
    }

    fn delete(&mut self, path: &str, zxid: Zxid) {
        assert!(self.exists(path), "[model] {zxid} deletes {path}, which is not there");
        assert!(self.children(path, zxid).is_empty(), "[model] {zxid} deletes {path}, which has children");
        self.put(path, zxid, None);
    }

    fn close(&mut self, session: SessionId, zxid: Zxid, said: Option<&[std::borrow::Cow<'_, str>]>) {
        let mine: Vec<String> =
            self.paths().filter(|(_, znode)| znode.owner == session).map(|(path, _)| path.clone()).collect();
        if let Some(said) = said {
            let mut said: Vec<&str> = said.iter().map(AsRef::as_ref).collect();
            said.sort_unstable();
            assert_eq!(said, mine, "[ephemerals] {zxid} closes {session}");
        }
        for path in mine {
            self.delete(&path, zxid);
        }
    }

    fn put(&mut self, path: &str, zxid: Zxid, znode: Option<Znode>) {
        let states = self.znodes.entry(path.to_owned()).or_default();
        let was = states.last().is_some_and(|(_, znode)| znode.is_some());
        let is = znode.is_some();
        if let Some((_, last)) = states.last_mut().filter(|(of, _)| *of == zxid) {
            *last = znode;
        } else {
            states.push((zxid, znode));
        }
        let kind = match (was, is) {
            (_, false) => DELETED,
            (false, true) => CREATED,
            (true, true) => DATA_CHANGED,
        };
        self.events.push(WatchEvent { zxid, kind, path: path.to_owned() });
        note(&mut self.data_events, path, zxid);
        if !is {
            note(&mut self.child_events, path, zxid);
        }
        if was != is {
            self.change_children(parent_of(path), name_of(path), is, zxid);
        }
    }

    fn change_children(&mut self, parent: &str, name: &str, is: bool, zxid: Zxid) {
        self.events.push(WatchEvent { zxid, kind: CHILDREN_CHANGED, path: parent.to_owned() });
        note(&mut self.child_events, parent, zxid);
        let states = self.children.entry(parent.to_owned()).or_default();
        let mut names = states.last().map(|(_, names)| names.clone()).unwrap_or_default();
        if is {
            names.insert(name.to_owned())
        } else {
            names.remove(name)
        };
        if let Some((_, last)) = states.last_mut().filter(|(of, _)| *of == zxid) {
            *last = names;
        } else {
            states.push((zxid, names));
        }
    }
}

fn note(events: &mut BTreeMap<String, Vec<Zxid>>, path: &str, zxid: Zxid) {
    let events = events.entry(path.to_owned()).or_default();
    if events.last() != Some(&zxid) {
        events.push(zxid);
    }
}

/// The names without the built-in znode, as in the model.
pub(crate) fn without_built_in(names: impl IntoIterator<Item = String>) -> BTreeSet<String> {
    names.into_iter().filter(|name| name != BUILT_IN).collect()
}
