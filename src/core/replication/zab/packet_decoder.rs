//! Decodes the bytes of a quorum connection into packets and, on the learner's side, into the snapshot that a leader sends.

use bytes::{Buf, Bytes, BytesMut};

use super::packet::{Packet, PacketError, Recipient, SNAPSHOT_SIGNATURE, whole_packets};
use crate::database::pipeline::{DatabaseBuilder, NewZnodeLoader, SameThreadLoader};
use crate::database::storage::snapshot_body::{BodyProgress, SnapshotBodyFault, SnapshotBodyReader};
use crate::database::storage::txn_log::BODY_BYTES_MAX_DEFAULT;
use crate::database::tree::TreeOptions;
use crate::wire::ids::Zxid;
use crate::wire::jute::RECORD_BYTES_MAX;

/// Small txns are copied into buffers of this size, one after the other. That saves two allocations for each.
const ARENA_BYTES: usize = 64 * 1024;

/// Why a connection has to be closed.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// The bytes are not a valid packet.
    #[error(transparent)]
    Packet(#[from] PacketError),
    /// The snapshot is invalid.
    #[error("the leader's snapshot is invalid: {0}")]
    Database(SnapshotBodyFault),
    /// A record above [`RECORD_BYTES_MAX`].
    #[error("the leader's snapshot has a record larger than {RECORD_BYTES_MAX} bytes")]
    RecordTooLong,
    /// The signature after the snapshot is missing.
    #[error("the leader's snapshot does not end with the expected signature")]
    Signature,
}

/// Decodes what a leader receives from a learner.
#[derive(Debug, Default)]
pub struct FromLearnerDecoder {
    /// Whether a valid packet has come. Until then the bytes may be anybody's, and get little memory.
    has_packet: bool,
}

impl FromLearnerDecoder {
    /// Takes all complete packets from `buffer`.
    ///
    /// # Errors
    /// See [`StreamError`]: close the connection.
    pub fn take(&mut self, buffer: &mut BytesMut, packets: &mut Vec<Packet>) -> Result<(), StreamError> {
        if !self.has_packet {
            take_packets(buffer, Recipient::Leader, BODY_BYTES_MAX_DEFAULT, |packet| {
                self.has_packet = true;
                packets.push(packet);
                false
            })?;
        }
        if !self.has_packet {
            return Ok(());
        }
        take_packets(buffer, Recipient::Leader, RECORD_BYTES_MAX, |packet| {
            packets.push(packet);
            true
        })
    }
}

/// What a learner receives from its leader.
#[derive(Debug)]
pub enum LeaderMessage {
    /// A packet.
    Packet(Packet),
    /// The whole database, after [`Packet::Snap`].
    Database(Box<DatabaseBuilder>),
}

/// Decodes what a learner receives from its leader.
#[derive(Debug)]
pub struct FromLeaderDecoder {
    options: TreeOptions,
    new_loader: NewZnodeLoader,
    /// The snapshot that is being received: from SNAP to its signature.
    snapshot: Option<Box<PartialSnapshot>>,
    /// The rest of the buffer that the last txn was copied to.
    arena: BytesMut,
}

#[derive(Debug)]
struct PartialSnapshot {
    zxid: Zxid,
    body: SnapshotBodyReader,
    load: DatabaseBuilder,
    is_whole: bool,
}

impl FromLeaderDecoder {
    /// `options` make the tree.
    #[must_use]
    pub fn new(options: TreeOptions) -> Self {
        Self { options, new_loader: SameThreadLoader::boxed, snapshot: None, arena: BytesMut::new() }
    }

    /// Selects how the znodes of a snapshot are loaded.
    #[must_use]
    pub fn loading_with(self, new_loader: NewZnodeLoader) -> Self {
        Self { new_loader, ..self }
    }

    /// Takes everything complete from `buffer`.
    ///
    /// # Errors
    /// See [`StreamError`]: close the connection.
    pub fn take(&mut self, buffer: &mut BytesMut, messages: &mut Vec<LeaderMessage>) -> Result<(), StreamError> {
        loop {
            if let Some(snapshot) = &mut self.snapshot {
                if !snapshot.take(buffer)? {
                    return Ok(());
                }
                if let Some(snapshot) = self.snapshot.take() {
                    let PartialSnapshot { zxid, mut load, .. } = *snapshot;
                    load.snapshot_loaded(zxid);
                    // The leader has applied more txns while it sent the snapshot.
                    load.digest_check.set_fuzzy(true);
                    messages.push(LeaderMessage::Database(Box::new(load)));
                }
            }
            let mut snap = None;
            // A server keeps txns for long, and each keeps its whole buffer in memory. That is wasteful unless they fill it.
            // An incomplete packet at the end is copied to the next buffer, so it is waste too.
            let whole_bytes: usize = whole_packets(buffer).map(|(_, length)| length).sum();
            let is_sparse = whole_bytes < buffer.capacity() / 8 * 7;
            take_packets(buffer, Recipient::Learner, RECORD_BYTES_MAX, |mut packet| {
                match &mut packet {
                    Packet::Snap(zxid) => snap = Some(*zxid),
                    Packet::Proposal { txn, .. }
                    | Packet::Inform { txn, .. }
                    | Packet::InformAndActivate { txn, .. }
                        if is_sparse =>
                    {
                        *txn = copy(txn, &mut self.arena);
                    }
                    _ => {}
                }
                messages.push(LeaderMessage::Packet(packet));
                // SNAP is followed by a snapshot, not by packets.
                snap.is_none()
            })?;
            let Some(zxid) = snap else { return Ok(()) };
            let load = DatabaseBuilder::with_loader(self.options, self.new_loader);
            self.snapshot =
                Some(Box::new(PartialSnapshot { zxid, body: SnapshotBodyReader::new(), load, is_whole: false }));
        }
    }
}

fn copy(txn: &[u8], arena: &mut BytesMut) -> Bytes {
    if txn.len() > ARENA_BYTES / 8 {
        return Bytes::copy_from_slice(txn);
    }
    if arena.capacity() < txn.len() {
        *arena = BytesMut::with_capacity(ARENA_BYTES);
    }
    arena.extend_from_slice(txn);
    arena.split().freeze()
}

impl PartialSnapshot {
    /// Returns true once the snapshot and its signature are complete.
    fn take(&mut self, buffer: &mut BytesMut) -> Result<bool, StreamError> {
        if !self.is_whole {
            let (used, progress) =
                self.body.read(buffer, &mut self.load).map_err(|(_, fault)| StreamError::Database(fault))?;
            let _done = buffer.split_to(used);
            if progress == BodyProgress::More {
                return if buffer.len() > RECORD_BYTES_MAX { Err(StreamError::RecordTooLong) } else { Ok(false) };
            }
            self.is_whole = true;
        }
        if buffer.len() < SNAPSHOT_SIGNATURE.len() {
            return Ok(false);
        }
        if &buffer.split_to(SNAPSHOT_SIGNATURE.len())[..] == SNAPSHOT_SIGNATURE {
            Ok(true)
        } else {
            Err(StreamError::Signature)
        }
    }
}

/// Takes complete packets from `buffer` until `take` returns false.
fn take_packets(
    buffer: &mut BytesMut,
    reader: Recipient,
    field_bytes_max: usize,
    mut take: impl FnMut(Packet) -> bool,
) -> Result<(), StreamError> {
    let mut bytes = buffer.split().freeze();
    let came = bytes.len();
    while let Some((length, packet)) = Packet::decode(&bytes, reader, field_bytes_max)? {
        bytes.advance(length);
        let wants_more = take(packet);
        if !wants_more {
            break;
        }
    }
    if came > 0 && bytes.len() == came {
        // No packet was taken. Without a second owner of these bytes, `try_into_mut` below gives them back without copying, so
        // a packet that arrives in many pieces is not copied with each piece.
        *buffer = BytesMut::new();
    }
    match bytes.try_into_mut() {
        Ok(rest) => *buffer = rest,
        Err(rest) => buffer.extend_from_slice(&rest),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_learner_that_has_sent_a_packet_may_announce_a_long_one() {
        let announce = |length: usize| {
            let mut head = Packet::Ack(Zxid(1)).to_bytes()[..12].to_vec();
            head.extend_from_slice(&(length as u32).to_be_bytes());
            BytesMut::from(&head[..])
        };
        let mut in_one_read = BytesMut::from(&Packet::Ack(Zxid(1)).to_bytes()[..]);
        in_one_read.extend_from_slice(&announce(BODY_BYTES_MAX_DEFAULT + 1));
        assert!(FromLearnerDecoder::default().take(&mut in_one_read, &mut Vec::new()).is_ok());

        let introduced = || {
            let mut decoder = FromLearnerDecoder::default();
            decoder.take(&mut BytesMut::from(&Packet::Ack(Zxid(1)).to_bytes()[..]), &mut Vec::new()).expect("a packet");
            decoder
        };
        assert!(FromLearnerDecoder::default().take(&mut announce(3 << 20), &mut Vec::new()).is_err());
        assert!(introduced().take(&mut announce(RECORD_BYTES_MAX + 1), &mut Vec::new()).is_err());
        let mut buffer = announce(RECORD_BYTES_MAX);
        assert!(introduced().take(&mut buffer, &mut Vec::new()).is_ok());
        assert!(buffer.capacity() < 1000, "memory follows the bytes that arrive");
    }

    #[test]
    fn a_txn_keeps_its_buffer_only_if_complete_packets_fill_that() {
        let packet = Packet::Proposal { zxid: Zxid(1), txn: vec![7; 500_000].into() }.to_bytes();
        let keeps_buffer = |missing: usize| {
            let mut buffer = BytesMut::from(&packet.repeat(2)[..2 * packet.len() - missing]);
            let mut messages = Vec::new();
            let memory = buffer.as_ptr_range();
            FromLeaderDecoder::new(TreeOptions::default()).take(&mut buffer, &mut messages).expect("valid");
            matches!(&messages[0], LeaderMessage::Packet(Packet::Proposal { txn, .. }) if memory.contains(&txn.as_ptr()))
        };
        assert_eq!([0, 1].map(keeps_buffer), [true, false]);
    }
}
