//! The life cycle of a txn on this server: it is logged, flushed, committed and applied.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::PeerState;
use crate::database::pipeline::{Applied, InFlight, InFlightItem, Origin, SyncBarrier};
use crate::database::storage::Durable;
use crate::metrics::{AdvancedSummary, BasicSummary, SampleBatch};
use crate::replication::peer::role_status::Mode;
use crate::replication::peer::{Output, TxnRecord};
use crate::replication::zab::{History, LoggedTxn};
use crate::time::{Millis, Now, WallTime};
use crate::wire::ids::{Sid, Zxid};
use crate::wire::txn::TxnHeader;

/// The end of the transaction log.
#[derive(Debug)]
pub(crate) struct LogTail {
    /// The last txns that were applied.
    pub(crate) history: History,
    /// The txns that are logged and not applied yet, and the responses that wait behind them.
    pub(crate) in_flight: InFlight,
    /// The last txn in the log, or on its way there; -1 if the database is lost. After a snapshot it can be the beginning of an epoch.
    pub(crate) last: Zxid,
    /// The log is synced up to here.
    pub(crate) durable: Durable,
    /// The last txn that is known to be committed.
    pub(crate) committed: Zxid,
    /// The sizes of the proposals since the start or the last `srst`; `None` before the first.
    pub(crate) proposal_bytes: Option<ProposalSizes>,
}

/// The sizes of proposals, bytes.
#[derive(Clone, Copy, Debug)]
pub struct ProposalSizes {
    /// The size of the last proposal.
    pub last: usize,
    /// The size of the smallest proposal.
    pub min: usize,
    /// The size of the largest proposal.
    pub max: usize,
}

impl LogTail {
    /// A log that ends with `txns`. `history` is empty.
    pub(super) fn new(mut history: History, txns: impl IntoIterator<Item = LoggedTxn>, durable: Durable) -> Self {
        for (zxid, body) in txns {
            history.push(zxid, body);
        }
        let in_flight = InFlight::default();
        Self { history, in_flight, last: durable.zxid(), durable, committed: Zxid::ZERO, proposal_bytes: None }
    }
}

impl PeerState {
    /// Whether txns and snapshots go to disk now. An observer may work without (zab.md 13).
    pub(crate) fn keeps_log(&self) -> bool {
        self.wants_log() && !self.snapshots.has_unlogged
    }

    /// Whether txns and snapshots should go to disk in this server's present role among the members.
    pub(crate) fn wants_log(&self) -> bool {
        self.config.ensemble.is_none() || self.quorum().observer_writes || !self.observes()
    }

    /// Logs the next txn. It is applied once it is committed.
    pub(crate) fn append(&mut self, zxid: Zxid, body: TxnRecord, origin: Origin) {
        self.note_members(&body);
        let ends_file = self.snapshots.schedule.logged(body.len() as u64);
        self.log.last = zxid;
        let bytes = body.len();
        self.log.proposal_bytes = Some(match self.log.proposal_bytes {
            Some(sizes) => ProposalSizes { last: bytes, min: sizes.min.min(bytes), max: sizes.max.max(bytes) },
            None => ProposalSizes { last: bytes, min: bytes, max: bytes },
        });
        if self.keeps_log() {
            self.outbox.log(zxid, body.clone());
            if ends_file {
                self.outbox.after_log(Output::RollLog);
            }
        }
        self.log.in_flight.push(InFlightItem::Txn { zxid, body, origin });
    }

    /// The log is synced up to `durable`. Members of an ensemble acknowledge these txns now: their ages go into a metric.
    pub(crate) fn log_synced(&mut self, now: Now, durable: Durable) {
        let before = self.log.durable.zxid();
        let upto = durable.zxid();
        self.log.durable = self.log.durable.max(durable);
        if self.config.ensemble.is_none() || self.observes() {
            return;
        }
        // Txns may be committed by a quorum without this server, and then they are applied already.
        let applied = self.log.history.after(before).map(|(zxid, txn)| (*zxid, txn));
        let in_flight = self.log.in_flight.txns().skip_while(|(zxid, _)| *zxid <= before);
        let mut ages = SampleBatch::new(&self.config.metrics, &[AdvancedSummary::proposal_ack_creation_latency]);
        for (zxid, txn) in applied.chain(in_flight).take_while(|(zxid, _)| *zxid <= upto) {
            if let Some(age) = txn_age(now, txn) {
                ages.add(age.0);
            }
            if self.role_status.mode == Mode::Leader {
                self.observe_ack(now, self.me(), zxid);
            }
        }
    }

    /// Whether the whole log is synced, if this server has one.
    pub(crate) fn is_log_synced(&self) -> bool {
        !self.keeps_log() || self.log.durable.zxid() >= self.log.last
    }

    /// A server has synced its log up to this txn. The age of each n-th txn goes into that server's `ack_latency`.
    pub(crate) fn observe_ack(&self, now: Now, server: Sid, zxid: Zxid) {
        let every = self.quorum().ack_latency_every;
        if every == 0 || !zxid.0.unsigned_abs().is_multiple_of(every) {
            return;
        }
        // If a quorum has acknowledged it before, it is applied already.
        let applied = self.log.history.back_from(zxid).next().filter(|(of, _)| *of == zxid).map(|(_, txn)| txn);
        let txn = applied.or_else(|| self.log.in_flight.txns().find(|(of, _)| *of == zxid).map(|(_, txn)| txn));
        if let Some(age) = txn.and_then(|txn| txn_age(now, txn)) {
            self.config.metrics.learners.of(server).ack_latency.add(age.0);
        }
    }

    /// Everything up to `upto` is committed. A leader decides that when a quorum has synced it; a learner hears it from its
    /// leader; on a standalone server it is what the log has synced.
    pub(crate) fn commit(&mut self, upto: Zxid) {
        self.log.committed = self.log.committed.max(upto);
        self.note_committed(upto);
        self.commit_members(upto);
    }

    /// Applies everything in flight up to `upto`, and begins a snapshot if one is due. `latencies` are the metrics that get the
    /// age of each txn.
    pub(crate) fn apply(&mut self, now: Now, upto: Zxid, latencies: &[AdvancedSummary]) -> Applied {
        if !self.log.in_flight.is_ready(upto) {
            return Applied::default();
        }
        // Only a member of an ensemble keeps applied txns for learners.
        let keeps_history = self.config.ensemble.is_some();
        let keeps_log = self.keeps_log();
        let database = Arc::clone(&self.database);
        let mut database = database.write();
        let history = &mut self.log.history;
        let metrics = &self.config.metrics;
        let mut ages = SampleBatch::new(metrics, latencies);
        let keep = move |zxid, body: Bytes, proposed_at| {
            if let Some(age) = now.wall.checked_since(proposed_at) {
                ages.add(age.0);
            }
            if keeps_history {
                history.push(zxid, body);
            }
        };
        let forwarded = &mut self.clients.forwarded;
        let wake = &mut self.outbox.wake;
        let applied = self.log.in_flight.apply(upto, &mut database, forwarded, now, keep, wake);
        if applied.txns > 0 {
            metrics.sample(BasicSummary::commit_commit_proc_req_queued, applied.txns as u64);
            metrics.own_commits.fetch_add(applied.own_txns as u64, Relaxed);
        }
        self.snapshots.schedule.resize(database.tree().snapshot_bytes());
        if self.snapshots.can_begin_due() && keeps_log {
            self.begin_file(&mut database);
        }
        if !self.clients.held.is_empty() {
            self.held_sessions_ended(&applied.ended);
        }
        applied
    }

    /// What a sync that arrives now has to wait for, on the server that orders writes.
    pub(crate) fn sync_barrier(&self, round: u64) -> SyncBarrier {
        let after = self.log.last.max(self.log.committed);
        // A follower may commit what this leader has flushed, and show its clients that zxid. No sync may return an older one.
        let may_be_committed = self.config.ensemble.is_some()
            && self.quorum().commits_early
            && self.log.durable.zxid() > self.log.committed;
        SyncBarrier { after, round, overtakes_claims: self.has_only_claims_in_flight() && !may_be_committed }
    }

    /// Whether this leader waits for the commit of claims, and of nothing else. No client has asked for a write then, so a stalled disk
    /// must delay only the clients that have reconnected.
    pub(crate) fn has_only_claims_in_flight(&self) -> bool {
        self.log.in_flight.has_only_claims(self.log.committed, self.log.last)
    }

    /// Applies the whole log, committed or not. Only held clients may be connected: what it sends them is withheld.
    pub(crate) fn apply_log(&mut self, now: Now) {
        let _no_role_has_sessions = self.apply(now, self.log.last, &[]);
    }

    /// Whether the log can end at `last` without undoing anything in the database.
    pub(crate) fn is_unapplied_after(&self, last: Zxid) -> bool {
        let database = self.database.read();
        let is_known = last == database.last_zxid() || self.log.in_flight.txns().any(|(zxid, _)| zxid == last);
        is_known && last.counter() != 0 && !database.is_fuzzy()
    }

    /// The txns after `durable` are removed from the log on disk. None of them was applied.
    pub(crate) fn log_truncated(&mut self, now: Now, durable: Durable) {
        self.log.last = durable.zxid();
        self.log.durable = durable;
        self.log.in_flight.truncate(self.log.last);
        self.reload_members(now);
    }
}

/// The age of a txn. `None` if it comes from the future, because the clocks of two servers differ.
pub(crate) fn txn_age(now: Now, txn: &[u8]) -> Option<Millis> {
    let (_, TxnHeader { time_ms, .. }) = TxnHeader::decode(txn).ok()?;
    now.wall.checked_since(WallTime::from_unix_millis(time_ms))
}
