//! Reads a profile from Amazon's shared files, `~/.aws/config` and `~/.aws/credentials`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use super::invalid;

/// More of a file is not read, in bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Keys that ask for a source of credentials that zkd does not have, and its name.
const UNSUPPORTED: [(&str, &str); 6] = [
    ("sso_session", "single sign-on"),
    ("sso_start_url", "single sign-on"),
    ("login_session", "a console login"),
    ("credential_process", "a credential process"),
    ("source_profile", "an assumed role"),
    ("credential_source", "an assumed role"),
];

/// The keys of a section. A nested key has the name of its parent in front: `s3.endpoint_url`.
type ProfileSection = BTreeMap<String, String>;

/// One profile, from both files.
pub(super) struct AwsProfile {
    name: String,
    keys: ProfileSection,
    /// The section that the key `services` names.
    services: ProfileSection,
}

impl AwsProfile {
    /// The files are in `~/.aws`, unless they are given.
    pub(super) fn read(name: &str, config: Option<&str>, credentials: Option<&str>) -> io::Result<Self> {
        let home = std::env::home_dir().unwrap_or_default();
        let path = |given: Option<&str>, name: &str| match given {
            Some(path) => path.strip_prefix("~/").map_or_else(|| PathBuf::from(path), |path| home.join(path)),
            None => home.join(".aws").join(name),
        };
        let config = path(config, "config");
        let credentials = path(credentials, "credentials");
        Self::parse(name, &read_text(&config)?, &read_text(&credentials)?).ok_or_else(|| {
            invalid(format!("there is no AWS profile {name:?} in {} or {}", config.display(), credentials.display()))
        })
    }

    fn parse(name: &str, config: &str, credentials: &str) -> Option<Self> {
        let sections = [
            if name == "default" { section(config, "default") } else { None },
            section(config, &format!("profile {name}")),
            section(credentials, name),
        ];
        let keys = sections.into_iter().flatten().reduce(|mut keys, later| {
            keys.extend(later);
            keys
        })?;
        let services = keys.get("services").and_then(|name| section(config, &format!("services {name}")));
        Some(Self { name: name.to_owned(), keys, services: services.unwrap_or_default() })
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.keys.get(key).map(String::as_str)
    }

    pub(super) fn s3_endpoint(&self) -> Option<&str> {
        let nested = self.services.get("s3.endpoint_url").map(String::as_str);
        nested.or_else(|| self.get("s3.endpoint_url")).or_else(|| self.get("endpoint_url"))
    }

    /// Refuses a profile whose credentials zkd cannot get: any others would be those of another identity.
    pub(super) fn check_supported(&self) -> io::Result<()> {
        let Some((key, what)) = UNSUPPORTED.iter().find(|(key, _)| self.keys.contains_key(*key)) else { return Ok(()) };
        let name = &self.name;
        Err(invalid(format!(
            "the AWS profile {name:?} uses {what} ({key}), which zkd does not support; to put temporary keys into the \
             environment, run: eval \"$(aws configure export-credentials --profile {name} --format env)\""
        )))
    }
}

/// A missing file is like an empty one.
fn read_text(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(invalid(format!("cannot read {}: {error}", path.display())))
        }
        _ => Ok(zkd_core::config::decode(&bytes)),
    }
}

/// The keys of all sections with this title. Returns `None` if there is no such section.
fn section(text: &str, title: &str) -> Option<ProfileSection> {
    let mut found = None;
    let mut is_inside = false;
    // The key without a value, and its indentation.
    let mut parent: Option<(String, usize)> = None;
    for line in text.lines() {
        let indentation = line.len() - line.trim_start().len();
        let line = without_comment(line);
        if let Some((header, _)) = line.strip_prefix('[').and_then(|line| line.split_once(']')) {
            is_inside = header.split_whitespace().map(|word| word.trim_matches('"')).eq(title.split_whitespace());
            parent = None;
            if is_inside {
                found.get_or_insert_with(ProfileSection::new);
            }
        } else if is_inside
            && let Some(keys) = &mut found
            && let Some((key, value)) = line.split_once('=')
        {
            let key = key.trim().to_ascii_lowercase();
            let value = value.trim().to_owned();
            parent = parent.filter(|(_, outer)| indentation > *outer);
            match &parent {
                Some((parent, _)) => drop(keys.insert(format!("{parent}.{key}"), value)),
                None if value.is_empty() => parent = Some((key, indentation)),
                None => drop(keys.insert(key, value)),
            }
        }
    }
    found
}

/// A comment begins with `#` or `;`, at the start of a line or after white space.
fn without_comment(line: &str) -> &str {
    let is_comment = |at: &usize| line[..*at].chars().next_back().is_none_or(char::is_whitespace);
    let end = line.match_indices(['#', ';']).map(|(at, _)| at).find(is_comment);
    line[..end.unwrap_or(line.len())].trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "[default]\r\nregion = us-east-2\r\n\r\n[profile  prod] # ours\nREGION=eu-west-1 ; Ireland\n\
                          aws_access_key_id = old\nservices = local\nendpoint_url = https://all\n\
                          [services local]\nsts =\n  endpoint_url = https://sts\ns3 =\n  endpoint_url = https://s3\n\
                          [profile work]\nsso_session = company\n";

    #[test]
    fn a_profile_is_read_from_both_files() {
        let credentials = "[prod]\n#aws_session_token = none\naws_access_key_id = new\naws_secret_access_key = a#b=\n";
        let profile = |name| AwsProfile::parse(name, CONFIG, credentials);
        let prod = profile("prod").expect("there");
        let values =
            ["region", "aws_access_key_id", "aws_secret_access_key", "aws_session_token"].map(|key| prod.get(key));
        assert_eq!(values, [Some("eu-west-1"), Some("new"), Some("a#b="), None]);
        assert_eq!(prod.s3_endpoint(), Some("https://s3"));
        assert!(prod.check_supported().is_ok());
        assert_eq!(profile("default").expect("there").get("region"), Some("us-east-2"));
        assert!(profile("work").expect("there").check_supported().is_err());
        assert!(profile("local").is_none());
    }
}
