//! Gives the recovered database to the other members: `zkd recover --send` and `--receive`, and the commands that join them.

use std::fs::{self, File};
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::Path;

use anyhow::{Context, bail, ensure};
use serde_json::json;
use zkd_core::config::parse_myid;
use zkd_core::database::auth::{Kinship, SavedSettings};
use zkd_core::database::storage::epochs::EpochFile;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::files::new_database::{NewDatabase, members_in, read_epochs};
use zkd_core::files::replacement::Replacement;
use zkd_core::files::restore::Existing;
use zkd_core::files::survivors::{is_recovered, last_txn_at};
use zkd_core::replication::zab::{Ensemble, EnsembleRecord};
use zkd_core::shell_word::quoted;
use zkd_core::wire::ids::{RESTORE_EPOCH_STEP, Sid, Zxid};
use zkd_io::disk::{ReadOnlyDisk, VERSION_DIR, is_out_of_space, read_text, sync_dir};
use zkd_io::terminal::interrupt::Interrupt;
use zkd_io::terminal::safe_text::Safe;

use super::backup::load_latest;
use super::{RecoverArgs, Survivor};
use crate::common::contract::{Narration, Outcome};
use crate::restore::{NewestProtections, RestoreTarget, UnusedDatabase, give_to_owner, lock, put_in_place};

/// What a recovery writes beside the snapshot.
const SMALL_FILES: [&str; 4] =
    [EpochFile::Accepted.name(), EpochFile::Current.name(), EnsembleRecord::FILE, SavedSettings::FILE];

/// What the operator does after the database has been written to all `survivors`.
pub(super) fn next_steps(
    newest: &RestoreTarget,
    survivors: &[RestoreTarget],
    members: Option<&Ensemble>,
    args: &RecoverArgs,
) -> anyhow::Result<String> {
    const LAST: &str = "start this server, check the ensemble with zkd status --wait 60, and take a new backup";
    // Among several survivors, a bare directory may be a copy. Its path then means nothing on the other hosts.
    let local = std::iter::once(newest).chain(survivors).find(|one| one.config_file.is_some() || survivors.len() == 1);
    let recovered = local.unwrap_or(newest);
    let data_dir = &recovered.directories.data_dir;
    let (option, path) = match &recovered.config_file {
        Some(file) => ("--config", file),
        None => ("--data-dir", data_dir),
    };
    let path = quoted(&std::path::absolute(path)?.to_string_lossy());
    let recover = format!("sudo zkd recover {option} {path}");
    let server = if recovered.config_file.is_some() { format!(" -s {path}") } else { String::new() };
    // A member that serves has a quorum, so the command is being repeated by mistake. It keeps running, and --receive refuses.
    let stop = format!("sudo zkd probe ready{server} >/dev/null 2>&1 || sudo systemctl stop zkd");
    let protections = if args.old_protections { " --old-protections" } else { "" };
    let me = read_id(data_dir).ok().flatten();
    let others = members.into_iter().flat_map(Ensemble::servers).filter(|(sid, _)| Some(*sid) != me);
    let mut commands = String::new();
    for (sid, server) in others {
        let Some(address) = server.addresses.first() else { continue };
        let there = format!("{stop}; {recover} --receive {}{protections} && sudo systemctl start zkd", sid.0);
        let command = format!("{recover} --send | ssh {} {}", quoted(&address.host), quoted(&there));
        commands += &format!("  {}\n", Safe(&command));
    }
    if local.is_none() || members.is_none() {
        return Ok(format!(
            "give the database to any other members with --send and --receive, also to those whose directories you have copied:\n  \
             {} --send | ssh HOST 'sudo zkd recover --config FILE --receive ID{protections}'\nthen {LAST}\n",
            Safe(&recover)
        ));
    }
    if commands.is_empty() {
        return Ok(format!("now {LAST}\n"));
    }
    Ok(format!(
        "now give the database to each other member; if a host has other paths or another service, adapt its command:\n\
         {commands}then {LAST}\n"
    ))
}

/// Writes the recovered database to standard output.
pub(super) fn send(source: &RestoreTarget, interrupt: &Interrupt) -> anyhow::Result<()> {
    ensure!(
        !io::stdout().is_terminal(),
        "--send writes an archive: pipe it into zkd recover --receive, or into a file"
    );
    let disk = ReadOnlyDisk::open(&source.directories)?;
    let data_dir = source.directories.data_dir.display();
    let snapshots = list_snapshots(&disk)?;
    let Some(snapshot) = snapshots.iter().find(|file| is_recovered(file.zxid)) else {
        bail!("{data_dir} has no recovered database: run zkd recover without --send first")
    };
    // A member that began with the snapshot alone could outvote those that have acknowledged writes since.
    ensure!(
        Existing::of(&disk)?.epoch == snapshot.zxid.epoch(),
        "the ensemble that was recovered in {data_dir} has already elected a leader. A further member needs only its myid and an \
         empty dataDir. To recover once more, run zkd recover without --send first"
    );
    let present = disk.names(Dir::Snapshots)?;
    let small = SMALL_FILES.into_iter().filter(|name| present.iter().any(|other| other == name));
    let mut archive = tar::Builder::new(BufWriter::new(io::stdout().lock()));
    // The snapshot comes last, so that its checksum shows whether the archive is complete.
    for name in small.chain([&*snapshot.name]) {
        interrupt.check()?;
        let mut header = tar::Header::new_gnu();
        header.set_size(disk.size(Dir::Snapshots, name)?);
        header.set_mode(0o600);
        header.set_mtime(jiff::Timestamp::now().as_second().unsigned_abs());
        let path = Path::new(VERSION_DIR).join(name);
        let content = disk.open(Dir::Snapshots, name, 0)?;
        archive.append_data(&mut header, path, content).with_context(|| format!("send {name}"))?;
    }
    Ok(archive.into_inner()?.flush()?)
}

/// Makes the database on standard input that of the member `id`.
pub(super) fn receive(
    target: RestoreTarget,
    id: Sid,
    args: &RecoverArgs,
    narration: &mut Narration,
    interrupt: &Interrupt,
) -> anyhow::Result<Outcome> {
    ensure!(!io::stdin().is_terminal(), "--receive reads an archive: pipe the output of zkd recover --send into it");
    let data_dir = target.directories.data_dir.clone();
    let known_id = read_id(&data_dir)?;
    if let Some(other) = known_id.filter(|other| *other != id) {
        bail!("nothing was changed: {} belongs to member {}, not to {}", data_dir.display(), other.0, id.0);
    }
    let old = lock(&target)?;
    let replacement = Replacement::begin(&old)?;
    let disk = replacement.disk();
    let incomplete = "nothing was changed: the input is not the complete output of zkd recover --send";
    unpack(disk, interrupt).map_err(|error| {
        if error.downcast_ref().is_some_and(is_out_of_space) {
            error.context(format!("nothing was changed: the database does not fit into {}", data_dir.display()))
        } else {
            error.context(incomplete)
        }
    })?;
    let epochs = read_epochs(disk).context(incomplete)?;
    // No recovery could begin with a database that is missing or cannot be read.
    let own = Survivor::find(target.clone()).ok();
    let own_ensemble = own.as_ref().and_then(|own| own.data.epochs.ensemble_id());
    let is_foreign = match (own_ensemble, epochs.ensemble_id()) {
        (Some(own), Some(received)) => own != received,
        _ => false,
    };
    let mut newest = NewestProtections::default();
    if !is_foreign {
        newest.read_servers(std::slice::from_ref(&target), interrupt);
    }
    let unused = UnusedDatabase::of_target(&target, interrupt);
    let database = load_latest(disk, None, interrupt).context(incomplete)?;
    newest.read_source(disk, &database);
    let end = last_txn_at(database.last_zxid(), &epochs);
    ensure!(end < database.last_zxid(), incomplete);
    if !args.yes
        && let Some(own) = &own
    {
        refuse_loss(own, is_foreign, end)?;
    }
    let (protections, changes) = newest.compare(&database, Kinship::SameEnsemble, !args.old_protections);
    narration.say(&changes);
    let new = NewDatabase { committed: Some(end), protections, ..NewDatabase::default() };
    let received = NewDatabase { zxid: database.last_zxid(), members: members_in(&database), ..new.clone() };
    let is_committed = own.is_some_and(|own| own.data.known == end);
    let has_it =
        is_committed && unused.is_some_and(|unused| unused == UnusedDatabase::planned(&database, end, &received));
    let mut kept = Vec::new();
    if !has_it {
        new.write_side_files(&old, disk)
            .with_context(|| format!("write the new database below {}", data_dir.display()))?;
        kept = put_in_place(vec![replacement], &[target])?;
    }
    for old in &kept {
        narration.say(&format!("the old files are in {old}\n"));
    }
    // This comes last: with `myid` and without the database, the server could start and vote for an empty tree.
    if known_id.is_none() {
        write_id(&data_dir, id).with_context(|| format!("write myid in {}", data_dir.display()))?;
    }
    let message = format!("member {} has the recovered database, which ends with transaction {end}", id.0);
    let fields = json!({ "last_zxid": end.to_string(), "old_files": kept });
    Ok(Outcome::new(!has_it || known_id.is_none(), message).with(&fields))
}

/// Fails if a member has transactions that a recovered database lacks, which ends with `end`.
fn refuse_loss(member: &Survivor, is_foreign: bool, end: Zxid) -> anyhow::Result<()> {
    const KEPT: &str = "the old files are then kept in version-2.before-DATE";
    let data_dir = member.data_dir().display();
    let last = member.data.last_txn;
    ensure!(
        !is_foreign,
        "nothing was changed: {data_dir} has the data of another ensemble. Check the host. To replace them, add --yes; {KEPT}"
    );
    let advice = if last.epoch() / RESTORE_EPOCH_STEP > end.epoch() / RESTORE_EPOCH_STEP {
        "This member has served since a recovery or restore. To discard that recovery or restore, and everything \
         that clients have written since"
    } else {
        "To keep those transactions, stop the other members and run zkd recover here. To discard them"
    };
    ensure!(
        last <= end,
        "nothing was changed: {data_dir} has transactions up to {last}, but the recovered database ends with {end}. {advice}, add --yes; {KEPT}"
    );
    Ok(())
}

fn unpack(disk: &dyn Disk, interrupt: &Interrupt) -> anyhow::Result<()> {
    let is_snapshot =
        |name: &str| name.strip_prefix("snapshot.").is_some_and(|hex| i64::from_str_radix(hex, 16).is_ok());
    for entry in tar::Archive::new(io::stdin().lock()).entries()? {
        interrupt.check()?;
        let mut entry = entry?;
        let path = entry.path()?.to_string_lossy().into_owned();
        let name = path.strip_prefix(VERSION_DIR).and_then(|rest| rest.strip_prefix('/'));
        let Some(name) = name.filter(|name| SMALL_FILES.contains(name) || is_snapshot(name)) else {
            bail!("it has the file {}", Safe(&path))
        };
        disk.replace(Dir::Snapshots, name, &mut |out| io::copy(&mut entry, out).map(drop))?;
    }
    ensure!(!list_snapshots(disk)?.is_empty(), "it has no snapshot");
    Ok(())
}

fn read_id(data_dir: &Path) -> anyhow::Result<Option<Sid>> {
    let file = data_dir.join("myid");
    if !file.is_file() {
        return Ok(None);
    }
    let read = || anyhow::Ok(Sid(parse_myid(&read_text(&file)?)?));
    let id = read().with_context(|| format!("read {}", file.display()))?;
    Ok(Some(id))
}

fn write_id(data_dir: &Path, id: Sid) -> io::Result<()> {
    let file = data_dir.join("myid");
    fs::write(&file, format!("{}\n", id.0))?;
    give_to_owner(&file, data_dir)?;
    File::open(&file)?.sync_all()?;
    sync_dir(data_dir)
}
