//! The responses of the session routes, which `zkd session` reads.

use std::cmp::Reverse;
use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use zkd_core::wire::ids::SessionId;

use super::ListSessions;

/// The most rows or paths in one response.
pub const LIMIT_MAX: u64 = 10_000;
pub const LIMIT_DEFAULT: usize = 100;
/// The most session ids that one request may name.
pub const IDS_MAX: usize = 200;

/// What one member knows of a session.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct SessionRow {
    pub id: SessionIdText,
    /// Whether its client is connected to `member`. Otherwise only the timeout and the ephemerals are known.
    pub connected: bool,
    /// `None` also on a standalone server.
    pub member: Option<i64>,
    pub address: Option<String>,
    /// `SCHEME:USER`, without secrets.
    pub identities: Vec<String>,
    /// When the client's certificate became valid, seconds since 1970. Releases before 0.5.0 do not tell it.
    pub certificate_valid_from: Option<i64>,
    /// The age of the connection. No server records when a session began.
    pub age_ms: Option<u64>,
    pub timeout_ms: i32,
    pub ephemerals: usize,
    /// The number of watched paths.
    pub watches: usize,
    pub requests_per_second: u64,
    /// Whether only its member knows it (`localSessionsEnabled`).
    pub local: bool,
}

/// The response of `sessions`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct SessionList {
    /// The number of sessions that pass the filters, whatever the limit is.
    pub matching: usize,
    pub sessions: Vec<SessionRow>,
    /// The members that did not say which sessions they have. A session without a connection may be connected to one of them.
    pub unasked: Vec<i64>,
}

impl ListSessions {
    /// Makes one list of those of several members.
    pub fn merge(&self, lists: impl IntoIterator<Item = SessionList>) -> SessionList {
        let mut all = SessionList::default();
        for list in lists {
            all.matching = all.matching.saturating_add(list.matching);
            all.sessions.extend(list.sessions);
            all.unasked.extend(list.unasked);
        }
        // A session that has just moved, or whose member another one could not ask, has two rows.
        let (rows, mut seen) = (all.sessions.len(), HashSet::new());
        all.sessions.sort_by_key(|row| (!row.connected, row.age_ms));
        all.sessions.retain(|row| seen.insert(row.id));
        all.matching = all.matching.saturating_sub(rows - all.sessions.len());
        self.keep_first(&mut all.sessions);
        all
    }

    pub fn keep_first(&self, rows: &mut Vec<SessionRow>) {
        self.sort
            .unwrap_or(SessionOrder::Rate)
            .keep_first(rows, self.limit.map_or(LIMIT_DEFAULT, |limit| limit.0 as usize));
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum ShownSession {
    Session(SessionDetails),
    Lock(LockQueue),
}

/// The response of `session` for an id.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct SessionDetails {
    pub session: SessionRow,
    pub ephemeral_paths: Vec<String>,
    pub watched_paths: Vec<String>,
}

/// The response of `session` for a path.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct LockQueue {
    pub path: String,
    /// The number of holders and waiters, whatever the limit is.
    pub contenders: usize,
    /// Several only if they share a read lock.
    pub holders: Vec<LockContender>,
    /// The next holder first.
    pub waiters: Vec<LockContender>,
}

/// A znode that holds a lock or waits for it.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct LockContender {
    pub path: String,
    /// `None` if the znode is not ephemeral.
    pub session: Option<SessionIdText>,
    /// When it was created, ms since the Unix epoch.
    pub created_ms: i64,
}

/// The order of a list of sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub enum SessionOrder {
    /// Most requests per second first.
    Rate,
    /// Oldest connection first.
    Age,
    /// Most ephemerals first.
    Ephemerals,
    /// Most watches first.
    Watches,
    /// By session id.
    Id,
}

impl SessionOrder {
    /// Keeps the first `limit` rows, in order. Among equals, a session without a connection comes first, as the unusual one.
    fn keep_first(self, rows: &mut Vec<SessionRow>, limit: usize) {
        let key = |row: &SessionRow| {
            let size = match self {
                Self::Rate => row.requests_per_second,
                Self::Age => row.age_ms.unwrap_or(u64::MAX),
                Self::Ephemerals => row.ephemerals as u64,
                Self::Watches => row.watches as u64,
                Self::Id => 0,
            };
            (Reverse(size), row.connected && self != Self::Id, row.id.0.0.cast_unsigned())
        };
        if rows.len() > limit {
            rows.select_nth_unstable_by_key(limit, key);
            rows.truncate(limit);
        }
        rows.sort_unstable_by_key(key);
    }
}

/// A session id that is a string in JSON, because JavaScript's numbers have only 53 bits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct SessionIdText(#[cfg_attr(feature = "typescript", ts(type = "string"))] pub SessionId);

impl From<SessionIdText> for String {
    fn from(id: SessionIdText) -> Self {
        id.0.to_string()
    }
}

impl TryFrom<String> for SessionIdText {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        parse_session_id(&text).map(Self)
    }
}

/// Parses a session id: hexadecimal as in logs, or decimal as kazoo and `ephemeralOwner` in JSON show it. Digits that could be
/// either are refused, because a guess could close the wrong session.
pub fn parse_session_id(text: &str) -> Result<SessionId, String> {
    let hexadecimal = |digits: &str| {
        let id = u64::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'));
        id.map(|id| SessionId(id.cast_signed()))
    };
    let text = text.trim();
    let id = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => hexadecimal(digits),
        None => {
            let decimal = text.parse::<i64>().ok().or_else(|| text.parse::<u64>().ok().map(u64::cast_signed));
            match (hexadecimal(text), decimal.map(SessionId)) {
                (Some(one), Some(other)) if one != other => {
                    return Err(format!(
                        "session id {text} is ambiguous: write {one} if it is hexadecimal, or {other} if it is decimal"
                    ));
                }
                (one, other) => one.or(other),
            }
        }
    };
    id.ok_or_else(|| {
        format!("invalid session id {text:?}: expected for example 0x100002c3a5b0000 or 72057783995596800")
    })
}

/// "1 client", "2 clients".
pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_hexadecimal_or_decimal_and_never_guessed() {
        let id = SessionId(0x100_002c_3a5b_0000);
        for text in ["0x100002c3a5b0000", "0X100002C3A5B0000", "100002c3a5b0000", &id.0.to_string()] {
            assert_eq!(parse_session_id(text), Ok(id), "{text}");
        }
        for text in ["0xfffffffffffffffe", "-2", "18446744073709551614"] {
            assert_eq!(parse_session_id(text), Ok(SessionId(-2)), "{text}");
        }
        assert!(parse_session_id("100000012340000").is_err_and(|error| error.contains("ambiguous")));
        for text in ["", "0x", "0x+1", "0x-1", "lock", "0x10000000000000000", "99999999999999999999"] {
            assert!(parse_session_id(text).is_err_and(|error| error.starts_with("invalid")), "{text}");
        }
    }
}
