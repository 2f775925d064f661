//! `zkd app`: confines applications to their subtrees.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};

use super::app_list;
use super::cert::{describe_last_client, new_client};
use super::directory::{DEFAULT_DIRECTORY, EnsembleDirectory, connect_as_operator};
use crate::client::api::{AddApp, ListMembers, RemoveApp};
use crate::config::{AppMode, AppRule};
use crate::tools::connect_args::ConnectArgs;
use crate::tools::remote::{any_member, value_context};
use crate::tools::values;

#[derive(Debug, Args)]
pub(crate) struct AppArgs {
    /// The directory that `zkd init` has written. Without connection options, the command logs in as its superuser.
    #[arg(long, global = true, value_name = "DIR", default_value = DEFAULT_DIRECTORY)]
    dir: PathBuf,
    #[command(subcommand)]
    command: AppCommand,
}

#[derive(Debug, Subcommand)]
enum AppCommand {
    /// Create an application's subtree and certificate, and confine it to that subtree.
    ///
    /// Run it again to change an application. That replaces its identity, paths and mode. Limits stay unless you name them; 0 removes one.
    #[command(after_help = "Examples:\n  \
        zkd app add kafka --path /kafka\n  \
        zkd app add reports --path /reports --read-path /kafka/brokers --max-bytes 100M\n  \
        zkd app add hbase --path /hbase --identity sasl:hbase --report")]
    Add(AppAddArgs),
    /// Show each application's sessions, data and requests against its limits.
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Lock an application out, and close its connections. Its znodes stay.
    Remove {
        /// The application's name.
        name: String,
        /// Proceed even if a member is down.
        #[arg(long)]
        force: bool,
        /// Only check the change.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connect: ConnectArgs,
    },
}

#[derive(Debug, Args)]
struct AppAddArgs {
    /// The application's name, and that of its certificate.
    name: String,
    /// A subtree that is reserved for it; may be repeated.
    #[arg(long = "path", value_name = "PATH", required_unless_present = "read_paths", value_parser = values::path)]
    paths: Vec<String>,
    /// A subtree that it may read; may be repeated.
    #[arg(long = "read-path", value_name = "PATH", value_parser = values::path)]
    read_paths: Vec<String>,
    /// Use this identity instead of a certificate from the directory: sasl:USER, digest:USER:HASH or x509:SUBJECT.
    ///
    /// After x509:, you can paste the subject from keytool or openssl.
    #[arg(long, value_name = "SCHEME:ID")]
    identity: Option<String>,
    /// Where the certificate will be on the application's host. The default is where it is written.
    #[arg(long, value_name = "DIR", conflicts_with = "identity")]
    install_dir: Option<PathBuf>,
    /// The quota of each reserved subtree, in znodes.
    #[arg(long, value_name = "COUNT", requires = "paths")]
    max_znodes: Option<u64>,
    /// The quota of each reserved subtree, in bytes of data, such as 100M.
    #[arg(long, value_name = "SIZE", requires = "paths", value_parser = values::quota_size)]
    max_bytes: Option<u64>,
    /// Delay its requests above this many a second on one member.
    #[arg(long, value_name = "COUNT")]
    rate: Option<u64>,
    /// Only log and count what the rule would refuse.
    #[arg(long)]
    report: bool,
    /// Proceed even if a member is down, another application has the same subtree or identity, or this ends a lock-out or changes the identity.
    #[arg(long)]
    force: bool,
    /// Only check the change.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) fn run(args: &AppArgs) -> anyhow::Result<ExitCode> {
    match &args.command {
        AppCommand::Add(new) => add(&args.dir, new),
        AppCommand::List { connect } => app_list::run(&connect_as_operator(&args.dir, connect)?),
        AppCommand::Remove { name, force, dry_run, connect } => {
            let remote = connect_as_operator(&args.dir, connect)?;
            let request = RemoveApp { name: name.trim().to_owned(), force: *force, dry_run: *dry_run };
            remote.finish(&remote.act(any_member(&remote.overview()?, None)?, &request)?.1)
        }
    }
}

fn add(directory: &Path, args: &AppAddArgs) -> anyhow::Result<ExitCode> {
    let &AppAddArgs { max_znodes, max_bytes, rate, force, dry_run, .. } = args;
    let (identity, unwritten) = match &args.identity {
        Some(identity) => (identity.trim().to_owned(), None),
        None => certify(directory, args).context("cannot provide a certificate, and there is no --identity")?,
    };
    let (scheme, id) = identity.split_once(':').unwrap_or_default();
    let scheme = &*scheme.trim().to_ascii_lowercase();
    ensure!(
        ["x509", "sasl", "digest"].contains(&scheme),
        "--identity begins with x509:, sasl: or digest:, as in x509:CN=kafka"
    );
    let mode = if args.report { AppMode::Report } else { AppMode::Enforce };
    let (paths, read_paths) = (args.paths.clone(), args.read_paths.clone());
    let rule = AppRule { scheme: scheme.to_owned(), id: id.to_owned(), paths, read_paths, mode }.to_string();
    let remote = connect_as_operator(directory, &args.connect)?;
    let overview = remote.overview()?;
    ensure!(
        remote.chroot(&overview).is_none(),
        "an application's paths are absolute; name the servers without a chroot"
    );
    let member = any_member(&overview, None)?;
    let rule = values::setting(&format!("appRule.{}", args.name.trim()), &rule, value_context(member))?;
    let request = AddApp { name: args.name.trim().to_owned(), rule, max_znodes, max_bytes, rate, force, dry_run };
    let (result, mut json) = remote.act(member, &request)?;

    // With a chroot, it could not reach its other paths.
    let chroot = if let ([only], []) = (&*args.paths, &*args.read_paths) { &**only } else { "" };
    // The certificate is written after the rule, so that it is never valid for the whole tree.
    let (servers, files) = if let Some(ensemble) = unwritten.filter(|_| !dry_run) {
        let (root, inventory) = (ensemble.root.clone(), ensemble.commit()?);
        (inventory.connection_string(), describe_last_client(&inventory, &root, chroot)?)
    } else {
        let members = remote.act(member, &ListMembers {}).map(|(list, _)| list.members).unwrap_or_default();
        let addresses = members.into_iter().filter_map(|one| match scheme {
            "x509" => one.secure_client_address.or(one.client_address),
            _ => one.client_address.or(one.secure_client_address),
        });
        (addresses.reduce(|all, one| all + "," + &one).unwrap_or_else(|| member.address.clone()), String::new())
    };
    json["message"] = format!("{}\nConnection string: {servers}{chroot}\n\n{files}", result.message).into();
    json["connection_string"] = (servers + chroot).into();
    remote.finish(&json)
}

/// The identity of the application's certificate. If that is a new one, also the directory that has yet to write it.
fn certify(directory: &Path, args: &AppAddArgs) -> anyhow::Result<(String, Option<EnsembleDirectory>)> {
    let mut ensemble = EnsembleDirectory::open(directory, None)?;
    let new = new_client(&ensemble.root, &args.name, args.install_dir.as_deref())?;
    let known = ensemble.inventory.clients.iter().find(|client| client.name == new.name);
    let identity = format!("x509:{}", ensemble.inventory.client_id(known.unwrap_or(&new)));
    if let Some(client) = known {
        ensure!(!client.super_user, "the client {} is a superuser, whom no rule confines", client.name);
        ensure!(!client.revoked, "the certificate of {0} is revoked; run `zkd cert renew {0}` first", client.name);
        return Ok((identity, None));
    }
    ensemble.add_client(new)?;
    Ok((identity, Some(ensemble)))
}
