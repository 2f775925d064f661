//! Tells the operator why a member of an ensemble does not serve: which servers are unreachable, and what to do.

use super::leading::Leader;
use super::leave::AfterRole;
use super::role_status::{Mode, RoleStatus};
use super::server::{QuorumPeer, Role};
use super::state::PeerState;
use crate::config::ServerAddress;
use crate::events::Event;
use crate::replication::zab::{Election, HistoryState, Oracle};
use crate::time::{Instant, Millis, Now};
use crate::wire::ids::{Sid, Zxid};

/// How often the reason in the [`RoleStatus`] is brought up to date.
const REPORT_EVERY: Millis = Millis(1000);
/// How often the reason is logged.
const LOG_EVERY: Millis = Millis(10_000);
/// How long other servers have to respond before they are reported as unreachable.
const ANSWER_TIMEOUT: Millis = Millis(2000);

/// What is known about the time without service.
#[derive(Debug, Default)]
pub(super) struct NoService {
    /// `None` while this server serves.
    due: Option<Due>,
    ended: Option<EndedRole>,
    /// Why this server could not join its last leader. Unlike other ends of a role, this is likely to happen again.
    refusal: Option<String>,
    /// The writes for which this server waited at the end of its last attempt to lead, and what to do.
    pub(super) missing_writes: Option<String>,
}

/// When the reason for not serving is given next.
#[derive(Clone, Copy, Debug)]
struct Due {
    /// In the [`RoleStatus`].
    report_at: Instant,
    /// In the log.
    log_at: Instant,
}

impl Due {
    fn earliest(self) -> Instant {
        self.report_at.min(self.log_at)
    }
}

/// Why the last role ended, and when.
#[derive(Debug)]
struct EndedRole {
    reason: String,
    at: Instant,
}

impl NoService {
    /// Notes whether this server serves.
    pub(super) fn note(&mut self, now: Now, serves: bool) {
        if serves {
            self.due = None;
            self.refusal = None;
            self.missing_writes = None;
        } else {
            self.due.get_or_insert(Due { report_at: now.instant + REPORT_EVERY, log_at: now.instant + LOG_EVERY });
        }
    }

    /// A role has ended.
    pub(super) fn role_ended(&mut self, now: Now, reason: &str, next: AfterRole) {
        self.ended = Some(EndedRole { reason: reason.to_owned(), at: now.instant });
        self.refusal = match next {
            AfterRole::Avoid { leader, .. } => Some(format!("it does not follow server {}: {reason}", leader.0)),
            AfterRole::Pause(_) => Some(reason.to_owned()),
            AfterRole::Election | AfterRole::Without(_) | AfterRole::Withdraw(_) | AfterRole::HandOver(_) => None,
        };
    }

    fn why_ended(&self) -> String {
        match (&self.refusal, &self.ended) {
            (Some(refusal), _) => refusal.clone(),
            (None, Some(ended)) => ended.reason.clone(),
            (None, None) => "it is still starting".to_owned(),
        }
    }

    /// Why the last role ended, if it ended less than `time` ago.
    fn ended_within(&self, now: Now, time: Millis) -> Option<&str> {
        let ended = self.ended.as_ref()?;
        if now.instant < ended.at + time { Some(&ended.reason) } else { None }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.due.map(Due::earliest)
    }
}

/// Why a member waits whose kept files have reached their bound. Its disk need not be full.
pub(super) const NO_ROOM_TO_KEEP: &str = "it has no room to keep transactions that the leader lacks; free some space in dataDir \
    and dataLogDir, or move their version-2/discarded.* to a safe place";

impl QuorumPeer {
    /// Reports that this server has no role.
    pub(super) fn report_looking(&mut self) {
        let no_service = Some(self.no_service.why_ended());
        self.state.report_status(RoleStatus { mode: Mode::Looking, no_service, ..RoleStatus::default() });
    }

    /// Reports and logs why this server does not serve, if it is time.
    pub(super) fn explain_no_service(&mut self, now: Now) {
        let Some(election) = &self.election else { return };
        let Some(mut due) = self.no_service.due else { return };
        if now.instant < due.earliest() {
            return;
        }
        let mut reason = self.why_no_service(now, election);
        if let Some(Sid(id)) = self.state.members.hung_up {
            reason = format!(
                "server {id} has hung up while it was synchronised; if its log names a length or a field that is too large, \
                 raise its jute.maxbuffer. Now {reason}"
            );
        }
        if now.instant >= due.log_at {
            due.log_at = now.instant + LOG_EVERY;
            Event::NotServing { reason: &reason }.report();
        }
        due.report_at = now.instant + REPORT_EVERY;
        self.no_service.due = Some(due);
        if self.state.role_status.no_service.as_ref() != Some(&reason) {
            self.state.report_status(RoleStatus { no_service: Some(reason), ..self.state.role_status.clone() });
        }
    }

    fn why_no_service(&self, now: Now, election: &Election) -> String {
        let peer = &self.state;
        let refusal = self.no_service.refusal.as_ref();
        match &self.role {
            _ if peer.disk_full && peer.losses.is_keeping_txns => NO_ROOM_TO_KEEP.to_owned(),
            _ if peer.disk_full => "the disk of dataDir or dataLogDir is full; free some space on it".to_owned(),
            Role::Looking { .. } => {
                let just_ended = self.no_service.ended_within(now, ANSWER_TIMEOUT);
                let silent = election.silent(peer.membership());
                let own_reason = why_this_server_waits(peer, election);
                // An old refusal would hide that the quorum has been lost since, or that its leader has given way.
                let has_quorum = peer.quorums().is_quorum(|sid| !silent.contains(&sid));
                let next_attempt = peer.avoid_time() + ANSWER_TIMEOUT;
                let has_given_way = self.no_service.ended_within(now, next_attempt).is_none();
                let is_outdated = !has_quorum || (has_given_way && own_reason.is_some());
                match (refusal, just_ended) {
                    (None, _)
                        if (has_quorum || just_ended.is_some())
                            && let Some(missing) = &self.no_service.missing_writes =>
                    {
                        missing.clone()
                    }
                    (Some(refusal), Some(_)) => refusal.clone(),
                    (Some(refusal), None) if !is_outdated => refusal.clone(),
                    (None, Some(ended)) => format!("a new leader election has started: {ended}"),
                    (_, None) => own_reason.unwrap_or_else(|| why_no_leader(peer, election)),
                }
            }
            Role::Leading(leading) => leading
                .why_writes_may_be_missing(peer)
                .or_else(|| self.no_service.missing_writes.clone())
                .unwrap_or_else(|| why_no_followers(peer, leading)),
            Role::Following(following) => {
                let leader = following.leader;
                let sid = leader.0;
                let at = addresses(peer, leader, |address| address.quorum_port);
                match (following.awaited_history(), refusal) {
                    (Some(awaited), _) => {
                        format!("it is synchronising with server {sid} ({at}), and waits for {awaited}")
                    }
                    (None, Some(refusal)) => refusal.clone(),
                    (None, None) => {
                        format!(
                            "server {sid} ({at}) was elected but has not admitted this server yet; its log may say why"
                        )
                    }
                }
            }
            Role::WindingUp { .. } if !peer.is_settled() => {
                format!("it waits for its disk to complete a write, after this: {}", self.no_service.why_ended())
            }
            Role::Standalone(_) | Role::WindingUp { .. } => self.no_service.why_ended(),
        }
    }
}

/// What keeps this server from electing a leader, whatever the others do.
fn why_this_server_waits(peer: &PeerState, election: &Election) -> Option<String> {
    // An empty server would wait in vain for a leader that its entries do not lead to.
    if peer.log.last <= Zxid::ZERO
        && let Some(reason) = peer.why_told_members_are_unheeded()
    {
        return Some(reason);
    }
    let reason = match peer.provenance.state {
        HistoryState::Lost if peer.is_repairing() => {
            "the database here is damaged, so this server does not vote until a leader has sent it a new one; that needs \
             a quorum of other members with intact files"
        }
        HistoryState::Lost if peer.log.last == Zxid(-1) && peer.losses.in_files.is_none() => {
            "this server is empty, and waits to join the existing ensemble; it does not vote until a leader \
             has sent it the database. If a majority has lost its data, see `zkd recover`; to start a new \
             ensemble, create an empty file `initialize` in dataDir and restart"
        }
        HistoryState::Lost if peer.log.last == Zxid(-1) => {
            "logged transactions are missing here, so this server does not vote until a leader has sent it the database; \
             start the other members, or put the missing files back, which may be in a directory version-2.before-*"
        }
        HistoryState::Lost if let Some(reason) = peer.members.mismatch => reason,
        HistoryState::Lost => {
            "ensembleRecord is damaged, so this server does not vote until a leader has sent it the database; start the other members"
        }
        HistoryState::Replaceable => {
            "another member has data that this server lacks, so this server waits for that member to lead; to continue \
             with the empty database instead, stop that member and restart this server"
        }
        HistoryState::Known if election.awaits_call() => {
            "this server is empty, and waits briefly for an existing ensemble before it starts a new one"
        }
        HistoryState::Known => return peer.why_members_are_in_doubt(),
    };
    match &peer.losses.in_files {
        Some(loss) if peer.provenance.state == HistoryState::Lost => {
            Some(format!("{reason}. {}", peer.losses.step_for(loss)))
        }
        _ => Some(reason.to_owned()),
    }
}

fn why_no_leader(peer: &PeerState, election: &Election) -> String {
    let quorums = peer.quorums();
    let silent = election.silent(peer.membership());
    if quorums.is_quorum(|sid| !silent.contains(&sid)) {
        return "the reachable members have not agreed on a leader yet; if this lasts, their own reports say whose vote does \
                not count"
            .to_owned();
    }
    let has_configured_quorum = peer.members().is_quorum(|sid| !silent.contains(&sid));
    let silent = silent.into_iter().filter(|sid| peer.membership().server(*sid).is_some()).collect();
    let silent = list(peer, silent, |address| address.election_port);
    let oracle = if quorums.oracle() == Oracle::Denies {
        ", and the oracle does not allow this server to serve alone"
    } else {
        ""
    };
    let reason = format!(
        "there is no quorum without {silent}{oracle}; start the servers that are down, or find out why their election ports are unreachable"
    );
    match peer.loss_of_earlier_voters() {
        Some(loss) if has_configured_quorum => format!(
            "{reason}. A majority of the voters from before the server.N entries were changed is required too, because they may \
             have newer writes. {}",
            peer.losses.step_for(&loss)
        ),
        _ => reason,
    }
}

fn why_no_followers(peer: &PeerState, leading: &Leader) -> String {
    let followers = leading.connected_voters();
    // A removed host can elect this server again and again, and never follow it. That must not hide the remedy.
    let has_quorum = peer.quorums().is_quorum(|sid| sid == peer.me() || followers.contains(&sid));
    if !has_quorum && let Some(doubt) = peer.why_members_are_in_doubt() {
        return doubt;
    }
    let absent =
        peer.membership().voters().into_iter().filter(|sid| *sid != peer.me() && !followers.contains(sid)).collect();
    let absent = list(peer, absent, |address| address.election_port);
    if absent.is_empty() {
        return "it was elected leader and is synchronising its followers".to_owned();
    }
    format!("it was elected leader and is waiting for a quorum of followers; not connected: {absent}")
}

/// Lists servers as `server 2 (host:3888), server 3 (host:3888)`.
fn list(peer: &PeerState, servers: Vec<Sid>, port: impl Fn(&ServerAddress) -> u16 + Copy) -> String {
    let named: Vec<_> =
        servers.into_iter().map(|sid| format!("server {} ({})", sid.0, addresses(peer, sid, port))).collect();
    named.join(", ")
}

/// A server's addresses with one of its ports, as `host:3888|other:3888`.
fn addresses(peer: &PeerState, sid: Sid, port: impl Fn(&ServerAddress) -> u16) -> String {
    let Some(server) = peer.membership().server(sid) else { return "an unknown address".to_owned() };
    let addresses: Vec<_> = server.addresses.iter().map(|address| address.at(port(address))).collect();
    addresses.join("|")
}
