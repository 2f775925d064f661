//! The limits of Apache 3.10 for a multiRead.

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OpCode};

use crate::support::{Client, Server};

pub(crate) fn read_many_times(client: &mut Client, path: &str, count: usize) -> Result<(), ErrorCode> {
    let mut body = Vec::new();
    for _ in 0..count {
        MultiHeader { op: OpCode::GET_DATA, done: false, error: -1 }.encode(&mut body);
        body.ustring(path);
        // No watch.
        body.push(0);
    }
    MultiHeader::END.encode(&mut body);
    client.request(OpCode::MULTI_READ, &body).map(drop)
}

#[test]
fn a_multi_read_is_refused_only_above_the_configured_limits() {
    // Small responses and large ones are put together in different ways.
    for size in [10, 200_000] {
        let server = Server::standalone(&format!("multiRead.maxOps=5\nmultiRead.maxResponseBytes={}\n", 3 * size));
        let mut client = server.connect();
        client.create("/empty", "").expect("created");
        client.create("/full", &"x".repeat(size)).expect("created");
        assert_eq!(read_many_times(&mut client, "/empty", 5), Ok(()));
        assert_eq!(read_many_times(&mut client, "/empty", 6), Err(ErrorCode::BAD_ARGUMENTS));
        assert_eq!(read_many_times(&mut client, "/full", 3), Ok(()));
        assert_eq!(read_many_times(&mut client, "/full", 4), Err(ErrorCode::BAD_ARGUMENTS));
    }
}

#[test]
fn without_the_keys_the_limit_of_apache_does_not_apply() {
    let server = Server::standalone("");
    assert_eq!(read_many_times(&mut server.connect(), "/", 1001), Ok(()));
}
