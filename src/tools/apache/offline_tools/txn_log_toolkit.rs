//! `zkTxnLogToolkit.sh`: prints the txns of a log file, copies it with corrected checksums, or copies it up to a txn.

use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::Path;

use anyhow::Context;
use jiff::tz::TimeZone;

use super::java_text::decode_long;
use super::raw_log::{FileHeader, RawLog, checksum};
use super::txn_text::txn_line;
use super::{FAILED, INVALID, ToolExit, ToolResult, apache, file_name, log_chopper};
use crate::apache::commons_cli::{CommandOption, OptionGroup, flag, parse, value};

pub(super) const USAGE: &str = "\
usage: TxnLogToolkit [-dhrvc] <txn_log_file_name> (-z <zxid>)
 -c,--chop         Chop mode. Chop txn file to a zxid.
 -d,--dump         Dump mode. Dump all entries of the log file with printing the content of a nodepath (default)
 -h,--help         Print help message
 -r,--recover      Recovery mode. Re-calculate CRC for broken entries.
 -v,--verbose      Be verbose in recovery mode: print all entries, not just fixed ones.
 -y,--yes          Non-interactive mode: repair all CRC errors without asking
 -z,--zxid <arg>   Used with chop. Zxid to which to chop.
";

const OPTIONS: [CommandOption; 7] = [
    flag("h").with_long("help"),
    flag("r").with_long("recover"),
    flag("v").with_long("verbose"),
    flag("d").with_long("dump"),
    flag("y").with_long("yes"),
    flag("c").with_long("chop"),
    value("z").with_long("zxid"),
];

pub(super) fn run(args: &[String], out: &mut dyn Write) -> ToolResult {
    let parsed = parse(&OPTIONS, OptionGroup::Any, args)
        .map_err(|error| ToolExit::Usage { message: Some(format!("{}\n", error.message)), code: FAILED })?;
    if parsed.has("h") {
        return Err(ToolExit::Usage { message: None, code: 0 });
    }
    let Some(path) = parsed.words.first() else { return Err(ToolExit::Usage { message: None, code: FAILED }) };
    // A directory can be opened as well, and fails later.
    if File::open(path).is_err() {
        return Err(apache(format!("File doesn't exist or not readable: {path}"), FAILED));
    }
    if let Some(zxid) = parsed.value("z").filter(|_| parsed.has("c")) {
        let zxid = decode_long(zxid).filter(|zxid| *zxid >= 0);
        let zxid =
            zxid.with_context(|| format!("-z: expected a zxid such as 0x100000003, found {:?}", parsed.value("z")))?;
        return log_chopper::run(path, zxid, out);
    }
    let fixed = format!("{path}.fixed");
    if parsed.has("r") && Path::new(&fixed).exists() {
        return Err(apache(format!("Recovery file {fixed} already exists or not writable"), FAILED));
    }
    let mut log = RawLog::open(path)?;
    let recovery = parsed.has("r").then(|| Recovery::begin(&fixed, parsed.has("y"))).transpose()?;
    let mut dump =
        Dump { zone: TimeZone::system(), path, prints_all: recovery.is_none() || parsed.has("v"), recovery, out };
    let dumped = dump.run(&mut log);
    let Some(recovery) = &mut dump.recovery else { return dumped };
    recovery.file.flush().with_context(|| fixed.clone())?;
    dumped?;
    writeln!(dump.out, "Recovery file {fixed} has been written with {} fixed CRC error(s)", recovery.count)?;
    Ok(())
}

struct Dump<'a> {
    zone: TimeZone,
    path: &'a str,
    prints_all: bool,
    recovery: Option<Recovery>,
    out: &'a mut dyn Write,
}

impl Dump<'_> {
    fn run(&mut self, log: &mut RawLog) -> ToolResult {
        let header = log.header()?;
        if !header.is_log() {
            return Err(apache(format!("Invalid magic number for {}", file_name(self.path)), INVALID));
        }
        self.out.write_all(header.text().as_bytes())?;
        if let Some(recovery) = &mut self.recovery {
            recovery.write_header(&header)?;
        }
        let mut count = 0;
        while let Some(mut sum) = log.next()? {
            let right = checksum(log.body());
            if sum != right {
                match &self.recovery {
                    Some(Recovery { force: true, .. }) => self.print("CRC FIXED - ", log.body())?,
                    _ => self.print("CRC ERROR - ", log.body())?,
                }
                if let Some(recovery) = &mut self.recovery
                    && (recovery.force || ask_for_fix(self.out)?)
                {
                    sum = right;
                    recovery.count += 1;
                }
            }
            if self.prints_all {
                self.print("", log.body())?;
            }
            if !log.read_end_marker()? {
                return Err(apache("Last transaction was partial.", FAILED));
            }
            if let Some(recovery) = &mut self.recovery {
                recovery.write_record(sum, log.body())?;
            }
            count += 1;
        }
        writeln!(self.out, "EOF reached after {count} txns.")?;
        Ok(())
    }

    fn print(&mut self, prefix: &str, body: &[u8]) -> ToolResult {
        let line = txn_line(body, &self.zone).with_context(|| format!("{}: a txn cannot be read", self.path))?;
        write!(self.out, "{prefix}{line}")?;
        Ok(())
    }
}

/// The copy with corrected checksums.
struct Recovery {
    file: BufWriter<File>,
    /// Whether to fix checksums without asking.
    force: bool,
    /// How many checksums were replaced.
    count: u32,
    /// How much was written, and how long the file is with its padding, in bytes.
    written: u64,
    padded: u64,
}

/// Apache's default of `preAllocSize`, in bytes.
const PADDING: u64 = 65536 << 10;

impl Recovery {
    fn begin(path: &str, force: bool) -> anyhow::Result<Self> {
        let file = File::create(path).with_context(|| path.to_owned())?;
        Ok(Self { file: BufWriter::new(file), force, count: 0, written: 0, padded: 0 })
    }

    fn write_header(&mut self, header: &FileHeader) -> io::Result<()> {
        self.file.write_all(&header.bytes)?;
        self.written = header.bytes.len() as u64;
        self.padded = self.written;
        Ok(())
    }

    fn write_record(&mut self, sum: u64, body: &[u8]) -> io::Result<()> {
        if self.written + 4096 >= self.padded {
            self.padded = match self.written > self.padded {
                true => (self.written + PADDING) / PADDING * PADDING,
                false => self.padded + PADDING,
            };
            self.file.get_ref().set_len(self.padded)?;
        }
        self.written += log_chopper::write_record(&mut self.file, sum, body)?;
        Ok(())
    }
}

/// Prompts until the user answers yes, no or abort.
fn ask_for_fix(out: &mut dyn Write) -> ToolResult<bool> {
    loop {
        write!(out, "Would you like to fix it (Yes/No/Abort) ? ")?;
        out.flush()?;
        match next_word()?.to_ascii_uppercase() {
            b'Y' => return Ok(true),
            b'N' => return Ok(false),
            b'A' => return Err(apache("Recovery aborted.", 0)),
            _ => {}
        }
    }
}

/// Reads a word from standard input, and returns its first byte.
fn next_word() -> anyhow::Result<u8> {
    let mut first = None;
    for byte in io::stdin().lock().bytes() {
        let byte = byte.context("read the answer")?;
        match first {
            Some(first) if byte.is_ascii_whitespace() => return Ok(first),
            None if !byte.is_ascii_whitespace() => first = Some(byte),
            _ => {}
        }
    }
    first.context("standard input ended without an answer; use -y to fix all checksums without asking")
}
