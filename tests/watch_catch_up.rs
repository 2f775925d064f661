//! What persistent watches are sent when their client sets them again.

mod support;

use support::standalone::{Client, Server, create, set};
use zkd_core::database::auth::Identity;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{Acl, AclBytes, ErrorCode, OpCode, Perms};

fn connect(server: &mut Server) -> Client {
    let client = server.connect();
    client.frames_of_connect();
    client
}

/// Creates (`+`), sets (`=`), deletes (`-`) and hides (`!`) znodes. Returns the last zxid.
fn change(server: &mut Server, changes: &str) -> Zxid {
    let mut client = connect(server);
    let hidden =
        AclBytes::encode_list(&[Acl { perms: Perms::ALL, scheme: Some("ip".into()), id: Some("10.0.0.1".into()) }]);
    for (kind, path) in changes.split_whitespace().map(|word| word.split_at(1)) {
        let mut name = Vec::new();
        name.ustring(path);
        let (op, body) = match kind {
            "+" => (OpCode::CREATE, create(path, 0)),
            "=" => (OpCode::SET_DATA, set(path, "new")),
            "!" => (OpCode::SET_ACL, [&name[..], &hidden, &[255; 4]].concat()),
            _ => (OpCode::DELETE, [&name[..], &[255; 4]].concat()),
        };
        assert_eq!(client.call(server, op, &body).1, ErrorCode::OK, "{kind}{path}");
    }
    server.database.read().last_zxid()
}

/// The events for a recursive watch, and whether they are reported as incomplete.
fn replay(server: &mut Server, since: Zxid, path: &str) -> (Vec<String>, bool) {
    let gauges = server.database.read().overload().gauges();
    let events = connect(server).set_watches(server, since, [&[], &[], &[], &[], &[path]]);
    (events, server.database.read().overload().gauges() != gauges)
}

#[test]
fn each_path_gets_its_net_change_in_order() {
    let server = &mut Server::new();
    let since = change(server, "+/a +/a/same +/a/set +/a/again +/a/old +/a/old/x");
    let now = change(
        server,
        "+/a/new +/a/new/x =/a/new =/a/set =/a/set -/a/again +/a/again -/a/old/x -/a/old +/a/brief -/a/brief +/ab",
    );
    let (events, is_incomplete) = replay(server, since, "/a");
    let expected = "created /a/new, created /a/new/x, changed /a/set, created /a/again, deleted /a/old/x, deleted /a/old, deleted /a/brief";
    assert_eq!((&*events.join(", "), is_incomplete), (expected, false));
    let single =
        connect(server).set_watches(server, since, [&[], &[], &[], &["/a", "/a/old", "/a/never", "/a/same"], &[]]);
    assert_eq!(single, ["deleted /a/old", "children /a"]);
    assert_eq!(replay(server, now, "/"), (vec![], false));
    server.reload(|settings| settings.watches_catch_up = false);
    assert_eq!(replay(server, since, "/"), (vec![], false));
}

#[test]
fn acls_apply_also_to_deleted_znodes() {
    let server = &mut Server::new();
    let since = change(server, "+/a");
    change(server, "+/a/new !/a/new +/a/gone !/a/gone -/a/gone");
    assert_eq!(replay(server, since, "/a"), (vec![], false));
    let mut owner = connect(server);
    owner.connection.secure(vec![Identity::new("ip", "10.0.0.1")]);
    assert_eq!(owner.set_watches(server, since, [&[], &[], &[], &[], &["/a"]]), ["created /a/new", "deleted /a/gone"]);
}

#[test]
fn beyond_the_recent_changes_the_tree_stands_in_and_a_doubt_is_reported() {
    let server = &mut Server::new();
    let since = change(server, "+/quiet +/quiet/x +/shrunk +/shrunk/x +/busy");
    change(server, "=/quiet/x -/shrunk/x");
    let long = format!("/busy/{}", "n".repeat(8000));
    change(server, &("=/busy ".repeat(66_000) + &format!("+{long} -{long} ").repeat(140)));
    assert_eq!(replay(server, since, "/quiet"), (vec!["changed /quiet/x".to_owned()], false));
    assert_eq!(replay(server, since, "/shrunk"), (vec![], true));

    change(server, &(0..10_001).map(|number| format!("+/quiet/{number} ")).collect::<String>());
    let (events, is_incomplete) = replay(server, since, "/quiet");
    assert_eq!((events.len(), &*events[9999], is_incomplete), (10_000, "created /quiet/10000", true));
}

#[test]
fn behind_a_slow_write_only_a_long_catch_up_pauses_the_connection() {
    for (changes, watches_catch_up, pauses) in [(1, true, false), (100, false, false), (100, true, true)] {
        let server = &mut Server::new();
        server.reload(|settings| settings.watches_catch_up = watches_catch_up);
        let since = change(server, "+/a");
        change(server, &"=/a ".repeat(changes));
        let mut client = connect(server);
        client.write(server, OpCode::CREATE, &create("/unflushed", 0));
        assert!(client.set_watches(server, since, [&[], &[], &[], &[], &["/a"]]).is_empty());
        assert_eq!(client.connection.lock().expects_much(), pauses, "{changes} changes, {watches_catch_up}");
    }
}
