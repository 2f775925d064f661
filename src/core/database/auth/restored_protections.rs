//! Decides which protections apply after a restore or a recovery (docs/backup.md, "What a restore keeps").

use super::{KeptProtections, ProtectionHistory, SavedSettings};
use crate::database::tree::{SettingsZnode, Tree};
use crate::wire::ids::{Epoch, Zxid};

/// The shared settings in one data directory or backup.
#[derive(Clone, Debug, Default)]
pub struct FoundSettings {
    /// The settings that a server would store if it started there.
    pub settings: SavedSettings,
    /// The zxid and time of the txn that has created their znode, if the database could be read.
    origin: Option<(Zxid, i64)>,
}

impl FoundSettings {
    /// Combines a server's `copy` with its database. Either may be missing or damaged.
    #[must_use]
    pub fn new(copy: Option<SavedSettings>, tree: Option<&Tree>) -> Option<Self> {
        let origin = tree.and_then(SettingsZnode::find).map(|znode| (znode.created, znode.created_ms));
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
        let (own, other) = (&self.settings, &other.settings);
        own.history.is_later_than(&other.history) || !other.history.is_later_than(&own.history) && own.zxid > other.zxid
    }

    /// Whether there are no protections here, and not because an operator has removed those of `other`.
    fn never_had(&self, other: &Self) -> bool {
        self.settings.values.only_protections().is_empty() && !self.continues(other)
    }

    /// Whether these protections are known to have been made from `other`.
    fn continues(&self, other: &Self) -> bool {
        let (own, others) = (&self.settings.history, &other.settings.history);
        if own.shares_version_with(others) || own.includes(others) {
            return own.includes(others);
        }
        // Releases before 0.5.0 record no history, but a znode that one txn has created is the same znode.
        self.origin.is_some() && self.origin == other.origin && self.settings.zxid > other.settings.zxid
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
    /// Those in the database that it writes.
    pub restored: &'a FoundSettings,
    /// The newest in the source.
    pub source: &'a FoundSettings,
    /// The newest in the directories that it replaces.
    pub target: Option<&'a FoundSettings>,
    /// How the last two are related.
    pub kinship: Kinship,
}

impl ProtectionChoice<'_> {
    /// A backup can go on with the empty database of rebuilt hosts.
    fn newest_of_source(&self) -> &FoundSettings {
        if self.source.never_had(self.restored) { self.restored } else { self.source }
    }

    /// Whether the protections that were `found` in the source take the place of the target's.
    fn prefers(&self, found: &FoundSettings) -> bool {
        let Some(target) = self.target else { return true };
        match self.kinship {
            Kinship::SameEnsemble => found.is_newer_than(target),
            Kinship::Unknown { target_epoch } => {
                // A clone begins with the history of its original.
                let is_of_clone = found.settings.history.current().is_of_later_restore_than(target_epoch);
                let is_known = target.settings.history.includes(&found.settings.history);
                target.never_had(found) || found.continues(target) && !is_of_clone && !is_known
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

    /// The file that each restored server gets, unless the restored database needs no change.
    #[must_use]
    pub fn file(&self) -> Option<SavedSettings> {
        let newest = self.newest_of_source();
        let restored = &self.restored.settings;
        let (chosen, kept) = if self.prefers(newest) {
            // They overrule nothing, so that they give way to what another host has kept.
            let SavedSettings { values, history, .. } = &newest.settings;
            let mut kept = KeptProtections::new(values, history, &[&ProtectionHistory::default()]);
            kept.history.overrule(restored.history.current());
            if restored.history.includes(history) {
                // A data directory has kept them in place of a database that was made from them.
                kept.replaces.push(restored.history.current());
            }
            (&newest.settings, kept)
        } else {
            let chosen = self.staying().unwrap_or(restored);
            let overruled = [&restored.history, &newest.settings.history];
            (chosen, KeptProtections::new(&chosen.values, &chosen.history, &overruled))
        };
        let file = SavedSettings { zxid: chosen.zxid, time_ms: chosen.time_ms, kept: Some(kept), ..restored.clone() };
        file.superseding().is_some().then_some(file)
    }
}
