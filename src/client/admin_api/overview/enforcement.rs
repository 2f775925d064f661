//! Finds the members that do not enforce the ensemble's shared settings, and do not say so themselves.

use std::collections::BTreeSet;

use zkd_core::config::ProtectionKind;
use zkd_core::wire::ids::Zxid;

use super::findings::{Finding, Severity, Subject};
use super::{Member, MemberInfo};

/// A finding for each member with Apache or an older release that lacks a protection which another member reports.
pub(super) fn silent_gaps(members: &[Member]) -> Vec<Finding> {
    let infos = || members.iter().filter_map(|member| Some((member, member.info.as_ref()?)));
    let names: BTreeSet<_> =
        infos().flat_map(|(_, info)| info.protections.iter().flatten()).map(String::as_str).collect();
    let finding = |(member, info): (&Member, &MemberInfo)| {
        // 0.3.0 takes damaged settings for none.
        let has_none =
            info.role.has_quorum() && info.shared_settings.as_ref().is_some_and(|state| state.zxid() == Zxid::ZERO);
        let accepts = |protection: &ProtectionKind| {
            info.shared_settings.as_ref().is_some_and(|state| state.accepts(protection.key()))
        };
        let lacking = ProtectionKind::ALL
            .into_iter()
            .filter(|one| names.contains(one.name()) && (has_none || !accepts(one)))
            .collect();
        let why = match info.settings.is_empty() {
            _ if has_none => "it runs an older release of zkd, and has not found the shared settings",
            true => "it runs Apache ZooKeeper or an older release of zkd",
            false => "check sharedSettings and sharedSettings.ignore in its zoo.cfg",
        };
        let list = Some(ProtectionKind::list(&lacking)).filter(|list| !list.is_empty())?;
        let text = format!("does not enforce the shared {list}: {why}");
        Some(Finding::of_member(member, Subject::Other, Severity::Warning, &text))
    };
    infos().filter(|(_, info)| info.protections.is_none()).filter_map(finding).collect()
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
    use crate::admin_api::overview::SharingState;

    #[test]
    fn only_a_member_that_lacks_an_existing_protection_is_named() {
        let of_0_3_0 = |ignored: &str| MemberInfo {
            shared_settings: Some(SharingState { ignored: vec![ignored.to_owned()], zxid: "0x5".to_owned() }),
            settings: [("tickTime".to_owned(), "2000".to_owned())].into(),
            ..MemberInfo::default()
        };
        let gaps = |names: &[&str]| {
            let protections = Some(names.iter().map(|name| (*name).to_owned()).collect());
            let infos = [
                MemberInfo { protections, ..MemberInfo::default() },
                MemberInfo::default(),
                of_0_3_0("superDigest"),
                of_0_3_0("appRule.*"),
            ];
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
                "Server 2 does not enforce the shared rules, revocations: it runs Apache ZooKeeper or an older release of zkd.",
                "Server 4 does not enforce the shared rules: check sharedSettings and sharedSettings.ignore in its zoo.cfg."
            ]
        );
    }
}
