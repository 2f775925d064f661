//! The limit on the size of the tree: that of the voter with the least memory.
//!
//! Each learner tells its leader the limits that it knows, and the leader tells its learners. So the limit of a voter that is down
//! outlasts a change of leader, and the voter can come back.

use super::Core;
use crate::replication::zab::Packet;
use crate::wire::ids::Sid;

impl Core {
    /// The size that the tree must not exceed, bytes.
    pub(crate) fn data_bytes_max(&self) -> u64 {
        let is_voter = |sid: Sid| self.members.membership.as_ref().is_some_and(|members| members.is_voter(sid));
        let of_voters = self.members.data_limits.iter().filter(|(sid, _)| is_voter(**sid)).map(|(_, bytes)| *bytes);
        of_voters.chain(self.config.limits.data_bytes_max).min().unwrap_or(u64::MAX)
    }

    /// The limits that this server knows, with its own.
    pub(crate) fn data_limits(&self) -> Option<Packet> {
        let own = (self.me(), self.config.limits.data_bytes_max?);
        Some(Packet::DataLimits(
            self.members.data_limits.iter().map(|(sid, bytes)| (*sid, *bytes)).chain([own]).collect(),
        ))
    }

    /// Takes the limits that another server has sent. Where this server knows one already, the new one takes precedence if
    /// `is_newer` says so.
    pub(crate) fn learn_data_limits(&mut self, limits: &[(Sid, u64)], is_newer: impl Fn(Sid) -> bool) {
        for &(sid, bytes) in limits {
            if sid != self.me() && (is_newer(sid) || !self.members.data_limits.contains_key(&sid)) {
                self.members.data_limits.insert(sid, bytes);
            }
        }
    }
}
