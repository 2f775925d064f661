//! The verdict for ensembles in each state.

use std::collections::BTreeMap;

use zkd_core::replication::peer::LinkTest;

use super::super::MemberPorts;
use super::super::links::note_failed_links;
use super::*;

fn judge(members: &[Member], is_complete: bool) -> Verdict {
    assess(members, is_complete).verdict()
}

fn member(id: i64, role: &str) -> Member {
    let mode = serde_json::from_value(role.into()).ok();
    let info = mode.map(|role| MemberInfo { role, serves: role != Mode::Looking, ..MemberInfo::default() });
    let error = info.is_none().then(|| "connection refused".to_owned());
    Member { id: Some(id), voter: true, error, absence: Absence::Down, info, ..Member::default() }
}

fn ensemble<const N: usize>(roles: [&str; N]) -> Vec<Member> {
    let mut members: Vec<_> = (1..).zip(roles).map(|(id, role)| member(id, role)).collect();
    let there: Vec<i64> =
        (1..).zip(roles).filter(|(_, role)| ["leader", "follower"].contains(role)).map(|(id, _)| id).collect();
    for info in members.iter_mut().filter_map(|member| member.info.as_mut()).filter(|info| info.role == Mode::Leader) {
        (info.quorum, info.survives_failure) = (there.clone(), there.len() > N / 2 + 1);
    }
    members
}

#[test]
fn the_verdict_says_what_is_wrong_and_what_it_means() {
    let away = "Server 3 does not answer (connection refused).";
    for (members, level, text) in [
        (ensemble(["follower", "leader", "follower"]), Level::Healthy, "Healthy: all members are up.".to_owned()),
        (
            ensemble(["follower", "leader", "away"]),
            Level::AtRisk,
            format!("{away} Writable, but one more failure would lose the quorum."),
        ),
        (
            ensemble(["follower", "leader", "away", "follower", "follower"]),
            Level::Degraded,
            format!("{away} Writable, and the ensemble can tolerate one more failure."),
        ),
        (
            ensemble(["looking", "away", "away"]),
            Level::Failed,
            format!(
                "Server 1 is looking for a leader or loading its data. Server 2 does not answer (connection refused). {away} \
                 No quorum: writes are not possible."
            ),
        ),
        (
            ensemble(["leader"]),
            Level::Healthy,
            "Healthy: all members are up. There is only one voter, so its failure would stop the service.".to_owned(),
        ),
        (ensemble(["standalone"]), Level::Healthy, "Healthy: this is a standalone server.".to_owned()),
    ] {
        assert_eq!(judge(&members, true), Verdict { level, text });
    }
}

#[test]
fn a_member_that_the_leader_still_counts_and_that_does_not_answer_is_away() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    (members[2].info, members[2].error) = (None, Some("no answer within 2 s".into()));
    assert_eq!(judge(&members, true).level, Level::AtRisk);
}

#[test]
fn a_member_that_follows_another_leader_is_not_healthy() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    members[1].info.as_mut().expect("present").id = Some(2);
    for (followed, level) in [(2, Level::Healthy), (5, Level::Degraded)] {
        members[0].info.as_mut().expect("present").leader = Some(followed);
        assert_eq!(judge(&members, true).level, level);
    }
}

#[test]
fn a_leader_that_refuses_clients_is_healthy() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    members[1].info.as_mut().expect("present").serves = false;
    assert_eq!(judge(&members, true).level, Level::Healthy);
}

#[test]
fn one_client_port_of_either_kind_is_needed() {
    let judge_ports = |ports: [Option<MemberPorts>; 3]| {
        let mut members = ensemble(["follower", "leader", "follower"]);
        for (member, ports) in members.iter_mut().zip(ports) {
            member.info.as_mut().expect("present").ports = ports;
        }
        judge_named(&members, &[])
    };
    let none = || Some(MemberPorts::default());
    let plain = Some(MemberPorts { client: Some("a:2181".into()), ..MemberPorts::default() });
    let secure = Some(MemberPorts { secure_client: Some("b:2281".into()), ..MemberPorts::default() });
    let text = "Healthy: all members are up. Server 3 has no client port.".to_owned();
    assert_eq!(judge_ports([plain, secure, none()]), Verdict { level: Level::Healthy, text });
    assert_eq!(judge_ports([none(), none(), none()]).level, Level::Failed);
    assert_eq!(judge_ports([None, none(), none()]).level, Level::Healthy, "Apache does not report its ports");
}

#[test]
fn members_without_a_client_port_do_not_stand_in_for_one_that_is_down() {
    let mut members = ensemble(["follower", "leader", "away"]);
    for info in members.iter_mut().filter_map(|member| member.info.as_mut()) {
        assert!(info.state().takes_clients());
        info.ports = Some(MemberPorts::default());
        assert!(info.state().stays() && !info.state().takes_clients());
    }
    assert_eq!(judge(&members, true).level, Level::Failed);
    members[2].absence = Absence::Silent;
    assert_eq!(judge(&members, true).level, Level::AtRisk, "clients may reach it");
}

#[test]
fn two_leaders_are_a_split_brain_unless_one_has_replaced_the_other() {
    let is_split = |(zxid, quorum): (&str, &[i64])| {
        let mut members = ensemble(["leader", "follower", "leader"]);
        for (at, zxid, quorum) in [(0, "0x200000001", &[1, 2][..]), (2, zxid, quorum)] {
            let info = members[at].info.as_mut().expect("present");
            (info.zxid, info.quorum) = (zxid.to_owned(), quorum.to_vec());
        }
        judge(&members, true).level == Level::SplitBrain
    };
    assert_eq!(
        [("0x100000009", &[2, 3][..]), ("0x100000009", &[3]), ("0x200000009", &[2, 3])].map(is_split),
        [false, true, true]
    );
}

#[test]
fn no_quorum_is_reported_only_if_it_is_certain() {
    let level = |roles: &[&str], is_complete| {
        let one = |(id, role): (i64, &&str)| match *role {
            "silent" => Member { absence: Absence::Silent, ..member(id, "away") },
            "unasked" => Member { absence: Absence::NotAsked, ..member(id, "away") },
            role => member(id, role),
        };
        judge(&(1..).zip(roles).map(one).collect::<Vec<_>>(), is_complete).level
    };
    for roles in [&["looking", "looking", "silent"], &["looking", "away", "silent"], &["read-only", "away", "away"]] {
        assert_eq!(level(roles, true), Level::Failed, "{roles:?}");
    }
    for roles in [
        &["away"][..],
        &["away", "away", "away"],
        &["looking", "silent", "silent"],
        &["looking", "unasked", "silent"],
        &["looking", "silent"],
        &["follower", "follower", "silent"],
        &["standalone", "standalone"],
    ] {
        assert_eq!(level(roles, true), Level::Unknown, "{roles:?}");
    }
    for role in ["looking", "follower", "leader"] {
        assert_eq!(level(&[role], false), Level::Unknown, "one Apache server: {role}");
    }
}

#[test]
fn the_leader_vouches_for_a_member_that_cannot_be_asked() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    members[2] = Member { absence: Absence::NotAsked, ..member(3, "away") };
    let verdict = judge(&members, true);
    assert_eq!(verdict.level, Level::Degraded);
    assert!(verdict.text.starts_with("Server 3 follows the leader, but cannot be asked"), "{}", verdict.text);

    // Without TLS between servers, its certificate matters only to clients.
    members[2].absence = Absence::BadCertificate;
    assert_eq!(judge(&members, true), verdict);
}

#[test]
fn a_removed_server_does_not_affect_the_health() {
    let known = [1, 2, 3].map(|id| KnownMember { id, ..KnownMember::default() });
    let stopped = Member { id: None, address: "old:2181".into(), ..member(0, "away") };
    for (removed, note) in [(member(4, "looking"), "Server 4 is not a member."), (stopped, "old:2181 does not answer")]
    {
        let all = [ensemble(["follower", "leader", "follower"]), vec![removed]].concat();
        let Verdict { level, text } = judge_named(&all, &known);
        assert_eq!((level, text.starts_with(note)), (Level::Healthy, true), "{text}");
    }
}

#[test]
fn a_member_in_trouble_is_named() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    if let Some(info) = &mut members[2].info {
        (info.flush_ms, info.disk_free_bytes, info.disk_total_bytes) = (Some(250.4), Some(5), Some(100));
    }
    let text = "Server 3 has a slow disk: a flush of the log takes 250 ms. \
                Server 3 has 5 % of its disk space left. Writable, and the ensemble can tolerate one more failure.";
    assert_eq!(judge(&members, true), Verdict { level: Level::Degraded, text: text.to_owned() });
    let findings = assess(&members, true).findings;
    let subjects: Vec<_> = findings.iter().map(|finding| (finding.member, finding.subject)).collect();
    assert_eq!(subjects, [(Some(3), Subject::Flush), (Some(3), Subject::Disk)]);
}

#[test]
fn many_transactions_in_a_short_time_are_no_lag() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    members[0].behind = Some(100_000);
    members[0].info.as_mut().expect("present").lag_ms = Some(150);
    assert_eq!(judge(&members, true).level, Level::Healthy);
}

#[test]
fn the_verdict_says_if_a_lag_cannot_be_measured() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    members[0].behind = Some(82);
    assert!(
        judge_named(&members, &[]).text.contains("Server 1 is behind, and its lag in seconds could not be measured")
    );
    members[0].info.as_mut().expect("present").lag_ms = Some(150);
    assert_eq!(judge_named(&members, &[]).text, "Healthy: all members are up.");
}

#[test]
fn a_notice_degrades_the_ensemble_only_if_a_restart_would_do_harm() {
    use zkd_core::metrics::Warning;
    for (notice, level) in [
        (Warning::RefusesNewCertificate { reason: "wrong host".to_owned() }, Level::Degraded),
        (Warning::KeepsOldCertificate, Level::Degraded),
        (Warning::DistrustsOwnCertificate, Level::AtRisk),
        (Warning::RefusedByServers { reason: "expired".to_owned() }, Level::AtRisk),
        (Warning::RefusedByClients { reason: "expired".to_owned() }, Level::Degraded),
        (Warning::NeedsRevocationHost { reason: "no response".to_owned() }, Level::Degraded),
        (Warning::RevokedCertificate, Level::AtRisk),
        (Warning::CertificateExpires { seconds_left: 60 }, Level::Healthy),
        (Warning::CannotSaveMembers { reason: "read-only".to_owned() }, Level::Healthy),
        (Warning::ReplicatesToNonMembers { learners: Vec::new() }, Level::Healthy),
        (Warning::IgnoresSecurityKey, Level::Healthy),
    ] {
        let text = notice.text(|_| false);
        let mut members = ensemble(["follower", "leader", "follower"]);
        members[0].info.as_mut().expect("present").note(&notice);
        let verdict = judge_named(&members, &[]);
        assert_eq!((verdict.level, verdict.text.matches(&text).count()), (level, 1), "{}", verdict.text);
    }
}

#[test]
fn the_reported_kind_of_a_notice_decides_and_not_its_text() {
    let response = r#"{"notices": ["is worded anew"], "warning_kinds": {"is worded anew": "cannot-reconnect"}}"#;
    let info: MemberInfo = serde_json::from_str(response).expect("present");
    assert_eq!(info.why_refused().map(String::as_str), Some("is worded anew"));
}

#[test]
fn a_backup_is_overdue_only_if_no_member_knows_a_later_one() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    let backup = |age_seconds, is_overdue| Some(LastBackup { age_seconds, is_overdue, ..LastBackup::default() });
    members[0].info.as_mut().expect("present").backup = backup(600, true);
    let Verdict { level, text } = judge_named(&members, &[]);
    assert_eq!((level, text.contains("backup is overdue")), (Level::Degraded, true), "{text}");
    members[1].info.as_mut().expect("present").backup = backup(5, false);
    assert_eq!(judge_named(&members, &[]).text, "Healthy: all members are up.");
}

#[test]
fn writable_needs_a_quorum_that_answers() {
    for (first, level) in [("follower", Level::AtRisk), ("away", Level::Unknown)] {
        let mut members = ensemble([first, "leader", "away"]);
        members[1].info.as_mut().expect("present").quorum = [1, 2, 3].into();
        assert_eq!(judge_named(&members, &[]).level, level, "{first}");
    }
}

#[test]
fn writable_needs_a_quorum_that_works() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    members[0].info.as_mut().expect("present").hangs = Some("its log makes no progress".to_owned());
    assert_eq!(judge(&members, true).level, Level::AtRisk);
    members[2].info.as_mut().expect("present").is_cut_off = true;
    assert_eq!(judge(&members, true).level, Level::Unknown);
}

#[test]
fn writable_needs_commits() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    for at in [0, 2] {
        members[at].info.as_mut().expect("present").stalls = true;
    }
    assert_eq!(judge(&members, true).level, Level::Unknown, "an Apache leader tells nothing");
    members[1].info.as_mut().expect("present").stalls = true;
    assert_eq!(judge(&members, true).level, Level::Failed);
}

#[test]
fn an_apache_leader_without_followers_that_answer_is_not_known_to_be_writable() {
    let mut members = ensemble(["away", "leader", "away"]);
    members[1].info.as_mut().expect("present").quorum.clear();
    assert_eq!(judge(&members, true).level, Level::Unknown);
}

/// Five voters, of which server 2 leads, and whose tests have passed apart from these.
fn tested(others: &[(i64, i64, LinkTest)]) -> Vec<Member> {
    let mut members = ensemble(["follower", "leader", "follower", "follower", "follower"]);
    for (from, member) in (1..).zip(&mut members) {
        let mut tests: BTreeMap<_, _> = (1..=5).map(|to| (to, LinkTest::Passed)).collect();
        tests.extend(others.iter().filter(|test| test.0 == from).map(|(_, to, result)| (*to, result.clone())));
        let info = member.info.as_mut().expect("present");
        info.members = (1..=5).map(|id| KnownMember { id, voter: true, ..KnownMember::default() }).collect();
        info.link_tests = Some(tests);
    }
    members
}

#[test]
fn a_voter_whose_links_fail_counts_for_no_tolerance() {
    let failed = |from, to| (from, to, LinkTest::Failed("quorum port q:1: no response".to_owned()));
    for (tests, level, words) in [
        (vec![], Level::Healthy, "Healthy"),
        (vec![(1, 3, LinkTest::Untested)], Level::Unknown, "new connections to server 3 are being tested"),
        (
            vec![failed(1, 3), failed(2, 3)],
            Level::Degraded,
            "Server 3 gets no new connections from servers 1, 2 (quorum port q:1",
        ),
        (vec![failed(3, 1), failed(3, 2)], Level::Degraded, "Server 3 cannot make new connections to servers 1, 2"),
        (vec![failed(1, 3), failed(4, 5)], Level::AtRisk, "Server 5 gets no new connections"),
    ] {
        let mut members = tested(&tests);
        note_failed_links(&mut members);
        let verdict = judge(&members, true);
        assert_eq!((verdict.level, verdict.text.contains(words)), (level, true), "{}", verdict.text);
    }
}

#[test]
fn a_voter_without_tests_is_marked_and_counts_as_before() {
    let mut members =
        tested(&[(1, 3, LinkTest::Untested), (2, 3, LinkTest::Failed("from before its rollback".to_owned()))]);
    members[2].info.as_mut().expect("present").link_tests = None;
    note_failed_links(&mut members);
    let text = "Healthy: all members are up. Not tested: whether new connections to and from server 3 work.".to_owned();
    assert_eq!(judge_named(&members, &[]), Verdict { level: Level::Healthy, text });
}

#[test]
fn a_notice_without_a_kind_stops_a_rolling_restart() {
    let mut members = ensemble(["follower", "leader", "follower"]);
    members[0].info.as_mut().expect("present").notices.insert("has some trouble".to_owned());
    assert_eq!(judge_named(&members, &[]).level, Level::Degraded);
}

#[test]
fn the_findings_are_the_sentences_of_the_verdict() {
    let known = [1, 2, 3].map(|id| KnownMember { id, ..KnownMember::default() });
    let mut members = ensemble(["follower", "leader", "away"]);
    let info = members[0].info.as_mut().expect("present");
    info.notices.insert("has an expired certificate or CA".to_owned());
    info.warning_kinds.insert("has an expired certificate or CA".to_owned(), zkd_core::metrics::WarningKind::Other);
    let Assessment { summary, findings } = assess_named(&members, &known);
    let severities: Vec<_> = findings.iter().map(|finding| finding.severity).collect();
    assert_eq!(severities, [Severity::Failure, Severity::Warning, Severity::Notice]);
    let sentences: Vec<_> = findings.iter().map(|finding| finding.text.as_str()).collect();
    assert_eq!(summary.text, sentences[..2].join(" "));
    assert_eq!(judge_named(&members, &known).text, sentences.join(" "));
}
