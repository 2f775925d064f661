//! ACL records. A list is validated once and kept as encoded bytes. It is decoded only when its entries are needed.

use std::borrow::Cow;
use std::ops::BitOr;

use bytes::BufMut;

use crate::wire::jute::{JuteWrite, Parsed, int, text, ustring, vector};

/// Permission bits (client-protocol.md 1). Unknown bits are preserved.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct Perms(pub i32);

impl Perms {
    /// Read data and list children.
    pub const READ: Perms = Perms(1);
    /// Change data.
    pub const WRITE: Perms = Perms(2);
    /// Create children.
    pub const CREATE: Perms = Perms(4);
    /// Delete children.
    pub const DELETE: Perms = Perms(8);
    /// Change the ACL.
    pub const ADMIN: Perms = Perms(16);
    /// All permissions.
    pub const ALL: Perms = Perms(31);

    /// The letter of each permission, in the order in which Apache prints them.
    pub const LETTERS: [(Perms, char); 5] =
        [(Perms::CREATE, 'c'), (Perms::DELETE, 'd'), (Perms::READ, 'r'), (Perms::WRITE, 'w'), (Perms::ADMIN, 'a')];

    /// The permissions as letters, for example `cdrwa`. Unknown bits have none.
    pub fn letters(self) -> impl Iterator<Item = char> {
        Self::LETTERS.into_iter().filter(move |(perm, _)| self.intersects(*perm)).map(|(_, letter)| letter)
    }

    /// Whether both have a permission in common.
    #[must_use]
    pub const fn intersects(self, other: Perms) -> bool {
        self.0 & other.0 != 0
    }
}

impl BitOr for Perms {
    type Output = Perms;

    fn bitor(self, other: Perms) -> Perms {
        Perms(self.0 | other.0)
    }
}

/// An entry of an ACL. Clients may send null as scheme or id; `pipeline` refuses such entries.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Acl<'a> {
    /// The permissions that it grants.
    pub perms: Perms,
    /// The authentication scheme, which defines the form of the id: `world`, `digest`, `ip`, ….
    pub scheme: Option<Cow<'a, str>>,
    /// The user or users who get the permissions.
    pub id: Option<Cow<'a, str>>,
}

impl<'a> Acl<'a> {
    /// Decodes one entry.
    ///
    /// # Errors
    /// Those of its fields.
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, perms) = int(input)?;
        let (input, scheme) = ustring(input)?;
        let (input, id) = ustring(input)?;
        Ok((input, Self { perms: Perms(perms), scheme, id }))
    }

    /// Encodes one entry.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.int(self.perms.0);
        out.ustring_or_null(self.scheme.as_deref());
        out.ustring_or_null(self.id.as_deref());
    }
}

/// A whole ACL as encoded bytes, which are known to be valid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct AclBytes<'a>(&'a [u8]);

/// `world:anyone` with every permission, encoded.
pub const OPEN_ACL: AclBytes<'static> = AclBytes(b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone");
/// `world:anyone` with READ, encoded: the ACL of `/zookeeper/config`.
pub const READ_ACL: AclBytes<'static> = AclBytes(b"\0\0\0\x01\0\0\0\x01\0\0\0\x05world\0\0\0\x06anyone");

impl<'a> AclBytes<'a> {
    /// Validates the list at the start of the input, and returns its bytes.
    ///
    /// # Errors
    /// Those of its entries.
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (mut rest, count) = int(input)?;
        for _ in 0..count.max(0) {
            rest = Acl::decode(rest)?.0;
        }
        Ok((rest, Self(&input[..input.len() - rest.len()])))
    }

    /// The encoded list, including its count.
    #[must_use]
    pub const fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// The decoded entries. A null list has none.
    #[must_use]
    pub fn entries(self) -> Vec<Acl<'a>> {
        match vector(Acl::decode)(self.0) {
            Ok((_, entries)) => entries.unwrap_or_default(),
            Err(_) => Vec::new(),
        }
    }

    /// Whether there are no entries. Also true for a null list.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.0.len() <= size_of::<i32>()
    }

    /// Iterates over the entries. Each comes with its offset in the encoded list.
    pub fn iter(self) -> impl Iterator<Item = (usize, Acl<'a>)> {
        let mut rest = self.0.get(size_of::<i32>()..).unwrap_or_default();
        std::iter::from_fn(move || {
            let at = self.0.len() - rest.len();
            let (remaining, entry) = Acl::decode(rest).ok()?;
            rest = remaining;
            Some((at, entry))
        })
    }

    /// Encodes a list of entries.
    #[must_use]
    pub fn encode_list(entries: &[Acl<'_>]) -> Vec<u8> {
        let mut out = Vec::new();
        out.length(entries.len());
        for entry in entries {
            entry.encode(&mut out);
        }
        out
    }

    /// Makes a list from bytes that [`AclBytes::decode`] has validated before, such as those of a stored ACL.
    pub const fn from_valid_bytes(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Whether the list is null.
    #[must_use]
    pub fn is_null(self) -> bool {
        self.0 == (-1i32).to_be_bytes()
    }
}

/// An identity of a client, as whoAmI returns it.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct ClientInfo<'a> {
    /// The authentication scheme.
    pub scheme: Cow<'a, str>,
    /// The user, without a password.
    pub user: Cow<'a, str>,
}

impl<'a> ClientInfo<'a> {
    /// Decodes one entry.
    ///
    /// # Errors
    /// Those of its fields.
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, scheme) = text(input)?;
        let (input, user) = text(input)?;
        Ok((input, Self { scheme, user }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_built_in_acls_are_valid() {
        for (list, perms) in [(OPEN_ACL, Perms::ALL), (READ_ACL, Perms::READ)] {
            let entries = list.entries();
            assert_eq!(entries, [Acl { perms, scheme: Some("world".into()), id: Some("anyone".into()) }]);
            assert_eq!(AclBytes::encode_list(&entries), list.as_bytes());
        }
    }
}
