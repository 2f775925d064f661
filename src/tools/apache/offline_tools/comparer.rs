//! `zkSnapshotComparer.sh`: which subtrees of two snapshots differ in size, level by level.

use std::cmp::Ordering;
use std::convert::Infallible;
use std::io::{self, Write};
use std::time::Instant;

use anyhow::Context;

use super::snapshot_tree::SnapshotTree;
use super::summary::SubtreeSums;
use super::{INVALID, ToolExit, ToolResult, file_name, int};
use crate::apache::commons_cli::{CommandOption, OptionGroup, flag, parse, value};

pub(super) const USAGE: &str = "\
usage: java -cp <classPath> org.apache.zookeeper.server.SnapshotComparer
 -b,--bytes <BYTETHRESHOLD>   (Required) The node data delta size threshold, in bytes, for printing the node.
 -d,--debug                   Use debug output.
 -i,--interactive             Enter interactive mode.
 -l,--left <LEFT>             (Required) The left snapshot file.
 -n,--nodes <NODETHRESHOLD>   (Required) The descendant node delta size threshold, in nodes, for printing the node.
 -r,--right <RIGHT>           (Required) The right snapshot file.
";

const OPTIONS: [CommandOption; 6] = [
    value("l").with_long("left").required(),
    value("r").with_long("right").required(),
    value("b").with_long("bytes").required(),
    value("n").with_long("nodes").required(),
    flag("d").with_long("debug"),
    flag("i").with_long("interactive"),
];

pub(super) fn run(args: &[String], out: &mut dyn Write) -> ToolResult {
    let parsed = parse(&OPTIONS, OptionGroup::Any, args)
        .map_err(|error| ToolExit::Usage { message: Some(error.message), code: INVALID })?;
    let argument = |name| parsed.value(name).unwrap_or_default();
    let (bytes, nodes) = (int(argument("b"))?, int(argument("n"))?);
    writeln!(out, "Successfully parsed options!")?;
    let left = Levels::read(argument("l"), out)?;
    let right = Levels::read(argument("r"), out)?;
    write!(out, "{}\n{}\n", left.text(), right.text())?;
    let is_interactive = parsed.has("i");
    let mut comparison = SnapshotComparison {
        left: &left,
        right: &right,
        bytes: bytes.into(),
        nodes: nodes.into(),
        debug: parsed.has("d"),
        shows_filtered: parsed.has("d") || is_interactive,
        out,
    };
    if is_interactive {
        comparison.ask()?
    } else {
        comparison.all()?
    }
    writeln!(out, "All layers compared.")?;
    Ok(())
}

/// A znode with the sums over its subtree.
#[derive(Debug)]
struct Item {
    /// Empty for the root.
    path: String,
    bytes: i64,
    /// The number of znodes below it.
    descendants: i64,
    /// The index of its parent in the level above.
    parent: usize,
}

/// The znodes of a snapshot by their depth.
struct Levels {
    levels: Vec<Vec<Item>>,
}

impl Levels {
    fn read(path: &str, out: &mut dyn Write) -> ToolResult<Self> {
        let began = Instant::now();
        let tree = SnapshotTree::read(path)?;
        writeln!(out, "Deserialized snapshot in {} in {:.6} seconds", file_name(path), began.elapsed().as_secs_f64())?;
        let began = Instant::now();
        let levels = Self::new(&tree);
        writeln!(out, "Processed data tree in {:.6} seconds", began.elapsed().as_secs_f64())?;
        Ok(levels)
    }

    fn new(tree: &SnapshotTree) -> Self {
        let sums = SubtreeSums::new(tree);
        let mut levels = Vec::<Vec<Item>>::new();
        let _infallible = tree.walk(0, "", |path, depth, at| {
            if levels.len() == depth {
                levels.push(Vec::new());
            }
            let parent = depth.checked_sub(1).map_or(0, |above| levels[above].len() - 1);
            let (bytes, descendants) = (sums.bytes[at] as i64, sums.znodes[at] as i64 - 1);
            levels[depth].push(Item { path: path.to_owned(), bytes, descendants, parent });
            Ok::<_, Infallible>(())
        });
        Self { levels }
    }

    fn text(&self) -> String {
        let count: usize = self.levels.iter().map(Vec::len).sum();
        let bytes = self.levels.first().and_then(|top| top.first()).map_or(0, |root| root.bytes);
        let depth = self.levels.len();
        let head = format!("Node count: {count}\nTotal size: {bytes}\nMax depth: {depth}\n");
        let levels = self.levels.iter().enumerate();
        levels.fold(head, |text, (depth, level)| text + &format!("Count of nodes at depth {depth}: {}\n", level.len()))
    }

    fn level(&self, depth: usize) -> Vec<&Item> {
        self.levels.get(depth).into_iter().flatten().collect()
    }

    /// `None` if there is no such znode.
    fn children(&self, path: &str) -> Option<Vec<&Item>> {
        let depth = path.matches('/').count();
        let place = self.levels.get(depth)?.iter().position(|item| item.path == path)?;
        Some(self.level(depth + 1).into_iter().filter(|child| child.parent == place).collect())
    }
}

struct SnapshotComparison<'a> {
    left: &'a Levels,
    right: &'a Levels,
    /// Smaller differences are not printed.
    bytes: i64,
    nodes: i64,
    debug: bool,
    /// Whether znodes below the thresholds are listed as filtered.
    shows_filtered: bool,
    out: &'a mut dyn Write,
}

impl SnapshotComparison<'_> {
    fn depth(&self) -> usize {
        self.left.levels.len().max(self.right.levels.len())
    }

    fn all(&mut self) -> io::Result<()> {
        self.print_thresholds()?;
        (0..self.depth()).try_for_each(|depth| self.compare_level(depth))
    }

    fn print_thresholds(&mut self) -> io::Result<()> {
        let Self { bytes, nodes, .. } = self;
        writeln!(
            self.out,
            "Printing analysis for nodes difference larger than {bytes} bytes or node count difference larger than {nodes}."
        )
    }

    fn ask(&mut self) -> ToolResult {
        let (mut depth, last) = (0, self.depth() - 1);
        while depth <= last {
            writeln!(
                self.out,
                "Current depth is {depth}\n- Press enter to move to print current depth layer;\n- Type a number to jump to and print \
                 all nodes at a given depth;\n- Enter an ABSOLUTE path to print the immediate subtree of a node. Path must start \
                 with '/'."
            )?;
            self.out.flush()?;
            let mut line = String::new();
            if io::stdin().read_line(&mut line).context("read the answer")? == 0 {
                return Err(anyhow::anyhow!("standard input has ended before all layers were compared").into());
            }
            let answer = line.trim_end_matches(['\n', '\r']);
            self.print_thresholds()?;
            if answer.is_empty() {
                self.compare_level(depth)?;
                depth += 1;
            } else if answer.starts_with('/') {
                writeln!(self.out, "Analysis for node {answer}")?;
                match (self.left.children(answer), self.right.children(answer)) {
                    (None, None) => {
                        writeln!(self.out, "Path {answer} is neither found in left tree nor right tree.")?;
                    }
                    (left, right) => self.compare(left.unwrap_or_default(), right.unwrap_or_default())?,
                }
            } else {
                match answer.parse::<i32>().map(usize::try_from) {
                    Ok(Ok(chosen)) if chosen <= last => {
                        depth = chosen;
                        self.compare_level(depth)?;
                    }
                    Ok(_) => {
                        writeln!(self.out, "Depth must be in range [0, {last}]")?;
                        continue;
                    }
                    Err(_) => writeln!(
                        self.out,
                        "Input {answer} is not valid. Depth must be in range [0, {last}]. Path must be an absolute path which starts \
                         with '/'."
                    )?,
                }
            }
            writeln!(self.out)?;
        }
        Ok(())
    }

    fn compare_level(&mut self, depth: usize) -> io::Result<()> {
        writeln!(self.out, "Analysis for depth {depth}")?;
        self.compare(self.left.level(depth), self.right.level(depth))
    }

    fn compare(&mut self, mut left: Vec<&Item>, mut right: Vec<&Item>) -> io::Result<()> {
        left.sort_by(|a, b| java_order(&a.path, &b.path));
        right.sort_by(|a, b| java_order(&a.path, &b.path));
        let (mut left, mut right) = (left.into_iter().peekable(), right.into_iter().peekable());
        loop {
            let order = match (left.peek(), right.peek()) {
                (None, None) => return Ok(()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(left), Some(right)) => {
                    let order = java_order(&left.path, &right.path);
                    if self.debug {
                        let result = match order {
                            Ordering::Less => "left is less",
                            Ordering::Greater => "right is less",
                            Ordering::Equal => "same",
                        };
                        writeln!(self.out, "Comparing {} to {}\n{result}", left.path, right.path)?;
                    }
                    order
                }
            };
            match order {
                Ordering::Less => self.print_one("left", left.next())?,
                Ordering::Greater => self.print_one("right", right.next())?,
                Ordering::Equal => self.print_both(left.next(), right.next())?,
            }
        }
    }

    fn print_one(&mut self, side: &str, item: Option<&Item>) -> io::Result<()> {
        let Some(Item { path, bytes, descendants, .. }) = item else { return Ok(()) };
        if *bytes > self.bytes || *descendants > self.nodes {
            return writeln!(
                self.out,
                "Node {path} found only in {side} tree. Descendant size: {bytes}. Descendant count: {descendants}"
            );
        }
        if self.shows_filtered { writeln!(self.out, "Filtered {side} node {path} of size {bytes}") } else { Ok(()) }
    }

    fn print_both(&mut self, left: Option<&Item>, right: Option<&Item>) -> io::Result<()> {
        let (Some(left), Some(right)) = (left, right) else { return Ok(()) };
        let (bytes, descendants) = (right.bytes - left.bytes, right.descendants - left.descendants);
        if bytes.abs() > self.bytes || descendants.abs() > self.nodes {
            return writeln!(
                self.out,
                "Node {} found in both trees. Delta: {bytes} bytes, {descendants} descendants",
                left.path
            );
        }
        if self.shows_filtered {
            let (path, left, right) = (&left.path, left.bytes, right.bytes);
            return writeln!(self.out, "Filtered node {path} of left size {left}, right size {right}");
        }
        Ok(())
    }
}

/// Java compares strings by their UTF-16 units.
fn java_order(a: &str, b: &str) -> Ordering {
    if a.is_ascii() && b.is_ascii() { a.cmp(b) } else { a.encode_utf16().cmp(b.encode_utf16()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_are_compared_by_their_utf16_units() {
        assert_eq!(java_order("/\u{ffef}", "/😀"), Ordering::Greater);
        assert_eq!(java_order("/a", "/a/b"), Ordering::Less);
    }
}
