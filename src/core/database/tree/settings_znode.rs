//! The znode with the ensemble's shared settings, and the proof that no application has written it.
//!
//! That proof is its ACL, the seal. Apache and earlier releases refuse this ACL from everybody, and zkd accepts it only from an
//! operator's action. Anybody may delete a child of `/zookeeper` unless it has children, so there are two levels. No list of
//! children names them, so tools that walk the whole tree do not meet them.

use std::borrow::Cow;

use super::{SecretZnode, Tree, ZnodeRef};
use crate::wire::ids::Zxid;
use crate::wire::proto::{Acl, Perms};

/// The shared settings as they are stored.
#[derive(Clone, Copy, Default)]
pub struct SettingsZnode<'a> {
    /// Their text.
    pub data: &'a [u8],
    /// The parent's data, if the same txn has written them: the history of the protections.
    pub history: &'a [u8],
    /// The txn that has written it.
    pub zxid: Zxid,
    /// When that was, ms since 1970.
    pub time_ms: i64,
    /// The txn that has created the znode. A repair creates it again.
    pub created: Zxid,
    /// When that was, ms since 1970.
    pub created_ms: i64,
    /// The version of the data.
    pub version: i32,
    /// False if the ACL was changed or the znode deleted, which a leader with Apache or zkd 0.3.0 lets the superuser do.
    pub is_sealed: bool,
}

pub(super) fn is_sealed(znode: ZnodeRef<'_>) -> bool {
    znode.acl().iter().map(|(_, entry)| entry).eq([SettingsZnode::ACL])
}

impl<'a> SettingsZnode<'a> {
    /// The parent, which has the same ACL.
    pub const PARENT: &'static str = "/zookeeper/settings";
    /// The znode.
    pub const PATH: &'static str = "/zookeeper/settings/values";
    /// The only entry of its ACL.
    pub const ACL: Acl<'static> =
        Acl { perms: Perms::ALL, scheme: Some(Cow::Borrowed("super")), id: Some(Cow::Borrowed("settings")) };

    /// `None` if there are no settings. A znode that was created with another ACL is an application's.
    #[must_use]
    pub fn find(tree: &'a Tree) -> Option<Self> {
        let parent = tree.find(Self::PARENT)?;
        let Some(znode) = tree.find(Self::PATH).filter(|znode| is_sealed(*znode) || znode.stored_stat().aversion != 0)
        else {
            return is_sealed(parent).then(|| Self { zxid: Zxid(parent.stored_stat().pzxid), ..Self::default() });
        };
        let (stat, data) = (znode.stored_stat(), znode.data().unwrap_or_default());
        Some(Self {
            data,
            history: parent.data().filter(|_| parent.stored_stat().mzxid == stat.mzxid).unwrap_or_default(),
            zxid: Zxid(stat.mzxid),
            time_ms: stat.mtime,
            created: Zxid(stat.czxid),
            created_ms: stat.ctime,
            version: stat.version,
            is_sealed: is_sealed(znode),
        })
    }

    /// The txn that has written the settings, or zero.
    #[must_use]
    pub fn zxid_in(tree: &'a Tree) -> Zxid {
        Self::find(tree).unwrap_or_default().zxid
    }
}

impl<'a> ZnodeRef<'a> {
    /// Whether this is `/zookeeper`.
    #[inline]
    pub(super) fn is_system_znode(self) -> bool {
        self.tree.nodes.get(self.id()).name_bytes() == b"zookeeper" && self.path() == "/zookeeper"
    }

    /// The names of the children that clients do not find in a list.
    #[inline]
    pub(super) fn unlisted_children(self) -> &'static [&'static str] {
        if !self.is_system_znode() {
            return &[];
        }
        match (SettingsZnode::find(self.tree), SecretZnode::secret_in(self.tree)) {
            (Some(_), Some(_)) => &["settings", "sessionSecret"],
            (Some(_), None) => &["settings"],
            (None, Some(_)) => &["sessionSecret"],
            (None, None) => &[],
        }
    }

    /// The children that clients find in a list, with their names, in any order.
    pub fn listed_znodes(self) -> impl Iterator<Item = (&'a str, Self)> {
        let unlisted = self.unlisted_children();
        self.child_znodes().filter(move |(name, _)| !unlisted.contains(name))
    }
}
