//! `zkd cert`: issues and renews the certificates of an ensemble that `zkd init` has set up.

mod expiry;
mod revoke;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use zkd_core::shell_word::quoted;

use self::revoke::RevokeArgs;
use crate::common::contract::{ChangeArgs, Outcome};
use crate::common::deployment::directory::{DEFAULT_DIRECTORY, EnsembleDirectory, default_ca_lifetime, lifetime};
use crate::common::deployment::inventory::{CLIENTS_DIRECTORY, ClientRecord, Inventory, SUPER_PATTERN, ServerRecord};
use crate::common::deployment::mismatch::{has_doubtful_id, report_missing_members};
use crate::common::deployment::names::{self, ServerRequest, join};
use crate::common::deployment::outcome::Holders;
use crate::common::deployment::steps::{OperatorSteps, show_expiry, use_client};
use crate::common::deployment::templates::{CA_PEM, CLIENT_CAS_PEM, CLIENT_CFG, CLIENT_PEM, SERVER_PEM};
use crate::common::values;

#[derive(Debug, Args)]
pub struct CertArgs {
    /// The directory that `zkd init` has written.
    #[arg(long, global = true, value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    dir: PathBuf,
    #[command(subcommand)]
    command: CertCommand,
}

#[derive(Debug, Subcommand)]
enum CertCommand {
    /// Issue a certificate and a client configuration for an application.
    #[command(after_help = "Examples:\n  \
        zkd cert client kafka --install-dir /etc/kafka/zookeeper\n  \
        zkd cert client backup --superuser")]
    Client(CertClientArgs),
    /// Write the directory of a new member with the ensemble's current members and settings, and print how to add it.
    ///
    /// With the ID and the address of an existing member, this takes that member into the directory, and prints how to install its
    /// new certificate.
    #[command(
        visible_alias = "member",
        after_help = "Examples:\n  zkd cert server zk4\n  zkd cert server 7=zk7 --observer"
    )]
    Server(CertServerArgs),
    /// Bring a member's directory up to date, and print how to install it on its empty host.
    Reinstall {
        /// The server's ID or host.
        name: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
    /// Replace keys and certificates with new ones, and print where to copy them.
    ///
    /// Servers load the new files within about a second, and keep their connections. The old certificates stay valid until they
    /// expire.
    #[command(
        after_help = "Examples:\n  zkd cert renew\n  zkd cert renew zk1 --alt-name 10.0.0.1\n  zkd cert renew --ca"
    )]
    Renew(CertRenewArgs),
    /// Lock a client out: revoke all certificates issued to it so far, and close its connections.
    ///
    /// `zkd cert renew NAME` then gives it a valid one. To replace a key without an outage, renew first, deploy, and use --older.
    Revoke(Box<RevokeArgs>),
    /// List the certificates that were issued last, and when they expire.
    #[command(after_help = "Exit status:\n  \
        0  All are valid for at least 30 more days.\n  \
        1  The directory cannot be read.\n  \
        3  One has expired, or expires within 30 days.")]
    List,
    /// Connect to each server, and check that it presents the certificate that was issued last.
    #[command(after_help = "Exit status:\n  \
        0  All servers do.\n  \
        1  One presents another certificate or cannot be asked, or a member is not in the directory with its ID and host.")]
    Check {
        /// Keep trying for up to DURATION.
        #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = values::seconds_or_duration)]
        wait: Duration,
    },
    /// Stop renewing and checking a server or a client that is gone. This does not revoke its certificate.
    Forget {
        /// A server's ID or host, or a client's name.
        name: String,
        #[command(flatten)]
        change: ChangeArgs,
    },
}

#[derive(Debug, Args)]
struct CertClientArgs {
    /// The client's name. ACLs refer to it as x509:CN=NAME.
    name: String,
    /// Make the client a superuser, whom no ACL restricts, and who may use the admin server.
    #[arg(long, conflicts_with = "alt_names")]
    superuser: bool,
    /// Where the client's files will be on its host. The default is where they are written.
    #[arg(long, value_name = "DIR")]
    install_dir: Option<PathBuf>,
    /// Add a host name, an IP address or a URI to the certificate; may be repeated.
    #[arg(long = "alt-name", value_name = "NAME")]
    alt_names: Vec<String>,
    #[command(flatten)]
    lifetime: LifetimeArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Args)]
struct CertServerArgs {
    /// The new server, as HOST, HOST:CLIENT_PORT or HOST:QUORUM_PORT:ELECTION_PORT, optionally after ID=.
    #[arg(value_name = "HOST")]
    host: String,
    /// The server will be an observer, without a vote.
    #[arg(long)]
    observer: bool,
    /// Do not ask the ensemble; use the members and settings that were last known.
    #[arg(long)]
    offline: bool,
    /// Add a host name or an IP address to the certificate; may be repeated.
    #[arg(long = "alt-name", value_name = "NAME")]
    alt_names: Vec<String>,
    #[command(flatten)]
    lifetime: LifetimeArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Args)]
struct CertRenewArgs {
    /// Servers, by ID or host, and clients, by name. The default is all of them.
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Also extend the CAs. They keep their keys, so old and new files work together.
    #[arg(long, conflicts_with = "names")]
    ca: bool,
    /// How long the extended CAs are valid. [default: 3650d]
    #[arg(long, value_name = "DURATION", requires = "ca", value_parser = lifetime)]
    ca_valid_for: Option<i64>,
    /// Add a host name or an IP address to the certificate of one renewed server, or of all; may be repeated.
    #[arg(long = "alt-name", value_name = "[SERVER=]NAME")]
    alt_names: Vec<String>,
    #[command(flatten)]
    lifetime: LifetimeArgs,
    #[command(flatten)]
    change: ChangeArgs,
}

#[derive(Debug, Args)]
struct LifetimeArgs {
    /// How long a new certificate is valid, such as 90d. The default is what `zkd init` has used.
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    valid_for: Option<i64>,
}

pub fn run(args: &CertArgs) -> anyhow::Result<ExitCode> {
    let dir = &args.dir;
    match &args.command {
        CertCommand::Client(new) => edit(dir, new.lifetime.valid_for, new.change, |ensemble| add_client(ensemble, new)),
        CertCommand::Server(new) => edit(dir, new.lifetime.valid_for, new.change, |ensemble| add_server(ensemble, new)),
        CertCommand::Renew(new) => edit(dir, new.lifetime.valid_for, new.change, |ensemble| renew(ensemble, new)),
        CertCommand::Reinstall { name, change } => {
            edit(dir, None, *change, |ensemble| reinstall(ensemble, name, change.dry_run))
        }
        CertCommand::Forget { name, change } => {
            edit(dir, None, *change, |ensemble| forget(ensemble, name, change.dry_run))
        }
        CertCommand::Revoke(revoked) => revoke::run(dir, revoked),
        CertCommand::List => expiry::list(&names::local_directory(dir)?),
        CertCommand::Check { wait } => expiry::check(&names::local_directory(dir)?, *wait),
    }
}

fn edit(
    dir: &Path,
    valid_for: Option<i64>,
    change: ChangeArgs,
    work: impl FnOnce(EnsembleDirectory) -> anyhow::Result<Outcome>,
) -> anyhow::Result<ExitCode> {
    let format = change.format()?;
    work(EnsembleDirectory::open(dir, valid_for)?)?.print(format)
}

fn add_client(mut ensemble: EnsembleDirectory, args: &CertClientArgs) -> anyhow::Result<Outcome> {
    let (root, inventory) = (ensemble.root.clone(), &ensemble.inventory);
    let client = ClientRecord {
        super_user: args.superuser,
        named: args.superuser && inventory.setting(SUPER_PATTERN) == Some(&inventory.operator_id(Some("*"))),
        alt_names: names::words(&args.alt_names).map(names::alt_name).collect::<Result<_, _>>()?,
        ..new_client(&root, &args.name, args.install_dir.as_deref())?
    };
    let holders = Holders::client(&client.name);
    let is_as_requested = |known: &ClientRecord| {
        (&known.name, known.super_user, &known.alt_names) == (&client.name, client.super_user, &client.alt_names)
            && (args.install_dir.is_none() || known.install_dir == client.install_dir)
            && !known.revoked
            && ensemble.is_valid(&known.certificate)
    };
    if inventory.clients.iter().any(is_as_requested) {
        let message =
            format!("The client {0} already has a certificate; `zkd cert renew {0}` replaces it.", client.name);
        return Ok(holders.unchanged(inventory, &root, message));
    }
    ensemble.add_client(client)?;
    holders.commit(ensemble, args.change.dry_run, |inventory| describe_last_client(inventory, &root, ""))
}

pub(super) fn new_client(root: &str, name: &str, install_dir: Option<&Path>) -> anyhow::Result<ClientRecord> {
    let name = names::client_name(name)?;
    let install_dir = install_dir.map(names::directory).transpose().context("--install-dir")?;
    let install_dir = install_dir.unwrap_or_else(|| join(root, &join(CLIENTS_DIRECTORY, &name)));
    Ok(ClientRecord { name, install_dir, ..ClientRecord::default() })
}

/// Says where the files of a new client are, and how it connects.
pub(super) fn describe_last_client(inventory: &Inventory, root: &str, chroot: &str) -> anyhow::Result<String> {
    let client = inventory.clients.last().context("the new client is missing")?;
    let (written, install_dir) = (join(root, &client.directory()), client.install_dir.clone());
    let expires = show_expiry(client.certificate.expires);
    let identity = [if client.super_user { "the superuser, " } else { "x509:" }, &inventory.client_id(client)].concat();
    let place = match install_dir == written {
        true => format!("If you move the directory, change the two locations in {CLIENT_CFG}."),
        false => {
            format!("Copy its files to {install_dir} on the client's host, and make the client's user their owner.")
        }
    };
    let [config, own, ca] = [CLIENT_CFG, CLIENT_PEM, CA_PEM].map(|file| join(&install_dir, file));
    let servers = inventory.connection_string() + chroot;
    Ok(format!(
        "Wrote {written}. The certificate is for {identity}, and expires on {expires}.\n{place}\n\n\
         Apache's shell:  zkCli.sh -server {} -client-configuration {}\n\
         Java:            new ZooKeeper({servers:?}, 30000, watcher, new ZKClientConfig({config:?}))\n\
         zkd's commands:  {}\n\
         Other clients:   the key and the certificate are in {own}, and the CA is in {ca}\n",
        quoted(&servers),
        quoted(&config),
        use_client(&install_dir),
    ))
}

fn add_server(mut ensemble: EnsembleDirectory, args: &CertServerArgs) -> anyhow::Result<Outcome> {
    let request = names::server(args.host.trim())?;
    let request = ServerRequest { observer: args.observer || request.observer, ..request };
    let root = ensemble.root.clone();
    let inventory = &ensemble.inventory;
    if let Some(known) = known_server(&ensemble, &request, &args.alt_names) {
        let (id, host) = (known.id, &known.host);
        let message = format!(
            "{host} already has server {id}; run `zkd cert renew {id}` for a new certificate, or `zkd cert reinstall {id}` for \
             an empty host."
        );
        return Ok(Holders::server(id).unchanged(inventory, &root, message));
    }
    // A repeated command would otherwise set up a second server on that host.
    let neighbour = inventory.servers.iter().find(|server| server.host == request.host && !inventory.is_here(server));
    if let Some(other) = neighbour.filter(|_| request.id.is_none()) {
        bail!(
            "{host} already has server {}; run `zkd cert renew {host}` for a new certificate or `zkd cert reinstall {host}` \
             for an empty host, or write ID={host} for a second server there",
            other.id,
            host = request.host
        );
    }
    let requests = [request];
    // A mistake is reported without waiting for the network.
    inventory.clone().add_servers(&requests, &root)?;
    if !args.offline {
        ensemble.follow_ensemble();
    }
    let inventory = &mut ensemble.inventory;
    let ids = inventory.add_servers(&requests, &root)?;
    inventory.add_alt_names(&args.alt_names, &ids)?;
    let server = inventory.servers.last_mut().context("the new server is missing")?;
    if let Some(id) = inventory.running.as_ref().and_then(|running| running.id_of(server)) {
        ensure!(
            id == server.id,
            "{address} is the address of server {id}; write {id}={address} for that member, or first run `zkd member remove {id}`",
            address = server.peer_address()
        );
        server.joins = false;
        ensemble.update_clients();
    }
    ensemble.write_servers(&ids)?;
    let holders = Holders { ids, clients: Vec::new() };
    holders.commit(ensemble, args.change.dry_run, |inventory| describe_last_server(inventory, &root))
}

/// The server that an earlier run has written for the same request.
fn known_server<'e>(
    ensemble: &'e EnsembleDirectory,
    request: &ServerRequest,
    alt_names: &[String],
) -> Option<&'e ServerRecord> {
    let inventory = &ensemble.inventory;
    let known = inventory.servers.iter().find(|server| server.satisfies(request))?;
    // All servers of a local ensemble have the same host, so that alone asks for one more.
    let is_ambiguous =
        inventory.is_here(known) && (request.id, request.client_port, request.peer_ports) == (None, None, None);
    let mut with_names = inventory.clone();
    with_names.add_alt_names(alt_names, &[known.id]).ok()?;
    let has_names = with_names.servers_with(&[known.id]).all(|server| server.names == known.names);
    (!is_ambiguous && has_names && ensemble.is_valid(&known.certificate)).then_some(known)
}

/// Says where the files of a new server are, and how it joins.
fn describe_last_server(inventory: &Inventory, root: &str) -> anyhow::Result<String> {
    let server = inventory.servers.last().context("the new server is missing")?;
    let ids = [server.id];
    let written = format!("Wrote {} for server {} on {}.", join(root, &server.directory), server.id, server.host);
    let mut steps = OperatorSteps::default();
    if inventory.is_member(server) {
        replace_certificates(&mut steps, inventory, &ids, root, &[SERVER_PEM]);
        let reinstall = format!("zkd cert reinstall {} --dir {}", server.id, quoted(root));
        return Ok(format!(
            "{written} It is already a member.\n{}\nIf its host is empty, run `{reinstall}` instead.\n",
            steps.text()
        ));
    }
    let replaced = inventory.member(server.id);
    let admin = inventory.clients.iter().find(|client| client.super_user && !client.revoked);
    let login = admin.map(|admin| use_client(&join(root, &admin.directory())));
    let join_commands = login.into_iter().chain([server.join_command(replaced.as_ref())]).collect();
    if replaced.is_some() {
        // A new server that ran first would follow under the old entry, and be taken for the old server.
        let title = "Stop the old server with this ID, and replace it. The command waits for the new server, so go on in \
                     another terminal:";
        steps.add(title, join_commands);
        steps.install(inventory, &ids, root);
    } else {
        steps.install(inventory, &ids, root);
        let title = "Add it to the ensemble; the members may refuse it until then. If it takes the place of another server, \
                     use `replace OLD_ID` instead of `add`:";
        steps.add(title, join_commands);
    }
    Ok(format!(
        "{written}\n{}\nThen add {} to the clients' connection strings.\n",
        steps.text(),
        server.client_address()
    ))
}

/// Adds the steps that give running servers their new files.
fn replace_certificates(steps: &mut OperatorSteps, inventory: &Inventory, ids: &[i64], root: &str, files: &[&str]) {
    steps.replace(inventory, ids, root, files);
    if !ids.is_empty() {
        let title = "Servers load their files within about a second, without a restart. Check that they have:";
        steps.add(title, vec![format!("zkd cert check --dir {}", quoted(root))]);
    }
}

fn reinstall(mut ensemble: EnsembleDirectory, name: &str, dry_run: bool) -> anyhow::Result<Outcome> {
    let (ids, _) = select(&ensemble.inventory, &[name.to_owned()])?;
    let [id] = *ids else { bail!("{name:?} matches {} servers; use a server's ID", ids.len()) };
    let root = ensemble.root.clone();
    ensemble.follow_ensemble();
    ensemble.mark_founded();
    let inventory = &ensemble.inventory;
    report_missing_members(inventory, &root);
    let server = inventory.servers_with(&ids).next().context("the server is missing")?;
    ensure!(
        !has_doubtful_id(inventory, server),
        "nothing was written: the ensemble has no server {id} at {}; `zkd member list` shows its members",
        server.peer_address()
    );
    let next = if inventory.is_member(server) {
        "It gets its data from the leader".to_owned()
    } else {
        format!("It is not a member; to make it one, run `{}`", server.join_command(inventory.member(id).as_ref()))
    };
    ensemble.complete_servers(&ids)?;
    Holders::server(id).commit(ensemble, dry_run, |inventory| {
        let mut steps = OperatorSteps::default();
        steps.install(inventory, &ids, &root);
        Ok(format!("Wrote the files of server {id}, with a new certificate.\n{}\n{next}.\n", steps.text()))
    })
}

fn renew(mut ensemble: EnsembleDirectory, args: &CertRenewArgs) -> anyhow::Result<Outcome> {
    // Only the ensemble knows which servers "all" are.
    if args.names.is_empty() {
        ensemble.follow_ensemble();
    }
    let (ids, clients) = select(&ensemble.inventory, &args.names)?;
    let (root, old_ca_expiry) = (ensemble.root.clone(), ensemble.ca_expiry());
    ensemble.inventory.add_alt_names(&args.alt_names, &ids)?;
    if args.ca {
        ensemble.extend_authorities(args.ca_valid_for.unwrap_or_else(|| default_ca_lifetime(ensemble.valid_for)))?;
    }
    ensemble.certify_servers(&ids)?;
    if !clients.is_empty() {
        ensemble.await_next_second();
    }
    ensemble.certify_clients(&clients)?;
    let ca_expiry = ensemble.ca_expiry();
    let holders = Holders { ids, clients };
    holders.commit(ensemble, args.change.dry_run, |inventory| {
        report_missing_members(inventory, &root);
        Ok(describe_renewal(inventory, &root, &holders, ca_expiry, args.ca.then_some(old_ca_expiry)))
    })
}

/// Says which files are new, and where they go. `old_ca_expiry` is set if the CAs were extended.
fn describe_renewal(
    inventory: &Inventory,
    root: &str,
    Holders { ids, clients }: &Holders,
    ca_expiry: i64,
    old_ca_expiry: Option<i64>,
) -> String {
    let clients: Vec<_> = inventory.clients.iter().filter(|client| clients.contains(&client.name)).collect();
    let of_servers = inventory.servers_with(ids).map(|server| (server.directory.clone(), &server.certificate));
    let renewed: Vec<_> = of_servers.chain(clients.iter().map(|one| (one.directory(), &one.certificate))).collect();
    let mut text = format!(
        "Renewed in {root}: {}.\nThe new certificates expire on {}.\n",
        renewed.iter().map(|(directory, _)| &**directory).collect::<Vec<_>>().join(", "),
        show_expiry(renewed.iter().map(|(_, certificate)| certificate.expires).min().unwrap_or(ca_expiry))
    );
    let (mut server_files, mut client_files) = (vec![SERVER_PEM], vec![CLIENT_PEM]);
    if let Some(old_ca_expiry) = old_ca_expiry {
        server_files.extend([CA_PEM, CLIENT_CAS_PEM]);
        client_files.push(CA_PEM);
        let (new, old) = (show_expiry(ca_expiry), show_expiry(old_ca_expiry));
        text += &format!("The CAs expire on {new}. Replace all old copies of {CA_PEM}, which end on {old}.\n");
    }
    let mut steps = OperatorSteps::default();
    replace_certificates(&mut steps, inventory, ids, root, &server_files);
    let copies = clients.iter().flat_map(|client| {
        let written = join(root, &client.directory());
        let place = if client.install_dir == written { String::new() } else { format!(", in {}", client.install_dir) };
        client_files.iter().map(move |file| join(&written, file) + &place)
    });
    let title = "Replace any copies of these files. A running client may need a restart to read them:";
    steps.add(title, copies.collect());
    text + &steps.text()
}

fn forget(mut ensemble: EnsembleDirectory, name: &str, dry_run: bool) -> anyhow::Result<Outcome> {
    let arguments = [name.to_owned()];
    let words = holder_names(&arguments)?;
    if !words.iter().any(|word| is_known(&ensemble.inventory, word)) {
        let message = format!("Nothing to change: there is no server or client {name:?}; `zkd cert list` shows them.");
        return Ok(Holders::default().unchanged(&ensemble.inventory, &ensemble.root, message));
    }
    let (ids, clients) = select(&ensemble.inventory, &arguments)?;
    let Inventory { servers, clients: all_clients, running, .. } = &mut ensemble.inventory;
    // The operator says that this server is gone. A member that merely has its ID is not.
    if let Some(running) = running
        && let Some(server) = servers.iter().find(|server| ids.contains(&server.id))
        && let Some(id) = running.id_of(server)
    {
        running.entries.retain(|entry| !entry.starts_with(&format!("server.{id}=")));
    }
    let mut gone: Vec<_> = servers
        .extract_if(.., |server| ids.contains(&server.id))
        .map(|server| (server.directory, server.certificate))
        .collect();
    let gone_clients = all_clients.extract_if(.., |client| clients.contains(&client.name));
    gone.extend(gone_clients.map(|client| (client.directory(), client.certificate)));
    let [(directory, certificate)] = &*gone else {
        bail!("{name:?} matches {} certificates; use a server's ID, or {CLIENTS_DIRECTORY}/NAME", gone.len())
    };
    ensure!(!servers.is_empty(), "{name:?} is the last server");
    let directory = join(&ensemble.root, directory);
    if !ids.is_empty() {
        ensemble.update_clients();
    }
    let message = format!(
        "{directory} is no longer renewed or checked, and you can remove it. Its certificate stays valid until {}.\n",
        show_expiry(certificate.expires)
    );
    Holders::default().commit(ensemble, dry_run, |_| Ok(message))
}

fn holder_names(arguments: &[String]) -> anyhow::Result<Vec<&str>> {
    let words: Vec<_> = names::words(arguments).map(|word| word.trim_end_matches('/')).collect();
    ensure!(words.is_empty() == arguments.is_empty(), "a name is empty");
    Ok(words)
}

fn is_known(inventory: &Inventory, name: &str) -> bool {
    inventory.servers.iter().any(|server| server.is_called(name))
        || inventory.clients.iter().any(|client| client.is_called(name))
}

/// The IDs of the servers and the names of the clients that the user means; all current ones if there are no arguments.
fn select(inventory: &Inventory, arguments: &[String]) -> anyhow::Result<(Vec<i64>, Vec<String>)> {
    let words = holder_names(arguments)?;
    for word in &words {
        ensure!(is_known(inventory, word), "there is no server or client {word:?}; `zkd cert list` shows them");
    }
    let is_meant = |is_called: &dyn Fn(&str) -> bool| words.is_empty() || words.iter().any(|word| is_called(word));
    let is_current = |id| !words.is_empty() || inventory.current_servers().any(|server| server.id == id);
    let servers =
        inventory.servers.iter().filter(|server| is_current(server.id) && is_meant(&|word| server.is_called(word)));
    let clients = inventory
        .clients
        .iter()
        .filter(|client| !(words.is_empty() && client.revoked) && is_meant(&|word| client.is_called(word)));
    Ok((servers.map(|server| server.id).collect(), clients.map(|client| client.name.clone()).collect()))
}
