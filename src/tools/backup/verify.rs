//! `zkd backup verify`: proves that the backups can be restored.

use std::process::ExitCode;
use std::time::Duration;
use std::{io, thread};

use anyhow::{bail, ensure};
use clap::Args;
use indicatif::HumanDuration;
use jiff::Timestamp;
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::print_error_line;

use super::key_args::IdentityArgs;
use super::list::{ListArgs, print};
use crate::backup::store::{Backup, Clocks, Location, Timeline};
use crate::common::contract::wants_json;
use crate::common::load::load_database;
use crate::common::offline::{LogPosition, zoned_time};
use crate::common::progress::{Progress, Unit};
use crate::common::values::duration;
use crate::common::watched_disk::watch_disk;

const OK: &str = "ok";
/// The state of a backup whose files are sound, with `--checksums-only`.
const NOT_REPLAYED: &str = "checksums ok; not replayed";
/// How long a running backup may take between its snapshot and its manifest.
const MANIFEST_FOLLOWS_WITHIN: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
#[command(after_help = "\
    Each backup is checked against its checksums, and then restored in memory, which needs as much memory as a server. The \
    digests in the snapshot and in the log must match the result. The exit status is 1 if there is no backup, if one cannot be \
    read or restored, or if --max-age is exceeded. Gaps between backups are shown, but do not cause a failure.\n\n\
    An encrypted backup fails without its key, unless you pass --checksums-only.\n\n\
    Example:\n  \
    zkd backup verify /backups --max-age 1h")]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    list: ListArgs,
    /// Verify only this backup, named as in `zkd backup list`.
    #[arg(value_name = "BACKUP")]
    name: Option<String>,
    /// Fail if the location was last known to be complete longer ago than this, such as 1h. An ensemble without writes passes
    /// while zkd backup runs.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_age: Option<Duration>,
    /// Check only the checksums. This needs no key and little memory, but does not prove that a restore works.
    #[arg(long)]
    checksums_only: bool,
    #[command(flatten)]
    identity: IdentityArgs,
}

pub(super) fn verify(args: &VerifyArgs) -> anyhow::Result<ExitCode> {
    let address = &args.list.location;
    let identities = args.identity.read()?;
    let location = Location::open(address)?.with_identities(identities);
    // Reading the backups can take long, and must not count as their age.
    let catalog = location.catalog()?;
    let now = Timestamp::now();
    let Some(latest) = Timeline(&catalog.backups).latest() else {
        if wants_json(args.list.json)? {
            print(&args.list, &catalog, &[])?;
        }
        catalog.print_warnings();
        bail!(catalog.no_backup());
    };
    let is_chosen = |backup: &&Backup| args.name.as_ref().is_none_or(|name| backup.name() == name);
    let interrupt = Interrupt::listen()?;
    let mut verified = Vec::new();
    for backup in catalog.backups.iter().filter(is_chosen) {
        let outcome = verify_backup(&location, backup, args.checksums_only, &interrupt);
        interrupt.check()?;
        let state = match outcome {
            Ok(state) => state.to_owned(),
            Err(error) => format!("{error:#}"),
        };
        verified.push((backup, Some(state)));
    }
    let mut unreadable: Vec<_> = catalog.unreadable.iter().collect();
    unreadable.retain(|folder| args.name.as_ref().is_none_or(|name| folder.name() == name));
    if !unreadable.is_empty() || verified.iter().any(|(_, state)| !is_good(state.as_deref())) {
        // A running `zkd backup` may have finished or removed these in the meantime.
        thread::sleep(MANIFEST_FOLLOWS_WITHIN);
        let later = location.catalog()?;
        let is_unreadable = |name: &str| later.unreadable.iter().any(|folder| folder.name() == name);
        let is_there = |name: &str| is_unreadable(name) || later.backups.iter().any(|backup| backup.name() == name);
        unreadable.retain(|folder| !folder.lacks_manifest() || is_unreadable(folder.name()));
        verified.retain(|(backup, state)| is_good(state.as_deref()) || is_there(backup.name()));
    }
    if !verified.is_empty() {
        print(&args.list, &catalog, &verified)?;
    }
    for folder in &unreadable {
        print_error_line(format!("zkd: {folder}"));
    }
    if verified.is_empty() && unreadable.is_empty() {
        match &args.name {
            Some(name) => bail!("{address} has no backup {name}"),
            None => bail!("the backups in {address} were removed while they were read; run this command again"),
        }
    }
    ensure!(
        args.max_age.is_none() || !Clocks::default().is_in_future(latest.complete_until()),
        "the age of the backups in {address} is unknown, because they claim to be complete until {}; check the clocks",
        zoned_time(latest.complete_until().as_millisecond())
    );
    let age = Duration::try_from(now.duration_since(latest.complete_until())).unwrap_or_default();
    ensure!(
        args.max_age.is_none_or(|max_age| age <= max_age),
        "the backups in {address} are complete only until {}, about {} ago, which exceeds --max-age; check that zkd backup runs",
        zoned_time(latest.complete_until().as_millisecond()),
        HumanDuration(age)
    );
    let all_are_good = unreadable.is_empty() && verified.iter().all(|(_, state)| is_good(state.as_deref()));
    Ok(if all_are_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Checks the files of a backup, and replays it. Returns its state if it passes.
fn verify_backup(
    location: &Location,
    backup: &Backup,
    checksums_only: bool,
    interrupt: &Interrupt,
) -> anyhow::Result<&'static str> {
    check_files(location, backup, interrupt)?;
    ensure!(!backup.manifest().is_suspect, "suspect: its server's tree had failed its digest check");
    if checksums_only {
        return Ok(NOT_REPLAYED);
    }
    if let Err(why) = location.check_key(backup) {
        bail!("checksums ok; not replayed: {why}; or pass --checksums-only");
    }
    replay(location, backup, interrupt)?;
    Ok(OK)
}

/// Whether a backup has passed.
fn is_good(state: Option<&str>) -> bool {
    matches!(state, Some(OK | NOT_REPLAYED))
}

fn check_files(location: &Location, backup: &Backup, interrupt: &Interrupt) -> anyhow::Result<()> {
    let mut progress = Progress::start(&format!("reading {}", backup.name()), Unit::Bytes, Some(backup.bytes()));
    Ok(location.verify(backup, &mut |bytes| {
        progress.add(bytes);
        interrupt.check().map_err(io::Error::other)
    })?)
}

/// Loads the database as `zkd restore` does.
fn replay(location: &Location, backup: &Backup, interrupt: &Interrupt) -> anyhow::Result<()> {
    let disk = location.disk(backup);
    let disk = watch_disk(&disk, &format!("replaying {}", backup.name()), interrupt);
    let (_, read) = load_database(&disk, &LogPosition::LATEST, None)?;
    let end = backup.manifest().log_end();
    ensure!(read.last_zxid == end, "its log ends with transaction {}, and not with {end}", read.last_zxid);
    Ok(())
}
