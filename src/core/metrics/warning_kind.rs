//! What a warning means for a verdict. A server reports it beside the text, so the wording is free to change.

use serde::{Deserialize, Serialize};

use super::Warning;

/// The warnings that a verdict treats alike.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WarningKind {
    /// What clients store is near a limit.
    ClientData,
    /// What clients watch is near its limit.
    ClientWatches,
    /// The member is behind its leader.
    Lag,
    /// A disk is nearly full, or does not respond.
    Disk,
    /// The member's tree is damaged or in doubt.
    Tree,
    /// The member works now, but a restart may cut it off from the other members or from clients.
    EndangersRestart,
    /// The member is lost once its present connections to the other members end.
    CannotReconnect,
    /// The member's certificate is revoked.
    Revoked,
    /// Anything else, also a kind of a later release.
    #[serde(other)]
    Other,
}

impl WarningKind {
    /// Whether it says nothing about whether a member can be restarted.
    #[must_use]
    pub const fn is_about_clients(self) -> bool {
        matches!(self, Self::ClientData | Self::ClientWatches)
    }

    /// Whether a rolling restart must stop for it, because a restart or the election after one may cut the member off.
    #[must_use]
    pub const fn endangers_restart(self) -> bool {
        matches!(self, Self::EndangersRestart | Self::CannotReconnect | Self::Revoked)
    }
}

impl Warning {
    /// What it means for a verdict.
    #[must_use]
    pub const fn kind(&self) -> WarningKind {
        match self {
            Self::DataNearLimit { .. } | Self::ShortOfSequenceNumbers { .. } | Self::FullQuota { .. } => {
                WarningKind::ClientData
            }
            Self::WatchesNearLimit { .. } => WarningKind::ClientWatches,
            Self::Lags { .. } => WarningKind::Lag,
            Self::NeedsPurge
            | Self::NoRoomForSnapshot
            | Self::RetainsFewerSnapshots
            | Self::ShortOfInodes { .. }
            | Self::DiskHangs { .. } => WarningKind::Disk,
            Self::Repairing { .. }
            | Self::Outvoted
            | Self::DigestDiffers
            | Self::SuspectTree
            | Self::TreesDiffer { .. } => WarningKind::Tree,
            Self::KeepsOldCertificate
            | Self::RefusesNewCertificate { .. }
            | Self::NeedsRevocationHost { .. }
            | Self::RefusedByClients { .. } => WarningKind::EndangersRestart,
            Self::DistrustsOwnCertificate
            | Self::RefusedByServers { .. }
            | Self::UntrustedByServers { .. }
            | Self::DistrustsServers { .. }
            | Self::UnreachableFromServers { .. }
            | Self::CannotReachServers { .. } => WarningKind::CannotReconnect,
            Self::RevokedCertificate => WarningKind::Revoked,
            Self::Displaced { .. }
            | Self::MissingFile { .. }
            | Self::SnapshotFailed { .. }
            | Self::MembersUnsaved { .. }
            | Self::CannotSaveMembers { .. }
            | Self::JustRepaired { .. }
            | Self::DamagedFile { .. }
            | Self::CertificateExpires { .. }
            | Self::ClosedClientPort { .. }
            | Self::NoRoomForClients
            | Self::DamagedSettings { .. }
            | Self::IgnoresSettings { .. }
            | Self::KeptProtections { .. }
            | Self::ReplicatesToNonMembers { .. }
            | Self::IgnoresSecurityKey => WarningKind::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_of_a_later_release_is_read() {
        let kinds: Vec<WarningKind> = serde_json::from_str(r#"["cannot-reconnect", "not-invented-yet"]"#).unwrap();
        assert_eq!(kinds, [WarningKind::CannotReconnect, WarningKind::Other]);
    }
}
