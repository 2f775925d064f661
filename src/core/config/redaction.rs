//! Hides secrets in the settings that operators can read back with `initial_configuration` and `system_properties`.

use super::{Config, Setting, SettingSource, is_toml, keys};

/// The replacement for a secret.
pub const HIDDEN: &str = "(hidden)";

/// Prints settings of a TOML file as lines of zoo.cfg, without secrets. The TOML text itself is not shown: a secret may be on
/// several lines there, or on one line with other settings.
pub(super) fn redacted_lines(settings: &[Setting]) -> String {
    settings.iter().map(|setting| redacted(setting) + "\n").collect()
}

/// Whether a value must be hidden: it is a secret, or its key is unknown and may be the misspelt key of a secret.
fn is_hidden(setting: &Setting) -> bool {
    setting.is_secret() || !keys::is_known(setting.name())
}

/// Whether an unknown key without a value may be a part of a password.
fn may_be_part_of_secret(setting: &Setting) -> bool {
    setting.value.is_empty() && !keys::is_known(setting.name())
}

/// A setting as reports show it, without its secret.
fn redacted(setting: &Setting) -> String {
    if !is_hidden(setting) {
        format!("{}={}", setting.key, setting.value)
    } else if may_be_part_of_secret(setting) {
        HIDDEN.to_owned()
    } else {
        format!("{}={HIDDEN}", setting.key)
    }
}

impl Config {
    /// Adds a setting to `properties` if it is a Java system property in Apache.
    pub(super) fn add_property(&mut self, setting: &Setting) {
        let name = setting.name();
        if !keys::sets_property(name) || may_be_part_of_secret(setting) {
            return;
        }
        let value = if is_hidden(setting) { HIDDEN } else { &setting.value };
        self.properties.insert(format!("zookeeper.{name}"), value.to_owned());
    }

    /// Removes a secret from `shown_text`, with its continuation lines.
    pub(super) fn hide_secret(&mut self, setting: &Setting) {
        let SettingSource::Line(file, number) = &setting.place else { return };
        if !is_hidden(setting) || is_toml(file) {
            return;
        }
        let mut lines: Vec<String> = self.shown_text.split_inclusive('\n').map(str::to_owned).collect();
        let mut continues = true;
        for (at, line) in lines.iter_mut().enumerate().skip(number.saturating_sub(1)) {
            if !continues {
                break;
            }
            let end = if line.ends_with('\n') { "\n" } else { "" };
            continues = line.trim_end().ends_with('\\');
            let shown = if at + 1 == *number { redacted(setting) } else { String::new() };
            *line = format!("{shown}{end}");
        }
        self.shown_text = lines.concat();
    }
}

/// Whether logs and reports must hide a value: its key is secret, or it names a digest user with a hash or a password.
#[must_use]
pub fn has_secret(key: &str, value: &str) -> bool {
    keys::is_secret(key)
        || value
            .to_ascii_lowercase()
            .split("digest:")
            .skip(1)
            .any(|id| id.split(',').next().unwrap_or(id).contains(':'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden() {
        let text = "dataDir=/d\nssl.keyStore.password=ab\\\n  cd\nclientPort=1\nsnapCount=7\n\
                    DigestAuthenticationProvider.superDigest=super:x";
        let config = Config::parse("zoo.cfg", text, &[]).expect("good");
        let shown = "dataDir=/d\nssl.keyStore.password=(hidden)\n\nclientPort=1\nsnapCount=7\n\
                     DigestAuthenticationProvider.superDigest=(hidden)";
        assert_eq!(config.shown_text, shown);
        let properties: Vec<_> =
            config.properties.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let expected = [
            ("zookeeper.DigestAuthenticationProvider.superDigest", "(hidden)"),
            ("zookeeper.snapCount", "7"),
            ("zookeeper.ssl.keyStore.password", "(hidden)"),
        ];
        assert_eq!(properties, expected);
        let text = "dataDir = \"/d\"\nssl.keyStore = { password = [\n\"ab\",\n\"cd\"] }\n";
        let config = Config::parse("zkd.toml", text, &[]).expect("good");
        assert_eq!(config.shown_text, "dataDir=/d\nssl.keyStore.password=(hidden)\n");
    }

    #[test]
    fn secrets_in_comments_and_after_misspelt_keys_are_hidden() {
        let text = "# once it was hunter2\r\n  ! or hunter3\\\ndataDir=/d # x\n\nssl.keyStore.pasword=hunter4\\\n  5\n\
                    ssl.keystore.password hunter6\nhunter7\nzookeeper.frob=hunter8\n#";
        let config = Config::parse("zoo.cfg", text, &[]).expect("good");
        let shown = "#\n!\ndataDir=/d # x\n\nssl.keyStore.pasword=(hidden)\n\nssl.keystore.password=(hidden)\n\
                     (hidden)\nzookeeper.frob=(hidden)\n#";
        assert_eq!(config.shown_text, shown);
        assert!(config.properties.values().all(|value| value == "(hidden)"), "{:?}", config.properties);
        assert!(!config.properties.keys().any(|name| name.contains("hunter")), "{:?}", config.properties);
        let config = Config::parse("zkd.toml", "dataDir = \"/d\" # hunter1\nfrob = \"hunter2\"\n", &[]).expect("good");
        assert_eq!(config.shown_text, "dataDir=/d\nfrob=(hidden)\n");
    }
}
