//! Reads znodes from a running server, many at a time, and creates missing parents.

use zkd_client::tree::ZnodeReader;
use zkd_client::{Client, ClientError, CreateMode, Pending, Watch};
use zkd_core::database::tree::{TtlEncoding, ZnodeOwner};
use zkd_core::wire::path::ancestors;
use zkd_core::wire::proto::{Acl, ErrorCode, OPEN_ACL, Stat};

use super::connect::explain;

/// A znode as a server has it.
#[derive(Debug)]
pub(super) struct LiveZnode {
    /// `None` is null.
    pub(super) data: Option<Vec<u8>>,
    pub(super) stat: Stat,
    /// If the client has no ADMIN permission, ids of the scheme `digest` come without their hash.
    pub(super) acl: Vec<Acl<'static>>,
    /// `None` if the server was not asked, or does not report containers and TTLs.
    pub(super) owner: Option<ZnodeOwner>,
}

/// A znode that a server was asked for.
pub(super) struct AskedZnode {
    path: String,
    data: Pending<(Option<Vec<u8>>, Stat)>,
    acl: Pending<(Vec<Acl<'static>>, Stat)>,
    with_owner: bool,
}

/// Reads all that an export has of a znode. It asks for containers and TTLs until a server does not report them.
pub(super) struct LiveReader {
    pub(super) asks_for_owners: bool,
}

impl ZnodeReader for LiveReader {
    type Asked = AskedZnode;
    type Znode = LiveZnode;

    fn ask(&self, client: &Client, path: &str) -> AskedZnode {
        let ask = if self.asks_for_owners { AskedZnode::ask_with_owner } else { AskedZnode::ask };
        ask(client, path.to_owned())
    }

    fn wait(&mut self, client: &Client, _: &str, asked: AskedZnode) -> Result<Option<LiveZnode>, ClientError> {
        let znode = asked.wait(client)?;
        self.asks_for_owners &= znode.as_ref().is_none_or(|znode| znode.owner.is_some());
        Ok(znode)
    }

    fn stat(znode: &LiveZnode) -> &Stat {
        &znode.stat
    }

    fn data_bytes(znode: &LiveZnode) -> usize {
        znode.data.as_ref().map_or(0, Vec::len)
    }
}

impl AskedZnode {
    pub(super) fn ask(client: &Client, path: String) -> Self {
        Self { data: client.get_data(&path, Watch::No), acl: client.get_acl(&path), path, with_owner: false }
    }

    /// Also asks whether it is a container or has a TTL. With a server that does not report, this costs another round trip.
    fn ask_with_owner(client: &Client, path: String) -> Self {
        Self {
            data: client.get_data(&path, Watch::No),
            acl: client.get_acl_and_stored_owner(&path),
            path,
            with_owner: true,
        }
    }

    /// Waits for the responses. `None`: there is no such znode.
    ///
    /// # Errors
    /// If the server refuses a read, or the connection is lost several times.
    pub(super) fn wait(self, client: &Client) -> Result<Option<LiveZnode>, ClientError> {
        let Self { path, data, acl, with_owner } = self;
        let data = client.wait_or_repeat(data, || client.get_data(&path, Watch::No));
        let ask_acl = if with_owner { Client::get_acl_and_stored_owner } else { Client::get_acl };
        let acl = client.wait_or_repeat(acl, || ask_acl(client, &path));
        match (data, acl) {
            (Ok((data, stat)), Ok((acl, stored))) => {
                let owner = with_owner.then(|| ZnodeOwner::from_stored(stored.ephemeral_owner, TtlEncoding::TopByte));
                // ClickHouse Keeper stores no entry for `world:anyone`.
                let acl = if acl.is_empty() { OPEN_ACL.entries() } else { acl };
                Ok(Some(LiveZnode { data, stat, acl, owner }))
            }
            (Err(error), _) if error.is(ErrorCode::NO_NODE) => Ok(None),
            (_, Err(error)) if with_owner && error.is(ErrorCode::NO_NODE) => Self::ask(client, path).wait(client),
            // It may be deleted between the two reads.
            (_, Err(error)) if error.is(ErrorCode::NO_NODE) => Ok(None),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }
}

/// Whether a znode exists. New servers say that only to clients that may read it; then the refusal shows that it exists.
///
/// # Errors
/// If there is no response.
pub(super) fn exists(client: &Client, path: &str) -> anyhow::Result<bool> {
    let ask = || client.exists(path, Watch::No);
    match client.wait_or_repeat(ask(), ask) {
        Ok(stat) => Ok(stat.is_some()),
        Err(error) if error.is(ErrorCode::NO_AUTH) => Ok(true),
        Err(error) => Err(explain(client, error)),
    }
}

/// Creates an empty znode and its ancestors, unless they exist. Those that do may have ACLs that would refuse the attempt.
///
/// # Errors
/// If the server refuses one.
pub(super) fn create_with_ancestors(client: &Client, path: &str) -> anyhow::Result<()> {
    let mut missing = Vec::new();
    for path in std::iter::once(path).chain(ancestors(path)) {
        if path == "/" || exists(client, path)? {
            break;
        }
        missing.push(path);
    }
    while let Some(path) = missing.pop() {
        match client.create(path, None, CreateMode::Persistent).wait() {
            Err(error) if !error.is(ErrorCode::NODE_EXISTS) => return Err(explain(client, error)),
            _ => {}
        }
    }
    Ok(())
}
