//! The requests and responses of the admin server's actions, for the server, the tools and the console. docs/reference/admin-api.md describes
//! their fields. [`http_client`] sends them, and [`overview`] asks all members for their state.

#![expect(missing_docs, reason = "docs/reference/admin-api.md describes the fields")]

pub mod access;
pub mod http_client;
pub mod overview;
pub mod parameters;
pub mod rebalance;
pub mod sessions;
pub mod top;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zkd_core::config::{ConfigChanges, SettingOrigin, exact_size};
use zkd_core::database::pipeline::TraceKind;
use zkd_core::wire::ids::{SessionId, Sid, Zxid};

use self::parameters::{ClientFilter, Parameter, Parameters, UpTo, ZnodePath, read};
use self::sessions::{LIMIT_MAX, SessionIdText, SessionList, SessionOrder, ShownSession};

/// The longest trace, ms.
pub const TRACE_MS_MAX: u64 = 3_600_000;
/// The most events that a server sends in a second.
pub const TRACE_RATE_MAX: u64 = 5000;

/// How long a link to the console works.
pub const CONSOLE_LINK_LIFETIME: Duration = Duration::from_secs(5 * 60);

/// The link that logs in at the console with this `url`. Browsers do not send a fragment, so no proxy logs the token.
pub fn console_link(url: &str, token: &str) -> String {
    format!("{url}#/?token={token}")
}

/// The request for an action.
pub trait Action: Sized {
    /// The name of its route.
    const NAME: &'static str;
    type Response: Serialize + DeserializeOwned;
    /// Refuses unknown parameters, so that a misspelt `dry_run` changes nothing.
    fn read(parameters: &Parameters) -> Result<Self, String>;
    fn parameters(&self) -> Parameters;
}

macro_rules! requests {
    ($($route:literal: $name:ident { $($field:ident: $type:ty),* } -> $response:ty;)*) => {$(
        #[derive(Clone, Debug)]
        pub struct $name {
            $(pub $field: $type,)*
        }

        impl Action for $name {
            const NAME: &'static str = $route;
            type Response = $response;

            fn read(parameters: &Parameters) -> Result<Self, String> {
                refuse_unknown($route, parameters, &[$(stringify!($field)),*])?;
                Ok(Self { $($field: read(parameters, stringify!($field))?),* })
            }

            fn parameters(&self) -> Parameters {
                present(&[$((stringify!($field), self.$field.text())),*])
            }
        }
    )*};
}

fn refuse_unknown(route: &str, parameters: &Parameters, known: &[&str]) -> Result<(), String> {
    let Some((name, _)) = parameters.iter().find(|(name, _)| !known.contains(&name.as_str())) else { return Ok(()) };
    Err(format!("{route} has no parameter {name:?}; its parameters are: {}", known.join(", ")))
}

fn present(all: &[(&str, Option<String>)]) -> Parameters {
    all.iter().filter_map(|(name, text)| Some(((*name).to_owned(), text.clone()?))).collect()
}

requests! {
    "backup_completed": ReportBackup {
        zxid: Zxid, age_ms: u64, max_age_ms: Option<u64>, location: Option<String>
    } -> Acknowledged;
    "leader_move": MoveLeader { to: Option<Sid>, dry_run: bool } -> LeaderMoved;
    "members": ListMembers {} -> MemberList;
    "member_add": AddMember {
        entry: String, observer: bool, wait: Option<u64>, force: bool, version: Option<String>, dry_run: bool
    } -> MembersChanged;
    "member_remove": RemoveMember { id: Sid, force: bool, version: Option<String>, dry_run: bool } -> MembersChanged;
    "member_replace": ReplaceMember {
        id: Sid, entry: String, observer: bool, wait: Option<u64>, force: bool, version: Option<String>, dry_run: bool
    } -> MembersChanged;
    "drain": DrainMember { over: Option<Duration>, within: Option<Duration>, force: bool, dry_run: bool } -> Drained;
    "resume": ResumeMember { dry_run: bool } -> Resumed;
    "rebalance": Rebalance { over: Option<Duration>, dry_run: bool } -> Rebalanced;
    "reload": ReloadConfig { dry_run: bool } -> ConfigReloaded;
    "config_list": ListSettings { own: bool } -> SettingList;
    "config_get": GetSetting { key: String } -> ShownSetting;
    "config_set": SetSetting { key: String, value: String, force: bool, dry_run: bool } -> SettingsChanged;
    "config_unset": UnsetSetting { key: String, force: bool, dry_run: bool } -> SettingsChanged;
    "config_password": SetPassword { login: String, force: bool, dry_run: bool } -> SettingsChanged;
    "config_adopt": AdoptProtections { keys: Vec<String>, discard: bool, dry_run: bool } -> SettingsChanged;
    "console_link": GetConsoleLink {} -> ConsoleToken;
    "access_list": ListAccess {} -> access::AccessList;
    "app_list": ListApps {} -> AppList;
    "app_add": AddApp {
        name: String, rule: String, max_znodes: Option<u64>, max_bytes: Option<u64>, rate: Option<u64>, force: bool, dry_run: bool
    } -> SettingsChanged;
    "app_remove": RemoveApp { name: String, force: bool, dry_run: bool } -> SettingsChanged;
    "sessions": ListSessions {
        sort: Option<SessionOrder>, limit: Option<UpTo<LIMIT_MAX>>, path: Option<ZnodePath>, address: Option<ClientFilter>,
        user: Option<String>, ids: Vec<SessionId>, detached: bool
    } -> SessionList;
    "session": ShowSession { id: Option<SessionId>, path: Option<ZnodePath>, limit: Option<UpTo<LIMIT_MAX>> } -> ShownSession;
    "session_close": EndSession { id: SessionId, dry_run: bool } -> SessionClosed;
    "connected_sessions": ListConnected {} -> ConnectedIds;
    "trace": TracePath {
        path: ZnodePath, duration_ms: Option<UpTo<TRACE_MS_MAX>>, limit: Option<UpTo<{ u64::MAX }>>,
        rate: Option<UpTo<TRACE_RATE_MAX>>, only: Vec<TraceKind>, session: Option<String>
    } -> Traced;
}

/// Servers of earlier releases lack some fields, which then have their defaults.
macro_rules! responses {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty),* })*) => {$(
        #[derive(Clone, Debug, Default, Serialize, Deserialize)]
        #[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
        #[serde(default)]
        pub struct $name {
            $($(#[$attribute])* pub $field: $type,)*
        }
    )*};
}

responses! {
    Acknowledged { message: String }
    ConsoleToken { token: String }
    LeaderMoved {
        message: String, from: Option<i64>, to: i64, moved: bool, dry_run: bool,
        #[serde(skip_serializing_if = "Option::is_none")] epoch: Option<i32>,
        #[serde(skip_serializing_if = "Option::is_none")] duration_ms: Option<u64>
    }
    MemberList { message: String, config_version: Option<String>, reconfig_enabled: bool, leader: Option<i64>, members: Vec<ListedMember> }
    ListedMember {
        id: i64, voter: bool, state: String, error: Option<String>, behind: Option<u64>, quorum_addresses: Vec<String>,
        election_addresses: Vec<String>, client_address: Option<String>, secure_client_address: Option<String>,
        admin: Option<String>, leader_priority: Option<u32>, draining: Option<bool>, entry: String
    }
    MembersChanged { message: String, outcome: ChangeOutcome, config_version: String, entries: Vec<String>, steps: Vec<String> }
    Drained { message: String, may_stop: bool, #[serde(flatten)] tally: DrainTally }
    DrainTally {
        /// Connected, and still to be closed.
        waiting: u64,
        /// Closed, and not seen at another member yet.
        reconnecting: u64,
        moved: u64,
        /// Closed, and never seen again. Includes `abandoned`.
        expired: u64,
        /// The part of `waiting` that will lose its sessions, because it never resumes one.
        cannot_resume: u64,
        /// Such clients that were closed.
        abandoned: u64,
        /// Those that cannot move.
        remaining: u64,
        remaining_clients: Vec<RemainingClient>
    }
    RemainingClient { session: String, address: String, reason: String }
    SettingsChanged { message: String, changed: bool, exceptions: Vec<String>, warnings: Vec<String>, old: Option<String>, new: Option<String> }
    AppList { applications: Vec<ListedApp> }
    ListedApp {
        name: String, identity: String, mode: String, subtrees: Vec<AppSubtree>, read_paths: Vec<String>, sessions: u64,
        /// On the busiest member, because each member has the whole rate.
        requests_per_second: u64,
        max_rate: Option<u64>, violations: u64, recent_violation: Option<String>,
        /// Its subtrees whose quotas refuse writes. Only the leader knows them.
        full_paths: Vec<String>
    }
    AppSubtree { path: String, znodes: u64, bytes: u64, is_partial: bool, max_znodes: Option<u64>, max_bytes: Option<u64> }
    Resumed { message: String, was_draining: bool }
    Rebalanced { message: String, before: u64, after: u64, share: u64, surplus: u64, moved: u64, even: bool, lost: u64 }
    SessionClosed { message: String, session: SessionIdText, ephemerals: usize, ephemeral_paths: Vec<String>, closed: bool }
    ConnectedIds { member: Option<i64>, sessions: Vec<SessionIdText> }
    Traced { message: String, events: u64, dropped: u64, ended_by: String }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum ChangeOutcome {
    #[default]
    Unchanged,
    Changed,
    /// A dry run.
    Planned,
    /// Without `reconfigEnabled`, the operator has to follow the steps.
    Manual,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ConfigReloaded {
    pub message: String,
    #[serde(flatten)]
    pub report: ReloadReport,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SettingList {
    pub settings: Vec<ListedSetting>,
    /// With `own`: the keys that may differ between members. Releases up to 0.6.0 do not report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub others: Option<Vec<ListedSetting>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ShownSetting {
    #[serde(flatten)]
    pub setting: ListedSetting,
    /// Whether it has a value that is not shown.
    pub hidden: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ListedSetting {
    pub key: String,
    /// `None` for a secret, and if there is no value.
    pub value: Option<String>,
    /// A value that has secrets, with `(hidden)` in their place. It is apart from `value`, which a script may write back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redacted: Option<String>,
    pub origin: SettingOrigin,
}

impl ListedApp {
    /// What the operator has set, in one line.
    pub fn record(&self) -> String {
        let subtree = |AppSubtree { path, max_znodes, max_bytes, .. }: &AppSubtree| {
            let limits = max_znodes.map(|count| format!("{count} znodes")).into_iter().chain(max_bytes.map(exact_size));
            format!("{path} (quota: {})", limits.reduce(|one, other| one + ", " + &other).as_deref().unwrap_or("none"))
        };
        let paths =
            self.subtrees.iter().map(subtree).chain(self.read_paths.iter().map(|path| format!("{path} (read-only)")));
        let rate = self.max_rate.map_or_else(|| "no rate limit".to_owned(), |rate| format!("{rate} requests/s"));
        [self.identity.clone()]
            .into_iter()
            .chain(paths)
            .chain([rate, format!("mode {}", self.mode)])
            .collect::<Vec<_>>()
            .join("; ")
    }
}

impl AppList {
    /// Combines the lists of several members.
    pub fn merge(lists: impl IntoIterator<Item = Self>) -> Self {
        let mut all = BTreeMap::<_, ListedApp>::new();
        for app in lists.into_iter().flat_map(|list| list.applications) {
            let sum =
                all.entry(app.name.clone()).or_insert_with(|| ListedApp { sessions: 0, violations: 0, ..app.clone() });
            sum.sessions = sum.sessions.saturating_add(app.sessions);
            sum.violations = sum.violations.saturating_add(app.violations);
            sum.requests_per_second = sum.requests_per_second.max(app.requests_per_second);
            sum.full_paths = std::mem::take(&mut sum.full_paths).max(app.full_paths);
            sum.recent_violation = sum.recent_violation.take().or(app.recent_violation);
        }
        Self { applications: all.into_values().collect() }
    }
}

/// The result of a reload.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReloadReport {
    /// The configuration file, if the server has one.
    pub file: Option<String>,
    /// What has changed, or would change.
    #[serde(flatten)]
    pub changes: ConfigChanges,
}

impl ReloadReport {
    /// The numbers of changes, as the end of a sentence.
    pub fn summary(&self, dry_run: bool) -> String {
        let counted = |count: usize, one: &str, many: &str| match count {
            0 => None,
            1 => Some(format!("1 change {one}")),
            count => Some(format!("{count} changes {many}")),
        };
        let done = if dry_run { "to apply" } else { "applied" };
        let applied = counted(self.changes.applied.len(), done, done);
        let waiting = counted(self.changes.needs_restart.len(), "needs a restart", "need a restart");
        let parts: Vec<_> = applied.into_iter().chain(waiting).collect();
        if parts.is_empty() { "no changes".to_owned() } else { parts.join("; ") }
    }
}
