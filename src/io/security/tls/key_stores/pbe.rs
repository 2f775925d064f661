//! Password-based encryption and integrity: PBES1, PBES2 and PBMAC1 (RFC 8018), and the schemes of PKCS#12 (RFC 7292).
//!
//! Parsing comes apart from decrypting, so that a file which demands too much work is refused before the work is done.

use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit};
use hmac::{Hmac, Mac};
use md5::Md5;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use sha1::{Digest, Sha1};
use zeroize::Zeroizing;

use super::ber::{BerReader, INTEGER, OCTET_STRING, SEQUENCE};
use super::password::utf16_bytes;
use super::{SecretBytes, StoreRefusal};

/// The iterations of one key derivation. Java's limit is half of this.
const ITERATIONS_MAX: u64 = 10_000_000;
/// scrypt's N × r × p. It takes 128 bytes for each, 256 MiB in all. OpenSSL's limit is 32 MiB.
const SCRYPT_BLOCKS_MAX: u64 = 1 << 21;

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBMAC1: &str = "1.2.840.113549.1.5.14";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const SCRYPT: &str = "1.3.6.1.4.1.11591.4.11";

/// How many iterations the key derivations of one file may take together.
pub(super) struct IterationBudget {
    limit: u64,
    spent: u64,
}

impl IterationBudget {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, spent: 0 }
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.spent > self.limit
    }

    fn spend(&mut self, iterations: u64) -> Result<u32, StoreRefusal> {
        if !(1..=ITERATIONS_MAX).contains(&iterations) {
            return Err(format!("its iteration count is {iterations}, and zkd allows 1 to {ITERATIONS_MAX}").into());
        }
        self.spent += iterations;
        if self.is_exceeded() {
            return Err(format!("the file's iteration counts add up to more than the limit of {}", self.limit).into());
        }
        Ok(iterations as u32)
    }
}

#[derive(Clone, Copy)]
enum PbeHash {
    Sha1,
    Sha224,
    Sha256,
    Sha384,
    Sha512,
    Sha512_224,
    Sha512_256,
}

/// Each hash with its own identifier, and with that of its HMAC.
const HASHES: [(PbeHash, &str, &str); 7] = [
    (PbeHash::Sha1, "1.3.14.3.2.26", "1.2.840.113549.2.7"),
    (PbeHash::Sha224, "2.16.840.1.101.3.4.2.4", "1.2.840.113549.2.8"),
    (PbeHash::Sha256, "2.16.840.1.101.3.4.2.1", "1.2.840.113549.2.9"),
    (PbeHash::Sha384, "2.16.840.1.101.3.4.2.2", "1.2.840.113549.2.10"),
    (PbeHash::Sha512, "2.16.840.1.101.3.4.2.3", "1.2.840.113549.2.11"),
    (PbeHash::Sha512_224, "2.16.840.1.101.3.4.2.5", "1.2.840.113549.2.12"),
    (PbeHash::Sha512_256, "2.16.840.1.101.3.4.2.6", "1.2.840.113549.2.13"),
];

/// Calls a function with the type of a hash as its type argument.
macro_rules! with_hash {
    ($hash:expr, $function:ident($($argument:expr),*)) => {
        match $hash {
            PbeHash::Sha1 => $function::<Sha1>($($argument),*),
            PbeHash::Sha224 => $function::<sha2::Sha224>($($argument),*),
            PbeHash::Sha256 => $function::<sha2::Sha256>($($argument),*),
            PbeHash::Sha384 => $function::<sha2::Sha384>($($argument),*),
            PbeHash::Sha512 => $function::<sha2::Sha512>($($argument),*),
            PbeHash::Sha512_224 => $function::<sha2::Sha512_224>($($argument),*),
            PbeHash::Sha512_256 => $function::<sha2::Sha512_256>($($argument),*),
        }
    };
}

impl PbeHash {
    fn named(oid: &str) -> Result<Self, StoreRefusal> {
        let found = HASHES.iter().find(|(_, own, hmac)| oid == *own || oid == *hmac);
        found.map(|(hash, ..)| *hash).ok_or_else(|| unsupported("hash", oid))
    }
}

fn unsupported(kind: &str, oid: &str) -> StoreRefusal {
    format!("its {kind} algorithm {oid} is not supported; export it again with AES and SHA-256").into()
}

/// How a key is derived from the password.
struct KeyDerivation {
    function: DerivationFunction,
    salt: SecretBytes,
    iterations: u32,
}

#[derive(Clone, Copy)]
enum DerivationFunction {
    Pkcs12(PbeHash),
    Pbkdf1Md5,
    Pbkdf1Sha1,
    Pbkdf2(PbeHash),
    Scrypt(scrypt::Params),
}

impl KeyDerivation {
    /// Reads a salt and an iteration count. A MAC's count is optional.
    fn salted(
        function: DerivationFunction,
        input: &mut BerReader<'_>,
        budget: &mut IterationBudget,
    ) -> Result<Self, StoreRefusal> {
        let salt = input.string(OCTET_STRING)?;
        let iterations = budget.spend(if input.is_empty() { 1 } else { input.number()? })?;
        Ok(Self { function, salt, iterations })
    }

    /// Reads the key derivation of PBES2 or PBMAC1, and the key's length if it is stated.
    fn named(input: &mut BerReader<'_>, budget: &mut IterationBudget) -> Result<(Self, Option<u64>), StoreRefusal> {
        let (oid, mut parameters) = input.algorithm()?;
        match oid.as_str() {
            PBKDF2 => {
                let mut input = parameters.enter(SEQUENCE)?;
                let mut derivation = Self::salted(DerivationFunction::Pbkdf2(PbeHash::Sha1), &mut input, budget)?;
                let key_bytes = input.next_is(INTEGER).then(|| input.number()).transpose()?;
                if !input.is_empty() {
                    derivation.function = DerivationFunction::Pbkdf2(PbeHash::named(&input.algorithm()?.0)?);
                }
                Ok((derivation, key_bytes))
            }
            SCRYPT => {
                let mut input = parameters.enter(SEQUENCE)?;
                let (salt, n, r, p) = (input.string(OCTET_STRING)?, input.number()?, input.number()?, input.number()?);
                let blocks = n.saturating_mul(r).saturating_mul(p);
                let invalid = || {
                    format!(
                        "its scrypt parameters N={n}, r={r}, p={p} are invalid, or their product is above the limit of {SCRYPT_BLOCKS_MAX}"
                    )
                };
                if !n.is_power_of_two() || !(1..=SCRYPT_BLOCKS_MAX).contains(&blocks) {
                    return Err(invalid().into());
                }
                let parameters = scrypt::Params::new(n.ilog2() as u8, r as u32, p as u32).map_err(|_| invalid())?;
                // A block takes about as long as four iterations of PBKDF2.
                let iterations = budget.spend(4 * blocks)?;
                Ok((Self { function: DerivationFunction::Scrypt(parameters), salt, iterations }, None))
            }
            _ => Err(unsupported("key derivation", &oid)),
        }
    }

    /// The bytes that programs make of a password for this function.
    fn encodings(&self, password: &str) -> Vec<SecretBytes> {
        if !matches!(self.function, DerivationFunction::Pkcs12(_)) {
            return vec![Zeroizing::new(password.as_bytes().to_vec())];
        }
        let mut encodings = vec![utf16_bytes(password.encode_utf16().chain([0]))];
        if password.is_empty() {
            // Java and OpenSSL also try it without the terminator.
            encodings.push(SecretBytes::default());
        } else if !password.is_ascii() {
            // OpenSSL before 1.1 took each byte for a character.
            encodings.push(utf16_bytes(password.bytes().map(u16::from).chain([0])));
        }
        encodings
    }

    /// `purpose` applies only to the function of PKCS#12. PBKDF1 gives at most 16 bytes.
    fn derive(&self, password: &[u8], purpose: Pkcs12KeyType, length: usize) -> Option<SecretBytes> {
        use pbkdf2::pbkdf2_hmac;
        let (salt, iterations) = (self.salt.as_slice(), self.iterations);
        let mut key = Zeroizing::new(vec![0; length]);
        match self.function {
            DerivationFunction::Pkcs12(hash) => {
                *key = with_hash!(hash, derive_key(password, salt, purpose, iterations.cast_signed(), length)).ok()?;
            }
            DerivationFunction::Pbkdf1Md5 => {
                key.copy_from_slice(pbkdf1::<Md5>(password, salt, iterations).get(..length)?)
            }
            DerivationFunction::Pbkdf1Sha1 => {
                key.copy_from_slice(pbkdf1::<Sha1>(password, salt, iterations).get(..length)?)
            }
            DerivationFunction::Pbkdf2(hash) => with_hash!(hash, pbkdf2_hmac(password, salt, iterations, &mut key)),
            DerivationFunction::Scrypt(parameters) => scrypt::scrypt(password, salt, &parameters, &mut key).ok()?,
        }
        Some(key)
    }
}

fn pbkdf1<D: Digest>(password: &[u8], salt: &[u8], iterations: u32) -> SecretBytes {
    let mut hash = Zeroizing::new(D::new().chain_update(password).chain_update(salt).finalize().to_vec());
    for _ in 1..iterations {
        let next = D::digest(hash.as_slice());
        hash.copy_from_slice(&next);
    }
    hash
}

#[derive(Clone, Copy)]
enum PbeCipher {
    Aes,
    AesGcm,
    Des,
    TripleDes,
    Rc2,
    Rc4,
}

/// Something that is encrypted with a password.
pub(super) struct PasswordEncrypted {
    derivation: KeyDerivation,
    cipher: PbeCipher,
    key_bytes: usize,
    /// `None` if it is derived from the password too.
    iv: Option<SecretBytes>,
    data: SecretBytes,
}

impl PasswordEncrypted {
    /// Reads an algorithm, and then the encrypted bytes, which have the tag `data_tag`.
    pub(super) fn parse(
        mut input: BerReader<'_>,
        data_tag: u8,
        budget: &mut IterationBudget,
    ) -> Result<Self, StoreRefusal> {
        use DerivationFunction::{Pbkdf1Md5, Pbkdf1Sha1};
        const PKCS12: DerivationFunction = DerivationFunction::Pkcs12(PbeHash::Sha1);
        let (oid, mut parameters) = input.algorithm()?;
        let data = input.string(data_tag)?;
        let (function, cipher, key_bytes) = match oid.as_str() {
            PBES2 => return Self::parse_pbes2(parameters.enter(SEQUENCE)?, data, budget),
            "1.2.840.113549.1.5.3" => (Pbkdf1Md5, PbeCipher::Des, 8),
            "1.2.840.113549.1.5.6" => (Pbkdf1Md5, PbeCipher::Rc2, 8),
            "1.2.840.113549.1.5.10" => (Pbkdf1Sha1, PbeCipher::Des, 8),
            "1.2.840.113549.1.5.11" => (Pbkdf1Sha1, PbeCipher::Rc2, 8),
            "1.2.840.113549.1.12.1.1" => (PKCS12, PbeCipher::Rc4, 16),
            "1.2.840.113549.1.12.1.2" => (PKCS12, PbeCipher::Rc4, 5),
            "1.2.840.113549.1.12.1.3" => (PKCS12, PbeCipher::TripleDes, 24),
            "1.2.840.113549.1.12.1.4" => (PKCS12, PbeCipher::TripleDes, 16),
            "1.2.840.113549.1.12.1.5" => (PKCS12, PbeCipher::Rc2, 16),
            "1.2.840.113549.1.12.1.6" => (PKCS12, PbeCipher::Rc2, 5),
            _ => return Err(unsupported("encryption", &oid)),
        };
        let derivation = KeyDerivation::salted(function, &mut parameters.enter(SEQUENCE)?, budget)?;
        Ok(Self { derivation, cipher, key_bytes, iv: None, data })
    }

    fn parse_pbes2(
        mut input: BerReader<'_>,
        data: SecretBytes,
        budget: &mut IterationBudget,
    ) -> Result<Self, StoreRefusal> {
        let (derivation, _) = KeyDerivation::named(&mut input, budget)?;
        let (oid, mut parameters) = input.algorithm()?;
        let (cipher, key_bytes) = match oid.as_str() {
            "2.16.840.1.101.3.4.1.2" => (PbeCipher::Aes, 16),
            "2.16.840.1.101.3.4.1.22" => (PbeCipher::Aes, 24),
            "2.16.840.1.101.3.4.1.42" => (PbeCipher::Aes, 32),
            "2.16.840.1.101.3.4.1.6" => (PbeCipher::AesGcm, 16),
            "2.16.840.1.101.3.4.1.46" => (PbeCipher::AesGcm, 32),
            "1.2.840.113549.3.7" => (PbeCipher::TripleDes, 24),
            "1.3.14.3.2.7" => (PbeCipher::Des, 8),
            _ => return Err(unsupported("encryption", &oid)),
        };
        if parameters.next_is(SEQUENCE) {
            // GCM's parameters begin with the nonce.
            parameters = parameters.enter(SEQUENCE)?;
        }
        Ok(Self { derivation, cipher, key_bytes, iv: Some(parameters.string(OCTET_STRING)?), data })
    }

    /// `None` if the password is wrong or the bytes are damaged. Whatever a store encrypts is one sequence, which shows a
    /// wrong password where the padding does not.
    pub(super) fn decrypt(&self, password: &str) -> Option<SecretBytes> {
        let is_sequence = |plain: &SecretBytes| {
            let mut input = BerReader(plain);
            let Ok(mut inner) = input.enter(SEQUENCE) else { return false };
            input.is_empty() && (inner.is_empty() || inner.any().is_ok())
        };
        self.derivation.encodings(password).iter().filter_map(|password| self.decrypt_with(password)).find(is_sequence)
    }

    fn decrypt_with(&self, password: &[u8]) -> Option<SecretBytes> {
        let derive = |purpose, length| self.derivation.derive(password, purpose, length);
        let (key, iv) = match (&self.iv, self.derivation.function) {
            (Some(iv), _) => (derive(Pkcs12KeyType::EncryptionKey, self.key_bytes)?, iv.clone()),
            (None, DerivationFunction::Pkcs12(_)) => {
                (derive(Pkcs12KeyType::EncryptionKey, self.key_bytes)?, derive(Pkcs12KeyType::Iv, 8)?)
            }
            (None, _) => {
                let mut key = derive(Pkcs12KeyType::EncryptionKey, 16)?;
                let iv = Zeroizing::new(key.split_off(8));
                (key, iv)
            }
        };
        let mut data = self.data.clone();
        let length = match (self.cipher, key.len()) {
            (PbeCipher::Aes, 16) => decrypt_cbc::<aes::Aes128>(&key, &iv, &mut data),
            (PbeCipher::Aes, 24) => decrypt_cbc::<aes::Aes192>(&key, &iv, &mut data),
            (PbeCipher::Aes, _) => decrypt_cbc::<aes::Aes256>(&key, &iv, &mut data),
            (PbeCipher::AesGcm, _) => decrypt_gcm(&key, &iv, &mut data),
            (PbeCipher::Des, _) => decrypt_cbc::<des::Des>(&key, &iv, &mut data),
            (PbeCipher::TripleDes, 16) => decrypt_cbc::<des::TdesEde2>(&key, &iv, &mut data),
            (PbeCipher::TripleDes, _) => decrypt_cbc::<des::TdesEde3>(&key, &iv, &mut data),
            (PbeCipher::Rc2, _) => decrypt_cbc::<rc2::Rc2>(&key, &iv, &mut data),
            (PbeCipher::Rc4, _) => Some(decrypt_rc4(&key, &mut data)),
        }?;
        data.truncate(length);
        Some(data)
    }
}

/// Decrypts in place, and returns the length of the result. So do the next two functions.
fn decrypt_cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], iv: &[u8], data: &mut [u8]) -> Option<usize> {
    Some(cbc::Decryptor::<C>::new_from_slices(key, iv).ok()?.decrypt_padded::<Pkcs7>(data).ok()?.len())
}

fn decrypt_gcm(key: &[u8], nonce: &[u8], data: &mut [u8]) -> Option<usize> {
    let key = LessSafeKey::new(UnboundKey::new(if key.len() == 16 { &AES_128_GCM } else { &AES_256_GCM }, key).ok()?);
    Some(key.open_in_place(Nonce::try_assume_unique_for_key(nonce).ok()?, Aad::empty(), data).ok()?.len())
}

fn decrypt_rc4(key: &[u8], data: &mut [u8]) -> usize {
    let mut state = Zeroizing::new(std::array::from_fn::<u8, 256, _>(|at| at as u8));
    let mut j = 0;
    for (i, byte) in (0..256).zip(key.iter().cycle()) {
        j = (j + usize::from(state[i]) + usize::from(*byte)) % 256;
        state.swap(i, j);
    }
    j = 0;
    for (i, byte) in (0..256).cycle().skip(1).zip(data.iter_mut()) {
        j = (j + usize::from(state[i])) % 256;
        state.swap(i, j);
        *byte ^= state[usize::from(state[i].wrapping_add(state[j]))];
    }
    data.len()
}

/// The `MacData` of a PKCS#12 file.
pub(super) struct PasswordMac {
    derivation: KeyDerivation,
    hash: PbeHash,
    key_bytes: usize,
    expected: SecretBytes,
}

impl PasswordMac {
    pub(super) fn parse(mut input: BerReader<'_>, budget: &mut IterationBudget) -> Result<Self, StoreRefusal> {
        let mut digest = input.enter(SEQUENCE)?;
        let (oid, mut parameters) = digest.algorithm()?;
        let expected = digest.string(OCTET_STRING)?;
        if oid != PBMAC1 {
            let hash = PbeHash::named(&oid)?;
            let derivation = KeyDerivation::salted(DerivationFunction::Pkcs12(hash), &mut input, budget)?;
            return Ok(Self { derivation, hash, key_bytes: with_hash!(hash, hash_bytes()), expected });
        }
        let mut parameters = parameters.enter(SEQUENCE)?;
        let (derivation, key_bytes) = KeyDerivation::named(&mut parameters, budget)?;
        let hash = PbeHash::named(&parameters.algorithm()?.0)?;
        // RFC 9579 requires the length. With a very short key, wrong passwords would pass.
        let key_bytes = key_bytes.filter(|bytes| (20..=64).contains(bytes));
        let key_bytes = key_bytes.ok_or_else(|| "the key of its MAC does not have 20 to 64 bytes".to_owned())?;
        Ok(Self { derivation, hash, key_bytes: key_bytes as usize, expected })
    }

    pub(super) fn is_of(&self, data: &[u8], password: &str) -> bool {
        self.derivation.encodings(password).iter().any(|password| {
            let key = self.derivation.derive(password, Pkcs12KeyType::Mac, self.key_bytes);
            key.is_some_and(|key| with_hash!(self.hash, is_hmac(&key, data, &self.expected)))
        })
    }
}

fn hash_bytes<D: Digest>() -> usize {
    <D as Digest>::output_size()
}

fn is_hmac<D: hmac::EagerHash>(key: &[u8], data: &[u8], expected: &[u8]) -> bool {
    Hmac::<D>::new_from_slice(key).is_ok_and(|mac| mac.chain_update(data).verify_slice(expected).is_ok())
}
