//! Key exchange on the curve P-521, which rustls supports only for signatures. Apache's servers use TLS 1.2 between them, where a
//! server presents a P-521 certificate only if the other side also offers this curve for the key exchange.

use aws_lc_rs::agreement::{ECDH_P521, EphemeralPrivateKey, PublicKey, UnparsedPublicKey, agree_ephemeral};
use aws_lc_rs::rand::SystemRandom;
use rustls::crypto::{ActiveKeyExchange, GetRandomFailed, SharedSecret, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// The first byte of an uncompressed point. TLS has no other kind.
const UNCOMPRESSED: u8 = 4;

/// The curve, as a group for rustls.
#[derive(Debug)]
pub(super) struct P521;

struct Exchange {
    own: EphemeralPrivateKey,
    public: PublicKey,
}

impl SupportedKxGroup for P521 {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let own = EphemeralPrivateKey::generate(&ECDH_P521, &SystemRandom::new()).map_err(|_| GetRandomFailed)?;
        let public = own.compute_public_key().map_err(|_| GetRandomFailed)?;
        Ok(Box::new(Exchange { own, public }))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        let misbehaved = || Error::from(PeerMisbehaved::InvalidKeyShare);
        if peer.first() != Some(&UNCOMPRESSED) {
            return Err(misbehaved());
        }
        let peer = UnparsedPublicKey::new(&ECDH_P521, peer);
        agree_ephemeral(self.own, peer, misbehaved(), |secret| Ok(SharedSecret::from(secret)))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp521r1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_get_the_same_secret() {
        let (one, other) = (P521.start().unwrap(), P521.start().unwrap());
        let (public_one, public_other) = (one.pub_key().to_vec(), other.pub_key().to_vec());
        let secret = one.complete(&public_other).unwrap();
        assert_eq!(secret.secret_bytes(), other.complete(&public_one).unwrap().secret_bytes());
        for bad in [&b""[..], b"\x04", &public_one[1..]] {
            assert!(P521.start().unwrap().complete(bad).is_err(), "{bad:?}");
        }
    }
}
