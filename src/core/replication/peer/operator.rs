//! What an operator asks of a server, in whichever role it is: a new card or settings, the end of a session, another leader.

use std::sync::Arc;

use super::config::ReloadedSettings;
use super::leave::Outcome;
use super::server::{QuorumPeer, Role};
use super::state::{PeerState, VoterTooSmall};
use crate::replication::zab::{Ensemble, MemberCard, MoveMessage, MoveRequest, Packet};
use crate::time::Now;
use crate::wire::ids::{SessionId, Sid};

impl QuorumPeer {
    /// Sets this server's card, and passes it on.
    pub(super) fn announce(&mut self, card: MemberCard) {
        if self.state.announce(card) {
            self.pass_on(PeerState::known_cards);
        }
    }

    /// Sends the cards or the data limits to the other members. A role that begins later does that by itself.
    fn pass_on(&mut self, known: fn(&PeerState) -> Option<Packet>) {
        match (&self.role, known(&self.state)) {
            (Role::Leading(leader), _) => leader.send_to_all(&mut self.state, known),
            (Role::Following(learner), Some(all)) if learner.can_send_cards() => self.state.outbox.send_to_leader(&all),
            (_, _) => {}
        }
    }

    /// Applies new settings to reads and writes, and tells the other members the new data limit.
    pub(super) fn change_settings(&mut self, reloaded: ReloadedSettings) {
        let ReloadedSettings { settings, auth, limits, database_limits } = reloaded;
        let peer = &mut self.state;
        let mut database = peer.database.write();
        database.configure(Arc::clone(&settings));
        database.set_auth(Arc::clone(&auth));
        database.set_limits(database_limits);
        drop(database);
        peer.config.settings = settings;
        peer.config.auth = auth;
        peer.config.limits = limits;
        if let Some(coordinator) = self.role.coordinator_mut() {
            coordinator.update_limits(peer);
        }
        self.pass_on(PeerState::data_limits);
    }

    /// Checks that the voters of `next` have room for the tree, as far as this server knows their limits.
    ///
    /// # Errors
    /// If the leader would refuse this configuration for that reason.
    pub fn check_voter_sizes(&self, next: &Ensemble) -> Result<(), VoterTooSmall> {
        self.state.check_voter_sizes(next, self.state.database.read().tree().memory_bytes())
    }

    pub(super) fn close_session(&mut self, now: Now, session: SessionId) -> Outcome {
        let peer = &mut self.state;
        match &mut self.role {
            Role::Standalone(standalone) => standalone.coordinator.close_session(peer, now, session)?,
            Role::Leading(leader) => leader.close_session(peer, now, session)?,
            Role::Following(learner) => {
                if let Some(clients) = learner.clients_mut() {
                    clients.close_session(peer, session);
                }
            }
            // A read-only server keeps global sessions among its local ones, and cannot end them.
            Role::Looking { read_only: Some(read_only), .. } => {
                if !peer.database.read().sessions().contains_key(&session) {
                    read_only.local.close(peer, session);
                }
            }
            Role::WindingUp { .. } | Role::Looking { .. } => {}
        }
        Ok(())
    }

    pub(super) fn move_leader(&mut self, now: Now, request: MoveRequest) {
        let peer = &mut self.state;
        let verdict = match &mut self.role {
            Role::Leading(leader) => return leader.move_asked(peer, now, request, None),
            Role::Following(learner) if learner.can_send_cards() => {
                peer.outbox.send_to_leader(&Packet::Move(MoveMessage::Request(request)));
                return;
            }
            Role::Following(learner) if learner.epoch().is_some() => match learner.leader {
                leader if request.wanted == Some(leader) => Ok(leader),
                Sid(leader) => Err(format!(
                    "the leader, server {leader}, or an observer master on the way to it runs Apache ZooKeeper or an earlier \
                     release of zkd; such a leader gives up the leadership only when it is restarted"
                )),
            },
            _ if self.election.is_none() => {
                Err("this server is standalone, so there is no other server to take over the leadership".to_owned())
            }
            _ => {
                let reason = peer.role_status.no_service.as_deref().unwrap_or("it is looking for one");
                Err(format!("server {} has no leader: {reason}", peer.me().0))
            }
        };
        peer.report_verdict(request, verdict);
    }
}
