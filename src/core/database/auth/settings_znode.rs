//! The znode with the ensemble's shared settings, and the proof that no application has written it.
//!
//! That proof is its ACL. Apache and earlier releases refuse this ACL from everybody, and zkd accepts it only from the superuser.
//! All of them enforce it. Anybody may delete a child of `/zookeeper` unless it has children, so there are two levels.

use std::borrow::Cow;

use super::SUPER;
use crate::database::tree::Tree;
use crate::wire::ids::Zxid;
use crate::wire::proto::{Acl, Perms};

/// The shared settings as they are stored.
#[derive(Clone, Copy, Default)]
pub struct SettingsZnode<'a> {
    /// Their text.
    pub data: &'a [u8],
    /// The txn that has written it.
    pub zxid: Zxid,
    /// The version of the data.
    pub version: i32,
}

impl<'a> SettingsZnode<'a> {
    /// The parent, which has the same ACL.
    pub const PARENT: &'static str = "/zookeeper/settings";
    /// The znode.
    pub const PATH: &'static str = "/zookeeper/settings/values";
    /// The only entry of its ACL.
    pub const ACL: Acl<'static> =
        Acl { perms: Perms::ALL, scheme: Some(Cow::Borrowed(SUPER)), id: Some(Cow::Borrowed("settings")) };

    /// `None` if there is no such znode, or if it has another ACL.
    #[must_use]
    pub fn find(tree: &'a Tree) -> Option<Self> {
        let znode = tree.find(Self::PATH).filter(|znode| znode.acl().iter().map(|(_, entry)| entry).eq([Self::ACL]))?;
        let stat = znode.stored_stat();
        Some(Self { data: znode.data().unwrap_or_default(), zxid: Zxid(stat.mzxid), version: stat.version })
    }
}
