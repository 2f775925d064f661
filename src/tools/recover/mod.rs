//! `zkd recover`: disaster recovery from the newest surviving data, after a majority of an ensemble's disks is permanently lost.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod backup;
mod hand_out;
mod members;

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, bail};
use clap::Args;
use serde_json::json;
use zkd_core::database::auth::Kinship;
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::last_backup::BackupEnd;
use zkd_core::files::new_database::{NewDatabase, members_in};
use zkd_core::files::survivors::{SurvivingData, recovered_members};
use zkd_core::operations::member_change::entries;
use zkd_core::replication::zab::EnsembleRecord;
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_io::disk::{OpenError, ReadOnlyDisk};
use zkd_io::terminal::interrupt::Interrupt;
use zkd_server::process::keep_files_private;

use self::backup::{LatestBackup, load_latest};
use self::members::{describe, parse_members, refuse_secure_port, warn_of_left_out, warn_of_missing_ports};
use super::backup::key_args::IdentityArgs;
use super::backup::store::Location;
use super::restore::{NewestProtections, RestoreTarget, SESSIONS_END, TargetArgs, UnusedDatabase, write_to_all};
use crate::common::contract::{ChangeArgs, Narration, Outcome};
use crate::common::offline::zoned_time;

/// Arguments of `zkd recover`.
#[derive(Debug, Args)]
#[command(after_help = "\
    Use this command only if a majority of the disks is permanently lost. Otherwise, start the members, and they recover on \
    their own.\n\n\
    Stop all members first, and specify the directories of all survivors, copied to this machine if necessary. The newest of \
    their databases is written to each of them. The old files are kept in version-2.before-DATE. The command then prints one \
    command for each other member, which gives it that database with --send and --receive. All sessions end, and their ephemeral \
    znodes are deleted.\n\n\
    A backup can have transactions that no survivor has. With --backup, it is used if it is newer. A backup of another \
    ensemble is refused. --dry-run reports which database is the newest, and what may be missing.\n\n\
    Example:\n  \
    zkd recover --config /etc/zookeeper/zoo.cfg --backup s3://backups/zk --dry-run")]
pub struct RecoverArgs {
    #[command(flatten)]
    survivors: TargetArgs,
    /// Also look at the backups in this location, and use the latest one if it is newer than the survivors.
    #[arg(long, value_name = "LOCATION")]
    backup: Option<String>,
    #[command(flatten)]
    identity: IdentityArgs,
    /// A member of the recovered ensemble, such as 1=zk1:2888:3888. Repeat it for each. Default: the latest members.
    #[arg(long = "member", value_name = "ENTRY")]
    members: Vec<String>,
    /// Use the revocations, password, operators and rules of that database, even if a survivor has newer ones.
    #[arg(long)]
    old_protections: bool,
    /// Write the database that an earlier run has recovered to standard output, as a tar archive.
    #[arg(long, conflicts_with_all = ["backup", "members", "old_protections", "dry_run", "json", "receive"])]
    send: bool,
    /// Read the output of --send from standard input, and make it the database of the member with this ID. Creates myid.
    #[arg(long, value_name = "ID", conflicts_with_all = ["backup", "members", "dry_run"])]
    receive: Option<i64>,
    /// Do not ask for confirmation. With --receive: replace this member's database even if it is newer, or of another ensemble.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    change: ChangeArgs,
}

/// One surviving data directory.
struct Survivor {
    target: RestoreTarget,
    data: SurvivingData,
}

impl Survivor {
    fn find(target: RestoreTarget) -> anyhow::Result<Self> {
        let data = SurvivingData::read(&ReadOnlyDisk::open(&target.directories)?)?;
        Ok(Self { target, data })
    }

    fn data_dir(&self) -> &Path {
        &self.target.directories.data_dir
    }

    fn describe(&self) -> String {
        let joined = self.data.joined;
        let last = self.data.last_txn;
        let time = self.data.last_time_ms.map(|time| format!(" of {}", zoned_time(time))).unwrap_or_default();
        let missing_log = self.data.missing_log.as_ref().map_or_else(String::new, |missing| {
            format!(
                "  {missing}. If that log still exists, pass this server's configuration file with --config instead\n"
            )
        });
        format!("{}: last transaction {last}{time}, epoch {joined}\n{missing_log}", self.data_dir().display())
    }
}

pub fn run(args: &RecoverArgs) -> anyhow::Result<ExitCode> {
    keep_files_private();
    let interrupt = Interrupt::listen()?;
    let mut narration = Narration::new(args.change.format()?);
    if args.send || args.receive.is_some() {
        let Ok([target]) = <[_; 1]>::try_from(args.survivors.targets_with_id(args.receive)?) else {
            bail!("--send and --receive take one --config or one --data-dir")
        };
        let Some(id) = args.receive else {
            return hand_out::send(&target, &interrupt).map(|()| ExitCode::SUCCESS);
        };
        let outcome = hand_out::receive(target, Sid(id), args, &mut narration, &interrupt)?;
        return narration.finish(outcome);
    }
    let named = parse_members(&args.members)?;
    let mut survivors = Vec::new();
    for target in args.survivors.targets()? {
        if let Some(named) = &named
            && let Some(port) = target.secure_port
        {
            refuse_secure_port(named, port)?;
        }
        let data_dir = target.directories.data_dir.clone();
        let unusable = || {
            let data_dir = data_dir.display();
            format!(
                "nothing was changed: recover from another survivor, or run zkd restore, because {data_dir} cannot be read"
            )
        };
        match Survivor::find(target) {
            Err(error) if matches!(error.downcast_ref(), Some(OpenError::Unfinished(_))) => return Err(error),
            found => survivors.push(found.with_context(unusable)?),
        }
    }
    for survivor in &survivors {
        narration.say(&survivor.describe());
    }
    let Some(newest) = survivors.iter().max_by_key(|survivor| survivor.data.rank()) else {
        bail!("specify the directories of the surviving members")
    };
    let disk = ReadOnlyDisk::open(&newest.target.directories)?;
    let find_backup = |address: &String| {
        let found = || LatestBackup::find(&Location::open(address)?.with_identities(args.identity.read()?));
        found().with_context(|| format!("read the backups in {address}"))
    };
    let backup = args.backup.as_ref().map(find_backup).transpose()?;
    if let Some(backup) = &backup {
        narration.say(&backup.describe());
        backup.check_history(&disk, newest.data_dir(), newest.data.zxid, &interrupt)?;
    }
    narration.say(&left_out_earlier(newest, backup.as_ref(), &survivors)?);
    // A backup has only committed txns, so one that goes further has everything that the survivor has acknowledged.
    let backup = backup.filter(|backup| newest.data.lacks(backup.last_zxid()));
    narration.say(&what_is_kept(newest, backup.as_ref(), &survivors));
    narration.say(&backup_advice(newest, backup.as_ref(), &survivors, args.backup.is_some()));
    let (source, data_dir): (&dyn Disk, _) = match &backup {
        Some(backup) => (&backup.disk, None),
        None => (&disk, Some(newest.data_dir())),
    };
    let targets: Vec<_> = survivors.iter().map(|survivor| survivor.target.clone()).collect();
    // Only one database is in memory at a time.
    let unused: Option<Vec<_>> = targets.iter().map(|target| UnusedDatabase::of_target(target, &interrupt)).collect();
    let mut database = load_latest(source, data_dir, &interrupt)?;
    let all = survivors.iter().map(|survivor| &survivor.data);
    let new = newest.data.plan_recovery(database.last_zxid(), all).context("this history has used up all epochs")?;
    let in_data = members_in(&database);
    let has_version = in_data.as_ref().is_some_and(|members| members.version() > 0);
    let configured = targets
        .iter()
        .filter(|target| !(target.is_template && has_version))
        .filter_map(|target| target.members.as_ref());
    let members = recovered_members(named.clone(), configured.clone(), in_data.as_ref(), new.zxid);
    let members_if_repeated = recovered_members(named, configured.clone(), in_data.as_ref(), newest.data.zxid);
    if let Some(members) = &members {
        narration.say(&describe(members, in_data.as_ref()));
        // Static members are in no snapshot, and the files may have been edited already.
        let recorded = EnsembleRecord::load(&disk)?.unwrap_or_default().configurations;
        let earlier = configured.chain(&in_data).chain(recorded.last());
        narration.say(&warn_of_left_out(members, earlier.clone()));
        if !args.members.is_empty() {
            narration.say(&warn_of_missing_ports(members, earlier));
        }
    }
    let mut found = NewestProtections::default();
    found.read_source(source, &database);
    found.read_copies(&targets);
    let (protections, changes) = found.compare(&database, Kinship::SameEnsemble, !args.old_protections);
    narration.say(&changes);
    narration.say(SESSIONS_END);
    let last_txn = backup.as_ref().map_or(newest.data.last_txn, LatestBackup::last_zxid);
    let known = survivors.iter().map(|survivor| survivor.data.known).max().unwrap_or_default();
    let fields = json!({
        "source": backup.as_ref().map_or_else(|| newest.data_dir().display().to_string(), |backup| backup.address.clone()),
        "last_zxid": last_txn.to_string(),
        "known_zxid": known.max(last_txn).to_string(),
        "entries": members.as_ref().map(entries).unwrap_or_default(),
        "old_files": [],
    });
    let next_steps = hand_out::next_steps(&newest.target, &targets, members.as_ref(), args)?;
    let new = NewDatabase { members, protections, ..new };
    // A restore leaves no record of the committed txns, so a recovery after it has something to write.
    let is_committed = survivors.iter().all(|survivor| survivor.data.known == last_txn);
    if is_committed && let Some(unused) = unused {
        let repeated = NewDatabase { zxid: newest.data.zxid, members: members_if_repeated, ..new.clone() };
        let planned = UnusedDatabase::planned(&database, last_txn, &repeated);
        if unused.iter().all(|unused| *unused == planned) {
            let message = format!("Nothing to change: this database is recovered already\n{next_steps}");
            return narration.finish(Outcome::new(false, message).with(&fields));
        }
    }
    if args.change.dry_run {
        return narration.finish(Outcome::new(true, "").with(&fields));
    }
    if !args.yes && !confirm()? {
        return narration
            .finish(Outcome::new(false, "nothing was changed").failing(1, "the recovery was not confirmed"));
    }
    let kept = write_to_all(&targets, &mut database, &new, &interrupt)?;
    for old in &kept {
        narration.say(&format!("the old files are in {old}\n"));
    }
    narration.finish(Outcome::new(true, next_steps).with(&fields).with(&json!({ "old_files": kept })))
}

/// Names the survivors and backups with txns that an earlier recovery has left out. Fails if the latest backup is among them,
/// because only the operator knows which of the two histories matters.
fn left_out_earlier(
    newest: &Survivor,
    backup: Option<&LatestBackup>,
    survivors: &[Survivor],
) -> anyhow::Result<String> {
    let describe = |place: &str, last: Zxid| {
        let kept = newest.data.parted_before(last)?;
        let data_dir = newest.data_dir().display();
        Some(format!(
            "{place} has transactions up to {last}, but {data_dir} was recovered or restored without those after {kept}, and has \
             served since"
        ))
    };
    if let Some(conflict) = backup.and_then(|backup| describe(&backup.address, backup.last_zxid())) {
        bail!(
            "nothing was changed: {conflict}. To keep what clients have written since, omit --backup. To discard \
             those writes and use the backup, run zkd restore with --force on every member, which keeps the old files"
        );
    }
    let members = survivors.iter().map(|other| (other.data_dir().display().to_string(), other.data.last_txn));
    let others = members.chain(backup.into_iter().flat_map(|backup| backup.ends.clone()));
    let conflicts = others.filter_map(|(place, last)| describe(&place, last));
    Ok(conflicts
        .map(|conflict| conflict + ": they stay lost, unless you run zkd restore from there instead\n")
        .collect())
}

/// Describes which database is kept and what may be missing from it.
fn what_is_kept(newest: &Survivor, backup: Option<&LatestBackup>, survivors: &[Survivor]) -> String {
    let last = backup.map_or(newest.data.last_txn, LatestBackup::last_zxid);
    let source = backup.map_or_else(|| newest.data_dir().display().to_string(), |backup| backup.address.clone());
    let known = survivors.iter().map(|survivor| survivor.data.known).max().unwrap_or_default();
    let missing = if known > last {
        format!(
            "transactions up to {known} were logged, and those after {last} are in none of these directories: if you continue, they are lost"
        )
    } else {
        format!(
            "transactions after {last} are lost if only the lost members had them; zkd cannot tell whether there were any"
        )
    };
    format!("the newest database is that of {source}\n{missing}\n")
}

/// Points to a backup that has, or may have, more than the database that is kept.
fn backup_advice(newest: &Survivor, used: Option<&LatestBackup>, survivors: &[Survivor], has_option: bool) -> String {
    let reported = survivors.iter().filter_map(|survivor| survivor.data.reported).max_by_key(|end| end.zxid);
    let is_further = |end: &BackupEnd| match used {
        Some(used) => end.zxid > used.last_zxid(),
        None => newest.data.lacks(end.zxid),
    };
    match reported.filter(is_further) {
        Some(BackupEnd { time_ms, zxid, .. }) => format!(
            "zkd backup has reported a backup up to transaction {zxid} ({}), which is newer: to use it, specify its location \
             with --backup\n",
            zoned_time(time_ms)
        ),
        None if has_option => String::new(),
        None => "a backup may be newer: if you have one, add --backup LOCATION\n".to_owned(),
    }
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
