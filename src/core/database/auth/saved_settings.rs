//! The file `sharedSettings`: a server's copy of the last intact shared settings, and the protections that it has kept.
//!
//! *Protections* are the shared settings that restrict access ([`ProtectionKind`]). A restore must not undo them, so they are *kept*
//! in this file. Kept protections either *supersede* those in the database, and are then written there, or *conflict* with them
//! until an operator decides.

use super::{ProtectionHistory, ProtectionVersion};
use crate::config::{ProtectionKind, SharedSettings};
use crate::database::tree::{SettingsZnode, Tree};
use crate::wire::ids::Zxid;

/// The name of the line with [`KeptProtections::replaces`].
const REPLACES: &str = "replaces";

/// Protections that a server has from before a restore, a recovery or a repair, and that the database lacks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeptProtections {
    /// The protections, without any other shared setting.
    pub values: SharedSettings,
    /// The versions that these protections have gone through.
    pub history: ProtectionHistory,
    /// The versions that a restore has overruled in favour of these protections. Empty in a file of 0.4.0, until the server has
    /// read its database.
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

    /// Whether these protections replace the stored ones. Once an operator has changed the stored ones, they never do.
    pub(super) fn supersedes(&self, stored: &ProtectionHistory) -> bool {
        if self.history.current() == stored.current() {
            // The version is the same, but the database must also record which versions were overruled. Otherwise a host that
            // has only an overruled version would store it.
            let is_unrecorded =
                |version: &ProtectionVersion| self.history.contains(*version) && !stored.contains(*version);
            return self.replaces.iter().any(is_unrecorded);
        }
        self.replaces.contains(&stored.current()) || self.history.is_later_than(stored)
    }

    /// Whether the stored protections were made from these, and not by way of a version that these have overruled.
    fn have_led_to(&self, stored: &ProtectionHistory) -> bool {
        let Some(later) = stored.after(self.history.current()) else { return false };
        !later.iter().any(|version| self.replaces.contains(version))
    }
}

/// The newest intact settings that a server knows. It keeps them in the file `sharedSettings` next to its snapshots.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SavedSettings {
    /// The settings, as the database has had them.
    pub values: SharedSettings,
    /// The history of their protections.
    pub history: ProtectionHistory,
    /// The txn that wrote `values`. After a restore, it is the txn that wrote the kept protections.
    pub zxid: Zxid,
    /// The time of the txn `zxid`, in ms since 1970. It identifies the txn, and is never used to order settings.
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
        let SettingsZnode { data, history, zxid, time_ms, is_sealed, .. } = SettingsZnode::find(tree)?;
        if !is_sealed {
            return None;
        }
        let text = std::str::from_utf8(data).ok()?;
        if !text.lines().all(|line| line.contains('=')) {
            return None;
        }
        let history = ProtectionHistory::read(&String::from_utf8_lossy(history), zxid, time_ms);
        Some(Self { values: SharedSettings::parse(data), history, zxid, time_ms, kept: None })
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

    /// Returns the next copy: the intact settings `stored` in the database, and the kept protections if they still matter.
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
        let kept = if is_needed { Some(kept) } else { None };
        Self { kept, ..stored }
    }

    /// The content of the file: a line with the version of the format, the zxid and the time; perhaps the kept protections and a
    /// line `-`; the settings; and a checksum.
    ///
    /// 0.4.0 reads the file only if it would write the same text. So the versions look like its lines of `KEY TIME`.
    #[must_use]
    pub fn text(&self) -> String {
        let Self { values, history, zxid, time_ms, kept } = self;
        let kept = match kept {
            Some(kept) => {
                let replaces = ProtectionVersion::list(REPLACES, &kept.replaces);
                format!("{}{replaces} 0\n{} 0\n* {time_ms}\n-\n", kept.values.text(), kept.history)
            }
            None => String::new(),
        };
        let text = format!("1 {zxid} {time_ms}\n{kept}{}{history} 0\n* {time_ms}\n", values.text());
        format!("{text}{:08x}\n", crc32fast::hash(text.as_bytes()))
    }

    /// Parses what [`Self::text`] has written. Returns `None` if the file is damaged.
    #[must_use]
    pub fn parse(file: &[u8]) -> Option<Self> {
        // The last line has eight hexadecimal digits and a newline.
        let (text, checksum) = file.split_last_chunk::<9>()?;
        if format!("{:08x}\n", crc32fast::hash(text)).as_bytes() != checksum {
            return None;
        }
        let text = std::str::from_utf8(text).ok()?;
        let header: Vec<_> = text.lines().next()?.split(' ').collect();
        let ["1", zxid, time_ms] = header[..] else { return None };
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
            // 0.4.0 wrote this file, and recorded no versions.
            saved.history = ProtectionHistory::default();
            values = completed_as_by_0_4_0(values, &saved.values);
        }
        let replaces = replaces.unwrap_or_default();
        saved.kept = Some(KeptProtections { values: values.only_protections(), history, replaces });
        Some(saved)
    }
}

/// Adds the `restored` protections that the `kept` ones lack, except for operators. A restore with 0.4.0 promised that they apply.
fn completed_as_by_0_4_0(kept: SharedSettings, restored: &SharedSettings) -> SharedSettings {
    let missing = restored.filter(|key, _| kept.get(key).is_none());
    let is_plain =
        |key: &str| !matches!(ProtectionKind::of(key), Some(ProtectionKind::Operators | ProtectionKind::Rules));
    let completed = kept.overlaid(missing.filter(|key, _| is_plain(key)));
    completed.with_refusals_of(&missing).with_revocations_of(restored)
}
