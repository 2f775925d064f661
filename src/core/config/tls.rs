//! TLS settings: `ssl.*` for clients, and `ssl.quorum.*` for other servers.
//!
//! This module only parses the settings; `security::tls` reads the key stores and trust stores.

use std::fmt;
use std::path::PathBuf;

use zeroize::{Zeroize, ZeroizeOnDrop};

use super::values::{ValueResult, ValueText, choice, expected, file, flag, list, names};
use super::{SettingSource, StoreConfig, TlsConfig, TlsSettings};

/// All supported cipher suites by their Java names: first those of TLS 1.3, then those of TLS 1.2.
pub const CIPHER_SUITES: [&str; 9] = [
    "TLS_AES_256_GCM_SHA384",
    "TLS_AES_128_GCM_SHA256",
    "TLS_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
];
/// How many of them are for TLS 1.3.
const CIPHER_SUITES_1_3: usize = 3;

/// A password. Its `Debug` output hides it, and it is cleared from memory when it is dropped.
#[derive(Clone, PartialEq, Eq, Default, Zeroize, ZeroizeOnDrop)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// A file that a setting names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfiguredFile {
    /// The file.
    pub path: PathBuf,
    /// The setting's key as written.
    pub key: String,
    /// Where the setting comes from.
    pub place: SettingSource,
}

/// The format of a key store or trust store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreType {
    /// Java's format. As in Java, the file may actually be PKCS#12.
    Jks,
    /// PEM, a text format.
    Pem,
    /// PKCS#12. The file may actually be JKS.
    Pkcs12,
}

impl StoreType {
    /// Infers the format from the file extension (ops-surface.md 7).
    #[must_use]
    pub fn of_file(path: &std::path::Path) -> Option<Self> {
        match path.extension()?.to_str()? {
            "jks" => Some(Self::Jks),
            "pem" | "crt" => Some(Self::Pem),
            "p12" => Some(Self::Pkcs12),
            _ => None,
        }
    }
}

impl StoreConfig {
    /// The file NAME.key next to a key store NAME.crt. It supplies the private key if the key store has none, as in Kubernetes TLS
    /// secrets. `--key` names another file.
    #[must_use]
    pub fn key_file_beside(&self) -> Option<ConfiguredFile> {
        if self.key_file.is_some() {
            return self.key_file.clone();
        }
        let certificate =
            self.location.as_ref().filter(|file| file.path.extension().is_some_and(|end| end == "crt"))?;
        Some(ConfiguredFile { path: certificate.path.with_extension("key"), ..certificate.clone() })
    }
}

/// `clientAuth`: whether a client must present a certificate (mutual TLS).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientAuth {
    /// The server does not ask for a certificate.
    None,
    /// The server asks for a certificate, and accepts clients without one.
    Want,
    /// The server refuses clients without a certificate.
    #[default]
    Need,
}

/// `ssl.clientIdentity`: the name in a client's certificate that is its id in the ACL scheme x509.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientIdentity {
    /// The subject, as in Apache.
    #[default]
    Subject,
    /// The URI among the subject alternative names, such as a SPIFFE ID.
    Uri,
    /// The first DNS name among them, in lower case.
    Dns,
}

impl ClientIdentity {
    /// All values.
    pub const ALL: [Self; 3] = [Self::Subject, Self::Uri, Self::Dns];

    /// Whether `id` has the form of such an alternative name. No subject has it: a subject is empty, or has `=` before any `:`.
    #[must_use]
    pub fn is_alternative_name(self, id: &str) -> bool {
        let consists_of = |text: &str, others: &[u8]| {
            !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || others.contains(&byte))
        };
        match self {
            Self::Subject => false,
            Self::Uri => id.split_once(':').is_some_and(|(scheme, rest)| {
                consists_of(scheme, b"+-.") && consists_of(rest, b"-._~:/?#[]@!$&'()*+,;=%")
            }),
            Self::Dns => {
                consists_of(id.strip_prefix("*.").unwrap_or(id), b"-._")
                    && !id.bytes().any(|byte| byte.is_ascii_uppercase())
            }
        }
    }

    pub(super) fn parse(value: &mut ValueText<'_>) -> ValueResult<Self> {
        choice(value, &[("subject", Self::Subject), ("", Self::Subject), ("uri", Self::Uri), ("dns", Self::Dns)])
    }
}

/// A version of TLS.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

impl TlsConfig {
    /// Whether clients can connect with TLS.
    #[must_use]
    pub const fn serves_clients(&self) -> bool {
        self.client_port.is_some() || self.client_unification
    }

    /// Whether other servers can connect with TLS.
    #[must_use]
    pub const fn serves_servers(&self) -> bool {
        self.quorum || self.quorum_unification
    }

    /// Whether every server that connects must present a trusted certificate.
    #[must_use]
    pub fn demands_certificates_of_servers(&self) -> bool {
        self.quorum && !self.quorum_unification && self.quorum_settings.client_auth == ClientAuth::Need
    }

    /// Checks for missing or conflicting settings.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.client_host.is_some() && self.client_port.is_none() {
            return Err(
                "secureClientPortAddress is set but secureClientPort is not; add a line like secureClientPort=2281"
                    .to_owned(),
            );
        }
        if self.serves_clients() {
            let needed_by = if self.client_port.is_some() { "secureClientPort" } else { "client.portUnification" };
            self.client.check(needed_by, "ssl.", self.client.client_auth != ClientAuth::None)?;
        }
        if self.serves_servers() {
            let needed_by = if self.quorum { "sslQuorum" } else { "portUnification" };
            self.quorum_settings.check(needed_by, "ssl.quorum.", true)?;
            if self.quorum_settings.trust_store.location.is_none() {
                return Err(format!(
                    "{needed_by} needs ssl.quorum.trustStore.location=FILE, the CAs of the servers that this one connects to"
                ));
            }
        }
        Ok(())
    }
}

impl TlsSettings {
    /// The keys that this side presents when it connects. When it accepts a connection, it presents those of `key_store`.
    #[must_use]
    pub const fn outgoing_key_store(&self) -> &StoreConfig {
        if self.client_key_store.location.is_some() { &self.client_key_store } else { &self.key_store }
    }

    /// The CAs of those who may connect. Those of the servers that this side connects to are in `trust_store`.
    #[must_use]
    pub const fn incoming_trust_store(&self) -> &StoreConfig {
        if self.server_trust_store.location.is_some() { &self.server_trust_store } else { &self.trust_store }
    }

    /// All stores, configured or not.
    #[must_use]
    pub const fn stores(&self) -> [&StoreConfig; 4] {
        [&self.key_store, &self.trust_store, &self.client_key_store, &self.server_trust_store]
    }

    /// Makes a client present these keys, whatever the other stores are.
    pub fn set_outgoing_keys(&mut self, keys: StoreConfig) {
        self.key_store = keys;
        self.client_key_store = StoreConfig::default();
    }

    /// The enabled TLS versions. If only `protocol` is set, the client port accepts just that version, while connections between
    /// servers also accept older ones, as in Apache. If neither key is set, zkd accepts 1.3 and 1.2; Apache accepts only
    /// 1.3 from clients (3.8: 1.2).
    #[must_use]
    pub fn versions(&self, older_too: bool) -> Vec<TlsVersion> {
        match &self.enabled_protocols {
            Some(enabled) => enabled.clone(),
            None => match self.protocol {
                Some(version) if version == TlsVersion::V1_2 || !older_too => vec![version],
                Some(_) | None => vec![TlsVersion::V1_3, TlsVersion::V1_2],
            },
        }
    }

    pub(super) fn check(&self, needed_by: &str, prefix: &str, needs_trust_store: bool) -> Result<(), String> {
        if self.key_store.location.is_none() {
            return Err(format!(
                "{needed_by} needs {prefix}keyStore.location=FILE, this server's key and certificates"
            ));
        }
        if needs_trust_store && self.incoming_trust_store().location.is_none() {
            let unless = match prefix {
                "ssl." => ", or ssl.clientAuth=none",
                "metricsProvider.ssl." => ", or metricsProvider.ssl.need.client.auth=false",
                _ => "",
            };
            return Err(format!(
                "{needed_by} needs {prefix}trustStore.location=FILE, the certificates of trusted CAs{unless}"
            ));
        }
        let versions = self.versions(prefix != "ssl.");
        let suits = |name: &String| {
            let of_1_3 = CIPHER_SUITES[..CIPHER_SUITES_1_3].contains(&name.as_str());
            versions.contains(if of_1_3 { &TlsVersion::V1_3 } else { &TlsVersion::V1_2 })
        };
        match &self.cipher_suites {
            Some(suites) if !suites.iter().any(suits) => Err(format!(
                "{prefix}ciphersuites has no suite for the enabled TLS versions; add one, or remove the line"
            )),
            _ => Ok(()),
        }
    }
}

pub(super) fn configured_file(value: &mut ValueText<'_>) -> ValueResult<ConfiguredFile> {
    Ok(ConfiguredFile { path: file(value)?, key: value.setting.key.clone(), place: value.setting.place.clone() })
}

const NO_BCFKS: &str = "JKS, PEM or PKCS12; zkd cannot read BCFKS. Convert the store with keytool -importkeystore";

/// As in Apache, an empty value names no file.
pub(super) fn optional_file(value: &mut ValueText<'_>) -> ValueResult<Option<ConfiguredFile>> {
    if value.text.is_empty() { Ok(None) } else { configured_file(value).map(Some) }
}

pub(super) fn store_file(value: &mut ValueText<'_>) -> ValueResult<Option<ConfiguredFile>> {
    if value.text.ends_with(".bcfks") { expected(NO_BCFKS) } else { optional_file(value) }
}

pub(super) fn store_type(value: &mut ValueText<'_>) -> ValueResult<Option<StoreType>> {
    use StoreType::{Jks, Pem, Pkcs12};
    match value.text {
        "" => Ok(None),
        // Releases before 0.5.0 started whatever these keys said. The store itself is reported if it cannot be read.
        text if text.eq_ignore_ascii_case("BCFKS") && value.setting.name().contains("client.keyStore") => Ok(None),
        text if text.eq_ignore_ascii_case("BCFKS") => expected(NO_BCFKS),
        _ => choice(value, &[("JKS", Jks), ("PEM", Pem), ("PKCS12", Pkcs12)]).map(Some),
    }
}

pub(super) fn client_auth(value: &mut ValueText<'_>) -> ValueResult<ClientAuth> {
    choice(
        value,
        &[("none", ClientAuth::None), ("want", ClientAuth::Want), ("need", ClientAuth::Need), ("", ClientAuth::Need)],
    )
}

pub(super) fn reverse_lookups(value: &mut ValueText<'_>) -> ValueResult<bool> {
    let is_allowed = flag(value)?;
    if is_allowed && !value.setting.name().starts_with("ssl.quorum.") {
        value.ignored("has no effect: zkd does no reverse DNS lookups for clients");
    }
    Ok(is_allowed)
}

pub(super) fn for_java((): &mut (), value: &mut ValueText<'_>) -> ValueResult<()> {
    value.ignored("has no effect in zkd: it configures Java");
    Ok(())
}

/// Parses TLS versions by their Java names. Insecure old versions are left out.
pub(super) fn versions(value: &mut ValueText<'_>) -> ValueResult<Vec<TlsVersion>> {
    let mut versions = Vec::new();
    for name in names(value, str::to_owned) {
        match name.as_str() {
            "TLSv1.3" => versions.push(TlsVersion::V1_3),
            "TLSv1.2" => versions.push(TlsVersion::V1_2),
            "TLS" | "Default" => versions.extend([TlsVersion::V1_3, TlsVersion::V1_2]),
            "SSL" | "SSLv2" | "SSLv2Hello" | "SSLv3" | "TLSv1" | "TLSv1.1" => {
                value.ignored(&format!("{name} is ignored, because it is insecure"));
            }
            _ => return expected("TLSv1.3 or TLSv1.2"),
        }
    }
    if versions.is_empty() { expected("at least one of TLSv1.3 and TLSv1.2") } else { Ok(versions) }
}

/// Parses `protocol`. In Java, it names one version.
pub(super) fn protocol(value: &mut ValueText<'_>) -> ValueResult<TlsVersion> {
    let highest = versions(value)?.into_iter().max();
    let is_list = value.normal.0.contains(',');
    match highest {
        Some(version) if !is_list => Ok(version),
        _ => expected("TLSv1.3 or TLSv1.2; a list belongs in enabledProtocols"),
    }
}

/// Parses cipher suites by their Java names. Unsupported suites are left out.
pub(super) fn cipher_suites(value: &mut ValueText<'_>) -> ValueResult<Vec<String>> {
    let (known, others): (Vec<_>, Vec<_>) =
        names(value, str::to_owned).into_iter().partition(|name| CIPHER_SUITES.contains(&name.as_str()));
    if let Some(nonsense) = list(value.text).iter().find(|name| !name.starts_with("TLS_") && !name.starts_with("SSL_"))
    {
        return expected(&format!("names of cipher suites; {nonsense} is not a cipher suite"));
    }
    if known.is_empty() {
        return expected(&format!("at least one of {}", CIPHER_SUITES.join(", ")));
    }
    if !others.is_empty() {
        value.ignored(&format!(
            "ignored: {}; zkd has only suites with GCM or ChaCha20 and forward secrecy",
            others.join(", ")
        ));
    }
    Ok(known)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn parse(lines: &str) -> Result<Config, String> {
        let text = format!("dataDir=/d\n{lines}");
        Config::parse("zoo.cfg", &text, &[]).map_err(|error| error.to_string())
    }

    const STORES: &str = "ssl.keyStore.location=/k.jks\nssl.keyStore.password=hush\nssl.trustStore.location=/t.pem\n";

    #[test]
    fn both_prefixes_and_both_spellings_are_read() {
        let text = format!(
            "{STORES}secureClientPort=2281\nzookeeper.ssl.quorum.clientAuth=WANT\nssl.quorum.keyStore.type=pem"
        );
        let tls = parse(&text).unwrap().tls;
        assert_eq!((tls.client_port, tls.client.client_auth), (Some(2281), ClientAuth::Need));
        assert_eq!(
            (tls.quorum_settings.client_auth, tls.quorum_settings.key_store.kind),
            (ClientAuth::Want, Some(StoreType::Pem))
        );
        let store = tls.client.key_store.location.unwrap();
        assert_eq!((store.key.as_str(), store.place.to_string()), ("ssl.keyStore.location", "zoo.cfg:2".to_owned()));
        assert_eq!(tls.client.key_store.password, Secret("hush".to_owned()));
    }

    #[test]
    fn clients_are_identified_by_the_subject_unless_a_setting_says_otherwise() {
        let identity = |lines| parse(lines).map(|config| config.tls.client.client_identity);
        assert_eq!(identity(""), Ok(ClientIdentity::Subject));
        assert_eq!(identity("zookeeper.ssl.clientIdentity=URI"), Ok(ClientIdentity::Uri));
        assert!(identity("ssl.clientIdentity=san").unwrap_err().contains("expected subject, uri or dns"));
        assert_eq!(parse("X509AuthenticationProvider.superUser=").unwrap().x509_super, None);
    }

    #[test]
    fn a_direction_without_a_store_of_its_own_uses_the_common_one() {
        let files = |lines: &str| {
            let tls = parse(&format!("{STORES}secureClientPort=2281\n{lines}")).unwrap().tls.client;
            [tls.outgoing_key_store(), tls.incoming_trust_store()].map(|store| store.location.clone().unwrap().path)
        };
        let common = ["/k.jks", "/t.pem"].map(PathBuf::from);
        assert_eq!(files(""), common);
        assert_eq!(files("ssl.client.keyStore.location=\nssl.server.trustStore.password=x"), common);
        let own = files("ssl.client.keyStore.location=/c.pem\nssl.server.trustStore.location=/s.pem");
        assert_eq!(own, ["/c.pem", "/s.pem"].map(PathBuf::from));

        let only_incoming = "ssl.keyStore.location=/k.pem\nssl.server.trustStore.location=/s.pem\n";
        assert!(parse(&format!("{only_incoming}secureClientPort=2281")).is_ok());
        let between_servers = only_incoming.replace("ssl.", "ssl.quorum.") + "sslQuorum=true";
        assert!(parse(&between_servers).unwrap_err().contains("needs ssl.quorum.trustStore.location"));
    }

    #[test]
    fn debug_output_hides_passwords() {
        let config = parse(&format!("{STORES}secureClientPort=2281")).unwrap();
        assert!(!format!("{:?}", config.tls).contains("hush"));
    }

    #[test]
    fn missing_stores_are_refused() {
        let needs = |text: &str| parse(text).unwrap_err();
        assert!(needs("secureClientPort=2281").contains("secureClientPort needs ssl.keyStore.location"));
        let without_trust = "secureClientPort=2281\nssl.keyStore.location=/k.p12";
        assert!(needs(without_trust).contains("needs ssl.trustStore.location"));
        assert!(parse(&format!("{without_trust}\nssl.clientAuth=none")).is_ok());
        assert!(needs("sslQuorum=true").contains("sslQuorum needs ssl.quorum.keyStore.location"));
        assert!(needs("secureClientPortAddress=127.0.0.1").contains("secureClientPort is not"));
        assert_eq!(
            needs("ssl.keyStore.location=/k.bcfks"),
            "zoo.cfg:2: ssl.keyStore.location=/k.bcfks: expected JKS, PEM or PKCS12; zkd cannot read BCFKS. Convert the store \
             with keytool -importkeystore"
        );
        assert!(needs("ssl.trustStore.type=BCFKS").contains("cannot read BCFKS"));
        assert!(needs("ssl.crl=perhaps").contains("true or false"));
    }

    #[test]
    fn cipher_suites_and_versions_have_their_java_names() {
        let gcm = "TLS_AES_128_GCM_SHA256";
        let cbc = "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256";
        let config = parse(&format!("ssl.ciphersuites={gcm},{cbc}\nssl.enabledProtocols=TLSv1.2, TLSv1.1")).unwrap();
        assert_eq!(config.tls.client.cipher_suites, Some(vec![gcm.to_owned()]));
        assert_eq!(config.tls.client.enabled_protocols, Some(vec![TlsVersion::V1_2]));
        assert!(config.notes[0].text.contains("_CBC_") && config.notes[1].text.contains("TLSv1.1"));
        assert!(parse(&format!("ssl.ciphersuites={cbc}")).is_err() && parse("ssl.ciphersuites=AES").is_err());
        let settings = TlsSettings::default();
        assert_eq!((settings.versions(false).len(), settings.versions(true).len()), (2, 2));
        let settings = TlsSettings { protocol: Some(TlsVersion::V1_3), ..settings };
        assert_eq!((settings.versions(false).len(), settings.versions(true).len()), (1, 2));
        let ciphers = "ssl.ciphersuites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        let text = format!("{STORES}secureClientPort=1\nssl.protocol=TLSv1.3\n{ciphers}");
        assert!(parse(&text).unwrap_err().contains("no suite for the enabled TLS versions"));
    }
}
