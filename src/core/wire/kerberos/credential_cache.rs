//! Credential caches, where `kinit` keeps the tickets of a user (MIT's format `FILE`). zkd only reads them.
//!
//! ```text
//! 05 04, u16 length, header fields          then the owner's name, then tickets up to the end
//! ticket:  client's name, service's name
//!          u16 encryption type, key
//!          u32 of login, start, end, and of the last renewal; u8 encrypted in a session key; u32 flags
//!          u32 count of addresses, each with a u16 type;  u32 count of authorization data, likewise
//!          ticket, second ticket
//! name:    u32 type, u32 count of components, realm, components
//! ```
//!
//! Names, keys and tickets have a 32-bit length prefix. This is version 4. Version 3, which Java writes, has no header
//! fields, and has the encryption type twice.

use super::bytes::{Bytes, text};
use super::encryption::{EncryptionKey, EncryptionType};
use super::messages::decode;
use super::principal::Principal;
use super::ticket::ServiceTicket;
use crate::time::WallTime;

/// The longest accepted file, bytes.
pub const CREDENTIAL_CACHE_BYTES_MAX: usize = 4 << 20;

/// The tickets of a user.
#[derive(Clone, Debug)]
pub struct CredentialCache {
    /// Whom they belong to.
    pub client: Principal,
    tickets: Vec<ServiceTicket>,
}

/// Why a credential cache cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CredentialCacheError {
    /// The file does not start with a supported version.
    #[error("it is not a credential cache of version 3 or 4")]
    Format,
    /// The file ends too early, or an entry is malformed.
    #[error("it is damaged at byte {0}")]
    Damaged(usize),
    /// More than 4 MiB.
    #[error("it is longer than 4 MiB")]
    Long,
}

impl CredentialCache {
    /// Reads the contents of a file. Tickets that zkd cannot use are left out.
    ///
    /// # Errors
    /// See [`CredentialCacheError`].
    pub fn parse(file: &[u8]) -> Result<Self, CredentialCacheError> {
        if file.len() > CREDENTIAL_CACHE_BYTES_MAX {
            return Err(CredentialCacheError::Long);
        }
        let &[5, version @ (3 | 4), _, ..] = file else { return Err(CredentialCacheError::Format) };
        let mut input = Bytes::new(&file[2..]);
        let damaged = |input: &Bytes<'_>| CredentialCacheError::Damaged(file.len() - input.len());
        let header_length = if version == 3 { Some(0) } else { input.u16() };
        let header = header_length.and_then(|length| input.take(length.into()));
        let client = header.and_then(|_| name(&mut input)).flatten().ok_or_else(|| damaged(&input))?;
        let mut tickets = Vec::new();
        while !input.is_empty() {
            let start = input;
            tickets.extend(ticket(&mut input, version).ok_or_else(|| damaged(&start))?);
        }
        Ok(Self { client, tickets })
    }

    /// The ticket-granting ticket (TGT). If there are several, the one that expires last.
    #[must_use]
    pub fn login(&self) -> Option<&ServiceTicket> {
        let service = Principal::ticket_granting(self.client.realm(), self.client.realm());
        let fitting = self.tickets.iter().filter(|ticket| ticket.service == service && ticket.client == self.client);
        fitting.max_by_key(|ticket| ticket.expires_at)
    }
}

/// `None`: it is damaged. `Some(None)`: zkd does not support it.
type CacheField<T> = Option<Option<T>>;

fn ticket(input: &mut Bytes<'_>, version: u8) -> CacheField<ServiceTicket> {
    let (client, service) = (name(input)?, name(input)?);
    let key_type = i32::from(input.u16()?);
    if version == 3 {
        input.u16()?;
    }
    let key = data(input)?;
    let login_s = input.u32()?;
    let (starts_s, expires_s, renewable_until_s) = (input.u32()?, input.u32()?, input.u32()?);
    let _is_in_session_key = input.u8()?;
    let _flags = input.u32()?;
    for _list in 0..2 {
        for _entry in 0..input.u32()? {
            input.u16()?;
            data(input)?;
        }
    }
    let (ticket, _second_ticket) = (data(input)?, data(input)?);
    let key = EncryptionType::from_number(key_type).and_then(|key_type| EncryptionKey::new(key_type, key));
    // The cache also has settings of MIT's programs. They have no key.
    let (Some(client), Some(service), Some(session_key), Ok(ticket)) = (client, service, key, decode("ticket", ticket))
    else {
        return Some(None);
    };
    // The start is optional.
    let starts_s = if starts_s == 0 { login_s } else { starts_s };
    let time = |seconds: u32| WallTime::from_unix_millis(i64::from(seconds) * 1000);
    let starts_at = time(starts_s);
    let expires_at = time(expires_s);
    let renewable_until = (renewable_until_s > 0).then(|| time(renewable_until_s));
    Some(Some(ServiceTicket { client, service, starts_at, expires_at, renewable_until, session_key, ticket }))
}

fn name(input: &mut Bytes<'_>) -> CacheField<Principal> {
    let _name_type = input.u32()?;
    let count = input.u32()?;
    let realm = data(input)?;
    let mut components = Vec::new();
    for _component in 0..count {
        components.push(data(input)?);
    }
    let components: Option<Vec<_>> = components.into_iter().map(text).collect();
    Some(components.zip(text(realm)).and_then(|(components, realm)| Principal::new(components, realm).ok()))
}

fn data<'a>(input: &mut Bytes<'a>) -> Option<&'a [u8]> {
    let length = input.u32()?;
    input.take(usize::try_from(length).ok()?)
}
