//! `zkd backup`: copies a running ensemble into a directory or a bucket, once or continuously.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod beside;
mod compare;
mod copier;
mod discovery;
mod dry_run;
mod follow;
mod housekeeping;
pub(super) mod key_args;
mod list;
mod member_watch;
mod notifier;
mod origin;
mod retention;
mod servers;
pub mod store;
mod verify;

use std::env;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use rustix::process::setpriority_process;
use zkd_client::admin_api::http_client::Credentials;
use zkd_io::terminal::interrupt::Interrupt;
use zkd_server::logging;
use zkd_server::process::keep_files_private;

use self::beside::{WriterTurn, open_or_wait};
use self::copier::Copier;
use self::discovery::NoAdminServer;
use self::follow::BackupSummary;
use self::housekeeping::Housekeeping;
use self::key_args::RecipientArgs;
use self::list::ListArgs;
use self::notifier::BackupNotifier;
use self::retention::RetentionConfig;
use self::servers::Servers;
use self::verify::VerifyArgs;
use crate::backup::store::{BackupWriter, Checksums, Location};
use crate::common::connect_args::ConnectArgs;
use crate::common::contract::{Format, Outcome};
use crate::common::values::duration;

/// A login for backups only. It takes precedence over the variables that all commands read.
const AUTH_VARIABLE: &str = "ZKD_BACKUP_AUTH";
/// The process's niceness: compression must not slow down a server on the same machine.
const NICENESS: i32 = 10;
/// `--snapshot-every` of a continuous backup.
const SNAPSHOT_EVERY_DEFAULT: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "\
    The backup is read from the admin server of the named member, by default localhost:8080. If that one fails, the other \
    members take over.\n\n\
    It needs operator rights, which root and the server's user have on its host. Without a login, the caller's address or \
    certificate identifies it to other members (--auth ip). \
    The variable ZKD_BACKUP_AUTH takes precedence over ZKD_AUTH.\n\n\
    A location belongs to one ensemble. Servers that neither continue its backups nor were restored from them are refused. If \
    another zkd backup is writing to the same directory, a single run waits until that one has copied everything up to now.\n\n\
    Examples:\n  \
    zkd backup /backups --server zk1:2181 --auth-file super.txt\n  \
    zkd backup /backups --recipients-file /etc/zookeeper/backup-keys.txt\n  \
    zkd backup s3://backups/zk --server /etc/zookeeper/zoo.cfg --continuous --keep-for 30d"
)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// The backup location: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    ///
    /// Credentials come from the usual AWS_*, GOOGLE_* or AZURE_* environment variables, from a profile in ~/.aws, or from the
    /// role of the pod or machine.
    #[arg(value_name = "LOCATION", required = true)]
    location: Option<String>,
    /// Run until stopped by a signal: copy the transaction log as it grows, and take snapshots periodically.
    #[arg(long)]
    continuous: bool,
    /// Start a new backup with a snapshot if the last snapshot is older than this. [default: 24h with --continuous, otherwise
    /// always]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    snapshot_every: Option<Duration>,
    /// With --continuous, how long to collect transactions before writing them to the backup.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "3s")]
    log_every: Duration,
    /// Accept servers that are not known to be the ensemble of this location, for example after its data was erased on purpose, or
    /// begin anew in a location that was emptied.
    ///
    /// The existing backups are kept, and --keep and --keep-for do not remove them. Use this option once, and not in a schedule.
    #[arg(long)]
    new_ensemble: bool,
    /// Only check that a server accepts the login, and that the location can be read.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    keep: RetentionConfig,
    #[command(flatten)]
    recipients: RecipientArgs,
    #[command(flatten)]
    log: logging::LoggingArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups in a location, and the gaps between them.
    List(ListArgs),
    /// Check that the backups can be restored, and that they are recent.
    Verify(VerifyArgs),
}

pub fn run(args: &BackupArgs) -> anyhow::Result<ExitCode> {
    keep_files_private();
    match &args.command {
        Some(BackupCommand::List(args)) => list::list(args),
        Some(BackupCommand::Verify(args)) => verify::verify(args),
        None => copy(args),
    }
}

fn copy(args: &BackupArgs) -> anyhow::Result<ExitCode> {
    let location = args.location.as_deref().context("specify the backup location")?;
    logging::start(&args.log);
    let recipients = args.recipients.read()?;
    let interrupt = Interrupt::listen()?;
    let mut remote = args.connect.open_for_admin_port()?;
    if let Some(text) = env::var(AUTH_VARIABLE).ok().filter(|text| !text.trim().is_empty())
        && !args.connect.has_login_option()
    {
        let expected = || format!("{AUTH_VARIABLE} does not have the form SCHEME:DATA, such as digest:bob:secret");
        remote.connector.login = Some(Credentials::parse(text.trim()).with_context(expected)?);
    }
    let format = if remote.json { Format::JsonLine } else { Format::Text };
    if args.dry_run {
        let mut servers = Servers::new(remote, interrupt);
        servers.discover()?;
        return dry_run::check(&servers, location)?.print(format);
    }
    let notifier = BackupNotifier::start(remote.connector.clone(), args.continuous.then_some(args.log_every))?;
    let mut servers = Servers::new(remote, interrupt.clone());
    if let Err(error) = servers.discover() {
        // A continuous backup may start before its servers do.
        let is_unreachable = matches!(error.downcast_ref(), Some(NoAdminServer::Unreachable(_)));
        if !(args.continuous && is_unreachable) {
            return Err(error);
        }
    }
    // Not before the first contact, which initialises TLS: on a busy host, the servers would end those handshakes as too slow.
    // All threads that begin after this inherit it.
    if let Err(error) = setpriority_process(None, NICENESS) {
        tracing::debug!(%error, "cannot lower the priority of this process");
    }
    // The location is opened only after the writer, which creates a missing directory.
    let housekeeping = || {
        anyhow::Ok(Housekeeping {
            location: Location::open(location)?,
            keep: args.keep.clone(),
            interrupt,
            checksums: Checksums::default(),
        })
    };
    if args.continuous {
        let writer = BackupWriter::open_for(location, recipients.as_ref())?;
        let mut copier = Copier::new(servers, writer, notifier, args.new_ensemble, false);
        let snapshot_every = args.snapshot_every.unwrap_or(SNAPSHOT_EVERY_DEFAULT);
        follow::follow(&mut copier, snapshot_every, args.log_every, housekeeping()?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let summary = match open_or_wait(location, recipients.as_ref(), &servers)? {
        WriterTurn::Own(writer) => {
            let mut copier = Copier::new(servers, *writer, notifier, args.new_ensemble, true);
            follow::copy_once(&mut copier, args.snapshot_every, &mut housekeeping()?)?
        }
        WriterTurn::Done(backup) => {
            if let Some(damage) = housekeeping()?.find_damage(&backup)? {
                bail!("{damage}; restart the zkd backup that writes there, so that it begins a new backup");
            }
            ensure!(!backup.manifest().is_suspect, follow::SUSPECT);
            BackupSummary::of_other_process(&backup)
        }
    };
    // Even without new txns, a run extends the time that the location covers.
    Outcome::new(true, summary.to_string()).with(&summary).print(format)
}
