//! The service's side of Kerberos authentication. The client sends a ticket, which only the service's key decrypts, and an
//! authenticator, which proves that the client knows the session key in the ticket.
//!
//! ```text
//! client                                                              service
//!   AP-REQ: ticket { client, session key }                ──────────► decrypt the ticket with the keytab's key
//!           authenticator { client, time, subkey }                    decrypt the authenticator with the session key
//!   if it asked for it ◄───────────────── AP-REP { time, subkey } ─── prove that the ticket was readable
//!   both wrap messages with the newest subkey
//! ```

use std::sync::Arc;
use std::time::Duration;

use super::context::{SecurityContext, Side};
use super::der_types::{Application, Unsigned};
use super::encryption::{EncryptionKey, EncryptionType, KeyUsage};
use super::error::{EncryptionTypeName, KerberosError};
use super::keytab::{Keytab, KeytabEntry};
use super::messages::{
    ApRepFields, ApReq, ApReqFields, Authenticator, AuthenticatorFields, EncApRepPart, EncApRepPartFields,
    EncTicketPart, EncTicketPartFields, EncryptedData, KeyFields, TicketFields, VERSION, decode, encode,
};
use super::principal::Principal;
use super::random::RandomBytes;
use super::replay::{Remembered, ReplayCache};
use super::time::wall_time;
use super::token::{self, ContextFlags};
use crate::time::{Millis, WallTime};

/// The flag of postdated tickets that the KDC has not validated yet.
const INVALID_TICKET: u32 = 1 << 24;

/// Accepts logins at a service.
#[derive(Clone, Debug)]
pub struct Acceptor {
    keytab: Arc<Keytab>,
    service: Option<Principal>,
    clock_skew: Duration,
    permitted_types: Arc<[EncryptionType]>,
}

/// A login that has succeeded.
#[derive(Debug)]
pub struct AcceptedLogin {
    /// The authenticated client.
    pub client: Principal,
    /// The token for the client, if it requested mutual authentication.
    pub reply: Option<Vec<u8>>,
    /// For the messages after the login.
    pub context: SecurityContext,
}

impl Acceptor {
    /// Accepts logins to `service`, or to any principal of the keytab if it is `None`. `clock_skew` is how much the clocks of
    /// client and server may differ.
    #[must_use]
    pub fn new(keytab: Arc<Keytab>, service: Option<Principal>, clock_skew: Duration) -> Self {
        Self { keytab, service, clock_skew, permitted_types: EncryptionType::ALL.into() }
    }

    /// Accepts only session keys of these types. As in Java, the type of the service's own key does not matter.
    #[must_use]
    pub fn permitting(self, types: &[EncryptionType]) -> Self {
        Self { permitted_types: types.into(), ..self }
    }

    /// Checks the first token of a client. `seed` is random.
    ///
    /// # Errors
    /// See [`KerberosError`].
    pub fn accept(
        &self,
        token: &[u8],
        wall: WallTime,
        seed: [u8; 32],
        replays: &ReplayCache,
    ) -> Result<AcceptedLogin, KerberosError> {
        let (id, message) = token::unframe(token)?;
        if id != token::AP_REQ {
            return Err(KerberosError::Syntax("first token"));
        }
        let Application(request) = decode::<ApReq>("first token", &message)?;
        let ticket = self.open_ticket(&request.ticket.0)?;
        let client = ticket.client.principal(&ticket.client_realm)?;
        let session_key = ticket.key.key().ok_or(KerberosError::Syntax("session key"))?;
        if !self.permitted_types.contains(&session_key.encryption_type()) {
            return Err(KerberosError::ForbiddenType { client, encryption_type: session_key.encryption_type() });
        }
        let authenticator = open_authenticator(&request, &session_key)?;
        let named = authenticator.client.principal(&authenticator.client_realm)?;
        if named != client {
            return Err(KerberosError::Client { ticket: client, authenticator: named });
        }
        // First the clock: if it is wrong, the ticket may seem to begin in the future.
        self.check_clock(&client, &authenticator, wall)?;
        self.check_times(&client, &ticket, wall)?;
        let flags = authenticator.checksum.as_ref().and_then(ContextFlags::from_checksum);
        let flags = flags.ok_or(KerberosError::Syntax("checksum of the authenticator"))?;
        let subkey = match &authenticator.subkey {
            Some(subkey) => subkey.key().ok_or(KerberosError::Syntax("subkey"))?,
            None => session_key.clone(),
        };
        self.remember(&client, &request, &authenticator, wall, replays)?;

        let mut random = RandomBytes::new(seed);
        let first = authenticator.sequence.unwrap_or_default().0;
        let mut context = SecurityContext {
            side: Side::Acceptor,
            key: subkey,
            is_acceptor_subkey: false,
            next_sent: first.into(),
            next_received: flags.has(ContextFlags::SEQUENCE | ContextFlags::REPLAY).then_some(first.into()),
            random: random.clone(),
        };
        let mut reply = None;
        if flags.has(ContextFlags::MUTUAL) {
            let subkey = EncryptionKey::random(context.key.encryption_type(), &mut random);
            let sequence = random.sequence();
            reply = Some(reply_token(&authenticator, &session_key, &subkey, sequence, &mut random));
            context = SecurityContext {
                key: subkey,
                is_acceptor_subkey: true,
                next_sent: sequence.into(),
                random,
                ..context
            };
        }
        Ok(AcceptedLogin { client, reply, context })
    }

    /// Decrypts the ticket with a key of the keytab.
    fn open_ticket(&self, ticket: &TicketFields) -> Result<EncTicketPartFields, KerberosError> {
        let asked = ticket.service.principal(&ticket.realm)?;
        let version = ticket.encrypted.key_version.unwrap_or_default().0;
        // Like Java, a service also opens tickets with another name if they are encrypted with its key: in Active Directory several
        // names can belong to one account.
        let owner = self.service.as_ref().unwrap_or(&asked);
        let keys = self.keytab.keys_of(owner);
        let has_type = |entry: &&KeytabEntry| entry.key.encryption_type().number() == ticket.encrypted.encryption_type;
        let of_type: Vec<_> = keys.iter().copied().filter(has_type).collect();
        let fits = of_type.iter().any(|entry| is_version(entry, version));
        // Like Java, it tries the newest key if none has the version: a keytab that is made from a password has a guessed one.
        let newest = of_type.iter().map(|entry| entry.version).max().filter(|_| !fits);
        // Older tools store only the lowest byte of the version, which MIT Kerberos allows for.
        let is_tried = |entry: &&&KeytabEntry| {
            is_version(entry, version) || Some(entry.version) == newest || entry.version == version & 0xff
        };
        let decrypt = |entry: &&KeytabEntry| ticket.encrypted.decrypt(&entry.key, KeyUsage::TICKET);
        if let Some(plain) = of_type.iter().filter(is_tried).find_map(decrypt) {
            return decode::<EncTicketPart>("ticket", &plain).map(|Application(ticket)| ticket);
        }
        Err(match &self.service {
            Some(own) if own.realm() != asked.realm() => KerberosError::Realm { asked, own: own.realm().to_owned() },
            Some(own) if *own != asked => KerberosError::Service { asked, own: own.clone() },
            _ if keys.is_empty() => KerberosError::NoKey(asked),
            _ if of_type.is_empty() => KerberosError::KeyType {
                service: asked,
                encryption_type: EncryptionTypeName(ticket.encrypted.encryption_type),
            },
            _ if !fits => {
                let mut found: Vec<_> = of_type.iter().map(|entry| entry.version).collect();
                found.sort_unstable();
                found.dedup();
                let found: Vec<_> = found.iter().map(u32::to_string).collect();
                KerberosError::KeyVersion { service: asked, version, found: found.join(", ") }
            }
            _ => KerberosError::WrongKey(asked),
        })
    }

    fn check_times(
        &self,
        client: &Principal,
        ticket: &EncTicketPartFields,
        wall: WallTime,
    ) -> Result<(), KerberosError> {
        let skew = self.skew_max();
        let starts_in = wall_time(ticket.start_time.unwrap_or(ticket.auth_time)).since(wall);
        if starts_in > skew || ticket.flags.0 & INVALID_TICKET != 0 {
            return Err(KerberosError::NotYetValid {
                client: client.clone(),
                seconds: starts_in.as_secs().cast_signed(),
            });
        }
        let ended_ago = wall.since(wall_time(ticket.end_time));
        if ended_ago > skew {
            return Err(KerberosError::Expired { client: client.clone(), seconds: ended_ago.as_secs().cast_signed() });
        }
        Ok(())
    }

    fn check_clock(
        &self,
        client: &Principal,
        authenticator: &AuthenticatorFields,
        wall: WallTime,
    ) -> Result<(), KerberosError> {
        let client_time = wall_time(authenticator.time);
        if client_time.abs_diff(wall) <= self.skew_max() {
            return Ok(());
        }
        let limit = self.clock_skew.as_secs();
        let seconds = (client_time.unix_millis() - wall.unix_millis()) / 1000;
        Err(KerberosError::ClockSkew { client: client.clone(), seconds, limit })
    }

    fn remember(
        &self,
        client: &Principal,
        request: &ApReqFields,
        authenticator: &AuthenticatorFields,
        wall: WallTime,
        replays: &ReplayCache,
    ) -> Result<(), KerberosError> {
        // It was decrypted, so it is longer than a block.
        let tag = *request.authenticator.cipher.0.last_chunk().ok_or(KerberosError::Syntax("authenticator"))?;
        match replays.remember(wall, wall_time(authenticator.time) + self.skew_max(), tag) {
            Remembered::New => Ok(()),
            Remembered::Replay => Err(KerberosError::Replay(client.clone())),
            Remembered::Full => Err(KerberosError::TooManyLogins),
        }
    }

    fn skew_max(&self) -> Millis {
        Millis::from_duration(self.clock_skew)
    }
}

/// Some programs write version 0 for "unknown".
const fn is_version(entry: &KeytabEntry, version: u32) -> bool {
    version == 0 || entry.version == 0 || entry.version == version
}

fn open_authenticator(
    request: &ApReqFields,
    session_key: &EncryptionKey,
) -> Result<AuthenticatorFields, KerberosError> {
    let plain = request.authenticator.decrypt(session_key, KeyUsage::AUTHENTICATOR);
    let plain = plain.ok_or(KerberosError::SessionKey("authenticator"))?;
    decode::<Authenticator>("authenticator", &plain).map(|Application(authenticator)| authenticator)
}

/// Proves with the time from the authenticator that the ticket was readable.
fn reply_token(
    authenticator: &AuthenticatorFields,
    session_key: &EncryptionKey,
    subkey: &EncryptionKey,
    sequence: u32,
    random: &mut RandomBytes,
) -> Vec<u8> {
    let proof: EncApRepPart = Application(EncApRepPartFields {
        time: authenticator.time,
        microseconds: authenticator.microseconds,
        subkey: Some(KeyFields::new(subkey)),
        sequence: Some(Unsigned(sequence)),
    });
    let reply = Application::<15, _>(ApRepFields {
        version: VERSION,
        message_type: ApRepFields::MESSAGE_TYPE,
        encrypted: EncryptedData::new(session_key, KeyUsage::ACCEPTOR_REPLY, random.next(), &proof),
    });
    token::frame(token::AP_REP, &encode(&reply))
}
