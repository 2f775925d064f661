//! Writes the initial files of servers. Each txn of such a history creates a znode whose name has the txn's epoch and
//! counter: 0x200000003 creates `/2.3`.

use std::sync::Arc;

use zkd_core::config::Compression;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::epochs::{EpochFile, write_epoch};
use zkd_core::database::storage::recovery::RecoveryTarget;
use zkd_core::database::storage::snapshot::{SnapshotDigest, Trailer};
use zkd_core::database::storage::snapshot_files::{SnapshotFile, write_snapshot};
use zkd_core::database::tree::{TreeOptions, TtlEncoding};
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::replication::zab::{EnsembleRecord, EpochStart, LoggedTxn};
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{OPEN_ACL, OpCode};
use zkd_core::wire::txn::{CreateKind, CreateTxn, LogEntry, Txn, TxnDigest, TxnHeader};

use super::support::disk::SimDisk;
use super::support::log_writer::{LogFiles, LogWriter, Started};
use super::support::storage::encode_database;

pub(crate) const TREE: TreeOptions = TreeOptions { hash_seed: 7, ttl_encoding: TtlEncoding::None, digest: true };

/// Parses a zxid.
pub(crate) fn zxid(text: &str) -> Zxid {
    let digits = text.strip_prefix("0x").unwrap_or_else(|| panic!("{text:?} is no zxid"));
    Zxid(i64::from_str_radix(digits, 16).unwrap_or_else(|_| panic!("{text:?} is no zxid")))
}

/// Parses a list of txns. `0x100000005` means all txns of this epoch up to this one, and `0x100000003-0x100000005`
/// means these three. Commas separate several epochs. `0` means none.
pub(crate) fn zxids(text: &str) -> Vec<Zxid> {
    let mut all = Vec::new();
    for part in text.split(',').filter(|part| *part != "0") {
        let (first, last) = match part.split_once('-') {
            Some((first, last)) => (zxid(first), zxid(last)),
            None => (Zxid(zxid(part).0 & !0xffff_ffff | 1), zxid(part)),
        };
        all.extend((first.0..=last.0).map(Zxid));
    }
    all
}

/// A txn that creates a znode.
pub(crate) fn create(zxid: Zxid, path: &str, data: &str) -> LoggedTxn {
    let create = CreateTxn {
        path: path.into(),
        data: Some(data.as_bytes()),
        acl: OPEN_ACL,
        kind: CreateKind::Persistent,
        parent_cversion: -1,
    };
    let header = TxnHeader { session: SessionId::NONE, cxid: 0, zxid, time_ms: 0, op: create.op() };
    let mut body = Vec::new();
    LogEntry { header, txn: Txn::Create(create), digest: None }.encode(&mut body);
    (zxid, body.into())
}

/// The usual txn of this zxid, with a digest that no tree has.
pub(crate) fn txn_with_wrong_digest(zxid: Zxid) -> LoggedTxn {
    let (_, usual) = txn(zxid);
    let mut entry = LogEntry::decode(&usual).expect("a txn");
    entry.digest = Some(TxnDigest { version: TxnDigest::VERSION, tree: 1 });
    let mut body = Vec::new();
    entry.encode(&mut body);
    (zxid, body.into())
}

/// A txn that creates a session with a timeout of 10 s.
pub(crate) fn create_session(zxid: Zxid, session: SessionId) -> LoggedTxn {
    let header = TxnHeader { session, cxid: 0, zxid, time_ms: 0, op: OpCode::CREATE_SESSION };
    let mut body = Vec::new();
    LogEntry { header, txn: Txn::CreateSession(10_000), digest: None }.encode(&mut body);
    (zxid, body.into())
}

pub(crate) fn txn(zxid: Zxid) -> LoggedTxn {
    create(zxid, &format!("/{}.{}", zxid.epoch(), zxid.counter()), "")
}

/// A database after these txns.
pub(crate) fn database(txns: &[Zxid]) -> Database {
    let mut loading = DatabaseLoader::new(TREE, 0);
    loading.reset();
    for zxid in txns {
        let (_, body) = txn(*zxid);
        loading.apply(&LogEntry::decode(&body).expect("a txn"), &body).expect("a txn that fits");
    }
    loading.finish(Arc::new(AuthConfig::default())).0
}

/// Writes a snapshot that includes the txns `before`, and a log with the txns `logged`.
pub(crate) fn write(disk: &SimDisk, snapshot: Zxid, before: &[Zxid], logged: &[Zxid]) {
    let mut database = database(before);
    let digest = database.snapshot_digest().map(|digest| SnapshotDigest { zxid: snapshot, ..digest });
    let body = encode_database(&mut database);
    let file = SnapshotFile::new(snapshot, Compression::Plain);
    let trailer = Trailer { digest, last_zxid: Some(snapshot) };
    write_snapshot(disk, &file, &mut |out| out.write_body(&body).map(|()| trailer)).expect("a disk that works");
    let mut log = LogWriter::new(LogFiles::Exact);
    log.append(logged.iter().map(|zxid| txn(*zxid)).collect());
    while let Started::Flushing = log.start(disk).expect("a disk that works") {
        log.flushed(disk).expect("a disk that works");
    }
}

/// Writes the epoch files of a member.
pub(crate) fn write_epochs(disk: &SimDisk, accepted: i32, current: i32) {
    for (file, epoch) in [(EpochFile::Accepted, accepted), (EpochFile::Current, current)] {
        write_epoch(disk, file, epoch).expect("a disk that works");
    }
}

/// Writes the record of a member whose history is `txns`. Each epoch has the same mark on all members.
pub(crate) fn write_record(disk: &SimDisk, txns: impl IntoIterator<Item = Zxid>) {
    let (mut record, mut after) = (EnsembleRecord::default(), Zxid::ZERO);
    for zxid in txns {
        if zxid.epoch() > after.epoch() {
            record.epochs.begin(EpochStart { epoch: zxid.epoch(), after, mark: zxid.epoch().unsigned_abs().into() });
        }
        after = after.max(zxid);
    }
    record.save(disk).expect("a disk that works");
}
