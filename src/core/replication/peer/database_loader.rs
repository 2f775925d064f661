//! Loads the database from disk, and checks its digests.

use std::sync::Arc;

use bytes::Bytes;

use super::ReloadedDatabase;
use crate::database::auth::AuthConfig;
use crate::database::pipeline::{Database, DatabaseBuilder, NewZnodeLoader, TreeVerdict};
use crate::database::storage::Durable;
use crate::database::storage::recovery::RecoveryTarget;
use crate::database::storage::snapshot::Trailer;
use crate::database::storage::snapshot_body::{SnapshotBodyFault, SnapshotSink};
use crate::database::tree::{StoredStat, TreeOptions};
use crate::replication::zab::{History, LoggedTxn};
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::AclBytes;
use crate::wire::txn::{LogEntry, TxnDigest};

/// The digest that a fuzzy snapshot's tree must have once the txns up to `zxid` are replayed.
#[derive(Clone, Copy, Debug)]
struct ExpectedDigest {
    zxid: Zxid,
    tree: u64,
}

/// The database while recovery loads it from a snapshot and the log.
pub struct DatabaseLoader {
    /// Called when a snapshot has been read, for those who measure the time.
    pub(crate) after_snapshot: Option<Box<dyn Fn() + Send>>,
    database: DatabaseBuilder,
    /// The snapshot's digest, until replay reaches its zxid.
    expected: Option<ExpectedDigest>,
    /// Whether the snapshot's own digest differs from the tree's. An Apache server may have written it in the middle of a txn.
    /// Then the next txn corrects the tree.
    snapshot_differs: bool,
    compared: u64,
    mismatches: u64,
    /// The first digest that differs, of those after the last one that matches.
    differs_since: Option<Zxid>,
    /// The last txns, for learners.
    history: History,
    history_txns: usize,
}

/// The result of comparing the digests on disk with the tree's.
#[derive(Clone, Copy, Debug)]
pub struct DigestCounts {
    /// How many digests were compared.
    pub compared: u64,
    /// How many digests differ.
    pub mismatches: u64,
}

impl DatabaseLoader {
    /// An empty database. Of the txns that are replayed, the last `history_txns` are kept for learners.
    #[must_use]
    pub fn new(options: TreeOptions, history_txns: usize) -> Self {
        Self {
            after_snapshot: None,
            database: DatabaseBuilder::new(options),
            expected: None,
            snapshot_differs: false,
            compared: 0,
            mismatches: 0,
            differs_since: None,
            history: History::new(history_txns),
            history_txns,
        }
    }

    /// Limits the size of the txns that are kept for learners.
    #[must_use]
    pub fn keep_at_most(self, bytes: usize) -> Self {
        Self { history: self.history.keep_at_most(bytes), ..self }
    }

    /// Selects how the znodes of a snapshot are loaded. It must be called before anything is loaded.
    pub fn load_with(&mut self, new_loader: NewZnodeLoader) {
        self.database.reset_with(new_loader);
    }

    /// Returns the database for a server that starts, and the last txns.
    #[must_use]
    pub fn finish(self, auth: Arc<AuthConfig>) -> (Database, Vec<LoggedTxn>) {
        (self.database.finish(auth), self.history.into_txns())
    }

    /// How many digests on disk were compared with the tree's, and how many of them differ.
    #[must_use]
    pub fn digests(&self) -> DigestCounts {
        DigestCounts { compared: self.compared, mismatches: self.mismatches + u64::from(self.snapshot_differs) }
    }

    /// Whether the tree, as it is in the end, contradicts its files.
    #[must_use]
    pub fn fails_digests(&self) -> bool {
        self.database.digest_check.verdict() == TreeVerdict::Differs
    }

    /// If the tree [fails its digests](Self::fails_digests): the txn or snapshot with which that begins.
    pub(crate) fn differs_since(&self) -> Option<Zxid> {
        self.fails_digests().then(|| self.differs_since.unwrap_or_default())
    }

    /// Returns the database that replaces a server's, after its log was truncated.
    #[must_use]
    pub fn into_reloaded(self, durable: Durable) -> ReloadedDatabase {
        ReloadedDatabase { load: self.database, history: self.history.into_txns(), durable }
    }

    /// Compares the digest of a snapshot.
    fn compare_snapshot(&mut self, zxid: Zxid, said: u64) {
        let verdict = self.database.judge_snapshot(said);
        self.compared += u64::from(verdict != TreeVerdict::Unverified);
        self.snapshot_differs = verdict == TreeVerdict::Differs;
        self.note_verdict(zxid, verdict);
    }

    /// Compares the digest of a txn.
    fn compare(&mut self, entry: &LogEntry<'_>) {
        let verdict = self.database.judge_txn(entry);
        if verdict == TreeVerdict::Unverified {
            return;
        }
        self.snapshot_differs = false;
        self.compared += 1;
        self.mismatches += u64::from(verdict == TreeVerdict::Differs);
        self.note_verdict(entry.header.zxid, verdict);
    }

    fn note_verdict(&mut self, zxid: Zxid, verdict: TreeVerdict) {
        let since = self.differs_since.unwrap_or(zxid);
        self.differs_since = (verdict == TreeVerdict::Differs).then_some(since);
    }
}

impl SnapshotSink for DatabaseLoader {
    fn expect_bytes(&mut self, bytes: u64) {
        self.database.expect_bytes(bytes);
    }

    fn session(&mut self, id: SessionId, timeout_ms: i32) {
        self.database.session(id, timeout_ms);
    }

    fn acl(&mut self, key: i64, acl: AclBytes<'_>) {
        self.database.acl(key, acl);
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) -> Result<(), String> {
        self.database.znode(path, data, acl_key, stat)
    }

    fn znodes(&mut self, records: &[u8]) -> Result<(), (usize, SnapshotBodyFault)> {
        self.database.znodes(records)
    }

    fn end(&mut self) -> Result<(), String> {
        self.database.end()
    }
}

impl RecoveryTarget for DatabaseLoader {
    fn reset(&mut self) {
        self.database.reset();
        self.expected = None;
        self.snapshot_differs = false;
        self.compared = 0;
        self.mismatches = 0;
        self.differs_since = None;
        self.history.clear();
    }

    fn is_untouched(&self) -> bool {
        self.database.tree().is_some_and(|tree| tree.is_untouched())
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, trailer: &Trailer) {
        if let Some(after_snapshot) = &self.after_snapshot {
            after_snapshot();
        }
        self.database.snapshot_loaded(zxid);
        let digest = trailer.digest.filter(|digest| digest.version == TxnDigest::VERSION);
        let is_fuzzy = match digest.map(|digest| (digest.zxid, digest.tree)) {
            // An Apache server writes its first snapshot before the tree is complete, so that digest means nothing. Later
            // snapshots without a digest hold a tree that a leader has sent, which may be fuzzy.
            Some((Zxid::ZERO, _)) => zxid != Zxid::ZERO,
            Some((at, tree)) if at == zxid => {
                self.compare_snapshot(zxid, tree);
                false
            }
            // The tree has this digest once the txns up to `at` are replayed.
            Some((at, tree)) if at > zxid => {
                self.expected = Some(ExpectedDigest { zxid: at, tree });
                true
            }
            Some(_) => false,
            None => true,
        };
        self.database.digest_check.set_fuzzy(is_fuzzy);
    }

    fn apply(&mut self, entry: &LogEntry<'_>, body: &[u8]) -> Result<(), String> {
        self.database.apply(entry);
        let zxid = entry.header.zxid;
        if self.history_txns > 0 {
            self.history.push(zxid, Bytes::copy_from_slice(body));
        }
        if let Some(expected) = self.expected {
            if zxid < expected.zxid {
                return Ok(());
            }
            self.expected = None;
            self.database.digest_check.set_fuzzy(false);
            if zxid == expected.zxid {
                self.compare_snapshot(zxid, expected.tree);
                return Ok(());
            }
        }
        self.compare(entry);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::storage::snapshot::SnapshotDigest;
    use crate::wire::ids::SessionId;
    use crate::wire::proto::{OPEN_ACL, OpCode};
    use crate::wire::txn::{CreateKind, CreateTxn, Txn, TxnHeader};

    fn entry(zxid: i64, digest: u64) -> LogEntry<'static> {
        let header =
            TxnHeader { session: SessionId(1), cxid: 0, zxid: Zxid(zxid), time_ms: 0, op: OpCode::CREATE_SESSION };
        LogEntry { header, txn: Txn::CreateSession(1000), digest: Some(TxnDigest::new(digest)) }
    }

    #[test]
    fn a_tree_passes_with_the_digest_of_a_jvm_without_a_locale() {
        let tree_with = |name: &str, said: u64| {
            let mut loading = DatabaseLoader::new(TreeOptions::default(), 0);
            loading.snapshot_loaded(Zxid::ZERO, &Trailer { digest: Some(SnapshotDigest::UNKNOWN), last_zxid: None });
            let kind = CreateKind::Persistent;
            let create = CreateTxn { path: name.into(), data: None, acl: OPEN_ACL, kind, parent_cversion: -1 };
            loading.apply(&LogEntry { txn: Txn::Create(create), ..entry(1, said) }, &[]).expect("a txn");
            loading
        };
        let in_ascii = tree_with("/caf?", 0).database.digest().expect("digests are on");
        assert!(!tree_with("/café", in_ascii).fails_digests());
        assert!(tree_with("/café", in_ascii + 1).fails_digests());
    }

    #[test]
    fn a_fuzzy_tree_is_compared_from_its_first_equal_digest_on() {
        for (name, digest, exact) in [
            (Zxid::ZERO, Some(SnapshotDigest::UNKNOWN), true),
            (Zxid(5), Some(SnapshotDigest::UNKNOWN), false),
            (Zxid(5), None, false),
        ] {
            let mut loading = DatabaseLoader::new(TreeOptions::default(), 0);
            loading.snapshot_loaded(name, &Trailer { digest, last_zxid: Some(name) });
            let own = loading.database.digest().expect("digests are on");
            loading.apply(&entry(6, own + 1), &[]).expect("a txn");
            let DigestCounts { compared, mismatches } = loading.digests();
            assert_eq!((compared, mismatches), if exact { (1, 1) } else { (0, 0) }, "{name:?} {digest:?}");
            assert_eq!(loading.database.digest_check.is_fuzzy(), !exact);
            loading.apply(&entry(7, own), &[]).expect("a txn");
            loading.apply(&entry(8, own + 1), &[]).expect("a txn");
            let DigestCounts { compared, mismatches } = loading.digests();
            assert_eq!((compared, mismatches), if exact { (3, 2) } else { (2, 1) }, "{name:?} {digest:?}");
            assert!(!loading.database.digest_check.is_fuzzy());
        }
    }
}
