//! The chop mode of `zkTxnLogToolkit.sh`: copies a log file up to a txn. It prints errors, but always exits with status 0.

use std::fs::File;
use std::io::{self, BufWriter, Write};

use anyhow::{Context, bail};
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::txn::LogEntry;
use zkd_io::terminal::print_error_line;

use super::raw_log::{RawLog, checksum};
use super::{ToolResult, file_name};

pub(super) fn run(path: &str, zxid: i64, out: &mut dyn Write) -> ToolResult {
    let chopped = chop(path, zxid, out);
    if let Err(error) = chopped {
        writeln!(out, "Got exception: {error:#}")?;
    }
    Ok(())
}

fn chop(path: &str, zxid: i64, out: &mut dyn Write) -> anyhow::Result<()> {
    let mut log = RawLog::open(path)?;
    let target = format!("{path}.chopped{zxid}");
    let mut copy = BufWriter::new(File::create(&target).with_context(|| target.clone())?);
    let is_chopped = copy_records(&mut log, &mut copy, zxid, out);
    copy.flush().with_context(|| target.clone())?;
    if !is_chopped? {
        bail!("Failed to chop {}", file_name(path));
    }
    Ok(())
}

/// Returns whether the log has the txn and others after it.
fn copy_records(log: &mut RawLog, copy: &mut impl Write, zxid: i64, out: &mut dyn Write) -> anyhow::Result<bool> {
    // Apache prints the message of its exception, which has none.
    let header = log.header().map_err(|_| anyhow::anyhow!("null"))?;
    if !header.is_log() {
        print_error_line("Invalid magic number in txn log file");
        return Ok(false);
    }
    out.write_all(header.text().as_bytes())?;
    copy.write_all(&header.bytes)?;
    let (mut count, mut has_zxid, mut previous) = (0, false, None::<Zxid>);
    while let Some(sum) = log.next()? {
        let right = checksum(log.body());
        if sum != right {
            bail!("CRC doesn't match {} vs {right}", sum as i64);
        }
        let found = LogEntry::decode(log.body()).context("a txn cannot be read")?.header.zxid;
        if !log.read_end_marker().map_err(|_| anyhow::anyhow!("null"))? {
            writeln!(out, "Last transaction was partial.")?;
            bail!("Last transaction was partial.");
        }
        has_zxid |= found.0 == zxid;
        if let Some(previous) = previous
            && let Some(kind) = gap(previous, found)
        {
            writeln!(out, "There is {kind} gap between {:x} and {:x}", previous.0, found.0)?;
        }
        previous = Some(found);
        if found.0 > zxid {
            if count == 0 || !has_zxid {
                writeln!(out, "This log does not contain zxid {zxid:x}")?;
                return Ok(false);
            }
            writeln!(out, "Chopping at {zxid:x} new log has {count} records")?;
            return Ok(true);
        }
        write_record(copy, sum, log.body())?;
        count += 1;
    }
    writeln!(out, "EOF reached after {count} txns.")?;
    Ok(false)
}

fn gap(previous: Zxid, next: Zxid) -> Option<&'static str> {
    if next.0 == previous.0.wrapping_add(1) {
        None
    } else if next.epoch() == previous.epoch() {
        Some("intra-epoch")
    } else {
        (next.counter() != 1).then_some("inter-epoch")
    }
}

/// Writes a record with the given checksum, even a wrong one. Returns its length in bytes.
pub(super) fn write_record(out: &mut impl Write, sum: u64, body: &[u8]) -> io::Result<u64> {
    out.write_all(&sum.to_be_bytes())?;
    out.write_all(&(body.len() as u32).to_be_bytes())?;
    out.write_all(body)?;
    out.write_all(b"B")?;
    Ok(body.len() as u64 + 13)
}
