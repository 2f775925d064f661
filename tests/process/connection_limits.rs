//! `maxClientCnxns` and `maxCnxns`, when a NAT has forgotten its connections without closing them.

use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::ErrorCode;

use crate::support::{Client, Server, eventually};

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
