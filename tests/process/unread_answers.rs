//! Clients that request much and do not read the answers: the server limits its memory.

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{ErrorCode, MultiHeader, OpCode};

use crate::support::{Server, eventually, path_body};

#[test]
fn above_the_limit_of_unread_answers_the_clients_with_most_of_them_are_disconnected() {
    const ANSWERS: usize = 7;

    let server = Server::standalone("unreadAnswersMaxBytes=1000000\n");
    let mut client = server.connect();
    client.create("/big", &"x".repeat(1_000_000)).expect("created");
    let mut reads = Vec::new();
    for _ in 0..ANSWERS {
        MultiHeader { op: OpCode::GET_DATA, done: false, error: -1 }.encode(&mut reads);
        reads.ustring("/big");
        reads.boolean(false);
    }
    MultiHeader::END.encode(&mut reads);
    let _silent = [(); 3].map(|()| {
        let mut silent = server.connect();
        for _ in 0..5 {
            // The operating system buffers the first answers. The server may close this client before it has sent everything.
            if silent.send(OpCode::MULTI_READ, &reads).is_err() {
                break;
            }
        }
        silent
    });
    eventually("a client is disconnected", || {
        server.log().contains("connections with the largest backlog").then_some(())
    });
    client.set("/big", "small").expect("others go on");
}

#[cfg(target_os = "linux")]
#[test]
fn many_backlogs_of_small_responses_stay_near_the_limit_and_clients_that_read_get_them_all() {
    use rustix::process::Signal;
    const READS: usize = 1500;

    let server = Server::standalone("unreadAnswersMaxBytes=16M\nmaxClientCnxns=0\n");
    server.connect().create("/small", &"x".repeat(4000)).expect("created");
    let get = [path_body("/small"), vec![0]].concat();
    let (mut silent, mut readers) = ([(); 150].map(|()| server.connect()), [(); 10].map(|()| server.connect()));
    let before = server.peak_kib();
    // The requests of all clients arrive at once.
    server.signal(Signal::STOP);
    for client in silent.iter_mut().chain(&mut readers) {
        (0..READS).for_each(|_| client.send(OpCode::GET_DATA, &get).expect("sent"));
    }
    server.signal(Signal::CONT);
    for _ in 0..READS {
        for reader in &mut readers {
            assert_eq!(reader.receive().expect("the connection stays").0.error, ErrorCode::OK);
        }
    }
    assert!(server.peak_kib() < before + 60_000, "the server went from {before} to {} KiB", server.peak_kib());
}

#[test]
fn a_crowd_shares_one_copy_of_a_large_response_and_sees_each_change() {
    let server = Server::standalone("unreadAnswersMaxBytes=8M\nmaxClientCnxns=0\n");
    let (mut writer, get) = (server.connect(), [path_body("/big"), vec![0]].concat());
    writer.create("/big", "").expect("created");
    let mut batch = Vec::new();
    MultiHeader { op: OpCode::GET_DATA, done: false, error: -1 }.encode(&mut batch);
    batch.extend(&get);
    MultiHeader::END.encode(&mut batch);
    let mut crowd = Vec::new();
    for letter in ["a", "b"] {
        writer.set("/big", &letter.repeat(900_000)).expect("written");
        for (op, body) in [(OpCode::GET_DATA, &get), (OpCode::MULTI_READ, &batch)].repeat(20) {
            let mut client = server.connect();
            client.send(op, body).expect("sent");
            client.wait_for_reply();
            crowd.push((client, letter.repeat(900_000), if op == OpCode::GET_DATA { 4 } else { 13 }));
        }
    }
    for (mut client, data, at) in crowd {
        assert!(client.receive().expect("the connection stays").1[at..].starts_with(data.as_bytes()));
    }
}

#[test]
fn a_crowd_shares_a_burst_of_events_and_only_a_client_that_never_reads_is_closed() {
    const RECURSIVE: i32 = 1;
    let server = Server::standalone("unreadAnswersMaxBytes=3M\n");
    let [mut stuck, mut crowd @ ..] = [(); 21].map(|()| {
        let (mut client, mut watch) = (server.connect(), path_body("/"));
        watch.int(RECURSIVE);
        client.request(OpCode::ADD_WATCH, &watch).expect("watched");
        client
    });
    let mut writer = server.connect();
    for burst in 0..5 {
        let create = |number| (1, writer.create(&format!("/{burst}-{number:07000}"), "").expect("created"));
        let events: Vec<_> = (0..150).map(create).collect();
        for client in &mut crowd {
            client.get("/").expect("the connection stays");
            assert!(std::mem::take(&mut client.events) == events);
        }
    }
    assert_eq!(stuck.get("/").err(), Some(ErrorCode::CONNECTION_LOSS));
}
