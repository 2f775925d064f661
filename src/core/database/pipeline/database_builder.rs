//! Builds a database from a snapshot and the txns of the log: at the start of a server, from a leader's snapshot, and for the
//! admin command `restore`.

use std::collections::BTreeMap;
use std::sync::Arc;

use tracing::warn;

use super::database::Database;
use super::digest_check::{DigestAuthor, DigestCheck, TreeVerdict};
use super::znode_loader::{NewZnodeLoader, SameThreadLoader, ZnodeLoader};
use crate::database::auth::AuthConfig;
use crate::database::session::TxnTimeline;
use crate::database::storage::snapshot_body::{SnapshotBodyFault, SnapshotSink};
use crate::database::tree::{StoredStat, Tree, TreeBuilder, TreeOptions};
use crate::time::SessionTimeout;
use crate::wire::ids::{SessionId, Zxid};
use crate::wire::proto::AclBytes;
use crate::wire::txn::{LogEntry, Txn};

/// Builds a database from a snapshot, and then from the txns of the log.
#[derive(Debug)]
pub struct DatabaseBuilder {
    options: TreeOptions,
    /// The tree of a snapshot that is not complete yet.
    tree_builder: TreeBuilder,
    loader: Box<dyn ZnodeLoader>,
    new_loader: NewZnodeLoader,
    tree: Option<Tree>,
    sessions: BTreeMap<SessionId, SessionTimeout>,
    timeline: TxnTimeline,
    last_zxid: Zxid,
    /// What the digests have said about the tree.
    pub digest_check: DigestCheck,
}

impl DatabaseBuilder {
    /// An empty database.
    #[must_use]
    pub fn new(options: TreeOptions) -> Self {
        Self::with_loader(options, SameThreadLoader::boxed)
    }

    /// An empty database that loads the znodes of a snapshot in another way.
    #[must_use]
    pub fn with_loader(options: TreeOptions, new_loader: NewZnodeLoader) -> Self {
        Self {
            options,
            tree_builder: TreeBuilder::new(options),
            loader: new_loader(),
            new_loader,
            tree: None,
            sessions: BTreeMap::new(),
            timeline: TxnTimeline::default(),
            last_zxid: Zxid::ZERO,
            digest_check: DigestCheck::default(),
        }
    }

    /// Starts again with an empty database, after a bad snapshot.
    pub fn reset(&mut self) {
        self.reset_with(self.new_loader);
    }

    /// Starts again with an empty database, and with another way to load znodes.
    pub fn reset_with(&mut self, new_loader: NewZnodeLoader) {
        *self = Self::with_loader(self.options, new_loader);
    }

    /// Ends the snapshot. The txns after `zxid` follow.
    pub fn snapshot_loaded(&mut self, zxid: Zxid) {
        let builder = std::mem::replace(&mut self.tree_builder, TreeBuilder::new(self.options));
        let (mut tree, unknown_acls) = builder.finish();
        tree.lacks_changes(zxid);
        if unknown_acls > 0 {
            warn!(
                znodes = unknown_acls,
                "the snapshot lacks the ACLs of some znodes; replaying the transaction log should restore them"
            );
        }
        self.tree = Some(tree);
        self.last_zxid = zxid;
    }

    /// The digest of the tree; `None` if digests are disabled.
    #[must_use]
    pub fn digest(&self) -> Option<u64> {
        if self.options.digest { self.tree.as_ref().map(Tree::digest) } else { None }
    }

    /// Applies a txn of the log. Without a snapshot it is applied to a new tree.
    pub fn apply(&mut self, entry: &LogEntry<'_>) {
        let tree = self.tree.get_or_insert_with(|| Tree::new(self.options));
        tree.apply(&entry.header, &entry.txn, &mut (), &mut Vec::new());
        self.timeline.note_session(entry);
        match entry.txn {
            Txn::CreateSession(timeout_ms) => {
                self.sessions.insert(entry.header.session, SessionTimeout(timeout_ms));
            }
            Txn::CloseSession(_) => {
                self.sessions.remove(&entry.header.session);
            }
            _ => {}
        }
        self.last_zxid = self.last_zxid.max(entry.header.zxid);
    }

    /// Compares the digest in a txn that was just applied.
    pub fn judge_txn(&mut self, entry: &LogEntry<'_>) -> TreeVerdict {
        let Some(tree) = &self.tree else { return TreeVerdict::Unverified };
        // A log does not say which kind of server has written a txn.
        self.digest_check.judge_txn(tree, entry, DigestAuthor::MaybeApache)
    }

    /// Compares the digest that a snapshot has for the present tree.
    pub fn judge_snapshot(&mut self, said: u64) -> TreeVerdict {
        self.tree.as_ref().map_or(TreeVerdict::Unverified, |tree| self.digest_check.judge_snapshot(tree, said))
    }

    /// The tree, once a snapshot or a txn is loaded.
    #[must_use]
    pub const fn tree(&self) -> Option<&Tree> {
        self.tree.as_ref()
    }

    /// The last txn that the database contains.
    #[must_use]
    pub const fn last_zxid(&self) -> Zxid {
        self.last_zxid
    }

    /// Ends all sessions. Their ephemeral znodes stay, until a server that takes writes finds them without an owner.
    pub fn forget_sessions(&mut self) {
        self.sessions.clear();
    }

    /// Raises the last zxid to `zxid`, if it is lower.
    pub fn advance_last_zxid(&mut self, zxid: Zxid) {
        if let Some(tree) = &mut self.tree {
            tree.lacks_changes(zxid);
        }
        self.last_zxid = self.last_zxid.max(zxid);
    }

    pub(super) fn into_parts(self) -> (Tree, BTreeMap<SessionId, SessionTimeout>, TxnTimeline) {
        (self.tree.unwrap_or_else(|| Tree::new(self.options)), self.sessions, self.timeline)
    }

    /// Returns the finished database.
    #[must_use]
    pub fn finish(self, auth: Arc<AuthConfig>) -> Database {
        let Self { last_zxid, digest_check, .. } = self;
        let (tree, sessions, timeline) = self.into_parts();
        let mut database = Database::new(tree, sessions, last_zxid, auth);
        database.digest_check = digest_check;
        database.timeline = timeline;
        database
    }
}

impl SnapshotSink for DatabaseBuilder {
    fn expect_bytes(&mut self, bytes: u64) {
        self.tree_builder.expect_bytes(bytes);
    }

    fn session(&mut self, id: SessionId, timeout_ms: i32) {
        self.sessions.insert(id, SessionTimeout(timeout_ms));
    }

    fn acl(&mut self, key: i64, acl: AclBytes<'_>) {
        self.tree_builder.acl(key, acl);
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) -> Result<(), String> {
        self.tree_builder.znode(path, data, acl_key, stat).map_err(|error| error.to_string())
    }

    fn znodes(&mut self, records: &[u8]) -> Result<(), (usize, SnapshotBodyFault)> {
        self.loader.add(&mut self.tree_builder, records).map_err(|reason| (0, SnapshotBodyFault::Refused(reason)))
    }

    fn end(&mut self) -> Result<(), String> {
        self.loader.end(&mut self.tree_builder)
    }
}
