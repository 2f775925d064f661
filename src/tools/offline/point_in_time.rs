//! Points in time in a database's history, and how to find them in the transaction log.

use std::collections::HashMap;
use std::ops::ControlFlow;

use crate::database::storage::Disk;
use crate::database::storage::read_until::each_txn;
use crate::database::storage::txn_log::LogError;
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::path::is_inside;
use crate::wire::txn::{LogEntry, Txn, TxnHeader};

/// The longest pause between two deletions that belong to the same subtree deletion, in ms.
pub const PAUSE_MAX_MS: i64 = 10_000;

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
    /// Before the last deletion of this znode, including the znodes below it that the same session has deleted first.
    BeforeDelete(String),
}

/// Where a point in time is in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogPosition {
    /// The upper bound of the txns that are included. `None` includes all.
    pub until: Option<Zxid>,
    /// The first txn that is excluded, if the log was searched for it.
    pub next: Option<TxnHeader>,
    /// How many znodes the deletion has removed, for [`PointInTime::BeforeDelete`].
    pub deleted: u64,
    /// The time of the last txn, in ms since the Unix epoch, if the log ends before the time that was asked for.
    pub end_ms: Option<i64>,
}

impl LogPosition {
    /// [`PointInTime::Latest`].
    pub const LATEST: Self = Self::after(None);

    const fn after(until: Option<Zxid>) -> Self {
        Self { until, next: None, deleted: 0, end_ms: None }
    }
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
}

/// Finds the last txn before a point in time.
///
/// # Errors
/// See [`PointInTimeError`].
pub fn find_position(disk: &dyn Disk, point: &PointInTime) -> Result<LogPosition, PointInTimeError> {
    let before = |next: TxnHeader, deleted| LogPosition {
        next: Some(next),
        deleted,
        ..LogPosition::after(Some(just_before(next.zxid)))
    };
    match point {
        PointInTime::Latest => Ok(LogPosition::LATEST),
        PointInTime::After(zxid) => Ok(LogPosition::after(Some(*zxid))),
        PointInTime::Before(zxid) => Ok(LogPosition::after(Some(just_before(*zxid)))),
        PointInTime::Time(time_ms) => {
            let (mut later, mut end_ms) = (None, None);
            each_txn(disk, Zxid::ZERO, |entry| {
                if entry.header.time_ms <= *time_ms {
                    end_ms = Some(entry.header.time_ms);
                    return ControlFlow::Continue(());
                }
                later = Some(entry.header);
                ControlFlow::Break(())
            })?;
            Ok(later.map_or(LogPosition { end_ms, ..LogPosition::LATEST }, |next| before(next, 0)))
        }
        PointInTime::BeforeDelete(path) => {
            let mut search = DeletionSearch::new(path);
            each_txn(disk, Zxid::ZERO, |entry| {
                search.next(entry);
                ControlFlow::Continue(())
            })?;
            let found = search.found.ok_or_else(|| PointInTimeError::NotDeleted(path.clone()))?;
            Ok(before(found.first, found.znodes))
        }
    }
}

const fn just_before(zxid: Zxid) -> Zxid {
    Zxid(zxid.0.saturating_sub(1))
}

/// Finds the last deletion of a znode. Clients delete the znodes below it first, one after the other or in a few multis.
struct DeletionSearch<'a> {
    path: &'a str,
    /// What each session has deleted there without a long pause.
    by_session: HashMap<SessionId, Deletion>,
    found: Option<Deletion>,
}

#[derive(Clone, Copy)]
struct Deletion {
    first: TxnHeader,
    last_ms: i64,
    znodes: u64,
}

impl<'a> DeletionSearch<'a> {
    fn new(path: &'a str) -> Self {
        Self { path, by_session: HashMap::new(), found: None }
    }

    fn next(&mut self, entry: &LogEntry<'_>) {
        match &entry.txn {
            Txn::Multi(parts) if parts.iter().any(|(_, txn)| matches!(txn, Txn::Error(_))) => {}
            Txn::Multi(parts) => parts.iter().for_each(|(_, txn)| self.change(&entry.header, txn)),
            txn => self.change(&entry.header, txn),
        }
    }

    fn change(&mut self, header: &TxnHeader, txn: &Txn<'_>) {
        match txn {
            Txn::Delete(deleted) if is_inside(deleted, self.path) => {
                let deletion = self.by_session.entry(header.session).and_modify(|deletion| {
                    if header.time_ms - deletion.last_ms > PAUSE_MAX_MS {
                        *deletion = Deletion::new(header);
                    }
                });
                let deletion = deletion.or_insert_with(|| Deletion::new(header));
                deletion.znodes += 1;
                deletion.last_ms = header.time_ms;
                if deleted == self.path {
                    self.found = Some(*deletion);
                    self.by_session.clear();
                }
            }
            // A session that creates znodes in the subtree is using it, not deleting it.
            Txn::Create(create) if is_inside(&create.path, self.path) => {
                self.by_session.remove(&header.session);
            }
            _ => {}
        }
    }
}

impl Deletion {
    const fn new(header: &TxnHeader) -> Self {
        Self { first: *header, last_ms: header.time_ms, znodes: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::txn_log::{put_header, put_record};
    use crate::database::storage::{Dir, MemoryDisk};
    use crate::wire::proto::{AclBytes, ErrorCode, OPEN_ACL, OpCode};
    use crate::wire::txn::{CreateKind, CreateTxn};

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
        Some((found.until.map(|zxid| zxid.0), found.deleted))
    }

    #[test]
    fn a_time_is_before_the_first_later_txn_even_after_a_gap() {
        let disk = MemoryDisk::new();
        write(&disk, &[(1, 1000, 7, create("/a")), (2, 2000, 7, create("/b"))]);
        // A leader's snapshot has replaced the txns 3 to 8.
        write(&disk, &[(9, 3000, 7, create("/c")), (10, 4000, 7, create("/d"))]);
        let at = |time| find(&disk, PointInTime::Time(time)).expect("found").0;
        assert_eq!([999, 1000, 2999, 3000, 4000].map(at), [Some(0), Some(1), Some(8), Some(9), None]);
        assert_eq!(find(&disk, PointInTime::Before(Zxid(9))), Some((Some(8), 0)));
        assert_eq!(find(&disk, PointInTime::After(Zxid(9))), Some((Some(9), 0)));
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
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/x".to_owned())), Some((Some(3), 4)));
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/x/b".to_owned())), Some((Some(7), 1)));
        assert_eq!(find(&disk, PointInTime::BeforeDelete("/y".to_owned())), None);
    }
}
