//! The client's side of Kerberos authentication to a service (see `acceptor.rs` for the messages).

use der::asn1::GeneralizedTime;

use super::context::{SecurityContext, Side};
use super::der_types::{Application, Flags, Unsigned};
use super::encryption::{EncryptionKey, KeyUsage};
use super::error::KerberosError;
use super::messages::{
    ApRep, ApReqFields, AuthenticatorFields, EncApRepPart, EncryptedData, KeyFields, KrbError, PrincipalName, VERSION,
    decode, encode,
};
use super::random::RandomBytes;
use super::ticket::ServiceTicket;
use super::time::{microseconds, time_field};
use super::token::{self, ContextFlags};
use crate::time::WallTime;

/// Who has to prove its identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Proof {
    /// Only the client. Java's clients ask for this unless told otherwise. The service sends no token back.
    Client,
    /// The service too (mutual authentication): it responds with a token.
    Mutual,
}

/// A login that waits for the service's response.
#[derive(Clone, Debug)]
pub struct Initiator {
    proof: Proof,
    session_key: EncryptionKey,
    time: GeneralizedTime,
    microseconds: u32,
    /// The context if the service chooses no key.
    context: SecurityContext,
}

impl Initiator {
    /// Makes the first token, which is for the service of the ticket. `seed` is random.
    #[must_use]
    pub fn start(ticket: &ServiceTicket, wall: WallTime, seed: [u8; 32], proof: Proof) -> (Vec<u8>, Self) {
        let mut random = RandomBytes::new(seed);
        let subkey = EncryptionKey::random(ticket.session_key.encryption_type(), &mut random);
        let sequence = random.sequence();
        let (time, microseconds) = (time_field(wall), microseconds(wall, random.next()));
        let mutual = if proof == Proof::Mutual { ContextFlags::MUTUAL } else { 0 };
        let protections =
            ContextFlags::REPLAY | ContextFlags::SEQUENCE | ContextFlags::CONFIDENTIAL | ContextFlags::INTEGRITY;
        let authenticator = Application::<2, _>(AuthenticatorFields {
            version: VERSION,
            client_realm: ticket.client.realm().into(),
            client: PrincipalName::new(&ticket.client),
            checksum: Some(ContextFlags(mutual | protections).checksum()),
            microseconds,
            time,
            subkey: Some(KeyFields::new(&subkey)),
            sequence: Some(Unsigned(sequence)),
            authorization_data: None,
        });
        let request = Application::<14, _>(ApReqFields {
            version: VERSION,
            message_type: ApReqFields::MESSAGE_TYPE,
            options: Flags(if proof == Proof::Mutual { ApReqFields::MUTUAL_REQUIRED } else { 0 }),
            ticket: ticket.ticket.clone(),
            authenticator: EncryptedData::new(
                &ticket.session_key,
                KeyUsage::AUTHENTICATOR,
                random.next(),
                &authenticator,
            ),
        });
        let token = token::frame(token::AP_REQ, &encode(&request));
        let context = SecurityContext {
            side: Side::Initiator,
            key: subkey,
            is_acceptor_subkey: false,
            next_sent: sequence.into(),
            next_received: Some(sequence.into()),
            random,
        };
        (token, Self { proof, session_key: ticket.session_key.clone(), time, microseconds, context })
    }

    /// Ends the login. `reply` is the service's response, and `None` if there is none, which is right for [`Proof::Client`].
    ///
    /// # Errors
    /// The service refuses the login, or does not prove that it can read the ticket.
    pub fn finish(self, reply: Option<&[u8]>) -> Result<SecurityContext, KerberosError> {
        let Some(reply) = reply else {
            return if self.proof == Proof::Client { Ok(self.context) } else { Err(KerberosError::NoProof) };
        };
        let (id, message) = token::unframe(reply)?;
        match id {
            token::AP_REP => {}
            token::KRB_ERROR => {
                let Application(error) = decode::<KrbError>("service's error", &message)?;
                return Err(KerberosError::Refused(error.reason()));
            }
            _ => return Err(KerberosError::Syntax("service's response")),
        }
        let Application(reply) = decode::<ApRep>("service's response", &message)?;
        let plain = reply.encrypted.decrypt(&self.session_key, KeyUsage::ACCEPTOR_REPLY);
        let plain = plain.ok_or(KerberosError::SessionKey("service's response"))?;
        let Application(proof) = decode::<EncApRepPart>("service's response", &plain)?;
        if (proof.time, proof.microseconds) != (self.time, self.microseconds) {
            return Err(KerberosError::OtherLogin);
        }
        let mut context = self.context;
        if let Some(subkey) = proof.subkey {
            context.key = subkey.key().ok_or(KerberosError::Syntax("service's key"))?;
            context.is_acceptor_subkey = true;
        }
        context.next_received = Some(proof.sequence.unwrap_or_default().0.into());
        Ok(context)
    }
}
