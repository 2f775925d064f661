//! The random requests of clients.

use zkd_core::config::ServerRole;
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{MultiHeader, OPEN_ACL, OpCode};

use super::invariants::watches::Watches;
use super::plan::{Plan, pick, server, sid};

/// A request.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    Create {
        path: String,
        data: String,
        flags: i32,
    },
    SetData {
        path: String,
        data: String,
        version: i32,
    },
    Delete {
        path: String,
        version: i32,
    },
    Multi(Vec<Request>),
    Check {
        path: String,
        version: i32,
    },
    Get {
        path: String,
        watch: bool,
    },
    Exists {
        path: String,
        watch: bool,
    },
    Children {
        path: String,
        watch: bool,
    },
    AddWatch {
        path: String,
        recursive: bool,
    },
    /// A write whose body ends too early. Depending on the op code and the server, it is refused with or without a txn.
    Malformed(OpCode),
    Sync,
    Ping,
    SetWatches,
    /// setWatches2 with one persistent watch.
    ResumeWatch {
        path: String,
        recursive: bool,
        since: Zxid,
    },
    Close,
    /// Joining and leaving members, or all new members; and the configuration version on which the request builds.
    Reconfig {
        joining: Option<String>,
        leaving: Option<String>,
        members: Option<String>,
        version: i64,
    },
}

pub(crate) const EPHEMERAL: i32 = 1;
pub(crate) const SEQUENTIAL: i32 = 2;
/// The znode has a time to live that outlasts the run.
pub(crate) const WITH_TTL: i32 = 5;
const TTL_MS: i64 = 86_400_000;

impl Request {
    pub(crate) fn op(&self) -> OpCode {
        match self {
            Self::Create { flags: WITH_TTL, .. } => OpCode::CREATE_TTL,
            Self::Create { .. } => OpCode::CREATE,
            Self::SetData { .. } => OpCode::SET_DATA,
            Self::Delete { .. } => OpCode::DELETE,
            Self::Multi(_) => OpCode::MULTI,
            Self::Check { .. } => OpCode::CHECK,
            Self::Get { .. } => OpCode::GET_DATA,
            Self::Exists { .. } => OpCode::EXISTS,
            Self::Children { .. } => OpCode::GET_CHILDREN,
            Self::AddWatch { .. } => OpCode::ADD_WATCH,
            Self::Malformed(op) => *op,
            Self::Sync => OpCode::SYNC,
            Self::Ping => OpCode::PING,
            Self::SetWatches => OpCode::SET_WATCHES,
            Self::ResumeWatch { .. } => OpCode::SET_WATCHES2,
            Self::Close => OpCode::CLOSE_SESSION,
            Self::Reconfig { .. } => OpCode::RECONFIG,
        }
    }

    pub(crate) const fn sets_watch(&self) -> bool {
        matches!(
            self,
            Self::Get { watch: true, .. } | Self::Exists { watch: true, .. } | Self::Children { watch: true, .. }
        )
    }

    /// The same request, but it sets no one-shot watch.
    pub(crate) fn without_watch(mut self) -> Self {
        if let Self::Get { watch, .. } | Self::Exists { watch, .. } | Self::Children { watch, .. } = &mut self {
            *watch = false;
        }
        self
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Create { path, data, flags } => {
                out.ustring(path);
                out.buffer(Some(data.as_bytes()));
                out.extend_from_slice(OPEN_ACL.as_bytes());
                out.int(*flags);
                if *flags == WITH_TTL {
                    out.long(TTL_MS);
                }
            }
            Self::SetData { path, data, version } => {
                out.ustring(path);
                out.buffer(Some(data.as_bytes()));
                out.int(*version);
            }
            Self::Delete { path, version } | Self::Check { path, version } => {
                out.ustring(path);
                out.int(*version);
            }
            Self::Multi(parts) => {
                for part in parts {
                    MultiHeader { op: part.op(), done: false, error: -1 }.encode(out);
                    part.encode(out);
                }
                MultiHeader::END.encode(out);
            }
            Self::Get { path, watch } | Self::Exists { path, watch } | Self::Children { path, watch } => {
                out.ustring(path);
                out.boolean(*watch);
            }
            Self::AddWatch { path, recursive } => {
                out.ustring(path);
                out.int(i32::from(*recursive));
            }
            Self::ResumeWatch { path, recursive, since } => {
                out.long(since.0);
                for has_it in [false, false, false, !*recursive, *recursive] {
                    out.int(has_it.into());
                    has_it.then(|| out.ustring(path));
                }
            }
            Self::Malformed(_) => out.ustring("/a"),
            Self::Sync => out.ustring("/"),
            Self::Ping | Self::Close | Self::SetWatches => {}
            Self::Reconfig { joining, leaving, members, version } => {
                [joining, leaving, members].into_iter().for_each(|text| out.ustring_or_null(text.as_deref()));
                out.long(*version);
            }
        }
    }
}

/// The record of setWatches.
pub(crate) fn set_watches(since: Zxid, watches: &Watches, out: &mut Vec<u8>) {
    out.long(since.0);
    for paths in watches.lists() {
        out.length(paths.len());
        for path in paths {
            out.ustring(path);
        }
    }
}

/// A znode that clients create first and never delete, like the root of an application.
pub(crate) const ANCHOR: &str = "/anchor";
const NAMES: [&str; 6] = ["/a", "/b", "/c", "/d", "/a/x", "/b/y"];
const PARENTS: [&str; 4] = ["/", "/a", "/b", "/c"];

fn path(random: &mut fastrand::Rng) -> String {
    (*pick(random, &NAMES)).to_owned()
}

/// Draws a request. Its data includes `client` and `serial`, so that no two requests write the same.
pub(crate) fn draw(random: &mut fastrand::Rng, client: usize, serial: u32) -> Request {
    let watch = random.bool();
    match random.u32(0..100) {
        0..30 => change(random, client, serial),
        30..36 => ephemeral(random, client, serial),
        36..42 => {
            let parent = *pick(random, &PARENTS);
            let path = format!("{}/s-", parent.trim_end_matches('/'));
            Request::Create { path, data: data(client, serial), flags: SEQUENTIAL | random.i32(0..=1) }
        }
        42..52 => {
            let mut parts: Vec<_> = (0..random.usize(1..4)).map(|_| change(random, client, serial)).collect();
            if random.bool() {
                parts.insert(0, Request::Check { path: path(random), version: random.i32(-1..4) });
            }
            Request::Multi(parts)
        }
        52..68 => Request::Get { path: path(random), watch },
        68..80 => Request::Exists { path: path(random), watch },
        80..92 => Request::Children { path: (*pick(random, &PARENTS)).to_owned(), watch },
        92..97 => Request::Sync,
        97..99 => Request::Ping,
        _ => Request::Close,
    }
}

/// Draws requests that a client sends at once. The first one has the number `serial`.
pub(crate) fn draw_pipeline(random: &mut fastrand::Rng, client: usize, serial: u32) -> Vec<Request> {
    let read = Request::Get { path: path(random), watch: random.bool() };
    let malformed = Request::Malformed(*pick(random, &[OpCode::CREATE, OpCode::SET_DATA, OpCode::MULTI]));
    let [first, second, third] = [0, 1, 2].map(|at| change(random, client, serial + at));
    match random.u32(0..7) {
        0 => vec![first, read, third],
        1 => vec![first, Request::Sync, third],
        2 => vec![first, second, third],
        3 => vec![first, malformed, third],
        4 => vec![malformed, second],
        // This upgrades a local session between two of its writes.
        5 => vec![first, ephemeral(random, client, serial + 1), third],
        _ => draw_synced_read(random),
    }
}

/// Draws a read, with a `sync` before it.
pub(crate) fn draw_synced_read(random: &mut fastrand::Rng) -> Vec<Request> {
    vec![Request::Sync, Request::Get { path: path(random), watch: random.bool() }]
}

/// Draws a persistent watch.
pub(crate) fn draw_add_watch(random: &mut fastrand::Rng) -> Request {
    Request::AddWatch { path: (*pick(random, &PARENTS)).to_owned(), recursive: random.bool() }
}

fn data(client: usize, serial: u32) -> String {
    format!("c{client}.{serial}")
}

fn change(random: &mut fastrand::Rng, client: usize, serial: u32) -> Request {
    let (path, data) = (path(random), data(client, serial));
    let version = if random.u32(0..3) == 0 { random.i32(0..4) } else { -1 };
    match random.u32(0..10) {
        0..4 => Request::Create { path, data, flags: 0 },
        4..8 => Request::SetData { path, data, version },
        _ => Request::Delete { path, version },
    }
}

fn ephemeral(random: &mut fastrand::Rng, client: usize, serial: u32) -> Request {
    let path = if random.bool() { format!("/e{client}") } else { path(random) };
    Request::Create { path, data: data(client, serial), flags: EPHEMERAL }
}

/// Draws a reconfiguration.
pub(crate) fn draw_reconfig(random: &mut fastrand::Rng, plan: &Plan, in_force: &Ensemble) -> Request {
    let version = if random.u32(0..4) == 0 { in_force.version() } else { -1 };
    let mut line = |node: usize| {
        let role = if random.u32(0..4) == 0 { ServerRole::Observer } else { ServerRole::Participant };
        // Sometimes with another address: then a leader has to step down.
        let port = if random.u32(0..4) == 0 { 5000 } else { 2000 };
        format!("server.{}={}", sid(node).0, server(node, role, port))
    };
    let lines: Vec<String> = (0..plan.servers()).map(&mut line).collect();
    if random.u32(0..3) == 0 {
        let members: Vec<_> = lines.into_iter().filter(|_| random.u32(0..4) > 0).collect();
        return Request::Reconfig { joining: None, leaving: None, members: Some(members.join("\n")), version };
    }
    let some = |random: &mut fastrand::Rng| (0..random.usize(0..3)).map(|_| random.usize(0..plan.servers())).collect();
    let (joining, leaving): (Vec<usize>, Vec<usize>) = (some(random), some(random));
    let joining: Vec<_> = joining.into_iter().map(|node| lines[node].clone()).collect();
    let leaving: Vec<_> = leaving.into_iter().map(|node| sid(node).0.to_string()).collect();
    Request::Reconfig { joining: Some(joining.join(",")), leaving: Some(leaving.join(",")), members: None, version }
}
