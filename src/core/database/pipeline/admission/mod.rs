//! What the requests of all connections wait for, so that none takes the memory or the time of the others (docs/operator-guide/overload.md).

mod footprint;
mod pool;
mod rate_limits;
mod write_window;

use std::sync::Arc;

pub(super) use self::footprint::Footprint;
use self::footprint::Footprints;
pub(super) use self::pool::{Overdraft, Pool, PoolShare};
pub(super) use self::rate_limits::RateExcess;
use self::rate_limits::RateLimits;
use self::write_window::WriteWindow;
use super::{ClientConnection, Intake};
use crate::config::{Config, MemoryBudget, ServerRole};

/// The smallest write window, in units of [`AdmissionControl::usual_small_bytes`]. It has room for two writes of 512 KiB, so that one is
/// received while the other is flushed.
const WINDOW_MIN: usize = 80;
/// A write in flight exists several times: as request, as txn and in packets.
pub(super) const COPIES_IN_FLIGHT: usize = 4;
/// While memory for requests is short, what a connection may hold without a pool is divided by this. That leaves room for pings
/// and for the requests of a lock.
const SHORTAGE_DIVISOR: usize = 64;

/// The limits on connections and on their requests, which a reload replaces.
#[derive(Debug)]
pub struct ClientLimits {
    /// The settings in effect.
    pub settings: Arc<Config>,
    /// This server's share of `globalOutstandingLimit`, which more than two voters divide among them (client-protocol.md 10).
    pub(super) outstanding_max: i64,
    pub(super) rates: RateLimits,
}

impl ClientLimits {
    /// No client has used any of its rate yet.
    #[must_use]
    pub fn new(settings: &Arc<Config>) -> Self {
        let voters = i64::try_from(settings.members.count(ServerRole::Participant)).unwrap_or(i64::MAX);
        let followers = (voters - 1).max(1);
        let outstanding_max = (settings.outstanding_max / followers).max(1);
        Self { settings: Arc::clone(settings), outstanding_max, rates: RateLimits::new(settings) }
    }

    /// Whether the number of requests in flight is limited (`request_throttle_max_requests`).
    pub(super) fn throttles(&self) -> bool {
        self.settings.throttle.requests_max > 0
    }
}

/// The pools that all connections of a server share.
#[derive(Debug)]
pub struct AdmissionControl {
    /// [`AdmissionControl::small_bytes`] while memory is not short. Other sizes derive from it.
    pub(super) usual_small_bytes: usize,
    /// What all connections hold for their requests.
    pub(super) footprints: Footprints,
    /// Bytes of the large writes that are being received, or wait for their turn.
    pub(super) write_memory: Pool,
    /// Bytes of the large requests that are being received and are not writes.
    pub(super) read_memory: Pool,
    /// Bytes that clients have sent behind a request that waits.
    pub(super) backlogs: Pool,
    /// The write window: bytes of the writes in flight. A share of it is called a *turn*.
    pub(super) writes: Pool,
    /// Requests in flight, with `request_throttle_max_requests`.
    pub(super) outstanding: Pool,
    /// The right to prepare a long read, which one connection has at a time.
    pub(super) long_reads: Pool,
    /// The right to replay many changes to persistent watches, which one connection has at a time.
    pub(super) catch_ups: Pool,
}

impl AdmissionControl {
    /// Nothing is in flight.
    #[must_use]
    pub fn new(budget: &MemoryBudget, settings: &Config) -> Self {
        let admission = Self::scaled(16 << 10, budget.requests, budget.writes, settings);
        // A full write window alone is no shortage.
        let window_max = budget.writes.max(admission.window_bytes_min());
        admission.with_footprints_up_to(COPIES_IN_FLIGHT * window_max + budget.requests)
    }

    /// Memory for requests is short while the connections together hold more than `bytes` for them.
    #[must_use]
    pub fn with_footprints_up_to(self, bytes: usize) -> Self {
        Self { footprints: Footprints::new(bytes), ..self }
    }

    /// Pools of any size, so that tests reach the limits with little data. `requests` is the memory for requests that are being
    /// received, and `writes` the largest write window, both in bytes.
    #[must_use]
    pub fn scaled(small_bytes: usize, requests: usize, writes: usize, settings: &Config) -> Self {
        let window_min = WINDOW_MIN * small_bytes;
        let read_bytes = requests / 4;
        let admission = Self {
            usual_small_bytes: small_bytes,
            footprints: Footprints::new(usize::MAX),
            write_memory: Pool::new(requests - read_bytes, None),
            read_memory: Pool::new(read_bytes, None),
            backlogs: Pool::new(requests, None),
            writes: Pool::new(window_min, Some(WriteWindow::new(window_min, writes))),
            outstanding: Pool::new(0, None),
            long_reads: Pool::new(1, None),
            catch_ups: Pool::new(1, None),
        };
        admission.configure(settings);
        admission
    }

    /// Applies reloaded settings.
    pub fn configure(&self, settings: &Config) {
        let max = match usize::try_from(settings.throttle.requests_max) {
            Ok(0) | Err(_) => usize::MAX,
            Ok(max) => max,
        };
        self.outstanding.resize(max);
    }

    /// The most bytes that are read at once. A longer frame needs memory from a pool.
    #[must_use]
    #[inline]
    pub fn large_bytes(&self) -> usize {
        4 * self.small_bytes()
    }

    pub(super) const fn usual_large_bytes(&self) -> usize {
        4 * self.usual_small_bytes
    }

    /// A connection may have this many bytes in flight without a turn, and as many in its backlog.
    #[inline]
    pub(super) fn small_bytes(&self) -> usize {
        if self.is_memory_short() { self.usual_small_bytes / SHORTAGE_DIVISOR } else { self.usual_small_bytes }
    }

    #[inline]
    pub(super) fn is_memory_short(&self) -> bool {
        self.footprints.total() > self.footprints.max()
    }

    /// Whether a connection may decrypt a record that is longer than it may read. This ends later than the usual allowance, so
    /// that plaintext clients cannot keep those with TLS out.
    #[must_use]
    #[inline]
    pub fn has_memory_for_records(&self) -> bool {
        self.footprints.total() / 2 <= self.footprints.max()
    }

    pub(super) const fn window_bytes_min(&self) -> usize {
        WINDOW_MIN * self.usual_small_bytes
    }

    /// Checks the invariants of the pools, given all connections of the server. Only tests call this.
    ///
    /// # Panics
    /// If one of them is violated.
    pub fn check_invariants<'a>(&self, connections: impl Iterator<Item = (&'a ClientConnection, &'a Intake)>) {
        let pools = [
            &self.write_memory,
            &self.read_memory,
            &self.backlogs,
            &self.writes,
            &self.outstanding,
            &self.long_reads,
            &self.catch_ups,
        ];
        let mut sums = pools.map(|_| 0);
        let mut add = |share: &PoolShare| {
            let index = pools.iter().position(|pool| share.belongs_to(pool));
            sums[index.expect("a share of this server's pools")] += share.amount;
        };
        let mut footprints = 0;
        for (connection, intake) in connections {
            footprints += intake.footprint_bytes();
            connection.visit_shares(&mut add);
            intake.visit_shares(&mut add);
        }
        for (pool, sum) in pools.into_iter().zip(sums) {
            pool.check_invariants(sum);
        }
        assert_eq!(self.footprints.total(), footprints, "[pool] the footprints of the connections do not add up");
    }

    /// Whether any connection holds something that others may have to wait for.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        let pools =
            [&self.write_memory, &self.read_memory, &self.writes, &self.outstanding, &self.long_reads, &self.catch_ups];
        pools.iter().any(|pool| pool.used() > 0)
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
