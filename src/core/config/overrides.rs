//! Settings that come from a command line: `--set KEY=VALUE`, and flags for a JVM.

use super::Key;

/// Parses `KEY=VALUE`.
///
/// # Errors
/// If there is no `=`.
pub fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) => Ok((key.trim().to_owned(), value.trim().to_owned())),
        None => Err("expected KEY=VALUE".to_owned()),
    }
}

/// The property that one option of a JVM sets. Without `=`, its value is empty.
#[must_use]
pub fn jvm_property(option: &str) -> Option<(String, String)> {
    let property = option.strip_prefix("-D")?;
    let (key, value) = property.split_once('=').unwrap_or((property, ""));
    Some((key.to_owned(), value.to_owned()))
}

/// Whether a system property is a setting of ZooKeeper.
#[must_use]
pub fn is_zookeeper_property(key: &str) -> bool {
    let is_bare = |known: &Key| known.property().is_some_and(|property| key.starts_with(&property));
    match key.strip_prefix("zookeeper.") {
        Some(name) => !name.is_empty(),
        None => Key::all().any(is_bare),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_properties_of_zookeeper_are_settings() {
        let names = ["zookeeper.snapCount", "jute.maxbuffer", "java.awt.headless", "zookeeper."];
        assert_eq!(names.map(is_zookeeper_property), [true, true, false, false]);
    }
}
