//! ClickHouse with `use_xid_64` and tracing, and its table `system.zookeeper_info`.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use zkd_core::wire::jute::JuteWrite;
use zkd_core::wire::proto::{OPEN_ACL, OpCode};

use crate::support::{Ensemble, Server, TIMEOUT, eventually};

fn follower(ensemble: &Ensemble) -> &Server {
    let leader = ensemble.leader();
    &ensemble[ensemble.sids().find(|sid| *sid != leader).expect("three members")]
}

fn read_frame(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("a length");
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("a frame");
    frame
}

/// A request with a tracing context. `rest` follows the path.
fn request(xid: i64, op: OpCode, path: Option<&str>, rest: &[u8]) -> Vec<u8> {
    let (mut frame, mut out) = (Vec::new(), Vec::new());
    frame.long(xid);
    frame.int(op.0);
    path.into_iter().for_each(|path| frame.ustring(path));
    frame.extend_from_slice(rest);
    out.buffer(Some(&frame));
    out.extend_from_slice(b"\x0112345678-1234-1234-1234-123456789012\n77\n\n1\n");
    out
}

#[test]
fn xids_beyond_32_bits_come_back_through_a_follower() {
    let ensemble = Ensemble::start(3, "");
    let mut stream = TcpStream::connect(follower(&ensemble).client_address()).expect("connects");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    // As ClickHouse 26.11 sends it with both settings.
    let handshake = format!("0000002d0000000c0100{:016x}00007530{:016x}00000010{:032x}01", 0, 0, 0);
    stream.write_all(&hex::decode(handshake).expect("digits")).expect("sends");
    assert_eq!(read_frame(&mut stream)[..4], [0, 0, 0, 12]);

    let data = |bytes: usize, rest: &[u8]| [&(bytes as i32).to_be_bytes(), &vec![b'\n'; bytes][..], rest].concat();
    let first = (1 << 32) - 3;
    let requests = [
        request(first, OpCode::CREATE, Some("/a"), &data(900_000, &[OPEN_ACL.as_bytes(), &[0; 4]].concat())),
        request(first + 1, OpCode::GET_DATA, Some("/a"), &[1]),
        request(-2, OpCode::PING, None, &[]),
        request(first + 2, OpCode::SET_DATA, Some("/a"), &data(2 << 20, &[0xff; 4])),
        request(first + 3, OpCode::SET_DATA, Some("/a"), &data(1, &[0xff; 4])),
        request(i64::MAX, OpCode::CLOSE_SESSION, None, &[]),
    ];
    let mut sender = stream.try_clone().expect("a socket");
    let sending = std::thread::spawn(move || sender.write_all(&requests.concat()));
    let responses = [(); 7].map(|()| read_frame(&mut stream));
    sending.join().expect("ends").expect("sends");
    let summary =
        |frame: &Vec<u8>| (i64::from_be_bytes(*frame.first_chunk().expect("an xid")), frame[16..20] == [0; 4]);
    // The first setData is too long. The second triggers the watch.
    let expected = [first, first + 1, -2, first + 2, -1, first + 3, i64::MAX].map(|xid| (xid, xid != first + 2));
    assert_eq!(responses.each_ref().map(summary), expected);
    assert_eq!(responses[1].len(), 20 + 4 + 900_000 + 68);
}

/// The values that ClickHouse gets from a four-letter word. It accepts only whole numbers.
fn numbers(server: &Server, word: &str, separator: &str) -> HashMap<String, u64> {
    let text = server.four_letter_word(word).expect("a response");
    let pairs = text.lines().filter_map(|line| line.rsplit_once(separator));
    pairs.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect()
}

#[test]
fn the_words_for_zookeeper_info_have_what_clickhouse_reads() {
    let ensemble = Ensemble::start(3, "4lw.keeperFormat=true\n");
    let (leader, follower) = (&ensemble[ensemble.leader()], follower(&ensemble));
    let mut client = leader.connect();
    client.create("/a", "").expect("creates");
    let zxid = client.get("/a").expect("reads").1.czxid.cast_unsigned();

    let synced = |mntr: &HashMap<String, u64>| mntr["zk_synced_followers"] == 2;
    let mntr = eventually("both follow", || Some(numbers(leader, "mntr", "\t")).filter(synced));
    assert_eq!(mntr["zk_followers"], 2);
    assert!(["avg", "min", "max"].iter().all(|kind| mntr.contains_key(&format!("zk_{kind}_latency"))), "{mntr:?}");
    assert!(!numbers(follower, "mntr", "\t").contains_key("zk_followers"));

    let lgif = numbers(leader, "lgif", "\t");
    for name in ["last_log_idx", "last_committed_log_idx", "leader_committed_log_idx", "target_committed_log_idx"] {
        assert_eq!(lgif[name], zxid, "{name}");
    }
    assert_eq!((lgif["last_log_term"], lgif["last_snapshot_idx"] < zxid), (zxid >> 32, true));
    let has_log = |lgif: &HashMap<String, u64>| lgif["first_log_idx"] > 0;
    let lgif = eventually("the leader has a log", || Some(numbers(leader, "lgif", "\t")).filter(has_log));
    assert_eq!((lgif["first_log_idx"], lgif["first_log_term"]), ((zxid >> 32 << 32) + 1, zxid >> 32));
    let dirs = numbers(leader, "dirs", ": ");
    assert_eq!((dirs["snapshot_dir_size"], dirs["log_dir_size"]), (dirs["datadir_size"], dirs["logdir_size"]));
}
