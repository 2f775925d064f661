//! Reads key stores and trust stores: files of keys and certificates in the formats that Apache reads (SC-02, SC-03).

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use p12_keystore::{Certificate, Pkcs12Archive};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{TlsError, jks};
use crate::config::{ConfiguredFile, StoreConfig, StoreType};

/// The contents of a file.
#[derive(Default)]
pub(super) struct Store {
    /// The keys, in the order of the file.
    pub(super) keys: Vec<KeyEntry>,
    /// The trusted certificates.
    pub(super) trusted: Vec<Vec<u8>>,
}

/// A key in a store.
pub(super) struct KeyEntry {
    /// The key, in one of the formats that [`PrivateKeyDer`] knows.
    pub(super) key: Vec<u8>,
    /// Its certificate, then those of its CAs.
    pub(super) chain: Vec<Vec<u8>>,
}

/// A private key and its certificate chain.
pub(super) type KeyWithChain = (PrivateKeyDer<'static>, Vec<CertificateDer<'static>>);

/// Reads the keys of a key store: at least one.
///
/// # Errors
/// See [`TlsError`].
pub(super) fn read_key_store(config: &StoreConfig) -> Result<Vec<KeyWithChain>, TlsError> {
    let (location, mut store) = read(config)?;
    let fail = |reason: &str| Err(TlsError::new(location, reason.to_owned()));
    if store.keys.is_empty() {
        store.keys.extend(read_key_beside(config, &store.trusted)?);
    }
    if store.keys.is_empty() {
        return fail("it has no private key");
    }
    let with_chains: Vec<_> = store.keys.into_iter().filter(|entry| !entry.chain.is_empty()).collect();
    if with_chains.is_empty() {
        return fail("it has a private key, and no certificate for it");
    }
    let known = with_chains.into_iter().filter_map(|KeyEntry { key, chain }| {
        let key = PrivateKeyDer::try_from(key).ok()?;
        Some((key, chain.into_iter().map(CertificateDer::from).collect()))
    });
    let known: Vec<KeyWithChain> = known.collect();
    if known.is_empty() {
        fail("the format of its private key is unknown: expected PKCS#8, PKCS#1 or SEC1")
    } else {
        Ok(known)
    }
}

/// Reads a certificate's key from the file next to it. The key store contains only the certificates in `chain`.
fn read_key_beside(config: &StoreConfig, chain: &[Vec<u8>]) -> Result<Vec<KeyEntry>, TlsError> {
    let Some(key_file) = config.key_file_beside().filter(|file| file.path.exists()) else { return Ok(Vec::new()) };
    let key_store = StoreConfig { location: Some(key_file), kind: Some(StoreType::Pem), ..config.clone() };
    let (_, store) = read(&key_store)?;
    Ok(store.keys.into_iter().map(|entry| KeyEntry { chain: chain.to_vec(), ..entry }).collect())
}

/// Reads the certificates of a trust store: at least one.
///
/// # Errors
/// See [`TlsError`].
pub(super) fn read_trust_store(config: &StoreConfig) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let (location, store) = read(config)?;
    if store.trusted.is_empty() {
        let reason = "it has no trusted certificates";
        return Err(TlsError::new(location, reason.to_owned()));
    }
    Ok(store.trusted.into_iter().map(CertificateDer::from).collect())
}

fn read(config: &StoreConfig) -> Result<(&ConfiguredFile, Store), TlsError> {
    let location = config.location.as_ref().ok_or(TlsError::Missing)?;
    let fail = |reason: String| TlsError::new(location, reason);
    let password = match &config.password_file {
        Some(file) => read_password(&file.path).map_err(|reason| TlsError::new(file, reason))?,
        None => config.password.0.clone(),
    };
    let Some(kind) = config.kind.or_else(|| StoreType::of_file(&location.path)) else {
        return Err(fail("the format is unknown: use the file extension .jks, .pem or .p12, or set the type (ssl.keyStore.type, ssl.trustStore.type)".to_owned()));
    };
    let bytes = fs::read(&location.path).map_err(|error| fail(format!("cannot be read: {error}")))?;
    let store = match kind {
        StoreType::Pem => from_pem(&bytes, &password),
        // As in Java, the contents decide between JKS and PKCS#12, whatever the type says.
        StoreType::Jks | StoreType::Pkcs12 if bytes.starts_with(&jks::MAGIC) => jks::read(&bytes, &password),
        StoreType::Jks | StoreType::Pkcs12 => from_pkcs12(&bytes, &password),
    };
    store.map(|store| (location, store)).map_err(fail)
}

/// The password in a file, without trailing newlines.
fn read_password(path: &Path) -> Result<String, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("cannot be read: {error}"))?;
    Ok(text.trim_end_matches(['\n', '\r']).to_owned())
}

fn from_pkcs12(bytes: &[u8], password: &str) -> Result<Store, String> {
    let Pkcs12Archive { keys, certs, .. } = Pkcs12Archive::from_pkcs12(bytes, password)
        .map_err(|error| format!("not a PKCS#12 or JKS store, or the password is wrong: {error}"))?;
    let mut store = Store::default();
    for key in keys {
        // As in Java, a key's certificate has the same local key id. The chain goes on with the issuers, found by name.
        let id = key.local_key_id.as_ref().map(|id| id.0.as_slice());
        let own = certs.iter().find(|bag| id.is_some() && bag.local_key_id.as_deref() == id);
        let mut chain: Vec<&Certificate> = Vec::new();
        let mut next = own.map(|bag| &bag.cert);
        while let Some(certificate) = next.filter(|certificate| !chain.contains(certificate)) {
            chain.push(certificate);
            let is_root = certificate.issuer() == certificate.subject();
            let issuer = || certs.iter().map(|bag| &bag.cert).find(|other| other.subject() == certificate.issuer());
            next = if is_root { None } else { issuer() };
        }
        let chain = chain.into_iter().map(|certificate| certificate.as_der().to_vec()).collect();
        store.keys.push(KeyEntry { key: key.key.as_der().to_vec(), chain });
    }
    let trusted = certs.iter().filter(|bag| bag.trusted && bag.local_key_id.is_none());
    store.trusted = trusted.map(|bag| bag.cert.as_der().to_vec()).collect();
    Ok(store)
}

fn from_pem(bytes: &[u8], password: &str) -> Result<Store, String> {
    let text = String::from_utf8_lossy(bytes);
    let mut store = Store::default();
    let mut key = None;
    for (label, der) in read_pem(&text) {
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" => store.trusted.push(der),
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" if key.is_none() => key = Some(der),
            "ENCRYPTED PRIVATE KEY" if key.is_none() => key = Some(decrypt(&der, password)?),
            _ => {}
        }
    }
    store.keys.extend(key.map(|key| KeyEntry { key, chain: store.trusted.clone() }));
    Ok(store)
}

fn decrypt(der: &[u8], password: &str) -> Result<Vec<u8>, String> {
    let info = EncryptedPrivateKeyInfoRef::try_from(der)
        .map_err(|error| format!("the key's encryption algorithm is not supported: {error}"))?;
    match info.decrypt(password) {
        Ok(key) => Ok(key.as_bytes().to_vec()),
        Err(error) => Err(format!("the key cannot be decrypted; the password may be wrong: {error}")),
    }
}

/// The blocks of a PEM file with their labels. A block that is not valid base64 is skipped.
pub(super) fn read_pem(text: &str) -> Vec<(&str, Vec<u8>)> {
    let mut blocks = Vec::new();
    let mut lines = text.lines().map(str::trim);
    while let Some(line) = lines.next() {
        let Some(label) = line.strip_prefix("-----BEGIN ").and_then(|rest| rest.strip_suffix("-----")) else {
            continue;
        };
        let body: String = lines.by_ref().take_while(|line| !line.starts_with("-----END")).collect();
        if let Ok(der) = BASE64_STANDARD.decode(body) {
            blocks.push((label, der));
        }
    }
    blocks
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::config::{Secret, SettingSource};

    fn store(name: &str, password: &str) -> StoreConfig {
        let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/tls").join(name);
        let location =
            ConfiguredFile { path, key: "ssl.keyStore.location".to_owned(), place: SettingSource::CommandLine };
        StoreConfig { location: Some(location), password: Secret(password.to_owned()), ..StoreConfig::default() }
    }

    #[test]
    fn every_format_gives_the_same_key() {
        let (key, chain) = read_key_store(&store("server.pem", "")).unwrap().remove(0);
        assert_eq!(chain.len(), 2);
        for (name, password) in [
            ("server-encrypted.pem", "secret"),
            ("server.jks", "secret"),
            ("server.p12", "secret"),
            ("server.pem", "secret"),
        ] {
            let (same_key, same_chain) = read_key_store(&store(name, password)).unwrap().remove(0);
            assert_eq!((same_key.secret_der(), &same_chain), (key.secret_der(), &chain), "{name}");
        }
        let pem = read_trust_store(&store("ca.pem", "")).unwrap();
        for name in ["trust.jks", "trust.p12"] {
            assert_eq!(read_trust_store(&store(name, "secret")).unwrap(), pem, "{name}");
        }
        let misnamed = StoreConfig { kind: Some(StoreType::Jks), ..store("trust.p12", "secret") };
        assert_eq!(read_trust_store(&misnamed).unwrap(), pem);
    }

    #[test]
    fn errors_say_what_is_wrong_and_show_no_password() {
        let why = |store: &StoreConfig| read_key_store(store).err().map(|error| error.to_string()).unwrap();
        for (name, reason) in [
            ("server-encrypted.pem", "password may be wrong"),
            ("server.jks", "password is wrong"),
            ("server.p12", "password is wrong"),
            ("ca.pem", "no private key"),
            ("none.pem", "cannot be read"),
            ("make", "use the file extension"),
        ] {
            let text = why(&store(name, "hush-hush"));
            assert!(text.starts_with("command line: ssl.keyStore.location=/") && text.contains(reason), "{text}");
            assert!(!text.contains("hush"), "{text}");
        }
    }

    #[test]
    fn the_key_of_a_crt_file_is_in_the_key_file_beside_it() {
        let both = fs::read_to_string(store("server.pem", "").location.unwrap().path).unwrap();
        let end = "-----END PRIVATE KEY-----\n";
        let (key_start, key_end) = (both.find("-----BEGIN PRIVATE KEY").unwrap(), both.find(end).unwrap() + end.len());
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("tls.crt"), format!("{}{}", &both[..key_start], &both[key_end..])).unwrap();
        let mut config = store("server.pem", "");
        config.location.as_mut().unwrap().path = directory.path().join("tls.crt");
        assert!(read_key_store(&config).err().unwrap().to_string().ends_with("it has no private key"));
        fs::write(directory.path().join("tls.key"), &both[key_start..key_end]).unwrap();
        assert_eq!(read_key_store(&config).unwrap(), read_key_store(&store("server.pem", "")).unwrap());
    }

    #[test]
    fn a_password_may_be_in_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("password");
        fs::write(&path, "secret\n").unwrap();
        let password_file =
            ConfiguredFile { path, key: "ssl.keyStore.passwordPath".to_owned(), place: SettingSource::CommandLine };
        // The password file takes precedence over the password setting.
        let store = StoreConfig { password_file: Some(password_file), ..store("server.jks", "other") };
        assert!(read_key_store(&store).is_ok());
        drop(directory);
        let text = read_key_store(&store).err().map(|error| error.to_string()).unwrap();
        assert!(text.contains("ssl.keyStore.passwordPath=") && text.contains("cannot be read"), "{text}");
    }
}
