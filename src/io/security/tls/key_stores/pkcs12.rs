//! Reads PKCS#12 (RFC 7292): a list of safes under a MAC. A safe, which may be encrypted, is a list of bags, and a bag has a key or a
//! certificate.

use std::collections::HashMap;

use super::super::key_selection::public_key_of;
use super::ber::{BMP_STRING, BerError, BerReader, EXPLICIT, IMPLICIT, OCTET_STRING, SEQUENCE, SET};
use super::chains::CertificatePool;
use super::pbe::{PasswordEncrypted, PasswordMac};
use super::{SecretBytes, Store, StoreAccess, StoreRefusal, StoreRole, certificate, entry_place, private_key};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const X509_CERTIFICATE: &str = "1.2.840.113549.1.9.22.1";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
/// The attribute with which Java marks a trusted certificate.
const TRUSTED_KEY_USAGE: &str = "2.16.840.1.113894.746875.1.1";

/// A safe or a key.
enum MaybeEncrypted {
    Plain(SecretBytes),
    Encrypted(PasswordEncrypted),
}

impl MaybeEncrypted {
    fn open(&self, password: &str) -> Option<SecretBytes> {
        match self {
            Self::Plain(bytes) => Some(bytes.clone()),
            Self::Encrypted(encrypted) => encrypted.decrypt(password),
        }
    }
}

#[derive(Default)]
struct BagAttributes {
    alias: Option<String>,
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

impl BagAttributes {
    fn parse(mut bag: BerReader<'_>) -> Result<Self, BerError> {
        let mut found = Self::default();
        let mut attributes = if bag.next_is(SET) { bag.enter(SET)? } else { BerReader(&[]) };
        while !attributes.is_empty() {
            let (oid, mut attribute) = attributes.algorithm()?;
            let mut values = attribute.enter(SET)?;
            match oid.as_str() {
                FRIENDLY_NAME => {
                    found.alias = values.string(BMP_STRING).ok().map(|name| {
                        let units: Vec<u16> = name.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
                        String::from_utf16_lossy(&units)
                    });
                }
                LOCAL_KEY_ID => found.key_id = values.string(OCTET_STRING).ok().map(|id| id.to_vec()),
                TRUSTED_KEY_USAGE => found.is_trusted = true,
                _ => {}
            }
        }
        Ok(found)
    }

    /// What links a key with its certificate, in Java's order of preference: both attributes, the id, the alias.
    fn links(&self) -> impl Iterator<Item = (Option<&[u8]>, Option<String>)> {
        let (id, alias) = (self.key_id.as_deref(), self.alias.as_deref().map(str::to_lowercase));
        [(id, alias.clone()), (id, None), (None, alias)].into_iter().filter(|link| *link != (None, None))
    }
}

/// The bags of a key store, which become entries once all are known.
#[derive(Default)]
struct KeyBags {
    keys: Vec<(String, BagAttributes, Result<MaybeEncrypted, StoreRefusal>)>,
    certificates: Vec<(BagAttributes, Vec<u8>)>,
}

/// As in Java, bytes after the store are ignored.
pub(super) fn read(file: &[u8], access: &mut StoreAccess<'_>) -> Result<Store, StoreRefusal> {
    let mut pfx = BerReader(file).enter(SEQUENCE).map_err(|error| match error {
        BerError::Truncated => StoreRefusal::truncated(),
        other => other.into(),
    })?;
    match pfx.number()? {
        3 => {}
        0 | 1 => return Err("it is a private key in DER; convert it with openssl pkey -inform der".to_owned().into()),
        other => return Err(format!("PKCS#12 version {other} is unknown; zkd reads version 3").into()),
    }
    let (kind, mut content) = pfx.algorithm()?;
    if kind != DATA {
        return Err(needs_public_key());
    }
    let content = content.enter(EXPLICIT)?.string(OCTET_STRING)?;
    let mac = if pfx.is_empty() { None } else { Some(PasswordMac::parse(pfx.enter(SEQUENCE)?, &mut access.budget)?) };
    let safes = parse_safes(&content, access)?;
    if mac.as_ref().is_some_and(|mac| !mac.is_of(&content, access.password)) {
        let encrypted = safes.iter().find(|safe| matches!(safe, MaybeEncrypted::Encrypted(_)));
        let is_password_right = encrypted.is_some_and(|safe| safe.open(access.password).is_some());
        return Err(if is_password_right { StoreRefusal::altered() } else { access.wrong_password() });
    }
    let undecryptable = |access: &StoreAccess<'_>| match mac {
        Some(_) => StoreRefusal::key_password(),
        None => access.wrong_password(),
    };
    let (mut store, mut key_bags) = (Store::default(), KeyBags::default());
    for safe in safes {
        let safe = safe.open(access.password).ok_or_else(|| undecryptable(access))?;
        let mut bags = if safe.is_empty() { BerReader(&[]) } else { BerReader(&safe).enter(SEQUENCE)? };
        while !bags.is_empty() {
            read_bag(&mut bags, access, &mut store, &mut key_bags)?;
        }
    }
    let mut pool = CertificatePool::new(key_bags.certificates.iter().map(|(_, der)| der.as_slice()));
    let mut by_link = HashMap::new();
    for (at, (attributes, _)) in key_bags.certificates.iter().enumerate() {
        attributes.links().for_each(|link| _ = by_link.entry(link).or_insert(at));
    }
    for (place, attributes, key) in key_bags.keys {
        let key = key.and_then(|key| key.open(access.password).ok_or_else(|| undecryptable(access)));
        let by_public_key = || pool.with_public_key(&public_key_of(&private_key(key.as_ref().ok()?).ok()?)?);
        let own = attributes.links().find_map(|link| by_link.get(&link).copied()).or_else(by_public_key);
        store.add_key(place, key, pool.chain(own)?);
    }
    Ok(store)
}

fn needs_public_key() -> StoreRefusal {
    "it is protected with a public key, and zkd reads only stores with a password".to_owned().into()
}

fn parse_safes(content: &[u8], access: &mut StoreAccess<'_>) -> Result<Vec<MaybeEncrypted>, StoreRefusal> {
    let mut input = BerReader(content).enter(SEQUENCE)?;
    let mut safes = Vec::new();
    while !input.is_empty() {
        super::check_entry_count(safes.len())?;
        let (kind, mut content) = input.algorithm()?;
        let mut content = content.enter(EXPLICIT)?;
        match kind.as_str() {
            DATA => safes.push(MaybeEncrypted::Plain(content.string(OCTET_STRING)?)),
            ENCRYPTED_DATA => {
                let mut encrypted = content.enter(SEQUENCE)?;
                let _version = encrypted.number()?;
                let (_, info) = encrypted.algorithm()?;
                // The encrypted bytes after the algorithm are optional.
                let mut after_algorithm = info;
                after_algorithm.any()?;
                if !after_algorithm.is_empty() {
                    safes.push(MaybeEncrypted::Encrypted(PasswordEncrypted::parse(
                        info,
                        IMPLICIT,
                        &mut access.budget,
                    )?));
                }
            }
            _ => return Err(needs_public_key()),
        }
    }
    Ok(safes)
}

fn read_bag(
    bags: &mut BerReader<'_>,
    access: &mut StoreAccess<'_>,
    store: &mut Store,
    key_bags: &mut KeyBags,
) -> Result<(), StoreRefusal> {
    let (kind, mut bag) = bags.algorithm()?;
    let mut value = bag.enter(EXPLICIT)?;
    let attributes = BagAttributes::parse(bag)?;
    let place = store.next_place(|number| entry_place(number, attributes.alias.as_deref()))?;
    match (kind.as_str(), access.role) {
        (KEY_BAG | ENCRYPTED_KEY_BAG, StoreRole::Trust) => store.skip_key(place),
        (KEY_BAG, StoreRole::Keys) => {
            let key = MaybeEncrypted::Plain(value.any()?.encoded.to_vec().into());
            super::check_key_count(key_bags.keys.len())?;
            key_bags.keys.push((place, attributes, Ok(key)));
        }
        (ENCRYPTED_KEY_BAG, StoreRole::Keys) => {
            let key = match PasswordEncrypted::parse(value.enter(SEQUENCE)?, OCTET_STRING, &mut access.budget) {
                Err(refusal) if access.budget.is_exceeded() => return Err(refusal),
                key => key.map(MaybeEncrypted::Encrypted),
            };
            super::check_key_count(key_bags.keys.len())?;
            key_bags.keys.push((place, attributes, key));
        }
        (CERTIFICATE_BAG, role) => {
            let (kind, mut content) = value.algorithm()?;
            if kind != X509_CERTIFICATE {
                store.skip(place, format!("its type {kind} is not X.509"));
                return Ok(());
            }
            let der = content.enter(EXPLICIT)?.string(OCTET_STRING)?;
            match role {
                StoreRole::Keys => key_bags.certificates.push((attributes, certificate(&place, &der)?)),
                StoreRole::Trust if attributes.is_trusted => store.add_certificate(place, &der)?,
                StoreRole::Trust => store.skip_unless_shared(
                    place,
                    "the certificate lacks Java's trust attribute, so Apache ignores it too; add it with keytool -importcert, \
                     or use a PEM file",
                ),
            }
        }
        (_, StoreRole::Trust) => {
            store.skip_unless_shared(place, &format!("it is not a certificate, but of type {kind}"))
        }
        (_, StoreRole::Keys) => {}
    }
    Ok(())
}
