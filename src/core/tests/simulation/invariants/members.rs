//! A reconfiguration is a txn. It needs a quorum of the old and one of the new members; every later txn needs a
//! quorum of the new members (zab.md 11; Shraer, Reed, Malkhi, Junqueira: "Dynamic Reconfiguration of Primary/Backup
//! Clusters", USENIX ATC 2012, section 3).

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::replication::zab::{Ensemble, reconfiguration};
use zkd_core::wire::ids::Zxid;

use super::lineage::Lineage;

/// The members of the ensemble.
pub(crate) struct Members {
    /// The members after the last committed reconfiguration.
    pub(crate) in_force: Ensemble,
    /// A server has lost a saved configuration, as if its files were not writable. Its older ones may then apply again.
    pub(crate) are_files_outdated: bool,
    /// The versions that a server has stored as committed.
    pub(super) stored_versions: BTreeSet<i64>,
    /// For each server, the newest members that it has stored as committed.
    pub(super) stored_on: BTreeMap<usize, Ensemble>,
    /// Operators change the server lines on one server after the other, so that each leader counts its own members.
    by_lines: bool,
}

impl Members {
    pub(super) fn new(begin: Ensemble, by_lines: bool) -> Self {
        Self {
            in_force: begin,
            are_files_outdated: false,
            stored_versions: BTreeSet::new(),
            stored_on: BTreeMap::new(),
            by_lines,
        }
    }

    /// The new members, if the txn is a reconfiguration.
    fn change(lineage: &Lineage, zxid: Zxid) -> Option<Ensemble> {
        reconfiguration(&lineage.body(zxid)).expect("a reconfiguration to something")
    }

    /// The last two configurations of a server whose log ends at `last`, oldest first. The second may only be proposed.
    pub(super) fn in_data(&self, lineage: &Lineage, node: usize, last: Zxid) -> Vec<Ensemble> {
        let stored = self.stored_on.get(&node);
        let logged = lineage.between(Zxid::ZERO, last).into_iter().filter_map(|zxid| Self::change(lineage, zxid));
        let newer = logged.filter(|members| stored.is_none_or(|stored| members.version() > stored.version()));
        let mut all: Vec<_> = stored.cloned().into_iter().chain(newer).collect();
        all.split_off(all.len().saturating_sub(2))
    }

    /// The configurations of which a quorum must have the history up to `last`. The txns up to `committed` are known
    /// to be committed.
    pub(super) fn of(&self, lineage: &Lineage, committed: Zxid, last: Zxid) -> Vec<Ensemble> {
        if self.by_lines {
            return Vec::new();
        }
        let mut changes: Vec<_> = vec![self.in_force.clone()];
        if lineage.holds(last, committed) {
            let uncommitted = lineage.between(committed, last);
            changes.extend(uncommitted.into_iter().rev().find_map(|zxid| Self::change(lineage, zxid)));
        }
        changes
    }

    /// A txn is committed. Returns the configurations of which a quorum must have it.
    pub(super) fn committed(&mut self, lineage: &Lineage, zxid: Zxid) -> Vec<Ensemble> {
        if self.by_lines {
            return Vec::new();
        }
        let before = self.in_force.clone();
        match Self::change(lineage, zxid) {
            Some(next) => {
                self.in_force = next.clone();
                vec![before, next]
            }
            None => vec![before],
        }
    }
}
