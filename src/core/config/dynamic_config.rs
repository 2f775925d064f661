//! The members of an ensemble: the lines `server.N`, `group.G` and `weight.N` in zoo.cfg, in a dynamic file, and in the
//! configuration that servers send each other (election.md 6).

use std::collections::BTreeMap;
use std::fmt;

use super::servers::SERVER_LINE_FORM;
use super::{ConfigError, ServerRole, ServerSpec, properties};
use crate::wire::ids::Sid;

/// The servers of an ensemble, and the groups and weights of a hierarchical quorum.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DynamicConfig {
    /// `version`: the zxid of the reconfiguration that produced this membership; 0 if there was none.
    pub version: i64,
    /// `server.N`, in order of their ids.
    pub servers: BTreeMap<Sid, ServerSpec>,
    /// `group.G`.
    pub groups: BTreeMap<u64, Vec<Sid>>,
    /// `weight.N`.
    pub weights: BTreeMap<Sid, u64>,
}

impl DynamicConfig {
    /// Parses a text that has only such lines and a `version`. `file` names the text in errors.
    ///
    /// # Errors
    /// The first invalid line.
    pub fn parse(file: &str, text: &str) -> Result<Self, ConfigError> {
        let mut members = Self::default();
        for setting in properties::parse(file, text)? {
            let result = match setting.key.as_str() {
                "version" => members.set_version(&setting.value),
                key => members.set(key, &setting.value).unwrap_or_else(|| Err(VALID_KEYS.to_owned())),
            };
            result.map_err(|expected| setting.refuse(expected))?;
        }
        Ok(members)
    }

    /// Parses a dynamic file. Its version is in its name, as in `zoo.cfg.dynamic.100000000` (storage.md 9).
    pub(super) fn parse_dynamic(file: &str, text: &str) -> Result<Self, ConfigError> {
        if let Some(setting) = properties::parse(file, text)?.iter().find(|setting| setting.key == "version") {
            return Err(
                setting.refuse("no version line: the version is in the name of the file; remove the line".to_owned())
            );
        }
        let mut members = Self::parse(file, text)?;
        let extension = file.rsplit_once('.').map_or("", |(_, extension)| extension);
        members.version = hexadecimal(extension).unwrap_or(0);
        Ok(members)
    }

    /// Applies one line. Returns `None` for other keys, and an error with the expected form for an invalid value.
    pub(super) fn set(&mut self, key: &str, value: &str) -> Option<Result<(), String>> {
        if !Self::has_key(key) {
            return None;
        }
        let (kind, name) = key.split_once('.')?;
        Some(match kind {
            "server" => self.set_server(name, value),
            "group" => self.set_group(name, value),
            _ => self.set_weight(name, value),
        })
    }

    /// Whether a key is `server.N`, `group.G` or `weight.N`.
    pub(super) fn has_key(key: &str) -> bool {
        // `server.realm` and `server.principal` are Kerberos settings.
        let is_number = |name: &str| name.starts_with(|c: char| c.is_ascii_digit() || c == '-');
        match key.split_once('.') {
            Some(("server", name)) => is_number(name),
            Some((kind, _)) => ["group", "weight"].contains(&kind),
            None => false,
        }
    }

    /// Whether there is no server, group or weight.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.servers.is_empty() && self.groups.is_empty() && self.weights.is_empty()
    }

    /// The number of servers with this role.
    #[must_use]
    pub fn count(&self, role: ServerRole) -> usize {
        self.servers.values().filter(|server| server.role == role).count()
    }

    /// The keys and values of all lines but `version`.
    pub(super) fn entries(&self) -> impl Iterator<Item = (String, String)> {
        let list = |sids: &[Sid]| sids.iter().map(|sid| sid.0.to_string()).collect::<Vec<_>>().join(":");
        let servers = self.servers.iter().map(|(sid, server)| (format!("server.{}", sid.0), server.to_string()));
        let groups = self.groups.iter().map(move |(group, sids)| (format!("group.{group}"), list(sids)));
        let weights = self.weights.iter().map(|(sid, weight)| (format!("weight.{}", sid.0), weight.to_string()));
        servers.chain(groups).chain(weights)
    }

    fn set_server(&mut self, name: &str, value: &str) -> Result<(), String> {
        let Sid(id) = sid(name)?;
        let server = ServerSpec::parse(id, value).ok_or_else(|| SERVER_LINE_FORM.to_owned())?;
        self.servers.insert(Sid(id), server);
        Ok(())
    }

    fn set_group(&mut self, name: &str, value: &str) -> Result<(), String> {
        let group = java_long(name).ok_or_else(|| "a number after group.".to_owned())?;
        let sids = value.trim_end_matches([':', ' ']).split(':').map(sid).collect::<Result<Vec<_>, _>>()?;
        self.groups.insert(group, sids);
        Ok(())
    }

    fn set_weight(&mut self, name: &str, value: &str) -> Result<(), String> {
        let weight = java_long(value).ok_or_else(|| "a whole number of 0 or more".to_owned())?;
        self.weights.insert(sid(name)?, weight);
        Ok(())
    }

    fn set_version(&mut self, value: &str) -> Result<(), String> {
        self.version = hexadecimal(value).ok_or_else(|| "a hexadecimal number".to_owned())?;
        Ok(())
    }
}

/// The text of election.md 6, without a line end after the version.
impl fmt::Display for DynamicConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entries().try_for_each(|(key, value)| writeln!(f, "{key}={value}"))?;
        write!(f, "version={:x}", self.version)
    }
}

const VALID_KEYS: &str = "only server.N, group.G, weight.N and version in this file";

fn sid(text: &str) -> Result<Sid, String> {
    Sid::parse(text).ok_or_else(|| "server ids of 0 or more".to_owned())
}

/// Parses a whole number of 0 or more that fits into a Java `long`.
fn java_long(text: &str) -> Option<u64> {
    text.trim().parse::<i64>().ok().and_then(|number| u64::try_from(number).ok())
}

fn hexadecimal(text: &str) -> Option<i64> {
    i64::from_str_radix(text, 16).ok().filter(|version| *version >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(text: &str) -> String {
        DynamicConfig::parse("text", text).expect_err("refused").to_string()
    }

    #[test]
    fn servers_groups_weights_and_a_version() {
        let text = "server.2=b:1:2\nserver.1=a:1:2\ngroup.7=1:2:\nweight.1=3\nversion=1A0";
        let members = DynamicConfig::parse("text", text).unwrap();
        assert_eq!(members.servers.keys().copied().collect::<Vec<_>>(), [Sid(1), Sid(2)]);
        assert_eq!((members.groups[&7].as_slice(), members.weights[&Sid(1)]), ([Sid(1), Sid(2)].as_slice(), 3));
        assert_eq!((members.version, members.count(ServerRole::Participant)), (0x1a0, 2));
        assert!(DynamicConfig::parse("text", "").unwrap().is_empty());
    }

    #[test]
    fn errors_name_the_invalid_line() {
        assert!(message("server.1=a:1:2\nserver.3x=b:1:2").starts_with("text:2: server.3x=b:1:2: expected server ids"));
        assert!(message("server.-1=b:1:2").contains("server ids"));
        assert!(message("server.realm=b:1:2").contains("only server.N"));
        assert!(message("tickTime=5").contains("only server.N"));
        assert!(message("group.1=").contains("server ids"));
        assert!(message("group.1=1::2").contains("server ids"));
        assert!(message("group.x=1").contains("a number"));
        assert!(message("weight.1=-1").contains("0 or more"));
        for version in ["", "xyz", "-1", "ffffffffffffffff", "10000000000000000"] {
            assert!(message(&format!("version={version}")).contains("hexadecimal"), "{version}");
        }
    }

    #[test]
    fn the_version_of_a_dynamic_file_is_in_its_name() {
        let version = |file| DynamicConfig::parse_dynamic(file, "server.1=a:1:2").unwrap().version;
        assert_eq!(version("zoo.cfg.dynamic.100000000"), 0x1_0000_0000);
        assert_eq!((version("zoo.cfg.dynamic"), version("members"), version("x.")), (0, 0, 0));
        let inside = DynamicConfig::parse_dynamic("d", "server.1=a:1:2\nversion=1").unwrap_err().to_string();
        assert_eq!(
            inside,
            "d:2: version=1: expected no version line: the version is in the name of the file; remove the line"
        );
    }
}
