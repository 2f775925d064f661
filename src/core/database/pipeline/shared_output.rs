//! Output that many connections send and that is stored once: a large response that a crowd of clients asks for, and the events
//! that they have not read yet.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use crate::wire::proto::{OpCode, Stat};

/// The size of a buffer for events. One unread event keeps its whole buffer.
const EVENT_BUFFER_BYTES: usize = 16 << 10;

/// Bytes that are only ever appended to, within the capacity that they have from the start.
#[derive(Debug)]
struct SharedBuffer {
    bytes: RwLock<Vec<u8>>,
    capacity: usize,
    /// The size of all buffers, to which this one adds its `capacity`.
    total: Arc<AtomicUsize>,
}

impl Drop for SharedBuffer {
    fn drop(&mut self) {
        self.total.fetch_sub(self.capacity, Relaxed);
    }
}

/// A part of a shared buffer.
#[derive(Clone, Debug)]
pub(super) struct SharedBytes {
    buffer: Arc<SharedBuffer>,
    pub(super) range: Range<usize>,
}

impl SharedBytes {
    fn all_of(buffer: Arc<SharedBuffer>) -> Self {
        let range = 0..buffer.bytes.read().len();
        Self { buffer, range }
    }

    /// Fills `out` with the first bytes.
    pub(super) fn copy_to(&self, out: &mut [u8]) {
        let buffer = self.buffer.bytes.read();
        let bytes = &buffer[self.range.clone()];
        out.copy_from_slice(&bytes[..out.len()]);
    }

    pub(super) fn is_in_buffer_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.buffer, &other.buffer)
    }

    /// The memory that cannot be freed while this value exists, bytes.
    pub(super) fn buffer_bytes(&self) -> usize {
        self.buffer.capacity
    }
}

/// What determines the record of a response.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordKey<'a> {
    pub(super) path: &'a str,
    pub(super) op: OpCode,
    pub(super) stat: Stat,
}

#[derive(Debug)]
struct SharedRecord {
    stat: Stat,
    buffer: Weak<SharedBuffer>,
    /// The bytes of data or names in it.
    content_bytes: usize,
}

/// Finds the buffers that connections still need. It keeps none alive.
#[derive(Debug, Default)]
pub(super) struct SharedOutput {
    total: Arc<AtomicUsize>,
    records: Mutex<HashMap<(Box<str>, OpCode), SharedRecord>>,
    /// The buffer to which the last event was appended.
    events: Mutex<Weak<SharedBuffer>>,
}

impl SharedOutput {
    /// The size of all buffers, bytes.
    pub(super) fn total(&self) -> usize {
        self.total.load(Relaxed)
    }

    fn buffer(&self, bytes: Vec<u8>) -> Arc<SharedBuffer> {
        let capacity = bytes.capacity();
        self.total.fetch_add(capacity, Relaxed);
        Arc::new(SharedBuffer { bytes: RwLock::new(bytes), capacity, total: Arc::clone(&self.total) })
    }

    /// A record that another connection has yet to send, and the bytes of data or names in it.
    pub(super) fn record(&self, key: &RecordKey<'_>) -> Option<(SharedBytes, usize)> {
        let records = self.records.lock();
        let record = records.get(&(key.path.into(), key.op)).filter(|record| record.stat == key.stat)?;
        Some((SharedBytes::all_of(record.buffer.upgrade()?), record.content_bytes))
    }

    pub(super) fn add_record(&self, key: &RecordKey<'_>, bytes: Vec<u8>, content_bytes: usize) -> SharedBytes {
        let buffer = self.buffer(bytes);
        let record = SharedRecord { stat: key.stat, buffer: Arc::downgrade(&buffer), content_bytes };
        self.records.lock().insert((key.path.into(), key.op), record);
        SharedBytes::all_of(buffer)
    }

    pub(super) fn forget_sent_records(&self) {
        self.records.lock().retain(|_, record| record.buffer.strong_count() > 0);
    }

    /// Stores an event right after the last one, so that a connection needs only one range for a run of events.
    pub(super) fn add_event(&self, frame: &[u8]) -> SharedBytes {
        let mut last = self.events.lock();
        let buffer = match last.upgrade() {
            Some(buffer) if buffer.bytes.read().len() + frame.len() <= buffer.capacity => buffer,
            Some(_) | None => self.buffer(Vec::with_capacity(EVENT_BUFFER_BYTES.max(frame.len()))),
        };
        *last = Arc::downgrade(&buffer);
        let mut bytes = buffer.bytes.write();
        let start = bytes.len();
        bytes.extend_from_slice(frame);
        let range = start..bytes.len();
        drop(bytes);
        SharedBytes { buffer, range }
    }
}
