//! The busiest paths and the slowest requests, which `zkd top` shows. Only one request in [`SAMPLED`] is counted by path, so
//! that the others cost nothing.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use super::statistics::RequestTimes;
use crate::metrics::{Count, TopList};
use crate::time::{Instant, Millis};
use crate::wire::ids::SessionId;
use crate::wire::jute::text;
use crate::wire::proto::{MultiHeader, OpCode, OpKind, RequestHeader};

/// One in this many requests is counted by path.
const SAMPLED: u64 = 64;
/// A request that takes at least this long is slow.
pub(super) const SLOW_REQUEST_TIME: Millis = Millis(200);

const PATHS_MAX: usize = 200;
const SLOW_MAX: usize = 50;
/// Requests are counted for at least this time, and at most twice as long.
const WINDOW: Millis = Millis(10_000);
/// How late the reported end of a flush can be. The log thread has no clock of its own: it uses the last time of
/// the event loop.
const FLUSH_TIME_ERROR: Millis = Millis(1000);
/// Longer paths are truncated. Clients choose them, and nobody could read them.
const PATH_BYTES_MAX: usize = 200;

/// A slow request.
#[derive(Clone, Debug)]
pub struct SlowRequest {
    /// When it was answered.
    pub at: Instant,
    /// The requested operation.
    pub op: OpCode,
    /// Its path, if it has one.
    pub path: Option<String>,
    /// The client's address.
    pub client: SocketAddr,
    /// The session.
    pub session: SessionId,
    /// The time from the request to its response.
    pub took: Millis,
    /// Where it spent most of its time.
    pub stage: RequestStage,
}

/// Where a request has spent most of its time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestStage {
    /// It waited for other requests.
    Queue,
    /// It waited for a flush of this server's transaction log.
    Log,
    /// It waited for other servers: the leader, or a quorum of followers.
    Quorum,
}

/// Requests of the last seconds, by path.
#[derive(Clone, Debug, Default)]
pub struct BusyPaths {
    /// The busiest paths, the busiest first.
    pub paths: Vec<PathRate>,
    /// The busiest children of the root, each with everything below it.
    pub prefixes: Vec<PathRate>,
}

/// The estimated load on one path.
#[derive(Clone, Debug)]
pub struct PathRate {
    /// The path, truncated if it is long.
    pub path: String,
    /// Requests per second.
    pub requests: f64,
    /// Bytes of requests per second.
    pub bytes: f64,
}

/// The activity of all clients of a server.
#[derive(Debug)]
pub struct Activity {
    windows: Mutex<Windows>,
    slow: Mutex<VecDeque<SlowRequest>>,
    last_slow_flush: Mutex<SlowFlush>,
    in_ensemble: AtomicBool,
}

/// A flush of the transaction log. The default, which took no time, explains no slow write.
#[derive(Clone, Copy, Debug, Default)]
struct SlowFlush {
    ended_at: Instant,
    took: Millis,
}

#[derive(Debug)]
struct Windows {
    began_at: Instant,
    current: Window,
    /// The window before `current`, from which rates are reported.
    last: Option<EndedWindow>,
}

#[derive(Debug)]
struct EndedWindow {
    counts: Window,
    length: Millis,
}

#[derive(Clone, Debug)]
struct Window {
    paths: TopList,
    prefixes: TopList,
}

impl Window {
    fn new() -> Self {
        Self { paths: TopList::new(PATHS_MAX), prefixes: TopList::new(PATHS_MAX) }
    }
}

impl Default for Activity {
    fn default() -> Self {
        let windows = Windows { began_at: Instant::ORIGIN, current: Window::new(), last: None };
        Self {
            windows: Mutex::new(windows),
            slow: Mutex::default(),
            last_slow_flush: Mutex::default(),
            in_ensemble: AtomicBool::new(false),
        }
    }
}

/// Whether the request with this number is counted by path. The counted numbers are spread, because clients often
/// repeat a pattern of requests.
pub(super) const fn is_sampled(number: u64) -> bool {
    // Fibonacci hashing: the multiplier is 2^64 divided by the golden ratio.
    let hash = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    hash >> (u64::BITS - SAMPLED.ilog2()) == 0
}

impl Activity {
    /// Counts a request by its path. `body` is what follows the request's header.
    #[cold]
    pub fn count(&self, op: OpCode, body: &[u8], now: Instant) {
        let Some(path) = path_of(op, body) else { return };
        let mut windows = self.windows.lock();
        windows.rotate(now);
        let bytes = body.len() as u64;
        windows.current.paths.add(&path, bytes);
        // The child of the root: all before the second slash.
        let prefix = path[1..].find('/').map_or(&*path, |end| &path[..=end]);
        windows.current.prefixes.add(prefix, bytes);
    }

    /// Records a slow read. The tree is in memory, so the read must have waited for other requests.
    #[cold]
    pub(super) fn note_slow_read(&self, client: SocketAddr, session: SessionId, times: RequestTimes, body: &[u8]) {
        let RequestTimes { op, answered_at: at, .. } = times;
        // Pings are ignored: after a pause of the whole server all of them are late.
        if op == OpCode::PING {
            return;
        }
        let path = path_of(op, body);
        let took = times.latency();
        self.note_slow(SlowRequest { at, op, path, client, session, took, stage: RequestStage::Queue });
    }

    /// Records a slow write.
    #[cold]
    pub(super) fn note_slow_write(
        &self,
        client: SocketAddr,
        session: SessionId,
        times: RequestTimes,
        path: Option<&str>,
    ) {
        let RequestTimes { op, received_at, answered_at: at } = times;
        let took = times.latency();
        let stage = self.stage_of_write(received_at, took);
        let path = path.map(|path| abbreviate(path).to_owned());
        self.note_slow(SlowRequest { at, op, path, client, session, took, stage });
    }

    fn note_slow(&self, request: SlowRequest) {
        let mut slow = self.slow.lock();
        if slow.len() == SLOW_MAX {
            slow.pop_front();
        }
        slow.push_back(request);
    }

    /// Notes a slow flush of the transaction log.
    pub fn note_slow_flush(&self, ended_at: Instant, took: Millis) {
        *self.last_slow_flush.lock() = SlowFlush { ended_at, took };
    }

    /// Notes that the server is a member of an ensemble: its writes also wait for other servers.
    pub fn set_ensemble(&self) {
        self.in_ensemble.store(true, Relaxed);
    }

    /// Returns where a slow write has spent most of its time.
    fn stage_of_write(&self, received_at: Instant, took: Millis) -> RequestStage {
        let flush = *self.last_slow_flush.lock();
        let overlaps_flush = flush.ended_at + FLUSH_TIME_ERROR >= received_at;
        if overlaps_flush && flush.took >= took / 2 {
            RequestStage::Log
        } else if self.in_ensemble.load(Relaxed) {
            RequestStage::Quorum
        } else {
            RequestStage::Queue
        }
    }

    /// The slow requests, the newest first.
    #[must_use]
    pub fn slow(&self) -> Vec<SlowRequest> {
        self.slow.lock().iter().rev().cloned().collect()
    }

    /// The busiest paths, at most `limit`.
    #[must_use]
    pub fn busy_paths(&self, limit: usize, now: Instant) -> BusyPaths {
        let mut windows = self.windows.lock();
        windows.rotate(now);
        let Some(EndedWindow { counts, length }) = &windows.last else { return BusyPaths::default() };
        // Each sample stands for `SAMPLED` requests, and the length is in milliseconds.
        let rate_per_sample = (SAMPLED * 1000) as f64 / length.0.max(1) as f64;
        let rate = |(path, count): (&str, Count)| PathRate {
            path: path.to_owned(),
            requests: count.times as f64 * rate_per_sample,
            bytes: count.bytes as f64 * rate_per_sample,
        };
        let rates = |list: &TopList| list.top(limit).into_iter().map(rate).collect();
        BusyPaths { paths: rates(&counts.paths), prefixes: rates(&counts.prefixes) }
    }
}

impl Windows {
    /// Begins a new window if the current one is long enough.
    fn rotate(&mut self, now: Instant) {
        let length = now.since(self.began_at);
        if length >= WINDOW {
            let ended = std::mem::replace(&mut self.current, Window::new());
            // After a long time without counted requests the window is too long for useful rates.
            self.last = if length < 2 * WINDOW { Some(EndedWindow { counts: ended, length }) } else { None };
            self.began_at = now;
        }
    }
}

/// The first path of a request frame, if enough of the frame has arrived.
#[must_use]
pub fn path_of_request(frame: &[u8]) -> Option<String> {
    let (body, header) = RequestHeader::decode(frame).ok()?;
    if [OpCode::MULTI, OpCode::MULTI_READ].contains(&header.op) {
        let (body, part) = MultiHeader::decode(body).ok()?;
        return path_of(part.op, body);
    }
    path_of(header.op, body)
}

/// The path at the beginning of a request, truncated if it is long. A multi has several paths, and is attributed to none of
/// them.
fn path_of(op: OpCode, body: &[u8]) -> Option<String> {
    let without_one_path =
        [OpCode::MULTI, OpCode::MULTI_READ, OpCode::RECONFIG, OpCode::CLOSE_SESSION, OpCode::PING, OpCode::WHO_AM_I];
    if !matches!(op.kind(), OpKind::Read | OpKind::Write) || without_one_path.contains(&op) {
        return None;
    }
    let (_, path) = text(body).ok()?;
    if path.starts_with('/') { Some(abbreviate(&path).to_owned()) } else { None }
}

/// The beginning of a path, for logs and reports.
pub(super) fn abbreviate(path: &str) -> &str {
    &path[..path.floor_char_boundary(PATH_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::jute::JuteWrite;

    #[test]
    fn busy_paths_have_rates_per_second() {
        let activity = Activity::default();
        let get = |path: &str| {
            let mut body = Vec::new();
            body.ustring(path);
            body.boolean(false);
            body
        };
        activity.count(OpCode::GET_DATA, &get("/old"), Instant::from_millis(100_000));
        (0..100).for_each(|_| activity.count(OpCode::GET_DATA, &get("/app/a"), Instant::from_millis(110_000)));
        (0..50).for_each(|_| activity.count(OpCode::EXISTS, &get("/app/b"), Instant::from_millis(111_000)));
        let busy = activity.busy_paths(2, Instant::from_millis(120_000));
        let rates: Vec<_> = busy.paths.iter().map(|rate| (&*rate.path, rate.requests.round())).collect();
        assert_eq!(rates, [("/app/a", 640.0), ("/app/b", 320.0)]);
        assert_eq!((busy.prefixes.len(), &*busy.prefixes[0].path), (1, "/app"));
        assert!(activity.busy_paths(2, Instant::from_millis(200_000)).paths.is_empty(), "nothing has happened lately");
    }

    #[test]
    fn one_request_of_64_is_sampled_whatever_clients_repeat() {
        for period in [1, 2, 3, 64, 128] {
            let sampled = (0..64_000).map(|n| n * period).filter(|number| is_sampled(*number)).count();
            assert!((700..1300).contains(&sampled), "{period}: {sampled}");
        }
    }
}
