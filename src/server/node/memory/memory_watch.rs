//! The thread that measures how much of its memory the server uses, and warns before a limit is reached. It also returns free memory,
//! and looks for full quotas and for the metrics of deleted namespaces.

use std::time::Duration;
use std::{io, thread};

use zkd_core::config::DataLimit;
use zkd_core::database::pipeline::{Database, SEQUENCE_WARNING};
use zkd_core::database::tree::SubtreeSizes;
use zkd_core::database::watch::WatchTable;
use zkd_core::events::Event;
use zkd_core::metrics::{MemoryUsage, Warning};
use zkd_core::replication::peer::Mode;
use zkd_io::memory::allocator::return_free_memory;
use zkd_io::memory::small_thread;

use super::quota_watch::QuotaWatch;
use crate::admin::ServerView;
use crate::node::config::settings::ServerSettings;
use crate::node::event_loop_handle::EventLoopHandle;

const INTERVAL: Duration = Duration::from_secs(1);
/// After this many intervals the limits may log again.
const INTERVALS_PER_PERIOD: u32 = 10;
/// The server warns at this percentage of a limit.
const WARNING_PERCENT: u64 = DataLimit::CLOSE_PERCENT;
/// Subtrees are measured from this percentage of the limit, so that the first warning can name the one that grows.
const MEASURED_PERCENT: u64 = 50;
/// Subtrees are measured again, and the warning is repeated, after a change of this many percentage points.
const STEP_PERCENT: u64 = 5;
/// The database is locked while this many znodes are measured.
const ZNODES_AT_ONCE: u32 = 20_000;
/// A warning truncates a path to this many characters.
const PATH_CHARS_MAX: usize = 200;

/// Logs the limits, and starts the thread. It lives as long as the process.
pub(crate) fn watch_memory(
    settings: &ServerSettings,
    view: &ServerView,
    event_loop: &EventLoopHandle,
) -> io::Result<()> {
    let budget = settings.budget;
    let tree_bytes = view.database.read().tree().memory_bytes();
    let data_max = match budget.data.for_tree(tree_bytes) {
        u64::MAX => None,
        bytes => Some(bytes),
    };
    let client_threads = budget.threads.count;
    tracing::info!(bytes = budget.total, set_by = settings.memory_source, data_max, client_threads, "memory limit");
    if !budget.threads_fit {
        tracing::warn!(
            client_threads,
            bytes = budget.threads.bytes,
            "the threads of nio.numSelectorThreads can make this server exceed its memory; remove the setting, or add memory"
        );
    }
    let event_loop = event_loop.clone();
    let mut watch = MemoryWatch::new(view.clone(), budget.total);
    let work = move || {
        let mut quotas = QuotaWatch::default();
        loop {
            for _ in 0..INTERVALS_PER_PERIOD {
                let Some(data_max) = event_loop.inspect(|peer| peer.data_bytes_max()) else { return };
                watch.measure(data_max);
                quotas.measure(&watch.view);
                drop_deleted_namespaces(&watch.view);
                return_free_memory();
                thread::sleep(INTERVAL);
            }
            watch.view.metrics.overload.begin_period();
        }
    };
    small_thread("memory").spawn(work).map(drop)
}

struct MemoryWatch {
    view: ServerView,
    memory_max: u64,
    subtrees: SubtreeSizes,
    /// The percentage of the limit that the data took when the subtrees were last measured.
    measured_at_percent: u64,
    /// The subtree that grows, and its size in bytes.
    growing: Option<(String, u64)>,
    has_warned_of_watches: bool,
}

impl MemoryWatch {
    fn new(view: ServerView, memory_max: u64) -> Self {
        Self {
            view,
            memory_max,
            subtrees: SubtreeSizes::default(),
            measured_at_percent: 0,
            growing: None,
            has_warned_of_watches: false,
        }
    }

    fn measure(&mut self, data_max: u64) {
        let mut usage = {
            let database = self.view.database.read();
            MemoryUsage {
                memory_max: self.memory_max,
                data: database.tree().memory_bytes(),
                data_max,
                watches: database.with_watches(WatchTable::memory_bytes),
                watches_max: database.watch_bytes_max(),
                child_lists: database.tree().list_bytes() as u64,
                warnings: sequence_warning(&database).into_iter().collect(),
            }
        };
        if let Some(warning) = self.data_warning(&usage) {
            usage.warnings.push(warning);
        }
        if let Some(warning) = self.watch_warning(&usage) {
            usage.warnings.push(warning);
        }
        *self.view.metrics.overload.usage.lock() = usage;
    }

    fn data_warning(&mut self, usage: &MemoryUsage) -> Option<Warning> {
        let percent = percent(usage.data, usage.data_max);
        let has_crossed = self.measured_at_percent < WARNING_PERCENT && percent >= WARNING_PERCENT;
        if percent < MEASURED_PERCENT {
            self.subtrees = SubtreeSizes::default();
            self.measured_at_percent = 0;
        } else if has_crossed || percent.abs_diff(self.measured_at_percent) >= STEP_PERCENT {
            self.measure_subtrees();
            if percent >= WARNING_PERCENT && percent > self.measured_at_percent {
                let (subtree, subtree_bytes) = self.growing.clone().unzip();
                Event::DataNearLimit {
                    percent,
                    bytes: usage.data,
                    max: usage.data_max,
                    subtree: subtree.as_deref(),
                    subtree_bytes,
                }
                .report();
            }
            self.measured_at_percent = percent;
        }
        if percent < WARNING_PERCENT {
            return None;
        }
        Some(Warning::DataNearLimit { percent, max: usage.data_max, growing: self.growing.clone() })
    }

    fn measure_subtrees(&mut self) {
        let mut sizes = SubtreeSizes::default();
        while !sizes.measure(self.view.database.read().tree(), ZNODES_AT_ONCE) {
            thread::yield_now();
        }
        let growing = sizes.growing(&self.subtrees, self.view.database.read().tree());
        self.growing = growing.map(|(path, bytes)| (shortened(&path), bytes));
        self.subtrees = sizes;
    }

    fn watch_warning(&mut self, usage: &MemoryUsage) -> Option<Warning> {
        let percent = percent(usage.watches, usage.watches_max);
        if percent < WARNING_PERCENT {
            // The margin keeps a value that hovers around the threshold from being logged again and again.
            if percent < WARNING_PERCENT - STEP_PERCENT {
                self.has_warned_of_watches = false;
            }
            return None;
        }
        let (connection, paths) = {
            let database = self.view.database.read();
            let (watcher, _) = database.with_watches(WatchTable::worst_holder)?;
            (database.watcher(watcher)?, database.with_watches(|watches| watches.num_paths_of(watcher)))
        };
        let client = connection.address();
        let session = connection.lock().session();
        if !self.has_warned_of_watches {
            self.has_warned_of_watches = true;
            tracing::warn!(
                percent, bytes = usage.watches, max = usage.watches_max, %client, %session, paths,
                "the watches are approaching their share of memoryMaxBytes, at which clients that leak watches are \
                 refused new ones; this client is the likeliest cause"
            );
        }
        Some(Warning::WatchesNearLimit { percent, max: usage.watches_max, client, paths })
    }
}

fn drop_deleted_namespaces(view: &ServerView) {
    // A member that is syncing may have unloaded its tree.
    if view.mode() != Mode::Looking {
        let database = view.database.read();
        view.metrics.namespaces().drop_deleted(|path| database.tree().find(path).is_some());
    }
}

/// Warns of a znode that is running out of sequence numbers for its children. The warning lasts until the znode is deleted.
fn sequence_warning(database: &Database) -> Option<Warning> {
    let path = database.overload().short_of_numbers.lock().clone()?;
    let number = database.tree().find(&path)?.stored_stat().cversion;
    let is_short = !(0..SEQUENCE_WARNING).contains(&number);
    is_short.then_some(Warning::ShortOfSequenceNumbers { parent: path })
}

fn shortened(path: &str) -> String {
    path.chars().take(PATH_CHARS_MAX).collect()
}

fn percent(part: u64, whole: u64) -> u64 {
    part.saturating_mul(100) / whole.max(1)
}
