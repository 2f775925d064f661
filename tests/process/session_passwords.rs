//! No client can compute the password of a session in a database that zkd has founded, and other databases keep theirs.

use zkd_core::database::session::password;
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_core::wire::proto::{ErrorCode, OPEN_ACL};

use crate::support::{ADMIN_SERVER, Client, EPHEMERAL, Ensemble, Server, eventually, succeed, zkd};

fn is_open_to_takeover(server: &Server, owner: &Client) -> bool {
    Client::open(server.client_address(), owner.session, password(owner.session), Zxid::ZERO).is_ok()
}

fn run(server: &Server, words: &str) -> String {
    let address = server.client_address().to_string();
    succeed(&[&words.split(' ').collect::<Vec<_>>()[..], &["--timeout", "20s", "--server", &address]].concat())
}

fn move_to(client: &mut Client, server: &Server) {
    eventually("the session moves", || match client.reconnect(server.client_address()) {
        Err(ErrorCode::CONNECTION_LOSS) => None,
        outcome => Some(outcome),
    })
    .expect("the password is accepted");
}

#[test]
fn a_new_database_has_a_secret_that_clients_cannot_find_or_change() {
    let mut server = Server::standalone(ADMIN_SERVER);
    assert!(server.four_letter_word("srvr").unwrap().contains("Zxid: 0x0\n"), "an unused server stays empty");
    let mut owner = server.connect();
    assert!(!is_open_to_takeover(&server, &owner));
    assert_eq!(owner.children("/zookeeper").expect("the owner is still connected"), ["config", "quota"]);
    assert!(server.four_letter_word("srvr").unwrap().contains("Node count: 5\n"));
    assert_eq!(owner.get("/zookeeper/sessionSecret/value").err(), Some(ErrorCode::NO_AUTH));
    assert_eq!(owner.delete("/zookeeper/sessionSecret").err(), Some(ErrorCode::NO_AUTH));
    assert!(run(&server, "access").contains("the session of another? No."));
    assert!(!succeed(&["log", &server.data_dir().display().to_string(), "--json"]).contains("sessionSecret"));
    server.kill();
    server.start();
    move_to(&mut owner, &server);
}

#[test]
fn a_member_that_joins_later_gets_the_secret_with_the_data() {
    for lines in ["", "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n"] {
        let mut ensemble = Ensemble::new(3, lines);
        [1, 2].into_iter().for_each(|id| ensemble[Sid(id)].launch());
        [1, 2].into_iter().for_each(|id| ensemble[Sid(id)].wait_until_serving());
        let mut owner = ensemble[Sid(1)].connect();
        owner.create_with("/lock", "", EPHEMERAL, OPEN_ACL).unwrap();
        ensemble[Sid(3)].start();
        for id in [3, 2, 1] {
            assert!(!is_open_to_takeover(&ensemble[Sid(id)], &owner), "{lines}");
            move_to(&mut owner, &ensemble[Sid(id)]);
        }
    }
}

#[test]
fn existing_data_keep_apaches_passwords_until_a_secret_is_introduced() {
    let mut server = Server::standalone("sessionSecret=none\n");
    let mut owner = server.connect();
    server.stop();
    server.configure(&format!("{ADMIN_SERVER}sharedSettings=true\n"));
    server.start();
    move_to(&mut owner, &server);
    assert_eq!(owner.password, password(owner.session));
    assert!(run(&server, "access").contains("the session of another? Yes."));

    let new = "7".repeat(32);
    for value in [format!("default,{new}"), format!("{new},default"), format!("{new} --force")] {
        run(&server, &format!("config set sessionSecret={value}"));
        move_to(&mut owner, &server);
    }
    assert!(!is_open_to_takeover(&server, &owner));
    assert!(run(&server, "access").contains("the session of another? No."));
}

#[test]
fn the_generated_secret_is_removed_or_replaced_without_losing_a_session() {
    let server = Server::standalone(&format!("{ADMIN_SERVER}sharedSettings=true\n"));
    let (mut owner, mut late) = (server.connect(), server.connect());
    let replace = format!("sessionSecret={}", "7".repeat(32));
    assert!(!zkd(&["config", "set", &replace, "--server", &server.client_address().to_string()]).status.success());
    run(&server, "config set sessionSecret=none");
    move_to(&mut owner, &server);
    assert_eq!(owner.password, password(owner.session));
    run(&server, &format!("config set {replace} --force"));
    assert_eq!(late.reconnect(server.client_address()), Err(ErrorCode::SESSION_EXPIRED), "the old secret is retired");
}

#[test]
fn access_tells_before_the_first_session_what_will_apply() {
    for (setting, answer) in [("", "No"), ("sessionSecret=none\n", "Yes")] {
        let server = Server::standalone(&format!("{ADMIN_SERVER}{setting}"));
        assert!(run(&server, "access").contains(&format!("the session of another? {answer}.")), "{setting}");
    }
}

#[test]
fn status_names_a_member_at_which_sessions_would_expire() {
    let mut ensemble = Ensemble::start(3, "");
    ensemble[Sid(1)].connect().create("/used", "").unwrap();
    let address = ensemble[Sid(1)].client_address().to_string();
    let status = || String::from_utf8(zkd(&["status", "--timeout", "20s", &address]).stdout).expect("text");
    assert!(!status().contains("session secret"));
    let third = &mut ensemble[Sid(3)];
    third.stop();
    third.install("zoo.cfg", &(std::fs::read_to_string(third.config_file()).unwrap() + "sessionSecret=none\n"));
    third.start();
    eventually("the warning", || status().contains("Server 3 does not use the session secret").then_some(()));
}
