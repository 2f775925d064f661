//! Decides which protections apply after a restore or a recovery (docs/operator-guide/backup.md, "What a restore keeps").

use super::{KeptProtections, ProtectionHistory, ProtectionVersion, SavedSettings};
use crate::database::tree::{SettingsZnode, Tree};
use crate::wire::ids::{Epoch, Zxid};

/// The shared settings in one data directory or backup.
#[derive(Clone, Debug, Default)]
pub struct FoundSettings {
    /// The settings that a server would store if it started there.
    pub settings: SavedSettings,
    /// The txn that created the settings znode. `None` if there is no such znode, or the database could not be read.
    origin: Option<CreatingTxn>,
}

/// Identifies a txn across ensembles, which all count through the same zxids.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct CreatingTxn {
    zxid: Zxid,
    time_ms: i64,
}

impl FoundSettings {
    /// Combines a server's `copy` with its database. Either may be missing or damaged.
    #[must_use]
    pub fn new(copy: Option<SavedSettings>, tree: Option<&Tree>) -> Option<Self> {
        let znode = tree.and_then(SettingsZnode::find);
        let origin = znode.map(|znode| CreatingTxn { zxid: znode.created, time_ms: znode.created_ms });
        let settings = match (copy, tree.and_then(SavedSettings::in_tree)) {
            (None, stored) => stored?,
            (Some(copy), None) => copy.resolved(),
            // 0.3.0 does not update the copy, and a server can stop before it does.
            (Some(copy), Some(stored)) if stored.zxid > copy.zxid => copy.followed_by(stored).resolved(),
            (Some(copy), Some(_)) => copy.resolved(),
        };
        Some(Self { settings, origin })
    }

    /// Whether these settings were written after `other`, given that both are of one ensemble.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let own = &self.settings;
        let other = &other.settings;
        if own.history.is_later_than(&other.history) {
            true
        } else if other.history.is_later_than(&own.history) {
            false
        } else {
            own.zxid > other.zxid
        }
    }

    /// Whether there are no protections here, and not because an operator has removed those of `other`.
    fn never_had(&self, other: &Self) -> bool {
        self.settings.values.only_protections().is_empty() && !self.continues(other)
    }

    /// Whether these protections are known to have been made from `other`.
    fn continues(&self, other: &Self) -> bool {
        let history = &self.settings.history;
        if history.includes(&other.settings.history) {
            return true;
        }
        if history.shares_version_with(&other.settings.history) {
            // The other protections have a change that these lack.
            return false;
        }
        // Releases before 0.5.0 record no history, but a znode that one txn has created is the same znode.
        let is_same_znode = self.origin.is_some() && self.origin == other.origin;
        is_same_znode && self.settings.zxid > other.settings.zxid
    }
}

/// What is known about the relation of a source and a target.
#[derive(Clone, Copy, Debug)]
pub enum Kinship {
    /// Both are of one ensemble, as in a recovery.
    SameEnsemble,
    /// They may be different ensembles.
    Unknown {
        /// The newest epoch in the target's directories.
        target_epoch: Epoch,
    },
}

/// The shared settings that a restore or a recovery has found.
#[derive(Debug)]
pub struct ProtectionChoice<'a> {
    /// The settings in the database that is being restored.
    pub restored: &'a FoundSettings,
    /// The newest settings in the source. They can be newer than `restored` in a point-in-time restore.
    pub source: &'a FoundSettings,
    /// The newest settings in the directories that are being replaced.
    pub target: Option<&'a FoundSettings>,
    /// How `source` and `target` are related.
    pub kinship: Kinship,
}

impl ProtectionChoice<'_> {
    /// The newest settings of the source that matter. A backup can continue with the empty database of rebuilt hosts; that it has
    /// no protections does not mean that they were removed.
    fn newest_of_source(&self) -> &FoundSettings {
        if self.source.never_had(self.restored) { self.restored } else { self.source }
    }

    /// Whether the protections that were `found` in the source take the place of the target's.
    fn prefers(&self, found: &FoundSettings) -> bool {
        let Some(target) = self.target else { return true };
        match self.kinship {
            Kinship::SameEnsemble => found.is_newer_than(target),
            Kinship::Unknown { target_epoch } => {
                if target.never_had(found) {
                    return true;
                }
                // A clone begins with the history of its original, but its later changes are not meant for the original.
                let is_of_clone = found.settings.history.current().is_of_later_restore_than(target_epoch);
                let is_known_to_target = target.settings.history.includes(&found.settings.history);
                found.continues(target) && !is_of_clone && !is_known_to_target
            }
        }
    }

    /// The target's settings, if their protections stay. Otherwise those of the source apply.
    #[must_use]
    pub fn staying(&self) -> Option<&SavedSettings> {
        if self.prefers(self.newest_of_source()) || self.prefers(self.restored) {
            return None;
        }
        Some(&self.target?.settings)
    }

    /// The file `sharedSettings` for each restored server. `None` if the restored database already has the right protections.
    ///
    /// | Preferred to the target's protections | Protections that apply | Protections that they overrule |
    /// |---|---|---|
    /// | the newest of the source | the newest of the source | the restored ones |
    /// | only the restored ones | the restored ones | the newest of the source |
    /// | neither | the target's | the restored ones, and the newest of the source |
    #[must_use]
    pub fn file(&self) -> Option<SavedSettings> {
        let newest = self.newest_of_source();
        let restored = &self.restored.settings;
        let (chosen, kept) = if self.prefers(newest) {
            (&newest.settings, keep_from_source(&newest.settings, restored))
        } else {
            let chosen = self.staying().unwrap_or(restored);
            let overruled = [&restored.history, &newest.settings.history];
            (chosen, KeptProtections::new(&chosen.values, &chosen.history, &overruled))
        };
        let file = SavedSettings { zxid: chosen.zxid, time_ms: chosen.time_ms, kept: Some(kept), ..restored.clone() };
        if file.superseding().is_some() { Some(file) } else { None }
    }

    /// Like [`Self::file`], but without a shared password or operators, so that those in the servers' configuration apply. `zxid`
    /// is that of the new database.
    #[must_use]
    pub fn file_without_operators(&self, zxid: Zxid) -> SavedSettings {
        let restored = &self.restored.settings;
        let file = self.file().unwrap_or_else(|| restored.clone());
        let SavedSettings { values, mut history, .. } = file.resolved();
        // This is a change that the clone makes, so neither a later backup of the original nor the original itself follows it.
        // Every host must derive the same version.
        let checksum = crc32fast::hash(history.to_string().as_bytes());
        history.push(ProtectionVersion::new(zxid, u64::from(checksum)));
        let kept = KeptProtections::new(&values.without_operators(), &history, &[&restored.history]);
        SavedSettings { kept: Some(kept), ..file }
    }
}

/// Keeps the `newest` protections of the source in place of the `restored` ones.
///
/// | The restored protections | What lets the kept ones supersede them |
/// |---|---|
/// | were not made from `newest` | The kept history includes the restored version, so it is the later one. |
/// | were made from `newest` | The kept history cannot be the later one, so `replaces` names the restored version. |
fn keep_from_source(newest: &SavedSettings, restored: &SavedSettings) -> KeptProtections {
    // The kept protections replace no version of the target, so that they yield to what another host has kept.
    let mut kept = KeptProtections::new(&newest.values, &newest.history, &[&ProtectionHistory::default()]);
    kept.history.overrule(restored.history.current());
    if restored.history.includes(&newest.history) {
        // A data directory has kept `newest` in place of a database whose protections were made from `newest`.
        kept.replaces.push(restored.history.current());
    }
    kept
}
