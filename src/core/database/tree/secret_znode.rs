//! The znode with the session secret that zkd generates when it founds a database.
//!
//! In the tree, the secret reaches every member, backup and restore. It is protected like the shared settings: by
//! the same ACL, and by two levels. Lists, counts and Stats leave both znodes out, so that a new server looks like Apache's.

use super::settings_znode::is_sealed;
use super::{Tree, ZnodeRef};
use crate::wire::proto::Stat;

/// The paths of the generated secret.
#[derive(Clone, Copy, Debug)]
pub struct SecretZnode;

impl SecretZnode {
    /// The parent, which keeps clients of an Apache leader from deleting the znode.
    pub const PARENT: &'static str = "/zookeeper/sessionSecret";
    /// The znode, which has the ACL of the shared settings.
    pub const PATH: &'static str = "/zookeeper/sessionSecret/value";

    /// The generated secret, if the database has one. A znode with another ACL is an application's.
    #[must_use]
    pub fn secret_in(tree: &Tree) -> Option<&[u8]> {
        let znode = tree.find(Self::PATH)?;
        if is_sealed(znode) { znode.data() } else { None }
    }

    /// The txn that has stored it.
    pub(super) fn zxid_in(tree: &Tree) -> Option<i64> {
        Self::secret_in(tree)?;
        Some(tree.find(Self::PATH)?.stored_stat().czxid)
    }

    /// How many znodes of the tree are these.
    pub(super) fn count_in(tree: &Tree) -> usize {
        if Self::secret_in(tree).is_some() { 2 } else { 0 }
    }
}

impl ZnodeRef<'_> {
    /// This znode's `stat` as it would be without the generated secret.
    #[cold]
    pub(super) fn without_secret(self, stat: Stat) -> Stat {
        if !self.is_system_znode() {
            return stat;
        }
        let Some(stored_by) = SecretZnode::zxid_in(self.tree) else { return stat };
        let pzxid = if stat.pzxid == stored_by { 0 } else { stat.pzxid };
        Stat { num_children: stat.num_children - 1, cversion: stat.cversion.wrapping_sub(1), pzxid, ..stat }
    }
}

impl Tree {
    /// The number of znodes in reports: without those of the generated secret.
    #[must_use]
    pub fn reported_len(&self) -> usize {
        self.len() - SecretZnode::count_in(self)
    }
}
