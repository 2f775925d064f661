//! How far a server applies the shared settings, which decides whether it admits sessions and operators.

use std::collections::BTreeSet;

use crate::config::{ProtectionKind, SettingsTrust};
use crate::metrics::Warning;
use crate::wire::ids::Zxid;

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

    /// Whether a session may begin, if the txn `stored` has written the tree's settings. An operator's action can repair lost ones.
    #[must_use]
    pub fn admits(&self, stored: Zxid, is_action: bool) -> bool {
        !self.awaits(stored) && (is_action || self.trust != SettingsTrust::Lost)
    }

    /// The metrics, without the prefix `zk_`.
    #[must_use]
    pub fn gauges(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("shared_protections", self.protections.len() as u64),
            ("shared_protections_ignored", self.unenforced.len() as u64),
            ("shared_settings_damaged", (self.trust != SettingsTrust::Intact).into()),
        ]
    }
}
