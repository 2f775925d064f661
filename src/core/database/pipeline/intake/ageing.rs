//! When a session ages although its client has sent requests that are not handled yet (docs/operator-guide/overload.md).
//!
//! Bytes from the client always renew its session. Without them, **a session ages only while the server waits for its client**. What
//! the connection waits for at the end of a pass decides that, and no earlier wait does.

use super::{Intake, IntakePass};
use crate::database::pipeline::client_connection::keep_alive;
use crate::time::Instant;

impl Intake {
    /// Since when a client that has a backlog has sent nothing. `None` without a backlog, or if the client has left.
    #[inline]
    pub(super) fn silent_since(&self) -> Option<Instant> {
        let backlog = self.backlog()?;
        if backlog.has_ended { None } else { Some(backlog.heard_at) }
    }
}

impl IntakePass<'_> {
    /// Renews the session of a client that has a backlog, unless the silence since `silent_since` is the client's own.
    pub(super) fn excuse_silence(&mut self, silent_since: Instant, now: Instant) {
        let waits_for_client = self.outcome.waits_for_client();
        let is_excused = if self.outcome.is_backlog_full {
            // The server does not read, so it cannot see pings. But a socket that is full takes output only if its client reads.
            !waits_for_client || self.context.has_taken_output
        } else {
            // The C library sends no ping until all its requests are answered. A rate limit ends after half a timeout of silence
            // (`Waiting::release_at`), so a frozen client's backlog is usually gone before it could renew anything.
            let is_late = now >= silent_since + self.state.timeout().duration() / 5 * 3;
            // Output is no sign of life here: the kernel of a frozen process takes many megabytes.
            !waits_for_client && is_late && self.outcome.frames > 0
        };
        if !is_excused || !self.state.is_open() {
            return;
        }
        keep_alive(self.database, self.context.connection, &mut self.state, now);
        // A client that cannot be heard is not known to be silent, so its rate limit goes on.
        if self.outcome.is_backlog_full
            && let Some(backlog) = self.intake.backlog_mut()
        {
            backlog.heard_at = now;
        }
    }
}
