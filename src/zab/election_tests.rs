//! Elections among servers whose messages arrive at once.

use std::collections::BTreeMap;

use super::*;
use crate::config::ServerSpec;
use crate::zab::Oracle;

const fn at(steady_ms: u64) -> Now {
    Now { steady_ms, wall_ms: 0 }
}

fn ensemble(servers: u8) -> Ensemble {
    Ensemble::new(0, (1..=servers).filter_map(|id| ServerSpec::parse(id, "h:1:2")))
}

const fn quorums(committed: &Ensemble) -> Quorums<'_> {
    Quorums { committed, proposed: None, unconfirmed: None, last_counted: &[], oracle: Oracle::Absent }
}

/// Servers whose messages arrive at once, and the leader for which each has decided.
struct Room {
    ensemble: Ensemble,
    /// Servers with other server lines, and those.
    other_lines: BTreeMap<Sid, Ensemble>,
    elections: BTreeMap<Sid, Election>,
    decided: BTreeMap<Sid, i64>,
    /// The last message from each server to each other. A server that starts gets them again, as from the election port.
    sent: BTreeMap<(Sid, Sid), Notification>,
    now_ms: u64,
}

impl Room {
    fn new(servers: u8) -> Self {
        let ensemble = ensemble(servers);
        let (other_lines, elections, decided, sent) = Default::default();
        Self { ensemble, other_lines, elections, decided, sent, now_ms: 0 }
    }

    /// The members as this server knows them.
    fn members_known_to(&self, sid: Sid) -> Ensemble {
        self.other_lines.get(&sid).unwrap_or(&self.ensemble).clone()
    }

    fn start(&mut self, sid: u8, zxid: Zxid, epoch: Epoch) {
        let mut election = Election::new(Sid(sid), ElectionRules::default());
        let members = self.members_known_to(Sid(sid));
        let vote = election.look(at(self.now_ms), StateSummary { zxid, epoch }, quorums(&members));
        self.elections.insert(Sid(sid), election);
        self.decide(Sid(sid), vote);
        let last: Vec<_> = self.sent.iter().filter(|((_, to), _)| *to == Sid(sid)).collect();
        let last: Vec<_> = last.into_iter().map(|((from, _), said)| (*from, said.clone())).collect();
        for (from, said) in last {
            self.deliver(from, Sid(sid), &said);
        }
        self.deliver_all();
    }

    /// A server has lost its leader, or has given up the lead.
    fn look_again(&mut self, sid: u8, zxid: Zxid, epoch: Epoch) {
        let members = self.members_known_to(Sid(sid));
        let Some(election) = self.elections.get_mut(&Sid(sid)) else { return };
        let vote = election.look(at(self.now_ms), StateSummary { zxid, epoch }, quorums(&members));
        self.decided.remove(&Sid(sid));
        self.decide(Sid(sid), vote);
        self.deliver_all();
    }

    fn deliver(&mut self, from: Sid, to: Sid, message: &Notification) {
        let now = at(self.now_ms);
        let members = self.members_known_to(to);
        let Some(election) = self.elections.get_mut(&to) else { return };
        let vote = election.receive(now, from, message, quorums(&members));
        self.decide(to, vote);
    }

    fn decide(&mut self, sid: Sid, vote: Option<Vote>) {
        let (Some(vote), Some(election)) = (vote, self.elections.get_mut(&sid)) else { return };
        let leads = vote.leader == i64::from(sid.0);
        election.decide(if leads { PeerState::Leading } else { PeerState::Following }, vote);
        self.decided.insert(sid, vote.leader);
    }

    /// Delivers messages until no server sends any more.
    fn deliver_all(&mut self) {
        let sids: Vec<_> = self.elections.keys().copied().collect();
        let mut quiet = false;
        let mut messages = 0;
        while !quiet {
            quiet = true;
            for from in &sids {
                while let Some((to, message)) = self.elections.get_mut(from).and_then(Election::poll_send) {
                    quiet = false;
                    messages += 1;
                    assert!(messages < 1000, "the servers answer each other for ever");
                    self.deliver(*from, to, &message);
                    self.sent.insert((*from, to), message);
                }
            }
        }
    }

    fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        for sid in self.elections.keys().copied().collect::<Vec<_>>() {
            let now = at(self.now_ms);
            let members = self.members_known_to(sid);
            let vote = self.elections.get_mut(&sid).and_then(|election| election.tick(now, quorums(&members)));
            self.decide(sid, vote);
        }
        self.deliver_all();
    }

    fn lose(&mut self, sid: u8) {
        self.elections.remove(&Sid(sid));
        self.sent.retain(|(from, _), _| *from != Sid(sid));
        self.decided.remove(&Sid(sid));
        for other in self.elections.keys().copied().collect::<Vec<_>>() {
            let now = at(self.now_ms);
            let members = self.members_known_to(other);
            let quorums = quorums(&members);
            let vote = self.elections.get_mut(&other).and_then(|e| e.reachable(now, Sid(sid), false, quorums));
            self.decide(other, vote);
        }
        self.deliver_all();
    }

    fn leaders(&self) -> Vec<(u8, i64)> {
        self.decided.iter().map(|(sid, leader)| (sid.0, *leader)).collect()
    }
}

#[test]
fn of_five_servers_that_start_in_order_the_third_leads() {
    let mut room = Room::new(5);
    room.start(1, Zxid::ZERO, 0);
    room.start(2, Zxid::ZERO, 0);
    room.wait(1000);
    assert_eq!(room.leaders(), [], "two of five are no quorum");
    room.start(3, Zxid::ZERO, 0);
    assert_eq!(room.leaders(), [], "servers 4 and 5 may still send a better vote");
    room.wait(200);
    assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3)]);
    room.start(4, Zxid::ZERO, 0);
    room.start(5, Zxid::ZERO, 0);
    assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3), (4, 3), (5, 3)]);
}

#[test]
fn an_election_does_not_wait_for_servers_that_cannot_be_reached() {
    let mut room = Room::new(3);
    room.start(1, Zxid::ZERO, 0);
    room.start(2, Zxid::ZERO, 0);
    assert_eq!(room.leaders(), []);
    room.lose(3);
    assert_eq!(room.leaders(), [(1, 2), (2, 2)]);
}

/// A server that still follows the old leader ignores a vote. It gets that vote again as soon as it is LOOKING itself.
#[test]
fn a_server_that_loses_the_leader_later_delays_nothing() {
    for (first, second) in [(1, 2), (2, 1)] {
        let mut room = Room::new(3);
        for sid in 1..=3 {
            room.start(sid, Zxid::ZERO, 0);
        }
        assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3)]);
        room.lose(3);
        room.look_again(first, Zxid::ZERO, 1);
        assert_eq!(room.leaders(), [(second, 3)]);
        room.look_again(second, Zxid::ZERO, 1);
        assert_eq!(room.leaders(), [(1, 2), (2, 2)], "{first} looked first");
    }
}

/// Voters answer an observer whatever it votes. A server that only its own server lines name takes itself for a voter.
#[test]
fn voters_and_servers_without_a_vote_do_not_answer_each_other_for_ever() {
    for (outsider, its_lines) in [(9, 5), (6, 6)] {
        let mut room = Room::new(5);
        room.other_lines.insert(Sid(outsider), ensemble(its_lines));
        room.start(2, Zxid::ZERO, 0);
        room.start(outsider, Zxid::ZERO, 0);
        room.lose(2);
        room.start(1, Zxid::ZERO, 0);
        room.wait(1000);
        assert_eq!(room.leaders(), []);
        room.start(3, Zxid::ZERO, 0);
        room.start(4, Zxid::ZERO, 0);
        room.wait(1000);
        assert_eq!(
            room.leaders().into_iter().filter(|(sid, _)| *sid < 5).collect::<Vec<_>>(),
            [(1, 4), (3, 4), (4, 4)]
        );
    }
}

#[test]
fn an_election_is_decided_at_once_when_all_have_voted() {
    let mut room = Room::new(3);
    room.start(1, Zxid::new(1, 9), 1);
    room.start(2, Zxid::new(1, 7), 1);
    room.start(3, Zxid::new(1, 8), 1);
    assert_eq!(room.leaders(), [(1, 1), (2, 1), (3, 1)]);
}

#[test]
fn votes_are_compared_by_epoch_then_zxid_then_server_id() {
    let three = ensemble(3);
    let vote = |epoch, zxid, leader| Vote { leader, zxid, round: 1, epoch };
    let order =
        [vote(1, Zxid::new(1, 5), 3), vote(1, Zxid::new(1, 6), 1), vote(1, Zxid::new(1, 6), 2), vote(2, Zxid::ZERO, 1)];
    let beats = |new, current| beats(new, current, quorums(&three), Ties::VotersInForce);
    for pair in order.windows(2) {
        assert!(beats(pair[1], pair[0]) && !beats(pair[0], pair[1]));
    }
    assert!(!beats(order[0], order[0]));
}

#[test]
fn a_server_without_weight_never_leads() {
    let text = "server.1=h:1:2\nserver.2=h:3:4\nserver.3=h:5:6\ngroup.1=1:2:3\nweight.1=1\nweight.2=1\nweight.3=0";
    let grouped = Ensemble::parse(text).expect("an ensemble");
    let mut room = Room { ensemble: grouped, ..Room::new(0) };
    for sid in 1..=3 {
        room.start(sid, Zxid::ZERO, 0);
    }
    room.wait(200);
    assert_eq!(room.leaders(), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn a_future_voter_has_the_weight_of_the_proposed_configuration() {
    let ensemble = |text: &str| Ensemble::parse(text).expect("an ensemble");
    let committed =
        ensemble("server.1=h:1:2\nserver.2=h:3:4\nserver.3=h:5:6\ngroup.1=1:2:3\nweight.1=1\nweight.2=1\nweight.3=1");
    let proposed =
        ensemble("server.3=h:5:6\nserver.4=h:7:8\nserver.5=h:9:10\ngroup.1=3:4:5\nweight.3=1\nweight.4=1\nweight.5=0");
    let vote = |leader, zxid| Vote { leader, zxid, round: 1, epoch: 1 };
    let beats = |leader| {
        let quorums = Quorums { unconfirmed: Some(&proposed), ..quorums(&committed) };
        beats(vote(leader, Zxid::new(1, 6)), vote(2, Zxid::new(1, 5)), quorums, Ties::VotersInForce)
    };
    assert!(beats(4), "no other server has everything that may be committed");
    assert!(!beats(5) && !beats(6));
}

#[test]
fn a_running_leader_is_not_challenged_by_a_better_vote() {
    let mut room = Room::new(3);
    room.start(1, Zxid::new(1, 1), 1);
    room.start(2, Zxid::new(1, 1), 1);
    room.wait(200);
    assert_eq!(room.leaders(), [(1, 2), (2, 2)]);
    room.start(3, Zxid::new(1, 7), 1);
    assert_eq!(room.leaders(), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn a_leader_that_has_not_said_so_itself_is_not_followed() {
    let mut room = Room::new(5);
    for sid in 1..=4 {
        room.start(sid, Zxid::ZERO, 0);
    }
    room.wait(200);
    assert_eq!(room.leaders(), [(1, 4), (2, 4), (3, 4), (4, 4)]);
    // Server 4 is gone. Servers 1 to 3 have not noticed it, and still say that they follow it.
    room.elections.remove(&Sid(4));
    room.sent.clear();
    room.start(5, Zxid::ZERO, 0);
    assert!(!room.decided.contains_key(&Sid(5)));
}

#[test]
fn votes_of_an_older_round_are_answered_and_do_not_count() {
    let three = ensemble(3);
    let mut election = Election::new(Sid(1), ElectionRules::default());
    let own = StateSummary { zxid: Zxid::ZERO, epoch: 0 };
    for _ in 0..3 {
        assert_eq!(election.look(at(0), own, quorums(&three)), None);
    }
    while election.poll_send().is_some() {}
    let old = Vote { leader: 3, zxid: Zxid::new(1, 1), round: 2, epoch: 1 };
    let heard = Notification { state: PeerState::Looking, vote: old, version: 2, config: None, second_config: None };
    assert_eq!(election.receive(at(1), Sid(3), &heard, quorums(&three)), None);
    let (to, answer) = election.poll_send().expect("an answer");
    assert_eq!((to, answer.vote.leader, answer.vote.round), (Sid(3), 1, 3));
    assert!(election.poll_send().is_none(), "the vote has not changed");
    let new = Notification { vote: Vote { round: 7, ..old }, ..heard };
    assert_eq!(election.receive(at(1), Sid(3), &new, quorums(&three)), None);
    assert_eq!((election.round(), election.poll_send().map(|(_, sent)| sent.vote.leader)), (7, Some(3)));
}

#[test]
fn a_server_that_lost_its_database_neither_counts_nor_leads() {
    let mut room = Room::new(3);
    room.start(1, Zxid(-1), -1);
    room.start(3, Zxid::new(1, 1), 1);
    room.wait(1000);
    assert_eq!(room.leaders(), []);
    room.start(2, Zxid::ZERO, 0);
    room.wait(200);
    assert_eq!(room.decided.get(&Sid(2)), Some(&3));
    room.wait(1000);
    assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3)], "it follows the leader of the others");
}

#[test]
fn an_observer_learns_of_the_leader_and_follows() {
    let text = "server.1=h:1:2\nserver.2=h:3:4\nserver.3=h:5:6:observer";
    let mut room = Room { ensemble: Ensemble::parse(text).expect("an ensemble"), ..Room::new(0) };
    room.start(3, Zxid::ZERO, 0);
    room.start(1, Zxid::ZERO, 0);
    assert_eq!(room.leaders(), [], "an observer's vote counts for nothing");
    room.start(2, Zxid::ZERO, 0);
    room.wait(200);
    room.wait(1000);
    assert_eq!(room.leaders(), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn votes_name_the_new_epoch_once_it_has_begun() {
    let three = ensemble(3);
    let mut election = Election::new(Sid(2), ElectionRules::default());
    let vote = Vote { leader: 2, zxid: Zxid::ZERO, round: 1, epoch: 0 };
    election.decide(PeerState::Leading, vote);
    election.epoch_began(1);
    let heard = Notification { state: PeerState::Looking, vote, version: 2, config: None, second_config: None };
    assert_eq!(election.receive(at(0), Sid(1), &heard, quorums(&three)), None);
    let (_, answer) = election.poll_send().expect("an answer");
    assert_eq!((answer.state, answer.vote), (PeerState::Leading, Vote { epoch: 1, ..vote }));
}

fn looking(vote: Vote) -> Notification {
    Notification { state: PeerState::Looking, vote, version: 2, config: None, second_config: None }
}

#[test]
fn a_server_without_a_vote_is_answered_only_while_it_is_looking() {
    let three = ensemble(3);
    let mut election = Election::new(Sid(1), ElectionRules::default());
    election.look(at(0), StateSummary { zxid: Zxid::new(1, 5), epoch: 1 }, quorums(&three));
    while election.poll_send().is_some() {}
    let vote = Vote { leader: 2, zxid: Zxid::new(1, 5), round: 1, epoch: 1 };
    for (state, is_told) in [(PeerState::Observing, false), (PeerState::Following, false), (PeerState::Looking, true)] {
        election.receive(at(1), Sid(9), &Notification { state, ..looking(vote) }, quorums(&three));
        assert_eq!(election.poll_send().is_some(), is_told, "{state:?}");
    }
}

#[test]
fn the_round_of_a_future_voter_counts_even_if_it_votes_for_nobody() {
    let (proposed, committed) = (ensemble(3), ensemble(1));
    let quorums = Quorums { proposed: Some(&proposed), ..quorums(&committed) };
    let mut election = Election::new(Sid(1), ElectionRules::default());
    let own = StateSummary { zxid: Zxid::new(1, 5), epoch: 1 };
    assert_eq!(election.look(at(0), own, quorums), None, "the voters of the proposed configuration have to agree");
    let nobody = Vote { leader: NO_SERVER, zxid: Zxid::new(1, 5), round: 7, epoch: 1 };
    assert_eq!(election.receive(at(1), Sid(2), &looking(nobody), quorums), None);
    assert_eq!(election.round(), 7);
    let mine = Vote { leader: 1, ..nobody };
    election.receive(at(2), Sid(2), &looking(mine), quorums);
    assert_eq!(election.receive(at(3), Sid(3), &looking(mine), quorums), Some(mine));
}

#[test]
fn a_future_voter_votes_for_itself_in_every_other_round() {
    let (proposed, committed) = (ensemble(3), ensemble(1));
    let quorums = Quorums { proposed: Some(&proposed), ..quorums(&committed) };
    let mut election = Election::new(Sid(2), ElectionRules::default());
    election.look(at(0), StateSummary { zxid: Zxid::new(1, 6), epoch: 1 }, quorums);
    let behind = Vote { leader: 1, zxid: Zxid::new(1, 5), round: 1, epoch: 1 };
    election.receive(at(1), Sid(1), &looking(behind), quorums);
    let mut named = Vec::new();
    for ms in (0..20_000).step_by(100) {
        election.tick(at(ms), quorums);
        while let Some((_, message)) = election.poll_send() {
            named.push((message.vote.round, message.vote.leader));
        }
    }
    named.dedup();
    assert_eq!(named[..4], [(1, NO_SERVER), (2, 2), (3, NO_SERVER), (4, 2)]);
}

#[test]
fn with_unconfirmed_members_an_election_waits_for_better_votes() {
    let (unconfirmed, committed) = (ensemble(3), ensemble(2));
    let quorums = Quorums { unconfirmed: Some(&unconfirmed), ..quorums(&committed) };
    let vote = |leader, counter| Vote { leader, zxid: Zxid::new(1, counter), round: 1, epoch: 1 };
    let mut election = Election::new(Sid(2), ElectionRules::default());
    election.look(at(0), StateSummary { zxid: Zxid::new(1, 4), epoch: 1 }, quorums);
    assert_eq!(election.receive(at(1), Sid(1), &looking(vote(1, 5)), quorums), None, "server 3 may know more");
    assert_eq!(election.receive(at(2), Sid(1), &looking(vote(3, 6)), quorums), None);
    assert_eq!(election.tick(at(201), quorums), None);
    assert_eq!(election.tick(at(202), quorums), Some(vote(3, 6)));
}

#[test]
fn a_server_asks_again_soon_if_its_vote_may_have_elected_a_server_with_other_lines() {
    let (committed, last_counted) = (ensemble(5), [ensemble(3)]);
    let quorums = Quorums { last_counted: &last_counted, ..quorums(&committed) };
    let mut election = Election::new(Sid(1), ElectionRules::default());
    election.look(at(0), StateSummary { zxid: Zxid::new(1, 4), epoch: 1 }, quorums);
    for ms in (0..100_000).step_by(100) {
        election.tick(at(ms), quorums);
    }
    let vote = Vote { leader: 2, zxid: Zxid::new(1, 4), round: 1, epoch: 1 };
    assert_eq!(election.receive(at(100_000), Sid(2), &looking(vote), quorums), None, "two of five are too few");
    while election.poll_send().is_some() {}
    assert_eq!(election.tick(at(100_400), quorums), None);
    assert_eq!(election.poll_send().map(|(to, message)| (to, message.vote)), Some((Sid(2), vote)));
    let leading = Notification { state: PeerState::Leading, ..looking(vote) };
    assert_eq!(election.receive(at(100_401), Sid(2), &leading, quorums), Some(vote));
}
