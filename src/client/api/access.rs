//! The response of `access_list`, which `zkd access` and the console read.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) enum AccessKind {
    Operator,
    Application,
    Revocation,
    /// The certificate of a connected client.
    Certificate,
}

impl AccessKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::Application => "application",
            Self::Revocation => "revocation",
            Self::Certificate => "certificate",
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct AccessEntry {
    pub(crate) kind: AccessKind,
    /// `SCHEME:NAME` without secrets, or a description of a group.
    pub(crate) identity: String,
    /// For a person to read: the setting that it comes from, and what it allows or refuses.
    pub(crate) details: String,
    /// When a certificate expires, as in RFC 3339.
    pub(crate) expires: Option<String>,
    /// How many clients are connected with a certificate.
    pub(crate) connections: u64,
    /// The members that report it. Empty on a standalone server.
    pub(crate) servers: Vec<i64>,
}

impl AccessEntry {
    pub(crate) const fn new(kind: AccessKind, identity: String, details: String) -> Self {
        Self { kind, identity, details, expires: None, connections: 0, servers: Vec::new() }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct AccessList {
    pub(crate) entries: Vec<AccessEntry>,
}

impl AccessList {
    /// Makes one sorted list of those of several members.
    pub(crate) fn merge(lists: impl IntoIterator<Item = Self>) -> Self {
        let mut all = BTreeMap::<_, AccessEntry>::new();
        for entry in lists.into_iter().flat_map(|list| list.entries) {
            let key = (entry.kind, entry.expires.clone(), entry.identity.clone(), entry.details.clone());
            match all.get_mut(&key) {
                Some(known) => {
                    known.connections = known.connections.saturating_add(entry.connections);
                    known.servers.extend(entry.servers);
                    known.servers.dedup();
                }
                None => drop(all.insert(key, entry)),
            }
        }
        Self { entries: all.into_values().collect() }
    }
}
