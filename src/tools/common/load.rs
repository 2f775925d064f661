//! Loads and verifies a database as of a point in time, for `zkd restore`, `zkd recover` and `zkd export`.

use std::path::Path;

use anyhow::bail;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::consent::{Consent, INITIALIZE_FILE, Loss};
use zkd_core::database::storage::read_until::{ReadDatabase, each_txn};
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::database::tree::TreeOptions;
use zkd_core::files::suspect_tree::MISMATCH_FILE;
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::load_database_until;
use zkd_io::terminal::report_error;

use super::offline::{LogPosition, zoned_time};

/// Has the name of an accepted loss, where an operator cannot write the file `initialize`.
pub(crate) const ACCEPT_LOSS_VARIABLE: &str = "ZKD_ACCEPT_LOSS";

/// Loads the database as it was at a position in the log. `data_dir` is the directory of `disk`, if that has the tree which the command
/// is to use, and in which the operator can therefore accept a tree that fails its digests.
pub(crate) fn load_database(
    disk: &dyn Disk,
    position: &LogPosition,
    data_dir: Option<&Path>,
) -> anyhow::Result<(Database, ReadDatabase)> {
    let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
    let Some(read) = load_database_until(disk, position.until, &mut loader)? else {
        bail!("there is no snapshot that is old enough: the oldest one is newer than the requested point in time")
    };
    for note in &read.notes {
        report_error(&anyhow::anyhow!("{note}"));
    }
    if let Some(deletion) = &position.deletion {
        report_error(&anyhow::anyhow!("{deletion}"));
    }
    if let Some(end_ms) = position.end_ms {
        let end = zoned_time(end_ms);
        report_error(&anyhow::anyhow!("the last transaction in this source is from {end}; it has no later changes"));
    }
    if let Some(until) = position.until.filter(|until| *until > read.last_zxid)
        && position.next.is_none()
    {
        refuse_missing(disk, until, &read)?;
    }
    let fails_digests = loader.fails_digests();
    let (database, _) = loader.finish(std::sync::Arc::new(AuthConfig::default()));
    // The files that a server writes after such a start agree with its tree, right or wrong.
    let has_failed_earlier = data_dir.is_some() && disk.size(Dir::Snapshots, MISMATCH_FILE).is_ok();
    if fails_digests && read.replayed > 0 {
        let mismatch = "the tree that results from replaying the log differs from the last digest in it";
        require_consent(disk, data_dir, &database, mismatch)?;
    } else if has_failed_earlier {
        require_consent(disk, data_dir, &database, "this tree failed its digest check when its server started")?;
    } else if fails_digests {
        // Apache's snapshots are fuzzy: it keeps applying writes while it takes one. Only the log after it, which is missing
        // here, makes it consistent.
        let warning = "the snapshot's digest does not match its data; this can be normal if an Apache server wrote the snapshot, \
             otherwise check the data";
        report_error(&anyhow::anyhow!(warning));
    }
    Ok((database, read))
}

/// Fails unless the operator has accepted this tree. The source is only read, so the consent is not used up.
fn require_consent(
    disk: &dyn Disk,
    data_dir: Option<&Path>,
    database: &Database,
    mismatch: &str,
) -> anyhow::Result<()> {
    let file = data_dir.unwrap_or_else(|| Path::new("")).join(INITIALIZE_FILE);
    let consent = Consent::read(disk, file.display().to_string(), None)?;
    let (zxid, digest) = (database.last_zxid(), database.tree().digest());
    let loss = Loss(format!("a copy of the unverified tree with digest {digest:#x} after transaction {zxid}"));
    if consent.accepts(&loss) {
        report_error(&anyhow::anyhow!(
            "{mismatch}; using it, because {INITIALIZE_FILE} has {}",
            consent.name_of(&loss)
        ));
        return Ok(());
    }
    let refusal = format!(
        "{mismatch}, so znodes may be missing or wrong: the files are damaged, or the leader that wrote the digest had a wrong tree"
    );
    if data_dir.is_none() {
        bail!(refusal);
    }
    bail!(
        "{refusal}. Use another member's files or a backup. To accept the loss instead, run `{}` and repeat this command",
        consent.command_for(&loss)
    )
}

/// Fails if the log ends before `until`. Zxids have gaps between epochs, so the log may skip `until` and still continue.
pub(crate) fn refuse_missing(disk: &dyn Disk, until: Zxid, read: &ReadDatabase) -> anyhow::Result<()> {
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
