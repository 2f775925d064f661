//! Finds the admin servers from which an ensemble can be backed up.

use futures_util::future::join_all;
use zkd_client::admin_api::http_client::{AdminUrl, Connector};
use zkd_client::admin_api::overview::{Absence, Member, NamedServer, Route, Targets, collect};

use crate::remote::{Remote, admin_of};

/// The admin servers of the named servers, in their order, then those of the other members. `earlier` is the previous result,
/// which still applies if no server answers. `targets` remembers the members.
///
/// # Errors
/// If no admin server is known, with the reasons.
pub(super) async fn admin_servers(
    remote: &Remote,
    targets: &mut Targets,
    earlier: &[AdminUrl],
) -> anyhow::Result<Vec<AdminUrl>> {
    let connector = &remote.connector;
    let mut surveys = survey_each(connector, targets).await;
    // A backup runs at a low priority. On a busy host, the short timeout for a member's state can pass before it gets to read.
    let is_silent = |member: &Member| member.info.is_none() && member.absence == Absence::Silent;
    if connector.timeout.is_none()
        && surveys.iter().flatten().all(|member| member.info.is_none())
        && surveys.iter().flatten().any(is_silent)
    {
        let patient = Connector { timeout: Some(connector.admin_timeout()), ..connector.clone() };
        surveys = survey_each(&patient, targets).await;
    }
    let mut all = Vec::new();
    let mut reasons = Vec::new();
    for (server, members) in targets.servers.iter().zip(&surveys) {
        let member = members.iter().find(|member| member.named).cloned().unwrap_or_default();
        match named_admin(remote, server, &member) {
            Ok(url) => all.push(url),
            Err(reason) => reasons.push(reason.to_string()),
        }
    }
    let members = || surveys.iter().flatten();
    all.extend(members().filter_map(|member| member.admin.clone()));
    if members().all(|member| member.info.is_none()) {
        all.extend_from_slice(earlier);
    }
    anyhow::ensure!(
        !all.is_empty(),
        "a backup needs an admin server: {}. If there is one, name its port with --server",
        reasons.join("; ")
    );
    let mut distinct = Vec::new();
    for url in all {
        if !distinct.contains(&url) {
            distinct.push(url);
        }
    }
    Ok(distinct)
}

/// The members that each named server leads to. Each is asked on its own, so that each result can be matched with its address.
async fn survey_each(connector: &Connector, targets: &mut Targets) -> Vec<Vec<Member>> {
    let survey = async |server: &NamedServer| {
        collect(connector, &Targets { servers: vec![server.clone()], ..targets.clone() }).await
    };
    let surveys = join_all(targets.servers.iter().map(survey)).await;
    for overview in &surveys {
        if overview.leader().is_some() {
            targets.remember(overview);
        }
    }
    surveys.into_iter().map(|overview| overview.members).collect()
}

fn named_admin(remote: &Remote, server: &NamedServer, member: &Member) -> anyhow::Result<AdminUrl> {
    match &*server.routes {
        [.., Route::Admin(url)] => Ok(url.clone()),
        // It may be an admin server that is down, or one that refuses everything but backups.
        [Route::Any { host, port }] if member.info.is_none() && member.admin.is_none() => {
            Ok(AdminUrl::new(host, *port, remote.connector.requires_tls).with_path(&remote.targets.path))
        }
        _ => admin_of(member).cloned(),
    }
}
