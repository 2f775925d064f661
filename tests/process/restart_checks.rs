//! Whether `zkd status` and `zkd member drain` know that a member could start and connect again.

use std::fs;

use zkd_core::wire::ids::Sid;

use crate::admission::{start_all, status};
use crate::members::expect;
use crate::support::{ADMIN_SERVER, Authority, Ensemble, Server, eventually};

const RELOADED: &str = "new TLS connections of other servers use the changed keys";

/// Replaces a store, and waits until the server uses it.
fn reload(server: &Server, name: &str, text: &str) {
    let before = server.log().matches(RELOADED).count();
    server.install(name, text);
    eventually("the store is reloaded", || (server.log().matches(RELOADED).count() > before).then_some(()));
}

fn renew(server: &Server, authority: &Authority) {
    reload(server, "server.pem", &authority.issue(&server.host_name(), &[]));
}

#[track_caller]
fn assert_no_alarm(server: &Server) {
    let (_, text) = status(server);
    assert!(!text.contains("certificate"), "{text}");
    expect(&server.client_address().to_string(), &["drain", "1", "--dry-run"], 0, "Dry run");
}

fn start_with_tls(authority: &Authority, lines: &str) -> [Server; 3] {
    let mut servers = [(); 3].map(|()| Server::with_quorum_tls(authority));
    start_all(&mut servers, lines);
    servers
}

#[test]
fn a_change_of_the_ca_raises_an_alarm_only_if_it_misses_a_host() {
    // Both have the same name.
    let (old, new) = (Authority::new(), Authority::new());
    let servers = start_with_tls(&old, "sslQuorumReloadCertFiles=true\n");
    let [first, second, missed] = &servers;
    for server in &servers {
        reload(server, "ca.pem", &(old.certificate() + &new.certificate()));
        assert_no_alarm(first);
    }
    for server in [first, second] {
        renew(server, &new);
        assert_no_alarm(first);
    }

    for server in [first, second] {
        reload(server, "ca.pem", &new.certificate());
    }
    let (code, text) = status(first);
    assert!(code == Some(4) && text.contains("Server 3 cannot reconnect to servers 1, 2, where the CA"), "{text}");
    assert!(text.contains("one more failure would lose the quorum"), "{text}");
    let at = first.client_address().to_string();
    expect(&at, &["drain", "1", "--dry-run"], 1, "server 3 cannot reconnect");
    expect(&at, &["drain", "3", "--dry-run"], 1, "could not connect to servers 1, 2");

    renew(missed, &new);
    eventually("the links pass their next tests", || (status(first).0 == Some(0)).then_some(()));
    assert_no_alarm(first);
    reload(missed, "ca.pem", &new.certificate());
    assert_no_alarm(first);
}

#[test]
fn a_restart_with_a_ca_that_the_others_do_not_trust_is_refused_and_then_explained() {
    let (old, new) = (Authority::new(), Authority::new());
    let mut servers = start_with_tls(&old, "");
    let [first, second, _] = &mut servers;
    first.install("ca.pem", &(old.certificate() + &new.certificate()));
    assert_no_alarm(second);
    first.install("server.pem", &new.issue(&first.host_name(), &[]));
    let at = second.client_address().to_string();
    expect(&at, &["drain", "1", "--dry-run"], 1, "could not connect to servers 2, 3");

    first.kill();
    first.launch();
    let cause = "Certificates may be the cause: the TLS handshake with";
    eventually(cause, || status(first).1.contains(cause).then_some(()));
}

#[test]
fn a_drain_reads_the_files_as_a_start_would() {
    let ensemble = Ensemble::start(3, ADMIN_SERVER);
    let server = &ensemble[Sid(1)];
    let at = server.client_address().to_string();
    server.connect().create("/logged", "").expect("created");
    let original = fs::read_to_string(server.config_file()).expect("reads");
    let append = |lines: &str| fs::write(server.config_file(), format!("{original}{lines}")).expect("writes");
    for (lines, named) in [
        ("tickTime=2s0\n", "tickTime"),
        ("dataDir=/no/such/directory\n", "myid"),
        ("dataLogDir=/no/such/logs\n", "/no/such/logs"),
        ("clientPortAddress=192.0.2.1\n", "192.0.2.1"),
        ("secureClientPort=1\nssl.keyStore.location=/server-nxet.pem\nssl.clientAuth=none\n", "server-nxet.pem"),
    ] {
        append(lines);
        expect(&at, &["drain", "1"], 1, named);
    }

    let moved_logs = server.data_dir().join("moved");
    fs::create_dir_all(moved_logs.join("version-2")).expect("creates");
    fs::write(moved_logs.join("version-2/log.1"), "").expect("writes");
    for innocent in [format!("dataLogDir={}\n", moved_logs.display()), "clientPortAddress=127.0.0.1\n".to_owned()] {
        append(&innocent);
        expect(&at, &["drain", "1", "--dry-run"], 0, "Dry run");
    }

    append("syncLimit=7\nmaxClientCnxns=5\n");
    expect(&at, &["drain", "1"], 0, "You can stop");
    append("tickTime=2s0\n");
    expect(&at, &["drain", "1"], 1, "Do not stop server 1 yet: its files");
    expect(&at, &["drain", "1", "--force"], 0, "You can stop");
}
