//! `session_close`: ends a session as if it had expired.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use zkd_client::admin_api::sessions::{SessionIdText, counted};
use zkd_client::admin_api::{EndSession, SessionClosed};
use zkd_core::replication::peer::{Input, Mode};
use zkd_io::terminal::safe_text::Safe;

use super::super::survey::own_name;
use super::super::{ActionCall, ApiError, ApiResult};
use super::rows::ephemeral_paths;
use super::{connection_of, unknown_session};

/// The most ephemerals that the result names, and that the sentences name.
const PATHS_MAX: (usize, usize) = (100, 20);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// The request is lost if the leader changes, so it is repeated.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(in crate::admin) async fn run(
    call: &ActionCall,
    EndSession { id: session, dry_run }: EndSession,
) -> ApiResult<SessionClosed> {
    let view = &call.view;
    if matches!(view.mode(), Mode::Looking | Mode::ReadOnly) {
        return Err(ApiError::refused(format!(
            "{} has no leader, so it cannot close a session; check the ensemble with `zkd status`",
            own_name(view)
        )));
    }
    let is_global = || view.database.read().sessions().contains_key(&session);
    let exists = || is_global() || connection_of(view, session).is_some();
    if !exists() {
        return Err(unknown_session(view, session));
    }
    let (count, paths) = {
        let database = view.database.read();
        (database.tree().num_ephemerals_of(session), ephemeral_paths(&database, session, PATHS_MAX.0))
    };
    let result = |message| SessionClosed {
        message,
        session: SessionIdText(session),
        ephemerals: count,
        ephemeral_paths: paths.clone(),
        closed: !dry_run,
    };
    if dry_run {
        let effect = effect("would delete", count, &paths);
        return Ok(result(format!("Dry run: nothing was changed. Closing session {session} {effect}")));
    }
    call.progress(format!("Closing session {session} {}", effect("deletes", count, &paths)));
    let (mut repeat_at, deadline) = (Instant::now(), Instant::now() + WAIT_MAX);
    while exists() {
        if Instant::now() >= deadline {
            return Err(ApiError::failed(format!(
                "session {session} still exists after {} s, and may be closed later; check the ensemble with `zkd status`",
                WAIT_MAX.as_secs()
            )));
        }
        if Instant::now() >= repeat_at {
            view.event_loop.send(Input::CloseSession(session));
            repeat_at = Instant::now() + REPEAT_INTERVAL;
        }
        sleep(CHECK_INTERVAL).await;
    }
    let deleted = if count == 0 { "" } else { ", and its ephemerals are deleted" };
    Ok(result(format!(
        "Session {session} is closed{deleted}. Its client is told that the session has expired, and may open a new one."
    )))
}

fn effect(verb: &str, count: usize, paths: &[String]) -> String {
    let mut text = format!("{verb} {}{}", counted(count as u64, "ephemeral"), if count == 0 { "." } else { ":" });
    text.extend(paths.iter().take(PATHS_MAX.1).map(|path| format!("\n  {}", Safe(path))));
    if count > PATHS_MAX.1 {
        text += &format!("\n  and {} more", count - PATHS_MAX.1);
    }
    text
}
