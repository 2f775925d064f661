//! All members restart, and one has by mistake the directory of another ensemble, with other txns under the same zxids. Neither
//! history may get into the other. The operator corrects the mistake after a while.

use std::rc::Rc;

use zkd_core::database::storage::epochs::{EpochFile, read_epoch, write_epoch};
use zkd_core::replication::peer::Output;
use zkd_core::replication::zab::LoggedTxn;
use zkd_core::wire::ids::{Epoch, SessionId, Zxid};
use zkd_core::wire::proto::OPEN_ACL;
use zkd_core::wire::txn::{CreateKind, CreateTxn, LogEntry, Txn, TxnHeader};

use super::schedule::FaultEnd;
use super::server::Death;
use super::support::disk::SimDisk;
use super::support::storage::{remove_text_files, try_start};
use super::world::World;

fn foreign_txn(zxid: Zxid) -> LoggedTxn {
    let path = format!("/foreign-{zxid}").into();
    let create = CreateTxn { path, data: None, acl: OPEN_ACL, kind: CreateKind::Persistent, parent_cversion: -1 };
    let header = TxnHeader { session: SessionId::NONE, cxid: 0, zxid, time_ms: 0, op: create.op() };
    let mut body = Vec::new();
    LogEntry { header, txn: Txn::Create(create), digest: None }.encode(&mut body);
    (zxid, body.into())
}

fn foreign_disk(zxids: Vec<Zxid>, epoch: Epoch) -> Rc<SimDisk> {
    let mut storage = try_start(&SimDisk::default()).expect("a new disk");
    let disk = Rc::clone(&storage.files.disk);
    storage.log.append(zxids.into_iter().map(foreign_txn).collect());
    storage.log.close(&disk).expect("a new disk");
    for file in [EpochFile::Accepted, EpochFile::Current] {
        write_epoch(&*disk, file, epoch).expect("a new disk");
    }
    disk
}

fn accepted_epoch(disk: &SimDisk) -> Epoch {
    read_epoch(disk, EpochFile::Accepted).expect("an intact file").unwrap_or(0)
}

impl World {
    pub(crate) fn is_foreign(&self, node: usize) -> bool {
        self.servers[node].own_disk.is_some()
    }

    /// Whether the others have all that this server has, and will keep it. A server without data follows any leader.
    fn may_become_foreign(&self, node: usize) -> bool {
        let plan = &self.plan;
        let is_simple =
            !plan.reconfigures && plan.new_lines.is_none() && !plan.has_oracle && plan.older_peers.is_none();
        let keeps_data = plan.observer_writes && plan.weights.bit_rot == 0 && self.recovering.is_none();
        is_simple
            && keeps_data
            && self.invariants.is_anchored()
            && self.invariants.durability.flushed_on(node) > Zxid::ZERO
            && (0..self.servers.len()).all(|other| self.invariants.has_all_of(other, node))
    }

    pub(crate) fn give_foreign_directory(&mut self, node: usize) {
        if !self.may_become_foreign(node) {
            return;
        }
        let is_migration = self.random.u32(0..4) > 0;
        for other in 0..self.servers.len() {
            self.die(other, Death::Kill);
            if is_migration {
                remove_text_files(&self.servers[other].disk);
                self.locks.has_lost_record = true;
            }
        }
        let last = self.invariants.durability.flushed_on(node);
        let mut zxids = self.invariants.lineage.between(Zxid::ZERO, last);
        zxids.extend((1..4).map(|more| Zxid(last.0 + more)));
        zxids.truncate(zxids.len().saturating_sub(self.random.usize(0..7)).max(1));
        let server = &mut self.servers[node];
        let foreign = foreign_disk(zxids, accepted_epoch(&server.disk));
        server.own_disk = Some(std::mem::replace(&mut server.disk, foreign));
        self.recovering = Some(node);
        self.end_fault_later(FaultEnd::Foreign);
        self.trace(|world| format!("{} has a foreign directory", world.name(node)));
        (0..self.servers.len()).for_each(|other| self.start(other));
    }

    pub(crate) fn check_foreign_output(&self, node: usize, output: &Output) {
        let joins = match output {
            Output::RoleStatus(status) => status.epoch > 0,
            other => matches!(other, Output::Append(_) | Output::Truncate(_) | Output::WriteSnapshot(_)),
        };
        assert!(
            !joins,
            "[foreign history] {} has another ensemble's data, and goes on with {output:?}",
            self.name(node)
        );
    }

    /// The server gets its own directory back, with the promises that it has made meanwhile.
    pub(crate) fn return_own_directory(&mut self) {
        let Some(node) = (0..self.servers.len()).find(|node| self.is_foreign(*node)) else { return };
        self.die(node, Death::Kill);
        let server = &mut self.servers[node];
        let own = server.own_disk.take().expect("a foreign server");
        own.set_full(false);
        write_epoch(&*own, EpochFile::Accepted, accepted_epoch(&server.disk)).expect("a disk that works");
        server.disk = own;
    }
}
