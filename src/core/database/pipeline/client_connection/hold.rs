//! A connection while its server has no leader: requests are read and wait, and nothing new is sent (rule C1 of
//! docs/internals/replication.md). Txns that the server applies meanwhile may still be lost, so their responses and events are withheld too.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use super::{ClientConnection, ConnectionPhase, ConnectionState, answer_waiting};
use crate::database::pipeline::Database;
use crate::database::session::Heartbeat;
use crate::time::Instant;

/// How far a connection is with its claim (rule C2 of docs/internals/replication.md).
#[repr(u8)]
pub(super) enum ClaimState {
    /// It needs none, or its requests need not wait for the one that it has made.
    Settled,
    /// Its client has reconnected, and no claim is made yet.
    Due,
    /// Its requests wait until the claim is committed.
    Awaited,
}

impl ConnectionState {
    /// Withholds everything that is added to the output from now on.
    pub fn hold(&mut self) {
        let chunks = self.all_in_chunks();
        chunks.before_hold = chunks.bytes;
        self.phase = ConnectionPhase::Held { closes: false };
    }

    /// Whether the output is withheld.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        matches!(self.phase, ConnectionPhase::Held { .. })
    }

    /// The activity of the session.
    #[must_use]
    pub const fn heartbeat(&self) -> Option<&Arc<Heartbeat>> {
        self.heartbeat.as_ref()
    }

    /// When the session's lease ends; `None` if it needs none.
    #[must_use]
    pub fn lease_end(&self, confirmed_at: Instant) -> Option<Instant> {
        self.heartbeat.as_ref()?.lease_end(confirmed_at, self.timeout)
    }
}

impl ClientConnection {
    /// Whether the client accepts a read-only server.
    #[must_use]
    pub fn accepts_read_only(&self) -> bool {
        self.accepts_read_only.load(Relaxed)
    }

    /// Notes what the client's connect request says about read-only servers.
    pub fn set_accepts_read_only(&self, accepts: bool) {
        self.accepts_read_only.store(accepts, Relaxed);
    }

    /// The client has reconnected, so a claim is due (rule C2 of docs/internals/replication.md).
    pub fn require_claim(&self) {
        self.claim.store(ClaimState::Due as u8, Relaxed);
    }

    /// Whether the caller has to make a claim now. Only the event loop changes that state.
    pub fn take_claim(&self) -> bool {
        let is_due = self.claim.load(Relaxed) == ClaimState::Due as u8;
        if is_due {
            self.claim.store(ClaimState::Settled as u8, Relaxed);
        }
        is_due
    }

    /// Lets all requests but pings and logins wait until the claim is committed. Call it before the connection opens.
    pub fn await_claim(&self) {
        self.claim.store(ClaimState::Awaited as u8, Relaxed);
    }

    /// Whether its requests wait until its claim is committed.
    #[must_use]
    #[inline]
    pub fn awaits_claim(&self) -> bool {
        self.claim.load(Relaxed) == ClaimState::Awaited as u8
    }

    /// No write from an earlier connection of the session can take effect any more, so the requests may be handled.
    pub(in crate::database::pipeline) fn claim_is_committed(&self) -> Option<Waker> {
        // Under the lock, so that the intake either sees the change or is woken.
        let mut state = self.lock();
        if self.awaits_claim() {
            self.claim.store(ClaimState::Settled as u8, Relaxed);
        }
        state.take_waker()
    }

    /// Sends what was withheld, and answers the reads that have waited for nothing else.
    pub fn release(self: &Arc<Self>, database: &Database, now: Instant, wake: &mut Vec<Waker>) {
        let mut state = self.lock();
        let ConnectionPhase::Held { closes } = state.phase else { return };
        state.phase = if closes { ConnectionPhase::Closing } else { ConnectionPhase::Open };
        let _reads = answer_waiting(database, self, &mut state, now, None);
        // The hold may have created the queue, and a connection that only reads should be small again.
        state.queue.take_if(|queue| queue.is_unused());
        self.announce_output(state, wake);
    }
}
