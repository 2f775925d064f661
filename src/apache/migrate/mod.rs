//! `zkd migrate`: helps to replace Apache ZooKeeper servers.

mod check;
mod cron_jobs;
mod java_only;
mod logins;
mod report;
mod trial;

use std::fmt::Display;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde::Serialize;

pub use check::{CheckArgs, check};
pub use report::MigrationReport;

use crate::terminal::safe_text::json_document;
use crate::terminal::{INVOCATION_ERROR, print_text, report_error};

#[derive(Debug, Args)]
pub(crate) struct MigrateArgs {
    #[command(subcommand)]
    step: MigrateCommand,
}

#[derive(Debug, Subcommand)]
enum MigrateCommand {
    /// Check whether zkd can replace the Apache server that uses this configuration. Changes nothing. Exits with status 0 if it
    /// can, and with status 2 if it cannot or the configuration is unreadable.
    Check(CheckArgs),
    /// Follow a running ensemble as a temporary observer, and verify every transaction.
    ///
    /// The ensemble needs no change or restart. Exits with status 0 if the trial and the check pass, with 1 if the trial fails, with 2
    /// if the check finds problems, and with 4 if there was no digest to compare.
    Trial(trial::TrialArgs),
    /// The observer's process, which `trial` starts.
    #[command(hide = true)]
    Observe(trial::ObserverArgs),
}

pub(crate) fn run(args: &MigrateArgs) -> ExitCode {
    let status = match &args.step {
        MigrateCommand::Check(args) => {
            check(args).and_then(|report| print(&report, args.json).map(|()| report.exit_status()))
        }
        MigrateCommand::Trial(args) => {
            trial::run(args).and_then(|report| print(&report, args.member.json).map(|()| report.exit_status()))
        }
        MigrateCommand::Observe(args) => return trial::observe(args),
    };
    ExitCode::from(status.inspect_err(report_error).unwrap_or(INVOCATION_ERROR))
}

fn print(report: &(impl Display + Serialize), as_json: bool) -> anyhow::Result<()> {
    print_text(&if as_json { json_document(report)? } else { report.to_string() });
    Ok(())
}
