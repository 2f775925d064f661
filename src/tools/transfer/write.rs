//! The third pass: creates and changes znodes, raises their counters, then sets the ACLs that had to wait.

use std::borrow::Cow;
use std::collections::VecDeque;

use zkd_client::{Client, CreateMode, Op, Pending};
use zkd_core::wire::proto::{AclBytes, OPEN_ACL, Perms, Stat};
use zkd_io::terminal::interrupt::Interrupt;

use super::compare::ImportTarget;
use super::connect::explain;
use super::counters::{RaisedCounters, raise_counters};
use super::format::{ExportedZnode, Lifetime};
use super::identities::digest_entry;
use super::import_file::ImportFile;
use super::path_below;
use super::survey::{Steps, Survey};
use crate::common::progress::Progress;

/// Znodes that are written in one transaction.
const BATCH_ZNODES: usize = 100;
/// The length of a request with several znodes. Servers accept 1 MiB by default. A larger znode is sent alone.
pub(super) const BATCH_BYTES: usize = 256 << 10;
/// The bytes of a multi request besides its operations: the header and the end mark.
const MULTI_BYTES: usize = 8 + 9;
/// The maximum number of transactions in flight.
const BATCHES_IN_FLIGHT: usize = 32;
/// The maximum number of ACL updates in flight.
const ACLS_IN_FLIGHT: usize = 1000;

/// What was written before the end or an error.
#[derive(Default, Debug)]
pub(super) struct Written {
    pub(super) znodes: u64,
    pub(super) counters: RaisedCounters,
    pub(super) acls: u64,
}

/// Does what `survey.steps` says. The error comes with what was written before it.
///
/// `import_id` is the id that this import adds to ACLs until it is complete. Otherwise it could not create children of znodes whose
/// ACLs forbid it, nor read them when it is run again. Znodes are combined into requests of up to `batch_bytes`.
pub(super) fn write(
    file: &mut ImportFile,
    survey: &Survey,
    target: &ImportTarget<'_>,
    import_id: &str,
    batch_bytes: usize,
    (mut progress, interrupt): (Progress, &Interrupt),
) -> (Written, anyhow::Result<()>) {
    let mut written = Written::default();
    let mut writer =
        Writer { client: target.client, batch_bytes, batch: ImportBatch::default(), in_flight: VecDeque::new() };
    let mut sent = file.each_znode(target.identities, |index, znode| {
        let steps = survey.steps[index];
        if steps.has(Steps::CREATE) || steps.has(Steps::SET_DATA) {
            interrupt.check()?;
            let change = ImportChange::new(path_below(target.root, &znode.path), znode, steps, import_id);
            let done = writer.push(change)?;
            progress.add(done);
            written.znodes += done;
        }
        Ok(())
    });
    if sent.is_ok() {
        writer.send();
    }
    // Also after an error, so that the count is right.
    while let Some(batch) = writer.in_flight.pop_front() {
        match batch.wait(target.client) {
            Ok(done) => {
                progress.add(done);
                written.znodes += done;
            }
            Err(error) if sent.is_ok() => sent = Err(error),
            Err(_) => {}
        }
    }
    drop(progress);
    let outcome = sent
        .and_then(|()| raise_counters(file, survey, target, interrupt, &mut written.counters))
        .and_then(|()| set_acls(file, survey, target, &mut written.acls));
    (written, outcome)
}

/// Sets the ACLs that had to wait. This takes seconds, so it is not interrupted.
fn set_acls(file: &mut ImportFile, survey: &Survey, target: &ImportTarget<'_>, done: &mut u64) -> anyhow::Result<()> {
    if !survey.steps.iter().any(|steps| steps.has(Steps::SET_ACL)) {
        return Ok(());
    }
    let client = target.client;
    let mut in_flight = VecDeque::new();
    let mut wait = |pending: Pending<Stat>| {
        pending.wait().map_err(|error| explain(client, error))?;
        *done += 1;
        anyhow::Ok(())
    };
    let is_wanted = |index: usize| survey.steps.get(index).is_some_and(|steps| steps.has(Steps::SET_ACL));
    file.each_wanted_znode(target.identities, is_wanted, |_, znode| {
        if in_flight.len() >= ACLS_IN_FLIGHT
            && let Some(oldest) = in_flight.pop_front()
        {
            wait(oldest)?;
        }
        let acl = znode.acl.unwrap_or_else(|| OPEN_ACL.entries());
        in_flight.push_back(client.set_acl(&path_below(target.root, &znode.path), &acl, -1));
        Ok(())
    })?;
    in_flight.into_iter().try_for_each(wait)
}

/// A znode to create or to change.
pub(super) struct ImportChange {
    pub(super) path: String,
    data: Option<Vec<u8>>,
    /// Encoded. `None` is the open ACL.
    acl: Option<Vec<u8>>,
    /// `None` changes only the data.
    create: Option<CreateMode>,
}

impl ImportChange {
    pub(super) fn new(path: String, znode: ExportedZnode<'_>, steps: Steps, import_id: &str) -> Self {
        let create = steps.has(Steps::CREATE).then_some(match znode.lifetime {
            Lifetime::Persistent | Lifetime::Ephemeral => CreateMode::Persistent,
            Lifetime::Container => CreateMode::Container,
            Lifetime::TtlMs(ttl_ms) => CreateMode::PersistentWithTtl(ttl_ms),
        });
        let acl = znode.acl.map(|mut acl| {
            if steps.has(Steps::SET_ACL) {
                acl.push(digest_entry(import_id.to_owned(), Perms::ALL));
            }
            AclBytes::encode_list(&acl)
        });
        Self { path, data: znode.data.map(Cow::into_owned), acl, create }
    }

    fn op(&self) -> Op<'_> {
        let (path, data) = (self.path.as_str(), self.data.as_deref());
        match self.create {
            Some(mode) => {
                let acl = self.acl.as_deref().map_or(OPEN_ACL, AclBytes::from_valid_bytes);
                Op::Create { path, data, acl, mode }
            }
            None => Op::SetData { path, data, version: -1 },
        }
    }

    /// The length of its operation in a multi request.
    fn bytes(&self, client: &Client) -> usize {
        let rest = match self.create {
            Some(CreateMode::PersistentWithTtl(_)) => self.acl_bytes() + 4 + 8,
            Some(_) => self.acl_bytes() + 4,
            None => 4,
        };
        9 + 4 + client.server_path(&self.path).len() + 4 + self.data.as_ref().map_or(0, Vec::len) + rest
    }

    fn acl_bytes(&self) -> usize {
        self.acl.as_ref().map_or(OPEN_ACL.as_bytes().len(), Vec::len)
    }

    /// The length of the longest request that these steps need if the znode is sent alone.
    pub(super) fn longest_request(&self, client: &Client, steps: Steps) -> usize {
        let is_written = steps.has(Steps::CREATE) || steps.has(Steps::SET_DATA);
        let write = is_written.then(|| MULTI_BYTES + self.bytes(client));
        let set_acl = 8 + 4 + client.server_path(&self.path).len() + self.acl_bytes() + 4;
        write.max(steps.has(Steps::SET_ACL).then_some(set_acl)).unwrap_or(0)
    }
}

/// Changes for one transaction.
#[derive(Default)]
struct ImportBatch {
    changes: Vec<ImportChange>,
    bytes: usize,
}

/// A transaction in flight.
struct SentBatch {
    answer: Pending<()>,
    count: u64,
}

impl SentBatch {
    /// Returns how many znodes were written.
    fn wait(self, client: &Client) -> anyhow::Result<u64> {
        self.answer.wait().map(|()| self.count).map_err(|error| explain(client, error))
    }
}

/// Sends transactions without waiting for each.
struct Writer<'a> {
    client: &'a Client,
    batch_bytes: usize,
    batch: ImportBatch,
    in_flight: VecDeque<SentBatch>,
}

impl Writer<'_> {
    /// Adds a change. Returns how many znodes were written meanwhile.
    fn push(&mut self, change: ImportChange) -> anyhow::Result<u64> {
        let bytes = change.bytes(self.client);
        if self.batch.changes.len() >= BATCH_ZNODES || MULTI_BYTES + self.batch.bytes + bytes > self.batch_bytes {
            self.send();
        }
        self.batch.bytes += bytes;
        self.batch.changes.push(change);
        match self.in_flight.len() {
            BATCHES_IN_FLIGHT.. => self.in_flight.pop_front().map_or(Ok(0), |oldest| oldest.wait(self.client)),
            _ => Ok(0),
        }
    }

    fn send(&mut self) {
        let changes = std::mem::take(&mut self.batch).changes;
        if !changes.is_empty() {
            let ops: Vec<_> = changes.iter().map(ImportChange::op).collect();
            self.in_flight.push_back(SentBatch { answer: self.client.multi(&ops), count: changes.len() as u64 });
        }
    }
}
