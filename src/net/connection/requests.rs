//! Handles the bytes that a client has sent: four-letter words, the session request, and then one request per frame.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

use super::waiting::{LIGHT_BYTES, NextRequest};
use super::{ConnectionIo, SPARE_OUTPUT, SPARE_OUTPUT_BYTES_MAX};
use crate::database::pipeline::{
    ConnectionPhase, ConnectionState, Database, FrameArrival, ReceiveTurn, Received, receive_connect_request,
    receive_too_long,
};
use crate::metrics::{AdvancedSummary, BasicSummary, Counter};
use crate::net::WordResponse;
use crate::net::connections::{is_own_connection, takes_requests};
use crate::net::throttle::Stall;
use crate::net::word_thread::send_and_close;
use crate::wire::ids::Now;
use crate::wire::proto::{KeeperHandshake, OpCode, RequestHeader};

/// Time slice for processing the frames of one connection, ms. The database is locked meanwhile, so no txn is applied.
const LOCKED_MS_MAX: u64 = 2;
/// Reading the clock costs a tenth of a get. So this many quick requests in a row share one reading. They had all arrived before
/// it, and the tree does not change meanwhile.
const UNTIMED_MAX: u64 = 16;
/// The longest request that can be quick, bytes.
const QUICK_BYTES_MAX: usize = 4096;
/// Sampling interval for read latency: one in this many requests is timed.
const MEASURED_EVERY: u64 = 64;
/// So much of a request that is too long is read before it is refused, to log its path, bytes.
const TOO_LONG_START_BYTES: usize = 1024;

/// What the input of a connection begins with.
enum NextFrame<'a> {
    Complete(&'a [u8]),
    /// The start of a request that is longer than `jute.maxbuffer`, and its length.
    TooLong(&'a [u8], usize),
}

impl ConnectionIo {
    /// Processes the complete frames in `input` until the client has to wait; returns the number of bytes consumed.
    pub(super) fn process(&mut self, input: &[u8]) -> usize {
        if !self.is_protocol_client
            && let Some(done) = self.first_bytes(input)
        {
            return done;
        }
        let mut writes = Vec::new();
        let mut waiting = self.waiting.take();
        let mut done = waiting.as_mut().map_or(0, |waiting| skip(&mut waiting.skip, input));
        let mut packets = 0;
        let mut must_stall = false;
        let mut until_ms = u64::MAX;
        {
            let throttles = &self.context.throttles;
            let database = self.context.database.read();
            let mut state = self.connection.lock();
            let checks_all = !self.limits.rates.is_empty() || self.context.statistics.unread.is_tight();
            let mut turn = ReceiveTurn::new(&self.connection);
            let mut last_time = None;
            while let Some(next) = self.next_frame(&mut state, &input[done..]) {
                let is_open = state.phase() == ConnectionPhase::Open;
                must_stall = is_open && !throttles.has_room();
                if must_stall {
                    break;
                }
                let now = last_time.take().unwrap_or_else(|| self.context.clock.now());
                let Now { steady_ms: now_ms, wall_ms } = now;
                until_ms = until_ms.min(now_ms + LOCKED_MS_MAX);
                let renews_session = waiting.as_ref().is_none_or(|waiting| waiting.renews_session(&state, now_ms));
                let frame = match next {
                    NextFrame::Complete(frame) => frame,
                    NextFrame::TooLong(start, length) => {
                        let arrival = FrameArrival { now_ms, wall_ms, waited_ms: 0, renews_session };
                        receive_too_long(&database, &self.connection, &mut state, (start, length), arrival);
                        let rest = &mut waiting.get_or_insert_default().skip;
                        *rest = 4 + length;
                        done += skip(rest, &input[done..]);
                        packets += 1;
                        continue;
                    }
                };
                let has_turn = || waiting.as_ref().is_some_and(|waiting| waiting.has_turn());
                if is_open && (checks_all || frame.len() + state.waiting_bytes() > LIGHT_BYTES && !has_turn()) {
                    let next = NextRequest { frame, arrived: input.len() - done, now_ms };
                    if !waiting.get_or_insert_default().admits(
                        (&self.context, &self.limits.rates),
                        (&database, &self.connection, &state),
                        &next,
                    ) {
                        break;
                    }
                }
                done += 4 + frame.len();
                packets += 1;
                if !is_open {
                    waiting = None;
                    self.is_counted |= self.request_session(&database, &mut state, frame, now_ms);
                    continue;
                }
                let waited_ms = self.stall.as_ref().map_or(0, |stall| now_ms.saturating_sub(stall.since_ms));
                throttles.waited(waited_ms);
                if self.drops_stale_request(&mut state, frame, waited_ms) {
                    break;
                }
                let arrival = FrameArrival { now_ms, wall_ms, waited_ms, renews_session };
                let received = turn.receive(&database, &mut state, frame, arrival);
                if done < input.len() && is_quick(frame) {
                    last_time = Some(now).filter(|_| packets % UNTIMED_MAX != 0);
                    if packets == 1 && matches!(received, Received::Done) {
                        // The other responses are probably as long. A buffer that grew with them would be copied several times.
                        let expected = state.unsent().saturating_mul((input.len() - done) / (4 + frame.len()));
                        if expected >= SPARE_OUTPUT_BYTES_MAX / 16 {
                            state.reserve_out(expected.min(SPARE_OUTPUT_BYTES_MAX / 2), || SPARE_OUTPUT.take());
                        }
                    }
                }
                if let Some(waiting) = &mut waiting {
                    waiting.handled(if matches!(received, Received::Write(_)) { frame.len() } else { 0 });
                }
                if let Received::Write(request) = received {
                    writes.push(request);
                }
                // Requests that were stalled are processed without another break.
                if now_ms >= until_ms && self.stall.is_none() {
                    break;
                }
            }
            if let Some(waiting) = &mut waiting {
                waiting.end_turn(&mut state);
            }
            if state.phase() == ConnectionPhase::Closing {
                waiting = None;
                // The connection takes no more requests: discard the rest of the input.
                done = input.len();
            }
            drop(state);
            let mut wake = Vec::new();
            database.close_largest_watchers(&mut wake);
            wake.into_iter().for_each(Waker::wake);
        }
        self.waiting = waiting.filter(|waiting| !waiting.is_idle());
        let before = self.context.statistics.received(packets);
        if !writes.is_empty() {
            self.group.queue_writes(writes);
        } else if before.div_ceil(MEASURED_EVERY) != (before + packets).div_ceil(MEASURED_EVERY) {
            self.measure_reads(until_ms - LOCKED_MS_MAX, packets);
        }
        // If the stall goes on, it keeps its start time. The frames after the first one count as having waited as long.
        self.stall = must_stall.then(|| {
            let now_ms = self.context.clock.now().steady_ms;
            self.stall.take().unwrap_or_else(|| Stall::new(&self.context.throttles, now_ms))
        });
        done
    }

    /// Records latency samples for reads, which are served on the connection's own thread. They began at `began_ms`.
    fn measure_reads(&self, began_ms: u64, reads: u64) {
        let (metrics, now) = (&self.context.throttles.metrics, self.context.clock.now());
        metrics.sample(BasicSummary::read_commit_proc_issued, reads);
        metrics.observe(AdvancedSummary::read_final_proc_time_ms, now.steady_ms.saturating_sub(began_ms) / reads);
    }

    /// Whether a stalled request is dropped, and its connection closed, because no client waits for the response any more. With
    /// `zookeeper.request_throttle_drop_stale=false` such a request is answered. closeSession is never dropped: the session has
    /// to end even if its client is gone.
    fn drops_stale_request(&self, state: &mut ConnectionState, frame: &[u8], waited_ms: u64) -> bool {
        let Some(stall) = &self.stall else { return false };
        let throttles = &self.context.throttles;
        let config = throttles.requests.get();
        let is_gone = config.stale_connection && stall.client_is_gone;
        let is_late = config.stale_latency && i128::from(waited_ms) > i128::from(state.timeout_ms());
        if !(is_gone || is_late) || frame.get(4..8) == Some(&OpCode::CLOSE_SESSION.0.to_be_bytes()[..]) {
            return false;
        }
        if config.drop_stale {
            throttles.metrics.count(Counter::stale_requests_dropped, 1);
            state.cut();
        } else {
            throttles.metrics.count(Counter::stale_requests, 1);
        }
        config.drop_stale
    }

    /// The next frame, if the connection can accept one now.
    fn next_frame<'a>(&self, state: &mut ConnectionState, input: &'a [u8]) -> Option<NextFrame<'a>> {
        let takes_frames = match state.phase() {
            ConnectionPhase::New => true,
            ConnectionPhase::Open => takes_requests(state),
            ConnectionPhase::Connecting | ConnectionPhase::Closing => false,
        };
        if !takes_frames {
            return None;
        }
        let length = frame_length(input)?;
        match usize::try_from(length) {
            Ok(length) if length <= self.limits.settings.frame_bytes_max => {
                input.get(4..4 + length).map(NextFrame::Complete)
            }
            Ok(length) if state.phase() == ConnectionPhase::Open => {
                input.get(4..4 + length.min(TOO_LONG_START_BYTES)).map(|start| NextFrame::TooLong(start, length))
            }
            Ok(_) | Err(_) => {
                tracing::debug!(
                    client = %self.connection.address(),
                    length,
                    max = self.limits.settings.frame_bytes_max,
                    "closing a client connection: a request is longer than jute.maxbuffer allows, or its length is negative"
                );
                state.cut();
                None
            }
        }
    }

    /// Passes the connect request on to the event loop, unless it is refused. Returns whether the server has one more client.
    fn request_session(&self, database: &Database, state: &mut ConnectionState, frame: &[u8], now_ms: u64) -> bool {
        let connections = &self.context.connections;
        let is_client = !is_own_connection(&self.connection);
        let admit = |session| {
            if is_client && !connections.drain.admits(session, now_ms) {
                return false;
            }
            let admitted = self.context.throttles.admit(session, now_ms, fastrand::f64());
            if !admitted {
                connections.rejected.fetch_add(1, Relaxed);
            }
            admitted
        };
        if !self.context.serving.load(Relaxed) || self.context.connections.awaits_settings(database.tree()) {
            self.context.throttles.metrics.count(Counter::cnxn_closed_without_zk_server_running, 1);
            state.cut();
        } else if let Some(request) = receive_connect_request(database, state, self.connection.address(), frame, admit)
        {
            // The client may ask for a session whose last writes are still queued on this thread: they go first.
            self.group.flush_writes();
            self.context.event_loop.connect(Arc::clone(&self.connection), request);
            connections.clients.fetch_add(is_client.into(), Relaxed);
            return is_client;
        }
        false
    }

    /// Handles ClickHouse's own kind of connect request; returns the number of bytes consumed. `None` for an ordinary one.
    fn keeper_handshake(&mut self, input: &[u8]) -> Option<usize> {
        let handshake = KeeperHandshake::of(input);
        self.is_protocol_client = !matches!(handshake, KeeperHandshake::Incomplete);
        match handshake {
            KeeperHandshake::Ordinary => return None,
            KeeperHandshake::Incomplete => return Some(0),
            KeeperHandshake::Refused => {
                tracing::info!(
                    client = %self.connection.address(),
                    "closing a connection of ClickHouse: zkd does not support use_compression, so ClickHouse connects again without it"
                );
                self.connection.lock().cut();
            }
            KeeperHandshake::Accepted(request, framing) => {
                self.framing = Some(Box::new(framing));
                self.process(&request);
            }
        }
        Some(input.len())
    }

    /// Handles a start of a connection that is not an ordinary connect request, such as a four-letter word. Returns the number of
    /// bytes consumed.
    fn first_bytes(&mut self, input: &[u8]) -> Option<usize> {
        let Some((word, rest)) = input.split_first_chunk::<4>() else { return Some(0) };
        match self.context.words.answer(*word, rest, self.connection.port_kind) {
            WordResponse::NotAWord => self.keeper_handshake(input),
            WordResponse::Incomplete => Some(0),
            WordResponse::Text(text) => {
                send_and_close(&self.connection, &text);
                Some(input.len())
            }
            WordResponse::Sliced(slices) => {
                self.begin_report(slices);
                Some(input.len())
            }
            WordResponse::Deferred(compute) => {
                self.group.words().answer(&self.connection, compute);
                Some(input.len())
            }
        }
    }
}

/// Whether a request concerns one znode and lists nothing, so that it takes microseconds on this thread.
fn is_quick(frame: &[u8]) -> bool {
    const QUICK: [OpCode; 6] =
        [OpCode::GET_DATA, OpCode::EXISTS, OpCode::SET_DATA, OpCode::CREATE, OpCode::CREATE2, OpCode::DELETE];
    frame.len() <= QUICK_BYTES_MAX && RequestHeader::decode(frame).is_ok_and(|(_, header)| QUICK.contains(&header.op))
}

/// Takes as many of the `rest` bytes as `input` has. Returns their number.
fn skip(rest: &mut usize, input: &[u8]) -> usize {
    let skipped = input.len().min(*rest);
    *rest -= skipped;
    skipped
}

/// The length that a frame begins with, if it has arrived.
pub(super) fn frame_length(input: &[u8]) -> Option<i32> {
    input.first_chunk().map(|length| i32::from_be_bytes(*length))
}
