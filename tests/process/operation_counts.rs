//! The metrics that count operations and znodes with a TTL.

use std::collections::HashMap;

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, OPEN_ACL, OpCode};

use crate::support::Server;

/// The flag of a create for a persistent znode with a TTL.
const PERSISTENT_WITH_TTL: i32 = 5;
const TTL_MS: i64 = 3_600_000;

/// The counters in question that are not 0, without `zk_`.
fn counts(server: &Server) -> HashMap<String, u64> {
    let text = server.four_letter_word("mntr").expect("an answer");
    let lines = text.lines().filter_map(|line| line.strip_prefix("zk_")?.split_once('\t'));
    let counts = lines.filter(|(name, _)| name.starts_with("op_count_") || name.starts_with("ttl_node_"));
    counts.map(|(name, value)| (name.to_owned(), value.parse().expect(name))).filter(|(_, value)| *value > 0).collect()
}

#[test]
fn operations_and_znodes_with_a_ttl_are_counted() {
    let server = Server::standalone("extendedTypesEnabled=true\n");
    let before = counts(&server);
    let mut client = server.connect();
    client.create("/a", "").expect("created");
    assert_eq!(client.create("/a", ""), Err(ErrorCode::NODE_EXISTS), "a write that fails is not counted");
    assert_eq!(client.get("/none").map(drop), Err(ErrorCode::NO_NODE), "a read that fails is");
    client.set("/a", "x").expect("set");
    client.children("/").expect("there");
    client.sync().expect("synced");
    let mut with_ttl = Vec::new();
    with_ttl.ustring("/ttl");
    with_ttl.buffer(None);
    with_ttl.extend_from_slice(OPEN_ACL.as_bytes());
    with_ttl.int(PERSISTENT_WITH_TTL);
    with_ttl.long(TTL_MS);
    client.request(OpCode::CREATE_TTL, &with_ttl).expect("created");
    client.delete("/ttl").expect("deleted");
    client.delete("/a").expect("deleted");
    client.close().expect("closed");

    let after = counts(&server);
    let mut more: Vec<_> =
        after.iter().map(|(name, count)| (name.as_str(), count - before.get(name).copied().unwrap_or(0))).collect();
    more.retain(|(_, count)| *count > 0);
    more.sort_unstable();
    let expected = [
        ("op_count_close_session", 1),
        ("op_count_create", 2),
        ("op_count_create_session", 1),
        ("op_count_delete", 2),
        ("op_count_get_children", 1),
        ("op_count_get_data", 1),
        ("op_count_set_data", 1),
        ("op_count_sync", 1),
        ("op_count_total", 10),
        ("ttl_node_created_count", 1),
        ("ttl_node_deleted_count", 1),
    ];
    assert_eq!(more, expected);
}
