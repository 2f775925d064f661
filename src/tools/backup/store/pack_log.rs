//! Makes the next part of a backup's log from the txns that a server sends.

use std::io::{self, Read, Write};

use jiff::Timestamp;
use zkd_core::config::Compression;
use zkd_core::database::storage::log_files::{LogFile, follows};
use zkd_core::database::storage::txn_log::{LogError, LogFault, LogReader, LogStep, put_header, put_record};
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::jute::RECORD_BYTES_MAX;
use zkd_core::wire::txn::{LogEntry, TxnHeader};

use super::clock::ClockStep;
use super::encryption::AgeRecipients;
use super::evidence::{Witness, txn_fingerprint};
use super::manifest::{BackupPart, Manifest};
use super::pack::Packer;
use super::upload::Upload;
use super::writer::WriteError;

/// The approximate maximum size of a part of the log, in bytes.
const LOG_BYTES_MAX: u64 = 32 << 20;

/// A part of the log that is ready to be stored.
pub(super) struct PackedLog {
    pub(super) part: BackupPart,
    pub(super) upload: Upload,
    pub(super) unencrypted: Option<Vec<u8>>,
}

/// Packs a part of a log file into the upload that `begin` makes for its name. Returns `None` if it has no txn that follows
/// the manifest's log. The manifest gets the evidence in these txns, but not the part.
pub(super) fn pack_log(
    source: impl Read,
    manifest: &mut Manifest,
    until: Option<Zxid>,
    recipients: &AgeRecipients,
    begin: impl FnOnce(&str) -> io::Result<Upload>,
) -> Result<Option<PackedLog>, WriteError> {
    let mut reader = LogReader::open(source, "the log that the server sent", RECORD_BYTES_MAX)?;
    let after = manifest.log_end();
    let mut last_noted = None;
    // The time of a snapshot is not always that of a txn.
    let has_txn = manifest.last_txn.is_some() || !manifest.log().is_empty();
    let mut previous = if has_txn { manifest.files().last().map(|part| (after, part.time)) } else { None };
    let mut note = |entry: &LogEntry<'_>| {
        let to = Timestamp::from_millisecond(entry.header.time_ms).unwrap_or_default();
        if let Some((after, from)) = previous.replace((entry.header.zxid, to)) {
            ClockStep { after, from, to }.add_to(&mut manifest.clock_steps);
        }
        last_noted = Some((entry.header, entry.digest));
        if let Some(witnesses) = &mut manifest.witnesses {
            Witness::collect(entry, witnesses);
        }
    };
    let Some(first) = next_txn(&mut reader, after, until, &mut note)? else { return Ok(None) };
    let name = LogFile::new(first.zxid).name + Compression::Gz.suffix() + recipients.suffix();
    let mut packer = Packer::new(begin(&name)?, recipients)?;
    let mut last = first;
    let mut record = Vec::new();
    put_header(&mut record);
    loop {
        put_record(&mut record, reader.body());
        packer.write_all(&record)?;
        record.clear();
        if packer.unpacked_bytes() >= LOG_BYTES_MAX {
            break;
        }
        match next_txn(&mut reader, last.zxid, until, &mut note) {
            Ok(Some(next)) => last = next,
            // If the connection was lost, the next request continues after the last whole txn.
            Ok(None) | Err(LogError { fault: LogFault::Io(_), .. }) => break,
            Err(error) => return Err(error.into()),
        }
    }
    let (upload, mut packed) = packer.finish()?;
    let unencrypted = packed.unencrypted.take();
    manifest.last_txn = last_noted.map(|(header, digest)| txn_fingerprint(&header, digest));
    let time = Timestamp::from_millisecond(last.time_ms).unwrap_or_default();
    let part = packed.into_part(name, Some(after), first.zxid..=last.zxid, time);
    Ok(Some(PackedLog { part, upload, unencrypted }))
}

/// Goes to the txn that follows `previous`, and shows it to `note`. Returns `None` at the end of the log, or after `until`.
fn next_txn(
    reader: &mut LogReader<impl Read>,
    previous: Zxid,
    until: Option<Zxid>,
    note: &mut impl FnMut(&LogEntry<'_>),
) -> Result<Option<TxnHeader>, LogError> {
    if reader.advance()? != LogStep::Record {
        return Ok(None);
    }
    let entry = LogEntry::decode(reader.body()).map_err(|error| reader.fault(LogFault::Record(error)))?;
    let header = entry.header;
    if until.is_some_and(|until| header.zxid > until) {
        return Ok(None);
    }
    if !follows(previous, header.zxid) {
        return Err(reader.fault(LogFault::Gap { previous, found: header.zxid }));
    }
    note(&entry);
    Ok(Some(header))
}
