//! Bit rot: single bits flip in the files of members, which run or are down, or the end of a log reads as zeros. Nothing limits how
//! many members are damaged at once, so the ensemble may have to wait for an operator. No acknowledged write may be lost even then.

use std::io::BufRead;

use zkd_core::database::storage::disk::read_if_exists;
use zkd_core::database::storage::epochs::{EpochFile, read_epoch, write_epoch};
use zkd_core::database::storage::flushed_zxid::{FLUSHED_FILE, write_flushed};
use zkd_core::database::storage::last_logged::LAST_LOGGED_FILE;
use zkd_core::database::storage::log_files::list_logs;
use zkd_core::database::storage::recovery::RecoveryOptions;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::load::recover;
use zkd_core::replication::peer::{DatabaseLoader, Mode};
use zkd_core::replication::zab::EnsembleRecord;

use super::plan::{pick, sid};
use super::schedule::{Event, ms};
use super::server::Death;
use super::support::disk::SimDisk;
use super::support::executor::{OutputExecutor, Scrubbed};
use super::support::storage::remove_files;
use super::world::{Phase, World};

/// What has happened to the files of one machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rot {
    /// No bit has ever flipped.
    Never,
    /// A bit has flipped, and no scrub has found the files intact since.
    Fresh,
    /// Only files that a start does not need may be damaged, or `lastLoggedZxid`.
    Scrubbed,
}

impl World {
    /// Flips a bit, and perhaps ends the process before a scrub finds it.
    pub(crate) fn flip_bit(&mut self, node: usize) {
        let others_are_damaged = self.servers.iter().any(|server| server.rot == Rot::Fresh || server.is_lost);
        if self.plan.begins_standalone
            || !self.invariants.is_anchored()
            || self.servers[node].rot == Rot::Fresh
            || others_are_damaged && self.random.u32(0..8) > 0
        {
            return;
        }
        let disk = self.disk(node);
        let Some((dir, name)) = self.pick_file(&disk) else { return };
        let length = disk.flushed_length(dir, &name);
        if length == 0 {
            return;
        }
        // The end of a file is where damage looks like the trace of a crash.
        let from = if self.random.u32(0..3) == 0 { length.saturating_sub(60) } else { 0 };
        let at = self.random.usize(from..length);
        let is_last_log = list_logs(&*disk).is_ok_and(|logs| logs.last().is_some_and(|last| last.name == name));
        if is_last_log && self.random.u32(0..3) == 0 {
            return self.zero_log_end(node, &name, at);
        }
        // The epoch files have no checksum: another digit in them cannot be detected at a start.
        let bit = if name.ends_with("Epoch") { 6 } else { self.random.u32(0..8) };
        self.trace(|world| format!("bit {bit} of byte {at} flips in {name} of {}", world.name(node)));
        disk.flip(dir, &name, at, bit);
        self.servers[node].rot = Rot::Fresh;
        if self.servers[node].process.is_some() && self.random.bool() {
            let death = if self.random.bool() { Death::Kill } else { Death::PowerCut };
            self.die(node, death);
            if self.random.bool() {
                disk.risk_trouble(50, &mut self.random);
            }
        }
        self.scrub_later(node);
    }

    /// The disk loses blocks that it has flushed some time ago.
    fn zero_log_end(&mut self, node: usize, name: &str, at: usize) {
        self.die(node, Death::Kill);
        self.trace(|world| format!("{name} of {} reads as zeros from byte {at}", world.name(node)));
        let disk = self.disk(node);
        write_flushed(&*disk, self.invariants.durability.flushed_on(node)).expect("a disk that works");
        let _none_if_lost = disk.sync_file(Dir::Logs, FLUSHED_FILE).and_then(|()| disk.sync_dir(Dir::Logs));
        disk.zero_from(Dir::Logs, name, at);
        self.servers[node].rot = Rot::Fresh;
        self.scrub_later(node);
    }

    /// A member with damaged files may refuse to start: if it has repaired itself too often, and then the operator lifts that limit, or
    /// if its files say that the others have no quorum without it. If they have a leader nevertheless, the message tells the operator
    /// to resynchronise it.
    pub(crate) fn start_refused(&mut self, node: usize, error: &str) {
        let leader = self.invariants.leaders.newest().map(|(_, leader)| leader);
        let has_leader = leader.is_some_and(|leader| {
            self.servers[leader].process.is_some() && self.invariants.role_status[leader].mode == Mode::Leader
        });
        let server = &mut self.servers[node];
        let repairs = read_if_exists(&*server.disk, Dir::Snapshots, "repairHistory").ok().flatten().unwrap_or_default();
        let is_at_limit = repairs.lines().count() >= 5;
        let is_needed = !server.members.committed().is_quorum(|other| other != sid(node));
        assert!(
            server.rot != Rot::Never && (is_at_limit || is_needed),
            "[recovery] S{} does not start: {error}",
            node + 1
        );
        if is_at_limit {
            let _tried_again = server.disk.remove(Dir::Snapshots, "repairHistory");
        } else if has_leader {
            server.disk.cancel_trouble();
            remove_files(&server.disk, Dir::Snapshots, |name| name.starts_with("snapshot."));
            remove_files(&server.disk, Dir::Logs, |name| name.starts_with("log."));
            // `acceptedEpoch` rots only while both are equal, so the operator can restore it.
            match [EpochFile::Current, EpochFile::Accepted].map(|file| read_epoch(&*server.disk, file)) {
                [Err(_), _] => remove_files(&server.disk, Dir::Snapshots, |name| name == EpochFile::Current.name()),
                [Ok(Some(epoch)), Err(_)] => _ = write_epoch(&*server.disk, EpochFile::Accepted, epoch),
                _ => {}
            }
            server.autocreate = false;
        }
        server.is_lost = true;
    }

    fn pick_file(&mut self, disk: &SimDisk) -> Option<(Dir, String)> {
        let small = |name: &str| disk.size(Dir::Snapshots, name).is_ok().then(|| (Dir::Snapshots, name.to_owned()));
        let age = usize::from(self.random.u32(0..4) == 0);
        match self.random.u32(0..8) {
            0..4 => list_logs(disk).ok()?.into_iter().nth_back(age).map(|file| (Dir::Logs, file.name)),
            4..7 => list_snapshots(disk).ok()?.into_iter().nth(age).map(|file| (Dir::Snapshots, file.name)),
            _ => {
                let [current, accepted] = [EpochFile::Current, EpochFile::Accepted];
                // A promise that is in no other file would be lost, as with a lost disk.
                let is_joined = read_epoch(disk, current).ok()? == read_epoch(disk, accepted).ok()?;
                let epoch = if is_joined && disk.unflushed_names().is_empty() { accepted } else { current };
                let names = [EnsembleRecord::FILE, LAST_LOGGED_FILE, current.name(), epoch.name()];
                small(pick::<&str>(&mut self.random, &names))
            }
        }
    }

    fn scrub_later(&mut self, node: usize) {
        let at = self.now + self.random.u64(ms(self.plan.tick_ms)..ms(10 * self.plan.tick_ms));
        self.schedule.at(at, Event::Scrub { node });
    }

    /// Scrubs until the files are intact. Then a start must be able to load them.
    pub(crate) fn scrub_rotten(&mut self, node: usize) {
        if self.phase > Phase::Calm {
            return;
        }
        let idle = self.servers[node].process.as_ref().filter(|process| process.storage.file_queue.is_empty());
        let expected = idle.and_then(|process| process.program.zkd()?.expected_files());
        let Some(expected) = expected.filter(|_| !self.servers[node].paused) else { return self.scrub_later(node) };
        let disk = self.disk(node);
        let scrubbed = Scrubbed::of(&self.process(node).storage.files, &expected);
        self.trace(|world| format!("{} scrubs: {scrubbed:?}", world.name(node)));
        if scrubbed == Scrubbed::Intact {
            let options = RecoveryOptions { is_ensemble_member: true, ..RecoveryOptions::default() };
            let mut loader = DatabaseLoader::new(self.process(node).storage.files.config.tree, 0);
            if let Err(error) = recover(&disk.copy(), &options, &mut loader) {
                panic!("[scrub] {} finds its files intact, and could not start: {error}", self.name(node));
            }
            self.servers[node].rot = Rot::Scrubbed;
            return;
        }
        self.scrub_later(node);
        if let Some(output) = self.process(node).program.zkd_mut().and_then(|peer| scrubbed.mend(peer)) {
            self.carry_out(node, output);
        }
        self.plan_step(node);
    }
}
