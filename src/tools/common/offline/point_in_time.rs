//! Points in time in a database's history, and how to find them in the transaction log.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::ops::ControlFlow;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::read_until::{LogGap, each_txn};
use zkd_core::database::storage::txn_log::LogError;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::path::is_inside;
use zkd_core::wire::txn::{CreateKind, LogEntry, Txn, TxnHeader};

/// The longest pause between two deletions that belong to the same subtree deletion, in ms.
pub const PAUSE_MAX_MS: i64 = 10_000;
/// A smaller step back of the txns' times is taken for a difference between the clocks of two leaders, in ms.
const STEP_MIN_MS: i64 = 60_000;

/// A point in time in the history of a database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PointInTime {
    /// After the last txn.
    Latest,
    /// Right after this txn.
    After(Zxid),
    /// Right before this txn.
    Before(Zxid),
    /// At this time, in ms since the Unix epoch.
    Time(i64),
    /// Before the last deletion of this znode, including the znodes below it that were deleted first.
    BeforeDelete(String),
}

/// Where a point in time is in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogPosition {
    /// The upper bound of the txns that are included. `None` includes all.
    pub until: Option<Zxid>,
    /// The first txn that is excluded, if the log was searched for it.
    pub next: Option<TxnHeader>,
    /// What was found for [`PointInTime::BeforeDelete`].
    pub deletion: Option<FoundDeletion>,
    /// The time of the last txn, in ms since the Unix epoch, if the log ends before the time that was asked for.
    pub end_ms: Option<i64>,
}

impl LogPosition {
    /// [`PointInTime::Latest`].
    pub const LATEST: Self = Self::after(None);

    const fn after(until: Option<Zxid>) -> Self {
        Self { until, next: None, deletion: None, end_ms: None }
    }

    const fn before(next: TxnHeader) -> Self {
        Self { next: Some(next), ..Self::after(Some(just_before(next.zxid))) }
    }
}

/// The deletion of a subtree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundDeletion {
    /// Its first txn.
    pub first: TxnHeader,
    /// The txn that deleted the top znode.
    pub last: TxnHeader,
    /// How many znodes it removed.
    pub znodes: u64,
    /// The last txn before it that deleted something in the subtree.
    pub earlier: Option<TxnHeader>,
    /// The txn that created the top znode again.
    pub created_again: Option<TxnHeader>,
}

/// Tells the user which deletion was chosen, and how to choose another one.
impl fmt::Display for FoundDeletion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |txn: &TxnHeader| {
            format!("transaction {} at {} by session {:#x}", txn.zxid, zoned_time(txn.time_ms), txn.session.0)
        };
        if self.first.zxid == self.last.zxid {
            write!(f, "chose the deletion of {} znodes in {}", self.znodes, show(&self.first))?;
        } else {
            write!(
                f,
                "chose the deletion of {} znodes from {} to {}",
                self.znodes,
                show(&self.first),
                show(&self.last)
            )?;
        }
        if let Some(earlier) = &self.earlier {
            write!(
                f,
                "; an earlier deletion there, {}, is not undone (--before {} undoes it)",
                show(earlier),
                earlier.zxid
            )?;
        }
        if let Some(again) = &self.created_again {
            write!(
                f,
                "; the znode was created again in {} and exists at the end of this source, so if you mean a later deletion, \
                 run zkd backup first",
                show(again)
            )?;
        }
        Ok(())
    }
}

/// A time in this machine's zone with its offset from UTC, in a form that `--time` accepts.
#[must_use]
pub fn zoned_time(time_ms: i64) -> String {
    let time = Timestamp::from_millisecond(time_ms).map(|time| time.to_zoned_datetime(TimeZone::system()));
    time.map_or_else(|_| format!("{time_ms} ms"), |time| time.strftime("%Y-%m-%d %H:%M:%S%.3f%:z").to_string())
}

/// Why a point in time was not found.
#[derive(Debug, thiserror::Error)]
pub enum PointInTimeError {
    /// The log is damaged.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The log has no deletion of the znode.
    #[error(
        "the log has no deletion of {0}; if it was deleted after the last backup, run zkd backup again, or use the server's \
         data directory as the source"
    )]
    NotDeleted(String),
    /// The log lacks txns, and the point in time may be among them.
    #[error(
        "the requested point may be in a gap: the log lacks the transactions between {} and {}; use --zxid for a point outside of \
         the gap, or use the data directory of another member",
        .0.after,
        .0.before
    )]
    InGap(LogGap),
    /// Txns with earlier times follow one with a later time than the requested one.
    #[error(
        "that time matches two points, because the servers' clock went back: transaction {} is of {}, and the later transaction {} \
         is of {}. Use --before {} for the first point, or --zxid {} for the last one. `zkd log` shows what lies between them",
        .later.zxid, zoned_time(.later.time_ms), .earlier.zxid, zoned_time(.earlier.time_ms), .later.zxid, .earlier.zxid
    )]
    ClockWentBack {
        /// The first txn with a later time.
        later: TxnHeader,
        /// The last txn whose time is not later.
        earlier: TxnHeader,
    },
    /// The txns beside the requested time may have been dated by a wrong clock.
    #[error(
        "the servers' clock went back after transaction {after}, so it is unknown whether the transactions {first} to {last} are \
         before that time. Use --before {first} to leave them out, or --zxid {last} to include them. `zkd log` shows them"
    )]
    WrongClock {
        /// The txn before the step.
        after: Zxid,
        /// The first txn in doubt.
        first: Zxid,
        /// The last one.
        last: Zxid,
    },
    /// The log is damaged after the first txn with a later time than the requested one.
    #[error(
        "{cause}. So it is unknown whether transactions from before that time follow {next}, as after a wrong clock. To stop \
         there, use --before {next}"
    )]
    UnreadableAfter {
        /// That txn.
        next: Zxid,
        /// The damage.
        cause: LogError,
    },
}

/// Finds the last txn before a point in time.
///
/// # Errors
/// See [`PointInTimeError`].
pub fn find_position(disk: &dyn Disk, point: &PointInTime) -> Result<LogPosition, PointInTimeError> {
    match point {
        PointInTime::Latest => Ok(LogPosition::LATEST),
        PointInTime::After(zxid) => Ok(LogPosition::after(Some(*zxid))),
        PointInTime::Before(zxid) => Ok(LogPosition::after(Some(just_before(*zxid)))),
        PointInTime::Time(time_ms) => find_time(disk, *time_ms),
        PointInTime::BeforeDelete(path) => {
            let mut search = DeletionSearch::new(path);
            let gaps = each_txn(disk, Zxid::ZERO, |entry| {
                search.next(entry);
                ControlFlow::Continue(())
            })?;
            let found = search.found.ok_or_else(|| PointInTimeError::NotDeleted(path.clone()))?;
            if let Some(gap) = gaps.last().filter(|gap| gap.before >= found.first.zxid) {
                return Err(PointInTimeError::InGap(*gap));
            }
            Ok(LogPosition { deletion: Some(found), ..LogPosition::before(found.first) })
        }
    }
}

/// Reads the whole log, because one txn from a wrong clock would hide all that follow it.
fn find_time(disk: &dyn Disk, time_ms: i64) -> Result<LogPosition, PointInTimeError> {
    let mut first_later: Option<TxnHeader> = None;
    let mut last_earlier: Option<TxnHeader> = None;
    let mut previous: Option<TxnHeader> = None;
    // The last txn before a step back that leaves the time of a txn beside the point unknown, and the txns that may be meant.
    let mut doubt: Option<(TxnHeader, Zxid, Zxid)> = None;
    let gaps = each_txn(disk, Zxid::ZERO, |entry| {
        let txn = entry.header;
        let is_far_before = |other: &TxnHeader| txn.time_ms.saturating_add(STEP_MIN_MS) < other.time_ms;
        let before = previous.replace(txn).filter(is_far_before);
        if txn.time_ms <= time_ms {
            last_earlier = Some(txn);
            // Its clock may have been behind, so that it is really later.
            doubt = match (before, doubt) {
                (Some(before), None) => Some((before, txn.zxid, txn.zxid)),
                (_, Some((before, first, _))) if is_far_before(&before) => Some((before, first, txn.zxid)),
                _ => None,
            };
        } else if let Some(before) = before
            && let Some(later) = first_later.filter(is_far_before)
        {
            // The clock of `later` was ahead, so it may really be earlier.
            doubt.get_or_insert((before, later.zxid, before.zxid));
        } else {
            first_later.get_or_insert(txn);
        }
        ControlFlow::Continue(())
    });
    if let Some((later, earlier)) = first_later.zip(last_earlier).filter(|(later, earlier)| earlier.zxid > later.zxid) {
        return Err(PointInTimeError::ClockWentBack { later, earlier });
    }
    if let Some((before, first, last)) = doubt {
        return Err(PointInTimeError::WrongClock { after: before.zxid, first, last });
    }
    let Some(later) = first_later else {
        gaps?;
        return Ok(LogPosition { end_ms: last_earlier.map(|txn| txn.time_ms), ..LogPosition::LATEST });
    };
    let gaps = gaps.map_err(|cause| PointInTimeError::UnreadableAfter { next: later.zxid, cause })?;
    match gaps.into_iter().find(|gap| gap.before == later.zxid) {
        Some(gap) => Err(PointInTimeError::InGap(gap)),
        None => Ok(LogPosition::before(later)),
    }
}

const fn just_before(zxid: Zxid) -> Zxid {
    Zxid(zxid.0.saturating_sub(1))
}

/// Finds the last deletion of a znode. Clients delete the znodes below it first, one after the other or in a few multis, and in
/// one session or in several.
///
/// A deletion reaches back over the deletions of its last session, until a pause or until that session created something in the
/// subtree. From there it reaches back over the deletions of all sessions, until a pause or until anybody created something: an
/// application that both creates and deletes znodes is using the subtree.
struct DeletionSearch<'a> {
    path: &'a str,
    by_session: HashMap<SessionId, DeletionRun>,
    by_anybody: Option<DeletionRun>,
    /// The ephemeral znodes in the subtree. Taking and releasing locks neither begins nor ends a deletion.
    ephemerals: HashSet<String>,
    /// How many znodes were deleted in the subtree so far, and the last txn that did so.
    deleted: u64,
    last: Option<TxnHeader>,
    found: Option<FoundDeletion>,
}

/// Deletions without a long pause.
#[derive(Clone, Copy)]
struct DeletionRun {
    first: TxnHeader,
    last_ms: i64,
    /// [`DeletionSearch::deleted`] and [`DeletionSearch::last`] before it.
    deleted_before: u64,
    earlier: Option<TxnHeader>,
}

impl<'a> DeletionSearch<'a> {
    fn new(path: &'a str) -> Self {
        Self {
            path,
            by_session: HashMap::new(),
            by_anybody: None,
            ephemerals: HashSet::new(),
            deleted: 0,
            last: None,
            found: None,
        }
    }

    fn next(&mut self, entry: &LogEntry<'_>) {
        match &entry.txn {
            Txn::Multi(parts) if parts.iter().any(|(_, txn)| matches!(txn, Txn::Error(_))) => {}
            Txn::Multi(parts) => {
                for (_, txn) in parts {
                    self.change(&entry.header, txn);
                }
            }
            txn => self.change(&entry.header, txn),
        }
    }

    fn change(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        match txn {
            Txn::Delete(path) if is_inside(path, self.path) => self.delete(header, path),
            Txn::Create(create) if is_inside(&create.path, self.path) => {
                self.by_session.remove(&header.session);
                if create.kind == CreateKind::Ephemeral {
                    self.ephemerals.insert(create.path.to_string());
                } else {
                    self.by_anybody = None;
                }
                if create.path == self.path
                    && let Some(found) = &mut self.found
                {
                    found.created_again = Some(*header);
                }
            }
            Txn::CloseSession(ephemerals) => {
                self.by_session.remove(&header.session);
                for path in ephemerals.iter().flatten() {
                    self.ephemerals.remove(&**path);
                }
            }
            _ => {}
        }
    }

    fn delete(&mut self, header: &TxnHeader, path: &str) {
        let goes_on = |run: &DeletionRun| header.time_ms.saturating_sub(run.last_ms) <= PAUSE_MAX_MS;
        let own = self.by_session.get(&header.session).copied().filter(goes_on);
        let was_ephemeral = self.ephemerals.remove(path);
        if was_ephemeral && own.is_none() && path != self.path {
            return;
        }
        let last_ms = header.time_ms;
        let new = DeletionRun { first: *header, last_ms, deleted_before: self.deleted, earlier: self.last };
        let shared = DeletionRun { last_ms, ..self.by_anybody.filter(goes_on).unwrap_or(new) };
        // The session's run reaches back as far as the earlier of the two.
        let run = match own {
            Some(own) if own.first.zxid <= shared.first.zxid => DeletionRun { last_ms, ..own },
            _ => shared,
        };
        self.deleted += 1;
        self.last = Some(*header);
        self.by_anybody = Some(shared);
        self.by_session.insert(header.session, run);
        if path == self.path {
            self.found = Some(FoundDeletion {
                first: run.first,
                last: *header,
                znodes: self.deleted - run.deleted_before,
                earlier: run.earlier,
                created_again: None,
            });
            self.by_session.clear();
            self.by_anybody = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use zkd_core::database::storage::txn_log::{put_header, put_record};
    use zkd_core::database::storage::{Dir, MemoryDisk};
    use zkd_core::wire::proto::{AclBytes, ErrorCode, OPEN_ACL, OpCode};
    use zkd_core::wire::txn::{CreateKind, CreateTxn};

    use super::*;

    fn create(path: &str) -> (OpCode, Txn<'_>) {
        let acl: AclBytes<'_> = OPEN_ACL;
        let kind = CreateKind::Persistent;
        (OpCode::CREATE, Txn::Create(CreateTxn { path: path.into(), data: None, acl, kind, parent_cversion: 1 }))
    }

    fn delete(path: &str) -> (OpCode, Txn<'_>) {
        (OpCode::DELETE, Txn::Delete(path.into()))
    }

    /// A log file with txns: zxid, time in ms, session, and what it does.
    fn write(disk: &MemoryDisk, txns: &[(i64, i64, i64, (OpCode, Txn<'_>))]) {
        let mut log = Vec::new();
        put_header(&mut log);
        for (zxid, time_ms, session, (op, txn)) in txns {
            let header =
                TxnHeader { session: SessionId(*session), cxid: 1, zxid: Zxid(*zxid), time_ms: *time_ms, op: *op };
            let mut body = Vec::new();
            LogEntry { header, txn: txn.clone(), digest: None }.encode(&mut body);
            put_record(&mut log, &body);
        }
        disk.put(Dir::Logs, &format!("log.{:x}", txns[0].0), log);
    }

    fn find(disk: &MemoryDisk, point: PointInTime) -> Option<(Option<i64>, u64)> {
        let found = find_position(disk, &point).ok()?;
        Some((found.until.map(|zxid| zxid.0), found.deletion.map_or(0, |deletion| deletion.znodes)))
    }

    #[test]
    fn a_time_is_before_the_first_later_txn_unless_a_gap_lies_between() {
        let disk = MemoryDisk::new();
        write(&disk, &[(1, 1000, 7, create("/a")), (2, 2000, 7, create("/b"))]);
        // A leader's snapshot has replaced the txns 3 to 8.
        write(&disk, &[(9, 3000, 7, create("/c")), (10, 4000, 7, create("/d"))]);
        let at = |time| find(&disk, PointInTime::Time(time)).map(|(until, _)| until);
        assert_eq!([999, 1000, 3000, 4000].map(at), [Some(0), Some(1), Some(9), None].map(Some));
        assert_eq!(at(2999), None);
        assert_eq!(find(&disk, PointInTime::Before(Zxid(9))), Some((Some(8), 0)));
        assert_eq!(find(&disk, PointInTime::After(Zxid(9))), Some((Some(9), 0)));
    }

    #[test]
    fn a_time_that_a_wrong_clock_has_passed_twice_is_refused_with_both_zxids() {
        let disk = MemoryDisk::new();
        let times = [1000, 9000, 2000, 3000, 4000, 9500];
        write(&disk, &(1..).zip(times).map(|(zxid, time)| (zxid, time, 7, create("/a"))).collect::<Vec<_>>());
        let refusal = find_position(&disk, &PointInTime::Time(3500)).expect_err("two points").to_string();
        assert!(refusal.contains("--before 0x2 ") && refusal.contains("--zxid 0x4 "), "{refusal}");
        assert_eq!(
            [1500, 9200].map(|time| find(&disk, PointInTime::Time(time))),
            [Some((Some(1), 0)), Some((Some(5), 0))]
        );
    }

    #[test]
    fn a_time_beside_txns_from_a_wrong_clock_is_refused() {
        const HOUR: i64 = 3_600_000;
        for wrong in [0, 99] {
            let disk = MemoryDisk::new();
            let hours = [10, wrong, wrong, 20, 21];
            write(
                &disk,
                &(1..).zip(hours).map(|(zxid, hour)| (zxid, hour * HOUR, 7, create("/a"))).collect::<Vec<_>>(),
            );
            let refusal = find_position(&disk, &PointInTime::Time(15 * HOUR)).expect_err("in doubt").to_string();
            assert!(refusal.contains("--before 0x2 ") && refusal.contains("--zxid 0x3 "), "{refusal}");
            assert_eq!(find(&disk, PointInTime::Time(20 * HOUR)).is_some(), wrong == 0);
        }
    }

    #[test]
    fn a_deletion_begins_with_the_first_znode_below_it() {
        let disk = MemoryDisk::new();
        let parts = Txn::Multi(vec![delete("/x/a"), delete("/x/c")]);
        let failed = Txn::Multi(vec![delete("/x"), (OpCode::ERROR, Txn::Error(ErrorCode::NO_NODE))]);
        let txns = [
            (1, 0, 7, create("/x")),
            (2, 10, 7, delete("/x/lock")),
            // Eleven seconds later, another session begins to clear the subtree, while a third one goes on working there.
            (3, 11_000, 8, (OpCode::MULTI, failed)),
            (4, 11_500, 8, (OpCode::MULTI, parts)),
            (5, 11_600, 9, create("/x/lock2")),
            (6, 11_700, 9, delete("/x/lock2")),
            (7, 11_800, 8, delete("/xy")),
            (8, 11_900, 8, delete("/x/b")),
            (9, 12_000, 8, delete("/x")),
            (10, 13_000, 8, create("/x")),
        ];
        write(&disk, &txns);
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/x".to_owned())), Some((Some(3), 5)));
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/x/b".to_owned())), Some((Some(7), 1)));
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/y".to_owned())), None);
    }

    #[test]
    fn several_sessions_delete_together_until_somebody_creates() {
        let disk = MemoryDisk::new();
        let txns = [
            (1, 0, 6, delete("/x/job1")),
            (2, 10, 7, create("/x/job2")),
            (3, 20, 8, delete("/x/a")),
            (4, 9_000, 9, delete("/x/job2")),
            (5, 18_000, 10, delete("/x")),
        ];
        write(&disk, &txns);
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/x".to_owned())), Some((Some(2), 3)));
        // A later deletion may be in the gap.
        write(&disk, &[(9, 19_000, 7, create("/c"))]);
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/x".to_owned())), None);
    }
}
