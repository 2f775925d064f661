//! Rights end with their credential, and not before: connections, streams and logins at the console.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::json;
use zkd_core::database::auth::digest_id;
use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::{ErrorCode, OPEN_ACL};

use crate::support::{
    ADMIN_SERVER, Browser, EPHEMERAL, Ensemble, Server, admin_address, command, eventually, succeed, zkd,
};

fn superuser(password: &str) -> String {
    format!("DigestAuthenticationProvider.superDigest={}\n", digest_id(format!("super:{password}").as_bytes()))
}

fn run(server: &Server, words: &str) -> String {
    let address = server.client_address().to_string();
    succeed(&[&words.split(' ').collect::<Vec<_>>()[..], &["--timeout", "20s", "--server", &address]].concat())
}

#[test]
fn a_replaced_password_ends_connections_traces_and_console_logins() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}{}", superuser("old")));
    let (admin, address) = (admin_address(&server), server.client_address().to_string());
    let (mut holder, mut bystander) = (server.connect(), server.connect());
    holder.auth("digest", "super:old").unwrap();
    bystander.auth("digest", "app:secret").unwrap();
    holder.create("/vault", "").unwrap();
    succeed(&["cli", "-server", &address, "setAcl", "/vault", "world:anyone:r"]);
    holder.set("/vault", "changed").unwrap();
    let with_password = ["--server", &address, "--auth", "digest:super:old"];
    let typed = Browser::with_password(admin, "super", "old").expect("the superuser logs in");
    let (linked, of_root) = (Browser::from_command(&with_password), Browser::from_command(&with_password[..2]));
    let mut trace = command(&[&["trace", "/vault"][..], &with_password].concat());
    let mut trace = trace.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("zkd runs");
    let mut said = BufReader::new(trace.stderr.take().expect("a pipe")).lines();
    said.next().expect("the trace has begun").expect("text");

    let changed = fs::read_to_string(server.config_file()).unwrap().replace(&superuser("old"), &superuser("new"));
    fs::write(server.config_file(), changed).unwrap();
    run(&server, "reload");

    assert_eq!(holder.set("/vault", "again").err(), Some(ErrorCode::CONNECTION_LOSS));
    holder.reconnect(server.client_address()).expect("its session goes on");
    holder.auth("digest", "super:old").unwrap();
    assert_eq!(holder.set("/vault", "again").err(), Some(ErrorCode::NO_AUTH));
    bystander.get("/vault").expect("other connections stay open");
    assert_eq!([&typed, &linked, &of_root].map(|browser| browser.get("znode?path=/vault").status), [401, 401, 200]);
    assert!(!eventually("the trace ends", || trace.try_wait().expect("a child")).success());
}

#[test]
fn a_removed_application_loses_its_sessions_and_its_console_login() {
    let ensemble = Ensemble::start(3, &format!("{ADMIN_SERVER}sharedSettings=true\n"));
    let follower = &ensemble[ensemble.sids().find(|sid| *sid != ensemble.leader()).expect("a follower")];
    let [mut removed, mut kept] = ["a", "b"].map(|name| {
        let login = format!("{name}:secret");
        run(follower, &format!("app add {name} --path /{name} --identity digest:{}", digest_id(login.as_bytes())));
        let mut client = follower.connect();
        client.auth("digest", &login).unwrap();
        client.create_with(&format!("/{name}/lock"), "", EPHEMERAL, OPEN_ACL).unwrap();
        client
    });
    let browser = Browser::with_password(admin_address(follower), "a", "secret").expect("an application logs in");
    assert_eq!([browser.get("znode?path=/a").status, browser.get("znode?path=/b").status], [200, 403]);
    assert_eq!(browser.session()["may_operate"], false);

    run(follower, "app remove a");
    eventually("its session has ended", || {
        (removed.reconnect(follower.client_address()) == Err(ErrorCode::SESSION_EXPIRED)).then_some(())
    });
    assert_eq!(browser.get("znode?path=/a").status, 401);
    kept.get("/b/lock").expect("the other application keeps its connection");
}

#[test]
fn the_password_in_zoo_cfg_applies_again_only_with_force() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}sharedSettings=true\n{}", superuser("old")));
    run(&server, "config unset superDigest");
    run(&server, "config password");
    let refused = zkd(&["config", "unset", "superDigest", "--server", &server.client_address().to_string()]);
    assert!(!refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("--force"), "{refused:?}");
    assert!(Browser::with_password(admin_address(&server), "super", "old").is_none());
    run(&server, "config unset superDigest --force");
    assert!(Browser::with_password(admin_address(&server), "super", "old").is_some());
}

#[test]
fn a_link_logs_in_once_and_at_one_console_which_reaches_all_members_on_its_host() {
    let ensemble = Ensemble::start(3, ADMIN_SERVER);
    let link = run(&ensemble[Sid(1)], "console");
    let [first, second] = [1, 2].map(|id| admin_address(&ensemble[Sid(id)]).to_string());
    assert!(Browser::open_link(&link.replace(&first, &second)).is_none());
    let mut browser = Browser::open_link(&link).expect("the link logs in");
    assert!(Browser::open_link(&link).is_none());
    assert!(!ensemble[Sid(1)].log().contains(link.trim().rsplit('=').next().expect("a token")));

    let other = Browser::open_link(&run(&ensemble[Sid(2)], "console")).expect("the link logs in");
    assert_ne!(browser.cookie.split('=').next(), other.cookie.split('=').next(), "browsers keep cookies by host");
    browser.cookie = format!("{}; {}", other.cookie, browser.cookie);
    let calls: Vec<_> = (1..=3).map(|id| json!({ "member": id, "parameters": {} })).collect();
    eventually("all members list their sessions", || {
        let lines = browser.post("act", &json!({ "route": "sessions", "calls": calls })).text();
        (lines.matches("\"result\":").count() == 3).then_some(())
    });
}
