//! Framing of the initial GSS-API tokens (RFC 2743, 3.1; RFC 4121, 4.1), and the flags in the initiator's checksum.
//!
//! ```text
//! 60 length  06 09 2a 86 48 86 f7 12 01 02 02   the mechanism Kerberos 5
//! 01 00 AP-REQ, or 02 00 AP-REP, or 03 00 KRB-ERROR
//! ```

use super::bytes::Bytes;
use super::der_types::{GssToken, Octets};
use super::error::KerberosError;
use super::messages::{Checksum, decode, encode};

/// The DER of 1.2.840.113554.1.2.2.
const MECHANISM: [u8; 11] = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2];

pub(super) const AP_REQ: [u8; 2] = [1, 0];
pub(super) const AP_REP: [u8; 2] = [2, 0];
pub(super) const KRB_ERROR: [u8; 2] = [3, 0];

pub(super) fn frame(id: [u8; 2], message: &[u8]) -> Vec<u8> {
    encode(&GssToken([&MECHANISM[..], &id, message].concat()))
}

/// The id of the message, and the message.
pub(super) fn unframe(token: &[u8]) -> Result<([u8; 2], Vec<u8>), KerberosError> {
    const SYNTAX: KerberosError = KerberosError::Syntax("token");
    let GssToken(contents) = decode("token", token)?;
    let message = contents.strip_prefix(&MECHANISM).ok_or(KerberosError::Mechanism)?;
    let (id, message) = message.split_first_chunk().ok_or(SYNTAX)?;
    Ok((*id, message.to_vec()))
}

/// What the initiator asks for. The numbers are little-endian:
///
/// ```text
/// u32 16, 16 bytes of channel bindings, u32 flags, then delegated credentials, which servers of ZooKeeper never use
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ContextFlags(pub(super) u32);

impl ContextFlags {
    pub(super) const MUTUAL: u32 = 2;
    pub(super) const REPLAY: u32 = 4;
    pub(super) const SEQUENCE: u32 = 8;
    pub(super) const CONFIDENTIAL: u32 = 16;
    pub(super) const INTEGRITY: u32 = 32;
    /// The type of the checksum of an authenticator for GSS-API.
    const CHECKSUM_TYPE: i32 = 0x8003;
    const BINDINGS: usize = 16;

    pub(super) const fn has(self, flag: u32) -> bool {
        self.0 & flag != 0
    }

    pub(super) fn checksum(self) -> Checksum {
        let mut contents = vec![0; 4 + Self::BINDINGS];
        contents[0] = Self::BINDINGS as u8;
        contents.extend_from_slice(&self.0.to_le_bytes());
        Checksum { checksum_type: Self::CHECKSUM_TYPE, checksum: Octets(contents) }
    }

    /// `None` if it is not a GSS-API checksum.
    pub(super) fn from_checksum(checksum: &Checksum) -> Option<Self> {
        let mut contents = Bytes::new(&checksum.checksum.0);
        let length = contents.u32()?.swap_bytes();
        let _bindings = contents.take(Self::BINDINGS)?;
        let flags = contents.u32()?.swap_bytes();
        (checksum.checksum_type == Self::CHECKSUM_TYPE && length == Self::BINDINGS as u32).then_some(Self(flags))
    }
}
