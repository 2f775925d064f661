//! The three invariants of waiting (docs/overload.md), checked at every simulated client port.

use zkd_core::database::pipeline::{ConnectionState, IntakeOutcome, WaitReason};
use zkd_core::wire::jute::buffer;
use zkd_core::wire::proto::ReplyHeader;

/// By then the server reads on while a request waits, ms.
const LISTENS_AFTER_MS: u64 = 200;

/// What one connection has waited for.
#[derive(Default)]
pub(crate) struct WaitRecord {
    pub(crate) reason: Option<WaitReason>,
    /// Since when its next request has waited for that, ms.
    since_ms: u64,
    /// Since when it has waited without any output, ms.
    silent_ms: Option<u64>,
    /// When it last had a turn, ms.
    turn_ms: u64,
    /// Pings that the client has sent, less the responses.
    pings: i64,
    /// The start of a frame from the client.
    sent: Vec<u8>,
}

fn count_pings(bytes: &mut &[u8]) -> i64 {
    let mut pings = 0;
    while let Ok((rest, Some(frame))) = buffer(bytes) {
        pings += i64::from(frame.starts_with(&ReplyHeader::PING_XID.to_be_bytes()));
        *bytes = rest;
    }
    pings
}

impl WaitRecord {
    pub(crate) fn client_sends(&mut self, bytes: &[u8]) {
        self.sent.extend_from_slice(bytes);
        let mut rest = &self.sent[..];
        self.pings += count_pings(&mut rest);
        self.sent.drain(..self.sent.len() - rest.len());
    }

    pub(crate) fn after_turn(&mut self, outcome: &IntakeOutcome, state: &ConnectionState, now_ms: u64) {
        let reason = outcome.wait.map(|wait| wait.reason);
        if std::mem::replace(&mut self.reason, reason) != reason || outcome.frames > 0 {
            self.since_ms = now_ms;
        }
        self.turn_ms = now_ms;
        // Behind its own writes, and while it is held, a client has to hear nothing.
        let is_delayed = reason.is_some_and(|reason| !matches!(reason, WaitReason::OwnWrites | WaitReason::OwnOutput));
        let is_served = state.is_open() && !state.is_held() && (state.waiting() == 0 || state.has_long_read());
        self.silent_ms = (is_delayed && is_served).then(|| self.silent_ms.unwrap_or(now_ms));
        // A claim is a write, and takes as long as the disks do.
        if is_delayed && state.is_open() && reason != Some(WaitReason::Claim) {
            let latest_ms = self.since_ms + u64::from(state.timeout_ms().unsigned_abs()) / 3;
            let due_ms = outcome.due_ms.expect("[waiting] a wait has no deadline");
            assert!(
                due_ms <= latest_ms.max(now_ms) || reason == Some(WaitReason::Memory),
                "[waiting] a request has waited for {reason:?} since {} ms, and is due at {due_ms}",
                self.since_ms
            );
        }
    }

    /// `has_unread` tells whether the server has left bytes in the socket.
    pub(crate) fn server_sends(&mut self, mut bytes: &[u8], state: &ConnectionState, has_unread: bool) {
        self.silent_ms.take_if(|_| !bytes.is_empty());
        self.pings -= count_pings(&mut bytes);
        let Some(silent_ms) = self.silent_ms.filter(|_| self.pings > 0 && state.is_open() && !state.is_held()) else {
            return;
        };
        let allowed_ms = if has_unread { u64::from(state.timeout_ms().unsigned_abs()) * 2 / 3 } else { 0 };
        assert!(
            self.turn_ms < silent_ms + allowed_ms.max(LISTENS_AFTER_MS)
                || state.waiting() > 0 && !state.has_long_read(),
            "[waiting] a client waits for {:?} since {silent_ms} ms, and its ping is not answered at {}",
            self.reason,
            self.turn_ms
        );
    }
}
