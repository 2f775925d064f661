//! Jute, ZooKeeper's serialisation format (client-protocol.md 1): big-endian integers and length-prefixed bytes, without tags.
//!
//! Decoders are nom parsers over a whole frame. Their values borrow from it, and no memory is reserved for a length that exceeds the
//! frame. Encoders append to any [`bytes::BufMut`]. Null (length -1) and empty (length 0) are different values.

mod read;
mod write;

pub(crate) use read::fail;
pub use read::{JuteError, Parsed, boolean, buffer, byte, int, long, text, ustring, vector};
pub use write::JuteWrite;

#[cfg(test)]
mod tests;
