//! Configuration: zoo.cfg, the same settings as TOML, and settings from the command line.
//!
//! This module parses text into a [`Config`]; it reads no files. An unknown key is a warning that names it. An invalid
//! value is an error with file, line, key, value and what was expected. `table.rs` declares every key.

#![warn(
    clippy::ignored_unit_patterns,
    clippy::items_after_statements,
    clippy::iter_on_single_items,
    clippy::match_bool,
    clippy::needless_for_each
)]

mod admin;
mod apache_view;
mod applications;
mod changes;
mod client;
mod client_name;
mod combinations;
mod comparison;
mod dynamic_config;
mod dynamic_file;
mod encoding;
mod file_limits;
mod files;
mod hash;
mod host_port;
mod identity;
mod jaas;
mod java_properties;
mod kerberos;
mod keys;
mod memory;
mod name_rules;
mod note;
mod overrides;
mod prometheus;
mod properties;
mod protections;
mod quorum;
mod rate_limit;
mod redaction;
mod reloadable;
mod row;
mod sasl;
mod servers;
mod setting_effects;
mod shared;
mod spellings;
mod subject;
mod table;
mod threads;
mod throttle;
mod tls;
mod tomlfile;
mod unknown_keys;
mod values;
mod written;

use std::fmt;
use std::path::{Path, PathBuf};

pub use admin::{ConsoleAccess, FOUR_LETTER_WORDS};
pub use apache_view::{ApacheView, AppliedOptions, ReadLine, SettingDifference, absolute_path, with_settings};
pub use applications::{AppMode, AppRule, RevokedIdentity, SessionSecret};
pub use changes::{ConfigChanges, SettingChange};
pub use client::{ClientConfig, ClientSaslConfig};
pub use dynamic_config::DynamicConfig;
pub use dynamic_file::{dynamic_file_text, with_dynamic_file};
pub use encoding::{UNMARKED_UTF16, decode, is_unmarked_utf16, java_path_variants, text_of};
pub use file_limits::abridged;
pub use files::{ConfigFiles, ORIGINAL_SUFFIX, PROPOSED_SUFFIX, beside};
pub use hash::DigestAlgorithm;
pub use host_port::{AddressOrder, HostPort, is_loopback, is_wildcard};
pub use identity::{MyIdError, parse_myid};
pub use java_properties::JavaProperties;
pub use kerberos::{KerberosClient, KerberosService, TicketCache, path_of_keytab};
pub use keys::{WITHOUT_EFFECT, is_secret, key_of_variable};
pub use memory::{ConnectionBudget, DataLimit, DataLimitSetting, ElasticShare, LimitErrorCode, MemoryBudget};
pub use name_rules::NameRules;
pub use note::{ConfigNote, NoteKind, NoteLevel};
pub use overrides::{is_zookeeper_property, jvm_property, key_value};
pub use properties::{escaped_value, parse_properties};
pub use protections::ProtectionKind;
pub use rate_limit::{LimitedClients, RateLimitRule};
pub use redaction::{HIDDEN, has_secret, identity_name, without_secrets};
pub use reloadable::{CurrentValue, Reloadable};
pub use row::{InApache, Key, KeyDefault, MatchBy};
pub use sasl::{AcceptedLogins, OwnLogin, SaslCredentials, UserPasswords, path_of_url};
pub use servers::{ServerAddress, ServerRole, ServerSpec};
pub use setting_effects::SettingEffect;
pub use shared::{SettingsTrust, SharedSettings};
pub use subject::java_attribute;
pub use table::*;
pub use threads::{HostResources, MappingLimits, ThreadPlan};
pub use throttle::SessionWeights;
pub use tls::{CIPHER_SUITES, ClientAuth, ClientIdentity, ConfiguredFile, Secret, StoreType, TlsVersion};
pub use unknown_keys::is_unknown_security_key;
pub use values::{
    LOG_FILTERS, SIZES, ValueContext, exact_size, log_filter, parse_duration, parse_size, rounded_size, znode_path,
};
pub use written::{CheckedValue, SettingOrigin, WrittenSettings};

use self::dynamic_file::DYNAMIC_FILE;
use self::keys::Fallback;
use self::spellings::SpellingConflict;
use crate::wire::ids::Sid;
use crate::wire::jute::RECORD_BYTES_MAX;

/// How a snapshot file is compressed, as given by the suffix of its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Compression {
    /// No compression.
    #[default]
    Plain,
    /// One gzip member.
    Gz,
    /// Snappy blocks in the framing of snappy-java.
    Snappy,
}

/// Where a setting comes from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SettingSource {
    /// A file and the number of a line in it, from 1.
    Line(String, usize),
    /// An option of the command line.
    CommandLine,
    /// An environment variable.
    Variable(String),
    /// The [`SharedSettings`].
    Ensemble,
    /// zkd itself.
    Default,
}

impl fmt::Display for SettingSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(file, line) => write!(f, "{file}:{line}"),
            Self::CommandLine => f.write_str("command line"),
            Self::Variable(name) => f.write_str(name),
            Self::Ensemble => f.write_str("shared settings"),
            Self::Default => f.write_str("embedded defaults"),
        }
    }
}

/// Why a configuration is rejected. The server exits with status 2 (ops-surface.md 5).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// An invalid value.
    #[error("{place}: {key}={}: expected {}", abridged(.value), abridged(.expected))]
    Value {
        /// Where the setting comes from.
        place: SettingSource,
        /// The key as written.
        key: String,
        /// The value as written; hidden if it is a secret.
        value: String,
        /// Which values are valid.
        expected: String,
    },
    /// A syntax error.
    #[error("{place}: {reason}")]
    Syntax {
        /// Where the error is.
        place: SettingSource,
        /// What is wrong.
        reason: String,
    },
    /// A setting is missing, or settings conflict.
    #[error("{file}: {reason}")]
    Combination {
        /// The file.
        file: String,
        /// Which settings, and what to change.
        reason: String,
    },
}

impl ConfigError {
    /// The key and the value, if the error is about a value.
    fn key_and_value(&self) -> Option<(&str, &str)> {
        match self {
            Self::Value { key, value, .. } => Some((key, value)),
            Self::Syntax { .. } | Self::Combination { .. } => None,
        }
    }
}

/// One key with its value and its source.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Setting {
    place: SettingSource,
    key: String,
    value: String,
}

impl Setting {
    fn new(place: SettingSource, key: &str, value: &str) -> Self {
        Self { place, key: key.to_owned(), value: value.to_owned() }
    }

    /// The key without the optional prefix `zookeeper.`, which system properties have.
    fn name(&self) -> &str {
        self.key.strip_prefix("zookeeper.").unwrap_or(&self.key)
    }

    /// The error for an invalid value.
    fn refuse(&self, expected: String) -> ConfigError {
        let value = if self.is_secret() { HIDDEN.to_owned() } else { self.value.clone() };
        let expected = match self.quote_or_comment() {
            Some(reason) => format!("{expected}; {reason}"),
            None => expected,
        };
        ConfigError::Value { place: self.place.clone(), key: self.key.clone(), value, expected }
    }

    /// Finds quotes, comments and pasted spaces in the value. In other configuration formats they would not be part of it.
    fn quote_or_comment(&self) -> Option<&'static str> {
        let value = self.value.as_str();
        let is_quoted = |quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
        // A subject can have an address such as `1 Main St #5`.
        let is_comment =
            |rest: &str| !rest.starts_with(|c: char| c.is_ascii_digit()) || !subject::has_subject(&self.key, value);
        if is_quoted('"') || is_quoted('\'') {
            Some("the quotes are part of the value; remove them")
        } else if value.split(" #").skip(1).any(is_comment) && !self.is_secret() {
            Some("the # and the text after it are part of the value; put comments on lines of their own")
        } else if value.trim() != value {
            Some("an invisible space such as U+00A0 at one end is part of the value; remove it unless it is meant")
        } else {
            None
        }
    }

    /// Stricter than [`has_secret`]: the value may be invalid, and `initial_configuration` needs no login.
    fn is_secret(&self) -> bool {
        redaction::may_have_secret(&self.key, &self.value)
    }
}

/// Whether a file is TOML, by its name.
#[must_use]
pub fn is_toml(file: &str) -> bool {
    file.to_ascii_lowercase().ends_with(".toml")
}

impl Config {
    /// Parses `text`, the content of `file`: as TOML if the name ends in `.toml`, otherwise as zoo.cfg. Then applies
    /// `overrides`, pairs of key and value from the command line.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn parse(file: &str, text: &str, overrides: &[(String, String)]) -> Result<Self, ConfigError> {
        let settings = setting_effects::settings(file, text)?;
        let shown_text =
            if is_toml(file) { redaction::redacted_lines(&settings) } else { properties::without_comments(text) };
        let mut config = Self { shown_text, ..Self::default() };
        for conflict in SpellingConflict::all(&settings) {
            config.note(NoteLevel::Warning, conflict.text());
        }
        config.apply(settings)?;
        config.override_with(overrides)?;
        config.check(file)?;
        Ok(config)
    }

    /// The defaults for a server without a configuration file, changed by `overrides` from the command line.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn parse_embedded(overrides: &[(String, String)]) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        let embedded = [("tickTime", "2000"), ("clientPort", "2181"), ("dataDir", "zkd-data")];
        config.apply(embedded.map(|(key, value)| Setting::new(SettingSource::Default, key, value)).to_vec())?;
        config.override_with(overrides)?;
        config.check("embedded defaults")?;
        Ok(config)
    }

    /// Takes the members from `text`, the content of the dynamic file `file`. If the configuration has a `dynamic_file`, the
    /// caller must do this before it uses any other setting.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn merge_dynamic(&mut self, file: &str, text: &str) -> Result<(), ConfigError> {
        self.members = DynamicConfig::parse_dynamic(file, text)?;
        self.check_members(file)
    }

    /// Takes the members that a reconfiguration proposed last from `text`, the content of `file`. Ignores them if they are not
    /// newer than `members`.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn merge_proposed(&mut self, file: &str, text: &str) -> Result<(), ConfigError> {
        let proposed = DynamicConfig::parse(file, text)?;
        self.proposed = (proposed.version > self.members.version).then_some(proposed);
        Ok(())
    }

    /// Whether there are `server.N` entries, but none for this server: it was removed, or will be added by a reconfiguration.
    #[must_use]
    pub fn is_not_a_member(&self, id: i64) -> bool {
        self.is_distributed() && !self.members.servers.contains_key(&Sid(id))
    }

    /// Looks for this server's `server.N` entry in `text`, the content of `file` before a reconfiguration moved the entries to a
    /// dynamic file. The other members may not know this server yet.
    ///
    /// # Errors
    /// A syntax error in `text`.
    pub fn find_own_server_entry(&mut self, file: &str, text: &str, id: i64) -> Result<(), ConfigError> {
        let key = format!("server.{id}");
        let settings = setting_effects::settings(file, text)?;
        let line = settings.iter().rfind(|setting| setting.name() == key);
        self.own_server_entry = line.and_then(|line| ServerSpec::parse(id, &line.value));
        Ok(())
    }

    /// Sets the absolute path of the configuration file. If `overrides`, the settings from the command line, contain `server.N`
    /// entries, a reconfiguration cannot be saved in the file.
    pub fn set_file(&mut self, file: PathBuf, overrides: &[(String, String)]) {
        let names_members = |(key, _): &(String, String)| DynamicConfig::has_key(key.trim_start_matches("zookeeper."));
        if !overrides.iter().any(names_members) {
            self.file = Some(file);
        } else if self.reconfig && self.is_distributed() {
            let text = "server.N is set on the command line, so reconfigurations are not saved: this server loses them on restart";
            self.note(NoteLevel::Warning, format!("{}: {text}", file.display()));
        }
    }

    /// The smallest and the largest session timeout that a client can get, ms.
    #[must_use]
    pub fn session_timeouts_ms(&self) -> (i32, i32) {
        let ticks = |count: u64| i32::try_from(self.tick_ms.saturating_mul(count)).unwrap_or(i32::MAX);
        (
            self.session_timeout_min_ms.unwrap_or_else(|| ticks(2)),
            self.session_timeout_max_ms.unwrap_or_else(|| ticks(20)),
        )
    }

    /// The directory of the transaction log.
    #[must_use]
    pub fn log_dir(&self) -> &Path {
        self.data_log_dir.as_ref().unwrap_or(&self.data_dir)
    }

    /// The longest txn that this server makes, and that an Apache server with these settings reads, bytes.
    #[must_use]
    pub fn record_bytes_max(&self) -> usize {
        let extra_bytes = self.frame_extra_bytes.unwrap_or(self.frame_bytes_max).max(1024);
        self.frame_bytes_max.saturating_add(extra_bytes).min(RECORD_BYTES_MAX)
    }

    fn override_with(&mut self, overrides: &[(String, String)]) -> Result<(), ConfigError> {
        let setting = |(key, value): &(String, String)| Setting::new(SettingSource::CommandLine, key, value);
        self.apply(overrides.iter().map(setting).collect())
    }

    /// Applies the settings in order. If a key occurs twice, the last value applies.
    fn apply(&mut self, settings: Vec<Setting>) -> Result<(), ConfigError> {
        let has_dynamic = self.dynamic_file.is_some() || settings.iter().any(|setting| setting.name() == DYNAMIC_FILE);
        if let Some(setting) = settings.iter().find(|setting| has_dynamic && DynamicConfig::has_key(setting.name())) {
            return Err(setting.refuse(format!("this line in the file that {DYNAMIC_FILE} names, not here")));
        }
        for (at, setting) in settings.iter().enumerate() {
            self.hide_secret(setting);
            if settings[at + 1..].iter().any(|later| later.key == setting.key) {
                continue;
            }
            let fallback = keys::fallback(setting);
            if let Some(fallback) = &fallback {
                self.notes.push(fallback.warning());
            }
            let setting = match &fallback {
                None => setting,
                Some(Fallback { instead: Some(instead), .. }) => instead,
                Some(Fallback { instead: None, .. }) => continue,
            };
            let normal = keys::apply(self, setting)?;
            self.add_property(setting);
            self.written.add(setting, normal);
            if let Some(reason) = setting.quote_or_comment() {
                self.note(NoteLevel::Warning, format!("{}: {}: {reason}", setting.place, setting.key));
            }
        }
        Ok(())
    }

    /// Whether empty data directories are a new database. Only an ensemble that has run gives its members a version.
    #[must_use]
    pub fn creates_database(&self) -> bool {
        self.database_autocreate && !(self.quorum.bootstraps_once && self.members.version > 0)
    }

    /// Whether this server is a member of an ensemble: there are several participants, or `standaloneEnabled` is false.
    #[must_use]
    pub fn is_distributed(&self) -> bool {
        !self.standalone || self.members.count(ServerRole::Participant) > 1
    }

    fn note(&mut self, level: NoteLevel, text: String) {
        self.add_note(ConfigNote::new(level, text));
    }

    fn add_note(&mut self, mut note: ConfigNote) {
        note.text = abridged(&note.text).into_owned();
        if !self.notes.iter().any(|old| old.text == note.text) {
            self.notes.push(note);
        }
    }
}

#[cfg(test)]
mod tests;
