//! What persistent watches are sent when their client sets them again.

use zkd_core::database::auth::Identity;
use zkd_core::replication::peer::Input;
use zkd_core::time::Millis;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{Acl, AclBytes, ErrorCode, OPEN_ACL, OpCode, Perms};

use crate::support::standalone::{Client, Server, create, set};

const ANY_WATCH: i32 = 3;

fn connect(server: &mut Server) -> Client {
    let client = server.connect();
    client.frames_of_connect();
    client
}

/// Creates (`+`), sets (`=`), deletes (`-`), hides (`!`) and shows (`?`) znodes. Returns the last zxid.
fn change(server: &mut Server, changes: &str) -> Zxid {
    let mut client = connect(server);
    client.connection.secure(vec![Identity::new("ip", "10.0.0.1")]);
    let hidden =
        AclBytes::encode_list(&[Acl { perms: Perms::ALL, scheme: Some("ip".into()), id: Some("10.0.0.1".into()) }]);
    for (kind, path) in changes.split_whitespace().map(|word| word.split_at(1)) {
        let mut name = Vec::new();
        name.ustring(path);
        let (op, body) = match kind {
            "+" => (OpCode::CREATE, create(path, 0)),
            "=" => (OpCode::SET_DATA, set(path, "new")),
            "!" => (OpCode::SET_ACL, [&name[..], &hidden, &[255; 4]].concat()),
            "?" => (OpCode::SET_ACL, [&name[..], OPEN_ACL.as_bytes(), &[255; 4]].concat()),
            _ => (OpCode::DELETE, [&name[..], &[255; 4]].concat()),
        };
        assert_eq!(client.call(server, op, &body).1, ErrorCode::OK, "{kind}{path}");
    }
    server.database.read().last_zxid()
}

/// The events for a recursive watch, and whether they are reported as incomplete.
fn replay(server: &Server, client: &mut Client, since: Zxid, path: &str) -> (Vec<String>, bool) {
    let gauges = server.database.read().overload().gauges();
    let events = client.set_watches(server, since, [&[], &[], &[], &[], &[path]]);
    let mut watch = Vec::new();
    watch.ustring(path);
    watch.int(ANY_WATCH);
    client.send(server, OpCode::REMOVE_WATCHES, &watch);
    client.frames();
    (events, server.database.read().overload().gauges() != gauges)
}

fn with_client() -> (Server, Client) {
    let mut server = Server::new();
    let client = connect(&mut server);
    (server, client)
}

#[test]
fn each_path_gets_its_net_change_in_order() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/a +/a/same +/a/set +/a/again +/a/old +/a/old/x");
    let now = change(
        server,
        "+/a/new +/a/new/x =/a/new =/a/set =/a/set -/a/again +/a/again -/a/old/x -/a/old +/a/brief -/a/brief +/ab",
    );
    let (events, is_incomplete) = replay(server, client, since, "/a");
    let expected = "created /a/new, created /a/new/x, changed /a/new, changed /a/set, deleted /a/again, created /a/again, deleted /a/old/x, deleted /a/old, deleted /a/brief";
    assert_eq!((&*events.join(", "), is_incomplete), (expected, false));
    let single = client.set_watches(server, since, [&[], &[], &[], &["/a", "/a/old", "/a/never", "/a/same"], &[]]);
    assert_eq!(single, ["deleted /a/old", "children /a"]);
    assert_eq!(replay(server, client, now, "/"), (vec![], false));
    server.reload(|settings| settings.watches_catch_up = false);
    assert_eq!(replay(server, client, since, "/"), (vec![], false));
}

#[test]
fn a_write_after_a_creation_is_replayed_too_and_does_not_count_against_the_limit() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/a");
    change(server, &(0..10_000).map(|number| format!("+/a/{number} =/a/{number} ")).collect::<String>());
    let (events, is_incomplete) = replay(server, client, since, "/a");
    assert_eq!(events[..2], ["created /a/0", "changed /a/0"]);
    assert_eq!((events.len(), is_incomplete), (20_000, false));
}

#[test]
fn acls_apply_also_to_deleted_znodes() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/a");
    change(server, "+/a/new !/a/new +/a/gone !/a/gone -/a/gone");
    assert_eq!(replay(server, client, since, "/a"), (vec![], false));
    client.connection.secure(vec![Identity::new("ip", "10.0.0.1")]);
    assert_eq!(client.set_watches(server, since, [&[], &[], &[], &[], &["/a"]]), ["created /a/new", "deleted /a/gone"]);
}

#[test]
fn beyond_the_recent_changes_the_tree_stands_in_and_a_doubt_is_reported() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/quiet +/quiet/x +/shrunk +/shrunk/x +/busy");
    change(server, "=/quiet/x -/shrunk/x");
    let long = format!("/busy/{}", "n".repeat(8000));
    change(server, &("=/busy ".repeat(66_000) + &format!("+{long} -{long} ").repeat(140)));
    assert_eq!(replay(server, client, since, "/quiet"), (vec!["changed /quiet/x".to_owned()], false));
    assert_eq!(replay(server, client, since, "/shrunk"), (vec![], true));

    change(server, &(0..10_001).map(|number| format!("+/quiet/{number} ")).collect::<String>());
    let (events, is_incomplete) = replay(server, client, since, "/quiet");
    assert_eq!((events.len(), &*events[9999], is_incomplete), (10_000, "created /quiet/10000", true));
}

#[test]
fn behind_a_slow_write_only_a_long_catch_up_pauses_the_connection() {
    for (watched, watches_catch_up, pauses) in [("/b", true, false), ("/a", false, false), ("/a", true, true)] {
        let (server, client) = &mut with_client();
        server.reload(|settings| settings.watches_catch_up = watches_catch_up);
        let since = change(server, "+/a +/b");
        change(server, &(0..300).map(|number| format!("+/a/{number} +/a/x -/a/x ")).collect::<String>());
        change(server, "+/b/x");
        client.write(server, OpCode::CREATE, &create("/unflushed", 0));
        assert!(client.set_watches(server, since, [&[], &[], &[], &[], &[watched]]).is_empty());
        assert_eq!(client.connection.lock().expects_large_responses(), pauses, "{watched}, {watches_catch_up}");
    }
}

#[test]
fn nothing_from_before_the_session_is_replayed() {
    let (server, _) = &mut with_client();
    change(server, "+/vault +/vault/key +/vault/old -/vault/old");
    let stranger = &mut connect(server);
    change(server, "+/vault/new");
    assert_eq!(replay(server, stranger, Zxid(1), "/").0, ["created /vault/new"]);
    // A local session may have been upgraded long after it began.
    server.reload(|settings| settings.quorum.local_sessions = true);
    assert!(replay(server, stranger, Zxid(1), "/").0.contains(&"created /vault/key".to_owned()));
}

#[test]
fn a_name_that_an_acl_has_hidden_is_told_only_if_it_can_be_listed() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/vault !/vault +/open");
    change(server, "+/vault/a !/vault/a ?/vault/a +/open/a !/open/a ?/open/a");
    assert_eq!(replay(server, client, since, "/"), (vec!["created /open/a".to_owned()], true));
}

#[test]
fn a_listener_gets_only_the_changes_of_two_session_timeouts() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/jobs");
    for second in 0..20 {
        // Without ticks the server would take the second for a pause, in which no write ages.
        for _ in 0..4 {
            server.now.instant += Millis(250);
            server.give(Input::Tick);
        }
        client.call(server, OpCode::PING, &[]);
        change(server, &format!("+/jobs/{second}"));
    }
    let expected = (11..20).map(|second| format!("created /jobs/{second}")).collect();
    assert_eq!(replay(server, client, since, "/jobs"), (expected, false));
}

#[test]
fn a_one_shot_watch_stays_set_also_if_an_earlier_request_has_restored_it() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/app");
    change(server, "+/app/master -/app/master +/app/other -/app/other");
    assert!(client.set_watches(server, since, [&[], &["/app/master"], &[], &[], &[]]).is_empty());
    assert_eq!(client.set_watches(server, since, [&[], &[], &[], &[], &["/app"]]), ["deleted /app/other"]);
}

#[test]
fn writes_do_not_age_while_the_server_stands_still() {
    let (server, client) = &mut with_client();
    let since = change(server, "+/jobs");
    change(server, "+/jobs/missed");
    server.now.instant += Millis(60_000);
    server.give(Input::Tick);
    assert_eq!(replay(server, client, since, "/jobs"), (vec!["created /jobs/missed".to_owned()], false));
}
