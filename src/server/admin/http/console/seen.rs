//! Ties a change to the znode that the page has shown. A version is not enough: a znode that was deleted and created again begins
//! with the same one.

use serde::Deserialize;
use zkd_client::Client;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::{Acl, Stat};

use super::{ApiError, ApiResult};

/// A znode as the user has seen it.
#[derive(Clone, Deserialize)]
pub(super) struct SeenZnode {
    pub(super) path: String,
    czxid: String,
    /// Of its data or of its ACL, whichever the change depends on.
    pub(super) version: i32,
}

impl SeenZnode {
    /// Fails unless this is still the same znode, with the same data.
    pub(super) fn check_data(&self, client: &Client) -> ApiResult<()> {
        self.check(client, |stat| stat.version).map(drop)
    }

    /// Fails unless this is still the same znode, with the same ACL. Returns that as the user may see it.
    pub(super) fn check_acl(&self, client: &Client) -> ApiResult<Vec<Acl<'static>>> {
        self.check(client, |stat| stat.aversion)
    }

    fn check(&self, client: &Client, version: fn(&Stat) -> i32) -> ApiResult<Vec<Acl<'static>>> {
        // A follower may not have heard of the new znode yet.
        let synced = client.sync(&self.path);
        let current = client.get_acl(&self.path);
        synced.wait()?;
        let (acl, stat) = current.wait()?;
        if self.is_same(&stat) && version(&stat) == self.version { Ok(acl) } else { Err(ApiError::outdated()) }
    }

    /// Checks the response to a change. The protocol has no condition on the czxid, so a client can still replace the znode
    /// between the check and the change.
    pub(super) fn check_changed(&self, stat: &Stat) -> ApiResult<()> {
        if self.is_same(stat) {
            return Ok(());
        }
        let path = &self.path;
        Err(ApiError::failed(format!("{path} was created again just before your change, which went to the new znode.")))
    }

    pub(super) fn is_same(&self, stat: &Stat) -> bool {
        Zxid(stat.czxid).to_string() == self.czxid
    }
}
