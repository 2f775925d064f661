//! What an operator asks of a server, in whichever role it is: a new card or settings, the end of a session, another leader.

use std::sync::Arc;

use super::config::ReloadedSettings;
use super::core::{Core, VoterTooSmall};
use super::leave::Outcome;
use super::server::{QuorumPeer, Role};
use crate::replication::zab::{Ensemble, MemberCard, MoveMessage, MoveRequest, Packet};
use crate::time::Now;
use crate::wire::ids::{SessionId, Sid};

impl QuorumPeer {
    /// Sets this server's card, and passes it on.
    pub(super) fn announce(&mut self, card: MemberCard) {
        if self.core.announce(card) {
            self.pass_on(Core::known_cards);
        }
    }

    /// Sends the cards or the data limits to the other members. A role that begins later does that by itself.
    fn pass_on(&mut self, known: fn(&Core) -> Option<Packet>) {
        match (&self.role, known(&self.core)) {
            (Role::Leading(leader), _) => leader.send_to_all(&mut self.core, known),
            (Role::Following(learner), Some(all)) if learner.can_send_cards() => self.core.outbox.send_to_leader(&all),
            (_, _) => {}
        }
    }

    /// Applies new settings to reads and writes, and tells the other members the new data limit.
    pub(super) fn change_settings(&mut self, reloaded: ReloadedSettings) {
        let ReloadedSettings { settings, auth, limits, database_limits } = reloaded;
        let core = &mut self.core;
        let mut database = core.database.write();
        database.configure(Arc::clone(&settings));
        database.set_auth(Arc::clone(&auth));
        database.set_limits(database_limits);
        drop(database);
        core.config.settings = settings;
        core.config.auth = auth;
        core.config.limits = limits;
        if let Some(coordinator) = self.role.coordinator_mut() {
            coordinator.update_limits(core);
        }
        self.pass_on(Core::data_limits);
    }

    /// Checks that the voters of `next` have room for the tree, as far as this server knows their limits.
    ///
    /// # Errors
    /// If the leader would refuse this configuration for that reason.
    pub fn check_voter_sizes(&self, next: &Ensemble) -> Result<(), VoterTooSmall> {
        self.core.check_voter_sizes(next, self.core.database.read().tree().memory_bytes())
    }

    pub(super) fn close_session(&mut self, now: Now, session: SessionId) -> Outcome {
        let core = &mut self.core;
        match &mut self.role {
            Role::Standalone(standalone) => standalone.coordinator.close_session(core, now, session)?,
            Role::Leading(leader) => leader.close_session(core, now, session)?,
            Role::Following(learner) => {
                if let Some(clients) = learner.clients_mut() {
                    clients.close_session(core, session);
                }
            }
            // A read-only server keeps global sessions among its local ones, and cannot end them.
            Role::Looking { read_only: Some(read_only), .. } => {
                if !core.database.read().sessions().contains_key(&session) {
                    read_only.local.close(core, session);
                }
            }
            Role::WindingUp { .. } | Role::Looking { .. } => {}
        }
        Ok(())
    }

    pub(super) fn move_leader(&mut self, now: Now, request: MoveRequest) {
        let core = &mut self.core;
        let verdict = match &mut self.role {
            Role::Leading(leader) => return leader.move_asked(core, now, request, None),
            Role::Following(learner) if learner.can_send_cards() => {
                core.outbox.send_to_leader(&Packet::Move(MoveMessage::Request(request)));
                return;
            }
            Role::Following(learner) if learner.epoch().is_some() => match learner.leader {
                leader if request.wanted == Some(leader) => Ok(leader),
                Sid(leader) => Err(format!(
                    "the leader, server {leader}, or an observer master on the way to it runs Apache ZooKeeper or an earlier \
                     release of zkd; such a leader gives up the leadership only when it is restarted"
                )),
            },
            _ if self.election.is_none() => Err("this server is standalone, so there is no other to lead".to_owned()),
            _ => {
                let reason = core.role_status.no_service.as_deref().unwrap_or("it is looking for one");
                Err(format!("server {} has no leader: {reason}", core.me().0))
            }
        };
        core.report_verdict(request, verdict);
    }
}
