//! What another server can do. It is decoded from that server's first message on a connection (zab.md 15).

use crate::wire::ids::Sid;

/// The oldest release that another server can be running. Each release has the features of the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum PeerFeatures {
    /// Apache ZooKeeper, or a server that has not shown more.
    #[default]
    Apache,
    /// The first build of 0.1.0.
    V0_1First,
    /// The second build of 0.1.0.
    V0_1Second,
    /// 0.2.0. A learner of this release shows it only after UPTODATE, by the packets that it sends.
    V0_2,
    /// 0.3.0.
    V0_3,
    /// 0.4.0.
    V0_4,
    /// 0.6.0. Only a learner shows it.
    V0_6,
    /// 0.7.0. Only a learner shows it.
    V0_7,
}

impl PeerFeatures {
    /// The features of this server.
    pub const OWN: Self = Self::V0_7;

    /// Whether it runs zkd: it truncates its log correctly, flushes before it acknowledges NEWLEADER, follows HANDOVER, and
    /// does not pause to collect garbage.
    #[must_use]
    pub fn is_zkd(self) -> bool {
        self >= Self::V0_1First
    }

    /// Whether it can prepare the writes that ClickHouse adds to the client protocol.
    #[must_use]
    pub fn knows_clickhouse(self) -> bool {
        self >= Self::V0_1Second
    }

    /// Whether it exchanges HEARTBEAT while it serves, and so grants or observes leases.
    #[must_use]
    pub fn has_leases(self) -> bool {
        self >= Self::V0_2
    }

    /// Whether it understands CARDS, DATALIMITS and MOVE.
    #[must_use]
    pub fn has_cards(self) -> bool {
        self >= Self::V0_2
    }

    /// Whether it sends and accepts heartbeats on election connections, and before UPTODATE.
    #[must_use]
    pub fn has_early_heartbeats(self) -> bool {
        self >= Self::V0_3
    }

    /// Whether it understands EXPIRING, UNHEARD and FLUSHED.
    #[must_use]
    pub fn takes_notices(self) -> bool {
        self >= Self::V0_3
    }

    /// Whether it turns an observer master's REQUEST of type -1 into a txn with SessionMoved.
    #[must_use]
    pub fn logs_moved_writes(self) -> bool {
        self >= Self::V0_3
    }

    /// Whether it can be in an ensemble with this server ID.
    #[must_use]
    pub fn accepts_id(self, sid: Sid) -> bool {
        sid.0 <= 255 || !self.is_zkd() || self >= Self::V0_4
    }

    /// Whether it understands UNLEASED.
    #[must_use]
    pub fn tracks_unleased(self) -> bool {
        self >= Self::V0_4
    }

    /// Whether it understands CONFIRMED and ENDED, and accepts that these and PINGs overtake other packets.
    #[must_use]
    pub fn takes_urgent_packets(self) -> bool {
        self >= Self::V0_6
    }

    /// Whether it derives session passwords from the database's generated secret.
    #[must_use]
    pub fn knows_generated_secret(self) -> bool {
        self >= Self::V0_7
    }

    /// Whether it understands HADDATA.
    #[must_use]
    pub fn tracks_voters_with_data(self) -> bool {
        self >= Self::V0_7
    }

    /// Whether it reads a txn above its own `jute.maxbuffer`.
    #[must_use]
    pub fn carries_any_txn(self) -> bool {
        self >= Self::V0_6
    }
}
