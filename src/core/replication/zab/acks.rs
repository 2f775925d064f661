//! Counts ACKs: which proposals a quorum has synced (zab.md 7).

use std::collections::BTreeMap;

use super::{Membership, Oracle, Quorums};
use crate::wire::ids::{Sid, Zxid};

/// Up to which txn each voter has synced its log. An ACK covers its txn and all txns before it.
#[derive(Clone, Debug, Default)]
pub struct Acks {
    durable: BTreeMap<Sid, Zxid>,
}

impl Acks {
    /// Notes an ACK. An older one than before changes nothing.
    pub fn note(&mut self, sid: Sid, zxid: Zxid) {
        let known = self.durable.entry(sid).or_insert(zxid);
        *known = zxid.max(*known);
    }

    /// A voter has disconnected. It is part of quorums again once it sends a new ACK.
    pub fn forget(&mut self, sid: Sid) {
        self.durable.remove(&sid);
    }

    /// The highest zxid that can be committed: a quorum of every configuration that applies to it has synced it. A
    /// reconfiguration, and each txn after it, also needs a quorum of the new members. Until there is one, the result is the
    /// txn before the reconfiguration.
    #[must_use]
    pub fn committed(&self, membership: &Membership, oracle: Oracle) -> Option<Zxid> {
        let Some(reconfig) = membership.pending() else { return self.durable_on(membership.quorums(oracle)) };
        let before = Zxid(reconfig.0 - 1);
        if let Some(on_both_quorums) = self.durable_on(membership.quorums_of(reconfig, oracle))
            && on_both_quorums >= reconfig
        {
            return Some(on_both_quorums);
        }
        let on_old_quorum = self.durable_on(membership.quorums_of(before, oracle))?;
        Some(on_old_quorum.min(before))
    }

    /// The highest zxid that a quorum has synced.
    fn durable_on(&self, quorums: Quorums<'_>) -> Option<Zxid> {
        let is_durable = |zxid: Zxid| quorums.is_quorum(|sid| self.durable.get(&sid).is_some_and(|upto| *upto >= zxid));
        self.durable.values().copied().filter(|zxid| is_durable(*zxid)).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ServerSpec;
    use crate::replication::zab::Ensemble;

    fn ensemble(version: i64, ids: &[i64]) -> Ensemble {
        Ensemble::new(version, ids.iter().filter_map(|id| ServerSpec::parse(*id, "h:1:2")))
    }

    #[test]
    fn a_txn_is_committed_once_a_quorum_has_synced_it_and_all_before_it() {
        let ensemble = ensemble(0, &[1, 2, 3, 4, 5]);
        let membership = Membership::settled(ensemble);
        let mut acks = Acks::default();
        acks.note(Sid(1), Zxid(9));
        acks.note(Sid(2), Zxid(7));
        assert_eq!(acks.committed(&membership, Oracle::Absent), None);
        acks.note(Sid(3), Zxid(4));
        assert_eq!(acks.committed(&membership, Oracle::Absent), Some(Zxid(4)));
        acks.note(Sid(4), Zxid(8));
        assert_eq!(acks.committed(&membership, Oracle::Absent), Some(Zxid(7)));
        acks.note(Sid(4), Zxid(2));
        assert_eq!(acks.committed(&membership, Oracle::Absent), Some(Zxid(7)));
        acks.forget(Sid(1));
        assert_eq!(acks.committed(&membership, Oracle::Absent), Some(Zxid(4)));
    }

    #[test]
    fn a_txn_after_a_reconfiguration_needs_an_old_and_a_new_quorum() {
        let mut membership = Membership::settled(ensemble(0, &[1, 2, 3]));
        membership.propose(ensemble(5, &[3, 4, 5]));
        let mut acks = Acks::default();
        for (sid, zxid) in [(1, 9), (2, 8), (4, 3)] {
            acks.note(Sid(sid), Zxid(zxid));
        }
        assert_eq!(
            acks.committed(&membership, Oracle::Absent),
            Some(Zxid(4)),
            "txns before the reconfiguration need only the old quorum"
        );
        acks.note(Sid(5), Zxid(7));
        assert_eq!(acks.committed(&membership, Oracle::Absent), Some(Zxid(4)), "one of three new members is no quorum");
        acks.note(Sid(4), Zxid(6));
        assert_eq!(acks.committed(&membership, Oracle::Absent), Some(Zxid(6)));
        membership.commit(Zxid(6));
        acks.note(Sid(3), Zxid(7));
        assert_eq!(
            acks.committed(&membership, Oracle::Absent),
            Some(Zxid(7)),
            "after the reconfiguration is committed, the new quorum is enough"
        );
    }
}
