//! The settings that keep applications apart (docs/operator-guide/confinement.md).

use std::fmt;

use super::client_name::identity;
use super::values::{Expected, ValueResult, ValueText, expected, znode_path};
use super::{ApplicationConfig, Secret, Setting, SettingSource, ValueContext, identity_name};
use crate::wire::path;

const RULE_SYNTAX: &str = "subtrees and who may use them, for example `path=/kafka read=/shared for x509:CN=kafka`";
const REVOCATION_SYNTAX: &str = "a time and an identity, for example `2026-01-31T12:00:00Z for x509:CN=kafka`";
const SECRET_CHARS_MIN: usize = 32;

/// What happens to a request that a rule forbids. A greater mode is stricter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum AppMode {
    /// It is counted and logged.
    Report,
    /// It is refused.
    #[default]
    Enforce,
    /// It is refused, and the application is locked out.
    Removed,
}

impl AppMode {
    /// The mode with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        [Self::Enforce, Self::Report, Self::Removed].into_iter().find(|mode| mode.name() == name)
    }

    /// As a rule spells it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Enforce => "enforce",
            Self::Report => "report",
            Self::Removed => "removed",
        }
    }
}

/// One application.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AppRule {
    /// The scheme of its identity.
    pub scheme: String,
    /// The id, as in an ACL.
    pub id: String,
    /// The subtrees that are reserved for it.
    pub paths: Vec<String>,
    /// The subtrees that it may read.
    pub read_paths: Vec<String>,
    /// How the rule applies.
    pub mode: AppMode,
}

impl AppRule {
    /// Reads the value of `appRule.NAME`.
    ///
    /// # Errors
    /// What was expected instead.
    pub fn parse(text: &str) -> Result<Self, String> {
        let setting = Setting::new(SettingSource::CommandLine, "appRule", text);
        Self::read(&mut ValueText::new(&setting, ValueContext::default())).map_err(|Expected(form)| form)
    }

    pub(super) fn read(value: &mut ValueText<'_>) -> ValueResult<Self> {
        let Some((words, who)) = value.text.split_once(" for ") else { return expected(RULE_SYNTAX) };
        let Some((scheme, id)) = identity(value, who, true).filter(|(scheme, _)| scheme != "ip") else {
            return expected("an identity as in an ACL: x509:SUBJECT, sasl:USER or digest:USER:HASH");
        };
        value.means(format_args!("{words} for {scheme}:{id}"));
        let mut rule = Self { scheme, id, ..Self::default() };
        for word in words.split_ascii_whitespace() {
            match (word.split_once('='), AppMode::named(word)) {
                (Some(("path", path)), _) => rule.paths.push(subtree(value, path)?),
                (Some(("read", path)), _) => rule.read_paths.push(subtree(value, path)?),
                (_, Some(mode)) => rule.mode = mode,
                (_, None) => return expected(RULE_SYNTAX),
            }
        }
        if rule.paths.iter().any(|own| own == "/" || path::covers("/zookeeper", own)) {
            return expected("a subtree other than / and /zookeeper, which all clients need");
        }
        if rule.paths.is_empty() && rule.read_paths.is_empty() { expected(RULE_SYNTAX) } else { Ok(rule) }
    }

    /// Whether this rule names the identity of `other`, or admits its own to a subtree that is reserved for `other`.
    pub(super) fn intrudes_on(&self, other: &Self) -> bool {
        let is_reserved = |own: &String| other.paths.iter().any(|top| path::covers(top, own) || path::covers(own, top));
        (&self.scheme, &self.id) == (&other.scheme, &other.id)
            || self.paths.iter().chain(&self.read_paths).any(is_reserved)
    }

    /// The identity without the hash of a password.
    #[must_use]
    pub fn user(&self) -> String {
        identity_name(&self.scheme, &self.id)
    }
}

fn subtree(value: &mut ValueText<'_>, text: &str) -> ValueResult<String> {
    let path = text.replace("%20", " ").replace("%25", "%");
    let path = znode_path(&path).map_err(|error| Expected(format!("the path of a znode, but {error}")))?;
    let looks_like_list_or_pattern =
        |name: &str| name.ends_with([',', ';', ' ', '*']) || name.contains(",path=") || name.contains(",read=");
    if path.split('/').any(looks_like_list_or_pattern) {
        value.unusable(format!(
            "\"{path}\" is read as one znode, not as a list or a pattern; name the top of each subtree by itself, as in \
             `path=/a path=/b` or `--path /a --path /b`"
        ));
    }
    Ok(path)
}

impl fmt::Display for AppRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (word, paths) in [("path", &self.paths), ("read", &self.read_paths)] {
            for path in paths {
                let escaped = path.replace('%', "%25").replace(' ', "%20");
                write!(f, "{word}={escaped} ")?;
            }
        }
        write!(f, "{} for {}:{}", self.mode.name(), self.scheme, self.id)
    }
}

impl ApplicationConfig {
    /// The name of an application's `rateLimit`.
    #[must_use]
    pub fn rate_name(application: &str) -> String {
        format!("app.{application}")
    }

    /// Whether the `rateLimit` with this name belongs to an application that is only reported.
    #[must_use]
    pub fn reports_rate(&self, name: &str) -> bool {
        let Some(application) = name.strip_prefix("app.") else { return false };
        self.rules.get(application).is_some_and(|rule| rule.mode == AppMode::Report)
    }
}

/// The certificates of one identity up to some time. Later ones are valid, so that ACLs can stay as they are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RevokedIdentity {
    /// The id in the scheme `x509`.
    pub id: String,
    /// The last `notBefore` that is refused, seconds since 1970.
    pub until: i64,
}

impl RevokedIdentity {
    /// Whether this revocation refuses every certificate that `other` refuses.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.id == other.id && self.until >= other.until
    }

    /// Reads the value of `revokedClient.NAME`.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let setting = Setting::new(SettingSource::CommandLine, "revokedClient", text);
        Self::parse(&mut ValueText::new(&setting, ValueContext::default())).ok()
    }

    pub(super) fn parse(value: &mut ValueText<'_>) -> ValueResult<Self> {
        let Some((time, who)) = value.text.split_once(" for ") else { return expected(REVOCATION_SYNTAX) };
        let Ok(until) = time.trim().parse::<jiff::Timestamp>() else { return expected(REVOCATION_SYNTAX) };
        let id = if who == "x509:" {
            // The id of a certificate without a subject is empty.
            String::new()
        } else {
            match identity(value, who, true) {
                Some((scheme, id)) if scheme == "x509" => id,
                _ => return expected(REVOCATION_SYNTAX),
            }
        };
        value.means(format_args!("{time} for x509:{id}"));
        Ok(Self { id, until: until.as_second() })
    }
}

/// One value of `sessionSecret`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SessionSecret {
    /// `default`: the database's generated secret, or Apache's passwords if it has none.
    Default,
    /// `none`: Apache's passwords.
    None,
    /// A secret of the operator's.
    Given(Secret),
}

impl SessionSecret {
    /// Reads a valid value of `sessionSecret`.
    #[must_use]
    pub fn list(text: &str) -> Vec<Self> {
        let one = |word: &str| match word.trim() {
            "default" => Self::Default,
            "none" => Self::None,
            secret => Self::Given(Secret(secret.to_owned())),
        };
        text.split(',').map(one).collect()
    }
}

pub(super) fn session_secrets(value: &mut ValueText<'_>) -> ValueResult<Vec<SessionSecret>> {
    let is_valid = |word: &str| ["default", "none"].contains(&word) || word.len() >= SECRET_CHARS_MIN;
    let words: Vec<_> = value.text.split(',').map(str::trim).collect();
    if !words.iter().all(|word| is_valid(word)) {
        return expected("at least 32 random characters, default or none; several values have commas between them");
    }
    if words.iter().any(|word| word.contains(' ') && word.split_whitespace().all(is_valid)) {
        value.unusable("values with spaces between them are read as one secret; write NEW,OLD");
    }
    Ok(SessionSecret::list(value.text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_read_as_it_is_written() {
        let rule = AppRule::parse("path=/a%20for%20b/  read=/%2520 report for x509:CN=a, O=fit for use").unwrap();
        assert_eq!([&rule.paths[0], &rule.read_paths[0], &rule.id], ["/a for b", "/%20", "CN=a,O=fit for use"]);
        assert_eq!(AppRule::parse(&rule.to_string()), Ok(rule));
        for (wrong, cause) in [
            ("path=/a", "for example"),
            ("report for sasl:a", "for example"),
            ("path=a for sasl:a", "does not start with"),
            ("path=/ for sasl:a", "other than /"),
            ("path=/a for ip:10.0.0.1", "identity"),
            ("path=/a for digest:a:password", "USER:HASH"),
        ] {
            assert!(AppRule::parse(wrong).unwrap_err().contains(cause), "{wrong}");
        }
    }
}
