//! `zkd recover`: disaster recovery from the newest surviving data, after a majority of an ensemble's disks is permanently lost.

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;

use super::load::load_database;
use super::restore::{Existing, RestoreTarget, TargetArgs, read_history, write_to_all};
use super::values::show_time;
use super::watched_disk::watch_disk;
use crate::database::storage::epochs::{EpochFile, read_epoch};
use crate::database::storage::last_logged::read_last_logged;
use crate::database::storage::log_files::list_logs;
use crate::database::storage::read_until::each_txn;
use crate::database::storage::snapshot_files::list_snapshots;
use crate::disk::{Directories, ReadOnlyDisk, VERSION_DIR};
use crate::server::node::read_committed_zxid;
use crate::server::process::keep_files_private;
use crate::terminal::interrupt::Interrupt;
use crate::terminal::print_text;
use crate::tools::offline::{LogPosition, zxid_after_restore};
use crate::wire::ids::{Epoch, Zxid};

/// Arguments of `zkd recover`.
#[derive(Debug, Args)]
#[command(after_help = "\
    Use this command only if a majority of the disks is permanently lost. Otherwise, start the members, and they recover on \
    their own.\n\n\
    Stop all members first, and specify the directories of all survivors, copied to this machine if necessary. The newest of \
    their databases is written to each of them. The old files are kept in version-2.before-DATE.")]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    survivors: TargetArgs,
    /// Only report which database is the newest and what may be missing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// The state of one surviving data directory.
struct Survivor {
    target: RestoreTarget,
    /// The member's current epoch and last txn. The greater pair is newer, as in leader election.
    history: (Epoch, Zxid),
    last_time_ms: Option<i64>,
    /// The member knew that txns up to this one were logged or committed.
    known: Zxid,
    /// What its own files say about a missing log.
    missing_log: Option<String>,
    newest_epoch: Epoch,
}

impl Survivor {
    fn find(target: RestoreTarget) -> anyhow::Result<Self> {
        let disk = ReadOnlyDisk::open(&Directories { autocreate: false, ..target.directories.clone() })?;
        let newest_snapshot = list_snapshots(&disk)?.first().map(|file| file.zxid);
        let newest_snapshot = newest_snapshot.context("there is no snapshot")?;
        let (mut last, mut last_time_ms) = (newest_snapshot, None);
        // If no txn follows the snapshot, the snapshot's last txn provides the time.
        each_txn(&disk, newest_snapshot, |entry| {
            (last, last_time_ms) = (entry.header.zxid.max(last), Some(entry.header.time_ms));
            std::ops::ControlFlow::Continue(())
        })?;
        let joined = read_epoch(&disk, EpochFile::Current)?.unwrap_or_default().max(last.epoch());
        let logged = read_last_logged(&disk)?.last;
        let missing_log = match &logged {
            Some(logged) if logged.zxid > last => Some(format!(
                "its log is incomplete: the server had logged up to {} (its dataLogDir was {})",
                logged.zxid, logged.data_log_dir
            )),
            _ if list_logs(&disk)?.is_empty() => Some("there is no log here, only snapshots".to_owned()),
            _ => None,
        };
        let logged = logged.map_or(Zxid::ZERO, |last| last.zxid);
        Ok(Self {
            target,
            history: (joined, last),
            last_time_ms,
            known: logged.max(read_committed_zxid(&disk)?),
            missing_log,
            newest_epoch: Existing::of(&disk)?.epoch,
        })
    }

    fn data_dir(&self) -> &Path {
        &self.target.directories.data_dir
    }

    fn describe(&self) -> String {
        let (joined, last) = self.history;
        let time = self.last_time_ms.map(|time| format!(" of {}", show_time(time))).unwrap_or_default();
        let missing_log = self.missing_log.as_ref().map_or_else(String::new, |missing| {
            format!(
                "  {missing}. If that log still exists, pass this server's configuration file with --config instead\n"
            )
        });
        format!("{}: last transaction {last}{time}, epoch {joined}\n{missing_log}", self.data_dir().display())
    }
}

pub(crate) fn run(args: &RecoverArgs) -> anyhow::Result<ExitCode> {
    keep_files_private();
    let interrupt = Interrupt::listen()?;
    let mut survivors = Vec::new();
    for target in args.survivors.targets()? {
        let data_dir = target.directories.data_dir.clone();
        survivors.push(Survivor::find(target).with_context(|| format!("read {}", data_dir.display()))?);
    }
    survivors.iter().for_each(|survivor| print_text(&survivor.describe()));
    let Some(newest) = survivors.iter().max_by_key(|survivor| survivor.history) else {
        bail!("specify the directories of the surviving members")
    };
    print_text(&what_is_kept(newest, &survivors));
    if args.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    if !args.yes && !confirm()? {
        print_text("nothing was changed\n");
        return Ok(ExitCode::FAILURE);
    }
    let disk = ReadOnlyDisk::open(&newest.target.directories)?;
    let watched = watch_disk(&disk, "reading", &interrupt);
    let (mut database, _) = load_database(&watched, &LogPosition::LATEST)?;
    drop(watched);
    let epoch =
        survivors.iter().map(|survivor| survivor.newest_epoch.max(survivor.history.0)).max().unwrap_or_default();
    let zxid = zxid_after_restore(Zxid::new(epoch, 0)).context("this history has used up all epochs")?;
    let targets: Vec<_> = survivors.iter().map(|survivor| survivor.target.clone()).collect();
    let kept = write_to_all(&targets, &mut database, zxid, &read_history(&disk)?, &interrupt)?;
    for old in kept {
        print_text(&format!("the old files are in {}\n", old.display()));
    }
    print_text(&format!(
        "now copy {} into the dataDir of every other member, which keeps its own myid, and start all members\n",
        newest.data_dir().join(VERSION_DIR).display()
    ));
    Ok(ExitCode::SUCCESS)
}

/// Describes which database is kept and what may be missing from it.
fn what_is_kept(newest: &Survivor, survivors: &[Survivor]) -> String {
    let last = newest.history.1;
    let known = survivors.iter().map(|survivor| survivor.known).max().unwrap_or_default();
    let missing = if known > last {
        format!(
            "transactions up to {known} were logged, and those after {last} are in none of these directories: if you continue, they are lost"
        )
    } else {
        format!(
            "transactions after {last} are lost if only the lost members had them; zkd cannot tell whether there were any"
        )
    };
    format!("the newest database is that of {}\n{missing}\n", newest.data_dir().display())
}

/// Asks the user on a terminal.
fn confirm() -> anyhow::Result<bool> {
    if !io::stdin().is_terminal() {
        bail!("nothing was changed: add --yes to continue with this database");
    }
    write!(io::stderr(), "Continue with this database, and permanently give up the lost transactions? Type yes: ")?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(answer.trim().eq_ignore_ascii_case("yes"))
}
