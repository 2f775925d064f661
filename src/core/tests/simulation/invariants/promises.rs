//! A server that has promised to follow no leader of an earlier epoch keeps this promise after a crash. It also
//! remembers the last epoch that it joined, and joins an epoch only with the history of its leader on disk (zab.md 3
//! and 5, storage.md 1.1; ZOOKEEPER-4643, -335).

use zkd_core::database::storage::epochs::{EpochFile, Epochs};
use zkd_core::replication::zab::{Packet, Recipient};
use zkd_core::wire::ids::{Epoch, Zxid};

use super::lineage::Lineage;

/// The epochs that each server has promised and joined.
pub(crate) struct Promises {
    accepted: Vec<Epoch>,
    joined: Vec<Epoch>,
    /// The epoch in the last LEADERINFO that the server received.
    invited: Vec<Epoch>,
}

impl Promises {
    pub(super) fn new(servers: usize) -> Self {
        let zero = vec![0; servers];
        Self { accepted: zero.clone(), joined: zero.clone(), invited: zero }
    }

    /// A server starts with these epochs. Without its database it has joined none.
    pub(super) fn started(&mut self, node: usize, epochs: Epochs, is_lost: bool) {
        assert!(
            epochs.accepted.max(0) >= self.accepted[node] && (epochs.current >= self.joined[node] || is_lost),
            "[promises] server {} starts with {epochs:?}, and has promised {} and joined {}",
            node + 1,
            self.accepted[node],
            self.joined[node]
        );
        (self.accepted[node], self.joined[node]) = (epochs.accepted, epochs.current);
    }

    /// A fault has removed or replaced a server's epoch files.
    pub(super) fn forget(&mut self, node: usize) {
        (self.accepted[node], self.joined[node], self.invited[node]) = (-1, -1, 0);
    }

    /// Whether `other` has joined every epoch that `node` has accepted.
    pub(super) fn has_overtaken(&self, other: usize, node: usize) -> bool {
        self.joined[other] >= self.accepted[node]
    }

    /// Whether a server has ever joined an epoch.
    pub(super) fn has_joined(&self, node: usize) -> bool {
        self.joined[node] > 0
    }

    /// A server has received LEADERINFO.
    pub(super) fn invited(&mut self, node: usize, epoch: Epoch) {
        self.invited[node] = epoch;
    }

    /// A server writes `currentEpoch`. After a crash it would vote with that epoch, so the history must be on disk already.
    pub(super) fn joins(&self, node: usize, epoch: Epoch, lineage: &Lineage, durable: Zxid) {
        let base = lineage.base(epoch).filter(|_| epoch > self.joined[node]);
        assert!(
            base.is_none_or(|base| lineage.holds(durable, base)),
            "[promises] server {} joins epoch {epoch}, which begins after {base:?}, but has flushed only {durable}",
            node + 1
        );
    }

    /// A server has written an epoch to disk.
    pub(super) fn written(&mut self, node: usize, file: EpochFile, epoch: Epoch) {
        let known = match file {
            EpochFile::Accepted => &mut self.accepted[node],
            EpochFile::Current => &mut self.joined[node],
        };
        assert!(epoch >= *known, "[promises] server {} goes back from epoch {known} to {epoch} ({file:?})", node + 1);
        *known = epoch;
    }

    /// A server sends packets to its leader. ACKEPOCH and the ACK of NEWLEADER are promises.
    pub(super) fn sent_to_leader(&mut self, node: usize, bytes: &[u8], lineage: &Lineage, durable: Zxid) {
        let bytes = bytes::Bytes::copy_from_slice(bytes);
        let mut rest = bytes;
        while let Ok(Some((length, packet))) = Packet::decode(&rest, Recipient::Leader, 2 << 20) {
            rest = rest.slice(length..);
            self.promise(node, &packet, lineage, durable);
        }
    }

    fn promise(&mut self, node: usize, packet: &Packet, lineage: &Lineage, durable: Zxid) {
        match packet {
            Packet::AckEpoch { epoch, .. } => {
                assert!(
                    self.accepted[node] >= self.invited[node],
                    "[promises] server {} accepts epoch {}, and its disk says {}",
                    node + 1,
                    self.invited[node],
                    self.accepted[node]
                );
                assert!(
                    *epoch <= self.joined[node],
                    "[promises] server {} says to have joined {epoch}, and its disk says {}",
                    node + 1,
                    self.joined[node]
                );
            }
            Packet::Ack(zxid) if zxid.counter() == 0 => {
                assert!(
                    self.joined[node] == zxid.epoch(),
                    "[promises] server {} acknowledges epoch {}, and its disk says {}",
                    node + 1,
                    zxid.epoch(),
                    self.joined[node]
                );
                let base = lineage.base(zxid.epoch());
                assert!(
                    base.is_none_or(|base| lineage.holds(durable, base)),
                    "[promises] server {} acknowledges epoch {}, which begins after {base:?}, but has flushed only {durable}",
                    node + 1,
                    zxid.epoch()
                );
            }
            Packet::Ack(zxid) => {
                assert!(
                    lineage.holds(durable, lineage.canonical(*zxid)),
                    "[promises] server {} acknowledges {zxid}, and has flushed {durable}",
                    node + 1
                );
            }
            _ => {}
        }
    }
}
