//! Settings for Kerberos, and the options of `Krb5LoginModule` in the JAAS file.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::sasl::{path_of_url, without_prefix};
use super::values::{ValueResult, ValueText, expected, only};
use super::{JavaProperties, KerberosConfig, Secret};

/// The service principal for incoming connections: others authenticate with tickets for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KerberosService {
    /// `principal`: `service/host`, with or without `@REALM`. `None` for `*`: every principal in the keytab.
    pub principal: Option<String>,
    /// `keyTab`: the file with its keys.
    pub keytab: PathBuf,
    /// There is no `keyTab`, so `keytab` applies only if `krb5.conf` names no default keytab.
    pub is_default_keytab: bool,
    /// File and line of the login module, for messages.
    pub place: String,
}

/// The Kerberos credentials for outgoing connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KerberosClient {
    /// `principal`. `None`: the one in the ticket cache.
    pub principal: Option<String>,
    /// `keyTab`: the file with its keys.
    pub keytab: Option<PathBuf>,
    /// There is no `keyTab`, so `keytab` applies only if `krb5.conf` names no default keytab.
    pub is_default_keytab: bool,
    /// `ticketCache`, if `useTicketCache=true`: a ticket from there is used before the keytab.
    pub ticket_cache: Option<TicketCache>,
    /// File and line of the login module, for messages.
    pub place: String,
}

/// A file with tickets, which `kinit` writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TicketCache {
    /// `KRB5CCNAME`, or else `/tmp/krb5cc_UID`.
    Default,
    /// This file.
    File(PathBuf),
}

/// The `principal` of a service that accepts tickets for every principal in its keytab.
const ANY_PRINCIPAL: &str = "*";

pub(super) fn no_reverse_lookups(value: &mut ValueText<'_>) -> ValueResult<()> {
    let form = "false, because zkd does no reverse DNS lookups for Kerberos; use the principals' host names in the server.N entries";
    if value.text.eq_ignore_ascii_case("true") { expected(form) } else { Ok(()) }
}

pub(super) fn service(value: &mut ValueText<'_>) -> ValueResult<String> {
    match value.text.split('/').collect::<Vec<_>>()[..] {
        [service, host] if !service.is_empty() && !host.is_empty() => Ok(value.text.to_owned()),
        _ => expected("a service and a host, like zkquorum/_HOST, where _HOST stands for the host of each server"),
    }
}

impl KerberosConfig {
    /// Checks settings that must be set together.
    pub(super) fn check(&self) -> Result<(), String> {
        match (&self.realm, &self.kdcs) {
            (Some(_), None) => Err("java.security.krb5.realm needs java.security.krb5.kdc".to_owned()),
            (None, Some(_)) => Err("java.security.krb5.kdc needs java.security.krb5.realm".to_owned()),
            (Some(_), Some(_)) | (None, None) => Ok(()),
        }
    }
}

/// Parses `true` or `false`, in lowercase only: Apache compares these two settings exactly, and they determine a user's identity.
pub(super) fn exact_flag(value: &mut ValueText<'_>) -> ValueResult<bool> {
    only(value, &["true", "false"], "true or false, in lowercase").map(|()| value.text == "true")
}

/// The options of a `Krb5LoginModule`, and the properties that it takes its defaults from.
pub(super) struct ModuleOptions<'a> {
    pub(super) options: &'a BTreeMap<String, Secret>,
    pub(super) properties: &'a JavaProperties,
}

impl ModuleOptions<'_> {
    /// The service that the options describe. It only accepts connections, so it needs keys but no KDC.
    ///
    /// # Errors
    /// What is wrong with the options, and what to write instead.
    pub(super) fn service(&self, place: String) -> Result<KerberosService, String> {
        self.check()?;
        let principal = match self.principal() {
            Some(ANY_PRINCIPAL) => None,
            Some(name) if name.split('@').next().is_some_and(is_service) => Some(name.to_owned()),
            Some(name) => {
                return Err(format!(
                    "principal=\"{name}\" does not name a service of this server; write principal=\"service/host@REALM\", with \
                     a name that is in the keytab"
                ));
            }
            None => return Err("there is no principal; add principal=\"service/host@REALM\"".to_owned()),
        };
        let keytab = self.keytab()?.ok_or(
            "there is no keytab, so clients cannot authenticate; add useKeyTab=true and \
             keyTab=\"/path/to/the.keytab\"",
        )?;
        Ok(KerberosService { principal, keytab, is_default_keytab: self.text("keyTab").is_none(), place })
    }

    /// The credentials that the options describe, for outgoing connections.
    ///
    /// # Errors
    /// What is wrong with the options, and what to write instead.
    pub(super) fn client(&self, place: String) -> Result<KerberosClient, String> {
        self.check()?;
        if self.text("isInitiator").is_some_and(|value| !value.eq_ignore_ascii_case("true")) {
            return Err("with isInitiator=false this server cannot authenticate to other servers; remove it".to_owned());
        }
        let ticket_cache = match (self.is_set("useTicketCache"), self.text("ticketCache")) {
            (true, Some(name)) => Some(TicketCache::File(self.properties.with_home(path_of_url(name)).into())),
            (true, None) => Some(TicketCache::Default),
            (false, _) => None,
        };
        // Java asks ZooKeeper for a missing name, gets none, and takes that of the user.
        let asks_for_name = ticket_cache.is_none() && !self.is_set("doNotPrompt");
        let user = if asks_for_name { self.properties.get("user.name") } else { None };
        let principal = self.principal().or(user).map(str::to_owned);
        // Without a principal, the cache decides who the client is.
        let keytab = if principal.is_none() && ticket_cache.is_some() { None } else { self.keytab()? };
        let is_default_keytab = keytab.is_some() && self.text("keyTab").is_none();
        match (principal.as_deref(), &keytab, &ticket_cache) {
            (_, None, None) => {
                Err("there is neither a keytab nor a ticket cache, so this server cannot authenticate to other servers; add \
                                    useKeyTab=true and keyTab=\"/path/to/the.keytab\""
                    .to_owned())
            }
            (None, Some(_), _) => {
                Err("there is no principal; add principal=\"service/host@REALM\", with a name that is in the keytab"
                    .to_owned())
            }
            (Some(ANY_PRINCIPAL), ..) => {
                Err("principal=\"*\" is only for incoming connections; name the principal that this server \
                    authenticates as".to_owned())
            }
            _ => Ok(KerberosClient { principal, keytab, is_default_keytab, ticket_cache, place }),
        }
    }

    /// As in Java, the system property takes precedence over the option.
    fn principal(&self) -> Option<&str> {
        self.properties.get("sun.security.krb5.principal").or_else(|| self.text("principal"))
    }

    /// Rejects options that depend on a missing one, as Java does.
    fn check(&self) -> Result<(), String> {
        let needs = [("keyTab", "useKeyTab"), ("ticketCache", "useTicketCache"), ("renewTGT", "useTicketCache")];
        match needs.iter().find(|(option, switch)| self.is_given(option) && !self.is_set(switch)) {
            Some((option, switch)) => Err(format!("{option} has no effect without {switch}=true; add it")),
            None => Ok(()),
        }
    }

    fn keytab(&self) -> Result<Option<PathBuf>, String> {
        let name = match (self.is_set("useKeyTab"), self.text("keyTab")) {
            (true, Some(name)) => path_of_keytab(name),
            (true, None) if self.properties.get("user.home").is_some() => "~/krb5.keytab",
            (true, None) => {
                return Err("useKeyTab=true needs a keytab file; add keyTab=\"/path/to/the.keytab\"".to_owned());
            }
            (false, _) => return Ok(None),
        };
        Ok(Some(self.properties.with_home(name).into()))
    }

    fn text(&self, option: &str) -> Option<&str> {
        self.options.get(option).map(|value| value.0.as_str())
    }

    fn is_set(&self, option: &str) -> bool {
        self.text(option).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Whether an option is present and not disabled.
    fn is_given(&self, option: &str) -> bool {
        self.text(option).is_some_and(|value| !value.eq_ignore_ascii_case("false"))
    }
}

/// Whether a name without its realm has the form `service/host`.
fn is_service(name: &str) -> bool {
    name.split_once('/').is_some_and(|(service, host)| {
        !service.is_empty() && !host.is_empty() && !host.contains('/') && !name.contains('*')
    })
}

/// Removes the type that the name of a keytab may begin with in Java or MIT Kerberos.
#[must_use]
pub fn path_of_keytab(name: &str) -> &str {
    let name = without_prefix(name, "ANY:").unwrap_or(name);
    ["WRFILE:", "SRVTAB:"].iter().find_map(|prefix| without_prefix(name, prefix)).unwrap_or_else(|| path_of_url(name))
}

#[cfg(test)]
mod tests {
    use super::super::Config;
    use super::*;

    fn options(text: &str) -> BTreeMap<String, Secret> {
        let pair = |option: &str| option.split_once('=').map(|(key, value)| (key.to_owned(), Secret(value.to_owned())));
        text.split(' ').filter_map(pair).collect()
    }

    fn properties() -> JavaProperties {
        let mut properties = JavaProperties::default();
        properties.set("user.home", "/home/bob");
        properties.set("user.name", "bob");
        properties
    }

    #[test]
    fn a_keytab_is_named_as_in_java() {
        let path = |option: &str| service(&format!("useKeyTab=true principal=* {option}")).expect("valid").1;
        for name in ["file:/k", "File:///k", "file://localhost/k", "ANY:FILE:/k", "any:/k", "SRVTAB:/k", "WRFILE:/k"] {
            assert_eq!(path(&format!("keyTab={name}")), "/k", "{name}");
        }
        assert_eq!(
            [path("keyTab=~/k"), path("keyTab=ää:k"), path("")],
            ["/home/bob/k", "ää:k", "/home/bob/krb5.keytab"]
        );
    }

    fn service(text: &str) -> Result<(String, String), String> {
        let found =
            ModuleOptions { options: &options(text), properties: &properties() }.service("jaas:1".to_owned())?;
        Ok((found.principal.unwrap_or_else(|| "any".to_owned()), found.keytab.display().to_string()))
    }

    #[test]
    fn a_service_needs_a_principal_and_its_keytab() {
        let good = Ok(("zookeeper/h@R".to_owned(), "/k".to_owned()));
        assert_eq!(
            service("useKeyTab=true keyTab=/k storeKey=true useTicketCache=false principal=zookeeper/h@R"),
            good
        );
        assert_eq!(service("useKeyTab=True keyTab=FILE:/k principal=zookeeper/h@R isInitiator=false"), good);
        let error = |text: &str| service(text).unwrap_err();
        assert!(error("useKeyTab=true keyTab=/k").contains("add principal="));
        assert!(error("keyTab=/k principal=zookeeper/h").contains("without useKeyTab=true"));
        assert!(error("useTicketCache=true principal=zookeeper/h").contains("there is no keytab"));
        for name in ["zookeeper", "zookeeper@R/S", "*@R", "*/h", "a/b/c", "/h", "zookeeper/@R"] {
            let text = format!("useKeyTab=true keyTab=/k principal={name}");
            assert!(error(&text).contains("does not name a service"), "{name}");
        }
    }

    #[test]
    fn a_client_needs_a_keytab_or_a_ticket_cache() {
        let client = |text: &str| {
            let found =
                ModuleOptions { options: &options(text), properties: &properties() }.client("jaas:1".to_owned())?;
            Ok::<_, String>((found.principal, found.keytab, found.ticket_cache))
        };
        let name = Some("a/h@R".to_owned());
        let keytab = Some(PathBuf::from("/k"));
        assert_eq!(client("useKeyTab=true keyTab=/k principal=a/h@R"), Ok((name.clone(), keytab.clone(), None)));
        assert_eq!(client("useTicketCache=true"), Ok((None, None, Some(TicketCache::Default))));
        let both = "useTicketCache=true ticketCache=FILE:/t renewTGT=true useKeyTab=true keyTab=/k principal=a/h@R";
        assert_eq!(client(both), Ok((name, keytab, Some(TicketCache::File("/t".into())))));
        assert!(
            client("doNotPrompt=true principal=a/h@R").unwrap_err().contains("neither a keytab nor a ticket cache")
        );
        assert_eq!(client("useKeyTab=true keyTab=/k"), Ok((Some("bob".into()), Some("/k".into()), None)));
        assert_eq!(client("useKeyTab=true useTicketCache=true"), Ok((None, None, Some(TicketCache::Default))));
        assert!(client("useKeyTab=true keyTab=/k doNotPrompt=true").unwrap_err().contains("there is no principal"));
        assert!(client("useKeyTab=true principal=*").unwrap_err().contains("only for incoming connections"));
        assert!(client("ticketCache=/t").unwrap_err().contains("without useTicketCache=true"));
        assert!(client("useTicketCache=true isInitiator=false").unwrap_err().contains("isInitiator=false"));
    }

    #[test]
    fn settings_of_kerberos_are_checked_at_the_start() {
        let parse = |text: &str| {
            let config = Config::parse("zoo.cfg", &format!("dataDir=/d\n{text}"), &[]);
            config.map(|config| config.kerberos).map_err(|error| error.to_string())
        };
        let good =
            parse("java.security.krb5.realm=R\njava.security.krb5.kdc=a:b\nkerberos.removeHostFromPrincipal=true");
        let good = good.expect("valid");
        assert_eq!((good.kdcs, good.remove_host, good.remove_realm), (Some("a:b".into()), true, false));
        assert!(parse("java.security.krb5.realm=R").unwrap_err().contains("needs java.security.krb5.kdc"));
        assert!(parse("java.security.krb5.kdc=k").unwrap_err().contains("needs java.security.krb5.realm"));
        assert!(parse("kerberos.removeRealmFromPrincipal=True").unwrap_err().contains("in lowercase"));
        assert!(parse("quorum.auth.kerberos.servicePrincipal=zk").unwrap_err().contains("zkquorum/_HOST"));
        let rules = parse("tickTime=5\nsecurity.auth_to_local=RULE:[1:$1]x").unwrap_err();
        assert!(rules.starts_with("zoo.cfg:3: ") && rules.contains("in x there is no RULE:["), "{rules}");
    }
}
