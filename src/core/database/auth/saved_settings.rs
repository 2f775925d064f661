//! The file `sharedSettings`: a server's copy of the last intact shared settings, and the protections that it has kept.

use super::{ProtectionHistory, ProtectionVersion};
use crate::config::{ProtectionKind, SharedSettings};
use crate::database::tree::{SettingsZnode, Tree};
use crate::wire::ids::Zxid;

/// The name of the line with [`KeptProtections::replaces`].
const REPLACES: &str = "replaces";

/// Protections that a server has from before a restore, a recovery or a repair, and that the database lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeptProtections {
    /// Only protections.
    pub values: SharedSettings,
    /// Their history.
    pub history: ProtectionHistory,
    /// The versions to which a restore has preferred them. Empty in a file of 0.4.0, until the server has read its database.
    pub(super) replaces: Vec<ProtectionVersion>,
}

impl KeptProtections {
    /// Keeps the protections among `values` in place of those with the `overruled` histories.
    pub(super) fn new(values: &SharedSettings, history: &ProtectionHistory, overruled: &[&ProtectionHistory]) -> Self {
        let mut kept = Self { values: values.only_protections(), history: history.clone(), replaces: Vec::new() };
        for other in overruled {
            kept.history.overrule(other.current());
            kept.replaces.push(other.current());
        }
        kept
    }

    /// Whether they take the place of the stored protections. After an operator's next change they never do.
    pub(super) fn supersedes(&self, stored: &ProtectionHistory) -> bool {
        if self.history.current() == stored.current() {
            // The database must record what was overruled, or a host that has only that would store it.
            return self.replaces.iter().any(|version| self.history.contains(*version) && !stored.contains(*version));
        }
        self.replaces.contains(&stored.current()) || self.history.is_later_than(stored)
    }

    /// Whether the stored protections were made from these, and not by way of a version that these have overruled.
    fn have_led_to(&self, stored: &ProtectionHistory) -> bool {
        let later = stored.after(self.history.current());
        later.is_some_and(|later| !later.iter().any(|version| self.replaces.contains(version)))
    }
}

/// The newest intact settings that a server knows. It keeps them in the file `sharedSettings` next to its snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SavedSettings {
    /// The settings, as the database has had them.
    pub values: SharedSettings,
    /// The history of their protections.
    pub history: ProtectionHistory,
    /// The txn that has written them. After a restore: the one that has written the kept protections.
    pub zxid: Zxid,
    /// When that was, ms since 1970. It identifies the txn, and decides nothing.
    pub time_ms: i64,
    /// Protections that differ from those among `values`.
    pub kept: Option<KeptProtections>,
}

impl SavedSettings {
    /// The name of the file.
    pub const FILE: &'static str = "sharedSettings";

    /// The settings in a tree, if it has intact ones.
    #[must_use]
    pub fn in_tree(tree: &Tree) -> Option<Self> {
        let SettingsZnode { data, history, zxid, time_ms, .. } =
            SettingsZnode::find(tree).filter(|znode| znode.is_sealed)?;
        let is_text = std::str::from_utf8(data).is_ok_and(|text| text.lines().all(|line| line.contains('=')));
        let history = ProtectionHistory::read(&String::from_utf8_lossy(history), zxid, time_ms);
        is_text.then(|| Self { values: SharedSettings::parse(data), history, zxid, time_ms, kept: None })
    }

    /// The kept protections, if they take the place of the stored ones.
    pub(super) fn superseding(&self) -> Option<&KeptProtections> {
        self.kept.as_ref().filter(|kept| kept.supersedes(&self.history))
    }

    /// The kept protections, if only an operator can decide between them and the stored ones.
    pub(super) fn conflicting(&self) -> Option<&KeptProtections> {
        self.kept.as_ref().filter(|kept| !kept.supersedes(&self.history))
    }

    /// These settings as they are once the superseding protections have been stored.
    #[must_use]
    pub fn resolved(&self) -> Self {
        let mut resolved = Self { kept: None, ..self.clone() };
        if let Some(kept) = self.superseding() {
            resolved.values = self.values.with_protections_of(&kept.values);
            resolved.history = kept.history.clone();
        }
        resolved
    }

    /// The settings that a server applies. Until an operator has settled a conflict, the revocations of both sides apply.
    pub(super) fn in_force(&self) -> SharedSettings {
        match self.conflicting() {
            Some(kept) => self.values.with_revocations_of(&kept.values),
            None => self.resolved().values,
        }
    }

    /// The copy after the database has got the intact settings `stored`.
    pub(super) fn followed_by(self, stored: Self) -> Self {
        let Some(mut kept) = self.kept else { return stored };
        if kept.replaces.is_empty() {
            // 0.4.0 has recorded the values that it has restored, and not their version.
            let is_as_restored = stored.values.only_protections() == self.values.only_protections();
            let replaced = if is_as_restored { &stored.history } else { &self.history };
            kept = KeptProtections::new(&kept.values, &kept.history, &[replaced]);
        }
        let is_conflict = !kept.have_led_to(&stored.history) && kept.values != stored.values.only_protections();
        // Even with equal values, a later version must be stored, or a host with an earlier one could replace them.
        let is_needed = is_conflict || kept.supersedes(&stored.history);
        Self { kept: is_needed.then_some(kept), ..stored }
    }

    /// The content of the file: a line with the version of the format, the zxid and the time; perhaps the kept protections and a
    /// line `-`; the settings; and a checksum.
    ///
    /// 0.4.0 reads the file only if it would write the same text. So the versions look like its lines of `KEY TIME`.
    #[must_use]
    pub fn text(&self) -> String {
        let Self { values, history, zxid, time_ms, kept } = self;
        let kept = kept.as_ref().map_or_else(String::new, |kept| {
            let replaces = ProtectionVersion::list(REPLACES, &kept.replaces);
            format!("{}{replaces} 0\n{} 0\n* {time_ms}\n-\n", kept.values.text(), kept.history)
        });
        let text = format!("1 {zxid} {time_ms}\n{kept}{}{history} 0\n* {time_ms}\n", values.text());
        format!("{text}{:08x}\n", crc32fast::hash(text.as_bytes()))
    }

    /// Returns `None` if the file is damaged.
    #[must_use]
    pub fn parse(file: &[u8]) -> Option<Self> {
        let (text, checksum) = file.split_last_chunk::<9>()?;
        if format!("{:08x}\n", crc32fast::hash(text)).as_bytes() != checksum {
            return None;
        }
        let text = std::str::from_utf8(text).ok()?;
        let ["1", zxid, time_ms] = *text.lines().next()?.split(' ').collect::<Vec<_>>() else { return None };
        let zxid = zxid.parse().ok()?;
        let time_ms = time_ms.parse().ok()?;
        let section = |text: &str| Self {
            values: SharedSettings::parse(text.as_bytes()),
            history: ProtectionHistory::read(text, zxid, time_ms),
            zxid,
            time_ms,
            kept: None,
        };
        let Some((kept_text, stored_text)) = text.split_once("\n-\n") else { return Some(section(text)) };
        let Self { mut values, history, .. } = section(kept_text);
        let mut saved = section(stored_text);
        let replaces = ProtectionVersion::parse_list(REPLACES, kept_text);
        if replaces.is_none() {
            saved.history = ProtectionHistory::default();
            values = completed_as_by_0_4_0(values, &saved.values);
        }
        let replaces = replaces.unwrap_or_default();
        saved.kept = Some(KeptProtections { values: values.only_protections(), history, replaces });
        Some(saved)
    }
}

/// A restore with 0.4.0 has promised the restored protections that the `kept` ones lack, except for operators.
fn completed_as_by_0_4_0(kept: SharedSettings, restored: &SharedSettings) -> SharedSettings {
    let missing = restored.filter(|key, _| kept.get(key).is_none());
    let is_plain =
        |key: &str| !matches!(ProtectionKind::of(key), Some(ProtectionKind::Operators | ProtectionKind::Rules));
    kept.overlaid(missing.filter(|key, _| is_plain(key))).with_refusals_of(&missing).with_revocations_of(restored)
}
