//! The observer's process: a server with a member's settings, but with none of its files and ports.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail, ensure};
use clap::Args;
use rustix::process::Pid;
use zkd_core::config::{Config, ServerAddress, ServerRole, ServerSpec};
use zkd_core::wire::ids::Sid;
use zkd_io::terminal::exit_code;
use zkd_server::admin::ServerView;
use zkd_server::config_files::load as load_config;
use zkd_server::logging::{self, LoggingArgs};
use zkd_server::process::{self, ProcessKind};
use zkd_server::temporary::TemporaryServer;

use super::report::TrialProgress;
use crate::migrate::logins::source_towards;

/// The highest ID whose sessions are safe with any settings. With `emulate353TTLNodes`, Apache takes an ephemeral znode from a higher
/// one for a TTL znode.
const ID_MAX: i64 = 127;
/// The highest ID of a trial without clients. With `extendedTypesEnabled`, an ephemeral znode from server 255 stops Apache for good.
const SILENT_ID_MAX: i64 = 254;
/// The ID is one of this many of the highest free ones, so that two trials rarely get the same.
const ID_CHOICES: usize = 50;

#[derive(Debug, Args)]
pub(super) struct ObserverOptions {
    /// The observer's server ID: at most 254, or 127 with --serve. [default: a high one that is free]
    #[arg(long)]
    id: Option<i64>,
    /// Serve clients here, with TLS if a member has only a TLS port. Their writes change the ensemble's data.
    #[arg(long, value_name = "IP:PORT")]
    serve: Option<SocketAddr>,
}

impl ObserverOptions {
    pub(super) const fn serves(&self) -> bool {
        self.serve.is_some()
    }

    pub(super) fn words(&self) -> impl Iterator<Item = String> {
        self.id.map(|id| format!("--id={id}")).into_iter().chain(self.serve.map(|at| format!("--serve={at}")))
    }
}

#[derive(Debug, Args)]
pub(in crate::migrate) struct ObserverArgs {
    config: PathBuf,
    directory: PathBuf,
    #[arg(value_parser = clap::value_parser!(i32).range(1..))]
    parent: i32,
    #[command(flatten)]
    options: ObserverOptions,
}

pub(in crate::migrate) fn observe(args: &ObserverArgs) -> ExitCode {
    // The directory is removed at the end, so it must be one that holds nothing else.
    if !fs::read_dir(&args.directory).is_ok_and(|mut entries| entries.next().is_none()) {
        return exit_code(Err(anyhow!("{} is not an empty directory", args.directory.display())));
    }
    let temporary = TemporaryServer::supervised(args.directory.clone(), Pid::from_raw(args.parent), progress_line);
    process::run(env!("CARGO_PKG_VERSION"), &ProcessKind::Temporary(temporary), || {
        logging::start(&LoggingArgs::warnings());
        let mut config = load(args)?;
        isolate(&mut config, args.options.serve);
        add_observer(&mut config, &args.options)?;
        Ok((config, Box::new(|| bail!("a trial cannot reload its configuration"))))
    })
}

/// Empty while the server hangs, because the parent acts on silence.
fn progress_line(view: &ServerView) -> String {
    if view.pulse.hangs(view.clock.now().instant).is_some() {
        return String::new();
    }
    serde_json::to_string(&TrialProgress::of(view)).unwrap_or_default() + "\n"
}

/// Reads the member's configuration, without touching its data directories.
fn load(args: &ObserverArgs) -> anyhow::Result<Config> {
    let overrides = ["dataDir", "dataLogDir"].map(|key| (key.to_owned(), args.directory.display().to_string()));
    // Any ID will do until the members are known.
    fs::write(args.directory.join("myid"), ID_MAX.to_string()).context("write to the temporary directory")?;
    let config = load_config(Some(&args.config), &overrides)?;
    ensure!(config.is_distributed(), super::STANDALONE);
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

fn add_observer(config: &mut Config, options: &ObserverOptions) -> anyhow::Result<()> {
    let members = &mut config.members;
    let owner = |id: i64| members.servers.keys().find(|sid| sid.session_prefix() == Sid(id).session_prefix());
    let highest = members.servers.keys().next_back().map_or(0, |sid| sid.0);
    let free = (1..=ID_MAX).rev().filter(|id| owner(*id).is_none() && (*id > highest || highest >= ID_MAX));
    let id = options
        .id
        .or_else(|| fastrand::choice(free.take(ID_CHOICES).collect::<Vec<_>>()))
        .context("no server ID is free")?;
    let id_max = if options.serves() { ID_MAX } else { SILENT_ID_MAX };
    ensure!(
        (0..=id_max).contains(&id),
        "--id {id} can harm an ensemble with TTL znodes; choose an ID from 0 to {id_max}"
    );
    if let Some(owner) = owner(id) {
        let collision = Sid::collision([*owner, Sid(id)]);
        bail!("{}; choose another --id", collision.unwrap_or_else(|| format!("server {id} is a member")));
    }
    // Only members with a higher ID connect to this server.
    let host = if id > highest {
        Ipv4Addr::LOCALHOST.into()
    } else {
        members
            .servers
            .values()
            .flat_map(|server| &server.addresses)
            .find_map(source_towards)
            .context("cannot reach any member")?
    };
    let (quorum, election) = (TcpListener::bind((host, 0))?, TcpListener::bind((host, 0))?);
    let (quorum_port, election_port) = (quorum.local_addr()?.port(), election.local_addr()?.port());
    let addresses = vec![ServerAddress { host: host.to_string(), quorum_port, election_port }];
    let own = ServerSpec { id, addresses, role: ServerRole::Observer, client: None, secure_client: None };
    members.servers.insert(Sid(id), own.clone());
    // No member adopts a configuration of version 0. This server adopts theirs, and so learns of new members.
    members.version = 0;
    (config.is_guest, config.proposed, config.own_server_entry) = (true, None, Some(own));
    config.quorum.peer_role = None;
    Ok(config.set_my_id("the trial's configuration", Some(id))?)
}
