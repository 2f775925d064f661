//! The database that a leader sends after SNAP: a copy of its records, and what zkd loads from it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use zkd_core::database::auth::AuthConfig;
use zkd_core::database::pipeline::DatabaseBuilder;
use zkd_core::database::storage::snapshot_body::{
    BodyProgress, SnapshotBodyReader, SnapshotSink, put_acl, put_count, put_session, put_terminator, put_znode,
};
use zkd_core::database::tree::{StoredStat, WalkProgress};
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::AclBytes;

/// The records of a database.
#[derive(Default)]
pub(crate) struct Body {
    sessions: Vec<(SessionId, i32)>,
    acls: Vec<(i64, Vec<u8>)>,
    nodes: Vec<(String, Node)>,
}

#[derive(Clone, PartialEq, Debug)]
struct Node {
    data: Option<Vec<u8>>,
    acl_key: i64,
    stat: StoredStat,
}

impl SnapshotSink for Body {
    fn session(&mut self, id: SessionId, timeout_ms: i32) {
        self.sessions.push((id, timeout_ms));
    }

    fn acl(&mut self, key: i64, acl: AclBytes<'_>) {
        self.acls.push((key, acl.as_bytes().to_vec()));
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) -> Result<(), String> {
        self.nodes.push((path.to_owned(), Node { data: data.map(<[u8]>::to_vec), acl_key, stat: *stat }));
        Ok(())
    }
}

impl Body {
    /// Reads a database from the beginning of `input`. Also returns its length.
    pub(crate) fn read(input: &[u8]) -> (Self, usize) {
        let mut body = Self::default();
        let (length, progress) = SnapshotBodyReader::new().read(input, &mut body).expect("a body");
        assert_eq!(progress, BodyProgress::Done);
        (body, length)
    }

    /// The records that zkd sends for a loaded database.
    pub(crate) fn of(load: DatabaseBuilder) -> Self {
        let mut database = load.finish(Arc::new(AuthConfig::default()));
        let mut bytes = Vec::new();
        let snapshot = database.begin_snapshot(&mut bytes).expect("no other snapshot is being written");
        while database.continue_snapshot(snapshot, 100, &mut bytes) != WalkProgress::Done {}
        Self::read(&bytes).0
    }

    /// Encodes the records in their original order.
    pub(crate) fn write(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_count(&mut out, self.sessions.len());
        self.sessions.iter().for_each(|(id, timeout_ms)| put_session(&mut out, *id, *timeout_ms));
        put_count(&mut out, self.acls.len());
        self.acls.iter().for_each(|(key, acl)| put_acl(&mut out, *key, AclBytes::decode(acl).expect("an ACL").1));
        for (path, node) in &self.nodes {
            put_znode(&mut out, path, node.data.as_deref(), node.acl_key, &node.stat);
        }
        put_terminator(&mut out);
        out
    }

    pub(crate) fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Calculates the digest from all znodes (storage.md 4).
    pub(crate) fn digest(&self) -> u64 {
        let covered = self.nodes.iter().filter(|(path, _)| !path.starts_with("/zookeeper/"));
        covered.map(|(path, node)| u64::from(node.digest(path))).fold(0, u64::wrapping_add)
    }

    /// The content without the keys of ACLs and without the order of records. Both depend on hash tables, and zkd's
    /// are different.
    pub(crate) fn meaning(&self) -> (BTreeMap<i64, i32>, BTreeMap<String, impl PartialEq + std::fmt::Debug + use<>>) {
        let acls: HashMap<_, _> = self.acls.iter().map(|(key, acl)| (*key, acl.clone())).collect();
        let sessions = self.sessions.iter().map(|(id, timeout_ms)| (id.0, *timeout_ms)).collect();
        let node = |(path, node): &(String, Node)| {
            let acl = acls.get(&node.acl_key).cloned();
            (path.clone(), (node.data.clone(), acl, node.stat))
        };
        (sessions, self.nodes.iter().map(node).collect())
    }
}

impl Node {
    fn digest(&self, path: &str) -> u32 {
        let mut sum = crc32fast::Hasher::new();
        let stat = &self.stat;
        sum.update(path.as_bytes());
        sum.update(self.data.as_deref().unwrap_or_default());
        for long in [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime] {
            sum.update(&long.to_be_bytes());
        }
        for int in [stat.version, stat.cversion, stat.aversion] {
            sum.update(&int.to_be_bytes());
        }
        sum.update(&stat.owner.to_be_bytes());
        sum.finalize()
    }
}
