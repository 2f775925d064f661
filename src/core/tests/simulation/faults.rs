//! Faults: one at a time, at random times, and chosen by the weights of the plan.

use zkd_core::replication::zab::Membership;

use super::network::ConnectionKind;
use super::plan::{pick, sid};
use super::requests::{ANCHOR, EPHEMERAL, Request, SEQUENTIAL};
use super::schedule::{Event, FaultEnd, Us, ms};
use super::server::Death;
use super::support::environment::{ConnId, Environment, LEARNER_END};
use super::world::{Phase, World};

/// The kinds of faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Kill,
    PowerOff,
    Stop,
    Pause,
    Partition,
    Cut,
    Slow,
    Clock,
    Stall,
    Full,
    FailedFlush,
    Fuse,
    CrashAmidOutputs,
    Client,
    AllDown,
    Disk,
    Depose,
    BitRot,
    Abandon,
    Flap,
    Foreign,
    Migrate,
    Freeze,
    Lag,
    Visit,
    WrongTree,
}

impl World {
    /// Causes one fault, and schedules the next one.
    pub(crate) fn fault(&mut self) {
        if self.phase != Phase::Faults {
            return;
        }
        let pause = self.random.u64(0..self.plan.fault_every * 2);
        self.schedule.at(self.now + pause + 1, Event::Fault);
        let Some(fault) = self.draw_fault() else { return };
        self.trace(|_| format!("-- {fault:?}"));
        self.add_to_fingerprint(99, fault as u64);
        match fault {
            Fault::Kill => self.kill(Death::Kill),
            Fault::PowerOff => self.kill(Death::PowerCut),
            Fault::Stop => self.stop(),
            Fault::Pause => self.pause(),
            Fault::Partition => self.partition(),
            Fault::Depose => self.depose(),
            Fault::Cut if self.plan.commits_early && self.random.bool() => self.prepare_loss_of_acks(),
            Fault::Cut => self.break_connection(),
            Fault::Slow => self.slow_down(),
            Fault::Clock => {
                let node = self.pick_server();
                self.servers[node].wall_offset_ms += self.random.i64(-100_000..100_000);
            }
            Fault::Stall => {
                let node = self.pick_server();
                self.servers[node].stalled = true;
                self.end_fault_later(FaultEnd::Stall(node));
            }
            Fault::Full => {
                let node = self.pick_server();
                self.servers[node].disk.set_full(true);
                self.end_fault_later(FaultEnd::Full(node));
            }
            Fault::FailedFlush => {
                let node = self.pick_server();
                self.servers[node].fails_flush = self.servers[node].process.is_some();
            }
            Fault::Fuse => {
                let node = self.pick_server();
                self.servers[node].disk.risk_trouble(30, &mut self.random);
                self.end_fault_later(FaultEnd::Full(node));
            }
            Fault::CrashAmidOutputs => {
                let node = self.pick_server();
                self.servers[node].outputs_until_crash = Some(self.random.u32(0..60));
            }
            Fault::Client => {
                let client = self.random.usize(0..self.clients.len());
                self.client_dies(client);
            }
            Fault::Disk => {
                let node = self.pick_server();
                self.lose_files(node);
            }
            Fault::BitRot => {
                let node = self.pick_server();
                self.flip_bit(node);
            }
            Fault::Abandon => self.abandon_write(),
            Fault::Flap => {
                let client = self.random.usize(0..self.clients.len());
                self.vanish(client);
                self.client_dies(client);
                self.flap(self.clients[client].server, 20);
            }
            Fault::Foreign => {
                let node = self.pick_server();
                self.give_foreign_directory(node);
            }
            Fault::Migrate => {
                let node = self.pick_server();
                self.migrate(node);
            }
            Fault::Freeze => self.freeze_leader(),
            Fault::Lag => {
                let node = self.random.usize(..self.servers.len());
                self.begin_lag(node);
            }
            Fault::Visit => self.visit(),
            Fault::WrongTree => {
                let node = self.pick_server();
                self.plant_wrong_tree(node);
            }
            Fault::AllDown => {
                for node in 0..self.servers.len() {
                    if self.servers[node].process.is_some() {
                        self.die(node, Death::PowerCut);
                    }
                }
            }
        }
        self.note_delays();
    }

    /// A client sends writes, and moves without its server noticing, which may be cut off for a moment. Or the client stays, and the
    /// server is cut off for longer.
    fn abandon_write(&mut self) {
        let client = self.random.usize(0..self.clients.len());
        let (node, servers) = (self.clients[client].server, self.servers.len());
        let stays = self.random.u32(0..4) < if self.plan.has_members_without_leases() { 3 } else { 1 };
        let at = self.now + self.random.u64(0..ms(self.plan.tick_ms * if stays { 24 } else { 4 }));
        if stays {
            self.clients[client].idles_until = at;
        } else {
            self.send_pipeline(client);
            self.vanish(client);
        }
        if stays || self.random.u32(0..4) > 0 {
            self.block(|from, to| from < servers && to < servers && (from == node || to == node));
            self.schedule.at(at, Event::Flap { node, left: 0 });
            self.schedule.at(at, Event::FaultEnds(FaultEnd::Partition));
        }
    }

    /// A client writes, and the next early commit meets [`Self::lose_acks_if_due`].
    fn prepare_loss_of_acks(&mut self) {
        let client = self.random.usize(0..self.clients.len());
        self.send_pipeline(client);
        self.is_loss_of_acks_due = true;
    }

    /// If this follower has committed more than its leader, its connection breaks, and the ACKs of the others are held back.
    /// That state lasts half a round trip, so a fault at a random time would hardly ever meet it.
    pub(crate) fn lose_acks_if_due(&mut self, node: usize) {
        if !self.is_loss_of_acks_due || self.phase != Phase::Faults {
            return;
        }
        let Some((_, leader)) = self.invariants.leaders.newest() else { return };
        if !self.invariants.has_committed_more(node, leader) {
            return;
        }
        self.is_loss_of_acks_due = false;
        self.trace(|world| format!("-- the ACK of {} is lost", world.name(node)));
        self.flap(node, 0);
        let servers = self.servers.len();
        self.block(|from, to| from < servers && from != node && to == leader);
        self.end_fault_later(FaultEnd::Partition);
        self.note_delays();
    }

    /// Disturbs the first requests of a connection, whose xids may be those of the connection before.
    pub(crate) fn disturb_connection(&mut self, client: usize, conn: ConnId) {
        let (node, soon) = (self.clients[client].server, self.now + self.plan.latency * self.random.u64(2..6));
        if self.invariants.model.is_local(self.clients[client].session()) && self.invariants.anchor().is_some() {
            let create = |path: &str, flags| Request::Create { path: path.to_owned(), data: String::new(), flags };
            self.send_requests(client, conn, vec![create("/s-", SEQUENTIAL), create(ANCHOR, EPHEMERAL)]);
            return self.schedule.at(soon, Event::Flap { node, left: 0 });
        }
        // A lock recipe looks at once for the outcome of its writes.
        match self.random.u32(0..12) {
            0..4 => self.send_requests(client, conn, vec![Request::Sync]),
            4..9 => self.send_pipeline(client),
            9 if self.plan.observers > 0 && self.plan.disk_hangs == 0 => {
                self.send_pipeline(client);
                self.vanish(client);
                for node in 0..self.plan.voters {
                    self.servers[node].stalled = true;
                    self.schedule.at(soon, Event::FaultEnds(FaultEnd::Stall(node)));
                }
            }
            _ => {}
        }
    }

    /// Breaks a learner's connection to its leader.
    pub(crate) fn flap(&mut self, node: usize, left: u32) {
        if self.phase != Phase::Faults {
            return;
        }
        for (conn, end) in self.network.ends_of(node, self.boot_of(node)) {
            if end == LEARNER_END && matches!(self.network.conns[conn].kind, ConnectionKind::Quorum(..)) {
                self.cut(conn);
            }
        }
        if let Some(left) = left.checked_sub(1) {
            self.schedule.at(self.now + ms(self.plan.tick_ms * self.random.u64(1..4)), Event::Flap { node, left });
        }
    }

    fn draw_fault(&mut self) -> Option<Fault> {
        let weights = &self.plan.weights;
        let table = [
            (weights.kill, Fault::Kill),
            (weights.power_off, Fault::PowerOff),
            (weights.stop, Fault::Stop),
            (weights.pause, Fault::Pause),
            (weights.partition, Fault::Partition),
            (weights.cut, Fault::Cut),
            (weights.slow, Fault::Slow),
            (weights.clock, Fault::Clock),
            (weights.stall, Fault::Stall),
            (weights.full, Fault::Full),
            (weights.failed_flush, Fault::FailedFlush),
            (weights.fuse, Fault::Fuse),
            (weights.crash_amid_outputs, Fault::CrashAmidOutputs),
            (weights.client, Fault::Client),
            (weights.all_down, Fault::AllDown),
            (weights.disk, Fault::Disk),
            (weights.depose, Fault::Depose),
            (weights.bit_rot, Fault::BitRot),
            (weights.abandon, Fault::Abandon),
            (weights.flap, Fault::Flap),
            (weights.foreign, Fault::Foreign),
            (weights.migrate, Fault::Migrate),
            (weights.freeze, Fault::Freeze),
            (weights.visit, Fault::Visit),
            (if self.wrong_tree.is_planted { 0 } else { weights.wrong_tree }, Fault::WrongTree),
            (weights.lag, Fault::Lag),
        ];
        let total: u32 = table.iter().map(|(weight, _)| weight).sum();
        if total == 0 {
            return None;
        }
        let mut at = self.random.u32(0..total);
        table.into_iter().find_map(|(weight, fault)| {
            let hit = at < weight;
            at = at.saturating_sub(weight);
            hit.then_some(fault)
        })
    }

    fn lasts(&mut self) -> Us {
        self.random.u64(ms(1)..self.plan.fault_lasts.max(ms(2)) * 2)
    }

    pub(crate) fn end_fault_later(&mut self, end: FaultEnd) {
        let at = self.now + self.lasts();
        self.schedule.at(at, Event::FaultEnds(end));
    }

    /// Picks a server: the leader more often than the others.
    fn pick_server(&mut self) -> usize {
        let leader = self.invariants.leaders.newest().map(|(_, node)| node);
        match leader {
            Some(leader) if self.random.u32(0..100) < self.plan.aim_at_leader => leader,
            Some(_) | None => self.random.usize(0..self.servers.len()),
        }
    }

    fn kill(&mut self, death: Death) {
        let node = self.pick_server();
        if self.servers[node].process.is_some() {
            self.die(node, death);
        }
    }

    fn stop(&mut self) {
        let node = self.pick_server();
        self.stop_one(node);
    }

    pub(crate) fn stop_one(&mut self, node: usize) {
        if self.servers[node].process.is_some() && !self.servers[node].paused {
            self.trace(|world| format!("an operator stops {}", world.name(node)));
            self.process(node).stopping = true;
            self.give(node, zkd_core::replication::peer::Input::Stop);
        }
    }

    /// An operator changes the server lines in the configuration of one server, and restarts it.
    pub(crate) fn new_lines(&mut self, node: usize) {
        let Some(lines) = self.plan.new_lines.clone().filter(|_| self.phase == Phase::Faults) else { return };
        if !self.is_ready_for_new_lines(node) {
            self.schedule.at(self.now + self.plan.fault_every, Event::NewLines { node });
            return;
        }
        if node >= self.plan.voters + self.plan.observers {
            return self.start(node);
        }
        self.servers[node].is_standalone = false;
        // zkd does not start with lines that lack its own, so a removed server restarts with the old ones.
        if lines.server(sid(node)).is_some() {
            self.trace(|world| format!("-- {} has new server lines", world.name(node)));
            self.servers[node].members = Membership::settled(lines);
        }
        // A paused process would not react to SIGTERM, and would go on with the old lines.
        let is_killed = self.plan.begins_standalone || self.servers[node].paused;
        if self.servers[node].process.is_some() && (is_killed || self.random.u32(0..3) == 0) {
            self.die(node, Death::Kill);
        } else {
            self.stop_one(node);
        }
    }

    /// The operator waits until the members serve, as docs/operator-guide/membership.md says. One that has never served would not know the old
    /// voters, and new ones that wait for data would be missing from the new quorum.
    fn is_ready_for_new_lines(&self, node: usize) -> bool {
        if self.plan.begins_standalone {
            return self.invariants.anchor().is_some();
        }
        let spares = self.plan.voters + self.plan.observers..self.plan.servers();
        let mut awaited = spares.filter(|_| self.plan.spares_wait_for_data()).chain([node]);
        awaited.all(|node| self.invariants.has_served(node))
    }

    fn pause(&mut self) {
        let node = self.pick_server();
        if self.servers[node].process.is_some() && !self.servers[node].paused {
            let at = self.now + self.lasts();
            self.pause_until(node, at);
        }
    }

    pub(crate) fn pause_until(&mut self, node: usize, at: Us) {
        if self.servers[node].process.is_some() && !self.servers[node].paused {
            self.trace(|world| format!("{} pauses", world.name(node)));
            self.servers[node].paused = true;
            self.schedule.at(at, Event::Resume { node });
        }
    }

    fn partition(&mut self) {
        let nodes = self.servers.len() + self.clients.len();
        let servers = self.servers.len();
        match self.random.u32(0..5) {
            // A partition into two sides.
            0 | 1 => {
                let sides: Vec<bool> = (0..nodes).map(|_| self.random.bool()).collect();
                self.block(|from, to| sides[from] != sides[to]);
            }
            // One server is isolated, perhaps in one direction only.
            2 => {
                let (node, way) = (self.pick_server(), self.random.u32(0..3));
                self.block(|from, to| (from == node && way != 1) || (to == node && way != 2));
            }
            // Two sides, and one server that is connected to both.
            3 => {
                let bridge = self.random.usize(0..servers);
                let sides: Vec<bool> = (0..nodes).map(|_| self.random.bool()).collect();
                self.block(|from, to| from != bridge && to != bridge && sides[from] != sides[to]);
            }
            // Single connections, each in one direction.
            _ => {
                let bad: Vec<(usize, usize)> =
                    (0..3).map(|_| (self.random.usize(0..servers), self.random.usize(0..nodes))).collect();
                self.block(|from, to| bad.contains(&(from, to)));
            }
        }
        self.end_fault_later(FaultEnd::Partition);
    }

    /// Cuts the leader off from the other servers, but not from its clients. Only the learners' connections are reset, so they can elect
    /// another leader long before this one notices.
    pub(crate) fn depose(&mut self) {
        let Some((_, leader)) = self.invariants.leaders.newest() else { return };
        let servers = self.servers.len();
        self.block(|from, to| from < servers && to < servers && (from == leader || to == leader));
        for (conn, end) in self.network.ends_of(leader, self.boot_of(leader)) {
            if matches!(self.network.conns[conn].kind, ConnectionKind::Quorum(..)) {
                self.reset(conn, 1 - end);
            }
        }
        self.end_fault_later(FaultEnd::Partition);
    }

    pub(crate) fn block(&mut self, is_blocked: impl Fn(usize, usize) -> bool) {
        let nodes = self.servers.len() + self.clients.len();
        for from in 0..nodes {
            for to in (0..nodes).filter(|to| *to != from && is_blocked(from, *to)) {
                self.network.block(from, to);
            }
        }
    }

    fn break_connection(&mut self) {
        let open = |(id, conn): (usize, &super::network::Connection)| {
            (conn.ends[0].open && conn.ends[1].open).then_some((id, conn.kind == ConnectionKind::Client))
        };
        let conns: Vec<_> = self.network.conns.iter().enumerate().filter_map(open).collect();
        if !conns.is_empty() {
            let (conn, _) = *pick(&mut self.random, &conns);
            self.trace(|_| format!("connection {conn} breaks"));
            self.cut(conn);
        }
    }

    fn slow_down(&mut self) {
        let nodes = self.servers.len() + self.clients.len();
        let node = self.pick_server();
        for other in 0..nodes {
            let by = self.random.u64(0..ms(self.plan.tick_ms * 2));
            if self.random.bool() {
                self.network.slow_down(node, other, by);
            }
            if self.random.bool() {
                self.network.slow_down(other, node, by);
            }
        }
        self.end_fault_later(FaultEnd::Slow);
    }
}
