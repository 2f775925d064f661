//! Clients that ask for more than a server has.

use rustix::process::Signal;
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OpCode, RequestHeader};

use crate::support::{Ensemble, Server, eventually, path_body, zkd};

fn metric(server: &Server, name: &str) -> Option<u64> {
    let metrics = server.four_letter_word("mntr").ok()?;
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('\t')?.parse().ok())
}

#[test]
fn the_limit_of_the_smallest_voter_holds_also_while_it_is_down() {
    let mut ensemble = Ensemble::new(3, "");
    let sids: Vec<_> = ensemble.sids().collect();
    let file = ensemble[sids[0]].config_file();
    let text = std::fs::read_to_string(&file).expect("zoo.cfg");
    std::fs::write(file, text + "dataMaxBytes=1M\n").expect("zoo.cfg is written");
    sids.iter().for_each(|sid| ensemble[*sid].launch());
    let knows = |server: &Server| metric(server, "zk_data_max_bytes") == Some(1 << 20);
    eventually("all know the limit", || sids.iter().all(|sid| knows(&ensemble[*sid])).then_some(()));
    ensemble[sids[0]].kill();
    // The other two have to elect a leader anew.
    ensemble[sids[1]].kill();
    ensemble[sids[1]].start();
    eventually("the restarted member knows the limit", || knows(&ensemble[sids[1]]).then_some(()));
    let (server, data) = (&ensemble[ensemble.leader()], "x".repeat(300_000));
    let mut client = server.connect();
    client.create("/leak", "").expect("created");
    for path in ["/leak/1", "/leak/2", "/leak/3"] {
        client.create(path, &data).expect("created");
    }
    eventually("the subtree is named", || {
        server.four_letter_word("info").ok()?.contains(r#"for data; \"/leak\" has grown to 0.9 MiB"#).then_some(())
    });
    assert_eq!(client.create("/leak/4", &data), Err(ErrorCode::BAD_ARGUMENTS));
    assert_eq!(metric(server, "zk_refused_for_memory"), Some(1));
    client.delete("/leak/1").expect("deleted");
    client.create("/leak/4", &data).expect("there is room again");
}

#[test]
fn a_tree_above_half_of_the_memory_stays_writable_after_an_upgrade_but_not_after_a_leak() {
    let mut server = Server::standalone("memoryMaxBytes=32M\n");
    let fill = |server: &Server, most| {
        let (mut client, data) = (server.connect(), "x".repeat(250_000));
        (0..most).take_while(|_| client.create_with("/n", &data, 2, zkd_core::wire::proto::OPEN_ACL).is_ok()).count()
    };
    assert_eq!(fill(&server, 100), 67, "16 MiB");
    for (lines, most, accepted) in [("", 100, 0), ("dataMaxBytes=off\n", 4, 4), ("", 100, 6)] {
        server.stop();
        server.configure(&format!("memoryMaxBytes=32M\n{lines}"));
        server.start();
        assert_eq!(fill(&server, most), accepted);
    }
}

#[test]
fn the_children_of_a_leak_are_listed_at_the_data_limit() {
    let server = Server::standalone("memoryMaxBytes=32M\nforceSync=no\n");
    let (mut client, name) = (server.connect(), "n".repeat(4000));
    client.create("/leak", "").expect("created");
    let leaked = (0..10_000).take_while(|number| client.create(&format!("/leak/{name}{number}"), "").is_ok()).count();
    assert!((3000..10_000).contains(&leaked), "{leaked}");
    for _ in 0..2 {
        assert_eq!(client.children("/leak").expect("the list is far above unreadAnswersMaxBytes").len(), leaked);
    }
}

#[test]
fn migrate_check_compares_the_data_with_the_limit() {
    let mut server = Server::standalone("");
    server.connect().create("/data", &"x".repeat(900_000)).expect("created");
    server.stop();
    for (limit, is_ready, text) in
        [("512K", false, "would refuse writes"), ("1M", true, "may soon refuse"), ("2M", true, "2.00 MiB")]
    {
        let (file, setting) = (server.config_file(), format!("dataMaxBytes={limit}"));
        let output = zkd(&["migrate", "check", "--config", file.to_str().expect("UTF-8"), "--set", &setting]);
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() == is_ready && said.contains(text), "{limit}: {said}");
    }
}

#[test]
fn a_leader_with_little_memory_gives_up_a_frozen_follower_early() {
    let ensemble = Ensemble::start(3, "memoryMaxBytes=128M\nsyncLimit=100\n");
    let leader = ensemble.leader();
    let frozen = ensemble.sids().find(|sid| *sid != leader).expect("a follower");
    let (mut client, data) = (ensemble[leader].connect(), "x".repeat(900_000));
    client.create("/state", "").expect("created");
    ensemble[frozen].signal(Signal::STOP);
    let is_given_up = (0..60).any(|_| {
        client.set("/state", &data).expect("a quorum is left");
        ensemble[leader].log().contains("it is reading too slowly")
    });
    assert!(is_given_up, "{}", ensemble[leader].log());
}

#[test]
fn a_request_above_the_limit_gets_an_error_and_the_connection_stays() {
    let server = Server::standalone("");
    let mut client = server.connect();
    client.create("/a", "before").expect("created");
    assert_eq!(client.set("/a", &"x".repeat(3 << 20)), Err(ErrorCode::BAD_ARGUMENTS));
    assert_eq!(client.get("/a").map(|(data, _)| data).as_deref(), Ok("before"));
    assert!(server.log().lines().any(|line| line.contains("jute.maxbuffer") && line.contains("\"/a\"")));
    assert_eq!(client.request(OpCode::SET_WATCHES, &vec![0; 2 << 20]), Err(ErrorCode::CONNECTION_LOSS));
}

#[test]
fn a_request_above_the_limit_gets_its_error_only_when_all_of_it_was_sent() {
    let server = Server::standalone("jute.maxbuffer=2000\n");
    let mut client = server.connect();
    let mut frame = 100_000_i32.to_be_bytes().to_vec();
    RequestHeader { xid: 1, op: OpCode::SET_DATA }.encode(&mut frame);
    frame.ustring("/a");
    frame.resize(4 + 100_000, 0);
    let (most, last) = frame.split_at(frame.len() - 1);
    client.send_bytes(most);
    eventually("the server sees the length", || server.log().contains("refusing a request").then_some(()));
    server.connect().create("/later", "").expect("created");
    assert!(!client.has_reply(), "the Java client would disconnect");
    client.send_bytes(last);
    assert_eq!(client.receive().expect("a reply").0.error, ErrorCode::BAD_ARGUMENTS);
    client.get("/later").expect("the connection goes on");
}

#[test]
fn a_cache_may_fill_the_spare_memory_with_watches_until_the_tree_needs_it() {
    let server = Server::standalone("memoryMaxBytes=64M\nforceSync=no\n");
    let mut cache = server.connect();
    // These watches take twice their share.
    for number in 0..2400 {
        let path = format!("/{number:04000}");
        cache.create(&path, "").expect("created");
        let mut watch = path_body(&path);
        watch.boolean(true);
        cache.request(OpCode::GET_DATA, &watch).expect("watched");
    }
    let mut writer = server.connect();
    for number in 0..160 {
        writer.create(&format!("/data-{number}"), &"x".repeat(100_000)).expect("below the data limit");
    }
    eventually("the cache is disconnected", || cache.get("/").err());
    assert!(server.log().contains("its watches do not fit"));
}

#[test]
fn a_client_that_reads_gets_a_response_of_100_megabytes() {
    let server = Server::standalone("memoryMaxBytes=2G\n");
    let mut client = server.connect();
    client.create("/big", &"x".repeat(1_000_000)).expect("created");
    let mut reads = Vec::new();
    for _ in 0..100 {
        MultiHeader { op: OpCode::GET_DATA, done: false, error: -1 }.encode(&mut reads);
        reads.ustring("/big");
        reads.boolean(false);
    }
    MultiHeader::END.encode(&mut reads);
    let results = client.request(OpCode::MULTI_READ, &reads).expect("results");
    assert_eq!(results.len(), 100 * (9 + 4 + 1_000_000 + 68) + 9);
    client.set("/big", "small").expect("the connection goes on");
}

#[test]
fn a_rate_limit_delays_only_its_user_or_only_reports() {
    for (mode, is_delayed) in [("delay", true), ("report", false)] {
        let server =
            Server::standalone(&format!("rateLimitMode={mode}\nrateLimit.etl=writeBytes=100K for digest:etl\n"));
        let (mut limited, mut other, data) = (server.connect(), server.connect(), "x".repeat(150_000));
        limited.auth("digest", "etl:secret").expect("logged in");
        other.create("/other", &data).expect("created");
        assert_eq!(metric(&server, "zk_rate_limited_requests"), Some(0));
        let began = std::time::Instant::now();
        limited.create("/limited", &data).expect("it does not fail");
        assert!(!is_delayed || began.elapsed().as_millis() >= 400);
        assert_eq!(metric(&server, "zk_rate_limited_requests"), Some(1));
        assert_eq!(server.log().contains("delay_ms=0"), !is_delayed);
    }
}

#[test]
fn an_operator_is_warned_before_sequence_numbers_run_out() {
    let server = Server::standalone("");
    let mut client = server.connect();
    client.create("/queue", "").expect("created");
    let mut raise = Vec::new();
    MultiHeader { op: OpCode::CREATE, done: false, error: -1 }.encode(&mut raise);
    raise.ustring(&format!("{}/queue/n1932735274", zkd_core::wire::path::RAISE_COUNTER));
    raise.buffer(None);
    raise.extend_from_slice(zkd_core::wire::proto::OPEN_ACL.as_bytes());
    raise.int(0);
    MultiHeader::END.encode(&mut raise);
    client.request(OpCode::MULTI, &raise).expect("raised");
    for warnings in [0, 1] {
        client.create_with("/queue/n", "", 2, zkd_core::wire::proto::OPEN_ACL).expect("created");
        assert_eq!(metric(&server, "zk_sequence_number_warnings"), Some(warnings));
    }
    eventually("the status names the znode", || {
        server.four_letter_word("info").ok()?.contains(r#"sequence numbers below \"/queue\""#).then_some(())
    });
}
