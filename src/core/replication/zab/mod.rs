//! Fast leader election and Zab: the messages between servers, and the rules by which they agree (election.md, zab.md).
//!
//! Each type here implements one rule. [`crate::replication::peer`] combines them into a server. docs/internals/replication.md has the
//! rules, and the argument that they are safe and live.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod acks;
mod auth_packet;
mod committed_history;
mod digest_message;
mod election;
mod ensemble;
mod ensemble_record;
mod epoch_history;
mod history;
mod member_card;
mod membership;
mod move_message;
mod notification;
mod own_history;
mod packet;
mod packet_decoder;
mod peer_features;
mod proof;
mod quorums;
mod reconfig;
mod saved_members;
mod short_sid;

pub use acks::Acks;
pub use auth_packet::{AUTH_HEAD_BYTES, AUTH_MAGIC, AuthPacket, AuthStatus};
pub use committed_history::CommittedHistory;
pub use digest_message::DigestMessage;
pub use election::{CallRefusal, Election, ElectionConfig, ElectionLink, Fit, LeaderLoss, LinkStep, Support};
pub use ensemble::{Ensemble, EnsembleError};
pub use ensemble_record::EnsembleRecord;
pub use epoch_history::{EnsembleId, EpochHistory, EpochStart};
pub use history::{History, LoggedTxn, SyncPlan, plan_sync};
pub use member_card::{MemberCard, Rank};
pub use membership::Membership;
pub use move_message::{MoveMessage, MoveRequest};
pub use notification::{
    Candidate, ELECTION_HEARTBEAT, HELLO_ADDRESS_BYTES_MAX, Hello, HelloError, NO_SERVER, NOTIFICATION_BYTES_MAX,
    Notification, PeerState, Vote,
};
pub use own_history::{HistoryState, OwnHistory, StateSummary};
pub use packet::{
    LearnerInfo, LearnerRequest, Packet, PacketError, Recipient, SNAPSHOT_SIGNATURE, first_packets_length, scan_packets,
};
pub use packet_decoder::{FromLeaderDecoder, FromLearnerDecoder, LeaderMessage, StreamError};
pub use peer_features::PeerFeatures;
pub use proof::{CertifiedHosts, Proof, Standing, name_matches};
pub use quorums::{Oracle, Quorums};
pub use reconfig::{next_members, reconfiguration};
pub use saved_members::SavedMembers;
