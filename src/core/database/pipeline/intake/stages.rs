//! The stages that a request passes before it is handled (docs/operator-guide/overload.md). Each stage is one thing that it can wait for, and
//! one function. A request skips the stages that do not apply to it, and most requests skip all (`IntakePass::next_request`).
//!
//! ```text
//!  AwaitingClaim ──► RateLimited ──┬────────────── it has arrived whole ──────────────┐
//!                                  └──► AwaitingMemory ──► Receiving ─────────────────┤
//!       ┌─────────────────────────────────────────────────────────────────────────────┘
//!       └──► Throttled ──┬── a read ───► AwaitingResponseRoom ──┬──► Admitted
//!                        └── a write ──► AwaitingTurn ──────────┘
//! ```
//!
//! A stage owns the share of a pool that it waits for. So a request that waits for its claim or its rate limit holds nothing.

use std::sync::atomic::Ordering::Relaxed;

use tracing::warn;

use super::waiting::{Deadline, NextRequest, wait_max};
use super::{IntakePass, OpenTurn, Wait, WaitReason};
use crate::database::pipeline::admission::{PoolShare, RateExcess};
use crate::database::pipeline::path_of_request;
use crate::database::pipeline::read::unshared_response_bytes;
use crate::metrics::{ClientLimit, Counter};
use crate::time::{Instant, Millis};
use crate::wire::proto::{OpCode, OpKind, RequestHeader};

/// How often a request that has no deadline, for lack of memory, looks whether it has one again.
const SHORTAGE_CHECK_INTERVAL: Millis = Millis(1000);

/// What a request waits for.
#[derive(Debug)]
pub(super) enum RequestStage {
    /// The commit of the connection's claim (rule C2 of docs/internals/replication.md).
    AwaitingClaim,
    /// The end of the delay that `rateLimit` has given it.
    RateLimited { until: Instant },
    /// The memory into which the rest of a large request is read.
    AwaitingMemory { memory: PoolShare },
    /// The client, which is sending that rest. `heard_at` is when bytes last arrived.
    Receiving { memory: PoolShare, began_at: Instant, heard_at: Instant },
    /// A place among the `request_throttle_max_requests`, for which it has waited since `since`. `None` before it has asked.
    Throttled { slot: Option<PoolShare>, since: Instant },
    /// Room for a read's response, below `unreadAnswersMaxBytes`.
    AwaitingResponseRoom,
    /// A part of the write window. `None` before it has asked.
    AwaitingTurn { turn: Option<PoolShare> },
    /// Nothing: it is handled now.
    Admitted,
}

/// The progress of the first request of a connection.
#[derive(Debug)]
pub(super) struct RequestTicket {
    pub(super) stage: RequestStage,
    pub(super) passed: PassedStages,
}

/// What a request keeps from the stages that it has passed.
#[derive(Debug, Default)]
pub(super) struct PassedStages {
    /// When it passed its rate limit. All later stages share one deadline, which counts from then.
    queued_at: Instant,
    /// The memory of a large write's own bytes, which is held until the write is handled. Only writes behind it wait for that.
    _memory: Option<PoolShare>,
    /// Its place among the outstanding requests, unless it had to wait again after getting it.
    pub(super) slot: Option<PoolShare>,
}

impl RequestTicket {
    /// A part of [`ClientConnection::check_invariants`](super::ClientConnection::check_invariants).
    pub(super) fn check_invariants(&self) {
        // An admitted request is handled at once, and that takes its ticket.
        assert!(!matches!(self.stage, RequestStage::Admitted), "[connection] an admitted request was not handled");
        // `admit` gives the slot back whenever a later stage waits.
        assert!(self.passed.slot.is_none(), "[connection] a request that waits counts as outstanding");
        // The pools come after these two stages, so a client that is delayed cannot delay others.
        if matches!(self.stage, RequestStage::AwaitingClaim | RequestStage::RateLimited { .. }) {
            self.visit_shares(&mut |_| panic!("[waiting] a request that is delayed holds a part of a pool"));
        }
    }

    /// Calls `visit` with each share of a pool that the request holds or waits for.
    pub(super) fn visit_shares(&self, visit: &mut impl FnMut(&PoolShare)) {
        let of_stage = match &self.stage {
            RequestStage::AwaitingMemory { memory } | RequestStage::Receiving { memory, .. } => Some(memory),
            RequestStage::Throttled { slot, .. } => slot.as_ref(),
            RequestStage::AwaitingTurn { turn } => turn.as_ref(),
            RequestStage::AwaitingClaim
            | RequestStage::RateLimited { .. }
            | RequestStage::AwaitingResponseRoom
            | RequestStage::Admitted => None,
        };
        for share in [of_stage, self.passed._memory.as_ref(), self.passed.slot.as_ref()].into_iter().flatten() {
            visit(share);
        }
    }
}

/// The result of one stage's function.
enum Step {
    /// The request enters this stage at once.
    Enter(RequestStage),
    /// The request stays in this stage, and the connection waits.
    Stay(RequestStage, Wait),
    /// The request stays in this stage, and the connection reads more of it.
    Read(RequestStage),
}

/// The request that is being admitted.
struct Candidate<'a> {
    frame: &'a NextRequest<'a>,
    /// `None` for pings and logins, and for frames that open a session or do not decode. These wait for nothing but memory.
    op: Option<OpCode>,
    body: &'a [u8],
    now: Instant,
}

impl Candidate<'_> {
    /// Whether rates and queues apply. A session has to end even if its client is over every limit.
    fn is_limited(&self) -> bool {
        self.op.is_some_and(|op| op != OpCode::CLOSE_SESSION)
    }

    fn is_limited_write(&self) -> bool {
        self.is_limited() && self.op.is_some_and(|op| op.kind() == OpKind::Write)
    }

    fn is_complete(&self) -> bool {
        self.frame.is_complete()
    }
}

impl IntakePass<'_> {
    /// Takes a request as far as it can go now. If it is incomplete, success means that it may be received.
    #[inline(never)]
    pub(super) fn admit(&mut self, frame: &NextRequest<'_>, now: Instant) -> Result<(), Wait> {
        let request = self.candidate(frame, now);
        let ticket = self.intake.waiting.get_or_insert_default().ticket.take();
        let RequestTicket { mut stage, mut passed } = ticket
            .unwrap_or_else(|| RequestTicket { stage: RequestStage::AwaitingClaim, passed: PassedStages::default() });
        let (stage, result) = loop {
            let step = match stage {
                RequestStage::AwaitingClaim => self.await_claim(&request),
                RequestStage::RateLimited { until } => self.await_rate(&request, &mut passed, until),
                RequestStage::AwaitingMemory { memory } => self.await_memory(&request, &mut passed, memory),
                RequestStage::Receiving { memory, .. } if request.is_complete() => {
                    end_receiving(&request, &mut passed, memory)
                }
                RequestStage::Receiving { .. } => Step::Read(stage),
                RequestStage::Throttled { slot, since } => self.await_slot(&request, &mut passed, slot, since),
                RequestStage::AwaitingResponseRoom => self.await_response_room(&request, &passed),
                RequestStage::AwaitingTurn { turn } => self.await_turn(&request, &passed, turn),
                RequestStage::Admitted => break (stage, Ok(())),
            };
            match step {
                Step::Enter(next) => stage = next,
                Step::Read(stage) => break (stage, Ok(())),
                Step::Stay(stage, wait) => {
                    // A request that waits is not outstanding, and must not keep others from being so.
                    passed.slot = None;
                    break (stage, Err(wait));
                }
            }
        };
        self.intake.waiting.get_or_insert_default().ticket = Some(RequestTicket { stage, passed });
        result
    }

    fn candidate<'a>(&self, frame: &'a NextRequest<'a>, now: Instant) -> Candidate<'a> {
        let mut request = Candidate { frame, op: None, body: &[], now };
        if self.state.is_open()
            && let Ok((body, header)) = RequestHeader::decode(frame.start)
            && header.op != OpCode::PING
            && header.op.kind() != OpKind::Connection
        {
            request.op = Some(header.op);
            request.body = body;
        }
        request
    }

    fn deadline(&self, request: &Candidate<'_>, passed: &PassedStages) -> Deadline {
        Deadline { at: passed.queued_at + wait_max(&self.state), now: request.now }
    }

    /// The deadline of a stage after which the request takes more memory. Behind a frozen leader, the requests of all connections
    /// become overdue, so they cannot all go ahead.
    fn deadline_for_memory(&self, request: &Candidate<'_>, passed: &PassedStages) -> Deadline {
        let mut deadline = self.deadline(request, passed);
        if self.context.admission.is_memory_short() {
            deadline.at = deadline.at.max(request.now + SHORTAGE_CHECK_INTERVAL);
        }
        deadline
    }

    /// Waits for the claim, and then charges the rate limits. This wait has no deadline: like a write, the claim is committed or the
    /// connection is closed.
    fn await_claim(&self, request: &Candidate<'_>) -> Step {
        if request.op.is_some() && self.context.connection.awaits_claim() {
            return Step::Stay(RequestStage::AwaitingClaim, Wait { reason: WaitReason::Claim, deadline: None });
        }
        let delay = if request.is_limited() { self.charge_rate(request) } else { Millis::ZERO };
        Step::Enter(RequestStage::RateLimited { until: request.now + delay })
    }

    /// Counts a request towards the rate limits. Returns how long it has to wait.
    fn charge_rate(&self, request: &Candidate<'_>) -> Millis {
        let write_bytes = if request.is_limited_write() { Some(request.frame.length) } else { None };
        let delay_max = wait_max(&self.state);
        let rates = &self.context.limits.rates;
        let excess = rates.charge(self.database.auth(), self.state.identities(), write_bytes, request.now, delay_max);
        let Some(RateExcess { delay, rule }) = excess else {
            return Millis::ZERO;
        };
        if self.database.overload().reach(ClientLimit::Rate) {
            warn!(
                client = %self.context.connection.address(), session = %self.state.session(),
                path = path_of_request(request.frame.start), rule, delay_ms = delay.0, "a client exceeds its rateLimit"
            );
        }
        delay
    }

    fn await_rate(&mut self, request: &Candidate<'_>, passed: &mut PassedStages, until: Instant) -> Step {
        let now = request.now;
        let release_at = self.intake.waiting.get_or_insert_default().release_at(&self.state, now);
        let due = until.min(release_at);
        if now < due {
            let wait = Wait { reason: WaitReason::Rate, deadline: Some(due) };
            return Step::Stay(RequestStage::RateLimited { until }, wait);
        }
        passed.queued_at = now;
        if request.is_complete() {
            return Step::Enter(RequestStage::Throttled { slot: None, since: now });
        }
        let admission = self.context.admission;
        let pool = if request.is_limited_write() { &admission.write_memory } else { &admission.read_memory };
        Step::Enter(RequestStage::AwaitingMemory { memory: pool.ask(request.frame.length, self.context.waker) })
    }

    fn await_memory(&self, request: &Candidate<'_>, passed: &mut PassedStages, mut memory: PoolShare) -> Step {
        if request.is_complete() {
            return end_receiving(request, passed, memory);
        }
        let now = request.now;
        match self.deadline_for_memory(request, passed).grants(&mut memory, WaitReason::Memory) {
            Ok(()) => Step::Read(RequestStage::Receiving { memory, began_at: now, heard_at: now }),
            Err(wait) => Step::Stay(RequestStage::AwaitingMemory { memory }, wait),
        }
    }

    fn await_slot(
        &mut self,
        request: &Candidate<'_>,
        passed: &mut PassedStages,
        slot: Option<PoolShare>,
        since: Instant,
    ) -> Step {
        if !request.is_limited() {
            return Step::Enter(RequestStage::Admitted);
        }
        if self.context.limits.throttles() {
            let metrics = self.database.metrics();
            let is_first_attempt = slot.is_none();
            let mut slot = slot.unwrap_or_else(|| self.context.admission.outstanding.ask(1, self.context.waker));
            if let Err(wait) = self.deadline(request, passed).grants(&mut slot, WaitReason::Throttle) {
                self.intake.waiting.get_or_insert_default().throttled_since.get_or_insert(request.now);
                if is_first_attempt {
                    metrics.count(Counter::request_throttle_wait_count, 1);
                }
                return Step::Stay(RequestStage::Throttled { slot: Some(slot), since }, wait);
            }
            // Apache counts each of its sleeps.
            let sleeps = request.now.since(since).0 / self.context.limits.settings.throttle.stall_ms;
            metrics.count(Counter::request_throttle_wait_count, sleeps);
            passed.slot = Some(slot);
        }
        if request.is_limited_write() {
            Step::Enter(RequestStage::AwaitingTurn { turn: None })
        } else {
            Step::Enter(RequestStage::AwaitingResponseRoom)
        }
    }

    fn await_response_room(&self, request: &Candidate<'_>, passed: &PassedStages) -> Step {
        let unread = &self.context.connection.statistics().unread;
        if let Some(op) = request.op
            && unread.is_tight()
        {
            let deadline = self.deadline(request, passed);
            let bytes = unshared_response_bytes(self.database, unread, op, request.body);
            if !unread.find_room(bytes, deadline.is_over()) {
                return Step::Stay(RequestStage::AwaitingResponseRoom, deadline.retry());
            }
        }
        Step::Enter(RequestStage::Admitted)
    }

    fn await_turn(&mut self, request: &Candidate<'_>, passed: &PassedStages, turn: Option<PoolShare>) -> Step {
        if !self.needs_write_turn(request.frame.length) {
            return Step::Enter(RequestStage::Admitted);
        }
        let mut turn = turn.unwrap_or_else(|| self.ask_for_turn(request));
        let reason = if self.context.admission.is_memory_short() { WaitReason::Memory } else { WaitReason::Turn };
        if let Err(wait) = self.deadline_for_memory(request, passed).grants(&mut turn, reason) {
            return Step::Stay(RequestStage::AwaitingTurn { turn: Some(turn) }, wait);
        }
        self.write_turn = Some(OpenTurn { share: turn, used: 0 });
        Step::Enter(RequestStage::Admitted)
    }

    fn ask_for_turn(&self, request: &Candidate<'_>) -> PoolShare {
        let admission = self.context.admission;
        let flush_latency_ms = self.context.connection.statistics().flush_latency_ms.load(Relaxed);
        admission.writes.set_flush_latency(Millis(flush_latency_ms));
        // One turn covers the writes that have arrived behind this one, too.
        let bytes = request.frame.arrived.min(admission.window_bytes_min());
        admission.writes.ask(bytes, self.context.waker)
    }
}

/// The last bytes of a large request have arrived.
fn end_receiving(request: &Candidate<'_>, passed: &mut PassedStages, memory: PoolShare) -> Step {
    // A read gives its memory back: it may wait for slow readers next, and other reads must not wait for those.
    if request.is_limited_write() {
        passed._memory = Some(memory);
    }
    Step::Enter(RequestStage::Throttled { slot: None, since: request.now })
}
