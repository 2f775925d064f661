//! Finds lines that give one setting different values under different spellings, such as `dataDir` and `zookeeper.dataDir`.
//!
//! Apache reads at most one of the two, so an edit can reach one server and not the other. zkd still applies the later line:
//! a file that an earlier release accepted must start the server on the same data.

use std::collections::{BTreeMap, BTreeSet};

use super::apache_view::{meaning, reads_line, usual_name};
use super::{Config, InApache, Key, Setting, SettingSource, setting_effects};

/// Two lines for one setting, with different spellings and values.
pub(super) struct SpellingConflict<'a> {
    earlier: &'a Setting,
    /// The line that zkd applies.
    pub(super) last: &'a Setting,
}

impl<'a> SpellingConflict<'a> {
    pub(super) fn all(lines: &'a [Setting]) -> Vec<Self> {
        let mut conflicts = Vec::new();
        let mut spellings = BTreeSet::new();
        let mut last_lines = BTreeMap::new();
        for line in lines.iter().rev() {
            // Of two lines with the same spelling, Apache takes the last one too.
            if Key::find(&line.key).is_none() || !spellings.insert(&line.key) {
                continue;
            }
            let name = usual_name(&line.key);
            let last = *last_lines.entry(name).or_insert(line);
            if last.key != line.key && meaning(name, Some(line)) != meaning(name, Some(last)) {
                conflicts.push(Self { earlier: line, last });
            }
        }
        conflicts.reverse();
        conflicts
    }

    /// It has no values, because they may be secret.
    pub(super) fn text(&self) -> String {
        let Self { earlier, last } = self;
        let number = match &earlier.place {
            SettingSource::Line(_, number) => format!(" in line {number}"),
            _ => String::new(),
        };
        let is_apaches = Key::find(&last.key).is_some_and(|row| row.in_apache != InApache::Absent);
        let advice = match (reads_line(&earlier.key), reads_line(&last.key)) {
            (true, false) if is_apaches => {
                format!("Apache reads only {0}, so keep only that line, with the value that you want", earlier.key)
            }
            _ => "remove one of them".to_owned(),
        };
        format!(
            "{}: two lines give one setting different values: zkd applies {}, and not {}{number}; {advice}",
            last.place, last.key, earlier.key
        )
    }
}

impl Config {
    /// A sentence for each line of `text`, the content of `file`, that a line with another spelling of its key overrides.
    #[must_use]
    pub fn spelling_conflicts(file: &str, text: &str) -> Vec<String> {
        let lines = setting_effects::settings(file, text).unwrap_or_default();
        SpellingConflict::all(&lines).iter().map(SpellingConflict::text).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warnings(text: &str) -> Vec<String> {
        let config = Config::parse("zoo.cfg", &format!("dataDir=/d\n{text}"), &[]).expect("valid");
        config.notes.into_iter().map(|note| note.text).filter(|text| text.contains("two lines")).collect()
    }

    #[test]
    fn two_spellings_with_different_values_get_a_warning() {
        assert_eq!(
            warnings("zookeeper.dataDir=/old"),
            [
                "zoo.cfg:2: two lines give one setting different values: zkd applies zookeeper.dataDir, and not dataDir in \
              line 1; Apache reads only dataDir, so keep only that line, with the value that you want"
            ]
        );
        for text in [
            "zookeeper.snapCount=5\nsnapCount=7",
            "syncEnabled=true\nobserver.syncEnabled=false",
            "selfRepair=true\nzookeeper.selfRepair=false",
        ] {
            assert_eq!(warnings(text).len(), 1, "{text}");
        }
    }

    #[test]
    fn equal_values_and_repeated_keys_get_none() {
        for text in [
            "zookeeper.dataDir=/d",
            "snapCount=16\nzookeeper.snapCount=0x10",
            "snapCount=5\nsnapCount=7\nzookeeper.snapCount=7",
            "superUser=ann\nzookeeper.superUser.1=bob",
        ] {
            assert_eq!(warnings(text), [""; 0], "{text}");
        }
    }

    #[test]
    fn a_relative_directory_that_an_earlier_fix_has_overridden_stays_overridden() {
        let config = Config::parse("zoo.cfg", "dataDir=data\nzookeeper.dataDir=/opt/zk/data", &[]).expect("valid");
        assert_eq!(config.data_dir.to_str(), Some("/opt/zk/data"));
    }
}
