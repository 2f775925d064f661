//! The receiving side of a replication connection: decodes packets for the event loop.
//!
//! The event loop is told of every read, even if it completes no packet: a server whose bytes arrive is alive.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::BytesMut;
use tokio::io::AsyncReadExt;
use tokio::sync::Semaphore;
use zkd_core::replication::peer::Input;
use zkd_core::replication::zab::{FromLeaderDecoder, FromLearnerDecoder, Packet, StreamError};
use zkd_core::wire::ids::LinkId;

use crate::net::{FlowPermit, PeerInputSink};
use crate::security::tls::ReadSide;

/// Room that is reserved before each read, bytes.
const READ_BYTES: usize = 64 * 1024;
/// If this many inputs of one connection wait for the event loop, its socket is not read. A long one counts as several.
const UNHANDLED_MAX: usize = 64;

static BYTES_FROM_LEADERS: AtomicU64 = AtomicU64::new(0);

/// What this process has received from its leaders. Nothing else shows that a snapshot is arriving.
pub fn bytes_from_leaders() -> u64 {
    BYTES_FROM_LEADERS.load(Relaxed)
}

/// Decodes the packets of a learner until the connection ends. `received` are the bytes that were read before. `on_packet` sees
/// each packet before the event loop.
pub(super) async fn receive_from_learner(
    mut reader: ReadSide,
    received: &[u8],
    mut decoder: FromLearnerDecoder,
    on_packet: impl Fn(&Packet) -> io::Result<()>,
    link: LinkId,
    inputs: &Arc<dyn PeerInputSink>,
) -> io::Result<()> {
    let mut buffer = BytesMut::from(received);
    let permits = Arc::new(Semaphore::new(UNHANDLED_MAX));
    loop {
        let bytes = read_more(&mut reader, &mut buffer).await?;
        let mut packets = Vec::new();
        decoder.take(&mut buffer, &mut packets).map_err(io::Error::other)?;
        packets.iter().try_for_each(&on_packet)?;
        inputs.send_with_permit(Input::FromLearner(link, packets), acquire(&permits, bytes).await?);
    }
}

/// Decodes what the leader sends until the connection ends.
pub(super) async fn receive_from_leader(
    mut reader: ReadSide,
    mut decoder: FromLeaderDecoder,
    link: LinkId,
    inputs: &Arc<dyn PeerInputSink>,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    let permits = Arc::new(Semaphore::new(UNHANDLED_MAX));
    loop {
        let bytes = read_more(&mut reader, &mut buffer).await?;
        BYTES_FROM_LEADERS.fetch_add(bytes as u64, Relaxed);
        let mut messages = Vec::new();
        decoder.take(&mut buffer, &mut messages).map_err(io::Error::other)?;
        inputs.send_with_permit(Input::FromLeader(link, messages), acquire(&permits, bytes).await?);
    }
}

/// Whether a connection has ended because this server cannot decode what the other has sent.
pub(super) fn is_unreadable(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<StreamError>())
}

/// Waits until fewer than [`UNHANDLED_MAX`] inputs wait for the event loop.
async fn acquire(permits: &Arc<Semaphore>, bytes: usize) -> io::Result<FlowPermit> {
    let count = bytes.div_ceil(READ_BYTES).min(UNHANDLED_MAX) as u32;
    let permit = Arc::clone(permits).acquire_many_owned(count).await.map_err(io::Error::other)?;
    Ok(Box::new(permit))
}

/// Reads more bytes, and returns their number.
async fn read_more(reader: &mut ReadSide, buffer: &mut BytesMut) -> io::Result<usize> {
    buffer.reserve(READ_BYTES);
    match reader.read_buf(buffer).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        bytes => Ok(bytes),
    }
}
