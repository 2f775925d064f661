//! Advisories of Apache ZooKeeper that depend on the order of events. SECURITY.md lists them.

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, OpCode, READ_ACL};

use crate::support::standalone::{Server, create, error_of, set};

#[test]
fn a_write_behind_an_uncommitted_set_acl_is_checked_against_the_new_acl() {
    let mut server = Server::new();
    let mut owner = server.connect();
    let mut other = server.connect();
    other.frames_of_connect();
    owner.call(&mut server, OpCode::CREATE, &create("/z", 0));

    let mut read_only = Vec::new();
    read_only.ustring("/z");
    read_only.extend_from_slice(READ_ACL.as_bytes());
    read_only.int(-1);
    other.write(&mut server, OpCode::SET_DATA, &set("/z", "before"));
    owner.write(&mut server, OpCode::SET_ACL, &read_only);
    other.write(&mut server, OpCode::SET_DATA, &set("/z", "after"));
    other.write(&mut server, OpCode::CREATE, &create("/z/child", 0));
    other.write(&mut server, OpCode::SET_ACL, &read_only);
    assert!(server.has_unflushed(), "none of them is committed");
    server.flush();

    let errors: Vec<_> = other.frames().into_iter().map(error_of).collect();
    assert_eq!(errors, [ErrorCode::OK, ErrorCode::NO_AUTH, ErrorCode::NO_AUTH, ErrorCode::NO_AUTH]);
}
