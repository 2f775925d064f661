//! Finds the members that do not enforce the ensemble's shared settings, and do not say so themselves.

use std::collections::BTreeSet;

use zkd_core::config::ProtectionKind;

use super::findings::{Finding, Severity, Subject};
use super::{Member, MemberInfo};

/// A finding for each Apache member, if another member reports a protection.
pub(super) fn silent_gaps(members: &[Member]) -> Vec<Finding> {
    let infos = || members.iter().filter_map(|member| Some((member, member.info.as_ref()?)));
    let names: BTreeSet<_> =
        infos().flat_map(|(_, info)| info.protections.iter().flatten()).map(String::as_str).collect();
    let lacking: BTreeSet<_> = ProtectionKind::ALL.into_iter().filter(|one| names.contains(one.name())).collect();
    if lacking.is_empty() {
        return Vec::new();
    }
    let list = ProtectionKind::list(&lacking);
    let text = format!("does not enforce the shared {list}: it runs Apache ZooKeeper or an older release of zkd");
    let finding = |(member, _)| Finding::of_member(member, Subject::Other, Severity::Warning, &text);
    infos().filter(|(_, info)| info.protections.is_none()).map(finding).collect()
}

/// A finding for each member at which the sessions of the others would expire, because it does not use the generated secret.
pub(super) fn session_gaps(members: &[Member]) -> Vec<Finding> {
    let serving =
        || members.iter().filter_map(|member| Some((member, member.info.as_ref().filter(|info| info.serves)?)));
    let uses_it = |info: &MemberInfo| info.uses_generated_secret == Some(true);
    // A member that answered before the database was founded has not seen the secret yet.
    let Some(since) = serving().filter(|(_, info)| uses_it(info)).map(|(_, info)| info.zxid()).min() else {
        return Vec::new();
    };
    let text = "does not use the session secret that zkd has generated for this database, so sessions expire when they move to it or \
                from it. If it runs Apache ZooKeeper or zkd 0.6.0, set sessionSecret=none on the other members";
    let lacking = serving().filter(|(_, info)| !uses_it(info) && info.zxid() >= since);
    lacking.map(|(member, _)| Finding::of_member(member, Subject::Other, Severity::Warning, text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_member_that_lacks_an_existing_protection_is_named() {
        let gaps = |names: &[&str]| {
            let protections = Some(names.iter().map(|name| (*name).to_owned()).collect());
            let infos = [MemberInfo { protections, ..MemberInfo::default() }, MemberInfo::default()];
            let members: Vec<_> = (1..)
                .zip(infos)
                .map(|(id, info)| Member { id: Some(id), info: Some(info), ..Member::default() })
                .collect();
            silent_gaps(&members).into_iter().map(|gap| gap.text).collect::<Vec<_>>()
        };
        assert!(gaps(&[]).is_empty());
        assert_eq!(
            gaps(&["revocations", "rules"]),
            [
                "Server 2 does not enforce the shared rules, revocations: it runs Apache ZooKeeper or an older release of zkd."
            ]
        );
    }
}
