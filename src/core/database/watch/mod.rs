//! Watches: which connections get events for which paths (semantics.md 6).
//!
//! As in ZooKeeper there are two tables: *data* and *child*. An entry consists of a path, a watcher and its modes. A
//! watcher is a connection with a small number; its watches are removed when it closes. The tables are made for
//! millions of watches: a path is stored once for both of them, and a watch costs a few bytes on either side (`cargo
//! bench --bench watch_memory` prints how many).

mod packed_map;
mod table;

pub use table::{WantedWatch, WatchModes, WatchSummary, WatchTable};

/// The number of a connection that has watches. After it closes, another connection can get the number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct WatcherId(pub u32);

/// One of the two tables.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchKind {
    /// For creation, deletion and changed data of a znode.
    Data,
    /// For new or deleted children of a znode, and for its deletion.
    Child,
}
