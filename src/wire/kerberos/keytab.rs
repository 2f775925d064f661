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

use super::bytes::Bytes;
use super::encryption::{EncryptionKey, EncryptionType};
use super::principal::Principal;

/// The longest accepted file, bytes. One key has about 100.
pub const KEYTAB_BYTES_MAX: usize = 1 << 20;

/// The keys of a file.
#[derive(Clone, Default, Debug)]
pub struct Keytab {
    entries: Vec<KeytabEntry>,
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
        let mut entries = Vec::new();
        while !input.is_empty() {
            let damaged = KeytabError::Damaged(file.len() - input.len());
            let length = input.u32().ok_or_else(|| damaged.clone())?.cast_signed();
            let entry = input.take(length.unsigned_abs() as usize).ok_or_else(|| damaged.clone())?;
            if length == 0 {
                // MIT Kerberos ends the list this way.
                break;
            }
            if length > 0 {
                entries.extend(parse_entry(Bytes::new(entry)).ok_or(damaged)?);
            }
        }
        if entries.is_empty() { Err(KeytabError::Empty) } else { Ok(Self { entries }) }
    }

    /// All keys of supported encryption types, in the order of the file.
    #[must_use]
    pub fn entries(&self) -> &[KeytabEntry] {
        &self.entries
    }

    /// The newest keys of `principal`, the strongest encryption type first.
    #[must_use]
    pub fn newest_keys(&self, principal: &Principal) -> Vec<&KeytabEntry> {
        let own = || self.entries.iter().filter(|entry| entry.principal == *principal);
        let newest = own().map(|entry| entry.version).max();
        let mut keys: Vec<_> = own().filter(|entry| Some(entry.version) == newest).collect();
        keys.sort_by_key(|entry| entry.key.encryption_type().preference());
        keys
    }
}

/// `None` if it is damaged, `Some(None)` if the encryption type or the name is not supported.
#[expect(clippy::option_option, reason = "three outcomes of one caller")]
fn parse_entry(mut entry: Bytes<'_>) -> Option<Option<KeytabEntry>> {
    let count = entry.u16()?;
    let realm = entry.text16()?;
    let components = (0..count).map(|_| entry.text16()).collect::<Option<Vec<_>>>()?;
    let _name_type_and_time = entry.take(8)?;
    let version = u32::from(entry.u8()?);
    let encryption_type = EncryptionType::from_number(i32::from(entry.u16()?));
    let length = entry.u16()?;
    let key = entry.take(length.into())?;
    let version = entry.u32().filter(|version| *version != 0).unwrap_or(version);
    let (Some(encryption_type), Ok(principal)) = (encryption_type, Principal::new(components, realm)) else {
        return Some(None);
    };
    let key = EncryptionKey::new(encryption_type, key)?;
    Some(Some(KeytabEntry { principal, version, key }))
}
