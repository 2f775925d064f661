//! What servers know about their last backup, and `zkd recover` with a backup.

use std::fs;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;
use zkd_core::wire::ids::{Sid, Zxid};

use crate::support::{Ensemble, OPEN_ADMIN_SERVER, Server, admin_address, ask_admin, eventually, succeed, zkd};

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

fn back_up(server: &Server, location: &Path, options: &[&str]) {
    succeed(&[&["backup", text(location), "--server", &admin_address(server).to_string()], options].concat());
}

/// The metric, if the server has it.
fn last_backup(server: &Server) -> Option<u64> {
    let metrics = server.four_letter_word("mntr").expect("an answer");
    let value = metrics.lines().find_map(|line| line.strip_prefix("zk_last_backup_timestamp_seconds\t"))?;
    Some(value.parse().expect("a number"))
}

fn now_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs()
}

/// The output of `zkd status`. A slow flush on a busy machine gives a warning, and so the status 3.
#[track_caller]
fn status_output(arguments: &[&str]) -> String {
    let output = zkd(&[&["status"], arguments].concat());
    assert!(matches!(output.status.code(), Some(0 | 3)), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn a_server_remembers_its_last_backup_and_status_shows_it() {
    let mut server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}audit.enable=true\n"));
    let (location, address) = (tempfile::tempdir().expect("a directory"), server.client_address().to_string());
    let mut client = server.connect();
    client.create("/a", "").expect("created");
    let last = Zxid(client.set("/a", "1").expect("written").mzxid);
    assert_eq!(last_backup(&server), None);
    assert!(!status_output(&[&address]).contains("backup"));

    let before = now_seconds();
    back_up(&server, location.path(), &[]);
    let known = last_backup(&server).expect("it was reported");
    assert!((before..=now_seconds()).contains(&known), "{known}");
    let said = status_output(&[&address]);
    let line = said.lines().nth_back(1).expect("a line above the verdict");
    assert!(line.starts_with("Last backup: ") && line.contains(&last.to_string()), "{said}");
    let status: Value = serde_json::from_str(&status_output(&[&address, "--json"])).expect("JSON");
    assert_eq!(status["backup"]["zxid"], last.to_string(), "{status}");
    assert!(!server.log().contains("backup_completed"), "{}", server.log());

    for (method, query, expected) in [
        ("POST", "zxid=0x1&age_ms=86400000", 200),
        ("GET", "zxid=0x1&age_ms=0", 405),
        ("POST", "zxid=0x1", 400),
        ("POST", "zxid=0x1&age_ms=-5", 400),
        ("POST", "zxid=0x1&age_ms=18446744073709551615", 400),
    ] {
        let answer = ask_admin(admin_address(&server), method, &format!("backup_completed?{query}"), "", b"");
        assert_eq!((answer.status, last_backup(&server)), (expected, Some(known)), "{query}: {}", answer.text());
    }

    server.kill();
    server.start();
    assert_eq!(last_backup(&server), Some(known));
    server.kill();
    fs::write(server.data_dir().join("version-2/lastBackup"), b"time=17\xff").expect("written");
    server.start();
    assert_eq!(last_backup(&server), None);
}

#[test]
fn status_says_that_a_continuous_backup_is_overdue_until_another_is_reported() {
    let mut server = Server::standalone(OPEN_ADMIN_SERVER);
    let is_overdue = |server: &Server| status_output(&[&server.client_address().to_string()]).contains("is overdue");
    for (query, expected) in [
        ("zxid=0x1&age_ms=86400000", false),
        ("zxid=0x2&age_ms=600000&max_age_ms=3600000", false),
        ("zxid=0x3&age_ms=600000&max_age_ms=123000", true),
    ] {
        let answer = ask_admin(admin_address(&server), "POST", &format!("backup_completed?{query}"), "", b"");
        assert_eq!((answer.status, is_overdue(&server)), (200, expected), "{query}");
    }
    server.kill();
    server.start();
    assert!(is_overdue(&server), "the restart has hidden it");
    let location = tempfile::tempdir().expect("a directory");
    back_up(&server, location.path(), &[]);
    assert!(!is_overdue(&server));
}

#[test]
fn recover_uses_a_backup_that_is_newer_than_the_survivor() {
    let mut ensemble = Ensemble::start(3, &format!("{OPEN_ADMIN_SERVER}admin.rateLimiterIntervalInMS=0\n"));
    let leader = ensemble.leader();
    let survivor: Sid = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let [old, continued, fresh, foreign] = [(); 4].map(|()| tempfile::tempdir().expect("a directory"));
    let mut client = ensemble[leader].connect();
    client.create("/counter", "0").expect("created");
    back_up(&ensemble[leader], old.path(), &[]);
    eventually("all members know of a backup", || {
        back_up(&ensemble[leader], continued.path(), &["--snapshot-every", "1h"]);
        ensemble.sids().all(|sid| last_backup(&ensemble[sid]).is_some()).then_some(())
    });
    ensemble[survivor].connect().set("/counter", "0").expect("written");
    assert!(ensemble[survivor].stop().success());
    let last = (1..=20).map(|n| Zxid(client.set("/counter", &n.to_string()).expect("written").mzxid)).max();
    let last = last.expect("20 writes");
    back_up(&ensemble[leader], continued.path(), &["--snapshot-every", "1h"]);
    // This one has no txn that the survivor has.
    back_up(&ensemble[leader], fresh.path(), &[]);
    ensemble.sids().filter(|sid| *sid != survivor).for_each(|sid| ensemble[sid].kill());

    let (config, data_dir) = (ensemble[survivor].config_file(), ensemble[survivor].data_dir());
    let recover = |options: &[&str]| zkd(&[&["recover", "--config", text(&config)], options].concat());
    let dry_run = |options: &[&str]| succeed(&[&["recover", "--config", text(&config), "--dry-run"], options].concat());
    let said = dry_run(&[]);
    assert!(said.contains("a backup may be newer"), "{said}");
    // A member that lags, or has lost its log, still gets the reports.
    let record = "version-2/lastBackup";
    fs::copy(ensemble[leader].data_dir().join(record), data_dir.join(record)).expect("copied");
    let said = dry_run(&[]);
    assert!(said.contains(&format!("reported a backup up to transaction {last}")), "{said}");
    for (location, newest) in
        [(old.path(), &*data_dir), (continued.path(), continued.path()), (fresh.path(), fresh.path())]
    {
        let said = dry_run(&["--backup", text(location)]);
        assert!(said.contains(&format!("the newest database is that of {}\n", newest.display())), "{said}");
        assert_eq!(said.contains("reported a backup"), location == old.path(), "{said}");
    }

    let stranger = Server::standalone(OPEN_ADMIN_SERVER);
    stranger.connect().create("/counter", "other").expect("created");
    back_up(&stranger, foreign.path(), &[]);
    let refused = recover(&["--backup", text(foreign.path()), "--yes"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("of another ensemble"), "{said}");
    assert!(data_dir.join(record).exists(), "nothing was changed");

    assert!(recover(&["--backup", text(continued.path()), "--yes"]).status.success());
    ensemble[survivor].configure("");
    ensemble[survivor].start();
    assert!(last_backup(&ensemble[survivor]).is_some(), "a job that does not come back must still be reported");
    assert_eq!(ensemble[survivor].connect().get("/counter").expect("there").0, "20");
}

#[test]
fn recover_refuses_a_backup_with_the_same_zxids_from_another_server() {
    let location = tempfile::tempdir().expect("a directory");
    let [mut own, other] = [(); 2].map(|()| Server::standalone(OPEN_ADMIN_SERVER));
    own.connect().create("/a", "own").expect("created");
    let mut client = other.connect();
    back_up(&other, location.path(), &[]);
    for path in ["/a", "/b", "/c", "/d"] {
        client.create(path, "other").expect("created");
    }
    back_up(&other, location.path(), &["--snapshot-every", "1h"]);
    own.kill();
    let refused = zkd(&["recover", "--data-dir", text(&own.data_dir()), "--backup", text(location.path()), "--yes"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("differs from the survivor's"), "{said}");
}
