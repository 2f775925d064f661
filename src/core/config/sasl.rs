//! SASL settings, and the credentials from the JAAS configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::jaas::JaasFile;
use super::kerberos::{KerberosClient, KerberosService};
use super::values::{ValueResult, ValueText, expected};
use super::{Config, ConfigError, JavaProperties, NoteLevel, QuorumSaslConfig, Secret};

/// Passwords by user name.
pub type UserPasswords = BTreeMap<String, Secret>;

/// A user name and its password.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SaslCredentials {
    /// The user name.
    pub user: String,
    /// The password.
    pub password: Secret,
}

/// The credentials that this server accepts on incoming connections. A server offers one mechanism.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AcceptedLogins {
    /// With these users and passwords: the mechanism DIGEST-MD5.
    Passwords(UserPasswords),
    /// With tickets for this service: the mechanism GSSAPI.
    Kerberos(KerberosService),
}

impl AcceptedLogins {
    /// The users, if they log in with passwords.
    #[must_use]
    pub const fn users(&self) -> Option<&UserPasswords> {
        match self {
            Self::Passwords(users) => Some(users),
            Self::Kerberos(_) => None,
        }
    }
}

/// The credentials for outgoing connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnLogin {
    /// With this user name and password.
    Password(SaslCredentials),
    /// With tickets.
    Kerberos(KerberosClient),
}

/// The authentication scheme.
const SCHEME: &str = "sasl";
/// The name of the super user, who has all rights on every znode.
const SUPER: &str = "super";
/// The key that names the JAAS file.
pub(super) const JAAS_FILE: &str = "java.security.auth.login.config";

/// Parses `authProvider.N`. zkd has counterparts of Apache's own classes.
pub(super) fn add_provider(schemes: &mut BTreeSet<&'static str>, value: &mut ValueText<'_>) -> ValueResult<()> {
    let class = value.text.strip_prefix("org.apache.zookeeper.server.auth.");
    schemes.extend(match class.and_then(|class| class.strip_suffix("AuthenticationProvider")) {
        Some("Digest" | "IP") => None,
        Some("X509") => Some("x509"),
        Some("SASL") => Some(SCHEME),
        Some("Ensemble") => Some("ensemble"),
        Some("Key") => Some("key"),
        _ => return expected("one of Apache's providers for digest, ip, x509, sasl, ensemble or key; zkd cannot run other Java classes"),
    });
    Ok(())
}

/// Parses a file name as Java does: it may be a `file:` URL, and `=` may come first. In Java, `=` means that no other login
/// configuration is read.
pub(super) fn java_file(value: &mut ValueText<'_>) -> ValueResult<PathBuf> {
    let text = value.text.strip_prefix('=').unwrap_or(value.text);
    if ["http://", "https://", "ftp://", "jar:"].iter().any(|scheme| without_prefix(text, scheme).is_some()) {
        return expected("a file on this machine: zkd reads only file: URLs");
    }
    if path_of_url(text).is_empty() { expected("a file") } else { Ok(path_of_url(text).into()) }
}

/// The path in a `file:` URL, still with its `%20`. Any other text is returned as it is.
#[must_use]
pub fn path_of_url(text: &str) -> &str {
    let Some(url) = without_prefix(text, "file:").or_else(|| without_prefix(text, "url:file:")) else { return text };
    let local = without_prefix(url, "//localhost").filter(|path| path.starts_with('/'));
    local.or_else(|| url.strip_prefix("//")).unwrap_or(url)
}

/// Removes a prefix in any letter case.
pub(super) fn without_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    text.split_at_checked(prefix.len()).filter(|(start, _)| start.eq_ignore_ascii_case(prefix)).map(|(_, rest)| rest)
}

pub(super) fn section_name(value: &mut ValueText<'_>) -> ValueResult<String> {
    if value.text.is_empty() {
        expected("the name of a section in the JAAS configuration")
    } else {
        Ok(value.text.to_owned())
    }
}

impl Config {
    /// Like [`Self::merge_jaas_sections`], without system properties.
    ///
    /// # Errors
    /// The first error in the file.
    pub fn merge_jaas(&mut self, file: &str, text: &str) -> Result<(), ConfigError> {
        let errors = self.merge_jaas_sections(file, text, &JavaProperties::default());
        match errors.into_iter().next() {
            Some(first) => Err(first),
            None => Ok(()),
        }
    }

    /// Takes users, passwords and keytabs from `text`, the content of the JAAS file `file`. If the configuration names such a file, the
    /// caller must do this before it uses any other setting. Returns an error for each section that cannot be used; no server may
    /// start if there is one.
    #[must_use]
    pub fn merge_jaas_sections(&mut self, file: &str, text: &str, properties: &JavaProperties) -> Vec<ConfigError> {
        let jaas = match JaasFile::parse(file, text, properties) {
            Ok(jaas) => jaas,
            Err(error) => return vec![error],
        };
        let mut errors = Vec::new();
        self.sasl.logins = match jaas.accepted_logins(&self.sasl.section) {
            Ok(logins) => logins,
            Err(error) => {
                errors.push(error);
                None
            }
        };
        let is_missing = self.sasl.logins.is_none() && errors.is_empty();
        if let Some(password) = &self.sasl.super_password
            && let Some(AcceptedLogins::Passwords(users)) = &mut self.sasl.logins
            && let Some(known) = users.get_mut(SUPER)
        {
            *known = password.clone();
        }
        if self.sasl.quorum.enabled && self.is_distributed() {
            let quorum = &mut self.sasl.quorum;
            let missing = |key: &str, section: &str| ConfigError::Combination {
                file: file.to_owned(),
                reason: format!(
                    "there is no section {section}, which quorum.auth.enableSasl=true needs; add it, or set {key}"
                ),
            };
            let accepted = jaas.accepted_logins(&quorum.server_section).and_then(|accepted| {
                accepted.ok_or_else(|| missing("quorum.auth.server.saslLoginContext", &quorum.server_section))
            });
            let own = jaas.own_login(&quorum.learner_section).and_then(|own| {
                own.ok_or_else(|| missing("quorum.auth.learner.saslLoginContext", &quorum.learner_section))
            });
            quorum.accepted = accepted.map_err(|error| errors.push(error)).ok();
            quorum.own = own.map_err(|error| errors.push(error)).ok();
        }
        let wanted = !self.sasl.quorum.enabled || self.enforced_schemes().iter().any(|scheme| scheme == SCHEME);
        if wanted && is_missing {
            let section = &self.sasl.section;
            let text = format!(
                "{file}: there is no section {section}, so clients cannot authenticate with SASL; add it, or name \
                 another one with sasl.serverconfig"
            );
            self.note(NoteLevel::Warning, text);
        }
        errors
    }

    /// Checks for missing or conflicting settings. `file` names the configuration in warnings.
    pub(super) fn check_sasl(&mut self, file: &str) -> Result<(), String> {
        self.sasl.quorum.check()?;
        self.kerberos.check()?;
        let schemes = self.enforced_schemes();
        if schemes.iter().any(String::is_empty) || (self.enforce_auth && schemes.is_empty()) {
            return Err(
                "enforce.auth.enabled=true needs enforce.auth.schemes; add a line like enforce.auth.schemes=digest"
                    .to_owned(),
            );
        }
        if let Some(scheme) = schemes.iter().find(|scheme| !self.has_provider(scheme)) {
            let why = if self.sasl.required { "sessionRequireClientSASLAuth" } else { "enforce.auth.schemes" };
            let what = if scheme == SCHEME {
                "; add authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
            } else {
                ", which this server does not support or which is switched off"
            };
            return Err(format!("{why} requires the scheme {scheme}{what}"));
        }
        if self.sasl.file.is_none() && schemes.iter().any(|scheme| scheme == SCHEME) {
            let text = format!(
                "{file}: clients must authenticate with SASL, but no passwords are configured, so all clients are \
                 refused; set {JAAS_FILE}"
            );
            self.note(NoteLevel::Warning, text);
        }
        Ok(())
    }

    /// Returns the error if servers need passwords but no JAAS file is set. A standalone server needs none.
    pub(super) fn missing_jaas_file(&self) -> Option<&'static str> {
        let is_missing = self.sasl.quorum.enabled && self.sasl.file.is_none() && self.is_distributed();
        is_missing.then_some(
            "quorum.auth.enableSasl=true needs java.security.auth.login.config=FILE, the file with the passwords",
        )
    }

    /// A client must authenticate with one of these schemes before it may do anything else (client-protocol.md 9.3).
    #[must_use]
    pub fn enforced_schemes(&self) -> Vec<String> {
        match (self.sasl.required, self.enforce_auth) {
            (true, _) => vec![SCHEME.to_owned()],
            (false, true) => self.enforce_auth_schemes.clone(),
            (false, false) => Vec::new(),
        }
    }

    /// Whether clients can authenticate with a scheme, and ACLs with it take effect (semantics.md 3).
    #[must_use]
    pub fn has_provider(&self, scheme: &str) -> bool {
        match scheme {
            "ip" => true,
            "digest" => self.digest_auth,
            _ => self.provided_schemes.contains(scheme) || (scheme == "x509" && self.tls.serves_clients()),
        }
    }
}

impl QuorumSaslConfig {
    fn check(&self) -> Result<(), String> {
        let needs = |wanted: &str, missing: &str| Err(format!("{wanted}=true needs {missing}=true"));
        if self.server_required && !self.enabled {
            return needs("quorum.auth.serverRequireSasl", "quorum.auth.enableSasl");
        }
        if self.learner_required && !self.enabled {
            return needs("quorum.auth.learnerRequireSasl", "quorum.auth.enableSasl");
        }
        // A server that requires passwords but sends none would be refused by servers with the same settings.
        if self.server_required && !self.learner_required {
            return needs("quorum.auth.serverRequireSasl", "quorum.auth.learnerRequireSasl");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROVIDER: &str = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n";
    const BOB: &str =
        "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob=b user_super=s; };";

    fn cfg(text: &str) -> Result<Config, String> {
        Config::parse("zoo.cfg", &format!("dataDir=/d\n{text}"), &[]).map_err(|error| error.to_string())
    }

    fn merged(text: &str, jaas: &str) -> Config {
        let mut config = cfg(text).unwrap();
        config.merge_jaas("jaas", jaas).unwrap();
        config
    }

    #[test]
    fn the_jaas_file_is_named_as_in_java() {
        for name in ["/etc/jaas", "=/etc/jaas", "file:/etc/jaas", "=file:///etc/jaas", "FILE://localhost/etc/jaas"] {
            assert_eq!(cfg(&format!("{JAAS_FILE}={name}")).unwrap().sasl.file, Some("/etc/jaas".into()), "{name}");
        }
        assert_eq!(cfg(&format!("{JAAS_FILE}=")).unwrap().sasl.file, None);
        assert!(cfg(&format!("{JAAS_FILE}=https://example.com/jaas")).unwrap_err().ends_with("only file: URLs"));
    }

    #[test]
    fn users_come_from_the_configured_section() {
        let password = |config: &Config, user: &str| Some(config.sasl.logins.as_ref()?.users()?.get(user)?.0.clone());
        let config = merged("", BOB);
        assert_eq!((password(&config, "bob"), password(&config, "super")), (Some("b".into()), Some("s".into())));
        let config = merged("SASLAuthenticationProvider.superPassword=p", BOB);
        assert_eq!(password(&config, "super"), Some("p".into()));
        let config = merged("SASLAuthenticationProvider.superPassword=p", &BOB.replace("user_super=s", ""));
        assert_eq!(password(&config, "super"), None, "the file must have the user");
        let config = merged("sasl.serverconfig=Other", BOB);
        assert_eq!(config.sasl.logins, None);
        assert!(config.notes[0].text.starts_with("jaas: there is no section Other"));
        assert_eq!(
            password(&merged("sasl.serverconfig=Other", &BOB.replace("Server", "Other")), "bob"),
            Some("b".into())
        );
        assert!(!format!("{:?}", merged("", BOB)).contains("\"b\""), "passwords are hidden");
    }

    #[test]
    fn each_super_user_has_a_key() {
        let config = cfg("superUser=a\nsuperUser.1=b\nzookeeper.superUser.x.y=c\nsuperUser.1=d").unwrap();
        assert_eq!(config.sasl.super_users.values().collect::<Vec<_>>(), ["a", "d", "c"]);
        assert!(cfg("superUser1=x").unwrap().sasl.super_users.is_empty());
    }

    #[test]
    fn passwords_of_servers_have_their_own_sections() {
        let both = "QuorumServer { MODULE user_test=pw; }; QuorumLearner { MODULE username=test password=pw; };";
        let both = both.replace("MODULE", "org.apache.zookeeper.server.auth.DigestLoginModule required");
        let two = format!("{JAAS_FILE}=jaas\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n");
        let quorum = |text: &str, jaas: &str| {
            let mut config = cfg(&format!("{two}{text}"))?;
            config.merge_jaas("jaas", jaas).map_err(|error| error.to_string())?;
            let quorum = config.sasl.quorum;
            let accepted = quorum.accepted.as_ref().and_then(AcceptedLogins::users).cloned().unwrap_or_default();
            let own = match quorum.own {
                Some(OwnLogin::Password(own)) => Some(own.user),
                Some(OwnLogin::Kerberos(own)) => own.principal,
                None => None,
            };
            Ok::<_, String>((accepted.into_keys().collect::<Vec<_>>(), own))
        };
        let on = "quorum.auth.enableSasl=true\n";
        assert_eq!(quorum(on, &both), Ok((vec!["test".to_owned()], Some("test".to_owned()))));
        assert_eq!(quorum("", &both), Ok((vec![], None)));
        let named = format!("{on}quorum.auth.server.saslLoginContext=S\nquorum.auth.learner.saslLoginContext=L");
        let renamed = both.replace("QuorumServer", "S").replace("QuorumLearner", "L");
        assert_eq!(quorum(&named, &renamed), quorum(on, &both));
        assert!(
            quorum(&named, &both).unwrap_err().starts_with("jaas: there is no section S, which quorum.auth.enableSasl")
        );
        assert!(quorum(on, &both.replace("QuorumL", "L")).unwrap_err().contains("no section QuorumLearner"));
        assert!(quorum(on, &both.replace("username", "name")).unwrap_err().contains("expected username="));
        let alone = merged(&format!("{JAAS_FILE}=jaas\n{on}"), "");
        assert_eq!(alone.sasl.quorum.accepted, None, "a standalone server asks no other server for a password");
        let error = |text: &str| cfg(text).unwrap_err();
        assert!(error("quorum.auth.serverRequireSasl=true").ends_with("needs quorum.auth.enableSasl=true"));
        assert!(error("quorum.auth.learnerRequireSasl=true").ends_with("needs quorum.auth.enableSasl=true"));
        let server = format!("{on}quorum.auth.serverRequireSasl=true");
        assert!(error(&server).ends_with("needs quorum.auth.learnerRequireSasl=true"));
        let without_file = two.replace(JAAS_FILE, "ssl.keyStore.location");
        assert!(
            error(&format!("{without_file}{on}")).contains("enableSasl=true needs java.security.auth.login.config")
        );
        assert!(cfg(on).is_ok(), "a standalone server needs no passwords for other servers");
        let mut dynamic = cfg(&format!("{on}initLimit=5\nsyncLimit=2\ndynamicConfigFile=d")).unwrap();
        let missing = dynamic.merge_dynamic("d", "server.1=a:1:2\nserver.2=b:1:2").unwrap_err().to_string();
        assert!(missing.starts_with("zoo.cfg: quorum.auth.enableSasl=true needs"), "{missing}");
    }

    #[test]
    fn a_scheme_that_is_enforced_needs_its_provider() {
        let schemes = |text: &str| cfg(text).map(|config| config.enforced_schemes());
        let sasl = Ok(vec!["sasl".to_owned()]);
        assert_eq!(schemes(&format!("{PROVIDER}sessionRequireClientSASLAuth=true")), sasl);
        assert!(schemes("sessionRequireClientSASLAuth=true").unwrap_err().contains("add authProvider.1="));
        let both = "sessionRequireClientSASLAuth=true\nenforce.auth.enabled=true\nenforce.auth.schemes=digest";
        assert_eq!(schemes(&format!("{PROVIDER}{both}")), sasl);
        let enforced = |scheme: &str| schemes(&format!("enforce.auth.enabled=true\nenforce.auth.schemes={scheme}"));
        assert_eq!(enforced("digest, ip").map(|schemes| schemes.len()), Ok(2));
        assert!(enforced("sasl").unwrap_err().contains("requires the scheme sasl"));
        assert!(
            enforced("digest,nosuch").unwrap_err().contains("the scheme nosuch, which this server does not support")
        );
        assert!(enforced("").unwrap_err().contains("needs enforce.auth.schemes"));
        let notes = cfg(&format!("{PROVIDER}sessionRequireClientSASLAuth=true")).unwrap().notes;
        assert!(notes[0].text.contains("all clients are refused"));
    }
}
