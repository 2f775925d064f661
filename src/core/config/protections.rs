//! The shared settings that keep somebody out, and how they outlast going back in time.

use std::collections::{BTreeMap, BTreeSet};

use super::{AppRule, SharedSettings};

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
        match key.split_once('.').map_or(key, |(family, _)| family) {
            "appRule" => Some(Self::Rules),
            "revokedClient" => Some(Self::Revocations),
            "superUser" | "X509AuthenticationProvider" => Some(Self::Operators),
            "enforceQuota" | "protectQuotasAndRoot" => Some(Self::Quotas),
            _ => Self::ALL.into_iter().find(|protection| protection.key() == key),
        }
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

/// Whether the newest value of a key outlasts a restore. Revocations add up instead.
fn is_kept(key: &str) -> bool {
    ProtectionKind::of(key).is_some_and(|kind| kind != ProtectionKind::Revocations) || application_of(key).is_some()
}

fn application_of(key: &str) -> Option<&str> {
    key.strip_prefix("appRule.").or_else(|| key.strip_prefix("rateLimit.app."))
}

impl SharedSettings {
    /// The keys whose values refuse somebody, with their kinds.
    pub fn protections(&self) -> impl Iterator<Item = (&str, ProtectionKind)> {
        self.iter().filter_map(|(key, value)| {
            let protection = ProtectionKind::of(key)?;
            let is_idle = match protection {
                ProtectionKind::Rules => {
                    value.split(' ').take_while(|word| *word != "for").any(|word| word == "report")
                }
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

    /// Records the time of the protections that differ from those `before`.
    pub fn record_changes(&mut self, before: &Self, now_ms: i64) {
        let mut times = before.times.clone();
        self.differences(before).filter(|key| is_kept(key)).for_each(|key| times.record(key, now_ms));
        times.forget_oldest(|key| application_of(key).is_some() && self.get(key).is_none());
        self.times = times;
    }

    /// Whether this key outlasts a restore, and was set or unset later here than in `other`.
    #[must_use]
    pub fn has_later(&self, key: &str, other: &Self) -> bool {
        is_kept(key) && self.times.of(key) > other.times.of(key)
    }

    /// These settings, except that the `chosen` keys are as in `other`.
    #[must_use]
    pub fn taking(&self, other: &Self, chosen: impl Fn(&str) -> bool) -> Self {
        let mut result = self.filter(|key, _| !chosen(key)).overlaid(other.filter(|key, _| chosen(key)));
        result.times = self.times.latest(&other.times);
        result
    }

    /// These settings with the protections of `newer` ones, and with the rates of its applications. What was never set there, as on
    /// rebuilt hosts, was not removed either.
    #[must_use]
    pub fn with_protections_of(&self, newer: &Self) -> Self {
        let is_newer = |key: &str| {
            let may_be_unset = ProtectionKind::of(key).is_some_and(ProtectionKind::names_operators);
            is_kept(key) && !self.has_later(key, newer) && (may_be_unset || newer.get(key).is_some())
        };
        self.without_applications_replaced_in(newer).taking(newer, is_newer).with_revocations_of(newer)
    }

    /// A deleted rule comes back with the data that it has protected, unless its identity or subtree now belongs to another.
    fn without_applications_replaced_in(&self, newer: &Self) -> Self {
        let current: BTreeMap<_, _> = newer.rules().collect();
        let deleted = self.rules().filter(|(name, _)| !current.contains_key(name));
        let replaced: BTreeMap<_, _> =
            deleted.filter(|(_, old)| current.values().any(|rule| old.intrudes_on(rule))).collect();
        self.filter(|key, _| !application_of(key).is_some_and(|name| replaced.contains_key(name)))
    }

    fn rules(&self) -> impl Iterator<Item = (&str, AppRule)> {
        self.iter().filter_map(|(key, value)| Some((key.strip_prefix("appRule.")?, AppRule::parse(value).ok()?)))
    }

    /// These settings with the revocations and rules of a text that anybody may have written, as far as they only refuse more.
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
        let until = |value: &str| value.split(' ').next()?.parse::<jiff::Timestamp>().ok();
        self.clone().overlaid(other.filter(|key, value| {
            ProtectionKind::of(key) == Some(ProtectionKind::Revocations) && self.get(key).and_then(until) < until(value)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Key;

    #[test]
    fn going_back_readmits_nobody() {
        let [early, late] = ["2026-01-01T00:00:00Z for x509:CN=a", "2026-02-01T00:00:00Z for x509:CN=a"];
        let old = format!(
            "admin.operators=sasl:ann\nappRule.a=1\nappRule.b=1\nmaxCnxns=1\nrevokedClient.a={early}\nrevokedClient.b={late}\n"
        );
        let new = format!("appRule.a=2\nmaxCnxns=2\nrevokedClient.a={late}\nrevokedClient.b={early}\nsuperUser=bob\n");
        let kept = format!(
            "appRule.a=2\nappRule.b=1\nmaxCnxns=1\nrevokedClient.a={late}\nrevokedClient.b={late}\nsuperUser=bob\n"
        );
        let [old, new] = [old, new].map(|text| SharedSettings::parse(text.as_bytes()));
        assert_eq!(old.with_protections_of(&new).text(), kept);
    }

    #[test]
    fn a_deleted_rule_comes_back_only_if_no_other_has_its_place() {
        let new = "appRule.new=path=/a/b read=/ for sasl:new\n";
        for (rule, comes_back) in [
            ("path=/a/b for sasl:old", false),
            ("path=/a for sasl:old", false),
            ("path=/c read=/a/b/c for sasl:old", false),
            ("path=/c removed for sasl:new", false),
            ("path=/a/bc for sasl:old", true),
        ] {
            let old = format!("appRule.old={rule}\nrateLimit.app.old=1\n");
            let kept =
                SharedSettings::parse(old.as_bytes()).with_protections_of(&SharedSettings::parse(new.as_bytes()));
            assert_eq!(kept.text(), if comes_back { format!("{new}{old}") } else { new.to_owned() }, "{rule}");
        }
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
