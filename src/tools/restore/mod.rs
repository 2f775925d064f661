//! `zkd restore`: point-in-time restore into the data directories of stopped servers.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod operators;
mod protections;
mod restored_point;
mod target;
mod unused_database;

use std::io::{self, ErrorKind};
use std::process::ExitCode;

use anyhow::{Context, anyhow, bail};
use clap::Args;
pub(crate) use protections::NewestProtections;
use serde_json::json;
pub(crate) use target::{RestoreTarget, SESSIONS_END, TargetArgs, give_to_owner, lock, put_in_place, write_to_all};
pub(crate) use unused_database::UnusedDatabase;
use zkd_core::database::auth::Kinship;
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::read_until::ReadDatabase;
use zkd_core::database::storage::recovery::RecoveryError;
use zkd_core::database::storage::txn_log::{LogError, LogFault};
use zkd_core::files::new_database::{NewDatabase, members_in};
use zkd_core::files::restore::{Existing, plan_restore};
use zkd_io::disk::VERSION_DIR;
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;
use zkd_server::process::keep_files_private;

use self::operators::Operators;
use self::restored_point::RestoredPoint;
use self::target::refuse_existing;
use crate::common::contract::{ChangeArgs, Narration, Outcome};
use crate::common::load::load_database;
use crate::common::offline::{LogPosition, PointInTime, PointInTimeError, find_position, zoned_time};
use crate::common::point_in_time_args::PointInTimeArgs;
use crate::common::source::SourceArgs;
use crate::common::source::absent_log::AbsentLog;
use crate::common::watched_disk::watch_disk;

/// Arguments of `zkd restore`.
#[derive(Debug, Args)]
#[command(after_help = "\
    Stop the servers first. All members of an ensemble need the same database: specify all their configuration files, or run \
    the command that it prints on the other hosts. The old files are kept in version-2.before-DATE. All sessions end, and \
    their ephemeral znodes are deleted. A server that already has this database, and has not used it yet, is left as it is.\n\n\
    Without --time, --zxid, --before or --before-delete, the latest state in SOURCE is restored. A point that may lie in a \
    gap between backups or after their end is refused; zkd backup list shows what is available. SOURCE can also be the folder of a \
    single backup.")]
pub struct RestoreArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    point: PointInTimeArgs,
    #[command(flatten)]
    target: TargetArgs,
    /// Replace an existing database in the target directories. Its files are kept.
    #[arg(long)]
    force: bool,
    /// Also go back to the old revocations, password, operators and rules. By default, the target keeps its own.
    #[arg(long)]
    old_protections: bool,
    /// Whose superuser and operators apply, if the target has its own only in zoo.cfg: source to rebuild the same ensemble,
    /// target for a copy such as staging. By default, the members' addresses decide.
    #[arg(long, value_name = "WHOSE", conflicts_with = "old_protections")]
    operators: Option<Operators>,
    #[command(flatten)]
    change: ChangeArgs,
}

pub fn run(args: &RestoreArgs) -> anyhow::Result<ExitCode> {
    keep_files_private();
    let interrupt = Interrupt::listen()?;
    let mut narration = Narration::new(args.change.format()?);
    let dry_run = args.change.dry_run;
    let targets = args.target.targets()?;
    let existing = targets.iter().map(RestoreTarget::existing).collect::<anyhow::Result<Vec<_>>>()?;
    let unused: Vec<_> = targets.iter().map(|target| UnusedDatabase::of_target(target, &interrupt)).collect();
    let may_replace = args.force || dry_run;
    // An unused database may be the requested one, which is known only when the source has been read.
    for ((target, existing), unused) in targets.iter().zip(&existing).zip(&unused) {
        if !may_replace && unused.is_none() {
            refuse_existing(target, existing)?;
        }
    }
    let point = args.point.point();
    if let Some(absent) = args.source.absent_log()
        && point == PointInTime::Latest
    {
        if matches!(absent, AbsentLog::Lost(_)) {
            bail!(
                "nothing was changed: {absent}. If the log is gone for good, pass the source directory as \
                --data-log-dir"
            );
        }
        print_error_line(format!("zkd: warning: {absent}"));
    }
    let source = args.source.open_at(&point)?;
    let disk = watch_disk(&*source, "reading", &interrupt);
    let found = find_position(&disk, &point).map_err(|error| advise_on_damage(error.into()))?;
    // Only one database is in memory at a time.
    let mut newest = NewestProtections::default();
    if point != PointInTime::Latest
        && let Ok(latest) = args.source.open_end()
    {
        newest.read_end_of_source(&*latest, &interrupt);
    }
    newest.read_servers(&targets, &interrupt);
    let (mut database, read) =
        load_database(&disk, &found, args.source.data_dir().as_deref()).map_err(advise_on_damage)?;
    drop(disk);
    let restored = RestoredPoint::find(args, &*source, read.last_zxid)?;
    if point == PointInTime::Latest {
        newest.read_source(&*source, &database);
    }
    narration.say(&describe(&point, &found, &database, &read));
    narration.say(&restored.describe());
    let mut source_epoch = Existing::of(&*args.source.open_names()?)?.epoch;
    if let Some(catalog) = args.source.catalog.get() {
        for folder in &catalog.unreadable {
            source_epoch = source_epoch.max(folder.zxid().epoch());
        }
    }
    let configured = targets.iter().find_map(|target| target.members.clone());
    let new =
        plan_restore(&database, source_epoch, &existing, configured).context("this history has used up all epochs")?;
    let target_epoch = existing.iter().map(|existing| existing.epoch).max().unwrap_or_default();
    let kinship = Kinship::Unknown { target_epoch };
    let mut operators = args.operators;
    if !args.old_protections
        && let Some(incoming) = newest.incoming_operators(&database, kinship)
    {
        if operators.is_none() {
            operators = incoming.decide(&database, &targets, &existing)?;
        }
        if operators == Some(Operators::Target) {
            newest.leave_out_operators(new.zxid);
        }
    }
    let (protections, changes) = newest.compare(&database, kinship, !args.old_protections);
    narration.say(&changes);
    narration.say(SESSIONS_END);
    let new = NewDatabase { protections, ..new };
    let has_unused = unused.iter().any(Option::is_some);
    let planned = has_unused.then(|| UnusedDatabase::planned(&database, read.last_zxid, &new));
    let mut outdated = Vec::new();
    for ((target, existing), unused) in targets.iter().zip(&existing).zip(&unused) {
        if unused.is_some() && *unused == planned {
            narration.say(&format!("{} has this database already\n", version_dir(target)));
            continue;
        }
        if !may_replace {
            refuse_existing(target, existing)?;
        }
        outdated.push(target.clone());
    }
    let needs_force = existing.iter().any(|existing| existing.files > 0);
    let command = restored.command(args, operators, needs_force);
    let written: Vec<_> = outdated.iter().map(version_dir).collect();
    let mut kept = Vec::new();
    if dry_run {
        for directory in &written {
            narration.say(&format!("would be written to {directory}\n"));
        }
        narration.say(&format!("to restore this point, run:\n  {command}\n"));
    } else {
        kept = write_to_all(&outdated, &mut database, &new, &interrupt)?;
        for directory in &written {
            narration.say(&format!("written to {directory}\n"));
        }
        for old in &kept {
            narration.say(&format!("the old files are in {old}\n"));
        }
        if new.members.as_ref().is_some_and(|members| members.servers().count() > targets.len()) {
            narration.say(
                "restore every member to the same point before you start any: if the members that you skip are a majority, \
                 they go on without the restore, and the restored members refuse to follow them\n",
            );
            narration.say(&format!("for each other member, run this with its own paths:\n  {command}\n"));
        }
    }
    let fields = json!({ "written": written, "old_files": kept, "command": command });
    narration.finish(Outcome::new(!written.is_empty(), "").with(&restored.fields()).with(&fields))
}

fn version_dir(target: &RestoreTarget) -> String {
    target.directories.data_dir.join(VERSION_DIR).display().to_string()
}

/// The error of the disk, if that is why reading the source has failed.
fn disk_error(error: &anyhow::Error) -> Option<&io::Error> {
    match (error.downcast_ref(), error.downcast_ref()) {
        (Some(RecoveryError::Io(cause) | RecoveryError::Log(LogError { fault: LogFault::Io(cause), .. })), _)
        | (_, Some(PointInTimeError::Log(LogError { fault: LogFault::Io(cause), .. }))) => Some(cause),
        _ => None,
    }
}

/// Adds the remedy to an error about a backup's damaged file.
fn advise_on_damage(error: anyhow::Error) -> anyhow::Error {
    let Some(cause) = disk_error(&error).filter(|cause| cause.kind() == ErrorKind::InvalidData) else { return error };
    anyhow!(
        "nothing was changed: {cause}. `zkd backup verify LOCATION` shows which backups are whole; to restore one of them, \
         give LOCATION/BACKUP as the source"
    )
}

fn describe(point: &PointInTime, found: &LogPosition, database: &Database, read: &ReadDatabase) -> String {
    let last = read.last_zxid;
    let before = match (point, &found.next) {
        (PointInTime::BeforeDelete(path), Some(next)) => format!(
            ", before session {:#x} began at {} to delete {} and what was below it ({} znodes)",
            next.session.0,
            zoned_time(next.time_ms),
            Safe(path),
            found.deletion.map_or(0, |deletion| deletion.znodes)
        ),
        (_, Some(next)) => format!(", before transaction {} at {}", next.zxid, zoned_time(next.time_ms)),
        (_, None) => String::new(),
    };
    format!(
        "the database after transaction {last}{before}: {} znodes, {} sessions ({} and {} transactions of the log)\n",
        database.tree().reported_len(),
        database.sessions().len(),
        read.snapshot.name,
        read.replayed
    )
}
