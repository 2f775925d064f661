//! Every type of request across the boundary between applications.

use zkd_core::database::auth::Identity;
use zkd_core::database::pipeline::{ConnectionPhase, SessionRequest};
use zkd_core::database::session::password;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::path::{RAISE_COUNTER, STORED_OWNER};
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OPEN_ACL, OpCode, OpKind};

use crate::support::standalone::{Client, Server, create, error_of, get, set};

const NO_AUTH: ErrorCode = ErrorCode::NO_AUTH;
const RULES: &str = "appRule.a=path=/apps/a read=/shared MODE for sasl:a\nappRule.b=path=/apps/b MODE for sasl:b\n";

fn server(mode: &str) -> Server {
    let mut server = Server::with_settings(|config| (config.extended_types, config.reconfig) = (true, true));
    let mut client = server.connect();
    for path in ["/apps", "/apps/a", "/apps/a/x", "/apps/ab", "/apps/b", "/apps/b/secret", "/shared", "/free"] {
        client.write(&mut server, OpCode::CREATE, &create(path, 0));
    }
    server.flush();
    server.confine(&RULES.replace("MODE", mode));
    server
}

/// A client that may send ClickHouse's requests, too.
fn log_in(server: &mut Server, name: &str) -> Client {
    let mut client = server.connect();
    client.connection.secure(vec![if name == "super" { Identity::new(name, "") } else { Identity::new("sasl", name) }]);
    client.frames_of_connect();
    assert_eq!(ask(server, &mut client, OpCode::GET_DATA, "/keeper/api_version"), ErrorCode::OK);
    client
}

/// `None` for a request that names no znode, or is tested by itself. A new type of request has to be added here.
fn body(op: OpCode, path: &str) -> Option<Vec<u8>> {
    let mut name = Vec::new();
    name.ustring(path);
    let with = |rest: &[&[u8]]| [&name[..], &rest.concat()].concat();
    let [any, one, many] = [-1, 1, 100].map(i32::to_be_bytes);
    Some(match op {
        OpCode::CREATE | OpCode::CREATE2 | OpCode::CREATE_CONTAINER | OpCode::CREATE_IF_NOT_EXISTS => create(path, 0),
        OpCode::CREATE_TTL => [create(path, 5), 1000_i64.to_be_bytes().to_vec()].concat(),
        OpCode::SET_DATA => set(path, "new"),
        OpCode::SET_ACL => with(&[OPEN_ACL.as_bytes(), &any]),
        OpCode::DELETE | OpCode::TRY_REMOVE | OpCode::CHECK | OpCode::CHECK_NOT_EXISTS => with(&[&any]),
        OpCode::CHECK_STAT => with(&[&any, &[255; 68]]),
        OpCode::EXISTS | OpCode::GET_DATA | OpCode::GET_CHILDREN | OpCode::GET_CHILDREN2 => get(path, false),
        OpCode::GET_ACL | OpCode::GET_ALL_CHILDREN_NUMBER => with(&[]),
        OpCode::ADD_WATCH | OpCode::CHECK_WATCHES | OpCode::REMOVE_WATCHES => with(&[&one]),
        OpCode::REMOVE_RECURSIVE | OpCode::LIST_RECURSIVE => with(&[&many]),
        OpCode::FILTERED_LIST => with(&[&[0, 0]]),
        OpCode::LIST_WITH_STATS_AND_DATA => with(&[&[0, 0, 1, 1]]),
        OpCode::LIST_WITH_OPTIONS => [one.to_vec(), with(&[&[0, 0, 1, 1, 1], &many, &[0]])].concat(),
        OpCode::MULTI | OpCode::MULTI_READ | OpCode::SET_WATCHES | OpCode::SET_WATCHES2 | OpCode::RECONFIG => {
            return None;
        }
        OpCode::PING | OpCode::SYNC | OpCode::WHO_AM_I | OpCode::GET_EPHEMERALS | OpCode::CLOSE_SESSION => return None,
        _ if matches!(op.kind(), OpKind::Refused | OpKind::Connection) => return None,
        _ => panic!("{op:?} is not tested"),
    })
}

fn ask(server: &mut Server, client: &mut Client, op: OpCode, path: &str) -> ErrorCode {
    error_of(client.call(server, op, &body(op, path).expect("a request with a path")))
}

/// `None` if a multi cannot have such a part.
fn ask_in_multi(server: &mut Server, client: &mut Client, op: OpCode, path: &str) -> Option<ErrorCode> {
    let mut parts = Vec::new();
    MultiHeader { op, done: false, error: -1 }.encode(&mut parts);
    parts.extend(body(op, path)?);
    MultiHeader::END.encode(&mut parts);
    [OpCode::MULTI_READ, OpCode::MULTI].into_iter().find_map(|multi| {
        let (_, error, record) = client.call(server, multi, &parts);
        (error == ErrorCode::OK).then(|| ErrorCode(MultiHeader::decode(&record).expect("a result").1.error))
    })
}

#[test]
fn every_request_stops_at_the_boundary_and_nowhere_else() {
    let mut in_multis = 0;
    for op in (-20..600).map(OpCode).filter(|op| body(*op, "/").is_some()) {
        for (name, path, is_forbidden) in [
            ("a", "/apps/a/x", false),
            ("a", "/apps/b", true),
            ("a", "/apps/b/secret", true),
            ("a", "/apps/b/missing/too", true),
            ("a", "/apps/ab", true),
            ("a", "/shared", op.kind() == OpKind::Write),
            ("other", "/apps/b/secret", true),
            ("other", "/apps/ab", false),
            ("other", "/shared", false),
            ("super", "/apps/b/secret", false),
        ] {
            for mode in ["enforce", "report"] {
                let server = &mut server(mode);
                let client = &mut log_in(server, name);
                assert_eq!(ask(server, client, OpCode::ADD_WATCH, "/zookeeper/config"), ErrorCode::OK);
                let errors = [Some(ask(server, client, op, path)), ask_in_multi(server, client, op, path)];
                in_multis += usize::from(errors[1] == Some(NO_AUTH));
                for error in errors.into_iter().flatten() {
                    assert_ne!(error, ErrorCode::MARSHALLING, "{op:?}");
                    assert_eq!(
                        error == NO_AUTH,
                        is_forbidden && mode == "enforce",
                        "{mode} {name} {op:?} {path}: {error:?}"
                    );
                }
            }
        }
    }
    assert!(in_multis >= 100, "{in_multis}");
}

#[test]
fn an_application_can_set_itself_up_and_no_more() {
    let server = &mut server("enforce");
    let client = &mut log_in(server, "a");
    for (op, path, expected) in [
        (OpCode::GET_DATA, "/zookeeper/config", ErrorCode::OK),
        (OpCode::GET_DATA, "/keeper/availability_zone", ErrorCode::NO_NODE),
        (OpCode::GET_DATA, "/zookeeper/quota/apps/a/zookeeper_limits", ErrorCode::NO_NODE),
        (OpCode::EXISTS, "/", ErrorCode::OK),
        (OpCode::CREATE, "/apps", ErrorCode::NODE_EXISTS),
        (OpCode::REMOVE_RECURSIVE, "/apps/a", ErrorCode::OK),
        (OpCode::CREATE, "/apps/a", ErrorCode::OK),
        (OpCode::GET_CHILDREN, "", NO_AUTH),
        (OpCode::SET_DATA, "/apps", NO_AUTH),
        (OpCode::SET_ACL, "/", NO_AUTH),
        (OpCode::CREATE, "/zookeeper/quota/apps", NO_AUTH),
        (OpCode::GET_ACL, &format!("{STORED_OWNER}/apps/a"), ErrorCode::OK),
        (OpCode::GET_ACL, &format!("{STORED_OWNER}/apps/b"), NO_AUTH),
    ] {
        assert_eq!(ask(server, client, op, path), expected, "{op:?} {path}");
    }
    assert_eq!(client.call(server, OpCode::CREATE, &create("/apps/a", 2)).1, NO_AUTH, "a sequential sibling");
    assert_eq!(client.call(server, OpCode::CREATE, &create("/apps/a/", 2)).1, ErrorCode::OK);
    assert_eq!(client.call(server, OpCode::RECONFIG, &[255; 20]).1, NO_AUTH);
    for (name, expected) in [("a", ErrorCode::OK), ("b", NO_AUTH)] {
        let path = format!("{RAISE_COUNTER}/apps/{name}/0000000009");
        assert_eq!(ask_in_multi(server, client, OpCode::CREATE, &path), Some(expected));
    }
    server.confine(&RULES.replace("MODE", "removed"));
    assert_eq!(ask(server, client, OpCode::GET_DATA, "/apps/a"), NO_AUTH);
}

#[test]
fn nothing_reaches_into_a_subtree_from_above() {
    let server = &mut server("enforce");
    let [other, owner, neighbour] = &mut ["other", "b", "a"].map(|name| log_in(server, name));
    for op in [OpCode::REMOVE_RECURSIVE, OpCode::LIST_WITH_STATS_AND_DATA] {
        assert_eq!(ask(server, other, op, "/apps"), NO_AUTH, "{op:?}");
    }
    for op in [OpCode::LIST_RECURSIVE, OpCode::LIST_WITH_OPTIONS] {
        let list = other.call(server, op, &body(op, "/").expect("a list")).2;
        assert_eq!(["free", "secret"].map(|name| String::from_utf8_lossy(&list).contains(name)), [true, false]);
    }
    let since = server.database.read().last_zxid();
    for client in [&mut *other, neighbour] {
        assert_eq!(ask(server, client, OpCode::ADD_WATCH, "/"), ErrorCode::OK);
    }
    owner.call(server, OpCode::CREATE, &create("/apps/b/new", 0));
    ask(server, owner, OpCode::DELETE, "/apps/b/secret");
    log_in(server, "super").call(server, OpCode::SET_DATA, &set("/shared", "new"));
    for client in [other, neighbour] {
        assert_eq!(client.events(), ["changed /shared"]);
        let foreign = &["/apps/b", "/apps/b/new", "/apps/b/secret"][..];
        assert_eq!(
            client.set_watches(server, since, [foreign, foreign, foreign, foreign, &["/"]]),
            ["changed /shared"]
        );
    }
}

#[test]
fn quotas_and_the_acl_of_the_root_can_be_left_to_operators() {
    for (lines, name, is_refused) in [
        ("", "other", false),
        ("protectQuotasAndRoot=true", "other", true),
        ("protectQuotasAndRoot=true", "super", false),
    ] {
        let server = &mut Server::new();
        server.confine(lines);
        let client = &mut log_in(server, name);
        assert_eq!(ask(server, client, OpCode::CREATE, "/a"), ErrorCode::OK);
        for (op, path) in
            [(OpCode::SET_ACL, "/"), (OpCode::CREATE, "/zookeeper/quota/a"), (OpCode::DELETE, "/zookeeper/quota/a")]
        {
            assert_eq!(
                ask(server, client, op, path),
                if is_refused { NO_AUTH } else { ErrorCode::OK },
                "{op:?} {lines}"
            );
        }
    }
}

#[test]
fn with_a_secret_only_the_owner_resumes_a_session() {
    let (mut server, secret) = (Server::new(), "s".repeat(32));
    let session = server.connect().session();
    let resume = |server: &mut Server, password: &[u8]| {
        server.greet(SessionRequest { session, password: password.to_vec(), timeout_ms: 4000, read_only: None })
    };
    server.confine(&format!("sessionSecret={secret}, none"));
    let owner = resume(&mut server, &password(session));
    let told = owner.connection.lock().take_out()[24..40].to_vec();
    server.confine(&format!("sessionSecret={secret}"));
    for guess in [&password(session)[..], &[], &told[..15]] {
        assert_ne!(resume(&mut server, guess).session(), session);
    }
    assert_eq!(owner.connection.lock().phase(), ConnectionPhase::Open);
    assert_eq!(resume(&mut server, &told).session(), session);
}

#[test]
fn an_outsider_cannot_govern_the_parent_of_a_subtree() {
    let server = &mut server("enforce");
    let client = &mut log_in(server, "other");
    for (top, expected) in [("/apps", NO_AUTH), ("/free", ErrorCode::OK)] {
        assert_eq!(ask(server, client, OpCode::SET_ACL, top), expected);
        for path in [format!("/zookeeper/quota{top}"), format!("/zookeeper/quota{top}/zookeeper_limits")] {
            assert_eq!(ask(server, client, OpCode::CREATE, &path), expected, "{path}");
        }
    }
    assert_eq!(ask(server, client, OpCode::CREATE, "/apps/new"), ErrorCode::OK);
}

#[test]
fn the_violations_of_a_rule_go_with_it() {
    let mut server = server("enforce");
    for name in ["a", "b"] {
        let mut client = log_in(&mut server, name);
        assert_eq!(ask(&mut server, &mut client, OpCode::GET_DATA, "/free"), NO_AUTH);
    }
    server.confine("appRule.b=path=/apps/b for sasl:b\n");
    let database = server.database.read();
    let violations = database.overload().violations.lock();
    assert_eq!(violations.iter().map(|(rule, (count, _))| (&**rule, *count)).collect::<Vec<_>>(), [("b", 1)]);
}
