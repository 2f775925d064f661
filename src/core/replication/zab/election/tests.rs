//! Elections among servers whose messages arrive at once. `src/core/tests/simulation/search` tries other orders.

use super::*;
use crate::config::ServerSpec;
use crate::replication::zab::{NO_SERVER, Oracle, StateSummary};
use crate::time::{Instant, Now, WallTime};
use crate::wire::ids::Zxid;

const fn at(millis: u64) -> Now {
    Now { instant: Instant::from_millis(millis), wall: WallTime::UNIX_EPOCH }
}

fn ensemble(ids: &[i64]) -> Ensemble {
    Ensemble::new(0, ids.iter().filter_map(|id| ServerSpec::parse(*id, "h:1:2")))
}

fn voters(ids: &[i64]) -> Membership {
    Membership::settled(ensemble(ids))
}

/// A static configuration that has changed.
fn changed(from: &[i64], to: &[i64]) -> Membership {
    let mut membership = voters(to);
    membership.require(&[ensemble(from)]);
    membership
}

const EMPTY: OwnHistory = OwnHistory::Known(StateSummary::EMPTY);

/// A history of epoch 1 with this many txns.
const fn txns(count: u32) -> OwnHistory {
    OwnHistory::Known(StateSummary::new(1, Zxid::new(1, count)))
}

fn message(state: PeerState, leader: i64, history: OwnHistory, round: i64) -> Notification {
    let vote = Vote::new(leader, history.reported(), round);
    Notification {
        state,
        vote,
        version: 2,
        config: None,
        second_config: None,
        features: PeerFeatures::Apache,
        doubts_leader: false,
        committed: None,
    }
}

struct Server {
    election: Election,
    membership: Membership,
    leader: Option<i64>,
}

/// What the tests compare of a notification that a server has sent.
#[derive(PartialEq, Eq, Debug)]
struct Sent {
    to: i64,
    state: PeerState,
    leader: i64,
    round: i64,
}

/// Servers whose messages arrive at once.
struct Room {
    /// The members of servers that start without members of their own.
    membership: Membership,
    servers: BTreeMap<i64, Server>,
    now_ms: u64,
}

impl Room {
    const fn new(membership: Membership) -> Self {
        Self { membership, servers: BTreeMap::new(), now_ms: 0 }
    }

    fn server(&mut self, id: i64) -> &mut Server {
        self.servers.get_mut(&id).expect("a server that runs")
    }

    fn start(&mut self, id: i64, own: OwnHistory) {
        self.start_with(id, own, self.membership.clone());
    }

    fn start_with(&mut self, id: i64, own: OwnHistory, membership: Membership) {
        for other in self.servers.values_mut() {
            other.election.connected(Sid(id), &other.membership);
        }
        let election = Election::new(Sid(id), ElectionConfig::default());
        self.servers.insert(id, Server { election, membership, leader: None });
        self.look_again(id, own);
    }

    /// A server has lost its leader, or has given up the lead.
    fn look_again(&mut self, id: i64, own: OwnHistory) {
        let now = at(self.now_ms);
        let server = self.server(id);
        server.election.pause();
        server.election.look(now, own);
        server.leader = None;
        self.settle();
    }

    fn lose(&mut self, id: i64) {
        self.servers.remove(&id);
        for other in self.servers.values_mut() {
            other.election.unreachable(Sid(id));
        }
        self.settle();
    }

    fn step(&mut self, id: i64) {
        let now = at(self.now_ms);
        let server = self.server(id);
        let elected = server.election.step(now, server.membership.quorums(Oracle::Absent));
        server.leader = elected.map(|sid| sid.0).or(server.leader);
    }

    /// Gives a server a message, and leaves its own messages in its outbox.
    fn deliver(&mut self, from: i64, to: i64, message: &Notification) {
        let now = at(self.now_ms);
        let Some(server) = self.servers.get_mut(&to) else { return };
        if server.membership.is_electable(Sid(from)) {
            for members in [message.members(), message.second_members()].into_iter().flatten() {
                server.membership.learn(&members);
            }
        }
        server.election.receive(now, Sid(from), message, &server.membership);
        self.step(to);
    }

    fn sent_by(&mut self, id: i64) -> Vec<Sent> {
        let sent = std::iter::from_fn(|| self.server(id).election.poll_send());
        sent.map(|(to, Notification { state, vote, .. })| Sent {
            to: to.0,
            state,
            leader: vote.leader,
            round: vote.round,
        })
        .collect()
    }

    /// Delivers messages until no server sends any more.
    fn settle(&mut self) {
        let ids: Vec<_> = self.servers.keys().copied().collect();
        for id in &ids {
            self.step(*id);
        }
        for _ in 0..1000 {
            let next = ids.iter().find_map(|from| Some((*from, self.server(*from).election.poll_send()?)));
            let Some((from, (to, message))) = next else { return };
            self.deliver(from, to.0, &message);
        }
        panic!("the servers answer each other for ever");
    }

    fn wait(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.now_ms += 100;
            self.settle();
        }
    }

    /// The servers that have decided, each with its leader.
    fn leaders(&self) -> Vec<(i64, i64)> {
        self.servers.iter().filter_map(|(id, server)| Some((*id, server.leader?))).collect()
    }
}

#[test]
fn of_five_servers_that_start_in_order_the_third_leads() {
    let mut room = Room::new(voters(&[1, 2, 3, 4, 5]));
    room.start(1, EMPTY);
    room.start(2, EMPTY);
    room.wait(1000);
    assert_eq!(room.leaders(), [], "two of five are no quorum");
    room.start(3, EMPTY);
    assert_eq!(room.leaders(), [], "servers 4 and 5 may still send a better vote");
    room.wait(200);
    assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3)]);
    room.start(4, EMPTY);
    room.start(5, EMPTY);
    assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3), (4, 3), (5, 3)]);
}

#[test]
fn an_election_does_not_wait_for_servers_that_cannot_be_reached() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(1, EMPTY);
    room.start(2, EMPTY);
    assert_eq!(room.leaders(), []);
    room.lose(3);
    assert_eq!(room.leaders(), [(1, 2), (2, 2)]);
}

/// A server that still follows the old leader ignores a vote. It gets that vote again as soon as it is LOOKING itself.
#[test]
fn a_server_that_loses_the_leader_later_delays_nothing() {
    for (first, second) in [(1, 2), (2, 1)] {
        let mut room = Room::new(voters(&[1, 2, 3]));
        for id in 1..=3 {
            room.start(id, txns(1));
        }
        assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3)]);
        room.lose(3);
        room.look_again(first, txns(1));
        assert_eq!(room.leaders(), [(second, 3)]);
        room.look_again(second, txns(1));
        assert_eq!(room.leaders(), [(1, 2), (2, 2)], "{first} looked first");
    }
}

#[test]
fn an_election_is_decided_at_once_when_all_have_voted() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    for (id, count) in [(1, 9), (2, 7), (3, 8)] {
        room.start(id, txns(count));
    }
    assert_eq!(room.leaders(), [(1, 1), (2, 1), (3, 1)]);
}

#[test]
fn candidates_are_ordered_by_epoch_then_zxid_then_server_id() {
    let candidate = |epoch, zxid, leader| Vote { leader, zxid, round: 1, epoch }.candidate();
    let order = [
        candidate(7, Zxid::new(7, 1), NO_SERVER),
        candidate(1, Zxid::new(1, 5), 3),
        candidate(1, Zxid::new(1, 6), 1),
        candidate(1, Zxid::new(1, 6), 2),
        candidate(2, Zxid::ZERO, 1),
    ];
    assert!(order.is_sorted_by(|a, b| a < b), "{order:?}");
    assert_eq!((candidate(-1, Zxid(-1), 1), candidate(1, Zxid::ZERO, -1)), (None, None));
}

#[test]
fn a_server_without_weight_never_leads() {
    let text = "server.1=h:1:2\nserver.2=h:3:4\nserver.3=h:5:6\ngroup.1=1:2:3\nweight.1=1\nweight.2=1\nweight.3=0";
    let mut room = Room::new(Membership::settled(Ensemble::parse(text).expect("an ensemble")));
    room.start(1, EMPTY);
    // An Apache server without weight votes for itself.
    room.deliver(3, 1, &message(PeerState::Looking, 3, EMPTY, 1));
    room.start(2, EMPTY);
    room.start(3, EMPTY);
    assert_eq!(room.leaders(), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn a_running_leader_is_not_challenged_by_a_better_vote() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(1, txns(1));
    room.start(2, txns(1));
    room.wait(200);
    room.start(3, txns(7));
    assert_eq!(room.leaders(), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn a_leader_without_a_quorum_is_followed_only_by_servers_that_can_complete_it() {
    for (own, follows) in
        [(txns(5), true), (OwnHistory::Replaceable, true), (txns(6), false), (OwnHistory::Lost, false)]
    {
        let mut room = Room::new(voters(&[1, 2, 3]));
        room.start(1, own);
        room.deliver(3, 1, &message(PeerState::Leading, 3, txns(5), 4));
        assert_eq!(room.leaders() == [(1, 3)], follows, "{own:?}");
        room.deliver(2, 1, &message(PeerState::Following, 3, txns(5), 4));
        assert_eq!(room.leaders(), [(1, 3)], "{own:?}");
    }
}

#[test]
fn a_leader_that_has_not_said_so_itself_is_not_followed() {
    let mut room = Room::new(voters(&[1, 2, 3, 4, 5]));
    room.start(5, EMPTY);
    for id in 1..=3 {
        room.deliver(id, 5, &message(PeerState::Following, 4, txns(1), 1));
    }
    room.wait(1000);
    assert_eq!(room.leaders(), []);
}

#[test]
fn a_server_that_lost_its_history_does_not_lead_even_if_all_others_still_follow_it() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(3, OwnHistory::Lost);
    for id in 1..=2 {
        room.deliver(id, 3, &message(PeerState::Following, 3, txns(1), 1));
    }
    room.wait(1000);
    assert_eq!(room.leaders(), []);
}

#[test]
fn a_server_that_lost_its_history_does_not_vote() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(1, OwnHistory::Lost);
    room.start(3, txns(1));
    room.wait(1000);
    assert_eq!(room.leaders(), []);
    room.start(2, EMPTY);
    assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3)], "it follows the leader of the others");
}

#[test]
fn replaceable_servers_elect_only_a_server_with_data() {
    let mut room = Room::new(voters(&[1, 2, 3, 4, 5]));
    room.start(3, EMPTY);
    for id in 4..=5 {
        room.start(id, OwnHistory::Replaceable);
    }
    room.wait(5000);
    assert_eq!(room.leaders(), []);
    room.start(1, txns(1));
    room.wait(200);
    assert_eq!(room.leaders(), [(1, 1), (3, 1), (4, 1), (5, 1)]);
}

#[test]
fn empty_servers_do_not_begin_a_second_history_beside_a_voter_with_data() {
    let mut room = Room::new(voters(&[1, 4, 5]));
    room.start_with(1, txns(1), changed(&[1, 2, 3], &[1, 4, 5]));
    for id in 4..=5 {
        room.start(id, EMPTY);
    }
    for _ in 0..100 {
        room.wait(200);
        assert!(room.leaders().iter().all(|(id, leader)| *id != 1 && *leader == 1), "server 1 needs server 2 or 3");
        for (id, _) in room.leaders() {
            if room.server(id).election.support_of(Sid(1)) != Support::Present {
                room.look_again(id, EMPTY);
            }
        }
    }
    room.start_with(2, EMPTY, voters(&[1, 2, 3]));
    room.wait(400);
    assert_eq!(room.leaders(), [(1, 1), (2, 1), (4, 1), (5, 1)]);
}

#[test]
fn votes_of_an_older_round_are_answered_and_ignored() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(1, txns(1));
    for _ in 0..2 {
        room.look_again(1, txns(1));
    }
    room.deliver(3, 1, &message(PeerState::Looking, 3, txns(2), 2));
    assert_eq!(room.sent_by(1), [Sent { to: 3, state: PeerState::Looking, leader: 1, round: 3 }]);
    room.deliver(3, 1, &message(PeerState::Looking, 3, txns(2), 2));
    assert_eq!(room.sent_by(1), [], "the same vote is not answered twice");
    room.deliver(3, 1, &message(PeerState::Looking, 3, txns(2), 7));
    assert_eq!(
        room.sent_by(1),
        [
            Sent { to: 2, state: PeerState::Looking, leader: 3, round: 7 },
            Sent { to: 3, state: PeerState::Looking, leader: 3, round: 7 }
        ]
    );
}

#[test]
fn a_server_that_does_not_stand_takes_an_apache_candidate_into_its_round() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(1, OwnHistory::Replaceable);
    room.look_again(1, OwnHistory::Replaceable);
    room.deliver(3, 1, &message(PeerState::Looking, 3, txns(2), 1));
    assert_eq!(
        room.sent_by(1),
        [
            Sent { to: 2, state: PeerState::Looking, leader: 3, round: 2 },
            Sent { to: 3, state: PeerState::Looking, leader: 3, round: 2 }
        ]
    );
}

#[test]
fn a_vote_for_a_candidate_that_is_gone_is_taken_back_in_a_new_round() {
    let mut room = Room::new(voters(&[1, 2, 3, 4, 5]));
    for id in [5, 1, 2] {
        room.start(id, txns(1));
    }
    room.lose(5);
    room.start(3, txns(1));
    room.wait(200);
    assert_eq!(room.leaders(), [(1, 3), (2, 3), (3, 3)]);
}

#[test]
fn an_observer_is_told_of_the_leader_at_once() {
    let text = "server.1=h:1:2\nserver.2=h:3:4\nserver.3=h:5:6:observer";
    let mut room = Room::new(Membership::settled(Ensemble::parse(text).expect("an ensemble")));
    room.start(3, EMPTY);
    room.start(1, EMPTY);
    room.wait(100_000);
    assert_eq!(room.leaders(), [], "an observer has no vote");
    room.start(2, EMPTY);
    assert_eq!(room.leaders(), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn a_decided_server_answers_with_the_new_epoch_and_does_not_answer_an_echo() {
    let mut room = Room::new(voters(&[2]));
    room.start(2, EMPTY);
    let election = &mut room.server(2).election;
    election.epoch_began(1);
    let mut answer = |ms| {
        election.receive(at(ms), Sid(1), &message(PeerState::Looking, 1, EMPTY, 1), &voters(&[2]));
        election.poll_send().map(|(_, answer)| (answer.state, answer.vote.epoch))
    };
    assert_eq!(
        [answer(0), answer(1), answer(200)],
        [Some((PeerState::Leading, 1)), None, Some((PeerState::Leading, 1))]
    );
}

#[test]
fn servers_with_the_old_and_the_new_static_configuration_agree() {
    let old = [1, 2, 3];
    let new = [1, 2, 3, 4, 5];
    let mut room = Room::new(changed(&old, &new));
    room.start_with(1, txns(1), voters(&old));
    for id in [4, 5, 2] {
        room.start(id, txns(1));
    }
    room.lose(3);
    assert_eq!(room.leaders(), [(1, 5), (2, 5), (4, 5), (5, 5)], "server 1 has heard of server 5 from server 2");
}

#[test]
fn a_candidate_without_a_quorum_withdraws_for_one_that_has_a_quorum() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start_with(2, txns(1), changed(&[1, 2, 3], &[1, 2, 3, 4, 5]));
    room.start(1, txns(1));
    room.lose(3);
    assert_eq!(room.leaders(), [(1, 2)], "server 2 needs three of five");
    room.wait(400);
    assert_ne!(room.server(1).election.support_of(Sid(2)), Support::Present, "so server 1 gives up on it");
    room.look_again(1, txns(1));
    room.wait(1000);
    assert_eq!(room.leaders(), [(1, 1), (2, 1)]);
}

#[test]
fn a_candidate_withdraws_and_stands_again_although_other_votes_keep_changing() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(3, txns(4));
    let mut named = Vec::new();
    for round in 1..=30 {
        room.now_ms += 100;
        room.deliver(1, 3, &message(PeerState::Looking, 1, txns(1), round));
        named.extend(room.sent_by(3).iter().map(|sent| sent.leader));
    }
    named.dedup();
    assert_eq!(named, [3, NO_SERVER, 3]);
}

#[test]
fn a_server_asks_again_soon_after_its_vote_may_have_elected_an_apache_server() {
    let mut room = Room::new(changed(&[1, 2, 3], &[1, 2, 3, 4, 5]));
    room.start(1, txns(4));
    room.wait(100_000);
    room.deliver(2, 1, &message(PeerState::Looking, 2, txns(4), 1));
    assert_eq!(room.leaders(), [], "two of five are too few");
    room.sent_by(1);
    room.now_ms += 200;
    room.step(1);
    assert!(room.sent_by(1).contains(&Sent { to: 2, state: PeerState::Looking, leader: 2, round: 1 }));
}

#[test]
fn a_leader_that_is_avoided_is_passed_over() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(3, txns(9));
    for id in [1, 2] {
        for server in room.servers.values_mut() {
            server.election.connected(Sid(id), &server.membership);
        }
        let mut election = Election::new(Sid(id), ElectionConfig::default());
        election.avoid(Sid(3), Instant::from_millis(2000));
        election.look(at(0), txns(1));
        room.servers.insert(id, Server { election, membership: voters(&[1, 2, 3]), leader: None });
    }
    room.settle();
    assert_eq!(room.leaders(), [(1, 2), (2, 2), (3, 2)]);
}

#[test]
fn a_leader_knows_when_a_voter_has_changed_its_mind_or_is_gone() {
    let mut room = Room::new(voters(&[1, 2, 3]));
    room.start(1, EMPTY);
    room.start(2, EMPTY);
    room.lose(3);
    assert_eq!(room.server(2).election.support_of(Sid(1)), Support::Present);
    room.deliver(1, 2, &message(PeerState::Looking, 3, EMPTY, 1));
    assert_eq!(room.server(2).election.support_of(Sid(1)), Support::Absent);
    room.deliver(1, 2, &message(PeerState::Following, 2, EMPTY, 1));
    assert_eq!(room.server(2).election.support_of(Sid(1)), Support::Present);
    room.lose(1);
    assert_eq!(room.server(2).election.support_of(Sid(1)), Support::Disconnected);
}
