//! Deletes many znodes, in transactions that are in flight together.

use std::collections::VecDeque;

use zkd_core::wire::proto::ErrorCode;

use crate::{Client, ClientError, Op, Pending};

/// The usual number of znodes in one transaction. Other clients wait while a server applies it.
pub const DELETE_BATCH: usize = 100;
/// The length of the operations in one request. Servers accept 1 MiB by default.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The bytes of a deletion in a transaction, besides its path.
const DELETION_BYTES: usize = 17;
/// No further transaction is sent while this many znodes are in flight.
const IN_FLIGHT_MAX: usize = 10_000;
/// The same for deletions that are sent one by one.
const SINGLES_IN_FLIGHT_MAX: usize = 1000;

/// Why a deletion has ended early.
#[derive(Debug)]
pub struct DeleteError {
    /// How many znodes are known to be gone.
    pub deleted: usize,
    /// The first failure. `None` if the caller has asked to stop.
    pub cause: Option<ClientError>,
}

/// Deletes `paths`, which must have parents before their children, from the last to the first. One transaction has up to `batch`
/// znodes. A znode that is already gone counts as deleted. `goes_on` is asked before each transaction.
///
/// # Errors
/// If the server refuses a deletion, for example because a client has created a child meanwhile. Transactions that were in flight
/// by then may still succeed.
pub fn delete_all(
    client: &Client,
    paths: &[String],
    batch: usize,
    mut goes_on: impl FnMut() -> bool,
) -> Result<(), DeleteError> {
    let mut deletion = Deletion { client, in_flight: VecDeque::new(), znodes_in_flight: 0, deleted: 0 };
    let mut left = paths;
    let mut outcome = Ok(());
    while outcome.is_ok() && !left.is_empty() && goes_on() {
        let (rest, last) = left.split_at(left.len() - batch_length(client, left, batch));
        left = rest;
        deletion.send(last);
        outcome = deletion.wait_until(IN_FLIGHT_MAX);
    }
    let cause = outcome.and_then(|()| deletion.wait_until(0)).err();
    if cause.is_none() && left.is_empty() {
        return Ok(());
    }
    Err(DeleteError { deleted: deletion.deleted, cause })
}

/// How many of the last paths go into the next transaction.
fn batch_length(client: &Client, paths: &[String], batch: usize) -> usize {
    let overhead = DELETION_BYTES + client.server_path("/").len();
    let mut bytes = 0;
    let fitting = paths.iter().rev().take(batch).take_while(|path| {
        bytes += overhead + path.len();
        bytes <= BATCH_BYTES_MAX
    });
    fitting.count().max(1)
}

struct Deletion<'a> {
    client: &'a Client,
    in_flight: VecDeque<(&'a [String], Pending<()>)>,
    znodes_in_flight: usize,
    deleted: usize,
}

impl<'a> Deletion<'a> {
    fn send(&mut self, paths: &'a [String]) {
        self.znodes_in_flight += paths.len();
        self.in_flight.push_back((paths, delete_together(self.client, paths)));
    }

    /// Waits until at most `znodes` are in flight. After an error, none are.
    fn wait_until(&mut self, znodes: usize) -> Result<(), ClientError> {
        let mut first_error = None;
        let mut failed = Vec::new();
        // A failure makes the later transactions fail too if they have its parents, so all are awaited.
        while (self.znodes_in_flight > znodes || first_error.is_some())
            && let Some((paths, response)) = self.in_flight.pop_front()
        {
            self.znodes_in_flight -= paths.len();
            match response.wait() {
                Ok(()) => self.deleted += paths.len(),
                Err(error) => {
                    first_error.get_or_insert(error);
                    failed.push(paths);
                }
            }
        }
        match first_error {
            None => Ok(()),
            Some(error) if self.may_succeed_singly(&error) => {
                let mut parts = failed.into_iter().flat_map(|paths| paths.rchunks(SINGLES_IN_FLIGHT_MAX));
                parts.try_for_each(|paths| self.delete_singly(paths))
            }
            Some(error) => Err(error),
        }
    }

    /// Whether a transaction has failed for a reason that does not forbid any of its deletions.
    fn may_succeed_singly(&self, error: &ClientError) -> bool {
        // An error without a path concerns the whole request.
        let is_too_long = matches!(error, ClientError::Code { code: ErrorCode::BAD_ARGUMENTS, path: None });
        // A server deletes a container after its last child, and an ephemeral znode with its session.
        let is_gone = error.is(ErrorCode::NO_NODE);
        is_too_long || is_gone || error.is_connection_lost() && self.client.wait_until_connected()
    }

    fn delete_singly(&mut self, paths: &[String]) -> Result<(), ClientError> {
        let client = self.client;
        let sent: Vec<_> = paths.rchunks(1).map(|path| (path, delete_together(client, path))).collect();
        let mut outcome = Ok(());
        for (path, response) in sent {
            let result = match outcome {
                Ok(()) => client.wait_or_repeat(response, || delete_together(client, path)),
                Err(_) => response.wait(),
            };
            match result {
                Err(error) if !error.is(ErrorCode::NO_NODE) => outcome = outcome.and(Err(error)),
                _ => self.deleted += 1,
            }
        }
        outcome
    }
}

fn delete_together(client: &Client, paths: &[String]) -> Pending<()> {
    // The audit log names the path of a refused deletion, but not that of a transaction. Only a transaction can delete a chroot.
    if let [path] = paths
        && path != "/"
    {
        return client.delete(path, -1);
    }
    let deletions: Vec<_> = paths.iter().rev().map(|path| Op::Delete { path, version: -1 }).collect();
    client.multi(&deletions)
}
