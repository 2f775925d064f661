//! One configuration of an ensemble: its servers, and which of them together are a quorum (election.md 4 and 6).
//!
//! A quorum is a majority of the voters. If the configuration has groups, it is a majority of the weight in each of a majority
//! of the groups. Two quorums always have a voter in common: all guarantees of Zab rest on that.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::{ConfigError, DynamicConfig, ServerRole, ServerSpec};
use crate::wire::ids::{Sid, Zxid};

/// The servers of a configuration, and its quorums.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ensemble {
    /// Its groups are sorted and not empty. If there are any, each voter is in one and has a weight.
    members: Arc<DynamicConfig>,
    /// The participants among `members`. They are listed here because quorums are evaluated for every commit and heartbeat.
    voters: Arc<[Sid]>,
}

/// Why servers cannot form an ensemble.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnsembleError {
    /// The text is not a valid configuration.
    #[error(transparent)]
    Text(#[from] ConfigError),
    /// No server could ever be elected.
    #[error("no server is a participant")]
    NoParticipants,
    /// The server's vote would count twice.
    #[error("server {} is listed more than once in the groups", .0.0)]
    GroupedTwice(Sid),
    /// The server's vote would not count.
    #[error("server {} is not in any group; with groups or weights, every participant must be in a group", .0.0)]
    Ungrouped(Sid),
    /// The server has no vote, and no weight either.
    #[error("server {} is in a group, but it is not a participant and has no weight", .0.0)]
    Weightless(Sid),
}

impl Ensemble {
    /// An ensemble whose quorums are the majorities of its participants.
    #[must_use]
    pub fn new(version: i64, servers: impl IntoIterator<Item = ServerSpec>) -> Self {
        let servers: BTreeMap<_, _> = servers.into_iter().map(|server| (Sid(server.id), server)).collect();
        let voters =
            servers.iter().filter(|(_, server)| server.role == ServerRole::Participant).map(|(sid, _)| *sid).collect();
        Self { members: Arc::new(DynamicConfig { version, servers, ..DynamicConfig::default() }), voters }
    }

    /// The same servers in groups; a participant without a weight weighs 1.
    ///
    /// # Errors
    /// If a participant is in no group or in two, or if another server is in a group and has no weight.
    pub fn with_groups(
        mut self,
        groups: impl IntoIterator<Item = (u64, Vec<Sid>)>,
        weights: impl IntoIterator<Item = (Sid, u64)>,
    ) -> Result<Self, EnsembleError> {
        let members = Arc::make_mut(&mut self.members);
        let mut group_of: BTreeMap<Sid, u64> = BTreeMap::new();
        for (group, sids) in groups {
            for sid in sids {
                if group_of.insert(sid, group).is_some() {
                    return Err(EnsembleError::GroupedTwice(sid));
                }
            }
        }
        if let Some(sid) = self.voters.iter().find(|sid| !group_of.contains_key(*sid)) {
            return Err(EnsembleError::Ungrouped(*sid));
        }
        let default_weights = self.voters.iter().map(|sid| (*sid, 1));
        members.weights = default_weights.chain(weights).collect();
        members.groups.clear();
        for (sid, group) in group_of {
            if !members.weights.contains_key(&sid) {
                return Err(EnsembleError::Weightless(sid));
            }
            members.groups.entry(group).or_default().push(sid);
        }
        Ok(self)
    }

    /// Reads the text that servers send each other.
    ///
    /// # Errors
    /// See [`EnsembleError`]. An empty text is an error as well, since it has no participants.
    pub fn parse(text: &str) -> Result<Self, EnsembleError> {
        Self::from_members(DynamicConfig::parse("configuration", text)?)
    }

    /// The ensemble with these servers, groups and weights.
    ///
    /// # Errors
    /// See [`EnsembleError`].
    pub fn from_members(
        DynamicConfig { version, servers, groups, weights }: DynamicConfig,
    ) -> Result<Self, EnsembleError> {
        let ensemble = Self::new(version, servers.into_values());
        // An Apache server cannot read a configuration without participants: its election would stop for good.
        if ensemble.voters().next().is_none() {
            return Err(EnsembleError::NoParticipants);
        }
        if groups.is_empty() && weights.is_empty() { Ok(ensemble) } else { ensemble.with_groups(groups, weights) }
    }

    /// The text that servers send each other, and that clients find in `/zookeeper/config`.
    #[must_use]
    pub fn text(&self) -> String {
        self.members.to_string()
    }

    /// The zxid of the reconfiguration, or of the epoch, that established this configuration; 0 if none did.
    #[must_use]
    pub fn version(&self) -> i64 {
        self.members.version
    }

    /// The version as a zxid.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        Zxid(self.version())
    }

    /// Whether a quorum is a majority of the voters: there are no groups.
    #[must_use]
    pub fn is_majority(&self) -> bool {
        self.members.groups.is_empty()
    }

    /// Sets the version.
    pub fn set_version(&mut self, version: i64) {
        Arc::make_mut(&mut self.members).version = version;
    }

    /// Replaces wildcard addresses by the hosts that `known` has for the same servers.
    #[must_use]
    pub fn without_wildcards(mut self, known: &Self) -> Self {
        for (sid, server) in &mut Arc::make_mut(&mut self.members).servers {
            if let Some(known) = known.server(*sid) {
                server.replace_wildcards(known);
            }
        }
        self
    }

    /// All servers, in the order of their ids.
    pub fn servers(&self) -> impl Iterator<Item = (Sid, &ServerSpec)> {
        self.members.servers.iter().map(|(sid, server)| (*sid, server))
    }

    /// One server.
    #[must_use]
    pub fn server(&self, sid: Sid) -> Option<&ServerSpec> {
        self.members.servers.get(&sid)
    }

    /// Whether this server is a participant: it has a vote.
    #[must_use]
    pub fn is_voter(&self, sid: Sid) -> bool {
        self.server(sid).is_some_and(|server| server.role == ServerRole::Participant)
    }

    /// Whether this server is an observer of the ensemble.
    #[must_use]
    pub fn is_observer(&self, sid: Sid) -> bool {
        self.server(sid).is_some_and(|server| server.role == ServerRole::Observer)
    }

    /// The ids of all participants, in order.
    pub fn voters(&self) -> impl Iterator<Item = Sid> {
        self.voters.iter().copied()
    }

    /// The weight of this server's vote. A server with weight 0 cannot lead.
    #[must_use]
    pub fn weight(&self, sid: Sid) -> u64 {
        if self.is_majority() { 1 } else { self.members.weights.get(&sid).copied().unwrap_or(0) }
    }

    /// Whether this server may lead: it is a voter, and its vote has weight.
    #[must_use]
    pub fn may_lead(&self, sid: Sid) -> bool {
        self.is_voter(sid) && self.weight(sid) > 0
    }

    /// Whether the voters that are `in_set` are a quorum. Servers without a vote do not count.
    #[must_use]
    pub fn is_quorum(&self, in_set: impl Fn(Sid) -> bool) -> bool {
        if self.is_majority() {
            return self.voters().filter(|sid| in_set(*sid)).count() > self.voters().count() / 2;
        }
        // Weights are at most 2^63, and there are far fewer than 2^64 servers, so sums of 128 bits cannot overflow.
        let weight = |sid: &Sid| u128::from(self.weight(*sid));
        let total = |sids: &[Sid]| sids.iter().map(weight).sum::<u128>();
        let votes =
            |sids: &[Sid]| sids.iter().filter(|sid| self.is_voter(**sid) && in_set(**sid)).map(weight).sum::<u128>();
        // Groups without weight do not count.
        let groups = self.members.groups.values().filter(|sids| total(sids) > 0);
        let groups_won = groups.clone().filter(|sids| votes(sids) > total(sids) / 2).count();
        groups_won > groups.count() / 2
    }

    /// The group of a server, if there are groups.
    #[must_use]
    pub fn group(&self, sid: Sid) -> Option<u64> {
        self.members.groups.iter().find_map(|(group, sids)| sids.contains(&sid).then_some(*group))
    }

    /// Whether both have the same quorums: the same voters in the same groups with the same weights. Addresses and observers
    /// may differ.
    #[must_use]
    pub fn same_quorums(&self, other: &Self) -> bool {
        let own = &self.members;
        let theirs = &other.members;
        self.voters == other.voters && own.groups == theirs.groups && own.weights == theirs.weights
    }

    /// Whether both have the same entries, whatever their versions are. A wildcard equals any host.
    #[must_use]
    pub fn same_entries(&self, other: &Self) -> bool {
        let own = self.clone().without_wildcards(other);
        let theirs = other.clone().without_wildcards(self);
        own.servers().eq(theirs.servers()) && self.same_quorums(other)
    }

    /// Whether both have the same servers with the same roles, addresses and quorums. Like Apache, this treats two configurations
    /// with the same version as equal.
    #[must_use]
    pub fn same_members(&self, other: &Self) -> bool {
        if self.version() == other.version() {
            return true;
        }
        self.servers().eq(other.servers()) && self.same_quorums(other)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::config::Config;

    fn servers(participants: i64, observers: i64) -> Vec<ServerSpec> {
        let server = |id, role| ServerSpec::parse(id, &format!("host{id}:2888:3888:{role}"));
        let participants_and_observers = (1..=participants)
            .map(|id| server(id, ServerRole::Participant))
            .chain((participants + 1..=participants + observers).map(|id| server(id, ServerRole::Observer)));
        participants_and_observers.map(Option::unwrap).collect()
    }

    fn majority(participants: i64, observers: i64) -> Ensemble {
        Ensemble::new(0, servers(participants, observers))
    }

    fn sids(ids: &[i64]) -> Vec<Sid> {
        ids.iter().copied().map(Sid).collect()
    }

    fn is_quorum(ensemble: &Ensemble, ids: &[i64]) -> bool {
        ensemble.is_quorum(|sid| ids.contains(&sid.0))
    }

    const RECORDED: [&str; 4] = [
        "server.1=127.0.0.1:24021:24041:participant\nserver.2=127.0.0.1:24022:24042:participant\nversion=0",
        "server.2=127.0.0.1:24022:24042:participant;127.0.0.1:24002\n\
         server.4=127.0.0.1:24024:24044:observer;127.0.0.1:24004\nversion=100000006",
        "server.1=127.0.0.1:24021:24041|127.0.0.2:24021:24041:participant\nversion=0",
        "server.1=127.0.0.1:24021:24041:participant\nserver.2=127.0.0.1:24022:24042:participant\n\
         server.3=127.0.0.1:24023:24043:participant\nserver.4=127.0.0.1:24024:24044:participant\n\
         server.5=127.0.0.1:24025:24045:participant\ngroup.1=1:2:3\ngroup.2=4:5\n\
         weight.1=1\nweight.2=1\nweight.3=1\nweight.4=0\nweight.5=0\nversion=0",
    ];

    #[test]
    fn texts_of_apache_servers_are_written_as_they_were_read() {
        for text in RECORDED {
            assert_eq!(Ensemble::parse(text).unwrap().text(), text);
        }
    }

    #[test]
    fn observers_do_not_change_quorums() {
        assert!(majority(3, 0).same_quorums(&majority(3, 2)) && !majority(3, 1).same_quorums(&majority(4, 0)));
    }

    #[test]
    fn a_majority_of_the_participants_is_a_quorum() {
        let ensemble = majority(4, 2);
        assert!(is_quorum(&ensemble, &[1, 2, 3]) && !is_quorum(&ensemble, &[1, 2]));
        assert!(!is_quorum(&ensemble, &[1, 2, 5, 6, 7]), "observers and unknown servers do not count");
        assert!(is_quorum(&majority(1, 0), &[1]) && !is_quorum(&majority(0, 3), &[1, 2, 3]));
        assert_eq!((ensemble.weight(Sid(5)), ensemble.voters().collect::<Vec<_>>()), (1, sids(&[1, 2, 3, 4])));
        assert!(ensemble.is_observer(Sid(5)) && !ensemble.is_observer(Sid(4)) && !ensemble.is_observer(Sid(7)));
    }

    #[test]
    fn with_groups_a_quorum_needs_a_majority_of_the_weight_in_a_majority_of_the_groups() {
        let groups = [(1, sids(&[1, 2, 3])), (2, sids(&[4, 5, 6])), (3, sids(&[7, 8, 9]))];
        let ensemble = majority(9, 1).with_groups(groups, [(Sid(4), 5), (Sid(10), 7)]).unwrap();
        assert!(is_quorum(&ensemble, &[1, 2, 4]), "server 4 alone outweighs its group");
        assert!(!is_quorum(&ensemble, &[1, 2, 5, 6]) && !is_quorum(&ensemble, &[1, 2, 3, 5, 7, 10]));
        assert_eq!((ensemble.weight(Sid(4)), ensemble.weight(Sid(1)), ensemble.weight(Sid(77))), (5, 1, 0));
    }

    #[test]
    fn groups_without_weight_do_not_count() {
        let ensemble = Ensemble::parse(RECORDED[3]).unwrap();
        assert!(is_quorum(&ensemble, &[1, 2]) && !is_quorum(&ensemble, &[3, 4, 5]));
        let even = majority(2, 0).with_groups([(1, sids(&[1, 2]))], []).unwrap();
        assert!(is_quorum(&even, &[1, 2]) && !is_quorum(&even, &[1]), "half of the weight is not enough");
        let nothing = majority(1, 0).with_groups([(1, sids(&[1]))], [(Sid(1), 0)]).unwrap();
        assert!(!is_quorum(&nothing, &[1]));
    }

    #[test]
    fn every_participant_is_in_exactly_one_group() {
        let refused = |groups: &[(u64, &[i64])]| {
            majority(2, 1).with_groups(groups.iter().map(|(group, ids)| (*group, sids(ids))), []).unwrap_err()
        };
        assert_eq!(refused(&[(1, &[1])]), EnsembleError::Ungrouped(Sid(2)));
        assert_eq!(refused(&[(1, &[1, 2]), (2, &[2])]), EnsembleError::GroupedTwice(Sid(2)));
        assert_eq!(refused(&[(1, &[1, 2, 3])]), EnsembleError::Weightless(Sid(3)));
        let weights_alone = Ensemble::parse("server.1=a:1:2\nweight.1=1");
        assert_eq!(weights_alone, Err(EnsembleError::Ungrouped(Sid(1))));
    }

    #[test]
    fn texts_that_stop_an_apache_servers_election_are_refused() {
        assert_eq!(Ensemble::parse(""), Err(EnsembleError::NoParticipants));
        assert_eq!(Ensemble::parse("server.1=a:1:2:observer"), Err(EnsembleError::NoParticipants));
        let version = Ensemble::parse("server.1=a:1:2\nversion=xyz").unwrap_err().to_string();
        assert_eq!(version, "configuration:2: version=xyz: expected a hexadecimal number");
        assert!(matches!(Ensemble::parse("server.1=a:1:2\nfoo=1"), Err(EnsembleError::Text(_))));
    }

    #[test]
    fn members_differ_when_a_role_an_address_or_a_weight_does() {
        let at = |version, text: &str| Ensemble::parse(&format!("{text}\nversion={version}")).unwrap();
        let here = at(0, "server.1=a:1:2");
        assert!(here.same_members(&at(5, "server.1=a:1:2:participant")));
        assert!(here.same_members(&at(0, "server.1=b:1:2")), "two configurations with one version are the same");
        for other in [
            "server.1=b:1:2",
            "server.1=a:1:2;3",
            "server.1=a:1:2\nserver.2=b:1:2:observer",
            "server.1=a:1:2\ngroup.1=1",
        ] {
            assert!(!here.same_members(&at(5, other)), "{other}");
        }
        assert!(at(1, "server.1=a:1:2;3").same_members(&at(2, "server.1=a:1:2;0.0.0.0:3")));
    }

    #[test]
    fn an_ensemble_is_read_from_a_servers_configuration() {
        let text = "dataDir=/d\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2:observer\n";
        let config = |groups: &str| Config::parse("zoo.cfg", &format!("{text}{groups}"), &[]).unwrap().members;
        let ensemble = Ensemble::from_members(config("")).unwrap();
        assert_eq!((ensemble.version(), ensemble.servers().count(), ensemble.voters().count()), (0, 3, 2));
        let grouped = Ensemble::from_members(config("group.1=1:2\nweight.2=3")).unwrap();
        assert_eq!((grouped.weight(Sid(2)), is_quorum(&grouped, &[2])), (3, true));
        assert_eq!(Ensemble::from_members(config("group.1=1")), Err(EnsembleError::Ungrouped(Sid(2))));
    }

    fn line() -> impl Strategy<Value = String> {
        let server = "server\\.[0-9]{1,2}=[a-c]{1,2}:[1-3]:[4-6](\\|[a-c]:[1-3]:[4-6])?(:observer|:participant)?(;([a-c]:)?[0-9]{1,4}){0,2}";
        let group = "group\\.[12]=[0-9](:[0-9]){0,4}";
        prop_oneof![8 => server, 1 => group, 1 => "weight\\.[0-9]=[0-9]{1,2}", 1 => "version=[0-9a-f]{1,15}"]
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC*") {
            let _ = Ensemble::parse(&text);
        }

        #[test]
        fn a_written_text_reads_the_same(lines in prop::collection::vec(line(), 0..6)) {
            if let Ok(ensemble) = Ensemble::parse(&lines.join("\n")) {
                let again = Ensemble::parse(&ensemble.text());
                prop_assert_eq!(again.as_ref(), Ok(&ensemble));
                prop_assert_eq!(again.map(|again| again.text()), Ok(ensemble.text()));
            }
        }

        #[test]
        fn two_quorums_have_a_voter_in_common(
            votes in prop::collection::vec((0..3_u8, 0..4_u64, 0..4_u8), 1..9),
            in_groups in any::<bool>(),
        ) {
            let mut ensemble = majority(i64::try_from(votes.len()).unwrap(), 0);
            if in_groups {
                let of = |group| (1..).zip(&votes).filter(|(_, vote)| vote.0 == group).map(|(id, _)| Sid(id)).collect();
                let weights = (1..).zip(&votes).map(|(id, vote)| (Sid(id), vote.1));
                ensemble = ensemble.with_groups((0..3).map(|group| (u64::from(group), of(group))), weights).unwrap();
            }
            let side = |bit: u8| ensemble.is_quorum(|sid| votes[sid.0 as usize - 1].2 & bit != 0);
            let in_common = votes.iter().any(|vote| vote.2 == 3);
            prop_assert!(!(side(1) && side(2)) || in_common);
        }
    }
}
