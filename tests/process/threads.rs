//! The shapes of a server: clients on the event loop's thread, or on threads of their own.
//!
//! All other tests have three threads for clients, or as many as `ZKD_TEST_CLIENT_THREADS` says.

use std::thread;

use serde_json::Value;
#[cfg(target_os = "linux")]
use zkd_core::wire::proto::ErrorCode;

use crate::support::{ADMIN_SERVER, EPHEMERAL, Ensemble, Server, admin_address, ask_admin, eventually, succeed};

fn metric(server: &Server, name: &str) -> u64 {
    let metrics = server.four_letter_word("mntr").expect("an answer");
    metrics.lines().find_map(|line| line.strip_prefix(&format!("zk_{name}\t"))?.parse().ok()).expect(name)
}

#[test]
fn with_one_thread_or_many_clients_read_their_writes_and_outlast_the_leader() {
    for count in [1, 40] {
        let mut ensemble = Ensemble::start(3, &format!("nio.numSelectorThreads={count}\n"));
        let leader = ensemble.leader();
        assert_eq!(metric(&ensemble[leader], "client_threads"), count);
        let follower = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
        let mut holder = ensemble[follower].connect();
        holder.create_with("/lock", "", EPHEMERAL, zkd_core::wire::proto::OPEN_ACL).expect("created");
        thread::scope(|scope| {
            for (number, sid) in ensemble.sids().chain(ensemble.sids()).enumerate() {
                let mut client = ensemble[sid].connect();
                scope.spawn(move || {
                    let path = client.create(&format!("/n{number}"), "").expect("created");
                    for data in (0..20).map(|round| "x".repeat(round * 9000)) {
                        client.set(&path, &data).expect("written");
                        assert!(client.get(&path).expect("read").0 == data);
                    }
                });
            }
        });
        ensemble[leader].kill();
        let address = ensemble[follower].client_address();
        eventually("the session goes on", || holder.reconnect(address).and_then(|()| holder.set("/lock", "held")).ok());
    }
}

#[test]
fn the_work_of_the_event_loop_is_reported() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}forceSync=no\n"));
    let (mut client, admin, before) = (server.connect(), admin_address(&server), metric(&server, "event_loop_busy_ms"));
    let percent = |top: &Value| top["event_loop_percent"].as_u64();
    eventually("top shows a busy event loop", || {
        assert!((0..100).all(|_| client.set("/", "").is_ok()));
        let top = serde_json::from_slice(&ask_admin(admin, "GET", "top", "", b"").body).expect("JSON");
        percent(&top).filter(|percent| *percent > 0)
    });
    assert!(metric(&server, "event_loop_busy_ms") > before);
    eventually("top shows an idle event loop", || {
        let top: Value =
            serde_json::from_str(&succeed(&["top", "--json", "--server", &admin.to_string()])).expect("JSON");
        percent(&top["ensemble"]["members"][0]).filter(|percent| *percent < 10)
    });
}

#[test]
fn more_threads_than_the_memory_allows_are_started_with_a_warning() {
    let server = Server::standalone("memoryMaxBytes=256M\nnio.numSelectorThreads=64\n");
    assert_eq!(metric(&server, "client_threads"), 64);
    eventually("the warning", || server.log().contains("can make this server exceed its memory").then_some(()));
}

/// Each thread reads 2.75 MB of requests into blocks of ten sizes. If it kept their pages, the server would grow by about 70 MiB.
#[test]
#[cfg(target_os = "linux")]
fn idle_threads_return_the_memory_of_their_last_requests() {
    let server = Server::standalone("memoryMaxBytes=8G\nnio.numSelectorThreads=48\n");
    let mut clients: Vec<_> = (0..48).map(|_| server.connect()).collect();
    let before = server.anonymous_kib();
    for client in &mut clients {
        for path in (1..=10).map(|step| format!("/{}", "x".repeat(step * 50_000))) {
            assert_eq!(client.get(&path).err(), Some(ErrorCode::NO_NODE));
        }
    }
    drop(clients);
    eventually("the memory is returned", || (server.anonymous_kib() < before + (24 << 10)).then_some(()));
}
