//! The command line: the server by default, tools as subcommands. This module only parses and dispatches.

mod backup_location;
mod completion;
#[cfg(test)]
mod contract_tests;
mod help;
mod manual;
#[cfg(test)]
mod reference;
mod serve;
mod unknown_command;

use std::io;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use unknown_command::TypedWord;
use zkd_io::terminal::{INVOCATION_ERROR, exit_code, print_error_line, unless_output_is_lost};
use zkd_server::hidden_settings;
use zkd_tools::apache::{container, script, script_names, shell};
use zkd_tools::common::contract::{conclude, print_json_error, wants_json};
use zkd_tools::transfer::znodes::{get, ls, put, rm};
use zkd_tools::{
    access, app, backup, bench, cert, config, console, init, leader, log, member, migrate, probe, rebalance, recover,
    reload, restore, session, snapshot, status, top, trace, transfer,
};

/// zkd's release, and the commit that it was built from. Only this crate knows the commit, so a new one compiles no other.
const RELEASE: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("ZKD_BUILT_FROM"), ")");

/// A coordination server compatible with Apache ZooKeeper.
#[derive(Debug, Parser)]
#[command(
    name = "zkd",
    version = RELEASE,
    max_term_width = help::WIDTH_MAX,
    args_conflicts_with_subcommands = true,
    after_help = "\
        Exit status of the server:\n  \
        0   It was asked to stop.\n  \
        1   It failed, for example because the data is damaged or the client port is in use.\n  \
        2   The command line or the configuration is invalid.\n  \
        3   The data directories cannot be used.\n  \
        4   The admin server's port cannot be opened.\n  \
        10  The first snapshot cannot be written.\n  \
        14  The election port cannot be opened.\n  \
        16  A data directory was moved, unmounted or mounted over, or the log was overwritten."
)]
struct Cli {
    #[command(subcommand)]
    tool: Option<Tool>,
    #[command(flatten)]
    serve: serve::ServeArgs,
}

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "there is one value in a process")]
enum Tool {
    /// Write the configuration and the certificates of a new ensemble with TLS.
    Init(init::InitArgs),
    /// Issue, renew, revoke and check the certificates of an ensemble that `zkd init` has set up.
    Cert(cert::CertArgs),
    /// Give applications subtrees of their own, list them, and lock them out.
    App(app::AppArgs),
    /// Show whether access without authentication is possible, and list the operators, applications, revocations and connected certificates.
    Access(access::AccessArgs),
    /// Show the ensemble's members and health.
    Status(status::StatusArgs),
    /// Print a link that logs you in to the web console.
    Console(console::ConsoleArgs),
    /// Show the ensemble's busiest clients and paths, largest znodes and slow requests.
    Top(top::TopArgs),
    /// Stream reads, writes and watch events below a path.
    Trace(trace::TraceArgs),
    /// List, inspect and close client sessions, and find the holder of a lock.
    Session(session::SessionArgs),
    /// List, add, remove, replace and drain members.
    Member(member::MemberArgs),
    /// Move the leadership to another member.
    Leader(leader::LeaderArgs),
    /// Even out the clients among the members, gradually.
    Rebalance(rebalance::RebalanceArgs),
    /// List and change the settings that all members share.
    Config(config::SettingsArgs),
    /// Apply changed settings without a restart.
    Reload(reload::ReloadArgs),
    /// Run a liveness or readiness probe, for Kubernetes or Docker.
    Probe(probe::ProbeArgs),
    /// Print the data of a znode.
    Get(get::GetArgs),
    /// Create a znode, or replace its data.
    Put(put::PutArgs),
    /// List the children of a znode, or its whole subtree.
    Ls(ls::LsArgs),
    /// Delete a znode, or its whole subtree.
    Rm(rm::RmArgs),
    /// Run commands on a server, like zkCli.sh.
    Cli(shell::ShellArgs),
    /// Back up a running ensemble to a directory or an S3 bucket, once or continuously.
    Backup(Box<backup::BackupArgs>),
    /// Restore the data directories of stopped servers, optionally to a point in time.
    Restore(restore::RestoreArgs),
    /// Recover from the newest surviving data after permanently losing a majority of the disks.
    Recover(recover::RecoverArgs),
    /// Export a subtree as JSON Lines that you can read and edit.
    Export(Box<transfer::ExportArgs>),
    /// Import an exported subtree into a running ensemble.
    Import(Box<transfer::ImportArgs>),
    /// Inspect the transaction log offline: what changed, when, and in which session.
    Log(log::LogArgs),
    /// Inspect a database offline: what uses the space, now or at a point in time.
    Snapshot(snapshot::SnapshotArgs),
    /// Start, stop or query a server on this machine, like zkServer.sh.
    Server(ServerArgs),
    /// Generate zoo.cfg and myid from environment variables and run a command, like the entry point of Apache's image.
    Container(container::ContainerArgs),
    /// Prepare a migration from Apache ZooKeeper.
    Migrate(migrate::MigrateArgs),
    /// Measure throughput, latency and resource use of any ZooKeeper server.
    Bench(Box<bench::BenchArgs>),
    /// Print the script that lets a shell complete zkd's commands.
    Completion(completion::CompletionArgs),
    /// Write man pages and shell completions into a directory.
    #[command(hide = true)]
    Manual(manual::ManualArgs),
}

#[derive(Debug, clap::Args)]
struct ServerArgs {
    /// The arguments of zkServer.sh: `[--config DIR] ACTION [CFG]`. ACTION is start, start-foreground, stop, version, restart,
    /// status or print-cmd.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ACTION")]
    words: Vec<String>,
}

/// Runs the command line. When invoked under the name of one of Apache's scripts, the binary behaves like that script.
pub(crate) fn main() -> ExitCode {
    zkd_io::memory::address_space::divide_address_space();
    hidden_settings::hide_secrets_of_command_line();
    if let Some(code) = script_names::run_as_called() {
        return unless_output_is_lost(code);
    }
    let mut zkd = help::with_layout(Cli::command());
    let matches = zkd.try_get_matches_from_mut(hidden_settings::command_line());
    let prints_json = matches.as_ref().map_or_else(|_| asks_for_json(), prints_json);
    let parsed = matches.and_then(|matches| Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut zkd)));
    let refuse = |text: &str| {
        if prints_json {
            print_json_error(text);
        }
        ExitCode::from(INVOCATION_ERROR)
    };
    if let Some(text) = explain_unknown_command(&parsed) {
        print_error_line(format!("zkd: {text}"));
        return refuse(&text);
    }
    match parsed {
        Ok(Cli { tool: Some(tool), .. }) => conclude(run_tool(tool), prints_json),
        Ok(Cli { tool: None, serve }) => serve::run(&serve),
        Err(help) if !help.use_stderr() => match help.print() {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => exit_code(Err(error.into())),
            Ok(()) | Err(_) => ExitCode::SUCCESS,
        },
        Err(error) => {
            let _closed = error.print();
            // The usage follows after an empty line.
            refuse(error.to_string().trim_start_matches("error: ").split("\n\n").next().unwrap_or_default())
        }
    }
}

/// Whether the command prints JSON to standard output. An export has its data there, and its JSON on standard error.
fn prints_json(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some(("export", _)) => false,
        Some((_, below)) => prints_json(below),
        None => matches!(matches.try_get_one("json"), Ok(Some(has_option)) if wants_json(*has_option).unwrap_or(false)),
    }
}

/// The same for a command line that cannot be parsed.
fn asks_for_json() -> bool {
    let words: Vec<_> = hidden_settings::command_line().skip(1).collect();
    let has_option = words.iter().any(|word| word == "--json");
    let is_command = |word: &str| word != "export" && Tool::has_subcommand(word);
    words.first().and_then(|first| first.to_str()).is_some_and(is_command) && wants_json(has_option).unwrap_or(false)
}

/// The error message if the command line has a word that is neither a command nor an argument for a server or a backup.
fn explain_unknown_command(parsed: &Result<Cli, clap::Error>) -> Option<String> {
    let words: Vec<_> =
        hidden_settings::command_line().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let (first, rest) = words.split_first()?;
    if let Some(text) = parsed.as_ref().err().and_then(unknown_command::explain_option) {
        return Some(text);
    }
    let wants_help = parsed.as_ref().is_err_and(|error| !error.use_stderr());
    if first == "backup" && !wants_help {
        return backup_location::explain(rest);
    }
    let typed = match parsed {
        Ok(Cli { tool: Some(_), .. }) => return None,
        Ok(Cli { tool: None, serve }) => {
            let word = serve.positional.first()?;
            let arguments = if word == first { rest } else { &[] };
            TypedWord { word, arguments, may_be_file: serve.positional.len() == 1 }
        }
        Err(_) if first == "help" || Tool::has_subcommand(first) => return None,
        // `zkd --server zk1 status` fails at an option that only the command has.
        Err(error)
            if error.kind() == ErrorKind::UnknownArgument
                && first.starts_with("--")
                && let Some(word) = rest.iter().find(|word| Tool::has_subcommand(word)) =>
        {
            TypedWord { word, arguments: &[], may_be_file: true }
        }
        // `zkd create -e /a` fails at an option that the command which was meant does have.
        Err(_) => TypedWord { word: first, arguments: rest, may_be_file: true },
    };
    unknown_command::explain(&typed)
}

fn run_tool(tool: Tool) -> ExitCode {
    match tool {
        Tool::Init(args) => exit_code(init::run(&args)),
        Tool::Cert(args) => exit_code(cert::run(&args)),
        Tool::App(args) => exit_code(app::run(&args)),
        Tool::Access(args) => exit_code(access::run(&args)),
        Tool::Config(args) => exit_code(config::run(&args)),
        Tool::Status(args) => status::run(&args),
        Tool::Console(args) => exit_code(console::run(&args)),
        Tool::Top(args) => exit_code(top::run(&args)),
        Tool::Trace(args) => exit_code(trace::run(&args)),
        Tool::Session(args) => exit_code(session::run(&args)),
        Tool::Member(args) => exit_code(member::run(&args)),
        Tool::Leader(args) => exit_code(leader::run(&args)),
        Tool::Rebalance(args) => exit_code(rebalance::run(&args)),
        Tool::Reload(args) => exit_code(reload::run(&args)),
        Tool::Probe(args) => exit_code(probe::run(&args)),
        Tool::Get(args) => exit_code(get::run(&args)),
        Tool::Put(args) => exit_code(put::run(&args)),
        Tool::Ls(args) => exit_code(ls::run(&args)),
        Tool::Rm(args) => exit_code(rm::run(&args)),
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
        Tool::Completion(args) => completion::run(&args),
        Tool::Manual(args) => exit_code(manual::run(&args).map(|()| ExitCode::SUCCESS)),
    }
}
