//! What a server does in bulk by itself is done in slices, with a bounded number of txns in flight, and comes to its end.

use std::sync::Arc;

use zkd_core::replication::peer::{Input, StateMachine};
use zkd_core::time::Millis;
use zkd_core::wire::proto::OpCode;

use crate::support::standalone::{Client, Server, create};

const EPHEMERAL: i32 = 1;
const CONTAINER: i32 = 4;

/// A server that checks every second, and removes containers that were never used for 10 s.
fn server(per_minute: u64) -> Server {
    Server::with_settings(|settings| {
        (settings.container_check_ms, settings.container_never_used_ms) = (1000, 10_000);
        settings.container_per_minute_max = per_minute;
    })
}

fn create_all(server: &mut Server, client: &mut Client, paths: impl Iterator<Item = String>, flags: i32) {
    let op = if flags == CONTAINER { OpCode::CREATE_CONTAINER } else { OpCode::CREATE };
    for path in paths {
        client.call(server, op, &create(&path, flags));
    }
}

fn znodes(server: &Server) -> usize {
    server.database.read().tree().len()
}

/// Lets time pass without a flush, and ticks at each deadline. Returns the most txns that one tick has made.
fn wait(server: &mut Server, ms: u64) -> usize {
    let mut most = 0;
    for _ in 0..ms {
        server.now.instant += Millis(1);
        server.now.wall = server.now.wall + Millis(1);
        let is_due = |server: &Server| server.peer.next_deadline().is_some_and(|at| at <= server.now.instant);
        if is_due(server) {
            let before = server.records.len();
            server.give(Input::Tick);
            most = most.max(server.records.len() - before);
            assert!(!is_due(server), "the event loop would spin");
        }
    }
    most
}

/// Checks the bounds while the disk stands still for 20 s, and then lets it work for 200 ms.
fn drain(server: &mut Server, slice_max: usize, in_flight_max: usize) {
    let slice = wait(server, 20_000);
    let in_flight = server.records.len();
    assert!(slice <= slice_max && (in_flight_max / 2..=in_flight_max).contains(&in_flight), "{slice}, {in_flight}");
    for _ in 0..10 {
        server.flush();
        wait(server, 20);
    }
}

#[test]
fn a_backlog_of_containers_is_removed_in_slices() {
    let mut server = server(u64::MAX);
    let (mut client, empty) = (server.connect(), znodes(&server));
    create_all(&mut server, &mut client, (0..20_000).map(|n| format!("/{n}")), CONTAINER);
    drain(&mut server, 500, 8000);
    assert_eq!(znodes(&server), empty);
}

#[test]
fn a_check_gets_past_containers_in_use_and_keeps_to_the_rate() {
    let mut server = server(120);
    let mut client = server.connect();
    create_all(&mut server, &mut client, (0..21_000).map(|n| format!("/{n}")), CONTAINER);
    for name in ["a", "b", "c"] {
        create_all(&mut server, &mut client, [format!("/{name}")].into_iter(), CONTAINER);
        create_all(&mut server, &mut client, [format!("/{name}/child")].into_iter(), EPHEMERAL);
    }
    client.call(&mut server, OpCode::CLOSE_SESSION, &[]);
    let before = znodes(&server);
    wait(&mut server, 1000);
    assert!(server.records.is_empty(), "the first slice only looks");
    for removed in [2, 3] {
        wait(&mut server, 990);
        server.flush();
        assert_eq!(before - znodes(&server), removed);
        wait(&mut server, 10);
    }
}

#[test]
fn many_sessions_expire_in_slices() {
    let mut server = Server::new();
    (0..20_000).for_each(|_| drop(server.connect()));
    drain(&mut server, 1000, 16_000);
    assert!(server.database.read().sessions().is_empty());
}

#[test]
fn sessions_with_many_ephemerals_expire_in_smaller_slices() {
    let mut server = Server::new();
    let empty = znodes(&server);
    for session in 0..40 {
        let mut client = server.connect();
        create_all(&mut server, &mut client, (0..500).map(|n| format!("/{session}-{n}")), EPHEMERAL);
    }
    drain(&mut server, 2, 32);
    assert_eq!(znodes(&server), empty);
}

/// The end of a session is one txn. Other members are told that this server lives for as long as that count moves.
#[test]
fn the_end_of_a_session_shows_progress_while_it_is_prepared_and_while_it_is_applied() {
    let server = &mut Server::new();
    let pulse = Arc::clone(&server.database.read().pulse);
    let mut client = server.connect();
    client.frames_of_connect();
    create_all(server, &mut client, (0..100).map(|number| format!("/{number}")), EPHEMERAL);
    let before = pulse.steps();
    client.write(server, OpCode::CLOSE_SESSION, &[]);
    assert_eq!(pulse.steps(), before + 100);
    server.flush();
    assert_eq!(pulse.steps(), before + 200);
    server.give(Input::Tick);
    assert_eq!(pulse.steps(), before + 200, "a server that does no work shows no progress");
}
