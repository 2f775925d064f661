//! Finds the members that could not reconnect to each other, because one does not trust the other's certificate.
//!
//! Open connections outlast a change of trust stores, so otherwise that would show only at the next restart or election.

use std::collections::BTreeSet;

use zkd_core::metrics::Warning;
use zkd_io::security::tls::QuorumCredentials;

use super::{Member, server_names};

/// One member's refusal of another one's certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Refusal {
    by: i64,
    of: i64,
}

impl Refusal {
    const fn partner_of(self, id: i64) -> Option<i64> {
        if self.by == id {
            Some(self.of)
        } else if self.of == id {
            Some(self.by)
        } else {
            None
        }
    }
}

fn credentials(member: &Member) -> Option<&QuorumCredentials> {
    member.info.as_ref()?.quorum_credentials.as_ref()
}

/// Adds a notice to as few members as are needed to account for all refusals. The others can then do without them.
pub(super) fn note_distrust(members: &mut [Member]) {
    let mut refusals = Vec::new();
    for one in members.iter() {
        // Observers do not connect to each other.
        for other in members.iter().filter(|other| other.id != one.id && (one.voter || other.voter)) {
            let (Some(by), Some(of)) = (one.id, other.id) else { continue };
            if credentials(one).zip(credentials(other)).is_some_and(|(own, others)| own.distrusts(others)) {
                refusals.push(Refusal { by, of });
            }
        }
    }
    for (id, warning) in blame(refusals) {
        let member = members.iter_mut().find(|member| member.id == Some(id));
        if let Some(info) = member.and_then(|member| member.info.as_mut()) {
            info.note(&warning);
        }
    }
}

/// Takes the member that is cut off from the most others, until no refusal is left.
fn blame(mut refusals: Vec<Refusal>) -> Vec<(i64, Warning)> {
    let mut blamed = Vec::new();
    loop {
        let partners = |id| -> BTreeSet<i64> { refusals.iter().filter_map(|one| one.partner_of(id)).collect() };
        // Of equal ones the last is taken, which is one whose certificate is refused.
        let candidates = refusals.iter().map(|one| one.by).chain(refusals.iter().map(|one| one.of));
        let Some(id) = candidates.max_by_key(|id| partners(*id).len()) else { return blamed };
        let refusing: Vec<_> = refusals.iter().filter(|one| one.of == id).map(|one| one.by).collect();
        let refused: Vec<_> = refusals.iter().filter(|one| one.by == id).map(|one| one.of).collect();
        if !refusing.is_empty() {
            blamed.push((id, Warning::UntrustedByServers { servers: server_names(&refusing) }));
        }
        if !refused.is_empty() {
            blamed.push((id, Warning::DistrustsServers { servers: server_names(&refused) }));
        }
        refusals.retain(|one| one.partner_of(id).is_none());
    }
}

/// A sentence about the members whose stores are not known, if the ensemble uses TLS between servers.
pub(super) fn unchecked_trust(members: &[Member]) -> Option<String> {
    if !members.iter().filter_map(credentials).any(QuorumCredentials::calls_with_tls) {
        return None;
    }
    let unknown = members.iter().filter(|member| member.info.is_some() && credentials(member).is_none());
    let names: Vec<_> = unknown.map(Member::name).collect();
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "Not checked: whether the certificates still allow a reconnection of {}.",
        names.join(", ").to_lowercase()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_member_that_has_missed_a_change_is_named() {
        let refusal = |by, of| Refusal { by, of };
        let servers = "servers 1, 2".to_owned();
        let old_certificate = blame(vec![refusal(1, 3), refusal(2, 3)]);
        assert_eq!(old_certificate, [(3, Warning::UntrustedByServers { servers: servers.clone() })]);
        let old_trust_store = blame(vec![refusal(3, 1), refusal(3, 2)]);
        assert_eq!(old_trust_store, [(3, Warning::DistrustsServers { servers })]);
        let one_pair = blame(vec![refusal(1, 2)]);
        assert_eq!(one_pair, [(2, Warning::UntrustedByServers { servers: "server 1".to_owned() })]);
    }
}
