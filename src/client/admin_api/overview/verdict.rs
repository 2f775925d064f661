//! Sums up the state of an ensemble in one sentence.

use serde::Serialize;
use zkd_core::config::{ServerRole, ServerSpec};
use zkd_core::operations::health::failures_tolerated;
use zkd_core::replication::peer::Mode;
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Sid;
use zkd_io::security::tls::QuorumCredentials;

use super::distrust::unchecked_trust;
use super::enforcement::{session_gaps, silent_gaps};
use super::findings::{Finding, Severity, Subject};
use super::links::{awaited_tests, untestable_links};
use super::other_entries::followers_without_spare;
use super::{Absence, KnownMember, LastBackup, Member, MemberInfo, differing_settings, server_names};

/// Slower log flushes are reported, ms.
const FLUSH_MS_MAX: f64 = 100.0;
/// A disk is reported if its free space is below both of these limits: a percentage, and a number of bytes. On a large disk a few
/// percent are enough.
const DISK_FREE_MIN: (u64, u64) = (10, 10_000_000_000);

/// How serious it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub enum Level {
    /// Nothing is wrong.
    Healthy,
    /// Something is wrong, but writes would continue after one more failure.
    Degraded,
    /// Writable, but one more failure would lose the quorum.
    AtRisk,
    /// Writes are not possible.
    Failed,
    /// The responses do not show whether writes are possible, or how many failures the ensemble would tolerate.
    Unknown,
    /// There are leaders with different databases.
    SplitBrain,
}

/// The state of an ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct Verdict {
    /// How serious it is.
    pub level: Level,
    /// What is wrong, and what it means for writes.
    pub text: String,
}

/// A verdict in its parts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[cfg_attr(feature = "typescript", derive(ts_rs::TS))]
pub struct Assessment {
    /// The verdict without the notices among the findings.
    pub summary: Verdict,
    /// All that needs attention, in the order of the verdict's sentences.
    pub findings: Vec<Finding>,
}

impl Assessment {
    /// `conclusion` says what the problems mean for writes.
    fn new(level: Level, mut findings: Vec<Finding>, conclusion: &str) -> Self {
        let mut sentences: Vec<_> = findings.iter().map(|finding| finding.text.as_str()).collect();
        if !conclusion.is_empty() {
            sentences.push(conclusion);
        }
        let summary = Verdict { level, text: sentences.join(" ") };
        let severity = match level {
            Level::Healthy | Level::Degraded => return Self { summary, findings },
            Level::AtRisk | Level::Unknown => Severity::Warning,
            Level::Failed | Level::SplitBrain => Severity::Failure,
        };
        findings.push(Finding::of_ensemble(Subject::Quorum, severity, conclusion.to_owned()));
        Self { summary, findings }
    }

    /// The summary, followed by the notices.
    fn verdict(self) -> Verdict {
        let mut verdict = self.summary;
        let notices = self.findings.iter().filter(|finding| finding.severity == Severity::Notice);
        verdict.text.extend(notices.flat_map(|notice| [" ", &notice.text]));
        verdict
    }
}

/// `is_complete`: whether a server or a configuration file has listed the members. Apache's servers do not.
fn assess(members: &[Member], is_complete: bool) -> Assessment {
    let leader = leader(members).and_then(|member| member.info.as_ref());
    let mut problems: Vec<_> =
        members.iter().flat_map(|member| problems(member, leader)).chain(silent_gaps(members)).collect();
    problems.extend(session_gaps(members));
    if last_backup(members).is_some_and(|backup| backup.is_overdue) {
        let text = "The continuous backup is overdue: check that `zkd backup` is running, and read its log. If it was stopped \
                    on purpose, run it once without --continuous.";
        problems.push(Finding::of_ensemble(Subject::Backup, Severity::Warning, text.to_owned()));
    }
    // A server without a quorum is reported as that.
    for member in members.iter().filter(|member| member.is_foreign && member.serves()) {
        let text = "was not reached: a server of another ensemble answers at its address";
        problems.push(Finding::of_member(member, Subject::Other, Severity::Warning, text));
    }
    let without_spare = leader.map(|leader| followers_without_spare(members, leader)).unwrap_or_default();
    problems.extend(without_spare.iter().cloned());
    if let Some((one, other)) = rival_leaders(members) {
        let text = format!(
            "Split brain: {one} and {other} are both leaders, of different databases. Stop the clients' writes, and decide which \
             data to keep."
        );
        return Assessment::new(Level::SplitBrain, problems, &text);
    }
    let standalone = infos(members).find(|info| info.role == Mode::Standalone);
    let awaited = awaited_tests(members);
    let still_testing = format!(
        "Writable. Cannot tell yet whether another member could lead: new connections to {} are being tested.",
        server_names(&awaited)
    );
    let (level, end) = match (standalone, leader) {
        (Some(_), _) if members.len() > 1 => {
            (Level::Unknown, "Cannot tell: these servers are not one ensemble, because at least one is standalone.")
        }
        (Some(info), _) | (None, Some(info)) if info.disk_full && info.lacks_inodes => {
            (Level::Failed, "Writes are blocked until there are free inodes.")
        }
        (Some(info), _) | (None, Some(info)) if info.disk_full => {
            (Level::Failed, "Writes are blocked until there is free disk space.")
        }
        (Some(info), _) | (None, Some(info)) if info.hangs.is_some() => {
            (Level::Unknown, "Cannot tell whether writes are possible: the leader or standalone server hangs.")
        }
        (Some(info), _) | (None, Some(info)) if info.stalls => (
            Level::Failed,
            "Writes are blocked: the last ones have been waiting for their commit for more than 5 s. Check the disks.",
        ),
        (None, Some(_)) if no_client_can_connect(members) => {
            (Level::Failed, "No running member has clientPort or secureClientPort, so no client can connect.")
        }
        (Some(_), _) if problems.is_empty() => (Level::Healthy, "Healthy: this is a standalone server."),
        (Some(_), _) => (Level::Degraded, ""),
        (None, None) => without_leader(members, is_complete),
        (None, Some(_)) if !is_complete && members.len() < 3 => (
            Level::Unknown,
            "Writable. Cannot tell whether the ensemble would tolerate a failure: this leader does not list the members, so \
             name all of them.",
        ),
        // As for a standalone server, nothing that could be waited for would make it tolerate a failure.
        (None, Some(_))
            if problems.is_empty() && is_complete && members.iter().filter(|one| one.voter).count() == 1 =>
        {
            (
                Level::Healthy,
                "Healthy: all members are up. There is only one voter, so its failure would stop the service.",
            )
        }
        (None, Some(leader)) if leader.is_cut_off => {
            (Level::Unknown, "Cannot tell whether writes are possible: the leader hears no quorum.")
        }
        (None, Some(leader)) if relies_on_silent_members(leader, members) => (
            Level::Unknown,
            "Cannot tell whether writes are possible: the leader's quorum depends on members that do not answer or do not work.",
        ),
        (None, Some(leader)) if !survives(leader, members, |member| follows_unasked(member, leader)) => {
            (Level::AtRisk, "Writable, but one more failure would lose the quorum.")
        }
        (None, Some(leader)) if !survives(leader, members, |member| follows_without_doubt(member, leader)) => (
            Level::AtRisk,
            "Writable, but one more failure may lose the quorum, if the members refuse that certificate too.",
        ),
        (None, Some(_)) if !without_spare.is_empty() => {
            (Level::AtRisk, "Writable, but one more failure may lose the quorum.")
        }
        (None, Some(_)) if !awaited.is_empty() => (Level::Unknown, still_testing.as_str()),
        (None, Some(_)) if problems.is_empty() => (Level::Healthy, "Healthy: all members are up."),
        (None, Some(_)) => (Level::Degraded, "Writable, and the ensemble can tolerate one more failure."),
    };
    Assessment::new(level, problems, end)
}

fn no_client_can_connect(members: &[Member]) -> bool {
    let is_down = |member: &Member| member.info.is_none() && member.absence == Absence::Down;
    members.iter().all(|member| member.lacks_client_port() || is_down(member))
}

/// The verdict of [`assess_named`].
pub(super) fn judge_named(all: &[Member], known: &[KnownMember]) -> Verdict {
    assess_named(all, known).verdict()
}

/// Like [`assess`], but servers that the user has named and that are not among the `known` members do not affect the level.
pub(super) fn assess_named(all: &[Member], known: &[KnownMember]) -> Assessment {
    let is_known = |id| known.iter().any(|member| member.id == id);
    let all_answer = known.iter().all(|known| all.iter().any(|one| one.id == Some(known.id) && one.info.is_some()));
    let is_outsider = |one: &Member| match (one.id, &one.info) {
        _ if known.is_empty() || one.absence == Absence::WrongId => false,
        // A leader can outlast its entry in the static configuration.
        (Some(id), info) => !is_known(id) && info.as_ref().is_none_or(|info| info.role != Mode::Leader),
        (None, info) => info.is_none() && all_answer,
    };
    let (outsiders, members): (Vec<_>, Vec<_>) = all.iter().cloned().partition(is_outsider);
    let note = |one: &Member| match one.id {
        Some(_) => format!("{} is not a member. ", one.name()),
        None => format!("{} does not answer, but all members do at other addresses. ", one.name()),
    };
    let mut assessment = assess(&members, !known.is_empty());
    assessment.summary.text.insert_str(0, &outsiders.iter().map(note).collect::<String>());
    assessment.findings.extend(notices(&members));
    assessment
}

/// The findings that leave the level alone.
fn notices(members: &[Member]) -> Vec<Finding> {
    let leader = leader(members).and_then(|leader| leader.info.as_ref());
    let mut notices = Vec::new();
    for member in members {
        let Some(info) = &member.info else { continue };
        let mut say = |subject, text: &str| notices.push(Finding::of_member(member, subject, Severity::Notice, text));
        if let Some(id) = leader.and_then(|leader| other_ensemble(info, leader)) {
            say(Subject::Data, &format!("has the data of another ensemble, {id}"));
        }
        if member.behind > Some(0) && info.serves && info.lag_ms.is_none() {
            say(Subject::Lag, "is behind, and its lag in seconds could not be measured");
        }
        // It may be meant only to vote.
        if member.lacks_client_port() && !no_client_can_connect(members) {
            say(Subject::Service, "has no client port");
        }
        for notice in info.notices.iter().filter(|notice| !info.kind_of(notice).endangers_restart()) {
            say(info.kind_of(notice).into(), notice);
        }
    }
    for sentence in
        differing_settings(members).into_iter().chain(unchecked_trust(members)).chain(untestable_links(members))
    {
        notices.push(Finding::of_ensemble(Subject::Other, Severity::Notice, sentence));
    }
    notices
}

/// The most recent one applies, because a member that was down has missed reports.
pub(super) fn last_backup(members: &[Member]) -> Option<&LastBackup> {
    infos(members).filter_map(|info| info.backup.as_ref()).min_by_key(|backup| backup.age_seconds)
}

fn infos(members: &[Member]) -> impl Iterator<Item = &MemberInfo> {
    members.iter().filter_map(|member| member.info.as_ref())
}

/// During a change of leader, the old one and the new one can both answer.
pub(super) fn leader(members: &[Member]) -> Option<&Member> {
    let leaders = members
        .iter()
        .filter_map(|member| Some((member, member.info.as_ref().filter(|info| info.role == Mode::Leader)?)));
    leaders.max_by_key(|(_, info)| info.zxid()).map(|(member, _)| member)
}

/// The identity of a server's data, if it is known to differ from the leader's.
fn other_ensemble<'a>(server: &'a MemberInfo, leader: &MemberInfo) -> Option<&'a String> {
    server.ensemble_id.as_ref().filter(|id| leader.ensemble_id.as_ref().is_some_and(|own| own != *id))
}

/// Two leaders of which neither has just replaced the other: then they would have different epochs, and count a voter in common.
fn rival_leaders(members: &[Member]) -> Option<(String, String)> {
    let with_info = members.iter().filter_map(|member| Some((member, member.info.as_ref()?)));
    let mut leaders = with_info.filter(|(_, info)| info.role == Mode::Leader && !info.quorum.is_empty());
    let (first, own) = leaders.next()?;
    let is_rival = |other: &MemberInfo| {
        other_ensemble(other, own).is_some()
            || other.state().zxid.epoch() == own.state().zxid.epoch()
            || other.quorum.iter().all(|id| !own.quorum.contains(id))
    };
    leaders.find(|(_, info)| is_rival(info)).map(|(second, _)| (first.name(), second.name()))
}

/// How many failures the voters for which `is_up` is true tolerate. Apache's servers tell no ids, so positions stand in for them.
fn tolerance(members: &[Member], is_voter: impl Fn(&Member) -> bool, is_up: impl Fn(&Member) -> bool) -> Option<usize> {
    let voters = || (0..).zip(members).filter(|(_, member)| is_voter(member));
    let entry = |(id, _)| ServerSpec {
        id,
        addresses: Vec::new(),
        role: ServerRole::Participant,
        client: None,
        secure_client: None,
    };
    let known = || infos(members).flat_map(|info| &info.members);
    let group = |(at, member): (i64, &Member)| {
        Some((Sid(at), known().filter(|one| Some(one.id) == member.id).find_map(|one| one.group)?))
    };
    let mut ensemble = Ensemble::new(0, voters().map(entry));
    if let Some(all) = voters().map(group).collect::<Option<Vec<_>>>() {
        let groups = all.iter().map(|(sid, (group, _))| (*group, vec![*sid]));
        ensemble = ensemble.with_groups(groups, all.iter().map(|(sid, (_, weight))| (*sid, *weight))).ok()?;
    }
    failures_tolerated([&ensemble], |sid| members.get(sid.0 as usize).is_some_and(&is_up))
}

/// The runbook for "No quorum" leads to a recovery that can lose data. So that verdict needs a member that says so itself, and
/// proof that the members without a response cannot have a quorum among themselves.
fn without_leader(members: &[Member], is_complete: bool) -> (Level, &'static str) {
    if infos(members).next().is_none() {
        return (Level::Unknown, "Cannot tell whether writes are possible: no member answers from here.");
    }
    if infos(members).any(|info| info.role.has_quorum()) {
        return (
            Level::Unknown,
            "Cannot tell whether writes are possible: members follow a leader that has not answered.",
        );
    }
    let is_voter = |member: &Member| member.voter || !is_complete;
    let is_known = |member: &Member| member.info.is_some() || member.absence == Absence::Down;
    // Any quorum would include one of these. That also holds for two voters with an oracle.
    let could_be_quorum = tolerance(members, is_voter, is_known).is_none();
    if could_be_quorum || !is_complete && members.len() < 3 {
        let text = "Cannot tell whether writes are possible: the members that have not answered may have a quorum among themselves.";
        return (Level::Unknown, text);
    }
    (Level::Failed, "No quorum: writes are not possible.")
}

/// A leader goes on for some seconds after its followers have frozen or their disks have stopped, but commits nothing.
fn relies_on_silent_members(leader: &MemberInfo, members: &[Member]) -> bool {
    let works = |member: &Member| member.info.as_ref().is_some_and(|info| info.state().works());
    // An Apache leader does not tell its quorum, so any voter may be in it.
    let is_in_quorum = |member: &Member| {
        if leader.quorum.is_empty() { member.voter } else { member.id.is_some_and(|id| leader.quorum.contains(&id)) }
    };
    let is_heard = |member: &Member| works(member) || (cannot_be_asked(member) && is_in_quorum(member));
    let has_silent_follower = members.iter().any(|member| is_in_quorum(member) && !is_heard(member));
    has_silent_follower && tolerance(members, |member| member.voter, is_heard).is_none()
}

/// Whether a member that could not be asked follows the leader.
fn follows_unasked(member: &Member, leader: &MemberInfo) -> bool {
    cannot_be_asked(member) && member.id.is_some_and(|id| leader.quorum.contains(&id))
}

fn cannot_be_asked(member: &Member) -> bool {
    member.info.is_none() && matches!(member.absence, Absence::NotAsked | Absence::BadCertificate)
}

/// Whether a member that could not be asked follows the leader, and nothing suggests that the other members would refuse it.
fn follows_without_doubt(member: &Member, leader: &MemberInfo) -> bool {
    let members_use_tls = leader.quorum_credentials.as_ref().is_some_and(QuorumCredentials::calls_with_tls);
    let may_be_refused = members_use_tls && member.absence == Absence::BadCertificate;
    follows_unasked(member, leader) && !may_be_refused
}

/// Whether a new connection between this member and the others would fail, for a certificate or for the network.
pub(super) fn is_refused(info: &MemberInfo, members: &[Member]) -> bool {
    // Members go on accepting a revoked certificate that all of them have.
    let are_all_revoked = infos(members).all(|info| info.revocation().is_some());
    info.why_refused().is_some_and(|why| !are_all_revoked || Some(why) != info.revocation())
}

/// Whether writes continue after the failure of any one member. Only the leader knows all configurations that it requires. But for
/// a moment it still counts a member that has stopped responding, and Apache's leaders report nothing.
///
/// `counts_unasked` decides for the members that have not answered.
fn survives(leader: &MemberInfo, members: &[Member], counts_unasked: impl Fn(&Member) -> bool) -> bool {
    // A failure can cause an election, after which all members have to reconnect.
    let could_rejoin = |info: &MemberInfo| info.state().works() && !is_refused(info, members);
    let works = |member: &Member| match &member.info {
        Some(info) => could_rejoin(info),
        None => counts_unasked(member),
    };
    let is_there = |id: &i64| members.iter().any(|member| member.id == Some(*id) && works(member));
    if !leader.quorum.is_empty() && leader.quorum.iter().all(is_there) {
        return leader.survives_failure;
    }
    tolerance(members, |member| member.voter, works) > Some(0)
}

fn problems(member: &Member, leader: Option<&MemberInfo>) -> Vec<Finding> {
    use Severity::{Failure, Warning};

    let Some(info) = &member.info else {
        let why = member.error.as_deref().unwrap_or("unknown");
        let (severity, text) = match member.absence {
            _ if leader.is_some_and(|leader| follows_unasked(member, leader)) => {
                (Warning, format!("follows the leader, but cannot be asked from here ({why})"))
            }
            Absence::NotAsked | Absence::BadCertificate => (Warning, format!("cannot be asked from here ({why})")),
            Absence::Down | Absence::Silent => (Failure, format!("does not answer ({why})")),
            Absence::WrongId => (Failure, why.to_owned()),
        };
        return vec![Finding::of_member(member, Subject::Service, severity, &text)];
    };
    let mut problems = Vec::new();
    let mut say = |subject, severity, text: &str| problems.push(Finding::of_member(member, subject, severity, text));
    if let Some(why) = &info.hangs {
        say(Subject::Service, Failure, &format!("hangs: {why}"));
    }
    match (info.role, &info.no_service) {
        (Mode::Looking, Some(why)) => {
            say(Subject::Service, Failure, &format!("does not serve clients: {}", why.trim_end_matches('.')));
        }
        (Mode::Looking, None) => say(Subject::Service, Failure, "is looking for a leader or loading its data"),
        (Mode::ReadOnly, _) => say(Subject::Service, Warning, "has lost the quorum and is read-only"),
        _ => {}
    }
    if info.is_cut_off {
        let silent = if info.role == Mode::Leader { "its quorum" } else { "its leader" };
        say(Subject::Service, Failure, &format!("hears nothing from {silent}, and accepts no new clients"));
    }
    if info.stalls && info.role == Mode::Follower && leader.is_none_or(|leader| !leader.stalls && !leader.disk_full) {
        say(Subject::Service, Failure, "has writes that its leader does not commit");
    }
    if let Some((followed, leader)) = info.leader.zip(leader.and_then(|leader| leader.id))
        && info.role == Mode::Follower
        && followed != leader
    {
        let text = format!("follows server {followed}, not server {leader}; if this lasts, there are two ensembles");
        say(Subject::Service, Warning, &text);
    }
    if let Some(why) = &member.rejects_caller {
        say(Subject::Service, Warning, &format!("locks this client out, unlike other members: {why}"));
    }
    if info.draining {
        say(Subject::Service, Warning, "is draining; `zkd member drain` says whether it may be stopped");
    }
    let dangers = info.notices.iter().filter(|notice| info.kind_of(notice).endangers_restart());
    for warning in info.warnings.iter().chain(dangers) {
        say(info.kind_of(warning).into(), Warning, warning);
    }
    if info.disk_full && !info.lacks_inodes {
        say(Subject::Disk, Failure, "has no space left on its disk");
    }
    if let Some(ms) = info.flush_ms.filter(|ms| *ms > FLUSH_MS_MAX) {
        say(Subject::Flush, Warning, &format!("has a slow disk: a flush of the log takes {ms:.0} ms"));
    }
    if let (Some(free), Some(total)) = (info.disk_free_bytes, info.disk_total_bytes)
        && !info.disk_full
        && free < DISK_FREE_MIN.1
        && free.saturating_mul(100) < total.saturating_mul(DISK_FREE_MIN.0)
    {
        let percent = free.saturating_mul(100) / total.max(1);
        say(Subject::Disk, Warning, &format!("has {percent} % of its disk space left"));
    }
    problems
}

#[cfg(test)]
mod tests {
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
        for info in
            members.iter_mut().filter_map(|member| member.info.as_mut()).filter(|info| info.role == Mode::Leader)
        {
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
                "Healthy: all members are up. There is only one voter, so its failure would stop the service."
                    .to_owned(),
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
        members[1].info.as_mut().unwrap().id = Some(2);
        for (followed, level) in [(2, Level::Healthy), (5, Level::Degraded)] {
            members[0].info.as_mut().unwrap().leader = Some(followed);
            assert_eq!(judge(&members, true).level, level);
        }
    }

    #[test]
    fn a_leader_that_refuses_clients_is_healthy() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        members[1].info.as_mut().unwrap().serves = false;
        assert_eq!(judge(&members, true).level, Level::Healthy);
    }

    #[test]
    fn one_client_port_of_either_kind_is_needed() {
        let judge_ports = |ports: [Option<MemberPorts>; 3]| {
            let mut members = ensemble(["follower", "leader", "follower"]);
            for (member, ports) in members.iter_mut().zip(ports) {
                member.info.as_mut().unwrap().ports = ports;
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
                let info = members[at].info.as_mut().unwrap();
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
        for roles in [&["looking", "looking", "silent"], &["looking", "away", "silent"], &["read-only", "away", "away"]]
        {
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
        for (removed, note) in
            [(member(4, "looking"), "Server 4 is not a member."), (stopped, "old:2181 does not answer")]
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
        members[0].info.as_mut().unwrap().lag_ms = Some(150);
        assert_eq!(judge(&members, true).level, Level::Healthy);
    }

    #[test]
    fn the_verdict_says_if_a_lag_cannot_be_measured() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        members[0].behind = Some(82);
        assert!(
            judge_named(&members, &[])
                .text
                .contains("Server 1 is behind, and its lag in seconds could not be measured")
        );
        members[0].info.as_mut().unwrap().lag_ms = Some(150);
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
            members[0].info.as_mut().unwrap().note(&notice);
            let verdict = judge_named(&members, &[]);
            assert_eq!((verdict.level, verdict.text.matches(&text).count()), (level, 1), "{}", verdict.text);
        }
    }

    #[test]
    fn the_reported_kind_of_a_notice_decides_and_not_its_text() {
        let response = r#"{"notices": ["is worded anew"], "warning_kinds": {"is worded anew": "cannot-reconnect"}}"#;
        let info: MemberInfo = serde_json::from_str(response).unwrap();
        assert_eq!(info.why_refused().map(String::as_str), Some("is worded anew"));
    }

    #[test]
    fn a_backup_is_overdue_only_if_no_member_knows_a_later_one() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        let backup = |age_seconds, is_overdue| Some(LastBackup { age_seconds, is_overdue, ..LastBackup::default() });
        members[0].info.as_mut().unwrap().backup = backup(600, true);
        let Verdict { level, text } = judge_named(&members, &[]);
        assert_eq!((level, text.contains("backup is overdue")), (Level::Degraded, true), "{text}");
        members[1].info.as_mut().unwrap().backup = backup(5, false);
        assert_eq!(judge_named(&members, &[]).text, "Healthy: all members are up.");
    }

    #[test]
    fn writable_needs_a_quorum_that_answers() {
        for (first, level) in [("follower", Level::AtRisk), ("away", Level::Unknown)] {
            let mut members = ensemble([first, "leader", "away"]);
            members[1].info.as_mut().unwrap().quorum = [1, 2, 3].into();
            assert_eq!(judge_named(&members, &[]).level, level, "{first}");
        }
    }

    #[test]
    fn writable_needs_a_quorum_that_works() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        members[0].info.as_mut().unwrap().hangs = Some("its log makes no progress".to_owned());
        assert_eq!(judge(&members, true).level, Level::AtRisk);
        members[2].info.as_mut().unwrap().is_cut_off = true;
        assert_eq!(judge(&members, true).level, Level::Unknown);
    }

    #[test]
    fn writable_needs_commits() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        for at in [0, 2] {
            members[at].info.as_mut().unwrap().stalls = true;
        }
        assert_eq!(judge(&members, true).level, Level::Unknown, "an Apache leader tells nothing");
        members[1].info.as_mut().unwrap().stalls = true;
        assert_eq!(judge(&members, true).level, Level::Failed);
    }

    #[test]
    fn an_apache_leader_without_followers_that_answer_is_not_known_to_be_writable() {
        let mut members = ensemble(["away", "leader", "away"]);
        members[1].info.as_mut().unwrap().quorum.clear();
        assert_eq!(judge(&members, true).level, Level::Unknown);
    }

    /// Five voters, of which server 2 leads, and whose tests have passed apart from these.
    fn tested(others: &[(i64, i64, LinkTest)]) -> Vec<Member> {
        let mut members = ensemble(["follower", "leader", "follower", "follower", "follower"]);
        for (from, member) in (1..).zip(&mut members) {
            let mut tests: BTreeMap<_, _> = (1..=5).map(|to| (to, LinkTest::Passed)).collect();
            tests.extend(others.iter().filter(|test| test.0 == from).map(|(_, to, result)| (*to, result.clone())));
            let info = member.info.as_mut().unwrap();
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
        members[2].info.as_mut().unwrap().link_tests = None;
        note_failed_links(&mut members);
        let text =
            "Healthy: all members are up. Not tested: whether new connections to and from server 3 work.".to_owned();
        assert_eq!(judge_named(&members, &[]), Verdict { level: Level::Healthy, text });
    }

    #[test]
    fn a_notice_without_a_kind_stops_a_rolling_restart() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        members[0].info.as_mut().unwrap().notices.insert("has some trouble".to_owned());
        assert_eq!(judge_named(&members, &[]).level, Level::Degraded);
    }

    #[test]
    fn the_findings_are_the_sentences_of_the_verdict() {
        let known = [1, 2, 3].map(|id| KnownMember { id, ..KnownMember::default() });
        let mut members = ensemble(["follower", "leader", "away"]);
        let info = members[0].info.as_mut().unwrap();
        info.notices.insert("has an expired certificate or CA".to_owned());
        info.warning_kinds.insert("has an expired certificate or CA".to_owned(), zkd_core::metrics::WarningKind::Other);
        let Assessment { summary, findings } = assess_named(&members, &known);
        let severities: Vec<_> = findings.iter().map(|finding| finding.severity).collect();
        assert_eq!(severities, [Severity::Failure, Severity::Warning, Severity::Notice]);
        let sentences: Vec<_> = findings.iter().map(|finding| finding.text.as_str()).collect();
        assert_eq!(summary.text, sentences[..2].join(" "));
        assert_eq!(judge_named(&members, &known).text, sentences.join(" "));
    }
}
