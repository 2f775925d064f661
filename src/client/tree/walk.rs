//! Walks a subtree of a running server.
//!
//! The root comes first. After it come a znode's children, sorted by name, then the subtree of the first child, and so on: the
//! order of `ls -R` in Apache's shell.
//!
//! The walk works in rounds. Each round sends the requests that come first in that order, for as many families (the children of
//! one znode) as fit. Its responses reveal further families, which the next round reads, even if the caller has not come to
//! their parents yet. So the number of round trips depends on the number of znodes, and hardly on the shape of the tree.

use std::collections::{HashSet, VecDeque};

use zkd_core::wire::path::is_inside;
use zkd_core::wire::proto::{ErrorCode, Stat};

use super::{ReadAhead, child_path};
use crate::{Client, ClientError, Pending, Watch};

/// No znodes are read ahead while those that wait for the caller take this much memory.
const BUFFER_BYTES_MAX: usize = 24 << 20;
/// The memory of a buffered znode besides its path and its data, roughly.
const ZNODE_BYTES: usize = 256;
/// How much data one round reads of later families. Each level of the tree can leave that much in the buffer.
const ROUND_AHEAD_BYTES: usize = 2 << 20;
/// How far the walk reads ahead, in full rounds. Znodes that are needed much later would only fill the buffer.
const ROUNDS_AHEAD: usize = 4;
/// A longer list of names would take much memory, so it is read only when its turn comes.
const LIST_AHEAD_MAX: usize = 10_000;

/// What a walk reads of each znode.
pub trait ZnodeReader {
    /// The requests for one znode, in flight.
    type Asked;
    /// What they return.
    type Znode;

    /// Sends the requests. It must not wait for a response, because the requests of a round leave together.
    fn ask(&self, client: &Client, path: &str) -> Self::Asked;

    /// Waits for the responses. `None`: there is no such znode.
    ///
    /// # Errors
    /// If the server refuses a request, or does not respond.
    fn wait(&mut self, client: &Client, path: &str, asked: Self::Asked) -> Result<Option<Self::Znode>, ClientError>;

    /// The Stat, which tells the walk whether there are children to list.
    fn stat(znode: &Self::Znode) -> &Stat;

    /// The bytes of data that were read. Fewer large znodes are read ahead than small ones.
    fn data_bytes(_znode: &Self::Znode) -> usize {
        0
    }
}

/// Reads only the Stat of each znode.
pub struct StatReader;

impl ZnodeReader for StatReader {
    type Asked = Pending<Option<Stat>>;
    type Znode = Stat;

    fn ask(&self, client: &Client, path: &str) -> Self::Asked {
        client.exists(path, Watch::No)
    }

    fn wait(&mut self, client: &Client, path: &str, asked: Self::Asked) -> Result<Option<Stat>, ClientError> {
        client.wait_or_repeat(asked, || self.ask(client, path))
    }

    fn stat(stat: &Stat) -> &Stat {
        stat
    }
}

/// A znode that a walk has come to.
#[derive(Debug)]
pub struct WalkedZnode<T> {
    /// Its path below the client's chroot.
    pub path: String,
    /// What was read, or why it cannot be. The walk goes on either way, and tries to list the children of an unreadable znode.
    pub znode: Result<T, ClientError>,
}

/// The children of a znode cannot be listed.
#[derive(Debug, thiserror::Error)]
#[error("cannot list the children of {parent}")]
pub struct ListError {
    /// That znode.
    pub parent: String,
    /// The server's refusal, or why it has not responded.
    #[source]
    pub cause: ClientError,
}

/// A walk through a subtree. Znodes that are deleted meanwhile are left out, so it is empty if the root does not exist.
///
/// The children of the root are asked for only after the root was returned, and so are those of a znode that cannot be read or
/// listed. The server therefore carries out the caller's own requests for such a znode first, which may change its ACL.
pub struct TreeWalk<'a, R: ZnodeReader> {
    client: &'a Client,
    /// The same session. It collects the requests of a round.
    round: Client,
    reader: R,
    root: String,
    /// Names of children of `/` that are left out.
    left_out: &'a [&'a str],
    /// The last one is returned now, and those before it later.
    families: Vec<Family<R>>,
    /// The families before this index have no requests in flight.
    first_busy: usize,
    read_ahead: ReadAhead,
    /// The memory of all [`Family::read`].
    buffered_bytes: usize,
    /// The znodes whose descendants are left out.
    skipped: HashSet<String>,
}

/// The children of a znode.
struct Family<R: ZnodeReader> {
    parent: String,
    /// The expected number of children. `None` if their names may not be asked for before the family's turn.
    size: Option<usize>,
    names: Names,
    /// Those that were asked for, in order.
    asked: VecDeque<(String, R::Asked)>,
    /// Those that wait for the caller.
    read: VecDeque<WalkedZnode<R::Znode>>,
    /// The families of those that were read. They move to [`TreeWalk::families`] when all are read.
    below: Vec<Self>,
}

enum Names {
    Unknown,
    Asked(Pending<(Vec<String>, Stat)>),
    /// The names that were not asked for yet.
    Known(std::vec::IntoIter<String>),
    Failed(ClientError),
}

impl<'a, R: ZnodeReader> TreeWalk<'a, R> {
    /// Begins a walk at `root`.
    pub fn new(client: &'a Client, root: &str, reader: R) -> Self {
        let mut first = Family::new(String::new(), None);
        first.names = Names::Known(Vec::new().into_iter());
        first.asked.push_back((root.to_owned(), reader.ask(client, root)));
        Self {
            client,
            round: client.collecting(),
            reader,
            root: root.to_owned(),
            left_out: &[],
            families: vec![first],
            first_busy: 0,
            read_ahead: ReadAhead::default(),
            buffered_bytes: 0,
            skipped: HashSet::new(),
        }
    }

    /// Leaves out the children of `/` that have these names, and all below them.
    #[must_use]
    pub fn without_top_level(self, names: &'a [&'a str]) -> Self {
        Self { left_out: names, ..self }
    }

    /// Leaves out what is below the znode that the walk has just returned.
    pub fn skip_below(&mut self, path: &str) {
        self.skipped.insert(path.to_owned());
    }

    /// Drops the families whose turn has come, if they are below a skipped znode. Some of them may have been read ahead.
    fn drop_skipped(&mut self) {
        while let Some(top) = self.families.last().and_then(|family| self.skipped.take(&family.parent)) {
            while let Some(family) = self.families.pop_if(|family| is_inside(&family.parent, &top)) {
                self.buffered_bytes -= family.read.iter().map(Self::bytes_of).sum::<usize>();
            }
        }
    }

    /// Sends the requests of the next round.
    fn ask(&mut self) {
        let has_room = self.buffered_bytes < BUFFER_BYTES_MAX;
        let Some((current, later)) = self.families.split_last_mut() else { return };
        self.first_busy = self.first_busy.min(later.len());
        let mut used = 0;
        if has_room || current.read.is_empty() {
            used = current.ask(&self.round, &self.reader, self.read_ahead.limit() / 2);
        }
        // The families below the current one come first, and are not in `later` until it is read.
        let reads_later = has_room && !current.has_names_left();
        let limit = if reads_later { self.read_ahead.limit_within(ROUND_AHEAD_BYTES) } else { 0 };
        let mut waiting = 0;
        for (index, family) in later.iter_mut().enumerate().rev() {
            if used >= limit || waiting >= limit * ROUNDS_AHEAD {
                break;
            }
            waiting += family.read.len().max(1);
            if family.size.is_some() && !family.is_read() {
                used += family.ask(&self.round, &self.reader, limit - used);
                self.first_busy = self.first_busy.min(index);
            }
        }
        self.round.send_collected();
    }

    /// Waits for the responses of the last round.
    fn receive(&mut self) {
        let mut busy = self.families.split_off(self.first_busy.min(self.families.len()));
        // Without a server, each further request would wait for its own timeout before the caller learns of the first failure.
        let is_complete = busy
            .iter_mut()
            .rev()
            .enumerate()
            .all(|(place, family)| self.receive_names(family, place == 0) && self.receive_znodes(family));
        for mut family in busy {
            if family.is_read() {
                self.families.extend(family.below.drain(..).rev());
            }
            self.families.push(family);
        }
        if is_complete {
            self.first_busy = self.families.len();
        }
    }

    /// Returns false if the connection is lost.
    fn receive_names(&self, family: &mut Family<R>, is_current: bool) -> bool {
        let response = match std::mem::replace(&mut family.names, Names::Unknown) {
            Names::Asked(response) => response,
            other => {
                family.names = other;
                return true;
            }
        };
        let names = self.client.wait_or_repeat(response, || self.client.get_children(&family.parent, Watch::No));
        let is_lost = names.as_ref().is_err_and(ClientError::is_connection_lost);
        match names {
            Ok((mut names, _)) => {
                if family.parent == "/" {
                    names.retain(|name| !self.left_out.contains(&name.as_str()));
                }
                family.names = Names::Known(names.into_iter());
            }
            // It was deleted meanwhile.
            Err(error) if error.is(ErrorCode::NO_NODE) => family.names = Names::Known(Vec::new().into_iter()),
            Err(error) if family.size.is_none() || is_current && is_lost => family.names = Names::Failed(error),
            // The request may have come before the caller's change of the ACL, so it is repeated in the family's turn.
            Err(_) => family.size = None,
        }
        !is_lost
    }

    /// Returns false if the connection is lost.
    fn receive_znodes(&mut self, family: &mut Family<R>) -> bool {
        while let Some((path, asked)) = family.asked.pop_front() {
            let Some(znode) = self.reader.wait(self.client, &path, asked).transpose() else { continue };
            let mut num_children = None;
            if let Ok(znode) = &znode {
                self.read_ahead.learn(R::data_bytes(znode));
                num_children = usize::try_from(R::stat(znode).num_children).ok();
            }
            if path == self.root {
                // The root is always listed, so that a caller who may not do that is told.
                family.below.push(Family::new(path.clone(), None));
            } else if num_children != Some(0) {
                family.below.push(Family::new(path.clone(), num_children.filter(|count| *count <= LIST_AHEAD_MAX)));
            }
            let is_lost = znode.as_ref().is_err_and(ClientError::is_connection_lost);
            let walked = WalkedZnode { path, znode };
            self.buffered_bytes += Self::bytes_of(&walked);
            family.read.push_back(walked);
            if is_lost {
                return false;
            }
        }
        true
    }

    fn bytes_of(walked: &WalkedZnode<R::Znode>) -> usize {
        ZNODE_BYTES + walked.path.len() + walked.znode.as_ref().map_or(0, R::data_bytes)
    }
}

impl<R: ZnodeReader> Iterator for TreeWalk<'_, R> {
    type Item = Result<WalkedZnode<R::Znode>, ListError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let family = self.families.last_mut()?;
            if let Some(walked) = family.read.pop_front() {
                self.buffered_bytes -= Self::bytes_of(&walked);
                return Some(Ok(walked));
            }
            if !family.is_read() {
                self.receive();
                // The server works on this round while the caller takes the znodes of the last one.
                self.ask();
                continue;
            }
            if let Some(Family { parent, names: Names::Failed(cause), .. }) = self.families.pop() {
                return Some(Err(ListError { parent, cause }));
            }
            self.drop_skipped();
        }
    }
}

impl<R: ZnodeReader> Family<R> {
    const fn new(parent: String, size: Option<usize>) -> Self {
        Self { parent, size, names: Names::Unknown, asked: VecDeque::new(), read: VecDeque::new(), below: Vec::new() }
    }

    fn has_names_left(&self) -> bool {
        matches!(&self.names, Names::Known(names) if names.len() > 0)
    }

    /// Whether the server has responded to all that this family needs.
    fn is_read(&self) -> bool {
        match &self.names {
            Names::Unknown | Names::Asked(_) => false,
            Names::Known(_) => !self.has_names_left() && self.asked.is_empty(),
            Names::Failed(_) => true,
        }
    }

    /// Asks for the names, or for znodes until `limit` are in flight. Returns the number of znodes that those requests are about.
    fn ask(&mut self, client: &Client, reader: &R, limit: usize) -> usize {
        match &mut self.names {
            Names::Unknown => {
                self.names = Names::Asked(client.get_children(&self.parent, Watch::No));
                self.size.unwrap_or(1)
            }
            Names::Known(names) => {
                for name in names.take(limit.saturating_sub(self.asked.len())) {
                    let path = child_path(&self.parent, &name);
                    let asked = reader.ask(client, &path);
                    self.asked.push_back((path, asked));
                }
                self.asked.len()
            }
            Names::Asked(_) | Names::Failed(_) => 0,
        }
    }
}

/// The paths of a znode and its descendants, parents first.
///
/// # Errors
/// If the znode does not exist, or a part of its subtree cannot be read.
pub fn list_tree(client: &Client, root: &str) -> Result<Vec<String>, ClientError> {
    let mut paths = Vec::new();
    for walked in TreeWalk::new(client, root, StatReader) {
        let WalkedZnode { path, znode } = walked.map_err(|error| error.cause)?;
        znode?;
        paths.push(path);
    }
    if paths.is_empty() {
        return Err(ClientError::Code { code: ErrorCode::NO_NODE, path: Some(root.to_owned()) });
    }
    Ok(paths)
}
