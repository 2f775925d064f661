//! The state of a whole ensemble, for `zkd status` and the web console. Every member is asked, and a verdict sums up the
//! responses in one sentence.

mod ask;
mod blame;
mod catch_up;
mod collect;
mod differences;
mod distrust;
mod endpoint;
mod enforcement;
mod findings;
mod kinship;
mod links;
mod other_entries;
mod targets;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

pub use ask::{NoResponse, Reached, ask, four_letter_word};
pub(super) use ask::{addresses_of, open};
pub use collect::{collect, collect_around};
pub use differences::{differing_settings, server_names};
pub use endpoint::Endpoint;
pub use findings::{Finding, Severity, Subject};
pub use kinship::are_two_processes;
use serde::{Deserialize, Serialize};
pub use targets::{InvalidTarget, NamedServer, Route, Targets};
pub use verdict::{Assessment, Level, Verdict};
use zkd_core::config::SharingConfig;
use zkd_core::metrics::{Warning, WarningKind};
use zkd_core::operations::health::{Liveness, MemberState};
use zkd_core::replication::peer::{LinkTest, Mode};
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_io::security::tls::{OwnCertificate, QuorumCredentials};

use super::http_client::AdminUrl;

/// The state of an ensemble or of a standalone server.
#[derive(Clone, Debug, Serialize)]
pub struct Overview {
    /// The state of the ensemble in one sentence.
    pub verdict: Verdict,
    /// The members, sorted by id, then servers that belong to no ensemble.
    pub members: Vec<Member>,
    /// The configuration by which they are judged; empty if none is known.
    #[serde(skip)]
    pub known: Vec<KnownMember>,
}

impl Overview {
    /// The member with this `myid`.
    #[must_use]
    pub fn member(&self, id: i64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == Some(id))
    }

    /// The member that leads, if it has answered.
    #[must_use]
    pub fn leader(&self) -> Option<&Member> {
        verdict::leader(&self.members)
    }

    /// Whether a server is a member, as far as the members are known. The user may have named a removed one.
    #[must_use]
    pub fn belongs(&self, server: &Member) -> bool {
        self.known.is_empty() || self.known.iter().any(|member| Some(member.id) == server.id)
    }

    /// The ensemble's identity, according to its leader or else to any member.
    #[must_use]
    pub fn ensemble_id(&self) -> Option<&str> {
        self.leader().into_iter().chain(&self.members).find_map(|member| member.info.as_ref()?.ensemble_id.as_deref())
    }

    /// The states of the members. `own_leader` applies if no leader has answered.
    #[must_use]
    pub fn liveness(&self, own_leader: Option<Sid>) -> Liveness {
        let infos = || self.members.iter().filter_map(|member| Some((Sid(member.id?), member.info.as_ref()?)));
        let leader = self.leader().and_then(|leader| leader.id).map(Sid).or(own_leader);
        let report = self.leader().and_then(|leader| leader.info.as_ref());
        let observers = || infos().flat_map(|(_, info)| &info.observers).copied().map(Sid);
        // Apache's leaders and those of older releases do not list all their learners.
        let unlisted = infos().filter(|(_, info)| report.is_none_or(|of| of.ports.is_none()) && info.state().works());
        let voters = report.into_iter().flat_map(|info| &info.quorum).copied().map(Sid).chain(leader);
        Liveness {
            leader,
            following: voters.chain(observers()).chain(unlisted.map(|(sid, _)| sid)).collect(),
            observing: observers().collect(),
            states: infos().map(|(sid, info)| (sid, info.state())).collect(),
            refused: infos().filter(|(_, info)| verdict::is_refused(info, &self.members)).map(|(sid, _)| sid).collect(),
        }
    }

    /// A sentence for each member that does not enforce the shared settings.
    #[must_use]
    pub fn gaps_in_enforcement(&self) -> Vec<String> {
        let of_member = |member: &Member| -> Vec<_> {
            let warnings = member.info.iter().flat_map(|info| &info.unenforced);
            warnings.map(|text| format!("{} {text}.", member.name())).collect()
        };
        let silent = enforcement::silent_gaps(&self.members).into_iter().map(|gap| gap.text);
        self.members.iter().flat_map(of_member).chain(silent).collect()
    }

    /// Whether the verdict is open only because the voters are still testing their links.
    #[must_use]
    pub fn awaits_link_tests(&self) -> bool {
        self.verdict.level == Level::Unknown && !links::awaited_tests(&self.members).is_empty()
    }

    /// The verdict in its parts.
    #[must_use]
    pub fn assessment(&self) -> Assessment {
        verdict::assess_named(&self.members, &self.known)
    }

    /// Removes the names of znodes from the warnings.
    pub fn hide_paths(&mut self) {
        for info in self.members.iter_mut().filter_map(|member| member.info.as_mut()) {
            info.warnings_without_paths.take().into_iter().for_each(|warnings| info.warnings = warnings);
        }
        self.verdict = verdict::judge_named(&self.members, &self.known);
    }

    /// The verdict's level without the warnings about backups, and about what clients store or watch, such as a full quota.
    #[must_use]
    pub fn level_of_members(&self) -> Level {
        let mut members = self.members.clone();
        for info in members.iter_mut().filter_map(|member| member.info.as_mut()) {
            info.backup = None;
            let warnings = std::mem::take(&mut info.warnings).into_iter();
            info.warnings = warnings.filter(|text| !info.kind_of(text).is_about_clients()).collect();
        }
        verdict::judge_named(&members, &self.known).level
    }

    /// The most recent backup that any member knows of.
    #[must_use]
    pub fn last_backup(&self) -> Option<&LastBackup> {
        verdict::last_backup(&self.members)
    }
}

/// One member: its own response, or what other members know of it.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct Member {
    /// Its `myid`, if that is known.
    pub id: Option<i64>,
    /// Where clients connect, or its host if no member knows more.
    pub address: String,
    /// Whether it votes.
    pub voter: bool,
    /// The reason why it has not answered.
    pub error: Option<String>,
    /// What that reason says about the member.
    #[serde(skip)]
    pub absence: Absence,
    /// Whether the user has named it. In a server's overview: whether it is that server.
    #[serde(skip)]
    pub named: bool,
    /// Whether a server of another ensemble has answered at its address. It is sent no login and no action.
    #[serde(skip)]
    pub is_foreign: bool,
    /// Its client port, if that is known and can be used from here.
    #[serde(skip)]
    pub client: Option<Endpoint>,
    /// Why its client port rejects the caller's certificate, if another member's accepts that.
    #[serde(skip)]
    pub rejects_caller: Option<String>,
    /// Its admin server, if that is known and can be used from here.
    #[cfg_attr(feature = "typescript", ts(as = "Option<String>"))]
    pub admin: Option<AdminUrl>,
    /// The number of transactions that it lacks, compared with the leader, or else with the most up-to-date member.
    pub behind: Option<u64>,
    /// Its own response.
    #[serde(flatten)]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub info: Option<MemberInfo>,
}

impl Member {
    /// `Server ID`, or its address if the id is unknown.
    #[must_use]
    pub fn name(&self) -> String {
        self.id.map_or_else(|| self.address.clone(), |id| format!("Server {id}"))
    }

    /// Whether it has answered that it serves clients.
    #[must_use]
    pub fn serves(&self) -> bool {
        self.info.as_ref().is_some_and(|info| info.serves)
    }

    /// Whether it has answered that it has no port for clients, with or without TLS.
    fn lacks_client_port(&self) -> bool {
        self.info.as_ref().is_some_and(MemberInfo::lacks_client_port)
    }
}

fn info_mut(members: &mut [Member], id: i64) -> Option<&mut MemberInfo> {
    members.iter_mut().find(|member| member.id == Some(id))?.info.as_mut()
}

/// What can be concluded from a missing response.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Absence {
    /// Its host refuses the connection, or it is loading its data: it is not part of a quorum.
    Down,
    /// It is frozen or its host is down, or the network between here and there has failed.
    #[default]
    Silent,
    /// Nothing: its address is unknown, or the settings for TLS do not fit.
    NotAsked,
    /// It runs, with a certificate that is refused here. Other members may refuse it too.
    BadCertificate,
    /// A server runs there, but with the `myid` of another member.
    WrongId,
}

/// The response to the four-letter word and the command `info`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct MemberInfo {
    /// `myid`; `None` for a standalone server.
    #[serde(skip_serializing)]
    pub id: Option<i64>,
    /// The identity of the ensemble that its data belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// Present with `sharedSettings=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub shared_settings: Option<SharingState>,
    /// The names of the protections among the shared settings. Apache's servers and releases up to 0.3.0 do not report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub protections: Option<BTreeSet<String>>,
    /// Whether the passwords of its sessions come from the database's generated secret. 0.6.0 knows none, and does not say.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub uses_generated_secret: Option<bool>,
    /// Those of its `warnings` that concern the shared settings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub unenforced: Vec<String>,
    /// The name of the socket at which root and the server's own user reach its admin server. Each process draws a new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub host_socket: Option<String>,
    /// The certificates with which root on its host, and the member itself, connect to the members. 0.4.0 does not report them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub certificates: BTreeSet<OwnCertificate>,
    /// Its certificates and trust stores for other servers. Only its own response has them, from 0.6.0 on.
    #[serde(skip_serializing)]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub quorum_credentials: Option<QuorumCredentials>,
    /// As in `srvr`.
    #[cfg_attr(feature = "typescript", ts(as = "String"))]
    pub role: Mode,
    /// Whether it serves clients.
    pub serves: bool,
    /// Whether it keeps its role although its leader, or its quorum, is silent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub is_cut_off: bool,
    /// Whether the writes that it has logged have long been waiting for their commit.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub stalls: bool,
    /// What its tests of the other voters' ports have shown, by their ids. Apache's servers and 0.6.0 have no such tests.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub link_tests: Option<BTreeMap<i64, LinkTest>>,
    /// The last transaction that it has applied, in hexadecimal as in logs.
    pub zxid: String,
    /// The leader that it follows, or itself.
    pub leader: Option<i64>,
    /// How long the leader's commits take to reach it, at most, ms. If a member does not report it, as Apache's do not, an overview has
    /// the time that it took to catch up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_ms: Option<u64>,
    /// Client connections.
    pub clients: u64,
    /// Mean latency of requests, ms. zkd reports the last minute, Apache the time since its start.
    pub latency_ms: f64,
    /// Mean time of a log flush in the last minute, ms.
    pub flush_ms: Option<f64>,
    /// Requests that wait for a response.
    pub outstanding: i64,
    /// Free space of the disk with the transaction log.
    pub disk_free_bytes: Option<u64>,
    /// Size of that disk.
    pub disk_total_bytes: Option<u64>,
    /// Whether writes are blocked because the disk is full.
    pub disk_full: bool,
    /// Whether its disk has no free inodes, which makes it full whatever space is left.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_inodes: bool,
    /// Why it cannot write the current members to its configuration files. `warnings` says so too.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub unsaved_members: Option<String>,
    /// How long the process has run.
    pub uptime_seconds: u64,
    /// The software and its version.
    pub version: String,
    /// The reason, if the server hangs and should be restarted.
    pub hangs: Option<String>,
    /// What needs an operator's attention. Each text continues the server's name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The same without the names of znodes, if they have any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings_without_paths: Option<Vec<String>>,
    /// Like `warnings`, but they leave the verdict's level alone: the remedy may be a rolling restart, which waits for that.
    /// The exception are those about certificates that a restart would make worse, which the verdict treats as warnings.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub notices: BTreeSet<String>,
    /// The kind of each text in `warnings`, `warnings_without_paths` and `notices`. Only its own response has them, from 0.6.0 on.
    #[serde(skip_serializing)]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub warning_kinds: BTreeMap<String, WarningKind>,
    /// The settings that must be the same on all members.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// For an operator: the fingerprints of the secret ones.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
    /// The reason, if it does not serve clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_service: Option<String>,
    /// Whether an operator has drained it.
    pub draining: bool,
    /// Whether it keeps its clients nevertheless, because no other member can take them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub drain_paused: bool,
    /// `leaderPriority`.
    pub leader_priority: u32,
    /// The last backup that was reported to it. Apache's servers and older releases know of none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<LastBackup>,
    /// What `zkd backup` has to know of it. Only its own response has that, from 0.7.0 on.
    #[serde(skip_serializing)]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub backup_source: Option<BackupSource>,
    /// Its own ports. Apache's servers and older releases do not report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ports: Option<MemberPorts>,
    /// The members that this server knows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<KnownMember>,
    /// On a leader: the ids of the voters that follow it, and its own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quorum: Vec<i64>,
    /// On a leader: the ids of the followers that are no voters for it, such as a new member during a static change. Apache's
    /// servers and releases up to 0.5.0 do not report them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub non_voting_followers: Option<Vec<i64>>,
    /// The ids of the observers that have caught up with this server, and learn from it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub observers: Vec<i64>,
    /// On a leader: whether writes continue after the failure of any one voter in `quorum`.
    pub survives_failure: bool,
}

/// Which shared settings a member has applied.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SharingState {
    /// The transaction that has written them, in hexadecimal as in logs.
    pub zxid: String,
    /// `sharedSettings.ignore`.
    pub ignored: Vec<String>,
}

impl SharingState {
    pub fn zxid(&self) -> Zxid {
        self.zxid.parse().unwrap_or_default()
    }

    pub fn accepts(&self, key: &str) -> bool {
        SharingConfig { is_enabled: true, ignored: self.ignored.clone() }.accepts(key)
    }
}

/// How far `zkd backup` has reported its location to be complete.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct LastBackup {
    /// The backup has every transaction that is older than this.
    pub age_seconds: u64,
    /// Its last transaction, in hexadecimal as in logs.
    pub zxid: String,
    /// Whether it is a continuous backup that should have reported again by now.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_overdue: bool,
}

/// A server as the source of backups.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupSource {
    /// The name of its host, and its admin port.
    pub host: String,
    /// Tells its data directory from a copy of it.
    pub directory: Option<String>,
    /// The locations that have had its backups, as `backup_completed` has named them.
    pub locations: Vec<String>,
    /// Whether its tree differs from a digest, or from the trees of the others.
    pub is_tree_suspect: bool,
}

/// What one member knows of another.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct KnownMember {
    /// Its `myid`.
    pub id: i64,
    /// Its first host.
    pub host: String,
    /// Where clients connect, if its `server.N` entry or the configuration gives the address.
    pub client_address: Option<String>,
    /// Whether it votes.
    pub voter: bool,
    /// Its group and its weight, if the ensemble has groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<(u64, u64)>,
    /// The ports that it has announced to the other members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<MemberPorts>,
    /// The `host_socket` that it has announced, which identifies its process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "typescript", ts(skip))]
    pub host_socket: Option<String>,
}

/// Where a server listens. A wildcard address stands for all addresses of its host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct MemberPorts {
    /// `clientPort`, as `HOST:PORT`.
    pub client: Option<String>,
    /// The port for clients with TLS, as `HOST:PORT`.
    pub secure_client: Option<String>,
    /// The URL of the admin server.
    pub admin: Option<String>,
}

impl MemberInfo {
    /// The last zxid as a number.
    #[must_use]
    pub fn zxid(&self) -> u64 {
        u64::from_str_radix(self.zxid.trim_start_matches("0x"), 16).unwrap_or_default()
    }

    /// Adds a notice.
    pub fn note(&mut self, notice: &Warning) {
        let text = notice.text(|_| false);
        self.warning_kinds.insert(text.clone(), notice.kind());
        self.notices.insert(text);
    }

    fn warn(&mut self, warning: &Warning) {
        let text = warning.text(|_| false);
        self.warning_kinds.insert(text.clone(), warning.kind());
        self.warnings.push(text);
    }

    /// The kind of one of its warnings or notices. Without one, nothing shows that a restart is safe.
    fn kind_of(&self, text: &str) -> WarningKind {
        self.warning_kinds.get(text).copied().unwrap_or(WarningKind::EndangersRestart)
    }

    /// The notice that it could not reconnect to the other members, if it has one.
    #[must_use]
    pub fn why_refused(&self) -> Option<&String> {
        self.notice(WarningKind::CannotReconnect).or_else(|| self.revocation())
    }

    /// Whether it warns that it lags behind its leader.
    #[must_use]
    pub fn lags(&self) -> bool {
        self.warnings.iter().any(|warning| self.kind_of(warning) == WarningKind::Lag)
    }

    fn notice(&self, kind: WarningKind) -> Option<&String> {
        self.notices.iter().find(|notice| self.kind_of(notice) == kind)
    }

    /// The notice that its certificate is revoked, if it has one.
    fn revocation(&self) -> Option<&String> {
        self.notice(WarningKind::Revoked)
    }

    fn lacks_client_port(&self) -> bool {
        // A server that is still starting may not know its port yet.
        let ports = self.ports.as_ref().filter(|_| self.role.has_quorum());
        ports.is_some_and(|ports| ports.client.is_none() && ports.secure_client.is_none())
    }

    /// The part that decides about its health.
    #[must_use]
    pub fn state(&self) -> MemberState {
        let Self { role: mode, is_cut_off, stalls, disk_full, draining, drain_paused, .. } = *self;
        let serves = self.serves && !self.lacks_client_port();
        let (hangs, zxid) = (self.hangs.is_some(), Zxid(self.zxid().cast_signed()));
        MemberState {
            mode,
            serves,
            hangs,
            is_cut_off,
            stalls,
            lags: self.lags(),
            disk_full,
            draining,
            drain_paused,
            zxid,
        }
    }
}
