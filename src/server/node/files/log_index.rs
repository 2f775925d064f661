//! A sparse index of the txn log, so that a backup can seek instead of reading a file from its start.
//!
//! A position is only a hint: the search checks that the txn is still there.

use std::collections::VecDeque;

use parking_lot::Mutex;
use zkd_core::database::storage::txns_after::RecordPosition;
use zkd_core::wire::ids::Zxid;

/// The log thread reports about one position for each MiB, so this covers the last 4 GiB.
const WRITTEN_MAX: usize = 4096;
/// How many ends of responses are remembered. Each backup that follows the log needs one.
const SENT_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct LogIndex {
    /// The positions that the log thread has reported, in the order of their zxids.
    written: Mutex<VecDeque<RecordPosition>>,
    /// The positions at which the latest responses ended.
    sent: Mutex<VecDeque<RecordPosition>>,
}

impl LogIndex {
    pub(crate) fn note_written(&self, position: RecordPosition) {
        let mut written = self.written.lock();
        // After a truncation, the log continues with lower zxids.
        while written.back().is_some_and(|last| last.zxid >= position.zxid) {
            written.pop_back();
        }
        if written.len() == WRITTEN_MAX {
            written.pop_front();
        }
        written.push_back(position);
    }

    /// Notes where a response with the txns after `after` has ended.
    pub(crate) fn note_sent(&self, after: Zxid, last: RecordPosition) {
        let mut sent = self.sent.lock();
        sent.retain(|position| position.zxid != after && position.zxid != last.zxid);
        if sent.len() == SENT_MAX {
            sent.pop_front();
        }
        sent.push_back(last);
    }

    /// The position of this txn, or of one shortly before it.
    pub(crate) fn at_or_before(&self, zxid: Zxid) -> Option<RecordPosition> {
        let sent = self.sent.lock().iter().find(|position| position.zxid == zxid).cloned();
        if sent.is_some() {
            return sent;
        }
        let written = self.written.lock();
        let first_later = written.partition_point(|position| position.zxid <= zxid);
        written.get(first_later.checked_sub(1)?).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(zxid: i64) -> RecordPosition {
        RecordPosition { zxid: Zxid(zxid), file: "log.1".to_owned(), offset: 16 }
    }

    #[test]
    fn the_nearest_position_is_found_and_old_ones_are_forgotten() {
        let index = LogIndex::default();
        let nearest = |zxid| index.at_or_before(Zxid(zxid)).map(|position| position.zxid.0);
        (1..=WRITTEN_MAX as i64 + 1).for_each(|number| index.note_written(position(number * 10)));
        index.note_sent(Zxid(20), position(25));
        assert_eq!([19, 20, 24, 25, 99].map(nearest), [None, Some(20), Some(20), Some(25), Some(90)]);
        index.note_written(position(35));
        assert_eq!([34, 99].map(nearest), [Some(30), Some(35)], "the log was truncated");
    }
}
