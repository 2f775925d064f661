//! Ensembles in which some members run Apache, and an operator who migrates members to zkd and back on the same disk.

use zkd_core::database::storage::disk::read_if_exists;
use zkd_core::database::storage::flushed_zxid::create_flushed;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::time::Millis;

use super::plan::{Plan, Timing};
use super::schedule::ms;
use super::server::Death;
use super::support::disk::SimDisk;
use super::world::World;

/// Parts of the names of the files that Apache uses too, or that no server reads.
const STAYING: [&str; 7] =
    ["snapshot.", "log.", "currentEpoch", "acceptedEpoch", "damaged.", "truncated.", "discarded."];

type ZkdFiles = Vec<(Dir, String, Vec<u8>)>;

/// Which program is installed on a machine.
#[derive(Default)]
pub(crate) struct Installation {
    /// The next process runs Apache.
    wants_apache: bool,
    /// Apache has not started since its machine lost power. No record tells zkd how much of that log was flushed, so it may take a
    /// hole for damage (docs/reference/files.md).
    pub(crate) has_lost_power: bool,
    /// Set from a start of Apache until the next start of zkd: zkd's own files as zkd has left them. Apache neither reads nor
    /// updates them, but the simulated storage would.
    zkd_files: Option<ZkdFiles>,
}

impl Installation {
    pub(crate) fn new(plan: &Plan, node: usize) -> Self {
        Self { wants_apache: plan.apache_nodes.is_some_and(|nodes| nodes >> node & 1 == 1), ..Self::default() }
    }

    /// Whether the last process that was started runs Apache.
    pub(crate) const fn is_apache(&self) -> bool {
        self.zkd_files.is_some()
    }

    /// Completes a migration before a process starts.
    pub(crate) fn prepare_start(&mut self, disk: &SimDisk) {
        if self.wants_apache == self.is_apache() {
            return;
        }
        disk.cancel_trouble();
        disk.set_full(false);
        let taken = take_zkd_files(disk);
        for (dir, name, bytes) in
            std::mem::replace(&mut self.zkd_files, self.wants_apache.then_some(taken)).unwrap_or_default()
        {
            disk.replace(dir, &name, &mut |out| out.write_all(&bytes)).expect("a disk that works");
        }
        // The model borrows zkd's recovery. With this file, that ends the log at a hole, as Apache's does.
        if self.wants_apache {
            create_flushed(disk).expect("a disk that works");
        }
    }
}

pub(crate) fn take_zkd_files(disk: &SimDisk) -> ZkdFiles {
    let mut files = Vec::new();
    for dir in [Dir::Snapshots, Dir::Logs] {
        let names = disk.names(dir).expect("a disk that works");
        for name in names.into_iter().filter(|name| !STAYING.iter().any(|part| name.contains(part))) {
            let bytes = read_if_exists(disk, dir, &name).expect("a disk that works").unwrap_or_default();
            disk.remove(dir, &name).and_then(|()| disk.sync_dir(dir)).expect("a disk that works");
            files.push((dir, name, bytes));
        }
    }
    files
}

impl Plan {
    /// Makes some members Apache servers, and leaves out what their model lacks.
    pub(crate) fn add_apache_members(&mut self, random: &mut fastrand::Rng) {
        self.apache_nodes = Some(if random.bool() { 1 << random.usize(..self.servers()) } else { random.u16(..) });
        self.weights.migrate = if random.u32(0..3) > 0 { random.u32(1..=12) } else { 0 };
        if random.u32(0..3) == 0 {
            self.weights.visit = random.u32(2..=12);
            self.fault_every = self.fault_every.div_ceil(2);
            self.force_snapshot |= random.u32(0..3) == 0;
        } else {
            self.weights.freeze = random.u32(0..=8);
        }
        (self.weights.full, self.weights.disk, self.weights.foreign) = (0, 0, 0);
        (self.local_sessions, self.read_only_mode, self.slows_down) = (false, false, false);
        (self.observer_masters, self.observer_writes) = (false, true);
        // Apache matches a txn with a request by session and cxid alone.
        self.client_plans.iter_mut().for_each(|client| client.restarts_xids = false);
        // Apache's timeouts do not adapt: they have to allow for a handshake, a PING, and the round trips of an election.
        let Timing { init_limit, sync_limit, election, .. } = &mut self.timing;
        (*init_limit, *sync_limit) = ((*init_limit).max(3), (*sync_limit).max(if random.bool() { 2 } else { 8 }));
        election.finalize_wait = election.finalize_wait.max(Millis(self.latency * 6 / 1000));
        // Otherwise a leader gives up before its followers have decided, even among Apache servers alone.
        *init_limit = (*init_limit).max(u32::try_from(2 * election.finalize_wait.0 / self.tick_ms).unwrap_or(u32::MAX));
        election.resend_min = election.finalize_wait;
        election.resend_max = election.resend_max.max(election.finalize_wait);
    }
}

impl World {
    pub(crate) fn is_apache(&self, node: usize) -> bool {
        self.servers[node].installation.is_apache()
    }

    /// The leader stands still for about `syncLimit`, while the clients only ping, as the holders of locks do. Its zkd learners
    /// leave it long before its Apache learners.
    pub(crate) fn freeze_leader(&mut self) {
        let Some((_, leader)) = self.invariants.leaders.newest() else { return };
        let limit = ms(self.plan.tick_ms) * u64::from(self.plan.timing.sync_limit);
        let until = self.now + self.random.u64(limit / 2..limit * 2);
        self.clients.iter_mut().for_each(|client| client.idles_until = until);
        self.pause_until(leader, until);
    }

    /// Installs the other program on a machine, and restarts its server. Data without marks need a znode in common (D3).
    pub(crate) fn migrate(&mut self, node: usize) {
        if !self.invariants.is_anchored() {
            return;
        }
        self.trace(|world| format!("{} is migrated", world.name(node)));
        self.servers[node].installation.wants_apache ^= true;
        if self.servers[node].process.is_some() && self.random.u32(0..4) == 0 {
            self.die(node, Death::Kill);
        } else {
            self.stop_one(node);
        }
    }
}
