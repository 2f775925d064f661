//! What holds for every client connection whenever it is not locked. Only tests call this.

use super::{ClientConnection, ConnectionPhase, QueuedRequest};
use crate::database::pipeline::Intake;
use crate::database::pipeline::admission::PoolShare;
use crate::database::pipeline::read::SLICE_BYTES;
use crate::wire::ids::SessionId;

impl ClientConnection {
    /// Checks the invariants of the connection and of its `intake`.
    ///
    /// # Panics
    /// If one of them is violated.
    pub fn check_invariants(&self, intake: &Intake) {
        let state = self.lock();
        let id = self.id;

        // `open` sets the phase, the session and the heartbeat together, and no phase leads back to an earlier one.
        let has_session = state.session != SessionId::NONE;
        assert_eq!(has_session, state.heartbeat.is_some(), "[connection] {id:?} has only half of a session");
        match state.phase {
            ConnectionPhase::New | ConnectionPhase::Connecting => {
                assert!(!has_session, "[connection] {id:?} has a session before it is open");
            }
            ConnectionPhase::Open | ConnectionPhase::Held { .. } => {
                assert!(has_session, "[connection] {id:?} is open without a session");
            }
            ConnectionPhase::Closing => {}
        }

        // Only an open connection takes requests, and closing it drops them. That frees their shares of the pools.
        assert!(state.is_open() || state.waiting() == 0, "[connection] {id:?} is not open, but has queued requests");

        intake.check_invariants();
        let Some(queue) = &state.queue else { return };

        // Each sum changes only where a request enters or leaves the queue. A sum that drifted would pause the connection forever.
        let mut waiting_bytes = 0;
        let mut expected_bytes = 0;
        let mut has_write = false;
        for request in &queue.waiting {
            match request {
                QueuedRequest::Write { bytes, .. } => {
                    waiting_bytes += bytes;
                    has_write = true;
                }
                QueuedRequest::Read(read) => {
                    waiting_bytes += read.body.len();
                    expected_bytes += read.expected_bytes;
                }
            }
        }
        assert_eq!(queue.waiting_bytes, waiting_bytes, "[connection] {id:?} miscounts its queued requests");
        assert_eq!(queue.expected_bytes, expected_bytes, "[connection] {id:?} miscounts its expected responses");

        // Responses are in the order of the requests. Answering a write, or ending a hold, also answers the reads behind
        // it. So a read is first in the queue only if it was deferred. Receiving a write answers such a read at once: it must
        // not see that write.
        if let Some(QueuedRequest::Read(first)) = queue.waiting.front()
            && !state.is_held()
        {
            assert_eq!(first.expected_bytes, SLICE_BYTES, "[connection] {id:?} has a read that waits for nothing");
            assert!(!has_write, "[connection] {id:?} has a write in flight behind an unanswered read");
        }

        queue.chunks.check_invariants();
    }

    /// Calls `visit` with each share of a pool that the connection's writes in flight hold.
    pub(in crate::database::pipeline) fn visit_shares(&self, visit: &mut impl FnMut(&PoolShare)) {
        let state = self.lock();
        let Some(queue) = &state.queue else { return };
        for request in &queue.waiting {
            let QueuedRequest::Write { permit: Some(permit), .. } = request else { continue };
            if let Some(turn) = &permit.turn {
                visit(&turn.share);
            }
            if let Some(slot) = &permit.slot {
                visit(slot);
            }
        }
    }
}
