//! QuorumAuthPacket: SASL between servers, on the election port and the quorum port (election.md 7).

use crate::wire::jute::{JuteError, JuteWrite, Parsed, buffer, fail, int, long};

/// The first bytes of each packet. No other first message of a server begins with them.
pub const AUTH_MAGIC: [u8; 8] = [0x5f, 0x24, 0x35, 0x01, 0x35, 0x01, 0xed, 0xcc];
/// Bytes before the token: magic number, status and the token's length.
pub const AUTH_HEAD_BYTES: usize = 16;
/// The longest token, bytes: as much as a ticket of Active Directory may have.
const TOKEN_BYTES_MAX: i32 = 128 << 10;

/// The status of a SASL exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuthStatus {
    /// Another token has to follow.
    InProgress,
    /// The other server is authenticated.
    Success,
    /// The other server is not authenticated.
    Error,
}

impl AuthStatus {
    const fn from_number(number: i32) -> Option<Self> {
        match number {
            0 => Some(Self::InProgress),
            1 => Some(Self::Success),
            -1 => Some(Self::Error),
            _ => None,
        }
    }

    const fn number(self) -> i32 {
        match self {
            Self::InProgress => 0,
            Self::Success => 1,
            Self::Error => -1,
        }
    }
}

/// One step of the exchange.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AuthPacket<'a> {
    /// The status as the sender sees it.
    pub status: AuthStatus,
    /// The SASL token; null if the sender has none.
    pub token: Option<&'a [u8]>,
}

impl<'a> AuthPacket<'a> {
    /// The length of the packet that begins with `head`, bytes.
    ///
    /// # Errors
    /// [`JuteError::Value`] if this is not a QuorumAuthPacket, [`JuteError::Length`] if its token is too long.
    pub fn length(head: &[u8; AUTH_HEAD_BYTES]) -> Result<usize, JuteError> {
        let (rest, _) = Self::status(head)?;
        let (_, token_length) = int(rest)?;
        match token_length {
            -1 => Ok(AUTH_HEAD_BYTES),
            length @ 0..=TOKEN_BYTES_MAX => Ok(AUTH_HEAD_BYTES + usize::try_from(length).unwrap_or(0)),
            length => Err(JuteError::Length(length)),
        }
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// See [`JuteError`].
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, status) = Self::status(input)?;
        let (input, token) = buffer(input)?;
        Ok((input, Self { status, token }))
    }

    fn status(input: &[u8]) -> Parsed<'_, AuthStatus> {
        let (input, magic) = long(input)?;
        let (input, status) = int(input)?;
        match AuthStatus::from_number(status) {
            Some(known) if magic == i64::from_be_bytes(AUTH_MAGIC) => Ok((input, known)),
            _ => fail(JuteError::Value(status)),
        }
    }

    /// Encodes the record.
    pub fn encode(&self, out: &mut impl JuteWrite) {
        out.long(i64::from_be_bytes(AUTH_MAGIC));
        out.int(self.status.number());
        out.buffer(self.token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_head_shows_whether_it_is_a_valid_packet() {
        let mut bytes = Vec::new();
        AuthPacket { status: AuthStatus::Error, token: Some(b"abc") }.encode(&mut bytes);
        let head = |bytes: &[u8]| AuthPacket::length(bytes.first_chunk().unwrap());
        assert_eq!((head(&bytes), bytes.len()), (Ok(19), 19));
        let changed = |at: usize, to: &[u8]| {
            let mut bytes = bytes.clone();
            bytes[at..at + to.len()].copy_from_slice(to);
            head(&bytes)
        };
        assert_eq!(changed(0, &[0]), Err(JuteError::Value(-1)));
        assert_eq!(changed(8, &7_i32.to_be_bytes()), Err(JuteError::Value(7)));
        assert_eq!(changed(12, &131_072_i32.to_be_bytes()), Ok(131_088));
        assert_eq!(changed(12, &131_073_i32.to_be_bytes()), Err(JuteError::Length(131_073)));
        assert_eq!(changed(12, &(-1_i32).to_be_bytes()), Ok(16));
        assert_eq!(changed(12, &(-2_i32).to_be_bytes()), Err(JuteError::Length(-2)));
    }
}
