//! Faults that make a server forget what it has flushed, within the assumptions of docs/internals/replication.md. Beyond them writes can be
//! lost; the exhaustive search checks what zkd does then.

use std::rc::Rc;

use zkd_core::database::storage::disk::write_text;
use zkd_core::database::storage::epochs::{EpochFile, read_epoch};
use zkd_core::database::storage::last_logged::write_last_logged;
use zkd_core::database::storage::remains::Remains;

use super::bit_rot::Rot;
use super::plan::{node as node_of, sid};
use super::server::Death;
use super::support::storage::{remove_logs, remove_text_files};
use super::world::World;

/// What happens to the files of a server while it is down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Loss {
    /// `dataLogDir` is empty, and the server notices that.
    Log,
    /// Both directories are empty. With `db.autocreate=false` the server does not take that for a new database.
    Disk { autocreate: bool },
    /// The directories are replaced by an earlier copy.
    OldDisk,
    /// Only Apache's files are left.
    TextFiles,
}

impl World {
    /// A server may have accepted the epoch of one that never came to lead. A leader does not step down for one that is no member,
    /// so that cannot follow. Its log tells the operator to resynchronise it.
    pub(crate) fn resynchronise_strangers_with_a_later_epoch(&mut self) {
        let Some((epoch, leader)) = self.invariants.leaders.newest() else { return };
        // With `leaderServes=no`, a leader never serves.
        let is_leading = self.invariants.role_status[leader].epoch == epoch;
        for node in 0..self.servers.len() {
            if self.servers[leader].members.server(sid(node)).is_some() || self.servers[node].process.is_none() {
                continue;
            }
            let accepted = read_epoch(&*self.servers[node].disk, EpochFile::Accepted).ok().flatten();
            if accepted.is_none_or(|accepted| accepted <= epoch) || !is_leading {
                continue;
            }
            self.trace(|world| format!("an operator resynchronises {}", world.name(node)));
            self.die(node, Death::Kill);
            self.remove_files(node, Loss::Disk { autocreate: false });
        }
    }

    /// Without marks, a member needs a znode in common with its leader (D3). If damage has left it only txns from before the anchor,
    /// it may have none, and refuses to follow. The operator then resynchronises it.
    pub(crate) fn resynchronise_members_without_anchor(&mut self) {
        let (Some((_, leader)), Some(anchor)) = (self.invariants.leaders.newest(), self.invariants.anchor()) else {
            return;
        };
        for node in 0..self.servers.len() {
            let reason = self.invariants.role_status[node].no_service.as_ref();
            let refuses =
                self.servers[node].process.is_some() && reason.is_some_and(|text| text.contains("diverged histories"));
            let lacks_marks = self.plan.is_older(node) || self.plan.is_older(leader);
            if !refuses || !lacks_marks || !self.servers[node].is_lost {
                continue;
            }
            if Remains::read(&*self.servers[node].disk, 1 << 20).is_ok_and(|remains| remains.last < anchor) {
                self.trace(|world| format!("an operator resynchronises {}", world.name(node)));
                self.die(node, Death::Kill);
                self.remove_files(node, Loss::Disk { autocreate: false });
            }
        }
    }

    /// An observer has made a promise to a candidate that failed before any voter had stored that epoch. Crashes alone hit that
    /// moment too seldom.
    fn raise_promise(&mut self, node: usize) {
        // A server makes a promise only after its start has recorded any damage.
        if self.servers[node].rot == Rot::Fresh {
            return;
        }
        let disk = &*self.servers[node].disk;
        let Ok(Some(accepted)) = read_epoch(disk, EpochFile::Accepted) else { return };
        let later = accepted + self.random.i32(1..8);
        self.trace(|world| format!("{} has accepted the epoch {later}", world.name(node)));
        let _disk_is_full = write_text(disk, EpochFile::Accepted.name(), &later.to_string());
    }

    /// Stops a server, and removes or replaces files. Only one server at a time recovers from that.
    pub(crate) fn lose_files(&mut self, node: usize) {
        let server = &self.servers[node];
        if self.recovering.is_some() || server.is_lost || server.is_standalone || !self.invariants.is_anchored() {
            return;
        }
        let loss = match self.random.u32(0..6) {
            0 => Loss::Log,
            1 => Loss::Disk { autocreate: self.random.bool() },
            2 => Loss::TextFiles,
            _ => Loss::OldDisk,
        };
        if self.servers[node].process.is_some() {
            self.die(node, Death::PowerCut);
        }
        if loss == Loss::OldDisk && self.servers[node].old_disk.is_none() {
            // An Apache leader does not step down for such an observer.
            if self.invariants.members.in_force.is_observer(sid(node)) && !self.plan.has_members_without_leases() {
                self.raise_promise(node);
            }
            let server = &mut self.servers[node];
            server.old_disk = Some(server.disk.copy());
            return;
        }
        if !self.is_tolerated(node, loss) {
            return;
        }
        self.remove_files(node, loss);
    }

    fn remove_files(&mut self, node: usize, loss: Loss) {
        self.trace(|world| format!("{} loses files: {loss:?}", world.name(node)));
        self.recovering = Some(node);
        let server = &mut self.servers[node];
        server.disk.set_full(false);
        server.disk.cancel_trouble();
        match loss {
            Loss::Log => {
                write_last_logged(&*server.disk, self.invariants.durability.flushed_on(node), "")
                    .expect("a disk that works");
                remove_logs(&server.disk);
                server.is_lost = true;
            }
            Loss::Disk { autocreate } => {
                server.disk = Rc::default();
                (server.autocreate, server.is_lost) = (autocreate, !autocreate);
            }
            Loss::OldDisk => server.disk = Rc::new(server.old_disk.take().expect("a copy")),
            Loss::TextFiles => {
                remove_text_files(&server.disk);
                self.locks.has_lost_record = true;
                // Without the record, nothing may show which members came before a proposal. Then the files count as edited.
                self.invariants.members.are_files_outdated |= server.members.proposed().is_some();
                return;
            }
        }
        self.invariants.lost_files(node, loss != Loss::Log);
    }

    /// Whether zkd promises to lose nothing and to find a leader after this loss.
    fn is_tolerated(&self, node: usize, loss: Loss) -> bool {
        let mut configurations = self.configurations_of(0..self.servers.len());
        configurations.extend(self.plan.new_lines.clone());
        let is_other = |other| other != sid(node) && self.can_vote(node_of(other));
        let has_quorum = configurations.iter().all(|members| members.is_quorum(is_other));
        let mut others =
            configurations.iter().flat_map(|members| members.voters()).map(node_of).filter(|other| *other != node);
        match loss {
            // `ensembleRecord` is what makes a change of the static configuration safe, and only `flushedZxid` shows a zeroed log.
            Loss::TextFiles => self.plan.new_lines.is_none() && self.servers[node].rot != Rot::Fresh,
            // What a standalone server has committed is on its disk alone, until the others have copied it.
            Loss::Log if !self.plan.begins_standalone => has_quorum,
            // The server cannot tell what it has promised, or acknowledged. So all others must know it.
            Loss::Log | Loss::Disk { .. } | Loss::OldDisk => {
                has_quorum && others.all(|other| self.invariants.has_all_of(other, node))
            }
        }
    }
}
