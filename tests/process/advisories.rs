//! What Apache ZooKeeper's advisories describe, tried on a zkd server. SECURITY.md lists them.

use std::fs;

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{Acl, AclBytes, ErrorCode, OpCode, Perms};

use crate::multi_read_limits::read_many_times;
use crate::support::site::said;
use crate::support::{Client, PERSISTENT, Server, command, eventually, path_body, zkd};

fn entry<'a>(perms: Perms, scheme: &'a str, id: &'a str) -> Acl<'a> {
    Acl { perms, scheme: Some(scheme.into()), id: Some(id.into()) }
}

fn create_with_acl(client: &mut Client, path: &str, acl: &[Acl<'_>]) {
    let encoded = AclBytes::encode_list(acl);
    let (_, acl) = AclBytes::decode(&encoded).expect("a list");
    client.create_with(path, "", PERSISTENT, acl).expect("created");
}

fn connect_as_owner(server: &Server) -> Client {
    let mut owner = server.connect();
    owner.auth("digest", "owner:secret").expect("an identity");
    owner
}

#[test]
fn a_client_cannot_delete_a_znode_as_a_container() {
    let server = Server::standalone("");
    let mut owner = connect_as_owner(&server);
    create_with_acl(&mut owner, "/own", &[entry(Perms::ALL, "auth", "")]);
    create_with_acl(&mut owner, "/own/empty", &[entry(Perms::ALL, "auth", "")]);
    // Apache's own record for this request is the path without a length.
    for body in [path_body("/own/empty"), b"/own/empty".to_vec()] {
        assert!(server.connect().request(OpCode::DELETE_CONTAINER, &body).is_err());
    }
    owner.sync().expect("synchronised");
    assert_eq!(owner.children("/own"), Ok(vec!["empty".to_owned()]));
}

#[test]
#[ignore = "slow"]
fn a_very_deep_tree_survives_snapshots_and_a_restart() {
    const DEPTH: usize = 3000;
    const SNAP_COUNT: usize = 1000;
    let mut server = Server::new(&format!("forceSync=no\nsnapCount={SNAP_COUNT}\n"));
    // Creating a deeper tree takes too long. With these small stacks, a recursion would fail at this depth already.
    server.set_variable("RUST_MIN_STACK", (400 << 10).to_string());
    server.start();
    let mut client = server.connect();
    let mut path = String::new();
    for _ in 0..DEPTH {
        path.push_str("/a");
        client.create(&path, "").expect("created");
    }
    let deepest_zxid = client.get(&path).expect("readable").1.czxid;
    eventually("a snapshot has the deepest znode", || {
        for _ in 0..SNAP_COUNT / 10 {
            client.set("/a", "").expect("set");
        }
        let files = fs::read_dir(server.data_dir().join("version-2")).expect("a directory").flatten();
        let mut zxids = files
            .filter_map(|file| i64::from_str_radix(file.file_name().to_str()?.strip_prefix("snapshot.")?, 16).ok());
        zxids.any(|zxid| zxid >= deepest_zxid).then_some(())
    });
    assert!(server.stop().success());
    server.start();
    assert!(server.connect().get(&path).is_ok());
}

#[test]
fn a_small_multi_read_cannot_use_up_the_memory() {
    let server = Server::standalone("");
    let mut client = server.connect();
    client.create("/large", &"x".repeat(1_000_000)).expect("created");
    // The response would have 20 GB.
    assert_eq!(read_many_times(&mut client, "/large", 20_000), Err(ErrorCode::BAD_ARGUMENTS));
    assert!(client.get("/large").is_ok());
}

#[test]
fn invalid_quota_znodes_stop_neither_writes_nor_a_restart() {
    let mut server = Server::standalone("enforceQuota=true\n");
    let mut client = server.connect();
    for name in ["zookeeper_limits", "zookeeper_stats"] {
        // The server may refuse these, but must go on.
        let _refused = client.create(&format!("/zookeeper/quota/{name}"), "count=1");
    }
    for (number, text) in ["", "count", "count=x,bytes=", "=,=;", "count=99999999999999999999"].iter().enumerate() {
        let path = format!("/app{number}");
        client.create(&path, "").expect("created");
        client.create(&format!("/zookeeper/quota{path}"), "").expect("created");
        for name in ["zookeeper_limits", "zookeeper_stats"] {
            client.create(&format!("/zookeeper/quota{path}/{name}"), text).expect("created");
        }
        client.create(&format!("{path}/child"), "data").expect("created");
    }
    server.kill();
    server.start();
    server.connect().create("/app0/later", "data").expect("created");
}

#[test]
fn the_name_of_an_ensemble_cannot_forge_a_line_in_the_log() {
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider";
    let mut server = Server::standalone(&format!("{provider}\nensembleAuthName=ours\n"));
    assert!(server.connect().auth("ensemble", "other\nFORGED line").is_err());
    assert!(server.stop().success());
    assert!(!server.log().contains("\nFORGED"), "{}", server.log());
}

#[test]
fn a_user_name_or_an_acl_cannot_forge_a_field_in_the_audit_log() {
    let server = Server::standalone("audit.enable=true\n");
    let mut client = server.connect();
    client.auth("digest", "eve\tforged=user:secret").expect("an identity");
    client.create("/z", "").expect("created");
    let mut set_acl = path_body("/z");
    set_acl.extend(AclBytes::encode_list(&[entry(Perms::ALL, "digest", "eve\tforged=acl:hash")]));
    set_acl.int(-1);
    client.request(OpCode::SET_ACL, &set_acl).expect("set");
    eventually("the change is audited", || server.log().contains("operation=setAcl").then_some(()));
    assert!(server.log().contains("forged=user") && !server.log().contains("\tforged="), "{}", server.log());
}

#[test]
fn a_persistent_watch_does_not_reveal_a_znode_that_its_client_may_not_read() {
    const PERSISTENT_RECURSIVE: i32 = 1;
    let server = Server::standalone("");
    let mut watcher = server.connect();
    let mut add_watch = path_body("/");
    add_watch.int(PERSISTENT_RECURSIVE);
    watcher.request(OpCode::ADD_WATCH, &add_watch).expect("added");
    let mut owner = connect_as_owner(&server);
    create_with_acl(&mut owner, "/own", &[entry(Perms::ALL, "auth", "")]);
    owner.set("/own", "changed").expect("set");
    owner.delete("/own").expect("deleted");
    owner.create("/open", "").expect("created");
    watcher.sync().expect("synchronised");
    let paths: Vec<_> = watcher.events.iter().map(|(_, path)| path.as_str()).collect();
    assert_eq!(paths, ["/open"]);
}

#[test]
fn get_acl_shows_a_password_hash_only_with_the_admin_permission() {
    let server = Server::standalone("");
    let mut owner = connect_as_owner(&server);
    create_with_acl(&mut owner, "/own", &[entry(Perms::ALL, "auth", "")]);
    create_with_acl(&mut owner, "/readable", &[entry(Perms::ALL, "auth", ""), entry(Perms::READ, "world", "anyone")]);
    let first_id = |client: &mut Client, path| {
        let response = client.request(OpCode::GET_ACL, &path_body(path))?;
        let (_, acl) = AclBytes::decode(&response).expect("a list");
        let digest = acl.entries().into_iter().find(|entry| entry.scheme.as_deref() == Some("digest"));
        Ok(digest.and_then(|entry| entry.id).expect("an id").into_owned())
    };
    assert_eq!(first_id(&mut server.connect(), "/own"), Err(ErrorCode::NO_AUTH));
    assert_eq!(first_id(&mut server.connect(), "/readable"), Ok("owner:x".to_owned()));
    assert_ne!(first_id(&mut owner, "/readable"), Ok("owner:x".to_owned()));
}

#[test]
fn the_shell_does_not_print_the_passwords_of_its_configuration() {
    let server = Server::standalone("");
    let lines = "zookeeper.ssl.keyStore.password=hush\nzookeeper.ssl.trustStore.password=hush\n";
    let address = server.client_address().to_string();
    for secure in [
        "zookeeper.client.secure=false\n",
        "zookeeper.client.secure=true\nzookeeper.ssl.keyStore.location=/missing.p12\n",
    ] {
        let file = server.install("client.cfg", &format!("{secure}{lines}"));
        let output = command(&["cli", "-client-configuration", &file, "-server", &address, "ls", "/"]).output();
        let text = said(&output.expect("zkd runs"));
        assert!(!text.is_empty() && !text.contains("hush"), "{text}");
    }
}

#[test]
fn the_shell_takes_a_very_long_command() {
    let server = Server::standalone("");
    let data = "x".repeat(100_000);
    let output = zkd(&["cli", "-server", &server.client_address().to_string(), "create", "/long", &data]);
    assert!(output.status.success(), "{}", said(&output));
    assert_eq!(server.connect().get("/long").expect("readable").0, data);
}
