//! The watches of `floor`. An event is stored for the connection of the watcher, whose task sends it.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::{EventType, put_event};

/// Watch events that wait to be sent on one connection.
#[derive(Default)]
pub(super) struct Events {
    bytes: Mutex<Vec<u8>>,
    there: Notify,
}

impl Events {
    /// Waits for events and returns them, encoded.
    pub(super) async fn take(&self) -> Vec<u8> {
        loop {
            let bytes = std::mem::take(&mut *self.bytes.lock());
            if !bytes.is_empty() {
                return bytes;
            }
            self.there.notified().await;
        }
    }
}

/// The watchers of each path. All watches are one-shot.
#[derive(Default)]
pub(super) struct FloorWatches(Mutex<HashMap<String, Vec<Arc<Events>>>>);

impl FloorWatches {
    /// Adds a watch for the next write of a path.
    pub(super) fn add(&self, path: &str, events: &Arc<Events>) {
        self.0.lock().entry(path.to_owned()).or_default().push(events.clone());
    }

    /// Sends an event to all watchers of a path, and removes them.
    pub(super) fn written(&self, path: &str) {
        let mut watches = self.0.lock();
        if watches.is_empty() {
            return;
        }
        let Some(watchers) = watches.remove(path) else { return };
        let mut event = Vec::new();
        put_event(&mut event, Zxid(1), EventType::DataChanged, path);
        for watcher in watchers {
            watcher.bytes.lock().extend_from_slice(&event);
            watcher.there.notify_one();
        }
    }
}
