//! Keys and the four AES encryption types: 17 and 18 with HMAC-SHA1 (RFC 3961 and 3962), 19 and 20 with HMAC-SHA2 (RFC 8009).
//! Three keys are derived from a base key and a [`KeyUsage`] number: one for encryption, one for the integrity of encrypted
//! messages, and one for checksums of plaintext messages.

use std::fmt;

use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use aes::{Aes128, Aes256};
use cts::cipher::InnerIvInit;
use cts::{CbcCs3, Decrypt, Encrypt};
use hmac::{Hmac, Mac};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::random::RandomBytes;

/// The block of AES, and the random bytes that each encrypted text starts with (the confounder).
pub(super) const BLOCK: usize = 16;

/// A supported encryption type.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum EncryptionType {
    /// `aes128-cts-hmac-sha1-96`, number 17.
    Aes128Sha1,
    /// `aes256-cts-hmac-sha1-96`, number 18.
    Aes256Sha1,
    /// `aes128-cts-hmac-sha256-128`, number 19.
    Aes128Sha256,
    /// `aes256-cts-hmac-sha384-192`, number 20.
    Aes256Sha384,
}

impl EncryptionType {
    /// All of them, the preferred one first. MIT and Java have the same order.
    pub const ALL: [Self; 4] = [Self::Aes256Sha1, Self::Aes128Sha1, Self::Aes256Sha384, Self::Aes128Sha256];
    /// Their names, for messages.
    pub(super) const NAMES: &'static str =
        "aes256-cts-hmac-sha1-96, aes128-cts-hmac-sha1-96, aes256-cts-hmac-sha384-192 and aes128-cts-hmac-sha256-128";

    /// The type with this number.
    #[must_use]
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|encryption_type| encryption_type.number() == number)
    }

    /// Its number in messages and files.
    #[must_use]
    pub const fn number(self) -> i32 {
        match self {
            Self::Aes128Sha1 => 17,
            Self::Aes256Sha1 => 18,
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }

    /// The number of its checksums of plain messages.
    pub(super) const fn checksum_number(self) -> i32 {
        match self {
            Self::Aes128Sha1 => 15,
            Self::Aes256Sha1 => 16,
            Self::Aes128Sha256 => 19,
            Self::Aes256Sha384 => 20,
        }
    }

    /// Its place in [`Self::ALL`].
    pub(super) fn preference(self) -> usize {
        Self::ALL.iter().position(|other| *other == self).unwrap_or_default()
    }

    /// The type with this name in `krb5.conf`.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Some(match &*name.to_ascii_lowercase() {
            "aes128-cts-hmac-sha1-96" | "aes128-cts" | "aes128-sha1" => Self::Aes128Sha1,
            "aes256-cts-hmac-sha1-96" | "aes256-cts" | "aes256-sha1" => Self::Aes256Sha1,
            "aes128-cts-hmac-sha256-128" | "aes128-sha2" => Self::Aes128Sha256,
            "aes256-cts-hmac-sha384-192" | "aes256-sha2" => Self::Aes256Sha384,
            _ => return None,
        })
    }

    /// The length of a key, bytes.
    pub(super) const fn key_length(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes128Sha256 => 16,
            Self::Aes256Sha1 | Self::Aes256Sha384 => 32,
        }
    }

    /// The length of a checksum, bytes.
    pub(super) const fn checksum_length(self) -> usize {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => 12,
            Self::Aes128Sha256 => 16,
            Self::Aes256Sha384 => 24,
        }
    }

    /// The first `length` bytes of the HMAC of the concatenation of `parts`.
    fn hmac(self, key: &[u8], parts: &[&[u8]], length: usize) -> Vec<u8> {
        fn with<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]], length: usize) -> Vec<u8> {
            let mac = M::new_from_slice(key).expect("an HMAC takes a key of any length");
            parts.iter().fold(mac, Mac::chain_update).finalize().as_bytes()[..length].to_vec()
        }
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => with::<Hmac<sha1::Sha1>>(key, parts, length),
            Self::Aes128Sha256 => with::<Hmac<sha2::Sha256>>(key, parts, length),
            Self::Aes256Sha384 => with::<Hmac<sha2::Sha384>>(key, parts, length),
        }
    }
}

impl fmt::Display for EncryptionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Aes128Sha1 => "aes128-cts-hmac-sha1-96",
            Self::Aes256Sha1 => "aes256-cts-hmac-sha1-96",
            Self::Aes128Sha256 => "aes128-cts-hmac-sha256-128",
            Self::Aes256Sha384 => "aes256-cts-hmac-sha384-192",
        })
    }
}

/// What a key is used for (RFC 4120, 7.5.1; RFC 4121, 2). No two messages have the same derived keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct KeyUsage(pub(super) u32);

impl KeyUsage {
    pub(super) const LOGIN_TIME: Self = Self(1);
    pub(super) const TICKET: Self = Self(2);
    pub(super) const LOGIN_REPLY: Self = Self(3);
    pub(super) const TICKET_REQUEST_BODY: Self = Self(6);
    pub(super) const TICKET_REQUEST_AUTHENTICATOR: Self = Self(7);
    pub(super) const TICKET_REPLY: Self = Self(8);
    pub(super) const AUTHENTICATOR: Self = Self(11);
    pub(super) const ACCEPTOR_REPLY: Self = Self(12);
    pub(super) const ACCEPTOR_SEAL: Self = Self(22);
    pub(super) const INITIATOR_SEAL: Self = Self(24);
}

/// The last byte of the constants from which keys are derived.
#[derive(Clone, Copy)]
enum Derived {
    Encryption = 0xaa,
    Integrity = 0x55,
    Checksum = 0x99,
}

/// A secret key. `Debug` does not print its bytes, and they are cleared when it is dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct EncryptionKey {
    encryption_type: EncryptionType,
    /// 16 or 32 bytes.
    bytes: Zeroizing<Box<[u8]>>,
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncryptionKey({})", self.encryption_type)
    }
}

impl EncryptionKey {
    /// `None` if the length does not match the type.
    #[must_use]
    pub fn new(encryption_type: EncryptionType, bytes: &[u8]) -> Option<Self> {
        (bytes.len() == encryption_type.key_length())
            .then(|| Self { encryption_type, bytes: Zeroizing::new(bytes.into()) })
    }

    /// A new key.
    pub(super) fn random(encryption_type: EncryptionType, random: &mut RandomBytes) -> Self {
        let bytes = Zeroizing::new(random.next::<32>());
        Self { encryption_type, bytes: Zeroizing::new(bytes[..encryption_type.key_length()].into()) }
    }

    /// The key's encryption type.
    #[must_use]
    pub const fn encryption_type(&self) -> EncryptionType {
        self.encryption_type
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Encrypts and signs `plain`. `confounder` is random.
    pub(super) fn encrypt(&self, usage: KeyUsage, confounder: [u8; BLOCK], plain: &[u8]) -> Vec<u8> {
        let mut text = [&confounder, plain].concat();
        let cipher = Aes::new(&self.derive(usage, Derived::Encryption));
        let integrity = self.derive(usage, Derived::Integrity);
        let signature = match self.encryption_type {
            EncryptionType::Aes128Sha1 | EncryptionType::Aes256Sha1 => {
                let signature = self.sign(&integrity, &[&text]);
                cipher.encrypt(&mut text);
                signature
            }
            EncryptionType::Aes128Sha256 | EncryptionType::Aes256Sha384 => {
                cipher.encrypt(&mut text);
                self.sign(&integrity, &[&[0; BLOCK], &text])
            }
        };
        text.extend_from_slice(&signature);
        text
    }

    /// Decrypts a text. `None` if it was not encrypted with this key for this usage, or was changed.
    pub(super) fn decrypt(&self, usage: KeyUsage, encrypted: &[u8]) -> Option<Vec<u8>> {
        let length = encrypted.len().checked_sub(self.encryption_type.checksum_length())?;
        let (text, signature) = encrypted.split_at_checked(length).filter(|_| length >= BLOCK)?;
        let cipher = Aes::new(&self.derive(usage, Derived::Encryption));
        let integrity = self.derive(usage, Derived::Integrity);
        let mut plain = text.to_vec();
        cipher.decrypt(&mut plain);
        let expected = match self.encryption_type {
            EncryptionType::Aes128Sha1 | EncryptionType::Aes256Sha1 => self.sign(&integrity, &[&plain]),
            EncryptionType::Aes128Sha256 | EncryptionType::Aes256Sha384 => self.sign(&integrity, &[&[0; BLOCK], text]),
        };
        bool::from(expected.ct_eq(signature)).then_some(())?;
        plain.drain(..BLOCK);
        Some(plain)
    }

    /// The checksum of a plain message, which is the concatenation of `parts`.
    pub(super) fn checksum(&self, usage: KeyUsage, parts: &[&[u8]]) -> Vec<u8> {
        self.sign(&self.derive(usage, Derived::Checksum), parts)
    }

    /// Whether `checksum` is that of the message.
    pub(super) fn is_checksum(&self, usage: KeyUsage, parts: &[&[u8]], checksum: &[u8]) -> bool {
        self.checksum(usage, parts).ct_eq(checksum).into()
    }

    fn sign(&self, key: &[u8], parts: &[&[u8]]) -> Vec<u8> {
        self.encryption_type.hmac(key, parts, self.encryption_type.checksum_length())
    }

    fn derive(&self, usage: KeyUsage, kind: Derived) -> Zeroizing<Vec<u8>> {
        let mut constant = [0; 5];
        constant[..4].copy_from_slice(&usage.0.to_be_bytes());
        constant[4] = kind as u8;
        match self.encryption_type {
            EncryptionType::Aes128Sha1 | EncryptionType::Aes256Sha1 => self.derive_by_encryption(&constant),
            EncryptionType::Aes128Sha256 | EncryptionType::Aes256Sha384 => {
                let length = match kind {
                    Derived::Encryption => self.encryption_type.key_length(),
                    Derived::Integrity | Derived::Checksum => self.encryption_type.checksum_length(),
                };
                let parts: [&[u8]; 4] = [&1_u32.to_be_bytes(), &constant, &[0], &(length as u32 * 8).to_be_bytes()];
                Zeroizing::new(self.encryption_type.hmac(&self.bytes, &parts, length))
            }
        }
    }

    /// `DK` of RFC 3961, 5.1.
    fn derive_by_encryption(&self, constant: &[u8]) -> Zeroizing<Vec<u8>> {
        let aes = Aes::new(&self.bytes);
        let mut block = Zeroizing::new(fold(constant));
        let mut derived = Zeroizing::new(Vec::with_capacity(self.bytes.len()));
        while derived.len() < self.bytes.len() {
            aes.encrypt_block(&mut block);
            derived.extend_from_slice(&*block);
        }
        derived
    }
}

/// `n-fold` of RFC 3961, 5.1, to one block. The input is repeated, each time rotated right by another 13 bits, until its length
/// is a multiple of the block size. The blocks are added in ones' complement.
fn fold(input: &[u8]) -> [u8; BLOCK] {
    let bits = input.len() * 8;
    let turned_byte = |position: usize| {
        let (rotations, byte) = (position / input.len(), position % input.len());
        (0..8).fold(0_u8, |value, bit| {
            let from = (byte * 8 + bit + bits * 13 - rotations * 13 % bits) % bits;
            value << 1 | (input[from / 8] >> (7 - from % 8) & 1)
        })
    };
    let mut length = input.len();
    while !length.is_multiple_of(BLOCK) {
        length += input.len();
    }
    let mut sum = 0_u128;
    for block in 0..length / BLOCK {
        let next = u128::from_be_bytes(std::array::from_fn(|byte| turned_byte(block * BLOCK + byte)));
        let (added, carry) = sum.overflowing_add(next);
        // The carry cannot overflow again: after an overflow the sum is at most 2^128 - 2.
        sum = added + u128::from(carry);
    }
    sum.to_be_bytes()
}

/// AES with a key of 16 or 32 bytes.
enum Aes {
    Short(Aes128),
    Long(Aes256),
}

impl Aes {
    fn new(key: &[u8]) -> Self {
        match key.first_chunk::<32>() {
            Some(key) => Self::Long(Aes256::new(key.into())),
            None => {
                let mut short = Zeroizing::new([0; 16]);
                short.copy_from_slice(key);
                Self::Short(Aes128::new((&*short).into()))
            }
        }
    }

    fn encrypt_block(&self, block: &mut [u8; BLOCK]) {
        let block = block.into();
        match self {
            Self::Short(aes) => aes.encrypt_block(block),
            Self::Long(aes) => aes.encrypt_block(block),
        }
    }

    fn decrypt_block(&self, block: &mut [u8; BLOCK]) {
        let block = block.into();
        match self {
            Self::Short(aes) => aes.decrypt_block(block),
            Self::Long(aes) => aes.decrypt_block(block),
        }
    }

    /// CBC with ciphertext stealing and a zero IV. `text` has at least one block. A single block is encrypted directly, because
    /// the `cts` crate treats that case differently.
    fn encrypt(&self, text: &mut [u8]) {
        if let Ok(block) = text.try_into() {
            return self.encrypt_block(block);
        }
        let done = match self {
            Self::Short(aes) => CbcCs3::inner_iv_init(aes, &[0; BLOCK].into()).encrypt(text),
            Self::Long(aes) => CbcCs3::inner_iv_init(aes, &[0; BLOCK].into()).encrypt(text),
        };
        done.expect("a text has more than one block");
    }

    fn decrypt(&self, text: &mut [u8]) {
        if let Ok(block) = text.try_into() {
            return self.decrypt_block(block);
        }
        let done = match self {
            Self::Short(aes) => CbcCs3::inner_iv_init(aes, &[0; BLOCK].into()).decrypt(text),
            Self::Long(aes) => CbcCs3::inner_iv_init(aes, &[0; BLOCK].into()).decrypt(text),
        };
        done.expect("a text has more than one block");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(digits: &str) -> Vec<u8> {
        hex::decode(digits).unwrap()
    }

    /// RFC 3961, A.1.
    #[test]
    fn constants_are_folded_to_a_block() {
        assert_eq!(fold(b"kerberos")[..], bytes("6b65726265726f737b9b5b2b93132b93"));
    }

    /// RFC 3962, appendix B.
    #[test]
    fn ciphertext_is_stolen_as_in_the_rfc() {
        let aes = Aes::new(b"chicken teriyaki");
        let text = b"I would like the General Gau's Chicken, please, and wonton soup.";
        for expected in [
            "c6353568f2bf8cb4d8a580362da7ff7f97",
            "fc00783e0efdb2c1d445d4c8eff7ed2297687268d6ecccc0c07b25e25ecfe5",
            "39312523a78662d5be7fcbcc98ebf5a897687268d6ecccc0c07b25e25ecfe584",
            "97687268d6ecccc0c07b25e25ecfe584b3fffd940c16a18c1b5549d2f838029e39312523a78662d5be7fcbcc98ebf5",
            "97687268d6ecccc0c07b25e25ecfe5849dad8bbb96c4cdc03bc103e1a194bbd839312523a78662d5be7fcbcc98ebf5a8",
        ] {
            let expected = bytes(expected);
            let plain = &text[..expected.len()];
            let mut changed = plain.to_vec();
            aes.encrypt(&mut changed);
            assert_eq!(changed, expected);
            aes.decrypt(&mut changed);
            assert_eq!(changed, plain);
        }
    }

    /// RFC 8009, appendix A.
    #[test]
    fn texts_are_encrypted_and_signed_as_in_the_rfc() {
        let short = ("3705d96080c17728a0e800eab6e0d23c", EncryptionType::Aes128Sha256);
        let long = ("6d404d37faf79f9df0d33568d320669800eb4836472ea8a026d16b7182460c52", EncryptionType::Aes256Sha384);
        for ((key, encryption_type), confounder, length, expected) in [
            (
                short,
                "7e5895eaf2672435bad817f545a37148",
                0,
                "ef85fb890bb8472f4dab20394dca781dad877eda39d50c870c0d5a0a8e48c718",
            ),
            (
                short,
                "a7a4e29a4728ce10664fb64e49ad3fac",
                21,
                "720f73b18d9859cd6ccb4346115cd336c70f58edc0c4437c5573544c31c813bce1e6d072c186b39a413c2f92ca9b8334a287ffcbfc",
            ),
            (
                long,
                "f764e9fa15c276478b2c7d0c4e5f58e4",
                0,
                "41f53fa5bfe7026d91faf9be959195a058707273a96a40f0a01960621ac612748b9bbfbe7eb4ce3c",
            ),
            (
                long,
                "763e65367e864f02f55153c7e3b58af1",
                21,
                "40013e2df58e8751957d2878bcd2d6fe101ccfd556cb1eae79db3c3ee86429f2b2a602ac86fef6ecb647d6295fae077a1feb517508d2c16b4192e01f62",
            ),
        ] {
            let key = EncryptionKey::new(encryption_type, &bytes(key)).unwrap();
            let plain: Vec<u8> = (0..length).collect();
            let encrypted = key.encrypt(KeyUsage(2), bytes(confounder).try_into().unwrap(), &plain);
            assert_eq!(encrypted, bytes(expected));
            assert_eq!(key.decrypt(KeyUsage(2), &encrypted), Some(plain));
            assert_eq!(key.decrypt(KeyUsage(3), &encrypted), None);
            assert_eq!(key.decrypt(KeyUsage(2), &encrypted[..encrypted.len() - 1]), None);
        }
    }

    #[test]
    fn debug_output_has_no_key() {
        let key = EncryptionKey::new(EncryptionType::Aes128Sha1, b"chicken teriyaki").unwrap();
        assert_eq!(format!("{key:?}"), "EncryptionKey(aes128-cts-hmac-sha1-96)");
    }
}
