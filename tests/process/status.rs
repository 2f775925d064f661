//! `zkd status`: it finds the ensemble from any one port, and says only what it knows.

use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;
use zkd_core::wire::ids::Sid;

use crate::support::{ADMIN_SERVER, Ensemble, LOCALHOST_ADMIN_SERVER, Server, admin_address, eventually, zkd};

/// The exit status and the JSON of `zkd status`.
fn status(arguments: &[&str]) -> (i32, Value) {
    let output = zkd(&[&["status", "--json"], arguments].concat());
    let json = serde_json::from_slice(&output.stdout);
    let json = json.unwrap_or_else(|_| panic!("no JSON: {}", String::from_utf8_lossy(&output.stderr)));
    (output.status.code().expect("an exit status"), json)
}

fn verdict(overview: &Value) -> &str {
    overview["verdict"]["text"].as_str().expect("a verdict")
}

fn ids(overview: &Value) -> Vec<Option<u64>> {
    overview["members"].as_array().expect("members").iter().map(|member| member["id"].as_u64()).collect()
}

fn tls_file(name: &str) -> String {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/tls").join(name).display().to_string()
}

#[test]
fn any_port_of_one_member_finds_all_and_a_lack_of_answers_is_not_a_lack_of_quorum() {
    let mut ensemble = Ensemble::start(3, ADMIN_SERVER);
    let [one, two, three] = [1, 2, 3].map(|id| ensemble[Sid(id)].client_address().to_string());
    let admin = admin_address(&ensemble[Sid(2)]).to_string();
    let config = ensemble[Sid(3)].config_file().display().to_string();
    for server in [&one, &admin, &format!("http://{admin}/#/sessions"), &config, &format!("{one},{two}/kafka")] {
        let (code, overview) = status(&["--wait", "2m", "--timeout", "20s", "--server", server]);
        assert_eq!((code, ids(&overview)), (0, vec![Some(1), Some(2), Some(3)]), "{server}: {overview}");
    }

    ensemble[Sid(1)].kill();
    let (code, overview) = status(&[&one]);
    assert_eq!((code, overview["verdict"]["level"].as_str()), (5, Some("unknown")), "{overview}");
    let overview =
        eventually("the others have a leader", || Some(status(&[&one, &two])).filter(|(code, _)| *code == 4)).1;
    assert_eq!(ids(&overview), [Some(1), Some(2), Some(3)], "the dead member is listed once");

    ensemble[Sid(2)].signal(Signal::STOP);
    let overview = eventually("the last member knows that it has no quorum", || {
        let (code, overview) = status(&["--timeout", "0.5", &three]);
        (code == 1 && verdict(&overview).contains("Server 3 does not serve clients: ")).then_some(overview)
    });
    assert!(verdict(&overview).ends_with("No quorum: writes are not possible."), "{overview}");
}

#[test]
fn ports_with_tls_are_recognised() {
    let (key, ca) = (tls_file("server.pem"), tls_file("ca.pem"));
    let stores = |prefix| format!("{prefix}.keyStore.location={key}\n{prefix}.trustStore.location={ca}\n");
    let server = Server::standalone(&format!(
        "{LOCALHOST_ADMIN_SERVER}admin.forceHttps=true\nadmin.needClientAuth=true\nclient.portUnification=true\n{}{}",
        stores("ssl"),
        stores("ssl.quorum")
    ));
    let admin = admin_address(&server).to_string();
    let ask = |options: &[&str]| status(&[&["--timeout", "20s"], options].concat());
    let (code, overview) = ask(&[&admin]);
    assert_eq!((code, verdict(&overview).contains("it needs TLS: use --cacert")), (5, true), "{overview}");
    let (code, overview) = ask(&[&admin, "--cacert", &tls_file("v1-ca.pem"), "--cert", &key]);
    assert_eq!((code, verdict(&overview).contains("not signed by any authority")), (5, true), "{overview}");
    for server in [&admin, &format!("https://{admin}")] {
        let (code, overview) = ask(&[server, "--cacert", &ca, "--cert", &key]);
        assert_eq!(code, 0, "{overview}");
    }
    let file = server.config_file().with_file_name("client.cfg");
    std::fs::write(&file, stores("zookeeper.ssl")).expect("written");
    let (url, file) = (format!("https://{admin}"), file.display().to_string());
    for options in [&["--client-configuration", &file][..], &["--client-configuration", &file, "--cacert", &ca]] {
        let (code, overview) = ask(&[&[&*url], options].concat());
        assert_eq!(code, 0, "a URL with https:// needs no zookeeper.client.secure: {overview}");
    }
}

#[test]
fn a_port_of_another_kind_is_not_called_a_server_without_a_leader() {
    let ensemble = Ensemble::start(3, "");
    let line = ensemble[Sid(1)].member_line(Sid(1));
    let parts: Vec<_> = line.trim_end().split(['=', ':']).collect();
    let output = zkd(&["status", "--timeout", "1s", "--server", &format!("{}:{}", parts[1], parts[3])]);
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!((output.status.code(), text.contains("looking for a leader")), (Some(1), false), "{text}");
}

#[test]
fn a_mistyped_server_is_a_usage_error() {
    for (server, cause) in [("zk1:2181;zk2:2181", "expected HOST:PORT"), ("conf/missing.cfg", "No such file")] {
        let output = zkd(&["status", server]);
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!((output.status.code(), said.contains(cause)), (Some(2), true), "{said}");
    }
}

#[test]
fn a_server_starts_with_an_unknown_key_about_tls_and_status_mentions_it() {
    for (line, is_mentioned) in [("ssl.peer.trustStore.location=/ca.pem\n", true), ("accessLog=true\n", false)] {
        let server = Server::standalone(line);
        let output = zkd(&["status", &server.client_address().to_string()]);
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(text.contains("ignores an unknown key about TLS or authentication"), is_mentioned, "{text}");
    }
}
