//! The owner of a znode, which a single number encodes on disk (semantics.md 1.2).

use crate::wire::ids::SessionId;

/// The kind of a znode, as encoded in its stored owner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZnodeOwner {
    /// A persistent znode: it stays until it is deleted.
    Nobody,
    /// An ephemeral znode: it is deleted when this session ends.
    Session(SessionId),
    /// A container: the server deletes it when its last child is gone.
    Container,
    /// A znode with a time to live: the server deletes it after this many ms without a change.
    Ttl(i64),
}

/// Which stored owners encode a time to live, and not a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TtlEncoding {
    /// None.
    #[default]
    None,
    /// The owners with the top byte 0xff: `zookeeper.extendedTypesEnabled` (semantics.md 1.2).
    TopByte,
    /// All negative owners except that of a container, as 3.5.3 has stored them: `zookeeper.emulate353TTLNodes` is set,
    /// too (storage.md 2.3). The sessions of a server with a myid above 127 look the same.
    TopBit,
}

const CONTAINER: i64 = i64::MIN;
const TTL_MARK: i64 = 0xff << 56;
/// The longest time to live in ms: 40 bits.
pub const TTL_MAX_MS: i64 = (1 << 40) - 1;

impl ZnodeOwner {
    /// Decodes a stored owner. A TTL that `encoding` does not cover is treated as a session. The time to live is in the lower
    /// 40 bits; as in Apache, that also applies to owners that 3.5.3 has stored.
    #[must_use]
    pub const fn from_stored(owner: i64, encoding: TtlEncoding) -> Self {
        let is_ttl = match encoding {
            TtlEncoding::None => false,
            TtlEncoding::TopByte => owner & (0xffff << 40 | TTL_MARK) == TTL_MARK,
            TtlEncoding::TopBit => owner < 0,
        };
        match owner {
            0 => Self::Nobody,
            CONTAINER => Self::Container,
            _ if is_ttl => Self::Ttl(owner & TTL_MAX_MS),
            _ => Self::Session(SessionId(owner)),
        }
    }

    /// Whether a server with other settings may have stored this owner for a time to live.
    #[must_use]
    pub const fn may_be_ttl(owner: i64) -> bool {
        let mark = owner & !TTL_MAX_MS;
        mark == TTL_MARK || mark == CONTAINER
    }

    /// Encodes the owner for storage.
    #[must_use]
    pub const fn to_stored(self) -> i64 {
        match self {
            Self::Nobody => 0,
            Self::Session(session) => session.0,
            Self::Container => CONTAINER,
            Self::Ttl(ttl_ms) => TTL_MARK | ttl_ms,
        }
    }

    /// The `ephemeralOwner` that clients see: 0 for containers and znodes with a TTL.
    #[must_use]
    pub const fn visible(self) -> i64 {
        match self {
            Self::Session(session) => session.0,
            Self::Nobody | Self::Container | Self::Ttl(_) => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_owner_round_trips() {
        for owner in [
            ZnodeOwner::Nobody,
            ZnodeOwner::Session(SessionId(1 << 56)),
            ZnodeOwner::Container,
            ZnodeOwner::Ttl(TTL_MAX_MS),
        ] {
            assert_eq!(ZnodeOwner::from_stored(owner.to_stored(), TtlEncoding::TopByte), owner);
            assert_eq!(ZnodeOwner::from_stored(owner.to_stored(), TtlEncoding::TopBit), owner);
        }
        let ttl = ZnodeOwner::Ttl(5).to_stored();
        assert_eq!(ZnodeOwner::from_stored(ttl, TtlEncoding::None), ZnodeOwner::Session(SessionId(ttl)));
    }

    #[test]
    fn sessions_of_large_ids_are_not_taken_for_ttls() {
        assert!(ZnodeOwner::may_be_ttl(ZnodeOwner::Ttl(5).to_stored()) && ZnodeOwner::may_be_ttl(i64::MIN | 5));
        let started_at = 0x01a0_0000_0000 << 16 >> 8;
        assert!([1, 128, 255].into_iter().all(|id: i64| !ZnodeOwner::may_be_ttl(id << 56 | started_at)));
    }

    #[test]
    fn ttls_of_3_5_3_are_decoded_if_the_setting_says_so() {
        for (stored, ttl_ms) in
            [(i64::MIN | 5, 5), (i64::MIN | 1 << 59, 0), (i64::MIN | 1 << 40 | 7, 7), (-1, TTL_MAX_MS)]
        {
            assert_eq!(ZnodeOwner::from_stored(stored, TtlEncoding::TopBit), ZnodeOwner::Ttl(ttl_ms));
            assert_eq!(ZnodeOwner::from_stored(stored, TtlEncoding::TopByte), ZnodeOwner::Session(SessionId(stored)));
        }
    }
}
