//! The GSS-API security context that both sides share after authentication: a key, and a sequence number for each direction. It
//! wraps messages (RFC 4121, 4.2). SASL needs one wrapped message in each direction.
//!
//! ```text
//! 05 04  flags  ff  u16 extra count (EC)  u16 rotation (RRC)  u64 sequence number
//! signed:     message, checksum of message and header                     EC: length of the checksum
//! encrypted:  encrypted (message, EC bytes of filler, header)
//! ```
//!
//! The sender may have rotated what follows the header to the right by RRC bytes.

use super::encryption::{EncryptionKey, KeyUsage};
use super::error::KerberosError;
use super::random::RandomBytes;

const HEADER: usize = 16;
/// The first bytes of a wrapped message.
const TOKEN_ID: [u8; 2] = [5, 4];
const SENT_BY_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_SUBKEY: u8 = 4;

/// How a message is protected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protection {
    /// Integrity only: anyone can read it, but nobody can change it.
    Signed,
    /// Only the other side can read it.
    Encrypted,
}

/// The side of a login.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Side {
    Initiator,
    Acceptor,
}

impl Side {
    const fn other(self) -> Self {
        match self {
            Self::Initiator => Self::Acceptor,
            Self::Acceptor => Self::Initiator,
        }
    }

    const fn usage(self) -> KeyUsage {
        match self {
            Self::Initiator => KeyUsage::INITIATOR_SEAL,
            Self::Acceptor => KeyUsage::ACCEPTOR_SEAL,
        }
    }

    const fn flag(self) -> u8 {
        match self {
            Self::Initiator => 0,
            Self::Acceptor => SENT_BY_ACCEPTOR,
        }
    }
}

/// Wraps messages to the other side, and unwraps its messages.
#[derive(Clone, Debug)]
pub struct SecurityContext {
    pub(super) side: Side,
    pub(super) key: EncryptionKey,
    /// Whether the acceptor has chosen the key.
    pub(super) is_acceptor_subkey: bool,
    /// The number of the next message to the other side.
    pub(super) next_sent: u64,
    /// The number of the next message from the other side. `None`: the initiator asked not to check the order.
    pub(super) next_received: Option<u64>,
    pub(super) random: RandomBytes,
}

impl SecurityContext {
    /// Wraps a message to the other side.
    #[must_use]
    pub fn wrap(&mut self, message: &[u8], protection: Protection) -> Vec<u8> {
        let sealed = if protection == Protection::Encrypted { SEALED } else { 0 };
        let subkey = if self.is_acceptor_subkey { ACCEPTOR_SUBKEY } else { 0 };
        let mut header = [0; HEADER];
        header[..2].copy_from_slice(&TOKEN_ID);
        header[2] = self.side.flag() | sealed | subkey;
        header[3] = 0xff;
        header[8..].copy_from_slice(&self.next_sent.to_be_bytes());
        self.next_sent = self.next_sent.wrapping_add(1);
        let usage = self.side.usage();
        match protection {
            Protection::Encrypted => {
                let encrypted = self.key.encrypt(usage, self.random.next(), &[message, &header].concat());
                [&header[..], &encrypted].concat()
            }
            Protection::Signed => {
                let checksum = self.key.checksum(usage, &[message, &header]);
                // The checksum has at most 24 bytes.
                header[5] = checksum.len() as u8;
                [&header[..], message, &checksum].concat()
            }
        }
    }

    /// Unwraps a message from the other side.
    ///
    /// # Errors
    /// [`KerberosError::Signature`] if it was changed or does not come from the other side, [`KerberosError::Sequence`] if a message
    /// is missing or repeated, [`KerberosError::Syntax`] if it is not a wrapped message.
    pub fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, KerberosError> {
        let (message, sequence) = self.open(token)?;
        if let Some(expected) = &mut self.next_received {
            if sequence != *expected {
                return Err(KerberosError::Sequence { found: sequence, expected: *expected });
            }
            *expected = expected.wrapping_add(1);
        }
        Ok(message)
    }

    /// The message and its sequence number.
    fn open(&self, token: &[u8]) -> Result<(Vec<u8>, u64), KerberosError> {
        const SYNTAX: KerberosError = KerberosError::Syntax("wrapped message");
        let (header, body) = token.split_first_chunk::<HEADER>().ok_or(SYNTAX)?;
        if !header.starts_with(&TOKEN_ID) || header[3] != 0xff {
            return Err(SYNTAX);
        }
        let flags = header[2];
        let sender = self.side.other();
        if flags & SENT_BY_ACCEPTOR != sender.flag() || (flags & ACCEPTOR_SUBKEY != 0) != self.is_acceptor_subkey {
            return Err(KerberosError::Signature);
        }
        let number = |at: usize| usize::from(u16::from_be_bytes([header[at], header[at + 1]]));
        let (extra, rotation) = (number(4), number(6));
        let mut body = body.to_vec();
        let length = body.len().max(1);
        body.rotate_left(rotation % length);
        // What is signed has no rotation yet.
        let mut signed = *header;
        signed[6..8].fill(0);
        let message = if flags & SEALED == 0 {
            signed[4..6].fill(0);
            let (message, checksum) = body.split_at_checked(body.len().saturating_sub(extra)).ok_or(SYNTAX)?;
            if !self.key.is_checksum(sender.usage(), &[message, &signed], checksum) {
                return Err(KerberosError::Signature);
            }
            message.to_vec()
        } else {
            let mut plain = self.key.decrypt(sender.usage(), &body).ok_or(KerberosError::Signature)?;
            let message = plain.strip_suffix(&signed).ok_or(KerberosError::Signature)?;
            let length = message.len().checked_sub(extra).ok_or(SYNTAX)?;
            plain.truncate(length);
            plain
        };
        let sequence = header[8..].iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        Ok((message, sequence))
    }
}
