//! `zkd member drain`, `zkd member resume` and `zkd rebalance`, with clients that reconnect as real ones do.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddrV4, TcpStream};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::Value;
use zkd_core::wire::ids::{SessionId, Sid};
use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{AddWatchMode, ErrorCode, OPEN_ACL, OpCode};

use crate::support::{
    ADMIN_SERVER, Client, EPHEMERAL, Ensemble, Server, admin_address, command, eventually, path_body, zkd,
};

/// How long a client pauses between its requests, and between its attempts to connect.
const PAUSE: Duration = Duration::from_millis(50);

/// A client that keeps writing. After a lost connection it tries the next of its servers.
struct Roamer {
    session: SessionId,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Roamer {
    /// Connects to the first of the servers.
    fn start(ensemble: &Ensemble, sids: &[Sid]) -> Self {
        let servers: Vec<_> = sids.iter().map(|sid| ensemble[*sid].client_address()).collect();
        let mut client = Client::connect(servers[0]).expect("a session");
        let (session, stop) = (client.session, Arc::new(AtomicBool::new(false)));
        client.create_with(&format!("/{session}"), "", EPHEMERAL, OPEN_ACL).expect("created");
        let stopped = Arc::clone(&stop);
        Self { session, stop, thread: Some(thread::spawn(move || roam(client, &servers, &stopped))) }
    }

    /// Fails if the client has lost its session, or has met another error.
    fn finish(mut self) {
        self.stop.store(true, Relaxed);
        self.thread.take().expect("running").join().expect("the client has had no error");
    }
}

impl Drop for Roamer {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
    }
}

fn roam(mut client: Client, servers: &[SocketAddrV4], stop: &AtomicBool) {
    let (path, mut next) = (format!("/{}", client.session), servers.iter().cycle().skip(1));
    while !stop.load(Relaxed) {
        let result = match client.set(&path, "") {
            Err(ErrorCode::CONNECTION_LOSS) => client.reconnect(*next.next().expect("a cycle")),
            other => other.map(drop),
        };
        assert!(matches!(result, Ok(()) | Err(ErrorCode::CONNECTION_LOSS)), "{path}: {result:?}");
        thread::sleep(PAUSE);
    }
}

/// Starts three members. Returns them with the leader first.
fn start(lines: &str) -> (Ensemble, [Sid; 3]) {
    let mut ensemble = Ensemble::new(3, &format!("{ADMIN_SERVER}maxSessionTimeout=8000\n{lines}"));
    ensemble.sids().for_each(|sid| ensemble[sid].launch());
    let sids = eventually("every member knows all admin servers", || {
        let overviews: Vec<_> = ensemble.sids().map(|sid| json(&run(&ensemble[sid], &["status", "--json"]))).collect();
        let members = |overview: &Value| overview["members"].as_array().cloned().unwrap_or_default();
        let is_ready = |member: &&Value| member["admin"].is_string() && member["role"] != "looking";
        overviews.iter().all(|overview| members(overview).iter().filter(is_ready).count() == 3).then_some(())?;
        let leader = members(&overviews[0]).into_iter().find(|member| member["role"] == "leader")?["id"].as_i64()?;
        Some([0, 1, 2].map(|step| Sid((leader - 1 + step) % 3 + 1)))
    });
    (ensemble, sids)
}

fn run(server: &Server, arguments: &[&str]) -> Output {
    zkd(&[arguments, &["--server", &server.client_address().to_string()]].concat())
}

/// Runs `zkd member VERB ID`.
fn member(ensemble: &Ensemble, verb: &str, sid: Sid, options: &[&str]) -> Output {
    run(&ensemble[sid], &[&["member", verb, &sid.0.to_string()], options].concat())
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

#[track_caller]
fn expect(output: &Output, status: i32, part: &str) {
    let said = String::from_utf8_lossy(&[&*output.stderr, &output.stdout].concat()).into_owned();
    assert!(
        output.status.code() == Some(status) && said.contains(part),
        "{}, expected {part:?}: {said}",
        output.status
    );
}

fn is_ready(server: &Server) -> bool {
    let (mut stream, mut response) = (TcpStream::connect(admin_address(server)).expect("connected"), String::new());
    stream.write_all(b"GET /readyz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").expect("sent");
    stream.read_to_string(&mut response).expect("a response");
    response.starts_with("HTTP/1.1 200")
}

fn clients(server: &Server) -> usize {
    server.four_letter_word("cons").expect("a response").matches("sid=").count()
}

#[test]
fn a_leader_is_drained_and_restarted_and_gets_clients_back() {
    let (mut ensemble, [a, b, c]) = start("");
    let roamers: Vec<_> =
        [[a, b, c], [a, c, b]].iter().cycle().take(6).map(|sids| Roamer::start(&ensemble, sids)).collect();
    expect(&member(&ensemble, "drain", a, &["--dry-run"]), 0, "hand over the leadership and send 6 clients");
    assert!(is_ready(&ensemble[a]));
    expect(&member(&ensemble, "drain", a, &["--over", "0"]), 0, "Moved 6 clients. You can stop");
    assert_eq!((ensemble[a].mode().as_deref(), clients(&ensemble[a])), (Some("follower"), 0));
    assert!(!is_ready(&ensemble[a]));
    assert_eq!(Client::connect(ensemble[a].client_address()).err(), Some(ErrorCode::CONNECTION_LOSS));
    expect(&member(&ensemble, "drain", b, &[]), 1, &format!("not be a quorum without it (server {} is draining)", a.0));
    assert!(is_ready(&ensemble[b]));

    ensemble[a].stop();
    expect(&member(&ensemble, "drain", b, &[]), 1, &format!("server {} does not answer", a.0));
    ensemble[a].start();
    assert!(is_ready(&ensemble[a]), "a restart ends the drain");
    expect(&run(&ensemble[a], &["rebalance", "--dry-run"]), 0, "Nothing was changed");
    assert_eq!(clients(&ensemble[a]), 0);
    expect(&run(&ensemble[a], &["rebalance", "--over", "0"]), 0, "The clients are spread evenly now");
    assert_eq!([a, b, c].map(|sid| clients(&ensemble[sid])), [2, 2, 2]);
    roamers.into_iter().for_each(Roamer::finish);
}

#[test]
fn clients_that_cannot_move_keep_their_sessions_and_are_named() {
    let (ensemble, [_, a, b]) = start("localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n");
    let roamers = [&[a][..], &[a], &[a, a, b]].map(|sids| Roamer::start(&ensemble, sids));
    let mut local = ensemble[a].connect();
    let drained = thread::scope(|scope| {
        let drain = scope.spawn(|| member(&ensemble, "drain", a, &["--over", "0", "--json"]));
        eventually("the drain has a result", || {
            local.get("/").expect("a local session stays connected");
            thread::sleep(PAUSE);
            drain.is_finished().then_some(())
        });
        drain.join().expect("no panic")
    });
    let result = json(&drained);
    assert_eq!(
        (drained.status.code(), &result["may_stop"], &result["moved"]),
        (Some(1), &false.into(), &1.into()),
        "{result}"
    );
    for (session, reason) in
        [(roamers[0].session, "came back"), (roamers[1].session, "came back"), (local.session, "local")]
    {
        let named = result["remaining_clients"]
            .as_array()
            .expect("a list")
            .iter()
            .find(|it| it["session"] == session.to_string());
        assert!(named.is_some_and(|client| client["reason"].to_string().contains(reason)), "{session}: {result}");
    }
    local.close().expect("closed");
    expect(&member(&ensemble, "resume", a, &[]), 0, "accepts clients again");
    assert!(is_ready(&ensemble[a]));

    expect(&run(&ensemble[a], &["rebalance", "--over", "0"]), 1, "keep coming back");
    roamers.into_iter().for_each(Roamer::finish);
}

#[test]
fn a_drain_outlives_its_caller_and_pauses_when_nobody_else_serves() {
    let (mut ensemble, [_leader, a, b]) = start("leaderServes=no\n");
    let roamers = [(); 2].map(|()| Roamer::start(&ensemble, &[a, b]));
    let server = ensemble[a].client_address().to_string();
    let mut drain = command(&["member", "drain", &a.0.to_string(), "--over", "2s", "--server", &server]);
    let began = Instant::now();
    let mut caller = drain.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().expect("zkd runs");
    let first = BufReader::new(caller.stderr.take().expect("piped")).lines().next().expect("a line").expect("text");
    assert!(first.contains(&format!("send 2 clients to server {} ", b.0)), "{first}");
    caller.kill().and_then(|()| caller.wait()).expect("a child");
    eventually("the clients have moved", || (clients(&ensemble[b]) == 2).then_some(()));
    assert!(began.elapsed() >= Duration::from_secs(1), "the second client is closed after half of the time");
    expect(&member(&ensemble, "drain", a, &[]), 0, "Moved 2 clients. You can stop");

    ensemble[b].kill();
    eventually("the drained member serves again", || {
        (is_ready(&ensemble[a]) && clients(&ensemble[a]) == 2).then_some(())
    });
    ensemble[a].connect().close().expect("closed");
    expect(&member(&ensemble, "drain", a, &[]), 1, "no other member can take clients");
    roamers.into_iter().for_each(Roamer::finish);
}

#[test]
fn a_drain_before_a_stop_waits_for_a_restarting_member_within_its_time() {
    let (mut ensemble, [_leader, a, b]) = start("");
    let roamer = Roamer::start(&ensemble, &[a, b]);
    ensemble[b].stop();
    expect(&member(&ensemble, "drain", a, &["--within", "1s"]), 1, "was not drained");
    expect(&run(&ensemble[a], &["member", "drain"]), 1, "name the member by its ID");

    let config = ensemble[a].config_file().display().to_string();
    let mut drain = command(&["member", "drain", "--server", &config, "--within", "10m"]);
    let mut caller = drain.stderr(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("zkd runs");
    let mut progress = BufReader::new(caller.stderr.take().expect("piped")).lines().map_while(Result::ok);
    assert!(progress.any(|line| line.starts_with("Waiting, because") && line.contains("does not answer")));
    assert!(is_ready(&ensemble[a]));
    ensemble[b].start();
    expect(&caller.wait_with_output().expect("a child"), 0, "Sent 1 client away.");
    eventually("the client has moved", || (clients(&ensemble[b]) == 1).then_some(()));
    roamer.finish();
}

/// Sessions that outlast a test, although their clients send no pings.
const LONG_SESSIONS: &str = "minSessionTimeout=600000\nmaxSessionTimeout=600000\n";

/// A ClickHouse server that asks for Keeper's features, and one that only has a replicated table.
fn clickhouse_servers(server: &Server) -> [Client; 2] {
    let [mut new, mut old] = [server.connect(), server.connect()];
    new.get("/keeper/feature_flags").expect("the flags");
    for path in ["/table", "/table/replicas", "/table/replicas/r1"] {
        old.create(path, "").expect("created");
    }
    old.create_with("/table/replicas/r1/is_active", "", EPHEMERAL, OPEN_ACL).expect("created");
    [new, old]
}

#[test]
fn a_drain_announces_the_sessions_of_clickhouse_and_does_not_wait_for_them() {
    let (ensemble, [_, a, b]) = start(LONG_SESSIONS);
    let clickhouse = clickhouse_servers(&ensemble[a]);
    let roamer = Roamer::start(&ensemble, &[a, b]);
    let mut other = ensemble[a].connect();
    other.create_with("/table/is_active", "", EPHEMERAL, OPEN_ACL).expect("created");
    expect(&member(&ensemble, "drain", a, &["--dry-run"]), 0, "The drain will cost 2 sessions");
    other.close().expect("closed");

    let drained = member(&ensemble, "drain", a, &["--over", "0"]);
    expect(&drained, 0, "The drain will cost 2 sessions");
    expect(&drained, 0, "Moved 1 client. The drain has cost 2 sessions");
    for mut client in clickhouse {
        assert_eq!(client.get("/").err(), Some(ErrorCode::CONNECTION_LOSS));
        client
            .reconnect(ensemble[b].client_address())
            .expect("a client that only looks like ClickHouse keeps its session");
    }
    roamer.finish();
}

#[test]
fn a_rebalance_moves_other_clients_and_leaves_clickhouse_alone() {
    let (ensemble, [_, a, b]) = start(LONG_SESSIONS);
    let clickhouse = clickhouse_servers(&ensemble[a]);
    let roamer = Roamer::start(&ensemble, &[a, b]);
    expect(&run(&ensemble[a], &["rebalance", "--dry-run"]), 0, "would send 1 of its 3 clients");
    expect(&run(&ensemble[a], &["rebalance", "--over", "0"]), 1, "leaves 2 clients alone, because ClickHouse");
    assert_eq!(clients(&ensemble[b]), 1);
    for mut client in clickhouse {
        client.get("/").expect("it is still connected");
    }
    roamer.finish();
}

#[test]
fn a_rebalance_stops_at_the_first_client_that_opens_a_new_session() {
    let (ensemble, [_, a, b]) = start(LONG_SESSIONS);
    let (mut connected, mut replaced) = ([(); 6].map(|()| ensemble[a].connect()), Vec::new());
    for lost in [1, 0] {
        let result = thread::scope(|scope| {
            let rebalance = scope.spawn(|| run(&ensemble[a], &["rebalance", "--over", "0", "--json"]));
            eventually("the rebalance has a result", || {
                for client in &mut connected {
                    if client.get("/").is_err() {
                        replaced.push(std::mem::replace(client, ensemble[a].connect()));
                    }
                }
                rebalance.is_finished().then_some(())
            });
            json(&rebalance.join().expect("no panic"))
        });
        assert_eq!((replaced.len(), &result["lost"]), (1, &lost.into()), "{result}");
    }
    // A client that was only slow clears its address.
    replaced[0].reconnect(ensemble[b].client_address()).expect("the session is alive");
    expect(&run(&ensemble[a], &["rebalance", "--dry-run"]), 0, "would send 3 of its 6 clients");
}

#[test]
fn a_client_that_is_far_behind_on_its_events_is_moved_before_its_session_expires() {
    const EVENTS: usize = 25_000;
    let (ensemble, [leader, drained, other]) = start("");
    let path = format!("/{}", "n".repeat(1000));
    let mut cache = ensemble[drained].connect();
    cache.create_with(&path, "", EPHEMERAL, OPEN_ACL).expect("created");
    let mut watch = path_body(&path);
    watch.int(AddWatchMode::Persistent as i32);
    cache.request(OpCode::ADD_WATCH, &watch).expect("watching");

    let mut changes = Vec::new();
    for _ in 0..500 {
        put_multi_header(&mut changes, OpCode::SET_DATA.0, false);
        changes.extend(path_body(&path));
        changes.buffer(None);
        changes.int(-1);
    }
    put_multi_header(&mut changes, -1, true);
    let mut writer = ensemble[leader].connect();
    let other = ensemble[other].client_address();
    thread::scope(|scope| {
        // At this pace, all events would take several session timeouts.
        let reader = scope.spawn(|| {
            while (0..100).all(|_| cache.skip_frame().is_ok()) && cache.send_ping().is_ok() {
                thread::sleep(PAUSE * 2);
            }
            cache.reconnect(other)
        });
        for _ in 0..EVENTS / 500 {
            writer.request(OpCode::MULTI, &changes).expect("changed");
        }
        expect(&member(&ensemble, "drain", drained, &["--over", "0"]), 0, "You can stop");
        assert_eq!(reader.join().expect("no panic"), Ok(()));
    });
}

fn put_multi_header(out: &mut Vec<u8>, op: i32, is_end: bool) {
    out.int(op);
    out.boolean(is_end);
    out.int(-1);
}
