//! What this server knows of the configuration, and of the members that are up.

use std::collections::BTreeSet;

use super::super::ActionError;
use super::change::Liveness;
use crate::client::overview::Overview;
use crate::replication::zab::Ensemble;
use crate::server::admin::view::ServerView;
use crate::wire::ids::Sid;

/// The active configuration.
pub(super) fn committed(view: &ServerView) -> Result<Ensemble, ActionError> {
    let members = view.role_status.read().membership.as_ref().map(|membership| membership.committed().clone());
    members.ok_or_else(|| ActionError::refused("this server is still starting; try again, or ask another member"))
}

pub(super) fn liveness(view: &ServerView, overview: &Overview) -> Liveness {
    let infos = || overview.members.iter().filter_map(|member| Some((Sid(member.id?), member.info.as_ref()?)));
    let mut responding: BTreeSet<_> = infos().filter(|(_, info)| info.is_active()).map(|(sid, _)| sid).collect();
    let leader = overview.leader();
    let leader_id = leader.and_then(|leader| leader.id).map(Sid).or_else(|| view.role_status.read().leader);
    let report = leader.and_then(|leader| leader.info.as_ref());
    let mut following: BTreeSet<_> = infos().flat_map(|(_, info)| &info.observers).copied().map(Sid).collect();
    following.extend(report.into_iter().flat_map(|info| &info.quorum).copied().map(Sid).chain(leader_id));
    // Apache's leaders and those of older releases do not list all their learners.
    if report.is_none_or(|info| info.ports.is_none()) {
        following.extend(&responding);
    }
    responding.retain(|sid| !infos().any(|(id, info)| id == *sid && info.draining));
    Liveness { leader: leader_id, following, responding, answering: infos().map(|(sid, _)| sid).collect() }
}

/// Whether a member still lists `sid` as its observer, or `sid` itself reports a role without a vote. An observer that is made a
/// voter first writes the new configuration to its disk, and only then connects as a follower.
pub(super) fn must_reconnect_to_vote(overview: &Overview, sid: Sid) -> bool {
    let mut infos = overview.members.iter().filter_map(|member| member.info.as_ref());
    infos.any(|info| info.observers.contains(&sid.0))
        || overview
            .member(sid.0)
            .and_then(|member| member.info.as_ref())
            .is_some_and(|info| !["leader", "follower"].contains(&&*info.role))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::overview::{Level, Member, MemberInfo, Verdict};

    #[test]
    fn a_new_voter_counts_only_when_it_is_no_longer_connected_as_an_observer() {
        for (observers, own_role, expected) in [
            (vec![2], None, true),
            (vec![2], Some("observer"), true),
            (vec![], Some("observer"), true),
            (vec![], Some("looking"), true),
            (vec![3], Some("follower"), false),
            (vec![], None, false),
        ] {
            let leader = MemberInfo { role: "leader".into(), observers, ..MemberInfo::default() };
            let new = own_role.map(|role| MemberInfo { role: role.into(), ..MemberInfo::default() });
            let members =
                [(1, Some(leader)), (2, new)].map(|(id, info)| Member { id: Some(id), info, ..Member::default() });
            let verdict = Verdict { level: Level::Unknown, text: String::new() };
            let overview = Overview { verdict, members: members.into() };
            assert_eq!(must_reconnect_to_vote(&overview, Sid(2)), expected, "{overview:?}");
        }
    }
}
