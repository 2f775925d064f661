//! The reads that ClickHouse adds to the protocol, and the znodes that tell ClickHouse what this server can do.
//!
//! These znodes are not in the tree: they appear in no snapshot, digest or list of children. A znode that a client has created
//! at one of their paths takes precedence.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::ops::ControlFlow;

use super::{ContentSize, ReadContext, ReadResponse};
use crate::database::auth::PathAccess;
use crate::database::pipeline::client_connection::ConnectionState;
use crate::database::pipeline::early_refusal::log_too_large;
use crate::database::tree::{ListState, TtlEncoding, ZnodeOwner, ZnodeRef};
use crate::database::watch::WantedWatch;
use crate::wire::jute::JuteWrite;
use crate::wire::proto::{
    API_VERSION, API_VERSION_PATH, Check, ChildFilter, ErrorCode, FEATURE_FLAGS_PATH, Feature, List, ListRecursive,
    ListSelection, MAX_REQUEST_SIZE_PATH, OpCode, Perms, feature_flags,
};

/// The maximum size of a list that includes data or Stats, or is recursive, bytes. The database is locked while the response is
/// encoded.
pub(super) const LIST_BYTES_MAX: usize = 32 << 20;
/// What the log says about [`LIST_BYTES_MAX`].
pub(super) const LIST_LIMIT: &str =
    "ClickHouse's recursive, filtered or detailed lists are limited to 32 MiB per request";
/// Bytes of an encoded Stat.
const STAT_BYTES: usize = 68;

/// The children or all descendants of a znode, with the details that the client has requested.
pub(super) struct Children<'a> {
    op: OpCode,
    parent: ZnodeRef<'a>,
    /// With their paths relative to the parent.
    children: Vec<(Cow<'a, str>, ZnodeRef<'a>)>,
    /// Whether the client has limited their number, and there are more.
    has_more: bool,
    with_stat: bool,
    with_data: bool,
}

impl Children<'_> {
    /// The number of names, and their bytes together with those of the requested data and Stats.
    pub(super) fn size(&self) -> ContentSize {
        let bytes = self.children.iter().map(|(name, znode)| name.len() + self.detail_bytes(*znode)).sum();
        ContentSize { bytes, names: self.children.len() }
    }

    fn detail_bytes(&self, znode: ZnodeRef<'_>) -> usize {
        let data_bytes = if self.with_data { znode.data().map_or(0, <[u8]>::len) + 4 } else { 0 };
        let stat_bytes = if self.with_stat { STAT_BYTES } else { 0 };
        data_bytes + stat_bytes
    }

    /// Appends the response. Returns how many bytes the names have.
    pub(super) fn encode(&self, out: &mut Vec<u8>) -> usize {
        out.length(self.children.len());
        for (name, _) in &self.children {
            out.ustring(name);
        }
        self.parent.stat().encode(out);
        if self.op != OpCode::FILTERED_LIST {
            let with_stat = if self.with_stat { &*self.children } else { &[] };
            out.length(with_stat.len());
            for (_, znode) in with_stat {
                znode.stat().encode(out);
            }
            let with_data = if self.with_data { &*self.children } else { &[] };
            out.length(with_data.len());
            for (_, znode) in with_data {
                out.buffer(znode.data());
            }
        }
        if self.op == OpCode::LIST_WITH_OPTIONS {
            out.boolean(self.has_more);
        }
        self.children.iter().map(|(name, _)| name.len()).sum()
    }
}

impl<'a> ReadContext<'a> {
    /// The data of a znode that tells ClickHouse what this server can do. The client that reads it gets responses in
    /// ClickHouse's form from now on, where that differs from Apache's.
    #[inline]
    pub(super) fn system_znode(&self, state: &mut ConnectionState, path: &str) -> Option<Vec<u8>> {
        if !path.starts_with("/keeper/") {
            return None;
        }
        // The form of the responses must not change in the middle of a multiRead.
        let is_in_multi_read = !self.sets_watches;
        if is_in_multi_read && !state.is_clickhouse {
            return None;
        }
        let data = match path {
            FEATURE_FLAGS_PATH => feature_flags(self.features()).to_vec(),
            API_VERSION_PATH => API_VERSION.into(),
            MAX_REQUEST_SIZE_PATH => self.database.limits().request_bytes_max.to_string().into(),
            _ => return None,
        };
        if path != MAX_REQUEST_SIZE_PATH {
            state.is_clickhouse = true;
        }
        if self.database.tree().find(path).is_some() { None } else { Some(data) }
    }

    fn features(&self) -> impl Iterator<Item = Feature> {
        let writes: &[_] = if self.database.leader_knows_clickhouse() { &Feature::WRITES } else { &[] };
        let has_ttl = self.database.tree().options().ttl_encoding != TtlEncoding::None;
        let ttl: &[_] = if has_ttl { &[Feature::CreateTtl] } else { &[] };
        Feature::READS.iter().chain(writes).chain(ttl).copied()
    }

    /// Answers filteredList, listWithStatsAndData or listWithOptions.
    pub(super) fn list(&self, state: &mut ConnectionState, list: &List<'_>) -> Result<ReadResponse<'a>, ErrorCode> {
        let ListSelection { recursive, znodes_max, shuffle } = list.selection;
        if recursive && list.watch {
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        let parent = self.readable(state, &list.path)?;
        if is_plain(list) && self.database.prepare_list(parent) == ListState::Ready {
            self.try_watch(state, list.watch, WantedWatch::Child, &list.path)?;
            return Ok(ReadResponse::ChildrenAndStat(parent));
        }
        let znodes_max = if znodes_max == 0 { usize::MAX } else { znodes_max as usize };
        let mut children = Vec::new();
        let mut has_more = false;
        let mut find = |name: Cow<'a, str>, znode: ZnodeRef<'a>| {
            if !passes(list.filter, znode) {
                return ControlFlow::Continue(());
            }
            has_more = children.len() >= znodes_max;
            // A random choice has to be made among all of them.
            if has_more && !shuffle {
                return ControlFlow::Break(());
            }
            children.push((name, znode));
            ControlFlow::Continue(())
        };
        if recursive {
            let prefix_length = if list.path == "/" { 1 } else { list.path.len() + 1 };
            self.visit_below(state, &list.path, parent, |path, znode| {
                find(path[prefix_length..].to_owned().into(), znode)
            })?;
        } else {
            let _stopped = parent.listed_znodes().try_for_each(|(name, znode)| find(name.into(), znode));
        }
        // The names of children are not secret, but their kind, Stat and data are.
        let tells_more = list.filter != ChildFilter::All || list.with_stat || list.with_data;
        if tells_more {
            self.check_children_are_readable(state, list, &children)?;
        }
        if shuffle {
            // Each request of a client gets a different order.
            let seed = state.session().0.cast_unsigned().rotate_left(32) ^ state.statistics.received;
            fastrand::Rng::with_seed(seed).shuffle(&mut children);
            children.truncate(znodes_max);
        }
        let List { with_stat, with_data, .. } = *list;
        let children = Children { op: list.op, parent, children, has_more, with_stat, with_data };
        if (with_stat || with_data) && children.size().bytes > LIST_BYTES_MAX {
            log_too_large(self.database.overload(), &list.path, children.size().bytes, LIST_LIMIT);
            return Err(ErrorCode::BAD_ARGUMENTS);
        }
        self.try_watch(state, list.watch, WantedWatch::Child, &list.path)?;
        Ok(ReadResponse::List(children))
    }

    /// Checks that the ACLs and the rules of applications let the client read each of the `children` that `list` has found.
    fn check_children_are_readable(
        &self,
        state: &mut ConnectionState,
        list: &List<'_>,
        children: &[(Cow<'a, str>, ZnodeRef<'a>)],
    ) -> Result<(), ErrorCode> {
        for (_, znode) in children {
            self.check_read(*znode)?;
        }
        // `visit_below` has checked the paths of a recursive list.
        if list.selection.recursive || self.database.auth().confinement.is_empty() {
            return Ok(());
        }
        let mut path = format!("{}/", list.path.trim_end_matches('/'));
        let prefix_length = path.len();
        for (name, _) in children {
            path.replace_range(prefix_length.., name);
            self.check_path(state, &path, PathAccess::Read)?;
        }
        Ok(())
    }

    /// Answers listRecursive: the paths below a znode.
    pub(super) fn list_recursive(
        &self,
        state: &mut ConnectionState,
        list: &ListRecursive<'_>,
    ) -> Result<ReadResponse<'a>, ErrorCode> {
        let mut paths = Vec::new();
        let top = self.readable(state, &list.path)?;
        self.visit_below(state, &list.path, top, |path, _| {
            if paths.len() >= list.paths_max as usize {
                return ControlFlow::Break(());
            }
            paths.push(path.to_owned());
            ControlFlow::Continue(())
        })?;
        Ok(ReadResponse::Paths(paths))
    }

    /// Visits the descendants of the znode at `path` breadth first, skipping the subtrees that the client may not read.
    fn visit_below(
        &self,
        state: &mut ConnectionState,
        path: &str,
        znode: ZnodeRef<'a>,
        mut visit: impl FnMut(&str, ZnodeRef<'a>) -> ControlFlow<()>,
    ) -> Result<(), ErrorCode> {
        let top = if path == "/" { "" } else { path };
        let mut waiting = VecDeque::from([(top.to_owned(), znode)]);
        let mut bytes = 0;
        while let Some((parent, znode)) = waiting.pop_front() {
            for (name, child) in znode.listed_znodes().filter(|(_, child)| self.is_allowed(*child, Perms::READ)) {
                let path = format!("{parent}/{name}");
                if self.check_path(state, &path, PathAccess::Read).is_err() {
                    continue;
                }
                if visit(&path, child).is_break() {
                    return Ok(());
                }
                bytes += path.len() + 4;
                if bytes > LIST_BYTES_MAX {
                    log_too_large(self.database.overload(), top, bytes, LIST_LIMIT);
                    return Err(ErrorCode::BAD_ARGUMENTS);
                }
                if child.num_children() > 0 {
                    waiting.push_back((path, child));
                }
            }
        }
        Ok(())
    }

    /// Answers a check outside of a multi.
    pub(super) fn check(&self, state: &mut ConnectionState, check: &Check<'_>) -> Result<ReadResponse<'a>, ErrorCode> {
        self.check_path(state, check.path.as_deref().unwrap_or_default(), PathAccess::Exists)?;
        let znode = check.path.as_deref().and_then(|path| self.database.tree().find(path));
        if let Some(znode) = znode {
            self.check_read(znode)?;
        }
        let stat = znode.map(ZnodeRef::stat);
        check.verify(stat.as_ref())?;
        Ok(ReadResponse::Nothing)
    }
}

/// Whether the response is that of getChildren2.
pub(super) fn is_plain(list: &List<'_>) -> bool {
    list.op == OpCode::FILTERED_LIST && list.filter == ChildFilter::All
}

fn passes(filter: ChildFilter, znode: ZnodeRef<'_>) -> bool {
    let is_ephemeral = matches!(znode.owner(), ZnodeOwner::Session(_));
    match filter {
        ChildFilter::All => true,
        ChildFilter::Persistent => !is_ephemeral,
        ChildFilter::Ephemeral => is_ephemeral,
    }
}
