//! How a server uses the space on its volume. `tests/system/faults/small_volumes.py` fills real volumes, which needs root.

use std::fs;
use std::os::unix::fs::MetadataExt;

use crate::support::{Server, eventually};

const MIB: u64 = 1 << 20;

/// The space that the files in `version-2` take, bytes.
fn used_bytes(server: &Server) -> u64 {
    let files = fs::read_dir(server.data_dir().join("version-2")).expect("a directory").flatten();
    files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.blocks() * 512).sum()
}

fn reserve_bytes(server: &Server) -> u64 {
    let metrics = server.four_letter_word("mntr").expect("a response");
    let value = metrics.lines().find_map(|line| line.strip_prefix("zk_disk_reserve_bytes\t"));
    value.expect("the metric").parse().expect("a number")
}

#[test]
fn the_preallocated_space_of_a_killed_server_is_freed_at_the_next_start() {
    let mut server = Server::standalone("");
    for name in ["/a", "/b", "/c"] {
        server.connect().create(name, "x").expect("created");
        server.kill();
        assert!(used_bytes(&server) > MIB, "the open log was preallocated");
        server.start();
        eventually("the space is freed", || (used_bytes(&server) < MIB).then_some(()));
    }
    server.kill();
    server.start();
    assert_eq!(server.connect().children("/").expect("listed"), ["a", "b", "c", "zookeeper"]);
}

#[test]
fn the_reserve_grows_with_the_tree() {
    let server = Server::standalone("");
    let mut client = server.connect();
    for number in 0..8 {
        client.create(&format!("/n{number}"), &"x".repeat(1_000_000)).expect("created");
    }
    eventually("a snapshot fits into the reserve", || (reserve_bytes(&server) > 8_000_000).then_some(()));
}
