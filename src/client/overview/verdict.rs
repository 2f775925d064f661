//! Sums up the state of an ensemble in one sentence.

use serde::Serialize;

use super::{Member, MemberInfo};

/// A follower that lacks more transactions is reported. A small lag is normal, because the members are not queried at the same
/// instant.
const BEHIND_MAX: u64 = 10_000;
/// Slower log flushes are reported, ms.
const FLUSH_MS_MAX: f64 = 100.0;
/// A disk is reported if its free space is below both of these limits: a percentage, and a number of bytes. On a large disk a few
/// percent are enough.
const DISK_FREE_MIN: (u64, u64) = (10, 10_000_000_000);

/// How serious it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Nothing is wrong.
    Healthy,
    /// Something is wrong, but writes would continue after one more failure.
    Degraded,
    /// Writable, but one more failure would lose the quorum.
    AtRisk,
    /// Writes are not possible.
    Failed,
}

/// The state of an ensemble.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Verdict {
    /// How serious it is.
    pub level: Level,
    /// What is wrong, and what it means for writes.
    pub text: String,
}

pub(super) fn judge(members: &[Member]) -> Verdict {
    let infos = || members.iter().filter_map(|member| Some((member, member.info.as_ref()?)));
    let problems: Vec<_> = members.iter().flat_map(problems).collect();
    let leader = infos().find(|(_, info)| info.role == "leader").map(|(_, info)| info);
    let alone = infos().any(|(_, info)| info.role == "standalone");
    let follows = infos().any(|(_, info)| ["follower", "observer"].contains(&&*info.role));
    let (level, end) = match leader {
        _ if infos().any(|(member, info)| info.disk_full && (alone || member.info.as_ref() == leader)) => {
            (Level::Failed, "Writes are blocked until there is free disk space.")
        }
        None if alone && members.len() == 1 => (Level::Healthy, "Healthy: this is a standalone server."),
        None if !follows => (Level::Failed, "No quorum: writes are not possible."),
        // The followers have a leader, but it cannot be reached from here.
        None => (Level::AtRisk, "The leader cannot be reached from here, but other servers are following it."),
        Some(leader) if !survives(leader, members) => {
            (Level::AtRisk, "Writable, but one more failure would lose the quorum.")
        }
        Some(_) if problems.is_empty() => (Level::Healthy, "Healthy: all members are up."),
        Some(_) => (Level::Degraded, "Writable, and the ensemble can tolerate one more failure."),
    };
    let level = if level == Level::Healthy && !problems.is_empty() { Level::Degraded } else { level };
    let end = if level == Level::Degraded && alone { "" } else { end };
    let mut text = problems.join(" ");
    if !text.is_empty() && !end.is_empty() {
        text.push(' ');
    }
    Verdict { level, text: text + end }
}

/// Whether writes continue after the failure of any one member. The leader reports it, because it knows weights and groups. But
/// for some seconds it still counts a member that has stopped responding, and Apache's leaders do not report it. In these two
/// cases a majority of the voters decides.
fn survives(leader: &MemberInfo, members: &[Member]) -> bool {
    let answers = |member: &&Member| member.info.as_ref().is_some_and(|info| info.serves);
    let is_there = |id: &u8| members.iter().filter(answers).any(|member| member.id == Some(*id));
    if !leader.quorum.is_empty() && leader.quorum.iter().all(is_there) {
        return leader.survives_failure;
    }
    let voters = || members.iter().filter(|member| member.voter);
    voters().filter(answers).count() > voters().count() / 2 + 1
}

fn problems(member: &Member) -> Vec<String> {
    let name = member.id.map_or_else(|| member.address.clone(), |id| format!("Server {id}"));
    let Some(info) = &member.info else {
        let why = member.error.as_deref().unwrap_or("unknown");
        return vec![format!("{name} does not answer ({why}).")];
    };
    let mut problems = Vec::new();
    let mut say = |text: String| problems.push(format!("{name} {text}."));
    if let Some(why) = &info.hangs {
        say(format!("hangs: {why}"));
    }
    match &*info.role {
        "looking" => say("is looking for a leader or loading its data".to_owned()),
        "read-only" => say("has lost the quorum and is read-only".to_owned()),
        _ => {}
    }
    info.warnings.iter().cloned().for_each(&mut say);
    if info.disk_full {
        say("has no space left on its disk".to_owned());
    }
    if let Some(behind) = member.behind.filter(|behind| *behind > BEHIND_MAX && info.serves) {
        say(format!("is {behind} transactions behind"));
    }
    if let Some(ms) = info.flush_ms.filter(|ms| *ms > FLUSH_MS_MAX) {
        say(format!("has a slow disk: a flush of the log takes {ms:.0} ms"));
    }
    if let (Some(free), Some(total)) = (info.disk_free_bytes, info.disk_total_bytes)
        && !info.disk_full
        && free < DISK_FREE_MIN.1
        && free.saturating_mul(100) < total.saturating_mul(DISK_FREE_MIN.0)
    {
        say(format!("has {} % of its disk space left", free.saturating_mul(100) / total.max(1)));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u8, role: &str) -> Member {
        let info = MemberInfo { role: role.into(), serves: role != "looking", ..MemberInfo::default() };
        let info = (role != "away").then_some(info);
        let error = info.is_none().then(|| "connection refused".to_owned());
        Member { id: Some(id), voter: true, error, info, ..Member::default() }
    }

    fn ensemble<const N: usize>(roles: [&str; N]) -> Vec<Member> {
        let mut members: Vec<_> = (1..).zip(roles).map(|(id, role)| member(id, role)).collect();
        let there: Vec<u8> =
            (1..).zip(roles).filter(|(_, role)| ["leader", "follower"].contains(role)).map(|(id, _)| id).collect();
        for info in members.iter_mut().filter_map(|member| member.info.as_mut()).filter(|info| info.role == "leader") {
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
            (ensemble(["standalone"]), Level::Healthy, "Healthy: this is a standalone server.".to_owned()),
        ] {
            assert_eq!(judge(&members), Verdict { level, text });
        }
    }

    #[test]
    fn a_member_that_the_leader_still_counts_and_that_does_not_answer_is_away() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        (members[2].info, members[2].error) = (None, Some("no answer within 2 s".into()));
        assert_eq!(judge(&members).level, Level::AtRisk);
    }

    #[test]
    fn a_member_in_trouble_is_named() {
        let mut members = ensemble(["follower", "leader", "follower"]);
        members[0].behind = Some(BEHIND_MAX + 1);
        if let Some(info) = &mut members[2].info {
            (info.flush_ms, info.disk_free_bytes, info.disk_total_bytes) = (Some(250.4), Some(5), Some(100));
        }
        let text = "Server 1 is 10001 transactions behind. Server 3 has a slow disk: a flush of the log takes 250 ms. \
                    Server 3 has 5 % of its disk space left. Writable, and the ensemble can tolerate one more failure.";
        assert_eq!(judge(&members), Verdict { level: Level::Degraded, text: text.to_owned() });
    }
}
