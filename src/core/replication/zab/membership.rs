//! The members of an ensemble as one server knows them, and the one rule for quorums (docs/replication.md): a quorum is a
//! quorum of every configuration that applies at the server.

use std::collections::{BTreeMap, BTreeSet};

use super::{Ensemble, EnsembleError, Oracle, Quorums};
use crate::config::{Config, ServerSpec};
use crate::wire::ids::{Sid, Zxid};

/// The configurations of which a server requires a quorum. Its invariants are checked after every change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    committed: Ensemble,
    transition: Transition,
    /// With `reconfigEnabled`: members that the database has and the files lack, oldest first. Their quorums are required too,
    /// because those have the acknowledged writes. Their addresses are never used: the data may be a copy.
    in_database: Vec<Ensemble>,
    /// Servers that may lead according to other members' configurations, and of which this server has no address itself. They
    /// can be voted for and followed.
    reported: BTreeMap<Sid, ServerSpec>,
    /// A server that is an observer whatever the configurations say: that of `zkd migrate trial`, which no member lists.
    guest: Option<Sid>,
}

/// A change of members that is under way. Until it ends, quorums are joint quorums.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Transition {
    None,
    /// With `reconfigEnabled`: the log proposes this configuration, and this server does not know that it is committed.
    To(Ensemble),
    /// Without `reconfigEnabled`: this server's last leader required quorums of these configurations, and the static
    /// configuration differs from them.
    From(Vec<Ensemble>),
}

impl Membership {
    /// A membership with no change in progress.
    #[must_use]
    pub const fn settled(committed: Ensemble) -> Self {
        Self {
            committed,
            transition: Transition::None,
            in_database: Vec::new(),
            reported: BTreeMap::new(),
            guest: None,
        }
    }

    /// The same, for a server that observes whatever the configurations say.
    #[must_use]
    pub fn with_guest(self, guest: Option<Sid>) -> Self {
        Self { guest, ..self }
    }

    /// The members in a server's configuration files. `proposed` is ignored unless it is newer than `committed`.
    #[must_use]
    pub fn with_proposed(committed: Ensemble, proposed: Option<Ensemble>) -> Self {
        let mut membership = Self::settled(committed);
        membership.rewrite(proposed);
        membership
    }

    /// The members in a server's settings.
    ///
    /// # Errors
    /// If they cannot form an ensemble.
    pub fn of_config(config: &Config) -> Result<Self, EnsembleError> {
        let committed = Ensemble::from_members(config.members.clone())?;
        let proposed = config.proposed.clone().map(Ensemble::from_members).transpose()?;
        let guest = config.my_id.filter(|_| config.is_guest);
        Ok(Self::with_proposed(committed, proposed.filter(|_| config.reconfig)).with_guest(guest))
    }

    /// The active configuration: the last committed one, or the static configuration.
    #[must_use]
    pub const fn committed(&self) -> &Ensemble {
        &self.committed
    }

    /// The configuration that a reconfiguration in the log proposes.
    #[must_use]
    pub const fn proposed(&self) -> Option<&Ensemble> {
        if let Transition::To(proposed) = &self.transition { Some(proposed) } else { None }
    }

    /// The configurations of the last leader that differ from this server's static configuration.
    #[must_use]
    pub fn previous(&self) -> &[Ensemble] {
        if let Transition::From(previous) = &self.transition { previous } else { &[] }
    }

    /// Every configuration of which a quorum is required, the active one first.
    pub fn configurations(&self) -> impl Iterator<Item = &Ensemble> {
        std::iter::once(&self.committed).chain(self.proposed()).chain(self.earlier())
    }

    /// The configurations of which a quorum is required only because this server's data come from them.
    pub fn earlier(&self) -> impl Iterator<Item = &Ensemble> {
        self.previous().iter().chain(&self.in_database)
    }

    /// The configurations whose addresses this server uses. A previous one counts only if the files name one of its servers:
    /// otherwise the data were copied or moved, and its servers are another ensemble or are gone.
    pub fn addressed(&self) -> impl Iterator<Item = &Ensemble> {
        let previous = self.previous().iter().filter(|members| members.shares_address(&self.committed));
        std::iter::once(&self.committed).chain(self.proposed()).chain(previous)
    }

    /// The voters that this server calls by itself.
    #[must_use]
    pub fn addressed_voters(&self) -> BTreeSet<Sid> {
        let mut voters = self.voters();
        voters.retain(|sid| self.addressed().any(|members| members.server(*sid).is_some()));
        voters
    }

    /// Whether the voters with addresses can form a quorum of each [earlier](Self::earlier) configuration. If not, no leader can
    /// be elected until another server tells more.
    #[must_use]
    pub fn can_reach_earlier_quorums(&self) -> bool {
        let can_vote = |sid| self.addressed().any(|members| members.is_voter(sid)) || self.reported.contains_key(&sid);
        self.earlier().all(|members| members.is_quorum(can_vote))
    }

    fn has_address_of_candidate(&self, sid: Sid) -> bool {
        self.addressed().any(|members| members.may_lead(sid))
    }

    /// Whether a server has a vote in any of the [configurations](Self::configurations).
    #[must_use]
    pub fn is_voter(&self, sid: Sid) -> bool {
        self.configurations().any(|members| members.is_voter(sid))
    }

    /// Whether a server acts as an observer. One that the proposed configuration promotes votes already, because that quorum may
    /// need it; but only if it has stored its history as a voter does (`syncEnabled`).
    #[must_use]
    pub fn observes(&self, sid: Sid, observer_writes: bool) -> bool {
        self.guest == Some(sid) || self.committed.is_observer(sid) && !(observer_writes && self.newest().is_voter(sid))
    }

    /// The voters of all [configurations](Self::configurations).
    #[must_use]
    pub fn voters(&self) -> BTreeSet<Sid> {
        self.configurations().flat_map(Ensemble::voters).collect()
    }

    /// Whether a server may lead according to this server's own [configurations](Self::configurations).
    #[must_use]
    pub fn may_lead(&self, sid: Sid) -> bool {
        self.configurations().any(|members| members.may_lead(sid))
    }

    /// Whether a server may lead according to this server or to another member.
    #[must_use]
    pub fn is_electable(&self, sid: Sid) -> bool {
        self.may_lead(sid) || self.reported.contains_key(&sid)
    }

    /// The servers that may lead according to other members only.
    pub fn reported(&self) -> impl Iterator<Item = (Sid, &ServerSpec)> {
        self.reported.iter().map(|(sid, server)| (*sid, server))
    }

    /// The quorums for everything but txns: votes, epochs, and whether enough servers follow.
    #[must_use]
    pub const fn quorums(&self, oracle: Oracle) -> Quorums<'_> {
        Quorums::new(self, self.proposed(), oracle)
    }

    /// The quorums for this txn. A reconfiguration, and each txn after it, needs a quorum of both configurations. Once the
    /// reconfiguration is committed, a quorum of the new members is enough: every later leader has it in its log.
    #[must_use]
    pub fn quorums_of(&self, txn: Zxid, oracle: Oracle) -> Quorums<'_> {
        Quorums::new(self, self.proposed().filter(|proposed| proposed.zxid() <= txn), oracle)
    }

    /// The zxid of the reconfiguration that is proposed and not committed, if there is one.
    #[must_use]
    pub fn pending(&self) -> Option<Zxid> {
        self.proposed().map(Ensemble::zxid)
    }

    /// The newest members that this server has seen.
    #[must_use]
    pub fn newest(&self) -> &Ensemble {
        self.proposed().unwrap_or(&self.committed)
    }

    /// While this server serves: the active configuration at its leader. A follower's static configuration may differ.
    #[must_use]
    pub fn of_leader(&self) -> &Ensemble {
        self.previous().last().unwrap_or(&self.committed)
    }

    /// One server. A proposed address takes precedence.
    #[must_use]
    pub fn server(&self, sid: Sid) -> Option<&ServerSpec> {
        let own = self.proposed().into_iter().chain(self.addressed()).find_map(|members| members.server(sid));
        own.or_else(|| self.reported.get(&sid))
    }

    /// Members are proposed. Returns false if they are known already, or older.
    pub fn propose(&mut self, members: Ensemble) -> bool {
        members.version() > self.newest().version() && self.rewrite(Some(members))
    }

    /// Everything up to this txn is committed. Returns true if that activates new members.
    pub fn commit(&mut self, upto: Zxid) -> bool {
        match self.proposed() {
            Some(proposed) if proposed.zxid() <= upto => {
                let members = proposed.clone();
                self.in_database.clear();
                self.adopt(members)
            }
            Some(_) | None => false,
        }
    }

    /// These members are committed. Returns true if this server did not know.
    pub fn adopt(&mut self, members: Ensemble) -> bool {
        let is_older_than_database = self.in_database.first().is_some_and(|known| members.version() < known.version());
        if members.version() <= self.committed.version() || is_older_than_database {
            return false;
        }
        // What the log has after these members is their successor, not a sign of other files.
        let in_log = std::mem::take(&mut self.in_database).pop();
        let proposed = self.proposed().cloned().into_iter().chain(in_log).max_by_key(Ensemble::version);
        self.committed = members.without_wildcards(self.newest());
        self.reported.clear();
        self.rewrite(proposed);
        true
    }

    /// This server takes over another history. `history` are the last members in it, committed or not, and no others are
    /// proposed. Returns true if that changes something.
    pub fn rewrite(&mut self, history: Option<Ensemble>) -> bool {
        assert!(self.previous().is_empty(), "a reconfiguration during a change of the static configuration: {self:?}");
        let proposed = history.filter(|members| members.version() > self.committed.version());
        self.change(proposed.map_or(Transition::None, |next| Transition::To(next.without_wildcards(&self.committed))))
    }

    /// At the start, the files may be older or newer than the log, and the log is right. `last` is the last txn in the log, and
    /// `history` are the last members in it. Returns true if that changes something.
    pub fn recover(&mut self, last: Zxid, history: Option<Ensemble>) -> bool {
        // A proposal that is not in the log was never acknowledged, and can be dropped. A configuration that begins with an
        // epoch (counter 0) is in no log.
        let in_file = self.proposed().filter(|proposed| proposed.zxid().counter() == 0 || proposed.zxid() <= last);
        self.rewrite(history.into_iter().chain(in_file.cloned()).max_by_key(Ensemble::version))
    }

    /// The files lack these members in the database, so an operator has edited them. They apply as a new
    /// ensemble's first members do: without a version, until a leader gives them one or another server tells newer members.
    pub fn keep_files_over(&mut self, in_database: Vec<Ensemble>) -> bool {
        let newest = in_database.iter().map(Ensemble::version).max().unwrap_or(0);
        let proposed = self.proposed().filter(|proposed| proposed.version() > newest).cloned();
        self.committed.set_version(0);
        self.in_database = in_database;
        self.rewrite(proposed);
        true
    }

    /// This server's members have no version yet, and it has got a database with these. Returns true if they are news.
    pub fn require_of_database(&mut self, members: Ensemble) -> bool {
        let is_news = self.in_database.last().is_none_or(|known| known.version() < members.version());
        if is_news {
            self.in_database.push(members);
        }
        is_news
    }

    /// Without `reconfigEnabled`: the last leader required quorums of these configurations, so this server does too. Returns
    /// true if that changes something.
    pub fn require(&mut self, of_leader: &[Ensemble]) -> bool {
        let mut previous: Vec<Ensemble> = Vec::new();
        for members in of_leader {
            if !previous.iter().chain([&self.committed]).any(|known| known.same_quorums(members)) {
                previous.push(members.clone());
            }
        }
        self.change(if previous.is_empty() { Transition::None } else { Transition::From(previous) })
    }

    /// Another member has this configuration. Returns true if it names a possible leader that this server did not know.
    pub fn learn(&mut self, members: &Ensemble) -> bool {
        let is_known = |sid: Sid| self.has_address_of_candidate(sid) || self.reported.contains_key(&sid);
        let unknown: Vec<_> = members.servers().filter(|(sid, _)| members.may_lead(*sid) && !is_known(*sid)).collect();
        self.reported.extend(unknown.iter().map(|(sid, server)| (*sid, (*server).clone())));
        self.check();
        !unknown.is_empty()
    }

    /// Another member has this configuration. A server whose own entry is a wildcard learns from it how others reach it, before it
    /// can lead and pass its entry on. Returns true if that changes something.
    pub fn learn_hosts(&mut self, members: &Ensemble) -> bool {
        let committed = self.committed.clone().without_wildcards(members);
        let is_news = std::mem::replace(&mut self.committed, committed) != self.committed;
        self.rewrite(self.proposed().cloned()) || is_news
    }

    /// This server has a leader, so it no longer needs other members' configurations. Returns true if it knew some.
    pub fn forget_reported(&mut self) -> bool {
        !std::mem::take(&mut self.reported).is_empty()
    }

    fn change(&mut self, transition: Transition) -> bool {
        let is_news = self.transition != transition;
        self.transition = transition;
        self.reported = std::mem::take(&mut self.reported)
            .into_iter()
            .filter(|(sid, _)| !self.has_address_of_candidate(*sid))
            .collect();
        self.check();
        is_news
    }

    fn check(&self) {
        let is_valid = match &self.transition {
            Transition::None => true,
            Transition::To(proposed) => proposed.version() > self.committed.version(),
            Transition::From(previous) => {
                !previous.is_empty() && !previous.iter().any(|members| members.same_quorums(&self.committed))
            }
        };
        assert!(is_valid, "a transition that changes nothing: {self:?}");
        assert!(
            !self.reported.keys().any(|sid| self.has_address_of_candidate(*sid)),
            "a member is known twice: {self:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(version: i64, ids: &[i64]) -> Ensemble {
        Ensemble::new(version, ids.iter().filter_map(|id| ServerSpec::parse(*id, "h:1:2")))
    }

    fn pending() -> Membership {
        Membership::with_proposed(members(5, &[1, 2, 3]), Some(members(9, &[3, 4, 5])))
    }

    fn is_quorum(membership: &Membership, ids: &[i64]) -> bool {
        membership.quorums(Oracle::Absent).is_quorum(|sid| ids.contains(&sid.0))
    }

    #[test]
    fn txns_from_a_proposed_reconfiguration_on_need_both_quorums() {
        let mut membership = pending();
        let has = |membership: &Membership, zxid, ids: &[i64]| {
            membership.quorums_of(Zxid(zxid), Oracle::Absent).is_quorum(|sid| ids.contains(&sid.0))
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
        assert_eq!(Membership::with_proposed(members(5, &[1]), Some(members(5, &[2]))).pending(), None);
    }

    #[test]
    fn servers_in_the_configurations_of_others_are_electable_and_part_of_no_quorum() {
        let mut membership = Membership::settled(members(0, &[1, 2, 3]));
        assert!(!membership.learn(&members(0, &[1, 3])), "all are known");
        assert!(membership.learn(&members(0, &[1, 2, 3, 4])) && membership.learn(&members(0, &[3, 5])));
        assert!(!membership.learn(&members(0, &[1, 2, 3, 4, 5])), "that is known by now");
        assert!(membership.is_electable(Sid(4)) && membership.is_electable(Sid(5)) && !membership.is_voter(Sid(4)));
        assert!(is_quorum(&membership, &[1, 2]) && !is_quorum(&membership, &[3, 4, 5]));
        assert!(membership.require(&[members(0, &[1, 2, 4])]));
        assert_eq!(membership.reported().map(|(sid, _)| sid).collect::<Vec<_>>(), [Sid(5)], "server 4 is a voter now");
        assert_eq!((membership.forget_reported(), membership.forget_reported()), (true, false));
    }

    #[test]
    fn an_observer_is_electable_if_it_is_a_voter_for_others_and_a_voter_without_weight_is_not() {
        let parse = |more| Ensemble::parse(&format!("server.1=h:1:2\nserver.2=h:1:2\n{more}")).unwrap();
        let mut membership = Membership::settled(parse("server.3=h:1:2:observer"));
        assert!(!membership.learn(&parse("server.3=h:1:2\ngroup.1=1:2:3\nweight.3=0")));
        assert!(!membership.is_electable(Sid(3)));
        assert!(membership.learn(&parse("server.3=h:1:2")) && membership.is_electable(Sid(3)));
    }

    #[test]
    fn a_changed_static_configuration_needs_a_joint_quorum() {
        let mut membership = Membership::settled(members(0, &[1, 4, 5]));
        assert!(!membership.require(&[members(0, &[1, 4, 5])]), "nothing has changed");
        assert!(membership.require(&[members(0, &[1, 2, 3]), members(0, &[1, 4, 5]), members(0, &[1, 2, 3])]));
        assert_eq!(membership.previous(), [members(0, &[1, 2, 3])]);
        assert!(!is_quorum(&membership, &[1, 4, 5]) && !is_quorum(&membership, &[1, 2, 3]));
        assert!(is_quorum(&membership, &[1, 2, 4]) && is_quorum(&membership, &[2, 3, 4, 5]));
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
