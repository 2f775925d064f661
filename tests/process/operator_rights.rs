//! What the admin server shows to whom, and what the logs say about it. The unit tests of the route table have all kinds of callers.

use std::fs;

use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::OPEN_ACL;

use crate::support::{ADMIN_SERVER, EPHEMERAL, Ensemble, Server, admin_address, ask_admin, eventually, succeed, zkd};

/// The digest of `super:two words`.
const SUPER: &str = "DigestAuthenticationProvider.superDigest=super:598wB2h6sSpJ0oRkQjocry1C+LQ=\n";

fn wait_for_line(server: &Server, text: &str) -> String {
    eventually(text, || server.log().lines().find(|line| line.contains(text)).map(str::to_owned))
}

#[test]
fn an_open_root_allows_a_download_but_no_action_and_both_are_audited() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}{SUPER}audit.enable=true\n"));
    let admin = admin_address(&server);
    assert_eq!(ask_admin(admin, "GET", "snapshot", "", b"").status, 200);
    wait_for_line(&server, "operation=snapshot\tresult=success");
    let refused = ask_admin(admin, "POST", "reload", "", b"");
    assert!(refused.status == 403 && refused.text().contains("admin.operatorsByRootAcl"), "{}", refused.text());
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
    let shown = succeed(&[&top[..7], &["ip"]].concat());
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
