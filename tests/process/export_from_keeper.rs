//! `zkd export` from a stand-in for ClickHouse Keeper, which no package has. It answers as `src/Coordination` of ClickHouse does:
//!
//! * An ACL has no entry for `world:anyone`, so most are empty (`fixupACL`, `ACLMap::convertNumber`).
//! * `/keeper` belongs to the server (`initializeSystemNodes`).
//! * After a conversion from ZooKeeper, `cversion` is the next sequence number (`deserializeStorageData`).

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::jute::{JuteWrite, text};
use zkd_core::wire::path::split;
use zkd_core::wire::proto::{
    Acl, AclBytes, ConnectResponse, ErrorCode, OpCode, Perms, ReplyHeader, RequestHeader, Stat, end_frame, start_frame,
    start_reply,
};

use crate::export::{ImportFile, address, client, znodes};
use crate::export_counters::{enqueue, version};
use crate::support::{Server, succeed};

struct KeeperZnode {
    path: &'static str,
    version: i32,
    cversion: i32,
    /// The one id of the scheme `digest` in its ACL.
    user: Option<&'static str>,
}

const fn znode(path: &'static str) -> KeeperZnode {
    KeeperZnode { path, version: 0, cversion: 0, user: None }
}

const ZNODES: [KeeperZnode; 6] = [
    KeeperZnode { cversion: 1, ..znode("/") },
    znode("/keeper"),
    KeeperZnode { cversion: 2, ..znode("/table") },
    KeeperZnode { cversion: 120, ..znode("/table/log") },
    znode("/table/log/item-0000000119"),
    KeeperZnode { version: 4, user: Some("bob:fyVmFCwVbTJYrznoSu1koqYEYF0="), ..znode("/table/metadata") },
];

fn read_frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).ok().map(|()| frame)
}

/// Serves one session.
fn serve(listener: &TcpListener) {
    let (mut stream, _) = listener.accept().expect("a client");
    read_frame(&mut stream).expect("a request for a session");
    let mut out = Vec::new();
    let frame = start_frame(&mut out);
    ConnectResponse { timeout_ms: 30_000, session: SessionId(1), password: [0; 16], read_only: None }.encode(&mut out);
    end_frame(&mut out, frame);
    while stream.write_all(&out).is_ok()
        && let Some(request) = read_frame(&mut stream)
    {
        let (body, RequestHeader { xid, op }) = RequestHeader::decode(&request).expect("a header");
        let record = answer(op, body);
        let error = if record.is_some() { ErrorCode::OK } else { ErrorCode::NO_NODE };
        out.clear();
        let frame = start_reply(&mut out, ReplyHeader { xid, zxid: Zxid(1), error });
        out.extend(record.unwrap_or_default());
        end_frame(&mut out, frame);
    }
}

fn answer(op: OpCode, body: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    if [OpCode::PING, OpCode::CLOSE_SESSION].contains(&op) {
        return Some(out);
    }
    let (_, path) = text(body).expect("a path");
    let znode = ZNODES.iter().find(|znode| znode.path == path)?;
    let family = ZNODES[1..].iter().filter_map(|znode| split(znode.path));
    let children: Vec<_> = family.filter(|(parent, _)| *parent == path).map(|(_, name)| name).collect();
    match op {
        OpCode::GET_DATA => out.buffer(Some(b"")),
        OpCode::GET_ACL => {
            let entry =
                |id: &'static str| Acl { perms: Perms::ALL, scheme: Some("digest".into()), id: Some(id.into()) };
            out.extend(AclBytes::encode_list(znode.user.map(entry).as_slice()));
        }
        OpCode::GET_CHILDREN2 => {
            out.length(children.len());
            children.iter().for_each(|name| out.ustring(name));
        }
        other => panic!("an export should not need {other:?}"),
    }
    let KeeperZnode { version, cversion, .. } = *znode;
    Stat { version, cversion, num_children: children.len() as i32, ..Stat::default() }.encode(&mut out);
    Some(out)
}

#[test]
fn the_whole_tree_of_a_keeper_is_moved_to_zkd() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let keeper = listener.local_addr().expect("an address").to_string();
    let serving = thread::spawn(move || serve(&listener));
    let exported = succeed(&["export", &keeper, "/"]);
    serving.join().expect("no panic");
    assert!(!exported.contains("keeper"), "{exported}");

    let (server, file) = (Server::standalone(""), ImportFile::new(&exported));
    succeed(&["import", &file.name(), "--server", &address(&server)]);
    let imported = succeed(&["export", &address(&server), "/", "--auth", "digest:bob:secret"]);
    assert_eq!(znodes(&imported), znodes(&exported));
    let client = client(&server);
    client.authenticate("digest", Some(b"bob:secret"));
    assert_eq!(version(&client, "/table/metadata"), 4);
    assert_eq!(enqueue(&client, "/table/log"), "/table/log/item-0000000120");
}
