//! How a learner finds out what has become of the writes of its held clients (rules C2 and C3 of docs/replication.md).
//!
//! After UPTODATE it sends one SYNC of its own. When that is answered, it has every txn that its earlier requests have caused.

use std::sync::Arc;
use std::task::Waker;

use super::serving::Serving;
use crate::replication::peer::core::{Core, Fenced};
use crate::replication::zab::{LearnerRequest, Packet};
use crate::wire::ids::{Now, SessionId, Zxid};
use crate::wire::jute::JuteWrite;
use crate::wire::proto::OpCode;

/// How many sessions fit into one LASTWRITES: each takes 16 bytes, and a packet at most two mebibytes.
const ASKED_SESSIONS_MAX: usize = 50_000;

/// A learner waits for the response to its own SYNC.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resumption {
    asked_ms: u64,
    fenced: Fenced,
    /// The last txn in the leader's snapshot, if it has sent one.
    pub(super) snapshot: Option<Zxid>,
}

/// The server that a learner is connected to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Upstream {
    /// Whether it is the leader, and not an observer master.
    pub(super) is_leader: bool,
    /// Whether it runs zkd, which reads nothing more from a learner's earlier connection once it has admitted the next one.
    pub(super) is_zkd: bool,
}

impl Serving {
    /// Asks the leader for everything that is needed to serve the held clients again.
    pub(super) fn begin_resumption(
        &mut self,
        core: &mut Core,
        now: Now,
        upstream: Upstream,
        snapshot: Option<Zxid>,
        wake: &mut Vec<Waker>,
    ) {
        if !core.clients.forwarded.has_skipped_txns() {
            // These clients have moved. Their sessions must not be claimed for this server again.
            let database = Arc::clone(&core.database);
            let database = database.read();
            core.cut_held_if(|connection| connection.lock().has_unknown_write(&database), wake);
        }
        let mut sessions = core.clients.held.sessions();
        sessions.retain(|(session, _)| core.database.read().sessions().contains_key(session));
        let mut fenced = Fenced::All;
        if core.clients.held.epoch == self.epoch() {
            // The leader attributes these sessions to this server's earlier connection. From here on it refuses what that
            // connection still delivers.
            for &(session, timeout_ms) in &sessions {
                core.outbox.send_to_leader(&Packet::Revalidate { session, timeout_ms });
            }
            fenced = match upstream {
                Upstream { is_zkd: true, is_leader: true } => Fenced::All,
                Upstream { is_zkd: true, is_leader: false } => Fenced::GlobalSessions,
                Upstream { is_zkd: false, .. } => Fenced::None,
            };
        }
        if self.has_heartbeats && core.clients.forwarded.has_skipped_txns() {
            for some in sessions.chunks(ASKED_SESSIONS_MAX) {
                let asked = some.iter().map(|(session, _)| (*session, Zxid::ZERO)).collect();
                core.outbox.send_to_leader(&Packet::LastWrites(asked));
            }
        }
        core.outbox.report_sessions(core.log.last, sessions);
        let mut body = Vec::new();
        body.ustring("/");
        let sync =
            LearnerRequest { session: SessionId::NONE, cxid: 0, op: OpCode::SYNC, body: body.into(), identities: None };
        core.outbox.send_to_leader(&Packet::Request(sync));
        self.resumption = Some(Resumption { asked_ms: now.steady_ms, fenced, snapshot });
    }

    /// The leader has answered, and everything before that is applied.
    pub(super) fn resume(&mut self, core: &mut Core, now: Now, resumption: Resumption, wake: &mut Vec<Waker>) {
        let (sessions, writes) = core.resume_clients(now, (resumption.fenced, resumption.asked_ms), wake);
        self.clients.resume(now, sessions);
        self.writes(core, now, writes, wake);
    }
}
