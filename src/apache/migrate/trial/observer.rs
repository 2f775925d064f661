//! The observer's process: a server with a member's settings, but with none of its files and ports.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use rustix::process::Pid;

use super::report::TrialProgress;
use crate::apache::script::settings_beside;
use crate::config::{Config, DynamicConfig, ServerAddress, ServerRole, ServerSpec};
use crate::server::admin::ServerView;
use crate::server::config_files::{load_with, require_logins};
use crate::server::hidden_settings;
use crate::server::logging::{self, LoggingArgs};
use crate::server::process::{self, ProcessKind};
use crate::server::temporary::TemporaryServer;
use crate::terminal::exit_code;
use crate::wire::ids::Sid;

/// The highest ID that works with TTL znodes.
const ID_MAX: u8 = 254;
/// The ID is one of this many of the highest free ones, so that two trials rarely get the same.
const ID_CHOICES: usize = 50;

#[derive(Debug, Args)]
pub(super) struct ObserverOptions {
    /// The observer's server ID. [default: a high one that is free]
    #[arg(long)]
    id: Option<u8>,
    /// Serve clients here, with TLS if a member has only a TLS port. Their writes change the ensemble's data.
    #[arg(long, value_name = "IP:PORT")]
    serve: Option<SocketAddr>,
}

impl ObserverOptions {
    pub(super) fn words(&self) -> impl Iterator<Item = String> {
        self.id.map(|id| format!("--id={id}")).into_iter().chain(self.serve.map(|at| format!("--serve={at}")))
    }
}

#[derive(Debug, Args)]
pub(in crate::apache::migrate) struct ObserverArgs {
    config: PathBuf,
    directory: PathBuf,
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    parent: i32,
    #[command(flatten)]
    options: ObserverOptions,
}

pub(in crate::apache::migrate) fn observe(args: &ObserverArgs) -> ExitCode {
    // The directory is removed at the end, so it must be one that holds nothing else.
    if !fs::read_dir(&args.directory).is_ok_and(|mut entries| entries.next().is_none()) {
        return exit_code(Err(anyhow!("{} is not an empty directory", args.directory.display())));
    }
    let temporary = TemporaryServer::supervised(args.directory.clone(), Pid::from_raw(args.parent), progress_line);
    process::run(&ProcessKind::Temporary(temporary), || {
        logging::start(&LoggingArgs::warnings());
        let mut config = load(args)?;
        isolate(&mut config, args.options.serve);
        add_observer(&mut config, args.options.id)?;
        Ok((config, Box::new(|| bail!("a trial cannot reload its configuration"))))
    })
}

/// Empty while the server hangs, because the parent acts on silence.
fn progress_line(view: &ServerView) -> String {
    if view.metrics.pulse.hangs(view.clock.now().steady_ms).is_some() {
        return String::new();
    }
    serde_json::to_string(&TrialProgress::of(view)).unwrap_or_default() + "\n"
}

/// Reads the member's configuration, without touching its data directories.
fn load(args: &ObserverArgs) -> anyhow::Result<Config> {
    let (mut overrides, variable) = settings_beside(&args.config).map_err(anyhow::Error::msg)?;
    overrides.extend(hidden_settings::from_environment());
    overrides.extend(["dataDir", "dataLogDir"].map(|key| (key.to_owned(), args.directory.display().to_string())));
    // Any ID will do until the members are known.
    fs::write(args.directory.join("myid"), ID_MAX.to_string()).context("write to the temporary directory")?;
    let config = load_with(Some(&args.config), &overrides, &mut |config| require_logins(config, &variable))?;
    ensure!(config.is_distributed(), "a standalone server accepts no observers; try zkd on a copy of its data instead");
    Ok(config)
}

/// Switches off whatever would use the member's ports or files, compete for its disk, or ask the leader for more snapshots.
fn isolate(config: &mut Config, serve: Option<SocketAddr>) {
    let only_tls =
        |one: &ServerSpec| one.client.is_none() && (one.secure_client.is_some() || config.tls.client_port.is_some());
    let has_plaintext = config.client_port.is_some() || !config.members.servers.values().any(only_tls);
    let port = |is_open: bool| serve.filter(|_| is_open).map(|at| (at.ip().to_string(), at.port())).unzip();
    (config.client_host, config.client_port) = port(has_plaintext);
    (config.tls.client_host, config.tls.client_port) = port(!has_plaintext);
    config.admin.enabled = false;
    config.prometheus.enabled = false;
    config.file = None;
    config.audit &= serve.is_some();
    config.force_sync = false;
    config.self_repair = false;
    config.scrub_interval = None;
    config.data_dir_autocreate = true;
    config.database_autocreate = true;
    let quorum = &mut config.quorum;
    quorum.listen_on_all = false;
    quorum.observer_master_port = None;
    quorum.observer_writes = false;
    quorum.observer_reconnect_ms = 1000;
    quorum.oracle = None;
    quorum.read_only_mode = false;
}

fn add_observer(config: &mut Config, id: Option<u8>) -> anyhow::Result<()> {
    let members = &mut config.members;
    let is_free = |id: &u8| !members.servers.contains_key(&Sid(*id));
    let highest = members.servers.keys().next_back().map_or(0, |sid| sid.0);
    let free = (1..=ID_MAX).rev().filter(is_free).filter(|id| *id > highest || highest >= ID_MAX);
    let id =
        id.or_else(|| fastrand::choice(free.take(ID_CHOICES).collect::<Vec<_>>())).context("no server ID is free")?;
    ensure!(is_free(&id), "server {id} is a member; choose another --id");
    // Only members with a higher ID connect to this server.
    let host = if id > highest {
        Ipv4Addr::LOCALHOST.into()
    } else {
        address_towards(members).context("cannot reach any member")?
    };
    let (quorum, election) = (TcpListener::bind((host, 0))?, TcpListener::bind((host, 0))?);
    let (quorum_port, election_port) = (quorum.local_addr()?.port(), election.local_addr()?.port());
    let addresses = vec![ServerAddress { host: host.to_string(), quorum_port, election_port }];
    members
        .servers
        .insert(Sid(id), ServerSpec { id, addresses, role: ServerRole::Observer, client: None, secure_client: None });
    // No member adopts a configuration of version 0. Nor does this server adopt theirs, in which it would not be an observer.
    members.version = 0;
    (config.reconfig, config.my_id, config.own_server_entry) = (false, Some(Sid(id)), None);
    Ok(())
}

/// This host's address on the route to the members. No packet is sent.
fn address_towards(members: &DynamicConfig) -> Option<IpAddr> {
    members.servers.values().flat_map(|server| &server.addresses).find_map(|member| {
        [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()].into_iter().find_map(|any| {
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket.connect(member.at(member.election_port)).and_then(|()| socket.local_addr()).ok().map(|at| at.ip())
        })
    })
}
