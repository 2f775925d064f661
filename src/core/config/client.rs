//! Client settings, as in Apache's `ZKClientConfig`. They come from a properties file and from JVM flags.

use std::path::PathBuf;

use super::jaas::JaasFile;
use super::values::{Expected, ValueText, expected, flag, natural, text};
use super::{
    Config, ConfigError, JavaProperties, KerberosConfig, Key, OwnLogin, Setting, SettingSource, TlsSettings,
    ValueContext, keys, properties, sasl,
};

/// How a client connects and authenticates to a server.
#[derive(Clone, PartialEq, Debug)]
pub struct ClientConfig {
    /// `client.secure`: the client uses TLS.
    pub secure: bool,
    /// `ssl.*`: the stores and settings for TLS.
    pub tls: TlsSettings,
    /// `request.timeout`, ms: how long to wait for a response. `None` means no limit.
    pub request_timeout_ms: Option<u32>,
    /// Whether the client restores its watches after it reconnects. `disableAutoWatchReset=true` disables this.
    pub restores_watches: bool,
    /// The settings for SASL authentication.
    pub sasl: ClientSaslConfig,
    /// `zkd.server`: the connection string for commands that are given none. Apache's clients ignore it.
    pub servers: Option<String>,
    /// Warnings about settings without an effect.
    pub warnings: Vec<String>,
}

/// The settings of a client for SASL.
#[derive(Clone, PartialEq, Debug)]
pub struct ClientSaslConfig {
    /// `java.security.auth.login.config`: the JAAS configuration. `None` if the client does not authenticate.
    pub file: Option<PathBuf>,
    /// `sasl.clientconfig`: the section of the JAAS configuration.
    pub section: String,
    /// `java.security.krb5.*`: the configuration of Kerberos.
    pub kerberos: KerberosConfig,
    /// The principal of the servers, with or without a host and a realm: `server.principal`, or else `sasl.client.username`.
    pub service: String,
    /// What `${name}` stands for in the JAAS configuration.
    pub properties: JavaProperties,
    /// `sasl.client`: whether the client authenticates if there is a JAAS configuration.
    enabled: bool,
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            secure: false,
            tls: TlsSettings::default(),
            request_timeout_ms: None,
            restores_watches: true,
            sasl: ClientSaslConfig {
                file: None,
                section: "Client".to_owned(),
                kerberos: KerberosConfig::default(),
                service: "zookeeper".to_owned(),
                properties: JavaProperties::default(),
                enabled: true,
            },
            servers: None,
            warnings: Vec::new(),
        }
    }
}

/// Keys of Apache's clients that have no effect here: they configure Java, or something that this client always does.
const WITHOUT_EFFECT: [&str; 11] = [
    "clientCnxnSocket",
    "hostProvider.dnsSrvRefreshIntervalSeconds",
    "jute.maxbuffer",
    "kinit",
    "sasl.client.allowReverseDnsLookup",
    "sasl.client.canonicalize.hostname",
    "server.realm",
    "shuffleDnsResponse",
    "sun.security.jgss.native",
    "ssl.authProvider",
    "ssl.clientAuth",
];

/// The keys that [`ClientConfig::apply`] reads, without the prefix `zookeeper.`.
const KEYS: [&str; 12] = [
    "client.secure",
    "disableAutoWatchReset",
    "request.timeout",
    "sasl.client",
    "sasl.client.username",
    "sasl.clientconfig",
    "server.principal",
    "java.security.auth.login.config",
    "java.security.krb5.conf",
    "java.security.krb5.kdc",
    "java.security.krb5.realm",
    "zkd.server",
];

/// Keys of Kafka's clients for ZooKeeper, and their equivalents. Its other keys differ from ZooKeeper's by a few letters only.
const KAFKA_KEYS: [(&str, &str); 2] =
    [("ssl.client.enable", "client.secure"), ("ssl.endpoint.identification.algorithm", "ssl.hostnameVerification")];

impl ClientConfig {
    /// Reads JVM flags, then a properties file, which takes precedence. `variable` names the environment variable that holds the
    /// flags.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn parse(
        variable: &str,
        flags: Vec<(String, String)>,
        file: Option<(&str, &str)>,
    ) -> Result<Self, ConfigError> {
        let place = SettingSource::Variable(variable.to_owned());
        let mut settings: Vec<_> =
            flags.into_iter().map(|(key, value)| Setting { place: place.clone(), key, value }).collect();
        if let Some((name, text)) = file {
            settings.extend(properties::parse(name, text)?);
        }
        let is_last =
            |(at, setting): &(usize, &Setting)| !settings[at + 1..].iter().any(|later| later.name() == setting.name());
        let settings = settings.iter().enumerate().filter(is_last).map(|(_, setting)| setting);
        let (tls_settings, others): (Vec<_>, Vec<_>) = settings.partition(|setting| is_about_tls(setting.name()));
        let mut client = Self::default();
        // `server.principal` takes precedence over `sasl.client.username`, regardless of their order.
        let (principals, others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|setting| setting.name() == "server.principal");
        for setting in others.iter().chain(&principals) {
            client.apply(setting)?;
        }
        if client.secure {
            client.apply_tls(&tls_settings)?;
        } else if others.iter().all(|setting| setting.name() != "client.secure") {
            let reason = "zookeeper.client.secure=true is missing; this client connects without TLS";
            client.warn_of_unused(tls_settings.iter().copied(), reason);
        }
        if client.sasl.enabled && client.sasl.file.is_none() {
            let asks_for_sasl = |setting: &&Setting| setting.name().starts_with("sasl.client");
            let reason = "java.security.auth.login.config is missing; this client does not authenticate with SASL";
            client.warn_of_unused(others.into_iter().filter(asks_for_sasl).chain(principals), reason);
        }
        if !client.sasl.enabled {
            client.sasl.file = None;
        }
        Ok(client)
    }

    /// The settings for TLS are those of a server, so they are parsed as such.
    fn apply_tls(&mut self, settings: &[&Setting]) -> Result<(), ConfigError> {
        let mut server = Config::default();
        for setting in settings.iter().filter(|setting| !WITHOUT_EFFECT.contains(&setting.name())) {
            keys::apply(&mut server, setting)?;
        }
        self.tls = server.tls.client;
        self.warnings.extend(server.notes.into_iter().map(|note| note.text));
        Ok(())
    }

    /// Warns about the first of these settings that is in the client's own file. JVM flags are often shared with a server.
    fn warn_of_unused<'a>(&mut self, mut settings: impl Iterator<Item = &'a Setting>, reason: &str) {
        if let Some(Setting { place, key, .. }) = settings.find(|setting| is_in_file(setting)) {
            self.warnings.push(format!("{place}: {key} has no effect, because {reason}"));
        }
    }

    /// In this client's own file, every unknown key is a mistake. JVM flags may be meant for other programs, so they get a warning
    /// only if they were clearly meant to turn on TLS.
    fn warn_of_unknown(&mut self, setting: &Setting) {
        let meant = intended_key(&setting.key);
        if is_in_file(setting) || meant.as_deref() == Some("zookeeper.client.secure") {
            let advice = meant.map(|key| format!("; did you mean {key}?")).unwrap_or_default();
            self.warnings.push(format!("{}: {} is unknown, and has no effect{advice}", setting.place, setting.key));
        }
    }

    fn apply(&mut self, setting: &Setting) -> Result<(), ConfigError> {
        let key = setting.name();
        let value = &mut ValueText::new(setting, ValueContext::default());
        let applied = match key {
            "client.secure" => flag(value).map(|v| self.secure = v),
            "disableAutoWatchReset" => flag(value).map(|v| self.restores_watches = !v),
            "request.timeout" => natural(value).map(|ms: u32| self.request_timeout_ms = Some(ms).filter(|ms| *ms > 0)),
            sasl::JAAS_FILE => sasl::java_file(value).map(|v| self.sasl.file = Some(v)),
            "zkd.server" if value.text.is_empty() => expected("a connection string, such as zk1:2181,zk2:2181"),
            "zkd.server" => text(value).map(|v| self.servers = Some(v)),
            "sasl.client" => flag(value).map(|v| self.sasl.enabled = v),
            "sasl.clientconfig" => sasl::section_name(value).map(|v| self.sasl.section = v),
            "server.principal" | "sasl.client.username" => text(value).map(|v| self.sasl.service = v),
            _ if key.starts_with("java.security.krb5.") && KEYS.contains(&key) => {
                let mut server = Config { kerberos: self.sasl.kerberos.clone(), ..Config::default() };
                keys::apply(&mut server, setting)?;
                self.sasl.kerberos = server.kerberos;
                Ok(())
            }
            _ if WITHOUT_EFFECT.contains(&key) => Ok(()),
            _ => {
                self.warn_of_unknown(setting);
                Ok(())
            }
        };
        applied.map_err(|Expected(expected)| setting.refuse(expected))
    }
}

const fn is_in_file(setting: &Setting) -> bool {
    matches!(setting.place, SettingSource::Line(..))
}

/// The keys about TLS that apply to clients.
fn tls_keys() -> impl Iterator<Item = String> {
    Key::all()
        .map(Key::name)
        .filter(|key| key.starts_with("ssl.") && !key.starts_with("ssl.quorum."))
        .map(str::to_owned)
}

fn is_about_tls(name: &str) -> bool {
    tls_keys().any(|key| key == name)
}

/// The key that the user probably meant. Case and punctuation are ignored, and so is a `-D` that was pasted from a command line.
fn intended_key(key: &str) -> Option<String> {
    const DIFFERENCES_MAX: usize = 2;
    // Comparing only the first 64 letters bounds the work for a very long key.
    let letters = |key: &str| {
        let key = key.trim_start_matches(['"', '\'']);
        let key = key.strip_prefix("-D").unwrap_or(key).replace("ssl.quorum.", "ssl.");
        let all = key.chars().filter(char::is_ascii_alphanumeric).take(64).collect::<String>().to_ascii_lowercase();
        all.strip_prefix("zookeeper").unwrap_or(&all).to_owned()
    };
    let typed = letters(key);
    let own = KEYS.map(str::to_owned).into_iter().chain(tls_keys()).map(|key| (letters(&key), key));
    let known = own.chain(KAFKA_KEYS.map(|(kafka, key)| (letters(kafka), key.to_owned())));
    let (differences, key) = known.map(|(known, key)| (strsim::levenshtein(&typed, &known), key)).min()?;
    let prefix = if key.starts_with("java.") || key.starts_with("zkd.") { "" } else { "zookeeper." };
    (differences <= DIFFERENCES_MAX).then(|| format!("{prefix}{key}"))
}

impl ClientSaslConfig {
    /// Reads the client's credentials from `text`, the content of the JAAS configuration `file`. `None` if the section is missing.
    ///
    /// # Errors
    /// When the file or the section is invalid.
    pub fn login(&self, file: &str, text: &str) -> Result<Option<OwnLogin>, ConfigError> {
        JaasFile::parse(file, text, &self.properties)?.own_login(&self.section)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(flags: &[(&str, &str)], text: &str) -> Result<ClientConfig, String> {
        let flags = flags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        ClientConfig::parse("CLIENT_JVMFLAGS", flags, Some(("f", text))).map_err(|error| error.to_string())
    }

    #[test]
    fn a_file_counts_more_than_flags() {
        let flags = [("zookeeper.client.secure", "true"), ("zookeeper.ssl.trustStore.location", "/a.pem")];
        let text = "zookeeper.ssl.trustStore.location=/b.pem\nzookeeper.request.timeout = 700\n\
                    zookeeper.disableAutoWatchReset=true\nzookeeper.clientCnxnSocket=Netty";
        let client = parse(&flags, text).expect("valid");
        assert!(client.secure && !client.restores_watches && client.warnings.is_empty(), "{client:?}");
        assert_eq!(client.request_timeout_ms, Some(700));
        let store = client.tls.trust_store.location.expect("a trust store");
        assert_eq!((store.path, store.place.to_string()), ("/b.pem".into(), "f:1".to_owned()));
        assert_eq!(parse(&[], "zookeeper.request.timeout=0").expect("valid"), ClientConfig::default());
    }

    #[test]
    fn invalid_settings_are_refused_with_their_place() {
        let refused = |flags: &[(&str, &str)], text: &str| parse(flags, text).expect_err("invalid");
        assert_eq!(
            refused(&[("zookeeper.client.secure", "yes")], ""),
            "CLIENT_JVMFLAGS: zookeeper.client.secure=yes: expected true or false"
        );
        assert!(
            refused(&[], "zookeeper.client.secure=true\nzookeeper.ssl.keyStore.type=x")
                .starts_with("f:2: zookeeper.ssl")
        );
        assert!(refused(&[], "zookeeper.request.timeout=soon").contains("expected a whole number"));
    }

    #[test]
    fn no_line_of_the_file_is_ignored_silently() {
        let warnings = |text: &str| parse(&[], text).expect("valid").warnings;
        for (key, meant) in [
            ("zookeeper.clientsecure", "zookeeper.client.secure"),
            ("-Dzookeeper.client.secure", "zookeeper.client.secure"),
            ("ZOOKEEPER_CLIENT_SECURE", "zookeeper.client.secure"),
            ("zookeeper.ssl.client.enable", "zookeeper.client.secure"),
            ("zookeeper.ssl.truststore.location", "zookeeper.ssl.trustStore.location"),
            ("ssl.quorum.keyStore.location", "zookeeper.ssl.keyStore.location"),
            ("-Djava.security.auth.login.config", "java.security.auth.login.config"),
            ("java.security.krb5.config", "java.security.krb5.conf"),
        ] {
            let expected = [format!("f:1: {key} is unknown, and has no effect; did you mean {meant}?")];
            assert_eq!(warnings(&format!("{key}=true")), expected);
            assert_eq!(warnings(&format!("{key}=true\nzookeeper.client.secure=true")), expected);
        }
        assert_eq!(warnings("CLIENT_JVMFLAGS=-Da=b"), ["f:1: CLIENT_JVMFLAGS is unknown, and has no effect"]);
        let store = "zookeeper.ssl.trustStore.location=/ca.pem\n";
        assert!(warnings(store)[0].ends_with("connects without TLS"));
        assert!(warnings(&format!("{store}zookeeper.client.secure=false")).is_empty(), "turned off on purpose");
        assert!(warnings("zookeeper.sasl.client=true")[0].ends_with("does not authenticate with SASL"));
        assert!(warnings("zookeeper.sasl.client=false").is_empty());
    }

    #[test]
    fn flags_for_other_programs_get_no_warning() {
        let warnings = |key: &str| parse(&[(key, "true")], "").expect("valid").warnings.len();
        let keys = ["zookeeper.log.dir", "zookeeper.ssl.keyStore.location", "zookeeper.ssl.client.enable"];
        assert_eq!(keys.map(warnings), [0, 0, 1]);
    }

    #[test]
    fn a_login_file_has_the_user_and_the_password() {
        let login = ("java.security.auth.login.config", "/jaas");
        let client = parse(&[login], "").expect("valid");
        assert_eq!((client.sasl.file.as_deref(), &*client.sasl.section), (Some("/jaas".as_ref()), "Client"));
        let text = "Client { org.apache.zookeeper.server.auth.DigestLoginModule required username=bob password=b; };";
        let user = |client: &ClientConfig| match client.sasl.login("jaas", text).expect("valid") {
            Some(OwnLogin::Password(own)) => Some(own.user),
            _ => None,
        };
        assert_eq!(user(&client).as_deref(), Some("bob"));
        assert_eq!(user(&parse(&[login], "zookeeper.sasl.clientconfig=Other").expect("valid")), None);
        let service = |text: &str| parse(&[], text).expect("valid").sasl.service;
        assert_eq!(service("zookeeper.server.principal=zk/h@R\nzookeeper.sasl.client.username=other"), "zk/h@R");
        assert_eq!(
            (service("zookeeper.sasl.client.username=zk"), service("")),
            ("zk".to_owned(), "zookeeper".to_owned())
        );
        assert_eq!(parse(&[login], "zookeeper.sasl.client=false").expect("valid").sasl.file, None);
    }
}
