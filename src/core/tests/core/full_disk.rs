//! A standalone server whose disk is full: no request fails for that, and the writes that wait take little memory.

use zkd_core::database::pipeline::{ConnectionPhase, SessionRequest};
use zkd_core::database::session::password;
use zkd_core::replication::peer::Input;
use zkd_core::time::Millis;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, OpCode};

use crate::support::standalone::{Client, Server, create, data, get, set};

const EPHEMERAL: i32 = 1;

fn connect(server: &mut Server) -> Client {
    let client = server.connect();
    client.frames_of_connect();
    client
}

/// Returns the server, the holder of `/lock`, and another client.
fn with_full_disk() -> (Server, Client, Client) {
    let mut server = Server::new();
    let mut holder = connect(&mut server);
    let other = connect(&mut server);
    assert_eq!(holder.call(&mut server, OpCode::CREATE, &create("/lock", EPHEMERAL)).1, ErrorCode::OK);
    server.database.read().pulse.set_disk_full(true);
    server.give(Input::DiskFull { is_full: true });
    (server, holder, other)
}

fn free_space(server: &mut Server) {
    server.give(Input::DiskFull { is_full: false });
    server.flush();
}

fn release() -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring("/lock");
    body.int(-1);
    body
}

fn is_locked(server: &Server) -> bool {
    server.database.read().tree().find("/lock").is_some()
}

fn errors(client: &Client) -> Vec<ErrorCode> {
    client.frames().iter().map(|frame| frame.1).collect()
}

#[test]
fn a_write_waits_for_space_and_delays_only_its_own_session() {
    let (mut server, mut holder, mut other) = with_full_disk();
    holder.write(&mut server, OpCode::SET_DATA, &set("/lock", "1"));
    holder.send(&server, OpCode::GET_DATA, &get("/lock", false));
    other.write(&mut server, OpCode::SYNC, &release()[..9]);
    other.send(&server, OpCode::GET_DATA, &get("/lock", false));
    let frames = other.frames();
    assert_eq!((frames[0].1, data(&frames[1])), (ErrorCode::OK, "0"));
    assert_eq!(errors(&holder), []);

    free_space(&mut server);
    let frames = holder.frames();
    assert_eq!((frames[0].1, data(&frames[1])), (ErrorCode::OK, "1"));
}

#[test]
fn a_release_takes_effect_even_if_its_client_stops_waiting() {
    for (op, body) in [(OpCode::DELETE, release()), (OpCode::CLOSE_SESSION, Vec::new())] {
        let (mut server, mut holder, _other) = with_full_disk();
        holder.write(&mut server, op, &body);
        assert_eq!(errors(&holder), []);
        holder.connection.lock().abort();
        server.give(Input::Disconnected(holder.connection.id));
        assert!(is_locked(&server));

        free_space(&mut server);
        assert!(!is_locked(&server), "{op:?}");
    }
}

#[test]
fn a_ping_overtakes_a_write_but_not_a_close() {
    for (op, body, responses) in [(OpCode::DELETE, release(), 1), (OpCode::CLOSE_SESSION, Vec::new(), 0)] {
        let (mut server, mut holder, _other) = with_full_disk();
        holder.write(&mut server, op, &body);
        holder.send(&server, OpCode::PING, &[]);
        assert_eq!(holder.frames().len(), responses, "{op:?}");
    }
}

#[test]
fn a_client_that_reconnects_adds_nothing_until_its_earlier_writes_are_logged() {
    let (mut server, mut holder, other) = with_full_disk();
    holder.write(&mut server, OpCode::DELETE, &release());
    let [holder, other] = [holder, other].map(|client| {
        let session = client.session();
        let password = password(session).to_vec();
        server.greet_unflushed(SessionRequest { session, password, timeout_ms: 4000, read_only: Some(false) })
    });
    assert!(holder.connection.awaits_claim(), "a read would show it that its release has failed");
    assert!(!other.connection.awaits_claim());

    free_space(&mut server);
    assert!(!holder.connection.awaits_claim());
}

#[test]
fn a_flood_of_writes_loses_its_connection_and_leaves_room_for_a_release() {
    let (mut server, mut holder, mut other) = with_full_disk();
    let large = set("/", &"x".repeat(100_000));
    let mut sent = 0;
    while other.connection.lock().phase() == ConnectionPhase::Open {
        other.write(&mut server, OpCode::SET_DATA, &large);
        sent += 1;
        assert!(sent < 30, "the writes that wait have no limit");
    }
    assert!(sent > 10, "{sent}");
    assert_eq!(errors(&other), []);
    holder.write(&mut server, OpCode::DELETE, &release());

    free_space(&mut server);
    assert_eq!(errors(&holder), [ErrorCode::OK]);
    assert_eq!(holder.call(&mut server, OpCode::SET_DATA, &large).1, ErrorCode::OK);
    server.give(Input::DiskFull { is_full: true });
    holder.write(&mut server, OpCode::SET_DATA, &large);
    assert_eq!(holder.connection.lock().phase(), ConnectionPhase::Open, "the limit begins anew");
}

fn wait(server: &mut Server, time: Millis) {
    server.now.instant += time;
    server.give(Input::Tick);
}

#[test]
fn a_client_that_was_not_read_keeps_its_lock_when_space_returns() {
    let (mut server, mut holder, _other) = with_full_disk();
    holder.write(&mut server, OpCode::SET_DATA, &set("/lock", "1"));
    // The space is not enough for its write.
    for _ in 0..3 {
        wait(&mut server, Millis(60_000));
        server.give(Input::DiskFull { is_full: false });
        wait(&mut server, Millis(100));
        server.give(Input::DiskFull { is_full: true });
    }
    wait(&mut server, Millis(60_000));
    free_space(&mut server);
    wait(&mut server, Millis(100));
    server.flush();
    assert!(is_locked(&server));
}

#[test]
fn a_dead_client_expires_although_the_disk_fills_again_and_again() {
    let (mut server, mut holder, _other) = with_full_disk();
    holder.write(&mut server, OpCode::SET_DATA, &set("/lock", "1"));
    let mut is_held = Vec::new();
    for _ in 0..2 {
        wait(&mut server, Millis(60_000));
        free_space(&mut server);
        wait(&mut server, Millis(100));
        server.flush();
        is_held.push(is_locked(&server));
        server.give(Input::DiskFull { is_full: true });
    }
    assert_eq!(is_held, [true, false]);
}
