//! Reads JKS, Java's key store format, which `keytool -storetype JKS` writes: entries with keys or certificates, then a hash of
//! the password and all entries.

use sha1::{Digest, Sha1};

use super::der::{OCTET_STRING, SEQUENCE, element};
use super::key_stores::{KeyEntry, Store};

/// The first bytes of a file.
pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const KEY: u32 = 1;
const CERTIFICATE: u32 = 2;
const HASH_BYTES: usize = 20;
/// A constant that the format's author has put into the hash.
const PHRASE: &[u8] = b"Mighty Aphrodite";

/// Reads a store. Without a password the hash is not checked, as in Java, and keys cannot be read.
///
/// # Errors
/// What is wrong with the file, for the operator.
pub(super) fn read(file: &[u8], password: &str) -> Result<Store, String> {
    let (body, hash) = file.split_last_chunk::<HASH_BYTES>().ok_or_else(too_short)?;
    let password: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    if !password.is_empty()
        && Sha1::new().chain_update(&password).chain_update(PHRASE).chain_update(body).finalize()[..] != *hash
    {
        return Err("the password is wrong, or the file is damaged".to_owned());
    }
    let mut input = JksReader(body);
    input.bytes(MAGIC.len())?;
    let version = input.number()?;
    if !(1..=2).contains(&version) {
        return Err(format!("JKS version {version} is unknown; zkd reads 1 and 2"));
    }
    let mut store = Store::default();
    let mut unreadable = None;
    for _ in 0..input.number()? {
        let kind = input.number()?;
        input.text()?;
        input.bytes(8)?;
        match kind {
            KEY => {
                let length = input.number()?;
                let protected = input.bytes(length as usize)?;
                let mut chain = Vec::new();
                for _ in 0..input.number()? {
                    chain.push(input.certificate(version)?);
                }
                match decrypt_key(protected, &password) {
                    Ok(key) => store.keys.push(KeyEntry { key, chain }),
                    Err(reason) => unreadable = Some(reason),
                }
            }
            CERTIFICATE => store.trusted.push(input.certificate(version)?),
            other => return Err(format!("an entry has the unknown type {other}")),
        }
    }
    // As in Java, a key that has a password of its own is skipped if the store has other keys.
    match unreadable {
        Some(reason) if store.keys.is_empty() => Err(reason),
        _ => Ok(store),
    }
}

/// Decrypts a key. The encrypted bytes are XORed with a chain of hashes of the password, which begins with a salt.
fn decrypt_key(protected: &[u8], password: &[u8]) -> Result<Vec<u8>, String> {
    let octets = element(protected, SEQUENCE).and_then(|(info, _)| {
        let (_, rest) = element(info, SEQUENCE)?;
        element(rest, OCTET_STRING).map(|(octets, _)| octets)
    });
    let parts = octets.and_then(|octets| {
        let (salt, rest) = octets.split_first_chunk::<HASH_BYTES>()?;
        let (encrypted, check) = rest.split_last_chunk::<HASH_BYTES>()?;
        Some((salt, encrypted, check))
    });
    let Some((salt, encrypted, check)) = parts else {
        return Err("the key's encryption algorithm is not supported".to_owned());
    };
    let mut key = Vec::with_capacity(encrypted.len());
    let mut pad = salt.to_vec();
    for piece in encrypted.chunks(HASH_BYTES) {
        pad = Sha1::new().chain_update(password).chain_update(&pad).finalize().to_vec();
        key.extend(piece.iter().zip(&pad).map(|(byte, pad)| byte ^ pad));
    }
    if Sha1::new().chain_update(password).chain_update(&key).finalize()[..] != *check {
        return Err(
            "the key password differs from the store password; make them the same (keytool -keypasswd)".to_owned()
        );
    }
    Ok(key)
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn bytes(&mut self, count: usize) -> Result<&'a [u8], String> {
        let (bytes, rest) = self.0.split_at_checked(count).ok_or_else(too_short)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn number(&mut self) -> Result<u32, String> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or_else(too_short)?;
        self.0 = rest;
        Ok(u32::from_be_bytes(*bytes))
    }

    fn text(&mut self) -> Result<&'a [u8], String> {
        let length = self.bytes(2)?.iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
        self.bytes(length)
    }

    fn certificate(&mut self, version: u32) -> Result<Vec<u8>, String> {
        if version == 2 {
            self.text()?;
        }
        let length = self.number()?;
        self.bytes(length as usize).map(<[u8]>::to_vec)
    }
}

fn too_short() -> String {
    "the file is truncated".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVER: &[u8] = include_bytes!("../../../tests/tls/server.jks");
    const TRUST: &[u8] = include_bytes!("../../../tests/tls/trust.jks");

    #[test]
    fn stores_of_keytool_are_read() {
        let keys = read(SERVER, "secret").unwrap().keys;
        assert_eq!((keys.len(), keys[0].key[0], keys[0].chain.len()), (1, SEQUENCE, 2));
        assert_eq!(read(TRUST, "secret").unwrap().trusted.len(), 1);
        assert_eq!(read(TRUST, "").unwrap().trusted.len(), 1, "certificates need no password");
    }

    #[test]
    fn a_wrong_password_is_reported() {
        assert!(read(SERVER, "other").err().unwrap().contains("password is wrong"));
        assert!(read(SERVER, "").err().unwrap().contains("differs from the store password"));
    }

    #[test]
    fn damaged_files_are_errors_not_panics() {
        for length in 0..SERVER.len() {
            assert!(read(&SERVER[..length], "").is_err(), "{length}");
        }
        for at in 0..SERVER.len() {
            let mut bytes = SERVER.to_vec();
            bytes[at] ^= 0xff;
            let _no_panic = read(&bytes, "");
        }
    }
}
