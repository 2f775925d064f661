//! Asks several members about sessions at once.

use anyhow::bail;
use futures_util::future::join_all;
use hyper::StatusCode;
use zkd_client::admin_api::http_client::AdminError;
use zkd_client::admin_api::overview::{Member, Overview};
use zkd_client::admin_api::parameters::UpTo;
use zkd_client::admin_api::sessions::{SessionDetails, ShownSession};
use zkd_client::admin_api::{Action, ShowSession};
use zkd_core::wire::ids::SessionId;

use crate::common::remote::Remote;

/// What the members have responded. One that has not found what was asked for is in neither list.
pub(super) struct MemberResponses<'o, T> {
    pub(super) responses: Vec<(&'o Member, T)>,
    /// For each member that could not be asked, the reason.
    pub(super) gaps: Vec<String>,
}

/// # Errors
/// If no member could be asked.
pub(super) fn ask_all<'o, A: Action>(
    remote: &Remote,
    members: &[&'o Member],
    request: impl Fn(&Member) -> A,
) -> anyhow::Result<MemberResponses<'o, A::Response>> {
    let ask = async |member: &Member| {
        if member.info.is_none() {
            bail!("it does not answer ({})", member.error.as_deref().unwrap_or_default());
        }
        Ok(remote.call(member, &request(member), drop).await?.0)
    };
    let results = remote.block_on(join_all(members.iter().map(|member| ask(member))));
    let (mut responses, mut errors) = (Vec::new(), Vec::new());
    for (member, result) in members.iter().zip(results) {
        match result {
            Ok(response) => responses.push((*member, response)),
            Err(error)
                if matches!(error.downcast_ref(), Some(AdminError::Refused { status: StatusCode::NOT_FOUND, .. })) => {}
            Err(error) => errors.push((*member, error)),
        }
    }
    // The first member that is up gives the likeliest reason, such as a wrong login.
    let likeliest = errors.iter().position(|(member, _)| member.info.is_some());
    if let Some(at) = likeliest.filter(|_| errors.len() == members.len()) {
        return Err(errors.swap_remove(at).1);
    }
    let gap = |(member, error): &(&Member, anyhow::Error)| format!("{} could not be asked: {error:#}", member.name());
    let gaps: Vec<_> = errors.iter().map(gap).collect();
    if gaps.len() == members.len() {
        bail!("{}", gaps.join("; "));
    }
    Ok(MemberResponses { responses, gaps })
}

/// The member that knows most about a session, what it knows, and the reasons why the session may be connected to another.
type FoundSession<'o> = (&'o Member, SessionDetails, Vec<String>);

/// Finds a session. `None`: all members say that there is none.
///
/// # Errors
/// If only a member that could not be asked may know it.
pub(super) fn find_session<'o>(
    remote: &Remote,
    overview: &'o Overview,
    id: SessionId,
    limit: u64,
) -> anyhow::Result<Option<FoundSession<'o>>> {
    let members: Vec<_> = overview.members.iter().collect();
    let request = ShowSession { id: Some(id), path: None, limit: Some(UpTo(limit)) };
    let MemberResponses { responses, gaps } = ask_all(remote, &members, |_| request.clone())?;
    let details =
        |(member, shown)| if let ShownSession::Session(details) = shown { Some((member, details)) } else { None };
    // After a move, the old member may still have a connection. The youngest one is in use.
    let rank = |(member, details): &(&Member, SessionDetails)| {
        (!member.serves(), !details.session.connected, details.session.age_ms)
    };
    match responses.into_iter().filter_map(details).min_by_key(rank) {
        Some((member, details)) if details.session.connected => Ok(Some((member, details, Vec::new()))),
        Some((member, details)) => Ok(Some((member, details, gaps))),
        None if gaps.is_empty() => Ok(None),
        None => bail!("the members that were asked know no session {id}. {}", gaps.join("; ")),
    }
}
