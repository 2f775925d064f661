//! A server's role as reports show it: four-letter words, the admin server, metrics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ProposalSizes;
use crate::replication::zab::{EnsembleId, MemberCard, Membership, MoveRequest};
use crate::time::Instant;
use crate::wire::ids::{Epoch, SessionId, Sid, Zxid};

/// A server's mode, as `stat` and `mntr` show it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// It has no ensemble.
    #[default]
    Standalone,
    /// It looks for a leader, or has one and does not serve yet.
    Looking,
    /// It leads and serves.
    Leader,
    /// It follows and serves.
    Follower,
    /// It observes and serves.
    Observer,
    /// It finds no quorum, and serves read-only clients.
    ReadOnly,
}

impl Mode {
    /// Whether the server leads, has a leader, or needs none.
    #[must_use]
    pub const fn has_quorum(self) -> bool {
        !matches!(self, Self::Looking | Self::ReadOnly)
    }

    /// The name in four-letter words.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Looking => "looking",
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::ReadOnly => "read-only",
        }
    }
}

/// A server's role.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RoleStatus {
    /// Its mode.
    pub mode: Mode,
    /// Whether clients are served.
    pub serves: bool,
    /// Whether it keeps its role although its leader, or its quorum, is silent. It accepts no new clients meanwhile.
    pub is_cut_off: bool,
    /// What its tests of the other voters' ports have shown.
    pub link_tests: BTreeMap<Sid, LinkTest>,
    /// The epoch that it serves in.
    pub epoch: Epoch,
    /// On a leader: itself. On a learner: the server that it learns from, which may be an observer master.
    pub leader: Option<Sid>,
    /// The leader of the epoch, also behind an observer master.
    pub elected: Option<Sid>,
    /// On a leader: the learners. On a follower: the observers that learn from it.
    pub learners: Vec<LearnerStatus>,
    /// The last txn when it began to serve.
    pub since: Zxid,
    /// When it began to serve.
    pub serving_since: Instant,
    /// The members of the ensemble; `None` on a standalone server.
    pub membership: Option<Membership>,
    /// The ensemble that its data belongs to; `None` until a zkd server has led it.
    pub ensemble_id: Option<EnsembleId>,
    /// The last known card of each server, this one included. A card stays when its server is down or removed, and there may be
    /// one of a server that is not a member yet. Apache servers have none.
    pub cards: BTreeMap<Sid, MemberCard>,
    /// Why this member serves in no epoch, also in read-only mode. It is at most a second old.
    pub no_service: Option<String>,
    /// How many roles have ended since the start. A status with the same number only has newer details.
    pub ended_roles: u64,
    /// The last verdict on a move of the leader that was asked for at this server.
    pub move_verdict: Option<MoveVerdict>,
}

impl RoleStatus {
    /// Why this server cannot connect to another voter, if a test has shown that.
    #[must_use]
    pub fn link_failure(&self, other: Sid) -> Option<&str> {
        if let LinkTest::Failed(reason) = self.link_tests.get(&other)? { Some(reason) } else { None }
    }

    /// Whether this server serves clients with a quorum, or alone as a standalone server.
    pub(super) const fn is_writable(&self) -> bool {
        self.serves && self.mode.has_quorum()
    }
}

/// Whether one voter could elect and follow another, as a test with new connections has shown.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LinkTest {
    /// There is no result for the other's present process. Apache servers and zkd 0.6.0 never get one.
    Untested,
    /// It has reached both ports, and was accepted.
    Passed,
    /// It has not, for this reason.
    Failed(String),
}

/// What became of an operator's request for another leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MoveVerdict {
    /// Counts the verdicts at this server, from 1.
    pub number: u64,
    /// The request.
    pub request: MoveRequest,
    /// The server to which the leader hands over, which is the leader itself if it was asked for; or why the leader stays. If
    /// the attempt fails, a second verdict says so.
    pub successor: Result<Sid, String>,
}

/// The sessions by expiry time, for `dump`. Collecting them takes time in proportion to their number.
#[derive(Clone, Debug, Default)]
pub struct ExpirySets {
    /// The global sessions by expiry time, on the server that tracks them: the leader or a standalone server.
    pub tracked: Option<BTreeMap<Instant, Vec<SessionId>>>,
    /// The local sessions by expiry time, if there can be any.
    pub local: Option<BTreeMap<Instant, Vec<SessionId>>>,
}

/// Figures that reports request in addition to the [`RoleStatus`]. Their size does not depend on the number of sessions.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerCounters {
    /// The number of local sessions.
    pub local_sessions: usize,
    /// The sizes of the proposals; `None` before the first.
    pub proposal_bytes: Option<ProposalSizes>,
    /// How many SYNC requests of learners wait for a commit.
    pub pending_syncs: usize,
}

/// A learner that is connected to this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LearnerStatus {
    /// Its `myid`; `None` if it has not sent one.
    pub sid: Option<Sid>,
    /// Whether it is a voter.
    pub voter: bool,
    /// Whether it is an observer.
    pub observer: bool,
    /// Whether it has this server's history.
    pub synced: bool,
}
