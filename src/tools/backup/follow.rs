//! The two modes of `zkd backup`: once, or continuously until a signal arrives.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use indicatif::{HumanBytes, HumanCount};
use jiff::Timestamp;
use serde::Serialize;

use super::copier::{Copied, Copier, Followed};
use super::housekeeping::{Housekeeper, Housekeeping};
use super::retention::Present;
use crate::backup::store::{Backup, Clocks, WriteError};

/// The longest that a server waits for the next txn before it answers that there is none, in seconds.
const WAIT_SECONDS: u64 = 30;
/// The pause after a failure. It doubles each time.
const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The pause after servers were refused as another ensemble. Each attempt downloads a snapshot.
const PAUSE_REFUSED: Duration = Duration::from_secs(15);
/// How often a single run begins again because the location has changed under it.
const RETRIES_MAX: u32 = 3;
/// The same problem is logged again after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(600);
const NO_LOG: &str =
    "the servers cannot send their log, so snapshots can be restored, but no point in time between them";
pub(super) const SUSPECT: &str = "the backup is marked as suspect, because no member's tree has passed its digest check. No old \
    backup is removed until one has. Follow \"Digest mismatch\" in the troubleshooting guide";
/// A continuous backup asks for the state of the members at least this often.
const DISCOVER_EVERY: Duration = Duration::from_secs(300);
/// A response with fewer bytes of txns than this contains all committed txns.
const FULL_ANSWER_BYTES: u64 = 8 << 20;

/// What [`copy_log`] has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CopiedLog {
    /// All txns that were committed until now are in the backup.
    Whole,
    /// No member can send its log.
    None,
    /// The log does not continue the backup.
    NeedsSnapshot,
}

/// The result of a single run.
#[derive(Debug, Serialize)]
pub(super) struct BackupSummary {
    /// `None` if nothing was copied.
    name: Option<String>,
    /// `None` if no snapshot was stored.
    znodes: Option<u64>,
    last_zxid: Option<String>,
    bytes: u64,
    /// Whether the servers can send their log.
    has_log: bool,
    complete_until: Option<String>,
    /// Whether another `zkd backup` did the work.
    by_other_process: bool,
}

impl BackupSummary {
    fn new(backup: Option<&Backup>, znodes: Option<u64>, has_log: bool) -> Self {
        Self {
            name: backup.map(|backup| backup.name().to_owned()),
            znodes,
            last_zxid: backup.map(|backup| backup.last_zxid().to_string()),
            bytes: backup.map_or(0, Backup::bytes),
            has_log,
            complete_until: backup.map(|backup| backup.complete_until().to_string()),
            by_other_process: false,
        }
    }

    pub(super) fn of_other_process(backup: &Backup) -> Self {
        Self { by_other_process: true, ..Self::new(Some(backup), None, true) }
    }
}

impl fmt::Display for BackupSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Some(name), Some(last)) = (&self.name, &self.last_zxid) else { return f.write_str("nothing was copied") };
        let znodes = self.znodes.map(|count| format!("{} znodes, ", HumanCount(count))).unwrap_or_default();
        let note = if self.by_other_process {
            "; copied by the zkd backup that is already running".to_owned()
        } else if self.has_log {
            String::new()
        } else {
            format!("; {NO_LOG}")
        };
        write!(f, "backup {name}: {znodes}transactions up to {last}, {}{note}", HumanBytes(self.bytes))
    }
}

/// Copies what is new.
pub(super) fn copy_once(
    copier: &mut Copier,
    snapshot_every: Option<Duration>,
    housekeeping: &mut Housekeeping,
) -> anyhow::Result<BackupSummary> {
    let previous_run = last_run(copier);
    let continued = copier.writer.current().map(|backup| backup.name().to_owned());
    let mut retries = 0;
    let summary = loop {
        let result = try_once(copier, snapshot_every).and_then(|summary| {
            let Some(damage) = copier.own_backup().map_or(Ok(None), |backup| housekeeping.find_damage(backup))? else {
                return Ok(summary);
            };
            // If what was just written is damaged, further backups would only pile up.
            ensure!(summary.name == continued, damage);
            tracing::warn!("{damage}; it is left as it is");
            Err(copier.writer.note_damage(damage).into())
        });
        let tries_again =
            result.is_err() && retries < RETRIES_MAX && copier.writer.reload_if_in_doubt().unwrap_or(false);
        if !tries_again {
            break result?;
        }
        retries += 1;
    };
    if let Some(current) = copier.own_backup() {
        copier.writer.remove_half_written();
        let name = current.name();
        ensure!(!current.manifest().is_suspect, "{name}: {SUSPECT}");
        let present = Present::new(copier.servers.clocks(), previous_run);
        housekeeping
            .run(name, present)
            .with_context(|| format!("the backup {name} is stored, but old files remain"))?;
    }
    Ok(summary)
}

/// The last time that the location has recorded.
fn last_run(copier: &Copier) -> Option<Timestamp> {
    copier.writer.current().map(|backup| backup.complete_until().max(backup.manifest().created))
}

fn try_once(copier: &mut Copier, snapshot_every: Option<Duration>) -> anyhow::Result<BackupSummary> {
    let is_due =
        snapshot_every.is_none_or(|every| is_due(copier.writer.current(), every)) || copier.writer.needs_new_backup();
    let mut copied = if is_due { Some(copier.copy_snapshot()?) } else { None };
    let mut log = copy_log(copier)?;
    if log == CopiedLog::NeedsSnapshot {
        copied = Some(copier.copy_snapshot()?);
        log = copy_log(copier)?;
    }
    let znodes = copied.and_then(|copied| copied.znodes);
    let has_log = log != CopiedLog::None;
    Ok(BackupSummary::new(copier.writer.current(), znodes, has_log))
}

fn copy_log(copier: &mut Copier) -> anyhow::Result<CopiedLog> {
    // Only a response without txns shows that the backup is complete. A busy server never gives one, so it is asked once.
    let mut has_caught_up = false;
    loop {
        match copier.follow(0, None)? {
            Followed::Added(part) if part.unpacked_bytes >= FULL_ANSWER_BYTES => {}
            Followed::Added(_) if !has_caught_up => has_caught_up = true,
            Followed::Added(_) | Followed::Nothing => return Ok(CopiedLog::Whole),
            Followed::NoLog => return Ok(CopiedLog::None),
            Followed::NotYet(_) => copier.servers.pause(PAUSE_FIRST)?,
            Followed::NeedsSnapshot(_) => return Ok(CopiedLog::NeedsSnapshot),
        }
    }
}

/// Copies until a signal arrives. Failures are logged and retried.
///
/// # Errors
/// If the servers are another ensemble from the start. If they become one later, they may yet be restored, so that is retried too.
pub(super) fn follow(
    copier: &mut Copier,
    snapshot_every: Duration,
    log_every: Duration,
    housekeeping: Housekeeping,
) -> anyhow::Result<()> {
    let members = copier.servers.watch_members()?;
    let previous_run = last_run(copier);
    let mut follower = Follower {
        copier,
        snapshot_every,
        log_every,
        housekeeper: Housekeeper::start(housekeeping)?,
        needs_housekeeping: true,
        previous_run,
        clock_read: (Timestamp::now(), Instant::now()),
        discovered_at: Instant::now(),
        // Assume at first that the servers can send their log.
        has_log: true,
        last_snapshot: None,
    };
    let mut failures: Option<FailureStreak> = None;
    let mut last_source = None;
    loop {
        // A member that has stopped sending may have been replaced.
        let source = follower.copier.source();
        let has_moved = last_source.is_some() && source != last_source;
        last_source = source;
        let mut has_changed = false;
        if let Some(new_members) = members.take_change() {
            follower.copier.servers.remember(new_members);
            has_changed = true;
        }
        let may_be_outdated = failures.is_some() || has_moved || has_changed;
        let step = follower.find_members(may_be_outdated).and_then(|()| follower.step());
        if follower.copier.servers.check_interrupt().is_err() {
            tracing::info!("stopped by a signal; the next start continues the backup");
            return Ok(());
        }
        match step {
            Ok(()) => {
                if let Some(failures) = failures.take() {
                    tracing::info!("the backup continues after {} s", failures.since.elapsed().as_secs());
                }
                follower.request_housekeeping();
            }
            Err(error) => {
                let is_refused =
                    matches!(error.downcast_ref(), Some(WriteError::OtherEnsemble(_) | WriteError::InDoubt(_)));
                if is_refused && !follower.copier.is_known_ensemble() {
                    return Err(error);
                }
                let failures = failures.get_or_insert_with(FailureStreak::new);
                failures.log(&format!("{error:#}"));
                let pause = if is_refused { PAUSE_REFUSED } else { failures.pause() };
                // After a signal, the next step ends the loop.
                let _signal = follower.copier.servers.pause(pause);
            }
        }
    }
}

struct Follower<'a> {
    copier: &'a mut Copier,
    snapshot_every: Duration,
    log_every: Duration,
    housekeeper: Housekeeper,
    /// Housekeeping is due at the start, and after each snapshot.
    needs_housekeeping: bool,
    /// What [`last_run`] was before then.
    previous_run: Option<Timestamp>,
    /// The time at the start or at the last snapshot, by both kinds of clock.
    clock_read: (Timestamp, Instant),
    discovered_at: Instant,
    has_log: bool,
    /// When the last snapshot was taken. It is not stored if nothing had changed.
    last_snapshot: Option<Instant>,
}

impl Follower<'_> {
    fn current_name(&self) -> Option<String> {
        self.copier.writer.current().map(|backup| backup.name().to_owned())
    }

    fn request_housekeeping(&mut self) {
        if self.needs_housekeeping
            && let Some(current) = self.copier.own_backup()
        {
            self.copier.writer.remove_half_written();
            self.housekeeper.request(current, Present::new(self.copier.servers.clocks(), self.previous_run));
            self.needs_housekeeping = false;
        }
    }

    /// Asks for the members if none is known, or if those that are known `may_be_outdated`. Fails only if none is known then.
    fn find_members(&mut self, may_be_outdated: bool) -> anyhow::Result<()> {
        if self.copier.servers.urls().is_empty() {
            return self.copier.discover();
        }
        if !may_be_outdated && self.discovered_at.elapsed() < DISCOVER_EVERY {
            return Ok(());
        }
        self.discovered_at = Instant::now();
        if let Err(error) = self.copier.discover() {
            tracing::debug!("cannot find the current members: {error:#}");
        }
        Ok(())
    }

    fn step(&mut self) -> anyhow::Result<()> {
        let before = self.current_name();
        if let Some(damage) = self.copier.writer.current().and_then(|backup| self.housekeeper.damage_in(backup)) {
            return Err(self.copier.writer.note_damage(damage).into());
        }
        self.copier.writer.reload_if_in_doubt()?;
        if self.current_name() != before {
            // That snapshot belongs to a backup that is no longer the current one, so it must not delay the next.
            self.last_snapshot = None;
        }
        let is_due = is_due(self.copier.writer.current(), self.snapshot_every)
            && self.last_snapshot.is_none_or(|last_snapshot| last_snapshot.elapsed() >= self.snapshot_every);
        let is_needed = self.copier.writer.needs_new_backup()
            && self.last_snapshot.is_none_or(|last_snapshot| last_snapshot.elapsed() >= PAUSE_REFUSED);
        if is_due || is_needed {
            return self.copy_snapshot();
        }
        if !self.has_log {
            // There is nothing to do until the next snapshot. Clocks can jump, so check periodically.
            self.copier.servers.pause(Duration::from_secs(WAIT_SECONDS).min(self.snapshot_every))?;
            return Ok(());
        }
        let wait = self.log_every.min(self.snapshot_every).as_secs().clamp(1, WAIT_SECONDS);
        match self.copier.follow(wait, None)? {
            Followed::Added(part) if part.unpacked_bytes >= FULL_ANSWER_BYTES => {}
            Followed::Added(_) => self.copier.servers.pause(self.log_every)?,
            Followed::Nothing => {}
            Followed::NoLog => {
                tracing::warn!("{NO_LOG}");
                self.has_log = false;
            }
            Followed::NotYet(why) => anyhow::bail!(why),
            Followed::NeedsSnapshot(_) if self.last_snapshot.is_some_and(|last| last.elapsed() < PAUSE_FIRST) => {
                self.copier.servers.pause(PAUSE_FIRST)?;
            }
            Followed::NeedsSnapshot(_) => return self.copy_snapshot(),
        }
        Ok(())
    }

    fn copy_snapshot(&mut self) -> anyhow::Result<()> {
        // A member may have begun to doubt its tree.
        self.find_members(self.discovered_at.elapsed() > PAUSE_FIRST)?;
        // If the clock has just jumped, the location has recorded the wrong time already.
        let (time, read_at) = self.clock_read;
        let steady_now = time.checked_add(read_at.elapsed()).unwrap_or(time);
        self.previous_run = last_run(self.copier).map(|recorded| recorded.min(steady_now));
        let copied = self.copier.copy_snapshot()?;
        self.clock_read = (Timestamp::now(), Instant::now());
        if self.copier.writer.origin.is_suspect {
            tracing::error!("{SUSPECT}");
        }
        self.has_log = true;
        self.last_snapshot = Some(Instant::now());
        let Copied { from, zxid, znodes } = copied;
        match znodes {
            Some(znodes) => tracing::info!(
                from,
                %zxid,
                znodes,
                bytes = self.copier.writer.current().map(Backup::bytes),
                "began a new backup with a snapshot"
            ),
            None => tracing::info!(from, %zxid, "no new snapshot was needed: nothing has changed since the last one"),
        }
        self.needs_housekeeping = true;
        Ok(())
    }
}

fn is_due(current: Option<&Backup>, every: Duration) -> bool {
    let Some(backup) = current else { return true };
    let created = backup.manifest().created;
    // Otherwise one run with a clock that was ahead would put off all snapshots.
    Clocks::default().is_in_future(created)
        || Duration::try_from(Timestamp::now().duration_since(created)).is_ok_and(|age| age >= every)
}

/// A run of consecutive failures.
struct FailureStreak {
    since: Instant,
    pause: Duration,
    logged: Option<(String, Instant)>,
}

impl FailureStreak {
    fn new() -> Self {
        Self { since: Instant::now(), pause: PAUSE_FIRST, logged: None }
    }

    fn pause(&mut self) -> Duration {
        let pause = self.pause;
        self.pause = (pause * 2).min(PAUSE_MAX);
        pause
    }

    /// Logs a problem, unless the last line said the same.
    fn log(&mut self, error: &str) {
        let is_known = |(text, at): &(String, Instant)| text == error && at.elapsed() < REPEAT_AFTER;
        if !self.logged.as_ref().is_some_and(is_known) {
            tracing::warn!("the backup failed and will be retried: {error}");
            self.logged = Some((error.to_owned(), Instant::now()));
        }
    }
}
