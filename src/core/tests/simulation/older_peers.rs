//! Members without zkd's additions to the wire, as Apache servers and the first releases are. They run the same core, but close
//! their clients' connections with each role, wait for `syncLimit`, and neither send nor read the additions to LEADERINFO.

use zkd_core::replication::zab::{Packet, PeerFeatures};

use super::plan::Plan;

#[derive(Clone, Copy, Debug)]
pub(crate) struct OlderPeers {
    /// One bit for each machine.
    nodes: u16,
    /// The second release has the marks of epochs.
    has_marks: bool,
}

impl OlderPeers {
    pub(crate) fn draw(random: &mut fastrand::Rng) -> Self {
        Self { nodes: random.u16(..), has_marks: random.bool() }
    }
}

impl Plan {
    pub(crate) fn is_older(&self, node: usize) -> bool {
        self.older_peers.is_some_and(|older| older.nodes >> node & 1 == 1)
    }

    /// Removes from a packet between these machines what one of them would not know.
    pub(crate) fn strip_additions(&self, nodes: [usize; 2], packet: &mut Packet) {
        let Some(older) = self.older_peers.filter(|_| nodes.iter().any(|node| self.is_older(*node))) else { return };
        if let Packet::LearnerInfo(info) = packet {
            info.features = PeerFeatures::V0_1First;
        }
        if let Packet::LeaderInfo { epochs, configurations, features, .. } = packet {
            epochs.take_if(|_| !older.has_marks);
            configurations.clear();
            *features = PeerFeatures::V0_1Second.min(*features);
        }
    }
}
