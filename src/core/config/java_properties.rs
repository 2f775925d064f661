//! Java's system properties, as far as a JAAS configuration and the names of its files can refer to them with `${name}`.

use std::collections::BTreeMap;

use super::{Config, Secret};

/// Properties by name. `Debug` does not print their values: they may be passwords.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JavaProperties(BTreeMap<String, Secret>);

impl JavaProperties {
    /// Sets a property, or replaces its value.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), Secret(value.to_owned()));
    }

    /// The value of a property.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.0.as_str())
    }

    /// Replaces each `${name}` with the value of that property, and `${/}` with a slash. As in Java, `${{…}}` and a `${` without its
    /// `}` stay as they are, and values are not expanded again.
    ///
    /// # Errors
    /// The name of the first property that is not set.
    pub fn expand<'a>(&self, text: &'a str) -> Result<Secret, &'a str> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("${") {
            if after.starts_with('{') {
                let Some((_, later)) = after.split_once("}}") else { break };
                parts.push(&rest[..rest.len() - later.len()]);
                rest = later;
            } else {
                let Some((name, later)) = after.split_once('}') else { break };
                let value = if name == "/" { "/" } else { self.get(name).ok_or(name)? };
                parts.extend([before, value]);
                rest = later;
            }
        }
        parts.push(rest);
        Ok(Secret(parts.concat()))
    }

    /// Replaces `~` in `~/path` with `user.home`. Java does not, but a shell does not either after `-Dname=`.
    #[must_use]
    pub fn with_home(&self, path: &str) -> String {
        match (path.strip_prefix("~/"), self.get("user.home")) {
            (Some(rest), Some(home)) => format!("{}/{rest}", home.trim_end_matches('/')),
            _ => path.to_owned(),
        }
    }
}

impl Config {
    /// `system`, and the settings of this server: Apache turns the key `k` of zoo.cfg into the property `zookeeper.k`.
    #[must_use]
    pub fn java_properties(&self, mut system: JavaProperties) -> JavaProperties {
        for (key, value) in self.written.effective() {
            system.set(&format!("zookeeper.{key}"), value);
            if key.starts_with("java.") {
                system.set(key, value);
            }
        }
        system
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_expanded_as_in_java() {
        let mut properties = JavaProperties::default();
        properties.set("a", "1");
        properties.set("b.c", "${a}");
        for (text, expected) in [
            ("x${a}${/}ä${a}", Ok("x1/ä1")),
            ("${b.c}", Ok("${a}")),
            ("${{a}}${a}", Ok("${{a}}1")),
            ("${a}${{a}", Ok("1${{a}")),
            ("$a ${a} ${a", Ok("$a 1 ${a")),
            ("${a}${d}", Err("d")),
            ("${}", Err("")),
        ] {
            assert_eq!(properties.expand(text), expected.map(|text| Secret(text.to_owned())), "{text}");
        }
    }
}
