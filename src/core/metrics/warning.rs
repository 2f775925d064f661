//! Conditions that need an operator's attention for as long as they last.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use super::ConnectedLearner;
use crate::config::{ProtectionKind, SettingsTrust};
use crate::time::Millis;
use crate::wire::ids::Sid;

/// A longer path is cut, characters.
const PATH_CHARS_MAX: usize = 200;

/// How many learners a text names.
const NAMED_LEARNERS_MAX: usize = 5;

/// What `zkd status` and the console say about a server. Sizes are in bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the texts below describe them")]
pub enum Warning {
    DataNearLimit { percent: u64, max: u64, growing: Option<(String, u64)> },
    WatchesNearLimit { percent: u64, max: u64, client: SocketAddr, paths: usize },
    ShortOfSequenceNumbers { parent: String },
    Lags { lag: Millis },
    NeedsPurge,
    NoRoomForSnapshot,
    RetainsFewerSnapshots,
    ShortOfInodes { free: u64 },
    DiskHangs { directory: String },
    Displaced { reason: String },
    MissingFile { name: String },
    SnapshotFailed { reason: String },
    MembersUnsaved { reason: String },
    CannotSaveMembers { reason: String },
    Repairing { reason: String },
    JustRepaired { reason: String },
    Outvoted,
    DigestDiffers,
    SuspectTree,
    TreesDiffer { groups: Vec<Vec<Sid>> },
    DamagedFile { finding: String },
    CertificateExpires { seconds_left: i64 },
    KeepsOldCertificate,
    RefusesNewCertificate { reason: String },
    DistrustsOwnCertificate,
    RefusedByServers { reason: String },
    UntrustedByServers { servers: String },
    DistrustsServers { servers: String },
    UnreachableFromServers { servers: String, reason: String },
    CannotReachServers { servers: String, reason: String },
    NeedsRevocationHost { reason: String },
    RefusedByClients { reason: String },
    RevokedCertificate,
    ClosedClientPort { address: String },
    NoRoomForClients,
    DamagedSettings { trust: SettingsTrust },
    IgnoresSettings { protections: BTreeSet<ProtectionKind> },
    KeptProtections { protections: BTreeSet<ProtectionKind> },
    FullQuota { name: String, path: String },
    ReplicatesToNonMembers { learners: Vec<ConnectedLearner> },
    IgnoresSecurityKey,
}

impl Warning {
    /// Whether a server with this warning works now, but would not come back after a restart.
    #[must_use]
    pub const fn prevents_restart(&self) -> bool {
        matches!(
            self,
            Self::KeepsOldCertificate | Self::RefusesNewCertificate { .. } | Self::NeedsRevocationHost { .. }
        )
    }

    /// A text that continues "Server 1". It names only the znodes for which `may_name` is true.
    pub fn text(&self, may_name: impl Fn(&str) -> bool) -> String {
        let mebibytes = |bytes: &u64| format!("{:.1} MiB", *bytes as f64 / f64::from(1 << 20));
        let named = |path: &str| match may_name(path) {
            true => format!("{:?}", path.chars().take(PATH_CHARS_MAX).collect::<String>()),
            false => "a znode that its log names".to_owned(),
        };
        match self {
            Self::DataNearLimit { percent, max, growing } => {
                let growing = growing
                    .as_ref()
                    .map(|(path, bytes)| format!("; {} has grown to {}", named(path), mebibytes(bytes)));
                format!("uses {percent} % of the {} for data{}", mebibytes(max), growing.unwrap_or_default())
            }
            Self::WatchesNearLimit { percent, max, client, paths } => {
                format!(
                    "uses {percent} % of the {} for watches; the client {client} watches {paths} paths",
                    mebibytes(max)
                )
            }
            Self::ShortOfSequenceNumbers { parent } => {
                format!("is running out of sequence numbers below {}", named(parent))
            }
            Self::Lags { lag } => format!(
                "lags {:.1} s behind the leader: its reads are stale, and clients that connect or write there may lose their \
                 sessions; check the bandwidth to it, and its disk",
                lag.to_duration().as_secs_f64()
            ),
            Self::NeedsPurge => {
                "is filling its disk with snapshots and logs: enable autopurge, or run zkCleanup.sh -n 3".into()
            }
            Self::NoRoomForSnapshot => "has no room on its disk for another snapshot".into(),
            Self::RetainsFewerSnapshots => {
                "keeps fewer snapshots than autopurge.snapRetainCount, because they do not fit on its disk".into()
            }
            Self::ShortOfInodes { free: 0 } => "has no free inodes on its disk: remove files, however small".into(),
            Self::ShortOfInodes { free } => format!("has only {free} free inodes on its disk"),
            Self::DiskHangs { directory } => format!("has a disk that does not respond: that of {directory}"),
            Self::Displaced { reason } => format!("would not find its data at its next start, because {reason}"),
            Self::MissingFile { name } => {
                format!("has lost {name}, which its next start would need, and has not written a new snapshot yet")
            }
            Self::SnapshotFailed { reason } => {
                format!("could not write its last snapshot ({reason}): correct that, and run the admin command snapshot")
            }
            Self::MembersUnsaved { reason } => {
                format!("cannot save the current members, and would restart with the old ones ({reason})")
            }
            Self::CannotSaveMembers { reason } => format!("would be unable to save a change of members ({reason})"),
            Self::Repairing { reason } => {
                format!("has a damaged database ({reason}), and does not vote until a leader has replaced it")
            }
            Self::JustRepaired { reason } => {
                format!("has just replaced a damaged database with the leader's ({reason}); this warning lasts ten minutes")
            }
            Self::Outvoted => "has a tree that differs from that of a quorum, and does not repair itself".into(),
            Self::DigestDiffers => {
                "has a tree whose digest differs from the leader's, and either can be the wrong one".into()
            }
            Self::SuspectTree => "has a tree that failed its digest check at startup: this tree can be wrong, or that of \
                the leader that wrote the digests. Discard nothing before you have followed \"Digest mismatch\" in the \
                troubleshooting guide"
                .into(),
            Self::TreesDiffer { groups } => {
                let groups: Vec<_> = groups.iter().map(|group| tree_holders(group)).collect();
                format!(
                    "has a tree that not all members have: there is one {}. zkd cannot tell which is right, and replaces \
                     none. Save each with `zkd export`, and compare them as \"Digest mismatch\" in the troubleshooting guide says",
                    groups.join(", and another ")
                )
            }
            Self::DamagedFile { finding } => format!("has a damaged file that its next start would need ({finding})"),
            Self::CertificateExpires { seconds_left } => match seconds_left / 60 {
                _ if *seconds_left < 0 => "has an expired certificate or CA".into(),
                minutes @ ..120 => format!("has a certificate or CA that expires in {minutes} min"),
                minutes @ ..2880 => format!("has a certificate or CA that expires in {} hours", minutes / 60),
                minutes => format!("has a certificate or CA that expires in {} days", minutes / 1440),
            },
            Self::DamagedSettings { trust } => {
                let consequence = match trust {
                    SettingsTrust::Intact | SettingsTrust::LastIntact => "it applies the last intact version",
                    SettingsTrust::Salvaged => "it cannot trust them, and accepts operators only on its host",
                    SettingsTrust::Lost => "it cannot read them, and serves no clients",
                };
                format!(
                    "has shared settings that something other than `zkd config` has changed: {consequence}. Repair them with `zkd config password`"
                )
            }
            Self::IgnoresSettings { protections } => format!(
                "does not enforce the shared {}: check sharedSettings and sharedSettings.ignore in its zoo.cfg",
                ProtectionKind::list(protections)
            ),
            Self::KeptProtections { protections } => format!(
                "has kept security settings from before a restore or repair that differ from the ensemble's ({}). \
                 Store them with `zkd config adopt`",
                ProtectionKind::list(protections)
            ),
            Self::FullQuota { name, path } if may_name(path) => {
                format!("refuses writes of the application {name}, whose quota at {} is full", named(path))
            }
            Self::FullQuota { .. } => {
                "refuses writes of an application whose quota is full; `zkd app list` names it".into()
            }
            Self::ReplicatesToNonMembers { learners } => {
                let mut names: Vec<_> = learners.iter().take(NAMED_LEARNERS_MAX).map(learner_name).collect();
                if learners.len() > NAMED_LEARNERS_MAX {
                    names.push(format!("{} more", learners.len() - NAMED_LEARNERS_MAX));
                }
                let which = if learners.len() == 1 { "which is not a member" } else { "which are not members" };
                format!("replicates to {}, {which}", names.join(", "))
            }
            // The key is not named, because a mistyped line can have a password in it.
            Self::IgnoresSecurityKey => {
                "ignores an unknown key about TLS or authentication: see `unknown key` in its log, or `zkd migrate \
                 check`"
                    .into()
            }
            Self::KeepsOldCertificate => {
                "cannot read its changed keys or certificates: see its log before a restart".into()
            }
            Self::DistrustsOwnCertificate => {
                "no longer trusts its own certificate, so the next election may fail: correct its ssl.quorum trust stores".into()
            }
            Self::RefusedByServers { reason } => {
                format!("cannot reconnect to the other servers, because they refuse its certificate ({reason})")
            }
            Self::UntrustedByServers { servers } => format!(
                "cannot reconnect to {servers}, where the CA of its certificate is not trusted: give it a new certificate, or \
                 correct the ssl.quorum trust stores there"
            ),
            Self::UnreachableFromServers { servers, reason } => format!(
                "gets no new connections from {servers} ({reason}), which an election needs: check the firewalls, and the address \
                 in its server.N entry"
            ),
            Self::CannotReachServers { servers, reason } => format!(
                "cannot make new connections to {servers} ({reason}), which an election needs: check the firewalls, and its \
                 server.N entries"
            ),
            Self::DistrustsServers { servers } => format!(
                "cannot reconnect to {servers}, because it does not trust the CA of the certificates there: correct its \
                 ssl.quorum trust stores"
            ),
            Self::NeedsRevocationHost { reason } => {
                format!("could not rejoin after a restart, which forgets its cached CRLs and OCSP responses ({reason})")
            }
            Self::RefusedByClients { reason } => format!("has a certificate that clients refuse ({reason})"),
            Self::RevokedCertificate => "has a revoked certificate: give it a new one".into(),
            Self::NoRoomForClients => {
                "refuses new sessions, because connections fill their share of its memory; add memory or members".to_owned()
            }
            Self::ClosedClientPort { address } => format!("cannot listen for clients at {address}, so none can connect"),
            Self::RefusesNewCertificate { reason } => {
                format!("does not use its new certificate, but would after a restart ({reason})")
            }
        }
    }
}

/// For example, `on servers 1 and 2`.
fn tree_holders(group: &[Sid]) -> String {
    let ids: Vec<_> = group.iter().map(|sid| sid.0.to_string()).collect();
    match ids.split_last() {
        Some((last, others)) if !others.is_empty() => format!("on servers {} and {last}", others.join(", ")),
        Some(_) | None => format!("on server {}", ids.concat()),
    }
}

fn learner_name(learner: &ConnectedLearner) -> String {
    match learner.sid {
        Some(sid) => format!("server {} at {}", sid.0, learner.address),
        None => format!("a server at {}", learner.address),
    }
}
