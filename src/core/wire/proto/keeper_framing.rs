//! Translates between ZooKeeper's frames and those of a ClickHouse client with `use_xid_64` or
//! `pass_opentelemetry_tracing_context`. The rest of the server sees an ordinary client.
//!
//! Such a client announces itself by the protocol version of its connect request. Flags follow that number, but the frame's length
//! does not include them. From then on, xids may have 64 bits, and each request may be followed by a tracing context, which is
//! outside its frame too. zkd records no spans, so it discards the context.

/// The length that ClickHouse gives every connect request.
const HANDSHAKE_LENGTH: i32 = 45;
/// Its flags: `use_compression`.
const VERSION_WITH_XID_64: i32 = 11;
/// Its flags: `use_xid_64`, `use_compression`.
const VERSION_WITH_TRACING: i32 = 12;
/// The lines of a tracing context: trace id, span id, state and flags. Line ends in the state are escaped.
const CONTEXT_LINES: u8 = 4;
/// Ordinary xids become the numbers from 1 to this one. The next is that of closeSession.
const XIDS: i64 = i32::MAX as i64 - 1;

/// What the first bytes of a connection are.
#[derive(Debug)]
pub enum KeeperHandshake {
    /// The start of an ordinary connect request.
    Ordinary,
    /// Too few to tell.
    Incomplete,
    /// The client asks for compression, or has not waited for the response. If the connection is closed, ClickHouse tries again
    /// without compression.
    Refused,
    /// A connect request of ClickHouse, as an ordinary frame, and the translator for the rest of the connection.
    Accepted(Vec<u8>, KeeperFraming),
}

impl KeeperHandshake {
    /// Examines all that a client has sent.
    #[must_use]
    pub fn of(input: &[u8]) -> Self {
        let Some(rest) = input.strip_prefix(&HANDSHAKE_LENGTH.to_be_bytes()) else { return Self::Ordinary };
        let Some((version, rest)) = rest.split_first_chunk() else { return Self::Incomplete };
        let version = i32::from_be_bytes(*version);
        let (has_long_xids, is_compressed, rest) = match (version, rest) {
            (VERSION_WITH_XID_64, [compression, rest @ ..]) => (true, *compression != 0, rest),
            (VERSION_WITH_TRACING, [long, compression, rest @ ..]) => (*long != 0, *compression != 0, rest),
            (VERSION_WITH_XID_64 | VERSION_WITH_TRACING, _) => return Self::Incomplete,
            _ => return Self::Ordinary,
        };
        let frame = [&input[..8], rest].concat();
        let whole = 4 + HANDSHAKE_LENGTH as usize;
        if frame.len() < whole {
            return Self::Incomplete;
        }
        if is_compressed || frame.len() > whole {
            return Self::Refused;
        }
        let framing = KeeperFraming {
            unconfirmed_version: Some(version),
            has_long_xids,
            has_contexts: version == VERSION_WITH_TRACING,
            ..KeeperFraming::default()
        };
        Self::Accepted(frame, framing)
    }
}

/// A request is too short for its xid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a request is too short for its xid")]
pub struct MissingXid;

/// Translates both directions of one connection, in chunks of any size. It buffers nothing but a header.
#[derive(Default, Debug)]
pub struct KeeperFraming {
    /// Until the connect response has repeated it.
    unconfirmed_version: Option<i32>,
    has_long_xids: bool,
    has_contexts: bool,
    /// The newest ordinary xid. Those in flight are near it.
    last_xid: i64,
    request: FramePosition,
    after_request: ContextPosition,
    response: FramePosition,
}

/// A position in a stream of frames. A header is a length and an xid.
#[derive(Default, Debug)]
struct FramePosition {
    header: Vec<u8>,
    /// The missing bytes of the frame whose header has been translated.
    rest: usize,
}

impl FramePosition {
    /// Copies the rest of the current frame.
    fn copy_rest(&mut self, input: &mut &[u8], out: &mut Vec<u8>) {
        let (taken, after) = input.split_at(self.rest.min(input.len()));
        out.extend_from_slice(taken);
        (*input, self.rest) = (after, self.rest - taken.len());
    }

    /// The length of the next frame and its xid of `xid_bytes`, once both have arrived.
    fn read_header(&mut self, input: &mut &[u8], xid_bytes: usize) -> Option<(i32, i64)> {
        let (taken, after) = input.split_at((4 + xid_bytes - self.header.len()).min(input.len()));
        self.header.extend_from_slice(taken);
        *input = after;
        let (length, xid) = self.header.split_first_chunk().filter(|(_, xid)| xid.len() == xid_bytes)?;
        let xid = xid[1..].iter().fold(i64::from(xid[0].cast_signed()), |xid, byte| xid << 8 | i64::from(*byte));
        let length = i32::from_be_bytes(*length);
        self.header.clear();
        Some((length, xid))
    }
}

/// What is expected between a request and the next one.
#[derive(Clone, Copy, Default, Debug)]
enum ContextPosition {
    #[default]
    Nothing,
    /// The byte that tells whether a context follows.
    Flag,
    Lines(u8),
}

impl ContextPosition {
    const fn after(self, byte: u8) -> Self {
        match (self, byte) {
            (Self::Flag, 0) | (Self::Lines(1), b'\n') => Self::Nothing,
            (Self::Flag, _) => Self::Lines(CONTEXT_LINES),
            (Self::Lines(lines), b'\n') => Self::Lines(lines - 1),
            _ => self,
        }
    }
}

impl KeeperFraming {
    /// Translates more bytes from the client. The result is at most one header longer than `input`.
    ///
    /// # Errors
    /// See [`MissingXid`].
    pub fn requests(&mut self, mut input: &[u8]) -> Result<Vec<u8>, MissingXid> {
        let xid_bytes: u8 = if self.has_long_xids { 8 } else { 4 };
        let mut out = Vec::with_capacity(input.len());
        while let [byte, after @ ..] = input {
            if self.request.rest > 0 {
                self.request.copy_rest(&mut input, &mut out);
            } else if !matches!(self.after_request, ContextPosition::Nothing) {
                (self.after_request, input) = (self.after_request.after(*byte), after);
            } else if let Some((length, xid)) = self.request.read_header(&mut input, xid_bytes.into()) {
                let rest = length.checked_sub(xid_bytes.into()).filter(|rest| *rest >= 0).ok_or(MissingXid)?;
                out.extend((rest + 4).to_be_bytes());
                out.extend(self.shorten(xid).to_be_bytes());
                self.request.rest = rest as usize;
                self.after_request = if self.has_contexts { ContextPosition::Flag } else { ContextPosition::Nothing };
            }
        }
        Ok(out)
    }

    /// Translates more bytes for the client.
    #[must_use]
    pub fn responses(&mut self, mut input: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(input.len() + 4);
        while !input.is_empty() {
            if self.response.rest > 0 {
                self.response.copy_rest(&mut input, &mut out);
            } else if let Some((length, xid)) = self.response.read_header(&mut input, 4) {
                self.response.rest = (length.cast_unsigned() as usize).saturating_sub(4);
                // The connect response has its protocol version where the others have an xid.
                match self.unconfirmed_version.take() {
                    None if self.has_long_xids => {
                        out.extend(length.saturating_add(4).to_be_bytes());
                        out.extend(self.lengthen(xid).to_be_bytes());
                    }
                    version => {
                        out.extend(length.to_be_bytes());
                        out.extend(version.unwrap_or(xid as i32).to_be_bytes());
                    }
                }
            }
        }
        out
    }

    /// Negative xids are those of pings, logins and watch events, and keep their values.
    fn shorten(&mut self, xid: i64) -> i32 {
        match xid {
            _ if xid < 0 || !self.has_long_xids => xid as i32,
            i64::MAX => i32::MAX,
            _ => {
                self.last_xid = xid;
                ((xid - 1).rem_euclid(XIDS) + 1) as i32
            }
        }
    }

    /// The xid nearest to the newest one that is shortened to `short`.
    fn lengthen(&self, short: i64) -> i64 {
        match short {
            ..=0 => short,
            1..=XIDS => {
                let ahead = (short - self.last_xid % XIDS).rem_euclid(XIDS);
                self.last_xid.wrapping_add(if ahead > XIDS / 2 { ahead - XIDS } else { ahead })
            }
            _ => i64::MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::proto::ConnectRequest;

    const CONTEXT: &[u8] = b"\x0112345678-1234-1234-1234-123456789012\n77\na=b\\nc\n1\n";

    fn handshake(version: i32, flags: &[u8]) -> Vec<u8> {
        let (zxid, timeout, session, password) = ([0; 8], 30_000_i32.to_be_bytes(), [0; 8], 16_i32.to_be_bytes());
        [&45_i32.to_be_bytes(), &version.to_be_bytes(), flags, &zxid, &timeout, &session, &password, &[0; 16], &[1]]
            .concat()
    }

    /// A translator that has sent the connect response.
    fn connected(version: i32, flags: &[u8]) -> KeeperFraming {
        let sent = handshake(version, flags);
        assert!((4..sent.len()).all(|end| matches!(KeeperHandshake::of(&sent[..end]), KeeperHandshake::Incomplete)));
        let KeeperHandshake::Accepted(request, mut framing) = KeeperHandshake::of(&sent) else {
            panic!("not accepted")
        };
        let (rest, request) = ConnectRequest::decode(&request[4..]).expect("a request");
        assert_eq!((rest.len(), request.timeout_ms, request.read_only), (0, 30_000, Some(true)));
        assert_eq!(framing.responses(&frame(&[0; 4], &[7; 33])), frame(&version.to_be_bytes(), &[7; 33]));
        framing
    }

    fn frame(xid: &[u8], body: &[u8]) -> Vec<u8> {
        [&((xid.len() + body.len()) as i32).to_be_bytes(), xid, body].concat()
    }

    #[test]
    fn other_handshakes_are_left_alone_or_refused() {
        for ordinary in [handshake(0, &[]), handshake(10, &[]), frame(&11_i32.to_be_bytes(), &[0; 40])] {
            assert!(matches!(KeeperHandshake::of(&ordinary), KeeperHandshake::Ordinary));
        }
        for refused in [handshake(11, &[1]), handshake(12, &[0, 1]), [handshake(11, &[0]), vec![0]].concat()] {
            assert!(matches!(KeeperHandshake::of(&refused), KeeperHandshake::Refused));
        }
    }

    #[test]
    fn each_response_has_the_xid_of_its_request_however_the_bytes_arrive() {
        let mut random = fastrand::Rng::with_seed(1);
        let starts = [0, 1, XIDS - 5, (1 << 32) - 5, 7 * XIDS - 5, i64::MAX - 20];
        for (version, flags) in [(11, &[0][..]), (12, &[0, 0]), (12, &[1, 0])] {
            let unused = if flags == [0, 0] { 4 } else { 0 };
            for (first, chunk) in starts.into_iter().flat_map(|first| [1, 3, 13, 10_000].map(|chunk| (first, chunk))) {
                let mut framing = connected(version, flags);
                let mut xids: Vec<_> = (first..first + 10).chain([-2, -4, i64::MAX]).collect();
                random.shuffle(&mut xids);
                let (mut sent, mut expected) = (Vec::new(), Vec::new());
                for xid in xids {
                    let body: Vec<u8> = (0..random.usize(..40)).map(|_| random.u8(9..12)).collect();
                    let request = frame(&xid.to_be_bytes()[unused..], &body);
                    let context = if random.bool() { CONTEXT } else { &[0] };
                    sent.extend([&request[..], if version == 12 { context } else { &[] }].concat());
                    expected.extend(request);
                }
                let short: Vec<_> =
                    sent.chunks(chunk).flat_map(|part| framing.requests(part).expect("valid")).collect();
                assert_eq!(short.len(), expected.len() - 13 * (4 - unused));
                // The server echoes each request.
                let received: Vec<_> = short.chunks(chunk).flat_map(|part| framing.responses(part)).collect();
                assert_eq!(received, expected, "version {version}, xids from {first}, chunks of {chunk}");
            }
        }
    }

    #[test]
    fn a_length_without_room_for_the_xid_is_an_error() {
        for length in [i32::MIN, -1, 0, 7] {
            assert_eq!(connected(11, &[0]).requests(&[&length.to_be_bytes()[..], &[0; 8]].concat()), Err(MissingXid));
        }
    }
}
