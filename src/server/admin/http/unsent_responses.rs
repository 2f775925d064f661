//! Limits the memory of the responses that the callers of an HTTP port have yet to read.
//!
//! At the limit, the connections whose responses have waited longest are closed. Refusing new requests instead would let a few
//! stalled callers keep the monitoring out.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// A smaller response still has buffers in HTTP and TLS, and a report has its next slice and what it needs for the rest.
const COUNTED_BYTES_MIN: usize = 256 << 10;

/// The large responses of one port.
#[derive(Debug, Default)]
pub(super) struct UnsentResponses(Mutex<Responses>);

#[derive(Debug, Default)]
struct Responses {
    next: u64,
    bytes: usize,
    /// The size of each, and the signal that closes its connection. The oldest is first.
    waiting: BTreeMap<u64, (usize, Arc<Notify>)>,
}

/// While this exists, a response is counted.
#[derive(Debug)]
pub(super) struct UnsentResponse {
    all: Arc<UnsentResponses>,
    number: u64,
}

impl UnsentResponses {
    /// Counts a response, and closes other connections until the sum is at most `bytes_max`. One response alone may have any size.
    pub(super) fn add(self: &Arc<Self>, bytes: usize, bytes_max: usize, close: &Arc<Notify>) -> UnsentResponse {
        let bytes = bytes.max(COUNTED_BYTES_MIN);
        let mut responses = self.0.lock();
        responses.bytes += bytes;
        while responses.bytes > bytes_max
            && let Some((_, (freed, close))) = responses.waiting.pop_first()
        {
            responses.bytes -= freed;
            close.notify_one();
        }
        responses.next += 1;
        let number = responses.next;
        responses.waiting.insert(number, (bytes, Arc::clone(close)));
        UnsentResponse { all: Arc::clone(self), number }
    }
}

impl Drop for UnsentResponse {
    fn drop(&mut self) {
        let mut responses = self.all.0.lock();
        if let Some((bytes, _)) = responses.waiting.remove(&self.number) {
            responses.bytes -= bytes;
        }
    }
}
