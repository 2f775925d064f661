//! A model of a member that runs Apache ZooKeeper 3.9.4 or later, written from docs/internals/protocol/election.md and zab.md.
//!
//! It shares the tree, the codecs and the file formats with zkd, and none of the rules of `replication::peer`. It has no leases,
//! so it serves its clients until its role ends. It leaves out reconfiguration, the oracle, local sessions, observer masters and
//! read-only mode.
//!
//! It also leaves out three ways in which Apache can lose or revive txns: here TRUNC is exact, a leader forgets the ACKs of a closed
//! connection, and a DIFF from the log does not cross a snapshot that has replaced the database.

mod broadcast;
mod clients;
mod election;
mod handshake;
mod leader;
mod learner;
mod state;
mod sync_table;

use zkd_core::replication::peer::{Input, Output, PeerConfig, RecoveredState, StateMachine};
use zkd_core::time::{Instant, Now};
use zkd_core::wire::ids::Zxid;

use self::election::FastElection;
use self::leader::ApacheLeader;
use self::learner::ApacheLearner;
use self::state::ApacheState;

/// An error ends the role, for this reason.
type RoleResult = Result<(), &'static str>;

enum ApacheRole {
    /// The last role's writes have to reach the disk.
    Ending,
    Looking,
    Learner(Box<ApacheLearner>),
    Leader(Box<ApacheLeader>),
}

pub(crate) struct ApacheMember {
    state: ApacheState,
    election: FastElection,
    role: ApacheRole,
}

impl ApacheMember {
    pub(crate) fn new(config: PeerConfig, recovered: RecoveredState, now: Now) -> Self {
        let state = ApacheState::new(config, recovered, now);
        let mut member = Self { election: FastElection::new(&state), state, role: ApacheRole::Ending };
        member.handle(now, Input::Tick);
        member
    }

    /// The last txn that is known to be committed.
    pub(crate) const fn committed(&self) -> Zxid {
        self.state.committed
    }

    fn dispatch(&mut self, input: Input) -> RoleResult {
        let state = &mut self.state;
        state.note_disk(&input);
        let upstream = match (input, &mut self.role) {
            (Input::Notified(from, notification, _), _) => {
                self.election.receive(state, from, notification.state, notification.vote);
                Vec::new()
            }
            (Input::Reachable { server: sid, is_reachable: true }, _) => {
                self.election.connected(state, sid);
                Vec::new()
            }
            (Input::Connect(connection, request), _) => state.connect(&connection, &request).into_iter().collect(),
            (Input::Writes(writes), _) => writes.into_iter().filter_map(|write| state.write(write)).collect(),
            (input, ApacheRole::Learner(learner)) => return learner.handle(state, input),
            (input, ApacheRole::Leader(leader)) => return leader.handle(state, input),
            (Input::Truncated(Some(reloaded)), _) => {
                state.reload(*reloaded);
                Vec::new()
            }
            (_, ApacheRole::Ending | ApacheRole::Looking) => Vec::new(),
        };
        for packet in upstream {
            match &mut self.role {
                ApacheRole::Learner(learner) => learner.send(state, &packet),
                ApacheRole::Leader(leader) => leader.own_packet(state, packet),
                ApacheRole::Ending | ApacheRole::Looking => {}
            }
        }
        Ok(())
    }

    fn end_role(&mut self, reason: &str) {
        tracing::info!(reason, "an Apache member ends its role");
        match std::mem::replace(&mut self.role, ApacheRole::Ending) {
            ApacheRole::Learner(learner) => learner.close(&mut self.state),
            ApacheRole::Leader(_) => self.state.outputs.push_back(Output::Listen(None)),
            ApacheRole::Ending | ApacheRole::Looking => {}
        }
        self.state.stop_serving();
        self.election.suspend();
    }

    /// Begins the next role if that is due.
    fn change_role(&mut self) {
        let state = &mut self.state;
        if matches!(self.role, ApacheRole::Ending) && state.is_on_disk() {
            state.apply(Zxid(i64::MAX));
            self.election.look(state);
            self.role = ApacheRole::Looking;
        }
        if matches!(self.role, ApacheRole::Looking)
            && let Some(leader) = self.election.poll(state)
        {
            self.role = if leader == state.config.sid {
                ApacheRole::Leader(Box::new(ApacheLeader::new(state)))
            } else {
                ApacheRole::Learner(Box::new(ApacheLearner::new(state, leader)))
            };
        }
        if let Some(epoch) = state.serves_in {
            self.election.activated(epoch);
        }
    }
}

impl StateMachine for ApacheMember {
    fn handle(&mut self, now: Now, input: Input) {
        self.state.now = now;
        if let Err(reason) = self.dispatch(input) {
            self.end_role(reason);
        }
        self.change_role();
    }

    fn wake_clients(&mut self) {}

    fn poll_output(&mut self) -> Option<Output> {
        self.state.outputs.pop_front()
    }

    fn next_deadline(&self) -> Option<Instant> {
        match &self.role {
            ApacheRole::Ending => None,
            ApacheRole::Looking => Some(self.election.deadline),
            ApacheRole::Learner(learner) => learner.next_deadline(),
            ApacheRole::Leader(leader) => Some(leader.ping_at),
        }
    }
}
