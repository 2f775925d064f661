//! The command line: the server by default, tools as subcommands. This module only parses and dispatches.

mod manual;
#[cfg(test)]
mod reference;
mod serve;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::apache::{container, migrate, script, script_names, shell};
use crate::server::hidden_settings;
use crate::terminal::{INVOCATION_ERROR, exit_code};
use crate::tools::{backup, bench, log, probe, recover, restore, snapshot, status, top, transfer};

/// A coordination server compatible with Apache ZooKeeper.
#[derive(Debug, Parser)]
#[command(
    name = "zkd",
    version,
    max_term_width = 100,
    args_conflicts_with_subcommands = true,
    after_help = "Exit codes of the server: 0 it was asked to stop; 1 it has failed, for example because the data are damaged or \
                  the client port is in use; 2 the command line or the configuration is invalid; 3 the data directories \
                  cannot be used; 4 the port of the admin server cannot be opened; 10 the first snapshot cannot be written; \
                  14 the election port cannot be opened."
)]
struct Cli {
    #[command(subcommand)]
    tool: Option<Tool>,
    #[command(flatten)]
    serve: serve::ServeArgs,
}

#[derive(Debug, Subcommand)]
enum Tool {
    /// Show all members of an ensemble, and say how it stands.
    Status(status::StatusArgs),
    /// Show the clients, paths and znodes that cost a server most, and its slow requests.
    Top(top::TopArgs),
    /// Tell Kubernetes or Docker whether a server lives, or is ready for clients.
    Probe(probe::ProbeArgs),
    /// Run commands on a server, like zkCli.sh.
    Cli(shell::ShellArgs),
    /// Copy a running ensemble into a directory or an S3 bucket, once or continuously.
    Backup(Box<backup::BackupArgs>),
    /// Write the database of an earlier moment into the data directories of servers that do not run.
    Restore(restore::RestoreArgs),
    /// Continue with the newest surviving data when a majority of an ensemble's disks is lost for good.
    Recover(recover::RecoverArgs),
    /// Write a znode and everything below it to a file that people can read and edit.
    Export(Box<transfer::ExportArgs>),
    /// Write the znodes of an exported file into a running server.
    Import(Box<transfer::ImportArgs>),
    /// Show who changed what, when, and from which session, without a server.
    Log(log::LogArgs),
    /// Show what takes the space in a database, now or at an earlier moment, without a server.
    Snapshot(snapshot::SnapshotArgs),
    /// Start, stop or query a server on this machine, like zkServer.sh.
    Server(ServerArgs),
    /// Write zoo.cfg and myid from environment variables, then run a command, like the entry point of Apache's image.
    Container(container::ContainerArgs),
    /// Prepare a migration from Apache ZooKeeper.
    Migrate(migrate::MigrateArgs),
    /// Measure throughput, latency and resource use of any ZooKeeper server.
    Bench(Box<bench::BenchArgs>),
    /// Write man pages and shell completions into a directory.
    #[command(hide = true)]
    Manual(manual::ManualArgs),
}

#[derive(Debug, clap::Args)]
struct ServerArgs {
    /// [--config DIR] start|start-foreground|stop|version|restart|status|print-cmd [CFG], like the arguments of zkServer.sh.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ACTION")]
    words: Vec<String>,
}

/// Runs the command line. Under the name of one of Apache's scripts, the binary does what that script does.
#[must_use]
pub fn main() -> ExitCode {
    hidden_settings::hide_secrets_of_command_line();
    if let Some(code) = script_names::run_as_called() {
        return code;
    }
    match Cli::try_parse() {
        Ok(Cli { tool: Some(tool), .. }) => run_tool(tool),
        Ok(Cli { tool: None, serve }) => serve::run(&serve),
        Err(error) => {
            let help = !error.use_stderr();
            let _closed = error.print();
            ExitCode::from(if help { 0 } else { INVOCATION_ERROR })
        }
    }
}

fn run_tool(tool: Tool) -> ExitCode {
    match tool {
        Tool::Status(args) => status::run(&args),
        Tool::Top(args) => exit_code(top::run(&args)),
        Tool::Probe(args) => exit_code(probe::run(&args)),
        Tool::Cli(args) => shell::run(&args.words),
        Tool::Backup(args) => exit_code(backup::run(&args)),
        Tool::Restore(args) => exit_code(restore::run(&args)),
        Tool::Recover(args) => exit_code(recover::run(&args)),
        Tool::Export(args) => exit_code(transfer::export(&args)),
        Tool::Import(args) => exit_code(transfer::import(&args)),
        Tool::Log(args) => exit_code(log::run(&args)),
        Tool::Snapshot(args) => exit_code(snapshot::run(&args)),
        Tool::Server(args) => {
            let called = script_names::called().unwrap_or_default();
            script::server::run(&called, "zkd server", args.words)
        }
        Tool::Container(args) => container::run(&args.command),
        Tool::Migrate(args) => migrate::run(&args),
        Tool::Bench(args) => exit_code(bench::run(&args).map(|()| ExitCode::SUCCESS)),
        Tool::Manual(args) => exit_code(manual::run(&args).map(|()| ExitCode::SUCCESS)),
    }
}
