//! What the requests of all connections wait for, so that none takes the memory or the time of the others (docs/overload.md).

mod rate_limits;
mod write_window;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(super) use self::rate_limits::RateLimits;
pub(super) use self::write_window::WriteTurn;
use self::write_window::WriteWindow;
use crate::config::{Config, MemoryBudget, ServerRole};

/// The limits on connections and on their requests, which a reload replaces.
#[derive(Debug)]
pub struct ClientLimits {
    /// The settings in effect.
    pub settings: Arc<Config>,
    /// This server's share of `globalOutstandingLimit`, which more than two voters divide among them (CF-35).
    pub(super) outstanding_max: i64,
    pub(super) rates: RateLimits,
}

impl ClientLimits {
    /// No client has used any of its rate yet.
    #[must_use]
    pub fn new(settings: &Arc<Config>) -> Self {
        let voters = i64::try_from(settings.members.count(ServerRole::Participant)).unwrap_or(i64::MAX);
        let outstanding_max = (settings.outstanding_max / (voters - 1).max(1)).max(1);
        Self { settings: Arc::clone(settings), outstanding_max, rates: RateLimits::new(settings) }
    }
}

/// The limits that all connections of a server share. Those that wait are served in the order of their arrival.
#[derive(Debug)]
pub struct AdmissionControl {
    pub(super) writes: Arc<WriteWindow>,
    /// One permit for each byte of the large requests that are being received, or wait for their turn.
    request_room: Arc<Semaphore>,
    request_bytes_max: usize,
    /// How many connections wait for that room.
    waiting_for_room: AtomicUsize,
    /// One permit for each byte of the requests that are delayed.
    backlog_room: Arc<Semaphore>,
    /// One long multiRead is prepared at a time.
    pub(super) long_reads: Semaphore,
}

/// Counts a connection as waiting, until it is dropped.
struct WaitsForRoom<'a>(&'a AtomicUsize);

impl Drop for WaitsForRoom<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl AdmissionControl {
    /// Nothing is in flight.
    #[must_use]
    pub fn new(budget: &MemoryBudget) -> Self {
        Self {
            writes: WriteWindow::new(budget.writes),
            request_room: Arc::new(Semaphore::new(budget.requests)),
            request_bytes_max: budget.requests,
            waiting_for_room: AtomicUsize::new(0),
            backlog_room: Arc::new(Semaphore::new(budget.requests)),
            long_reads: Semaphore::new(1),
        }
    }

    /// Waits for the memory to receive a request of `bytes`.
    pub(super) async fn request_room(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.waiting_for_room.fetch_add(1, Relaxed);
        let _waits = WaitsForRoom(&self.waiting_for_room);
        let permits = u32::try_from(bytes.min(self.request_bytes_max)).ok()?;
        Arc::clone(&self.request_room).acquire_many_owned(permits).await.ok()
    }

    /// The memory for `bytes` more of delayed requests, for a connection that has `held` already. One connection gets only as
    /// much as it leaves to the others.
    pub(super) fn backlog_room(&self, held: usize, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.backlog_room).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()?;
        (held <= self.backlog_room.available_permits()).then_some(permit)
    }

    /// Whether a connection waits for the memory to receive a request.
    pub(super) fn is_request_room_wanted(&self) -> bool {
        self.waiting_for_room.load(Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_share_the_limit_of_outstanding_requests() {
        let limit = |members: &str| {
            let text = format!("dataDir=/d\nglobalOutstandingLimit=100\ninitLimit=5\nsyncLimit=2\n{members}");
            ClientLimits::new(&Config::parse("zoo.cfg", &text, &[]).expect("good").into()).outstanding_max
        };
        let voters = |count| (1..=count).map(|id| format!("server.{id}=a:1:2\n")).collect::<String>();
        assert_eq!([limit(""), limit(&voters(2)), limit(&voters(3)), limit(&voters(5))], [100, 100, 50, 25]);
        let observed = voters(3) + "server.4=b:1:2:observer\nserver.5=c:1:2:observer";
        assert_eq!(limit(&observed), 50, "observers do not reduce the share");
    }
}
