//! Loads a snapshot as Apache's tools do: children are in the order of Java's hash sets, checksums are not verified, and quota
//! usage is recomputed.

use std::collections::HashMap;

use anyhow::Context;
use zkd_core::config::Compression;
use zkd_core::database::storage::snapshot::read_unchecked_snapshot;
use zkd_core::database::storage::snapshot_body::SnapshotSink;
use zkd_core::database::tree::{QUOTA_LIMITS, QUOTA_STATS, StoredStat, java_order_of_longs, java_order_of_names};
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::path::QUOTA_ROOT;
use zkd_core::wire::proto::AclBytes;

use super::{file_name, open};

/// A znode; its parent comes before it.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) parent: usize,
    /// Empty for the root.
    pub(super) name: Box<str>,
    pub(super) data: Option<Box<[u8]>>,
    pub(super) stat: StoredStat,
    /// In the order of the file.
    children: Vec<usize>,
}

impl Node {
    pub(super) fn data_length(&self) -> u64 {
        self.data.as_ref().map_or(0, |data| data.len() as u64)
    }

    pub(super) const fn num_children(&self) -> usize {
        self.children.len()
    }
}

#[derive(Default, Debug)]
pub(super) struct SnapshotTree {
    pub(super) nodes: Vec<Node>,
    by_path: HashMap<Box<str>, usize>,
    sessions: Vec<(SessionId, i32)>,
}

impl SnapshotTree {
    /// # Errors
    /// If the file cannot be read, is not a snapshot, or ends before its last znode.
    pub(super) fn read(path: &str) -> anyhow::Result<Self> {
        let mut tree = Self::default();
        read_unchecked_snapshot(open(path)?, compression(file_name(path)), path, &mut tree)?;
        tree.find("").with_context(|| format!("{path}: the snapshot has no root"))?;
        tree.count_quotas();
        Ok(tree)
    }

    /// Finds a znode. The root is `/` or empty.
    pub(super) fn find(&self, path: &str) -> Option<usize> {
        self.by_path.get(if path == "/" { "" } else { path }).copied()
    }

    /// The children of a znode, in Apache's order.
    pub(super) fn children(&self, at: usize) -> Vec<usize> {
        let children = &self.nodes[at].children;
        let names: Vec<_> = children.iter().map(|child| &*self.nodes[*child].name).collect();
        java_order_of_names(&names).into_iter().map(|at| children[at]).collect()
    }

    /// The sessions with their timeouts in ms, in Apache's order.
    pub(super) fn sessions(&self) -> impl Iterator<Item = (SessionId, i32)> {
        let ids: Vec<_> = self.sessions.iter().map(|(id, _)| id.0).collect();
        java_order_of_longs(&ids).into_iter().map(|at| self.sessions[at])
    }

    /// Visits a znode and its descendants, parents first, until `each` returns an error. `each` receives the path, the depth below
    /// the first znode, and the index in `nodes`.
    pub(super) fn walk<E>(
        &self,
        top: usize,
        top_path: &str,
        mut each: impl FnMut(&str, usize, usize) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut path = top_path.to_owned();
        // The znodes that come next, each with the length of its parent's path.
        let mut next = vec![(top, None, 0)];
        while let Some((at, parent_length, level)) = next.pop() {
            if let Some(length) = parent_length {
                path.truncate(length);
                if path != "/" {
                    path.push('/');
                }
                path.push_str(&self.nodes[at].name);
            }
            each(&path, level, at)?;
            next.extend(self.children(at).into_iter().rev().map(|child| (child, Some(path.len()), level + 1)));
        }
        Ok(())
    }

    /// Writes the usage of each quota into its znode, as a server does when it loads a snapshot.
    fn count_quotas(&mut self) {
        let Some(top) = self.find(QUOTA_ROOT) else { return };
        let mut quotas = Vec::new();
        let limits = format!("/{QUOTA_LIMITS}");
        let _infallible = self.walk(top, QUOTA_ROOT, |path, _, at| {
            if self.nodes[at].children.is_empty()
                && path.ends_with(&limits)
                && let Some(end) = path.find(&limits)
            {
                quotas.push(path[QUOTA_ROOT.len()..end].to_owned());
            }
            Ok::<_, std::convert::Infallible>(())
        });
        for subject in quotas {
            let Some(stats) = self.find(&format!("{QUOTA_ROOT}{subject}/{QUOTA_STATS}")) else { continue };
            let (mut count, mut bytes) = (0, 0);
            if let Some(at) = self.find(&subject) {
                let _infallible = self.walk(at, &subject, |_, _, at| {
                    (count, bytes) = (count + 1, bytes + self.nodes[at].data_length());
                    Ok::<_, std::convert::Infallible>(())
                });
            }
            self.nodes[stats].data = Some(format!("count={count},bytes={bytes}").into_bytes().into());
        }
    }
}

impl SnapshotSink for SnapshotTree {
    fn session(&mut self, id: SessionId, timeout_ms: i32) {
        self.sessions.push((id, timeout_ms));
    }

    fn acl(&mut self, _: i64, _: AclBytes<'_>) {}

    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: &StoredStat) -> Result<(), String> {
        let (parent, name) = path.rsplit_once('/').unwrap_or_default();
        let at = self.nodes.len();
        let parent = match self.by_path.get(parent) {
            _ if path.is_empty() => at,
            Some(parent) => *parent,
            None => return Err(format!("the parent {parent} of {path} is missing")),
        };
        if self.by_path.insert(path.into(), at).is_some() {
            return Err(format!("{path} appears twice"));
        }
        if parent != at {
            self.nodes[parent].children.push(at);
        }
        let data = data.map(Into::into);
        self.nodes.push(Node { parent, name: name.into(), data, stat: *stat, children: Vec::new() });
        Ok(())
    }
}

/// Apache detects compression from the file extension alone.
fn compression(name: &str) -> Compression {
    match name.trim_end_matches('.').rsplit_once('.').map(|(_, end)| end.to_ascii_lowercase()).as_deref() {
        Some("gz") => Compression::Gz,
        Some("snappy") => Compression::Snappy,
        _ => Compression::Plain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_name_tells_the_compression() {
        for (name, expected) in [
            ("snapshot.5", Compression::Plain),
            ("copy.GZ", Compression::Gz),
            ("snapshot.5.snappy", Compression::Snappy),
            ("gz", Compression::Plain),
        ] {
            assert_eq!(compression(name), expected, "{name}");
        }
    }

    #[test]
    fn a_walk_visits_parents_first_and_quotas_are_counted() {
        let mut tree = SnapshotTree::default();
        let quota = "/zookeeper/quota/a";
        for path in ["", "/a", "/a/x", "/a/x/y", "/b", "/zookeeper", QUOTA_ROOT, quota] {
            tree.znode(path, Some(b"12"), 1, &StoredStat::default()).expect("a good path");
        }
        for name in [QUOTA_LIMITS, QUOTA_STATS] {
            tree.znode(&format!("{quota}/{name}"), None, 1, &StoredStat::default()).expect("a good path");
        }
        assert!(tree.znode("/c/d", None, 1, &StoredStat::default()).is_err());
        tree.count_quotas();
        let stats = tree.find("/zookeeper/quota/a/zookeeper_stats").expect("a znode");
        assert_eq!(tree.nodes[stats].data.as_deref(), Some(&b"count=3,bytes=6"[..]));
        let mut seen = Vec::new();
        let root = tree.find("/").expect("the root");
        let each = |path: &str, level: usize, _: usize| {
            if level < 3 {
                seen.push(path.to_owned());
                Ok(())
            } else {
                Err(())
            }
        };
        assert!(tree.walk(root, "/", each).is_err());
        assert_eq!(seen, ["/", "/a", "/a/x"]);
    }
}
