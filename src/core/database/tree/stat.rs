//! The counters and times of a znode, as they are stored in memory and snapshots and included in the digest.

use bytes::BufMut;

use crate::wire::jute::{JuteWrite, Parsed, int, long};

/// The counters and times of a znode as they are stored (storage.md 3.2): 60 bytes in a snapshot.
///
/// Two fields differ from the [`Stat`](crate::wire::proto::Stat) that clients see. `cversion` counts only the creations of
/// children. `owner` also encodes containers and znodes with a TTL.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoredStat {
    /// Zxid of the txn that created it.
    pub czxid: i64,
    /// Zxid of the last change of its data.
    pub mzxid: i64,
    /// Time of creation, ms since the Unix epoch.
    pub ctime: i64,
    /// Time of the last change of its data, ms since the Unix epoch.
    pub mtime: i64,
    /// Changes of the data.
    pub version: i32,
    /// Creations of children.
    pub cversion: i32,
    /// Changes of the ACL.
    pub aversion: i32,
    /// 0, a session, or the encoding of a container or a TTL.
    pub owner: i64,
    /// Zxid of the last creation or deletion of a direct child.
    pub pzxid: i64,
}

impl StoredStat {
    /// Bytes of the encoded record.
    pub const LENGTH: usize = 60;

    /// The Stat of a znode right after its creation, without an owner.
    #[must_use]
    pub const fn at_creation(zxid: i64, time_ms: i64) -> Self {
        Self {
            czxid: zxid,
            mzxid: zxid,
            ctime: time_ms,
            mtime: time_ms,
            version: 0,
            cversion: 0,
            aversion: 0,
            owner: 0,
            pzxid: zxid,
        }
    }

    /// Decodes the record of a snapshot.
    ///
    /// # Errors
    /// If the record is incomplete.
    pub fn decode(input: &[u8]) -> Parsed<'_, Self> {
        let (input, czxid) = long(input)?;
        let (input, mzxid) = long(input)?;
        let (input, ctime) = long(input)?;
        let (input, mtime) = long(input)?;
        let (input, version) = int(input)?;
        let (input, cversion) = int(input)?;
        let (input, aversion) = int(input)?;
        let (input, owner) = long(input)?;
        let (input, pzxid) = long(input)?;
        Ok((input, Self { czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, pzxid }))
    }

    /// Encodes the record of a snapshot.
    pub fn encode(&self, out: &mut impl BufMut) {
        // This way the capacity of `out` is checked once, and not for each field.
        let mut bytes = [0; Self::LENGTH];
        let mut rest = &mut bytes[..];
        rest.long(self.czxid);
        rest.long(self.mzxid);
        rest.long(self.ctime);
        rest.long(self.mtime);
        rest.int(self.version);
        rest.int(self.cversion);
        rest.int(self.aversion);
        rest.long(self.owner);
        rest.long(self.pzxid);
        out.put_slice(&bytes);
    }
}
