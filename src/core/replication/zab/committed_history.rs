//! What a server tells in its notifications about the writes that it knows to be acknowledged (rule L2 of
//! docs/internals/replication.md).

use bytes::BufMut;

use super::EpochHistory;
use crate::wire::ids::Zxid;
use crate::wire::jute::{JuteWrite, long};

/// Begins the encoding, at the end of a notification.
const MARK: &[u8; 4] = b"cmt1";

/// The committed part of a server's history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CommittedHistory {
    /// The last txn that the server knows to be committed. Zero if no client has written to its database.
    pub last: Zxid,
    /// The epochs of its history.
    pub epochs: EpochHistory,
}

impl CommittedHistory {
    /// Whether the history with the epochs `other`, which ends with the txn `other_last`, lacks a part of this one.
    #[must_use]
    pub fn is_missing_from(&self, other: &EpochHistory, other_last: Zxid) -> bool {
        self.last > Zxid::ZERO && (self.last > other_last || other.lacks(self.last, &self.epochs))
    }

    /// Whether the marks prove that this history includes `txn` of the one with the epochs `other`. What a member has written as a standalone server
    /// does not count: the ensemble has not acknowledged it.
    #[must_use]
    pub fn continues(&self, other: &EpochHistory, txn: Zxid) -> bool {
        // Any history includes the empty one, so then only the origin is in question.
        let includes =
            if txn == Zxid::ZERO { self.epochs.has_common_epoch(other) } else { self.epochs.continues(other, txn) };
        includes && !self.epochs.is_standalone(self.last.epoch())
    }

    /// `None` if the bytes are anything else, as from an earlier release.
    pub(super) fn decode(input: &[u8]) -> Option<Self> {
        let (rest, last) = long(input.strip_prefix(MARK)?).ok()?;
        let (rest, mut epochs) = EpochHistory::decode(rest).ok()?;
        epochs.decode_before_forks(rest);
        Some(Self { last: Zxid(last), epochs })
    }

    pub(super) fn encode(&self, out: &mut impl BufMut) {
        out.put_slice(MARK);
        out.long(self.last.0);
        self.epochs.encode(out);
        self.epochs.encode_before_forks(out);
    }
}
