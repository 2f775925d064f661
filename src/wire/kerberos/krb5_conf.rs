//! Parses `krb5.conf`: the realms with their KDCs, and settings for all programs that use Kerberos. MIT, Java and Heimdal read
//! the same file, so unknown settings are skipped. If a setting appears twice, the first occurrence takes precedence.
//!
//! ```text
//! [libdefaults]
//!     default_realm = EXAMPLE.COM
//! [realms]
//!     EXAMPLE.COM = {
//!         kdc = kdc1.example.com
//!     }
//! [domain_realm]
//!     .example.com = EXAMPLE.COM
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use super::encryption::EncryptionType;

/// The most files that one file may include, with those that they include.
const INCLUDED_MAX: usize = 256;
/// How deep braces and included files may be nested.
const DEPTH_MAX: usize = 10;
const KDC_PORT: &str = "88";

/// What zkd uses of the file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Krb5Conf {
    default_realm: Option<String>,
    kdcs: BTreeMap<String, Vec<KdcAddress>>,
    /// Maps host names, and domains with or without a leading dot, to realms.
    host_realms: BTreeMap<String, String>,
    /// How much clocks may differ.
    pub clock_skew: Duration,
    /// Requests with more bytes are sent over TCP at once.
    pub udp_preference_limit: usize,
    /// The lifetime to request for a ticket-granting ticket.
    pub ticket_lifetime: Duration,
    /// The encryption types for the login, the preferred one first.
    pub login_types: Vec<EncryptionType>,
    /// The encryption types for tickets of services, the preferred one first.
    pub ticket_types: Vec<EncryptionType>,
}

/// Where a KDC listens.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KdcAddress {
    /// `host:port`.
    pub address: String,
    /// The file allows only TCP.
    pub only_tcp: bool,
}

/// What a line includes. The names are as in the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Include<'a> {
    /// One file.
    File(&'a str),
    /// The files of a directory whose names [`is_included_name`] accepts, sorted.
    Directory(&'a str),
}

/// A file and its text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfFile {
    /// For messages.
    pub name: String,
    /// Its contents.
    pub text: String,
}

/// The file cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{file}, line {line}: {reason}")]
pub struct Krb5ConfError {
    /// The file, which may be an included one.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// What is wrong.
    pub reason: String,
}

/// Whether `includedir` reads the file with this name.
#[must_use]
pub fn is_included_name(name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_');
    is_plain || name.ends_with(".conf") && !name.starts_with('.')
}

impl Default for Krb5Conf {
    fn default() -> Self {
        Self {
            default_realm: None,
            kdcs: BTreeMap::new(),
            host_realms: BTreeMap::new(),
            clock_skew: Duration::from_secs(300),
            udp_preference_limit: 1465,
            ticket_lifetime: Duration::from_secs(24 * 3600),
            login_types: EncryptionType::ALL.to_vec(),
            ticket_types: EncryptionType::ALL.to_vec(),
        }
    }
}

impl Krb5Conf {
    /// Reads the text of a file. `read` gets what it includes.
    ///
    /// # Errors
    /// The first line that cannot be understood, or a file that cannot be included.
    pub fn parse(
        file: &ConfFile,
        read: &mut dyn FnMut(Include<'_>) -> Result<Vec<ConfFile>, String>,
    ) -> Result<Self, Krb5ConfError> {
        let mut parser = Krb5Parser { settings: Krb5Settings::default(), read, included: 0 };
        parser.file(file, 0)?;
        Ok(parser.settings.finish())
    }

    /// The configuration of one realm, as Java's system properties `java.security.krb5.realm` and `java.security.krb5.kdc` give it:
    /// several KDCs are separated by colons.
    #[must_use]
    pub fn with_realm(mut self, realm: &str, kdcs: &str) -> Self {
        let kdcs = kdcs.split([':', ' ']).filter(|kdc| !kdc.is_empty());
        self.kdcs.insert(realm.to_owned(), kdcs.filter_map(KdcAddress::parse).collect());
        self.default_realm = Some(realm.to_owned());
        self
    }

    /// The realm of names without one.
    #[must_use]
    pub fn default_realm(&self) -> Option<&str> {
        self.default_realm.as_deref()
    }

    /// The KDCs of a realm, the preferred one first.
    #[must_use]
    pub fn kdcs(&self, realm: &str) -> &[KdcAddress] {
        self.kdcs.get(realm).map(Vec::as_slice).unwrap_or_default()
    }

    /// The realm of the services on a host, from the section `domain_realm`. If that does not name the host or a domain of it, it is
    /// the default realm.
    #[must_use]
    pub fn realm_of_host(&self, host: &str) -> Option<&str> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let mut rest = &*host;
        loop {
            if let Some(realm) = self.host_realms.get(rest) {
                return Some(realm);
            }
            // From `a.b` to `.b`, and from `.b` to `b`.
            rest = match rest.strip_prefix('.') {
                Some(domain) => domain,
                None => match rest.find('.') {
                    Some(dot) => &rest[dot..],
                    None => return self.default_realm(),
                },
            };
        }
    }
}

impl KdcAddress {
    /// `host`, `host:port`, `[address]:port` or an IPv6 address, perhaps after `tcp/` or `udp/`. `None` for proxies with `https://`.
    fn parse(text: &str) -> Option<Self> {
        if text.contains("://") {
            return None;
        }
        let (only_tcp, host) = match text.split_once('/') {
            Some((protocol, host)) => (protocol.eq_ignore_ascii_case("tcp"), host),
            None => (false, text),
        };
        let address = match host.rsplit_once(':') {
            Some((name, _port)) if !name.contains(':') || name.ends_with(']') => host.to_owned(),
            Some(_) if !host.ends_with(']') => format!("[{host}]:{KDC_PORT}"),
            _ => format!("{host}:{KDC_PORT}"),
        };
        Some(Self { address, only_tcp })
    }
}

/// What the files say, before defaults.
#[derive(Default)]
struct Krb5Settings {
    conf: Krb5Conf,
    /// The section `libdefaults`.
    defaults: BTreeMap<String, String>,
}

impl Krb5Settings {
    /// `names` are the sections from the outermost one to the setting.
    fn set(&mut self, names: &[String], value: &str) {
        let [section, names @ ..] = names else { return };
        match (section.to_ascii_lowercase().as_str(), names) {
            ("libdefaults", [name]) => {
                self.defaults.entry(name.clone()).or_insert_with(|| value.to_owned());
            }
            ("realms", [realm, name]) if name == "kdc" => {
                let kdcs = value.split([' ', '\t', ',']).filter(|kdc| !kdc.is_empty()).filter_map(KdcAddress::parse);
                self.conf.kdcs.entry(realm.clone()).or_default().extend(kdcs);
            }
            ("domain_realm", [host]) => {
                self.conf.host_realms.entry(host.to_ascii_lowercase()).or_insert_with(|| value.to_owned());
            }
            _ => {}
        }
    }

    fn finish(mut self) -> Krb5Conf {
        let get = |name: &str| self.defaults.get(name).map(String::as_str);
        let types = |name: &str| get(name).or_else(|| get("permitted_enctypes")).map(encryption_types);
        let conf = &mut self.conf;
        conf.default_realm = get("default_realm").map(str::to_owned);
        conf.clock_skew = get("clockskew").and_then(duration).unwrap_or(conf.clock_skew);
        conf.ticket_lifetime = get("ticket_lifetime").and_then(duration).unwrap_or(conf.ticket_lifetime);
        let limit = get("udp_preference_limit").and_then(|limit| limit.parse().ok());
        conf.udp_preference_limit = limit.unwrap_or(conf.udp_preference_limit);
        conf.login_types = types("default_tkt_enctypes").unwrap_or_else(|| conf.login_types.clone());
        conf.ticket_types = types("default_tgs_enctypes").unwrap_or_else(|| conf.ticket_types.clone());
        self.conf
    }
}

/// A list of encryption types. `aes` and `DEFAULT` are all of them, and a minus takes one away. Unsupported ones are left out.
fn encryption_types(list: &str) -> Vec<EncryptionType> {
    let mut types = Vec::new();
    for name in list.split([' ', '\t', ',']).filter(|name| !name.is_empty()) {
        let (is_removed, name) = match name.strip_prefix('-') {
            Some(name) => (true, name),
            None => (false, name.trim_start_matches('+')),
        };
        let is_family = name.eq_ignore_ascii_case("aes") || name.eq_ignore_ascii_case("default");
        let named = if is_family {
            EncryptionType::ALL.to_vec()
        } else {
            EncryptionType::from_name(name).into_iter().collect()
        };
        types.retain(|known| !named.contains(known));
        if !is_removed {
            types.extend(named);
        }
    }
    types
}

/// `300`, `5m`, `1d 2h`, `1:30` or `1:30:00`.
fn duration(text: &str) -> Option<Duration> {
    let mut seconds = 0_u64;
    if text.contains(':') {
        let mut parts = text.split(':').map(|part| part.trim().parse::<u64>().ok());
        for unit in [3600, 60, 1] {
            seconds = seconds.checked_add(parts.next().unwrap_or(Some(0))?.checked_mul(unit)?)?;
        }
        return parts.next().is_none().then_some(Duration::from_secs(seconds));
    }
    let mut number = None;
    for character in text.chars().filter(|character| !character.is_whitespace()) {
        if let Some(digit) = character.to_digit(10) {
            number = Some(number.unwrap_or(0_u64).checked_mul(10)?.checked_add(digit.into())?);
            continue;
        }
        let unit = match character.to_ascii_lowercase() {
            'd' => 24 * 3600,
            'h' => 3600,
            'm' => 60,
            's' => 1,
            _ => return None,
        };
        seconds = seconds.checked_add(number.take()?.checked_mul(unit)?)?;
    }
    Some(Duration::from_secs(seconds.checked_add(number.unwrap_or_default())?))
}

struct Krb5Parser<'a> {
    settings: Krb5Settings,
    read: &'a mut dyn FnMut(Include<'_>) -> Result<Vec<ConfFile>, String>,
    included: usize,
}

impl Krb5Parser<'_> {
    fn file(&mut self, file: &ConfFile, depth: usize) -> Result<(), Krb5ConfError> {
        let error = |line, reason: String| Krb5ConfError { file: file.name.clone(), line, reason };
        let mut place = Place::default();
        let mut last_line = 0;
        for (number, line) in (1..).zip(file.text.lines()) {
            last_line = number;
            let line = line.trim().trim_start_matches('\u{feff}');
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some(include) = include(line) {
                self.include(include, depth).map_err(|reason| match reason {
                    Included::Error(error) => error,
                    Included::Unreadable(reason) => error(number, reason),
                })?;
                continue;
            }
            place.read(line, &mut self.settings).map_err(|reason| error(number, reason))?;
        }
        match &*place.names {
            [_, .., name] => Err(error(last_line, format!("the }} of {name} is missing"))),
            _ => Ok(()),
        }
    }

    fn include(&mut self, include: Include<'_>, depth: usize) -> Result<(), Included> {
        if depth >= DEPTH_MAX {
            return Err(Included::Unreadable("files include each other".to_owned()));
        }
        for file in (self.read)(include).map_err(Included::Unreadable)? {
            self.included += 1;
            if self.included > INCLUDED_MAX {
                return Err(Included::Unreadable(format!("more than {INCLUDED_MAX} files are included")));
            }
            self.file(&file, depth + 1).map_err(Included::Error)?;
        }
        Ok(())
    }
}

/// Where the next line of a file belongs.
#[derive(Default)]
struct Place {
    /// The sections around it, the outermost first.
    names: Vec<String>,
    /// The name before `=`, if its `{` has to follow on the next line.
    opening: Option<String>,
}

impl Place {
    /// Takes a line that is neither empty nor a comment.
    fn read(&mut self, line: &str, settings: &mut Krb5Settings) -> Result<(), String> {
        let opening = self.opening.take();
        if let Some(name) = line.strip_prefix('[') {
            let (name, _) = name.split_once(']').ok_or("a section has no ]")?;
            if let [_, .., open] = &*self.names {
                return Err(format!("a section begins before the }} of {open}"));
            }
            self.names = vec![name.trim().to_owned()];
        } else if let Some(name) = opening.filter(|_| line == "{") {
            self.open(name)?;
        } else if line.starts_with('}') {
            if self.names.len() < 2 {
                return Err("there is a } without a {".to_owned());
            }
            self.names.pop();
        } else if let Some((name, value)) = line.split_once('=') {
            // An asterisk after a name means that later files cannot change it.
            let name = name.trim().trim_end_matches('*').to_owned();
            match unquote(value.trim()) {
                "" => self.opening = Some(name),
                "{" => self.open(name)?,
                value => {
                    self.names.push(name);
                    settings.set(&self.names, value);
                    self.names.pop();
                }
            }
        } else if !self.names.is_empty() {
            // Before the first section are modules of MIT's programs, and the like.
            return Err("the line does not have the form name = value".to_owned());
        }
        Ok(())
    }

    fn open(&mut self, name: String) -> Result<(), String> {
        if self.names.len() >= DEPTH_MAX {
            return Err("too many braces are open".to_owned());
        }
        self.names.push(name);
        Ok(())
    }
}

/// Why a file cannot be included.
enum Included {
    /// It has an error.
    Error(Krb5ConfError),
    /// It cannot be read.
    Unreadable(String),
}

fn include(line: &str) -> Option<Include<'_>> {
    let (word, path) = line.split_once([' ', '\t'])?;
    match word {
        "include" => Some(Include::File(path.trim())),
        "includedir" => Some(Include::Directory(path.trim())),
        _ => None,
    }
}

fn unquote(value: &str) -> &str {
    let quoted = |quote| value.strip_prefix(quote).and_then(|value: &str| value.strip_suffix(quote));
    quoted('"').or_else(|| quoted('\'')).map_or(value, str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, text: &str) -> ConfFile {
        ConfFile { name: name.to_owned(), text: text.to_owned() }
    }

    fn parse(text: &str) -> Result<Krb5Conf, String> {
        let read = &mut |include: Include<'_>| match include {
            Include::File("/etc/loop.conf") => Ok(vec![file("/etc/loop.conf", "include /etc/loop.conf")]),
            Include::Directory("/etc/krb5.conf.d") => Ok(vec![
                file("a.conf", "[libdefaults]\ndefault_realm = INCLUDED"),
                file("b", "[realms]\nB = {\nkdc = b\n}"),
            ]),
            _ => Err("it cannot be read".to_owned()),
        };
        Krb5Conf::parse(&file("krb5.conf", text), read).map_err(|error| error.to_string())
    }

    fn addresses(conf: &Krb5Conf, realm: &str) -> Vec<String> {
        conf.kdcs(realm).iter().map(|kdc| kdc.address.clone()).collect()
    }

    #[test]
    fn a_file_as_people_write_it() {
        let conf = parse(
            "\u{feff}# comment
module /usr/lib/example.so:init
includedir /etc/krb5.conf.d
[libdefaults]
  default_realm = EXAMPLE.COM   
  clockskew = 2m
  ticket_lifetime = 1d 2h
  udp_preference_limit = 1
  default_tkt_enctypes = arcfour-hmac aes128-cts, AES256-SHA2
  permitted_enctypes = DEFAULT -aes128-cts-hmac-sha1-96
[realms]
  EXAMPLE.COM = {
    kdc = one.example.com
    kdc = tcp/two.example.com:1088
    kdc = [::1]:88 fe80::1 https://proxy.example.com/KdcProxy
    admin_server = one.example.com
    auth_to_local_names = {
      kdc = nobody
    }
  }
  EMPTY.COM =
  {
    default_domain = empty.com
  }
[domain_realm]
  .example.com = EXAMPLE.COM
  special.example.com = \"SPECIAL.COM\"
; the end",
        )
        .unwrap();
        assert_eq!(conf.default_realm(), Some("INCLUDED"));
        assert_eq!((conf.clock_skew.as_secs(), conf.ticket_lifetime.as_secs()), (120, 26 * 3600));
        assert_eq!(conf.udp_preference_limit, 1);
        assert_eq!(conf.login_types, [EncryptionType::Aes128Sha1, EncryptionType::Aes256Sha384]);
        assert_eq!(
            conf.ticket_types,
            [EncryptionType::Aes256Sha1, EncryptionType::Aes256Sha384, EncryptionType::Aes128Sha256]
        );
        let expected = ["one.example.com:88", "two.example.com:1088", "[::1]:88", "[fe80::1]:88"];
        assert_eq!(addresses(&conf, "EXAMPLE.COM"), expected);
        assert!(conf.kdcs("EXAMPLE.COM")[1].only_tcp);
        assert_eq!(addresses(&conf, "B"), ["b:88"]);
        assert_eq!(addresses(&conf, "EMPTY.COM"), [""; 0]);
        for (host, realm) in [
            ("a.example.com", "EXAMPLE.COM"),
            ("A.B.Example.com.", "EXAMPLE.COM"),
            ("special.example.com", "SPECIAL.COM"),
            ("example.com", "INCLUDED"),
            ("localhost", "INCLUDED"),
        ] {
            assert_eq!(conf.realm_of_host(host), Some(realm), "{host}");
        }
    }

    #[test]
    fn errors_name_the_file_and_the_line() {
        for (text, error) in [
            ("[realms]\nA = {\nkdc = a\n", "krb5.conf, line 3: the } of A is missing"),
            ("[realms]\n}\n", "krb5.conf, line 2: there is a } without a {"),
            ("[libdefaults\n", "krb5.conf, line 1: a section has no ]"),
            ("[libdefaults]\n\ndefault_realm\n", "krb5.conf, line 3: the line does not have the form name = value"),
            ("include /nothing", "krb5.conf, line 1: it cannot be read"),
            ("include /etc/loop.conf", "/etc/loop.conf, line 1: files include each other"),
        ] {
            assert_eq!(parse(text), Err(error.to_owned()));
        }
    }

    #[test]
    fn durations_have_three_forms() {
        for (text, seconds) in [
            ("300", Some(300)),
            ("5m", Some(300)),
            ("1h30m", Some(5400)),
            ("1d 2H 3s", Some(93_603)),
            ("1:30", Some(5400)),
            ("1:00:05", Some(3605)),
            ("1:2:3:4", None),
            ("m", None),
            ("5 minutes", None),
            ("99999999999999999999", None),
        ] {
            assert_eq!(duration(text).map(|duration| duration.as_secs()), seconds, "{text}");
        }
    }

    #[test]
    fn java_s_system_properties_replace_the_file() {
        let conf = Krb5Conf::default().with_realm("EXAMPLE.COM", "one:two");
        assert_eq!(conf.default_realm(), Some("EXAMPLE.COM"));
        assert_eq!(addresses(&conf, "EXAMPLE.COM"), ["one:88", "two:88"]);
    }
}
