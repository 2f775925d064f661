//! Whether "Healthy" means that another member could lead, and whether a member that is cut off stops saying "ready".

use std::net::TcpListener;

use rustix::process::Signal;
use zkd_core::wire::ids::Sid;

use crate::admission::status;
use crate::members::expect;
use crate::support::site::said;
use crate::support::{ADMIN_SERVER, Ensemble, Server, eventually, zkd};

/// Waits until `zkd status` exits with this status, and returns what it has said.
fn await_status(server: &Server, expected: i32) -> String {
    eventually("the verdict changes", || {
        let (code, text) = status(server);
        (code == Some(expected)).then_some(text)
    })
}

fn quorum_address(ensemble: &Ensemble, sid: Sid) -> String {
    let entry = ensemble[sid].member_line(sid);
    let (_, addresses) = entry.trim().split_once('=').expect("an entry");
    addresses.rsplit_once(':').expect("two ports").0.to_owned()
}

#[test]
#[ignore = "slow"]
fn a_follower_whose_quorum_port_is_taken_counts_for_no_tolerance() {
    let ensemble = Ensemble::start(3, ADMIN_SERVER);
    let leader = ensemble.leader();
    let followers: Vec<_> = ensemble.sids().filter(|sid| *sid != leader).collect();
    let (Sid(blocked), Sid(other)) = (followers[0], followers[1]);
    await_status(&ensemble[leader], 0);

    let address = quorum_address(&ensemble, Sid(blocked));
    let squatter = eventually("the port is closed between two tests", || TcpListener::bind(&address).ok());
    let words = format!("Server {blocked} gets no new connections from servers");
    eventually("both others have noticed it", || status(&ensemble[leader]).1.contains(&words).then_some(()));
    let text = await_status(&ensemble[leader], 4);
    assert!(text.contains(&format!("quorum port {address}: that server cannot listen there")), "{text}");
    let at = ensemble[leader].client_address().to_string();
    expect(&at, &["drain", &other.to_string(), "--dry-run"], 1, "gets no new connections");
    let refused = zkd(&["leader", "move", &blocked.to_string(), "--server", &at]);
    assert!(said(&refused).contains("new connections to it fail"), "{}", said(&refused));

    drop(squatter);
    await_status(&ensemble[leader], 0);
    for sid in ensemble.sids() {
        let log = ensemble[sid].log();
        assert!(!log.contains("steps down as leader") || sid != leader, "the tests disturb nobody:\n{log}");
    }
}

#[test]
fn a_follower_that_cannot_replace_its_silent_leader_waits_and_is_not_ready() {
    let mut ensemble = Ensemble::start(3, "syncLimit=1000\n");
    let leader = ensemble.leader();
    let followers: Vec<_> = ensemble.sids().filter(|sid| *sid != leader).collect();
    ensemble[followers[1]].kill();
    let follower = &ensemble[followers[0]];
    let probe = || zkd(&["probe", "ready", "--server", &follower.client_address().to_string()]);
    eventually("it is ready", || probe().status.success().then_some(()));
    let departures = || follower.log().matches("stops following its leader").count();
    let before = departures();

    ensemble[leader].signal(Signal::STOP);
    eventually("it says why it is not ready", || said(&probe()).contains("is cut off from its quorum").then_some(()));
    assert!(!probe().status.success());

    ensemble[leader].signal(Signal::CONT);
    eventually("it is ready again", || probe().status.success().then_some(()));
    assert_eq!(departures(), before, "{}", follower.log());
}
