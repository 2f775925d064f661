//! The texts by which members compare the settings that must be the same on all of them.

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};

use super::row::MatchBy;
use super::values::list;
use super::{Config, Key};

impl Config {
    /// The texts that anybody may see, by key.
    #[must_use]
    pub fn settings_to_match(&self) -> BTreeMap<&'static str, String> {
        self.texts_to_match(|by| matches!(by, MatchBy::Value | MatchBy::Limit | MatchBy::Admission))
    }

    /// The texts that are only for operators, by key.
    #[must_use]
    pub fn secrets_to_match(&self) -> BTreeMap<&'static str, String> {
        self.texts_to_match(|by| matches!(by, MatchBy::Safeguard | MatchBy::Fingerprint(_)))
    }

    /// The texts of the keys that are compared in the ways that `is_wanted` selects.
    #[must_use]
    pub fn texts_to_match(&self, is_wanted: fn(MatchBy) -> bool) -> BTreeMap<&'static str, String> {
        let text = |key: &Key, by| match (by, self.value(key.name()).map(|(value, _)| value)) {
            (MatchBy::Fingerprint(items), _) => {
                let written = self.written.effective().filter(|(name, _)| key.has_name(name));
                fingerprint(written.flat_map(|(_, text)| items(text)).collect())
            }
            (MatchBy::Limit, Some(number)) if number.starts_with(['0', '-']) => "none".to_owned(),
            (MatchBy::Admission, Some(names)) => sorted_list(&names),
            (_, value) => value.unwrap_or_else(|| "none".to_owned()),
        };
        let mut texts = BTreeMap::new();
        for key in Key::all() {
            if let Some(by) = key.must_match
                && is_wanted(by)
            {
                texts.insert(key.name(), text(key, by));
            }
        }
        texts
    }
}

/// An empty list has the text of a key that is not set.
fn sorted_list(text: &str) -> String {
    let mut names = list(text);
    names.sort_unstable();
    names.dedup();
    if names.is_empty() { "none".to_owned() } else { names.join(",") }
}

fn fingerprint(mut items: Vec<String>) -> String {
    items.sort_unstable();
    let hash = Sha256::digest(items.join("\n"));
    u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]).to_string()
}

/// The value as the only item of a fingerprint.
pub(super) fn whole(text: &str) -> Vec<String> {
    vec![text.to_owned()]
}

pub(super) fn session_secrets(text: &str) -> Vec<String> {
    list(text).into_iter().map(|secret| if secret == "none" { String::new() } else { secret }).collect()
}

/// The items of `admin.operators` as 0.6.0 compares them.
pub(super) fn operators(text: &str) -> Vec<String> {
    let mut items: Vec<String> = Vec::new();
    for part in list(text) {
        // `O=Acme` continues a subject, and `x509:CN=ann` begins one.
        let continues_subject = part.split_once('=').is_some_and(|(name, _)| !name.contains(':'));
        match items.last_mut() {
            Some(item) if continues_subject => item.extend([",", &part]),
            _ => items.push(part),
        }
    }
    items
}
