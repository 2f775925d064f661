//! How learners are synchronised: the responses of Apache leaders 3.8.0 and 3.9.3, row by row, and where zkd differs (zab.md 4).

use proptest::prelude::*;

use super::*;

/// Zxids of one epoch.
fn txns(epoch: i32, counters: impl IntoIterator<Item = u32>) -> Vec<Zxid> {
    counters.into_iter().map(|counter| Zxid::new(epoch, counter)).collect()
}

fn history(window: &[Zxid]) -> History {
    let mut history = History::new(1000);
    for zxid in window {
        history.push(*zxid, Bytes::from_static(b"txn"));
    }
    history
}

fn said(zxid: Zxid) -> String {
    format!("({},{:x})", zxid.epoch(), zxid.counter())
}

/// A leader: its txns in memory, those on disk that are few enough to be sent, and its last zxid.
struct Leader {
    history: History,
    log: Vec<Zxid>,
    last: Zxid,
}

/// The learner's last txn, and the response of an Apache leader. If zkd responds differently: its responses to a zkd learner and
/// to an Apache learner.
type Row = (Zxid, &'static str, Option<(&'static str, &'static str)>);

impl Leader {
    fn new(window: &[Zxid], last: Zxid) -> Self {
        Self { history: history(window), log: window.to_vec(), last }
    }

    /// zkd's response, written as in the table: the packet, and how many txns follow it.
    fn answer(&self, zxid: Zxid, is_zkd: bool) -> String {
        let after = |zxid| self.history.after(zxid).count();
        let (packet, count) = match plan_sync(&self.history, self.last, zxid, features(is_zkd), false) {
            SyncPlan::Diff { from, to } => (format!("DIFF {}", said(to)), after(from)),
            SyncPlan::Trunc { to } => (format!("TRUNC {}", said(to)), after(to)),
            SyncPlan::Snap => ("SNAP".to_owned(), 0),
            // The log on disk is enough if it begins at or before `from`.
            SyncPlan::Log { from, until } if self.log.first().is_some_and(|first| *first <= from) => {
                let on_disk = self.log.iter().filter(|zxid| **zxid > from && **zxid < until).count();
                let to = self.history.bounds().map_or(from, |(_, max)| max);
                (format!("DIFF {}", said(to)), on_disk + after(from))
            }
            SyncPlan::Log { .. } => ("SNAP".to_owned(), 0),
        };
        if count == 0 { packet } else { format!("{packet} + {count}") }
    }

    fn answers(&self, rows: &[Row]) {
        for (zxid, apache, other) in rows {
            let (zkd, not_zkd) = other.unwrap_or((apache, apache));
            assert_eq!(self.answer(*zxid, true), zkd, "a zkd that has {}", said(*zxid));
            assert_eq!(self.answer(*zxid, false), not_zkd, "an Apache that has {}", said(*zxid));
        }
    }
}

const fn z(epoch: i32, counter: u32) -> Zxid {
    Zxid::new(epoch, counter)
}

const fn features(is_zkd: bool) -> PeerFeatures {
    if is_zkd { PeerFeatures::Current } else { PeerFeatures::Apache }
}

#[test]
fn a_leader_of_a_first_epoch_without_a_txn() {
    Leader::new(&[], z(1, 0)).answers(&[
        (z(0, 0), "SNAP", None),
        (z(1, 0), "DIFF (1,0)", None),
        // zkd never truncates a whole epoch: an Apache learner that knows (1,0) from a snapshot could not do it.
        (z(1, 5), "TRUNC (1,0)", Some(("SNAP", "SNAP"))),
        (Zxid(-1), "SNAP", None),
    ]);
}

#[test]
fn a_leader_in_its_first_epoch() {
    Leader::new(&txns(1, 1..=10), z(1, 10)).answers(&[
        (z(1, 10), "DIFF (1,a)", None),
        // An Apache learner truncates wrongly if it knows the txn only from a snapshot (zab.md 12.1).
        (z(1, 11), "TRUNC (1,a)", Some(("TRUNC (1,a)", "SNAP"))),
        (z(1, 7), "DIFF (1,a) + 3", None),
        (z(1, 0), "SNAP", None),
        (z(0, 0), "SNAP", None),
        (z(1, 1), "DIFF (1,a) + 9", None),
        (Zxid(-1), "SNAP", None),
    ]);
}

#[test]
fn a_leader_of_a_second_epoch_without_a_txn() {
    Leader::new(&txns(1, 1..=11), z(2, 0)).answers(&[
        (z(1, 11), "DIFF (1,b)", None),
        (z(1, 12), "TRUNC (1,b)", Some(("TRUNC (1,b)", "SNAP"))),
        // zkd does not truncate across epochs.
        (z(2, 3), "TRUNC (1,b)", Some(("SNAP", "SNAP"))),
        (z(2, 0), "DIFF (2,0)", None),
        (z(3, 0), "SNAP", None),
    ]);
}

#[test]
fn a_leader_in_its_second_epoch() {
    let window = [txns(1, 1..=11), txns(2, 1..=5)].concat();
    Leader::new(&window, z(2, 5)).answers(&[
        (z(1, 11), "DIFF (2,5) + 5", None),
        // An Apache leader sends SNAP if its next txn is of another epoch. All removed txns are of one epoch, so TRUNC is safe.
        (z(1, 12), "SNAP", Some(("TRUNC (1,b) + 5", "SNAP"))),
        (z(2, 0), "DIFF (2,5) + 5", None),
        (z(0, 0), "SNAP", None),
    ]);
}

#[test]
fn a_leader_without_its_oldest_txns_in_memory() {
    let mut leader = Leader::new(&txns(2, 0x69..=0x25d), z(2, 0x25d));
    leader.answers(&[
        // The txns on disk before these are too many.
        (z(1, 11), "SNAP", None),
        (z(2, 0), "SNAP", None),
        (z(3, 1), "TRUNC (2,25d)", Some(("SNAP", "SNAP"))),
    ]);
    leader.log = txns(2, 0x68..=0x25d);
    leader.answers(&[(z(2, 0x68), "DIFF (2,25d) + 501", None)]);
}

#[test]
fn with_force_snapshot_every_learner_gets_one() {
    let history = history(&txns(1, 1..=3));
    assert_eq!(plan_sync(&history, z(1, 3), z(1, 3), PeerFeatures::Current, true), SyncPlan::Snap);
}

#[test]
fn the_newest_txns_are_kept_and_all_while_the_log_is_read() {
    let mut history = History::new(3);
    for zxid in txns(1, 1..=5) {
        history.push(zxid, Bytes::new());
    }
    assert_eq!(history.bounds(), Some((z(1, 3), z(1, 5))));
    history.hold();
    history.push(z(1, 6), Bytes::new());
    assert_eq!(history.bounds(), Some((z(1, 3), z(1, 6))));
    history.release();
    assert_eq!(history.bounds(), Some((z(1, 4), z(1, 6))));
    assert_eq!(history.after(z(1, 4)).map(|(zxid, _)| *zxid).collect::<Vec<_>>(), txns(1, 5..=6));
    history.clear();
    assert_eq!(history.bounds(), None);
}

/// A leader, and a learner that has some of its txns, and perhaps uncommitted ones.
struct Histories {
    /// For each epoch of the leader: by how much its number exceeds the last one's, and how many txns it has.
    epochs: Vec<(i32, u32)>,
    /// How many of these txns the leader no longer has in memory.
    gone: usize,
    /// How many of them the learner has.
    common: usize,
    /// The learner's uncommitted txns, and by how many epochs they follow the others.
    more: u32,
    more_epochs: i32,
    is_zkd: bool,
}

fn check_synchronisation(histories: Histories) {
    let Histories { epochs, gone, common, more, more_epochs, is_zkd } = histories;
    let mut epoch = 0;
    let mut all = Vec::new();
    for (epochs, count) in epochs {
        epoch += epochs;
        all.extend(txns(epoch, 1..=count));
    }
    let leader = Leader { history: history(&all[gone.min(all.len())..]), last: all[all.len() - 1], log: vec![] };
    let mut has = all[..common.min(all.len())].to_vec();
    // Uncommitted txns come after the last txn of an epoch: in that epoch, or in one without committed txns. No zxid is
    // ever used twice, and a server that joins an epoch has everything before it.
    let last = has.last().copied().unwrap_or(Zxid::ZERO);
    let next = all.get(has.len()).map_or(i32::MAX, |zxid| zxid.epoch());
    let (epoch, begin) = if more_epochs == 0 { (last.epoch(), last.counter()) } else { (last.epoch() + 1, 0) };
    if next > epoch && epoch > 0 {
        has.extend(txns(epoch, begin + 1..=begin + more));
    }

    let zxid = has.last().copied().unwrap_or(Zxid::ZERO);
    let after = |zxid| leader.history.after(zxid).map(|(zxid, _)| *zxid);
    match plan_sync(&leader.history, leader.last, zxid, features(is_zkd), false) {
        SyncPlan::Diff { from, to } => {
            assert_eq!((from, to), (zxid, leader.last));
            has.extend(after(from));
            assert_eq!(has, all);
        }
        SyncPlan::Trunc { to } => {
            assert!(is_zkd && has.contains(&to) && to.epoch() == zxid.epoch());
            has.retain(|zxid| *zxid <= to);
            has.extend(after(to));
            assert_eq!(has, all);
        }
        SyncPlan::Log { from, until } => {
            // If no txn is in memory, all of them have to come from the log, the last one included.
            let oldest = leader.history.bounds().map(|(min, _)| min).or_else(|| leader.last.next());
            assert_eq!((from, Some(until)), (zxid, oldest));
            assert!(from < until);
        }
        SyncPlan::Snap => {}
    }
}

#[test]
fn a_learner_is_synchronised_although_no_txn_is_in_memory() {
    check_synchronisation(Histories {
        epochs: vec![(1, 4)],
        gone: 4,
        common: 1,
        more: 0,
        more_epochs: 0,
        is_zkd: false,
    });
}

proptest! {
    #[test]
    fn every_learner_ends_with_the_leaders_txns(
        epochs in prop::collection::vec((1..3, 1..6_u32), 1..4),
        gone in 0..8_usize,
        common in 0..16_usize,
        more in 0..3_u32,
        more_epochs in 0..2,
        is_zkd in any::<bool>(),
    ) {
        check_synchronisation(Histories { epochs, gone, common, more, more_epochs, is_zkd });
    }
}
