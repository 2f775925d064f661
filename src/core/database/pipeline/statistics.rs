//! Statistics of requests and connections, as `srvr`, `stat` and `cons` show them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

use super::activity::Activity;
use super::unread_answers::UnreadResponses;
use crate::database::auth::IntendedEnsemble;
use crate::metrics::{AdvancedSummary, BasicSummary, Counter, Metrics};
use crate::pulse::Pulse;
use crate::time::{Instant, Millis};
use crate::wire::proto::{EventType, OpCode, ReplyHeader};

/// The statistics of a server, over all connections (ops-surface.md 1.3).
#[derive(Debug)]
pub struct ServerStatistics {
    /// Counts the received frames, except four-letter words.
    pub(super) pulse: Arc<Pulse>,
    requests_at_reset: AtomicU64,
    words_received: AtomicU64,
    packets_sent: AtomicU64,
    /// Holds `readlatency` and `updatelatency`.
    metrics: Arc<Metrics>,
    /// The shortest and the longest latency since the last reset, ms.
    latency_min_ms: AtomicU64,
    latency_max_ms: AtomicU64,
    /// The number of latencies that `metrics` had at the last reset. `srst` does not reset the metrics themselves.
    latency_count_at_reset: AtomicU64,
    /// The sum of the latencies that `metrics` had at the last reset, ms.
    latency_sum_at_reset: AtomicU64,
    /// Size of the last, smallest and largest reply, bytes; -1 before the first.
    response_last: AtomicI64,
    response_min: AtomicI64,
    response_max: AtomicI64,
    /// Failed logins.
    pub auth_failed: AtomicU64,
    /// Requests that clients have sent and that are not answered yet.
    pub outstanding: AtomicI64,
    /// Bytes of large requests in flight.
    pub large_request_bytes: AtomicI64,
    /// Large requests that were refused.
    pub large_requests_rejected: AtomicU64,
    /// Requests that were refused because they waited too long.
    pub throttled_ops: AtomicU64,
    /// Flushes of the log that took longer than `fsync.warningthresholdms`.
    pub slow_flushes: AtomicU64,
    /// The time that a flush of the log takes whatever its size, ms.
    pub flush_latency_ms: AtomicU64,
    /// The bytes that clients leave unread.
    pub unread: UnreadResponses,
    /// What clients ask for most.
    pub activity: Activity,
}

/// Times from a request to its reply.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Latency {
    /// The shortest, ms; 0 without requests.
    pub min_ms: u64,
    /// The mean, ms; 0 without requests.
    pub mean_ms: f64,
    /// The longest, ms.
    pub max_ms: u64,
}

/// The times from a request to its reply, added up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LatencyTotals {
    /// The number of requests.
    pub count: u64,
    /// The sum of their latencies, ms.
    pub sum_ms: u64,
}

/// Sizes of replies, bytes. Each is -1 before the first reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResponseBytes {
    /// The last reply.
    pub last: i64,
    /// The smallest reply.
    pub min: i64,
    /// The largest reply.
    pub max: i64,
}

/// What the statistics need to know of a request that is being answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestTimes {
    pub(super) op: OpCode,
    pub(super) received_at: Instant,
    pub(super) answered_at: Instant,
}

impl RequestTimes {
    /// For a login, whose latency is not measured.
    pub(super) const fn unmeasured(op: OpCode) -> Self {
        Self { op, received_at: Instant::ORIGIN, answered_at: Instant::ORIGIN }
    }

    #[inline]
    pub(super) const fn latency(self) -> Millis {
        self.answered_at.since(self.received_at)
    }
}

/// The sizes of one or more replies, bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplySizes {
    pub(super) count: u64,
    sum: u64,
    last: i64,
    min: i64,
    max: i64,
}

impl ReplySizes {
    pub(super) const fn one(bytes: usize) -> Self {
        Self { count: 1, sum: bytes as u64, last: bytes as i64, min: bytes as i64, max: bytes as i64 }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.count += 1;
        self.sum += bytes as u64;
        self.last = bytes as i64;
        self.min = self.min.min(self.last);
        self.max = self.max.max(self.last);
    }
}

impl Default for ServerStatistics {
    fn default() -> Self {
        Self::new(Arc::default(), Arc::default())
    }
}

impl ServerStatistics {
    /// New statistics. Latencies are stored in `metrics`.
    #[must_use]
    pub fn new(metrics: Arc<Metrics>, pulse: Arc<Pulse>) -> Self {
        Self {
            pulse,
            requests_at_reset: AtomicU64::new(0),
            words_received: AtomicU64::new(0),
            packets_sent: AtomicU64::new(0),
            metrics,
            latency_min_ms: AtomicU64::new(u64::MAX),
            latency_max_ms: AtomicU64::new(0),
            latency_count_at_reset: AtomicU64::new(0),
            latency_sum_at_reset: AtomicU64::new(0),
            response_last: AtomicI64::new(-1),
            response_min: AtomicI64::new(-1),
            response_max: AtomicI64::new(-1),
            auth_failed: AtomicU64::new(0),
            outstanding: AtomicI64::new(0),
            large_request_bytes: AtomicI64::new(0),
            large_requests_rejected: AtomicU64::new(0),
            throttled_ops: AtomicU64::new(0),
            slow_flushes: AtomicU64::new(0),
            flush_latency_ms: AtomicU64::new(0),
            unread: UnreadResponses::default(),
            activity: Activity::default(),
        }
    }

    /// Counts a received four-letter word.
    pub fn count_word(&self) {
        self.words_received.fetch_add(1, Relaxed);
    }

    /// Counts a reply of `bytes` bytes. `kind` selects the latency metric, of reads or of updates; `None` for out-of-order
    /// replies, whose latency is not recorded.
    pub fn count_reply(&self, bytes: usize, kind: Option<AdvancedSummary>, latency: Millis) {
        self.count_replies(ReplySizes::one(bytes), kind, latency);
    }

    /// Counts several replies with the same latency, as [`Self::count_reply`] does for one.
    #[inline]
    pub(super) fn count_replies(&self, sizes: ReplySizes, kind: Option<AdvancedSummary>, latency: Millis) {
        let ReplySizes { count, sum, last, min, max } = sizes;
        if let Some(kind) = kind {
            self.count_latencies(kind, latency, count);
        }
        self.packets_sent.fetch_add(count, Relaxed);
        self.metrics.count(Counter::response_bytes, sum);
        self.response_last.store(last, Relaxed);
        // The extremes rarely change, and a load is much cheaper than an atomic update.
        if max > self.response_max.load(Relaxed) {
            self.response_max.fetch_max(max, Relaxed);
        }
        if min < self.response_min.load(Relaxed) || self.response_min.load(Relaxed) == -1 {
            self.response_min.store(min, Relaxed);
        }
    }

    /// Counts the time from requests to their replies. `kind` is the metric of reads or that of updates.
    #[inline]
    pub(super) fn count_latencies(&self, kind: AdvancedSummary, latency: Millis, times: u64) {
        let Millis(millis) = latency;
        self.metrics.advanced(kind).add_times(millis, times);
        if millis < self.latency_min_ms.load(Relaxed) {
            self.latency_min_ms.fetch_min(millis, Relaxed);
        }
        if millis > self.latency_max_ms.load(Relaxed) {
            self.latency_max_ms.fetch_max(millis, Relaxed);
        }
    }

    /// Counts a client's operation in `op_count_*`: a write after its success, a read when it begins. The total is only
    /// computed for reports, so that each read costs one atomic addition and not two.
    #[inline]
    pub fn count_operation(&self, op: OpCode) {
        self.count_operations(op, 1);
    }

    #[inline]
    pub(super) fn count_operations(&self, op: OpCode, times: u64) {
        if let Some(counter) = operation_counter(op) {
            self.metrics.count(counter, times);
        }
    }

    /// Counts a client's write that was applied: how many of its requests were not answered before, and how many reads had
    /// waited for this write. Most clients send one write at a time: for these nothing is counted, so that they stay cheap.
    pub fn count_session_queue(&self, queued: usize, reads: usize) {
        if queued < 2 {
            return;
        }
        self.metrics.sample(BasicSummary::requests_in_session_queue, queued as u64);
        self.metrics.sample(BasicSummary::reads_after_write_in_session_queue, reads as u64);
    }

    /// Counts a response whose client has disconnected.
    pub fn count_stale_reply(&self) {
        self.metrics.count(Counter::stale_replies, 1);
    }

    /// Counts the result of checking which ensemble a client wants.
    pub fn count_ensemble_check(&self, meant: IntendedEnsemble) {
        let counter = match meant {
            IntendedEnsemble::Any => Counter::ensemble_auth_skip,
            IntendedEnsemble::This => Counter::ensemble_auth_success,
            IntendedEnsemble::Another => Counter::ensemble_auth_fail,
        };
        self.metrics.count(counter, 1);
    }

    /// Counts an event that has triggered this many `watches`. [`Self::count_event_frames`] counts what is sent.
    pub fn count_event(&self, event: EventType, watches: usize) {
        let kind = match event {
            EventType::Created => BasicSummary::node_created_watch_count,
            EventType::Deleted => BasicSummary::node_deleted_watch_count,
            EventType::DataChanged => BasicSummary::node_changed_watch_count,
            EventType::ChildrenChanged => BasicSummary::node_children_watch_count,
        };
        self.metrics.sample(kind, watches as u64);
    }

    /// Counts the frame of an event that is sent to this many `clients`.
    pub fn count_event_frames(&self, clients: usize, frame_bytes: usize) {
        // The length field before the frame does not count as bytes of events.
        let event_bytes = frame_bytes.saturating_sub(4);
        self.packets_sent.fetch_add(clients as u64, Relaxed);
        self.metrics.count(Counter::watch_bytes, (clients * event_bytes) as u64);
    }

    /// Counts a sent frame that is not a reply to a request.
    pub fn sent(&self) {
        self.packets_sent.fetch_add(1, Relaxed);
    }

    /// Received frames.
    #[must_use]
    pub fn packets_received(&self) -> u64 {
        self.pulse.requests().saturating_sub(self.requests_at_reset.load(Relaxed)) + self.words_received.load(Relaxed)
    }

    /// Sent frames.
    #[must_use]
    pub fn packets_sent(&self) -> u64 {
        self.packets_sent.load(Relaxed)
    }

    /// Times from a request to its reply, for reads and updates together.
    #[must_use]
    pub fn latency(&self) -> Latency {
        let LatencyTotals { count, sum_ms } = self.latencies();
        // The metrics may have been reset meanwhile.
        let count = count.saturating_sub(self.latency_count_at_reset.load(Relaxed));
        let sum_ms = sum_ms.saturating_sub(self.latency_sum_at_reset.load(Relaxed));
        if count == 0 {
            return Latency { min_ms: 0, mean_ms: 0.0, max_ms: 0 };
        }
        Latency {
            min_ms: self.latency_min_ms.load(Relaxed),
            mean_ms: sum_ms as f64 / count as f64,
            max_ms: self.latency_max_ms.load(Relaxed),
        }
    }

    /// The latencies since the last reset of the metrics.
    #[must_use]
    pub fn latencies(&self) -> LatencyTotals {
        let reads = self.metrics.advanced(AdvancedSummary::readlatency);
        let updates = self.metrics.advanced(AdvancedSummary::updatelatency);
        LatencyTotals { count: reads.count() + updates.count(), sum_ms: reads.sum() + updates.sum() }
    }

    /// The sizes of the replies since the last reset.
    #[must_use]
    pub fn response_bytes(&self) -> ResponseBytes {
        ResponseBytes {
            last: self.response_last.load(Relaxed),
            min: self.response_min.load(Relaxed),
            max: self.response_max.load(Relaxed),
        }
    }

    /// `srst`: resets the statistics. If the metrics are reset as well, that has to be done first.
    pub fn reset(&self) {
        self.requests_at_reset.store(self.pulse.requests(), Relaxed);
        self.words_received.store(0, Relaxed);
        self.packets_sent.store(0, Relaxed);
        self.latency_min_ms.store(u64::MAX, Relaxed);
        self.latency_max_ms.store(0, Relaxed);
        let LatencyTotals { count, sum_ms } = self.latencies();
        self.latency_count_at_reset.store(count, Relaxed);
        self.latency_sum_at_reset.store(sum_ms, Relaxed);
        for size in [&self.response_last, &self.response_min, &self.response_max] {
            size.store(-1, Relaxed);
        }
    }
}

/// The counter of an operation. As in Apache, operations that differ only in their arguments share one.
const fn operation_counter(op: OpCode) -> Option<Counter> {
    Some(match op {
        OpCode::ADD_WATCH => Counter::op_count_add_watch,
        OpCode::CHECK | OpCode::CHECK_NOT_EXISTS | OpCode::CHECK_STAT => Counter::op_count_check,
        OpCode::CHECK_WATCHES => Counter::op_count_check_watches,
        OpCode::CLOSE_SESSION => Counter::op_count_close_session,
        OpCode::CREATE
        | OpCode::CREATE2
        | OpCode::CREATE_CONTAINER
        | OpCode::CREATE_TTL
        | OpCode::CREATE_IF_NOT_EXISTS => Counter::op_count_create,
        OpCode::CREATE_SESSION => Counter::op_count_create_session,
        OpCode::DELETE | OpCode::DELETE_CONTAINER | OpCode::TRY_REMOVE | OpCode::REMOVE_RECURSIVE => {
            Counter::op_count_delete
        }
        OpCode::EXISTS => Counter::op_count_exists,
        OpCode::GET_ACL => Counter::op_count_get_acl,
        OpCode::GET_ALL_CHILDREN_NUMBER => Counter::op_count_get_all_children_number,
        OpCode::GET_CHILDREN
        | OpCode::GET_CHILDREN2
        | OpCode::FILTERED_LIST
        | OpCode::LIST_WITH_STATS_AND_DATA
        | OpCode::LIST_RECURSIVE
        | OpCode::LIST_WITH_OPTIONS => Counter::op_count_get_children,
        OpCode::GET_DATA => Counter::op_count_get_data,
        OpCode::GET_EPHEMERALS => Counter::op_count_get_ephemerals,
        OpCode::MULTI => Counter::op_count_multi,
        OpCode::MULTI_READ => Counter::op_count_multi_read,
        OpCode::PING => Counter::op_count_ping,
        OpCode::RECONFIG => Counter::op_count_reconfig,
        OpCode::REMOVE_WATCHES => Counter::op_count_remove_watches,
        OpCode::SET_ACL => Counter::op_count_set_acl,
        OpCode::SET_DATA => Counter::op_count_set_data,
        OpCode::SET_WATCHES | OpCode::SET_WATCHES2 => Counter::op_count_set_watches,
        OpCode::SYNC => Counter::op_count_sync,
        OpCode::WHO_AM_I => Counter::op_count_who_am_i,
        _ => return None,
    })
}

/// The statistics of one connection (ops-surface.md 1.5).
#[derive(Debug, Clone, Copy, Default)]
pub struct ConnectionStatistics {
    /// Received frames.
    pub received: u64,
    /// Sent frames.
    pub sent: u64,
    /// The operation of the last request; `None` before the first.
    pub last_op: Option<OpCode>,
    /// The xid of the last request, not counting pings and others with a negative xid; -1 before the first.
    pub last_cxid: i32,
    /// The zxid in the last reply.
    pub last_zxid: i64,
    /// When the last reply was sent.
    pub last_response_at: Instant,
    /// How long the last request took, ms.
    pub last_latency_ms: u32,
    /// The shortest latency of a request, ms.
    pub min_latency_ms: u32,
    /// The longest latency of a request, ms.
    pub max_latency_ms: u32,
    /// The sum of the latencies of all requests, ms.
    pub sum_latency_ms: u64,
    /// Answered requests.
    pub count: u64,
}

impl ConnectionStatistics {
    /// Counts an answered request.
    pub(super) fn count_reply(&mut self, times: RequestTimes, header: ReplyHeader) {
        let latency = times.latency();
        self.sent += 1;
        self.last_op = Some(times.op);
        // As in Apache, the special xids, such as that of a ping, do not replace the xid of the last request.
        if header.xid >= 0 {
            self.last_cxid = header.xid;
        }
        self.last_zxid = header.zxid.0;
        self.last_response_at = times.answered_at;
        let millis = u32::try_from(latency.0).unwrap_or(u32::MAX);
        self.last_latency_ms = millis;
        self.min_latency_ms = if self.count == 0 { millis } else { self.min_latency_ms.min(millis) };
        self.max_latency_ms = self.max_latency_ms.max(millis);
        self.sum_latency_ms += latency.0;
        self.count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::ids::Zxid;
    use crate::wire::proto::ErrorCode;

    #[test]
    fn a_ping_keeps_the_xid_of_the_last_request() {
        let mut statistics = ConnectionStatistics { last_cxid: -1, ..ConnectionStatistics::default() };
        let mut last_cxid_after = |op, xid| {
            let header = ReplyHeader { xid, zxid: Zxid::ZERO, error: ErrorCode::OK };
            statistics.count_reply(RequestTimes::unmeasured(op), header);
            statistics.last_cxid
        };
        assert_eq!(last_cxid_after(OpCode::PING, ReplyHeader::PING_XID), -1);
        assert_eq!(last_cxid_after(OpCode::GET_DATA, 0), 0);
        assert_eq!(last_cxid_after(OpCode::GET_DATA, 7), 7);
        assert_eq!(last_cxid_after(OpCode::PING, ReplyHeader::PING_XID), 7);
    }

    #[test]
    fn latencies_count_reads_and_updates_since_the_last_reset() {
        let metrics = Arc::new(Metrics::default());
        let statistics = ServerStatistics::new(Arc::clone(&metrics), Arc::default());
        let told = || {
            let Latency { min_ms, mean_ms, max_ms } = statistics.latency();
            (min_ms, mean_ms, max_ms)
        };
        assert_eq!(told(), (0, 0.0, 0));
        statistics.count_reply(9, Some(AdvancedSummary::readlatency), Millis(1));
        statistics.count_reply(9, Some(AdvancedSummary::updatelatency), Millis(6));
        statistics.count_reply(9, None, Millis(100));
        assert_eq!((told(), statistics.packets_sent()), ((1, 3.5, 6), 3));
        statistics.reset();
        assert_eq!((told(), metrics.advanced(AdvancedSummary::readlatency).count()), ((0, 0.0, 0), 1));
        statistics.count_reply(9, Some(AdvancedSummary::readlatency), Millis(2));
        assert_eq!(told(), (2, 2.0, 2));
        metrics.reset();
        statistics.reset();
        statistics.count_reply(9, Some(AdvancedSummary::readlatency), Millis(4));
        assert_eq!((told(), metrics.advanced(AdvancedSummary::readlatency).sum()), ((4, 4.0, 4), 4));
    }
}
