//! `zkd leader move` and `leaderPriority`.

use std::process::Output;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32};
use std::{fs, thread};

use serde_json::Value;
use zkd_core::wire::ids::Sid;

use crate::support::{ADMIN_SERVER, Ensemble, Server, eventually, zkd};

fn move_leader(through: &Server, arguments: &[&str]) -> Output {
    let server = through.client_address().to_string();
    zkd(&[&["leader", "move", "--server", &server], arguments].concat())
}

#[track_caller]
fn result(through: &Server, arguments: &[&str]) -> Value {
    let output = move_leader(through, &[arguments, &["--json"]].concat());
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[track_caller]
fn refusal(through: &Server, arguments: &[&str]) -> String {
    let output = move_leader(through, arguments);
    assert!(!output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stdout));
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Ends the writers, also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn the_leader_moves_under_writes_and_every_client_stays_connected() {
    // On a busy machine a flush may take longer than the pause that the default allows.
    let mut ensemble = Ensemble::start(3, &format!("{ADMIN_SERVER}peerTimeoutMs=9000\n"));
    let (stop, written) = (AtomicBool::new(false), [const { AtomicI32::new(0) }; 3]);
    thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        let mut writers = Vec::new();
        for (sid, written) in ensemble.sids().zip(&written) {
            let (mut client, path, stop) = (ensemble[sid].connect(), format!("/{}", sid.0), &stop);
            writers.push(scope.spawn(move || {
                client.create(&path, "").expect("created");
                while !stop.load(Relaxed) {
                    let version = client.set(&path, "").expect("the connection is kept").version;
                    assert_eq!(version, written.fetch_add(1, Relaxed) + 1, "each write takes effect once");
                }
            }));
        }
        let all_write = || {
            let before = written.each_ref().map(|count| count.load(Relaxed));
            eventually("all clients write", || {
                assert!(!writers.iter().any(|writer| writer.is_finished()), "a client has failed");
                written.iter().zip(before).all(|(count, before)| count.load(Relaxed) > before).then_some(())
            });
        };
        // Server 1 is asked as the leader, as the successor, and as neither.
        for _ in 0..3 {
            all_write();
            let from = ensemble.leader().0;
            let to = from % 3 + 1;
            let moved = result(&ensemble[Sid(1)], &[&to.to_string()]);
            assert_eq!((&moved["from"], &moved["to"], &moved["moved"]), (&from.into(), &to.into(), &true.into()));
            assert_eq!(ensemble[Sid(to)].mode().as_deref(), Some("leader"));
        }
        all_write();
    });

    let leader = ensemble.leader();
    let other = Sid(leader.0 % 3 + 1);
    assert_eq!(result(&ensemble[other], &[&leader.0.to_string()])["moved"], false);
    assert_eq!(result(&ensemble[other], &[&other.0.to_string(), "--dry-run"])["to"], other.0);
    assert_eq!(ensemble.leader(), leader);
    assert!(refusal(&ensemble[other], &["9"]).contains("there is no server 9; the members are 1, 2, 3"));

    ensemble[other].kill();
    eventually("the leader misses the member", || {
        let output = move_leader(&ensemble[leader], &[&other.0.to_string(), "--dry-run"]);
        String::from_utf8_lossy(&output.stderr).contains(&format!("server {} is down", other.0)).then_some(())
    });
    assert_eq!(result(&ensemble[leader], &[])["to"], other.0 % 3 + 1);
}

#[test]
fn the_leadership_goes_to_the_member_with_the_highest_priority_and_stays_there() {
    let mut ensemble = Ensemble::new(3, &format!("{ADMIN_SERVER}tickTime=500\n"));
    let file = ensemble[Sid(1)].config_file();
    fs::write(&file, fs::read_to_string(&file).expect("zoo.cfg") + "leaderPriority=5\n").expect("written");
    // Of empty servers, the one with the lowest id is never elected.
    ensemble.sids().for_each(|sid| ensemble[sid].launch());
    ensemble.sids().for_each(|sid| ensemble[sid].wait_until_serving());
    eventually("server 1 leads", || (ensemble.leader() == Sid(1)).then_some(()));
    ensemble[Sid(2)].wait_until_serving();
    let said = refusal(&ensemble[Sid(2)], &["2"]);
    assert!(said.contains("server 1 with leaderPriority 5 would take the leadership"), "{said}");
}

#[test]
fn a_standalone_server_has_no_leader_to_move() {
    let said = refusal(&Server::standalone(ADMIN_SERVER), &[]);
    assert!(said.contains("standalone"), "{said}");
}
