//! Evaluates the voters' tests of each other's ports: could they elect another leader, and follow it?

use zkd_core::metrics::Warning;
use zkd_core::replication::peer::LinkTest;

use super::blame::{Blamed, Fault, blame};
use super::{Member, MemberInfo, info_mut, server_names};

/// The result of one voter's test of another.
struct Link<'a> {
    from: i64,
    to: i64,
    result: &'a LinkTest,
}

/// The voters whose links matter. The others are reported for something else, and count for no tolerance anyway.
fn working_voters(members: &[Member]) -> impl Iterator<Item = (i64, &MemberInfo)> + Clone {
    let voters = members.iter().filter(|member| member.voter && !member.is_foreign);
    let answering = voters.filter_map(|member| Some((member.id?, member.info.as_ref()?)));
    answering.filter(|(_, info)| info.state().works() && info.why_refused().is_none())
}

/// The links between those that have tests. During a change of members, a server tests only the voters of its own configuration.
fn links(members: &[Member]) -> Vec<Link<'_>> {
    let mut links = Vec::new();
    for (from, info) in working_voters(members) {
        let Some(tests) = &info.link_tests else { continue };
        let is_voter_there = |id| info.members.iter().any(|member| member.id == id && member.voter);
        for (to, other) in working_voters(members) {
            if to != from && other.link_tests.is_some() && is_voter_there(from) && is_voter_there(to) {
                links.push(Link { from, to, result: tests.get(&to).unwrap_or(&LinkTest::Untested) });
            }
        }
    }
    links
}

/// Adds a notice to as few members as are needed to account for all tests that have failed.
pub(super) fn note_failed_links(members: &mut [Member]) {
    let failure = |link: Link<'_>| match link.result {
        LinkTest::Failed(reason) => Some((Fault { by: link.from, of: link.to }, reason.clone())),
        LinkTest::Untested | LinkTest::Passed => None,
    };
    let failures: Vec<_> = links(members).into_iter().filter_map(failure).collect();
    let reason = |by, of| {
        let found = failures.iter().find(|(fault, _)| *fault == Fault { by, of });
        found.map(|(_, reason)| reason.clone()).unwrap_or_default()
    };
    for Blamed { id, found_by, has_found } in blame(failures.iter().map(|(fault, _)| *fault).collect()) {
        let Some(info) = info_mut(members, id) else { continue };
        if let Some(first) = found_by.first() {
            info.note(&Warning::UnreachableFromServers {
                servers: server_names(&found_by),
                reason: reason(*first, id),
            });
        }
        if let Some(first) = has_found.first() {
            info.note(&Warning::CannotReachServers { servers: server_names(&has_found), reason: reason(id, *first) });
        }
    }
}

/// The voters of which a test has no result yet.
pub(super) fn awaited_tests(members: &[Member]) -> Vec<i64> {
    let untested = links(members).into_iter().filter(|link| *link.result == LinkTest::Untested);
    let mut awaited: Vec<_> = untested.map(|link| link.to).collect();
    awaited.sort_unstable();
    awaited.dedup();
    awaited
}

/// A sentence about the voters that run Apache or zkd 0.6.0, beside others that have tests.
pub(super) fn untestable_links(members: &[Member]) -> Option<String> {
    let voters =
        || members.iter().filter(|member| member.voter).filter_map(|member| Some((member, member.info.as_ref()?)));
    let older = voters().filter(|(_, info)| info.link_tests.is_none());
    let names: Vec<_> = older.map(|(member, _)| member.name()).collect();
    if names.is_empty() || names.len() == voters().count() {
        return None;
    }
    Some(format!("Not tested: whether new connections to and from {} work.", names.join(", ").to_lowercase()))
}
