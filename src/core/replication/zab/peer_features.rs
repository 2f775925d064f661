//! What another server can do. It is decoded from that server's first message on a connection (zab.md 15).

/// The kinds of servers. Each has the features of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum PeerFeatures {
    /// Apache ZooKeeper, or a server that has not shown more.
    #[default]
    Apache,
    /// A zkd follower that passes a zkd leader's txns on to observers.
    ObserverMaster,
    /// The release from which a rolling upgrade starts. Only a learner shows that it is newer.
    V0_6,
    /// This release.
    Current,
}

impl PeerFeatures {
    /// Whether it runs zkd. It then truncates its log correctly, flushes before it acknowledges NEWLEADER, does not pause to
    /// collect garbage, and understands zkd's own packets.
    #[must_use]
    pub fn is_zkd(self) -> bool {
        self >= Self::ObserverMaster
    }

    /// Whether it exchanges HEARTBEAT while it serves, and so grants or observes leases.
    #[must_use]
    pub fn has_leases(self) -> bool {
        self.is_zkd()
    }

    /// Whether a learner gets its txns from a zkd leader itself, which sends UNLEASED, and heartbeats before UPTODATE.
    #[must_use]
    pub fn is_zkd_leader(self) -> bool {
        self >= Self::V0_6
    }

    /// Whether it derives session passwords from the database's generated secret.
    #[must_use]
    pub fn knows_generated_secret(self) -> bool {
        self == Self::Current
    }

    /// Whether it understands HADDATA.
    #[must_use]
    pub fn tracks_voters_with_data(self) -> bool {
        self == Self::Current
    }
}
