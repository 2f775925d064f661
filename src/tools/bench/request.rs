//! The requests of the load generator, encoded directly into the connection's buffer (client-protocol.md 5.1).

use zkd_client::put_request;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{MultiHeader, OPEN_ACL, OpCode, ReplyHeader};

use super::znodes::{ZnodePlace, Znodes};

/// The flags of a create, for persistent and for ephemeral znodes.
const PERSISTENT: i32 = 0;
const EPHEMERAL: i32 = 1;
/// The version that matches all.
const ANY_VERSION: i32 = -1;

/// getData, exists or getChildren without a watch: all have the same record.
pub(super) fn read(out: &mut Vec<u8>, xid: i32, op: OpCode, znodes: &Znodes, place: ZnodePlace) {
    put_request(out, xid, op, |out| {
        znodes.put_path(out, place);
        out.boolean(false);
    });
}

/// The same with a watch.
pub(super) fn read_and_watch(out: &mut Vec<u8>, xid: i32, op: OpCode, znodes: &Znodes, place: ZnodePlace) {
    put_request(out, xid, op, |out| {
        znodes.put_path(out, place);
        out.boolean(true);
    });
}

/// getData with a watch.
pub(super) fn watch(out: &mut Vec<u8>, xid: i32, znodes: &Znodes, index: u64) {
    read_and_watch(out, xid, OpCode::GET_DATA, znodes, znodes.place(index));
}

/// getData, exists or getChildren without a watch, for any path.
pub(super) fn read_path(out: &mut Vec<u8>, xid: i32, op: OpCode, path: &str) {
    put_request(out, xid, op, |out| {
        out.ustring(path);
        out.boolean(false);
    });
}

/// setData for any version.
pub(super) fn set(out: &mut Vec<u8>, xid: i32, znodes: &Znodes, index: u64) {
    put_request(out, xid, OpCode::SET_DATA, |out| set_record(out, znodes, index));
}

fn set_record(out: &mut Vec<u8>, znodes: &Znodes, index: u64) {
    znodes.put_path(out, znodes.place(index));
    znodes.put_data(out, index);
    out.int(ANY_VERSION);
}

/// A multi with one setData for each index.
pub(super) fn multi_set(out: &mut Vec<u8>, xid: i32, znodes: &Znodes, indexes: impl Iterator<Item = u64>) {
    put_request(out, xid, OpCode::MULTI, |out| {
        for index in indexes {
            MultiHeader { op: OpCode::SET_DATA, done: false, error: -1 }.encode(out);
            set_record(out, znodes, index);
        }
        MultiHeader::END.encode(out);
    });
}

/// create of a persistent znode that everybody may change, with the data of `index`.
pub(super) fn create(out: &mut Vec<u8>, xid: i32, znodes: &Znodes, place: ZnodePlace, index: u64) {
    put_request(out, xid, OpCode::CREATE, |out| {
        znodes.put_path(out, place);
        znodes.put_data(out, index);
        create_rest(out, PERSISTENT);
    });
}

/// create of an ephemeral znode, with the data of `index`.
pub(super) fn create_ephemeral(out: &mut Vec<u8>, xid: i32, znodes: &Znodes, place: ZnodePlace, index: u64) {
    put_request(out, xid, OpCode::CREATE, |out| {
        znodes.put_path(out, place);
        znodes.put_data(out, index);
        create_rest(out, EPHEMERAL);
    });
}

/// create of a persistent znode without data, as a parent for others.
pub(super) fn create_parent(out: &mut Vec<u8>, xid: i32, znodes: &Znodes, place: ZnodePlace) {
    put_request(out, xid, OpCode::CREATE, |out| {
        znodes.put_path(out, place);
        out.buffer(Some(&[]));
        create_rest(out, PERSISTENT);
    });
}

/// create of a persistent znode without data, for any path.
pub(super) fn create_path(out: &mut Vec<u8>, xid: i32, path: &str) {
    put_request(out, xid, OpCode::CREATE, |out| {
        out.ustring(path);
        out.buffer(Some(&[]));
        create_rest(out, PERSISTENT);
    });
}

fn create_rest(out: &mut Vec<u8>, flags: i32) {
    out.extend_from_slice(OPEN_ACL.as_bytes());
    out.int(flags);
}

/// delete for any version.
pub(super) fn delete(out: &mut Vec<u8>, xid: i32, znodes: &Znodes, place: ZnodePlace) {
    put_request(out, xid, OpCode::DELETE, |out| {
        znodes.put_path(out, place);
        out.int(ANY_VERSION);
    });
}

/// delete for any version and any path.
pub(super) fn delete_path(out: &mut Vec<u8>, xid: i32, path: &str) {
    put_request(out, xid, OpCode::DELETE, |out| {
        out.ustring(path);
        out.int(ANY_VERSION);
    });
}

/// sync: afterwards the server has everything that was written through other servers.
pub(super) fn sync(out: &mut Vec<u8>, xid: i32, path: &str) {
    put_request(out, xid, OpCode::SYNC, |out| out.ustring(path));
}

/// ping. Its xid is always -2.
pub(super) fn ping(out: &mut Vec<u8>) {
    put_request(out, ReplyHeader::PING_XID, OpCode::PING, |_| ());
}
