//! Loads and verifies a database as of a point in time, for `zkd restore`, `zkd recover` and `zkd export`.

use anyhow::bail;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::read_until::{ReadDatabase, each_txn};
use zkd_core::database::tree::TreeOptions;
use zkd_core::files::suspect_tree::{self, ACCEPT_FILE};
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::load_database_until;
use zkd_io::terminal::report_error;

use super::offline::{LogPosition, zoned_time};

/// Loads the database as it was at a position in the log.
pub(crate) fn load_database(disk: &dyn Disk, position: &LogPosition) -> anyhow::Result<(Database, ReadDatabase)> {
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
    if loader.fails_digests() {
        report_mismatch(disk, &read)?;
    } else if suspect_tree::is_suspect(disk, false).unwrap_or(false) {
        report_error(&anyhow::anyhow!("this tree failed its digest check when its server started, so it can be wrong"));
    }
    Ok((loader.finish(std::sync::Arc::new(AuthConfig::default())).0, read))
}

/// Fails for a tree that differs from the last digest, unless that can be normal, or the operator has accepted the tree.
fn report_mismatch(disk: &dyn Disk, read: &ReadDatabase) -> anyhow::Result<()> {
    if read.replayed == 0 {
        // Apache's snapshots are fuzzy: it keeps applying writes while it takes one. Only the log after it, which is missing
        // here, makes it consistent.
        let warning = "the snapshot's digest does not match its data; this can be normal if an Apache server wrote the snapshot, \
             otherwise check the data";
        report_error(&anyhow::anyhow!(warning));
        return Ok(());
    }
    let mismatch = "the tree that results from replaying the log differs from the last digest in it";
    if !suspect_tree::is_accepted(disk).unwrap_or(false) {
        bail!(
            "{mismatch}: the files are damaged, or the leader that wrote the digest had a wrong tree. To use a data directory \
             nevertheless, create an empty file {ACCEPT_FILE} beside its snapshots"
        );
    }
    report_error(&anyhow::anyhow!("{mismatch}; using it because of the file {ACCEPT_FILE}"));
    Ok(())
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
