//! Carries out a change of members with `reconfig` requests. Each names the complete configuration, because an incremental
//! request needs a client port in the entry. Each is conditional on the version before it, so it can be repeated safely.

use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::super::{ActionCall, ActionError};
use super::change::{Liveness, MemberChange, entries};
use super::instructions::start_observer;
use super::survey::{committed, liveness, must_reconnect_to_vote};
use crate::client::ClientError;
use crate::client::overview::{Member, MemberInfo};
use crate::config::ServerSpec;
use crate::net::OwnRights;
use crate::replication::zab::Ensemble;
use crate::server::admin::own_client::own_client;
use crate::wire::ids::Sid;
use crate::wire::proto::ErrorCode;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// How long one reconfiguration may take, including the election and the reconnections that it causes.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const CONTINUE: &str = "run the same command again to continue";

/// Checks that the change is safe now.
pub(super) fn check(
    change: &MemberChange,
    current: &Ensemble,
    live: &Liveness,
    force: bool,
) -> Result<(), ActionError> {
    if live.leader.is_none() {
        let text = "no leader is known to this server or to the members that it can reach; see `zkd status`";
        return Err(ActionError::refused(text));
    }
    change.check_quorum(current, live, force).map_err(ActionError::refused)
}

/// Returns the new configuration, once the ensemble works with it.
pub(super) async fn carry_out(
    call: &ActionCall,
    change: &MemberChange,
    before: &Ensemble,
    wait: Duration,
    force: bool,
) -> Result<Ensemble, ActionError> {
    let mut current = before.clone();
    let newcomer = change.newcomer(before);
    if let Some((new, staged)) = newcomer.as_ref().zip(change.staged(before)) {
        if staged != current {
            current = reconfigure(call, &current, &staged).await?;
            call.progress(format!("Added server.{}={new}", new.id));
        }
        wait_until_caught_up(call, new, &current, wait).await?;
    }
    let target = change.applied_to(&current);
    if target == current {
        return Ok(current);
    }
    let live = liveness(&call.view, &*call.overview().await);
    if let Some(Sid(id)) = newcomer.map(|new| Sid(new.id)) {
        let halted =
            |error: ActionError| ActionError::failed(format!("server {id} remains an observer: {}", error.text));
        check(change, &current, &live, force).map_err(halted)?;
        let (view, next) = (call.view.clone(), target.clone());
        if let Ok(Some(reason)) = spawn_blocking(move || view.event_loop.too_small_voter(next)).await {
            return Err(halted(ActionError::refused(format!("{reason}; then {CONTINUE}"))));
        }
        // The leader requires a quorum of the new voters among its followers, and an observer is not a follower. A server that is
        // not in the configuration is one.
        if !target.is_quorum(|sid| sid.0 != id && live.following.contains(&sid)) {
            call.progress(format!(
                "The new quorum needs server {id}, so it first reconnects as a follower without a vote."
            ));
            let without = MemberChange { leaving: Some(Sid(id)), joining: None }.applied_to(&current);
            current = reconfigure(call, &current, &without).await?;
        }
    }
    if let Some(leader) = live.leader.filter(|leader| !target.is_voter(*leader)) {
        call.progress(format!("Server {} is the leader, and hands over as part of the change.", leader.0));
    }
    let done = reconfigure(call, &current, &target).await?;
    wait_until_settled(call, change, &done).await?;
    Ok(done)
}

/// Waits until the observer `new` has everything that the leader had a moment ago.
async fn wait_until_caught_up(
    call: &ActionCall,
    new: &ServerSpec,
    staged: &Ensemble,
    wait: Duration,
) -> Result<(), ActionError> {
    let (id, began) = (new.id, Instant::now());
    let (mut earlier_zxid, mut next_report, mut is_explained) = (None, began + POLL_INTERVAL, false);
    loop {
        let overview = call.overview().await;
        let now = committed(&call.view)?;
        if now.version() > staged.version() {
            return Err(changed_meanwhile(&now));
        }
        let is_following = liveness(&call.view, &overview).following.contains(&Sid(id));
        let leader_zxid = overview.leader().and_then(|leader| leader.info.as_ref()).map(MemberInfo::zxid);
        let goal = std::mem::replace(&mut earlier_zxid, leader_zxid).or(leader_zxid).unwrap_or_default();
        let member = overview.member(id);
        let info = member.and_then(|member| member.info.as_ref());
        if call.is_abandoned() {
            return Err(ActionError::failed(format!("the caller has disconnected; server {id} remains an observer")));
        }
        if is_following && info.is_none_or(|info| info.role == "observer" && info.zxid() >= goal) {
            call.progress(format!("Server {id} has caught up."));
            return Ok(());
        }
        if info.is_none() && !std::mem::replace(&mut is_explained, true) {
            call.progress(format!(
                "Server {id} has not connected yet. If you have not set it up:\n{}",
                start_observer(new, staged)
            ));
        }
        if began.elapsed() >= wait {
            return Err(ActionError::failed(format!(
                "server {id} has not caught up within {} s ({}), and remains an observer; {CONTINUE}, or undo it with `zkd \
                 member remove {id}`",
                wait.as_secs(),
                state(member)
            )));
        }
        if Instant::now() >= next_report {
            let left = wait.saturating_sub(began.elapsed()).as_secs_f64().ceil();
            call.progress(format!("Waiting up to {left} s for server {id}: {}.", state(member)));
            next_report = Instant::now() + PROGRESS_INTERVAL;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Why a new server is not ready.
fn state(member: Option<&Member>) -> String {
    match member.and_then(|member| Some((member.info.as_ref()?, member.behind))) {
        Some((info, Some(behind))) if info.role == "observer" => format!("it is {behind} transactions behind"),
        Some((MemberInfo { no_service: Some(why), .. }, _)) => format!("it is running, but not serving: {why}"),
        Some((info, _)) => format!("it is running, in the role {}", info.role),
        None => {
            let why = member.and_then(|member| member.error.as_deref()).unwrap_or("its address is unknown");
            format!(
                "it has not joined, and cannot be asked ({why}); if it runs, the leader's log may say why it is refused"
            )
        }
    }
}

/// Waits until the new configuration has a leader, and the joining server follows it as a voter.
async fn wait_until_settled(call: &ActionCall, change: &MemberChange, done: &Ensemble) -> Result<(), ActionError> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    let joining = change.joining.as_ref().map(|new| Sid(new.id)).filter(|sid| done.is_voter(*sid));
    loop {
        sleep(POLL_INTERVAL).await;
        let overview = call.overview().await;
        let live = liveness(&call.view, &overview);
        let missing = match joining {
            _ if live.leader.is_none_or(|leader| !done.is_voter(leader)) => "no leader was seen".to_owned(),
            Some(sid) if !live.following.contains(&sid) || must_reconnect_to_vote(&overview, sid) => {
                format!("server {} was not seen to follow the leader as a voter", sid.0)
            }
            Some(_) | None => return Ok(()),
        };
        if Instant::now() >= deadline {
            let seconds = STEP_TIMEOUT.as_secs();
            let text = format!("the configuration has changed, but {missing} within {seconds} s; see `zkd status`");
            return Err(ActionError::failed(text));
        }
    }
}

/// Replaces the configuration `current` with the members of `next`. Returns them with their version.
async fn reconfigure(call: &ActionCall, current: &Ensemble, next: &Ensemble) -> Result<Ensemble, ActionError> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        let why = match request(call, next, current.version()).await {
            Ok(text) => {
                let invalid =
                    |error| ActionError::failed(format!("the leader has returned an invalid configuration: {error}"));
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
            return Err(ActionError::failed(format!(
                "the reconfiguration was not confirmed within {} s: {why}; see `zkd member list`, and {CONTINUE}",
                STEP_TIMEOUT.as_secs()
            )));
        }
    }
}

/// Sends one request, in a session of its own. Returns the text of the new configuration.
async fn request(call: &ActionCall, next: &Ensemble, version: i64) -> Result<Vec<u8>, ClientError> {
    let client = own_client(&call.view, OwnRights::Super { user: call.user().to_owned() })?;
    let members = entries(next).join(",");
    let sent = spawn_blocking(move || {
        let response = client.reconfigure(None, None, Some(&members), version).wait();
        client.close();
        Ok(response?.0.unwrap_or_default())
    });
    sent.await.unwrap_or(Err(ClientError::Code { code: ErrorCode::CONNECTION_LOSS, path: None }))
}

/// Explains an error after which another attempt may succeed. Any other ends the action.
fn passing_reason(error: &ClientError) -> Result<&'static str, ActionError> {
    let lost = [ErrorCode::CONNECTION_LOSS, ErrorCode::REQUEST_TIMEOUT, ErrorCode::SESSION_EXPIRED];
    match error {
        _ if lost.into_iter().any(|code| error.is(code)) => Ok("this server has no working connection to a leader"),
        _ if error.is(ErrorCode::NEW_CONFIG_NO_QUORUM) => Ok("too few of the new voters follow the leader"),
        _ if error.is(ErrorCode::RECONFIG_IN_PROGRESS) => Ok("another reconfiguration is in progress"),
        _ if error.is(ErrorCode::BAD_VERSION) => Ok("the leader has another version of the configuration"),
        _ if error.is(ErrorCode::RECONFIG_DISABLED) => {
            Err(ActionError::failed("the leader does not have reconfigEnabled=true; set it on all members"))
        }
        _ => Err(ActionError::failed(format!("the leader has refused the new configuration ({error}); see its log"))),
    }
}

fn changed_meanwhile(now: &Ensemble) -> ActionError {
    ActionError::failed(format!(
        "another request has changed the configuration meanwhile, to version {}, so this one has stopped; see `zkd member \
         list`, and {CONTINUE}",
        now.zxid()
    ))
}
