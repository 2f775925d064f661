//! Addresses and `server.N` entries, as the operator thinks of them.

use std::collections::BTreeMap;
use std::fmt;

use zkd_core::config::{ServerRole, ServerSpec};
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Sid;

/// The address of a host. All hosts use the same ports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Address(pub(super) u32);

impl Address {
    /// `None` for a wildcard.
    pub(super) fn of(server: &ServerSpec) -> Option<Self> {
        server.addresses[0].host.strip_prefix('h')?.parse().ok().map(Self)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "h{}", self.0)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Entry {
    pub(super) address: Address,
    pub(super) role: ServerRole,
}

/// The members of an ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Entries(pub(super) BTreeMap<Sid, Entry>);

impl Entries {
    /// The entries of a configuration. A wildcard stands for `own`.
    pub(super) fn of(members: &Ensemble, own: Address) -> Self {
        let entry = |server| Entry { address: Address::of(server).unwrap_or(own), role: server.role };
        Self(members.servers().map(|(sid, server)| (sid, entry(server))).collect())
    }

    /// The lines of a file, with a wildcard for the address `wildcard`.
    pub(super) fn lines(&self, wildcard: Option<Address>) -> String {
        let line = |(sid, entry): (&Sid, &Entry)| {
            let host = if wildcard == Some(entry.address) { "0.0.0.0".to_owned() } else { entry.address.to_string() };
            format!("server.{}={host}:2888:3888:{}\n", sid.0, entry.role)
        };
        self.0.iter().map(line).collect()
    }

    pub(super) fn roles(&self) -> impl Iterator<Item = (Sid, ServerRole)> {
        self.0.iter().map(|(sid, entry)| (*sid, entry.role))
    }

    pub(super) fn voters(&self) -> Vec<Sid> {
        self.roles().filter(|(_, role)| *role == ServerRole::Participant).map(|(sid, _)| sid).collect()
    }

    /// Whether a configuration has these entries. A wildcard matches any address.
    pub(super) fn are_in(&self, members: &Ensemble) -> bool {
        let is_same = |(sid, server): (Sid, &ServerSpec)| {
            self.0.get(&sid).is_some_and(|entry| {
                entry.role == server.role && Address::of(server).is_none_or(|address| address == entry.address)
            })
        };
        members.servers().count() == self.0.len() && members.servers().all(is_same)
    }
}

impl fmt::Display for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (sid, entry) in &self.0 {
            let role = if entry.role == ServerRole::Observer { "o" } else { "" };
            write!(f, " {}{role}={}", sid.0, entry.address)?;
        }
        Ok(())
    }
}
