//! The client ports for tools that open sessions: export, import and bench.
//!
//! An address is first taken for a client port, and gets no other traffic: any server of the ZooKeeper protocol may be there. Only
//! if no session can be opened is the address asked whether it is an admin port.

use anyhow::{Context, anyhow, bail, ensure};
use futures_util::future::join_all;
use zkd_client::admin_api::overview::{
    Endpoint, NamedServer, NoResponse, Route, Targets, are_two_processes, ask, collect,
};
use zkd_client::{Chroot, ConnectString, Security};

use super::remote::Remote;

/// One client port for each server that the user has named.
#[derive(Debug)]
pub(crate) struct ClientPorts {
    pub(crate) endpoints: Vec<Endpoint>,
}

impl ClientPorts {
    /// The ports as the user has named them. Only the servers behind URLs are asked.
    ///
    /// # Errors
    /// If a server has no client port that can be used, or its URL does not respond.
    pub(crate) fn named(remote: &Remote) -> anyhow::Result<Self> {
        let found = remote.block_on(join_all(remote.targets.servers.iter().map(|server| named_port(remote, server))));
        Ok(Self { endpoints: found.into_iter().collect::<anyhow::Result<_>>()? })
    }

    /// The same ports, with each admin port replaced by its server's client port. `None` if there is no admin port among them.
    ///
    /// # Errors
    /// If such a server has no client port that can be used, or the only server turns out to need TLS.
    pub(crate) fn behind_admin_ports(&self, remote: &Remote) -> anyhow::Result<Option<Self>> {
        let replacement = async |server: &NamedServer| {
            let [route @ Route::Any { .. }] = &*server.routes else { return None };
            match ask(&remote.connector, route, "").await {
                Ok(reached) => Some(ask_for_port(remote, Route::Admin(reached.admin?)).await),
                Err(why @ NoResponse::NeedsTls) if self.endpoints.len() == 1 => {
                    Some(Err(anyhow!("cannot connect to {route}: {why}")))
                }
                Err(_) => None,
            }
        };
        let found = remote.block_on(join_all(remote.targets.servers.iter().map(replacement)));
        if found.iter().all(Option::is_none) {
            return Ok(None);
        }
        let endpoints =
            found.into_iter().zip(&self.endpoints).map(|(found, named)| found.unwrap_or_else(|| Ok(named.clone())));
        Ok(Some(Self { endpoints: endpoints.collect::<anyhow::Result<_>>()? }))
    }

    /// What a session needs to connect to any of these ports.
    ///
    /// # Errors
    /// If the chroot is invalid, or only some of the ports have TLS.
    pub(crate) fn for_session(&self, remote: &Remote) -> anyhow::Result<(ConnectString, Security)> {
        let tls = self.endpoints.first().and_then(|first| first.tls.clone());
        ensure!(
            self.endpoints.iter().all(|endpoint| endpoint.tls.is_some() == tls.is_some()),
            "only some of these servers use TLS: {self}; name servers of one kind"
        );
        let path = &remote.targets.path;
        let chroot =
            Chroot::new(if path.is_empty() { "/" } else { path }).with_context(|| format!("invalid chroot {path}"))?;
        let servers = self.endpoints.iter().map(|endpoint| (endpoint.host.clone(), endpoint.port)).collect();
        Ok((ConnectString { servers, chroot }, remote.security.clone().with_tls(tls)))
    }
}

/// As in a connection string.
impl std::fmt::Display for ClientPorts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.endpoints.iter().map(Endpoint::to_string).collect::<Vec<_>>().join(","))
    }
}

async fn named_port(remote: &Remote, server: &NamedServer) -> anyhow::Result<Endpoint> {
    let connector = &remote.connector;
    // A configuration file can give both kinds of ports. With `client.portUnification`, the plain one takes TLS as well.
    let rank = |route: &&Route| match route {
        Route::Client { secure, .. } => u8::from(*secure != connector.requires_tls),
        Route::Any { .. } | Route::Admin(_) => 2,
    };
    let route = server.routes.iter().min_by_key(rank).context("a server has no port")?;
    let secure = match route {
        Route::Admin(_) => return ask_for_port(remote, route.clone()).await,
        Route::Client { secure, .. } => *secure || connector.requires_tls,
        Route::Any { .. } => connector.requires_tls,
    };
    let (host, port) = route.place();
    connector.endpoint(host, port, secure).with_context(|| route.to_string())
}

/// Asks an admin server for the client port of the same server.
async fn ask_for_port(remote: &Remote, admin: Route) -> anyhow::Result<Endpoint> {
    let targets =
        Targets { servers: vec![NamedServer { routes: vec![admin.clone()], id: None }], ..Targets::default() };
    let overview = collect(&remote.connector, &targets).await;
    let member = overview.members.into_iter().find(|member| member.named).unwrap_or_default();
    // The client port of an Apache server has been checked already.
    if let (Some(endpoint), Some(info)) = (&member.client, member.info.as_ref().filter(|info| info.ports.is_some())) {
        let at_port = ask(&remote.connector, &endpoint.into(), "").await;
        let at_port = at_port.with_context(|| format!("cannot connect to {endpoint}, the client port of {admin}"))?;
        ensure!(
            !are_two_processes(info, &at_port.info),
            "{endpoint} is not the server that answers at {admin}, so nothing was sent to it. Behind a tunnel or a published \
             port, forward the client port too, and name that"
        );
    }
    let ports = member.info.and_then(|info| info.ports);
    match (member.client, member.error, ports) {
        (Some(endpoint), ..) => Ok(endpoint),
        (None, Some(error), _) => bail!("cannot ask the admin server at {admin} for the client port: {error}"),
        (None, None, Some(ports)) if ports.client.is_none() && !remote.connector.requires_tls => {
            bail!("the server at {admin} takes only clients with TLS; use --cacert, --cert and --key")
        }
        (None, None, _) => {
            bail!(
                "{admin} is an admin port, and names no client port that can be used from here; name the client port instead"
            )
        }
    }
}
