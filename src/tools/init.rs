//! `zkd init`: writes the configuration and the certificates of a new, secure ensemble. `zkd cert` maintains them, and
//! `zkd app` adds applications.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use serde_json::json;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;
use zkd_core::database::auth::digest_id;
use zkd_core::shell_word::quoted;

use crate::common::contract::{ChangeArgs, Outcome};
use crate::common::deployment::directory::{
    DEFAULT_DIRECTORY, EnsembleDirectory, default_ca_lifetime, lifetime, read_inventory,
};
use crate::common::deployment::inventory::{
    CA_DIRECTORY, CLIENTS_DIRECTORY, ClientRecord, FORMAT, Inventory, PortSet, ServerRecord,
};
use crate::common::deployment::names::{ServerRequest, THIS_MACHINE, join, machine};
use crate::common::deployment::outcome::Holders;
use crate::common::deployment::staging::{INCOMPLETE, StagedFiles, create_directories};
use crate::common::deployment::steps::{OperatorSteps, show_expiry, use_client};
use crate::common::deployment::templates::CLIENT_CFG;
use crate::common::deployment::{SUPER_AUTH, names, new_super_login, templates};
use crate::common::table::align;

/// The name of the first client, who is the superuser.
const ADMIN: &str = "admin";
const SERVERS_MAX: usize = 255;

#[derive(Debug, Args)]
#[command(after_help = "\
    Each server gets a directory with zoo.cfg, myid and its certificates. Clients, members and the admin server use mutual TLS. \
    clients/admin/client.cfg connects zkd's commands and Apache's Java client as the superuser. The keys of the CAs are in ca, \
    and go to no server. Nothing is overwritten: a second run with the same arguments changes nothing, and one with others is refused.\n\n\
    Examples:\n  \
    zkd init zk1 zk2 zk3\n  \
    zkd init --local 3\n  \
    zkd init zk1 zk2 zk3 --observer zk4 --plain-clients --alt-name zk1=10.0.0.1")]
pub struct InitArgs {
    /// The voters, each as HOST, HOST:CLIENT_PORT or HOST:QUORUM_PORT:ELECTION_PORT, optionally after ID=.
    ///
    /// Name each host as the other servers and the clients reach it. A host that is named several times runs several servers, on
    /// consecutive ports.
    #[arg(value_name = "HOST", required_unless_present = "local")]
    hosts: Vec<String>,
    /// Set up COUNT voters on this machine, which run from the output directory.
    #[arg(long, value_name = "COUNT", conflicts_with = "hosts", value_parser = clap::value_parser!(u8).range(1..))]
    local: Option<u8>,
    /// Add an observer, a member without a vote; may be repeated.
    #[arg(long = "observer", value_name = "HOST")]
    observers: Vec<String>,
    /// Also accept clients in plain text, without a certificate. Members and the admin server still use TLS.
    #[arg(long)]
    plain_clients: bool,
    /// The directory to write. It must be new or empty, unless the same command has written it.
    #[arg(long, short, visible_alias = "dir", value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    output: PathBuf,
    /// Where a server's files will be on its host.
    ///
    /// The default is /etc/zookeeper/conf, or the written directory if all servers are on one machine. Servers that share a host
    /// use DIR/ID.
    #[arg(long, value_name = "DIR")]
    install_dir: Option<PathBuf>,
    /// The dataDir of each server.
    ///
    /// The default is /var/lib/zookeeper, or `data` beside zoo.cfg if all servers are on one machine. Servers that share a host use
    /// DIR/ID.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Add a host name or an IP address to the certificate of one server, or of all; may be repeated.
    #[arg(long = "alt-name", value_name = "[SERVER=]NAME")]
    alt_names: Vec<String>,
    /// How long the certificates of servers and clients are valid.
    #[arg(long, value_name = "DURATION", default_value = "730d", value_parser = lifetime)]
    valid_for: i64,
    /// How long the CAs are valid. [default: 3650d]
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    ca_valid_for: Option<i64>,
    /// The port for clients.
    #[arg(long, value_name = "PORT", default_value = "2181", value_parser = names::port)]
    client_port: u16,
    /// The port at which the leader accepts the other members.
    #[arg(long, value_name = "PORT", default_value = "2888", value_parser = names::port)]
    quorum_port: u16,
    /// The port for leader elections.
    #[arg(long, value_name = "PORT", default_value = "3888", value_parser = names::port)]
    election_port: u16,
    /// The port of the admin server.
    #[arg(long, value_name = "PORT", default_value = "8080", value_parser = names::port)]
    admin_port: u16,
    /// Add or replace a setting in every zoo.cfg; may be repeated.
    #[arg(long = "setting", value_name = "KEY=VALUE", value_parser = templates::setting)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub fn run(args: &InitArgs) -> anyhow::Result<ExitCode> {
    let format = args.change.format()?;
    let root = names::local_directory(&args.output)?;
    let login = new_super_login()?;
    let inventory = plan(args, &root, digest_id(login.as_bytes()))?;
    if let Ok(existing) = read_inventory(&root) {
        return repeat(&existing, &inventory, &root)?.print(format);
    }

    let path = Path::new(&root);
    let missing: Vec<_> = path.ancestors().take_while(|directory| directory.symlink_metadata().is_err()).collect();
    let written = write(args, &root, inventory, &login);
    if written.is_err() {
        // This removes only empty directories.
        missing.into_iter().for_each(|directory| drop(fs::remove_dir(directory)));
    }
    written?.print(format)
}

/// The outcome for a directory that `zkd init` has written already. Members and clients may have been added to it since.
fn repeat(existing: &Inventory, planned: &Inventory, root: &str) -> anyhow::Result<Outcome> {
    ensure!(
        existing.request == planned.request || planned.request == Some(request_hash(existing, None)),
        "{root} already exists, and describes an ensemble with other hosts or options; change that one with `zkd cert`, or \
         choose another directory with --output"
    );
    Ok(holders(existing).unchanged(existing, root, format!("{root} already describes this ensemble.")))
}

/// Identifies what was asked for. It leaves out all that is random.
fn request_hash(inventory: &Inventory, ca_valid_for: Option<i64>) -> String {
    let Inventory { plain_clients, valid_for, alt_names, ports, .. } = inventory;
    let settings: Vec<_> = inventory.settings.iter().skip(templates::SAFEGUARDS).collect();
    let server = |server: &ServerRecord| {
        json!([server.entry(server.observer), server.ports, server.names, server.install_dir, server.data_dir])
    };
    let servers: Vec<_> = inventory.servers.iter().map(server).collect();
    let request = json!([plain_clients, valid_for, ca_valid_for, alt_names, ports, settings, servers]);
    hex::encode(Sha256::digest(request.to_string()))
}

fn holders(inventory: &Inventory) -> Holders {
    Holders { ids: inventory.servers.iter().map(|server| server.id).collect(), clients: vec![ADMIN.to_owned()] }
}

/// Decides everything about the servers, before anything is written.
fn plan(args: &InitArgs, root: &str, super_digest: String) -> anyhow::Result<Inventory> {
    let count = usize::from(args.local.unwrap_or(0));
    let mut requests = vec![ServerRequest { host: THIS_MACHINE.to_owned(), ..ServerRequest::default() }; count];
    for (hosts, observer) in [(&args.hosts, false), (&args.observers, true)] {
        for word in names::words(hosts) {
            let request = names::server(word)?;
            requests.push(ServerRequest { observer: observer || request.observer, ..request });
            ensure!(requests.len() <= SERVERS_MAX, "an ensemble has at most {SERVERS_MAX} servers");
        }
    }
    let voter = requests.iter().find(|request| !request.observer).context("name at least one host that votes")?;
    let first = machine(&voter.host);
    let is_one_machine =
        requests.iter().all(|request| machine(&request.host) == first) && (requests.len() > 1 || first == THIS_MACHINE);
    let directory = |option: &str, path: &Option<PathBuf>| {
        let read = if is_one_machine { names::local_directory } else { names::directory };
        path.as_deref().map(read).transpose().with_context(|| option.to_owned())
    };
    let mut inventory = Inventory {
        format: FORMAT,
        request: None,
        plain_clients: args.plain_clients,
        only_machine: is_one_machine.then(|| first.to_owned()),
        install_dir: directory("--install-dir", &args.install_dir)?,
        data_dir: directory("--data-dir", &args.data_dir)?,
        super_digest,
        valid_for: args.valid_for,
        alt_names: Vec::new(),
        settings: templates::checked_settings(&args.settings)?,
        ports: PortSet {
            client: args.client_port,
            quorum: args.quorum_port,
            election: args.election_port,
            admin: args.admin_port,
        },
        servers: Vec::new(),
        clients: Vec::new(),
        running: None,
    };
    inventory.settings = [templates::safeguards(&inventory)?, inventory.settings].concat();
    let ids = inventory.add_servers(&requests, root)?;
    inventory.alt_names = inventory.add_alt_names(&args.alt_names, &ids)?;
    inventory.request = Some(request_hash(&inventory, args.ca_valid_for));
    Ok(inventory)
}

fn write(args: &InitArgs, root: &str, inventory: Inventory, login: &str) -> anyhow::Result<Outcome> {
    let path = Path::new(root);
    let taken = || format!("{root} already exists and is not an empty directory; choose another one with --output");
    ensure!(path.is_dir() || path.symlink_metadata().is_err(), taken());
    let mut files = if args.change.dry_run {
        StagedFiles::for_dry_run(path)
    } else {
        create_directories(path).with_context(|| format!("create {root}"))?;
        StagedFiles::lock(path)?
    };
    if path.is_dir() {
        let mut entries = fs::read_dir(path).with_context(|| format!("read {root}"))?;
        let is_ignored = |entry: fs::DirEntry| [INCOMPLETE, "lost+found"].iter().any(|name| entry.file_name() == *name);
        ensure!(entries.all(|entry| entry.is_ok_and(is_ignored)), taken());
    }
    files.new_directory(CA_DIRECTORY)?;

    let holders = holders(&inventory);
    let ca_valid_for = args.ca_valid_for.unwrap_or_else(|| default_ca_lifetime(args.valid_for));
    let mut ensemble = EnsembleDirectory::create(root.to_owned(), files, inventory, ca_valid_for)?;
    ensemble.notes = risks(&ensemble.inventory);
    ensemble.write_servers(&holders.ids)?;
    let admin = join(CLIENTS_DIRECTORY, ADMIN);
    ensemble.add_client(ClientRecord {
        name: ADMIN.to_owned(),
        super_user: true,
        install_dir: join(root, &admin),
        ..ClientRecord::default()
    })?;
    ensemble.files.secret(&admin, SUPER_AUTH, Zeroizing::new(["digest:", login, "\n"].concat()));
    holders.commit(ensemble, args.change.dry_run, |inventory| Ok(report(inventory, root)))
}

/// What makes this ensemble less available than the user may expect.
fn risks(inventory: &Inventory) -> Vec<String> {
    let mut notes = Vec::new();
    match inventory.servers.iter().filter(|server| !server.observer).count() {
        1 => notes.push("with one voter, the ensemble stops when that server fails; use three".to_owned()),
        even if even % 2 == 0 => notes.push(format!(
            "{even} voters tolerate no more failures than {}; use an odd number, such as three or five",
            even - 1
        )),
        _ => {}
    }
    let mut counts = BTreeMap::<_, usize>::new();
    inventory.servers.iter().for_each(|server| *counts.entry(machine(&server.host)).or_default() += 1);
    for (host, count) in counts.into_iter().filter(|(host, count)| *count > 1 && *host != THIS_MACHINE) {
        notes.push(format!("{host} is named {count} times, so it runs {count} servers, which fail together"));
    }
    notes
}

fn report(inventory: &Inventory, root: &str) -> String {
    let row = |directory: &str, contents: String| vec![format!("  {directory}/"), contents];
    let mut rows = Vec::new();
    for server in &inventory.servers {
        let PortSet { client, quorum, election, admin } = server.ports;
        let (id, host, role) = (server.id, &server.host, if server.observer { "observer" } else { "server" });
        let ports = format!("ports {client} (clients), {quorum} and {election} (members), {admin} (admin)");
        rows.push(row(&server.directory, format!("{role} {id} on {host}; {ports}")));
    }
    let admin = join(CLIENTS_DIRECTORY, ADMIN);
    rows.push(row(&admin, "the superuser's client configuration, certificate and password".to_owned()));
    rows.push(row(CA_DIRECTORY, "the keys of the CAs; keep them safe, and copy them to no server".to_owned()));

    let ids: Vec<_> = inventory.servers.iter().map(|server| server.id).collect();
    let mut steps = OperatorSteps::default();
    steps.install(inventory, &ids, root);
    steps.add("Check the result:", vec![use_client(&join(root, &admin)), "zkd status --wait 60".to_owned()]);
    let (dir, servers) = (quoted(root), inventory.connection_string());
    if inventory.plain_clients {
        steps.add(
            "Connect a client, for example Apache's shell:",
            vec![format!("zkCli.sh -server {} ls /", quoted(&servers))],
        );
    } else {
        let config = quoted(&join(root, &format!("{CLIENTS_DIRECTORY}/app/{CLIENT_CFG}")));
        let shell = format!("zkCli.sh -server {} -client-configuration {config} ls /", quoted(&servers));
        steps.add(
            "Give each application a certificate, and connect it, for example with Apache's shell:",
            vec![format!("zkd cert client app --dir {dir}"), shell],
        );
    }
    let expires = inventory.servers.iter().map(|server| server.certificate.expires).min().unwrap_or_default();
    format!(
        "Wrote {root}:\n{}{}\nThe certificates expire on {}. `zkd cert renew` renews them without downtime.\n",
        align(&rows),
        steps.text(),
        show_expiry(expires)
    )
}
