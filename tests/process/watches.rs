//! Watch events after a reconnect.

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{Acl, AclBytes, EventType, OpCode, Perms};

use crate::support::{PERSISTENT, Server};

#[test]
fn a_reconnecting_client_gets_no_events_for_znodes_that_it_may_not_read() {
    let server = Server::standalone("");
    let mut owner = server.connect();
    owner.auth("digest", "owner:secret").expect("an identity");
    let own = [Acl { perms: Perms::ALL, scheme: Some("auth".into()), id: Some("".into()) }];
    owner.create("/open", "").expect("created");
    owner
        .create_with("/own", "", PERSISTENT, AclBytes::decode(&AclBytes::encode_list(&own)).expect("a list").1)
        .expect("created");

    // The request of a client that reconnects: the last zxid that it has seen, and its data, exist and child watches.
    let mut watches = Vec::new();
    watches.long(0);
    for paths in [&["/gone", "/open", "/own"][..], &["/open", "/own"], &["/open", "/own"]] {
        watches.length(paths.len());
        paths.iter().for_each(|path| watches.ustring(path));
    }
    let mut reader = server.connect();
    reader.request(OpCode::SET_WATCHES, &watches).expect("done");
    let heard = [
        (EventType::Deleted, "/gone"),
        (EventType::DataChanged, "/open"),
        (EventType::Created, "/open"),
        (EventType::ChildrenChanged, "/open"),
    ];
    assert_eq!(reader.events, heard.map(|(event, path)| (event as i32, path.to_owned())));
}
