//! Begins a new database with the ACLs of Bitnami's image.
//!
//! That image starts a server, and sets them with zkCli.sh. Here they are in `snapshot.0`, so the tree is never open. Every member
//! writes the same snapshot. There is no txn and no ACL version changes, so the database still counts as empty: a member that joins
//! an existing ensemble replaces it by the leader's.

use std::io;
use std::sync::Arc;

use zkd_core::config::{Compression, Config};
use zkd_core::database::pipeline::{Database, DatabaseBuilder};
use zkd_core::database::storage::Disk;
use zkd_core::database::storage::log_files::list_logs;
use zkd_core::database::storage::recovery::DatabaseOrigin;
use zkd_core::database::storage::snapshot::Trailer;
use zkd_core::database::storage::snapshot_files::{SnapshotFile, list_snapshots, write_snapshot};
use zkd_core::database::tree::{TreeOptions, WalkProgress};
use zkd_core::files::load::recover;
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{Acl, AclBytes, OpCode, Perms};
use zkd_core::wire::txn::{LogEntry, SetAclTxn, Txn, TxnHeader};
use zkd_io::disk::{ReadOnlyDisk, RealDisk};
use zkd_server::node::ServerSettings;
use zkd_server::process::keep_files_private;

const PATHS: [&str; 3] = ["/", "/zookeeper", "/zookeeper/quota"];

/// If the server would begin a new database, writes one in which only these SASL `users` have permissions on the [`PATHS`].
pub(super) fn write_if_new(config: &Config, users: &[&str]) -> anyhow::Result<()> {
    keep_files_private();
    // The server meets the same errors next, and reports them with their own exit status.
    let Ok(settings) = ServerSettings::from_config(config) else { return Ok(()) };
    let Ok(disk) = RealDisk::open(&settings.directories()) else { return Ok(()) };
    if is_new(&settings)? {
        write(&disk, database_for(users))?;
        tracing::info!("the new database gives {} only to the users in ZOO_SERVER_USERS", PATHS.join(", "));
    }
    Ok(())
}

fn is_new(settings: &ServerSettings) -> anyhow::Result<bool> {
    let disk = ReadOnlyDisk::open(&settings.directories())?;
    // Existing data must not be loaded twice.
    if !list_logs(&disk)?.is_empty() || list_snapshots(&disk)?.iter().any(|file| file.zxid != Zxid::ZERO) {
        return Ok(false);
    }
    let recovered = recover(&disk, &settings.recovery, &mut DatabaseLoader::new(TreeOptions::default(), 0));
    Ok(recovered.is_ok_and(|recovered| recovered.origin == DatabaseOrigin::New))
}

fn database_for(users: &[&str]) -> Database {
    let entries: Vec<_> = users
        .iter()
        .map(|user| Acl { perms: Perms::ALL, scheme: Some("sasl".into()), id: Some((*user).into()) })
        .collect();
    let acl = AclBytes::encode_list(&entries);
    let mut builder = DatabaseBuilder::new(TreeOptions::default());
    for path in PATHS {
        let header = TxnHeader { session: SessionId(0), cxid: 0, zxid: Zxid::ZERO, time_ms: 0, op: OpCode::SET_ACL };
        let txn = Txn::SetAcl(SetAclTxn { path: path.into(), acl: AclBytes::from_valid_bytes(&acl), version: 0 });
        builder.apply(&LogEntry { header, txn, digest: None });
    }
    builder.finish(Arc::default())
}

fn write(disk: &dyn Disk, mut database: Database) -> io::Result<()> {
    let mut body = Vec::new();
    let snapshot = database.begin_snapshot(&mut body).ok_or_else(|| io::Error::other("a snapshot is being written"))?;
    while matches!(database.continue_snapshot(snapshot, 1 << 20, &mut body), WalkProgress::More) {}
    let written = write_snapshot(disk, &SnapshotFile::new(Zxid::ZERO, Compression::Plain), &mut |out| {
        out.write_body(&body)?;
        Ok(Trailer { digest: None, last_zxid: None })
    });
    written.map(drop)
}
