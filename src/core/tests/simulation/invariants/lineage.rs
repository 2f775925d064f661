//! Integrity: a zxid identifies one txn, made by the one leader of its epoch (Zab, DSN 2011, section 3: "integrity").
//!
//! Therefore the logs of all servers are paths in one tree, and the last zxid of a log determines all earlier txns.
//! The other invariants rely on this.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use zkd_core::wire::ids::{Epoch, SessionId, Zxid};
use zkd_core::wire::txn::{LogEntry, Txn};

use crate::support::agreement::{Histories, changes_nothing};

/// All txns that any log ever had, and the txn before each.
pub(crate) struct Lineage {
    bodies: HashMap<Zxid, Bytes>,
    /// The last txn before each epoch.
    bases: BTreeMap<Epoch, Zxid>,
    /// Empty servers beside a standalone one may elect each other before they hear of its data. A hand-over among them logs a txn
    /// that changes nothing, and with local sessions their leader stores a secret. A history that has only such txns is still empty,
    /// and D4 discards it. `None` without a standalone server.
    blank: Option<HashSet<Zxid>>,
    /// The first txns of epochs whose zxids have named a snapshot before they were applied. Such a txn must change nothing, so a
    /// history is the same with and without it.
    anticipated: HashSet<Zxid>,
}

impl Lineage {
    pub(super) fn new(begins_standalone: bool) -> Self {
        Self {
            bodies: HashMap::new(),
            bases: BTreeMap::new(),
            blank: begins_standalone.then(HashSet::new),
            anticipated: HashSet::new(),
        }
    }

    /// An epoch begins after the txn `last`.
    pub(super) fn begin(&mut self, epoch: Epoch, last: Zxid) {
        self.bases.insert(epoch, last);
    }

    /// A leader whose log ends with `last` sends a snapshot with this zxid. An Apache learner that is ahead gets the first zxid of
    /// the epoch, even if that epoch is not established yet, or that txn is not committed.
    pub(super) fn anticipate(&mut self, zxid: Zxid, last: Zxid) {
        if zxid.counter() == 1 && zxid.epoch() > 0 {
            self.bases.entry(zxid.epoch()).or_insert(last);
            self.anticipated.insert(zxid);
            self.check_anticipated(zxid);
        }
    }

    fn check_anticipated(&self, zxid: Zxid) {
        assert!(
            !self.anticipated.contains(&zxid) || self.bodies.get(&zxid).is_none_or(changes_nothing),
            "[integrity] {zxid} changes the tree, and a snapshot without that change has its zxid"
        );
    }

    /// A standalone server begins after the txn `last`. It gives the zxids of txns that a crash has removed to others.
    pub(super) fn begin_standalone(&mut self, last: Zxid) {
        self.bases.insert(0, Zxid::ZERO);
        self.bodies.retain(|zxid, _| *zxid <= last || zxid.epoch() > 0);
    }

    /// Replaces the zxid that begins an epoch by the last txn before this epoch, and the end of an empty history by zero.
    pub(crate) fn canonical(&self, zxid: Zxid) -> Zxid {
        if self.blank.as_ref().is_some_and(|blank| blank.contains(&zxid)) {
            return Zxid::ZERO;
        }
        if zxid.counter() != 0 && !self.anticipated.contains(&zxid) || zxid == Zxid::ZERO {
            return zxid;
        }
        match self.bases.get(&zxid.epoch()) {
            Some(base) => *base,
            None => panic!("[integrity] {zxid} is the beginning of an epoch that never began"),
        }
    }

    /// The last txn before an epoch, if the epoch has begun.
    pub(super) fn base(&self, epoch: Epoch) -> Option<Zxid> {
        self.bases.get(&epoch).copied()
    }

    /// The txn before this one.
    fn before(&self, zxid: Zxid) -> Zxid {
        if zxid.counter() > 1 {
            return self.canonical(Zxid(zxid.0 - 1));
        }
        match self.bases.get(&zxid.epoch()) {
            Some(base) => *base,
            None => panic!("[integrity] {zxid} is of an epoch that never began"),
        }
    }

    /// Whether a log that ends with `later` includes `earlier`.
    pub(crate) fn holds(&self, mut later: Zxid, earlier: Zxid) -> bool {
        while later > earlier {
            if later.epoch() == earlier.epoch() {
                return true;
            }
            later = self.before(Zxid::new(later.epoch(), 1));
        }
        later == earlier
    }

    /// The txns after `from` up to `to`, oldest first.
    pub(crate) fn between(&self, from: Zxid, to: Zxid) -> Vec<Zxid> {
        let mut txns = Vec::new();
        let mut at = to;
        while at > from {
            txns.push(at);
            at = self.before(at);
        }
        assert_eq!(at, from, "[agreement] {to} does not follow on {from}");
        txns.reverse();
        txns
    }

    /// A server proposes a txn. `leads` says whether this server leads the txn's epoch.
    pub(super) fn proposed(&mut self, name: &str, leads: bool, zxid: Zxid, body: &Bytes) {
        match self.bodies.get(&zxid) {
            Some(known) => assert!(known == body, "[integrity] {name} has another {zxid} than was proposed"),
            None => {
                assert!(leads, "[integrity] {name} has {zxid}, which its leader has not");
                self.bodies.insert(zxid, body.clone());
                self.check_anticipated(zxid);
                let is_unseen = || changes_nothing(body) || zxid.epoch() > 0 && stores_secret(body);
                if self.blank.is_some() && is_unseen() && self.before(zxid) == Zxid::ZERO {
                    self.blank.get_or_insert_default().insert(zxid);
                }
            }
        }
    }

    /// A server appends a txn to a log that ends with `last`.
    pub(super) fn appended(&mut self, name: &str, leads: bool, last: Zxid, zxid: Zxid, body: &Bytes) {
        let before = self.before(zxid);
        assert_eq!(before, last, "[total order] {name} appends {zxid} after {last}");
        self.proposed(name, leads, zxid, body);
    }

    /// A txn's record.
    pub(super) fn body(&self, zxid: Zxid) -> Bytes {
        self.bodies[&zxid].clone()
    }
}

impl Histories<Zxid> for Lineage {
    fn holds(&self, later: Zxid, earlier: Zxid) -> bool {
        Self::holds(self, later, earlier)
    }
}

fn stores_secret(body: &Bytes) -> bool {
    LogEntry::decode(body)
        .is_ok_and(|entry| entry.header.session == SessionId::NONE && matches!(entry.txn, Txn::Multi(_)))
}
