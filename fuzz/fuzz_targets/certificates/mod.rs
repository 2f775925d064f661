//! What the targets for certificates, OCSP responses and revocation lists share. scripts/lib/fuzz-seeds-certificates writes inputs.

use std::sync::LazyLock;

use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::{AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm};

/// 2100-01-01. The seeds are valid for a hundred years.
pub const NOW_S: u32 = 4_102_444_800;
const SEPARATOR: &[u8] = b"\n--\n";

/// zkd's algorithms, except that a signature is valid unless its last byte is 0. A fuzzer cannot sign what it has changed, and
/// would never reach the code behind a real check.
pub static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let real = aws_lc_rs::default_provider().signature_verification_algorithms.all;
    let all = real.iter().map(|real| &*Box::leak(Box::new(Credulous(*real))) as &dyn SignatureVerificationAlgorithm);
    WebPkiSupportedAlgorithms { all: all.collect::<Vec<_>>().leak(), mapping: &[] }
});

#[derive(Debug)]
struct Credulous(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for Credulous {
    fn verify_signature(&self, _key: &[u8], _message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        signature.last().filter(|last| **last != 0).map(drop).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// The files that an input consists of.
pub fn parts(mut input: &[u8]) -> Vec<&[u8]> {
    let mut parts = Vec::new();
    while let Some(at) = input.windows(SEPARATOR.len()).position(|window| window == SEPARATOR) {
        parts.push(&input[..at]);
        input = &input[at + SEPARATOR.len()..];
    }
    parts.push(input);
    parts
}
