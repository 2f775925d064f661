//! Clients that request much and do not read the answers: the server limits its memory.

use zkd::wire::jute::JuteWrite;
use zkd::wire::proto::{MultiHeader, OpCode};

use crate::support::{Server, eventually};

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
