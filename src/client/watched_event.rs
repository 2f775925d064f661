//! Events about a client's session and its watched znodes, with the names of Apache's `WatchedEvent`.

use std::fmt;

use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::EventType;

/// An event of the session or of a watched znode.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchedEvent {
    /// What has happened.
    pub kind: EventKind,
    /// The state of the session.
    pub state: KeeperState,
    /// The znode; `None` for an event of the session.
    pub path: Option<String>,
    /// The txn that has changed the znode. -1 if there is none, as for events of the session.
    pub zxid: Zxid,
}

/// What has happened. The variants have the names of Apache's `EventType`, and print as them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventKind {
    /// The session's state has changed.
    None,
    /// The znode was created.
    NodeCreated,
    /// The znode was deleted.
    NodeDeleted,
    /// The znode's data have changed.
    NodeDataChanged,
    /// A child was created or deleted.
    NodeChildrenChanged,
    /// A watch on the znode's data was removed.
    DataWatchRemoved,
    /// A watch on the znode's children was removed.
    ChildWatchRemoved,
    /// A persistent watch was removed.
    PersistentWatchRemoved,
}

/// The state of a session. The variants have the names of Apache's `KeeperState`, and print as them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeeperState {
    /// The connection is lost. The client reconnects, and the session may survive.
    Disconnected,
    /// There is a connection to a server that serves.
    SyncConnected,
    /// There is a connection to a server without a quorum.
    ConnectedReadOnly,
    /// The client has logged in with SASL.
    SaslAuthenticated,
    /// The server refuses credentials. The session has ended.
    AuthFailed,
    /// The server does not know the session any more.
    Expired,
    /// The client has ended the session.
    Closed,
}

impl From<EventType> for EventKind {
    fn from(event: EventType) -> Self {
        match event {
            EventType::Created => Self::NodeCreated,
            EventType::Deleted => Self::NodeDeleted,
            EventType::DataChanged => Self::NodeDataChanged,
            EventType::ChildrenChanged => Self::NodeChildrenChanged,
        }
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl fmt::Display for KeeperState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
