//! Tells whether responses are from the same process, or from the same ensemble.
//!
//! The addresses of the members are those in their own network. From here they can lead to a development server, or to a copy of the
//! ensemble that has the same IDs.

use zkd_core::config::is_wildcard;

use super::{KnownMember, MemberInfo};

/// Whether two responses are known to come from different processes. Each process draws the name of its socket at random.
#[must_use]
pub fn are_two_processes(one: &MemberInfo, other: &MemberInfo) -> bool {
    one.host_socket != other.host_socket || one.ports != other.ports
}

/// Whether the server that was `found` at a member's address belongs to the ensemble of `known`.
pub(super) fn is_of_ensemble(known: &MemberInfo, found: &MemberInfo) -> bool {
    let in_known = announced_process(known, found.id);
    let in_found = announced_process(found, known.id);
    if in_known.is_some() && in_known == found.host_socket.as_ref() {
        return true;
    }
    if in_found.is_some() && in_found == known.host_socket.as_ref() {
        return true;
    }
    // The members of a quorum know each other's processes. A copy has the same ensemble ID, so only that tells it apart.
    if in_known.is_some() && known.role.has_quorum() && found.role.has_quorum() {
        return false;
    }
    if found.id.is_none() {
        return false;
    }
    if let (Some(own), Some(other)) = (&known.ensemble_id, &found.ensemble_id) {
        return own == other;
    }
    // One of them has never followed a zkd leader, so only its configuration says where it belongs.
    let is_same = |one: &KnownMember, other: &KnownMember| {
        one.id == other.id && (one.host == other.host || is_wildcard(&one.host) != is_wildcard(&other.host))
    };
    known.members.iter().any(|one| found.members.iter().any(|other| is_same(one, other)))
}

/// The process that the member `id` has last announced to the server with this `info`.
fn announced_process(info: &MemberInfo, id: Option<i64>) -> Option<&String> {
    info.members.iter().find(|member| Some(member.id) == id)?.host_socket.as_ref()
}

#[cfg(test)]
mod tests {
    use zkd_core::replication::peer::Mode::{self, Follower, Leader, Looking};

    use super::*;

    /// `processes` are those of servers 1 and 2, as far as server `id` knows them.
    fn server(id: i64, role: Mode, ensemble: Option<&str>, processes: [&str; 2], domain: &str) -> MemberInfo {
        let member = |(id, process): (i64, &str)| KnownMember {
            id,
            host: format!("zk{id}.{domain}"),
            host_socket: (!process.is_empty()).then(|| process.to_owned()),
            ..KnownMember::default()
        };
        let members: Vec<_> = (1..).zip(processes).map(member).collect();
        let host_socket = members[id as usize - 1].host_socket.clone();
        MemberInfo {
            id: Some(id),
            role,
            ensemble_id: ensemble.map(str::to_owned),
            host_socket,
            members,
            ..MemberInfo::default()
        }
    }

    #[test]
    fn members_are_told_from_copies_and_from_other_ensembles() {
        let known = server(1, Leader, Some("a"), ["one", "two"], "prod");
        for (what, found, expected) in [
            ("a follower", server(2, Follower, Some("a"), ["one", "two"], "prod"), true),
            ("one that has just rejoined", server(2, Follower, Some("a"), ["one", "new"], "prod"), true),
            ("one that has restarted", server(2, Looking, Some("a"), ["", "new"], "prod"), true),
            ("one with an empty disk", server(2, Looking, None, ["", "new"], "prod"), true),
            ("a member of a copy", server(2, Follower, Some("a"), ["x", "y"], "prod"), false),
            ("another ensemble", server(2, Looking, Some("b"), ["", "y"], "prod"), false),
            ("a new ensemble", server(2, Looking, None, ["", "y"], "test"), false),
            ("a standalone server", MemberInfo { ensemble_id: Some("a".to_owned()), ..MemberInfo::default() }, false),
        ] {
            assert_eq!(is_of_ensemble(&known, &found), expected, "{what}");
        }
    }
}
