//! What a manifest keeps in order to recognise its ensemble. Zxids are not enough: every ensemble counts through the same ones.
//!
//! All of it is hashed, so that a manifest reveals neither paths nor data, and a writer never has to read the data files.

use std::collections::BTreeSet;
use std::io::{self, Read};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use zkd_core::database::storage::snapshot_body::SnapshotSink;
use zkd_core::database::tree::StoredStat;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::AclBytes;
use zkd_core::wire::txn::{CreateKind, LogEntry, Txn, TxnDigest, TxnHeader};

use super::manifest::as_text;

/// How many witnesses are taken from a snapshot.
const SNAPSHOT_WITNESSES: usize = 16;
/// The log adds witnesses until a backup has this many.
pub(super) const WITNESSES_MAX: usize = 32;
/// The end of a snapshot file has its checksums and the digest of its tree, in bytes.
const TAIL_BYTES: usize = 128;

fn hash(pieces: &[&[u8]]) -> String {
    let mut hash = Sha256::new();
    for piece in pieces {
        hash.update(piece);
    }
    hex::encode(&hash.finalize()[..8])
}

/// Identifies a txn and the tree after it. A server whose log has a txn with the same fingerprint has the same history up to there.
#[must_use]
pub fn txn_fingerprint(header: &TxnHeader, digest: Option<TxnDigest>) -> String {
    let mut encoded = Vec::new();
    header.encode(&mut encoded);
    hash(&[&encoded, &digest.map_or(0, |digest| digest.tree).to_be_bytes()])
}

/// The creation of a persistent znode: its path, zxid and millisecond. A database that has this znode descends from the same
/// history, whatever purges, elections and restores lie in between.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Witness {
    #[serde(with = "as_text")]
    zxid: Zxid,
    hash: String,
}

impl Witness {
    fn new(path: &str, zxid: Zxid, time_ms: i64) -> Self {
        Self { zxid, hash: hash(&[path.as_bytes(), &time_ms.to_be_bytes()]) }
    }

    /// Adds the znodes that a txn creates, while there is room.
    pub(super) fn collect(entry: &LogEntry<'_>, witnesses: &mut Vec<Self>) {
        let mut add = |txn: &Txn<'_>| {
            if let Txn::Create(create) = txn
                && create.kind == CreateKind::Persistent
                && witnesses.len() < WITNESSES_MAX
            {
                witnesses.push(Self::new(&create.path, entry.header.zxid, entry.header.time_ms));
            }
        };
        match &entry.txn {
            Txn::Multi(parts) if parts.iter().any(|(_, txn)| matches!(txn, Txn::Error(_))) => {}
            Txn::Multi(parts) => {
                for (_, txn) in parts {
                    add(txn);
                }
            }
            txn => add(txn),
        }
    }
}

/// Reads a snapshot: chooses its witnesses, and looks for those of earlier backups.
#[derive(Default)]
pub(super) struct SnapshotSurvey {
    pub(super) znodes: u64,
    /// By depth and age: old znodes near the root tend to stay.
    chosen: BTreeSet<(usize, Witness)>,
    wanted: BTreeSet<Zxid>,
    /// The znodes that were created by the zxid of a wanted witness.
    found: BTreeSet<Witness>,
    /// The last txn of the location.
    known: Zxid,
    /// The time of the earliest change after `known`, in ms since the Unix epoch.
    pub(super) first_news_ms: Option<i64>,
}

impl SnapshotSurvey {
    pub(super) fn new<'a>(wanted: impl Iterator<Item = &'a Witness>, known: Zxid) -> Self {
        Self { wanted: wanted.map(|witness| witness.zxid).collect(), known, ..Self::default() }
    }

    pub(super) fn has(&self, witness: &Witness) -> bool {
        self.found.contains(witness)
    }

    pub(super) fn witnesses(&self) -> Vec<Witness> {
        self.chosen.iter().map(|(_, witness)| witness.clone()).collect()
    }
}

impl SnapshotSink for SnapshotSurvey {
    fn session(&mut self, _: SessionId, _: i32) {}

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, path: &str, _: Option<&[u8]>, _: i64, stat: &StoredStat) -> Result<(), String> {
        self.znodes += 1;
        // Built-in znodes were created by no txn, and are the same everywhere.
        if stat.czxid <= 0 {
            return Ok(());
        }
        for (zxid, time_ms) in [(stat.czxid, stat.ctime), (stat.mzxid, stat.mtime)] {
            if Zxid(zxid) > self.known && self.first_news_ms.is_none_or(|first| time_ms < first) {
                self.first_news_ms = Some(time_ms);
            }
        }
        if stat.owner != 0 {
            return Ok(());
        }
        let zxid = Zxid(stat.czxid);
        let depth = path.bytes().filter(|byte| *byte == b'/').count();
        if self.wanted.contains(&zxid) {
            self.found.insert(Witness::new(path, zxid, stat.ctime));
        }
        let is_better = |(worst_depth, worst): &(usize, Witness)| (depth, zxid) < (*worst_depth, worst.zxid);
        if self.chosen.len() < SNAPSHOT_WITNESSES || self.chosen.last().is_some_and(is_better) {
            self.chosen.insert((depth, Witness::new(path, zxid, stat.ctime)));
            if self.chosen.len() > SNAPSHOT_WITNESSES {
                self.chosen.pop_last();
            }
        }
        Ok(())
    }
}

/// Identifies the file from which a snapshot was copied. A snapshot at the beginning of an epoch has no last txn to compare.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotSource {
    bytes: u64,
    tail: String,
}

impl SnapshotSource {
    /// Where the bytes begin that [`ends_with`](Self::ends_with) compares.
    #[must_use]
    pub const fn tail_offset(&self) -> u64 {
        self.bytes.saturating_sub(TAIL_BYTES as u64)
    }

    /// Whether `rest`, which is a file from [`tail_offset`](Self::tail_offset) on, is the end of this file.
    ///
    /// # Errors
    /// Those of `rest`.
    pub fn ends_with(&self, rest: impl Read) -> io::Result<bool> {
        let mut tail = Vec::new();
        rest.take(TAIL_BYTES as u64 + 1).read_to_end(&mut tail)?;
        Ok(hash(&[&tail]) == self.tail)
    }
}

/// Remembers the end of what is read through it.
pub(super) struct TailReader<R> {
    source: R,
    bytes: u64,
    tail: Vec<u8>,
}

impl<R: Read> TailReader<R> {
    pub(super) const fn new(source: R) -> Self {
        Self { source, bytes: 0, tail: Vec::new() }
    }

    pub(super) fn finish(mut self) -> io::Result<SnapshotSource> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(SnapshotSource { bytes: self.bytes, tail: hash(&[&self.tail]) })
    }
}

impl<R: Read> Read for TailReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(out)?;
        self.bytes += count as u64;
        self.tail.extend_from_slice(&out[count.saturating_sub(TAIL_BYTES)..count]);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
        Ok(count)
    }
}
