//! Reads znodes from a running server, many at a time.

use zkd_client::{Client, ClientError, Pending, Watch};
use zkd_core::database::tree::{TtlEncoding, ZnodeOwner};
use zkd_core::wire::proto::{Acl, ErrorCode, OPEN_ACL, Stat};

use super::connect::{explain, is_connection_lost};

/// How often a read is repeated after the connection was lost.
const ATTEMPTS_MAX: usize = 3;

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
    pub(super) path: String,
    data: Pending<(Option<Vec<u8>>, Stat)>,
    acl: Pending<(Vec<Acl<'static>>, Stat)>,
    with_owner: bool,
}

/// [`AskedZnode::ask`] or [`AskedZnode::ask_with_owner`].
pub(super) type AskZnode = fn(&Client, String) -> AskedZnode;

impl AskedZnode {
    pub(super) fn ask(client: &Client, path: String) -> Self {
        Self { data: client.get_data(&path, Watch::No), acl: client.get_acl(&path), path, with_owner: false }
    }

    /// Also asks whether it is a container or has a TTL. With a server that does not report, this costs another round trip.
    pub(super) fn ask_with_owner(client: &Client, path: String) -> Self {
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
        let data = repeat(client, data, || client.get_data(&path, Watch::No));
        let ask_acl = if with_owner { Client::get_acl_and_stored_owner } else { Client::get_acl };
        let acl = repeat(client, acl, || ask_acl(client, &path));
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
    match repeat(client, ask(), ask) {
        Ok(stat) => Ok(stat.is_some()),
        Err(error) if error.is(ErrorCode::NO_AUTH) => Ok(true),
        Err(error) => Err(explain(client, error)),
    }
}

/// Waits for the response to a read, and asks again if the connection was lost.
///
/// # Errors
/// Those of the last attempt.
pub(super) fn repeat<T>(client: &Client, first: Pending<T>, ask: impl Fn() -> Pending<T>) -> Result<T, ClientError> {
    let mut answer = first.wait();
    for _ in 1..ATTEMPTS_MAX {
        match &answer {
            Err(error) if is_connection_lost(error) && client.wait_until_connected() => answer = ask().wait(),
            _ => break,
        }
    }
    answer
}

/// Limits the number of znode reads in flight. Small znodes need many, to keep the server busy. Large ones need few, because
/// their responses are buffered in memory.
#[derive(Debug)]
pub(super) struct ReadAhead {
    /// The size of recent znodes, in bytes. It follows larger ones at once, and smaller ones slowly.
    recent_bytes: usize,
}

/// The memory for answers that wait.
const ANSWER_BYTES_MAX: usize = 32 << 20;
const ASKED_MIN: usize = 8;
const ASKED_MAX: usize = 1000;

impl ReadAhead {
    /// It begins as if znodes were large.
    pub(super) const fn new() -> Self {
        Self { recent_bytes: 1 << 20 }
    }

    /// How many znodes may be asked for now.
    pub(super) fn limit(&self) -> usize {
        (ANSWER_BYTES_MAX / self.recent_bytes.max(1)).clamp(ASKED_MIN, ASKED_MAX)
    }

    /// Learns the size of a znode.
    pub(super) fn learn(&mut self, bytes: usize) {
        self.recent_bytes = bytes.max(self.recent_bytes - self.recent_bytes / 8);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fewer_large_znodes_are_asked_for() {
        let mut ahead = ReadAhead::new();
        let mut limit = |bytes| {
            (0..200).for_each(|_| ahead.learn(bytes));
            ahead.limit()
        };
        assert_eq!([100, 1 << 20, 50 << 20, 100].map(&mut limit), [ASKED_MAX, 32, ASKED_MIN, ASKED_MAX]);
    }
}
