//! Collects consecutive events of one txn that go to the same clients. Each connection is then locked once for many events, which
//! matters when a multi or the end of a session changes many znodes that thousands of clients watch.

use std::task::Waker;

use super::{COPIED_EVENT_BYTES_MAX, Watchers};
use crate::database::watch::WatcherId;
use crate::wire::proto::{EventType, StoredAcl};

/// Events are delivered when they have this size. It is a small part of a shared buffer, whose rest may stay unused.
const RUN_BYTES_MAX: usize = 4096;

/// The audience of the last event, and the later events for it that are not delivered yet.
#[derive(Debug, Default)]
pub(super) struct EventRun {
    triggered: Vec<WatcherId>,
    acl: Vec<u8>,
    /// Those of `triggered` that the ACL lets read.
    pub(super) notified: Vec<WatcherId>,
    frames: Vec<u8>,
    /// The type of each event in `frames`, and the size of its frame.
    events: Vec<(EventType, usize)>,
}

impl EventRun {
    /// Begins a run with an event that the caller delivers, and whose recipients it adds to `notified`.
    pub(super) fn begin(&mut self, triggered: &[WatcherId], acl: StoredAcl<'_>) {
        triggered.clone_into(&mut self.triggered);
        acl.list.as_bytes().clone_into(&mut self.acl);
        self.notified.clear();
    }

    pub(super) fn has_audience(&self, triggered: &[WatcherId], acl: StoredAcl<'_>) -> bool {
        self.triggered == triggered && self.acl == acl.list.as_bytes()
    }

    pub(super) fn add(&mut self, event: EventType, frame: &[u8], watchers: &Watchers, wake: &mut Vec<Waker>) {
        self.frames.extend_from_slice(frame);
        self.events.push((event, frame.len()));
        if self.frames.len() >= RUN_BYTES_MAX {
            self.deliver(watchers, wake);
        }
    }

    /// Appends the collected events to the output of their clients.
    pub(super) fn deliver(&mut self, watchers: &Watchers, wake: &mut Vec<Waker>) {
        if self.events.is_empty() {
            return;
        }
        let connection_of = |id: &WatcherId| watchers.connections.get(id.0 as usize)?.as_ref();
        let mut shared_frames = None;
        for connection in self.notified.iter().filter_map(connection_of) {
            let mut state = connection.lock();
            if self.notified.len() > 1 && state.unsent() + self.frames.len() >= COPIED_EVENT_BYTES_MAX {
                let output = &connection.statistics().unread.shared;
                let frames = shared_frames.get_or_insert_with(|| output.add_event(&self.frames));
                state.push_shared_events(frames, self.events.len());
            } else {
                state.push_events(&self.frames, self.events.len());
            }
            connection.announce_output(state, wake);
        }
        if let Some(connection) = self.triggered.iter().find_map(connection_of) {
            for &(event, frame_bytes) in &self.events {
                connection.statistics().count_event(event, self.triggered.len());
                connection.statistics().count_event_frames(self.notified.len(), frame_bytes);
            }
        }
        self.frames.clear();
        self.events.clear();
    }
}
