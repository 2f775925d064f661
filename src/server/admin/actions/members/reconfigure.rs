//! Carries out a change of members with `reconfig` requests. Each names the complete configuration, because an incremental
//! request needs a client port in the entry. Each is conditional on the version before it, so it can be repeated safely.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use zkd_client::ClientError;
use zkd_client::admin_api::overview::{Member, MemberInfo};
use zkd_core::operations::member_change::{MemberChange, entries};
use zkd_core::operations::member_steps::{ChangeStep, ChangeSteps};
use zkd_core::replication::peer::Mode;
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Sid;
use zkd_core::wire::proto::ErrorCode;
use zkd_io::net::OwnRights;

use super::super::survey::{committed, liveness};
use super::super::{ActionCall, ApiError};
use super::instructions::start_observer;
use crate::admin::own_client::own_client;
use crate::admin::workers::ADMIN_WORK;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// How long one reconfiguration may take, including the election and the reconnections that it causes.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const CONTINUE: &str = "run the same command again to continue";

/// Returns the new configuration, once the ensemble works with it.
pub(super) async fn carry_out(
    call: &ActionCall,
    change: &MemberChange,
    before: &Ensemble,
    wait: Duration,
    force: bool,
) -> Result<Ensemble, ApiError> {
    let (mut steps, mut current) = (ChangeSteps::new(change.clone(), force), before.clone());
    let (mut since, mut next_report, mut is_explained) = (Instant::now(), Instant::now() + POLL_INTERVAL, false);
    let halted = |why: String| match change.newcomer(before) {
        Some(new) => ApiError::failed(format!("server {} remains an observer: {why}", new.id)),
        None => ApiError::refused(why),
    };
    let unsettled = |missing: &str| {
        let seconds = STEP_TIMEOUT.as_secs();
        ApiError::failed(format!("the configuration has changed, but {missing} within {seconds} s; see `zkd status`"))
    };
    loop {
        let overview = call.overview().await;
        let live = liveness(&call.view, &overview);
        match steps.next(&current, &live).map_err(|why| halted(why.to_string()))? {
            ChangeStep::AddObserver(new, staged) => {
                (current, since) = (reconfigure(call, &current, &staged).await?, Instant::now());
                call.progress(format!("Added server.{}={new}", new.id));
                call.progress(format!(
                    "If you stop waiting, server {} remains an observer; {}.",
                    new.id,
                    continue_or_undo(new.id)
                ));
            }
            ChangeStep::AwaitObserver(_) | ChangeStep::CaughtUp(_) if call.is_abandoned() => {
                return Err(halted("the caller has disconnected".to_owned()));
            }
            ChangeStep::AwaitObserver(new) => {
                let (id, state, now) = (new.id, state(overview.member(new.id)), committed(&call.view)?);
                if now.version() > current.version() {
                    return Err(changed_meanwhile(&now));
                }
                if !live.states.contains_key(&Sid(id)) && !std::mem::replace(&mut is_explained, true) {
                    let steps = start_observer(&new, &current);
                    call.progress(format!("Server {id} has not connected yet. If you have not set it up:\n{steps}"));
                }
                let Some(left) = wait.checked_sub(since.elapsed()) else {
                    return Err(ApiError::failed(format!(
                        "server {id} has not caught up within {} s ({state}), and remains an observer; {}",
                        wait.as_secs(),
                        continue_or_undo(id)
                    )));
                };
                if Instant::now() >= next_report {
                    call.progress(format!("Waiting up to {} s for server {id}: {state}.", left.as_secs_f64().ceil()));
                    next_report = Instant::now() + PROGRESS_INTERVAL;
                }
            }
            ChangeStep::CaughtUp(Sid(id)) => {
                call.progress(format!("Server {id} has caught up."));
                // Its data limit reaches this server a moment later.
                sleep(POLL_INTERVAL).await;
                let (view, next) = (call.view.clone(), change.applied_to(&current));
                if next != current
                    && let Some(reason) = (ADMIN_WORK.run(move || view.event_loop.too_small_voter(next)).await)
                        .map_err(|error| halted(format!("{error}; {CONTINUE}")))?
                {
                    return Err(halted(format!("{reason}; then {CONTINUE}")));
                }
                continue;
            }
            ChangeStep::Detach(Sid(id), without) => {
                call.progress(format!(
                    "The new quorum needs server {id}, so it first reconnects as a follower without a vote."
                ));
                current = reconfigure(call, &current, &without).await?;
            }
            ChangeStep::Activate(target) => {
                if let Some(Sid(leader)) = live.leader.filter(|leader| !target.is_voter(*leader)) {
                    call.progress(format!("Server {leader} is the leader, and hands over as part of the change."));
                }
                (current, since) = (reconfigure(call, &current, &target).await?, Instant::now());
            }
            ChangeStep::Done => return Ok(current),
            _ if since.elapsed() < STEP_TIMEOUT => {}
            ChangeStep::AwaitLeader => return Err(unsettled("no leader was seen")),
            ChangeStep::AwaitVoter(Sid(id)) => {
                return Err(unsettled(&format!("server {id} was not seen to follow the leader as a voter")));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn continue_or_undo(id: i64) -> String {
    format!("{CONTINUE}, or undo it with `zkd member remove {id}`")
}

/// Why a new server is not ready.
fn state(member: Option<&Member>) -> String {
    match member.and_then(|member| Some((member.info.as_ref()?, member.behind))) {
        Some((info, Some(behind))) if info.role == Mode::Observer => format!("it is {behind} transactions behind"),
        Some((MemberInfo { no_service: Some(why), .. }, _)) => format!("it is running, but not serving: {why}"),
        Some((info, _)) => format!("it is running, in the role {}", info.role.name()),
        None => {
            let why = member.and_then(|member| member.error.as_deref()).unwrap_or("its address is unknown");
            format!(
                "it has not joined, and cannot be asked ({why}); if it runs, the leader's log may say why it is refused"
            )
        }
    }
}

/// Replaces the configuration `current` with the members of `next`. Returns them with their version.
async fn reconfigure(call: &ActionCall, current: &Ensemble, next: &Ensemble) -> Result<Ensemble, ApiError> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        let why = match request(call, next, current.version()).await {
            Ok(text) => {
                let invalid =
                    |error| ApiError::failed(format!("the leader has returned an invalid configuration: {error}"));
                return Ensemble::parse(&String::from_utf8_lossy(&text)).map_err(invalid);
            }
            Err(error) => passing_reason(&error)?,
        };
        // A change of leader can lose the response to a request that has succeeded.
        sleep(POLL_INTERVAL).await;
        let now = committed(&call.view)?;
        if now.version() > current.version() {
            return if now.servers().eq(next.servers()) { Ok(now) } else { Err(changed_meanwhile(&now)) };
        }
        if Instant::now() >= deadline {
            return Err(ApiError::failed(format!(
                "the reconfiguration was not confirmed within {} s: {why}; see `zkd member list`, and {CONTINUE}",
                STEP_TIMEOUT.as_secs()
            )));
        }
    }
}

/// Sends one request, in a session of its own. Returns the text of the new configuration.
async fn request(call: &ActionCall, next: &Ensemble, version: i64) -> Result<Vec<u8>, ClientError> {
    let client = own_client(&call.view, OwnRights::Super { user: call.user.clone() })?;
    let members = entries(next).join(",");
    let sent = ADMIN_WORK.run(move || {
        let response = client.reconfigure(None, None, Some(&members), version).wait();
        client.close();
        Ok(response?.0.unwrap_or_default())
    });
    sent.await.unwrap_or(Err(ClientError::Code { code: ErrorCode::CONNECTION_LOSS, path: None }))
}

/// Explains an error after which another attempt may succeed. Any other ends the action.
fn passing_reason(error: &ClientError) -> Result<&'static str, ApiError> {
    let lost = [ErrorCode::CONNECTION_LOSS, ErrorCode::REQUEST_TIMEOUT, ErrorCode::SESSION_EXPIRED];
    match error {
        _ if lost.into_iter().any(|code| error.is(code)) => Ok("this server has no working connection to a leader"),
        _ if error.is(ErrorCode::NEW_CONFIG_NO_QUORUM) => Ok("too few of the new voters follow the leader"),
        _ if error.is(ErrorCode::RECONFIG_IN_PROGRESS) => Ok("another reconfiguration is in progress"),
        _ if error.is(ErrorCode::BAD_VERSION) => Ok("the leader has another version of the configuration"),
        _ if error.is(ErrorCode::RECONFIG_DISABLED) => {
            Err(ApiError::failed("the leader does not have reconfigEnabled=true; set it on all members"))
        }
        _ => Err(ApiError::failed(format!("the leader has refused the new configuration ({error}); see its log"))),
    }
}

fn changed_meanwhile(now: &Ensemble) -> ApiError {
    ApiError::failed(format!(
        "another request has changed the configuration meanwhile, to version {}, so this one has stopped; see `zkd member \
         list`, and {CONTINUE}",
        now.zxid()
    ))
}
