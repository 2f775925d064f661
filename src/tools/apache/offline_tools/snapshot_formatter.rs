//! `zkSnapShotToolkit.sh`: prints the znodes and sessions of a snapshot, as text or as JSON for `ncdu`.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::rc::Rc;
use std::time::SystemTime;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use jiff::tz::TimeZone;
use zkd_core::wire::ids::SessionId;

use super::java_text::absolute;
use super::snapshot_tree::{Node, SnapshotTree};
use super::{INVALID, ToolResult, apache, file_name};
use crate::apache::shell::print::date;

const USAGE: &str = "\
USAGE: SnapshotFormatter [-d|-json] snapshot_file
       -d dump the data for each znode
       -json dump znode info in json format";

/// How many formatted dates are kept for reuse.
const DATES_MAX: usize = 100_000;
/// A time in the year 5138. Much later ones are printed as numbers, with their milliseconds.
const DATE_MS_END: i64 = 100_000_000_000_000;

pub(super) fn run(args: &[String], out: &mut dyn Write) -> ToolResult {
    let options = args.iter().take_while(|word| ["-d", "-json"].contains(&word.as_str())).count();
    let [path] = &args[options..] else { return Err(apache(USAGE, INVALID)) };
    if let Some(problem) = problem(path) {
        return Err(apache(problem, INVALID));
    }
    let has = |option: &str| args[..options].iter().any(|word| word == option);
    if has("-d") && has("-json") {
        return Err(apache("Cannot specify both data dump (-d) and json mode (-json) in same call", INVALID));
    }
    let tree = SnapshotTree::read(path)?;
    match has("-json") {
        true => print_json(&tree, out)?,
        false => print_details(&tree, file_zxid(file_name(path)), has("-d"), out)?,
    }
    Ok(())
}

/// Why the file cannot be read, in Apache's words.
fn problem(path: &str) -> Option<String> {
    let shown = absolute(path);
    if !Path::new(path).exists() {
        return Some(format!("File '{shown}' does not exist."));
    }
    if File::open(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        return Some(format!("Read permission is denied on the file '{shown}'"));
    }
    Path::new(path).is_dir().then(|| format!("'{shown}' is a directory. it must be a file."))
}

/// The zxid in the name of the file; -1 if there is none.
fn file_zxid(name: &str) -> i64 {
    let digits = name.strip_prefix("snapshot.").and_then(|rest| rest.split('.').next());
    digits.and_then(|digits| i64::from_str_radix(digits, 16).ok()).unwrap_or(-1)
}

fn print_details(tree: &SnapshotTree, file_zxid: i64, with_data: bool, out: &mut dyn Write) -> io::Result<()> {
    let zone = TimeZone::system();
    let mut dates = HashMap::new();
    let mut last_zxid = file_zxid;
    // Apache counts the root twice.
    writeln!(out, "ZNode Details (count={}):", tree.nodes.len() + 1)?;
    tree.walk(0, "/", |path, _, at| {
        let node = &tree.nodes[at];
        let Node { data, stat, .. } = node;
        last_zxid = last_zxid.max(stat.mzxid).max(stat.pzxid);
        if dates.len() > DATES_MAX {
            dates.clear();
        }
        // Dates have no milliseconds, so many znodes share one.
        let [ctime, mtime] = [stat.ctime, stat.mtime].map(|ms| {
            let key = if (0..DATE_MS_END).contains(&ms) { ms - ms % 1000 } else { ms };
            Rc::clone(dates.entry(key).or_insert_with(|| Rc::<str>::from(date(ms, &zone))))
        });
        write!(
            out,
            "----\n{path}\n  cZxid = {:#016x}\n  ctime = {}\n  mZxid = {:#016x}\n  mtime = {}\n  pZxid = {:#016x}\n  \
             cversion = {}\n  dataVersion = {}\n  aclVersion = {}\n  ephemeralOwner = {:#016x}\n",
            stat.czxid, ctime, stat.mzxid, mtime, stat.pzxid, stat.cversion, stat.version, stat.aversion, stat.owner,
        )?;
        match with_data {
            true => writeln!(out, "  data = {}", BASE64_STANDARD.encode(data.as_deref().unwrap_or_default())),
            false => writeln!(out, "  dataLength = {}", node.data_length()),
        }
    })?;
    writeln!(out, "----\nSession Details (sid, timeout, ephemeralCount):")?;
    let mut ephemerals: HashMap<i64, u64> = HashMap::new();
    tree.nodes.iter().for_each(|node| *ephemerals.entry(node.stat.owner).or_default() += 1);
    for (SessionId(session), timeout_ms) in tree.sessions() {
        let ephemerals = ephemerals.get(&session).copied().unwrap_or_default();
        writeln!(out, "{session:#016x}, {timeout_ms}, {ephemerals}")?;
    }
    writeln!(out, "----\nLast zxid: {last_zxid:#x}")
}

/// The format of `ncdu`: a list for each znode with children, which begins with the znode itself.
fn print_json(tree: &SnapshotTree, out: &mut dyn Write) -> io::Result<()> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |time| time.as_millis());
    write!(out, "[1,0,{{\"progname\":\"SnapshotFormatter.java\",\"progver\":\"0.01\",\"timestamp\":{now}}}")?;
    let (mut number, mut open) = (FIRST_NUMBER, Vec::new());
    tree.walk(0, "/", |_, level, at| {
        let node = &tree.nodes[at];
        while open.last().is_some_and(|last| *last >= level) {
            open.pop();
            out.write_all(b"]")?;
        }
        let (name, length) = (if level == 0 { "/" } else { &*node.name }, node.data_length());
        let start = if node.num_children() > 0 {
            open.push(level);
            "["
        } else {
            ""
        };
        number += 1;
        write!(
            out,
            ",{start}{{\"name\":\"{}\",\"asize\":{length},\"dsize\":{length},\"dev\":0,\"ino\":{number}}}",
            quoted(name)
        )
    })?;
    open.iter().try_for_each(|_| out.write_all(b"]"))?;
    out.write_all(b"]")
}

/// Each znode gets its own number, so that `ncdu` does not mistake two znodes for the same file.
const FIRST_NUMBER: u64 = 1000;

/// Escapes a name as the library Jackson does.
fn quoted(name: &str) -> String {
    let mut quoted = String::with_capacity(name.len());
    for c in name.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            '\u{8}' => quoted.push_str("\\b"),
            '\t' => quoted.push_str("\\t"),
            '\n' => quoted.push_str("\\n"),
            '\u{c}' => quoted.push_str("\\f"),
            '\r' => quoted.push_str("\\r"),
            '\0'..='\u{1f}' => quoted.push_str(&format!("\\u{:04X}", u32::from(c))),
            _ => quoted.push(c),
        }
    }
    quoted
}
