//! Changes of members under quorum TLS, with certificates that have names but no addresses.

use std::collections::BTreeMap;
use std::fs;

use rcgen::ExtendedKeyUsagePurpose;
use rustix::process::Signal;
use zkd_core::wire::ids::Sid;

use crate::members::{expect, member};
use crate::support::hosts::require_own_hosts;
use crate::support::site::{Site, said};
use crate::support::{ADMIN_SERVER, Authority, Server, eventually, zkd};

/// Starts a member with a company's certificate, and the `server.N` entries `entries`.
fn launch(server: &mut Server, id: i64, entries: &str) {
    let lines = "reconfigEnabled=true\nstandaloneEnabled=false\ninitLimit=10\nsyncLimit=5\npeerTimeoutMs=9000\n";
    server.configure(&format!("{ADMIN_SERVER}{lines}{entries}"));
    fs::write(server.data_dir().join("myid"), id.to_string()).expect("written");
    server.launch();
}

fn observer_entry(server: &Server, id: i64) -> String {
    format!("{}:observer\n", server.member_line(Sid(id)).trim())
}

fn status(server: &Server) -> String {
    said(&zkd(&["status", &server.client_address().to_string()]))
}

#[test]
#[ignore = "slow"]
fn an_ensemble_from_init_grows_to_five_replaces_a_member_while_another_is_down_and_shrinks() {
    let mut site = Site::start_servers(1, "");
    site.wait_until_running_members_serve();
    // Installs and starts a server, and returns the entry to add.
    let start = |site: &mut Site, id: u8| {
        let steps = site.install(&format!("cert server {}", site.host(id).name()));
        site.launch(id);
        let entry = steps.lines().find_map(|line| line.trim().strip_prefix("zkd member add "));
        entry.expect("a step").to_owned()
    };
    for id in 2..=5 {
        let entry = start(&mut site, id);
        site.succeed(&format!("member add {entry}"));
    }
    assert!(site.succeed("member remove 5").contains("Voters: 1, 2, 3, 4;"));
    site.stop(5, Signal::TERM);
    site.wait_until_running_members_serve();

    // The new quorum of three needs the newcomer.
    site.stop(4, Signal::KILL);
    site.wait_until_running_members_serve();
    let entry = start(&mut site, 6);
    assert!(site.succeed(&format!("member replace 3 {entry} --force")).contains("Voters: 1, 2, 4, 6;"));
    site.stop(3, Signal::TERM);
    site.succeed("member remove 4 --force");
    site.succeed("member remove 6 --force");
    assert!(site.succeed("member remove 2 --force").contains("Voters: 1;"));
}

#[test]
fn an_ensemble_with_a_companys_certificates_grows_to_five_replaces_a_member_while_another_is_down_and_shrinks() {
    let authority = Authority::new();
    let mut servers: BTreeMap<i64, _> = (1..=6).map(|id| (id, Server::with_quorum_tls(&authority))).collect();
    let first_entry = servers[&1].member_line(Sid(1));
    let at = servers[&1].client_address().to_string();
    launch(servers.get_mut(&1).expect("a server"), 1, &first_entry);
    eventually("the first server leads", || member(&at, &["list"]).1.contains("leader  ").then_some(()));
    // Starts a server, and returns the entry to add.
    let start = |servers: &mut BTreeMap<i64, Server>, id: i64| {
        let running = servers.iter().filter(|(_, server)| server.is_running());
        let entries: String = running.map(|(id, server)| server.member_line(Sid(*id))).collect();
        let server = servers.get_mut(&id).expect("a server");
        launch(server, id, &(entries + &observer_entry(server, id)));
        server.member_line(Sid(id))
    };
    for id in 2..=5 {
        let entry = start(&mut servers, id);
        expect(&at, &["add", &entry], 0, "is a voter");
    }
    expect(&at, &["remove", "5"], 0, "Voters: 1, 2, 3, 4;");
    servers.remove(&5);

    // The new quorum of three needs the newcomer.
    let entry = start(&mut servers, 6);
    servers.get_mut(&6).expect("a server").wait_until_serving();
    servers.remove(&4);
    eventually("server 4 is down, and another leads", || {
        let list = member(&at, &["list"]).1;
        (list.contains("down  ") && list.contains("leader  ") && list.matches("follower  ").count() == 2).then_some(())
    });
    expect(&at, &["replace", "3", &entry, "--force"], 0, "Voters: 1, 2, 4, 6;");
    expect(&at, &["remove", "4", "--force"], 0, "Voters: 1, 2, 6;");
    expect(&at, &["remove", "6", "--force"], 0, "Voters: 1, 2;");
    expect(&at, &["remove", "2", "--force"], 0, "Voters: 1;");
}

/// An ensemble of one member, to which other servers connect.
struct LoneLeader {
    authority: Authority,
    server: Server,
}

impl LoneLeader {
    fn start(lines: &str) -> Self {
        let authority = Authority::new();
        let mut server = Server::with_quorum_tls(&authority);
        let entry = server.member_line(Sid(1));
        launch(&mut server, 1, &format!("{entry}{lines}"));
        server.wait_until_serving();
        Self { authority, server }
    }

    /// Starts server 2, which is not a member. Its certificate is for `name`, or else for its own host.
    fn launch_stranger(&self, name: Option<&str>, purposes: &[ExtendedKeyUsagePurpose]) -> Server {
        let mut stranger = Server::with_quorum_tls(&self.authority);
        stranger.install("server.pem", &self.authority.issue(name.unwrap_or(&stranger.host_name()), purposes));
        let entries = self.server.member_line(Sid(1)) + &observer_entry(&stranger, 2);
        launch(&mut stranger, 2, &entries);
        stranger
    }

    fn expect_refusal(&self, stranger: &Server) {
        let refusal = format!("the certificate is not for {},", stranger.client_address().ip());
        eventually(&refusal, || self.server.log().contains(&refusal).then_some(()));
        assert_eq!(stranger.mode(), None);
    }
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "needs hosts.c")]
fn a_server_that_is_not_a_member_needs_a_server_certificate_for_its_host_and_is_named() {
    require_own_hosts();
    let leader = LoneLeader::start("");
    leader.expect_refusal(&leader.launch_stranger(Some(&leader.server.host_name()), &[]));
    leader.expect_refusal(&leader.launch_stranger(None, &[ExtendedKeyUsagePurpose::ClientAuth]));
    leader.expect_refusal(&leader.launch_stranger(Some("*.localhost"), &[]));
    assert!(!status(&leader.server).contains("not a member"));

    let mut accepted = leader.launch_stranger(None, &[]);
    accepted.wait_until_serving();
    let notice = format!("replicates to server 2 at {}, which is not a member", accepted.client_address().ip());
    assert!(status(&leader.server).contains(&notice), "{}", status(&leader.server));
    assert!(leader.server.log().contains(&accepted.host_name()), "the log names the certificate's host");
    accepted.kill();
    eventually("the notice ends", || (!status(&leader.server).contains("not a member")).then_some(()));
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "needs hosts.c")]
fn the_setting_for_reverse_lookups_admits_a_wildcard_or_refuses_all_but_members() {
    require_own_hosts();
    let lenient = LoneLeader::start("ssl.quorum.allowReverseDnsLookup=true\n");
    lenient.launch_stranger(Some("*.localhost"), &[]).wait_until_serving();
    let strict = LoneLeader::start("ssl.quorum.allowReverseDnsLookup=false\n");
    strict.expect_refusal(&strict.launch_stranger(None, &[]));
}

#[test]
#[cfg_attr(not(target_env = "gnu"), ignore = "needs hosts.c")]
fn a_host_with_a_final_dot_matches_its_certificate() {
    require_own_hosts();
    let authority = Authority::new();
    let mut servers = [(); 2].map(|()| Server::with_quorum_tls(&authority));
    let entries = servers[0].member_line(Sid(1)) + &servers[1].member_line(Sid(2));
    for (id, server) in (1..).zip(&mut servers) {
        launch(server, id, &entries.replace(".localhost:", ".localhost.:"));
    }
    servers.iter_mut().for_each(Server::wait_until_serving);
}

#[test]
fn members_with_a_certificate_for_each_direction_grow_and_are_operators() {
    let public = Authority::new();
    let private = Authority::new();
    let mut servers = [(); 2].map(|()| Server::with_quorum_tls(&public));
    let mut entries = servers[0].member_line(Sid(1));
    for (id, server) in (1..).zip(&mut servers) {
        let name = server.host_name();
        server.install("server.pem", &public.issue(&name, &[ExtendedKeyUsagePurpose::ServerAuth]));
        let keys = server.install("client.pem", &private.issue(&name, &[ExtendedKeyUsagePurpose::ClientAuth]));
        let callers = server.install("callers.pem", &private.certificate());
        let lines = format!(
            "ssl.quorum.client.keyStore.location={keys}\nssl.quorum.server.trustStore.location={callers}\n\
             admin.forceHttps=true\nadmin.needClientAuth=true\n"
        );
        if id > 1 {
            entries += &observer_entry(server, id);
        }
        launch(server, id, &format!("{lines}{entries}"));
        server.wait_until_serving();
    }
    // With zoo.cfg, the command presents that member's certificate.
    let at = servers[0].config_file().display().to_string();
    expect(&at, &["add", &servers[1].member_line(Sid(2))], 0, "Voters: 1, 2;");
    // This asks the admin server of each member, which accepts only an operator.
    let reloaded = zkd(&["reload", "--server", &at]);
    assert!(reloaded.status.success(), "{}", said(&reloaded));
}
