//! Finds the admin servers from which an ensemble can be backed up.

use futures_util::future::join_all;
use zkd_client::admin_api::http_client::{AdminUrl, Connector};
use zkd_client::admin_api::overview::{Absence, Member, MemberInfo, NamedServer, Route, Targets, collect};
use zkd_core::config::is_loopback;

use crate::common::remote::{Remote, admin_of};

/// What the named servers lead to.
pub(super) struct Discovery {
    /// The admin servers of the named servers, in their order, then those of the other members.
    pub(super) urls: Vec<AdminUrl>,
    /// The named ports that have not responded. Each may be an admin port or a client port, so nothing is requested from it.
    pub(super) unidentified: Vec<AdminUrl>,
    /// What the servers at `urls` have told about themselves.
    pub(super) infos: Vec<(AdminUrl, MemberInfo)>,
    /// The admin servers of the named servers, with the hosts as they were named.
    pub(super) aliases: Vec<AdminUrl>,
}

/// Why no admin server is known. Each has the reasons of all named servers.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoAdminServer {
    /// A named port has not responded, so a later attempt may find one.
    #[error("cannot reach an admin server: {0}")]
    Unreachable(String),
    /// The named servers have none, or do not tell where it is.
    #[error("a backup needs an admin server: {0}. If there is one, name its port with --server")]
    NotAnnounced(String),
}

/// Finds the admin servers. `earlier` is the previous result, which still applies if no server answers. `targets` remembers the
/// members.
pub(super) async fn admin_servers(
    remote: &Remote,
    targets: &mut Targets,
    earlier: &[AdminUrl],
) -> Result<Discovery, NoAdminServer> {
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
    let mut unidentified = Vec::new();
    let mut reasons = Vec::new();
    let mut infos = Vec::new();
    let mut aliases = Vec::new();
    for (server, members) in targets.servers.iter().zip(&surveys) {
        let member = members.iter().find(|member| member.named).cloned().unwrap_or_default();
        let why = match named_admin(server, &member) {
            Ok(url) => {
                // A server may announce its IP address, which is less lasting than the name that the user has given.
                let named_hosts = server.routes.iter().map(|route| route.place().0).filter(|host| !is_loopback(host));
                aliases.extend(named_hosts.map(|host| AdminUrl { host: host.to_owned(), ..url.clone() }));
                infos.extend(member.info.map(|info| (url.clone(), info)));
                all.push(url);
                continue;
            }
            Err(why) => why,
        };
        reasons.push(why.to_string());
        if let [Route::Any { host, port }] = &*server.routes
            && member.info.is_none()
        {
            let url = AdminUrl::new(host, *port, connector.requires_tls).with_path(&targets.path);
            // A proxy may refuse everything but backups. If the port is silent, another request would only cost another timeout.
            if member.absence != Absence::Silent && speaks_http(connector, &url).await {
                all.push(url);
            } else {
                unidentified.push(url);
            }
        }
    }
    let members = || surveys.iter().flatten();
    all.extend(members().filter_map(|member| member.admin.clone()));
    infos.extend(members().filter_map(|member| member.admin.clone().zip(member.info.clone())));
    if members().all(|member| member.info.is_none()) {
        all.extend_from_slice(earlier);
    }
    if all.is_empty() {
        let reasons = reasons.join("; ");
        if unidentified.is_empty() {
            return Err(NoAdminServer::NotAnnounced(reasons));
        }
        return Err(NoAdminServer::Unreachable(reasons));
    }
    let mut urls = Vec::new();
    for url in all {
        if !urls.contains(&url) {
            urls.push(url);
        }
    }
    Ok(Discovery { urls, unidentified, infos, aliases })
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

fn named_admin(server: &NamedServer, member: &Member) -> anyhow::Result<AdminUrl> {
    match server.routes.last() {
        Some(Route::Admin(url)) if member.admin.is_none() => Ok(url.clone()),
        _ => admin_of(member).cloned(),
    }
}

/// Whether a port responds in HTTP, with whatever status. A client port never does.
async fn speaks_http(connector: &Connector, url: &AdminUrl) -> bool {
    connector.page(url, &format!("{}/ruok", url.commands)).await.is_ok()
}
