//! Rights and certificates in ensembles from `zkd init`.

use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32};
use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;
use x509_parser::pem::Pem;
use zkd_client::{CreateMode, Watch};
use zkd_core::wire::proto::ErrorCode;

use crate::support::hosts::{has_own_hosts, require_own_hosts, resolve_host_names};
use crate::support::site::{SERVERS_MAX, Site, StopFlag, copy_files, said};
use crate::support::{self, command, eventually};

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
#[ignore = "slow"]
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

/// Runs a command that must fail, and returns what it prints.
#[track_caller]
fn refusal(site: &Site, line: &str) -> String {
    let output = site.run_as("admin", line);
    assert_eq!(output.status.code(), Some(1), "{line}: {}", said(&output));
    said(&output)
}

/// Pastes the printed `zkd cert` commands into a shell, and copies the files that they name.
fn apply_remedy(printed: &str) {
    for line in printed.lines().filter(|line| line.starts_with("  zkd cert ")) {
        let mut shell = Command::new("sh");
        resolve_host_names(&mut shell);
        shell.args(["-c", &format!("zkd() {{ \"$0\" \"$@\"; }}; {line}"), support::binary()]).env("ZKD_TIMEOUT", "20s");
        let output = shell.output().expect("sh runs");
        assert!(output.status.success() && !said(&output).contains("zkd member"), "{line}: {}", said(&output));
        copy_files(&said(&output));
    }
}

#[test]
fn a_directory_with_other_ids_than_the_members_is_not_trusted_until_it_is_corrected() {
    let site = Site::start("");
    let [one, two, three] = [1, 2, 3].map(|id| site.host(id).name());
    let [client, quorum, election, admin] = [0, 1, 2, 3].map(|kind| site.client_address(1).port() + kind * SERVERS_MAX);
    site.succeed(&format!(
        "init 1={one} 3={two} 4={three} --output new --install-dir installed --data-dir data --alt-name 4=extra.invalid \
         --client-port {client} --quorum-port {quorum} --election-port {election} --admin-port {admin}"
    ));
    // The servers trust the new directory, as after a change of the CAs.
    for file in ["ca/server-ca.pem", "ca/server-ca.key", "clients/admin/client.pem"] {
        fs::copy(site.path("zkd-ensemble").join(file), site.path("new").join(file)).expect("copied");
    }
    let fault = format!("Server 3 is on {three}, but this directory calls it server 4.");
    let renewed = site.succeed("cert --dir new renew");
    assert!(renewed.contains(&fault) && renewed.contains(": 1, 3, 4, clients/admin."), "{renewed}");
    let list = site.succeed("cert --dir new list");
    assert!(list.contains(&fault) && list.contains("server 4: "), "{list}");
    for id in [3, 4] {
        assert!(refusal(&site, &format!("cert --dir new reinstall {id}")).contains(&fault));
    }
    site.succeed("cert --dir new reinstall 1");

    apply_remedy(&refusal(&site, "cert --dir new check --wait 0"));
    site.install("cert --dir new renew 1");
    assert_eq!(site.succeed("cert --dir new check --wait 120").matches("current").count(), 6);
    assert!(site.succeed("cert --dir new list").contains("extra.invalid"));
    assert!(!site.succeed("cert --dir new reinstall 3").contains("does not match"));
    let config = fs::read_to_string(site.path("new/3/zoo.cfg")).expect("read");
    assert!(config.contains(&format!("secureClientPort={}\n", client + 2)), "{config}");
}

#[test]
fn a_forgotten_member_is_named_until_it_is_back_or_replaced() {
    let mut site = Site::start("");
    site.succeed("cert forget 3");
    let fault = format!("Server 3 is on {}, but it is not in this directory", site.host(3).name());
    let printed = refusal(&site, "cert check");
    assert!(printed.contains(&fault) && site.install("cert renew").contains(&fault), "{printed}");
    assert!(refusal(&site, &format!("cert server {}", site.host(3).name())).contains("is the address of server 3"));
    apply_remedy(&printed);
    assert_eq!(site.succeed("cert check --wait 120").matches("current").count(), 6);

    // The successor has the ID, but other ports, because the hosts of a test may share an address.
    site.stop(3, Signal::TERM);
    site.succeed("cert forget 3");
    for directory in ["zkd-ensemble/3", "installed/3", "data/3"] {
        fs::remove_dir_all(site.path(directory)).expect("removed");
    }
    let [quorum, election] = [1, 2].map(|kind| site.client_address(4).port() + kind * SERVERS_MAX);
    let entry = format!("3={}:{quorum}:{election}", site.host(4).name());
    let replace = format!("member replace 3 {entry}");
    let steps = site.install(&format!("cert server {entry}"));
    assert!(steps.split_once(&replace).is_some_and(|(_, later)| later.contains("start")), "{steps}");
    assert!(refusal(&site, "cert check --wait 0").contains(&replace));
    assert!(site.install("cert reinstall 3").contains(&replace));
    // On one address, the successor would answer at the old client port, as if the old server still ran.
    if has_own_hosts() {
        symlink("3", site.path("installed/4")).expect("linked");
        let mut command = site.command_as("admin", &replace);
        let replacing = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("started");
        eventually("the successor has an entry", || {
            said(&site.run_as("admin", "member list")).contains(&*site.host(4).name()).then_some(())
        });
        site.launch(4);
        let output = replacing.wait_with_output().expect("ended");
        assert!(output.status.success() && !said(&output).contains("does not match"), "{}", said(&output));
        site.succeed("cert check --wait 120");
    }
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "needs hosts.c")]
fn status_names_a_server_with_the_myid_of_another_member() {
    // On one address, it could not open the ports of that member.
    require_own_hosts();
    let mut site = Site::start("--setting quorumListenOnAllIPs=true");
    site.stop(3, Signal::TERM);
    fs::remove_dir_all(site.path("data/3/version-2")).expect("removed");
    fs::write(site.path("data/3/myid"), "2\n").expect("written");
    site.launch(3);
    let line = format!("status {},{}", site.client_endpoint(1), site.client_endpoint(3));
    let text = eventually("status names it", || {
        let output = site.run_as("admin", &line);
        let is_named = said(&output).contains("Server 3 answers with the myid 2,");
        (is_named && output.status.code() == Some(4)).then(|| said(&output))
    });
    assert!(text.contains(&site.client_endpoint(2)) && !text.contains("zkd recover"), "{text}");
}

#[test]
fn the_wait_of_a_rolling_restart_fails_while_a_member_would_restart_with_a_bad_certificate() {
    let site = Site::start("");
    let own = site.path("installed/1/server.pem");
    // The superuser's certificate is valid for no host.
    fs::copy(site.client_file("admin").with_file_name("client.pem"), &own).expect("copied");
    let notice = "but would after a restart";
    eventually(notice, || said(&site.run_as("admin", "status")).contains(notice).then_some(()));
    let output = site.run_as("admin", "status --wait 0 --only-members");
    assert!(output.status.code() == Some(3) && !said(&output).contains("Healthy"), "{}", said(&output));
    fs::copy(site.path("zkd-ensemble/1/server.pem"), &own).expect("copied");
    eventually("the warning ends", || (!said(&site.run_as("admin", "status")).contains("certificate")).then_some(()));
}

#[test]
fn status_names_a_member_whose_client_port_rejects_a_certificate_that_the_others_accept() {
    let mut site = Site::start("");
    site.wait_until_healthy();
    site.succeed("init stranger --output other");
    let trust_store = site.path("installed/1/client-cas.pem");
    let foreign = fs::read(site.path("other/stranger/client-cas.pem")).expect("written");
    let own = fs::read(&trust_store).expect("installed");
    let config_of_second = site.path("installed/2/zoo.cfg");
    let mut status_with = |authorities: &[u8]| {
        site.stop(1, Signal::TERM);
        fs::write(&trust_store, authorities).expect("written");
        site.launch(1);
        site.wait_until_running_members_serve();
        site.run_as("admin", "status")
    };

    let replaced = status_with(&foreign);
    let text = said(&replaced);
    assert!(replaced.status.code() == Some(3) && text.contains("Server 1 locks this client out"), "{text}");
    assert!(!text.contains("does not answer"), "{text}");

    let appended = said(&status_with(&[own, foreign.clone()].concat()));
    assert!(!appended.contains("locks this client out"), "{appended}");

    // A member's own certificate is no client's, so the wait of a rolling restart must not stop for it.
    status_with(&foreign);
    let on_host =
        said(&command(&["status", "--wait", "0", "--server"]).arg(config_of_second).output().expect("zkd runs"));
    assert!(on_host.contains("  leader  ") && !on_host.contains("locks this client out"), "{on_host}");
}

#[test]
fn a_new_member_gets_the_settings_that_were_added_to_all_others() {
    let mut site = Site::start_servers(1, "");
    site.wait_until_running_members_serve();
    site.stop(1, Signal::TERM);
    let config = site.path("installed/1/zoo.cfg");
    let added = "snapCount=5000\nautopurge.snapRetainCount=9\nmemoryMaxBytes=512M\n";
    fs::write(&config, fs::read_to_string(&config).expect("a file") + added).expect("written");
    site.launch(1);
    site.wait_until_running_members_serve();

    let printed = site.succeed(&format!("cert server 2={}", site.host(2).name()));
    assert!(printed.contains("add those that server 2 needs: memoryMaxBytes\n"), "{printed}");
    let written = fs::read_to_string(site.path("zkd-ensemble/2/zoo.cfg")).expect("a file");
    assert!(written.contains("\nsnapCount=5000\n") && written.contains("\nautopurge.snapRetainCount=9\n"), "{written}");
    assert!(!written.contains("memoryMaxBytes") && !written.contains("installed/1"), "{written}");
}
