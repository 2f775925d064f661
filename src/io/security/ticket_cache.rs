//! Finds the ticket cache of `kinit`, and takes the ticket-granting ticket (TGT) from it. Names of caches are MIT's: `TYPE:rest`,
//! or the path of a file.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rustix::process::{geteuid, getuid};
use zkd_core::config::TicketCache;
use zkd_core::wire::kerberos::{CREDENTIAL_CACHE_BYTES_MAX, CredentialCache, Krb5Conf, Principal, ServiceTicket};

use super::kerberos::{TicketError, wall_clock};
use super::kerberos_files::{expand_home, read_secret};

/// The types of caches that are not files. Java cannot read them either.
const OTHER_TYPES: [&str; 7] = ["KEYRING", "KCM", "API", "MEMORY", "MSLSA", "SCC", "XCACHE"];
const REMEDY: &str = "Put the tickets in a file: set KRB5CCNAME=FILE:/tmp/krb5cc_$(id -u) for both kinit and zkd, or name \
                      that file with ticketCache in the JAAS configuration";

/// Where the tickets of `kinit` are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CacheLocation {
    /// The cache with this name.
    Named(PathBuf),
    /// `default_ccache_name` applies. Java ignores that setting, so users of Java put their tickets into the usual file anyway.
    Configured {
        /// The setting, with its parameters.
        pattern: String,
        /// `/tmp/krb5cc_UID`.
        usual: PathBuf,
    },
}

impl CacheLocation {
    /// The first of: `ticketCache`, the value of `KRB5CCNAME`, `default_ccache_name`, `/tmp/krb5cc_UID`.
    pub(super) fn new(option: &TicketCache, variable: Option<PathBuf>, conf: &Krb5Conf) -> Self {
        let usual = PathBuf::from(format!("/tmp/krb5cc_{}", getuid().as_raw()));
        match (option, variable, conf.default_ccache_name.clone()) {
            (TicketCache::File(name), _, _) => Self::Named(name.clone()),
            (TicketCache::Default, Some(name), _) => Self::Named(name),
            (TicketCache::Default, None, Some(pattern)) => Self::Configured { pattern, usual },
            (TicketCache::Default, None, None) => Self::Named(usual),
        }
    }

    /// The valid TGT of `client`, or else of whomever the cache belongs to.
    pub(super) fn login(&self, client: Option<&Principal>) -> Result<ServiceTicket, TicketError> {
        match self {
            Self::Named(name) => login_in(&files(name)?, client),
            Self::Configured { pattern, usual } => {
                let files = expand_parameters(pattern).and_then(|name| files(Path::new(&name)));
                // If the configured cache says who the user is, an older login in the usual file must not take its place.
                let names_user = client.is_none() && files.as_ref().is_ok_and(|files| files.current.exists());
                files.and_then(|files| login_in(&files, client)).or_else(|error| match names_user {
                    true => Err(error),
                    false => read_login(usual, client).map_err(|_| error),
                })
            }
        }
    }
}

/// The files that the name of a cache stands for.
struct CacheFiles {
    current: PathBuf,
    /// The caches of a collection (`DIR:`), one for each principal.
    collection: Vec<PathBuf>,
}

fn files(name: &Path) -> Result<CacheFiles, TicketError> {
    let single = |path: &Path| Ok(CacheFiles { current: expand_home(path), collection: Vec::new() });
    let Some((kind, rest)) = name.to_str().and_then(|name| name.split_once(':')) else { return single(name) };
    match (kind.to_ascii_uppercase().as_str(), rest.strip_prefix(':')) {
        ("FILE", _) => single(Path::new(rest)),
        ("DIR", Some(file)) => single(Path::new(file)),
        ("DIR", None) => {
            let directory = expand_home(Path::new(rest));
            let primary = read_secret(&directory.join("primary"), 4096).unwrap_or_default();
            let primary = str::from_utf8(&primary).unwrap_or_default().trim();
            let is_cache = |name: &str| name.starts_with("tkt") && !name.contains('/');
            let entries = fs::read_dir(&directory).into_iter().flatten().flatten();
            let caches = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_cache));
            let current = directory.join(if is_cache(primary) { primary } else { "tkt" });
            Ok(CacheFiles { current, collection: caches.map(|entry| entry.path()).collect() })
        }
        (kind, _) if OTHER_TYPES.contains(&kind) => Err(TicketError::File {
            path: name.to_owned(),
            reason: format!("zkd cannot read ticket caches of the type {kind}. {REMEDY}"),
        }),
        _ => single(name),
    }
}

fn login_in(files: &CacheFiles, client: Option<&Principal>) -> Result<ServiceTicket, TicketError> {
    let logins = files.collection.iter().filter_map(|file| read_login(file, Some(client?)).ok());
    let exact = logins.filter(|login| Some(&login.client) == client).max_by_key(|login| login.expires_at);
    exact.map_or_else(|| read_login(&files.current, client), Ok)
}

fn read_login(path: &Path, client: Option<&Principal>) -> Result<ServiceTicket, TicketError> {
    let fail = |reason: String| TicketError::File { path: path.to_owned(), reason };
    let kinit = client.map_or_else(|| "run kinit".to_owned(), |client| format!("run kinit {client}"));
    let file = read_secret(path, CREDENTIAL_CACHE_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => fail(format!("there is no such ticket cache: {kinit}")),
        _ => fail(error.to_string()),
    })?;
    let cache = CredentialCache::parse(&file).map_err(|error| fail(format!("{error}: {kinit}")))?;
    let owner = &cache.client;
    // Java ignores the letter case here, as Active Directory does.
    if let Some(client) = client.filter(|client| !client.to_string().eq_ignore_ascii_case(&owner.to_string())) {
        return Err(fail(format!("it has the tickets of {owner}, but the configured principal is {client}: {kinit}")));
    }
    match cache.login() {
        None => Err(fail(format!("it has no ticket-granting ticket with an AES session key: {kinit}"))),
        Some(login) if login.is_expired(wall_clock()) => {
            Err(fail(format!("the ticket-granting ticket of {owner} has expired: {kinit}")))
        }
        Some(login) => Ok(login.clone()),
    }
}

/// Replaces parameters such as `%{uid}`.
fn expand_parameters(pattern: &str) -> Result<String, TicketError> {
    let mut parts = pattern.split("%{");
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let expanded = part.split_once('}').and_then(|(parameter, rest)| Some(parameter_value(parameter)? + rest));
        name += &expanded.ok_or_else(|| TicketError::File {
            path: pattern.into(),
            reason: format!(
                "zkd has no value for %{{{} in default_ccache_name. {REMEDY}",
                part.split_inclusive('}').next().unwrap_or_default()
            ),
        })?;
    }
    Ok(name)
}

fn parameter_value(parameter: &str) -> Option<String> {
    match parameter {
        "uid" | "USERID" => Some(getuid().as_raw().to_string()),
        "euid" => Some(geteuid().as_raw().to_string()),
        "username" => user_name(),
        "TEMP" => env::temp_dir().into_os_string().into_string().ok(),
        "null" => Some(String::new()),
        _ => None,
    }
}

/// Users of a directory service are not in `/etc/passwd`, and a static binary cannot ask that service.
fn user_name() -> Option<String> {
    let (users, id) = (fs::read_to_string("/etc/passwd").unwrap_or_default(), geteuid().as_raw().to_string());
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(&id));
    let listed = line.and_then(|line| line.split(':').next()).map(str::to_owned);
    listed.or_else(|| env::var("LOGNAME").or_else(|_| env::var("USER")).ok())
}

#[cfg(test)]
mod tests {
    use zkd_core::time::Millis;
    use zkd_core::wire::kerberos::kdc_tests::cache_file;
    use zkd_core::wire::kerberos::tests::principal;

    use super::*;
    use crate::security::kerberos_files::tests::conf;

    const DAY: Millis = Millis(86_400_000);

    /// Who logs in, or why not.
    fn user(location: &CacheLocation, client: Option<&str>) -> String {
        let login = location.login(client.map(principal).as_ref());
        login.map_or_else(|error| error.to_string(), |login| login.client.components().join("/"))
    }

    #[test]
    fn the_most_specific_setting_names_the_cache() {
        let conf = conf("[libdefaults]\ndefault_ccache_name = /conf");
        let (option, variable) = (TicketCache::File("/option".into()), Some(PathBuf::from("/variable")));
        assert_eq!(CacheLocation::new(&option, variable.clone(), &conf), CacheLocation::Named("/option".into()));
        let default = |variable, conf: &Krb5Conf| CacheLocation::new(&TicketCache::Default, variable, conf);
        assert_eq!(default(variable, &conf), CacheLocation::Named("/variable".into()));
        let usual = PathBuf::from(format!("/tmp/krb5cc_{}", getuid().as_raw()));
        assert_eq!(default(None, &Krb5Conf::default()), CacheLocation::Named(usual.clone()));
        assert_eq!(default(None, &conf), CacheLocation::Configured { pattern: "/conf".to_owned(), usual });
    }

    #[test]
    fn a_cache_is_used_only_for_its_own_principal() {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, bytes: &[u8]| fs::write(directory.path().join(name), bytes).unwrap();
        let named = |name: &str| CacheLocation::Named(name.replace('*', directory.path().to_str().unwrap()).into());
        write("tkt", &cache_file(4, "admin", wall_clock()));
        write("tktB", &cache_file(3, "bob", wall_clock()));
        write("tktC", &cache_file(4, "carol", wall_clock() - DAY));
        for name in ["*/tkt", "FILE:*/tkt", "file:*/tkt", "DIR::*/tkt", "DIR:*", "DIR:*/"] {
            for client in [None, Some("admin"), Some("Admin@example.com")] {
                assert_eq!(user(&named(name), client), "admin", "{name}");
            }
            for other in ["eve", "admin/host", "admin@OTHER.COM"] {
                assert!(user(&named(name), Some(other)).contains("has the tickets of admin@EXAMPLE.COM"), "{name}");
            }
        }
        assert_eq!(user(&named("DIR:*"), Some("bob")), "bob");
        write("primary", b"tktB\n");
        assert_eq!(user(&named("DIR:*"), None), "bob");
        assert!(user(&named("*/tktC"), None).ends_with("has expired: run kinit"));
        assert!(user(&named("*/none"), Some("bob")).ends_with("no such ticket cache: run kinit bob@EXAMPLE.COM"));
        for name in ["KEYRING:persistent:0", "KCM:", "API:x", "MEMORY:x"] {
            assert!(user(&named(name), None).contains("set KRB5CCNAME=FILE:"), "{name}");
        }
    }

    #[test]
    fn the_usual_file_stands_in_for_a_configured_cache_that_is_absent() {
        let directory = tempfile::tempdir().unwrap();
        let (usual, own) = (directory.path().join("usual"), directory.path().join(format!("cc_{}", getuid().as_raw())));
        let configured =
            |pattern: &str| CacheLocation::Configured { pattern: pattern.to_owned(), usual: usual.clone() };
        let file = configured(&format!("FILE:{}/cc_%{{null}}%{{uid}}", directory.path().display()));
        assert!(user(&configured("KCM:"), None).contains("of the type KCM"));
        assert!(user(&configured("/%{what}/cc"), None).contains("no value for %{what} in default_ccache_name"));
        fs::write(&usual, cache_file(4, "admin", wall_clock())).unwrap();
        assert_eq!([user(&configured("KCM:"), None), user(&file, None)], ["admin", "admin"]);
        fs::write(&own, cache_file(4, "bob", wall_clock())).unwrap();
        assert_eq!([user(&file, None), user(&file, Some("admin"))], ["bob", "admin"]);
        fs::write(&own, cache_file(4, "bob", wall_clock() - DAY)).unwrap();
        assert!(user(&file, None).contains("bob@EXAMPLE.COM has expired"));
    }
}
