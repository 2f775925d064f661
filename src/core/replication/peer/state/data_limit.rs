//! The limit on the size of the tree: that of the voter with the least memory.
//!
//! Each learner tells its leader the limits that it knows, and the leader tells its learners. So the limit of a voter that is down
//! outlasts a change of leader, and the voter can come back.

use super::PeerState;
use crate::config::DataLimit;
use crate::replication::zab::{Ensemble, Packet};
use crate::wire::ids::Sid;

/// A server must not become a voter, because its limit would stop the ensemble's writes, at once or soon.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "server {} has a data limit of {limit} bytes, which would apply to the whole ensemble, and the data already take \
     {tree_bytes} bytes; give it more memory, or raise its dataMaxBytes",
    sid.0
)]
pub struct VoterTooSmall {
    sid: Sid,
    limit: u64,
    tree_bytes: u64,
}

impl PeerState {
    /// This server begins to serve with the tree that it has now, which may raise its limit until it stops.
    pub(crate) fn fit_data_limit_to_tree(&mut self) {
        let bytes = self.database.read().tree().memory_bytes();
        self.members.given_tree_bytes = self.members.given_tree_bytes.max(bytes);
    }

    fn own_data_limit(&self) -> Option<u64> {
        self.config.limits.data.map(|limit| limit.for_tree(self.members.given_tree_bytes))
    }

    /// Checks that no voter of `next` lowers the ensemble's limit to near the size of the tree. Hosts of one type differ a little
    /// in their memory, so a hundredth less is not considered lower.
    pub(crate) fn check_voter_sizes(&self, next: &Ensemble, tree_bytes: u64) -> Result<(), VoterTooSmall> {
        let limit_of =
            |sid| if sid == self.me() { self.own_data_limit() } else { self.members.data_limits.get(&sid).copied() };
        let smallest = next.voters().filter_map(|sid| Some((limit_of(sid)?, sid))).min();
        let Some((limit, sid)) = smallest else { return Ok(()) };
        let lowers_limit = limit < self.data_bytes_max() / 100 * 99;
        if lowers_limit && DataLimit::is_close(tree_bytes, limit) {
            return Err(VoterTooSmall { sid, limit, tree_bytes });
        }
        Ok(())
    }

    /// The size that the tree must not exceed, bytes.
    pub(crate) fn data_bytes_max(&self) -> u64 {
        let is_voter = |sid: Sid| self.members.membership.as_ref().is_some_and(|members| members.is_voter(sid));
        let of_voters = self.members.data_limits.iter().filter(|(sid, _)| is_voter(**sid)).map(|(_, bytes)| *bytes);
        of_voters.chain(self.own_data_limit()).min().unwrap_or(u64::MAX)
    }

    /// The limits that this server knows, with its own.
    pub(crate) fn data_limits(&self) -> Option<Packet> {
        let own = (self.me(), self.own_data_limit()?);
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
