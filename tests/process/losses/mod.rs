//! No acknowledged write disappears until an operator has accepted that loss, and ordinary operations need no such step.

mod kept_data;
mod no_operator;
mod refusals;

use std::fs;
use std::path::{Path, PathBuf};

use zkd_core::wire::ids::Sid;

use crate::support::{Client, Server, eventually};

/// The entries of a directory whose names begin with `prefix`.
fn entries(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).expect("listed").map(|entry| entry.expect("listed"));
    all.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).map(|entry| entry.path()).collect()
}

fn database(server: &Server) -> PathBuf {
    server.data_dir().join("version-2")
}

fn newest_log(server: &Server) -> PathBuf {
    let first_zxid = |path: &PathBuf| i64::from_str_radix(path.extension()?.to_str()?, 16).ok();
    entries(&database(server), "log.").into_iter().max_by_key(first_zxid).expect("a log")
}

/// Kills a member, and leaves it only its `myid`.
fn lose_disk(server: &mut Server) {
    server.kill();
    fs::remove_dir_all(database(server)).expect("removed");
}

/// Creates a znode, also if an election interrupts the first attempt.
fn write(server: &Server, path: &str) {
    eventually("the write is acknowledged", || {
        let mut client = Client::connect(server.client_address()).ok()?;
        client.create(path, "").map(drop).or_else(|_| client.get(path).map(drop)).ok()
    });
}

/// The children of the root, without `zookeeper`, once the server serves and has caught up.
fn znodes(server: &Server) -> Vec<String> {
    let mut names = eventually("the server responds", || {
        let mut client = Client::connect(server.client_address()).ok()?;
        client.sync().and_then(|()| client.children("/")).ok()
    });
    names.retain(|name| name != "zookeeper");
    names.sort();
    names
}

/// Gives a server these `server.N` entries, for its next start.
fn configure_member(server: &Server, sid: Sid, entries: &str) {
    server.configure(&format!("initLimit=10\nsyncLimit=5\n{entries}"));
    fs::write(server.data_dir().join("myid"), sid.0.to_string()).expect("written");
}
