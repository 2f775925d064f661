//! How ClickHouse Keeper differs from ZooKeeper for export and import. The source is `src/Coordination` of ClickHouse.

use zkd_client::Client;
use zkd_client::tree::{TreeWalk, ZnodeReader};
use zkd_core::wire::path::NEXT_SEQUENCE_MAX;
use zkd_core::wire::proto::Stat;

use super::format::Counters;
use super::{SYSTEM_NAME, SYSTEM_PATH};

/// What a running server is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ServerKind {
    /// Apache ZooKeeper or zkd.
    ZooKeeper,
    ClickHouseKeeper,
}

impl ServerKind {
    /// Only Keeper has znodes with an empty ACL. Nobody can change that of `/keeper`, but old releases lack this znode.
    pub(super) fn ask(client: &Client) -> Self {
        let acls = ["/keeper", "/"].map(|path| client.get_acl_outside_chroot(path));
        let is_keeper = acls.into_iter().any(|acl| acl.wait().is_ok_and(|(acl, _)| acl.is_empty()));
        if is_keeper { Self::ClickHouseKeeper } else { Self::ZooKeeper }
    }

    /// A walk through a subtree, without the znodes of the server itself.
    pub(super) fn walk<'a, R: ZnodeReader>(self, client: &'a Client, root: &str, reader: R) -> TreeWalk<'a, R> {
        let has_chroot = client.server_path(SYSTEM_PATH) != SYSTEM_PATH;
        TreeWalk::new(client, root, reader).without_top_level(if has_chroot { &[] } else { self.system_names() })
    }

    /// The children of the root that belong to the server itself. Keeper has ZooKeeper's as well if its data was converted.
    const fn system_names(self) -> &'static [&'static str] {
        match self {
            Self::ZooKeeper => &[SYSTEM_NAME],
            Self::ClickHouseKeeper => &[SYSTEM_NAME, "keeper"],
        }
    }

    /// Keeper does not report the next sequence number. If its data was converted from ZooKeeper's, the number can be as high as
    /// `cversion`, so that is used: a gap in the numbers is harmless, but a repeated number is not.
    pub(super) fn counters(self, stat: &Stat) -> Counters {
        let counters = Counters::of_zookeeper(stat);
        if self == Self::ClickHouseKeeper && (0..=NEXT_SEQUENCE_MAX).contains(&stat.cversion) {
            Counters { next_sequence: stat.cversion, ..counters }
        } else {
            counters
        }
    }
}
