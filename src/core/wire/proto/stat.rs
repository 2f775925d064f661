//! The Stat of a znode: versions, times and counts.

use bytes::BufMut;

use crate::wire::jute::{JuteWrite, Parsed, int, long};

/// The Stat record that clients get (client-protocol.md 1).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stat {
    /// Zxid of its creation.
    pub czxid: i64,
    /// Zxid of the last change of its data.
    pub mzxid: i64,
    /// Time of its creation, in ms since the Unix epoch.
    pub ctime: i64,
    /// Time of the last change of its data, in ms since the Unix epoch.
    pub mtime: i64,
    /// Number of changes of its data.
    pub version: i32,
    /// Number of changes of its children: twice the number of created children, minus the number of current ones.
    pub cversion: i32,
    /// Number of changes of its ACL.
    pub aversion: i32,
    /// The session of an ephemeral znode; 0 for others.
    pub ephemeral_owner: i64,
    /// Length of its data in bytes; 0 for null.
    pub data_length: i32,
    /// Number of its children.
    pub num_children: i32,
    /// Zxid of the last creation or deletion of a child.
    pub pzxid: i64,
}

impl Stat {
    pub(crate) const ENCODED_BYTES: usize = 68;

    /// Decodes the record.
    ///
    /// # Errors
    /// When it is too short.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, czxid) = long(input)?;
        let (input, mzxid) = long(input)?;
        let (input, ctime) = long(input)?;
        let (input, mtime) = long(input)?;
        let (input, version) = int(input)?;
        let (input, cversion) = int(input)?;
        let (input, aversion) = int(input)?;
        let (input, ephemeral_owner) = long(input)?;
        let (input, data_length) = int(input)?;
        let (input, num_children) = int(input)?;
        let (input, pzxid) = long(input)?;
        let stat = Self {
            czxid,
            mzxid,
            ctime,
            mtime,
            version,
            cversion,
            aversion,
            ephemeral_owner,
            data_length,
            num_children,
            pzxid,
        };
        Ok((input, stat))
    }

    /// Encodes the record.
    pub fn encode(&self, out: &mut impl BufMut) {
        // This way the capacity of `out` is checked once, and not for each field.
        let mut bytes = [0; Self::ENCODED_BYTES];
        let mut rest = &mut bytes[..];
        rest.long(self.czxid);
        rest.long(self.mzxid);
        rest.long(self.ctime);
        rest.long(self.mtime);
        rest.int(self.version);
        rest.int(self.cversion);
        rest.int(self.aversion);
        rest.long(self.ephemeral_owner);
        rest.int(self.data_length);
        rest.int(self.num_children);
        rest.long(self.pzxid);
        out.put_slice(&bytes);
    }
}
