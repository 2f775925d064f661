//! Which sessions are connected to the other members.

use std::collections::HashSet;
use std::time::Duration;

use futures_util::future::join_all;
use zkd_client::admin_api::overview::Overview;
use zkd_client::admin_api::{Action, ConnectedIds, ListConnected};
use zkd_core::wire::ids::SessionId;

use crate::admin::view::ServerView;

/// How long a member has to respond.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(3);

/// The sessions of some members.
#[derive(Debug, Default)]
pub(in super::super) struct SessionsElsewhere {
    pub(in super::super) sessions: HashSet<SessionId>,
    /// The members that have not responded.
    pub(in super::super) unasked: Vec<i64>,
}

/// Asks these members which sessions are connected to them.
pub(in super::super) async fn connected_at(
    view: &ServerView,
    overview: &Overview,
    members: &[i64],
) -> SessionsElsewhere {
    let mut connector = view.peers.connector();
    connector.timeout = Some(RESPONSE_TIME_MAX);
    let connector = &connector;
    let ask = |id: i64| async move {
        let url = overview.member(id).filter(|member| member.info.is_some())?.admin.as_ref()?;
        let response = connector.get(url, ListConnected::NAME).await.ok()?;
        // An address can lead to another member than was meant.
        serde_json::from_value::<ConnectedIds>(response).ok().filter(|response| response.member == Some(id))
    };
    let requests: Vec<_> = members.iter().copied().map(ask).collect();
    let responses = join_all(requests).await;
    let mut found = SessionsElsewhere::default();
    for (id, response) in members.iter().zip(responses) {
        match response {
            Some(response) => found.sessions.extend(response.sessions.into_iter().map(|session| session.0)),
            None => found.unasked.push(*id),
        }
    }
    found
}
