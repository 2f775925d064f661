//! Stops loading an uploaded snapshot before its tree takes more memory than is free.

use zkd_core::database::storage::snapshot_body::{SnapshotBodyFault, SnapshotSink, each_znode};
use zkd_core::database::tree::{StoredStat, ZNODE_BYTES};
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::AclBytes;

/// What a session or an ACL takes in its table.
const ENTRY_BYTES: usize = 128;

/// Passes a snapshot on to `sink` as long as it fits.
pub(super) struct LimitedSink<'a, S> {
    sink: &'a mut S,
    /// The bytes that are left; `None` once something did not fit.
    room: Option<u64>,
}

impl<'a, S> LimitedSink<'a, S> {
    pub(super) const fn new(sink: &'a mut S, bytes_max: u64) -> Self {
        Self { sink, room: Some(bytes_max) }
    }

    pub(super) const fn is_exceeded(&self) -> bool {
        self.room.is_none()
    }

    fn take(&mut self, bytes: usize) -> Result<(), String> {
        self.room = self.room.and_then(|room| room.checked_sub(bytes as u64));
        if self.is_exceeded() { Err("the memory is full".to_owned()) } else { Ok(()) }
    }

    fn take_znode(&mut self, path: &str, data: Option<&[u8]>) -> Result<(), String> {
        self.take(ZNODE_BYTES as usize + path.len() + data.map_or(0, <[u8]>::len))
    }
}

/// Sessions and ACLs cannot be refused, so they are dropped, and the first znode fails.
impl<S: SnapshotSink> SnapshotSink for LimitedSink<'_, S> {
    fn session(&mut self, id: SessionId, timeout_ms: i32) {
        if self.take(ENTRY_BYTES).is_ok() {
            self.sink.session(id, timeout_ms);
        }
    }

    fn acl(&mut self, key: i64, acl: AclBytes<'_>) {
        if self.take(ENTRY_BYTES + 2 * acl.as_bytes().len()).is_ok() {
            self.sink.acl(key, acl);
        }
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl_key: i64, stat: &StoredStat) -> Result<(), String> {
        self.take_znode(path, data)?;
        self.sink.znode(path, data, acl_key, stat)
    }

    fn znodes(&mut self, records: &[u8]) -> Result<(), (usize, SnapshotBodyFault)> {
        each_znode(records, |path, data, _, _| self.take_znode(path, data))?;
        self.sink.znodes(records)
    }

    fn end(&mut self) -> Result<(), String> {
        self.take(0)?;
        self.sink.end()
    }
}
