//! Raises the versions and sequence numbers of imported znodes to those of the file.
//!
//! A new znode numbers its sequential children from 0. If it has imported children with higher numbers, new sequential znodes
//! would sort before them, and eventually fail because their name is taken.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};

use zkd_client::tree::{ReadAhead, child_path};
use zkd_client::{Client, ClientError, Op, Pending, Watch};
use zkd_core::wire::path::RAISE_COUNTER;
use zkd_core::wire::proto::{ErrorCode, Stat};
use zkd_io::terminal::interrupt::Interrupt;

use super::compare::ImportTarget;
use super::connect::explain;
use super::format::{Counters, ExportedZnode, Lifetime};
use super::import_file::ImportFile;
use super::path_below;
use super::survey::{Steps, Survey};
use crate::common::progress::{Progress, Unit};

/// The outcome for the znodes whose counters were lower than in the file.
#[derive(Default, Debug)]
pub(super) struct RaisedCounters {
    pub(super) raised: u64,
    pub(super) refused: u64,
    /// Why the first one was refused.
    pub(super) reason: Option<String>,
    /// Whether the server has shown that it cannot raise counters.
    pub(super) is_unsupported: bool,
}

/// Asks with a request that no server carries out: no version is lower than this one. `client` must have a root.
///
/// # Errors
/// If the connection is lost.
pub(super) fn can_raise_counters(client: &Client) -> anyhow::Result<bool> {
    match client.multi(&[Op::SetDataWithVersion { path: "/", data: None, version: i32::MIN }]).wait() {
        Err(error) if error.is_connection_lost() => Err(explain(client, error)),
        Err(error) => Ok(!is_unsupported(&error)),
        Ok(()) => Ok(true),
    }
}

/// Other leaders take the request for one about a znode that does not exist.
fn is_unsupported(error: &ClientError) -> bool {
    matches!(error, ClientError::Code { code: ErrorCode::NO_NODE, path: Some(path) } if path.starts_with(RAISE_COUNTER))
}

/// The counters that the import is to give the znode with these steps.
fn wanted_counters(znode: &ExportedZnode<'_>, steps: Steps) -> Counters {
    if znode.lifetime == Lifetime::Container && !steps.has(Steps::HAS_CHILDREN) {
        // The server would delete the container, because it would be empty after it has had a child.
        return Counters { next_sequence: 0, ..znode.counters };
    }
    znode.counters
}

/// The path of the first znode whose counters would stay below the file's if only the steps in `survey` were carried out.
///
/// # Errors
/// If the connection is lost, or the user stops the command.
pub(super) fn first_with_lower_counters(
    file: &mut ImportFile,
    survey: &Survey,
    target: &ImportTarget<'_>,
    interrupt: &Interrupt,
) -> anyhow::Result<Option<String>> {
    let mut new_children: HashMap<usize, i32> = HashMap::new();
    file.each_znode(target.identities, |index, znode| {
        if survey.steps[index].has(Steps::CREATE)
            && let Some(parent) = survey.parent_of(&znode.path)
        {
            *new_children.entry(parent).or_default() += 1;
        }
        Ok(interrupt.check()?)
    })?;
    let (mut first, mut asked, mut read_ahead) = (None, VecDeque::new(), ReadAhead::default());
    file.each_znode(target.identities, |index, znode| {
        interrupt.check()?;
        let steps = survey.steps[index];
        // Each creation of a child, and each change of the data, raises a counter by itself.
        let wanted = wanted_counters(&znode, steps);
        let wanted = Counters {
            version: wanted.version.saturating_sub(steps.has(Steps::SET_DATA).into()),
            next_sequence: wanted.next_sequence.saturating_sub(new_children.get(&index).copied().unwrap_or(0)),
        };
        if first.is_some() || wanted.version <= 0 && wanted.next_sequence <= 0 {
            return Ok(());
        }
        let path = path_below(target.root, &znode.path);
        if steps.has(Steps::CREATE) {
            first = Some(path);
            return Ok(());
        }
        let live = target.client.get_data(&path, Watch::No);
        asked.push_back((AskedCounters { path, data: znode.data.map(Cow::into_owned), wanted, live }, steps));
        while first.is_none()
            && asked.len() >= read_ahead.limit()
            && let Some((oldest, steps)) = asked.pop_front()
        {
            first = oldest.path_if_lower(steps, target.client, &mut read_ahead)?;
        }
        Ok(())
    })?;
    while first.is_none()
        && let Some((oldest, steps)) = asked.pop_front()
    {
        first = oldest.path_if_lower(steps, target.client, &mut read_ahead)?;
    }
    Ok(first)
}

/// Never lowers a counter, so it can be repeated. A znode with other data than in the file keeps its version.
///
/// # Errors
/// If the connection is lost, or the user stops the command. What the server refuses is only counted in `result`.
pub(super) fn raise_counters(
    file: &mut ImportFile,
    survey: &Survey,
    target: &ImportTarget<'_>,
    interrupt: &Interrupt,
    result: &mut RaisedCounters,
) -> anyhow::Result<()> {
    let is_wanted = |index| survey.may_lack_counters(index);
    let count = (0..survey.steps.len()).filter(|index| is_wanted(*index)).count();
    if count == 0 {
        return Ok(());
    }
    let client = target.client;
    let mut progress = Progress::start("setting versions", Unit::Znodes, Some(count as u64));
    let mut raiser = Raiser { client, sent: VecDeque::new(), read_ahead: ReadAhead::default(), result };
    let mut asked = VecDeque::new();
    file.each_wanted_znode(target.identities, is_wanted, |index, znode| {
        interrupt.check()?;
        progress.add(1);
        let wanted = wanted_counters(&znode, survey.steps[index]);
        while asked.len() >= raiser.read_ahead.limit()
            && let Some(oldest) = asked.pop_front()
        {
            raiser.raise(oldest)?;
        }
        let path = path_below(target.root, &znode.path);
        let live = client.get_data(&path, Watch::No);
        asked.push_back(AskedCounters { path, data: znode.data.map(Cow::into_owned), wanted, live });
        Ok(())
    })?;
    asked.into_iter().try_for_each(|znode| raiser.raise(znode))?;
    raiser.wait_until(0)
}

/// A znode of the file, while the server is asked for its own.
struct AskedCounters {
    path: String,
    data: Option<Vec<u8>>,
    wanted: Counters,
    live: Pending<(Option<Vec<u8>>, Stat)>,
}

impl AskedCounters {
    fn path_if_lower(
        self,
        steps: Steps,
        client: &Client,
        read_ahead: &mut ReadAhead,
    ) -> anyhow::Result<Option<String>> {
        let (live_data, stat) = match self.live.wait() {
            Ok(live) => live,
            Err(error) if error.is_connection_lost() => return Err(explain(client, error)),
            // No leader would let the import raise the counters of a znode that is gone, or that it may not read.
            Err(_) => return Ok(None),
        };
        read_ahead.learn([&self.data, &live_data].into_iter().flatten().map(Vec::len).sum());
        let present = Counters::of_zookeeper(&stat);
        let gets_version = steps.has(Steps::SET_DATA) || self.data == live_data;
        let is_lower =
            gets_version && self.wanted.version > present.version || self.wanted.next_sequence > present.next_sequence;
        Ok((is_lower && stat.ephemeral_owner == 0).then_some(self.path))
    }
}

struct Raiser<'a> {
    client: &'a Client,
    /// Transactions without a response, one for each znode.
    sent: VecDeque<Pending<()>>,
    read_ahead: ReadAhead,
    result: &'a mut RaisedCounters,
}

impl Raiser<'_> {
    fn raise(&mut self, AskedCounters { path, data, wanted, live }: AskedCounters) -> anyhow::Result<()> {
        let (live_data, stat) = match live.wait() {
            Ok(live) => live,
            // A client has deleted it, or its TTL has run out.
            Err(error) if error.is(ErrorCode::NO_NODE) => return Ok(()),
            Err(error) => return self.count_refusal(error),
        };
        self.read_ahead.learn([&data, &live_data].into_iter().flatten().map(Vec::len).sum());
        let (path, present) = (path.as_str(), Counters::of_zookeeper(&stat));
        let child = child_path(path, &format!("zkd-import-{:010}", wanted.next_sequence.saturating_sub(1)));
        let mut ops = vec![Op::Check { path, version: stat.version }];
        if wanted.version > present.version && data == live_data {
            ops.push(Op::SetDataWithVersion { path, data: data.as_deref(), version: wanted.version });
        }
        if wanted.next_sequence > present.next_sequence {
            ops.extend([Op::CreateWithSequenceNumber { path: &child }, Op::Delete { path: &child, version: -1 }]);
        }
        if ops.len() == 1 || stat.ephemeral_owner != 0 {
            return Ok(());
        }
        if self.result.is_unsupported {
            self.result.refused += 1;
        } else {
            self.sent.push_back(self.client.multi(&ops));
        }
        self.wait_until(self.read_ahead.limit())
    }

    /// Waits until at most `left` transactions are in flight.
    fn wait_until(&mut self, left: usize) -> anyhow::Result<()> {
        while self.sent.len() > left
            && let Some(oldest) = self.sent.pop_front()
        {
            match oldest.wait() {
                Ok(()) => self.result.raised += 1,
                Err(error) => self.count_refusal(error)?,
            }
        }
        Ok(())
    }

    fn count_refusal(&mut self, error: ClientError) -> anyhow::Result<()> {
        let reason = match &error {
            error if is_unsupported(error) => {
                self.result.is_unsupported = true;
                "they can be set only if the leader is a zkd server".to_owned()
            }
            ClientError::Code { path: Some(_), .. }
                if !error.is_connection_lost() && self.client.state().is_alive() =>
            {
                explain(self.client, error).to_string()
            }
            _ => return Err(explain(self.client, error)),
        };
        self.result.refused += 1;
        self.result.reason.get_or_insert(reason);
        Ok(())
    }
}
