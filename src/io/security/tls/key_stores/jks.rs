//! Reads JKS, Java's key store format, which `keytool -storetype JKS` writes: entries with keys or certificates, then a hash of
//! the password and all entries.

use sha1::{Digest, Sha1};
use zeroize::Zeroizing;

use super::super::der::{OCTET_STRING, SEQUENCE, element};
use super::password::utf16_bytes;
use super::{SecretBytes, Store, StoreAccess, StoreRefusal, StoreRole, certificate, check_key_count, entry_place};

/// The first bytes of a file.
pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const KEY: u32 = 1;
const CERTIFICATE: u32 = 2;
const HASH_BYTES: usize = 20;
/// A constant that the format's author has put into the hash.
const PHRASE: &[u8] = b"Mighty Aphrodite";

/// Without a password the hash is not checked, as in keytool. As in Java, bytes after the hash are ignored.
pub(super) fn read(file: &[u8], access: &StoreAccess<'_>) -> Result<Store, StoreRefusal> {
    let mut input = JksReader(file);
    input.bytes(MAGIC.len())?;
    let version = input.number()?;
    if !(1..=2).contains(&version) {
        return Err(format!("JKS version {version} is unknown; zkd reads 1 and 2").into());
    }
    let mut store = Store::default();
    let mut keys = Vec::new();
    for _ in 0..input.number()? {
        let kind = input.number()?;
        let alias = String::from_utf8_lossy(input.text()?);
        let place = store.next_place(|number| entry_place(number, Some(&alias)))?;
        let _created = input.bytes(8)?;
        match kind {
            KEY => {
                let length = input.number()?;
                let protected = input.bytes(length as usize)?;
                let chain = (0..input.number()?).map(|_| certificate(&place, input.certificate(version)?));
                let chain = chain.collect::<Result<Vec<_>, _>>()?;
                check_key_count(keys.len())?;
                keys.push((place, protected, chain));
            }
            CERTIFICATE => store.add_certificate(place, input.certificate(version)?)?,
            other => return Err(format!("it is damaged: {place} has the unknown type {other}").into()),
        }
    }
    let body = &file[..file.len() - input.0.len()];
    let hash = input.bytes(HASH_BYTES)?;
    let password = utf16_bytes(access.password.encode_utf16());
    if !password.is_empty()
        && Sha1::new().chain_update(&password).chain_update(PHRASE).chain_update(body).finalize()[..] != *hash
    {
        let is_password_right = keys.iter().any(|(_, protected, _)| decrypt_key(protected, &password).is_ok());
        return Err(if is_password_right { StoreRefusal::altered() } else { access.wrong_password() });
    }
    for (place, protected, chain) in keys {
        if access.role == StoreRole::Trust {
            store.skip_key(place);
            continue;
        }
        let key = match decrypt_key(protected, &password) {
            Err(StoreRefusal::Password(_)) if password.is_empty() => Err(access.wrong_password()),
            key => key,
        };
        store.add_key(place, key, chain);
    }
    Ok(store)
}

/// Decrypts a key. The encrypted bytes are XORed with a chain of hashes of the password, which begins with a salt.
fn decrypt_key(protected: &[u8], password: &[u8]) -> Result<SecretBytes, StoreRefusal> {
    let octets = element(protected, SEQUENCE).and_then(|(info, _)| {
        let (_, rest) = element(info, SEQUENCE)?;
        element(rest, OCTET_STRING).map(|(octets, _)| octets)
    });
    let parts = octets.and_then(|octets| {
        let (salt, rest) = octets.split_first_chunk::<HASH_BYTES>()?;
        let (encrypted, check) = rest.split_last_chunk::<HASH_BYTES>()?;
        Some((salt, encrypted, check))
    });
    let (salt, encrypted, check) = parts.ok_or_else(|| "it is damaged: the encrypted key is malformed".to_owned())?;
    let mut key = Zeroizing::new(Vec::with_capacity(encrypted.len()));
    let mut pad = Zeroizing::new(*salt);
    for piece in encrypted.chunks(HASH_BYTES) {
        *pad = Sha1::new().chain_update(password).chain_update(pad.as_slice()).finalize().into();
        key.extend(piece.iter().zip(pad.iter()).map(|(byte, pad)| byte ^ pad));
    }
    if Sha1::new().chain_update(password).chain_update(&key).finalize()[..] != *check {
        return Err(StoreRefusal::key_password());
    }
    Ok(key)
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn bytes(&mut self, count: usize) -> Result<&'a [u8], StoreRefusal> {
        let (bytes, rest) = self.0.split_at_checked(count).ok_or_else(StoreRefusal::truncated)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn number(&mut self) -> Result<u32, StoreRefusal> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(StoreRefusal::truncated)?;
        self.0 = rest;
        Ok(u32::from_be_bytes(*bytes))
    }

    fn text(&mut self) -> Result<&'a [u8], StoreRefusal> {
        let length = self.bytes(2)?.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
        self.bytes(length)
    }

    fn certificate(&mut self, version: u32) -> Result<&'a [u8], StoreRefusal> {
        if version == 2 {
            self.text()?;
        }
        let length = self.number()?;
        self.bytes(length as usize)
    }
}
