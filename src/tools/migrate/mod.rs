//! `zkd migrate`: helps to replace Apache ZooKeeper servers.

mod access;
mod accounts;
mod admin_commands;
mod apache_launch;
mod apache_release;
mod apache_service;
mod check;
mod comparison;
mod cron_jobs;
mod data;
mod fix;
mod java_only;
mod live_data;
mod logins;
mod next_steps;
mod ports;
mod processes;
mod report;
mod rollback;
mod service;
mod shared_settings;
mod shell_files;
mod switch;
mod takeover;
mod trial;
mod units;
mod upgrade_steps;
mod zkd_launch;

use std::fmt::Display;
use std::process::ExitCode;

pub use check::{CheckArgs, check, fix};
use clap::{Args, Subcommand};
pub use report::MigrationReport;
use serde::Serialize;
use zkd_io::terminal::safe_text::json_document;
use zkd_io::terminal::{INVOCATION_ERROR, print_text, report_error};

use crate::common::contract::{DRY_RUN, Format, Outcome};

#[derive(Debug, Args)]
pub struct MigrateArgs {
    #[command(subcommand)]
    step: MigrateCommand,
}

#[derive(Debug, Subcommand)]
enum MigrateCommand {
    /// Check whether zkd can replace the Apache server on this host, and print the commands that do it.
    ///
    /// Run it as root while Apache is running. It compares that process with zkd's service, and loads the data. It changes nothing
    /// without --fix. Exits with status 0 if the server is ready, and with status 2 if it is not or the configuration is unreadable.
    Check {
        #[command(flatten)]
        member: CheckArgs,
        /// First give zkd the missing settings, in lines that Apache ignores, and turn lines that only zkd would apply into comments.
        /// Relative paths become absolute, and the admin port keeps its callers. The old file is kept as FILE.before-zkd.
        #[arg(long)]
        fix: bool,
        /// With --fix: only list the changes to the file.
        #[arg(long, requires = "fix")]
        dry_run: bool,
    },
    /// Follow a running ensemble as a temporary observer, and verify every transaction.
    ///
    /// The ensemble needs no change or restart. Exits with status 0 if the trial and the check pass, with 1 if the trial fails, with 2
    /// if the check finds problems, and with 4 if there was no digest to compare.
    Trial(trial::TrialArgs),
    /// The observer's process, which `trial` starts.
    #[command(hide = true)]
    Observe(trial::ObserverArgs),
}

pub fn run(args: &MigrateArgs) -> ExitCode {
    let status = match &args.step {
        MigrateCommand::Check { member, fix: false, .. } => {
            check(member).and_then(|report| print(&report, member.json).map(|()| report.exit_status()))
        }
        MigrateCommand::Check { member, fix: true, dry_run } => {
            let report = if *dry_run { check::plan_fix(member) } else { fix(member) };
            report.and_then(|report| print_fix(&report, member.json, *dry_run).map(|()| report.exit_status()))
        }
        MigrateCommand::Trial(args) => {
            trial::run(args).and_then(|report| print(&report, args.member.json).map(|()| report.exit_status()))
        }
        MigrateCommand::Observe(args) => return trial::observe(args),
    };
    ExitCode::from(status.inspect_err(report_error).unwrap_or(INVOCATION_ERROR))
}

fn print_fix(report: &MigrationReport, as_json: bool, dry_run: bool) -> anyhow::Result<()> {
    let changed = !report.fixed.is_empty();
    let head =
        if dry_run && changed { format!("{DRY_RUN} \"fixed\" lists what --fix would do.\n") } else { String::new() };
    let outcome = Outcome::new(changed, format!("{head}{report}")).with(report);
    let outcome = if report.ready { outcome } else { outcome.failing(report.exit_status(), "the server is not ready") };
    outcome.print(Format::of(as_json)).map(drop)
}

fn print(report: &(impl Display + Serialize), as_json: bool) -> anyhow::Result<()> {
    print_text(&if as_json { json_document(report)? } else { report.to_string() });
    Ok(())
}
