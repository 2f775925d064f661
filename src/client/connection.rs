//! One connection with an open session: a socket, the requests that are queued for it, and the bytes that have come in.
//!
//! Queued requests are sent together in one write. Replies are read in place, from the buffer into which they were received.
//! [`Connection::call`], [`Connection::call_all`] and [`Connection::call_each`] number the requests. Callers that queue requests
//! themselves also choose the xids.

use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use zkd_core::wire::ids::{SessionId, Zxid};
use zkd_core::wire::proto::{
    ConnectRequest, ConnectResponse, ErrorCode, OpCode, PASSWORD_LENGTH, ReplyHeader, RequestHeader, end_frame,
    start_frame,
};
use zkd_io::security::tls::{Stream, explain_for_user};

use super::error::ConnectionError;

/// A connection to one server, and the session on it. Dropping it closes the socket; the session then expires after its timeout,
/// unless another connection resumes it.
pub struct Connection {
    stream: Stream,
    /// Queued requests. The first `sent` bytes are sent already.
    out: Vec<u8>,
    sent: usize,
    input: Vec<u8>,
    /// The part of `input` that contains received frames which were not taken yet.
    filled: Range<usize>,
    reply_bytes_max: usize,
}

/// The initial size of the read buffer. Most connections of a load generator never need more.
const INPUT_BYTES_MIN: usize = 4 << 10;
/// Up to this length the read buffer grows to save system calls. It grows further only to fit a longer frame.
const INPUT_BYTES_FAST: usize = 256 << 10;
/// A larger read buffer is freed when it is empty. Few replies need one.
const INPUT_BYTES_KEPT: usize = 16 << 20;
/// A longer first reply comes from a server of another protocol, such as HTTP.
const HANDSHAKE_BYTES_MAX: usize = 64 << 10;
/// The longest frame that the protocol can express. A list of children has no other limit. The read buffer grows only as the bytes
/// arrive, so a wrong length costs no memory.
const REPLY_BYTES_MAX: usize = i32::MAX as usize;

/// The request for a new session, for [`Connection::open`].
#[must_use]
pub const fn new_session(timeout_ms: i32) -> ConnectRequest<'static> {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms,
        session: SessionId::NONE,
        password: Some(&[0; PASSWORD_LENGTH]),
        read_only: Some(false),
    }
}

/// Appends a whole request frame: its length, its header, and what `body` writes.
pub fn put_request(out: &mut Vec<u8>, xid: i32, op: OpCode, body: impl FnOnce(&mut Vec<u8>)) {
    let start = start_frame(out);
    RequestHeader { xid, op }.encode(out);
    body(out);
    end_frame(out, start);
}

/// The record in a reply to the request with this xid.
///
/// # Errors
/// When it is the reply to another request, or a refusal.
pub fn expect_reply(reply: &[u8], xid: i32) -> Result<&[u8], ConnectionError> {
    let (record, header) = ReplyHeader::decode(reply)?;
    if header.xid != xid {
        return Err(ConnectionError::WrongXid { expected: xid, found: header.xid });
    }
    if header.error != ErrorCode::OK {
        return Err(ConnectionError::Refused(header.error));
    }
    Ok(record)
}

impl Connection {
    /// Opens a new session on a connected socket, or continues an existing one. [`Security::secure`](super::Security::secure) makes the
    /// stream.
    ///
    /// # Errors
    /// When the server closes the connection or refuses the session.
    pub async fn open(
        stream: Stream,
        request: &ConnectRequest<'_>,
    ) -> Result<(Self, ConnectResponse), ConnectionError> {
        let (input, reply_bytes_max) = (vec![0; INPUT_BYTES_MIN], HANDSHAKE_BYTES_MAX);
        let mut connection = Self { stream, out: Vec::new(), sent: 0, input, filled: 0..0, reply_bytes_max };
        connection.queue(|out| {
            let frame = start_frame(out);
            request.encode(out);
            end_frame(out, frame);
        });
        let reply = connection.wait_frame().await?;
        let (_, response) = ConnectResponse::decode(connection.bytes(reply))?;
        if response.timeout_ms <= 0 {
            return Err(ConnectionError::SessionRefused);
        }
        connection.reply_bytes_max = REPLY_BYTES_MAX;
        Ok((connection, response))
    }

    /// Queues whole frames, which `encode` appends. The next exchange sends them.
    pub fn queue(&mut self, encode: impl FnOnce(&mut Vec<u8>)) {
        encode(&mut self.out);
    }

    /// The number of queued bytes that are not sent yet.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.out.len() - self.sent
    }

    /// Sends the queued requests, and waits until anything is received. Cancelling it loses nothing.
    ///
    /// # Errors
    /// When the connection is closed or fails.
    pub async fn exchange(&mut self) -> Result<(), ConnectionError> {
        poll_fn(|context| self.poll_exchange(context)).await
    }

    /// A server that cannot write its replies stops reading requests. So this never waits for one direction alone.
    fn poll_exchange(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        while self.sent < self.out.len() {
            match Pin::new(&mut self.stream).poll_write(context, &self.out[self.sent..]) {
                Poll::Ready(Ok(n)) => self.sent += n,
                Poll::Ready(Err(error)) => return Poll::Ready(Err(self.failure("send", error))),
                Poll::Pending => break,
            }
        }
        if self.sent == self.out.len() {
            self.out.clear();
            self.sent = 0;
        }
        // With TLS, written bytes may still be in its buffer.
        if let Poll::Ready(Err(error)) = Pin::new(&mut self.stream).poll_flush(context) {
            return Poll::Ready(Err(self.failure("send", error)));
        }
        self.make_room();
        let mut received = ReadBuf::new(&mut self.input[self.filled.end..]);
        let outcome = ready!(Pin::new(&mut self.stream).poll_read(context, &mut received));
        let length = received.filled().len();
        Poll::Ready(match outcome {
            Err(error) => Err(self.failure("receive", error)),
            Ok(()) if length == 0 => Err(ConnectionError::Closed),
            Ok(()) => {
                self.filled.end += length;
                Ok(())
            }
        })
    }

    fn failure(&self, doing: &'static str, error: io::Error) -> ConnectionError {
        if self.stream.is_secure() {
            return ConnectionError::Tls(explain_for_user(&error));
        }
        ConnectionError::Socket { doing, error }
    }

    /// Moves the rest of the input to the front, and grows a buffer that the last read has filled to its end.
    fn make_room(&mut self) {
        let full = self.filled.end == self.input.len();
        if self.filled.is_empty() {
            self.filled = 0..0;
            if self.input.len() > INPUT_BYTES_KEPT {
                self.input = vec![0; INPUT_BYTES_FAST];
            }
        } else if full && self.filled.start > 0 {
            self.input.copy_within(self.filled.clone(), 0);
            self.filled = 0..self.filled.len();
        }
        if full && (self.input.len() < INPUT_BYTES_FAST || self.filled.end == self.input.len()) {
            self.input.resize(self.input.len() * 2, 0);
        }
    }

    /// Takes the next frame, if it was received completely. [`Self::bytes`] returns its bytes until the next exchange.
    ///
    /// # Errors
    /// When its length is impossible.
    pub fn next_frame(&mut self) -> Result<Option<Range<usize>>, ConnectionError> {
        let Some(length) = self.input[self.filled.clone()].first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_be_bytes(*length) as usize;
        if length > self.reply_bytes_max {
            return Err(ConnectionError::ReplyTooLong(length));
        }
        let frame = self.filled.start + 4..self.filled.start + 4 + length;
        if frame.end > self.filled.end {
            return Ok(None);
        }
        self.filled.start = frame.end;
        Ok(Some(frame))
    }

    /// The bytes of a frame, without its length.
    #[must_use]
    pub fn bytes(&self, frame: Range<usize>) -> &[u8] {
        &self.input[frame]
    }

    /// Waits until a whole frame is received.
    ///
    /// # Errors
    /// Those of [`Self::exchange`] and [`Self::next_frame`].
    pub async fn wait_frame(&mut self) -> Result<Range<usize>, ConnectionError> {
        loop {
            if let Some(frame) = self.next_frame()? {
                return Ok(frame);
            }
            self.exchange().await?;
        }
    }

    /// Sends one request and waits for its reply. `encode` gets the xid and appends the frame.
    ///
    /// # Errors
    /// When the connection fails or the server refuses the request.
    pub async fn call(&mut self, mut encode: impl FnMut(i32, &mut Vec<u8>)) -> Result<(), ConnectionError> {
        self.call_all(1, 1, |_, xid, out| encode(xid, out)).await
    }

    /// Sends `count` requests, at most `depth` of them in flight, and waits for all replies. `encode` gets the number of a request
    /// and its xid, and appends the frame.
    ///
    /// # Errors
    /// When the connection fails or the server refuses a request.
    pub async fn call_all(
        &mut self,
        count: u64,
        depth: usize,
        encode: impl FnMut(u64, i32, &mut Vec<u8>),
    ) -> Result<(), ConnectionError> {
        self.call_each(count, depth, encode, |_, _| Ok(())).await
    }

    /// Like [`Self::call_all`], but `take` receives the number of each request with the record of its reply.
    ///
    /// # Errors
    /// Those of [`Self::call_all`], and those of `take`.
    pub async fn call_each<E: From<ConnectionError>>(
        &mut self,
        count: u64,
        depth: usize,
        mut encode: impl FnMut(u64, i32, &mut Vec<u8>),
        mut take: impl FnMut(u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        // Xids are positive, because negative ones are reserved.
        let xid = |number: u64| (number % 0x4000_0000) as i32 + 1;
        let (mut asked, mut answered) = (0, 0);
        while answered < count {
            while asked < count && asked - answered < depth as u64 {
                encode(asked, xid(asked), &mut self.out);
                asked += 1;
            }
            self.exchange().await?;
            while let Some(reply) = self.next_frame()? {
                if answered == asked {
                    return Err(ConnectionError::UnexpectedReply.into());
                }
                take(answered, expect_reply(self.bytes(reply), xid(answered))?)?;
                answered += 1;
            }
        }
        Ok(())
    }

    /// Ends the session and waits for the server's response. Its ephemeral znodes are deleted then.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn close(mut self) -> Result<(), ConnectionError> {
        self.call(|xid, out| put_request(out, xid, OpCode::CLOSE_SESSION, |_| ())).await
    }

    /// The socket alone, for clients that deliberately violate the protocol. `None` unless it is plain TCP.
    #[must_use]
    pub fn into_socket(self) -> Option<TcpStream> {
        match self.stream {
            Stream::Plain(socket) => Some(socket),
            Stream::Tls(_) | Stream::Local(_) => None,
        }
    }
}
