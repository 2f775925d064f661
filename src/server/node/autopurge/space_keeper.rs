//! The thread that watches the space on a server's volumes, and carries out the decisions of [`SpaceFacts`].

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use parking_lot::Mutex;
use zkd_core::config::Compression;
use zkd_core::database::pipeline::SharedDatabase;
use zkd_core::database::storage::log_files::{files_from, list_logs};
use zkd_core::database::tree::RECORD_BYTES;
use zkd_core::files::purge::{LastAttempt, PurgeSteps, is_committed, old_files};
use zkd_core::files::retention::SNAPSHOTS_MIN;
use zkd_core::pulse::Pulse;
use zkd_core::replication::peer::LogProgress;
use zkd_core::time::{self, Millis};
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{DiskUsage, FreeingPace, RealDisk, free_padding};

use super::remove_files;
use super::space_plan::SpaceFacts;
use super::space_warnings::SpaceWarnings;
use crate::node::config::settings::ServerSettings;
use crate::node::event_loop_handle::EventLoopHandle;
use crate::node::files::snapshot_writer::{SnapshotTask, SpacePressure};

/// What a snapshot has for each session: its id and its timeout.
const SESSION_BYTES: u64 = 8 + 4;
/// Each new log is empty for a moment. One that is still empty after this time is waiting for space.
const EMPTY_LOG_MAX: Duration = Duration::from_millis(100);
/// The time until the next check if the directories cannot be read, or the server keeps no log.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a removed file may keep its space. A scrub has it open until its next read.
const FREEING_MAX: Duration = Duration::from_millis(250);
const FREEING_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The event loop has stopped.
struct ServerStopped;

/// A log file that has no txn yet.
#[derive(Clone, Copy)]
struct EmptyLog {
    zxid: Zxid,
    first_seen: Instant,
}

pub(super) struct SpaceKeeper {
    disk: Arc<RealDisk>,
    database: SharedDatabase,
    pulse: Arc<Pulse>,
    space: Arc<Mutex<SpacePressure>>,
    event_loop: EventLoopHandle,
    is_compressed: bool,
    /// `None` without autopurge.
    purge_interval: Option<Duration>,
    /// How many snapshots autopurge retains.
    keep: usize,
    began: Instant,
    steps: PurgeSteps,
    /// The last snapshot that was begun for lack of space, identified by the snapshot that was the newest then.
    urgent_snapshot: LastAttempt<Option<Zxid>>,
    empty_log: Option<EmptyLog>,
    /// The log gets the space of the reserve, because only a commit can make old files removable.
    yields_reserve: bool,
    /// [`Pulse::logged_bytes`] at the last check.
    logged_bytes: u64,
    warnings: SpaceWarnings,
}

impl SpaceKeeper {
    pub(super) fn new(settings: &ServerSettings, snapshots: &SnapshotTask, event_loop: &EventLoopHandle) -> Self {
        Self {
            disk: Arc::clone(&snapshots.files.disk),
            database: Arc::clone(&snapshots.files.database),
            pulse: Arc::clone(&snapshots.pulse),
            space: Arc::clone(&snapshots.space),
            event_loop: event_loop.clone(),
            is_compressed: snapshots.files.config.settings.snapshot_compression != Compression::Plain,
            purge_interval: settings.config.purge_interval,
            keep: settings.config.purge_keep.max(SNAPSHOTS_MIN),
            began: Instant::now(),
            steps: PurgeSteps::default(),
            urgent_snapshot: LastAttempt::default(),
            empty_log: None,
            yields_reserve: false,
            logged_bytes: 0,
            warnings: SpaceWarnings::new(Arc::clone(&snapshots.metrics)),
        }
    }

    /// Runs until the server stops.
    pub(super) fn run(mut self) {
        self.purge_if_due();
        let bytes = free_padding(self.disk.log_dir(), &list_logs(&*self.disk).unwrap_or_default());
        if bytes > 0 {
            tracing::info!(bytes, "freed the preallocated space of logs that were not closed");
        }
        while let Ok(interval) = self.check() {
            let pause = match self.purge_interval {
                Some(purge_interval) => interval.min(purge_interval),
                None => interval,
            };
            self.disk.reserve().wait(pause);
            self.purge_if_due();
        }
    }

    /// The time for this thread's own steps. It counts from the thread's start, not from the origin of the server's clock.
    fn now(&self) -> time::Instant {
        time::Instant::ORIGIN + Millis::from_duration(self.began.elapsed())
    }

    fn purge_if_due(&mut self) {
        let Some(interval) = self.purge_interval else { return };
        if self.steps.is_due(self.now(), Millis::from_duration(interval)) {
            self.purge();
        }
    }

    fn purge(&self) {
        match old_files(&*self.disk, self.keep) {
            Ok(old) => drop(remove_files(&*self.disk, &old)),
            Err(error) => tracing::error!(
                %error,
                "autopurge cannot list snapshots and logs; it tries again after autopurge.purgeInterval"
            ),
        }
    }

    /// Does what the free space calls for. Returns the time until the next check.
    fn check(&mut self) -> Result<Duration, ServerStopped> {
        let began = Instant::now();
        let Ok((usage, facts)) = self.measure() else { return Ok(IDLE_INTERVAL) };
        // Directories with very many files are listed less often.
        let rest = began.elapsed().saturating_mul(10).min(IDLE_INTERVAL);
        // This comes before all that takes time: a log with a backlog takes any free space at once.
        self.grow_reserve(&usage, &facts, false);
        let newest = usage.files.snapshots.last().map(|file| file.zxid);
        let has_autopurge = facts.keep.is_some();
        if has_autopurge && facts.is_tight() && self.steps.is_due_early(self.now(), &usage.files) {
            self.purge();
            return Ok(Duration::ZERO);
        }
        let limit = facts.log_limit();
        let progress = self.event_loop.inspect_files(move |peer| peer.limit_log(limit)).ok_or(ServerStopped)?;
        let Some(progress) = progress else {
            // This server keeps nothing on disk.
            self.resize_reserve(0);
            return Ok(IDLE_INTERVAL);
        };
        let stays_unwritten = self.track_empty_log(usage.files.next_log, began);
        let log_waits = facts.log_may_be_full() && (stays_unwritten || self.pulse.disk_is_full());
        let is_short = log_waits || facts.is_short();
        self.space.lock().log_limit_bytes = limit;
        self.space.lock().is_short = is_short;

        // Only a leader can tell a member that a snapshot is committed, and it looks for one only once its log is written.
        let awaits_commit =
            usage.unfinished_snapshot_bytes == 0 && newest.is_some_and(|zxid| !is_committed(zxid, progress));
        if !awaits_commit {
            self.yields_reserve = false;
        }
        if is_short && has_autopurge && self.give_up_oldest(&usage, &facts, progress) {
            return Ok(Duration::ZERO);
        }
        if awaits_commit && has_autopurge && log_waits && self.pulse.disk_is_full() {
            self.yields_reserve = true;
        }
        self.shrink_reserve(&facts);

        // The size of a compressed snapshot is only an upper bound.
        if log_waits && (facts.snapshot_fits() || self.is_compressed) {
            self.begin_snapshot(newest)?;
        }
        let retains_all = usage.files.snapshots.len() >= self.keep;
        self.space.lock().lacks_snapshot_room = !facts.snapshot_fits();
        self.warnings.update(&facts, retains_all, self.disk.reserve().bytes());

        let logged_bytes = self.pulse.logged_bytes();
        let has_logged = logged_bytes != self.logged_bytes;
        self.logged_bytes = logged_bytes;
        let begins_log = self.empty_log.is_some() && !stays_unwritten;
        Ok(facts.check_interval(has_logged || begins_log).max(rest))
    }

    /// Remembers since when the log `empty` has been empty. Returns whether that is so long that it must be waiting for space.
    fn track_empty_log(&mut self, empty: Option<Zxid>, now: Instant) -> bool {
        let Some(zxid) = empty else {
            self.empty_log = None;
            return false;
        };
        let first_seen = match self.empty_log {
            Some(log) if log.zxid == zxid => log.first_seen,
            _ => now,
        };
        self.empty_log = Some(EmptyLog { zxid, first_seen });
        now - first_seen >= EMPTY_LOG_MAX
    }

    /// Frees all of the reserve if the log needs it, or else the excess if it is more than a quarter too large.
    fn shrink_reserve(&self, facts: &SpaceFacts) {
        let wanted = facts.reserve_wanted();
        if self.yields_reserve {
            self.resize_reserve(0);
        } else if self.disk.reserve().bytes() > wanted + wanted / 4 {
            let pace = if facts.is_tight() { FreeingPace::AtOnce } else { FreeingPace::Gradual };
            self.disk.reserve().shrink(wanted, pace);
        }
    }

    fn measure(&self) -> io::Result<(DiskUsage, SpaceFacts)> {
        // A snapshot moves space from the reserve to its file. In this order, space may be counted twice but is not missed.
        let held = self.disk.reserve().bytes();
        let usage = DiskUsage::measure(self.disk.snapshot_dir(), self.disk.log_dir())?;
        let facts = SpaceFacts {
            snapshot_volume: usage.snapshot_volume,
            log_volume: usage.log_volume,
            snapshots: usage.files.bytes_of(usage.files.snapshots.iter().map(|file| &file.name)),
            logs: usage.files.bytes_of(usage.files.logs.iter().map(|file| &file.name)),
            reserved: held + usage.unfinished_snapshot_bytes,
            next_snapshot: self.next_snapshot_bytes(&usage),
            keep: self.purge_interval.map(|_| self.keep as u64),
        };
        Ok((usage, facts))
    }

    fn next_snapshot_bytes(&self, usage: &DiskUsage) -> u64 {
        let database = self.database.read();
        let tree = database.tree();
        let sessions = database.sessions().len() as u64 * SESSION_BYTES;
        let without_acls = tree.approximate_bytes() + tree.len() as u64 * RECORD_BYTES + sessions;
        let with_acls = tree.memory_bytes() + sessions;
        drop(database);
        let newest = usage.files.newest_snapshot_bytes();
        // Only the newest snapshot shows how much the ACLs take.
        let plain = without_acls.max(newest.min(with_acls));
        match usage.files.snapshots.last() {
            Some(file) if self.is_compressed => {
                let logs = files_from(&usage.files.logs, Zxid(file.zxid.0.saturating_add(1)));
                let logged_since = usage.files.bytes_of(logs.iter().map(|log| &log.name));
                plain.min(newest + logged_since)
            }
            _ => plain,
        }
    }

    /// Goes one step below `autopurge.snapRetainCount`, and gives the space to the reserve. Returns whether the files have changed.
    fn give_up_oldest(&mut self, usage: &DiskUsage, facts: &SpaceFacts, progress: LogProgress) -> bool {
        let Some(old) = self.steps.give_up(self.now(), &*self.disk, &usage.files, progress) else { return false };
        // If a snapshot has been finished or removed meanwhile, the usual purge may be enough.
        if self.measure().is_ok_and(|(now, _)| now.files.snapshots != usage.files.snapshots) {
            return true;
        }
        // These may be the last files that can go. If a busy log took their space, no snapshot could ever make it removable.
        self.disk.log_dir().withhold_from_log(facts.owed_to_reserve());
        let are_gone = remove_files(&*self.disk, &old);
        if are_gone {
            self.warnings.note_given_up(old.snapshots.len(), usage.files.snapshots.len() - old.snapshots.len());
            self.reserve_freed_space(progress);
        }
        self.disk.log_dir().withhold_from_log(0);
        are_gone
    }

    /// Gives the space of removed files to the reserve as soon as it is free.
    fn reserve_freed_space(&self, progress: LogProgress) {
        let began = Instant::now();
        while let Ok((usage, facts)) = self.measure() {
            let can_give_up = usage.files.snapshots.iter().filter(|file| is_committed(file.zxid, progress)).count() > 1;
            self.grow_reserve(&usage, &facts, can_give_up);
            if can_give_up || facts.snapshot_fits() || began.elapsed() >= FREEING_MAX {
                break;
            }
            thread::sleep(FREEING_CHECK_INTERVAL);
        }
    }

    /// Begins a snapshot if the database has changed since the newest one, so that the logs can be purged.
    fn begin_snapshot(&mut self, newest: Option<Zxid>) -> Result<(), ServerStopped> {
        if self.urgent_snapshot.is_recent(&newest, self.now()) {
            return Ok(());
        }
        let after = newest.unwrap_or(Zxid::ZERO);
        let has_begun =
            self.event_loop.inspect_files(move |peer| peer.snapshot_for_space(after)).ok_or(ServerStopped)?;
        if has_begun {
            self.urgent_snapshot.note(newest, self.now());
        }
        Ok(())
    }

    fn grow_reserve(&self, usage: &DiskUsage, facts: &SpaceFacts, can_give_up: bool) {
        let target = facts.reserve_target(can_give_up);
        if facts.reserved < target && !self.yields_reserve {
            self.resize_reserve(target - usage.unfinished_snapshot_bytes);
        }
    }

    fn resize_reserve(&self, bytes: u64) {
        // The next check tries again. Meanwhile the plan leaves room for the snapshot all the same.
        if let Err(error) = self.disk.reserve().resize(bytes) {
            tracing::debug!(bytes, %error, "cannot reserve space for the next snapshot");
        }
    }
}
