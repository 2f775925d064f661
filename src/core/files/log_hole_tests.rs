//! Holes in the last log: which of them a power cut explains, and which are damage.

use super::*;

/// The disk of a server that was interrupted after it had written the txns up to 60, and the name of its log.
fn interrupted() -> (MemoryDisk, String) {
    let disk = MemoryDisk::new();
    snapshot(&disk, 0);
    create_flushed(&disk).expect("memory");
    let name = log(&disk, &(1..=60).collect::<Vec<_>>());
    (disk, name)
}

/// The offset after txn `zxid` in that log.
fn end_of(zxid: i64) -> usize {
    HEADER_LENGTH + zxid as usize * record(1).len()
}

#[test]
fn any_sectors_after_the_last_flush_may_be_missing() {
    for (flushed, lost) in (1..60).flat_map(|flushed| (1..64).map(move |lost| (flushed, lost))) {
        let (disk, name) = interrupted();
        // The record may be exact, lag, or be empty.
        write_flushed(&disk, Zxid(flushed - lost % 3)).expect("memory");
        let written = disk.get(Dir::Logs, &name).expect("a log");
        // `lost` has a bit for each sector.
        let is_lost = |at: usize| at >= end_of(flushed) && (lost >> (at / 512)) & 1 == 1;
        let stored: Vec<_> = written.iter().enumerate().map(|(at, byte)| if is_lost(at) { 0 } else { *byte }).collect();
        let last = (1..=60).take_while(|zxid| stored[..end_of(*zxid)] == written[..end_of(*zxid)]).last();
        disk.put(Dir::Logs, &name, stored);
        let found = run(&disk, member()).1.unwrap_or_else(|error| panic!("{flushed}, {lost:#b}: {error}"));
        assert_eq!(Some(found.last_zxid.0), last, "{flushed}, {lost:#b}");
    }
}

#[test]
fn txns_after_a_hole_are_gone_for_every_reader() {
    let (disk, name) = interrupted();
    disk.edit(Dir::Logs, &name, |bytes| bytes[end_of(3)..512].fill(0)).expect("a log");
    let offline = read_until(&disk, None, &mut Told::default()).expect("no damage").expect("a snapshot");
    assert_eq!(offline.last_zxid, Zxid(3));
    each_txn(&disk, Zxid(4), |entry| panic!("{entry:?}")).expect("no damage");
    let cleanup = plan_cleanup_after_snapshot(&disk, Zxid(3), member().body_bytes_max).expect("memory");
    assert_eq!(cleanup.cut, Some((name.clone(), end_of(3) as u64)));

    let notes = default_run(&disk).1.expect("a crash").notes;
    assert!(
        matches!(notes[..], [RecoveryNote::TailCut(Tail { kind: TailKind::Reordered, .. }), RecoveryNote::TailKept(_)]),
        "{notes:?}"
    );
    assert_eq!(disk.size(Dir::Logs, &name).ok(), Some(end_of(3) as u64));
    log(&disk, &(4..=20).collect::<Vec<_>>());
    assert_eq!(default_run(&disk).1.expect("intact").last_zxid, Zxid(20));
}

#[test]
fn a_new_log_without_its_first_sector_is_removed_unless_it_was_flushed() {
    let (disk, _) = interrupted();
    let name = log(&disk, &(61..=90).collect::<Vec<_>>());
    disk.edit(Dir::Logs, &name, |bytes| bytes[..512].fill(0)).expect("a log");
    let flushed = disk.clone();
    write_flushed(&flushed, Zxid(61)).expect("memory");
    assert!(matches!(default_run(&flushed).1, Err(RecoveryError::Log(_))));
    assert_eq!(default_run(&disk).1.expect("a crash").last_zxid, Zxid(60));
    assert_eq!(disk.get(Dir::Logs, &name), None);
}

#[test]
fn a_hole_that_no_power_cut_explains_is_damage() {
    type Change = fn(&MemoryDisk) -> io::Result<()>;
    let cases: [(&str, std::ops::Range<usize>, Change); 5] = [
        ("flushedZxid is later", 512..1024, |disk| write_flushed(disk, Zxid(11))),
        ("lastLoggedZxid is later", 512..1024, |disk| write_last_logged(disk, Zxid(11), "")),
        ("Apache has written the log", 512..1024, |disk| disk.remove(Dir::Logs, FLUSHED_FILE)),
        ("another log follows", 512..1024, |disk| disk.sync_file(Dir::Logs, &log(disk, &[61]))),
        ("the zeros fill no sector", 512..1000, |_| Ok(())),
    ];
    for (why, zeros, change) in cases {
        let (disk, name) = interrupted();
        disk.edit(Dir::Logs, &name, |bytes| bytes[zeros].fill(0)).expect("a log");
        change(&disk).expect("memory");
        let before = format!("{disk:?}");
        assert!(matches!(default_run(&disk).1, Err(RecoveryError::Log(_))), "{why}");
        let (_, damage) = recover_or_repair(&disk, &member(), true, &mut Told::default()).expect("a member starts");
        assert!(damage.is_some() && format!("{disk:?}") == before, "{why}");
    }
}

#[test]
fn zeros_in_the_data_of_a_znode_are_no_hole() {
    let (disk, name) = interrupted();
    let set = SetDataTxn { path: "/a".into(), data: Some(&[0; 2000]), version: 1 };
    let more = [record_of(61, OpCode::SET_DATA, Txn::SetData(set)), record(62)].concat();
    disk.edit(Dir::Logs, &name, |bytes| bytes.extend(more)).expect("a log");
    assert!(run(&disk, RecoveryOptions { body_bytes_max: 1000, ..member() }).1.is_ok(), "a lowered jute.maxbuffer");
    disk.edit(Dir::Logs, &name, |bytes| bytes[end_of(60) + 100] ^= 1).expect("a log");
    assert!(matches!(default_run(&disk).1, Err(RecoveryError::Log(_))), "a flipped bit");
}
