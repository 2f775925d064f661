//! Reserves file descriptors for the server's own files. Without a free descriptor, the server can neither roll the transaction
//! log nor write a snapshot.
//!
//! The kernel gives a new socket the lowest free descriptor, so that number shows how many are in use and nothing has to be
//! counted.

use std::io;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// Descriptors reserved for files and other servers. The same number again is reserved for the HTTP ports. If the process's limit
/// is low, each share is an eighth of it.
const RESERVED_MAX: u64 = 64;
/// Minimum interval between log messages about refused connections.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Which port has accepted a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PortKind {
    /// A client port.
    Client,
    /// The port of the admin server or of Prometheus. It still accepts connections when client ports do not, so that operators
    /// can find out which clients use up the descriptors.
    Http,
}

/// Refuses connections that would take the last descriptors, and logs that once a minute.
#[derive(Debug)]
pub struct DescriptorReserve {
    port: PortKind,
    last_logged: Option<Instant>,
    /// Connections refused since then.
    refused: u64,
}

impl DescriptorReserve {
    /// For the listener of this kind of port.
    pub const fn new(port: PortKind) -> Self {
        Self { port, last_logged: None, refused: 0 }
    }

    /// Whether there are enough descriptors to keep a connection that was just accepted.
    pub fn admits(&mut self, socket: &impl AsRawFd) -> bool {
        let Some(limit) = getrlimit(Resource::Nofile).current else { return true };
        let is_admitted =
            u64::try_from(socket.as_raw_fd()).is_ok_and(|number| number < descriptors_max(self.port, limit));
        if !is_admitted {
            self.log_refusal();
        }
        is_admitted
    }

    /// Logs an `accept` error if it is caused by a lack of descriptors; returns whether it is.
    pub fn log_if_shortage(&mut self, error: &io::Error) -> bool {
        let is_exhausted = matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE));
        if is_exhausted {
            self.log_refusal();
        }
        is_exhausted
    }

    fn log_refusal(&mut self) {
        let Some(refused) = self.count_refusal(Instant::now()) else { return };
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        tracing::error!(
            port = ?self.port,
            refused,
            limit,
            "connections are refused: nearly all file descriptors are in use, and zkd reserves the remaining ones for its own \
             files. Raise the limit (LimitNOFILE= in the systemd unit, ulimit -Hn), or find the clients that open so many \
             connections: the four-letter word cons lists them"
        );
    }

    /// Counts a refused connection. Returns how many were refused since the last log line if it is time for the next one.
    fn count_refusal(&mut self, now: Instant) -> Option<u64> {
        self.refused += 1;
        if self.last_logged.is_some_and(|at| now.duration_since(at) < LOG_INTERVAL) {
            return None;
        }
        self.last_logged = Some(now);
        Some(std::mem::take(&mut self.refused))
    }
}

/// If this many descriptors are in use, `port` accepts no more connections.
fn descriptors_max(port: PortKind, limit: u64) -> u64 {
    let reserved = (limit / 8).min(RESERVED_MAX);
    match port {
        PortKind::Client => limit - 2 * reserved,
        PortKind::Http => limit - reserved,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn descriptors_are_kept_for_files_first_and_for_http_next() {
        for (limit, clients, http) in [(120, 90, 105), (1024, 896, 960), (1 << 20, (1 << 20) - 128, (1 << 20) - 64)] {
            assert_eq!([PortKind::Client, PortKind::Http].map(|port| descriptors_max(port, limit)), [clients, http]);
        }
    }

    #[test]
    fn refused_connections_are_logged_once_a_minute() {
        let (mut reserve, began) = (DescriptorReserve::new(PortKind::Client), Instant::now());
        let logged = [0, 1, 59, 60, 61, 120].map(|seconds| reserve.count_refusal(began + Duration::from_secs(seconds)));
        assert_eq!(logged, [Some(1), None, None, Some(3), None, Some(2)]);
    }

    #[test]
    fn only_errors_about_descriptors_count_as_shortage() {
        let mut reserve = DescriptorReserve::new(PortKind::Http);
        assert!(reserve.log_if_shortage(&Errno::MFILE.into()) && reserve.log_if_shortage(&Errno::NFILE.into()));
        assert!(!reserve.log_if_shortage(&Errno::CONNABORTED.into()));
    }
}
