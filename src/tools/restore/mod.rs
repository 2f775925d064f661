//! `zkd restore`: writes the database of an earlier moment into the data directories of servers that do not run.

mod target;

use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;

pub(crate) use target::{Existing, RestoreTarget, TargetArgs, read_history, refuse_existing, write_to_all};

use super::moment_args::{MomentArgs, show_time};
use super::source::SourceArgs;
use super::watched_disk::watch_disk;
use crate::database::auth::AuthConfig;
use crate::database::pipeline::Database;
use crate::database::storage::Disk;
use crate::database::storage::read_until::{ReadDatabase, each_txn};
use crate::database::tree::TreeOptions;
use crate::disk::{VERSION_DIR, load_database_until};
use crate::replication::peer::DatabaseLoader;
use crate::replication::zab::EnsembleRecord;
use crate::server::process::keep_files_private;
use crate::terminal::interrupt::Interrupt;
use crate::terminal::print_text;
use crate::tools::offline::{FoundMoment, Moment, find_moment, zxid_after_restore};
use crate::wire::ids::Zxid;

/// Stop the servers first. All members of an ensemble need the same database: name all their configuration files, or run the
/// same command on each host. The old files are kept in version-2.before-DATE.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    moment: MomentArgs,
    #[command(flatten)]
    target: TargetArgs,
    /// Replace a database that is in the directories. Its files are kept.
    #[arg(long)]
    force: bool,
    /// Only say what would be restored.
    #[arg(long)]
    dry_run: bool,
}

pub(crate) fn run(args: &RestoreArgs) -> anyhow::Result<ExitCode> {
    keep_files_private();
    let interrupt = Interrupt::listen()?;
    let targets = args.target.targets()?.into_iter();
    let targets =
        targets.map(|target| Existing::in_directories(&target.directories).map(|existing| (target, existing)));
    let targets: Vec<_> = targets.collect::<anyhow::Result<_>>()?;
    if !args.force && !args.dry_run {
        refuse_existing(&targets)?;
    }
    let moment = args.moment.moment();
    let source = args.source.open_at(&moment)?;
    let disk = watch_disk(&*source, "reading", &interrupt);
    let found = find_moment(&disk, &moment)?;
    let (mut database, read) = load_database(&disk, &found)?;
    drop(disk);
    print_text(&describe(&moment, &found, &database, &read));
    // Clients may have seen everything that the whole source or the directories have.
    let epochs = targets.iter().map(|(_, existing)| existing.epoch);
    let epoch =
        epochs.chain([Existing::of(&*args.source.open()?)?.epoch, read.last_zxid.epoch()]).max().unwrap_or_default();
    let zxid = zxid_after_restore(Zxid::new(epoch, 0)).context("this history has used up all epochs")?;
    let targets: Vec<_> = targets.into_iter().map(|(target, _)| target).collect();
    if args.dry_run {
        for target in &targets {
            print_text(&format!("would be written to {}\n", target.directories.data_dir.join(VERSION_DIR).display()));
        }
        return Ok(ExitCode::SUCCESS);
    }
    let kept = write_to_all(&targets, &mut database, zxid, &EnsembleRecord::default(), &interrupt)?;
    for target in &targets {
        print_text(&format!("written to {}\n", target.directories.data_dir.join(VERSION_DIR).display()));
    }
    for old in kept {
        print_text(&format!("the old files are in {}\n", old.display()));
    }
    Ok(ExitCode::SUCCESS)
}

/// Loads the database as it was at a moment.
pub(crate) fn load_database(disk: &dyn Disk, moment: &FoundMoment) -> anyhow::Result<(Database, ReadDatabase)> {
    let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
    let Some(read) = load_database_until(disk, moment.until, &mut loader)? else {
        bail!("there is no snapshot that is old enough: the oldest one is newer than this moment")
    };
    for note in &read.notes {
        crate::terminal::report_error(&anyhow::anyhow!("{note}"));
    }
    if let Some(end_ms) = moment.end_ms {
        let end = show_time(end_ms);
        crate::terminal::report_error(&anyhow::anyhow!(
            "the last transaction of this source is of {end}; it has no later changes"
        ));
    }
    if let Some(until) = moment.until.filter(|until| *until > read.last_zxid)
        && moment.next.is_none()
    {
        refuse_missing(disk, until, &read)?;
    }
    let (_, wrong) = loader.digests();
    if wrong > 0 && read.replayed == 0 {
        // An Apache server goes on writing while it writes a snapshot. Only the log after it, which is missing here, corrects that.
        let warning =
            "the checksum of the snapshot differs from its data: check the data if no Apache server has written it";
        crate::terminal::report_error(&anyhow::anyhow!(warning));
    } else if wrong > 0 {
        bail!("the data are damaged: {wrong} checksums in the log differ from those of the database that it leads to");
    }
    Ok((loader.finish(std::sync::Arc::new(AuthConfig::default())).0, read))
}

/// Fails if the log ends before `until`. There can be later txns all the same, since zxids have gaps between epochs.
fn refuse_missing(disk: &dyn Disk, until: Zxid, read: &ReadDatabase) -> anyhow::Result<()> {
    let mut goes_on = false;
    each_txn(disk, Zxid(read.last_zxid.0 + 1), |_| {
        goes_on = true;
        std::ops::ControlFlow::Break(())
    })?;
    if goes_on {
        return Ok(());
    }
    bail!("the source ends with transaction {}, before {until}", read.last_zxid)
}

fn describe(moment: &Moment, found: &FoundMoment, database: &Database, read: &ReadDatabase) -> String {
    let last = read.last_zxid;
    let before = match (moment, &found.next) {
        (Moment::BeforeDelete(path), Some(next)) => format!(
            ", before session {:#x} began at {} to delete {path} and what was below it ({} znodes)",
            next.session.0,
            show_time(next.time_ms),
            found.deleted
        ),
        (_, Some(next)) => format!(", before transaction {} of {}", next.zxid, show_time(next.time_ms)),
        (_, None) => String::new(),
    };
    format!(
        "the database after transaction {last}{before}: {} znodes, {} sessions ({} and {} transactions of the log)\n",
        database.tree().len(),
        database.sessions().len(),
        read.snapshot.name,
        read.replayed
    )
}
