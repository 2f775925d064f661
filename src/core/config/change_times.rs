//! When each protection among the shared settings was last set or unset. After a restore, the hosts may know different changes.

use std::collections::BTreeMap;

/// How many unset keys are remembered, so that applications can come and go for ever.
const UNSET_MAX: usize = 256;
/// Stands for all other keys in the text.
const OTHERS: &str = "*";

/// Times in ms since 1970. A key that was never set has the time 0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ChangeTimes {
    /// Only times after `others_ms`.
    by_key: BTreeMap<String, i64>,
    others_ms: i64,
}

impl ChangeTimes {
    /// For settings that zkd 0.3.0 has written at this time. It does not record which key it has changed.
    #[must_use]
    pub const fn all_at(time_ms: i64) -> Self {
        Self { by_key: BTreeMap::new(), others_ms: time_ms }
    }

    /// The time of a key.
    #[must_use]
    pub fn of(&self, key: &str) -> i64 {
        self.by_key.get(key).copied().unwrap_or(self.others_ms)
    }

    /// Records a change. It is later than the key's last one, even if this server's clock is behind.
    pub(super) fn record(&mut self, key: &str, now_ms: i64) {
        self.by_key.insert(key.to_owned(), now_ms.max(self.of(key).saturating_add(1)));
    }

    /// Forgets all but the last [`UNSET_MAX`] of these keys.
    pub(super) fn forget_oldest(&mut self, is_unset: impl Fn(&str) -> bool) {
        let mut unset: Vec<_> = self.by_key.extract_if(.., |key, _| is_unset(key)).collect();
        unset.sort_by_key(|(_, time_ms)| *time_ms);
        self.by_key.extend(unset.into_iter().rev().take(UNSET_MAX));
    }

    /// The later time for each key.
    #[must_use]
    pub fn latest(&self, other: &Self) -> Self {
        let others_ms = self.others_ms.max(other.others_ms);
        let all =
            self.by_key.keys().chain(other.by_key.keys()).map(|key| (key.clone(), self.of(key).max(other.of(key))));
        Self { by_key: all.filter(|(_, time_ms)| *time_ms > others_ms).collect(), others_ms }
    }

    /// Lines of `KEY TIME`.
    #[must_use]
    pub fn text(&self) -> String {
        let all = self.by_key.iter().map(|(key, time_ms)| (key.as_str(), *time_ms)).chain([(OTHERS, self.others_ms)]);
        all.map(|(key, time_ms)| format!("{key} {time_ms}\n")).collect::<Vec<_>>().concat()
    }

    /// Reads what [`Self::text`] has written, and skips settings and other lines. `None` if there are no times.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let lines = text.lines().filter(|line| !line.contains('=')).filter_map(|line| line.split_once(' '));
        let mut by_key: BTreeMap<_, _> =
            lines.filter_map(|(key, time)| Some((key.to_owned(), time.parse().ok()?))).collect();
        Some(Self { others_ms: by_key.remove(OTHERS)?, by_key })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_never_go_back_and_only_old_unset_keys_are_forgotten() {
        let mut times = ChangeTimes::all_at(5);
        times.record("set", 1);
        (10..1000).for_each(|time_ms| times.record(&format!("unset.{time_ms}"), time_ms));
        times.forget_oldest(|key| key != "set");
        assert_eq!(["set", "unset.10", "unset.999"].map(|key| times.of(key)), [6, 5, 999]);
        assert_eq!(times.by_key.len(), UNSET_MAX + 1);
        assert_eq!(ChangeTimes::parse(&format!("a=b 7\n{}", times.text())), Some(times));
    }
}
