//! `zkd app`: confines applications to their subtrees.

mod list;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use zkd_client::admin_api::{AddApp, ListApps, ListMembers, ListedApp, RemoveApp};
use zkd_core::config::{AppMode, AppRule, ValueContext};

use super::cert::{describe_last_client, new_client};
use crate::common::connect_args::ConnectArgs;
use crate::common::contract::Outcome;
use crate::common::deployment::directory::{DEFAULT_DIRECTORY, EnsembleDirectory, connect_as_operator};
use crate::common::remote::{any_member, value_context};
use crate::common::values;

#[derive(Debug, Args)]
pub struct AppArgs {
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
    /// Run it again to change an application: what you do not name stays, and 0 removes a limit.
    #[command(after_help = "Examples:\n  \
        zkd app add kafka --path /kafka\n  \
        zkd app add reports --path /reports --read-path /kafka/brokers --max-bytes 100M\n  \
        zkd app add hbase --path /hbase --identity sasl:hbase --report\n  \
        zkd app add hbase --enforce")]
    Add(AppAddArgs),
    /// Show each application's sessions, data and requests against its limits.
    List {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Show one application: its identity, paths, limits and mode.
    Show {
        /// The application's name.
        name: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Lock an application out, and close its sessions. Its znodes stay.
    Remove {
        /// The application's name.
        name: String,
        /// Proceed even if a member is down, or this locks out a member's own certificate.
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
    /// A subtree that is reserved for it; may be repeated. Name all of them.
    #[arg(long = "path", value_name = "PATH", value_parser = values::path)]
    paths: Vec<String>,
    /// A subtree that it may read; may be repeated. Name all of them.
    #[arg(long = "read-path", value_name = "PATH", value_parser = values::path)]
    read_paths: Vec<String>,
    /// Take away all subtrees that it may read.
    #[arg(long, conflicts_with = "read_paths")]
    no_read_paths: bool,
    /// Use this identity instead of a certificate from the directory: sasl:USER, digest:USER:HASH or x509:SUBJECT.
    ///
    /// After x509:, you can paste the subject from keytool or openssl.
    #[arg(long, value_name = "SCHEME:ID")]
    identity: Option<String>,
    /// Where the certificate will be on the application's host. The default is where it is written.
    #[arg(long, value_name = "DIR", conflicts_with = "identity")]
    install_dir: Option<PathBuf>,
    /// The quota of each reserved subtree, in znodes.
    #[arg(long, value_name = "COUNT")]
    max_znodes: Option<u64>,
    /// The quota of each reserved subtree, in bytes of data, such as 100M.
    #[arg(long, value_name = "SIZE", value_parser = values::quota_size)]
    max_bytes: Option<u64>,
    /// Delay its requests above this many a second on one member.
    #[arg(long, value_name = "COUNT")]
    rate: Option<u64>,
    /// Only log and count what the rule, the quota and the rate would refuse or delay.
    #[arg(long)]
    report: bool,
    /// End --report. Repeating the first command without --report does that too.
    #[arg(long, conflicts_with = "report")]
    enforce: bool,
    /// Proceed even if a member is down, another application has the same subtree or identity, a quota is below the usage, or this ends a lock-out or changes the identity.
    #[arg(long)]
    force: bool,
    /// Only check the change.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub fn run(args: &AppArgs) -> anyhow::Result<ExitCode> {
    match &args.command {
        AppCommand::Add(new) => add(&args.dir, new),
        AppCommand::List { connect } => list::run(&connect_as_operator(&args.dir, connect)?),
        AppCommand::Show { name, connect } => list::show(&connect_as_operator(&args.dir, connect)?, name.trim()),
        AppCommand::Remove { name, force, dry_run, connect } => {
            let remote = connect_as_operator(&args.dir, connect)?;
            let request = RemoveApp { name: name.trim().to_owned(), force: *force, dry_run: *dry_run };
            remote.report(remote.change_settings(any_member(&remote.overview()?, None)?, &request)?)
        }
    }
}

fn add(directory: &Path, args: &AppAddArgs) -> anyhow::Result<ExitCode> {
    let &AppAddArgs { max_znodes, max_bytes, rate, force, dry_run, .. } = args;
    let remote = connect_as_operator(directory, &args.connect)?;
    let overview = remote.overview()?;
    ensure!(
        remote.chroot(&overview).is_none(),
        "an application's paths are absolute; name the servers without a chroot"
    );
    let member = any_member(&overview, None)?;
    let old = remote.act(member, &ListApps {})?.0.applications.into_iter().find(|app| app.name == args.name.trim());
    let (identity, unwritten) = match (&args.identity, &old) {
        (Some(identity), _) => (identity.trim().to_owned(), None),
        // An earlier run may have ended before it wrote the certificate.
        (None, Some(old)) => certify(directory, args)
            .ok()
            .filter(|(own, _)| *own == old.identity)
            .unwrap_or_else(|| (old.identity.clone(), None)),
        (None, None) => certify(directory, args).context("cannot provide a certificate, and there is no --identity")?,
    };
    let new = new_rule(args, &identity, old.as_ref(), value_context(member))?;
    let (scheme, rule) = (&*new.scheme, new.to_string());
    let request = AddApp { name: args.name.trim().to_owned(), rule, max_znodes, max_bytes, rate, force, dry_run };
    let (result, mut json) = remote.act(member, &request)?;

    let changed = result.changed || unwritten.is_some();

    // With a chroot, it could not reach its other paths.
    let chroot = if let ([only], []) = (&*new.paths, &*new.read_paths) { &**only } else { "" };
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
    remote.report(Outcome::of_response(changed, &json))
}

/// The rule of `old`, with what the command line names.
fn new_rule(
    args: &AppAddArgs,
    identity: &str,
    old: Option<&ListedApp>,
    context: ValueContext,
) -> anyhow::Result<AppRule> {
    let (scheme, id) = identity.split_once(':').unwrap_or_default();
    let scheme = scheme.trim().to_ascii_lowercase();
    ensure!(
        ["x509", "sasl", "digest"].contains(&&*scheme),
        "--identity begins with x509:, sasl: or digest:, as in x509:CN=kafka"
    );
    let before = old.cloned().unwrap_or_default();
    let old_paths: Vec<_> = before.subtrees.iter().map(|subtree| subtree.path.clone()).collect();
    let paths = if args.paths.is_empty() { &old_paths } else { &args.paths }.clone();
    let read_paths =
        if args.read_paths.is_empty() && !args.no_read_paths { &before.read_paths } else { &args.read_paths }.clone();
    ensure!(!paths.is_empty() || !read_paths.is_empty(), "an application needs --path or --read-path");
    ensure!(!paths.is_empty() || args.max_znodes.or(args.max_bytes).is_none(), "a quota needs --path");
    let mut rule = AppRule { scheme, id: id.to_owned(), paths, read_paths, mode: AppMode::Enforce };
    if args.identity.is_some() || old.is_none() {
        let normal = values::setting(&format!("appRule.{}", args.name.trim()), &rule.to_string(), context)?;
        let (_, id) = normal.split_once(" for ").and_then(|(_, identity)| identity.split_once(':')).unwrap_or_default();
        id.clone_into(&mut rule.id);
    }
    let stays = |named: Option<u64>, old: Option<u64>| named.is_none_or(|named| named == old.unwrap_or(0));
    let is_repeated = (&args.paths, &args.read_paths) == (&old_paths, &before.read_paths)
        && rule.user() == before.identity
        && stays(args.rate, before.max_rate)
        && before
            .subtrees
            .iter()
            .all(|old| stays(args.max_znodes, old.max_znodes) && stays(args.max_bytes, old.max_bytes));
    rule.mode = match AppMode::named(&before.mode) {
        _ if args.report => AppMode::Report,
        _ if args.enforce || is_repeated => AppMode::Enforce,
        // The server admits it again only with --force.
        Some(AppMode::Removed) => AppMode::Enforce,
        mode => mode.unwrap_or_default(),
    };
    Ok(rule)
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
