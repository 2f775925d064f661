//! Applies txns to the tree (storage.md 5; semantics.md 1.3). A single txn can fail only while a log is replayed over a fuzzy
//! snapshot. Such an error is ignored, as replay requires.

use super::quota::{QUOTA_LIMITS, QUOTA_STATS, QuotaUsage, Quotas};
use super::znode_table::ZnodeId;
use super::{PathBuffer, StoredStat, Tree, ZnodeOwner};
use crate::wire::path;
use crate::wire::proto::{AclBytes, OpCode, Stat, StoredAcl};
use crate::wire::txn::{CreateKind, CreateTxn, SetAclTxn, SetDataTxn, Txn, TxnHeader};

/// A change that a txn has made to the tree.
#[derive(Clone, Copy, Debug)]
pub enum TreeChange<'a> {
    /// A znode was created.
    Created {
        /// Its path.
        path: &'a str,
        /// Bytes of its data.
        length: usize,
        /// Whether it has a TTL.
        has_ttl: bool,
        /// Its ACL.
        acl: StoredAcl<'a>,
        /// Its parent's path.
        parent: &'a str,
        /// Its parent's ACL.
        parent_acl: StoredAcl<'a>,
    },
    /// A znode was deleted.
    Deleted {
        /// Its path.
        path: &'a str,
        /// Whether it had a TTL.
        had_ttl: bool,
        /// Its ACL.
        acl: StoredAcl<'a>,
        /// Its parent's path.
        parent: &'a str,
        /// Its parent's ACL.
        parent_acl: StoredAcl<'a>,
    },
    /// The data of a znode has changed.
    DataChanged {
        /// Its path.
        path: &'a str,
        /// The length of the new data in bytes.
        length: usize,
        /// Its ACL.
        acl: StoredAcl<'a>,
    },
}

/// Is notified of every change as it happens, before any client can read it.
pub trait ChangeListener {
    /// Called for one change.
    fn on_change(&mut self, change: TreeChange<'_>);
}

/// Ignores all changes: the log is being replayed.
impl ChangeListener for () {
    fn on_change(&mut self, _: TreeChange<'_>) {}
}

impl Tree {
    /// Applies one txn. Appends the Stat that its znode has afterwards; for a multi, one for each part. `None` if the
    /// znode is deleted or does not exist, or if the txn is not about a znode.
    pub fn apply(
        &mut self,
        header: &TxnHeader,
        txn: &Txn<'_>,
        listener: &mut impl ChangeListener,
        stats: &mut Vec<Option<Stat>>,
    ) {
        match txn {
            Txn::Multi(txns) if txns.iter().any(|(op, _)| *op == OpCode::ERROR) => {}
            Txn::Multi(txns) => stats.extend(txns.iter().map(|(_, txn)| self.apply_one(header, txn, listener))),
            txn => stats.push(self.apply_one(header, txn, listener)),
        }
    }

    fn apply_one(&mut self, header: &TxnHeader, txn: &Txn<'_>, listener: &mut impl ChangeListener) -> Option<Stat> {
        match txn {
            Txn::Create(create) => self.apply_create(header, create, listener),
            Txn::Delete(path) => {
                self.apply_delete(header, path, listener);
                None
            }
            Txn::SetData(set_data) => self.apply_set_data(header, set_data, listener),
            Txn::SetAcl(set_acl) => self.apply_set_acl(set_acl),
            Txn::CloseSession(paths) => {
                for path in paths.iter().flatten() {
                    self.apply_delete(header, path, listener);
                }
                self.delete_ephemerals(header, listener);
                None
            }
            // The decoder refuses a multi inside a multi.
            Txn::Check(..) | Txn::Multi(_) | Txn::CreateSession(_) | Txn::Error(_) => None,
        }
    }

    fn apply_create(
        &mut self,
        header: &TxnHeader,
        create: &CreateTxn<'_>,
        listener: &mut impl ChangeListener,
    ) -> Option<Stat> {
        let path = &*create.path;
        let (parent_path, name) = path::split(path)?;
        let parent = self.nodes.find(parent_path)?;
        if let Some(id) = self.nodes.child(parent, name) {
            // This happens only in the fuzzy range of a snapshot: the znode is newer than the txn. Its ACL can be
            // missing in the snapshot, so it is set.
            self.set_acl(path, id, create.acl, None);
            self.recent.lack(header.zxid);
            self.raise_parent(header, parent_path, parent, create.parent_cversion);
            return Some(self.stat(id));
        }
        let owner = match create.kind {
            CreateKind::Persistent => ZnodeOwner::Nobody,
            CreateKind::Ephemeral => ZnodeOwner::Session(header.session),
            CreateKind::Container => ZnodeOwner::Container,
            CreateKind::Ttl(ttl_ms) => ZnodeOwner::Ttl(ttl_ms),
        };
        let stat = StoredStat { owner: owner.to_stored(), ..StoredStat::at_creation(header.zxid.0, header.time_ms) };
        let acl = self.acls.add(create.acl);
        self.raise_parent(header, parent_path, parent, create.parent_cversion);
        let id = self.attach_below(parent, name, path, create.data, &stat, acl);
        self.preserve_absence(id);
        self.recent.written(header.zxid, id);
        // The client gets the Stat as it is now. If the znode is the usage of a quota, its data is written again below.
        let stat = self.stat(id);
        let length = create.data.map_or(0, <[u8]>::len);
        self.account(path, 1, length as i64);
        if let Some(subject) = Quotas::subject(path, QUOTA_LIMITS) {
            self.register_quota(subject);
        } else if let Some(subject) = Quotas::subject(path, QUOTA_STATS) {
            self.refresh_quota(subject);
        }
        listener.on_change(TreeChange::Created {
            path,
            length,
            has_ttl: matches!(owner, ZnodeOwner::Ttl(_)),
            acl: self.acls.with_summary(acl),
            parent: parent_path,
            parent_acl: self.acls.with_summary(self.nodes.get(parent).acl),
        });
        Some(stat)
    }

    /// Raises the counters of the parent. Never lowers them: a fuzzy snapshot can have higher ones already.
    fn raise_parent(&mut self, header: &TxnHeader, path: &str, id: ZnodeId, cversion: i32) {
        let stored = self.nodes.stat(id).cversion;
        let cversion = if cversion == -1 { stored.wrapping_add(1) } else { cversion };
        if cversion > stored {
            self.change(path, id, |nodes| {
                nodes.update(id, |parent| (parent.cversion, parent.pzxid) = (cversion, header.zxid.0));
            });
        }
    }

    /// Deletes the ephemerals of the txn's session.
    fn delete_ephemerals(&mut self, header: &TxnHeader, listener: &mut impl ChangeListener) {
        // One path at a time: together they can take a third of the tree's memory.
        let mut buffer = PathBuffer::default();
        for id in self.ephemerals.remove(&header.session).into_iter().flatten() {
            if !self.nodes.is_alive(id) {
                continue;
            }
            let (parent, path) = (self.nodes.get(id).parent(), buffer.path_in(&self.nodes, id));
            let Some((parent_path, _)) = path::split(path) else { continue };
            self.raise_pzxid(header, parent_path, parent);
            self.delete_znode(header, (parent_path, parent), (path, id), listener);
        }
    }

    fn apply_delete(&mut self, header: &TxnHeader, path: &str, listener: &mut impl ChangeListener) {
        let Some((parent_path, name)) = path::split(path) else { return };
        let Some(parent) = self.nodes.find(parent_path) else { return };
        self.raise_pzxid(header, parent_path, parent);
        match self.nodes.child(parent, name) {
            Some(id) => self.delete_znode(header, (parent_path, parent), (path, id), listener),
            None => self.recent.lack(header.zxid),
        }
    }

    fn raise_pzxid(&mut self, header: &TxnHeader, parent_path: &str, parent: ZnodeId) {
        if self.nodes.stat(parent).pzxid < header.zxid.0 {
            self.change(parent_path, parent, |nodes| nodes.update(parent, |parent| parent.pzxid = header.zxid.0));
        }
    }

    fn delete_znode(
        &mut self,
        header: &TxnHeader,
        (parent_path, parent): (&str, ZnodeId),
        (path, id): (&str, ZnodeId),
        listener: &mut impl ChangeListener,
    ) {
        let acl = self.nodes.get(id).acl;
        self.acls.add_reference(acl);
        let length = self.nodes.get(id).data_length() as i64;
        let had_ttl = matches!(self.owner(id), ZnodeOwner::Ttl(_));
        self.detach(path, id);
        self.recent.deleted(header.zxid, path, self.acls.with_summary(acl));
        if let Some(subject) = Quotas::subject(path, QUOTA_LIMITS) {
            self.quotas.unregister(subject);
        }
        self.account(path, -1, -length);
        listener.on_change(TreeChange::Deleted {
            path,
            had_ttl,
            acl: self.acls.with_summary(acl),
            parent: parent_path,
            parent_acl: self.acls.with_summary(self.nodes.get(parent).acl),
        });
        self.acls.remove_reference(acl);
    }

    fn apply_set_data(
        &mut self,
        header: &TxnHeader,
        set_data: &SetDataTxn<'_>,
        listener: &mut impl ChangeListener,
    ) -> Option<Stat> {
        let path = &*set_data.path;
        let id = self.nodes.find(path)?;
        let before = self.nodes.get(id).data_length();
        self.change(path, id, |nodes| {
            nodes.set_data(id, set_data.data);
            nodes.update(id, |stat| {
                (stat.version, stat.mzxid, stat.mtime) = (set_data.version, header.zxid.0, header.time_ms);
            });
        });
        self.recent.written(header.zxid, id);
        let after = set_data.data.map_or(0, <[u8]>::len);
        self.bytes = self.bytes + after as u64 - before as u64;
        self.account(path, 0, after as i64 - before as i64);
        listener.on_change(TreeChange::DataChanged {
            path,
            length: after,
            acl: self.acls.with_summary(self.nodes.get(id).acl),
        });
        Some(self.stat(id))
    }

    fn apply_set_acl(&mut self, set_acl: &SetAclTxn<'_>) -> Option<Stat> {
        let id = self.nodes.find(&set_acl.path)?;
        self.set_acl(&set_acl.path, id, set_acl.acl, Some(set_acl.version));
        Some(self.stat(id))
    }

    fn set_acl(&mut self, path: &str, id: ZnodeId, acl: AclBytes<'_>, version: Option<i32>) {
        let new = self.acls.add(acl);
        let old = self.nodes.get(id).acl;
        self.change(path, id, |nodes| {
            nodes.set_acl(id, new);
            if let Some(version) = version {
                nodes.update(id, |stat| stat.aversion = version);
            }
        });
        self.acls.remove_reference(old);
    }

    /// Adds a change to the usage of the nearest quota above `path`, and writes the new usage into its znode.
    fn account(&mut self, path: &str, count: i64, bytes: i64) {
        let Some(subject) = self.quotas.subject_of(path) else { return };
        if let Some(usage) = self.quotas.add(subject, count, bytes) {
            self.write_usage(subject, usage);
        }
    }

    fn register_quota(&mut self, subject: &str) {
        let usage = self.measure(subject);
        self.quotas.register(subject, usage);
        self.write_usage(subject, usage);
    }

    fn refresh_quota(&mut self, subject: &str) {
        let usage = self.measure(subject);
        if self.quotas.usage(subject).is_some() {
            self.quotas.register(subject, usage);
        }
        self.write_usage(subject, usage);
    }

    /// Registers all quotas of a tree that was loaded from a snapshot.
    pub(super) fn register_all_quotas(&mut self) {
        let Some(root) = self.nodes.find(path::QUOTA_ROOT) else { return };
        let paths: Vec<_> = self
            .nodes
            .subtree(root)
            .filter(|&id| self.nodes.get(id).name() == QUOTA_LIMITS)
            .map(|id| self.nodes.path(id))
            .collect();
        for path in paths {
            if let Some(subject) = Quotas::subject(&path, QUOTA_LIMITS) {
                self.register_quota(subject);
            }
        }
    }

    fn measure(&self, subject: &str) -> QuotaUsage {
        let Some(id) = self.nodes.find(subject) else { return QuotaUsage::default() };
        self.nodes.subtree(id).fold(QuotaUsage::default(), |usage, id| QuotaUsage {
            count: usage.count + 1,
            bytes: usage.bytes + self.nodes.get(id).data_length() as i64,
        })
    }

    /// Writes the usage into its znode. The Stat of that znode does not change.
    fn write_usage(&mut self, subject: &str, usage: QuotaUsage) {
        let Some(id) = self.nodes.find(&Quotas::znode(subject, QUOTA_STATS)) else { return };
        self.preserve(id);
        let before = self.nodes.get(id).data_length() as u64;
        self.nodes.set_data(id, Some(usage.to_text().as_bytes()));
        self.bytes = self.bytes + self.nodes.get(id).data_length() as u64 - before;
    }
}
