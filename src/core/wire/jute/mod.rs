//! Jute, ZooKeeper's serialisation format (client-protocol.md 1): big-endian integers and length-prefixed bytes, without tags.
//!
//! Decoders are nom parsers over a whole frame. Their values borrow from it, and no memory is reserved for a length that exceeds the
//! frame. Encoders append to any [`bytes::BufMut`]. Null (length -1) and empty (length 0) are different values.

mod read;
mod write;

pub(crate) use read::fail;
pub use read::{JuteError, Parsed, boolean, buffer, byte, int, long, text, ustring, vector};
pub use write::JuteWrite;

/// The longest record that is read, in bytes: in a snapshot, in the log, and from another member. In Apache the limit is the
/// reader's jute.maxbuffer, so a member may be unable to carry what another has accepted.
pub const RECORD_BYTES_MAX: usize = 1 << 30;

#[cfg(test)]
mod tests;
