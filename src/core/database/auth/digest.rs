//! The ACL scheme `digest`: an id is `user:base64(hash(user:password))` (semantics.md 3).

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use sha1::Digest;

use crate::config::DigestAlgorithm;

/// The id for `credentials`, which are `user:password`. The user ends at the first colon.
pub(super) fn identity(algorithm: DigestAlgorithm, credentials: &[u8]) -> String {
    let text = String::from_utf8_lossy(credentials);
    let hash = match algorithm {
        DigestAlgorithm::Sha1 => hash::<sha1::Sha1>(&text),
        DigestAlgorithm::Sha224 => hash::<sha2::Sha224>(&text),
        DigestAlgorithm::Sha256 => hash::<sha2::Sha256>(&text),
        DigestAlgorithm::Sha384 => hash::<sha2::Sha384>(&text),
        DigestAlgorithm::Sha512 => hash::<sha2::Sha512>(&text),
        DigestAlgorithm::Sha512To224 => hash::<sha2::Sha512_224>(&text),
        DigestAlgorithm::Sha512To256 => hash::<sha2::Sha512_256>(&text),
        DigestAlgorithm::Sha3To224 => hash::<sha3::Sha3_224>(&text),
        DigestAlgorithm::Sha3To256 => hash::<sha3::Sha3_256>(&text),
        DigestAlgorithm::Sha3To384 => hash::<sha3::Sha3_384>(&text),
        DigestAlgorithm::Sha3To512 => hash::<sha3::Sha3_512>(&text),
        DigestAlgorithm::Md5 => hash::<md5::Md5>(&text),
    };
    let user = user_of(&text);
    format!("{user}:{hash}")
}

/// The user name in an id or in credentials: everything before the first colon.
pub(super) fn user_of(text: &str) -> &str {
    text.split(':').next().unwrap_or_default()
}

fn hash<H: Digest>(text: &str) -> String {
    BASE64_STANDARD.encode(H::digest(text.as_bytes()))
}

/// Whether an ACL may contain this id: two parts, separated by a colon. As in Java's `split`, trailing empty parts are ignored.
pub(super) fn is_valid(id: &str) -> bool {
    id.trim_end_matches(':').split(':').count() == 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_split_as_in_java() {
        for good in ["a:b", ":x", "a:b:", "a:b::"] {
            assert!(is_valid(good), "{good}");
        }
        for bad in ["a", "a:", "a:b:c", "", ":", "::"] {
            assert!(!is_valid(bad), "{bad}");
        }
    }

    #[test]
    fn hashes_are_those_of_apache() {
        let is =
            |algorithm, expected: &str| assert_eq!(identity(algorithm, b"super:superpw"), format!("super:{expected}"));
        is(DigestAlgorithm::Sha1, "g9oN2HttPfn8MMWJZ2r45Np/LIA=");
        is(DigestAlgorithm::Sha224, "olcfq+pz3oJB5686mFTnGe0/79Sp4jbtrztVPw==");
        is(DigestAlgorithm::Sha256, "NhrDsglBUaCwNy464nxjg/Ig/dwhOCotNQxX54rqg50=");
        is(DigestAlgorithm::Sha384, "Kf/+YZDlbElZSIiZqLwDLec30cN1UETUkqUtVzhGcQCOJuWuhUyFgS6iaJgo2osV");
        is(
            DigestAlgorithm::Sha512,
            "qT5NrG28chvcJYXI29lh1kO1uJ+x80PJNDkNatWXAlOd05fYNovtcDcx38J39plrBq+SphmV85uUmCQJ5mD44A==",
        );
        is(DigestAlgorithm::Sha512To224, "Soytz+XX4QMS5R9Ngci+BVTMUWKI37wIcSmRjA==");
        is(DigestAlgorithm::Sha512To256, "KS7ODoASf5glW5W0FRTgrh8LBUPEkyKYOFFB7OtI8w0=");
        is(DigestAlgorithm::Sha3To224, "EJX8B0EKGuC9ob/42g4kJa0Q04TXgDqEvueItg==");
        is(DigestAlgorithm::Sha3To256, "117BL3KyNV5kovGnTp8ImwxChUa/KI/d3zMMRwRKKzI=");
        is(DigestAlgorithm::Sha3To384, "niJhBd22P963WYIzt8F+U/zcvnMmDPkMMtwxb/ExSENkBLTFlNGOR4Qzrb9livOa");
        is(
            DigestAlgorithm::Sha3To512,
            "1JbKS3eyDpNraVZGXzXt8hgfspH4Asq0BVRJxJDYk9qtT+mbJqo/LEUVW3HuE/F43IkqCCikyOSzlTv9lRFAzw==",
        );
        is(DigestAlgorithm::Md5, "Rl9hUgQoaOqJhhKxoihhhQ==");
    }
}
