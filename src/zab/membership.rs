//! The members of an ensemble as one server knows them. During a reconfiguration there are two configurations, and a quorum of
//! each is needed (zab.md 11).

use super::{Ensemble, Oracle, Quorums};
use crate::config::{ServerRole, ServerSpec};
use crate::ids::{Sid, Zxid};

/// The configuration in force, and the ones that may replace it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    /// The configuration in force.
    pub committed: Ensemble,
    /// The configuration that a reconfiguration in the log proposes. This server does not know yet whether it is committed.
    pub proposed: Option<Ensemble>,
    /// A configuration that another voter has in its log as proposed, and this server has not. It tells where servers are,
    /// since one of its members may be the only server that can lead. It never counts towards a quorum.
    pub unconfirmed: Option<Ensemble>,
    /// Without `reconfigEnabled`: the members that the last leader counted, if they have other quorums than this server's own
    /// server lines. Until a leader that counts the new members has had a majority of both, a quorum of both is needed.
    pub last_counted: Vec<Ensemble>,
}

impl Membership {
    /// Members that no reconfiguration is about to change.
    #[must_use]
    pub const fn settled(committed: Ensemble) -> Self {
        Self { committed, proposed: None, unconfirmed: None, last_counted: Vec::new() }
    }

    /// The quorums for everything but txns: votes, epochs, and whether enough servers follow.
    #[must_use]
    pub fn quorums(&self) -> Quorums<'_> {
        // Server lines have no versions: without `reconfigEnabled` all are 0.
        let is_news =
            |unconfirmed: &&Ensemble| unconfirmed.version() == 0 || unconfirmed.version() > self.newest().version();
        let unconfirmed = self.unconfirmed.as_ref().filter(is_news);
        Quorums {
            committed: &self.committed,
            proposed: self.proposed.as_ref(),
            unconfirmed,
            last_counted: &self.last_counted,
            oracle: Oracle::Absent,
        }
    }

    /// The quorums for this txn. A reconfiguration, and each txn after it, needs a quorum of both configurations. Once the
    /// reconfiguration is committed, a quorum of the new members is enough: every later leader has it in its log.
    #[must_use]
    pub fn quorums_of(&self, txn: Zxid) -> Quorums<'_> {
        let proposed = self.proposed.as_ref().filter(|proposed| proposed.zxid() <= txn);
        Quorums {
            committed: &self.committed,
            proposed,
            unconfirmed: None,
            last_counted: &self.last_counted,
            oracle: Oracle::Absent,
        }
    }

    /// The reconfiguration that is proposed and not committed, if there is one.
    #[must_use]
    pub fn pending(&self) -> Option<Zxid> {
        self.proposed.as_ref().map(Ensemble::zxid)
    }

    /// The newest members that this server has seen.
    #[must_use]
    pub fn newest(&self) -> &Ensemble {
        self.proposed.as_ref().unwrap_or(&self.committed)
    }

    /// While this server serves: the members in force at its leader. A follower's own server lines may differ from them.
    #[must_use]
    pub fn counted_by_leader(&self) -> &Ensemble {
        self.last_counted.last().unwrap_or(&self.committed)
    }

    /// Members are proposed. Returns false if they are known already, or older.
    pub fn propose(&mut self, members: Ensemble) -> bool {
        let is_news = members.version() > self.newest().version();
        if is_news {
            self.proposed = Some(members);
        }
        is_news
    }

    /// A voter with the same members in force has these in its log as proposed. Returns true if this server did not know them.
    pub fn hear_of(&mut self, members: Ensemble) -> bool {
        let is_newer = |known: &Ensemble| members.version() > known.version();
        let is_news =
            self.proposed.is_none() && is_newer(&self.committed) && self.unconfirmed.as_ref().is_none_or(is_newer);
        if is_news {
            self.unconfirmed = Some(members);
        }
        is_news
    }

    /// Another voter has other server lines. Returns true if they name a voter that this server did not know as a voter.
    pub fn hear_of_lines(&mut self, members: &Ensemble) -> bool {
        let known = || [&self.committed].into_iter().chain(&self.last_counted).chain(&self.unconfirmed);
        let is_news = members.voters().any(|sid| !known().any(|known| known.is_voter(sid)));
        if is_news {
            // Other voters may have different lines again, so the servers of all of them are kept. A voter in any stays a voter.
            let named = self.unconfirmed.iter().chain([members]).flat_map(Ensemble::servers);
            let (observers, voters): (Vec<_>, Vec<_>) =
                named.map(|(_, server)| server.clone()).partition(|server| server.role == ServerRole::Observer);
            self.unconfirmed = Some(Ensemble::new(0, observers.into_iter().chain(voters)));
        }
        is_news
    }

    /// This server serves, so it no longer needs unconfirmed members. Returns true if there were some.
    pub fn forget_unconfirmed(&mut self) -> bool {
        self.unconfirmed.take().is_some()
    }

    /// Everything up to this txn is committed. Returns true if that puts new members in force.
    pub fn commit(&mut self, upto: Zxid) -> bool {
        let members = self.proposed.take_if(|proposed| proposed.zxid() <= upto);
        members.is_some_and(|members| {
            self.committed = members;
            true
        })
    }

    /// Other servers say that these members are in force. Returns true if this server did not know.
    pub fn adopt(&mut self, members: Ensemble) -> bool {
        let is_news = members.version() > self.committed.version();
        if is_news {
            self.proposed.take_if(|proposed| proposed.version() <= members.version());
            self.committed = members;
        }
        is_news
    }

    /// This server takes over another history. `history` are the last members in it, committed or not, and no others are
    /// proposed. Returns true if that changes something.
    pub fn rewrite(&mut self, history: Option<Ensemble>) -> bool {
        let history = history.filter(|members| members.version() > self.committed.version());
        let is_news = self.proposed != history;
        self.proposed = history;
        is_news
    }

    /// At the start, the files may be older or newer than the log, and the log is right. `last` is the last txn in the log, and
    /// `history` are the last members in it. Returns true if that changes something.
    pub fn recover(&mut self, last: Zxid, history: Option<Ensemble>) -> bool {
        let before = self.proposed.clone();
        // A proposal that is not in the log was never acknowledged, and can be dropped. A configuration that begins with an
        // epoch (counter 0) is in no log.
        self.proposed.take_if(|proposed| proposed.zxid().counter() != 0 && proposed.zxid() > last);
        self.proposed.take_if(|proposed| proposed.version() <= self.committed.version());
        if let Some(history) = history {
            self.propose(history);
        }
        self.proposed != before
    }

    /// One server. If both configurations have it, the proposed one counts.
    #[must_use]
    pub fn server(&self, sid: Sid) -> Option<&ServerSpec> {
        self.proposed.as_ref().and_then(|proposed| proposed.server(sid)).or_else(|| self.committed.server(sid))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(version: i64, ids: &[u8]) -> Ensemble {
        Ensemble::new(version, ids.iter().filter_map(|id| ServerSpec::parse(*id, "h:1:2")))
    }

    fn pending() -> Membership {
        Membership { proposed: Some(members(9, &[3, 4, 5])), ..Membership::settled(members(5, &[1, 2, 3])) }
    }

    #[test]
    fn txns_from_a_proposed_reconfiguration_on_need_both_quorums() {
        let mut membership = pending();
        let has = |membership: &Membership, zxid, ids: &[u8]| {
            membership.quorums_of(Zxid(zxid)).is_quorum(|sid| ids.contains(&sid.0))
        };
        assert!(has(&membership, 8, &[1, 2]) && !has(&membership, 8, &[4, 5]));
        assert!(!has(&membership, 9, &[1, 2]) && !has(&membership, 9, &[4, 5]) && has(&membership, 10, &[1, 2, 4, 5]));
        assert!(!membership.commit(Zxid(8)) && membership.commit(Zxid(12)));
        assert!(has(&membership, 11, &[4, 5]) && !has(&membership, 11, &[1, 2, 3]));
        assert_eq!(membership.pending(), None);
    }

    #[test]
    fn older_members_change_nothing() {
        let mut membership = pending();
        assert!(!membership.propose(members(9, &[1])) && !membership.adopt(members(5, &[1])));
        assert!(membership.adopt(members(7, &[1])) && membership.pending() == Some(Zxid(9)));
        assert!(membership.adopt(members(9, &[3, 4, 5])) && membership.pending().is_none());
    }

    #[test]
    fn unconfirmed_members_do_not_count_towards_a_quorum() {
        let mut behind = Membership::settled(members(5, &[1, 2, 3]));
        assert!(!behind.hear_of(members(5, &[1])) && behind.hear_of(members(9, &[3, 4, 5])));
        assert!(!behind.hear_of(members(9, &[3, 4, 5])), "that is known");
        let quorums = behind.quorums();
        assert!(quorums.is_quorum(|sid| sid.0 < 3) && !quorums.is_voter(Sid(4)) && quorums.may_lead(Sid(4)));
        let mut adopted = behind.clone();
        assert!(adopted.adopt(members(9, &[3, 4, 5])) && adopted.quorums().unconfirmed.is_none(), "they are confirmed");
        assert_eq!((behind.pending(), behind.forget_unconfirmed(), behind.forget_unconfirmed()), (None, true, false));
        assert!(!pending().hear_of(members(11, &[1])), "this server's own log counts more");
    }

    #[test]
    fn servers_from_the_lines_of_others_may_lead_and_do_not_count() {
        let mut membership = Membership::settled(members(0, &[1, 2, 3]));
        assert!(!membership.hear_of_lines(&members(0, &[1, 3])), "all are known");
        assert!(membership.hear_of_lines(&members(0, &[1, 2, 3, 4])) && membership.hear_of_lines(&members(0, &[3, 5])));
        assert!(!membership.hear_of_lines(&members(0, &[1, 2, 3, 4, 5])), "that is known by now");
        let quorums = membership.quorums();
        assert!(quorums.may_lead(Sid(4)) && quorums.may_lead(Sid(5)) && !quorums.is_voter(Sid(4)));
        assert!(quorums.is_quorum(|sid| sid.0 < 3) && !quorums.is_quorum(|sid| sid.0 > 2));
    }

    #[test]
    fn an_observer_may_lead_if_it_is_a_voter_in_the_lines_of_others() {
        let with_observer = |voters: &[u8]| {
            let voters = voters.iter().filter_map(|id| ServerSpec::parse(*id, "h:1:2"));
            Ensemble::new(0, voters.chain(ServerSpec::parse(4, "h:1:2:observer")))
        };
        let mut membership = Membership::settled(with_observer(&[1, 2, 3]));
        assert!(membership.hear_of_lines(&members(0, &[1, 2, 3, 4])) && membership.quorums().may_lead(Sid(4)));
        assert!(membership.hear_of_lines(&with_observer(&[1, 2, 3, 5])), "server 5 is new");
        assert!(membership.quorums().may_lead(Sid(4)) && !membership.quorums().is_voter(Sid(4)));
    }

    #[test]
    fn the_members_that_the_last_leader_counted_count_as_well() {
        let mut membership = Membership::settled(members(0, &[1, 2, 3, 4, 5]));
        membership.last_counted.push(members(0, &[1, 2, 3]));
        let has = |ids: &[u8]| membership.quorums().is_quorum(|sid| ids.contains(&sid.0));
        assert!(!has(&[1, 4, 5]) && !has(&[1, 2]) && has(&[1, 2, 4]));
    }

    #[test]
    fn after_a_restart_the_log_tells_which_members_are_proposed() {
        let mut behind = Membership::settled(members(5, &[1, 2, 3]));
        assert!(behind.recover(Zxid(10), Some(members(9, &[3, 4, 5]))), "the file was lost");
        assert_eq!(behind, pending());
        assert!(!behind.recover(Zxid(10), Some(members(9, &[3, 4, 5]))));
        assert!(behind.recover(Zxid(8), Some(members(5, &[1, 2, 3]))), "the file was first");
        assert_eq!(behind.pending(), None);
        let mut cut = pending();
        assert!(cut.rewrite(Some(members(5, &[1, 2, 3]))) && cut.pending().is_none());
        assert!(cut.rewrite(Some(members(9, &[3, 4, 5]))) && cut == pending());
    }
}
