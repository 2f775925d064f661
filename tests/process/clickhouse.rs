//! What ClickHouse asks of its own ClickHouse Keeper, and gets from zkd as well.

use zkd_core::wire::jute::{JuteWrite, buffer, int, text, vector};
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OPEN_ACL, OpCode, Stat};

use crate::support::{Client, Ensemble, Server};

const FLAGS: &str = "/keeper/feature_flags";
/// All features but the one for TTLs, which needs `extendedTypesEnabled`.
const ALL_FLAGS: [u8; 2] = [0xff, 0b1111_0111];
const FILTER_ALL: u8 = 0;
const FILTER_PERSISTENT: u8 = 1;
const FILTER_EPHEMERAL: u8 = 2;

fn record(path: &str, number: i32) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.int(number);
    body
}

fn creation(path: &str, data: &str) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.buffer(Some(data.as_bytes()));
    body.extend_from_slice(OPEN_ACL.as_bytes());
    body.int(0);
    body
}

fn read(path: &str, rest: &[u8]) -> Vec<u8> {
    let mut body = Vec::new();
    body.ustring(path);
    body.extend_from_slice(rest);
    body
}

fn list(parts: &[(OpCode, Vec<u8>)]) -> Vec<u8> {
    let mut body = Vec::new();
    for (op, record) in parts {
        MultiHeader { op: *op, done: false, error: -1 }.encode(&mut body);
        body.extend_from_slice(record);
    }
    MultiHeader::END.encode(&mut body);
    body
}

fn names(answer: &[u8]) -> (&[u8], Vec<String>) {
    let (rest, names) = vector(text)(answer).expect("names");
    let mut names: Vec<_> = names.expect("a list").into_iter().map(String::from).collect();
    names.sort();
    (rest, names)
}

fn flags(client: &mut Client) -> Result<Vec<u8>, ErrorCode> {
    let answer = client.request(OpCode::GET_DATA, &read(FLAGS, &[0]))?;
    Ok(buffer(&answer).expect("data").1.expect("not null").to_vec())
}

#[test]
fn clickhouse_finds_out_what_the_server_can_do() {
    let server = Server::standalone("");
    let mut client = server.connect();
    assert_eq!(flags(&mut client), Ok(ALL_FLAGS.to_vec()));
    assert_eq!(client.get("/keeper/api_version").expect("there").0, "2");
    assert_eq!(client.get("/keeper/max_request_size").expect("there").0, "1048575");
    assert_eq!(client.children("/"), Ok(vec!["zookeeper".to_owned()]), "these znodes are not in the tree");
    assert_eq!(client.get("/keeper").map(drop), Err(ErrorCode::NO_NODE));

    // Znodes that a client creates there are normal ones.
    client.create("/keeper", "mine").expect("created");
    assert_eq!(flags(&mut client), Ok(ALL_FLAGS.to_vec()));
    client.create(FLAGS, "mine, too").expect("created");
    assert_eq!(client.get(FLAGS).expect("there").0, "mine, too");
    assert_eq!(client.children("/keeper"), Ok(vec!["feature_flags".to_owned()]));

    let with_ttl = Server::standalone("extendedTypesEnabled=true\n");
    assert_eq!(flags(&mut with_ttl.connect()), Ok(vec![0xff, 0xff]));
}

#[test]
fn lists_have_a_filter_stats_data_and_all_depths() {
    let server = Server::standalone("");
    let mut client = server.connect();
    for (path, data) in [("/a", ""), ("/a/x", "one"), ("/a/x/y", ""), ("/a/x/y/z", "")] {
        client.create(path, data).expect("created");
    }
    client.create_with("/a/e", "two", 1, OPEN_ACL).expect("created");

    let mut filtered = |filter| {
        let answer = client.request(OpCode::FILTERED_LIST, &read("/a", &[0, filter])).expect("a list");
        let (rest, names) = names(&answer);
        assert_eq!(Stat::decode(rest).expect("the parent's Stat").1.num_children, 2);
        names
    };
    assert_eq!(filtered(FILTER_ALL), ["e", "x"]);
    assert_eq!(filtered(FILTER_PERSISTENT), ["x"]);
    assert_eq!(filtered(FILTER_EPHEMERAL), ["e"]);

    let request = read("/a", &[0, FILTER_EPHEMERAL, 1, 1]);
    let answer = client.request(OpCode::LIST_WITH_STATS_AND_DATA, &request).expect("a list");
    let (rest, listed) = names(&answer);
    let (rest, _) = Stat::decode(rest).expect("the parent's Stat");
    let (rest, stats) = vector(Stat::decode)(rest).expect("Stats");
    let (rest, data) = vector(buffer)(rest).expect("data");
    assert_eq!((listed.as_slice(), rest), (&["e".to_owned()][..], &[][..]));
    assert_eq!(stats.expect("a list").iter().map(|stat| stat.ephemeral_owner).collect::<Vec<_>>(), [client.session.0]);
    assert_eq!(data, Some(vec![Some(&b"two"[..])]));

    let mut below = |path, limit| {
        let answer = client.request(OpCode::LIST_RECURSIVE, &record(path, limit))?;
        Ok::<_, ErrorCode>(names(&answer).1)
    };
    assert_eq!(below("/a", -1).expect("a list"), ["/a/e", "/a/x", "/a/x/y", "/a/x/y/z"]);
    assert_eq!(below("/a", 2).expect("a list"), ["/a/e", "/a/x"], "the nearest ones");
    assert_eq!(below("/none", 2), Err(ErrorCode::NO_NODE));
}

#[test]
fn lists_with_options_select_znodes() {
    let server = Server::standalone("");
    let mut client = server.connect();
    for (path, data) in [("/a", ""), ("/a/x", "one"), ("/a/x/y", "two"), ("/a/x/y/z", "")] {
        client.create(path, data).expect("created");
    }
    client.create_with("/a/e", "three", 1, OPEN_ACL).expect("created");

    let mut select = |path: &str, [watch, filter, recursive, znodes_max, shuffle]: [u8; 5]| {
        let mut body = Vec::new();
        body.int(1);
        body.ustring(path);
        body.extend_from_slice(&[watch, filter, 1, 1, recursive, 0, 0, 0, znodes_max, shuffle]);
        let answer = client.request(OpCode::LIST_WITH_OPTIONS, &body)?;
        let (rest, names) = vector(text)(&answer).expect("paths");
        let (rest, _) = Stat::decode(rest).expect("the parent's Stat");
        let (rest, stats) = vector(Stat::decode)(rest).expect("Stats");
        let (rest, data) = vector(buffer)(rest).expect("data");
        let (names, data) = (names.expect("a list"), data.expect("a list"));
        assert_eq!((stats.expect("a list").len(), data.len()), (names.len(), names.len()));
        let data = data.iter().map(|data| String::from_utf8_lossy(data.expect("not null")));
        let mut found: Vec<_> = names.iter().zip(data).map(|(name, data)| format!("{name}={data}")).collect();
        found.sort();
        Ok::<_, ErrorCode>((found, rest == [1]))
    };
    let found = |expected: &[&str], has_more| Ok((expected.iter().map(ToString::to_string).collect(), has_more));
    assert_eq!(select("/a", [1, FILTER_ALL, 0, 0, 0]), found(&["e=three", "x=one"], false));
    assert_eq!(select("/a", [0, FILTER_ALL, 1, 0, 0]), found(&["e=three", "x/y/z=", "x/y=two", "x=one"], false));
    assert_eq!(select("/a", [0, FILTER_PERSISTENT, 1, 2, 0]), found(&["x/y=two", "x=one"], true));
    assert_eq!(select("/a", [0, FILTER_PERSISTENT, 1, 3, 1]), found(&["x/y/z=", "x/y=two", "x=one"], false));
    assert_eq!(select("/", [0, FILTER_EPHEMERAL, 1, 1, 0]), found(&["a/e=three"], false));
    assert_eq!(select("/a", [1, FILTER_ALL, 1, 0, 0]), Err(ErrorCode::BAD_ARGUMENTS), "no watch on everything below");
    assert_eq!(select("/none", [0, FILTER_ALL, 1, 0, 0]), Err(ErrorCode::NO_NODE));
    let mut chosen: Vec<_> = (0..100).map(|_| select("/a", [0, FILTER_ALL, 0, 1, 1]).expect("one child")).collect();
    chosen.sort();
    chosen.dedup();
    assert_eq!(chosen, [(vec!["e=three".to_owned()], true), (vec!["x=one".to_owned()], true)], "any child at random");
}

/// The writes go to the leader, and are answered by the server to which the client is connected.
#[test]
fn writes_work_through_each_member() {
    let ensemble = Ensemble::start(3, "");
    for server in ensemble.sids().map(|sid| &ensemble[sid]) {
        let mut client = server.connect();
        assert_eq!(flags(&mut client), Ok(ALL_FLAGS.to_vec()));
        let created = |answer: Result<Vec<u8>, _>| answer.map(|path| text(&path).expect("a path").1.into_owned());
        let if_not_exists = OpCode::CREATE_IF_NOT_EXISTS;
        assert_eq!(created(client.request(if_not_exists, &creation("/a", "1"))), Ok("/a".to_owned()));
        assert_eq!(created(client.request(if_not_exists, &creation("/a", "2"))), Ok("/a".to_owned()));
        assert_eq!(client.get("/a").expect("there").0, "1", "the second request has changed nothing");
        for path in ["/a/b", "/a/b/c", "/a/d"] {
            client.create(path, "").expect("created");
        }
        assert_eq!(client.request(OpCode::TRY_REMOVE, &record("/a/b", -1)), Ok(vec![]), "it has a child, and stays");
        assert_eq!(client.request(OpCode::TRY_REMOVE, &record("/none", -1)), Ok(vec![]));
        assert_eq!(client.request(OpCode::TRY_REMOVE, &record("/a/d", -1)), Ok(vec![]));
        assert_eq!(client.children("/a"), Ok(vec!["b".to_owned()]));
        let remove = OpCode::REMOVE_RECURSIVE;
        assert_eq!(client.request(remove, &record("/a", 2)), Err(ErrorCode::NOT_EMPTY), "there are three znodes");
        assert_eq!(client.request(remove, &record("/a", 3)), Ok(vec![]));
        assert_eq!(client.request(remove, &record("/a", 3)), Ok(vec![]), "a znode that is gone is no error");
        assert_eq!(client.children("/"), Ok(vec!["zookeeper".to_owned()]));
    }
}

#[test]
fn a_multi_can_have_what_clickhouse_adds() {
    let ensemble = Ensemble::start(3, "");
    for server in ensemble.sids().map(|sid| &ensemble[sid]) {
        let mut client = server.connect();
        let parts = [
            (OpCode::CHECK_NOT_EXISTS, record("/a", -1)),
            (OpCode::CREATE, creation("/a", "")),
            (OpCode::CREATE_IF_NOT_EXISTS, creation("/a", "")),
            (OpCode::CREATE, creation("/a/b", "")),
            (OpCode::REMOVE_RECURSIVE, record("/a", 10)),
            (OpCode::TRY_REMOVE, record("/a", -1)),
            (OpCode::CREATE, creation("/c", "")),
        ];
        let answer = client.request(OpCode::MULTI, &list(&parts)).expect("all is done");
        let mut rest = &answer[..];
        for (op, _) in &parts {
            let (after, header) = MultiHeader::decode(rest).expect("a header");
            assert_eq!((header.op, header.error), (*op, 0));
            let has_path = [OpCode::CREATE, OpCode::CREATE_IF_NOT_EXISTS].contains(op);
            rest = if has_path { text(after).expect("a path").0 } else { after };
        }
        assert_eq!(MultiHeader::decode(rest), Ok((&[][..], MultiHeader::END)));
        assert_eq!(client.children("/"), Ok(vec!["c".to_owned(), "zookeeper".to_owned()]));

        // If a part fails, none is done, and there is one result for each.
        let parts = [
            (OpCode::CREATE, creation("/c/d", "")),
            (OpCode::REMOVE_RECURSIVE, record("/c", 10)),
            (OpCode::CHECK_NOT_EXISTS, record("/zookeeper", -1)),
            (OpCode::CREATE, creation("/e", "")),
        ];
        let answer = client.request(OpCode::MULTI, &list(&parts)).expect("the errors are in the results");
        let (mut rest, mut errors) = (&answer[..], Vec::new());
        for _ in parts {
            let (after, header) = MultiHeader::decode(rest).expect("a header");
            errors.push((header.op, ErrorCode(header.error)));
            rest = int(after).expect("the code again").0;
        }
        let expected = [ErrorCode::OK, ErrorCode::OK, ErrorCode::NODE_EXISTS, ErrorCode::RUNTIME_INCONSISTENCY];
        assert_eq!(errors, expected.map(|code| (OpCode::ERROR, code)));
        client.delete("/c").expect("it has no child");
    }
}

/// Apache's clients and ClickHouse expect different answers to a multiRead.
#[test]
fn the_parts_of_a_multi_read_are_answered_as_the_client_expects() {
    let server = Server::standalone("");
    let mut client = server.connect();
    client.create("/a", "data").expect("created");
    let reads = list(&[
        (OpCode::GET_DATA, read("/none", &[0])),
        (OpCode::EXISTS, read("/a", &[0])),
        (OpCode::FILTERED_LIST, read("/a", &[1, FILTER_ALL])),
    ]);
    assert_eq!(client.request(OpCode::MULTI_READ, &reads), Err(ErrorCode::MARSHALLING), "as in Apache");
    flags(&mut client).expect("there");
    let answer = client.request(OpCode::MULTI_READ, &reads).expect("results");
    let (rest, header) = MultiHeader::decode(&answer).expect("a header");
    assert_eq!((header.op, ErrorCode(header.error)), (OpCode::GET_DATA, ErrorCode::NO_NODE));
    let (rest, header) = MultiHeader::decode(rest).expect("a header");
    assert_eq!((header.op, header.error), (OpCode::EXISTS, 0));
    let (rest, _) = Stat::decode(rest).expect("a Stat");
    let (rest, header) = MultiHeader::decode(rest).expect("a header");
    assert_eq!((header.op, header.error), (OpCode::GET_CHILDREN2, 0));
    let (rest, _) = Stat::decode(names(rest).0).expect("a Stat");
    assert_eq!(MultiHeader::decode(rest), Ok((&[][..], MultiHeader::END)));

    client.create("/a/b", "").expect("created");
    assert_eq!(client.events, [(4, "/a".to_owned())], "the list has left a watch");
    assert_eq!(client.request(OpCode::CHECK, &record("/a", 0)), Ok(vec![]));
    assert_eq!(client.request(OpCode::CHECK, &record("/a", 1)), Err(ErrorCode::BAD_VERSION));
    let mut other = server.connect();
    assert_eq!(other.request(OpCode::CHECK, &record("/a", 0)), Err(ErrorCode::UNIMPLEMENTED), "as in Apache");
}

#[test]
fn a_stat_can_be_checked() {
    let server = Server::standalone("");
    let mut client = server.connect();
    client.create("/a", "").expect("created");
    let stat = client.get("/a").expect("there").1;
    let check = |stat: Stat| {
        let mut body = record("/a", -1);
        stat.encode(&mut body);
        (OpCode::CHECK_STAT, body)
    };
    let set = |data: &str| {
        let mut body = read("/a", &[]);
        body.buffer(Some(data.as_bytes()));
        body.int(-1);
        (OpCode::SET_DATA, body)
    };
    client.request(OpCode::MULTI, &list(&[check(stat), set("1")])).expect("results");
    assert_eq!(client.get("/a").expect("there").0, "1");
    client.request(OpCode::MULTI, &list(&[check(stat), set("2")])).expect("results");
    assert_eq!(client.get("/a").expect("there").0, "1", "the Stat has changed with the first setData");
    let (op, body) = check(stat);
    assert_eq!(client.request(op, &body), Err(ErrorCode::BAD_VERSION));
}
