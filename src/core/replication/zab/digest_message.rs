//! The packet DIGEST, with which zkd servers compare their trees (rule R5 of docs/internals/replication.md).

use crate::wire::ids::Zxid;

/// The content of the packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DigestMessage {
    /// Learner to leader: the digests in the txns are not those of my tree.
    Doubt,
    /// Leader to learner: what is your digest after this txn, the last one that is committed?
    Question(Zxid),
    /// Learner to leader: this is my digest after that txn.
    Answer(Zxid, u64),
    /// Leader to learner: a quorum has another digest after that txn.
    Outvoted(Zxid),
    /// My tree is suspect (R8). A learner says so before its answer, and a leader to a learner that has copied that tree.
    /// Servers of 0.5 and before ignore this.
    Suspect(Zxid),
    /// Leader to learner, in place of [`Self::Suspect`]: and zkd has written the digests that it fails. 0.6.0 reads this as that.
    Withheld(Zxid),
    /// Learner to leader, before its answer: my tree is an unconfirmed copy (R9). Earlier servers ignore this.
    Copied(Zxid),
    /// Leader to learner: your digest after that txn is known to be the ensemble's. Earlier servers ignore this.
    Confirmed(Zxid),
}

impl DigestMessage {
    /// The zxid of the packet, and the two numbers in its data: the kind of message and a digest.
    pub(super) const fn to_fields(self) -> (Zxid, [u64; 2]) {
        match self {
            Self::Doubt => (Zxid(-1), [0, 0]),
            Self::Question(zxid) => (zxid, [1, 0]),
            Self::Answer(zxid, digest) => (zxid, [2, digest]),
            Self::Outvoted(zxid) => (zxid, [3, 0]),
            Self::Suspect(zxid) => (zxid, [4, 0]),
            Self::Withheld(zxid) => (zxid, [4, 1]),
            Self::Copied(zxid) => (zxid, [5, 0]),
            Self::Confirmed(zxid) => (zxid, [6, 0]),
        }
    }

    /// Returns `None` for an unknown kind.
    pub(super) const fn from_fields(zxid: Zxid, [kind, digest]: [u64; 2]) -> Option<Self> {
        match kind {
            0 => Some(Self::Doubt),
            1 => Some(Self::Question(zxid)),
            2 => Some(Self::Answer(zxid, digest)),
            3 => Some(Self::Outvoted(zxid)),
            4 if digest == 1 => Some(Self::Withheld(zxid)),
            4 => Some(Self::Suspect(zxid)),
            5 => Some(Self::Copied(zxid)),
            6 => Some(Self::Confirmed(zxid)),
            _ => None,
        }
    }
}
