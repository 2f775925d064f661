//! `zkd member list`, `add`, `remove` and `replace`.

use std::cell::OnceCell;
use std::net::{SocketAddr, TcpListener};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::{fs, thread};

use serde_json::{Value, json};
use zkd_core::wire::ids::Sid;

use crate::backup::{Continuous, text};
use crate::support::{
    ADMIN_SERVER, Authority, Client, EPHEMERAL, Ensemble, LOCALHOST_ADMIN_SERVER, OPEN_ADMIN_SERVER, Server,
    admin_address, ask_admin, eventually, zkd,
};

const RECONFIG: &str = "reconfigEnabled=true\n";

/// Runs `zkd member WORDS --server SERVER`. Returns its exit status, and all that it prints.
pub(crate) fn member(server: &str, words: &[&str]) -> (i32, String) {
    let output = zkd(&[&["member"], words, &["--server", server]].concat());
    (output.status.code().expect("no signal"), String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into())
}

#[track_caller]
pub(crate) fn expect(server: &str, words: &[&str], status: i32, text: &str) -> String {
    let (found, said) = member(server, words);
    assert!(found == status && said.contains(text), "{words:?} exited with {found}:\n{said}");
    said
}

fn list(server: &str) -> Value {
    serde_json::from_str(&expect(server, &["list", "--json"], 0, "members")).expect("JSON")
}

fn voters(server: &str) -> Vec<i64> {
    let list = list(server);
    let voters = list["members"].as_array().expect("a list").iter().filter(|member| member["voter"] == true);
    voters.map(|member| member["id"].as_i64().expect("an id")).collect()
}

/// Starts a new server with the `server.N` lines that a command has `said`.
pub(crate) fn launch_as_told(server: &mut Server, id: i64, lines: &str, said: &str) {
    let told: Vec<_> = said.lines().map(str::trim).filter(|line| line.starts_with("server.")).collect();
    server.configure(&format!("initLimit=10\nsyncLimit=5\n{lines}{}\n", told.join("\n")));
    fs::write(server.data_dir().join("myid"), id.to_string()).expect("written");
    server.launch();
}

fn followers(ensemble: &Ensemble) -> (Sid, [Sid; 2]) {
    let leader = ensemble.leader();
    (leader, ensemble.sids().filter(|sid| *sid != leader).collect::<Vec<_>>().try_into().expect("three servers"))
}

/// Sets a flag when it is dropped, also by a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn the_leader_is_replaced_under_writes_by_a_command_that_was_interrupted() {
    let lines = format!("{RECONFIG}{OPEN_ADMIN_SERVER}");
    let mut ensemble = Ensemble::start(3, &lines);
    let (old, [first, second]) = followers(&ensemble);
    let (at, old_id) = (ensemble[first].client_address(), old.0.to_string());
    let mut new = Server::new("");
    let entry = new.member_line(Sid(4));
    let mut holder = ensemble[second].connect();
    holder.create_with("/lock", "", EPHEMERAL, zkd_core::wire::proto::OPEN_ACL).expect("created");

    let (is_over, count) = (AtomicBool::new(false), AtomicUsize::new(0));
    let mut writer = ensemble[first].connect();
    let acknowledged = thread::scope(|scope| {
        let stop = SetOnDrop(&is_over);
        let writes = scope.spawn(|| {
            let mut acknowledged = Vec::new();
            for number in (0..).take_while(|_| !is_over.load(Relaxed)) {
                match writer.create(&format!("/w{number}"), "") {
                    Ok(path) => acknowledged.push(path),
                    Err(_) => eventually("the session continues", || writer.reconnect(at).ok()),
                }
                count.store(acknowledged.len(), Relaxed);
            }
            acknowledged
        });
        let at = at.to_string();
        let version = list(&at)["config_version"].clone();
        expect(&at, &["replace", &old_id, &entry, "--dry-run"], 0, "hands over the leadership");
        assert_eq!(list(&at)["config_version"], version);

        let said = expect(&at, &["replace", &old_id, &entry, "--wait", "0"], 1, "remains an observer");
        assert_eq!(voters(&at), [1, 2, 3], "a server that does not run gets no vote");
        launch_as_told(&mut new, 4, &lines, &said);

        // The command line would avoid the member that leaves.
        let body = json!({ "id": old.0, "entry": entry }).to_string();
        let answer = ask_admin(admin_address(&ensemble[old]), "POST", "member_replace", "", body.as_bytes()).text();
        assert!(answer.contains(r#""outcome":"changed""#), "{answer}");
        assert_eq!(voters(&at), [first.0, second.0, 4]);
        expect(&at, &["replace", &old_id, &entry], 0, "Nothing to change");

        assert!(ensemble[old].stop().success());
        let before = count.load(Relaxed);
        eventually("writes go on", || (count.load(Relaxed) > before + 10).then_some(()));
        drop(stop);
        writes.join().expect("no panic")
    });
    let mut reader = new.connect();
    reader.sync().expect("synced");
    let names: std::collections::HashSet<_> = reader.children("/").expect("listed").into_iter().collect();
    assert!(acknowledged.iter().all(|path| names.contains(&path[1..])));
    assert_eq!(reader.get("/lock").expect("still held").1.ephemeral_owner, holder.session.0);
}

#[test]
fn with_a_member_down_only_safe_changes_are_made() {
    let lines = format!("{RECONFIG}{ADMIN_SERVER}");
    let mut ensemble = Ensemble::start(3, &lines);
    let (leader, [alive, dead]) = followers(&ensemble);
    let at = ensemble[leader].client_address().to_string();
    let (alive_id, dead_id) = (alive.0.to_string(), dead.0.to_string());
    let mut new = Server::new("");
    ensemble[dead].kill();
    let state = |list: &Value| list["members"][dead.0 as usize - 1]["state"].clone();
    let before = eventually("the member is shown as down", || Some(list(&at)).filter(|list| state(list) == "down"));

    expect(&at, &["remove", &alive_id, "--force"], 1, "too few of them are up");
    expect(&at, &["add", &new.member_line(Sid(4))], 1, "--force");
    expect(&at, &["replace", &alive_id, &new.member_line(alive)], 1, "must not share an id");
    expect(&at, &["remove", "9"], 0, "Nothing to change: server 9 is not a member; the members are 1, 2, 3");
    expect(&at, &["add", "4=elsewhere"], 1, "different ports");
    expect(&at, &["remove", &dead_id, "--if-version", "0x7"], 1, "not 0x7");
    assert_eq!(list(&at)["config_version"], before["config_version"]);

    let entry = new.member_line(dead);
    let said = expect(&at, &["replace", &dead_id, &entry, "--wait", "0"], 1, "remains an observer");
    launch_as_told(&mut new, dead.0, &lines, &said);
    expect(&at, &["replace", &dead_id, &entry], 0, "Voters: 1, 2, 3;");
    assert_eq!(new.mode().as_deref(), Some("follower"));

    expect(&at, &["drain", &alive_id], 0, "You can stop");
    expect(&at, &["remove", &dead_id], 1, &format!("draining or not responding: {alive_id}"));
    expect(&at, &["resume", &alive_id], 0, "The drain has ended");

    new.kill();
    expect(&at, &["remove", &dead_id], 0, "was removed");
    expect(&at, &["remove", &alive_id], 1, "standaloneEnabled=false");
}

#[test]
fn without_reconfig_the_steps_are_printed() {
    let ensemble = Ensemble::start(3, ADMIN_SERVER);
    let (leader, [stays, leaves]) = followers(&ensemble);
    let at = ensemble[stays].client_address().to_string();
    let entry = Server::new("").member_line(Sid(4));
    let said = expect(&at, &["replace", &leaves.0.to_string(), &entry], 3, "Nothing was changed");
    let order = [
        ensemble[stays].member_line(stays).trim().to_owned(),
        entry.trim().to_owned(),
        format!("zkd member drain {}", stays.0),
        format!("zkd member drain {}", leader.0),
        format!("Stop the old server {}", leaves.0),
    ];
    assert!(order.map(|text| said.find(&text).expect(&said)).is_sorted(), "{said}");
    assert!(!said.contains(&format!("server.{}=", leaves.0)), "{said}");
    assert_eq!(voters(&at), [1, 2, 3]);
}

/// The second voter is needed for the new quorum, so the leader does not accept it straight from the observers.
#[test]
fn an_ensemble_with_tls_only_grows_from_one_voter_to_two() {
    let lines = format!(
        "{RECONFIG}{LOCALHOST_ADMIN_SERVER}initLimit=10\nsyncLimit=5\nstandaloneEnabled=false\nadmin.forceHttps=true\n\
         audit.enable=true\nenforce.auth.enabled=true\nenforce.auth.schemes=x509\nssl.hostnameVerification=false\n"
    );
    let launch = |server: &mut Server, id: i64, members: &str| {
        server.configure(&format!("{lines}{}{members}", server.stores("ssl")));
        let text = fs::read_to_string(server.config_file()).expect("read");
        fs::write(server.config_file(), text.replace("clientPort", "secureClientPort")).expect("written");
        fs::write(server.data_dir().join("myid"), id.to_string()).expect("written");
        server.launch();
    };
    let authority = Authority::new();
    let mut first = Server::with_quorum_tls(&authority);
    let mut second = Server::with_quorum_tls(&authority);
    let (own, entry) = (first.member_line(Sid(1)), second.member_line(Sid(2)));
    launch(&mut first, 1, &own);
    let at = first.config_file().display().to_string();
    eventually("the first server leads", || member(&at, &["list"]).1.contains("leader  ").then_some(()));
    launch(&mut second, 2, &format!("{own}{}:observer\n", entry.trim()));

    expect(&at, &["remove", "1"], 1, "no voter would be left");
    expect(&at, &["add", &format!("{};2181", entry.trim())], 1, "without TLS");
    expect(&at, &["add", &entry], 0, "Voters: 1, 2;");
    assert_eq!(list(&at)["members"][1]["state"], "follower");
    assert!(first.log().lines().any(|line| line.contains("operation=reconfig") && line.contains("result=success")));
}

#[test]
fn a_server_gets_a_vote_only_if_the_data_fit_into_its_limit() {
    let lines = format!("{RECONFIG}{ADMIN_SERVER}skipACL=yes\n");
    let ensemble = Ensemble::start(3, &lines);
    let (leader, mut new) = (&ensemble[ensemble.leader()], Server::new(""));
    let (at, entry) = (leader.client_address().to_string(), new.member_line(Sid(4)));
    leader.connect().create("/data", &"x".repeat(900_000)).expect("created");
    let said = expect(&at, &["add", &entry, "--wait", "0"], 1, "remains an observer");
    launch_as_told(&mut new, 4, &format!("{lines}dataMaxBytes=512K\n"), &said);
    new.wait_until_serving();
    // The session's txn follows the new server's limit on its way to the leader.
    new.connect();
    expect(&at, &["add", &entry], 1, "has a data limit of 524288 bytes");
    let all = ensemble.sids().map(|sid| ensemble[sid].member_line(sid)).collect::<String>() + &entry;
    zkd(&["cli", "-server", &at, "reconfig", "-members", &all.trim().replace('\n', ",")]);
    assert!(leader.log().contains("a new voter has too little memory"));
    assert_eq!(voters(&at), [1, 2, 3]);

    new.stop();
    let config = fs::read_to_string(new.config_file()).expect("zoo.cfg");
    fs::write(new.config_file(), config.replace("=512K", "=2M")).expect("written");
    new.start();
    new.connect();
    expect(&at, &["add", &entry], 0, "");
    assert_eq!(voters(&at), [1, 2, 3, 4]);
}

#[test]
fn a_member_that_cannot_save_a_change_says_so_until_it_can() {
    let ensemble = Ensemble::start(4, &format!("{RECONFIG}{ADMIN_SERVER}"));
    let (at, config) = (ensemble[Sid(1)].client_address().to_string(), ensemble[Sid(2)].config_file());
    let is_dynamic = || fs::read_to_string(&config).expect("reads").contains("dynamicConfigFile");
    eventually("the first configuration is saved", || is_dynamic().then_some(()));
    // Unlike permissions, this also stops root.
    let obstacle = config.with_added_extension("tmp");
    fs::create_dir(&obstacle).expect("creates");
    let status = || String::from_utf8(zkd(&["status", &at]).stdout).expect("text");
    member(&at, &["remove", "4"]);
    assert_eq!(voters(&at), [1, 2, 3]);
    eventually("status warns", || status().contains("Server 2 cannot save the current members").then_some(()));
    assert!(!status().contains("Healthy"));
    let entry = ensemble[Sid(4)].member_line(Sid(4));
    let said = expect(&at, &["add", &entry, "--observer"], 1, "Server 2 cannot save the members");
    assert!(said.contains("The change is in effect"), "{said}");

    fs::remove_dir(&obstacle).expect("removes");
    eventually("the warning ends", || (!status().contains("cannot save")).then_some(()));
    let version = list(&at)["config_version"].as_str().expect("a text").replace("0x", ".dynamic.");
    assert!(fs::read_to_string(&config).expect("reads").contains(&version));
}

#[test]
fn a_member_that_cannot_open_its_new_client_port_says_so_until_it_can() {
    let ensemble = Ensemble::start(3, &format!("{RECONFIG}{ADMIN_SERVER}skipACL=yes\n"));
    let (leader, [moved, _]) = followers(&ensemble);
    let at = ensemble[leader].client_address().to_string();
    let status = || String::from_utf8(zkd(&["status", &at]).stdout).expect("text");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let line = ensemble[moved].member_line(moved);
    let addresses = line.trim().split(';').next().expect("an entry");
    let entry = format!("{addresses};{}", taken.local_addr().expect("an address"));

    zkd(&["cli", "-server", &at, "reconfig", "-add", &entry]);
    eventually("status warns", || status().contains("cannot listen for clients").then_some(()));
    assert!(!status().contains("Healthy"));

    zkd(&["cli", "-server", &at, "reconfig", "-add", &format!("{addresses};{}", ensemble[moved].client_address())]);
    eventually("the warning ends", || status().contains("Healthy").then_some(()));
}

#[test]
fn a_continuous_backup_follows_the_ensemble_to_a_new_member() {
    let lines = format!("{RECONFIG}{ADMIN_SERVER}standaloneEnabled=false\nadmin.rateLimiterIntervalInMS=0\n");
    let (mut ensemble, mut new) = (Ensemble::start(1, &lines), Server::new(""));
    let directory = tempfile::tempdir().expect("a directory");
    let (location, at) = (directory.path().join("backups"), ensemble[Sid(1)].client_address().to_string());
    let _backup = Continuous::start(&admin_address(&ensemble[Sid(1)]).to_string(), &location);
    let knows_backup =
        |server: &Server| server.four_letter_word("mntr").ok().filter(|text| text.contains("last_backup"));
    eventually("the backup has begun", || knows_backup(&ensemble[Sid(1)]));
    let entry = new.member_line(Sid(2));
    launch_as_told(&mut new, 2, &lines, &expect(&at, &["add", &entry, "--wait", "0"], 1, "remains an observer"));
    expect(&at, &["add", &entry], 0, "is a voter");
    eventually("the backup knows the new member", || knows_backup(&new));
    expect(&new.client_address().to_string(), &["remove", "1", "--force"], 0, "was removed");
    ensemble[Sid(1)].kill();
    new.wait_until_serving();
    new.connect().create("/after-the-move", "").expect("created");
    let log = || String::from_utf8(zkd(&["log", text(&location)]).stdout).expect("text");
    eventually("the write is in the backup", || log().contains("/after-the-move").then_some(()));
}

/// A single voter whose entry is changed by Apache's `reconfig`, which makes none of the checks of `zkd member`. Being alone, it
/// has no peer that would call the new address.
fn voter_with_new_election_address(address: impl Fn(&Server) -> SocketAddr) -> Server {
    let mut server = Server::new("");
    let lines = "initLimit=10\nsyncLimit=5\nstandaloneEnabled=false\nskipACL=yes\nelectionPortBindRetry=1\n";
    server.configure(&format!("{RECONFIG}{lines}{}", server.member_line(Sid(1))));
    fs::write(server.data_dir().join("myid"), "1").expect("written");
    server.start();
    let (at, new) = (server.client_address().to_string(), address(&server));
    let entry = format!("server.1={}:2888:{};{at}", new.ip(), new.port());
    // The response may be lost, because the leader steps down.
    zkd(&["cli", "-server", &at, "reconfig", "-add", &entry]);
    server
}

#[test]
fn a_host_whose_id_has_moved_to_another_one_stops_instead_of_voting() {
    let of_no_host = SocketAddr::from(([192, 0, 2, 1], 3888));
    let mut server = voter_with_new_election_address(|_| of_no_host);
    assert_eq!(server.wait_until_ended().code(), Some(14));
    assert!(server.log().contains("If another host has replaced this one and serves, save this host's data"));
}

#[test]
fn a_member_whose_new_election_port_is_in_use_serves_on() {
    let taken = OnceCell::new();
    let server = voter_with_new_election_address(|server| {
        let host = *server.client_address().ip();
        let listener = taken.get_or_init(|| TcpListener::bind((host, 0)).expect("a free port"));
        listener.local_addr().expect("bound")
    });
    eventually("the port is found in use", || {
        server.log().contains("cannot listen on the election port").then_some(())
    });
    let mut client = eventually("the server serves again", || Client::connect(server.client_address()).ok());
    client.create("/written", "").expect("created");
}
