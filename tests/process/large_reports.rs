//! Reports that are much larger than a socket's buffers, and callers that read them late or never.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::{Value, json};
use zkd_core::wire::jute::{JuteWrite, text, vector};
use zkd_core::wire::proto::{OPEN_ACL, OpCode};

use crate::support::{ADMIN_SERVER, Client, EPHEMERAL, Server, TIMEOUT, admin_address, ask_admin, eventually};

fn start(lines: &str) -> Server {
    Server::standalone(&format!("{ADMIN_SERVER}minSessionTimeout=600000\nmaxSessionTimeout=600000\n{lines}"))
}

/// Paths of 1 kB each, which are not sorted.
fn paths(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("/{number}-{}", "x".repeat(1000))).collect()
}

fn watcher(server: &Server, paths: &[String]) -> Client {
    let mut client = server.connect();
    for part in paths.chunks(500) {
        let mut body = Vec::new();
        body.long(0);
        for paths in [&[], part, &[]] {
            body.length(paths.len());
            paths.iter().for_each(|path| body.ustring(path));
        }
        client.request(OpCode::SET_WATCHES, &body).expect("done");
    }
    client
}

/// Returns when the response has begun.
fn request(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout above 0");
    stream.write_all(text.as_bytes()).expect("sent");
    stream.peek(&mut [0]).expect("a response");
    stream
}

fn word(server: &Server, word: &str) -> TcpStream {
    request(server.client_address().into(), word)
}

/// HTTP/1.0 has no chunks to decode.
fn get(server: &Server, command: &str) -> TcpStream {
    request(admin_address(server), &format!("GET /commands/{command} HTTP/1.0\r\n\r\n"))
}

fn read(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("a response");
    text
}

fn read_json(stream: TcpStream) -> Value {
    serde_json::from_str(read(stream).split_once("\r\n\r\n").expect("a head").1).expect("JSON")
}

fn indented(paths: &[String]) -> String {
    paths.iter().flat_map(|path| ["\t", path, "\n"]).collect()
}

#[cfg(target_os = "linux")]
#[test]
fn callers_that_do_not_read_take_little_memory_and_hold_up_nobody() {
    let (server, paths) = (start(""), paths(1000));
    let mut watchers = [(); 30].map(|()| watcher(&server, &paths));
    let before = server.peak_kib();
    let [(late, _), _stuck @ ..] = [(); 3].map(|()| (word(&server, "wchc"), get(&server, "watches")));
    assert_eq!(read(word(&server, "ruok")), "imok");
    assert!(ask_admin(admin_address(&server), "GET", "stats", "", b"").header("content-length").is_some());
    watchers[0].create("/written", "").expect("created");
    let expected = watchers.each_ref().map(|client| format!("{}\n{}", client.session, indented(&paths)));
    assert!(read(late) == expected.concat() + "\n");
    assert!(
        server.peak_kib() < before + 20_000,
        "reports of 30 MB took the server from {before} to {} KiB",
        server.peak_kib()
    );
}

#[test]
fn a_report_has_every_lasting_watch_while_clients_come_and_go() {
    let (server, mut paths) = (start(""), paths(6000));
    let others = |name: &str| paths.iter().map(|path| format!("{path}/{name}")).collect::<Vec<_>>();
    let (leaving, lasting) = (watcher(&server, &others("old")), watcher(&server, &paths));
    let (wchc, wchp) = (word(&server, "wchc"), word(&server, "wchp"));
    let (by_session, by_path) = (get(&server, "watches"), get(&server, "watches_by_path"));
    leaving.close().expect("closed");
    eventually("its watches are gone", || read(word(&server, "wchs")).starts_with("1 conn").then_some(()));
    let _successor = watcher(&server, &others("new"));

    let (session, wchc) = (lasting.session, read(wchc));
    assert!(wchc.ends_with(&format!("{session}\n{}\n", indented(&paths))));
    assert!(!wchc.contains("/new"), "these are not the watches of the session that has left");
    assert!(read_json(by_session)["session_id_to_watched_paths"][session.0.to_string()] == json!(paths));
    let by_path = read_json(by_path);
    assert!(paths.iter().all(|path| by_path["path_to_session_ids"][path] == json!([session.0])));
    paths.sort();
    assert!(read(wchp).lines().filter(|line| line.ends_with('x')).eq(&paths));
}

#[test]
fn dump_has_the_order_of_get_ephemerals() {
    let server = start("forceSync=no\n");
    let mut client = server.connect();
    for number in 0..5000 {
        client.create_with(&format!("/ephemeral-{number}"), "", EPHEMERAL, OPEN_ACL).expect("created");
    }
    let mut prefix = Vec::new();
    prefix.ustring("/");
    let reply = client.request(OpCode::GET_EPHEMERALS, &prefix).expect("listed");
    let paths: Vec<_> = vector(text)(&reply).expect("paths").1.into_iter().flatten().map(String::from).collect();
    let mut prefix = Vec::new();
    prefix.ustring("/ephemeral-1");
    let reply = client.request(OpCode::GET_EPHEMERALS, &prefix).expect("listed");
    let some: Vec<_> = vector(text)(&reply).expect("paths").1.into_iter().flatten().map(String::from).collect();
    assert!(some.iter().eq(paths.iter().filter(|path| path.starts_with("/ephemeral-1"))), "a prefix keeps the order");
    assert!(read(word(&server, "dump")).contains(&format!(
        "{}:\n{}Connections dump",
        client.session,
        indented(&paths)
    )));
    assert!(
        read_json(get(&server, "dump"))["session_id_to_ephemeral_paths"][client.session.0.to_string()] == json!(paths)
    );
}

#[test]
fn a_stuck_caller_is_disconnected_and_a_slow_one_is_not() {
    let (server, paths) = (start("zookeeper.nio.sessionlessCnxnTimeout=1000\n"), paths(1000));
    let watchers = [(); 12].map(|()| watcher(&server, &paths));
    let whole = watchers.each_ref().map(|client| format!("{}\n{}", client.session, indented(&paths))).concat() + "\n";
    let (mut slow, stuck, mut begun) = (word(&server, "wchc"), word(&server, "wchc"), 0);
    eventually("a caller is disconnected", || {
        begun += slow.read(&mut [0; 4096]).expect("more of the response");
        server.log().contains("has stopped reading the response").then_some(())
    });
    assert!(read(slow) == whole[begun..]);
    assert!(read(stuck).len() < whole.len());
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow"]
fn reports_take_turns_and_only_stalled_callers_lose_theirs() {
    // The memory has room for eight reports.
    let (server, paths) = (start("memoryMaxBytes=268435456\nmaxClientCnxns=0\n"), paths(1000));
    let watchers = [(); 12].map(|()| watcher(&server, &paths));
    let whole = watchers.each_ref().map(|client| format!("{}\n{}", client.session, indented(&paths))).concat() + "\n";
    let count = |mut stream| std::io::copy(&mut stream, &mut std::io::sink()).expect("a response");
    std::thread::scope(|scope| {
        let readers = [(); 12].map(|()| scope.spawn(|| count(word(&server, "wchc"))));
        assert!(readers.into_iter().all(|reader| reader.join().expect("read") == whole.len() as u64));
    });

    let before = server.peak_kib();
    let stalled = [(); 8].map(|()| word(&server, "wchc"));
    assert!(read(word(&server, "stat")).contains("Mode: standalone"));
    eventually("a caller has lost its turn", || {
        server.log().contains("has stopped reading the response").then_some(())
    });
    let _waiting = [(); 400].map(|()| {
        let mut stream = TcpStream::connect(SocketAddr::from(server.client_address())).expect("connected");
        stream.write_all(b"wchc").expect("sent");
        stream
    });
    assert!(stalled.into_iter().any(|stream| read(stream).len() < whole.len()));
    assert!(server.peak_kib() < before + 15_000, "from {before} to {} KiB", server.peak_kib());
}
