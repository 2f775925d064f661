//! The shared settings that keep somebody out. The table of settings marks their keys.

use std::collections::{BTreeMap, BTreeSet};

use super::{AppMode, AppRule, Key, RevokedIdentity, SharedSettings};

/// A kind of shared setting that keeps somebody out.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProtectionKind {
    /// `appRule.NAME`.
    Rules,
    /// `revokedClient.NAME`.
    Revocations,
    /// The superuser's password.
    Password,
    /// The other keys that name operators.
    Operators,
    /// `enforceQuota` and `protectQuotasAndRoot`.
    Quotas,
    /// `sessionSecret`.
    SessionSecret,
}

impl ProtectionKind {
    /// All of them.
    pub const ALL: [Self; 6] =
        [Self::Rules, Self::Revocations, Self::Password, Self::Operators, Self::Quotas, Self::SessionSecret];

    /// The protection that a key belongs to.
    #[must_use]
    pub fn of(key: &str) -> Option<Self> {
        Key::find(key)?.protection
    }

    /// Like [`Self::of`], but an application's rate limit counts as part of its rule, with which it is set and removed.
    #[must_use]
    pub fn including_rates(key: &str) -> Option<Self> {
        if key.starts_with("rateLimit.app.") { Some(Self::Rules) } else { Self::of(key) }
    }

    /// One of its keys.
    #[must_use]
    pub const fn key(self) -> &'static str {
        match self {
            Self::Rules => "appRule.NAME",
            Self::Revocations => "revokedClient.NAME",
            Self::Password => SharedSettings::SUPER_DIGEST,
            Self::Operators => "admin.operators",
            Self::Quotas => "enforceQuota",
            Self::SessionSecret => "sessionSecret",
        }
    }

    /// As in "does not enforce the shared rules".
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Rules => "rules",
            Self::Revocations => "revocations",
            Self::Password => "password",
            Self::Operators => "operators",
            Self::Quotas => "quotas",
            Self::SessionSecret => "session secret",
        }
    }

    /// Their names, with commas between them.
    #[must_use]
    pub fn list(all: &BTreeSet<Self>) -> String {
        all.iter().map(|protection| protection.name()).collect::<Vec<_>>().join(", ")
    }

    const fn names_operators(self) -> bool {
        matches!(self, Self::Password | Self::Operators)
    }
}

/// What the value of a protection means. It is parsed once, when the settings are read or the key is set.
#[derive(PartialEq, Eq)]
pub(super) enum Protection {
    Rule(AppRule),
    Revocation(RevokedIdentity),
    /// A value that is never compared by its parts, or an invalid rule or revocation.
    Opaque {
        kind: ProtectionKind,
        refuses_somebody: bool,
    },
}

impl Protection {
    /// Returns `None` if the key is not that of a protection.
    pub(super) fn parse(key: &str, value: &str) -> Option<Self> {
        let kind = ProtectionKind::of(key)?;
        let opaque = |refuses_somebody| Self::Opaque { kind, refuses_somebody };
        Some(match kind {
            ProtectionKind::Rules => match AppRule::parse(value) {
                Ok(rule) => Self::Rule(rule),
                Err(_) => opaque(true),
            },
            ProtectionKind::Revocations => match RevokedIdentity::from_text(value) {
                Some(revoked) => Self::Revocation(revoked),
                None => opaque(true),
            },
            ProtectionKind::Quotas => opaque(value.eq_ignore_ascii_case("true")),
            ProtectionKind::SessionSecret => {
                opaque(value.split(',').all(|secret| !["default", "none"].contains(&secret.trim())))
            }
            ProtectionKind::Password | ProtectionKind::Operators => opaque(true),
        })
    }

    const fn kind(&self) -> ProtectionKind {
        match self {
            Self::Rule(_) => ProtectionKind::Rules,
            Self::Revocation(_) => ProtectionKind::Revocations,
            Self::Opaque { kind, .. } => *kind,
        }
    }

    fn refuses_somebody(&self) -> bool {
        match self {
            Self::Rule(rule) => rule.mode != AppMode::Report,
            Self::Revocation(_) => true,
            Self::Opaque { refuses_somebody, .. } => *refuses_somebody,
        }
    }
}

impl SharedSettings {
    /// The keys whose values refuse somebody, with their kinds.
    pub fn protections(&self) -> impl Iterator<Item = (&str, ProtectionKind)> {
        let refusing = self.parsed().filter(|(_, protection)| protection.refuses_somebody());
        refusing.map(|(key, protection)| (key, protection.kind()))
    }

    /// These settings without those that make somebody an operator.
    #[must_use]
    pub fn without_operators(&self) -> Self {
        self.filter(|key, _| !ProtectionKind::of(key).is_some_and(ProtectionKind::names_operators))
    }

    /// The settings that a restore keeps.
    #[must_use]
    pub fn only_protections(&self) -> Self {
        self.filter(|key, _| ProtectionKind::including_rates(key).is_some())
    }

    /// These settings with the protections of `other` in place of their own.
    #[must_use]
    pub fn with_protections_of(&self, other: &Self) -> Self {
        self.filter(|key, _| ProtectionKind::including_rates(key).is_none()).overlaid(other.only_protections())
    }

    /// These settings with what the `kept` protections refuse in addition, and with the `keys` as they are there.
    ///
    /// # Errors
    /// If one of the keys is a protection on neither side.
    pub fn adopting(&self, kept: &Self, keys: &[String]) -> Result<Self, String> {
        let keys: Vec<_> = keys.iter().map(|key| Self::key(key)).collect();
        let own = self.only_protections();
        if let Some(unknown) = keys.iter().find(|key| own.get(key).is_none() && kept.get(key).is_none()) {
            return Err(format!("neither this member nor the ensemble has a security setting {unknown:?}"));
        }
        let others = self.with_refusals_of(kept).filter(|key, _| !keys.contains(&key));
        Ok(others.overlaid(kept.filter(|key, _| keys.contains(&key))))
    }

    /// The valid rules, with the names of their applications.
    fn rules(&self) -> impl Iterator<Item = (&str, &AppRule)> {
        self.parsed().filter_map(|(key, protection)| match protection {
            Protection::Rule(rule) => Some((key.strip_prefix("appRule.")?, rule)),
            Protection::Revocation(_) | Protection::Opaque { .. } => None,
        })
    }

    /// The revocation with this key, if it is valid.
    fn revocation(&self, key: &str) -> Option<&RevokedIdentity> {
        match self.protection(key)? {
            Protection::Revocation(revoked) => Some(revoked),
            Protection::Rule(_) | Protection::Opaque { .. } => None,
        }
    }

    /// Takes from `untrusted` only what refuses more: revocations, stricter modes, and new rules that overlap no other.
    #[must_use]
    pub fn with_refusals_of(&self, untrusted: &Self) -> Self {
        // A shared setting is stored as text, and what it means is derived from that text. A rule with another mode has no text
        // yet, so the rules are written as lines and read like stored settings.
        let mut lines = String::new();
        for (name, rule) in self.stricter_rules_in(untrusted) {
            let line = format!("appRule.{name}={rule}");
            // An escape in a subject can stand for a line end, at which the identity would become another one.
            if !line.contains(char::is_control) {
                lines += &line;
                lines.push('\n');
            }
        }
        let stricter = Self::parse(lines.as_bytes());
        self.with_revocations_of(untrusted).overlaid(stricter)
    }

    /// The rules that may be taken from `untrusted`, with the names of their applications.
    fn stricter_rules_in<'a>(&self, untrusted: &'a Self) -> Vec<(&'a str, AppRule)> {
        let known: BTreeMap<_, _> = self.rules().collect();
        let mut stricter = Vec::new();
        for (name, rule) in untrusted.rules() {
            if let Some(&old) = known.get(name) {
                // Only the mode is taken: other paths or another identity could admit somebody.
                if rule.mode > old.mode {
                    stricter.push((name, AppRule { mode: rule.mode, ..old.clone() }));
                }
            } else if !known.values().any(|old| rule.intrudes_on(old)) {
                stricter.push((name, rule.clone()));
            }
        }
        stricter
    }

    /// Whether a key that makes somebody an operator has another value in `other`, or none.
    #[must_use]
    pub fn has_other_operators_than(&self, other: &Self) -> bool {
        self.differences(other).any(|key| ProtectionKind::of(key).is_some_and(ProtectionKind::names_operators))
    }

    /// These settings with all revocations of `other` that reach further than their own.
    #[must_use]
    pub fn with_revocations_of(&self, other: &Self) -> Self {
        let reaching_further = other.filter(|key, _| match (self.revocation(key), other.revocation(key)) {
            (Some(old), Some(new)) => new.covers(old) && new != old,
            (None, Some(_)) => true,
            (_, None) => false,
        });
        self.clone().overlaid(reaching_further)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adopting_admits_nobody_whose_key_is_not_named() {
        let [early, late] = ["2026-01-01T00:00:00Z for x509:CN=a", "2026-02-01T00:00:00Z for x509:CN=a"];
        let stored = format!("maxCnxns=1\nrevokedClient.a={early}\nrevokedClient.b={late}\nrevokedClient.c={late}\n");
        let kept = format!("revokedClient.a={late}\nrevokedClient.b={early}\nsuperUser=bob\n");
        let adopt = |keys: &[&str]| {
            let keys: Vec<_> = keys.iter().map(|key| (*key).to_owned()).collect();
            let adopted =
                SharedSettings::parse(stored.as_bytes()).adopting(&SharedSettings::parse(kept.as_bytes()), &keys);
            adopted.map(|settings| settings.text())
        };
        let stricter = stored.replace(early, late);
        assert_eq!(adopt(&[]).unwrap(), stricter);
        let named = stricter.replace(&format!("revokedClient.c={late}"), "superUser=bob");
        assert_eq!(adopt(&["superUser", "revokedClient.c"]).unwrap(), named);
        assert!(adopt(&["maxCnxns"]).is_err());
    }

    #[test]
    fn an_untrusted_rule_can_only_refuse_more() {
        let known = "appRule.a=path=/a enforce for sasl:a\n";
        let added = "appRule.b=path=/b enforce for sasl:b\n";
        for (untrusted, expected) in [
            ("appRule.a=path=/a report for sasl:a", known),
            ("appRule.a=path=/a path=/b enforce for sasl:eve", known),
            ("appRule.a=path=/c removed for sasl:eve", &known.replace("enforce", "removed")),
            ("appRule.b=read=/a enforce for sasl:eve", known),
            ("appRule.b=path=/b enforce for sasl:a", known),
            (added, &format!("{known}{added}")),
        ] {
            let [known, untrusted] = [known, untrusted].map(|text| SharedSettings::parse(text.as_bytes()));
            assert_eq!(known.with_refusals_of(&untrusted).text(), expected);
        }
    }

    #[test]
    fn an_untrusted_rule_cannot_reach_a_known_identity_by_an_escape() {
        let known = SharedSettings::parse(b"appRule.a=path=/a enforce for x509:CN=a\n");
        let untrusted = SharedSettings::parse(br"appRule.b=path=/b enforce for x509:CN=a\0Ax");
        assert_eq!(untrusted.rules().count(), 1);
        assert_eq!(known.with_refusals_of(&untrusted), known);
    }

    #[test]
    fn an_invalid_revocation_is_kept_but_replaces_no_other() {
        let valid = SharedSettings::parse(b"revokedClient.a=2026-01-01T00:00:00Z for x509:CN=a\n");
        let invalid = SharedSettings::parse(b"revokedClient.a=soon\n");
        assert_eq!(invalid.text(), "revokedClient.a=soon\n");
        assert_eq!(invalid.protections().count(), 1);
        assert_eq!(valid.with_revocations_of(&invalid), valid);
        assert_eq!(invalid.with_revocations_of(&valid), valid);
    }

    #[test]
    fn a_value_that_refuses_nobody_is_no_protection() {
        let text = "appRule.a=path=/a report for sasl:a\nappRule.b=path=/b enforce for x509:CN=a report\nenforceQuota=false\nsessionSecret=x,none\n";
        let settings = SharedSettings::parse(text.as_bytes());
        assert_eq!(settings.protections().collect::<Vec<_>>(), [("appRule.b", ProtectionKind::Rules)]);
        for protection in ProtectionKind::ALL {
            assert_eq!(ProtectionKind::of(protection.key()), Some(protection));
            assert!(Key::find(protection.key()).is_some_and(|key| key.is_shared));
        }
    }
}
