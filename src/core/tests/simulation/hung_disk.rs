//! A disk that hangs for the whole phase of survival, for reads too. Its server stays connected to the survivors, and is often their
//! leader. They are a quorum without it, so they must keep committing writes.

use zkd_core::wire::ids::Zxid;

use super::schedule::{Event, Us, ms};
use super::support::environment::Work;
use super::world::World;

/// The survivors have to commit so many txns, which are enough to fill the backlog of the hung log.
const COMMITS_NEEDED: usize = 24;
/// Within so many ticks a client gives up on servers that do not respond, reaches a survivor, and writes.
const CLIENT_TICKS: u64 = 100;
/// How long before the disk hangs a follower is taken down.
pub(crate) const MAINTENANCE_TICKS: u64 = 15;

pub(crate) struct HungDisk {
    node: usize,
    /// The work that has not returned.
    stuck: Vec<(u32, Work)>,
    committed: Zxid,
    commits: usize,
}

impl World {
    /// Takes a follower down until the faults end, so that it needs the leader's log afterwards.
    pub(crate) fn begin_maintenance(&mut self) {
        let (node, leader) = (self.random.usize(0..self.plan.voters), self.invariants.leaders.newest());
        if leader.is_some_and(|(_, leader)| leader != node) {
            self.in_maintenance = Some(node);
            self.stop_one(node);
        }
    }

    /// Whether clients write although the run has enough txns.
    pub(crate) fn needs_writes(&self) -> bool {
        self.in_maintenance.is_some() || self.hung_disk.is_some()
    }

    /// The server whose disk is to hang: the leader, or any other.
    pub(crate) fn choose_hung_server(&mut self) -> Option<usize> {
        let (_, leader) = self.invariants.leaders.newest().filter(|_| self.plan.hangs_for_good)?;
        let node = if self.random.u32(0..4) > 0 { leader } else { self.random.usize(0..self.servers.len()) };
        // An Apache leader never gives way because of its disk.
        Some(node).filter(|node| self.servers[*node].process.is_some() && !self.is_apache(*node))
    }

    pub(crate) fn hang_disk(&mut self, node: usize) {
        self.trace(|world| format!("the disk of {} hangs for good", world.name(node)));
        self.revive(node);
        let committed = self.invariants.agreement.committed;
        self.hung_disk = Some(HungDisk { node, stuck: Vec::new(), committed, commits: 0 });
    }

    pub(crate) fn is_hung(&self, node: usize) -> bool {
        self.hung_disk.as_ref().is_some_and(|hung| hung.node == node)
    }

    /// Keeps work that needs a hung disk. Returns any other work.
    pub(crate) fn unless_hung(&mut self, node: usize, boot: u32, work: Work) -> Option<Work> {
        match self.hung_disk.as_mut().filter(|hung| hung.node == node) {
            Some(hung) if !matches!(work, Work::DatabaseStep(_)) => hung.stuck.push((boot, work)),
            Some(_) | None => return Some(work),
        }
        None
    }

    pub(crate) fn release_disk(&mut self, node: usize) {
        for (boot, work) in self.hung_disk.take_if(|hung| hung.node == node).into_iter().flat_map(|hung| hung.stuck) {
            self.schedule.at(self.now, Event::Work { node, boot, work });
        }
    }

    /// Whether the survivors have committed enough beside a hung disk, if there is one. Each commit restarts their time.
    pub(crate) fn have_survivors_written(&mut self) -> bool {
        let Some(hung) = &mut self.hung_disk else { return true };
        let committed = self.invariants.agreement.committed;
        if hung.commits < COMMITS_NEEDED && committed != hung.committed {
            hung.commits += self.invariants.lineage.between(hung.committed, committed).len();
            (hung.committed, self.phase_since) = (committed, self.now);
        }
        hung.commits >= COMMITS_NEEDED
    }

    /// How much longer the survivors may take beside a hung disk. A leader steps down after twice `syncLimit`, or 3 s if that is
    /// longer, and the time doubles if its disk has stalled shortly before (F3).
    pub(crate) fn hung_disk_allowance(&self) -> Us {
        let step_down_ms = (2 * u64::from(self.plan.timing.sync_limit) * self.plan.tick_ms).max(3000);
        self.hung_disk.as_ref().map_or(0, |_| ms(4 * step_down_ms + CLIENT_TICKS * self.plan.tick_ms))
    }
}
