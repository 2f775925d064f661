//! Random damage to valid files: recovery gives the documented result and never panics.

use proptest::prelude::*;
use zkd_core::database::storage::recovery::{DatabaseOrigin, RecoveryError};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::wire::ids::Zxid;

use super::Sample;

const LOG: &str = "log.100000001";
/// The last txn of the log in `393-alltxns`.
const LAST: Zxid = Zxid::new(1, 0x37);

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_log_that_is_cut_at_any_byte_loads_up_to_the_cut(cut in 16_usize..16_400) {
        let sample = Sample::named("393-alltxns");
        sample.disk.edit(Dir::Logs, LOG, |bytes| bytes.truncate(cut)).expect("a log");
        let (model, recovered) = sample.recover();
        let recovered = recovered.expect("a torn tail is no fault");
        prop_assert_eq!(recovered.replayed, u64::from(recovered.last_zxid.counter()));
        prop_assert!(recovered.last_zxid <= LAST);
        prop_assert!(model.digests_wrong.is_empty());
        let (_, again) = sample.recover();
        let again = again.expect("what was mended is good");
        prop_assert_eq!((again.last_zxid, again.notes.len()), (recovered.last_zxid, 0));
    }

    #[test]
    fn a_log_whose_end_is_zeroed_loads_up_to_the_zeros(from in 16_usize..16_400) {
        let sample = Sample::named("393-alltxns");
        sample.disk.edit(Dir::Logs, LOG, |bytes| bytes[from..].fill(0)).expect("a log");
        let (model, recovered) = sample.recover();
        let recovered = recovered.expect("a torn tail is no fault");
        prop_assert_eq!(recovered.replayed, u64::from(recovered.last_zxid.counter()));
        prop_assert!(model.digests_wrong.is_empty());
    }

    #[test]
    fn a_flipped_bit_in_a_log_is_an_error_or_removes_only_the_last_txn(at in 0_usize..16_400, bit in 0..8) {
        let sample = Sample::named("393-alltxns");
        let end = sample.disk.get(Dir::Logs, LOG).expect("a log").iter().rposition(|b| *b != 0).expect("records") + 1;
        sample.disk.edit(Dir::Logs, LOG, |bytes| bytes[at] ^= 1_u8 << bit).expect("a log");
        let (model, recovered) = sample.recover();
        match recovered {
            Ok(recovered) => {
                prop_assert!(model.digests_wrong.is_empty());
                // Recovery ignores the version and the dbid, and reads nothing after the last record. Only the last
                // record may be damaged: earlier ones were acknowledged.
                let whole = recovered.last_zxid == LAST;
                prop_assert!(!whole || (4..16).contains(&at) || at >= end, "byte {} of {}", at, end);
                prop_assert!(whole || recovered.last_zxid == Zxid::new(1, 0x36));
                prop_assert!((4..16).contains(&at) || !recovered.notes.is_empty());
            }
            Err(RecoveryError::Log(error)) => {
                prop_assert_eq!(error.file, LOG);
                prop_assert!(error.offset <= at as u64);
            }
            Err(other) => prop_assert!(false, "{other}"),
        }
    }

    #[test]
    fn a_damaged_snapshot_is_never_loaded(which in 0..3_usize, at in any::<prop::sample::Index>(), bit in 0..9) {
        let sample = Sample::named(["393-snap-plain", "393-snap-gz", "393-snap-snappy"][which]);
        let DatabaseOrigin::Snapshot(newest, _) = sample.recover().1.expect("loads").origin else { panic!("from a snapshot") };
        let sample = Sample::named(["393-snap-plain", "393-snap-gz", "393-snap-snappy"][which]);
        sample.disk.edit(Dir::Snapshots, &newest.name, |bytes| {
            let at = at.index(bytes.len());
            match bit {
                8 => bytes.truncate(at),
                bit => bytes[at] ^= 1_u8 << bit,
            }
        }).expect("a snapshot");
        let (model, recovered) = sample.recover();
        let recovered = recovered.expect("an older one is good");
        // Some bits have no meaning: those of the header's version, and of gzip's time and operating system.
        prop_assert!(matches!(&recovered.origin, DatabaseOrigin::Snapshot(..)));
        prop_assert_eq!(recovered.last_zxid, LAST);
        prop_assert!(model.digests_wrong.is_empty());
        sample.check_tree(&model, "tree");
    }
}

#[test]
fn a_missing_log_file_between_others_is_an_error_that_names_the_gap() {
    let sample = Sample::named("393-fuzzy-snapshot");
    sample.disk.remove(Dir::Logs, "log.1000004b5").expect("memory");
    let (_, refused) = sample.recover();
    let text = refused.expect_err("a gap").to_string();
    assert!(text.contains("between 0x1000004b4 and 0x10000074a are missing at log.10000074a:16"), "{text}");
}

#[test]
fn a_damaged_last_txn_is_an_error_in_the_last_file_and_in_an_earlier_one() {
    let sample = Sample::named("393-alltxns");
    let flip_in_last = |bytes: &mut Vec<u8>| {
        let end = bytes.iter().rposition(|b| *b != 0).expect("records");
        bytes[end - 20] ^= 1;
    };
    sample.disk.edit(Dir::Logs, LOG, flip_in_last).expect("a log");
    assert!(sample.recover().1.is_err(), "it may have been acknowledged");

    let sample = Sample::named("393-fuzzy-snapshot");
    sample.disk.edit(Dir::Logs, "log.1000004b5", flip_in_last).expect("a log");
    assert!(sample.recover().1.is_err());
}

#[test]
fn a_torn_end_of_an_earlier_log_file_is_ignored_if_the_next_file_continues() {
    let sample = Sample::named("393-fuzzy-snapshot");
    sample
        .disk
        .edit(Dir::Logs, "log.1000004b5", |bytes| {
            let end = bytes.iter().rposition(|b| *b != 0).expect("records") + 1;
            bytes.truncate(end);
            bytes.extend([0, 0, 0, 0, 1, 2, 3]);
        })
        .expect("a log");
    let (model, recovered) = sample.recover();
    assert_eq!(recovered.expect("nothing is missing").last_zxid, Zxid::new(1, 0x750));
    sample.check_tree(&model, "tree");
}
