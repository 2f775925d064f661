//! What a connection holds for its requests, and how it holds less while that memory is short (`admission::footprint`).

use bytes::BytesMut;
use tracing::warn;

use super::stages::RequestStage;
use super::{Intake, IntakeContext, IntakePass, Wait, WaitReason};
use crate::database::pipeline::ConnectionState;
use crate::database::pipeline::admission::COPIES_IN_FLIGHT;
use crate::metrics::ClientLimit;
use crate::time::{Instant, Millis};

/// What a request in flight takes besides its bytes.
const REQUEST_OVERHEAD_BYTES: usize = 200;
/// So much of a connection's footprint is part of the memory for connections, and is not counted again.
const UNCOUNTED_BYTES: usize = 2 << 10;
/// How often a connection looks whether it may read a large TLS record. Thousands may wait for that.
const RECORD_RETRY_INTERVAL: Millis = Millis(200);

impl Intake {
    /// Updates the connection's footprint. What has come from the pools for large requests and backlogs is left out. Returns
    /// whether memory has just become short.
    #[inline]
    pub(super) fn count_memory(&mut self, context: &IntakeContext<'_>, state: &ConnectionState) -> bool {
        let admission = context.admission;
        let in_flight = state.waiting_bytes() * COPIES_IN_FLIGHT + state.waiting() * REQUEST_OVERHEAD_BYTES;
        let input = self.input_allocation.min(2 * admission.usual_large_bytes());
        let backlog = self.backlog().map_or(0, |backlog| backlog.capacity().min(admission.usual_small_bytes));
        let bytes = in_flight + input + backlog + context.decrypted_bytes;
        admission.footprints.set(&mut self.footprint, bytes.saturating_sub(UNCOUNTED_BYTES))
    }

    /// Notes the size of the input's buffer, which `BytesMut` no longer tells once bytes were taken from its start.
    #[inline]
    pub(super) fn note_input_allocation(&mut self) {
        let capacity = self.input.capacity();
        self.input_allocation = if capacity == 0 { 0 } else { self.input_allocation.max(capacity) };
    }

    /// Gives back the unused part of the input's buffer, unless that is reserved for the rest of a large request.
    #[cold]
    pub(super) fn shrink_input(&mut self) {
        let ticket = self.waiting.as_ref().and_then(|waiting| waiting.ticket.as_ref());
        let is_reserved = ticket.is_some_and(|ticket| matches!(ticket.stage, RequestStage::Receiving { .. }));
        if !is_reserved && self.input_allocation > 2 * self.input.len() {
            self.input = BytesMut::from(&self.input[..]);
            self.input_allocation = self.input.capacity();
        }
    }
}

impl IntakePass<'_> {
    /// A TLS record is decrypted whole, however little of it is read. So without memory for that, a connection begins no request.
    /// One that has begun goes on, because that frees memory.
    #[inline]
    pub(super) fn wait_for_record(&self, now: Instant) -> Option<Wait> {
        if !self.context.lacks_memory_for_record || !self.intake.input.is_empty() || !self.state.is_open() {
            return None;
        }
        Some(Wait { reason: WaitReason::Memory, deadline: Some(now + RECORD_RETRY_INTERVAL) })
    }

    #[cold]
    pub(super) fn report_shortage(&self) {
        if self.database.overload().reach(ClientLimit::Requests) {
            warn!(
                bytes = self.context.admission.footprints.max(),
                "the requests of all clients fill their share of memoryMaxBytes: all but small requests wait for their turn. \
                 Check the leader and the disks, or add memory"
            );
        }
    }
}
