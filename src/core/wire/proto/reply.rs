//! Replies and watch events, and the frames around them.

use bytes::BufMut;

use super::error::ErrorCode;
use crate::wire::ids::Zxid;
use crate::wire::jute::{JuteWrite, Parsed, int, long};

/// The header of every reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplyHeader {
    /// The xid of the request.
    pub xid: i32,
    /// For a write, its own zxid. Otherwise the last zxid that the server had applied.
    pub zxid: Zxid,
    /// The error code.
    pub error: ErrorCode,
}

impl ReplyHeader {
    /// The xid of all watch events.
    pub const NOTIFICATION_XID: i32 = -1;
    /// The xid of all pings and their replies.
    pub const PING_XID: i32 = -2;

    /// Decodes the header, for clients.
    ///
    /// # Errors
    /// When it is too short.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, xid) = int(input)?;
        let (input, zxid) = long(input)?;
        let (input, error) = int(input)?;
        Ok((input, Self { xid, zxid: Zxid(zxid), error: ErrorCode(error) }))
    }
}

/// A change of a znode (client-protocol.md 7).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum EventType {
    /// It was created.
    Created = 1,
    /// It was deleted.
    Deleted = 2,
    /// Its data changed.
    DataChanged = 3,
    /// A child was created or deleted.
    ChildrenChanged = 4,
}

/// The session state in all events that servers send: SyncConnected.
const STATE_SYNC_CONNECTED: i32 = 3;

/// Starts a frame: reserves space for its length. Pass the result to [`end_frame`].
#[must_use]
pub fn start_frame(out: &mut Vec<u8>) -> usize {
    let start = out.len();
    out.put_u32(0);
    start
}

/// Starts the frame of a reply and writes its header. Append the record, then call [`end_frame`].
#[must_use]
#[inline]
pub fn start_reply(out: &mut Vec<u8>, header: ReplyHeader) -> usize {
    let start = out.len();
    // The length of the frame, then the header. One write is cheaper than four: each would check the capacity.
    let mut bytes = [0; 20];
    bytes[4..8].copy_from_slice(&header.xid.to_be_bytes());
    bytes[8..16].copy_from_slice(&header.zxid.0.to_be_bytes());
    bytes[16..].copy_from_slice(&header.error.0.to_be_bytes());
    out.extend_from_slice(&bytes);
    start
}

/// Ends a frame: writes its length into the space that [`start_frame`] has reserved.
pub fn end_frame(out: &mut [u8], start: usize) {
    let length = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends the whole frame of a watch event. `zxid` is that of the txn; -1 for events that setWatches causes.
pub fn put_event(out: &mut Vec<u8>, zxid: Zxid, event: EventType, path: &str) {
    let header = ReplyHeader { xid: ReplyHeader::NOTIFICATION_XID, zxid, error: ErrorCode::OK };
    let frame = start_reply(out, header);
    out.int(event as i32);
    out.int(STATE_SYNC_CONNECTED);
    out.ustring(path);
    end_frame(out, frame);
}
