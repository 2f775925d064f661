//! What a member remembers of its promises when an epoch file is damaged.

use zkd_core::database::storage::epochs::{EpochFile, write_epoch};
use zkd_core::database::storage::recovery::RecoveryOptions;
use zkd_core::database::storage::{Dir, Disk};
use zkd_core::database::tree::TreeOptions;
use zkd_core::files::load::recover_or_repair;
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::wire::ids::Epoch;

use crate::support::disk::SimDisk;

/// Starts a member whose files are damaged, and returns the epoch that it has accepted.
fn accepted_at_start(disk: &SimDisk) -> Epoch {
    let options = RecoveryOptions { is_ensemble_member: true, ..RecoveryOptions::default() };
    let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
    let (_, damage) = recover_or_repair(disk, &options, true, &mut loader).expect("a start");
    damage.expect("the damage is noticed").epochs.accepted
}

#[test]
fn a_promise_that_only_current_epoch_shows_outlasts_a_power_cut() {
    let disk = SimDisk::default();
    write_epoch(&disk, EpochFile::Accepted, 3).expect("written");
    write_epoch(&disk, EpochFile::Current, 2).expect("written");
    // The process is killed between this write and its flush.
    disk.overwrite(Dir::Snapshots, EpochFile::Current.name(), b"3").expect("written");
    disk.flip(Dir::Snapshots, EpochFile::Accepted.name(), 0, 6);

    assert_eq!(accepted_at_start(&disk), 3);
    disk.lose_unflushed();
    assert_eq!(accepted_at_start(&disk), 3);
}
