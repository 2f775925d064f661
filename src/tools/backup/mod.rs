//! `zkd backup`: copies a running ensemble into a directory or an S3 bucket, once or continuously.

mod copier;
mod follow;
mod list;
mod retention;
mod servers;
pub mod store;

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use rustix::process::setpriority_process;

use self::copier::Copier;
use self::list::{ListArgs, VerifyArgs};
use self::retention::RetentionConfig;
use self::servers::Servers;
use crate::server::logging;
use crate::server::process::keep_files_private;
use crate::terminal::interrupt::Interrupt;
use crate::terminal::print_text;
use crate::tools::backup::store::BackupWriter;
use crate::tools::values::duration;

/// The environment variable for `--auth`.
const AUTH_VARIABLE: &str = "ZKD_BACKUP_AUTH";
/// The default for `--auth`. It is sufficient on the server's own machine, unless the ACL of / forbids it.
const AUTH_DEFAULT: &str = "ip";
/// The process's niceness: compression must not slow down a server on the same machine.
const NICENESS: i32 = 10;
/// `--snapshot-every` of a continuous backup.
const SNAPSHOT_EVERY_DEFAULT: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// The backup location: a directory or s3://BUCKET/PREFIX. S3 credentials come from the usual AWS_* environment variables.
    #[arg(value_name = "LOCATION", required = true)]
    location: Option<String>,
    /// The address of an admin server. Repeat it to fail over to other members.
    #[arg(long = "server", value_name = "HOST:PORT", default_value = "localhost:8080")]
    servers: Vec<String>,
    /// Trust only the certificates in this PEM file, for https:// addresses.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Scheme and credentials of an identity that has all permissions on the root znode. [default: ip]
    ///
    /// Other users can see command lines, so prefer --auth-file or the environment variable ZKD_BACKUP_AUTH.
    #[arg(long, value_name = "SCHEME CREDENTIALS", conflicts_with = "auth_file")]
    auth: Option<String>,
    /// Read the value of --auth from this file.
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// Run until stopped by a signal: copy the transaction log as it grows, and take snapshots periodically.
    #[arg(long)]
    continuous: bool,
    /// Start a new backup with a snapshot if the last snapshot is older than this. [default: 24h with --continuous, otherwise
    /// always]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    snapshot_every: Option<Duration>,
    /// With --continuous, how long to collect transactions before writing them to the backup.
    #[arg(long, value_name = "TIME", value_parser = duration, default_value = "3s")]
    log_every: Duration,
    #[command(flatten)]
    keep: RetentionConfig,
    #[command(flatten)]
    log: logging::LoggingArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups in a location.
    List(ListArgs),
    /// Verify the checksums of backups, and report missing and damaged files.
    Verify(VerifyArgs),
}

pub(crate) fn run(args: &BackupArgs) -> anyhow::Result<ExitCode> {
    keep_files_private();
    match &args.command {
        Some(BackupCommand::List(args)) => list::list(args),
        Some(BackupCommand::Verify(args)) => list::verify(args),
        None => copy(args),
    }
}

fn copy(args: &BackupArgs) -> anyhow::Result<ExitCode> {
    let location = args.location.as_deref().context("specify the backup location")?;
    logging::start(&args.log)?;
    // All threads that begin after this inherit it.
    if let Err(error) = setpriority_process(None, NICENESS) {
        tracing::debug!(%error, "cannot lower the priority of this process");
    }
    let interrupt = Interrupt::listen()?;
    let servers = Servers::new(&args.servers, &args.auth()?, args.ca.as_deref(), interrupt)?;
    let writer = BackupWriter::open(location)?;
    let mut copier = Copier::new(servers, writer, !args.continuous);
    if args.continuous {
        let snapshot_every = args.snapshot_every.unwrap_or(SNAPSHOT_EVERY_DEFAULT);
        follow::follow(&mut copier, snapshot_every, args.log_every, &args.keep);
        return Ok(ExitCode::SUCCESS);
    }
    let summary = follow::copy_once(&mut copier, args.snapshot_every, &args.keep)?;
    print_text(&format!("{summary}\n"));
    Ok(ExitCode::SUCCESS)
}

impl BackupArgs {
    /// The value of the header `Authorization`.
    fn auth(&self) -> anyhow::Result<String> {
        if let Some(auth) = &self.auth {
            return Ok(auth.clone());
        }
        if let Some(file) = &self.auth_file {
            return fs::read_to_string(file).with_context(|| format!("read {}", file.display()));
        }
        Ok(std::env::var(AUTH_VARIABLE).unwrap_or_else(|_| AUTH_DEFAULT.to_owned()))
    }
}
