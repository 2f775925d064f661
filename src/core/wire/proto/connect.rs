//! The request and the response that open a session (client-protocol.md 3.1).

use bytes::BufMut;

use crate::wire::ids::{SessionId, Zxid};
use crate::wire::jute::{JuteWrite, Parsed, boolean, buffer, int, long};

/// Bytes of a session password.
pub const PASSWORD_LENGTH: usize = 16;

/// The first frame of a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectRequest<'a> {
    /// Ignored by servers.
    pub protocol_version: i32,
    /// The newest zxid that the client has seen.
    pub last_zxid_seen: Zxid,
    /// The session timeout that the client asks for, in ms.
    pub timeout_ms: i32,
    /// The session to continue; [`SessionId::NONE`] asks for a new one.
    pub session: SessionId,
    /// The password of that session.
    pub password: Option<&'a [u8]>,
    /// Whether the client accepts a read-only server. `None` from clients up to 3.3, which do not send this byte.
    pub read_only: Option<bool>,
}

impl<'a> ConnectRequest<'a> {
    /// Decodes the record. More bytes after it are ignored.
    ///
    /// # Errors
    /// When the record ends before the optional byte.
    pub fn decode(input: &'a [u8]) -> Parsed<'a, Self> {
        let (input, protocol_version) = int(input)?;
        let (input, last_zxid_seen) = long(input)?;
        let (input, timeout_ms) = int(input)?;
        let (input, session) = long(input)?;
        let (input, password) = buffer(input)?;
        // Clients that predate read-only mode do not send this byte. The response must then omit it as well.
        let (input, read_only) = match boolean(input) {
            Ok((input, flag)) => (input, Some(flag)),
            Err(_) => (input, None),
        };
        let request = Self {
            protocol_version,
            last_zxid_seen: Zxid(last_zxid_seen),
            timeout_ms,
            session: SessionId(session),
            password,
            read_only,
        };
        Ok((input, request))
    }

    /// Encodes the record without the length of its frame.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.int(self.protocol_version);
        out.long(self.last_zxid_seen.0);
        out.int(self.timeout_ms);
        out.long(self.session.0);
        out.buffer(self.password);
        if let Some(read_only) = self.read_only {
            out.boolean(read_only);
        }
    }
}

/// The server's response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectResponse {
    /// The session timeout that the server has granted, in ms; 0 if it refuses the session.
    pub timeout_ms: i32,
    /// The session; [`SessionId::NONE`] if the server refuses it.
    pub session: SessionId,
    /// The password of the session; zeros if the server refuses it.
    pub password: [u8; PASSWORD_LENGTH],
    /// Whether the server is read-only. `None` if the request did not have this byte.
    pub read_only: Option<bool>,
}

impl ConnectResponse {
    /// Refuses a session that is unknown, expired or closed, or whose password is wrong (client-protocol.md 3.2).
    #[must_use]
    pub const fn invalid(read_only: Option<bool>) -> Self {
        Self { timeout_ms: 0, session: SessionId::NONE, password: [0; PASSWORD_LENGTH], read_only }
    }

    /// Encodes the record without the length of its frame.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.int(0);
        out.int(self.timeout_ms);
        out.long(self.session.0);
        out.buffer(Some(&self.password));
        if let Some(read_only) = self.read_only {
            out.boolean(read_only);
        }
    }

    /// Decodes the record, for clients.
    ///
    /// # Errors
    /// When the record is too short.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, _) = int(input)?;
        let (input, timeout_ms) = int(input)?;
        let (input, session) = long(input)?;
        let (input, password) = buffer(input)?;
        let mut fixed = [0; PASSWORD_LENGTH];
        for (to, from) in fixed.iter_mut().zip(password.unwrap_or_default()) {
            *to = *from;
        }
        let (input, read_only) = match boolean(input) {
            Ok((input, flag)) => (input, Some(flag)),
            Err(_) => (input, None),
        };
        Ok((input, Self { timeout_ms, session: SessionId(session), password: fixed, read_only }))
    }
}
