//! Framing on an election connection: the hello with which a server identifies itself, then length-prefixed messages.

use std::io;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use zkd_core::replication::zab::{HELLO_ADDRESS_BYTES_MAX, Hello, NOTIFICATION_BYTES_MAX};

use crate::net::ensemble_addresses::EnsembleAddresses;
use crate::net::link_tests::TEST_MARK;
use crate::security::tls::Stream;

/// This server's hello: its id, and the addresses at which others can connect to it. Addresses that do not fit are left
/// out, the last ones first.
pub(super) fn encode_hello(own: &EnsembleAddresses) -> Vec<u8> {
    let mut addresses = own.own_election();
    let fits = |addresses: &[String]| addresses.join("|").len() <= HELLO_ADDRESS_BYTES_MAX;
    while addresses.len() > 1 && !fits(&addresses) {
        addresses.pop();
    }
    let several = addresses.len() > 1;
    let mut hello = Vec::new();
    Hello { sid: own.me().0, addresses, several }.encode(&mut hello);
    hello
}

/// `None`: the caller only tests this port.
pub(super) async fn read_hello(stream: &mut Stream) -> io::Result<Option<Hello>> {
    let mut bytes = BytesMut::with_capacity(64);
    loop {
        if *bytes == TEST_MARK {
            return Ok(None);
        }
        match Hello::decode(&bytes) {
            Ok(Some((length, hello))) if length == bytes.len() => return Ok(Some(hello)),
            Ok(Some(_)) => return Err(io::Error::other("unexpected data after the initial message")),
            Ok(None) => {}
            Err(error) => return Err(io::Error::other(error.to_string())),
        }
        // What follows the hello belongs to SASL or is the first message. It has to stay in the socket.
        let mut chunk = stream.take(missing_bytes(&bytes));
        if chunk.read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}

/// A lower bound on the bytes that are still missing from a hello, so that nothing is read past its end.
fn missing_bytes(bytes: &[u8]) -> u64 {
    let have = bytes.len();
    let whole = match bytes.get(16..20).and_then(|length| length.first_chunk()) {
        Some(length) => 20 + usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0),
        None if have < 8 => 8,
        None => 20,
    };
    whole.saturating_sub(have).max(1) as u64
}

pub(super) async fn read_message(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let announced = reader.read_i32().await?;
    let length = usize::try_from(announced).ok().filter(|length| (1..=NOTIFICATION_BYTES_MAX).contains(length));
    let Some(length) = length else {
        return Err(io::Error::other(format!("invalid election message length: {announced} bytes")));
    };
    let mut message = Vec::new();
    // Memory grows with the bytes that arrive, not with the announced length.
    if reader.take(length as u64).read_to_end(&mut message).await? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(message.into())
}
