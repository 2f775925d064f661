//! A start destroys nothing that may be the only copy of a write.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

use super::{database, entries, newest_log, write, znodes};
use crate::support::{Server, printed_step, run_step};

#[test]
fn a_log_that_an_operator_has_renamed_to_tmp_is_kept() {
    let mut server = Server::standalone("preAllocSize=64\n");
    write(&server, "/first");
    assert!(server.stop().success());
    server.start();
    write(&server, "/second");
    assert!(server.stop().success());
    let log = newest_log(&server);
    let (aside, content) = (log.with_added_extension("tmp"), fs::read(&log).expect("read"));
    fs::rename(&log, &aside).expect("renamed");

    run_step(&printed_step(&server.refused_start()));
    server.start();
    assert_eq!(znodes(&server), ["first"]);
    assert!(fs::read(aside).expect("kept") == content);
}

#[test]
fn intact_txns_behind_a_lost_block_are_kept() {
    const BLOCK_BYTES: usize = 4096;

    let mut server = Server::standalone("preAllocSize=64\n");
    write(&server, "/before");
    // A stop and a start bring the records of the last txn up to date.
    server.stop();
    server.start();
    let records = ["flushedZxid", "lastLoggedZxid", "committedZxid"].map(|name| database(&server).join(name));
    let flushed = records.each_ref().map(|file| fs::read(file).expect("read"));
    let mut client = server.connect();
    let paths: Vec<_> = (10..30).map(|number| format!("/acknowledged-{number}")).collect();
    for path in &paths {
        client.create(path, &"x".repeat(1000)).expect("created");
    }
    // A power cut takes back the records, for which no write waits, and the disk loses the second block of the log.
    server.kill();
    records.iter().zip(flushed).for_each(|(file, content)| fs::write(file, content).expect("written"));
    let log = File::options().write(true).open(newest_log(&server)).expect("opened");
    log.write_all_at(&[0; BLOCK_BYTES], BLOCK_BYTES as u64).expect("written");

    // An ordinary power cut leaves the same trace, so the server needs no operator.
    server.start();
    assert!(znodes(&server).contains(&"before".to_owned()));
    let [kept] = &*entries(&database(&server), "discarded.log.") else { panic!("expected one kept tail") };
    let kept = String::from_utf8_lossy(&fs::read(kept).expect("read")).into_owned();
    assert!(paths[10..].iter().all(|path| kept.contains(path)));
}
