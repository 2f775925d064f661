//! `txn_log` and `snapshot_file` of the admin server, from which backups are made.

use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::{fs, thread};

use zkd_core::database::storage::txn_log::{LogReader, LogStep};
use zkd_core::wire::ids::Zxid;

use crate::support::{Answer, Client, Ensemble, OPEN_ADMIN_SERVER, Server, admin_address, ask_admin, eventually};

/// Without a limit on the rate of snapshots.
const OFTEN: &str = "admin.rateLimiterIntervalInMS=0\n";

fn get(address: SocketAddr, command: &str) -> Answer {
    ask_admin(address, "GET", command, "", b"")
}

fn zxid_in(answer: &Answer, header: &str) -> Zxid {
    let text = answer.header(header).unwrap_or_else(|| panic!("no {header}: {}{}", answer.head, answer.text()));
    Zxid(i64::from_str_radix(text.strip_prefix("0x").expect("0x"), 16).expect("a zxid"))
}

/// Takes a snapshot and returns its zxid.
fn take_snapshot(address: SocketAddr) -> Zxid {
    eventually("a snapshot is allowed", || {
        let answer = get(address, "snapshot?streaming=false");
        (answer.status == 200).then(|| zxid_in(&answer, "last_zxid"))
    })
}

/// The zxids of the txns in an answer, which must be whole and in order.
fn txns_in(answer: &Answer) -> Vec<Zxid> {
    assert_eq!(answer.status, 200, "{}", answer.text());
    assert_eq!(answer.header("content-length"), Some(answer.body.len().to_string().as_str()));
    let mut reader = LogReader::open(&answer.body[..], "txn_log", 1 << 20).expect("a log");
    let mut zxids = Vec::new();
    while reader.advance().expect("whole records") == LogStep::Record {
        zxids.push(reader.zxid().expect("a txn"));
    }
    assert!(zxids.is_sorted());
    let ends = [zxids.first(), zxids.last()].map(|zxid| *zxid.expect("at least one"));
    assert_eq!(ends, ["first_zxid", "last_zxid"].map(|header| zxid_in(answer, header)));
    zxids
}

/// All txns after `after`, over as many answers as needed.
fn txns_after(address: SocketAddr, after: Zxid) -> Vec<Zxid> {
    let mut all = Vec::new();
    loop {
        let answer = get(address, &format!("txn_log?after={}", all.last().unwrap_or(&after)));
        if answer.status == 204 {
            return all;
        }
        all.extend(txns_in(&answer));
    }
}

#[test]
fn a_backup_follows_the_log_while_clients_write() {
    let server = Server::standalone(OPEN_ADMIN_SERVER);
    let address = admin_address(&server);
    let mut client = server.connect();
    let writer =
        thread::spawn(move || (0..500).for_each(|at| drop(client.create(&format!("/{at}"), "").expect("created"))));
    // The first txns store the session secret and open the session.
    let (mut last, mut txns) = (Zxid::ZERO, Vec::new());
    while last < Zxid(502) {
        txns.extend(txns_in(&get(address, &format!("txn_log?after={last}&wait=60"))));
        last = txns[txns.len() - 1];
    }
    writer.join().expect("all written");
    assert!(txns.iter().map(|zxid| zxid.0).eq(1..=502));

    let answer = get(address, "txn_log?after=0x1f6&wait=1");
    assert_eq!((answer.status, answer.header("last_zxid")), (204, Some("0x1f6")));
}

#[test]
fn the_end_of_a_long_file_is_found_without_reading_its_beginning() {
    let server = Server::standalone(OPEN_ADMIN_SERVER);
    let (mut client, data) = (server.connect(), "x".repeat(100_000));
    client.create("/a", "").expect("created");
    let zxids: Vec<_> = (0..30).map(|_| Zxid(client.set("/a", &data).expect("set").mzxid)).collect();
    // A search that came by here would fail.
    let log = fs::File::options().write(true).open(server.data_dir().join("version-2/log.1")).expect("the log");
    log.write_all_at(b"damage", 50_000).expect("written");
    assert_eq!(txns_after(admin_address(&server), zxids[25]), zxids[26..]);
    assert_eq!(get(admin_address(&server), "txn_log?after=0x5").status, 410);
}

#[test]
fn a_waiting_request_is_answered_with_the_next_txn() {
    let server = Server::standalone(OPEN_ADMIN_SERVER);
    let address = admin_address(&server);
    let mut client = server.connect();
    let waiting = thread::spawn(move || get(address, "txn_log?after=0x2&wait=60"));
    client.create("/a", "").expect("created");
    assert_eq!(txns_in(&waiting.join().expect("answered")), [Zxid(3)]);
}

#[test]
fn requests_that_no_log_can_answer_get_a_reason() {
    let server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}IPAuthenticationProvider.usexforwardedfor=true\n"));
    let address = admin_address(&server);
    let cases = [
        ("txn_log", 400, "after is missing"),
        ("txn_log?after=5", 400, "expected a zxid like"),
        ("txn_log?after=0x0&wait=soon", 400, "wait must be"),
        ("txn_log?after=0x700000001", 409, "ends at 0x0"),
        ("snapshot_file?zxid=0x77", 404, "no complete snapshot of 0x77"),
    ];
    for (command, status, reason) in cases {
        let answer = get(address, command);
        assert!(answer.status == status && answer.text().contains(reason), "{command}: {}", answer.text());
    }
    for command in ["snapshot", "snapshot_file", "txn_log?after=0x0"] {
        let answer = ask_admin(address, "GET", command, "X-Forwarded-For: 192.0.2.7\r\n", b"");
        assert!(answer.status == 401 && answer.text().contains("admin.operators=ip:192.0.2.7"), "{command}");
        assert_eq!(ask_admin(address, "POST", command, "", b"").status, 405, "{command}");
    }
}

#[test]
fn a_broken_download_of_a_snapshot_can_continue() {
    let server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}{OFTEN}"));
    let address = admin_address(&server);
    let mut client = server.connect();
    client.create("/a", &"x".repeat(200_000)).expect("created");
    let zxid = take_snapshot(address);
    client.create("/b", "").expect("created");
    let whole = get(address, "snapshot_file");
    assert_eq!((whole.status, zxid_in(&whole, "last_zxid")), (200, zxid));
    let name = whole.header("snapshot_name").expect("a name");
    assert_eq!(fs::read(server.data_dir().join("version-2").join(name)).expect("there"), whole.body);

    let from = |start: usize| {
        let range = format!("Range: bytes={start}-\r\n");
        ask_admin(address, "GET", &format!("snapshot_file?zxid={zxid}"), &range, b"")
    };
    let size = whole.body.len();
    let rest = from(100_000);
    assert_eq!((rest.status, &rest.body[..]), (206, &whole.body[100_000..]));
    assert_eq!(rest.header("content-range"), Some(format!("bytes 100000-{}/{size}", size - 1).as_str()));
    let nothing = from(size);
    assert_eq!((nothing.status, nothing.header("content-range")), (416, Some(format!("bytes */{size}").as_str())));
}

#[test]
fn after_a_purge_or_a_restore_the_log_no_longer_leads_on() {
    let mut server = Server::standalone(&format!("{OPEN_ADMIN_SERVER}{OFTEN}"));
    let address = admin_address(&server);
    let mut client = server.connect();
    let snapshots: Vec<_> = (0..5)
        .map(|at| {
            client.create(&format!("/{at}"), "").expect("created");
            take_snapshot(address)
        })
        .collect();
    client.create("/last", "").expect("created");
    let last = Zxid(client.get("/last").expect("there").1.czxid);
    assert_eq!(txns_after(address, Zxid::ZERO).last(), Some(&last));
    server.stop();
    server.configure(&format!("{OPEN_ADMIN_SERVER}{OFTEN}autopurge.purgeInterval=1\nautopurge.snapRetainCount=3\n"));
    server.start();
    let address = admin_address(&server);
    eventually("old snapshots are removed", || {
        (get(address, &format!("snapshot_file?zxid={}", snapshots[0])).status == 404).then_some(())
    });
    let answer = get(address, "txn_log?after=0x0");
    assert!(answer.status == 410 && answer.text().contains("take a new snapshot"), "{}", answer.text());
    assert!(txns_after(address, snapshots[4]).contains(&last));

    let old = get(address, "snapshot_file");
    server.connect().create("/gone", "").expect("created");
    let before = *txns_after(address, snapshots[4]).last().expect("some");
    assert_eq!(ask_admin(address, "POST", "restore", "", &old.body).status, 200);
    eventually("the server serves again", || {
        (get(address, &format!("txn_log?after={before}")).status == 410).then_some(())
    });
    let restored = take_snapshot(address);
    let mut client = server.connect();
    client.create("/new", "").expect("created");
    assert!(txns_after(address, restored).contains(&Zxid(client.get("/new").expect("there").1.czxid)));
    assert_eq!(get(address, &format!("txn_log?after={before}")).status, 410);
}

#[test]
fn a_backup_can_go_on_with_another_member() {
    let mut ensemble = Ensemble::start(3, &format!("{OPEN_ADMIN_SERVER}{OFTEN}"));
    let leader = ensemble.leader();
    let [follower, other] = *ensemble.sids().filter(|sid| *sid != leader).collect::<Vec<_>>() else { panic!("three") };
    let snapshot = take_snapshot(admin_address(&ensemble[leader]));
    let mut client = ensemble[follower].connect();
    for at in 0..20 {
        client.create(&format!("/{at}"), "").expect("created");
    }
    // All members have the same txns.
    let last = Zxid(client.get("/19").expect("there").1.czxid);
    let expected = eventually("the leader has flushed them", || {
        Some(txns_after(admin_address(&ensemble[leader]), snapshot)).filter(|txns| txns.last() == Some(&last))
    });
    for sid in [follower, other] {
        eventually("the follower has them as well", || {
            let txns = txns_after(admin_address(&ensemble[sid]), snapshot);
            (txns.last() == Some(&last)).then(|| assert_eq!(txns, expected))
        });
    }

    // Another leader begins a new epoch, which the other members continue without a gap.
    ensemble[leader].kill();
    let mut client = eventually("the others serve", || {
        let client = Client::connect(ensemble[follower].client_address()).ok()?;
        ensemble[other].mode()?;
        Some(client)
    });
    client.create("/next-epoch", "").expect("created");
    let next = Zxid(client.get("/next-epoch").expect("there").1.czxid);
    assert!(next.epoch() > last.epoch());
    for sid in [follower, other] {
        eventually("the log leads into the new epoch", || {
            let txns = txns_after(admin_address(&ensemble[sid]), last);
            txns.contains(&next).then_some(())
        });
    }

    // A member that has lost its files gets a snapshot. Its log begins there.
    fs::remove_dir_all(ensemble[leader].data_dir().join("version-2")).expect("there");
    ensemble[leader].start();
    let address = admin_address(&ensemble[leader]);
    assert_eq!(get(address, &format!("txn_log?after={snapshot}")).status, 410);
    client.create("/after-the-loss", "").expect("created");
    let created = Zxid(client.get("/after-the-loss").expect("there").1.czxid);
    let newest = zxid_in(&get(address, "snapshot_file"), "last_zxid");
    eventually("its log leads on from the snapshot", || txns_after(address, newest).contains(&created).then_some(()));
}
