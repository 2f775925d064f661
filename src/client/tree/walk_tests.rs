//! The walk against a stub server that has a tree.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};
use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::thread;

use zkd_core::wire::ids::Zxid;
use zkd_core::wire::jute::{JuteWrite, int, text};
use zkd_core::wire::path::{is_inside, split};
use zkd_core::wire::proto::{ErrorCode, OpCode, ReplyHeader, Stat, end_frame, start_reply};

use super::*;
use crate::tests::{accept, listen, options, start};
use crate::{Client, ClientError, Pending};

/// The sorted names of each znode's children.
type StubTree = BTreeMap<String, Vec<String>>;

/// `/t` with descendants. `parent_of` chooses among the znodes so far, whose number it gets.
fn tree_of(znodes: usize, mut parent_of: impl FnMut(usize) -> usize) -> StubTree {
    let mut paths = vec!["/t".to_owned()];
    for number in 1..znodes {
        paths.push(child_path(&paths[parent_of(number)], &number.to_string()));
    }
    let mut tree: StubTree = paths.iter().map(|path| (path.clone(), Vec::new())).collect();
    paths.sort_unstable();
    for (parent, name) in paths[1..].iter().filter_map(|path| split(path)) {
        tree.get_mut(parent).expect("a parent").push(name.to_owned());
    }
    tree
}

/// What Apache's `ls -R` prints.
fn in_order(tree: &StubTree) -> Vec<String> {
    fn add_below(tree: &StubTree, parent: &str, paths: &mut Vec<String>) {
        let children: Vec<_> = tree[parent].iter().map(|name| child_path(parent, name)).collect();
        paths.extend(children.iter().cloned());
        children.iter().for_each(|child| add_below(tree, child, paths));
    }
    let mut paths = vec!["/t".to_owned()];
    add_below(tree, "/t", &mut paths);
    paths
}

/// A client of a server that refuses to list the `locked` znodes. A `sync` unlocks its path, as a new ACL would.
fn client_of(tree: &StubTree, locked: &[&str]) -> Client {
    let (listener, tree) = (listen(), tree.clone());
    let locked = locked.iter().map(|path| (*path).to_owned()).collect();
    let (client, _) = start(options(&[&listener]));
    thread::Builder::new().spawn(move || serve(&accept(&listener, 20_000), &tree, locked)).expect("a thread");
    client
}

fn serve(mut stream: &TcpStream, tree: &StubTree, mut locked: HashSet<String>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut input = BufReader::new(stream);
    loop {
        let mut length = [0; 4];
        input.read_exact(&mut length)?;
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        input.read_exact(&mut request)?;
        let (rest, xid) = int(&request).expect("an xid");
        let (rest, op) = int(rest).expect("an operation");
        let (op, path) = (OpCode(op), text(rest).map(|(_, path)| path.into_owned()).unwrap_or_default());
        if op == OpCode::SYNC {
            locked.remove(&path);
        }
        let is_list = op == OpCode::GET_CHILDREN2;
        let error = if is_list && locked.contains(&path) { ErrorCode::NO_AUTH } else { ErrorCode::OK };
        let names = tree.get(&path).map_or(&[][..], Vec::as_slice);
        let mut reply = Vec::new();
        let frame = start_reply(&mut reply, ReplyHeader { xid, zxid: Zxid(5), error });
        if is_list {
            reply.int(names.len() as i32);
            names.iter().for_each(|name| reply.ustring(name));
        }
        Stat { num_children: names.len() as i32, ..Stat::default() }.encode(&mut reply);
        end_frame(&mut reply, frame);
        stream.write_all(&reply)?;
    }
}

/// Counts how often a walk turns from asking to waiting, and pretends that each znode has `BYTES` of data.
#[derive(Default)]
struct CountingReader<const BYTES: usize> {
    is_asking: Cell<bool>,
    rounds: Cell<usize>,
    asked: Cell<usize>,
}

impl<const BYTES: usize> ZnodeReader for &CountingReader<BYTES> {
    type Asked = Pending<Option<Stat>>;
    type Znode = Stat;

    fn ask(&self, client: &Client, path: &str) -> Self::Asked {
        self.is_asking.set(true);
        self.asked.update(|asked| asked + 1);
        StatReader.ask(client, path)
    }

    fn wait(&mut self, _: &Client, _: &str, asked: Self::Asked) -> Result<Option<Stat>, ClientError> {
        self.rounds.update(|rounds| rounds + usize::from(self.is_asking.take()));
        asked.wait()
    }

    fn stat(stat: &Stat) -> &Stat {
        stat
    }

    fn data_bytes(_: &Stat) -> usize {
        BYTES
    }
}

#[test]
fn a_walk_keeps_its_order_and_skips_what_it_has_read_ahead() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let reach = [1, 3, 30, 3000][seed as usize % 4];
        let tree = tree_of(1500, |count| random.usize(..count.min(reach.max(count / 4))));
        let client = client_of(&tree, &[]);
        assert_eq!(list_tree(&client, "/t").expect("listed"), in_order(&tree), "seed {seed}");

        let (mut walk, mut walked, mut skipped) = (TreeWalk::new(&client, "/t", StatReader), Vec::new(), Vec::new());
        while let Some(next) = walk.next() {
            let path = next.expect("listed").path;
            if random.u8(..10) == 0 {
                walk.skip_below(&path);
                skipped.push(path.clone());
            }
            walked.push(path);
        }
        let mut expected = in_order(&tree);
        expected.retain(|path| !skipped.iter().any(|top| path != top && is_inside(path, top)));
        assert_eq!(walked, expected, "seed {seed}");
    }
}

#[test]
fn every_shape_of_tree_takes_few_round_trips() {
    const ZNODES: usize = 20_000;
    for children in [2, 3, 10, 200, ZNODES] {
        let client = client_of(&tree_of(ZNODES, |count| (count - 1) / children), &[]);
        let reader = CountingReader::<100>::default();
        assert_eq!(TreeWalk::new(&client, "/t", &reader).count(), ZNODES);
        assert!(reader.rounds.get() < ZNODES / 100, "{} rounds with {children} children", reader.rounds.get());
    }
}

#[test]
fn few_large_znodes_are_read_ahead() {
    for children in [3, 2000] {
        let client = client_of(&tree_of(2000, |count| (count - 1) / children), &[]);
        let reader = CountingReader::<{ 1 << 20 }>::default();
        for (returned, _) in TreeWalk::new(&client, "/t", &reader).enumerate() {
            assert!(reader.asked.get() - returned <= 64, "{} asked, {returned} returned", reader.asked.get());
        }
    }
}

#[test]
fn a_list_that_was_refused_ahead_of_its_turn_is_asked_for_again() {
    let tree = tree_of(40, |count| (count - 1) / 3);
    let client = client_of(&tree, &["/t/3/10", "/t/3/12"]);
    let (mut walked, mut refused) = (Vec::new(), Vec::new());
    for next in TreeWalk::new(&client, "/t", StatReader) {
        match next {
            Ok(WalkedZnode { path, .. }) => {
                if path == "/t/3/10" {
                    client.sync(&path).wait().expect("unlocked");
                }
                walked.push(path);
            }
            Err(error) => refused.push(error.parent),
        }
    }
    let mut expected = in_order(&tree);
    expected.retain(|path| !path.starts_with("/t/3/12/"));
    assert_eq!(walked, expected);
    assert_eq!(refused, ["/t/3/12"]);
}
