//! `zkd session`: listing, showing and closing sessions, and finding the holder of a lock.

use std::thread;

use serde_json::{Value, json};
use zkd_core::wire::ids::Sid;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, OPEN_ACL, OpCode};

use crate::support::{
    ADMIN_SERVER, Client, EPHEMERAL, Ensemble, OPEN_ADMIN_SERVER, Server, admin_address, ask_admin, eventually, zkd,
};

const EPHEMERAL_SEQUENTIAL: i32 = 3;

/// Runs `zkd session`. Returns its exit status and everything that it has printed.
fn session(server: &Server, arguments: &[&str]) -> (i32, String) {
    let output = zkd(&[&["session"], arguments, &["--server", &server.client_address().to_string()]].concat());
    (output.status.code().expect("a status"), String::from_utf8([output.stdout, output.stderr].concat()).expect("text"))
}

#[track_caller]
fn expect(server: &Server, arguments: &[&str], status: i32, parts: &[&str]) -> String {
    let (found, said) = session(server, arguments);
    assert!(
        found == status && parts.iter().all(|part| said.contains(part)),
        "status {found}, expected {parts:?}: {said}"
    );
    said
}

fn session_json(server: &Server, arguments: &[&str]) -> Value {
    let (_, said) = session(server, &[arguments, &["--json"]].concat());
    serde_json::Deserializer::from_str(&said).into_iter().next().and_then(Result::ok).unwrap_or(Value::String(said))
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap_or_else(|| panic!("not a list: {rows}")).iter().map(|row| row[name].clone()).collect()
}

fn contend(client: &mut Client, prefix: &str) -> String {
    client.create_with(prefix, "", EPHEMERAL_SEQUENTIAL, OPEN_ACL).expect("created")
}

fn watch(client: &mut Client, path: &str) {
    let mut body = Vec::new();
    body.ustring(path);
    body.boolean(true);
    assert!(matches!(client.request(OpCode::EXISTS, &body), Ok(_) | Err(ErrorCode::NO_NODE)));
}

#[test]
fn the_holder_of_a_lock_is_found_and_closed_through_any_member() {
    let mut ensemble = Ensemble::start(3, ADMIN_SERVER);
    let leader = ensemble.leader();
    let [a, b] = [0, 1].map(|step| Sid((leader.0 + step) % 3 + 1));
    eventually("all members can be asked", || {
        (session_json(&ensemble[a], &["list"])["complete"] == true).then_some(())
    });
    let [mut holder, mut waiter, mut gone] = [b, leader, a].map(|sid| ensemble[sid].connect());
    holder.auth("digest", "bob:secret").expect("logged in");
    holder.create("/lock", "").expect("created");
    // The names sort the other way round.
    let held = contend(&mut holder, "/lock/_c_f0-lock-");
    contend(&mut waiter, "/lock/9b__lock__");
    contend(&mut gone, "/lock/0a__lock__");
    watch(&mut waiter, &held);
    let ids = [&holder, &waiter, &gone].map(|client| client.session.to_string());
    drop(gone);

    let list = session_json(&ensemble[a], &["list", "--sort", "watches", "--path", "/lock"]);
    assert_eq!(column(&list["sessions"], "id"), json!([ids[1], ids[2], ids[0]]), "{list}");
    assert_eq!(column(&list["sessions"], "member"), json!([leader.0, null, b.0]));
    assert_eq!(column(&list["sessions"], "identities"), json!([[], [], ["digest:bob"]]));
    let lock = session_json(&ensemble[a], &["show", "/lock"]);
    assert_eq!(
        (column(&lock["holders"], "session"), column(&lock["waiters"], "session")),
        (json!(ids[..1]), json!(ids[1..]))
    );
    assert_eq!(lock["holders"][0]["client"]["member"], b.0);

    let decimal = holder.session.0.to_string();
    expect(&ensemble[a], &["close", &decimal, "--dry-run"], 0, &["would delete 1 ephemeral", &held]);
    holder.get(&held).expect("the holder still has the lock");
    expect(&ensemble[a], &["close", &decimal], 0, &[&held, "as digest:bob", "is closed"]);
    assert_eq!(waiter.sync().and_then(|()| waiter.children("/lock")).map(|names| names.len()), Ok(2));
    assert_eq!(waiter.events, [(2, held)]);
    assert_eq!(holder.reconnect(ensemble[b].client_address()), Err(ErrorCode::SESSION_EXPIRED));
    expect(&ensemble[a], &["close", &ids[0]], 0, &["Nothing to change: there is no session"]);

    ensemble[b].kill();
    let incomplete = format!("This is incomplete: Server {} could not be asked", b.0);
    expect(&ensemble[a], &["list"], 1, &[&ids[1], &ids[2], "unknown", &incomplete]);
}

#[test]
fn a_list_that_a_small_server_cuts_short_is_called_incomplete() {
    const ROWS_MAX: usize = 2621;
    let settings = "memoryMaxBytes=256M\nforceSync=no\nminSessionTimeout=600000\nmaxSessionTimeout=600000\n";
    let server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}{settings}"));
    // A session that owns an ephemeral is listed without a connection, so the test needs few sockets.
    let leave_session = |number: usize| {
        server.connect().create_with(&format!("/e{number}"), "", EPHEMERAL, OPEN_ACL).expect("created");
    };
    (0..ROWS_MAX).for_each(leave_session);
    assert_eq!(session_json(&server, &["list", "--limit", "10000"])["complete"], true);
    leave_session(ROWS_MAX);
    expect(&server, &["list", "--limit", "10000"], 1, &["only 2621 of its 2622 sessions", "--path"]);
    expect(&server, &["list", "--limit", "2621"], 0, &["2621 of 2622 sessions"]);
}

#[test]
fn lists_are_filtered_bounded_and_escaped() {
    let server = Server::standalone(OPEN_ADMIN_SERVER);
    let [mut odd, mut busy] = [(); 2].map(|()| server.connect());
    odd.auth("digest", "eve\u{1b}[2J:secret").expect("logged in");
    watch(&mut odd, "/a\u{202e}b");
    for path in ["/e", "/e1", "/e2"] {
        odd.create_with(path, "", EPHEMERAL, OPEN_ACL).expect("created");
    }
    busy.create("/rw", "").expect("created");
    ["/rw/x-__READ__", "/rw/y__rlock__", "/rw/z-__WRIT__"].iter().for_each(|prefix| drop(contend(&mut busy, prefix)));
    let (odd_id, busy_id) = (odd.session.to_string(), busy.session.to_string());
    thread::scope(|scope| {
        let list = scope.spawn(|| expect(&server, &["list", "--limit", "1"], 0, &[&busy_id, "1 of 2 sessions"]));
        eventually("the list is there", || busy.get("/").is_ok_and(|_| list.is_finished()).then_some(()));
    });
    let said =
        expect(&server, &["show", &odd_id, "--limit", "2"], 0, &["digest:eve\\u{1b}[2J", "/a\\u{202e}b", "and 1 more"]);
    assert!(!said.contains(['\u{1b}', '\u{202e}']), "{said:?}");
    assert!(!expect(&server, &["list", "--user", "eve"], 0, &[&odd_id]).contains(&busy_id));
    expect(&server, &["list", "--address", "127.0.0.2"], 0, &["No sessions"]);
    expect(&server, &["show", "/e"], 0, &[&format!("/e is held by session {odd_id}")]);
    expect(&server, &["show", "/rw"], 0, &["held by 2 readers", "waiter 1"]);
    expect(&server, &["show", "/"], 1, &["is not a lock"]);
    expect(&server, &["close", "100000012340000"], 2, &["ambiguous"]);
    for (route, status) in
        [("sessions?limit=10001", 400), ("sessions?path=x", 400), ("session_close?id=0x7", 404), ("drain", 409)]
    {
        assert_eq!(ask_admin(admin_address(&server), "POST", route, "", b"").status, status, "{route}");
    }
}
