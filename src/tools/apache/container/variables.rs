//! The environment variables of a container, and the configuration that each image's module derives from them.

use std::collections::BTreeMap;
use std::env;

/// The environment, without names and values that are not valid Unicode.
#[derive(Default)]
pub(super) struct Variables {
    pub(super) all: BTreeMap<String, String>,
}

/// What the variables configure.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ContainerConfig {
    /// Lines of zoo.cfg, without the directories.
    pub(super) lines: Vec<String>,
    /// The content of `myid`; the default is 1.
    pub(super) my_id: Option<String>,
    /// The id of a StatefulSet's first pod, for pods whose host names are not in the `server.N` entries.
    pub(super) first_id: Option<i64>,
    /// Lines of client.cfg, with which commands in the container reach a server that has no port without TLS.
    pub(super) client_lines: Vec<String>,
    /// The content of the JAAS file with users and passwords.
    pub(super) logins: Option<String>,
    /// Warnings for the user.
    pub(super) warnings: Vec<String>,
}

impl Variables {
    pub(super) fn from_environment() -> Self {
        let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        };
        Self { all: env::vars_os().filter_map(text).collect() }
    }

    /// The value of a variable; `None` if it is empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.all.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn is_yes(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| ["1", "yes", "true"].iter().any(|yes| value.eq_ignore_ascii_case(yes)))
    }

    #[cfg(test)]
    pub(super) fn of(all: &[(&str, &str)]) -> Self {
        Self { all: all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect() }
    }
}

/// Whether Kubernetes or Docker set this variable to describe a service named zookeeper.
pub(super) fn is_link(name: &str, value: &str) -> bool {
    let is_of_link = |part: &str| ["TCP", "UDP", "SERVICE"].contains(&part);
    value.contains("://") || name.split('_').any(is_of_link)
}
