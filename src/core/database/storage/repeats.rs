//! Recognises records that repeat earlier ones byte for byte. An Apache 3.8 follower can log single txns and whole runs twice.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::io;

use foldhash::quality::FixedState;

use super::disk::{Dir, Disk};
use super::log_files::LogFile;
use super::txn_log::{HEADER_LENGTH, LogReader, LogStep, Rest};

/// The hashes of the records before some place in the log. Few logs need them, so they are collected at the first repeated zxid.
pub(super) struct EarlierRecords(BTreeSet<u64>);

impl EarlierRecords {
    /// Reads the intact records in `files`, up to byte `end` of the last one.
    pub(super) fn read(disk: &dyn Disk, files: &[LogFile], end: u64, body_bytes_max: usize) -> io::Result<Self> {
        let mut earlier = Self(BTreeSet::new());
        let start = HEADER_LENGTH as u64;
        for file in files {
            let end = if Some(file) == files.last() { end } else { u64::MAX };
            let source = disk.open(Dir::Logs, &file.name, start)?;
            let mut reader = LogReader::continue_at(source, start, &file.name, body_bytes_max);
            loop {
                // After damage, `rest` goes on to the next good record.
                let is_at_record = matches!(reader.advance_on(disk), Ok(LogStep::Record))
                    || matches!(reader.rest(), Ok(Rest::Records));
                if !is_at_record || reader.offset() >= end {
                    break;
                }
                let _was_added_before = earlier.repeats(reader.body());
            }
        }
        Ok(earlier)
    }

    /// Adds the next record. Returns whether it was there already.
    pub(super) fn repeats(&mut self, body: &[u8]) -> bool {
        !self.0.insert(FixedState::default().hash_one(body))
    }
}
