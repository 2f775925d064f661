//! Keytab files (MIT's format 0x0502): the secret keys of services and users.
//!
//! ```text
//! 05 02                                the version of the format
//! i32 length, then an entry            a negative length: that many bytes are a deleted entry
//!   u16 count of components, without the realm
//!   u16 length, realm
//!   u16 length, component              … for each component
//!   u32 name type, u32 time, u8 version of the key
//!   u16 encryption type, u16 length, key
//!   u32 version of the key             only if there is room: it replaces the u8
//! ```

use std::cmp::Reverse;

use super::bytes::{Bytes, text};
use super::encryption::{EncryptionKey, EncryptionType};
use super::error::EncryptionTypeName;
use super::principal::Principal;

/// The longest accepted file, bytes. One key has about 100.
pub const KEYTAB_BYTES_MAX: usize = 1 << 20;

/// The keys of a file.
#[derive(Clone, Default, Debug)]
pub struct Keytab {
    entries: Vec<KeytabEntry>,
    /// The owners and types of keys that zkd cannot use, for messages.
    unsupported: Vec<(Principal, EncryptionTypeName)>,
}

/// One key.
#[derive(Clone, Debug)]
pub struct KeytabEntry {
    /// Whose key it is.
    pub principal: Principal,
    /// The version number (`kvno`). Each change of the password or the key makes a new one.
    pub version: u32,
    /// The key itself. `Debug` does not print it.
    pub key: EncryptionKey,
}

/// Why a keytab cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeytabError {
    /// The file does not start with the bytes 5 and 2.
    #[error("it is not a keytab of format 0x502")]
    Format,
    /// The file ends inside of an entry, or an entry is malformed.
    #[error("the entry at byte {0} is damaged")]
    Damaged(usize),
    /// More than 1 MiB.
    #[error("it is longer than 1 MiB")]
    Long,
    /// There is no key of a supported encryption type.
    #[error("it has no key with one of the encryption types {}", EncryptionType::NAMES)]
    Empty,
}

impl Keytab {
    /// Reads the contents of a file. Keys of unsupported encryption types are left out.
    ///
    /// # Errors
    /// See [`KeytabError`].
    pub fn parse(file: &[u8]) -> Result<Self, KeytabError> {
        if file.len() > KEYTAB_BYTES_MAX {
            return Err(KeytabError::Long);
        }
        let mut input = Bytes::new(file.strip_prefix(&[5, 2]).ok_or(KeytabError::Format)?);
        let mut keytab = Self::default();
        let mut has_ended = false;
        loop {
            let at = file.len() - input.len();
            // A line end that a tool has appended is harmless.
            if matches!(&file[at..], b"" | b"\n" | b"\r\n") {
                break;
            }
            match keytab.read_entry(&mut input) {
                // MIT Kerberos stops at a length of 0, so anything may follow. Java reads on.
                Some(0) => has_ended = true,
                Some(_) => {}
                None if has_ended => break,
                None => return Err(KeytabError::Damaged(at)),
            }
        }
        if keytab.entries.is_empty() { Err(KeytabError::Empty) } else { Ok(keytab) }
    }

    /// Returns the entry's length, or `None` if it is damaged. An entry with a name or key that zkd cannot use is skipped.
    fn read_entry(&mut self, input: &mut Bytes<'_>) -> Option<i32> {
        let length = input.u32()?.cast_signed();
        let mut entry = Bytes::new(input.take(length.unsigned_abs() as usize)?);
        if length <= 0 {
            return Some(length);
        }
        let count = entry.u16()?;
        let realm = counted(&mut entry)?;
        let components = (0..count).map(|_| counted(&mut entry)).collect::<Option<Vec<_>>>()?;
        let _name_type_and_time = entry.take(8)?;
        let short_version = u32::from(entry.u8()?);
        let number = i32::from(entry.u16()?.cast_signed());
        let key = counted(&mut entry)?;
        let version = match entry.u32() {
            None | Some(0) => short_version,
            Some(long_version) => long_version,
        };
        if let Some(principal) = owner(&components, realm) {
            match EncryptionType::from_number(number) {
                Some(known) => {
                    if let Some(key) = EncryptionKey::new(known, key) {
                        self.entries.push(KeytabEntry { principal, version, key });
                    }
                }
                None => self.unsupported.push((principal, EncryptionTypeName(number))),
            }
        }
        Some(length)
    }

    /// All keys of supported encryption types, in the order of the file.
    #[must_use]
    pub fn entries(&self) -> &[KeytabEntry] {
        &self.entries
    }

    /// The keys of `principal`, in the order of the file. Like Java, this ignores letter case, because Active Directory does.
    #[must_use]
    pub fn keys_of(&self, principal: &Principal) -> Vec<&KeytabEntry> {
        self.entries.iter().filter(|entry| is_same_name(&entry.principal, principal)).collect()
    }

    /// The encryption types of the keys of `principal` that zkd does not support.
    #[must_use]
    pub fn unsupported_types(&self, principal: &Principal) -> Vec<EncryptionTypeName> {
        self.unsupported.iter().filter(|(owner, _)| is_same_name(owner, principal)).map(|(_, name)| *name).collect()
    }

    /// The newest keys of `principal`, the preferred encryption type first.
    #[must_use]
    pub fn newest_keys(&self, principal: &Principal) -> Vec<&KeytabEntry> {
        let mut keys = self.newest_first(principal);
        let newest = keys.first().map(|entry| entry.version);
        keys.retain(|entry| Some(entry.version) == newest);
        keys
    }

    /// The keys for a login of `principal`: the newest ones that have one of the `allowed` types, then older ones of the same types,
    /// which a KDC uses if it has not learned of a change yet. If no key has an allowed type, all of them.
    #[must_use]
    pub fn login_keys(&self, principal: &Principal, allowed: &[EncryptionType]) -> Vec<EncryptionKey> {
        let mut keys = self.newest_first(principal);
        let types = newest_allowed_types(&keys, allowed);
        if !types.is_empty() {
            keys.retain(|entry| types.contains(&entry.key.encryption_type()));
        }
        keys.into_iter().map(|entry| entry.key.clone()).collect()
    }

    /// Of keys with the same version and type, the last in the file comes first: it was added after a change of the password.
    fn newest_first(&self, principal: &Principal) -> Vec<&KeytabEntry> {
        let mut keys = self.keys_of(principal);
        // In a realm of MIT Kerberos, another spelling is another principal with another key.
        if keys.iter().any(|entry| entry.principal == *principal) {
            keys.retain(|entry| entry.principal == *principal);
        }
        keys.reverse();
        keys.sort_by_key(|entry| (Reverse(entry.version), entry.key.encryption_type().preference()));
        keys
    }
}

/// The `allowed` types among the keys of the newest version that has such a key. Empty if no version has one.
fn newest_allowed_types(newest_first: &[&KeytabEntry], allowed: &[EncryptionType]) -> Vec<EncryptionType> {
    let mut usable = newest_first.to_vec();
    usable.retain(|entry| allowed.contains(&entry.key.encryption_type()));
    let Some(newest) = usable.first() else { return Vec::new() };
    let of_newest_version = usable.iter().filter(|entry| entry.version == newest.version);
    of_newest_version.map(|entry| entry.key.encryption_type()).collect()
}

fn counted<'a>(entry: &mut Bytes<'a>) -> Option<&'a [u8]> {
    let length = entry.u16()?;
    entry.take(length.into())
}

fn owner(components: &[&[u8]], realm: &[u8]) -> Option<Principal> {
    let components = components.iter().copied().map(text).collect::<Option<_>>()?;
    Principal::new(components, text(realm)?).ok()
}

fn is_same_name(one: &Principal, other: &Principal) -> bool {
    let is_same = |one: &str, other: &str| {
        one.chars().flat_map(char::to_lowercase).eq(other.chars().flat_map(char::to_lowercase))
    };
    let ones = one.components();
    let others = other.components();
    is_same(one.realm(), other.realm())
        && ones.len() == others.len()
        && ones.iter().zip(others).all(|(one, other)| is_same(one, other))
}
