//! An Apache leader in its established epoch: proposals, commits, `sync` and sessions (zab.md 7 to 9).

use std::collections::VecDeque;
use std::sync::Arc;

use zkd_core::database::pipeline::{PrepareConfig, Prepared, Requester, TxnPreparer};
use zkd_core::database::session::{SessionOwner, Sessions};
use zkd_core::replication::zab::{LearnerRequest, Packet};
use zkd_core::time::SessionTimeout;
use zkd_core::wire::ids::{LinkId, SessionId, Zxid};
use zkd_core::wire::jute::int;
use zkd_core::wire::proto::{ErrorCode, OpCode};

use super::leader::{ApacheHandlers, HandlerStep, send_to_learner};
use super::state::ApacheState;

/// The leader treats its own clients as those of a learner with this link.
pub(super) const OWN_CLIENTS: LinkId = LinkId(0);

pub(super) struct ApacheBroadcast {
    preparer: TxnPreparer,
    sessions: Sessions,
    /// Each `sync` waits for the commit of this proposal, and for nothing else.
    syncs: VecDeque<(Zxid, LinkId)>,
}

impl ApacheBroadcast {
    pub(super) fn new(state: &ApacheState) -> Self {
        let (config, database) = (&state.config, state.database.read());
        let mut sessions = Sessions::new(config.settings.tick());
        for (session, timeout) in database.sessions() {
            sessions.track(state.now, *session, *timeout);
        }
        let config = PrepareConfig {
            settings: Arc::clone(&config.settings),
            auth: Arc::clone(&config.auth),
            metrics: Arc::clone(&config.metrics),
            epoch_txns_max: config.epoch_txns_max,
        };
        Self {
            preparer: TxnPreparer::new(config, database.tree(), database.last_zxid()),
            sessions,
            syncs: VecDeque::new(),
        }
    }

    pub(super) fn receive(
        &mut self,
        state: &mut ApacheState,
        handlers: &mut ApacheHandlers,
        link: LinkId,
        packet: Packet,
    ) {
        match packet {
            Packet::Ack(zxid) => drop(handlers.get_mut(&link).map(|handler| handler.unacknowledged.remove(&zxid))),
            Packet::Pong { sessions, .. } => sessions.into_iter().for_each(|session| _ = self.touch(state, session)),
            Packet::Revalidate { session, timeout } => {
                let valid = self.touch(state, (session, timeout));
                if let Some(tracked) = self.sessions.get_mut(session) {
                    tracked.owner = Some(SessionOwner::Learner(link));
                }
                send_to_learner(state, link, &Packet::Revalidated { session, valid });
            }
            Packet::Request(request) if request.op == OpCode::SYNC => {
                if state.in_flight.is_empty() {
                    send_to_learner(state, link, &Packet::Sync);
                } else {
                    self.syncs.push_back((self.preparer.last_zxid(), link));
                }
            }
            Packet::Request(request) => propose(self.prepare(state, link, &request), state, handlers),
            _ => {}
        }
    }

    /// Extends a session. Returns whether it is valid.
    fn touch(&mut self, state: &ApacheState, (session, timeout): (SessionId, SessionTimeout)) -> bool {
        let is_valid = self.sessions.get(session).is_some_and(|tracked| !tracked.closing);
        if is_valid {
            self.sessions.track(state.now, session, timeout);
        }
        is_valid
    }

    fn prepare(&mut self, state: &ApacheState, link: LinkId, request: &LearnerRequest) -> Prepared {
        let &LearnerRequest { session, cxid, op, ref body, ref identities } = request;
        let (database, now, here) = (state.database.read(), state.now, SessionOwner::Learner(link));
        if op == OpCode::CREATE_SESSION {
            let (_, timeout_ms) = int(body).expect("a timeout");
            let timeout = SessionTimeout(timeout_ms);
            self.sessions.track(now, session, timeout).owner = Some(here);
            return self.preparer.create_session(now, database.tree(), session, timeout);
        }
        let prepared = match self.sessions.get_mut(session).filter(|tracked| !tracked.closing) {
            None => Prepared::Refused(ErrorCode::SESSION_EXPIRED),
            Some(tracked) => {
                tracked.closing = op == OpCode::CLOSE_SESSION;
                if tracked.closing || *tracked.owner.get_or_insert(here) == here {
                    let identities = identities.as_deref().unwrap_or_default();
                    let requester = Requester { session, cxid, identities, is_local: false };
                    self.preparer.request(now, database.tree(), requester, op, body)
                } else {
                    Prepared::Refused(ErrorCode::SESSION_MOVED)
                }
            }
        };
        match prepared {
            Prepared::Refused(error) => self.preparer.refuse(now, database.tree(), session, cxid, error),
            prepared => prepared,
        }
    }

    /// Commits the proposals that a quorum has acknowledged. Each needs its own ACK.
    pub(super) fn commit(&mut self, state: &mut ApacheState, handlers: &ApacheHandlers) {
        loop {
            let Some((zxid, txn)) = state.in_flight.txns().next().map(|(zxid, txn)| (zxid, txn.clone())) else {
                return;
            };
            let serving = || handlers.values().filter(|handler| handler.step == HandlerStep::Serving);
            let has_flushed = |sid| match sid == state.config.sid {
                true => !state.unflushed.contains(&zxid),
                false => {
                    serving().any(|handler| handler.sid == Some(sid) && !handler.unacknowledged.contains_key(&zxid))
                }
            };
            if !state.members.is_quorum(has_flushed) {
                return;
            }
            for (link, handler) in handlers.iter().filter(|(_, handler)| handler.step >= HandlerStep::NewLeaderSent) {
                let packet =
                    if handler.is_observer { Packet::Inform { zxid, txn: txn.clone() } } else { Packet::Commit(zxid) };
                send_to_learner(state, *link, &packet);
            }
            state.commit(zxid).into_iter().for_each(|ended| drop(self.sessions.remove(ended)));
            self.preparer.applied(zxid);
            while let Some((_, link)) = self.syncs.pop_front_if(|(after, _)| *after == zxid) {
                send_to_learner(state, link, &Packet::Sync);
            }
        }
    }

    /// Expires sessions, and pings the learners.
    pub(super) fn tick(&mut self, state: &mut ApacheState, handlers: &mut ApacheHandlers) {
        state.clients.take_active().into_iter().for_each(|session| _ = self.touch(state, session));
        for session in self.sessions.expire(state.now) {
            let prepared = self.preparer.close_session(state.now, state.database.read().tree(), session, 0);
            propose(prepared, state, handlers);
        }
        for (link, _) in handlers.iter().filter(|(_, handler)| handler.step >= HandlerStep::NewLeaderSent) {
            send_to_learner(state, *link, &Packet::Ping(self.preparer.last_zxid()));
        }
    }
}

fn propose(prepared: Prepared, state: &mut ApacheState, handlers: &mut ApacheHandlers) {
    let Prepared::Txn { zxid, body, .. } = prepared else { unreachable!("no run uses up an epoch") };
    for (link, handler) in handlers {
        if handler.step >= HandlerStep::NewLeaderSent && !handler.is_observer {
            handler.unacknowledged.insert(zxid, state.now.instant);
            send_to_learner(state, *link, &Packet::Proposal { zxid, txn: body.clone() });
        }
    }
    state.log(zxid, body);
}
