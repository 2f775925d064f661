//! Walks a subtree of a running server.
//!
//! The root comes first. After it come a znode's children, sorted by name, then the subtree of the first child, and so on: the
//! order of `ls -R` in Apache's shell. While one family (the children of one znode) is read, the next ones are prefetched, so
//! many small families and distant servers do not slow the walk down.

use std::collections::VecDeque;

use zkd_core::wire::proto::{ErrorCode, Stat};

use super::{ReadAhead, child_path};
use crate::{Client, ClientError, Pending, Watch};

/// How many families are read ahead.
const FAMILIES_AHEAD: usize = 64;
/// A longer list of names would take much memory, so it is read only when its turn comes.
const LIST_AHEAD_MAX: i32 = 10_000;

/// What a walk reads of each znode.
pub trait ZnodeReader {
    /// The requests for one znode, in flight.
    type Asked;
    /// What they return.
    type Znode;

    /// Sends the requests.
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
/// The children of a znode are asked for only after that znode was returned. So the caller can look at their number first, and
/// the server carries out the caller's own requests for that znode before it lists them.
pub struct TreeWalk<'a, R: ZnodeReader> {
    client: &'a Client,
    reader: R,
    root: String,
    /// Names of children of `/` that are left out.
    left_out: &'a [&'a str],
    /// The last one is read now, and those before it later.
    families: Vec<Family<R>>,
    read_ahead: ReadAhead,
    /// The number of znodes in all [`Family::asked`].
    asked: usize,
}

/// The children of a znode.
struct Family<R: ZnodeReader> {
    parent: String,
    /// Whether its names may be asked for before its turn.
    is_small: bool,
    names: Names,
    /// Those that were asked for, in order.
    asked: VecDeque<(String, R::Asked)>,
    /// The children of those that were read and have some.
    below: Vec<Self>,
}

enum Names {
    Unknown,
    Asked(Pending<(Vec<String>, Stat)>),
    /// The names that were not asked for yet.
    Known(std::vec::IntoIter<String>),
    /// This is reported when the family's turn comes.
    Failed(ClientError),
}

impl<'a, R: ZnodeReader> TreeWalk<'a, R> {
    /// Begins a walk at `root`.
    pub fn new(client: &'a Client, root: &str, reader: R) -> Self {
        let mut first = Family::new(String::new(), true);
        first.names = Names::Known(Vec::new().into_iter());
        first.asked.push_back((root.to_owned(), reader.ask(client, root)));
        let (root, read_ahead) = (root.to_owned(), ReadAhead::default());
        Self { client, reader, root, left_out: &[], families: vec![first], read_ahead, asked: 1 }
    }

    /// Leaves out the children of `/` that have these names, and all below them.
    #[must_use]
    pub fn without_top_level(self, names: &'a [&'a str]) -> Self {
        Self { left_out: names, ..self }
    }

    /// Leaves out what is below the znode that the walk has just returned.
    pub fn skip_below(&mut self, path: &str) {
        if let Some(family) = self.families.last_mut() {
            family.below.pop_if(|below| below.parent == path);
        }
    }

    /// Asks for znodes whose turn comes soon. One half of them may belong to the current family, and one half to the next ones.
    fn ask(&mut self) {
        let Self { client, reader, left_out, .. } = self;
        let half = self.read_ahead.limit() / 2;
        let Some((current, later)) = self.families.split_last_mut() else { return };
        if current.asked.is_empty() {
            current.wait_for_names(client, left_out);
        }
        // Requests that are sent together share a system call.
        if current.asked.len() > half / 2 {
            return;
        }
        self.asked += current.ask(client, reader, half - current.asked.len());
        let mut free = half.saturating_sub(self.asked - current.asked.len());
        for family in current.below.iter_mut().chain(later.iter_mut().rev()).take(FAMILIES_AHEAD) {
            if free < half / 2 {
                break;
            }
            if family.is_small {
                family.poll_names(client, left_out);
                let count = family.ask(client, reader, free);
                free -= count;
                self.asked += count;
            }
        }
    }
}

impl<R: ZnodeReader> Iterator for TreeWalk<'_, R> {
    type Item = Result<WalkedZnode<R::Znode>, ListError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            self.ask();
            let family = self.families.last_mut()?;
            let Some((path, asked)) = family.asked.pop_front() else {
                let Family { parent, names, below, .. } = self.families.pop()?;
                if let Names::Failed(cause) = names {
                    return Some(Err(ListError { parent, cause }));
                }
                self.families.extend(below.into_iter().rev());
                continue;
            };
            self.asked -= 1;
            let Some(znode) = self.reader.wait(self.client, &path, asked).transpose() else { continue };
            let mut num_children = None;
            if let Ok(znode) = &znode {
                self.read_ahead.learn(R::data_bytes(znode));
                num_children = Some(R::stat(znode).num_children);
            }
            // The root is always listed, so that a caller who may not do that is told.
            if num_children != Some(0) || path == self.root {
                let is_small = num_children.is_some_and(|count| count <= LIST_AHEAD_MAX);
                family.below.push(Family::new(path.clone(), is_small));
            }
            return Some(Ok(WalkedZnode { path, znode }));
        }
    }
}

impl<R: ZnodeReader> Family<R> {
    const fn new(parent: String, is_small: bool) -> Self {
        Self { parent, is_small, names: Names::Unknown, asked: VecDeque::new(), below: Vec::new() }
    }

    /// Asks for up to `count` more znodes. Returns how many.
    fn ask(&mut self, client: &Client, reader: &R, count: usize) -> usize {
        let Names::Known(names) = &mut self.names else { return 0 };
        let before = self.asked.len();
        for name in names.take(count) {
            let path = child_path(&self.parent, &name);
            let asked = reader.ask(client, &path);
            self.asked.push_back((path, asked));
        }
        self.asked.len() - before
    }

    /// Asks for the names, or takes them if they are here. Does not wait.
    fn poll_names(&mut self, client: &Client, left_out: &[&str]) {
        match &self.names {
            Names::Unknown => self.names = Names::Asked(client.get_children(&self.parent, Watch::No)),
            Names::Asked(response) if response.is_ready() => self.wait_for_names(client, left_out),
            Names::Asked(_) | Names::Known(_) | Names::Failed(_) => {}
        }
    }

    fn wait_for_names(&mut self, client: &Client, left_out: &[&str]) {
        let ask = || client.get_children(&self.parent, Watch::No);
        let response = match std::mem::replace(&mut self.names, Names::Unknown) {
            Names::Unknown => ask(),
            Names::Asked(response) => response,
            settled @ (Names::Known(_) | Names::Failed(_)) => {
                self.names = settled;
                return;
            }
        };
        self.names = match client.wait_or_repeat(response, ask) {
            Ok((mut names, _)) => {
                if self.parent == "/" {
                    names.retain(|name| !left_out.contains(&name.as_str()));
                }
                Names::Known(names.into_iter())
            }
            // It was deleted meanwhile.
            Err(error) if error.is(ErrorCode::NO_NODE) => Names::Known(Vec::new().into_iter()),
            Err(error) => Names::Failed(error),
        };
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
