//! `drain` and `resume`: sends this member's clients and its leadership to the others, so that it can be stopped unnoticed.
//! The state is in `net::Drain`, and [`task`] does the work. A caller only starts it and watches.

mod movable;
mod restart_check;
mod tally;
mod task;

use std::fmt::Write;
use std::time::Duration;

pub(super) use movable::{ClosingPace, PresentClient, about, default_duration, present_clients};
use tokio::time::{Instant, sleep, timeout_at};
use zkd_client::admin_api::overview::Overview;
use zkd_client::admin_api::sessions::counted;
use zkd_client::admin_api::{DrainMember, DrainTally, Drained, ResumeMember, Resumed};
use zkd_core::events::Event;
use zkd_core::operations::drain::DrainSteps;
use zkd_core::replication::peer::Mode;
use zkd_core::wire::ids::Sid;
use zkd_io::net::DrainPhase;

use self::restart_check::why_restart_would_fail;
use self::tally::{is_settled, tally_of};
use super::survey::{
    destinations, is_dispensable, lagging_voters_needed, liveness, objection, own_id, own_name, server_names,
};
use super::{ActionCall, ApiError, ApiResult};
use crate::admin::member_info::announce;
use crate::admin::view::ServerView;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// How long a caller waits for a member that still leads, or has no leader.
const ROLE_WAIT_MAX: Duration = Duration::from_secs(30);
const GOES_ON: &str = "The drain goes on: repeat this command to wait again, or end it with `zkd member resume`.";

pub(in super::super) async fn drain(call: &ActionCall, request: DrainMember) -> ApiResult<Drained> {
    let (view, name) = (&call.view, own_name(&call.view));
    let (DrainMember { over, within, force, dry_run }, clients) = (request, view.connections.num_clients());
    let (over, deadline) =
        (over.unwrap_or_else(|| default_duration(clients)), within.map(|within| Instant::now() + within));
    if let Some(number) = view.connections.drain.number() {
        if dry_run {
            return Ok(report(&tally_of(view), false, format!("Dry run: {name} is draining already.")));
        }
        call.progress(format!("Waiting for the drain of {name} that is under way."));
        return wait(call, number, deadline, force).await;
    }
    let refusal =
        |why: String| ApiError::refused(format!("{name} was not drained: {why}. To drain it anyway, use --force"));
    if let Some(deadline) = deadline.filter(|_| !force && !dry_run) {
        wait_for_others(call, deadline).await;
    }
    // The other half is for the handover, and for clients that come back.
    let over = deadline.map_or(over, |deadline| over.min(deadline.saturating_duration_since(Instant::now()) / 2));
    let overview = call.overview().await;
    // With a deadline, the caller stops the server anyway.
    let about_restart = if deadline.is_none() { why_restart_would_fail(view, &overview).await } else { None };
    let warning = match about_restart.or_else(|| objection(view, &overview)) {
        Some(why) if !force => return Err(refusal(why)),
        why => why.map(|why| format!(" This is forced, although {why}.")).unwrap_or_default(),
    };
    let warning = warning + &lag_warning(view, &overview);
    let destinations = destinations(view, &overview);
    let plan = plan(view, clients, over, &destinations);
    let tally = tally_of(view);
    let cost = cost("will cost", tally.cannot_resume);
    if dry_run {
        let message =
            format!("Dry run: nothing was changed. Draining {name} would {plan}.{cost}{warning}{}", remaining(&tally));
        return Ok(report(&tally, false, message));
    }
    let Some(number) = view.connections.drain.begin() else {
        return Err(ApiError::refused(format!(
            "another request has just begun to drain {name}; repeat this one to wait"
        )));
    };
    // Another member may have begun to drain at the same time. Both are marked before they look, so one sees the other.
    let overview = call.overview().await;
    if let Some(why) = objection(view, &overview).filter(|_| !force) {
        end(view);
        return Err(refusal(why));
    }
    announce(view);
    Event::DrainBegan { clients, over }.report();
    let steps = DrainSteps::new(Sid(own_id(view).unwrap_or(0)), view.clock.now().instant, &liveness(view, &overview));
    tokio::spawn(task::run(view.clone(), number, ClosingPace::new(clients, over), steps));
    call.progress(format!("Draining {name} will {plan}.{cost}{warning}"));
    wait(call, number, deadline, force).await
}

/// Waits while the other members cannot do without this one, for example because one of them is restarting, or because its name
/// still resolves to its old address.
async fn wait_for_others(call: &ActionCall, deadline: Instant) {
    let mut told = String::new();
    while Instant::now() < deadline && is_dispensable(&call.view) && !call.is_abandoned() {
        let Ok(overview) = timeout_at(deadline, call.overview()).await else { return };
        let Some(why) = objection(&call.view, &overview) else { return };
        if why != told {
            call.progress(format!("Waiting, because {why}."));
            told = why;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// What a drain does. The text follows "will" or "would".
fn plan(view: &ServerView, clients: u64, over: Duration, destinations: &[i64]) -> String {
    let leadership = if view.mode() == Mode::Leader { ", hand over the leadership" } else { "" };
    let place = if destinations.is_empty() { "away".to_owned() } else { format!("to {}", server_names(destinations)) };
    let clients = match clients {
        0 => "refuse new sessions; it has no clients".to_owned(),
        _ => format!("send {} {place} over {}", counted(clients, "client"), about(over)),
    };
    format!("make /readyz fail{leadership} and {clients}")
}

/// A sentence about the sessions that a drain ends, if there are any.
fn cost(verb: &str, sessions: u64) -> String {
    if sessions == 0 {
        return String::new();
    }
    let sessions = counted(sessions, "session");
    format!(" The drain {verb} {sessions}, as a stop would: ClickHouse cannot resume a session, and opens a new one.")
}

/// A sentence if writes would wait for a member that lags. That is no objection: the quorum remains, and a refusal would block
/// all maintenance for as long as a link is slow.
fn lag_warning(view: &ServerView, overview: &Overview) -> String {
    let lagging = lagging_voters_needed(view, overview);
    if lagging.is_empty() {
        return String::new();
    }
    let name = own_name(view);
    let lagging = server_names(&lagging);
    format!(" Warning: while {name} is down, writes will be delayed by the lag of {lagging}; see `zkd status`.")
}

/// Waits until the drain with this number can get no further. A caller with a `deadline` stops the server anyway, so it does not
/// wait to learn where the clients have gone: that takes a session timeout if the other members cannot be asked.
async fn wait(call: &ActionCall, number: u64, deadline: Option<Instant>, force: bool) -> ApiResult<Drained> {
    let (view, name) = (&call.view, own_name(&call.view));
    let mut role_deadline = Instant::now() + ROLE_WAIT_MAX;
    let (mut told, mut tell_at) = (String::new(), Instant::now() + PROGRESS_INTERVAL);
    loop {
        let tally = tally_of(view);
        if view.connections.drain.number() != Some(number) {
            return Err(ApiError::failed(format!("the drain was ended meanwhile: {name} serves clients again")));
        }
        let unfinished = |why: &str| Ok(report(&tally, false, format!("Do not stop {name} yet: {why}. {GOES_ON}")));
        if call.is_abandoned() {
            return unfinished("the caller has stopped waiting");
        }
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return unfinished("the time is up");
        }
        if view.connections.drain.phase() == DrainPhase::Paused {
            return unfinished("no other member can take clients now, so it serves them until one can");
        }
        let mode = view.mode();
        let awaited = match mode {
            Mode::Leader => Some("it still leads"),
            // The members may refuse a server that was removed.
            Mode::Looking if is_removed(view) => None,
            Mode::Looking | Mode::ReadOnly => Some("it has no leader"),
            Mode::Follower | Mode::Observer | Mode::Standalone => None,
        };
        match awaited {
            None if deadline.is_some() && tally.waiting == 0 => {
                let closed = counted(tally.moved + tally.reconnecting + tally.expired, "client");
                let message = format!("Sent {closed} away.{}{}", cost("has cost", tally.abandoned), remaining(&tally));
                return Ok(report(&tally, tally.remaining == 0, message));
            }
            None if is_settled(&tally) => {
                if let Some(result) = conclude(call, number, force).await {
                    return Ok(result);
                }
            }
            None => role_deadline = Instant::now() + ROLE_WAIT_MAX,
            Some(_) if Instant::now() < role_deadline => {}
            Some(_) if mode == Mode::Leader && !is_settled(&tally) => {}
            Some(why) if mode == Mode::Leader => {
                return unfinished(&format!(
                    "{why}, so stopping it causes an election; `zkd leader move --dry-run` says why it has not handed over"
                ));
            }
            Some(why) => return unfinished(&format!("{why}; check the ensemble with `zkd status`")),
        }
        let DrainTally { waiting, reconnecting, moved, remaining, .. } = tally;
        let role = awaited.map(|why| format!("; {why}")).unwrap_or_default();
        let text = format!(
            "Clients: {moved} moved, {reconnecting} reconnecting, {waiting} to go, {remaining} cannot move{role}."
        );
        if Instant::now() >= tell_at && text != told {
            call.progress(&text);
            (told, tell_at) = (text, Instant::now() + PROGRESS_INTERVAL);
        }
        sleep(CHECK_INTERVAL).await;
    }
}

fn is_removed(view: &ServerView) -> bool {
    let role_status = view.role_status.read();
    let own = view.info.my_id.zip(role_status.membership.as_ref());
    own.is_some_and(|(me, membership)| membership.committed().server(me).is_none())
}

/// The result of a drain whose clients have settled. The other members are checked again, since time has passed. `None` if
/// something has changed meanwhile.
async fn conclude(call: &ActionCall, number: u64, force: bool) -> Option<Drained> {
    let (view, name) = (&call.view, own_name(&call.view));
    // Right after a handover, another member may still be joining the new leader.
    let deadline = Instant::now() + PROGRESS_INTERVAL;
    let mut overview;
    let objection = loop {
        overview = call.overview().await;
        match objection(view, &overview) {
            Some(_) if Instant::now() < deadline && own_id(view).is_some() => sleep(CHECK_INTERVAL).await,
            Some(why) => break Some(why),
            None if force => break None,
            // The files may have changed since the drain began.
            None => break why_restart_would_fail(view, &overview).await,
        }
    };
    let tally = tally_of(view);
    if !is_settled(&tally) || view.connections.drain.number() != Some(number) {
        return None;
    }
    let mut message = format!("Moved {}.{}", counted(tally.moved, "client"), cost("has cost", tally.abandoned));
    if let late @ 1.. = tally.expired - tally.abandoned {
        let _ = write!(message, " {} did not reconnect in time, and expired.", counted(late, "session"));
    }
    message += &lag_warning(view, &overview);
    let may_stop = objection.is_none() && tally.remaining == 0;
    let _ = match objection {
        _ if may_stop => write!(message, " You can stop {name} now. A restart or `zkd member resume` ends the drain."),
        Some(why) => write!(message, " Do not stop {name} yet: {why}.{}\n{GOES_ON}", remaining(&tally)),
        None => write!(
            message,
            " Do not stop {name} yet.{}\nIf it stops, local sessions are lost, and the others expire unless it is back \
             within their timeouts. {GOES_ON}",
            remaining(&tally)
        ),
    };
    Some(report(&tally, may_stop, message))
}

/// Names the clients that cannot move, if there are any.
fn remaining(tally: &DrainTally) -> String {
    if tally.remaining == 0 {
        return String::new();
    }
    let mut text = format!(" {} cannot move:", counted(tally.remaining, "client"));
    for client in &tally.remaining_clients {
        let _ = write!(text, "\n  session {} from {}: {}", client.session, client.address, client.reason);
    }
    if let more @ 1.. = tally.remaining - tally.remaining_clients.len() as u64 {
        let _ = write!(text, "\n  and {more} more; see `zkd session list --member`");
    }
    text
}

fn report(tally: &DrainTally, may_stop: bool, message: String) -> Drained {
    Drained { message, may_stop, tally: tally.clone() }
}

pub(in super::super) async fn resume(call: &ActionCall, ResumeMember { dry_run }: ResumeMember) -> ApiResult<Resumed> {
    let (view, name) = (&call.view, own_name(&call.view));
    let was_draining = if dry_run { view.connections.is_draining() } else { end(view) };
    let message = match (was_draining, dry_run) {
        (false, _) => format!("Nothing to change: {name} is not draining."),
        (true, true) => format!("Dry run: nothing was changed. This would end the drain of {name}."),
        (true, false) => {
            format!("The drain has ended: {name} accepts clients again. `zkd rebalance` sends some to it.")
        }
    };
    Ok(Resumed { message, was_draining })
}

/// Ends the drain. Returns whether there was one.
fn end(view: &ServerView) -> bool {
    let was_draining = view.connections.drain.end();
    announce(view);
    was_draining
}
