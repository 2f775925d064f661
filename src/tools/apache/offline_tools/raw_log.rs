//! Reads a transaction log record by record, as Apache's tools do: without checking the order of the txns.

use std::env;
use std::fs::File;
use std::io::{BufReader, ErrorKind, Read};

use anyhow::{Context, bail};
use zkd_core::database::storage::txn_log::{BODY_BYTES_MAX_DEFAULT, HEADER_LENGTH};

use super::{next_byte, open};

/// The first bytes of a log file.
pub(super) struct FileHeader {
    pub(super) bytes: [u8; HEADER_LENGTH],
}

impl FileHeader {
    pub(super) fn is_log(&self) -> bool {
        self.bytes.starts_with(b"ZKLG")
    }

    /// The first line that both modes of the tool print.
    pub(super) fn text(&self) -> String {
        let [_, _, _, _, v0, v1, v2, v3, dbid @ ..] = self.bytes;
        let (version, dbid) = (i32::from_be_bytes([v0, v1, v2, v3]), i64::from_be_bytes(dbid));
        format!("ZooKeeper Transactional Log File with dbid {dbid} txnlog format version {version}\n")
    }
}

pub(super) struct RawLog {
    path: String,
    source: BufReader<File>,
    body: Vec<u8>,
    body_bytes_max: usize,
}

impl RawLog {
    /// # Errors
    /// If the file cannot be read.
    pub(super) fn open(path: &str) -> anyhow::Result<Self> {
        Ok(Self { path: path.to_owned(), source: open(path)?, body: Vec::new(), body_bytes_max: body_bytes_max() })
    }

    /// # Errors
    /// If the file is shorter than a header.
    pub(super) fn header(&mut self) -> anyhow::Result<FileHeader> {
        let mut bytes = [0; HEADER_LENGTH];
        self.source.read_exact(&mut bytes).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => {
                anyhow::anyhow!("{} is not a transaction log: it is shorter than 16 bytes", self.path)
            }
            _ => anyhow::anyhow!("{}: {error}", self.path),
        })?;
        Ok(FileHeader { bytes })
    }

    /// Reads the next record, except for its end marker, and returns its stored checksum. Returns `None` at the end of the file,
    /// even if a partial record remains.
    ///
    /// # Errors
    /// If the record's length is invalid, or the file cannot be read.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<u64>> {
        let mut prefix = [0; 12];
        if !self.fill(&mut prefix)? {
            return Ok(None);
        }
        let [sum @ .., l0, l1, l2, l3] = prefix;
        let length = i32::from_be_bytes([l0, l1, l2, l3]);
        let Some(length) = usize::try_from(length).ok().filter(|length| *length <= self.body_bytes_max) else {
            bail!(
                "{}: unreasonable txn length {length}, expected 1 to {}; if the servers have a larger jute.maxbuffer, set \
                 JVMFLAGS=-Djute.maxbuffer=BYTES",
                self.path,
                self.body_bytes_max
            )
        };
        let mut body = std::mem::take(&mut self.body);
        body.resize(length, 0);
        let is_whole = self.fill(&mut body)?;
        self.body = body;
        Ok((is_whole && length > 0).then_some(u64::from_be_bytes(sum)))
    }

    /// Reads the record's end marker, and returns whether it is valid.
    ///
    /// # Errors
    /// If the file ends before it.
    pub(super) fn read_end_marker(&mut self) -> anyhow::Result<bool> {
        let byte = next_byte(&mut self.source).with_context(|| self.path.clone())?;
        byte.map(|byte| byte == b'B').with_context(|| format!("{} ends inside a txn", self.path))
    }

    /// The encoded txn.
    pub(super) fn body(&self) -> &[u8] {
        &self.body
    }

    /// Returns false if the file ends before `bytes` is full.
    fn fill(&mut self, bytes: &mut [u8]) -> anyhow::Result<bool> {
        match self.source.read_exact(bytes) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error).with_context(|| self.path.clone()),
        }
    }
}

/// The checksum that a record should have.
pub(super) fn checksum(body: &[u8]) -> u64 {
    simd_adler32::adler32(&body).into()
}

/// The maximum length of a txn in bytes. Apache's scripts pass `JVMFLAGS` on to Java.
fn body_bytes_max() -> usize {
    let flags = env::var("JVMFLAGS").unwrap_or_default();
    let limit = flags.split_whitespace().filter_map(|flag| flag.strip_prefix("-Djute.maxbuffer=")).next_back();
    limit
        .and_then(|limit| limit.parse::<i32>().ok())
        .and_then(|limit| usize::try_from(limit).ok())
        .map_or(BODY_BYTES_MAX_DEFAULT, |limit| 2 * limit)
}
