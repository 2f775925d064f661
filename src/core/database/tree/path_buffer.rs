//! Builds the paths of many znodes without an allocation for each.

use super::ZnodeRef;
use super::znode_table::{ROOT, ZnodeId, ZnodeTable};

/// Keeps the last znode's parent, which the next one usually shares. No znode may be created between two calls, because it
/// could take that parent's slot.
#[derive(Debug, Default)]
pub(crate) struct PathBuffer {
    path: String,
    /// The parent's slot, and the length of its path with the slash after it.
    parent: Option<(ZnodeId, usize)>,
}

impl PathBuffer {
    /// The path of a znode. That of the root is empty here, as in snapshots.
    pub(crate) fn path_of(&mut self, znode: ZnodeRef<'_>) -> &str {
        self.path_in(&znode.tree.nodes, znode.id())
    }

    pub(super) fn path_in(&mut self, nodes: &ZnodeTable, id: ZnodeId) -> &str {
        if id == ROOT {
            return "";
        }
        let znode = nodes.get(id);
        match self.parent {
            Some((parent, length)) if parent == znode.parent() => self.path.truncate(length),
            Some(_) | None => {
                let mut bytes = std::mem::take(&mut self.path).into_bytes();
                nodes.write_path(znode.parent(), &mut bytes);
                self.path = String::from_utf8(bytes).unwrap_or_default();
                self.path.push('/');
                self.parent = Some((znode.parent(), self.path.len()));
            }
        }
        self.path.push_str(znode.name());
        &self.path
    }
}
