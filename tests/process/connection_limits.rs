//! The limits on connections: when a NAT has forgotten its connections without closing them, and when they fill the memory.

use zkd_core::wire::ids::{Sid, Zxid};
use zkd_core::wire::proto::ErrorCode;

use crate::support::{Client, Ensemble, Server, eventually, zkd};

#[test]
fn a_resumed_session_replaces_its_own_connection_and_a_stranger_gains_nothing() {
    for limit in ["maxClientCnxns", "maxCnxns"] {
        let server = Server::standalone(&format!("{limit}=2\n"));
        let connect = || eventually("there is a seat", || Client::connect(server.client_address()).ok());
        let (mut forgotten, mut neighbour) = (connect(), connect());
        let (session, password) = (forgotten.session, forgotten.password);
        assert_eq!(Client::connect(server.client_address()).err(), Some(ErrorCode::CONNECTION_LOSS));
        assert_eq!(
            Client::open(server.client_address(), session, [7; 16], Zxid::ZERO).err(),
            Some(ErrorCode::CONNECTION_LOSS)
        );
        assert_eq!(server.four_letter_word("srvr").unwrap_or_default(), "");
        forgotten.get("/").expect("the connection stays");
        let mut resumed =
            eventually("it resumes", || Client::open(server.client_address(), session, password, Zxid::ZERO).ok());
        assert_eq!(forgotten.get("/").err(), Some(ErrorCode::CONNECTION_LOSS));
        assert!(resumed.get("/").is_ok() && neighbour.get("/").is_ok());
        assert!(Client::connect(server.client_address()).is_err() && server.log().contains("too many connections"));
    }
}

#[test]
fn a_silent_connection_does_not_keep_a_session_from_resuming_and_stays_open() {
    let server = Server::standalone("maxClientCnxns=2\nmaxSessionTimeout=8000\n");
    let connect = || eventually("there is a seat", || Client::connect(server.client_address()).ok());
    let Client { session, password, .. } = connect();
    let (mut silent, mut active) = (connect(), connect());
    let resume = || Client::open(server.client_address(), session, password, Zxid::ZERO);
    assert_eq!(resume().err(), Some(ErrorCode::CONNECTION_LOSS));
    eventually("it resumes", || {
        active.get("/").expect("the connection stays");
        resume().ok()
    });
    silent.get("/").expect("its client has only paused");
    active.get("/").expect("the connection stays");
    assert!(Client::connect(server.client_address()).is_err());
}

/// A quarter of 32 MiB, at 4 KiB each.
const SESSIONS_IN_32_MIB: usize = 2048;
/// The clients send no pings, and so many take long to connect.
const SMALL_SERVER: &str =
    "memoryMaxBytes=32M\nmaxClientCnxns=0\nforceSync=no\nminSessionTimeout=900000\nmaxSessionTimeout=900000\n";

fn connect_all(server: &Server, count: usize) -> Vec<Client> {
    zkd_io::platform::raise_descriptor_limit().expect("enough file descriptors");
    (0..count).map(|_| server.connect()).collect()
}

#[test]
#[ignore = "slow"]
fn a_full_server_refuses_new_sessions_but_takes_probes_and_the_clients_of_a_failed_member() {
    let mut ensemble = Ensemble::start(3, SMALL_SERVER);
    let leader = ensemble.leader();
    let failing: Sid = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let address = ensemble[leader].client_address();
    let mut present = connect_all(&ensemble[leader], SESSIONS_IN_32_MIB);
    assert_eq!(Client::connect(address).err(), Some(ErrorCode::CONNECTION_LOSS));
    eventually("it says why", || ensemble[leader].log().contains("fill their share of memoryMaxBytes").then_some(()));
    let status = || String::from_utf8_lossy(&zkd(&["status", &address.to_string()]).stdout).into_owned();
    eventually("status says so", || status().contains("refuses new sessions").then_some(()));

    // The other survivor would take the other half.
    let mut moving = connect_all(&ensemble[failing], SESSIONS_IN_32_MIB / 2);
    ensemble[failing].kill();
    moving.iter_mut().for_each(|client| client.reconnect(address).expect("there is room for it"));
    assert_eq!(ensemble[leader].mode().as_deref(), Some("leader"));
    present[0].get("/").expect("the connection stays");

    drop((present, moving));
    eventually("there is room again", || Client::connect(address).ok());
    eventually("the warning ends", || (!status().contains("refuses new sessions")).then_some(()));
}

#[test]
fn a_limit_that_the_operator_sets_replaces_that_of_the_memory() {
    let server = Server::standalone(&format!("{SMALL_SERVER}maxCnxns=3000\n"));
    connect_all(&server, SESSIONS_IN_32_MIB + 1).last_mut().expect("a client").get("/").expect("it is served");
}
