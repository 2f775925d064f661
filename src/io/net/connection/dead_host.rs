//! Finds out whether the host of a client is dead, while the server cannot hear the client.
//!
//! With a full backlog, a session is renewed on trust, and then by what the socket has received long ago. The client gets responses
//! meanwhile, so the kernel can tell when its host no longer acknowledges them.

use socket2::SockRef;
use zkd_core::database::pipeline::IntakeOutcome;

use super::ConnectionIo;
use crate::platform::set_unacknowledged_timeout;

impl ConnectionIo {
    /// The kernel's timeout also ends a connection whose receive window stays closed. That is normal for a slow reader behind a proxy,
    /// so it is set only while the session would not age otherwise.
    #[inline]
    pub(super) fn watch_host_if_unheard(&mut self, outcome: &IntakeOutcome) {
        if outcome.waits_for_client() {
            self.watch_host(false);
        } else if outcome.is_backlog_full {
            self.watch_host(true);
        }
    }

    #[inline]
    pub(super) fn watch_host(&mut self, is_watched: bool) {
        if self.is_host_watched != is_watched {
            self.is_host_watched = is_watched;
            self.set_kernel_timeout();
        }
    }

    #[cold]
    fn set_kernel_timeout(&self) {
        let Some(socket) = self.stream.socket() else { return };
        // Client libraries give up a connection on which they have received nothing for this long.
        let silence_max = self.session_timeout().map(|timeout| timeout * 2 / 3);
        let timeout = if self.is_host_watched { silence_max } else { None };
        if let Err(error) = set_unacknowledged_timeout(&SockRef::from(socket), timeout) {
            tracing::debug!(client = %self.connection.address(), %error, "cannot set the TCP timeout of a client connection");
        }
    }
}
