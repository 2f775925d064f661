//! Rights and certificates in ensembles from `zkd init`.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32};
use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;
use x509_parser::pem::Pem;
use zkd::client::{CreateMode, Watch};
use zkd::wire::proto::ErrorCode;

use crate::support::site::{Site, StopFlag, copy_files, said};
use crate::support::{self, eventually};

#[test]
fn only_the_superuser_operates_and_only_members_join() {
    let mut site = Site::start("");
    site.succeed("cli create /secret text x509:CN=nobody:r");
    for line in ["member list", "leader move", "session list", "reload", "backup copy", "export /secret"] {
        site.succeed(line);
    }
    assert!(support::Client::connect(site.client_address(1)).is_err(), "a client without TLS");

    // A client whose certificate has the superuser's common name, and the name and address of a member's host.
    let host = site.host(4);
    site.succeed(&format!("cert client super --alt-name 127.0.0.1,{},{}", host.name(), host.address));
    assert!(said(&site.run_as("super", "cli whoami")).contains("x509: CN=super\n"));
    assert!(said(&site.run_as("super", "cli get /secret")).contains("Insufficient permission"));
    let refused = said(&site.run_as("super", "leader move"));
    assert!(refused.contains("does not trust this client's certificate"), "{refused}");

    let steps = site.install(&format!("cert server {}", host.name()));
    let own = site.path("installed/4/server.pem");
    for (client, refusal) in [("super", "not signed by any authority"), ("admin", "certificate is not for 127.")] {
        fs::copy(site.client_file(client).with_file_name("client.pem"), &own).expect("copied");
        site.launch(4);
        eventually(refusal, || site.log(1).contains(refusal).then_some(()));
        site.stop(4, Signal::KILL);
    }
    copy_files(&steps);
    site.launch(4);
    let add = steps.lines().find_map(|line| line.trim().strip_prefix("zkd member add")).expect("a step");
    assert!(site.succeed(&format!("member add{add}")).contains("Voters: 1, 2, 3, 4;"));
    site.wait_until_healthy();
    assert!(site.succeed(&format!("cli -server {} get /secret", site.client_endpoint(4))).contains("text"));
}

#[test]
fn plain_clients_need_no_certificate_and_the_superuser_keeps_tls() {
    let site = Site::start("--plain-clients");
    let mut client = support::Client::connect(site.client_address(2)).expect("a session");
    site.succeed("cli create /secret text x509:CN=nobody:r");
    client.sync().expect("synchronised");
    assert_eq!(client.get("/secret").map(drop), Err(ErrorCode::NO_AUTH));
    let login = fs::read_to_string(site.client_file("admin").with_file_name("super.auth")).expect("a login");
    client.auth("digest", login.trim().strip_prefix("digest:").expect("a scheme")).expect("accepted");
    assert_eq!(client.get("/secret").expect("readable").0, "text");
    for line in ["leader move", "backup copy", "cert check"] {
        site.succeed(line);
    }
}

#[test]
fn all_certificates_are_renewed_under_load_without_a_lost_session() {
    let mut site = Site::start("");
    site.succeed("cert client app");
    let writers = ["/a", "/b", "/c"].map(|path| (path, site.connect("app"), AtomicI32::new(0)));
    for (path, session, _) in &writers {
        session.create(path, None, CreateMode::Ephemeral).wait().expect("created");
    }
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopFlag(&is_over);
        for (path, session, acknowledged) in &writers {
            let is_over = &is_over;
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    match session.set_data(path, Some(b"data"), -1).wait() {
                        Ok(stat) => assert!(acknowledged.swap(stat.version, Relaxed) < stat.version, "a lost write"),
                        Err(error) => assert!(error.is(ErrorCode::CONNECTION_LOSS), "{path}: {error}"),
                    }
                    // A steady load that leaves the processors to the other tests.
                    thread::sleep(Duration::from_millis(5));
                }
            });
        }
        let all_write = || {
            for (path, _, acknowledged) in &writers {
                let before = acknowledged.load(Relaxed);
                eventually(path, || (acknowledged.load(Relaxed) > before).then_some(()));
            }
        };
        all_write();
        let steps = site.succeed("cert renew --ca");
        let stale = site.run_as("admin", "cert check --wait 0");
        assert!(!stale.status.success() && said(&stale).matches("not the latest").count() == 6, "{}", said(&stale));
        copy_files(&steps);
        assert_eq!(site.succeed("cert check --wait 120").matches("current").count(), 6);
        for id in 1..=3 {
            let file = fs::read(site.path(&format!("zkd-ensemble/{id}/server.pem"))).expect("renewed");
            let new = Pem::iter_from_buffer(&file).flatten().last().expect("a certificate").contents;
            eventually("members see the new certificate", || site.certificate_for_members(id).filter(|it| *it == new));
        }
        all_write();

        // Every connection is made again: between servers that have reloaded, and with servers that have restarted.
        site.succeed("leader move");
        for id in 1..=3 {
            site.stop(id, Signal::TERM);
            site.launch(id);
            site.wait_until_healthy();
            all_write();
        }
    });
    let renewed = site.connect("app");
    renewed.sync("/").wait().expect("synchronised");
    for (path, session, acknowledged) in &writers {
        let (_, stat) = renewed.get_data(path, Watch::No).wait().expect("the ephemeral znode");
        assert!(stat.version >= acknowledged.load(Relaxed) && session.state().is_alive());
    }
}
