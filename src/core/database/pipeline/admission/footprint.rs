//! Counts what connections hold for their requests. Each may hold some without asking a pool, which keeps ordinary requests
//! cheap. Thousands of connections together could then exceed the memory, so that allowance shrinks when their sum is too large.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The sum of the [`Footprint`]s of all connections.
#[derive(Debug)]
pub(crate) struct Footprints {
    total: Arc<AtomicUsize>,
    max: usize,
}

/// One connection's part of [`Footprints`]. Dropping it takes that back.
#[derive(Debug, Default)]
pub(crate) struct Footprint {
    total: Option<Arc<AtomicUsize>>,
    bytes: usize,
}

impl Footprints {
    pub(super) fn new(max: usize) -> Self {
        Self { total: Arc::default(), max }
    }

    pub(crate) const fn max(&self) -> usize {
        self.max
    }

    #[inline]
    pub(super) fn total(&self) -> usize {
        self.total.load(Relaxed)
    }

    /// Replaces a connection's part. Returns whether that has taken the sum above its limit.
    #[inline]
    pub(crate) fn set(&self, footprint: &mut Footprint, bytes: usize) -> bool {
        if bytes == footprint.bytes {
            return false;
        }
        let change = bytes.wrapping_sub(footprint.bytes);
        footprint.bytes = bytes;
        let before = footprint.total.get_or_insert_with(|| Arc::clone(&self.total)).fetch_add(change, Relaxed);
        before <= self.max && before.wrapping_add(change) > self.max
    }
}

impl Footprint {
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Footprint {
    fn drop(&mut self) {
        if let Some(total) = &self.total {
            total.fetch_sub(self.bytes, Relaxed);
        }
    }
}
