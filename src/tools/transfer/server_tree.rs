//! Walks a subtree of a running server.
//!
//! A znode's children come first, sorted by name, then the subtree of the first child, and so on. While one family (the children
//! of one znode) is read, the next ones are prefetched, so many small families and distant servers do not slow the walk down.

use std::collections::VecDeque;

use zkd_client::{Client, ClientError, Pending, Watch};
use zkd_core::wire::proto::{ErrorCode, Stat};

use super::connect::{explain, is_connection_lost};
use super::live_znode::{AskZnode, AskedZnode, LiveZnode, ReadAhead, repeat};
use super::server_kind::ServerKind;
use super::{SYSTEM_PATH, child_path};

/// How many families are read ahead.
const FAMILIES_AHEAD: usize = 64;
/// A longer list of names would take much memory, so it is read only when its turn comes.
const LIST_AHEAD_MAX: i32 = 10_000;

/// A walk through a subtree.
pub(super) struct ServerTree<'a> {
    client: &'a Client,
    /// The last one is read now, and those before it later.
    families: Vec<ChildList>,
    read_ahead: ReadAhead,
    ask_znode: AskZnode,
    /// The number of znodes in all [`ChildList::asked`].
    asked: usize,
}

/// The children of a znode.
struct ChildList {
    parent: String,
    count: i32,
    /// Those of the server itself, which are left out.
    system_names: &'static [&'static str],
    names: Names,
    /// Those that were asked for, in order.
    asked: VecDeque<AskedZnode>,
    /// The children of those that were read and have some.
    below: Vec<ChildList>,
}

enum Names {
    Unknown,
    Asked(Pending<(Vec<String>, Stat)>),
    /// The names that were not asked for yet.
    Known(std::vec::IntoIter<String>),
}

impl<'a> ServerTree<'a> {
    /// Begins with the children of `root`, except for the znodes of the server itself.
    pub(super) fn below(client: &'a Client, kind: ServerKind, root: &str, num_children: i32) -> Self {
        let mut family = ChildList::new(root.to_owned(), num_children);
        if root == "/" && client.server_path(SYSTEM_PATH) == SYSTEM_PATH {
            family.system_names = kind.system_names();
        }
        Self { client, families: vec![family], read_ahead: ReadAhead::new(), asked: 0, ask_znode: AskedZnode::ask }
    }

    /// Asks for containers and TTLs, too, until a server does not report them.
    pub(super) fn with_owners(self) -> Self {
        Self { ask_znode: AskedZnode::ask_with_owner, ..self }
    }

    /// Leaves out what is below the znode that [`Self::next`] has just returned.
    pub(super) fn skip_below(&mut self, path: &str) {
        if let Some(family) = self.families.last_mut() {
            family.below.pop_if(|below| below.parent == path);
        }
    }

    /// The next znode with its path, or why it cannot be read. Znodes that are deleted meanwhile are left out.
    ///
    /// # Errors
    /// If a list of children cannot be read.
    pub(super) fn next(&mut self) -> anyhow::Result<Option<(String, Result<LiveZnode, ClientError>)>> {
        loop {
            self.ask()?;
            let Some(family) = self.families.last_mut() else { return Ok(None) };
            let Some(asked) = family.asked.pop_front() else {
                let below = self.families.pop().map(|family| family.below).unwrap_or_default();
                self.families.extend(below.into_iter().rev());
                continue;
            };
            self.asked -= 1;
            let path = asked.path.clone();
            let Some(znode) = asked.wait(self.client).transpose() else { continue };
            if let Ok(znode) = &znode {
                if znode.owner.is_none() {
                    self.ask_znode = AskedZnode::ask;
                }
                self.read_ahead.learn(znode.data.as_ref().map_or(0, Vec::len));
                if znode.stat.num_children > 0 {
                    family.below.push(ChildList::new(path.clone(), znode.stat.num_children));
                }
            }
            return Ok(Some((path, znode)));
        }
    }

    /// Asks for znodes whose turn comes soon. One half of them may belong to the current family, and one half to the next ones.
    fn ask(&mut self) -> anyhow::Result<()> {
        let half = self.read_ahead.limit() / 2;
        let Some((current, later)) = self.families.split_last_mut() else { return Ok(()) };
        if current.asked.is_empty() {
            current.wait_for_names(self.client)?;
        }
        let before = current.asked.len();
        current.ask(self.client, self.ask_znode, half.saturating_sub(before));
        self.asked += current.asked.len() - before;
        let mut free = half.saturating_sub(self.asked - current.asked.len());
        for family in current.below.iter_mut().chain(later.iter_mut().rev()).take(FAMILIES_AHEAD) {
            if free == 0 {
                break;
            }
            if family.count <= LIST_AHEAD_MAX && family.are_names_known(self.client)? {
                let before = family.asked.len();
                family.ask(self.client, self.ask_znode, free);
                free -= family.asked.len() - before;
                self.asked += family.asked.len() - before;
            }
        }
        Ok(())
    }
}

impl ChildList {
    const fn new(parent: String, count: i32) -> Self {
        Self { parent, count, system_names: &[], names: Names::Unknown, asked: VecDeque::new(), below: Vec::new() }
    }

    /// Asks for up to `count` more znodes.
    fn ask(&mut self, client: &Client, ask_znode: AskZnode, count: usize) {
        if let Names::Known(names) = &mut self.names {
            let paths = names.take(count).map(|name| child_path(&self.parent, &name));
            self.asked.extend(paths.map(|path| ask_znode(client, path)));
        }
    }

    /// Asks for the names, and takes them if they are here. Does not wait.
    fn are_names_known(&mut self, client: &Client) -> anyhow::Result<bool> {
        match &self.names {
            Names::Known(_) => return Ok(true),
            Names::Unknown => self.names = Names::Asked(client.get_children(&self.parent, Watch::No)),
            Names::Asked(_) => {}
        }
        match &self.names {
            Names::Asked(answer) if answer.is_ready() => self.wait_for_names(client).map(|()| true),
            _ => Ok(false),
        }
    }

    fn wait_for_names(&mut self, client: &Client) -> anyhow::Result<()> {
        let ask = || client.get_children(&self.parent, Watch::No);
        let names = match std::mem::replace(&mut self.names, Names::Unknown) {
            Names::Unknown => repeat(client, ask(), ask),
            Names::Asked(answer) => repeat(client, answer, ask),
            Names::Known(names) => {
                self.names = Names::Known(names);
                return Ok(());
            }
        };
        let mut names = match names {
            Ok((names, _)) => names,
            // It was deleted meanwhile.
            Err(error) if error.is(ErrorCode::NO_NODE) => Vec::new(),
            Err(error) => {
                let context = format!("cannot list the {} children of {}", self.count, self.parent);
                let is_long = self.count > LONG_LIST && is_connection_lost(&error);
                let error = explain(client, error);
                let error = if is_long { error.context(TOO_LONG) } else { error };
                return Err(error.context(context));
            }
        };
        names.retain(|name| !self.system_names.contains(&name.as_str()));
        self.names = Names::Known(names.into_iter());
        Ok(())
    }
}

/// With this many children, the list can exceed the largest response that a client accepts.
const LONG_LIST: i32 = 200_000;
const TOO_LONG: &str = "the response may be larger than the 64 MiB that this client accepts; if so, export from the data directory of a server, \
     or from a backup";
