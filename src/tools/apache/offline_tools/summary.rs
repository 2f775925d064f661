//! `zkSnapshotRecursiveSummaryToolkit.sh`: how many znodes and bytes each znode of a snapshot has below it.

use std::io::Write;

use anyhow::Context;

use super::snapshot_tree::{Node, SnapshotTree};
use super::{INVALID, ToolResult, apache, int};

const USAGE: &str = "\
USAGE:


SnapshotRecursiveSummary  <snapshot_file>  <starting_node>  <max_depth>


snapshot_file:    path to the zookeeper snapshot
starting_node:    the path in the zookeeper tree where the traversal should begin
max_depth:        defines the depth where the tool still writes to the output. 0 means there is no depth limit, every non-leaf \
node's stats will be displayed, 1 means it will only contain the starting node's and it's children's stats, 2 ads another level \
and so on. This ONLY affects the level of details displayed, NOT the calculation.";

pub(super) fn run(args: &[String], out: &mut dyn Write) -> ToolResult {
    let [path, top, depth] = args else { return Err(apache(USAGE, INVALID)) };
    let depth = int(depth).map_err(|_| apache(USAGE, INVALID))?;
    let tree = SnapshotTree::read(path)?;
    let start = tree.find(top).with_context(|| format!("{path} has no znode {}", top.escape_debug()))?;
    let sums = SubtreeSums::new(&tree);
    tree.walk(start, top, |path, level, at| {
        if tree.nodes[at].num_children() == 0 || (depth != 0 && i64::from(depth) < level as i64) {
            return Ok(());
        }
        let tab = "--".repeat(level);
        writeln!(out, "{tab} {path}\n{tab}   children: {}\n{tab}   data: {}", sums.znodes[at] - 1, sums.bytes[at])
    })?;
    writeln!(out)?;
    Ok(())
}

/// The number of znodes in each subtree, including its root, and their data in bytes.
pub(super) struct SubtreeSums {
    pub(super) znodes: Vec<u64>,
    pub(super) bytes: Vec<u64>,
}

impl SubtreeSums {
    pub(super) fn new(tree: &SnapshotTree) -> Self {
        let mut sums = Self { znodes: vec![1; tree.nodes.len()], bytes: Vec::new() };
        sums.bytes.extend(tree.nodes.iter().map(Node::data_length));
        // Children come after their parents.
        for (at, node) in tree.nodes.iter().enumerate().skip(1).rev() {
            sums.znodes[node.parent] += sums.znodes[at];
            sums.bytes[node.parent] += sums.bytes[at];
        }
        sums
    }
}
