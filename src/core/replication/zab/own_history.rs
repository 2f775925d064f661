//! What a server knows of its own history, and so what it may claim in elections and in discovery (docs/internals/replication.md).

use crate::wire::ids::{Epoch, Zxid};

/// A history, as elections and discovery compare it: by epoch, then by zxid. Apache calls this the state summary.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StateSummary {
    /// The current epoch. Votes carry it in 64 bits.
    pub epoch: i64,
    /// The last txn in the log, committed or not.
    pub zxid: Zxid,
}

impl StateSummary {
    /// The history of a server that has never joined an epoch or logged a txn.
    pub const EMPTY: Self = Self::new(0, Zxid::ZERO);
    /// How Apache's protocol says that a server has lost its database.
    pub const LOST: Self = Self::new(-1, Zxid(-1));
    /// An ACKEPOCH with this asks for a snapshot (zxid 0), and is not part of the quorum (epoch -1).
    pub const SNAPSHOT_REQUEST: Self = Self::new(-1, Zxid::ZERO);

    /// The history that ends with `zxid`, on a server whose current epoch is `epoch`.
    #[must_use]
    pub const fn new(epoch: Epoch, zxid: Zxid) -> Self {
        Self { epoch: epoch as i64, zxid }
    }

    /// Whether this describes a history at all. The protocol uses -1 in either field for a server that must not be counted.
    #[must_use]
    pub const fn is_valid(self) -> bool {
        self.epoch >= 0 && self.zxid.0 >= 0
    }
}

/// How far a server can vouch for what is on its disk. It becomes [`HistoryState::Known`] when it acknowledges NEWLEADER.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HistoryState {
    /// It may have forgotten txns that it has acknowledged, or which voters it needs. It neither leads nor votes.
    Lost,
    /// No client has written to its database, and the history of other members has diverged from it. It does not lead, and
    /// votes like a server without data.
    Replaceable,
    /// It has everything that it has ever acknowledged, as far as it can tell.
    Known,
}

/// A server's history together with what it knows of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OwnHistory {
    /// See [`HistoryState::Lost`].
    Lost,
    /// See [`HistoryState::Replaceable`].
    Replaceable,
    /// See [`HistoryState::Known`].
    Known(StateSummary),
}

impl OwnHistory {
    /// The history of a server in `state` that has `on_disk`.
    #[must_use]
    pub const fn new(state: HistoryState, on_disk: StateSummary) -> Self {
        match state {
            HistoryState::Lost => Self::Lost,
            HistoryState::Replaceable => Self::Replaceable,
            HistoryState::Known => Self::Known(on_disk),
        }
    }

    /// What this server tells others, in votes and in ACKEPOCH.
    #[must_use]
    pub const fn reported(self) -> StateSummary {
        match self {
            Self::Lost => StateSummary::LOST,
            Self::Replaceable => StateSummary::EMPTY,
            Self::Known(history) => history,
        }
    }

    /// Whether this server can be part of the quorum of a leader with `history`: that leader lacks nothing that this server
    /// has to keep.
    #[must_use]
    pub fn is_covered_by(self, history: StateSummary) -> bool {
        match self {
            Self::Lost => false,
            Self::Replaceable => history > StateSummary::EMPTY,
            Self::Known(own) => history >= own,
        }
    }
}
