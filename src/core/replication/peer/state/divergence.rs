//! Detects diverged histories (split brain), by the rules D1 to D5 of docs/internals/replication.md.
//!
//! A leader can lack committed txns only if servers have lost txns that they had acknowledged: after a change of disks, with a
//! wrong directory, or after a restored backup. The leader's quorum cannot know that, but a member that still has the data can.
//! Everything that would remove or continue a learner's txns asks here first.

use std::collections::BTreeMap;
use std::hash::BuildHasher;

use bytes::Bytes;
use foldhash::quality::FixedState;
use tracing::error;

use super::PeerState;
use crate::backoff::Backoff;
use crate::database::pipeline::DatabaseBuilder;
use crate::database::storage::consent::Loss;
use crate::database::storage::epochs::is_epoch_of_restore;
use crate::database::storage::remains::Remains;
use crate::database::storage::repair::RepairStep;
use crate::database::tree::{Tree, ZnodeRef};
use crate::replication::peer::Output;
use crate::replication::peer::leave::Leave;
use crate::replication::zab::{EnsembleRecord, EpochHistory, EpochStart, HistoryState, OwnHistory, StateSummary};
use crate::time::Instant;
use crate::wire::ids::{Epoch, SessionId, Sid, Zxid};
use crate::wire::txn::{LogEntry, Txn, TxnHeader};

/// How many of the newest txns are looked for in a snapshot that is to replace this server's database.
const CHANGES_COMPARED: usize = 20;

/// A server that refuses a leader passes it over in elections. With each further refusal this time doubles, up to this factor.
const AVOID_FACTOR_MAX: u64 = 16;

/// The children of the root that clients have created, sorted.
#[derive(Debug)]
pub(super) struct TopZnodes(Vec<TopZnode>);

#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
struct TopZnode {
    /// A hash of the name, and of the zxid and the time of the creation.
    identity: u64,
    created: Zxid,
}

impl TopZnodes {
    pub(super) fn of(tree: &Tree) -> Self {
        let names = tree.find("/").into_iter().flat_map(ZnodeRef::children).filter(|name| *name != "zookeeper");
        let describe = |name| {
            let stat = tree.find(&format!("/{name}"))?.stored_stat();
            let identity = FixedState::default().hash_one((name, stat.czxid, stat.ctime));
            Some(TopZnode { identity, created: Zxid(stat.czxid) })
        };
        let mut znodes: Vec<_> = names.filter_map(describe).collect();
        znodes.sort_unstable();
        Self(znodes)
    }

    /// Whether their tree has a znode of a client from the txns up to `upto`, and `other` has none of its znodes. No znode
    /// outlives its parent, so comparing the root's children is enough.
    fn is_unrelated_to(&self, other: &Tree, upto: Zxid) -> bool {
        let has_data_to_lose = self.0.iter().any(|znode| znode.created <= upto);
        has_data_to_lose && Self::of(other).0.iter().all(|znode| self.0.binary_search(znode).is_err())
    }
}

/// Whether a tree can include this txn. Each create, change or delete leaves its zxid in the tree, and a later txn leaves a
/// greater one.
fn shows(tree: &Tree, zxid: Zxid, txn: &Txn<'_>) -> bool {
    match txn {
        Txn::Create(create) => shows_below(tree, zxid, &create.path),
        Txn::Delete(path) => shows_below(tree, zxid, path),
        Txn::SetData(set) => match tree.find(&set.path) {
            Some(znode) => set.path.starts_with("/zookeeper") || znode.stored_stat().mzxid >= zxid.0,
            None => shows_below(tree, zxid, &set.path),
        },
        // A multi that failed changed nothing, though its log record has the parts before the error.
        Txn::Multi(txns) if txns.iter().any(|(_, txn)| matches!(txn, Txn::Error(_))) => true,
        Txn::Multi(txns) => txns.iter().all(|(_, txn)| shows(tree, zxid, txn)),
        Txn::SetAcl(_) | Txn::Check(..) | Txn::CreateSession(_) | Txn::CloseSession(_) | Txn::Error(_) => true,
    }
}

/// The nearest ancestor that still exists has the zxid of the last change of its children.
fn shows_below(tree: &Tree, zxid: Zxid, path: &str) -> bool {
    let ancestors = path.match_indices('/').rev().map(|(at, _)| if at == 0 { "/" } else { &path[..at] });
    let nearest = ancestors.filter_map(|path| tree.find(path)).next();
    nearest.is_none_or(|znode| znode.stored_stat().pzxid >= zxid.0)
}

/// Where this server's history comes from, and how far it can be trusted.
#[derive(Debug)]
pub(crate) struct Provenance {
    /// How far this server can vouch for its history.
    pub(crate) state: HistoryState,
    /// The last txn in the log that is known to be committed. Unlike `LogTail::committed`, this is kept over a restart.
    pub(crate) known_committed: Zxid,
    /// The content of the file `ensembleRecord`.
    pub(crate) record: EnsembleRecord,
    /// [`EnsembleRecord::unleased`], with the time until which each member may be serving.
    pub(crate) unleased: Option<BTreeMap<Sid, Instant>>,
    /// [`EnsembleRecord::is_tree_copied`] of the next record.
    pub(crate) is_tree_copied: bool,
    /// On a standalone server with a member's data: their last txn, until this server has logged one of its own.
    pub(crate) forks_after: Option<Zxid>,
    /// What damaged or incomplete files still show, until a leader's database has replaced them.
    pub(super) remains: Option<Remains>,
    /// How many leaders this server has refused since it served last.
    pub(crate) refusals: Backoff,
}

impl Provenance {
    /// `last` is the last txn on disk; `record` is `None` if its file is damaged.
    pub(super) fn new(last: Zxid, record: Option<EnsembleRecord>) -> Self {
        let state = if last == Zxid(-1) || record.is_none() { HistoryState::Lost } else { HistoryState::Known };
        let record = record.unwrap_or_default();
        let unleased = record.unleased.as_ref().map(|sids| sids.iter().map(|sid| (*sid, Instant::MAX)).collect());
        let is_tree_copied = record.is_tree_copied;
        Self {
            state,
            known_committed: Zxid::ZERO,
            record,
            unleased,
            is_tree_copied,
            forks_after: None,
            remains: None,
            refusals: Backoff::NONE,
        }
    }

    /// [`EnsembleRecord::dropped_epoch`] of a record that gets the list `epochs`.
    pub(super) fn epoch_dropped_by(&self, epochs: &EpochHistory) -> Option<Epoch> {
        // Nothing that was recorded about a replaceable history holds for the one that takes its place.
        if self.state == HistoryState::Replaceable {
            return None;
        }
        let newest = self.record.newest_epoch();
        if newest > epochs.last_epoch() { newest } else { None }
    }
}

impl PeerState {
    /// Everything up to `upto` is committed. Only txns in the log are considered: the beginning of an epoch is not a txn.
    pub(crate) fn note_committed(&mut self, upto: Zxid) {
        let known = upto.min(self.log.last);
        if known.counter() != 0 {
            self.provenance.known_committed = self.provenance.known_committed.max(known);
        }
    }

    /// At the start: if Apache has run on this data since the record was written, that record's last epochs may never have been
    /// established, and the history may have gone on before them.
    pub(crate) fn doubt_outdated_record(&mut self) {
        let Provenance { record, unleased, known_committed, .. } = &mut self.provenance;
        if record.is_outdated(self.epochs.current) {
            let with_txns =
                record.epochs.starts().iter().map(|start| start.epoch).find(|epoch| *epoch == self.log.last.epoch());
            let established = with_txns.unwrap_or_else(|| known_committed.epoch());
            // No election has begun the epoch of a restore, so it was certainly established.
            record.epochs.truncate(record.epochs.restore_before(self.log.last).unwrap_or_default().max(established));
            record.dropped_epoch = None;
            *unleased = None;
        }
    }

    /// Stores a new list of the members that may be serving without leases.
    pub(crate) fn store_unleased(&mut self, list: BTreeMap<Sid, Instant>) {
        self.provenance.unleased = Some(list);
        self.update_record();
    }

    /// D1: at the start, what the data show to be committed, also without the file `committedZxid`. A standalone server commits
    /// all that it logs, and an epoch has txns only after everything before it was committed.
    pub(crate) fn infer_committed(&mut self) {
        let last = self.log.last;
        let before_epoch = self.log.history.back_from(Zxid::new(last.epoch(), 0)).next();
        let committed = before_epoch.map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        self.note_committed(if self.provenance.record.epochs.is_standalone(last.epoch()) { last } else { committed });
    }

    /// Before the first txn of a standalone server goes into a member's log, records that this history is no longer the
    /// ensemble's (rule D2 of docs/internals/replication.md).
    pub(crate) fn fork_if_written(&mut self) {
        let Some(after) = self.provenance.forks_after else { return };
        if self.log.last <= after {
            return;
        }
        self.provenance.forks_after = None;
        self.provenance.record.epochs.fork(after, &mut self.random);
        self.provenance.record.configurations.clear();
        self.provenance.record.voters_with_data = None;
        // This overtakes the txns, which are still in the outbox.
        self.outbox.push(Output::WriteEnsembleRecord(Box::new(self.provenance.record.clone())));
    }

    /// This server's history, for elections and discovery.
    pub(crate) fn own_history(&self) -> OwnHistory {
        OwnHistory::new(self.provenance.state, StateSummary::new(self.epochs.current, self.log.last))
    }

    /// D2: whether the epochs of a leader show that it lacks a committed txn of this server, or has other txns under its zxids.
    /// Apache servers and the first release of zkd tell no epochs.
    pub(crate) fn has_diverged_from(&self, epochs: Option<&EpochHistory>) -> bool {
        if !self.has_history() {
            return false;
        }
        let own = &self.provenance.record.epochs;
        let no_epochs = EpochHistory::default();
        let leader = epochs.unwrap_or(&no_epochs);
        let committed = self.provenance.known_committed;
        let last = self.last_in_files();
        // Apache keeps no marks, so it may have got a standalone server's txns from the leader of its last epoch. D3 decides that.
        let may_have_fork =
            !own.has_epoch(committed.epoch()) && last.epoch() > committed.epoch() && leader.has_epoch(last.epoch());
        let is_missing = if may_have_fork { leader.went_on_without(committed) } else { leader.lacks(committed, own) };
        let lacks_committed_txn = committed > Zxid::ZERO && is_missing;
        let has_other_last_txn = last.counter() != 0 && leader.differs_at(last, own);
        lacks_committed_txn || has_other_last_txn || epochs.is_some_and(|leader| self.lacks_restore(leader))
    }

    /// The last txn in the log, also if that is damaged and not loaded.
    pub(crate) fn last_in_files(&self) -> Zxid {
        self.provenance.remains.as_ref().map_or(self.log.last, |remains| remains.last)
    }

    /// Whether a committed txn, or a restore, comes after `upto`.
    pub(crate) fn has_committed_after(&self, upto: Zxid) -> bool {
        let undoes_restore = self.last_restore().is_some_and(|restore| upto.epoch() < restore);
        self.has_history() && (upto < self.provenance.known_committed || undoes_restore)
    }

    /// D3: whether nothing proves that this server's history and the leader's have one origin, so that only their data can tell.
    /// An Apache leader has no such proof to offer, so a server that has followed a leader with its data before trusts it.
    pub(crate) fn doubts_origin(&self, epochs: Option<&EpochHistory>) -> bool {
        if !self.has_history() {
            return false;
        }
        let record = &self.provenance.record;
        match epochs {
            Some(leader) => !leader.has_common_epoch(&record.epochs),
            None => record.newest_epoch().is_none() || self.is_untouched(),
        }
    }

    /// D3: whether a DIFF could continue this server's log with the txns of another history. Members that are restored to different
    /// points in time have marks in common, and get the same zxid.
    pub(crate) fn doubts_last_txn(&self, epochs: Option<&EpochHistory>) -> bool {
        if self.doubts_origin(epochs) {
            return true;
        }
        let last = self.log.last;
        let own = &self.provenance.record.epochs;
        let is_start_of_epoch = last.counter() == 0;
        is_start_of_epoch && epochs.is_some_and(|leader| leader.begins_elsewhere(last.epoch(), own))
    }

    /// D3: the last txn and the zxid before it, if they are in memory. A leader that has the same txn has the same history.
    pub(crate) fn last_txn(&self) -> Option<(TxnHeader, Zxid)> {
        let applied = self.log.history.back_from(self.log.last).map(|(zxid, txn)| (*zxid, txn));
        let mut txns = self.log.in_flight.txns().rev().chain(applied);
        let (zxid, txn) = txns.next().filter(|(zxid, _)| *zxid == self.log.last)?;
        let before = if zxid.counter() > 1 { Zxid(zxid.0 - 1) } else { txns.next()?.0 };
        Some((TxnHeader::decode(txn).ok()?.1, before))
    }

    /// D2 and D3: whether a leader's snapshot is of another history than this server's database.
    pub(crate) fn has_diverged_from_snapshot(&self, load: &DatabaseBuilder, epochs: Option<&EpochHistory>) -> bool {
        if !self.has_history() {
            return false;
        }
        let Some(tree) = load.tree() else { return false };
        if self.has_committed_after(load.last_zxid()) || self.began_epoch_without(tree, load.last_zxid()) {
            return true;
        }
        let newest = self.log.history.back_from(self.provenance.known_committed).take(CHANGES_COMPARED);
        let mut committed = newest.filter_map(|(_, txn)| LogEntry::decode(txn).ok());
        let shows_committed_txns = committed.all(|entry| shows(tree, entry.header.zxid, &entry.txn));
        if !shows_committed_txns {
            return true;
        }
        self.doubts_origin(epochs) && self.is_unrelated_to(tree, self.last_to_protect(epochs))
    }

    /// D3: whether this server has znodes from the txns up to `upto`, and `tree` has none of this server's znodes.
    fn is_unrelated_to(&self, tree: &Tree, upto: Zxid) -> bool {
        if let Some(remains) = &self.provenance.remains {
            return remains.is_unrelated_to(tree);
        }
        match &self.snapshots.unloaded {
            Some(top) => top.is_unrelated_to(tree, upto),
            None => TopZnodes::of(self.database.read().tree()).is_unrelated_to(tree, upto),
        }
    }

    /// D4: whether this server's history has reached a later epoch than `last` without any of the client writes in `tree`. After a
    /// crash, the txns of that epoch would seem to continue a snapshot of that tree.
    fn began_epoch_without(&self, tree: &Tree, last: Zxid) -> bool {
        self.provenance.state == HistoryState::Known
            && last.epoch() < self.log.last.epoch()
            && !tree.is_untouched()
            && self.is_untouched()
    }

    /// D3: the last txn whose znodes show that this server has data to lose. Related histories can lack a common mark if Apache has
    /// led one of them. A member with `ensembleRecord` then goes by what it knows to be committed.
    fn last_to_protect(&self, epochs: Option<&EpochHistory>) -> Zxid {
        let own = &self.provenance.record.epochs;
        let committed = self.provenance.known_committed.max(Zxid::new(self.log.last.epoch(), 0));
        let has_lost_marks = own.was_led_by_apache() || epochs.is_some_and(EpochHistory::was_led_by_apache);
        let has_record = self.provenance.record.newest_epoch().is_some();
        if has_lost_marks && has_record { committed } else { Zxid(i64::MAX) }
    }

    /// Whether this server has a history that a leader has to continue. The beginning of an epoch stands for all txns before it.
    fn has_history(&self) -> bool {
        let has_log_to_keep = self.log.last > Zxid::ZERO && self.provenance.state != HistoryState::Replaceable;
        has_log_to_keep || self.provenance.remains.is_some()
    }

    /// Whether no client has ever written to this server's database.
    pub(crate) fn is_untouched(&self) -> bool {
        let changes_no_znode = |(_, txn): (Zxid, &Bytes)| {
            let Ok(entry) = LogEntry::decode(txn) else { return false };
            match entry.txn {
                Txn::CreateSession(_) | Txn::CloseSession(_) | Txn::Error(_) => true,
                // Without a session, it stores the generated secret.
                Txn::Multi(_) => entry.header.session == SessionId::NONE,
                _ => false,
            }
        };
        self.has_tree() && self.database.read().tree().is_untouched() && self.log.in_flight.txns().all(changes_no_znode)
    }

    /// D4: whether this server's history gives way to one with a client's writes. A restore or a recovery is an operator's choice,
    /// even of an empty tree.
    pub(crate) fn is_replaceable(&self) -> bool {
        self.is_untouched() && self.provenance.record.epochs.restore_before(self.log.last).is_none()
    }

    /// D4: of two diverged histories, one to which no client has written is given up. Returns whether this server's is.
    pub(crate) fn give_up_untouched_history(&mut self) -> bool {
        if self.provenance.state == HistoryState::Known && self.is_replaceable() {
            self.provenance.state = HistoryState::Replaceable;
        }
        self.provenance.state == HistoryState::Replaceable
    }

    /// L3: before this server gives up its txns after `zxid`, has them kept for good, unless they are known to be uncommitted. That
    /// is known if it has told commits in its last epoch apart, only zkd has led the same history since, and the leader
    /// follows rule L1.
    pub(crate) fn keep_txns_in_doubt(&mut self, zxid: Zxid, epochs: Option<&EpochHistory>, leader_follows_l1: bool) {
        let last = self.last_in_files();
        let has_client_writes = self.provenance.remains.is_some() || !self.is_untouched();
        if !self.has_history() || !has_client_writes || last <= zxid {
            return;
        }
        let committed = self.provenance.known_committed;
        let own = &self.provenance.record.epochs;
        let has_vouched = |leader: &EpochHistory| {
            let mut later = leader.starts().iter().filter(|start| start.epoch > last.epoch());
            leader.agrees_at(committed, own) && later.all(|start| start.mark != 0)
        };
        if committed.epoch() != last.epoch() || !leader_follows_l1 || !epochs.is_some_and(has_vouched) {
            self.losses.is_keeping_txns = true;
            self.outbox.after_log(Output::Repair(RepairStep::KeepTxnsAfter(zxid)));
        }
    }

    /// The epoch of the restore that has written this server's database, if nothing was committed after it.
    pub(super) fn unused_restore(&self) -> Option<Epoch> {
        let last = self.log.last;
        let is_unused = last.counter() == 0 && is_epoch_of_restore(last.epoch());
        (is_unused && self.has_history()).then_some(last.epoch())
    }

    /// The epoch of the restore from which this server's database comes, until it knows of a later txn that is committed. A crash
    /// during the first synchronisation leaves later txns without that knowledge.
    fn last_restore(&self) -> Option<Epoch> {
        let Some(restore) = self.provenance.record.epochs.restore_before(self.log.last) else {
            return self.unused_restore();
        };
        let is_newest_fact = self.has_history() && self.provenance.known_committed.epoch() < restore;
        self.unused_restore().or_else(|| is_newest_fact.then_some(restore))
    }

    /// D5: whether a leader with these epochs was neither restored to this server's point, nor later.
    fn lacks_restore(&self, leader: &EpochHistory) -> bool {
        let Some(restore) = self.last_restore() else { return false };
        // The leader's list may begin after a restore that has been in use, as when Apache has run on its data.
        if self.unused_restore().is_none() && !leader.went_on_without(Zxid::new(restore, 0)) {
            return false;
        }
        let own = self.provenance.record.epochs.starts().iter().find(|start| start.epoch == restore);
        // Members that are restored together get the same epoch, also from a source that is outdated on some hosts.
        let point = own.map(|start| start.after).filter(|after| after.epoch() < restore).unwrap_or_default();
        let covers = |start: &EpochStart| start.epoch > restore || (start.epoch == restore && start.after >= point);
        !leader.starts().iter().any(|start| is_epoch_of_restore(start.epoch) && covers(start))
    }

    fn how_to_keep_own_history(&self) -> &'static str {
        if self.last_restore().is_some() {
            "This server was restored. To complete the restore, stop all members, restore each of them to the same point, and only then start them"
        } else if self.provenance.remains.is_some() {
            "Its own files are damaged or incomplete, so to keep those transactions, bring back a member that has them, or restore a \
             backup"
        } else {
            "If the others went on without these transactions on purpose, as after a restore, take the step at the end. To keep this \
             server's data, stop all servers and run `zkd recover` here, which undoes the others' later writes and keeps their files"
        }
    }

    /// D4: refuses a leader, and tells the operator, who has to decide which data to keep.
    pub(crate) fn refuse_leader(&mut self, leader: Sid) -> Leave {
        let avoid_for = self.avoid_time() * self.provenance.refusals.factor(AVOID_FACTOR_MAX);
        self.provenance.refusals.fail_untimed();
        let last = self.last_in_files();
        let remedies = format!("{}. {}", self.how_to_keep_own_history(), self.losses.step_for(&Loss::of_history(last)));
        error!(
            leader = leader.0,
            committed = %self.provenance.known_committed,
            %last,
            "server {} was elected, and its database lacks committed transactions that this server has. The histories \
             have diverged (split brain). This server keeps its files and does not follow. {remedies}",
            leader.0
        );
        Leave::avoiding(
            leader,
            avoid_for,
            &format!("the leader lacks committed transactions that this server has (diverged histories). {remedies}"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::tree::TreeOptions;
    use crate::wire::ids::SessionId;
    use crate::wire::proto::{ErrorCode, OPEN_ACL, OpCode};
    use crate::wire::txn::{CreateKind, CreateTxn, SetDataTxn, TxnHeader};

    fn load(changes: &[(i64, Txn<'_>)]) -> DatabaseBuilder {
        let mut load = DatabaseBuilder::new(TreeOptions::default());
        for (zxid, txn) in changes {
            let header =
                TxnHeader { session: SessionId(1), cxid: 0, zxid: Zxid(*zxid), time_ms: 0, op: OpCode::CREATE };
            load.apply(&LogEntry { header, txn: txn.clone(), digest: None });
        }
        load
    }

    fn create(path: &str) -> Txn<'_> {
        Txn::Create(CreateTxn {
            path: path.into(),
            data: None,
            acl: OPEN_ACL,
            kind: CreateKind::Persistent,
            parent_cversion: -1,
        })
    }

    fn set(path: &str) -> Txn<'_> {
        Txn::SetData(SetDataTxn { path: path.into(), data: None, version: 1 })
    }

    #[test]
    fn trees_are_related_if_they_have_one_znode_in_common() {
        let unrelated = |own: &[(i64, Txn<'_>)], other: &[(i64, Txn<'_>)]| {
            let top = TopZnodes::of(load(own).tree().expect("a tree"));
            top.is_unrelated_to(load(other).tree().expect("a tree"), Zxid(1))
        };
        let own = [(1, create("/a")), (2, create("/b"))];
        let session = [(1, Txn::CreateSession(1000))];
        assert!(!unrelated(&own, &[(2, create("/b")), (3, create("/c"))]));
        assert!(unrelated(&own, &[(1, create("/b")), (2, create("/a"))]), "the same paths, created by other txns");
        assert!(unrelated(&own, &session));
        assert!(!unrelated(&session, &own), "there is nothing to lose");
        assert!(!unrelated(&own[1..], &session), "its only znode may never have been committed");
    }

    #[test]
    fn a_tree_without_the_parts_of_a_failed_multi_still_includes_that_txn() {
        let parts = |last| Txn::Multi(vec![(OpCode::CREATE, create("/b")), last]);
        let tree = load(&[(1, create("/a"))]);
        let shows = |multi| shows(tree.tree().expect("a tree"), Zxid(2), &multi);
        assert!(shows(parts((OpCode::ERROR, Txn::Error(ErrorCode::BAD_VERSION)))));
        assert!(!shows(parts((OpCode::CREATE, create("/c")))));
    }

    #[test]
    fn a_txn_shows_in_every_later_tree_and_in_no_earlier_one() {
        let changes = [(1, create("/a")), (2, create("/a/b")), (3, set("/a/b")), (4, Txn::Delete("/a/b".into()))];
        let later = [(5, Txn::Delete("/a".into())), (6, create("/a"))];
        for upto in 1..=changes.len() {
            let tree = load(&changes[..upto]);
            let after = load(&[&changes[..], &later[..]].concat());
            for (zxid, txn) in &changes {
                let is_in = *zxid <= upto as i64;
                assert_eq!(shows(tree.tree().expect("a tree"), Zxid(*zxid), txn), is_in, "{zxid} after {upto}");
                assert!(shows(after.tree().expect("a tree"), Zxid(*zxid), txn), "{zxid} after all");
            }
        }
    }
}
