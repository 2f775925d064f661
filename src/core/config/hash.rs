//! The hash algorithm for ids of the scheme `digest`: `zookeeper.DigestAuthenticationProvider.digestAlg`.

use super::values::{ValueResult, ValueText, choice};

/// A hash algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DigestAlgorithm {
    /// SHA1, the default.
    #[default]
    Sha1,
    /// SHA-224.
    Sha224,
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
    /// SHA-512/224.
    Sha512To224,
    /// SHA-512/256.
    Sha512To256,
    /// SHA3-224.
    Sha3To224,
    /// SHA3-256.
    Sha3To256,
    /// SHA3-384.
    Sha3To384,
    /// SHA3-512.
    Sha3To512,
    /// MD5.
    Md5,
}

const NAMES: &[(&str, DigestAlgorithm)] = &[
    ("SHA1", DigestAlgorithm::Sha1),
    ("SHA-1", DigestAlgorithm::Sha1),
    ("SHA", DigestAlgorithm::Sha1),
    ("SHA-224", DigestAlgorithm::Sha224),
    ("SHA-256", DigestAlgorithm::Sha256),
    ("SHA-384", DigestAlgorithm::Sha384),
    ("SHA-512", DigestAlgorithm::Sha512),
    ("SHA-512/224", DigestAlgorithm::Sha512To224),
    ("SHA-512/256", DigestAlgorithm::Sha512To256),
    ("SHA3-224", DigestAlgorithm::Sha3To224),
    ("SHA3-256", DigestAlgorithm::Sha3To256),
    ("SHA3-384", DigestAlgorithm::Sha3To384),
    ("SHA3-512", DigestAlgorithm::Sha3To512),
    ("MD5", DigestAlgorithm::Md5),
];

impl DigestAlgorithm {
    /// The length of a hash.
    pub(super) const fn hash_bytes(self) -> usize {
        match self {
            Self::Md5 => 16,
            Self::Sha1 => 20,
            Self::Sha224 | Self::Sha512To224 | Self::Sha3To224 => 28,
            Self::Sha256 | Self::Sha512To256 | Self::Sha3To256 => 32,
            Self::Sha384 | Self::Sha3To384 => 48,
            Self::Sha512 | Self::Sha3To512 => 64,
        }
    }
}

pub(super) fn algorithm(value: &mut ValueText<'_>) -> ValueResult<DigestAlgorithm> {
    choice(value, NAMES)
}
