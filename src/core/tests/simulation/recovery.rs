//! The end of a run: there are no more faults, so the ensemble has to recover. It must have one leader that
//! all other servers follow, serve all clients, and end with the same state on every server, including every
//! acknowledged write.

use std::collections::BTreeMap;

use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::ServerDisk;
use zkd_core::replication::peer::Mode;
use zkd_core::wire::ids::SessionId;

use super::plan::sid;
use super::schedule::{Event, ms};
use super::support::disk::SimDisk;
use super::world::{Phase, World};

/// What the operator does for a server that may keep no more files.
pub(crate) fn move_kept_files(disk: &SimDisk) {
    for dir in [Dir::Snapshots, Dir::Logs] {
        let names = disk.names(dir).unwrap_or_default();
        for name in names.iter().filter(|name| name.starts_with("discarded.")) {
            let _disk_is_full = disk.rename(dir, name, &format!("damaged.moved.{name}"));
        }
    }
}

impl World {
    /// Checks whether the current phase has reached its goal, and begins the next one.
    pub(crate) fn check(&mut self) {
        self.move_kept_files_away();
        match self.phase {
            // A standalone server and the servers that join it get their lines first.
            Phase::Faults
                if self.plan.begins_standalone
                    && self.servers.iter().any(|server| server.is_standalone || server.boots == 0) => {}
            Phase::Faults => {
                self.network.speed_up();
                self.end_lag();
                self.return_own_directory();
                self.begin_survival();
            }
            Phase::Survival | Phase::Calm | Phase::Quiet if self.is_quorum_lost() => self.enter(Phase::Over),
            Phase::Survival => {
                // Withheld trees wait for a comparison with all voters, or for the operator.
                if self.hung_disk.is_some() {
                    self.accept_withheld_trees();
                }
                if self.have_survivors_a_leader() {
                    self.end_faults();
                }
            }
            Phase::Calm => {
                self.resynchronise_strangers_with_a_later_epoch();
                self.resynchronise_members_without_anchor();
                self.accept_withheld_trees();
                self.check_rejoining();
                if self.is_healed() {
                    self.stop_clients();
                }
            }
            Phase::Quiet if let Some(outage) = self.outage => {
                if self.judge_outage(outage) {
                    self.enter(Phase::Over);
                }
            }
            // A disk that still stalls is a reason of its own to drop a learner, so the outage waits for it.
            Phase::Quiet if self.now < self.stalls_until => {}
            Phase::Quiet => {
                if self.is_same_everywhere() && self.do_alarms_fit_the_trees() {
                    self.verify();
                    if !self.begin_outage() {
                        self.enter(Phase::Over);
                    }
                }
            }
            Phase::Over => {}
        }
        self.check_slow_ensemble();
        let timeout = match self.phase {
            Phase::Survival => self.survival_bound(),
            Phase::Faults => 20 * self.plan.faults_until,
            Phase::Calm | Phase::Quiet | Phase::Over => {
                self.survival_bound() + ms(self.plan.timing.election.resend_max.0 + 20_000 + 200 * self.plan.tick_ms)
            }
        };
        assert!(
            self.now < self.phase_since.max(self.stalls_until) + timeout || self.phase == Phase::Over,
            "[liveness] {} ms of {:?}, and not well: {}",
            timeout / 1000,
            self.phase,
            self.describe_state()
        );
        self.schedule.at(self.now + ms(self.plan.tick_ms) / 2, Event::Check);
    }

    /// A server that may keep no more files waits, and tells the operator to move them.
    fn move_kept_files_away(&mut self) {
        for (server, status) in self.servers.iter().zip(&self.invariants.role_status) {
            let is_told = status.no_service.as_ref().is_some_and(|why| why.contains("discarded.* to a safe place"));
            if !is_told || self.phase == Phase::Faults || server.disk.risks_trouble() {
                continue;
            }
            move_kept_files(&server.disk);
        }
    }

    fn end_faults(&mut self) {
        self.enter(Phase::Calm);
        self.expect_rejoining();
        self.heal();
        (0..self.servers.len()).for_each(|node| self.revive(node));
        self.clients.iter_mut().for_each(|client| client.served = 0);
    }

    /// Ends the faults of one machine, and starts its server.
    pub(crate) fn revive(&mut self, node: usize) {
        self.release_disk(node);
        let server = &mut self.servers[node];
        server.disk.set_full(false);
        server.disk.cancel_trouble();
        (server.stalled, server.fails_flush, server.outputs_until_crash) = (false, false, None);
        if server.process.is_none() {
            let at = self.now + self.random.u64(0..ms(100));
            self.schedule.at(at, Event::Start { node });
        } else {
            self.resume(node);
        }
    }

    /// One server leads, all others follow it, and all clients are served.
    fn is_healed(&self) -> bool {
        let Some((epoch, leader)) = self.invariants.leaders.newest() else { return false };
        let settled = (0..self.servers.len()).all(|node| {
            let role_status = &self.invariants.role_status[node];
            let mode = if node == leader {
                Mode::Leader
            } else if self.invariants.members.in_force.is_observer(sid(node)) {
                Mode::Observer
            } else {
                Mode::Follower
            };
            self.servers[node].process.is_some() && role_status.mode == mode && role_status.epoch == epoch
        });
        settled
            && self
                .clients
                .iter()
                .all(|client| client.served > 0 || !self.invariants.may_write_more() && client.is_open())
    }

    fn stop_clients(&mut self) {
        self.enter(Phase::Quiet);
        for client in 0..self.clients.len() {
            self.stop_client(client);
        }
        if self.plan.slows_down {
            self.slow_down_for_good();
        }
    }

    /// All servers have a role and have applied the same txns, and no session is left. One without a role may have dropped its tree
    /// for a leader's snapshot.
    fn is_same_everywhere(&self) -> bool {
        let mut zxids = self.servers.iter().map(|server| {
            let has_role = self.invariants.role_status[server.node].mode != Mode::Looking;
            let process = server.process.as_ref().filter(|_| has_role)?;
            let database = process.storage.database.read();
            // A leader's last zxid changes when its epoch begins, that of a follower with the first txn of the epoch.
            (database.sessions().is_empty()).then(|| self.invariants.lineage.canonical(database.last_zxid()))
        });
        let first = zxids.next().flatten();
        let same = first.is_some() && zxids.all(|zxid| zxid == first);
        same && first == Some(self.invariants.agreement.committed)
    }

    /// Checks that every server has the same tree as the model.
    fn verify(&self) {
        let expected: BTreeMap<&str, (&[u8], i32, SessionId)> = self
            .invariants
            .model
            .paths()
            .map(|(path, znode)| (path.as_str(), (&znode.data[..], znode.version, znode.owner)))
            .collect();
        for server in &self.servers {
            let process = server.process.as_ref().expect("a server that runs");
            let database = process.storage.database.read();
            let found: BTreeMap<String, (Vec<u8>, i32, SessionId)> = database
                .tree()
                .walk_paths()
                .filter(|(path, _)| !path.is_empty() && path != "/" && !path.starts_with("/zookeeper"))
                .map(|(path, znode)| {
                    let stat = znode.stat();
                    let data = znode.data().unwrap_or_default().to_vec();
                    (path, (data, stat.version, SessionId(stat.ephemeral_owner)))
                })
                .collect();
            let found: BTreeMap<&str, (&[u8], i32, SessionId)> = found
                .iter()
                .map(|(path, (data, version, owner))| (path.as_str(), (&data[..], *version, *owner)))
                .collect();
            assert_eq!(found, expected, "[same state] the tree of server {}", server.node + 1);
            assert!(
                expected.values().all(|(_, _, owner)| *owner == SessionId::NONE),
                "[ephemerals] all sessions have ended, and ephemerals are left"
            );
        }
    }

    fn describe_state(&self) -> String {
        let mut all = Vec::new();
        for server in &self.servers {
            let role_status = &self.invariants.role_status[server.node];
            let zxid = server.process.as_ref().map(|process| process.storage.database.read().last_zxid());
            let sessions = server.process.as_ref().map(|process| process.storage.database.read().sessions().len());
            let (mode, epoch) = (role_status.mode.name(), role_status.epoch);
            let members = role_status.membership.as_ref().map(|known| (known.committed().zxid(), known.pending()));
            let (name, program) = (self.name(server.node), if self.is_apache(server.node) { " (Apache)" } else { "" });
            all.push(format!("{name}{program} {mode} {epoch} {zxid:?} {sessions:?} members {members:?}"));
        }
        for client in &self.clients {
            all.push(format!("{} served {} open {}", self.name(client.node), client.served, client.is_open()));
        }
        all.extend(
            (0..self.servers.len()).filter(|node| self.is_hung(*node)).map(|node| format!("{} hangs", self.name(node))),
        );
        all.push(format!("in force: {}", self.invariants.members.in_force.text().replace('\n', " ")));
        all.join(", ")
    }
}
