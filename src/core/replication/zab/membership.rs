//! The members of an ensemble as one server knows them, and the one rule for quorums (docs/internals/replication.md): a quorum is a
//! quorum of every configuration that applies at the server.

use std::collections::{BTreeMap, BTreeSet};

use super::{Ensemble, EnsembleError, Oracle, Quorums};
use crate::config::{Config, ServerSpec};
use crate::wire::ids::{Sid, Zxid};

/// The configurations of which a server requires a quorum, and the servers whose addresses it may use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    committed: Ensemble,
    /// With `reconfigEnabled`: the log proposes this configuration, and this server does not know that it is committed.
    proposed: Option<Ensemble>,
    /// The members that this server's data come from, unless they are the active ones. Their quorums are required until a leader is
    /// established, because those have the acknowledged writes. They count by ID alone: the data may be a copy.
    earlier: Vec<Ensemble>,
    /// While the active members have no version: the newest one in the files and in the database. Older members are no news.
    version_min: i64,
    /// Servers that may lead according to a leader or to a server in the files, and of which this server has no address itself.
    /// They can be voted for and followed.
    reported: BTreeMap<Sid, ServerSpec>,
    /// A server that is an observer whatever the configurations say: that of `zkd migrate trial`, which no member lists.
    guest: Option<Sid>,
}

impl Membership {
    /// A membership with no change in progress.
    #[must_use]
    pub const fn settled(committed: Ensemble) -> Self {
        Self { committed, proposed: None, earlier: Vec::new(), version_min: 0, reported: BTreeMap::new(), guest: None }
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
        let proposed = if config.reconfig { proposed } else { None };
        let guest = if config.is_guest { config.my_id } else { None };
        Ok(Self::with_proposed(committed, proposed).with_guest(guest))
    }

    /// The active configuration: the last committed one, or the static configuration.
    #[must_use]
    pub const fn committed(&self) -> &Ensemble {
        &self.committed
    }

    /// The configuration that a reconfiguration in the log proposes.
    #[must_use]
    pub const fn proposed(&self) -> Option<&Ensemble> {
        self.proposed.as_ref()
    }

    /// Every configuration of which a quorum is required, the active one first.
    pub fn configurations(&self) -> impl Iterator<Item = &Ensemble> {
        self.addressed().chain(&self.earlier)
    }

    /// The configurations of which a quorum is required only because this server's data come from them.
    #[must_use]
    pub fn earlier(&self) -> &[Ensemble] {
        &self.earlier
    }

    /// The configurations whose addresses this server uses.
    pub fn addressed(&self) -> impl Iterator<Item = &Ensemble> {
        std::iter::once(&self.committed).chain(self.proposed())
    }

    /// The newest version that this server has seen anywhere.
    #[must_use]
    pub fn newest_version(&self) -> i64 {
        self.configurations().map(Ensemble::version).fold(self.version_min, i64::max)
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
        self.earlier.iter().all(|members| members.is_quorum(can_vote))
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
        if self.guest == Some(sid) {
            return true;
        }
        let votes_already = observer_writes && self.newest().is_voter(sid);
        self.committed.is_observer(sid) && !votes_already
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

    /// Whether a server may lead according to this server or to another member, and its address is known.
    #[must_use]
    pub fn is_electable(&self, sid: Sid) -> bool {
        self.has_address_of_candidate(sid) || self.reported.contains_key(&sid)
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
        self.earlier.last().unwrap_or(&self.committed)
    }

    /// One server. A proposed address takes precedence.
    #[must_use]
    pub fn server(&self, sid: Sid) -> Option<&ServerSpec> {
        let proposed = self.proposed().and_then(|members| members.server(sid));
        proposed.or_else(|| self.committed.server(sid)).or_else(|| self.reported.get(&sid))
    }

    /// The entries that say which host has an ID. Those in the files decide: an earlier one may name a host that was replaced.
    #[must_use]
    pub fn entries_of(&self, sid: Sid) -> Vec<&ServerSpec> {
        let own: Vec<_> = self.addressed().filter_map(|members| members.server(sid)).collect();
        if !own.is_empty() {
            return own;
        }
        let earlier = self.earlier.iter().filter_map(|members| members.server(sid));
        self.reported.get(&sid).into_iter().chain(earlier).collect()
    }

    /// Members are proposed. Returns false if they are known already, or older.
    pub fn propose(&mut self, members: Ensemble) -> bool {
        if members.version() <= self.newest().version() {
            return false;
        }
        self.rewrite(Some(members))
    }

    /// Everything up to this txn is committed. Returns true if that activates new members.
    pub fn commit(&mut self, upto: Zxid) -> bool {
        let Some(members) = self.proposed.take_if(|proposed| proposed.zxid() <= upto) else { return false };
        self.earlier.clear();
        self.activate(members);
        true
    }

    /// Another server says that these members are committed. Returns true if this server did not know.
    pub fn adopt(&mut self, members: Ensemble) -> bool {
        if !self.is_superseded_by(&members) {
            return false;
        }
        // Unless this server's data have these members too, they may be of another history, which says nothing about the
        // earlier quorums. Those then apply until a leader has sent its history.
        let is_in_data = self.earlier.iter().any(|known| known.version() == members.version());
        self.earlier.retain(|earlier| {
            let is_newer = earlier.version() > members.version();
            is_newer || (!is_in_data && !earlier.same_quorums(&members))
        });
        self.activate(members);
        true
    }

    /// Whether these committed members are news.
    #[must_use]
    pub fn is_superseded_by(&self, members: &Ensemble) -> bool {
        let version = members.version();
        // Apache and earlier releases tell the version in the name of a file that an operator has edited.
        let is_edited = self.earlier.iter().any(|known| known.version() == version && !known.same_quorums(members));
        version > self.committed.version() && version >= self.version_min && !is_edited
    }

    /// These members are committed, whatever the files say. Returns true if that changes something.
    pub fn replace(&mut self, members: Ensemble) -> bool {
        let is_news = members != self.committed;
        self.activate(members);
        is_news
    }

    fn activate(&mut self, members: Ensemble) {
        self.committed = members.without_wildcards(self.newest());
        self.version_min = 0;
        self.reported.clear();
        let proposed = self.proposed.take();
        self.rewrite(proposed);
    }

    /// This server takes over another history. `history` are the last members in it, committed or not, and no others are
    /// proposed. Returns true if that changes something.
    pub fn rewrite(&mut self, history: Option<Ensemble>) -> bool {
        let newer = history.filter(|members| members.version() > self.committed.version());
        let proposed = newer.map(|next| next.without_wildcards(&self.committed));
        let is_news = proposed != self.proposed;
        self.proposed = proposed;
        let reported = std::mem::take(&mut self.reported).into_iter();
        self.reported = reported.filter(|(sid, _)| !self.has_address_of_candidate(*sid)).collect();
        is_news
    }

    /// At the start: the entries in the files are those that the database has under this version. Returns true if the files lack it.
    pub fn confirm(&mut self, version: i64) -> bool {
        let is_news = version > self.committed.version();
        if is_news {
            self.committed.set_version(version);
            let proposed = self.proposed.take();
            self.rewrite(proposed);
        }
        is_news
    }

    /// At the start: the files differ from these members in the database. They apply as a new ensemble's first members do: without
    /// a version, until a leader gives them one or a server in them tells newer members. Returns true if that changes something.
    pub fn keep_files_over(&mut self, in_database: Vec<Ensemble>) -> bool {
        self.version_min = in_database.iter().map(Ensemble::version).fold(self.committed.version(), i64::max);
        self.committed.set_version(0);
        self.earlier = in_database;
        self.version_min > 0 || !self.earlier.is_empty()
    }

    /// With `reconfigEnabled`: a leader requires quorums of these configurations, so this server does too, beside its own. Returns
    /// true if that changes something.
    pub fn require_too(&mut self, of_leader: &[Ensemble]) -> bool {
        let before = self.earlier.clone();
        for members in of_leader.iter().filter(|members| !members.same_quorums(&self.committed)) {
            let covers = |known: &Ensemble| known.same_quorums(members) && known.version() >= members.version();
            if !self.earlier.iter().any(covers) {
                self.earlier.retain(|known| !known.same_quorums(members));
                self.earlier.push(members.clone());
            }
        }
        self.earlier != before
    }

    /// The last leader required quorums of these configurations, so this server does too, and of no other earlier ones. Returns true
    /// if that changes something.
    pub fn require(&mut self, of_leader: &[Ensemble]) -> bool {
        let mut earlier: Vec<Ensemble> = Vec::new();
        for members in of_leader {
            if !earlier.iter().chain([&self.committed]).any(|known| known.same_quorums(members)) {
                earlier.push(members.clone());
            }
        }
        let is_news = earlier != self.earlier;
        self.earlier = earlier;
        is_news
    }

    /// Another member has this configuration. Returns true if it names a possible leader that this server did not know.
    pub fn learn(&mut self, members: &Ensemble) -> bool {
        let unknown: Vec<_> =
            members.servers().filter(|(sid, _)| members.may_lead(*sid) && !self.is_electable(*sid)).collect();
        self.reported.extend(unknown.iter().map(|(sid, server)| (*sid, (*server).clone())));
        !unknown.is_empty()
    }

    /// Another member has this configuration. A server whose own entry is a wildcard learns from it how others reach it, before it
    /// can lead and pass its entry on. Returns true if that changes something.
    pub fn learn_hosts(&mut self, members: &Ensemble) -> bool {
        let committed = self.committed.clone().without_wildcards(members);
        let changes_committed = committed != self.committed;
        self.committed = committed;
        let changes_proposed = self.rewrite(self.proposed().cloned());
        changes_committed || changes_proposed
    }

    /// This server has an established leader, so it no longer needs what others have reported. It keeps the addresses in the
    /// leader's static configuration, if that is given. Returns true if that changes something.
    pub fn keep_addresses_of(&mut self, of_leader: Option<&Ensemble>) -> bool {
        let before = std::mem::take(&mut self.reported);
        if let Some(members) = of_leader {
            let known_hosts = Ensemble::new(0, before.values().cloned());
            self.learn(&members.clone().without_wildcards(&known_hosts));
        }
        self.reported != before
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
        assert!(membership.keep_addresses_of(Some(&members(0, &[1, 2, 4]))));
        assert_eq!(membership.reported().map(|(sid, _)| sid).collect::<Vec<_>>(), [Sid(4)]);
        assert_eq!((membership.keep_addresses_of(None), membership.keep_addresses_of(None)), (true, false));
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
        assert_eq!(membership.earlier(), [members(0, &[1, 2, 3])]);
        assert!(membership.server(Sid(2)).is_none() && !membership.is_electable(Sid(2)), "it counts by its ID alone");
        assert!(!is_quorum(&membership, &[1, 4, 5]) && !is_quorum(&membership, &[1, 2, 3]));
        assert!(is_quorum(&membership, &[1, 2, 4]) && is_quorum(&membership, &[2, 3, 4, 5]));
    }

    #[test]
    fn half_of_the_earlier_voters_are_no_quorum() {
        let mut halved = Membership::settled(members(0, &[4, 5, 6]));
        halved.require(&[members(0, &[1, 2, 3, 4, 5, 6])]);
        assert!(!halved.can_reach_earlier_quorums() && !is_quorum(&halved, &[4, 5, 6]), "1 to 3 may have gone on");
        assert!(is_quorum(&halved, &[1, 4, 5, 6]));
    }

    #[test]
    fn groups_decide_whether_the_removed_voters_are_a_quorum() {
        let entries: String = (1..=5).map(|id| format!("server.{id}=h:1:2\n")).collect();
        let earlier = Ensemble::parse(&format!("{entries}group.1=1\ngroup.2=2\ngroup.3=3:4:5")).unwrap();
        for (kept, suffice) in [(&[3, 4, 5][..], false), (&[1, 2], true), (&[1, 3], false), (&[1, 3, 4], true)] {
            let mut membership = Membership::settled(members(0, kept));
            membership.require(std::slice::from_ref(&earlier));
            assert_eq!(is_quorum(&membership, kept), suffice, "{kept:?}");
        }
    }

    #[test]
    fn edited_files_give_way_only_to_members_that_are_as_new_as_the_database() {
        let mut edited = Membership::settled(members(5, &[1, 2, 3, 4, 5]));
        assert!(edited.keep_files_over(vec![members(5, &[1, 2, 3])]));
        assert_eq!((edited.committed().version(), edited.newest_version()), (0, 5));
        assert!(!is_quorum(&edited, &[1, 4, 5]));
        assert!(!edited.adopt(members(4, &[1, 2, 3])));
        assert!(!edited.adopt(members(5, &[1, 2, 3, 4, 5])), "another server's edit");
        assert!(edited.adopt(members(5, &[1, 2, 3])));
        assert_eq!(edited, Membership::settled(members(5, &[1, 2, 3])));
    }

    #[test]
    fn members_that_the_data_lack_do_not_end_the_earlier_quorum() {
        let mut edited = Membership::settled(members(0, &[1, 4, 5]));
        edited.keep_files_over(vec![members(5, &[1, 2, 3])]);
        assert!(edited.adopt(members(9, &[1, 4, 5])));
        assert!(!is_quorum(&edited, &[1, 4, 5]) && is_quorum(&edited, &[1, 2, 4]));
    }

    #[test]
    fn another_history_replaces_the_proposed_members() {
        let mut cut = pending();
        assert!(cut.rewrite(Some(members(5, &[1, 2, 3]))) && cut.pending().is_none());
        assert!(cut.rewrite(Some(members(9, &[3, 4, 5]))) && cut == pending());
    }
}
