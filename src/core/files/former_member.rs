//! Recognises the data of a member of an ensemble, which a standalone server must not serve by itself.

use super::new_database::members_in;
use crate::database::pipeline::Database;
use crate::database::storage::Disk;
use crate::database::storage::epochs::{EpochFile, is_epoch_of_restore, read_epoch};
use crate::replication::zab::{Ensemble, EnsembleRecord};
use crate::wire::ids::{Epoch, Sid, Zxid};

/// Returns `currentEpoch` if other voters may have gone on with this history, which ends with the txn `last`.
#[must_use]
pub fn epoch_as_member(
    disk: &dyn Disk,
    my_id: Option<Sid>,
    database: &Database,
    last: Zxid,
    record: Option<&EnsembleRecord>,
) -> Option<Epoch> {
    // Only members write this file. The epoch in a zxid shows nothing: a standalone server's counter carries over into it.
    let epoch = read_epoch(disk, EpochFile::Current).ok().flatten().unwrap_or(0);
    if epoch <= 0 || is_epoch_of_restore(epoch) {
        return None;
    }
    let fork =
        record.and_then(|record| record.epochs.last_epoch().filter(|newest| record.epochs.is_standalone(*newest)));
    let has_served_alone = fork.is_some_and(|fork| last.epoch() == fork || last.epoch() > epoch);
    let recorded = record.filter(|record| !record.is_outdated(epoch)).map(|record| record.configurations.clone());
    let members =
        recorded.filter(|members| !members.is_empty()).unwrap_or_else(|| members_in(database).into_iter().collect());
    // The data of an observer, or of a follower that its leader does not list, are not the only voter's.
    let is_only_voter =
        |members: &Ensemble| my_id.map_or_else(|| members.servers().count() == 1, |me| members.voters().eq([me]));
    let was_only_voter = !members.is_empty() && members.iter().all(is_only_voter);
    (!has_served_alone && !was_only_voter).then_some(epoch)
}
