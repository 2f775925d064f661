//! Finds the members that could not reconnect to each other, because one does not trust the other's certificate.
//!
//! Open connections outlast a change of trust stores, so otherwise that would show only at the next restart or election.

use zkd_core::metrics::Warning;
use zkd_io::security::tls::QuorumCredentials;

use super::blame::{Blamed, Fault, blame};
use super::{Member, info_mut, server_names};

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
                refusals.push(Fault { by, of });
            }
        }
    }
    for Blamed { id, found_by, has_found } in blame(refusals) {
        let Some(info) = info_mut(members, id) else { continue };
        if !found_by.is_empty() {
            info.note(&Warning::UntrustedByServers { servers: server_names(&found_by) });
        }
        if !has_found.is_empty() {
            info.note(&Warning::DistrustsServers { servers: server_names(&has_found) });
        }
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
