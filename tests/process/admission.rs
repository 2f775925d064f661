//! Who gets in at the ports between servers, and what the commands say about that.

use std::process::Command;
use std::{fs, thread};

use jiff::{SignedDuration, Timestamp};
use rcgen::ExtendedKeyUsagePurpose;
use rustix::process::Signal;
use serde_json::Value;
use zkd_core::wire::ids::Sid;

use crate::members::expect;
use crate::support::hosts::require_own_hosts;
use crate::support::site::{Site, said};
use crate::support::{ADMIN_SERVER, Authority, Server, admin_address, eventually, zkd};

const SETTINGS: &str =
    "reconfigEnabled=true\nstandaloneEnabled=false\ninitLimit=10\nsyncLimit=5\npeerTimeoutMs=9000\nskipACL=yes\n";

fn launch(server: &mut Server, id: i64, lines: &str) {
    server.configure(&format!("{ADMIN_SERVER}{SETTINGS}{lines}"));
    fs::write(server.data_dir().join("myid"), id.to_string()).expect("written");
    server.launch();
}

fn entries(servers: &[Server]) -> String {
    (1..).zip(servers).map(|(id, server)| server.member_line(Sid(id))).collect()
}

pub(crate) fn start_all(servers: &mut [Server], lines: &str) {
    let lines = entries(servers) + lines;
    (1..).zip(&mut *servers).for_each(|(id, server)| launch(server, id, &lines));
    servers.iter_mut().for_each(Server::wait_until_serving);
}

/// The exit status and the text of `zkd status`.
pub(crate) fn status(server: &Server) -> (Option<i32>, String) {
    let output = zkd(&["status", &server.client_address().to_string()]);
    (output.status.code(), said(&output))
}

/// Adds a server by the request of ZooKeeper's clients, which waits for nothing.
fn reconfigure(at: &Server, id: i64, new: &Server, role: &str) {
    let entry = format!("{}:{role};{}", new.member_line(Sid(id)).trim(), new.client_address());
    let added = zkd(&["cli", "-server", &at.client_address().to_string(), "reconfig", "-add", &entry]);
    assert!(added.status.success(), "{}", said(&added));
}

/// The rows of the table in docs/operator-guide/security.md.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Caller {
    Member,
    Newcomer,
    ReplacedHost,
    RevokedHost,
    OtherEnsemble,
    Client,
}

impl Caller {
    const ALL: [(Self, &str); 6] = [
        (Self::Member, "A member"),
        (Self::Newcomer, "A new server"),
        (Self::ReplacedHost, "A replaced host"),
        (Self::RevokedHost, "A revoked host"),
        (Self::OtherEnsemble, "A member of another ensemble"),
        (Self::Client, "A client"),
    ];
}

/// Members 1 and 2 run. The entry of member 3 names a host that is down, unless that is the caller.
struct Trial {
    authority: Authority,
    members: Vec<Server>,
    caller: Server,
    caller_id: i64,
    /// The entries in the caller's files.
    callers_entries: String,
}

impl Trial {
    fn start(kind: Caller) -> Self {
        let authority = Authority::new();
        let mut members: Vec<_> = (0..3).map(|_| Server::with_quorum_tls(&authority)).collect();
        let mut lines = entries(&members);
        let third = members.remove(2);
        if kind == Caller::ReplacedHost {
            // On loopback, the caller could call from the address of its successor too.
            lines = lines.replace(&third.host_name(), "successor.invalid");
        }
        let caller = match kind {
            Caller::Member | Caller::RevokedHost | Caller::Client => third,
            Caller::Newcomer | Caller::ReplacedHost | Caller::OtherEnsemble => Server::with_quorum_tls(&authority),
        };
        let caller_id = if matches!(kind, Caller::Newcomer | Caller::OtherEnsemble) { 4 } else { 3 };
        let mut callers_entries = entries(&members) + &caller.member_line(Sid(caller_id));
        match kind {
            Caller::Newcomer => callers_entries = lines.clone() + &caller.member_line(Sid(caller_id)),
            Caller::RevokedHost => {
                lines += &format!("revokedClient.old=2100-01-01T00:00:00Z for x509:CN={}\n", caller.host_name());
            }
            Caller::Client => {
                caller
                    .install("server.pem", &authority.issue("orders.invalid", &[ExtendedKeyUsagePurpose::ClientAuth]));
            }
            Caller::Member | Caller::ReplacedHost | Caller::OtherEnsemble => {}
        }
        lines += "admin.portUnification=true\nadmin.needClientAuth=true\nadmin.operators=x509:CN=nobody\n";
        for (id, server) in (1..).zip(&mut members) {
            // A login by certificate needs TLS for clients.
            launch(server, id, &format!("{lines}client.portUnification=true\n{}", server.stores("ssl")));
        }
        members.iter_mut().for_each(Server::wait_until_serving);
        Self { authority, members, caller, caller_id, callers_entries }
    }

    fn refusals(&self) -> usize {
        self.members[0].log().matches("refused a server: its TLS handshake has failed").count()
    }

    fn is_operator(&self) -> bool {
        let file = |name| self.caller.config_file().with_file_name(name).display().to_string();
        let first = &self.members[0];
        let url = format!("https://{}:{}", first.host_name(), admin_address(first).port());
        let output = zkd(&["access", "--server", &url, "--cacert", &file("ca.pem"), "--cert", &file("server.pem")]);
        said(&output).contains("the members' certificates")
    }

    fn gets_data(&mut self) -> bool {
        launch(&mut self.caller, self.caller_id, &self.callers_entries);
        eventually("the caller serves, or is refused", || match self.caller.mode() {
            Some(_) => Some(true),
            None => (self.refusals() > 0).then_some(false),
        })
    }

    /// Whether the caller and member 1 are a quorum.
    fn votes(&mut self) -> bool {
        self.members[1].kill();
        let first = &mut self.members[0];
        first.kill();
        first.launch();
        let launched = std::time::Instant::now();
        eventually("member 1 serves, or says why not", || match first.mode() {
            Some(_) => Some(true),
            // It also has no quorum until it has first heard from the caller.
            None if launched.elapsed().as_secs() < 5 => None,
            None => status(first).1.contains("Server 1 does not serve clients: there is no quorum").then_some(false),
        })
    }

    /// The caller becomes an ensemble with newer members, and adds member 1 to it while that looks for a leader.
    fn announces_members(&mut self) -> bool {
        self.caller.kill();
        fs::remove_dir_all(self.caller.data_dir().join("version-2")).expect("removed");
        let own_entry = self.caller.member_line(Sid(self.caller_id));
        launch(&mut self.caller, self.caller_id, &own_entry);
        self.caller.wait_until_serving();
        // Each start begins an epoch, and the version of members is a zxid.
        for _ in 0..3 {
            self.caller.kill();
            self.caller.start();
        }
        let refusals = self.refusals();
        let first = &self.members[0];
        reconfigure(&self.caller, 1, first, "observer");
        eventually("member 1 takes the members, or refuses", || {
            let config = fs::read_to_string(first.config_file()).expect("zoo.cfg");
            let dynamic = config.lines().find_map(|line| line.strip_prefix("dynamicConfigFile="))?;
            if fs::read_to_string(dynamic).ok()?.contains(":observer") {
                return Some(true);
            }
            let is_unheeded = status(first).1.contains("reported a different membership");
            (is_unheeded || self.refusals() > refusals).then_some(false)
        })
    }
}

/// The cells of a row of the table in the manual.
fn documented(row: &str) -> Vec<bool> {
    let manual = include_str!("../../docs/operator-guide/security.md");
    let is_row = |line: &&str| line.starts_with(&format!("| {row},")) || line.starts_with(&format!("| {row} |"));
    let line = manual.lines().find(is_row).expect("a row for each caller");
    line.split('|').skip(2).map(str::trim).filter(|cell| !cell.is_empty()).map(|cell| cell == "yes").collect()
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "needs hosts.c")]
fn each_kind_of_caller_can_do_what_the_manual_says() {
    require_own_hosts();
    for batch in Caller::ALL.chunks(2) {
        thread::scope(|scope| {
            for (kind, row) in batch {
                scope.spawn(move || {
                    let mut trial = Trial::start(*kind);
                    let is_operator = trial.is_operator();
                    let found = [trial.gets_data(), trial.votes(), trial.announces_members(), is_operator];
                    assert_eq!(documented(row), found, "{kind:?}: gets data, votes, announces members, is an operator");
                });
            }
        });
    }
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "needs hosts.c")]
fn an_application_on_a_members_host_is_no_operator() {
    require_own_hosts();
    let trial = Trial::start(Caller::Member);
    assert!(trial.is_operator());
    let only_for_clients = trial.authority.issue(&trial.caller.host_name(), &[ExtendedKeyUsagePurpose::ClientAuth]);
    trial.caller.install("server.pem", &only_for_clients);
    assert!(!trial.is_operator());
}

#[test]
fn certificates_with_only_addresses_prove_entries_with_names() {
    let authority = Authority::new();
    let mut servers = [(); 2].map(|()| Server::with_quorum_tls(&authority));
    for server in &servers {
        server.install("server.pem", &authority.issue(&server.client_address().ip().to_string(), &[]));
    }
    let both = entries(&servers);
    let first_entry = entries(&servers[..1]);
    launch(&mut servers[0], 1, &first_entry);
    servers[0].wait_until_serving();
    launch(&mut servers[1], 2, &both);
    servers[1].wait_until_serving();
    // The new quorum needs the newcomer, whose name the leader has never resolved.
    reconfigure(&servers[0], 2, &servers[1], "participant");
    servers.iter_mut().for_each(Server::kill);
    servers.iter_mut().for_each(Server::launch);
    servers.iter_mut().for_each(Server::wait_until_serving);
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "needs hosts.c")]
fn members_that_share_a_revoked_certificate_keep_their_quorum() {
    require_own_hosts();
    let authority = Authority::new();
    let mut servers = [(); 2].map(|()| Server::with_quorum_tls(&authority));
    let shared = authority.issue("*.localhost", &[]);
    servers.iter().for_each(|server| drop(server.install("server.pem", &shared)));
    start_all(&mut servers, "revokedClient.all=2100-01-01T00:00:00Z for x509:CN=*.localhost\n");
    assert!(status(&servers[0]).1.contains("Server 2 has a revoked certificate"));
}

#[test]
fn a_revoked_member_is_not_healthy_and_does_not_count_for_a_second_revocation() {
    let site = Site::start("");
    site.wait_until_healthy();
    site.succeed("cert revoke x509:CN=server-1,OU=servers --force");
    eventually("it is not healthy", || (!site.run_as("admin", "status").status.success()).then_some(()));
    // The first revocation may have caused an election.
    eventually("the second is refused", || {
        let output = site.run_as("admin", "cert revoke x509:CN=server-3,OU=servers --force");
        assert!(!output.status.success(), "{}", said(&output));
        said(&output).contains("would not be a quorum").then_some(())
    });
}

/// Runs the command with which a change of members ends.
fn lock_out(site: &Site, steps: &str) {
    let command = steps.lines().map(str::trim).find(|line| line.starts_with("zkd cert revoke")).expect("a command");
    let words = Command::new("sh").args(["-c", &format!("echo {command}")]).output().expect("sh runs").stdout;
    site.succeed(&String::from_utf8_lossy(&words).replacen("zkd", "", 1));
}

#[test]
#[ignore = "slow"]
fn the_command_after_a_removal_cuts_the_running_server_off() {
    let site = Site::start_servers(4, "");
    site.wait_until_healthy();
    let refused = said(&site.run_as("admin", "cert revoke x509:CN=server-4,OU=servers"));
    assert!(refused.contains("and the other members refuse it"), "{refused}");
    let steps = site.succeed("member remove 4");
    let has_follower = || site.succeed("access").contains("Are any non-members following the leader? Yes");
    eventually("the removed server follows", || has_follower().then_some(()));
    lock_out(&site, &steps);
    eventually("it is cut off", || (!has_follower()).then_some(()));
    let refusal = "the certificate of CN=server-4,OU=servers is revoked";
    eventually("it is refused", || (1..=3).any(|id| site.log(id).contains(refusal)).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_client_with_the_certificate_of_a_former_member_is_named_and_needs_force() {
    let site = Site::start_servers(4, "");
    site.wait_until_healthy();
    site.succeed("cert client app");
    let certificate = site.client_file("app").with_file_name("client.pem");
    fs::copy(site.path("installed/4/server.pem"), certificate).expect("copies");
    site.succeed("member remove 4");
    let _client = eventually("the client is connected to a member", || {
        let client = site.connect("app");
        site.succeed("session list").contains("CN=server-4").then_some(client)
    });
    let command = "cert revoke x509:CN=server-4,OU=servers --former-member";
    let refused = site.run_as("admin", command);
    let text = said(&refused);
    assert!(!refused.status.success() && text.contains("cuts off the client at") && text.contains("--force"), "{text}");
    assert!(!site.succeed("config list").contains("revokedClient"));
    assert!(site.succeed(&format!("{command} --force")).contains("Revoked"));
}

#[test]
fn a_former_member_is_locked_out_although_it_is_down_and_a_member_is_not() {
    let mut site = Site::start("");
    site.stop(3, Signal::KILL);
    for id in [1, 2] {
        site.stop(id, Signal::KILL);
        site.launch(id);
    }
    site.wait_until_running_members_serve();
    lock_out(&site, &site.succeed("member remove 3 --force"));
    let refused = said(&site.run_as("admin", "cert revoke x509:CN=server-2,OU=servers --force"));
    assert!(refused.contains("would not be a quorum"), "{refused}");
    assert!(site.succeed("cert revoke x509:CN=server-2,OU=servers --former-member").contains("stays valid"));
    site.stop(2, Signal::KILL);
    site.launch(2);
    site.wait_until_running_members_serve();
    site.launch(3);
    eventually("server 3 is refused", || site.log(1).contains("CN=server-3,OU=servers is revoked").then_some(()));
}

#[test]
fn expired_certificates_between_members_are_not_healthy_and_stop_a_drain() {
    let authority = Authority::new();
    let mut servers = [(); 3].map(|()| Server::with_quorum_tls(&authority));
    start_all(&mut servers, "sslQuorumReloadCertFiles=true\n");
    let refusal = "cannot reconnect to the other servers";
    assert!(!status(&servers[0]).1.contains(refusal));
    let end = Timestamp::now() + SignedDuration::from_secs(5);
    servers[1].install("server.pem", &authority.issue_until(&servers[1].host_name(), &[], end));
    let (code, text) = eventually(refusal, || Some(status(&servers[0])).filter(|(_, text)| text.contains(refusal)));
    assert_eq!(code, Some(4), "{text}");
    let at = servers[0].client_address().to_string();
    expect(&at, &["drain", "1", "--dry-run"], 1, "server 2 cannot reconnect");
    // The others can do without that member, but a restart with the same file is no remedy.
    expect(&at, &["drain", "2", "--dry-run"], 1, "would refuse its certificate");

    servers[1].install("server.pem", &authority.issue(&servers[1].host_name(), &[]));
    eventually("the warning ends", || (!status(&servers[0]).1.contains(refusal)).then_some(()));
}

#[test]
fn status_does_not_rely_on_a_member_whose_certificate_it_refuses() {
    let site = Site::start("");
    site.wait_until_healthy();
    let overview: Value = serde_json::from_slice(&site.run_as("admin", "status --json").stdout).expect("JSON");
    let members = overview["members"].as_array().expect("members");
    let follower = members.iter().find(|member| member["role"] == "follower").expect("a follower");
    let id = u8::try_from(follower["id"].as_u64().expect("an id")).expect("a small id");
    let renew = || site.install(&format!("cert renew {} --valid-for 5s", site.host(id).name()));
    renew();
    let refused = eventually("the command refuses that certificate", || {
        let output = site.run_as("admin", "status");
        // On a busy machine, it can expire before the server has loaded it.
        if said(&output).contains("does not use its new certificate") {
            renew();
        }
        Some(output).filter(|output| said(output).contains("its certificate is not acceptable"))
    });
    let text = said(&refused);
    assert_eq!(refused.status.code(), Some(4), "{text}");
    // The other members' tests of their links may have shown by now that they refuse it too.
    assert!(text.contains("may lose the quorum") || text.contains("would lose the quorum"), "{text}");
}

#[test]
fn a_file_that_a_restart_could_not_use_is_named_without_a_reload() {
    let authority = Authority::new();
    let mut servers = [Server::with_quorum_tls(&authority)];
    start_all(&mut servers, "");
    let [server] = &servers;
    let has_warning = || status(server).1.contains("but would after a restart");
    let expired = Timestamp::now() - SignedDuration::from_hours(1);
    server.install("server.pem", &authority.issue_until(&server.host_name(), &[], expired));
    eventually("the expired file is named", || has_warning().then_some(()));
    expect(&server.client_address().to_string(), &["drain", "1", "--dry-run"], 1, "but would after a restart");
    server.install("server.pem", &authority.issue(&server.host_name(), &[]));
    eventually("a valid one is not", || (!has_warning()).then_some(()));
}

/// Whether anybody can connect, write and download.
fn answers(json: &str) -> Vec<Option<bool>> {
    let list: Value = serde_json::from_str(json).unwrap_or_else(|_| panic!("{json}"));
    list["answers"].as_array().expect("answers").iter().take(3).map(|answer| answer["is_yes"].as_bool()).collect()
}

#[test]
fn access_begins_with_what_anybody_can_do() {
    let sasl_only = "enforce.auth.enabled=true\nenforce.auth.schemes=sasl\n\
                     authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n";
    let no_backups = "admin.snapshot.enabled=false\nadmin.restore.enabled=false\n";
    for (lines, expected) in [
        ("", [true, true, false]),
        ("enforce.auth.enabled=true\nenforce.auth.schemes=digest\n", [true, true, false]),
        (sasl_only, [false, false, false]),
        // As in Apache, everybody can download and restore the database.
        (&format!("{sasl_only}admin.backup.allowAnonymous=true\n"), [false, true, true]),
        (&format!("{sasl_only}{no_backups}admin.backup.allowAnonymous=true\n"), [false, false, false]),
        (&format!("{sasl_only}admin.operators=ip:127.0.0.0/8\n"), [false, true, true]),
    ] {
        let server = Server::standalone(&format!("{ADMIN_SERVER}{lines}"));
        let address = format!("http://{}", admin_address(&server));
        let output = zkd(&["access", "--json", "--server", &address]);
        assert_eq!(answers(&said(&output)), expected.map(Some), "{lines}");
        assert!(
            said(&zkd(&["access", "--server", &address])).starts_with("Can anybody connect without authentication?")
        );
    }
    assert_eq!(answers(&Site::start("").succeed("access --json")), [Some(false); 3]);

    let mut servers = [Server::new(""), Server::new("")];
    start_all(&mut servers, sasl_only);
    let address = format!("http://{}", admin_address(&servers[0]));
    let output = zkd(&["access", "--json", "--server", &address]);
    assert_eq!(answers(&said(&output)), [false, true, true].map(Some), "the ports between servers are open");
}
