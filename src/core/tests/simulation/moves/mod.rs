//! Several ensembles on one network, and an operator who moves, copies and edits them.
//!
//! Unlike the servers of a `World`, these hosts have addresses and configuration files, and any of them can have any ID and any
//! data. `operator.rs` draws the moves, `remedies.rs` does what refusals say, and `promises.rs` and `losses.rs` have the invariants.

mod certificates;
mod clients;
mod entries;
mod environment;
mod faults;
mod files;
mod host;
mod losses;
mod network;
mod operator;
mod plan;
mod promises;
mod remedies;
mod restores;
mod settings;
mod tools;

use std::collections::BTreeSet;

use zkd_core::time::{Instant, Now, WallTime};
use zkd_core::wire::ids::{Sid, Zxid};

use self::certificates::Certificates;
use self::entries::{Address, Entries};
use self::host::{Host, HostId};
use self::network::{Connection, Dial};
use self::plan::SitePlan;
use self::promises::{Ledger, Writes};
use self::settings::{LargeWrites, Settings};
use super::schedule::{Schedule, Us, ms};
use super::support::environment::{ConnId, Work};
use super::support::executor::OutputExecutor;

/// The wall clock at the beginning of a run, ms since the Unix epoch.
const WALL_MS: i64 = 1_700_000_000_000;
/// With more events than this, the run is in an endless loop.
const EVENTS_MAX: u64 = 3_000_000;

/// A future event. One with a `boot` is dropped if that process has ended.
enum Event {
    Step {
        host: HostId,
        boot: u32,
    },
    Work {
        host: HostId,
        boot: u32,
        work: Work,
    },
    Dialled(Dial),
    DialFailed(Dial),
    Bytes {
        conn: ConnId,
        to_end: usize,
        bytes: Vec<u8>,
    },
    /// One end learns that its connection is gone.
    Closed {
        conn: ConnId,
        end: usize,
        is_network_failure: bool,
    },
    /// The service manager starts a server again.
    Restart(HostId),
    /// It is a moment since a server learnt that `zxid` is committed, when its disk had had so many `errors`.
    Remembered {
        host: HostId,
        boot: u32,
        zxid: Zxid,
        errors: u32,
        /// The voters that had served with it before that txn.
        companions: BTreeSet<Sid>,
    },
    Write,
    Fault,
    Heal,
}

/// An ensemble as its operator thinks of it. Its hosts name it in [`Host::group`].
struct Group {
    /// The members that it should have.
    entries: Entries,
    /// `reconfigEnabled`.
    reconfigures: bool,
    settings: Settings,
    /// The acknowledged writes that it must have, as long as the operator keeps to the manual.
    owed: Writes,
}

/// What has happened in a run.
#[derive(Clone, Copy, Default)]
pub(crate) struct MoveCounts {
    pub(crate) moves: u64,
    /// How often the operator has done what a refusal says.
    pub(crate) commands: u64,
    /// Acknowledged writes.
    pub(crate) writes: u64,
}

/// The state of a run.
pub(crate) struct Site {
    plan: SitePlan,
    pub(crate) now: Us,
    random: fastrand::Rng,
    schedule: Schedule<Event>,
    hosts: Vec<Host>,
    groups: Vec<Group>,
    conns: Vec<Connection>,
    /// The hosts on one side of a partition.
    cut_off: BTreeSet<HostId>,
    last_address: Address,
    ledger: Ledger,
    large_writes: LargeWrites,
    /// There are no faults.
    is_calm: bool,
    /// Whether the present move keeps to the manual.
    is_careful: bool,
    /// Whether all moves so far have.
    is_in_order: bool,
    pub(crate) counts: MoveCounts,
    pub(crate) events: u64,
    /// A hash of all events so far: equal for equal runs.
    pub(crate) fingerprint: u64,
    tracing: bool,
}

impl Site {
    pub(crate) fn new(seed: u64, tracing: bool) -> Self {
        let mut random = fastrand::Rng::with_seed(seed.rotate_left(32) ^ 0x6d6f_7665);
        Self {
            plan: SitePlan::draw(&mut random, Certificates::of_seed(seed)),
            now: 0,
            random,
            schedule: Schedule::default(),
            hosts: Vec::new(),
            groups: Vec::new(),
            conns: Vec::new(),
            cut_off: BTreeSet::new(),
            last_address: Address(0),
            ledger: Ledger::default(),
            large_writes: LargeWrites::default(),
            is_calm: true,
            is_careful: true,
            is_in_order: true,
            counts: MoveCounts::default(),
            events: 0,
            fingerprint: seed,
            tracing,
        }
    }

    /// Panics if a promise is broken.
    pub(crate) fn run(&mut self) {
        self.trace(|site| format!("{:?}", site.plan));
        self.schedule.at(0, Event::Write);
        self.schedule.at(0, Event::Fault);
        self.found_ensembles();
        for _ in 0..self.plan.moves {
            self.make_move();
        }
        if !self.is_in_order {
            self.restore_order();
        }
    }

    /// Lets time pass.
    fn pass(&mut self, time: Us) {
        let until = self.now + time;
        while let Some((at, event)) = self.schedule.pop_until(until) {
            self.now = at;
            self.events += 1;
            self.fingerprint = (self.fingerprint ^ at).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23);
            assert!(self.events < EVENTS_MAX, "[liveness] {EVENTS_MAX} events, and no end");
            self.handle(event);
        }
        self.now = until;
    }

    /// Lets at most `time` pass. Returns whether the condition holds.
    fn wait_until(&mut self, time: Us, holds: impl Fn(&Self) -> bool) -> bool {
        let until = self.now + time;
        while !holds(self) && self.now < until {
            self.pass(ms(100));
        }
        holds(self)
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Step { host, boot } if self.runs(host, boot) => self.step(host),
            Event::Work { host, boot, work } if self.runs(host, boot) => self.finish(host, work),
            Event::Dialled(dial) if self.runs(dial.from, dial.boot) => self.dialled(dial),
            Event::DialFailed(dial) if self.runs(dial.from, dial.boot) => self.dial_failed(dial),
            Event::Step { .. } | Event::Work { .. } | Event::Dialled(_) | Event::DialFailed(_) => {}
            Event::Bytes { conn, to_end, bytes } => self.bytes_arrive(conn, to_end, &bytes),
            Event::Closed { conn, end, is_network_failure } => self.closed(conn, end, is_network_failure),
            Event::Restart(host) if self.hosts[host].should_run => self.start(host),
            Event::Restart(_) => {}
            Event::Remembered { host, boot, zxid, errors, companions } => {
                // The record names only txns in the server's own log, and this one may still wait for space.
                let is_logged = self.runs(host, boot) && !self.process(host).storage.log_full;
                if is_logged && self.hosts[host].volume.disk.errors() == errors {
                    self.hosts[host].volume.descent.remembers_committed = zxid;
                    self.hosts[host].volume.descent.past.companions.extend(companions);
                    self.note_voters(host);
                }
            }
            Event::Write => self.write_somewhere(),
            Event::Fault => self.fault(),
            Event::Heal => self.heal(),
        }
    }

    fn after(&mut self, time: Us, event: Event) {
        self.schedule.at(self.now + time, event);
    }

    fn clock(&self) -> Now {
        let millis = self.now / 1000;
        Now {
            instant: Instant::from_millis(millis + 1000),
            wall: WallTime::from_unix_millis(WALL_MS + millis.cast_signed()),
        }
    }

    /// True in one of so many cases.
    fn one_in(&mut self, cases: u32) -> bool {
        self.random.u32(..cases) == 0
    }

    fn name(&self, host: HostId) -> String {
        format!("{}/{}", self.hosts[host].address, self.hosts[host].id.0)
    }

    fn trace(&self, line: impl FnOnce(&Self) -> String) {
        if self.tracing {
            println!("{:>9.3} {}", self.now as f64 / 1e6, line(self));
        }
    }
}
