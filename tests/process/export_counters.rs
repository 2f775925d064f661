//! Versions and sequence numbers survive `zkd export` and `zkd import`, and the requests with which zkd raises them.

use zkd_client::{Client, ClientError, CreateMode, Op, Watch};
use zkd_core::wire::proto::{Acl, ErrorCode, Perms};

use crate::export::{ImportFile, address, client, znodes};
use crate::support::{Ensemble, Server, succeed, zkd};

/// Creates a sequential child of `parent`, and returns its path.
pub(crate) fn enqueue(client: &Client, parent: &str) -> String {
    client.create(&format!("{parent}/item-"), None, CreateMode::PersistentSequential).wait().expect("created")
}

pub(crate) fn version(client: &Client, path: &str) -> i32 {
    client.get_data(path, Watch::No).wait().expect("it exists").1.version
}

#[test]
fn a_queue_goes_on_with_its_numbers_after_an_import_through_a_follower() {
    let from = Server::standalone("");
    let source = client(&from);
    source.create("/queue", Some(b"0"), CreateMode::Persistent).wait().expect("created");
    for number in 0..7 {
        let item = enqueue(&source, "/queue");
        source.set_data("/queue", Some(b"1"), -1).wait().expect("written");
        if number < 5 {
            source.delete(&item, -1).wait().expect("deleted");
        }
    }
    let exported = succeed(&["export", &address(&from), "/queue"]);
    assert_eq!(znodes(&exported)[0], r#"{"path":"/","data":"1","version":7,"next_sequence":7}"#);
    assert_eq!(znodes(&succeed(&["export", &from.data_dir().display().to_string(), "/queue"])), znodes(&exported));

    let (ensemble, file) = (Ensemble::start(3, ""), ImportFile::new(&exported));
    let leader = ensemble.leader();
    let to = &ensemble[ensemble.sids().find(|sid| *sid != leader).expect("a follower")];
    // The second run has nothing to raise.
    for _ in 0..2 {
        succeed(&["import", &file.name(), "--server", &address(to)]);
        assert_eq!(znodes(&succeed(&["export", &address(to), "/queue"])), znodes(&exported));
    }
    assert_eq!(enqueue(&client(to), "/queue"), "/queue/item-0000000007");
    succeed(&["import", &file.name(), "--server", &address(to)]);
    assert_eq!(enqueue(&client(to), "/queue"), "/queue/item-0000000008", "a counter is never lowered");
    for sid in ensemble.sids() {
        ensemble[sid].connect().sync().expect("there is a leader");
        let figures = ensemble[sid].four_letter_word("mntr").expect("an answer");
        assert!(figures.contains("zk_digest_mismatches_count\t0\n"), "{figures}");
    }
}

#[test]
fn new_and_existing_parents_get_their_sequence_numbers() {
    let server = Server::standalone("");
    let client = client(&server);
    for path in ["/app", "/app/old"] {
        client.create(path, None, CreateMode::Persistent).wait().expect("created");
    }
    let lines = [
        r#"{"path":"/","next_sequence":3}"#,
        r#"{"path":"/exact","next_sequence":1}"#,
        r#"{"path":"/gap","next_sequence":2}"#,
        r#"{"path":"/old","next_sequence":5}"#,
        r#"{"path":"/exact/a","version":1}"#,
        r#"{"path":"/gap/a"}"#,
    ];
    let (file, address) = (ImportFile::new(lines.join("\n")), address(&server));
    for root in ["/app", "/new"] {
        succeed(&["import", &file.name(), "--server", &address, "--to", root]);
        assert_eq!(znodes(&succeed(&["export", &address, root]))[..lines.len()], lines, "{root}");
    }
}

#[test]
fn counters_are_raised_below_a_chroot_and_in_spite_of_strict_acls() {
    let server = Server::standalone("");
    client(&server).create("/chroot", None, CreateMode::Persistent).wait().expect("created");
    let lines = [
        r#"{"path":"/","data":"a","acl":["world:anyone:r"],"version":1000000,"next_sequence":2000000000}"#,
        r#"{"path":"/leaf","acl":["world:anyone:cr"],"version":2}"#,
    ];
    let (file, chroot) = (ImportFile::new(lines.join("\n")), format!("{}/chroot", address(&server)));
    succeed(&["import", &file.name(), "--server", &chroot, "--to", "/app"]);
    assert_eq!(znodes(&succeed(&["export", &address(&server), "/chroot/app"]))[..2], lines);
}

#[test]
fn an_import_says_which_counters_it_could_not_raise() {
    let server = Server::standalone("");
    let client = client(&server);
    let read_only = [Acl { perms: Perms::READ, scheme: Some("world".into()), id: Some("anyone".into()) }];
    client.create_with_acl("/fixed", None, &read_only, CreateMode::Persistent).wait().expect("created");
    client.create("/other", Some(b"mine"), CreateMode::Persistent).wait().expect("created");
    let file = ImportFile::new(concat!(
        r#"{"path":"/fixed","acl":["world:anyone:r"],"version":5}"#,
        "\n",
        r#"{"path":"/other","data":"theirs","version":5}"#,
        "\n",
        r#"{"path":"/empty","container":true,"version":5,"next_sequence":9}"#,
    ));
    let done = zkd(&["import", &file.name(), "--server", &address(&server), "--to", "/", "--on-conflict", "skip"]);
    let said = String::from_utf8_lossy(&done.stderr);
    assert!(
        done.status.success() && said.contains("1 znodes have a lower version") && said.contains("/fixed"),
        "{said}"
    );
    assert_eq!(["/fixed", "/other", "/empty"].map(|path| version(&client, path)), [0, 0, 5]);
    let (_, container) = client.get_data("/empty", Watch::No).wait().expect("it exists");
    assert_eq!(container.cversion, 0, "the server would delete an empty container that has had a child");
}

#[test]
fn a_file_of_format_1_is_imported() {
    let server = Server::standalone("");
    let lines = [r#"{"path":"/","data":"a"}"#, r#"{"end_of_export":true,"znodes":1}"#];
    let header = r#"{"zkd_export_format":1,"source":"zk1:2181","path":"/app","time":"2026-12-20T10:15:00Z"}"#;
    let file = ImportFile::new([header, lines[0], lines[1]].join("\n"));
    succeed(&["import", &file.name(), "--server", &address(&server)]);
    assert_eq!(znodes(&succeed(&["export", &address(&server), "/app"])), lines);
}

#[test]
fn the_server_refuses_to_lower_a_counter_or_to_let_it_overflow() {
    let server = Server::standalone("");
    let client = client(&server);
    client.create("/a", None, CreateMode::Persistent).wait().expect("created");
    let no_create =
        [Acl { perms: Perms::READ | Perms::WRITE, scheme: Some("world".into()), id: Some("anyone".into()) }];
    client.create_with_acl("/b", None, &no_create, CreateMode::Persistent).wait().expect("created");
    let set = |path, version| Op::SetDataWithVersion { path, data: None, version };
    let create = |path| Op::CreateWithSequenceNumber { path };
    client.multi(&[set("/a", 10), create("/a/x0000000010"), set("/", 3)]).wait().expect("raised");
    for (op, expected) in [
        (set("/a", 20), ErrorCode::BAD_VERSION),
        (set("/a", i32::MIN), ErrorCode::BAD_VERSION),
        (set("/missing", 1), ErrorCode::NO_NODE),
        (create("/a/y0000000020"), ErrorCode::BAD_VERSION),
        (create("/a/y2000000000"), ErrorCode::BAD_ARGUMENTS),
        (create("/a/y9999999999"), ErrorCode::BAD_ARGUMENTS),
        (create("/a/y+000000099"), ErrorCode::BAD_ARGUMENTS),
        (create("/a/\u{e9}000000099"), ErrorCode::BAD_ARGUMENTS),
        (create("/a/99"), ErrorCode::BAD_ARGUMENTS),
        (create("/b/y0000000020"), ErrorCode::NO_AUTH),
    ] {
        let refused = client.multi(&[set("/a", 20), create("/a/x0000000020"), op]).wait();
        assert!(matches!(refused, Err(ClientError::Code { code, .. }) if code == expected), "{op:?}: {refused:?}");
    }
    assert_eq!((version(&client, "/a"), version(&client, "/")), (10, 3), "a failed multi raises nothing");
    assert_eq!(enqueue(&client, "/a"), "/a/item-0000000011");
    assert!(server.four_letter_word("mntr").expect("an answer").contains("zk_digest_mismatches_count\t0\n"));
}
