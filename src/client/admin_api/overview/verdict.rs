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
#[path = "verdict_tests.rs"]
mod tests;
