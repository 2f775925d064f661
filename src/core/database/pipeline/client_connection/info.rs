//! The details of a client connection that admin commands report and reset.

use std::net::SocketAddr;

use super::ClientConnection;
use crate::database::pipeline::ConnectionStatistics;
use crate::database::watch::WatcherId;
use crate::time::{SessionTimeout, WallTime};
use crate::wire::ids::SessionId;

/// What admin commands show of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionInfo {
    /// The client's address.
    pub address: SocketAddr,
    /// Whether it is a TLS connection.
    pub secure: bool,
    /// When it was accepted.
    pub established_at: WallTime,
    /// The session, if there is one.
    pub session: Option<SessionId>,
    /// The session's timeout.
    pub timeout: SessionTimeout,
    /// How many requests are not answered yet.
    pub queued: usize,
    /// Its number in the watch tables, if it has set a watch.
    pub watcher: Option<WatcherId>,
    /// The statistics of the connection.
    pub statistics: ConnectionStatistics,
}

impl ClientConnection {
    /// What admin commands show of the connection.
    #[must_use]
    pub fn info(&self) -> ConnectionInfo {
        let state = self.lock();
        ConnectionInfo {
            address: self.address(),
            secure: state.secure,
            established_at: self.established_at,
            session: if state.session == SessionId::NONE { None } else { Some(state.session) },
            timeout: state.timeout,
            queued: state.waiting(),
            watcher: state.watcher,
            statistics: state.statistics,
        }
    }

    /// `crst`: resets the statistics.
    pub fn reset_statistics(&self) {
        self.lock().statistics = ConnectionStatistics { last_cxid: -1, ..ConnectionStatistics::default() };
    }
}
