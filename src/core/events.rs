//! What happens to a server, as data. Each event has a line in the log, and a sentence in the console's timeline.
//!
//! The timeline needs no login, so its sentences name no client, no znode and no value of a setting.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tracing::Level;

use crate::wire::ids::{Epoch, SessionId, Zxid};

/// The target under which the sentences go to the timeline, with the fields `topic`, `is_warning` and `key`.
pub const TIMELINE: &str = "timeline";
/// The module that logs events.
pub const MODULE: &str = module_path!();

#[derive(Clone, Copy, PartialEq, Eq)]
enum EventTopic {
    Role,
    Action,
    Other,
    /// Like `Other`, but its repetitions have different figures.
    Measured,
}

fn add_to_timeline(name: &str, topic: EventTopic, level: Level, sentence: &str) {
    let key = if topic == EventTopic::Measured { name } else { sentence };
    let topic = match topic {
        EventTopic::Role => "role",
        EventTopic::Action => "action",
        EventTopic::Other | EventTopic::Measured => "other",
    };
    tracing::info!(target: TIMELINE, topic, is_warning = level < Level::INFO, key, "{sentence}");
}

fn name(server: Option<i64>) -> String {
    server.map_or_else(|| "another server".to_owned(), |id| format!("server {id}"))
}

/// A row has the fields; the topic, with a sentence that continues the server's name; and the level, target and line of the log.
/// Operators' log filters name these targets.
macro_rules! events {
    ($($name:ident $({ $($field:ident: $type:ty),* })? => $topic:ident $sentence:tt, $level:ident in $target:literal ($($line:tt)+);)*) => {
        /// Something that has happened to this server.
        #[derive(Clone, Copy, Debug)]
        #[expect(missing_docs, reason = "the texts describe them")]
        pub enum Event<'a> {
            $($name $({ $($field: $type),* })?,)*
        }

        impl Event<'_> {
            /// Writes it to the log and to the timeline.
            pub fn report(self) {
                match self {$(
                    Self::$name $({ $($field),* })? => {
                        tracing::event!(target: concat!("zkd::", $target), Level::$level, $($line)+);
                        add_to_timeline(stringify!($name), EventTopic::$topic, Level::$level, &format!$sentence);
                    }
                )*}
            }
        }
    };
}

events! {
    Started { address: Option<SocketAddr>, secure: Option<SocketAddr>, ms: u128 }
        => Role("started"),
        INFO in "server::node::server"
        (address = address.map(display), secure = secure.map(display), ms, "listening for clients");
    StartedWithoutPort { ms: u128 }
        => Role("started"),
        INFO in "server::node::server" (ms, "started, without a client port");
    Stopped
        => Role("stopped"),
        INFO in "server::node::server" ("stopped");
    Leads { epoch: Epoch }
        => Role("became the leader"),
        INFO in "replication::peer::leading::broadcast" (epoch, "this server leads the ensemble");
    Follows { leader: i64, epoch: Epoch, observer: bool }
        => Role("began to follow server {leader}"),
        INFO in "replication::peer::following::synchronisation"
        (leader, epoch, observer, "this server follows the leader");
    SteppedDown { reason: &'a str }
        => Role("stepped down as leader: {reason}"),
        WARN in "replication::peer::role_change" (reason, "this server steps down as leader");
    StoppedFollowing { reason: &'a str }
        => Role("stopped following: {reason}"),
        WARN in "replication::peer::role_change" (reason, "this server stops following its leader");
    StoppedServing { reason: &'a str }
        => Role("stopped serving clients: {reason}"),
        WARN in "replication::peer::role_change" (reason, "clients are not served");
    ReadOnly
        => Role("found no quorum, and serves read-only clients"),
        WARN in "replication::peer::read_only" ("no quorum was found: serving read-only clients");
    HandsOverToStop { successor: i64 }
        => Role("is shutting down, and hands the leadership to server {successor}"),
        INFO in "replication::peer::leading::hand_over"
        (successor, "this leader is shutting down and hands over to another server");
    HandOverBegan { successor: i64, reason: &'a str }
        => Role("began to hand the leadership to server {successor}: {reason}"),
        INFO in "replication::peer::leading::hand_over"
        (successor, reason, "this leader begins to hand over to another server");
    HandOverFailed { reason: &'a str }
        => Role("could not hand over, and remains the leader: {reason}"),
        WARN in "replication::peer::leading::hand_over" (reason, "this leader could not hand over, and keeps leading");
    Replaced { successor: Option<i64> }
        => Role("hands the leadership to {} after a change of members", name(successor)),
        WARN in "replication::peer::leading::broadcast"
        (successor, "a reconfiguration transfers leadership to another server");
    DrainBegan { clients: u64, over: Duration }
        => Action("began to drain: it sends its clients to other members"),
        INFO in "server::admin::actions::drain"
        (clients, ?over, "draining: this server refuses new sessions and sends its clients to other members");
    DrainPaused
        => Action("paused its drain, because no other member can take clients. Do not stop it"),
        WARN in "server::admin::actions::drain::task"
        ("pausing the drain: no other member can take clients, so this server accepts them again. Do not stop it; check the \
             other members with `zkd status`");
    DrainContinued
        => Action("continued its drain"),
        INFO in "server::admin::actions::drain::task" ("continuing the drain");
    Reloaded { applied: usize, needs_restart: usize }
        => Action("reloaded its configuration (changes applied: {applied}; waiting for a restart: {needs_restart})"),
        INFO in "server::reload" (applied, needs_restart, "reloaded the configuration");
    ReloadFailed { reason: &'a str }
        => Action("could not reload its configuration; its log says why"),
        WARN in "server::reload"
        (%reason, "the configuration was not reloaded, and nothing has changed; correct it and reload again");
    ActionEnded { action: &'a str, id: Option<&'a str>, user: &'a str, from: IpAddr, result: Result<&'a str, &'a str>, summary: &'a str }
        => Action("{summary}"),
        INFO in "server::admin::actions"
        (action, id, user, %from, outcome = result.ok(), error = result.err(), "an operator's action has ended");
    SettingChanged { user: &'a str, key: &'a str, public_key: &'a str, verb: &'a str }
        => Action("{verb} the shared setting {public_key} at the request of {user}"),
        INFO in "server::admin::actions" (user, key, "an operator has {verb} a shared setting");
    NotServing { reason: &'a str }
        => Measured("does not serve clients: {reason}"),
        WARN in "replication::peer::no_service" (reason, "this server does not serve clients");
    MemberJoined { server: Option<i64>, observer: bool }
        => Other("brought {} up to date", name(server)),
        INFO in "replication::peer::leading::broadcast" (server, observer, "a server follows this leader");
    MemberLeft { server: Option<i64>, observer: bool }
        => Role("lost its connection to {}", name(server)),
        INFO in "replication::peer::leading" (server, observer, "a server no longer follows this one");
    ObserverJoined { observer: Option<i64> }
        => Other("brought {} up to date, as its observer master", name(observer)),
        INFO in "replication::peer::following::observers" (observer, "an observer is synchronised");
    ClosedLearner { learner: Option<i64>, reason: &'a str }
        => Other("closed its connection to {}: {reason}", name(learner)),
        WARN in "replication::peer::leading" (learner, reason, "closing a learner's connection");
    ClosedObserver { observer: Option<i64>, reason: &'a str }
        => Other("closed its connection to {}: {reason}", name(observer)),
        WARN in "replication::peer::following::observers" (observer, reason, "closing an observer's connection");
    SendsSnapshot { learner: Option<SocketAddr>, zxid: Zxid, paces_writes: bool }
        => Other("began to send its whole database to another server"),
        INFO in "net::quorum"
        (learner = learner.map(display), %zxid, paces_writes, "sending the whole database to a learner");
    AsksForSnapshot { leader: i64, reason: &'a str }
        => Other("asked server {leader} for the whole database: {reason}"),
        WARN in "replication::peer::following" (leader, reason, "asking the leader for a snapshot");
    SnapshotArrived { zxid: Zxid }
        => Other("received the whole database from the leader"),
        INFO in "replication::peer::following::synchronisation" (%zxid, "the leader's snapshot has arrived");
    MembersChanged { version: Zxid, members: &'a str }
        => Other("activated the list of members with version {version}"),
        INFO in "replication::peer::core::members" (%version, "active ensemble configuration: {members}");
    DatabaseLoaded { zxid: Zxid, znodes: usize, sessions: usize, txns: u64, ms: u64 }
        => Measured("loaded its database in {ms} ms"),
        INFO in "server::node::server_data" (%zxid, znodes, sessions, txns, ms, "database loaded");
    SnapshotWritten { zxid: Zxid, bytes: u64, ms: u64 }
        => Measured("wrote a snapshot in {ms} ms"),
        INFO in "server::node::snapshot_writer" (%zxid, bytes, ms, "snapshot written");
    Purged { name: &'a str }
        => Other("removed an old snapshot or log file"),
        INFO in "server::node::autopurge" (name, "removed by autopurge");
    SessionExpired { session: SessionId }
        => Other("expired a session"),
        INFO in "replication::peer::write_coordinator" (%session, "session expired");
    LocalSessionExpired { session: SessionId }
        => Other("expired a local session"),
        INFO in "replication::peer::local_sessions" (%session, "local session expired");
    ClientsResumed { connections: usize, writes: usize }
        => Other("resumed serving the clients that had stayed connected"),
        INFO in "replication::peer::core::held" (connections, writes, "clients that stayed connected are served again");
    DataNearLimit { percent: u64, bytes: u64, max: u64, subtree: Option<&'a str>, subtree_bytes: Option<u64> }
        => Measured("has used {percent} % of dataMaxBytes, at which writes that add data are refused"),
        WARN in "server::node::memory_watch"
        (percent, bytes, max, subtree, subtree_bytes,
            "the data are approaching dataMaxBytes, where writes that add data are refused; delete znodes, or give the \
             servers more memory");
}
