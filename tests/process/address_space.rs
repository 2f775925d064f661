//! Servers under `ulimit -v` and `ulimit -d`.

use zkd_core::wire::proto::ErrorCode;

use crate::support::{ADMIN_SERVER, Server, eventually};

/// Starts the server, and returns the memory that it says it has, bytes.
fn start(server: &mut Server, option: &str, mib: usize) -> usize {
    server.launch_with_ulimit(&format!("{option} {}", mib << 10));
    server.wait_until_serving();
    eventually("the limit is logged", || {
        let log = server.log();
        log.lines().find(|line| line.contains("memory limit"))?.split("bytes=").nth(1)?.split(' ').next()?.parse().ok()
    })
}

#[test]
fn the_data_can_take_most_of_the_memory_that_the_server_reports() {
    let mut server = Server::new("");
    let data_max = start(&mut server, "-v", 384) / 5 * 4;
    assert!(data_max > 24 << 20, "{data_max}");
    server.kill();
    server.configure(&format!("{ADMIN_SERVER}dataMaxBytes={data_max}\nforceSync=no\n"));
    start(&mut server, "-v", 384);
    // The allocator rounds this size up by a fifth.
    let (mut client, data) = (server.connect(), "x".repeat(270_000));
    let refusal = (0..2000).find_map(|number| Some((number, client.create(&format!("/n{number}"), &data).err()?)));
    let (count, error) = refusal.expect("a write is refused");
    assert_ne!(error, ErrorCode::CONNECTION_LOSS);
    assert!(count * data.len() > data_max / 10 * 9, "only {count} znodes fit");
    server.kill();
    start(&mut server, "-v", 384);
    assert_eq!(server.connect().children("/").expect("listed").len(), count + 1);
}

/// By default, the allocator would take 1 GiB at once if that just fits.
#[test]
fn the_heap_leaves_room_for_threads() {
    for mib in (1040..1170).step_by(16) {
        let mut server = Server::new(ADMIN_SERVER);
        start(&mut server, "-v", mib);
        server.connect().create("/a", "").expect("created");
    }
}

#[test]
fn a_limit_on_data_is_reported_as_it_is() {
    assert_eq!(start(&mut Server::new(""), "-d", 512), 512 << 20);
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow"]
fn memory_that_is_freed_no_longer_counts_towards_a_limit_on_data() {
    let mut server = Server::new("forceSync=no\n");
    start(&mut server, "-d", 256);
    let (mut client, data) = (server.connect(), "x".repeat(7000));
    let counted_kib = || -> Option<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid().as_raw_nonzero())).ok()?;
        status.split_once("VmData:")?.1.split_whitespace().next()?.parse().ok()
    };
    // Each round takes and frees more than a hundred of the allocator's pages.
    let mut fill_and_empty = || {
        let paths: Vec<_> =
            (0..1000).map(|number| client.create(&format!("/{number}"), &data).expect("created")).collect();
        paths.iter().for_each(|path| client.delete(path).expect("deleted"));
    };
    fill_and_empty();
    let before = counted_kib().expect("a status");
    (0..8).for_each(|_| fill_and_empty());
    eventually("little more is counted", || counted_kib().filter(|kib| *kib < before + (12 << 10)));
}
