//! The opposite error: operations that resemble a loss, and after which the service must go on by itself.

use std::fs;

use zkd_core::wire::ids::Sid;

use super::{configure_member, database, entries, lose_disk, write, znodes};
use crate::members::expect;
use crate::support::{ADMIN_SERVER, Ensemble, Server, eventually};

#[test]
fn a_new_ensemble_serves_and_restarts_with_only_a_majority() {
    let mut ensemble = Ensemble::new(3, "");
    let majority = [Sid(1), Sid(2)];
    majority.into_iter().for_each(|sid| ensemble[sid].launch());
    write(&ensemble[Sid(1)], "/first");
    majority.into_iter().for_each(|sid| ensemble[sid].kill());
    majority.into_iter().for_each(|sid| ensemble[sid].launch());
    write(&ensemble[Sid(1)], "/second");

    // The third is empty because it is new, so it is a quorum with either of the others.
    ensemble[Sid(2)].kill();
    ensemble[Sid(3)].launch();
    assert_eq!(znodes(&ensemble[Sid(3)]), ["first", "second"]);
}

#[test]
fn a_majority_goes_on_after_all_members_have_crashed() {
    let mut ensemble = Ensemble::start(3, "");
    let leader = ensemble.leader();
    write(&ensemble[leader], "/kept");
    ensemble.sids().for_each(|sid| ensemble[sid].kill());
    let others: Vec<_> = ensemble.sids().filter(|sid| *sid != leader).collect();
    others.iter().for_each(|sid| ensemble[*sid].launch());
    assert_eq!(znodes(&ensemble[others[0]]), ["kept"]);
}

#[test]
fn a_member_with_a_replaced_disk_rejoins_and_is_part_of_the_next_quorum() {
    let mut ensemble = Ensemble::start(3, "");
    let leader = ensemble.leader();
    let replaced = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    write(&ensemble[replaced], "/kept");
    lose_disk(&mut ensemble[replaced]);
    ensemble[replaced].start();
    ensemble[leader].kill();
    write(&ensemble[replaced], "/later");
    assert_eq!(znodes(&ensemble[replaced]), ["kept", "later"]);
}

/// As with pods that have no volume.
#[test]
fn a_rolling_restart_in_which_each_member_comes_back_empty_loses_nothing() {
    let mut ensemble = Ensemble::start(3, "");
    write(&ensemble[Sid(1)], "/kept");
    for sid in [3, 2, 1, 3, 2, 1].map(Sid) {
        assert!(ensemble[sid].stop().success());
        fs::remove_dir_all(database(&ensemble[sid])).expect("removed");
        ensemble[sid].start();
        ensemble.sids().for_each(|sid| ensemble[sid].wait_until_serving());
    }
    ensemble.sids().for_each(|sid| assert_eq!(znodes(&ensemble[sid]), ["kept"]));
}

#[test]
fn a_standalone_server_grows_to_three_and_five_by_static_configuration() {
    let mut servers = [(); 5].map(|()| Server::new(""));
    servers[0].start();
    write(&servers[0], "/kept");
    for (before, after) in [(1, 3), (3, 5)] {
        let members = &mut servers[..after];
        let entries: String = (1..).zip(&*members).map(|(id, server)| server.member_line(Sid(id))).collect();
        (1..).zip(&*members).for_each(|(id, server)| configure_member(server, Sid(id), &entries));
        members[before..].iter_mut().for_each(Server::launch);
        for old in &mut members[..before] {
            old.stop();
            old.start();
        }
        for member in &*members {
            eventually("the member has the data", || (znodes(member) == ["kept"]).then_some(()));
        }
    }
}

#[test]
fn the_last_member_after_a_reconfiguration_restarts_also_as_a_standalone_server() {
    let mut ensemble = Ensemble::start(3, &format!("reconfigEnabled=true\nstandaloneEnabled=false\n{ADMIN_SERVER}"));
    write(&ensemble[Sid(1)], "/kept");
    let at = ensemble[Sid(1)].client_address().to_string();
    for id in [3, 2] {
        expect(&at, &["remove", &id.to_string(), "--force"], 0, "was removed");
        ensemble[Sid(id)].kill();
        write(&ensemble[Sid(1)], "/kept");
    }
    let last = &mut ensemble[Sid(1)];
    last.kill();
    last.start();
    assert_eq!(znodes(last), ["kept"]);
    last.kill();
    last.configure("");
    last.start();
    assert_eq!(last.mode().as_deref(), Some("standalone"));
    assert_eq!(znodes(last), ["kept"]);
}

#[test]
fn a_copy_of_a_live_standalone_server_starts_although_its_log_is_older_than_its_records() {
    let (original, mut copy) = (Server::standalone("preAllocSize=64\n"), Server::new(""));
    let copy_files = |prefix| {
        for file in entries(&database(&original), prefix) {
            fs::copy(&file, database(&copy).join(file.file_name().expect("a name"))).expect("copied");
        }
    };
    fs::create_dir(database(&copy)).expect("created");
    write(&original, "/before");
    ["snapshot.", "log."].into_iter().for_each(copy_files);
    let mut client = original.connect();
    let during = client.set("/before", "during the copy").expect("written").mzxid;
    eventually("the original records that write", || {
        let record = fs::read_to_string(database(&original).join("flushedZxid")).ok()?;
        record.starts_with(&format!("0x{during:016x}")).then_some(())
    });
    ["flushedZxid", "lastLoggedZxid"].into_iter().for_each(copy_files);

    copy.start();
    assert_eq!(copy.connect().get("/before").expect("there").0, "");
}
