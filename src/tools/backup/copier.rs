//! Copies a running ensemble into a backup location: a snapshot, then the log, then the next snapshot.

use std::io::{self, Read};
use std::time::{Duration, Instant};

use anyhow::bail;
use hyper::StatusCode;
use jiff::Timestamp;
use zkd_client::admin_api::http_client::AdminUrl;
use zkd_core::database::storage::txn_log::{LogError, LogFault};
use zkd_core::wire::ids::Zxid;

use super::compare::{HistoryMatch, compare, txn_at};
use super::notifier::BackupNotifier;
use super::servers::{Download, Servers};
use crate::backup::store::{Backup, BackupPart, BackupWriter, Relation, SnapshotOrigin, WriteError};
use crate::common::progress::{Progress, Unit};

/// If all members report for this long that they lack the backup's last txn, the histories have diverged. A member that has just
/// started may lack it briefly.
const OTHER_HISTORY_AFTER: Duration = Duration::from_secs(10);

/// How long a comparison of histories holds while its member keeps answering that there is nothing new.
const COMPARISON_HOLDS: Duration = Duration::from_secs(60);
/// How long a member may take to log the last txns of its own snapshot, in seconds.
const LOGGED_WITHIN_SECONDS: u64 = 5;
/// The pause before retrying members that may be lagging.
const PAUSE: Duration = Duration::from_secs(1);

/// Copies from any member into one location.
pub(super) struct Copier {
    pub(super) servers: Servers,
    pub(super) writer: BackupWriter,
    notifier: BackupNotifier,
    /// The member that answered last.
    preferred: Option<AdminUrl>,
    /// The member whose last response had no txns, and when its history was compared.
    idle: Option<(AdminUrl, Instant)>,
    /// When all members first reported a different history.
    other_history_since: Option<Instant>,
    /// Why the log could not be continued, for the message about the gap.
    gap_reason: Option<String>,
    /// `--new-ensemble`. It applies only until the servers are known.
    accepts_new_ensemble: bool,
    is_known_ensemble: bool,
    shows_progress: bool,
}

/// The outcome of a request for more txns.
#[derive(Debug)]
pub(super) enum Followed {
    /// They were added.
    Added(BackupPart),
    /// There are none yet.
    Nothing,
    /// No member can send its log. Apache servers cannot.
    NoLog,
    /// No member has the backup's last txn, but one may still catch up.
    NotYet(String),
    /// The log does not continue the backup, for this reason. A new backup must begin.
    NeedsSnapshot(String),
}

/// A snapshot that was copied.
#[derive(Debug)]
pub(super) struct Copied {
    /// The server.
    pub(super) from: String,
    pub(super) zxid: Zxid,
    /// `None` if nothing was stored: the current backup begins with the same snapshot, or goes beyond it.
    pub(super) znodes: Option<u64>,
}

impl Copier {
    pub(super) fn new(
        servers: Servers,
        mut writer: BackupWriter,
        notifier: BackupNotifier,
        accepts_new_ensemble: bool,
        shows_progress: bool,
    ) -> Self {
        writer.origin = servers.origin();
        Self {
            servers,
            writer,
            notifier,
            preferred: None,
            idle: None,
            other_history_since: None,
            gap_reason: None,
            accepts_new_ensemble,
            is_known_ensemble: false,
            shows_progress,
        }
    }

    /// Asks for the current members, and for their state.
    pub(super) fn discover(&mut self) -> anyhow::Result<()> {
        self.servers.discover()?;
        self.writer.origin = self.servers.origin();
        Ok(())
    }

    /// Whether the servers have been found to be the location's ensemble.
    pub(super) const fn is_known_ensemble(&self) -> bool {
        self.is_known_ensemble
    }

    /// The current backup, once it is known to be of these servers. Until then nothing may be removed.
    pub(super) const fn own_backup(&self) -> Option<&Backup> {
        if self.is_known_ensemble { self.writer.current() } else { None }
    }

    /// The URLs of the members, beginning with the one that answered last. Those that doubt their tree are used only if all do.
    fn members(&self) -> Vec<AdminUrl> {
        let mut members = self.servers.urls().to_vec();
        members.retain(|url| self.servers.is_suspect(url) == self.writer.origin.is_suspect);
        let preferred = members.iter().position(|url| Some(url) == self.preferred.as_ref());
        members.rotate_left(preferred.unwrap_or_default());
        members
    }

    /// The member that has sent the last txns.
    pub(super) fn source(&self) -> Option<AdminUrl> {
        self.preferred.clone()
    }

    /// This member has the history of the current backup.
    fn trust(&mut self, url: &AdminUrl) {
        self.preferred = Some(url.clone());
        self.other_history_since = None;
        self.is_known_ensemble = true;
    }

    /// The location has caught up with this member.
    fn completed(&self, url: &AdminUrl) {
        let Some(backup) = self.writer.current() else { return };
        tracing::debug!(from = %url, until = %backup.complete_until(), "the backup is up to date");
        // The alerts about an old backup must not be silenced by one that can be wrong.
        if !backup.manifest().is_suspect {
            self.notifier.report(self.servers.urls(), backup, self.writer.place(), self.servers.clocks());
        }
    }

    fn log_end(&self) -> Option<Zxid> {
        self.writer.current().map(|backup| backup.manifest().log_end())
    }

    /// Begins a new backup with a snapshot of the first member that gives one.
    pub(super) fn copy_snapshot(&mut self) -> anyhow::Result<Copied> {
        self.idle = None;
        if !self.is_known_ensemble {
            self.writer.check_beginning(self.accepts_new_ensemble)?;
        }
        let mut failures = Vec::new();
        for url in self.members() {
            match self.copy_snapshot_of(&url) {
                Ok(copied) => {
                    self.trust(&url);
                    self.gap_reason = None;
                    return Ok(copied);
                }
                Err(error)
                    if matches!(error.downcast_ref(), Some(WriteError::OtherEnsemble(_) | WriteError::InUse(_))) =>
                {
                    return Err(error);
                }
                // Another member's snapshot would only pile up beside it.
                Err(error) if self.writer.has_unfinished_backup() => return Err(error),
                Err(error) => failures.push(format!("{error:#}")),
            }
            self.servers.check_interrupt()?;
        }
        bail!("cannot copy a snapshot: {}", failures.join("; "))
    }

    fn copy_snapshot_of(&mut self, url: &AdminUrl) -> anyhow::Result<Copied> {
        let from = Servers::name(url);
        if self.is_known_ensemble || self.writer.current().is_none() {
            self.writer.remove_half_written();
        }
        let has_log = self.servers.sends_log(url)?;
        let asked = self.servers.clocks().earliest();
        let mut origin = SnapshotOrigin {
            zxid: Zxid::ZERO,
            server: from.clone(),
            has_log,
            taken: asked,
            last_txn: None,
            relation: Relation::Unknown,
            accepts_new_ensemble: self.accepts_new_ensemble && !self.is_known_ensemble,
        };
        if has_log {
            let made = self.servers.make_snapshot(url)?;
            // Only the headers are needed: they give the zxid if the server declined to take another snapshot.
            let zxid = self.servers.snapshot_file(url, made)?.zxid;
            origin.taken = self.servers.clocks().latest();
            origin.last_txn = txn_at(&self.servers, url, zxid)?;
            origin.zxid = zxid;
            if !self.writer.has_other_members() {
                origin.relation = self.finish_log(url, zxid)?;
            }
            let is_backed_up = self.writer.current().is_some_and(|backup| {
                zxid < backup.manifest().log_end() || zxid == backup.manifest().snapshot().first_zxid
            });
            match origin.relation {
                Relation::Continues
                    if let Some(why) = self.writer.why_kind_differs()
                        && Some(zxid) < self.log_end() =>
                {
                    bail!("a new backup is needed because {why}, and {from} declines to take a newer snapshot for now")
                }
                Relation::Continues
                    if is_backed_up && self.writer.why_kind_differs().is_none() && !self.writer.is_damaged() =>
                {
                    return Ok(Copied { from, zxid, znodes: None });
                }
                Relation::AfterGap if Some(zxid) <= self.log_end() => {
                    bail!("{from} lacks a part of its log, and declines to take a newer snapshot for now")
                }
                _ => {}
            }
        }
        let previous = self.writer.current().cloned();
        let download = if has_log {
            self.servers.snapshot_file(url, Some(origin.zxid))?
        } else {
            self.servers.stream_snapshot(url)?
        };
        if !has_log {
            origin.zxid = download.zxid;
            origin.taken = self.servers.clocks().latest();
        }
        self.writer.clocks = self.servers.clocks();
        let znodes = store(&mut self.writer, download, &origin, self.shows_progress)?;
        if !has_log {
            self.writer.confirm(asked)?;
            self.completed(url);
        }
        if let Some(previous) = previous {
            self.report_gap(&previous, has_log);
        }
        Ok(Copied { from, zxid: origin.zxid, znodes: Some(znodes) })
    }

    /// Warns if a new backup does not continue the previous one.
    fn report_gap(&self, previous: &Backup, has_log: bool) {
        let Some(new) = self.writer.current() else { return };
        let name = previous.name();
        let end = previous.last_zxid();
        if new.ensemble() != previous.ensemble() {
            tracing::warn!(
                "the new backup is of another ensemble than the backup {name}, or of a restored one at another address; \
                 retention does not remove that ensemble's backups, so delete them when you no longer need them"
            );
        } else if has_log && new.manifest().continues.is_none() {
            let why = self.gap_reason.as_deref().unwrap_or("the server's log does not lead up to its snapshot");
            tracing::warn!(
                "the backup {name} cannot be continued after transaction {end}, so a new one begins, and point-in-time restore \
                 is not possible between the two: {why}"
            );
        }
    }

    /// Extends the current backup up to a new snapshot of a member. Otherwise no point in time between them can be restored.
    fn finish_log(&mut self, url: &AdminUrl, until: Zxid) -> anyhow::Result<Relation> {
        let relation = self.finish_log_from(url, until)?;
        if relation == Relation::Continues || self.writer.current().is_none() || self.servers.urls().len() < 2 {
            return Ok(relation);
        }
        // Another member may still have the log.
        loop {
            match self.follow(0, Some(until)) {
                Ok(Followed::Added(_)) if self.log_end() < Some(until) => {}
                Ok(Followed::Added(_) | Followed::Nothing) => break,
                Ok(Followed::NotYet(_)) => self.servers.pause(PAUSE)?,
                Ok(Followed::NoLog | Followed::NeedsSnapshot(_)) => return Ok(relation),
                Err(error) if error.is::<WriteError>() => return Err(error),
                Err(_) => return Ok(relation),
            }
        }
        match self.finish_log_from(url, until)? {
            Relation::Diverged | Relation::Unknown => {
                bail!("{} does not have the backup's last transaction, and another member does", Servers::name(url))
            }
            relation => Ok(relation),
        }
    }

    fn finish_log_from(&mut self, url: &AdminUrl, until: Zxid) -> anyhow::Result<Relation> {
        loop {
            // The beginning of an epoch is no txn.
            let lacks_txns = until.counter() != 0 && self.log_end() < Some(until);
            let wait_seconds = if lacks_txns { LOGGED_WITHIN_SECONDS } else { 0 };
            match self.follow_member(url, wait_seconds, Some(until))? {
                Followed::Added(_) if self.log_end() < Some(until) => {}
                Followed::Nothing if lacks_txns => return Ok(Relation::AfterGap),
                Followed::Added(_) | Followed::Nothing => return Ok(Relation::Continues),
                Followed::NoLog => return Ok(Relation::Unknown),
                Followed::NotYet(why) | Followed::NeedsSnapshot(why) => {
                    self.gap_reason = Some(why);
                    let Some(backup) = self.writer.current() else { return Ok(Relation::Unknown) };
                    return Ok(match compare(&self.servers, url, backup)? {
                        HistoryMatch::Same => Relation::AfterGap,
                        HistoryMatch::Differs => Relation::Diverged,
                        HistoryMatch::Unknown => Relation::Unknown,
                    });
                }
            }
        }
    }

    /// Adds the next txns to the current backup, up to `until`. If there are none, the server waits for some seconds.
    pub(super) fn follow(&mut self, wait_seconds: u64, until: Option<Zxid>) -> anyhow::Result<Followed> {
        if self.writer.has_other_members() {
            let why = "it was copied from other members".to_owned();
            self.gap_reason = Some(why.clone());
            return Ok(Followed::NeedsSnapshot(why));
        }
        let mut gap = None;
        let mut other_history = None;
        let mut has_no_log = false;
        let mut failures = Vec::new();
        for url in self.members() {
            let asked = Instant::now();
            match self.follow_member(&url, wait_seconds, until) {
                Ok(Followed::Nothing) if until.is_none() => {
                    let since_wait = asked.elapsed().saturating_sub(Duration::from_secs(wait_seconds));
                    let now = self.servers.clocks().earliest();
                    return self.confirm(&url, now.checked_sub(since_wait).unwrap_or(now));
                }
                Ok(Followed::Added(part)) => {
                    if until.is_none() {
                        self.completed(&url);
                    }
                    return Ok(Followed::Added(part));
                }
                Ok(Followed::Nothing) => return Ok(Followed::Nothing),
                Ok(Followed::NoLog) => has_no_log = true,
                Ok(Followed::NotYet(why)) => other_history = Some(why),
                Ok(Followed::NeedsSnapshot(why)) => gap = Some(why),
                // The fault is with this member or its response, not with the location, so the next member is asked.
                Err(error) if matches!(error.downcast_ref(), None | Some(WriteError::Log(_))) => {
                    failures.push(format!("{error:#}"));
                }
                Err(error) => return Err(error),
            }
            self.servers.check_interrupt()?;
        }
        let had_log = self.writer.current().is_some_and(|backup| backup.manifest().last_txn.is_some());
        let why = if let Some(why) = gap {
            why
        } else if let Some(why) = other_history {
            // A single server has nobody to lag behind.
            if self.servers.urls().len() >= 2 {
                let since = self.other_history_since.get_or_insert_with(Instant::now);
                if since.elapsed() < OTHER_HISTORY_AFTER {
                    return Ok(Followed::NotYet(why));
                }
            }
            why
        } else if has_no_log && !had_log {
            return Ok(Followed::NoLog);
        } else if has_no_log && failures.is_empty() {
            "the servers no longer send their log".to_owned()
        } else {
            bail!("cannot copy the log: {}", failures.join("; "));
        };
        self.gap_reason = Some(why.clone());
        Ok(Followed::NeedsSnapshot(why))
    }

    /// A member had no newer txn at `time`. It may be cut off from its leader or have a stalled disk, so the others are asked too.
    fn confirm(&mut self, url: &AdminUrl, time: Timestamp) -> anyhow::Result<Followed> {
        if let Some(end) = self.log_end()
            && let Some(ahead) = self.servers.member_ahead(url, end)
        {
            match self.follow_member(&ahead, 0, None) {
                Ok(Followed::Added(part)) => {
                    self.completed(&ahead);
                    return Ok(Followed::Added(part));
                }
                // It is not a member of this ensemble.
                Ok(_) => {}
                Err(error) => return Err(error),
            }
        }
        self.writer.confirm(time)?;
        self.completed(url);
        Ok(Followed::Nothing)
    }

    /// Adds the next txns of one member, if it has the history of the current backup.
    fn follow_member(&mut self, url: &AdminUrl, wait_seconds: u64, until: Option<Zxid>) -> anyhow::Result<Followed> {
        let idle = self.idle.take().filter(|(member, since)| member == url && since.elapsed() < COMPARISON_HOLDS);
        let Some(backup) = self.writer.current() else {
            return Ok(Followed::NeedsSnapshot("there is no backup yet".to_owned()));
        };
        let after = backup.manifest().log_end();
        let name = Servers::name(url);
        let answer = match self.servers.txn_log(url, after, wait_seconds) {
            Err(error) if error.status() == Some(StatusCode::GONE) => {
                return Ok(Followed::NeedsSnapshot(error.to_string()));
            }
            Err(error) if error.status() == Some(StatusCode::CONFLICT) => {
                return Ok(Followed::NotYet(error.to_string()));
            }
            answer => answer?,
        };
        let has_txns = answer.status != StatusCode::NO_CONTENT;
        // Apache servers answer with the status 200 that there is no such command.
        if has_txns && answer.zxid("first_zxid").is_none() {
            return Ok(Followed::NoLog);
        }
        // Histories are compared for each response with txns: between two requests, a database can be replaced unnoticed.
        if has_txns || idle.is_none() {
            match compare(&self.servers, url, backup)? {
                HistoryMatch::Same => {}
                HistoryMatch::Differs => {
                    let why = format!("transaction {after} on {name} differs from the one in the backup");
                    return Ok(Followed::NeedsSnapshot(why));
                }
                HistoryMatch::Unknown => {
                    return Ok(Followed::NeedsSnapshot(format!("{name} does not have transaction {after} in its log")));
                }
            }
        }
        let is_wanted = answer.zxid("first_zxid").is_some_and(|first| until.is_none_or(|until| first <= until));
        if is_wanted && let Some(why) = self.writer.why_kind_differs() {
            return Ok(Followed::NeedsSnapshot(why.to_owned()));
        }
        if is_wanted && self.writer.is_damaged() {
            return Ok(Followed::NeedsSnapshot("it is damaged".to_owned()));
        }
        self.writer.clocks = self.servers.clocks();
        let added = if is_wanted { self.writer.add_log(answer, until) } else { Ok(None) };
        if !has_txns && wait_seconds > 0 {
            // An earlier comparison keeps its time, so that it expires.
            self.idle = Some(idle.unwrap_or_else(|| (url.clone(), Instant::now())));
        }
        let followed = match added {
            Ok(Some(part)) => Followed::Added(part),
            Ok(None) if is_wanted => bail!("{name}: the response ends before its first transaction"),
            Ok(None) => Followed::Nothing,
            Err(WriteError::Log(error @ LogError { fault: LogFault::Gap { .. }, .. })) => {
                return Ok(Followed::NeedsSnapshot(error.to_string()));
            }
            Err(error) => return Err(error.into()),
        };
        self.trust(url);
        Ok(followed)
    }
}

fn store(
    writer: &mut BackupWriter,
    download: Download<'_>,
    origin: &SnapshotOrigin,
    shows_progress: bool,
) -> Result<u64, WriteError> {
    let progress = shows_progress.then(|| Progress::start("copying the snapshot", Unit::Bytes, Some(download.size)));
    writer.add_snapshot(ProgressReader { source: download, progress }, origin)
}

struct ProgressReader<R> {
    source: R,
    progress: Option<Progress>,
}

impl<R: Read> Read for ProgressReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        if let Some(progress) = &mut self.progress {
            progress.add(count as u64);
        }
        Ok(count)
    }
}
