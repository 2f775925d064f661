//! Decides which parts of a setting are secrets, and hides them in logs, reports, `initial_configuration` and `system_properties`.

use super::values::ValueText;
use super::{AppRule, CheckedValue, Config, Key, Setting, SettingSource, ValueContext, client_name, is_toml, keys};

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

/// An identity as operators may see it. A digest ID is `USER:HASH`, and only the hash is a secret.
#[must_use]
pub fn identity_name(scheme: &str, id: &str) -> String {
    let name = id.strip_suffix(secret_part(scheme, id)).unwrap_or(id);
    format!("{scheme}:{name}")
}

/// The `:HASH` at the end of a digest ID. It is empty for other IDs.
fn secret_part<'a>(scheme: &str, id: &'a str) -> &'a str {
    match id.find(':') {
        Some(colon) if scheme == "digest" => &id[colon..],
        Some(_) | None => "",
    }
}

/// The schemes and IDs in a valid list of operators or a valid rule.
fn identities_in(key: &str, value: &str) -> Option<Vec<(String, String)>> {
    let identities = match Key::find(key)?.name() {
        "admin.operators" => {
            let setting = Setting::new(SettingSource::CommandLine, key, value);
            client_name::operators(&mut ValueText::new(&setting, ValueContext::default())).ok()?
        }
        "appRule.NAME" => {
            let rule = AppRule::parse(value).ok()?;
            vec![(rule.scheme, rule.id)]
        }
        _ => return None,
    };
    // A mistyped value can have a password anywhere, also in what is read as a name.
    CheckedValue::new(key, value, ValueContext::default()).ok()?;
    Some(identities)
}

/// A value as operators may see it: names stay, and each secret is replaced with [`HIDDEN`].
#[must_use]
pub fn without_secrets(key: &str, value: &str) -> String {
    let Some(identities) = identities_in(key, value) else {
        return if may_have_secret(key, value) { HIDDEN } else { value }.to_owned();
    };
    let mut shown = value.to_owned();
    for (scheme, id) in &identities {
        let secret = secret_part(scheme, id);
        if !secret.is_empty() {
            shown = shown.replace(secret, &format!(":{HIDDEN}"));
        }
    }
    shown
}

/// Whether [`without_secrets`] hides any part of this value.
#[must_use]
pub fn has_secret(key: &str, value: &str) -> bool {
    match identities_in(key, value) {
        Some(identities) => identities.iter().any(|(scheme, id)| !secret_part(scheme, id).is_empty()),
        None => may_have_secret(key, value),
    }
}

/// Whether a value that has not been parsed must be hidden: its key is secret, or it names a digest user with a hash or a password.
pub(super) fn may_have_secret(key: &str, value: &str) -> bool {
    if keys::is_secret(key) {
        return true;
    }
    let value = value.to_ascii_lowercase();
    let mut after_schemes = value.split("digest:").skip(1);
    after_schemes.any(|rest| {
        let id = rest.split(',').next().unwrap_or(rest);
        id.contains(':')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_shown_and_hashes_are_not() {
        let hash = "oesAybBun9icKJjQSTRN8OBueSc=";
        for (key, value, shown) in [
            ("admin.operators", "x509:CN=ann,O=Acme, ip:10.0.0.0/8", "x509:CN=ann,O=Acme, ip:10.0.0.0/8"),
            ("admin.operators", "x509:CN=ann,digest:bob:HASH", "x509:CN=ann,digest:bob:(hidden)"),
            ("admin.operators", "Digest: a,b:HASH", "Digest: a,b:(hidden)"),
            ("admin.operators", "digest:bob:password", HIDDEN),
            ("admin.operators", "x509:CN=ann,bob:password", HIDDEN),
            ("admin.operators", "x509:CN=ann digest:bob:HASH", HIDDEN),
            ("appRule.a", "path=/a for sasl:a", "path=/a for sasl:a"),
            ("appRule.a", "path=/a for digest:a:HASH", "path=/a for digest:a:(hidden)"),
            ("appRule.a", "path=/a for sasl:a:HASH", HIDDEN),
            ("DigestAuthenticationProvider.superDigest", "super:HASH", HIDDEN),
            ("maxCnxns", "7", "7"),
        ] {
            let value = value.replace("HASH", hash);
            assert_eq!(without_secrets(key, &value), shown, "{value}");
            assert_eq!(has_secret(key, &value), shown.contains(HIDDEN), "{value}");
        }
    }

    #[test]
    fn what_needs_no_login_names_no_operator() {
        let config = Config::parse("zoo.cfg", "dataDir=/d\nadmin.operators=x509:CN=ann\n", &[]).unwrap();
        assert_eq!(config.shown_text, "dataDir=/d\nadmin.operators=(hidden)\n");
    }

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
