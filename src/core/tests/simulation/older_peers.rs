//! Members without zkd's additions to the wire, in the plans that the model of Apache does not cover. They run the same core, but
//! close their clients' connections with each role, wait for `syncLimit`, and neither send nor read the additions to LEADERINFO.

use zkd_core::replication::zab::{Packet, PeerFeatures};

use super::plan::Plan;

#[derive(Clone, Copy, Debug)]
pub(crate) struct OlderPeers {
    /// One bit for each machine.
    nodes: u16,
}

impl OlderPeers {
    pub(crate) fn draw(random: &mut fastrand::Rng) -> Self {
        let nodes = random.u16(..);
        // The recorded seeds keep their plans only if the number of draws stays.
        random.bool();
        Self { nodes }
    }
}

impl Plan {
    pub(crate) fn is_older(&self, node: usize) -> bool {
        self.older_peers.is_some_and(|older| older.nodes >> node & 1 == 1)
    }

    /// Removes from a packet between these machines what one of them would not know.
    pub(crate) fn strip_additions(&self, nodes: [usize; 2], packet: &mut Packet) {
        if !nodes.iter().any(|node| self.is_older(*node)) {
            return;
        }
        if let Packet::LearnerInfo(info) = packet {
            info.features = PeerFeatures::Apache;
        }
        if let Packet::LeaderInfo { epochs, configurations, features, .. } = packet {
            *epochs = None;
            configurations.clear();
            *features = PeerFeatures::Apache;
        }
    }
}
