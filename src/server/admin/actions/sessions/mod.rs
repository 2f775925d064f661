//! `sessions`, `session`, `session_close` and `connected_sessions`. Only the member to which a client is connected knows its
//! address, identities and watches, so a caller asks every member and merges the responses.

pub(in super::super) mod close;
mod elsewhere;
mod lock;
mod rows;

use std::collections::HashSet;
use std::sync::Arc;

pub(super) use elsewhere::connected_at;
pub(super) use rows::{SESSIONS_AT_ONCE, connected_here};
use tokio::sync::Semaphore;
use zkd_client::admin_api::sessions::{
    IDS_MAX, LIMIT_DEFAULT, SessionDetails, SessionIdText, SessionList, ShownSession,
};
use zkd_client::admin_api::{ConnectedIds, ListConnected, ListSessions, ShowSession};
use zkd_core::database::pipeline::ClientConnection;
use zkd_core::replication::peer::Mode;
use zkd_core::wire::ids::SessionId;

use self::rows::{SessionFilter, connected_rows, ephemeral_paths, owners_below, unconnected_row, watched_paths};
use super::survey::{other_members, own_id, own_name};
use super::{ActionCall, ApiError, ApiResult};
use crate::admin::view::ServerView;

/// What a row takes while it is turned into JSON.
const ROW_BYTES: usize = 2400;
/// Each list has a row for every session while it measures their rates.
static LISTS: Semaphore = Semaphore::const_new(2);

pub(in super::super) async fn list(call: &ActionCall, request: ListSessions) -> ApiResult<SessionList> {
    let view = &call.view;
    if request.ids.len() > IDS_MAX {
        return Err(ApiError::invalid(format!("ids: at most {IDS_MAX} sessions can be named")));
    }
    let ids = (!request.ids.is_empty()).then(|| request.ids.iter().copied().collect());
    let mut filter = SessionFilter { ids, address: request.address, user: request.user.clone() };
    if let Some(path) = &request.path {
        let mut owners = owners_below(view, &path.0).await;
        owners.retain(|session| filter.has_id(*session));
        filter.ids = Some(owners);
    }
    let _turn = LISTS.acquire().await;
    let mut list = SessionList { sessions: connected_rows(view, &filter).await, ..SessionList::default() };
    if request.detached && filter.needs_no_connection() {
        add_detached(call, &filter, &mut list).await;
    }
    list.matching = list.sessions.len();
    request.keep_first(&mut list.sessions);
    list.sessions.truncate(view.admin_bytes_max() / 4 * 3 / ROW_BYTES);
    Ok(list)
}

/// Adds the sessions that own ephemerals, and are connected to none of the members that respond.
async fn add_detached(call: &ActionCall, filter: &SessionFilter, list: &mut SessionList) {
    let view = &call.view;
    let mut owners: Vec<_> = view.database.read().tree().ephemeral_sessions().collect();
    let mut here: HashSet<_> = connected_here(view).into_iter().map(|(session, _)| session).collect();
    here.extend(list.sessions.iter().map(|row| row.id.0));
    owners.retain(|session| filter.has_id(*session) && !here.contains(session));
    if owners.is_empty() {
        return;
    }
    let overview = call.overview().await;
    let others: Vec<_> = other_members(view, &overview).map(|(id, _)| id).collect();
    let elsewhere = connected_at(view, &overview, &others).await;
    owners.retain(|session| !elsewhere.sessions.contains(session));
    list.unasked = elsewhere.unasked;
    for slice in owners.chunks(SESSIONS_AT_ONCE) {
        let database = view.database.read();
        list.sessions.extend(slice.iter().filter_map(|session| unconnected_row(&database, *session)));
    }
}

pub(in super::super) async fn show(
    call: &ActionCall,
    ShowSession { id, path, limit }: ShowSession,
) -> ApiResult<ShownSession> {
    let (view, limit) = (&call.view, limit.map_or(LIMIT_DEFAULT, |limit| limit.0 as usize));
    match (id, path) {
        (Some(session), None) => details(view, session, limit).await.map(ShownSession::Session),
        (None, Some(_)) if matches!(view.mode(), Mode::Looking | Mode::ReadOnly) => Err(ApiError::refused(format!(
            "{} has no leader, so it does not know who holds a lock now; check the ensemble with `zkd status`",
            own_name(view)
        ))),
        (None, Some(path)) => {
            let queue = lock::lock_queue(view.database.read().tree(), &path.0, limit);
            queue.map(ShownSession::Lock).map_err(ApiError::not_found)
        }
        _ => Err(ApiError::invalid("expected either the parameter id or the parameter path")),
    }
}

async fn details(view: &ServerView, session: SessionId, limit: usize) -> Result<SessionDetails, ApiError> {
    let filter = SessionFilter { ids: Some([session].into()), ..SessionFilter::default() };
    let row = connected_rows(view, &filter).await.pop();
    let connection = connection_of(view, session);
    let database = view.database.read();
    Ok(SessionDetails {
        session: row.or_else(|| unconnected_row(&database, session)).ok_or_else(|| unknown_session(view, session))?,
        ephemeral_paths: ephemeral_paths(&database, session, limit),
        watched_paths: connection.map(|connection| watched_paths(&database, &connection, limit)).unwrap_or_default(),
    })
}

pub(in super::super) async fn ids(call: &ActionCall, _: ListConnected) -> ApiResult<ConnectedIds> {
    let sessions = connected_here(&call.view).into_iter().map(|(session, _)| SessionIdText(session)).collect();
    Ok(ConnectedIds { member: own_id(&call.view), sessions })
}

fn connection_of(view: &ServerView, session: SessionId) -> Option<Arc<ClientConnection>> {
    connected_here(view).into_iter().find(|(found, _)| *found == session).map(|(_, connection)| connection)
}

fn unknown_session(view: &ServerView, session: SessionId) -> ApiError {
    ApiError::not_found(format!("{} knows no session {session}: it has ended, or the id is wrong", own_name(view)))
}
