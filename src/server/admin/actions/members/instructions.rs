//! What the operator has to do: set up a new server, retire an old one, or change the static configuration.

use zkd_core::config::ServerSpec;
use zkd_core::operations::health::{Liveness, failures_tolerated};
use zkd_core::operations::member_change::{MemberChange, entries, host_of, id_list};
use zkd_core::replication::zab::Ensemble;
use zkd_core::shell_word::quoted;
use zkd_core::wire::ids::Sid;

/// How to start `new`, with these `lines` in its zoo.cfg.
fn set_up(new: &ServerSpec, lines: &[String]) -> String {
    let (id, host) = (new.id, host_of(new));
    let client_port = if new.client.is_some() { ", clientPort" } else { "" };
    format!(
        "On {host}, create an empty dataDir, and in it the file myid with the content {id}. Copy zoo.cfg from a member, adapt \
         what is specific to the host (addresses, key stores), and replace its server.N{client_port} and dynamicConfigFile \
         lines with:\n{}\nThen start server {id}.",
        indented(lines)
    )
}

/// How to start a server that is an observer in `staged`.
pub(super) fn start_observer(new: &ServerSpec, staged: &Ensemble) -> String {
    set_up(new, &entries(staged))
}

/// What to do with a server, and with the clients, after a reconfiguration.
pub(super) fn afterwards(change: &MemberChange, before: &Ensemble, live: &Liveness) -> Vec<String> {
    let mut steps = Vec::from_iter(connection_strings(change, before));
    if let Some(old) = retired(change, before) {
        let (id, host) = (old.id, host_of(old));
        steps.push(if live.is_running(Sid(id)) {
            format!(
                "Stop server {id} on {host}. Its clients move to another server in their connection string, and keep their \
                 sessions. They may have moved already, if the members now refuse its certificate."
            )
        } else {
            format!("Make sure that the old server {id} on {host} is not started again.")
        });
    }
    steps
}

/// The steps of a rolling change of the `server.N` entries.
pub(super) fn static_steps(change: &MemberChange, current: &Ensemble, live: &Liveness) -> Vec<String> {
    let next = change.applied_to(current);
    // Until a leader has the new entries, a majority of the old voters is required. With one or two, that includes the one that leaves.
    let needed = change.leaving.filter(|_| !current.is_quorum(|sid| next.is_voter(sid)));
    if let Some(Sid(old)) = needed
        && let Some(new) = change.joining.as_ref().filter(|new| new.id != old)
    {
        return add_then_remove(new, old);
    }
    let new = change.joining.as_ref().filter(|new| current.server(Sid(new.id)).is_none() || change.moves_id(current));
    let mut staying: Vec<_> = next.servers().filter(|(sid, _)| new.is_none_or(|new| new.id != sid.0)).collect();
    let (old, mut steps) = (retired(change, current), Vec::new());
    let mut leader = live.leader;
    if let Some(Sid(id)) = needed.filter(|sid| !live.is_running(*sid)) {
        steps.push(format!(
            "Start server {id} with its present zoo.cfg: the remaining voter elects no leader without it. If its data are gone \
             for good, skip this step; after the restart, `zkd status` then shows how to accept the loss."
        ));
    }
    // Members with the new entries would follow a leader that they do not list, and `zkd status` could not find it.
    if let Some(leaving) = leader.filter(|leader| needed == Some(*leader) || old.is_some_and(|old| old.id == leader.0))
    {
        let may_lead = |sid: &Sid| current.is_voter(*sid) && next.is_voter(*sid) && live.following.contains(sid);
        if let Some(successor) = staying.iter().map(|(sid, _)| *sid).rfind(may_lead) {
            steps.push(format!("Run `zkd leader move {}`, because server {} is the leader.", successor.0, leaving.0));
            leader = Some(successor);
        }
    }
    // A member that is down comes first: once it is back, the others can restart with less risk.
    staying.sort_by_key(|(sid, _)| (needed == Some(*sid), leader == Some(*sid), live.is_running(*sid)));
    if let Some(old) = old.filter(|_| change.moves_id(current)) {
        steps.push(stop(old, live));
    }
    let ids = id_list(next.servers().map(|(sid, _)| sid).filter(|sid| staying.iter().any(|(other, _)| other == sid)));
    if !staying.is_empty() {
        steps.push(format!(
            "In zoo.cfg on servers {ids}, replace the server.N lines with:\n{}",
            indented(&entries(&next))
        ));
    }
    if let Some(new) = new {
        // Alone, the new server would be a quorum, and could begin with an empty database.
        let guard = next.is_quorum(|sid| sid.0 == new.id).then(|| "db.autocreate=false".to_owned());
        let start = set_up(new, &entries(&next).into_iter().chain(guard).collect::<Vec<_>>());
        // With TLS, members that still list another host under its ID refuse it.
        let limit = if change.moves_id(current) {
            " With TLS, it may be unable to join until the other members have restarted, so continue after a minute."
        } else {
            ""
        };
        steps.push(format!("{start} Wait until `zkd status`, with that server as --server, shows its role.{limit}"));
    }
    let is_up = |sid: Sid| live.is_running(sid) && !(change.moves_id(current) && change.leaving == Some(sid));
    let is_staying = |sid: Sid| staying.iter().any(|(other, _)| *other == sid);
    let has_spare = failures_tolerated([current], |sid| is_up(sid) || is_staying(sid)) > Some(0)
        && failures_tolerated([&next], |_| true) > Some(0);
    for (sid, server) in &staying {
        let (id, host) = (sid.0, host_of(server));
        let name = format!("server {id} on {host}{}", if leader == Some(*sid) { ", the leader" } else { "" });
        let wait = if has_spare && current.voters().all(|sid| is_up(sid) || is_staying(sid)) {
            "Then run `zkd status --wait 60`.".to_owned()
        } else {
            format!("Then wait until `zkd status` shows that server {id} has a role.")
        };
        steps.push(match (live.is_running(*sid), has_spare || !current.is_voter(*sid)) {
            (false, _) => format!("Start {name}, which is not following the leader now. {wait}"),
            (true, true) => format!("Run `zkd member drain {id}`, and restart {name}. {wait}"),
            (true, false) => {
                format!("Restart {name}. With so few voters up, the ensemble may have no quorum meanwhile. {wait}")
            }
        });
        if let Some(Sid(old)) = needed.filter(|_| next.is_voter(*sid)) {
            steps.push(format!(
                "Keep server {old} running with its old server.N lines until `zkd status` shows server {id} as the leader. If \
                 server {old} leads, run `zkd leader move {id}`."
            ));
        }
    }
    steps.extend(connection_strings(change, current));
    if let Some(old) = old.filter(|_| !change.moves_id(current)) {
        steps.push(stop(old, live));
    }
    steps
}

/// Splits a replacement that would not keep a majority of the old voters.
fn add_then_remove(new: &ServerSpec, old: i64) -> Vec<String> {
    let entry = format!("server.{}={new}", new.id);
    vec![
        format!(
            "Without server {old}, too few of the present voters would remain for a quorum, so this takes two changes. Run \
             `zkd member add {}`, and follow its steps.",
            quoted(&entry)
        ),
        format!("Run `zkd member remove {old}`, and follow its steps."),
    ]
}

fn stop(old: &ServerSpec, live: &Liveness) -> String {
    let (id, host) = (old.id, host_of(old));
    if live.is_running(Sid(id)) {
        format!(
            "Stop the old server {id} on {host}. If it is the leader, it hands over first. Its clients keep their sessions."
        )
    } else {
        format!("Make sure that the old server {id} on {host} is not started again.")
    }
}

/// The server whose process is not needed after the change.
pub(super) fn retired<'a>(change: &MemberChange, before: &'a Ensemble) -> Option<&'a ServerSpec> {
    let stays = |old: &&ServerSpec| change.joining.as_ref().is_some_and(|new| new.addresses == old.addresses);
    before.server(change.leaving?).filter(|old| !stays(old))
}

fn connection_strings(change: &MemberChange, before: &Ensemble) -> Option<String> {
    let name = |server: &ServerSpec| format!("server {} ({})", server.id, host_of(server));
    let what = match (retired(change, before), &change.joining) {
        (Some(old), Some(new)) => format!("replace {} with {}", name(old), name(new)),
        (Some(old), None) => format!("remove {}", name(old)),
        (None, Some(new)) => format!("make sure to list {}", name(new)),
        (None, None) => return None,
    };
    Some(format!("In the clients' connection strings, {what}."))
}

fn indented(lines: &[String]) -> String {
    lines.iter().map(|line| format!("    {line}")).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn replace_three(leader: i64, up: &[i64]) -> Vec<String> {
        let current = Ensemble::parse("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2").unwrap();
        let change = MemberChange { leaving: Some(Sid(3)), joining: ServerSpec::parse(4, "d:1:2") };
        let up: BTreeSet<_> = up.iter().copied().map(Sid).collect();
        static_steps(&change, &current, &Liveness { leader: Some(Sid(leader)), following: up, ..Liveness::default() })
    }

    #[test]
    fn the_leader_restarts_last_and_the_old_server_stops_after_it() {
        let steps = replace_three(1, &[1, 2, 3]);
        let starts = [
            "In zoo.cfg on servers 1, 2,",
            "On d,",
            "Run `zkd member drain 2`",
            "Run `zkd member drain 1`",
            "In the clients'",
            "Stop the old server 3 on c",
        ];
        assert_eq!(steps.len(), starts.len());
        assert!(steps.iter().zip(starts).all(|(step, start)| step.starts_with(start)), "{steps:#?}");
    }

    #[test]
    fn a_leader_that_leaves_hands_over_first() {
        let steps = replace_three(3, &[1, 2, 3]);
        assert!(
            steps[0].starts_with("Run `zkd leader move 2`") && steps[4].contains("2 on b, the leader"),
            "{steps:#?}"
        );
    }

    /// The steps for a change of server 2, of two voters. It leads if it is up.
    fn change_second_of_two(joining: Option<ServerSpec>, is_up: bool) -> Vec<String> {
        let current = Ensemble::parse("server.1=a:1:2\nserver.2=b:1:2").unwrap();
        let up = Liveness { leader: Some(Sid(2)), following: [Sid(1), Sid(2)].into(), ..Liveness::default() };
        let live = if is_up { up } else { Liveness::default() };
        static_steps(&MemberChange { leaving: Some(Sid(2)), joining }, &current, &live)
    }

    #[test]
    fn one_of_two_voters_keeps_its_vote_until_the_other_leads() {
        let removal = change_second_of_two(None, true);
        let demotion = change_second_of_two(ServerSpec::parse(2, "b:1:2:observer"), true);
        for (steps, last) in [(removal, "Stop the old server 2"), (demotion, "Restart server 2")] {
            let position = |start| steps.iter().position(|step| step.starts_with(start)).expect(start);
            let order = ["Run `zkd leader move 1`", "Restart server 1", "Keep server 2 running", last];
            assert!(order.map(position).is_sorted(), "{steps:#?}");
        }
        assert!(change_second_of_two(None, false)[0].starts_with("Start server 2 with its present zoo.cfg"));
    }

    #[test]
    fn one_of_two_voters_is_replaced_in_two_changes() {
        let steps = change_second_of_two(ServerSpec::parse(3, "c:1:2"), true);
        assert!(steps[0].contains("server.3=c:1:2") && steps[1].contains("`zkd member remove 2`"), "{steps:#?}");
    }

    #[test]
    fn an_interruption_of_service_is_announced() {
        let steps = replace_three(1, &[1, 2]);
        assert!(steps[2].contains("may have no quorum") && !steps.concat().contains("drain"), "{steps:#?}");
    }
}
