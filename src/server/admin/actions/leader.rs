//! `leader_move`: asks the leader to hand over, and waits until the next one serves. The leader itself checks whether that is safe
//! (rules H3 and H5 of docs/internals/replication.md).

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::sleep;
use zkd_client::admin_api::{LeaderMoved, MoveLeader};
use zkd_core::replication::peer::{Input, RoleStatus};
use zkd_core::wire::ids::Sid;

use super::{ActionCall, ApiError, ApiResult};

/// How long the leader may take to say what it does.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it may take until this member serves under the next leader. That includes an election if the hand-over fails.
const MOVE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(in super::super) async fn run(
    call: &ActionCall,
    MoveLeader { to: wanted, dry_run }: MoveLeader,
) -> ApiResult<LeaderMoved> {
    let status = || Arc::clone(&call.view.role_status.read());
    let (before, began) = (status(), Instant::now());
    if let (Some(sid), Some(membership)) = (wanted, &before.membership)
        && membership.server(sid).is_none()
    {
        let ids: Vec<_> = membership.committed().servers().map(|(sid, _)| sid.0.to_string()).collect();
        return Err(ApiError::not_found(format!("there is no server {}; the members are {}", sid.0, ids.join(", "))));
    }
    call.view.event_loop.send(if dry_run { Input::CheckLeaderMove(wanted) } else { Input::MoveLeader(wanted) });
    let mut successor = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let now = status();
        let verdict = now.move_verdict.as_ref().filter(|verdict| {
            now.move_verdict != before.move_verdict
                && (verdict.request.wanted, verdict.request.is_dry_run) == (wanted, dry_run)
        });
        match (verdict.map(|verdict| &verdict.successor), successor) {
            (Some(Err(reason)), None) => {
                return Err(ApiError::refused(format!("the leader was not moved: {reason}")));
            }
            (Some(Err(reason)), Some(_)) => {
                return Err(ApiError::failed(format!(
                    "the leader has given up the hand-over and remains the leader: {reason}"
                )));
            }
            (Some(Ok(next)), None) if dry_run || before.elected == Some(*next) => {
                return Ok(unchanged(&before, *next, dry_run));
            }
            (Some(Ok(next)), None) => {
                call.progress(format!("{} is handing over to server {}.", leader_name(&before), next.0));
                successor = Some(*next);
            }
            (Some(Ok(_)) | None, _) => {}
        }
        // The verdict may be lost with the connection to an observer master.
        if let Some(leader) = now.elected.filter(|_| now.epoch > before.epoch && !dry_run) {
            return changed(&before, (leader, now.epoch), successor.or(wanted), began.elapsed());
        }
        if began.elapsed() > if successor.is_some() { MOVE_TIMEOUT } else { VERDICT_TIMEOUT } {
            let what =
                if successor.is_some() { "this member has no new leader" } else { "the leader has not responded" };
            let (seconds, why) = (began.elapsed().as_secs(), now.no_service.as_ref().map(|why| format!(" ({why})")));
            let why = why.unwrap_or_default();
            return Err(ApiError::failed(format!("{what} after {seconds} s{why}; `zkd status` shows who leads now")));
        }
    }
}

fn leader_name(status: &RoleStatus) -> String {
    status.elected.map_or_else(|| "The leader".to_owned(), |sid| format!("Server {}", sid.0))
}

/// The result of a dry run, or of a move to the present leader.
fn unchanged(before: &RoleStatus, Sid(next): Sid, dry_run: bool) -> LeaderMoved {
    let message = if before.elected == Some(Sid(next)) {
        format!("Server {next} is already the leader.")
    } else {
        format!("{} would hand over to server {next}. Nothing was changed.", leader_name(before))
    };
    let from = before.elected.map(|sid| sid.0);
    LeaderMoved { message, from, to: next, dry_run, ..LeaderMoved::default() }
}

/// The result once a new epoch has begun.
fn changed(
    before: &RoleStatus,
    (leader, epoch): (Sid, i32),
    expected: Option<Sid>,
    took: Duration,
) -> ApiResult<LeaderMoved> {
    let (to, ms) = (leader.0, u64::try_from(took.as_millis()).unwrap_or(u64::MAX));
    if expected.map_or_else(|| before.elected == Some(leader), |expected| expected != leader) {
        return Err(ApiError::failed(format!(
            "the hand-over has failed, and server {to} was elected after {ms} ms; the members' logs say why"
        )));
    }
    let (message, from) =
        (format!("Server {to} is the leader now. The move took {ms} ms."), before.elected.map(|sid| sid.0));
    Ok(LeaderMoved { message, from, to, moved: true, dry_run: false, epoch: Some(epoch), duration_ms: Some(ms) })
}
