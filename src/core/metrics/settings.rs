//! What a server reports about the shared settings, and about applications that cannot write.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::Warning;
use crate::config::ProtectionKind;
use crate::wire::ids::Zxid;

/// Where the shared settings that a server applies come from, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum SettingsTrust {
    /// From their znode, which is as `zkd config` has left it.
    #[default]
    Intact,
    /// The znode is damaged, and these are the last intact ones.
    LastIntact,
    /// The znode's ACL was changed, and the server knows no earlier state, or one with other operators. So nobody is an operator.
    Salvaged,
    /// The znode cannot be read, and the server knows no earlier state. So it serves no clients.
    Lost,
}

/// How a server applies the shared settings.
#[derive(Clone, Debug, Default)]
pub struct SettingsHealth {
    /// With `sharedSettings`: the txn whose settings it has applied.
    pub applied: Option<Zxid>,
    /// Where they come from.
    pub trust: SettingsTrust,
    /// The protections among them.
    pub protections: BTreeSet<ProtectionKind>,
    /// The kinds in which the protections that it has kept differ from the ensemble's.
    pub conflicts: BTreeSet<ProtectionKind>,
    /// Those `protections` of which it ignores a key.
    pub unenforced: BTreeSet<ProtectionKind>,
}

impl SettingsHealth {
    /// Whether the settings that the txn `stored` has written are not in force yet, so that a retired password may still work.
    #[must_use]
    pub fn awaits(&self, stored: Zxid) -> bool {
        self.applied.is_some_and(|applied| applied != stored)
    }

    /// What `zkd status` says about them.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        if self.trust != SettingsTrust::Intact {
            warnings.push(Warning::DamagedSettings { trust: self.trust });
        }
        if !self.unenforced.is_empty() {
            warnings.push(Warning::IgnoresSettings { protections: self.unenforced.clone() });
        }
        if !self.conflicts.is_empty() {
            warnings.push(Warning::KeptProtections { protections: self.conflicts.clone() });
        }
        warnings
    }
}

/// What a server reports about the protection of applications.
#[derive(Debug, Default)]
pub struct SettingsMetrics {
    /// The shared settings.
    pub health: Mutex<SettingsHealth>,
    /// On a leader: the names and subtrees of the applications whose quotas refuse writes.
    pub full_quotas: Mutex<Vec<(String, String)>>,
}

impl SettingsMetrics {
    /// Whether a session may begin, if the txn `stored` has written the tree's settings. An operator's action can repair lost ones.
    #[must_use]
    pub fn admits(&self, stored: Zxid, is_action: bool) -> bool {
        let health = self.health.lock();
        !health.awaits(stored) && (is_action || health.trust != SettingsTrust::Lost)
    }

    pub(super) fn gauges(&self) -> Vec<(&'static str, u64)> {
        let health = self.health.lock();
        vec![
            ("shared_protections", health.protections.len() as u64),
            ("shared_protections_ignored", health.unenforced.len() as u64),
            ("shared_settings_damaged", (health.trust != SettingsTrust::Intact).into()),
            ("app_quotas_full", self.full_quotas.lock().len() as u64),
        ]
    }

    pub(super) fn warnings(&self) -> Vec<Warning> {
        let full = self.full_quotas.lock().clone().into_iter().map(|(name, path)| Warning::FullQuota { name, path });
        self.health.lock().warnings().into_iter().chain(full).collect()
    }
}
