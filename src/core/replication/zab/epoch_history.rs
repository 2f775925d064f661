//! The epochs of a server's history: after which txn each one began, and a random mark of the leader that began it.
//!
//! Zxids alone cannot tell two histories apart. Servers that have lost their disks begin again with epoch 1 and the same zxids.
//! A database that is restored from a backup goes on with zxids that other servers have used in the meantime. So each leader
//! draws a random mark for its epoch and sends it to the zkd servers that follow it, and every zkd server keeps the list on disk.
//! If a member knows that a txn is committed, it can then check whether a leader's history includes that txn.
//!
//! A standalone server that writes on a member's data goes on with the zxids of that member's epoch, as Apache does. It notes a
//! *fork*: after which txn it began to write, and a mark of a kind that matches no other, not even a missing one. The leader's mark
//! still stands for the txns before the fork.

use std::collections::BTreeMap;
use std::fmt;

use bytes::BufMut;

use crate::database::storage::epochs::is_epoch_of_restore;
use crate::wire::ids::{Epoch, Zxid};
use crate::wire::jute::{JuteError, JuteWrite, Parsed, fail, int, long};

/// How many epochs are kept. Histories that agree on these agree on older ones as well.
const EPOCHS_MAX: usize = 500;

/// The upper half of a standalone server's mark. Leaders draw their marks below it.
const STANDALONE: u64 = 0x7374_616e << 32;

/// Precedes [`EpochHistory::before_forks`] in LEADERINFO.
const FORKS_MARK: &[u8; 4] = b"frk1";

/// The identity of an ensemble: the lower half of its first leader's mark.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EnsembleId(u32);

impl fmt::Display for EnsembleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// How an epoch began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EpochStart {
    /// The epoch.
    pub epoch: Epoch,
    /// The last txn before the epoch. With a standalone server's mark, the last txn that the ensemble has written.
    pub after: Zxid,
    /// The random mark of its leader; 0 for an Apache leader, which has none.
    pub mark: u64,
}

impl EpochStart {
    /// The epoch that a leader begins after the txn `after`.
    #[must_use]
    pub fn of_leader(epoch: Epoch, after: Zxid, random: &mut fastrand::Rng) -> Self {
        Self { epoch, after, mark: random.u64(1..STANDALONE) }
    }

    const fn has_leaders_mark(&self) -> bool {
        self.mark != 0 && !is_standalone(self.mark)
    }
}

const fn is_standalone(mark: u64) -> bool {
    mark >> 32 == STANDALONE >> 32
}

/// The epochs of a history, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct EpochHistory {
    /// A fork has the place of its epoch here, because earlier releases know only this list.
    starts: Vec<EpochStart>,
    /// How leaders began the epochs that have a fork.
    before_forks: Vec<EpochStart>,
}

impl EpochHistory {
    /// The epochs that are kept, oldest first.
    #[must_use]
    pub fn starts(&self) -> &[EpochStart] {
        &self.starts
    }

    /// How leaders began the epochs for which [`Self::starts`] has a fork, as far as that is known.
    #[must_use]
    pub fn before_forks(&self) -> &[EpochStart] {
        &self.before_forks
    }

    /// Adds one of [`Self::before_forks`]. It is ignored unless its epoch has a fork, and nothing before that yet.
    pub fn add_before_fork(&mut self, start: EpochStart) {
        if self.fork_of(start.epoch).is_some()
            && self.leaders_start(start.epoch).is_none()
            && !is_standalone(start.mark)
        {
            self.before_forks.push(start);
        }
    }

    /// The newest epoch in the list.
    #[must_use]
    pub fn last_epoch(&self) -> Option<Epoch> {
        self.starts.last().map(|start| start.epoch)
    }

    /// The epoch of the last restore or recovery in a history that ends with the txn `last`.
    #[must_use]
    pub fn restore_before(&self, last: Zxid) -> Option<Epoch> {
        let mut epochs = self.starts.iter().map(|start| start.epoch);
        epochs.rfind(|epoch| is_epoch_of_restore(*epoch) && *epoch <= last.epoch())
    }

    /// Adds a new epoch. It replaces an earlier attempt with the same number, and all epochs after that. Epochs that began after
    /// a later txn are not in this history either: a learner records them before it has their txns.
    pub fn begin(&mut self, start: EpochStart) {
        self.retain(|earlier| earlier.epoch < start.epoch && earlier.after <= start.after);
        self.starts.push(start);
        if self.starts.len() > EPOCHS_MAX {
            // The oldest epoch goes, or the next one if the oldest has the mark that is the ensemble's identity.
            let has_identity = self.beginnings().next().is_some_and(EpochStart::has_leaders_mark);
            let dropped = if has_identity { self.starts[1].epoch } else { self.starts[0].epoch };
            self.retain(|start| start.epoch != dropped);
        }
    }

    /// Removes entries. If only the fork of an epoch goes, the leader's entry has its place again.
    fn retain(&mut self, keeps: impl Fn(&EpochStart) -> bool) {
        let before = std::mem::take(self);
        for start in &before.starts {
            let of_leader = before.before_forks.iter().find(|first| first.epoch == start.epoch);
            if keeps(start) {
                self.starts.push(*start);
                self.before_forks.extend(of_leader);
            } else if let Some(first) = of_leader
                && keeps(first)
            {
                self.starts.push(*first);
            }
        }
    }

    /// How each epoch began, oldest first. If only its fork is known, that stands in.
    fn beginnings(&self) -> impl Iterator<Item = &EpochStart> {
        self.starts
            .iter()
            .map(|start| self.before_forks.iter().find(|first| first.epoch == start.epoch).unwrap_or(start))
    }

    /// `None` if no zkd server has led this history.
    #[must_use]
    pub fn ensemble_id(&self) -> Option<EnsembleId> {
        self.beginnings().find(|start| start.has_leaders_mark()).map(|first| EnsembleId(first.mark as u32))
    }

    /// A standalone server goes on after the txn `last`, so that its txns differ from those with the same zxids in any ensemble.
    pub fn fork(&mut self, last: Zxid, random: &mut fastrand::Rng) {
        let epoch = last.epoch();
        let of_leader = self.leaders_start(epoch).copied();
        let after = self.fork_of(epoch).map_or(last, |earlier_fork| earlier_fork.after);
        self.begin(EpochStart { epoch, after, mark: STANDALONE | u64::from(random.u32(..)) });
        self.before_forks.extend(of_leader);
    }

    /// Removes the epochs that the other list lacks, unless it has dropped them for their age.
    pub fn keep_common(&mut self, other: &Self) {
        let is_old = |start: &EpochStart| other.starts.len() == EPOCHS_MAX && start.epoch < other.starts[1].epoch;
        self.retain(|start| is_old(start) || other.starts.contains(start) || other.before_forks.contains(start));
    }

    /// Removes the epochs after this one.
    pub fn truncate(&mut self, last: Epoch) {
        self.retain(|start| start.epoch <= last);
    }

    /// Whether both lists have this epoch, and disagree about the txn before it.
    #[must_use]
    pub fn begins_elsewhere(&self, epoch: Epoch, other: &Self) -> bool {
        match (self.beginning_of(epoch), other.beginning_of(epoch)) {
            (Some(here), Some(there)) => here.after != there.after,
            _ => false,
        }
    }

    fn beginning_of(&self, epoch: Epoch) -> Option<&EpochStart> {
        self.beginnings().find(|start| start.epoch == epoch)
    }

    fn leaders_start(&self, epoch: Epoch) -> Option<&EpochStart> {
        self.beginning_of(epoch).filter(|start| !is_standalone(start.mark))
    }

    fn fork_of(&self, epoch: Epoch) -> Option<&EpochStart> {
        self.starts.iter().find(|start| start.epoch == epoch && is_standalone(start.mark))
    }

    /// The mark of the server that has made a txn; 0 if it has none, or is not in the list.
    fn mark_at(&self, txn: Zxid) -> u64 {
        if let Some(fork) = self.fork_of(txn.epoch())
            && txn > fork.after
        {
            return fork.mark;
        }
        self.leaders_start(txn.epoch()).map_or(0, |start| start.mark)
    }

    /// Whether a standalone server has written the last txns of this epoch. No leader has epoch 0.
    #[must_use]
    pub fn is_standalone(&self, epoch: Epoch) -> bool {
        epoch == 0 || self.fork_of(epoch).is_some()
    }

    /// Whether one of the epochs had a leader without a mark.
    #[must_use]
    pub fn was_led_by_apache(&self) -> bool {
        self.beginnings().any(|start| start.mark == 0)
    }

    /// Whether both lists have an epoch with the same mark, which proves that the histories have one origin.
    #[must_use]
    pub fn has_common_epoch(&self, other: &Self) -> bool {
        let theirs = || other.starts.iter().chain(&other.before_forks);
        let mut marked = self.starts.iter().chain(&self.before_forks).filter(|start| start.mark != 0);
        marked.any(|own| theirs().any(|start| (start.epoch, start.mark) == (own.epoch, own.mark)))
    }

    /// Whether the marks prove that the two histories began in different ensembles.
    #[must_use]
    pub fn is_foreign_to(&self, other: &Self) -> bool {
        // A record that was lost begins again in the middle of the history.
        let is_whole = |epochs: &Self| epochs.starts().first().is_some_and(|first| first.after == Zxid::ZERO);
        let has_all_marks =
            |epochs: &Self| is_whole(epochs) && epochs.ensemble_id().is_some() && !epochs.was_led_by_apache();
        has_all_marks(self) && has_all_marks(other) && !self.has_common_epoch(other)
    }

    /// Whether the marks prove that one server has made the txns with the zxid `txn` in both histories.
    #[must_use]
    pub fn agrees_at(&self, txn: Zxid, other: &Self) -> bool {
        let mark = self.mark_at(txn);
        mark != 0 && mark == other.mark_at(txn)
    }

    /// Whether the marks prove that this history continues the one with the epochs `other`, which ends with the txn `last`.
    #[must_use]
    pub fn continues(&self, other: &Self, last: Zxid) -> bool {
        self.agrees_at(last, other) && !self.went_on_without(last)
    }

    /// Whether this history is known to have another txn with the zxid `txn` than the history with the epochs `other`.
    #[must_use]
    pub fn differs_at(&self, txn: Zxid, other: &Self) -> bool {
        let here = self.mark_at(txn);
        let there = other.mark_at(txn);
        let both_have_marks = here != 0 && there != 0;
        // A standalone server's mark matches no other, not even a missing one.
        here != there && (both_have_marks || is_standalone(here) || is_standalone(there))
    }

    /// Whether the history with these epochs lacks `txn`, which is in the history with the epochs `of`. If the lists do not
    /// tell, the answer is no.
    #[must_use]
    pub fn lacks(&self, txn: Zxid, of: &Self) -> bool {
        self.differs_at(txn, of) || self.went_on_without(txn)
    }

    /// Whether the next epoch of this history began before the zxid `txn`.
    #[must_use]
    pub fn went_on_without(&self, txn: Zxid) -> bool {
        let next = self.beginnings().find(|start| start.epoch > txn.epoch());
        next.is_some_and(|next| next.after < txn)
    }

    /// Whether the list has this epoch.
    #[must_use]
    pub fn has_epoch(&self, epoch: Epoch) -> bool {
        self.beginning_of(epoch).is_some()
    }

    /// The last txn before each epoch, as far as the list tells it exactly. An epoch without txns has none.
    #[must_use]
    pub fn last_txns(&self) -> BTreeMap<Epoch, Zxid> {
        let mut last_txns: BTreeMap<Epoch, Zxid> = BTreeMap::new();
        // With an Apache leader, the history can have gone on after the txn in the list.
        for start in self.starts.iter().filter(|start| start.has_leaders_mark()) {
            let last = match start.after {
                Zxid::ZERO => Some(Zxid::ZERO),
                after if after.counter() == 0 => last_txns.get(&after.epoch()).copied(),
                after => Some(after),
            };
            if let Some(last) = last {
                last_txns.insert(start.epoch, last);
            }
        }
        last_txns
    }

    /// Decodes what [`EpochHistory::encode`] wrote.
    ///
    /// # Errors
    /// If the bytes end too early, or the epochs are not in order.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (rest, starts) = decode_starts(input)?;
        Ok((rest, Self { starts, before_forks: Vec::new() }))
    }

    /// Appends [`Self::starts`] as they are sent in LEADERINFO.
    pub fn encode(&self, out: &mut impl BufMut) {
        encode_starts(&self.starts, out);
    }

    /// Adds what [`Self::encode_before_forks`] wrote. Other bytes are ignored.
    pub fn decode_before_forks(&mut self, input: &[u8]) {
        let Some(list) = input.strip_prefix(FORKS_MARK) else { return };
        let Ok((_, starts)) = decode_starts(list) else { return };
        for start in starts {
            self.add_before_fork(start);
        }
    }

    /// Appends [`Self::before_forks`], if there are any. They end LEADERINFO, where earlier releases ignore them.
    pub fn encode_before_forks(&self, out: &mut impl BufMut) {
        if !self.before_forks.is_empty() {
            out.put_slice(FORKS_MARK);
            encode_starts(&self.before_forks, out);
        }
    }
}

fn decode_starts(input: &[u8]) -> Parsed<'_, Vec<EpochStart>> {
    let (mut input, count) = int(input)?;
    let mut starts: Vec<EpochStart> = Vec::new();
    for _ in 0..count {
        let (rest, epoch) = int(input)?;
        let (rest, after) = long(rest)?;
        let (rest, mark) = long(rest)?;
        if starts.last().is_some_and(|last| last.epoch >= epoch) || starts.len() == EPOCHS_MAX {
            return fail(JuteError::Value(epoch));
        }
        starts.push(EpochStart { epoch, after: Zxid(after), mark: mark.cast_unsigned() });
        input = rest;
    }
    Ok((input, starts))
}

fn encode_starts(starts: &[EpochStart], out: &mut impl BufMut) {
    out.length(starts.len());
    for start in starts {
        out.int(start.epoch);
        out.long(start.after.0);
        out.long(start.mark.cast_signed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_outlasts_any_number_of_epochs() {
        let mut epochs = EpochHistory::default();
        for epoch in 1..520 {
            let before = epochs.clone();
            epochs.begin(EpochStart { epoch, after: Zxid::ZERO, mark: u64::from(epoch.unsigned_abs() - 1) });
            assert_eq!(epochs.ensemble_id(), (epoch > 1).then_some(EnsembleId(1)));
            let mut common = before.clone();
            common.keep_common(&epochs);
            assert_eq!(common, before, "a learner would write its record twice");
        }
    }

    fn history(starts: &[(Epoch, Zxid, u64)]) -> EpochHistory {
        let mut history = EpochHistory::default();
        for &(epoch, after, mark) in starts {
            history.begin(EpochStart { epoch, after, mark });
        }
        history
    }

    #[test]
    fn a_history_lacks_txns_that_came_after_the_last_one_before_its_next_epoch() {
        let own = history(&[(1, Zxid::ZERO, 7)]);
        let leader = history(&[(1, Zxid::ZERO, 7), (3, Zxid::new(1, 40), 8)]);
        assert!(!leader.lacks(Zxid::new(1, 40), &own) && leader.lacks(Zxid::new(1, 41), &own));
        assert!(leader.lacks(Zxid::new(2, 1), &own), "the leader has skipped that epoch");
        assert!(!leader.lacks(Zxid::new(3, 1), &own), "the leader's own epoch goes on");
    }

    #[test]
    fn epochs_with_one_number_and_different_marks_are_different() {
        let own = history(&[(1, Zxid::ZERO, 7)]);
        let begun_anew = history(&[(1, Zxid::ZERO, 9), (2, Zxid::new(1, 900), 10)]);
        assert!(begun_anew.lacks(Zxid::new(1, 3), &own));
        let led_by_apache = history(&[(1, Zxid::ZERO, 0), (2, Zxid::new(1, 900), 10)]);
        assert!(!led_by_apache.lacks(Zxid::new(1, 3), &own), "an Apache leader has no mark");
        assert!(begun_anew.lacks(Zxid::new(0, 3), &history(&[])), "txns of a standalone server");
    }

    #[test]
    fn an_epoch_that_a_standalone_server_has_continued_matches_others_only_up_to_the_fork() {
        let txn = Zxid::new(2, 5);
        for ensemble in
            [history(&[(1, Zxid::ZERO, 7), (2, Zxid::new(1, 9), 8)]), history(&[(2, Zxid::new(1, 9), 0)]), history(&[])]
        {
            let mut alone = ensemble.clone();
            alone.fork(Zxid::new(2, 4), &mut fastrand::Rng::with_seed(1));
            assert!(alone.is_standalone(2) && !ensemble.is_standalone(2));
            assert!(ensemble.lacks(txn, &alone) && alone.lacks(txn, &ensemble) && !alone.lacks(txn, &alone));
            assert!(!alone.lacks(Zxid::new(1, 9), &ensemble), "earlier epochs are the same");
            assert!(!alone.last_txns().contains_key(&2));

            let common = Zxid::new(2, 4);
            assert!(!alone.lacks(common, &ensemble), "it only extends a history that ends there");
            let mut restarted = alone.clone();
            restarted.fork(Zxid::new(2, 9), &mut fastrand::Rng::with_seed(2));
            assert!(restarted.lacks(txn, &ensemble) && !restarted.lacks(common, &ensemble));
            let mut other = ensemble.clone();
            other.fork(Zxid::new(2, 2), &mut fastrand::Rng::with_seed(3));
            assert!(alone.lacks(common, &other), "another standalone server has written that txn");
        }
    }

    #[test]
    fn a_fork_keeps_the_leaders_mark_and_the_beginning_of_its_epoch() {
        let ensemble = history(&[(1, Zxid::ZERO, 7), (2, Zxid::new(1, 9), 8)]);
        let mut alone = ensemble.clone();
        alone.fork(Zxid::new(2, 30), &mut fastrand::Rng::with_seed(1));
        alone.fork(Zxid::new(2, 40), &mut fastrand::Rng::with_seed(2));
        let rolled_back = history(&[(1, Zxid::ZERO, 7), (2, Zxid::new(1, 3), 9)]);
        assert!(alone.lacks(Zxid::new(2, 5), &rolled_back), "another leader had that epoch");
        assert!(alone.lacks(Zxid::new(1, 10), &ensemble), "the epoch began without that txn");
        assert!(alone.agrees_at(Zxid::new(2, 30), &ensemble) && !alone.agrees_at(Zxid::new(2, 31), &ensemble));

        let mut common = ensemble.clone();
        common.keep_common(&alone);
        assert_eq!(common, ensemble);
        alone.keep_common(&ensemble);
        assert_eq!(alone, ensemble);
    }

    #[test]
    fn a_fork_of_the_first_epoch_keeps_the_identity_also_on_the_wire() {
        let mut alone = history(&[(1, Zxid::ZERO, 7)]);
        alone.fork(Zxid::new(1, 30), &mut fastrand::Rng::with_seed(1));
        let mut bytes = Vec::new();
        alone.encode(&mut bytes);
        alone.encode_before_forks(&mut bytes);
        let (rest, mut decoded) = EpochHistory::decode(&bytes).expect("a list");
        decoded.decode_before_forks(rest);
        assert_eq!((decoded.ensemble_id(), decoded), (Some(EnsembleId(7)), alone));
    }

    #[test]
    fn the_last_txn_before_an_epoch_is_told_only_if_it_is_certain() {
        let history = history(&[
            (1, Zxid::ZERO, 7),
            (3, Zxid::new(1, 40), 8),
            (4, Zxid::new(3, 0), 9),
            (5, Zxid::new(4, 6), 0),
            (7, Zxid::new(5, 0), 10),
        ]);
        let expected = [(1, Zxid::ZERO), (3, Zxid::new(1, 40)), (4, Zxid::new(1, 40))];
        assert_eq!(history.last_txns(), expected.into());
    }

    #[test]
    fn a_second_attempt_replaces_an_epoch() {
        let mut history = history(&[(1, Zxid::ZERO, 7), (4, Zxid::new(1, 5), 8)]);
        history.begin(EpochStart { epoch: 4, after: Zxid::new(1, 6), mark: 9 });
        assert_eq!(history.starts().iter().map(|start| start.mark).collect::<Vec<_>>(), [7, 9]);
    }

    #[test]
    fn an_incomplete_or_unordered_list_is_refused() {
        let history = history(&[(1, Zxid::ZERO, u64::MAX), (4, Zxid::new(1, 5), 8)]);
        let mut bytes = Vec::new();
        history.encode(&mut bytes);
        assert_eq!(EpochHistory::decode(&bytes), Ok((&[][..], history)));
        assert!(EpochHistory::decode(&bytes[..bytes.len() - 1]).is_err());
        bytes[3] = 1;
        bytes.truncate(24);
        bytes.extend_from_within(4..);
        bytes[3] = 2;
        assert!(EpochHistory::decode(&bytes).is_err(), "one epoch twice");
    }
}
