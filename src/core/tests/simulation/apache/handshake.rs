//! The messages to which zkd adds marks, byte by byte as Apache sends them (election.md 3, zab.md 1).

use zkd_core::replication::zab::{Notification, PeerState, Vote};
use zkd_core::wire::ids::{Epoch, Zxid};
use zkd_core::wire::jute::JuteWrite;

use super::state::ApacheState;

const FOLLOWERINFO: i32 = 11;
const OBSERVERINFO: i32 = 16;
const LEADERINFO: i32 = 17;
const NOTIFICATION_VERSION: i32 = 2;
const PROTOCOL_VERSION: i32 = 0x1_0000;

pub(super) fn notification(state: &ApacheState, peer_state: PeerState, vote: Vote) -> Notification {
    let mut bytes = Vec::new();
    bytes.int(match peer_state {
        PeerState::Looking => 0,
        PeerState::Following => 1,
        PeerState::Leading => 2,
        PeerState::Observing => 3,
    });
    [vote.leader, vote.zxid.0, vote.round, vote.epoch].into_iter().for_each(|field| bytes.long(field));
    bytes.int(NOTIFICATION_VERSION);
    bytes.buffer(Some(state.members.text().as_bytes()));
    Notification::decode(&bytes.into()).expect("a valid notification")
}

pub(super) fn learner_info(state: &ApacheState) -> Vec<u8> {
    let mut data = Vec::new();
    data.long(state.config.sid.0);
    data.int(PROTOCOL_VERSION);
    data.long(state.members.version());
    packet(if state.is_observer() { OBSERVERINFO } else { FOLLOWERINFO }, state.epochs.accepted, &data)
}

pub(super) fn leader_info(epoch: Epoch) -> Vec<u8> {
    packet(LEADERINFO, epoch, &PROTOCOL_VERSION.to_be_bytes())
}

fn packet(kind: i32, epoch: Epoch, data: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.int(kind);
    bytes.long(Zxid::new(epoch, 0).0);
    bytes.buffer(Some(data));
    bytes.int(-1);
    bytes
}
