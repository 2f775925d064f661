//! Recognises a database that an earlier run of the same restore or recovery has written, so that a repetition changes nothing.

use std::hash::{DefaultHasher, Hash, Hasher};

use zkd_client::tree::child_path;
use zkd_core::config::SharedSettings;
use zkd_core::database::auth::SavedSettings;
use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::log_files::list_logs;
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::database::tree::Tree;
use zkd_core::files::new_database::{NewDatabase, members_in, read_epochs};
use zkd_core::files::restore::Existing;
use zkd_core::files::survivors::{is_recovered, last_txn_at};
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::path::CONFIG;
use zkd_io::disk::{Directories, ReadOnlyDisk};
use zkd_io::terminal::interrupt::Interrupt;

use super::RestoreTarget;
use super::protections::read_copy;
use crate::common::load::load_database;
use crate::common::offline::LogPosition;
use crate::common::watched_disk::watch_disk;

/// A database as a restore or a recovery writes it, before any server has used it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct UnusedDatabase {
    /// The zxid of its snapshot.
    pub(crate) zxid: Zxid,
    last_txn: Zxid,
    tree_hash: u64,
    members: String,
    settings: SharedSettings,
}

impl UnusedDatabase {
    /// What a server has, if it is unused. Anything that cannot be read is not.
    pub(crate) fn of_target(target: &RestoreTarget, interrupt: &Interrupt) -> Option<Self> {
        let disk = ReadOnlyDisk::open(&Directories { autocreate: false, ..target.directories.clone() }).ok()?;
        let snapshots = list_snapshots(&disk).ok()?;
        let [snapshot] = &*snapshots else { return None };
        let has_no_later_epoch = Existing::of(&disk).ok()?.epoch == snapshot.zxid.epoch();
        if !is_recovered(snapshot.zxid) || !has_no_later_epoch || !list_logs(&disk).ok()?.is_empty() {
            return None;
        }
        let last_txn = last_txn_at(snapshot.zxid, &read_epochs(&disk).ok()?);
        let (database, _) =
            load_database(&watch_disk(&disk, "comparing", interrupt), &LogPosition::LATEST, None).ok()?;
        let new = NewDatabase {
            zxid: snapshot.zxid,
            members: members_in(&database),
            protections: read_copy(&disk),
            ..NewDatabase::default()
        };
        Some(Self::planned(&database, last_txn, &new))
    }

    /// What `new` would make of `database`, whose last txn is `last_txn`.
    pub(crate) fn planned(database: &Database, last_txn: Zxid, new: &NewDatabase) -> Self {
        let settings = new.protections.clone().or_else(|| SavedSettings::in_tree(database.tree()));
        Self {
            zxid: new.zxid,
            last_txn,
            tree_hash: hash_of_lasting_znodes(database.tree()),
            members: new.members.as_ref().map(Ensemble::text).unwrap_or_default(),
            settings: settings.unwrap_or_default().resolved().values,
        }
    }
}

/// Two histories can have the same zxids, so the contents are compared too. The tree's own digest cannot do that: it changes when
/// the sessions end.
fn hash_of_lasting_znodes(tree: &Tree) -> u64 {
    let mut sum = 0_u64;
    let mut paths = vec!["/".to_owned()];
    while let Some(path) = paths.pop() {
        let Some(znode) = tree.find(&path) else { continue };
        paths.extend(znode.children().map(|name| child_path(&path, name)));
        let stat = znode.stat();
        if stat.ephemeral_owner == 0 && path != CONFIG {
            let mut hasher = DefaultHasher::new();
            (&path, znode.data(), znode.acl().as_bytes(), stat.mzxid, stat.mtime).hash(&mut hasher);
            // The order of children differs between loads.
            sum = sum.wrapping_add(hasher.finish());
        }
    }
    sum
}
