//! What the admin server shows to whom, and what the logs say about it. The unit tests of the route table have further settings.

use std::fs;

use serde_json::json;
use zkd_core::database::auth::digest_id;
use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::{OPEN_ACL, OpCode};

use crate::support::{
    ADMIN_SERVER, Browser, EPHEMERAL, Ensemble, Server, admin_address, ask_admin, ask_http, eventually, path_body,
    succeed, zkd,
};

/// The digest of `super:two words`.
const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:598wB2h6sSpJ0oRkQjocry1C+LQ=\n";

fn wait_for_line(server: &Server, text: &str) -> String {
    eventually(text, || server.log().lines().find(|line| line.contains(text)).map(str::to_owned))
}

/// The commands that need no rights: probes and statistics. Every other command must refuse a stranger.
const PUBLIC: &str = "configuration connected_sessions connection_stat_reset connections dirs dump environment get_trace_mask hash \
    history info initial_configuration is_read_only last_snapshot leader members monitor observer_connection_stat_reset observers \
    ruok server_stats set_trace_mask stat_reset stats system_properties top voting_view watch_summary watches watches_by_path zabstate";

#[test]
fn with_default_settings_every_route_gives_strangers_only_statistics() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}admin.console=write\n4lw.commands.whitelist=*\n"));
    let (admin, address) = (admin_address(&server), server.client_address().to_string());
    let mut client = server.connect();
    client.auth("digest", "owner:secret").unwrap();
    for (parent, name) in [("/vault", "merger"), ("/jobs", "public")] {
        let path = format!("{parent}/{name}");
        client.create(parent, "").unwrap();
        client.create_with(&path, "contents", EPHEMERAL, OPEN_ACL).unwrap();
        let mut watching = path_body(&path);
        watching.push(1);
        client.request(OpCode::GET_DATA, &watching).unwrap();
    }
    succeed(&["cli", "-server", &address, "setAcl", "/vault", &format!("digest:{}:cdrwa", digest_id(b"owner:secret"))]);
    succeed(&[
        "cli",
        "-server",
        &address,
        "setAcl",
        "/",
        &format!("world:anyone:cdrwa,digest:{}:cdrwa", digest_id(b"in:acl")),
    ]);

    let index = ask_admin(admin, "GET", "", "", b"").text();
    let commands: Vec<_> = index.lines().filter_map(|line| line.strip_suffix("</a>")?.rsplit('>').next()).collect();
    assert!(commands.contains(&"snapshot") && commands.contains(&"ruok"), "{index}");
    for headers in [
        "",
        "Authorization: ip\r\n",
        "Authorization: ip\r\nX-Forwarded-For: 127.0.0.1\r\n",
        "Authorization: ip\r\nOrigin: http://other.example\r\n",
        "Authorization: x509\r\n",
        "Authorization: digest any:body\r\n",
        "Authorization: digest super:\r\n",
        "Authorization: digest in:acl\r\n",
    ] {
        for (command, method) in commands.iter().flat_map(|command| [(command, "GET"), (command, "POST")]) {
            let answer = ask_http(admin, method, &format!("/commands/{command}"), headers, b"");
            let (what, text) = (format!("{method} {command} with {headers:?}"), answer.text());
            assert_eq!(
                [401, 403].contains(&answer.status),
                !PUBLIC.split(' ').any(|one| one == *command),
                "{what}: {text}"
            );
            assert!(!["merger", "contents", "owner"].iter().any(|secret| text.contains(secret)), "{what}: {text}");
        }
    }
    for word in ["dump", "wchc", "wchp"] {
        for text in [server.four_letter_word(word).unwrap(), ask_admin(admin, "GET", word, "", b"").text()] {
            assert!(text.contains("/jobs/public") && !text.contains("merger"), "{word}: {text}");
        }
    }

    for (name, password) in [("any", "body"), ("in", "acl"), ("owner", "secret")] {
        assert!(Browser::with_password(admin, name, password).is_none(), "{name}");
    }
    let (stranger, owner) = (Browser::anonymous(admin), Browser::from_command(&["--server", &address]));
    for route in ["children", "znode", "search", "subtree"] {
        let route = format!("{route}?path=/vault&text=merger");
        assert_eq!((stranger.get(&route).status, owner.get(&route).status), (401, 200), "{route}");
    }
    for route in ["act", "create", "set", "delete", "delete_subtree", "set_acl", "logout"] {
        assert_eq!(stranger.post(route, &json!({})).status, 401, "{route}");
        assert!(![401, 403].contains(&owner.post(route, &json!({})).status), "{route}");
    }
    assert!(succeed(&["session", "list", "--server", &address, "--auth", "ip"]).contains("owner"));
}

#[test]
fn metrics_name_the_children_of_the_root_only_if_it_can_be_listed() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}{SUPER}4lw.commands.whitelist=mntr\n"));
    server.connect().create("/merger", "data").unwrap();
    let monitor = |login| ask_http(admin_address(&server), "GET", "/commands/monitor", login, b"").text();
    let scrape = |login| ask_http(admin_address(&server), "GET", "/metrics", login, b"").text();
    let shown =
        || [monitor(""), scrape(""), server.four_letter_word("mntr").unwrap()].map(|text| text.contains("merger"));
    assert_eq!(shown(), [true; 3]);
    succeed(&["cli", "-server", &server.client_address().to_string(), "setAcl", "/", "world:anyone:c"]);
    assert_eq!(shown(), [false; 3]);
    assert!(scrape("").contains("\nserving 1.0\n"));
    let operator = "Authorization: digest-base64 c3VwZXI6dHdvIHdvcmRz\r\n";
    assert!(monitor(operator).contains("merger") && scrape(operator).contains("merger"));
}

#[test]
fn apaches_rule_allows_a_download_but_no_action_and_both_are_audited() {
    let server =
        Server::standalone(&format!("{ADMIN_SERVER}{SUPER}audit.enable=true\nadmin.backup.allowAnonymous=true\n"));
    let admin = admin_address(&server);
    assert_eq!(ask_admin(admin, "GET", "snapshot", "", b"").status, 200);
    wait_for_line(&server, "operation=snapshot\tresult=success");
    let refused = ask_admin(admin, "POST", "reload", "", b"");
    assert!(refused.status == 401 && refused.text().contains("admin.operators=ip:127.0.0.1"), "{}", refused.text());
    assert!(
        !zkd(&["session", "list", "--server", &admin.to_string(), "--auth", "digest:super:wrong"]).status.success()
    );
    assert!(wait_for_line(&server, "operation=sessions\tresult=failure").contains("user=127.0.0.1\t"));
}

#[test]
fn only_operators_see_the_names_below_a_protected_znode() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}{SUPER}"));
    let (address, mut client) = (server.client_address().to_string(), server.connect());
    client.create("/vault", "").unwrap();
    client.create("/vault/merger", &"x".repeat(100_000)).unwrap();
    succeed(&["cli", "-server", &address, "setAcl", "/vault", "world:anyone:a"]);
    let top = ["top", "--json", "--timeout", "20s", "--server", &address, "--auth", "digest:super:two words"];
    eventually("the superuser sees the name", || succeed(&top).contains("/vault/merger").then_some(()));
    let shown = succeed(&[&top[..7], &["digest:any:body"]].concat());
    assert!(shown.contains("/vault/…") && !shown.contains("merger"), "{shown}");
}

#[test]
fn the_log_names_who_deletes_once_and_not_the_users_of_locks() {
    let mut server = Server::standalone("");
    let (mut locker, mut deleter) = (server.connect(), server.connect());
    locker.create_with("/lock", "", EPHEMERAL, OPEN_ACL).unwrap();
    locker.delete("/lock").unwrap();
    deleter.auth("digest", "bob:secret").unwrap();
    for path in ["/a", "/b"] {
        deleter.create(path, "").unwrap();
        deleter.delete(path).unwrap();
    }
    server.stop();
    let line = wait_for_line(&server, "has deleted a znode");
    assert!(line.contains("bob") && line.contains("client=127."), "{line}");
    assert_eq!(server.log().matches("has deleted a znode").count(), 1);
}

#[test]
fn status_names_differing_settings_and_compares_superusers_only_for_an_operator() {
    let ensemble = Ensemble::start(3, &format!("{ADMIN_SERVER}{SUPER}"));
    let (third, login) = (&ensemble[Sid(3)], "digest:super:two words");
    let address = third.client_address().to_string();
    let status = |login| succeed(&["status", "--wait", "60", "--timeout", "20s", "--auth", login, &address]);
    assert!(!status(login).contains("differ"));
    let changed = fs::read_to_string(third.config_file()).unwrap() + "maxEphemeralsPerSession=7\nsuperUser=retired\n";
    fs::write(third.config_file(), changed).unwrap();
    succeed(&["reload", "--timeout", "20s", "--auth", login, "--server", &address]);
    let (shown, to_others) = (status(login), status("digest:bob:invented"));
    assert!(shown.contains("superUser differs: one value on servers 1, 2; another on server 3."), "{shown}");
    assert!(to_others.contains("maxEphemeralsPerSession differs: none on servers 1, 2; 7 on server 3."), "{to_others}");
    assert!(!(to_others + &third.four_letter_word("info").unwrap()).contains("superUser"));
}
