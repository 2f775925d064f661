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
        ["rules", "revocations", "password", "operators", "quotas", "session secret"][self as usize]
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

impl SharedSettings {
    /// The keys whose values refuse somebody, with their kinds.
    pub fn protections(&self) -> impl Iterator<Item = (&str, ProtectionKind)> {
        self.iter().filter_map(|(key, value)| {
            let protection = ProtectionKind::of(key)?;
            let is_idle = match protection {
                ProtectionKind::Rules => AppRule::parse(value).is_ok_and(|rule| rule.mode == AppMode::Report),
                ProtectionKind::Quotas => !value.eq_ignore_ascii_case("true"),
                ProtectionKind::SessionSecret => value.split(',').any(|secret| secret.trim() == "none"),
                ProtectionKind::Revocations | ProtectionKind::Password | ProtectionKind::Operators => false,
            };
            (!is_idle).then_some((key, protection))
        })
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
        if let Some(unknown) = keys.iter().find(|key| own.get(key).or_else(|| kept.get(key)).is_none()) {
            return Err(format!("neither this member nor the ensemble has a protection {unknown:?}"));
        }
        let others = self.with_refusals_of(kept).filter(|key, _| !keys.contains(&key));
        Ok(others.overlaid(kept.filter(|key, _| keys.contains(&key))))
    }

    fn rules(&self) -> impl Iterator<Item = (&str, AppRule)> {
        self.iter().filter_map(|(key, value)| Some((key.strip_prefix("appRule.")?, AppRule::parse(value).ok()?)))
    }

    /// Takes from `untrusted` only what refuses more: revocations, stricter modes, and new rules that overlap no other.
    #[must_use]
    pub fn with_refusals_of(&self, untrusted: &Self) -> Self {
        let known: BTreeMap<_, _> = self.rules().collect();
        let stricter = untrusted.rules().filter_map(|(name, rule)| {
            let rule = match known.get(name) {
                Some(old) => (rule.mode > old.mode).then(|| AppRule { mode: rule.mode, ..old.clone() }),
                None => Some(rule).filter(|rule| !known.values().any(|old| rule.intrudes_on(old))),
            };
            Some(format!("appRule.{name}={}\n", rule?))
        });
        self.with_revocations_of(untrusted).overlaid(Self::parse(stricter.collect::<String>().as_bytes()))
    }

    /// Whether a key that makes somebody an operator has another value in `other`, or none.
    #[must_use]
    pub fn has_other_operators_than(&self, other: &Self) -> bool {
        self.differences(other).any(|key| ProtectionKind::of(key).is_some_and(ProtectionKind::names_operators))
    }

    /// These settings with all revocations of `other` that reach further than their own.
    #[must_use]
    pub fn with_revocations_of(&self, other: &Self) -> Self {
        let reaches_further = |key: &str, new: RevokedIdentity| match self.get(key).and_then(RevokedIdentity::from_text)
        {
            Some(old) => new.covers(&old) && new != old,
            None => true,
        };
        self.clone().overlaid(other.filter(|key, value| {
            ProtectionKind::of(key) == Some(ProtectionKind::Revocations)
                && RevokedIdentity::from_text(value).is_some_and(|new| reaches_further(key, new))
        }))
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
