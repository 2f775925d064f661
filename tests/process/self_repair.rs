//! Bits that flip in the files of real servers. The rules of a repair are in `src/core/tests/scenario/repair_*.txt`.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use zkd_core::wire::ids::Sid;

use crate::support::{Ensemble, Server, eventually};

/// The files in `dir` whose names begin with `prefix`.
fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry"));
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)).map(|entry| entry.path()).collect()
}

/// Flips a bit of `text` in the files with this prefix. Returns whether one of them has the text.
fn flip(server: &Server, prefix: &str, text: &str) -> bool {
    let flip_in = |path: &PathBuf| {
        let at = fs::read(path).ok()?.windows(text.len()).position(|window| window == text.as_bytes())?;
        OpenOptions::new().write(true).open(path).ok()?.write_all_at(&[text.as_bytes()[0] ^ 0x40], at as u64).ok()
    };
    files(&server.data_dir().join("version-2"), prefix).iter().filter_map(flip_in).count() > 0
}

fn metric(server: &Server, name: &str) -> Option<u64> {
    let all = server.four_letter_word("mntr").ok()?;
    all.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('\t')?.parse().ok())
}

const SMALL_LOGS: &str = "preAllocSize=64\n";

#[test]
fn a_member_repairs_itself_several_times_but_not_without_end() {
    let mut ensemble = Ensemble::start(3, SMALL_LOGS);
    let leader = ensemble.leader();
    let member = ensemble.sids().find(|sid| *sid != leader).expect("three servers");
    let mut writer = ensemble[leader].connect();
    writer.create("/a", "first").expect("created");
    let dir = ensemble[member].data_dir().join("version-2");
    for (repairs, prefix) in (1..).zip(["log.", "snapshot.", "log.", "currentEpoch", "log."]) {
        let text = format!("value {repairs}");
        writer.set("/a", &text).expect("set");
        let logged = || {
            files(&dir, "log.")
                .iter()
                .any(|log| String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).contains(&text))
        };
        eventually("the member logs the txn", || logged().then_some(()));
        ensemble[member].kill();
        let epoch = fs::read_to_string(dir.join("currentEpoch")).expect("there");
        let flipped = match prefix {
            "log." => &text,
            "snapshot." => "value 1",
            _ => &epoch,
        };
        assert!(flip(&ensemble[member], prefix, flipped), "{prefix}");
        ensemble[member].start();
        assert_eq!(metric(&ensemble[member], "zk_self_repairs_last_day"), Some(repairs), "{prefix}");
        assert_eq!(ensemble[member].connect().get("/a").expect("there").0, text);
    }
    assert_eq!(files(&dir, "damaged.").len(), 3);
    assert!(files(&dir, "repairInProgress").is_empty());

    ensemble[member].kill();
    assert!(flip(&ensemble[member], "snapshot.", "value 5"));
    ensemble[member].launch();
    assert!(!ensemble[member].wait_until_ended().success());
    assert!(ensemble[member].log().contains("has repaired itself too often"));
}

#[test]
fn a_server_that_no_quorum_of_others_can_repair_refuses_to_start() {
    for (size, lines) in [(1, "standaloneEnabled=false\n"), (2, ""), (3, "selfRepair=false\n")] {
        let mut ensemble = Ensemble::start(size, &format!("{SMALL_LOGS}{lines}"));
        let server = &mut ensemble[Sid(1)];
        server.connect().create("/a", "the value").expect("created");
        assert!(server.stop().success());
        assert!(flip(server, "log.", "the value"));
        server.launch();
        assert!(!server.wait_until_ended().success(), "{size} servers");
        assert!(server.log().contains("restore the files from a backup"), "{size} servers");
    }
}

#[test]
fn a_scrub_lets_a_standalone_server_start_after_its_log_and_its_snapshot_were_damaged() {
    let mut server = Server::standalone(&format!("{SMALL_LOGS}scrubInterval=1s\n"));
    let mut client = server.connect();
    client.create("/a", "the value").expect("created");
    client.close().expect("closed");
    for (found, prefix) in (1..).zip(["log.", "snapshot."]) {
        assert!(flip(&server, prefix, "the value"), "{prefix}");
        eventually("a scrub finds the damage", || (metric(&server, "zk_file_damage_found")? == found).then_some(()));
        let scrubs = metric(&server, "zk_scrubs_completed").expect("a metric");
        eventually("a scrub ends", || (metric(&server, "zk_scrubs_completed")? > scrubs).then_some(()));
        assert_eq!(metric(&server, "zk_file_damage_unrepaired"), Some(0));
    }
    server.kill();
    server.start();
    assert_eq!(server.connect().get("/a").expect("still there").0, "the value");
}
