//! Passes on the bytes that a client has sent: four-letter words, the session request, and then its requests.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Waker};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zkd_core::database::auth::is_operator_action;
use zkd_core::database::pipeline::{Database, Intake, IntakeContext, receive_connect_request};
use zkd_core::database::tree::SettingsZnode;
use zkd_core::metrics::{AdvancedSummary, BasicSummary, Counter};
use zkd_core::time::{self, Millis};
use zkd_core::wire::ids::SessionId;
use zkd_core::wire::proto::{ConnectRequest, KeeperHandshake};

use super::{ConnectionIo, SPARE_OUTPUT};
use crate::net::connection_memory::ConnectionUse;
use crate::net::connections::is_own_connection;
use crate::net::word_thread::send_and_close;
use crate::net::{ClientContext, WordResponse};

/// Time slice for processing the frames of one connection. The database is locked meanwhile, so no txn is applied.
const LOCKED_MAX: Millis = Millis(2);
/// Sampling interval for read latency: one in this many requests is timed.
const MEASURED_EVERY: u64 = 64;

impl ConnectionIo {
    fn intake<'a>(&'a mut self, waker: &'a Waker) -> (&'a mut Intake, IntakeContext<'a>, &'a ClientContext) {
        let admission = &self.context.admission;
        let lacks_memory_for_record =
            !admission.has_memory_for_records() && self.stream.would_decrypt_more_than(admission.large_bytes());
        let context = IntakeContext {
            connection: &self.connection,
            admission,
            limits: &self.limits,
            waker,
            unsent: self.output.len() - self.sent,
            has_taken_output: self.has_taken_output,
            decrypted_bytes: self.stream.decrypted_bytes(),
            lacks_memory_for_record,
            spare_output: || SPARE_OUTPUT.take(),
        };
        (&mut self.intake, context, &self.context)
    }

    pub(super) fn is_idle(&mut self, cx: &Context<'_>) -> bool {
        let (intake, context, _) = self.intake(cx.waker());
        intake.is_idle(&context)
    }

    /// Makes one pass of the intake. Returns how many bytes it can take; `None` if it may have something to send first.
    pub(super) fn process(&mut self, input: Option<&[u8]>, cx: &mut Context<'_>) -> Option<usize> {
        let (intake, context, server) = self.intake(cx.waker());
        let database = server.database.read();
        let mut pass = intake.begin_pass(context, &database, input);
        let mut now = server.clock.now();
        let began_at = now.instant;
        while pass.advance(now) && now.instant < began_at + LOCKED_MAX {
            now = server.clock.now();
        }
        let outcome = pass.end(now.instant);
        let mut wake = Vec::new();
        database.close_largest_watchers(&mut wake);
        drop(database);
        self.has_taken_output = false;
        self.watch_host_if_unheard(&outcome);
        wake.into_iter().for_each(Waker::wake);
        if let Some(frame) = outcome.connect_request {
            self.is_counted |= self.request_session(&frame, now.instant);
        }
        let frames = outcome.frames + outcome.overtaking_pings;
        let before = if frames > 0 { self.context.pulse.count_requests(frames) } else { 0 };
        if !outcome.writes.is_empty() {
            self.group.queue_writes(outcome.writes);
        } else if before.div_ceil(MEASURED_EVERY) != (before + outcome.frames).div_ceil(MEASURED_EVERY) {
            self.measure_reads(began_at, outcome.frames);
        }
        match outcome.due.map(|due| due.since(now.instant).to_duration()) {
            None => self.intake_timer = None,
            Some(Duration::ZERO) => self.must_yield = true,
            Some(time) => {
                let timer = self.intake_timer.get_or_insert_with(|| Box::pin(sleep(time)));
                timer.as_mut().reset(Instant::now() + time);
                self.must_yield |= timer.as_mut().poll(cx).is_ready();
            }
        }
        (!outcome.has_progressed).then_some(outcome.readable)
    }

    /// Records latency samples for reads, which are served on the connection's own thread. They began at `began_at`.
    fn measure_reads(&self, began_at: time::Instant, reads: u64) {
        let (metrics, now) = (&self.context.throttles.metrics, self.context.clock.now());
        metrics.sample(BasicSummary::read_commit_proc_issued, reads);
        metrics.observe(AdvancedSummary::read_final_proc_time_ms, now.since(began_at).0 / reads);
    }

    /// Passes the connect request on to the event loop, unless it is refused. Returns whether the server has one more client.
    fn request_session(&self, frame: &[u8], now: time::Instant) -> bool {
        let (connections, database) = (&self.context.connections, &*self.context.database.read());
        let is_action = is_operator_action(self.connection.lock().identities());
        let is_serving = self.context.serving.load(Relaxed)
            && self.context.settings_health.lock().admits(SettingsZnode::zxid_in(database.tree()), is_action);
        let has_room = !connections.is_surplus(self.connection.id)
            || is_serving && connections.admit_surplus(&self.connection, database, frame, now);
        let is_client = !is_own_connection(&self.connection);
        let has_room = has_room && (!is_client || self.has_memory_for_session(database, frame));
        let state = &mut *self.connection.lock();
        let admit = |session| {
            if is_client && !connections.drain.admits(session, now) {
                return false;
            }
            let admitted = is_action || self.context.throttles.admit(session, now, fastrand::f64());
            if !admitted {
                connections.rejected.fetch_add(1, Relaxed);
            }
            admitted
        };
        if !has_room {
            state.abort();
        } else if !is_serving {
            self.context.throttles.metrics.count(Counter::cnxn_closed_without_zk_server_running, 1);
            state.abort();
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

    fn has_memory_for_session(&self, database: &Database, frame: &[u8]) -> bool {
        let resumes = ConnectRequest::decode(frame).is_ok_and(|(_, request)| request.session != SessionId::NONE);
        let is_operator = database.auth().has_operator(self.connection.lock().identities());
        let wanted = if resumes || is_operator { ConnectionUse::PreferredSession } else { ConnectionUse::NewSession };
        let has_memory = self.context.has_memory_for(wanted);
        if !has_memory {
            self.context.report_refusal(database, self.connection.address());
        }
        has_memory
    }

    /// Handles the start of a connection, which may be a four-letter word or ClickHouse's own kind of connect request.
    pub(super) fn first_bytes(&mut self, bytes: &[u8], cx: &mut Context<'_>) {
        let mut input = self.intake.buffer().map(std::mem::take).unwrap_or_default();
        input.extend_from_slice(bytes);
        let response = match input.split_first_chunk::<4>() {
            None => WordResponse::Incomplete,
            // A frame's length begins with 0.
            Some((word @ [1..=255, ..], _))
                if word != b"info" && self.context.connections.is_surplus(self.connection.id) =>
            {
                return drop(self.connection.lock().abort());
            }
            Some((word, rest)) => self.context.words.answer(*word, rest, &self.connection),
        };
        let handshake = match response {
            WordResponse::NotAWord => KeeperHandshake::of(&input),
            WordResponse::Incomplete => KeeperHandshake::Incomplete,
            WordResponse::Text(text) => return send_and_close(&self.connection, &text),
            WordResponse::Sliced(slices) => return self.begin_report(slices),
            WordResponse::Deferred(compute) => return self.group.words().answer(&self.connection, compute),
        };
        self.is_protocol_client = !matches!(handshake, KeeperHandshake::Incomplete);
        match handshake {
            KeeperHandshake::Ordinary => drop(self.process(Some(&input), cx)),
            KeeperHandshake::Incomplete => {
                self.intake.buffer().into_iter().for_each(|buffer| buffer.extend_from_slice(&input))
            }
            KeeperHandshake::Refused => {
                tracing::info!(
                    client = %self.connection.address(),
                    "closing a connection of ClickHouse: zkd does not support use_compression, so ClickHouse connects again without it"
                );
                self.connection.lock().abort();
            }
            KeeperHandshake::Accepted(request, framing) => {
                self.framing = Some(Box::new(framing));
                self.process(Some(&request), cx);
            }
        }
    }
}
