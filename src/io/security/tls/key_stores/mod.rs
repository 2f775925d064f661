//! Reads key stores and trust stores: files of keys and certificates in the formats that Apache reads (ops-surface.md 7).
//!
//! An entry that zkd cannot use is skipped with a warning, as long as the store has one that it can use. Only what Apache refuses
//! too, such as a wrong password or a damaged certificate, makes the whole store unusable.

mod ber;
mod chains;
mod jks;
mod password;
mod pbe;
mod pem;
mod pkcs12;

use std::fs::File;
use std::io::Read;

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroizing;
use zkd_core::config::{ConfiguredFile, StoreConfig, StoreType, TlsSettings};

use self::ber::{BerReader, INTEGER, SEQUENCE};
use self::pbe::IterationBudget;
use super::key_selection::{KeyCandidate, StoredKeys};
use super::{Tls, TlsError};

/// All public CAs together take about 150 entries and 0.2 MiB.
const FILE_BYTES_MAX: usize = 32 << 20;
const ENTRIES_MAX: usize = 100_000;
const KEYS_MAX: usize = 1000;
/// An RSA key of 8192 bits takes 5 KiB.
const KEY_BYTES_MAX: usize = 64 << 10;
const PASSWORD_BYTES_MAX: usize = 64 << 10;
/// For all key derivations of a file together.
const FILE_ITERATIONS_MAX: u64 = 50_000_000;
/// How many skipped entries of a file get a warning of their own. The others are counted.
const WARNINGS_MAX: usize = 100;
const JCEKS_MAGIC: [u8; 4] = [0xce; 4];

/// Bytes that are cleared when they are dropped.
type SecretBytes = Zeroizing<Vec<u8>>;

/// Why a store or a key cannot be used.
#[derive(Debug, thiserror::Error)]
enum StoreRefusal {
    /// Another password may help.
    #[error("{0}")]
    Password(&'static str),
    #[error("{0}")]
    Other(String),
}

impl From<String> for StoreRefusal {
    fn from(reason: String) -> Self {
        Self::Other(reason)
    }
}

impl StoreRefusal {
    fn truncated() -> Self {
        Self::Other("the file is truncated".to_owned())
    }

    fn altered() -> Self {
        Self::Other("it is damaged: the password decrypts its contents, but its integrity check fails".to_owned())
    }

    fn key_password() -> Self {
        Self::Password(
            "the key password differs from the store password; make them the same (for JKS, with keytool -keypasswd)",
        )
    }
}

/// What a store is read for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StoreRole {
    Keys,
    /// Keys stay encrypted, so their passwords do not matter.
    Trust,
}

/// One attempt to read a store.
struct StoreAccess<'a> {
    role: StoreRole,
    password: &'a str,
    budget: IterationBudget,
}

impl StoreAccess<'_> {
    fn wrong_password(&self) -> StoreRefusal {
        StoreRefusal::Password(match self.password {
            "" => "it is protected with a password, and none is set",
            _ => "the password is wrong, or the file is damaged",
        })
    }
}

/// The contents of a file, in its order. A place says where in the file an entry is.
#[derive(Default)]
struct Store {
    keys: Vec<KeyEntry>,
    /// The certificates that are entries of their own, with their places.
    certificates: Vec<(String, Vec<u8>)>,
    skipped: Vec<SkippedEntry>,
    entry_count: usize,
}

struct KeyEntry {
    place: String,
    /// The key in DER.
    key: Result<SecretBytes, StoreRefusal>,
    /// Its certificate, then those of its CAs.
    chain: Vec<Vec<u8>>,
}

struct SkippedEntry {
    place: String,
    cause: String,
    /// Whether it is normal in a trust store that is also the key store.
    suits_key_store: bool,
}

impl Store {
    /// Counts an entry. `place` gets its number.
    fn next_place(&mut self, place: impl FnOnce(usize) -> String) -> Result<String, StoreRefusal> {
        check_entry_count(self.entry_count)?;
        self.entry_count += 1;
        Ok(place(self.entry_count))
    }

    fn add_key(&mut self, place: String, key: Result<SecretBytes, StoreRefusal>, chain: Vec<Vec<u8>>) {
        self.keys.push(KeyEntry { place, key: key.and_then(|key| private_key(&key)), chain });
    }

    fn add_certificate(&mut self, place: String, encoded: &[u8]) -> Result<(), StoreRefusal> {
        let der = certificate(&place, encoded)?;
        self.certificates.push((place, der));
        Ok(())
    }

    fn skip(&mut self, place: String, cause: impl Into<String>) {
        self.skipped.push(SkippedEntry { place, cause: cause.into(), suits_key_store: false });
    }

    fn skip_unless_shared(&mut self, place: String, cause: &str) {
        self.skipped.push(SkippedEntry { place, cause: cause.to_owned(), suits_key_store: true });
    }

    fn skip_key(&mut self, place: String) {
        self.skip_unless_shared(place, "it is a private key, which has no effect in a trust store");
    }

    /// Takes out the keys that zkd can use: at least one.
    fn take_keys(&mut self) -> Result<StoredKeys, String> {
        let (mut usable, mut unusable) = (Vec::new(), Vec::new());
        for KeyEntry { place, key, chain } in self.keys.drain(..) {
            match key.map_err(|refusal| refusal.to_string()).and_then(|key| KeyCandidate::new(&key, chain)) {
                Ok(candidate) => usable.push(candidate),
                Err(cause) => unusable.push((place, cause)),
            }
        }
        let mut unusable = unusable.into_iter();
        let failure = usable.is_empty().then(|| match unusable.next() {
            Some((place, cause)) => format!("{cause} ({place})"),
            None => "it has no private key".to_owned(),
        });
        unusable.for_each(|(place, cause)| self.skip(place, cause));
        failure.map_or(Ok(StoredKeys(usable)), Err)
    }

    /// Takes out the certificates that zkd can trust: at least one.
    fn take_anchors(&mut self) -> Result<Vec<CertificateDer<'static>>, String> {
        let mut anchors = Vec::new();
        for (place, der) in std::mem::take(&mut self.certificates) {
            match X509Certificate::from_der(&der).map(drop) {
                Ok(()) => anchors.push(CertificateDer::from(der)),
                Err(error) => self.skip(place, format!("zkd cannot use this certificate as a trust anchor: {error}")),
            }
        }
        if anchors.is_empty() { Err("it has no trusted certificates".to_owned()) } else { Ok(anchors) }
    }

    /// Reports the skipped entries: as warnings, or as part of the error, since they may be its cause.
    fn report<T>(
        &self,
        file: &ConfiguredFile,
        result: Result<T, String>,
        warnings: &mut Vec<String>,
    ) -> Result<T, TlsError> {
        let shown = if result.is_ok() { WARNINGS_MAX } else { 3 };
        let each = self.skipped.iter().take(shown).map(|entry| format!("{} is skipped: {}", entry.place, entry.cause));
        let more = self.skipped.len().saturating_sub(shown);
        let texts = each.chain((more > 0).then(|| format!("more entries are skipped: {more}")));
        match result {
            Ok(value) => {
                warnings.extend(texts.map(|text| TlsError::new(file, text).to_string()));
                Ok(value)
            }
            Err(reason) => Err(TlsError::new(file, texts.fold(reason, |all, text| format!("{all}; {text}")))),
        }
    }
}

/// Refuses another entry if there are `count` already and that is the limit.
fn check_entry_count(count: usize) -> Result<(), StoreRefusal> {
    if count < ENTRIES_MAX {
        Ok(())
    } else {
        Err(format!("it has more than the limit of {ENTRIES_MAX} entries").into())
    }
}

/// The same for keys.
fn check_key_count(count: usize) -> Result<(), StoreRefusal> {
    if count < KEYS_MAX { Ok(()) } else { Err(format!("it has more than the limit of {KEYS_MAX} keys").into()) }
}

fn entry_place(number: usize, alias: Option<&str>) -> String {
    match alias {
        Some(alias) => format!("entry {number} with the alias {:?}", alias.chars().take(100).collect::<String>()),
        None => format!("entry {number}"),
    }
}

/// A private key in DER.
fn private_key(encoded: &[u8]) -> Result<SecretBytes, StoreRefusal> {
    if encoded.len() > KEY_BYTES_MAX {
        return Err(format!("its private key is larger than the limit of {} KiB", KEY_BYTES_MAX >> 10).into());
    }
    Ok(BerReader(encoded).any()?.to_der()?)
}

/// The certificate that `encoded` begins with. Like Java, this ignores what follows, such as OpenSSL's trust settings.
fn certificate(place: &str, encoded: &[u8]) -> Result<Vec<u8>, StoreRefusal> {
    let outline = || {
        let mut parts = BerReader(encoded).enter(SEQUENCE)?;
        let (_signed, _algorithm, _signature) = (parts.enter(SEQUENCE)?, parts.enter(SEQUENCE)?, parts.any()?);
        BerReader(encoded).any()
    };
    let whole = outline().map_err(|error| format!("{place} is damaged: it is not an X.509 certificate: {error}"))?;
    Ok(whole.encoded.to_vec())
}

/// Reads the keys of a key store: at least one. Adds the entries that are skipped to `warnings`.
///
/// # Errors
/// See [`TlsError`].
pub(super) fn read_key_store(config: &StoreConfig, warnings: &mut Vec<String>) -> Result<StoredKeys, TlsError> {
    let location = config.location.as_ref().ok_or(TlsError::Missing)?;
    let mut store = read(location, config, StoreRole::Keys)?;
    let key_file = config.key_file_beside().filter(|file| config.key_file.is_some() || file.path.exists());
    let Some(key_file) = key_file.filter(|_| store.keys.is_empty()) else {
        let keys = store.take_keys();
        return store.report(location, keys, warnings);
    };
    let chain: Vec<_> = store.certificates.drain(..).map(|(_, der)| der).collect();
    let chain = if chain.is_empty() { Err("it has no certificate".to_owned()) } else { Ok(chain) };
    let chain = store.report(location, chain, warnings)?;
    let mut beside = read(&key_file, config, StoreRole::Keys)?;
    beside.keys.truncate(1);
    if let Some(entry) = beside.keys.first_mut() {
        entry.chain = chain;
    }
    let keys = beside.take_keys();
    beside.report(&key_file, keys, warnings)
}

/// Reads the certificates of `config`, a trust store of `settings`: at least one. Adds the entries that are skipped to `warnings`.
///
/// # Errors
/// See [`TlsError`].
pub(super) fn read_trust_store(
    config: &StoreConfig,
    settings: &TlsSettings,
    warnings: &mut Vec<String>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let location = config.location.as_ref().ok_or(TlsError::Missing)?;
    let mut store = read(location, config, StoreRole::Trust)?;
    let anchors = store.take_anchors();
    let mut key_files = [&settings.key_store, &settings.client_key_store].into_iter().flat_map(|keys| &keys.location);
    if anchors.is_ok() && key_files.any(|keys| keys.path == location.path) {
        store.skipped.retain(|entry| !entry.suits_key_store);
    }
    store.report(location, anchors, warnings)
}

pub(super) fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        tracing::warn!(%warning, "a part of a key store or trust store is not used");
    }
}

/// What is wrong with a key store and a trust store. Each text names the setting and the file.
#[derive(Debug, Default)]
pub struct StoreFindings {
    /// Why a store cannot be used.
    pub problems: Vec<String>,
    /// The entries that are skipped.
    pub warnings: Vec<String>,
}

impl Tls {
    /// Reads the key stores, and the trust stores if `uses_trust_store`, as a server would.
    #[must_use]
    pub fn check_stores(settings: &TlsSettings, uses_trust_store: bool) -> StoreFindings {
        let mut warnings = Vec::new();
        let mut errors = Vec::new();
        errors.extend(read_key_store(&settings.key_store, &mut warnings).err());
        if settings.client_key_store.location.is_some() {
            errors.extend(read_key_store(&settings.client_key_store, &mut warnings).err());
        }
        if uses_trust_store {
            errors.extend(read_trust_store(settings.incoming_trust_store(), settings, &mut warnings).err());
        }
        if settings.server_trust_store.location.is_some() && settings.trust_store.location.is_some() {
            errors.extend(read_trust_store(&settings.trust_store, settings, &mut warnings).err());
        }
        StoreFindings { problems: errors.iter().map(ToString::to_string).collect(), warnings }
    }

    /// For the fuzz targets: how many usable keys and how many trusted certificates the bytes of a store have. All key derivations
    /// together may take `iterations_max` iterations.
    #[must_use]
    pub fn count_store_entries(bytes: &[u8], password: &str, iterations_max: u64) -> (usize, usize) {
        let open = |role| {
            parse(bytes, None, &mut StoreAccess { role, password, budget: IterationBudget::new(iterations_max) }).ok()
        };
        let keys = open(StoreRole::Keys).and_then(|mut store| store.take_keys().ok());
        let anchors = open(StoreRole::Trust).and_then(|mut store| store.take_anchors().ok());
        (keys.map_or(0, |keys| keys.0.len()), anchors.map_or(0, |anchors| anchors.len()))
    }
}

fn read(file: &ConfiguredFile, config: &StoreConfig, role: StoreRole) -> Result<Store, TlsError> {
    let passwords = match &config.password_file {
        Some(file) => {
            let bytes = read_file(file, PASSWORD_BYTES_MAX)?;
            if zkd_core::config::is_unmarked_utf16(&bytes) {
                return Err(TlsError::new(file, format!("it is {}", zkd_core::config::UNMARKED_UTF16)));
            }
            password::passwords_in(&bytes)
        }
        None => vec![Zeroizing::new(config.password.0.clone())],
    };
    let bytes = read_file(file, FILE_BYTES_MAX)?;
    let kind = config.kind.or_else(|| StoreType::of_file(&file.path));
    let needs_other_password = |result: &Result<Store, StoreRefusal>| match result {
        Ok(Store { keys, .. }) => {
            !keys.is_empty() && keys.iter().all(|entry| matches!(entry.key, Err(StoreRefusal::Password(_))))
        }
        Err(refusal) => matches!(refusal, StoreRefusal::Password(_)),
    };
    let mut attempts = passwords.iter().map(|password| {
        parse(&bytes, kind, &mut StoreAccess { role, password, budget: IterationBudget::new(FILE_ITERATIONS_MAX) })
    });
    let mut result = attempts.next().ok_or(TlsError::Missing)?;
    if needs_other_password(&result) {
        result = attempts.find(|other| !needs_other_password(other)).unwrap_or(result);
    }
    result.map_err(|refusal| TlsError::new(file, refusal.to_string()))
}

/// Reads a file or a pipe of at most `limit` bytes.
fn read_file(file: &ConfiguredFile, limit: usize) -> Result<SecretBytes, TlsError> {
    let unreadable = |error| TlsError::new(file, format!("cannot be read: {error}"));
    let mut input = File::open(&file.path).map_err(unreadable)?.take(limit as u64 + 1);
    // A vector that grows would leave copies behind, so each piece is filled no further than its capacity.
    const PIECE_BYTES: usize = 64 << 10;
    let mut pieces: Vec<SecretBytes> = Vec::new();
    while pieces.last().is_none_or(|piece| piece.len() == PIECE_BYTES) {
        let mut piece = Zeroizing::new(Vec::with_capacity(PIECE_BYTES + 1));
        input.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece).map_err(unreadable)?;
        pieces.push(piece);
    }
    if input.limit() == 0 {
        return Err(TlsError::new(file, format!("it is larger than the limit of {limit} bytes")));
    }
    Ok(Zeroizing::new(pieces.iter().map(|piece| piece.as_slice()).collect::<Vec<_>>().concat()))
}

/// The contents decide the format, as they do in Java between JKS and PKCS#12. `expected` only improves the error.
fn parse(bytes: &[u8], expected: Option<StoreType>, access: &mut StoreAccess<'_>) -> Result<Store, StoreRefusal> {
    let first_in_sequence = BerReader(bytes).first_inner_tag().filter(|_| bytes.starts_with(&[SEQUENCE]));
    if bytes.starts_with(&jks::MAGIC) {
        return jks::read(bytes, access);
    }
    if first_in_sequence == Some(INTEGER) {
        return pkcs12::read(bytes, access);
    }
    if let Some(store) = pem::read(bytes, access)? {
        return Ok(store);
    }
    // The beginnings of JKS, of long ASN.1 sequences and of PEM, in base64.
    let is_base64 = ["/u3+7Q", "MII", "MIA", "LS0tLS1"].iter().any(|start| bytes.starts_with(start.as_bytes()));
    let reason = if bytes.trim_ascii().is_empty() {
        "the file is empty"
    } else if bytes.starts_with(&JCEKS_MAGIC) {
        "it is a JCEKS store; convert it with keytool -importkeystore -deststoretype PKCS12"
    } else if X509Certificate::from_der(bytes).is_ok() {
        "it is a certificate in DER; convert it with openssl x509 -inform der"
    } else if is_base64 {
        "it is base64 text without a -----BEGIN mark; if it is an encoded store, decode it with base64 -d"
    } else if expected == Some(StoreType::Pem) {
        "it is not a PEM file: it has no -----BEGIN mark"
    } else {
        "it is not a JKS, PKCS#12 or PEM file"
    };
    Err(reason.to_owned().into())
}

/// The blocks of a test's PEM file, with their labels.
#[cfg(test)]
pub(super) fn read_pem(text: &str) -> Vec<(&str, Vec<u8>)> {
    pem::blocks(text.as_bytes()).map(|block| (block.label, block.decode().expect("a valid block").to_vec())).collect()
}

#[cfg(test)]
mod tests;
