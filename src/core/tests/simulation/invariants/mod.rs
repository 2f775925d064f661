//! The invariants of an ensemble: one file for each, with its source. They are checked with knowledge of all
//! servers and clients, which no single server has. Agreement and durability are in `support`: scenarios check them too.

pub(crate) mod barrier;
pub(crate) mod exactly_once;
pub(crate) mod leaders;
pub(crate) mod lineage;
pub(crate) mod members;
pub(crate) mod persistent_watches;
pub(crate) mod pings;
pub(crate) mod promises;
pub(crate) mod reads;
pub(crate) mod states;
pub(crate) mod syncs;
pub(crate) mod watches;
pub(crate) mod writes;

use std::collections::BTreeSet;

use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::epochs::{EpochFile, Epochs};
use zkd_core::database::tree::SecretZnode;
use zkd_core::replication::peer::{Input, Mode, RoleStatus};
use zkd_core::replication::zab::{Ensemble, LoggedTxn, Packet, Recipient};
use zkd_core::wire::ids::{Epoch, LinkId, SessionId, Zxid};
use zkd_core::wire::proto::{ErrorCode, OpCode, OpKind, ReplyHeader};
use zkd_core::wire::txn::LogEntry;

use self::barrier::Barrier;
use self::exactly_once::ExactlyOnce;
use self::leaders::Leaders;
use self::lineage::Lineage;
use self::members::Members;
use self::pings::Pings;
use self::promises::Promises;
use self::states::States;
use self::syncs::Syncs;
use super::client::Pending;
use super::model::Model;
use super::plan::Plan;
use super::requests::ANCHOR;
use super::support::agreement::Agreement;
use super::support::durability::Durability;

/// Everything that the invariants need to know about servers, clients and txns.
pub(crate) struct Invariants {
    pub(crate) lineage: Lineage,
    pub(crate) leaders: Leaders,
    pub(crate) agreement: Agreement<Zxid>,
    pub(crate) durability: Durability<Zxid>,
    pub(crate) members: Members,
    promises: Promises,
    pub(crate) states: States,
    syncs: Syncs,
    exactly_once: ExactlyOnce,
    pub(crate) pings: Pings,
    /// The last txn that any response has shown to a client.
    pub(crate) highest_seen: Zxid,
    pub(crate) model: Model,
    /// The role that each server reported last.
    pub(crate) role_status: Vec<RoleStatus>,
    /// Leaders and their epochs, while their processes run.
    leader_epochs: BTreeSet<(usize, Epoch)>,
    txns: usize,
    /// Observers keep no log, so their acknowledgements promise nothing.
    observers_forget: bool,
    /// Empty servers may elect each other before they hear of the standalone server's data. No client reaches them then.
    begins_standalone: bool,
    limits_watches: bool,
    /// Whether every reconnection waits for its claim: all members run this release, and no session is local.
    reads_wait_for_claims: bool,
    /// Which servers follow as observers.
    observes: Vec<bool>,
    /// What each server considers as committed.
    committed_on: Vec<Zxid>,
    /// The number of answered writes.
    pub(crate) writes_answered: u64,
    pub(crate) reads_answered: u64,
}

/// After this many txns, clients stop writing and the run waits for its end.
const TXNS_MAX: usize = 300;

impl Invariants {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            lineage: Lineage::new(plan.begins_standalone),
            leaders: Leaders::default(),
            agreement: Agreement::default(),
            durability: Durability::new(plan.servers()),
            members: Members::new(plan.ensemble.clone(), plan.new_lines.is_some()),
            promises: Promises::new(plan.servers()),
            states: States::new(plan.servers()),
            syncs: Syncs::default(),
            exactly_once: ExactlyOnce::default(),
            pings: Pings::default(),
            highest_seen: Zxid::ZERO,
            model: Model::new(plan.local_sessions),
            role_status: vec![RoleStatus::default(); plan.servers()],
            leader_epochs: BTreeSet::new(),
            txns: 0,
            observers_forget: !plan.observer_writes,
            begins_standalone: plan.begins_standalone,
            limits_watches: plan.session_watches_max.is_some() || plan.reloads,
            reads_wait_for_claims: plan.older_peers.is_none() && plan.apache_nodes.is_none() && !plan.local_sessions,
            observes: vec![false; plan.servers()],
            committed_on: vec![Zxid::ZERO; plan.servers()],
            writes_answered: 0,
            reads_answered: 0,
        }
    }

    /// Whether clients may send more writes.
    pub(crate) fn may_write_more(&self) -> bool {
        self.txns < TXNS_MAX
    }

    pub(crate) fn started(&mut self, node: usize, last: Zxid, epochs: Epochs) {
        let is_lost = last == Zxid(-1);
        self.durability.recovered(&self.lineage, node, self.lineage.canonical(last.max(Zxid::ZERO)), is_lost);
        self.promises.started(node, epochs, is_lost);
        self.states.forget(node);
        self.syncs.forget(node);
        self.role_status[node] = RoleStatus::default();
        self.leader_epochs.retain(|(leader, _)| *leader != node);
    }

    /// The txn that has created the znode which is never deleted, once it is committed.
    pub(crate) fn anchor(&self) -> Option<Zxid> {
        self.model.znode(ANCHOR, self.model.last).map(|znode| znode.czxid)
    }

    /// Whether every server with txns has that znode, so that all trees have one in common.
    pub(crate) fn is_anchored(&self) -> bool {
        let Durability { logged, durable, .. } = &self.durability;
        let has = |anchor, node: usize| logged[node] == Zxid::ZERO || self.lineage.holds(durable[node], anchor);
        self.anchor().is_some_and(|anchor| (0..logged.len()).all(|node| has(anchor, node)))
    }

    /// Whether `other` has flushed all txns of `node`, and joined every epoch that `node` has accepted.
    pub(crate) fn has_all_of(&self, other: usize, node: usize) -> bool {
        self.lineage.holds(self.durability.durable[other], self.durability.logged[node])
            && self.promises.has_overtaken(other, node)
    }

    /// A server has lost txns that it had flushed, and perhaps its epochs.
    pub(crate) fn lost_files(&mut self, node: usize, with_epochs: bool) {
        self.durability.lose(node);
        if with_epochs {
            self.promises.forget(node);
        }
    }

    /// A server starts without its database, because a file is damaged or a repair was interrupted.
    pub(crate) fn found_damage(&mut self, node: usize) {
        if self.durability.flushed_on(node) > Zxid::ZERO {
            self.durability.lose(node);
        }
    }

    pub(crate) fn appended(&mut self, node: usize, txns: &[LoggedTxn]) {
        for (zxid, body) in txns {
            let last = self.durability.logged[node];
            let leads = self.leaders.leads(node, zxid.epoch());
            self.lineage.appended(&name(node), leads, last, *zxid, body);
            self.durability.logged[node] = self.lineage.canonical(*zxid);
        }
    }

    pub(crate) fn received_from_learner(&mut self, node: usize, link: LinkId, packets: &[Packet]) {
        for packet in packets {
            if let Packet::Request(request) = packet {
                self.syncs.received(node, link, request, self.durability.logged[node]);
            }
        }
    }

    /// A server is about to handle an input.
    pub(crate) fn handles(&mut self, node: usize, input: &Input) {
        if let Input::Writes(writes) = input
            && self.role_status[node].mode == Mode::Leader
        {
            for write in writes {
                self.syncs.received_own(node, write.session, write.xid);
            }
        }
    }

    /// A leader sends packets to a learner. The learner may log a proposal before the leader does.
    pub(crate) fn sent_to_learner(&mut self, node: usize, link: LinkId, bytes: &[u8]) {
        let mut rest = bytes::Bytes::copy_from_slice(bytes);
        while let Ok(Some((length, packet))) = Packet::decode(&rest, Recipient::Learner, 2 << 20) {
            rest = rest.slice(length..);
            self.syncs.sent(node, link, &packet, &self.lineage);
            if let Packet::Proposal { zxid, txn } = packet {
                self.lineage.proposed(&name(node), self.leaders.leads(node, zxid.epoch()), zxid, &txn);
            }
        }
    }

    /// A server sends a snapshot with a zxid that it has not applied.
    pub(crate) fn snapshot_sent_ahead(&mut self, node: usize, zxid: Zxid) {
        self.lineage.anticipate(zxid, self.durability.logged[node]);
        self.durability.make_canonical(|zxid| self.lineage.canonical(zxid));
        self.agreement.committed = self.lineage.canonical(self.agreement.committed);
    }

    pub(crate) fn durable(&mut self, node: usize, zxid: Zxid) {
        self.durability.flushed(node, self.lineage.canonical(zxid));
    }

    pub(crate) fn epoch_written(&mut self, node: usize, file: EpochFile, epoch: Epoch) {
        if file == EpochFile::Current && !(self.observers_forget && self.observes[node]) {
            self.promises.joins(node, epoch, &self.lineage, self.durability.durable[node]);
        }
        self.promises.written(node, file, epoch);
        if file == EpochFile::Current {
            self.durability.replacement_ended(node);
        }
    }

    /// Whether a server has ever served.
    pub(crate) fn has_served(&self, node: usize) -> bool {
        self.promises.has_joined(node)
    }

    pub(crate) fn invited(&mut self, node: usize, epoch: Epoch) {
        self.promises.invited(node, epoch);
    }

    pub(crate) fn sent_to_leader(&mut self, node: usize, bytes: &[u8]) {
        let first = Packet::decode(&bytes::Bytes::copy_from_slice(bytes), Recipient::Leader, 2 << 20);
        if let Ok(Some((_, Packet::LearnerInfo(info)))) = first {
            self.observes[node] = info.observer;
        }
        if self.observers_forget && self.observes[node] {
            return;
        }
        self.promises.sent_to_leader(node, bytes, &self.lineage, self.durability.durable[node]);
    }

    pub(crate) fn has_committed_more(&self, node: usize, other: usize) -> bool {
        self.committed_on[node] > self.committed_on[other]
    }

    /// Rule P3. The follower would refuse, so no txn is lost, but it would take its history for a diverged one.
    pub(crate) fn asked_to_truncate(&self, node: usize, zxid: Zxid) {
        let committed = self.committed_on[node];
        assert!(
            self.observes[node] || zxid.epoch() != committed.epoch() || zxid >= committed,
            "[durability] {} is asked to truncate to {zxid}, and has committed {committed}",
            name(node)
        );
    }

    pub(crate) fn truncating(&mut self, node: usize, zxid: Zxid) {
        self.durability.cutting(node, self.lineage.canonical(zxid));
    }

    pub(crate) fn truncated(&mut self, node: usize, zxid: Zxid) {
        self.durability.cut(&self.lineage, node, self.lineage.canonical(zxid));
        self.states.forget(node);
    }

    pub(crate) fn installed(&mut self, node: usize, zxid: Zxid) {
        self.durability.installed(node, self.lineage.canonical(zxid));
        self.states.forget(node);
    }

    /// A server that kept no log begins to write its database to disk.
    pub(crate) fn database_stored(&mut self, node: usize, zxid: Zxid) {
        let zxid = self.lineage.canonical(zxid);
        if !self.lineage.holds(self.durability.logged[node], zxid) {
            self.durability.installed(node, zxid);
        }
    }

    pub(crate) fn snapshot_written(&mut self, node: usize, zxid: Zxid) {
        self.durability.snapshot(&self.lineage, node, self.lineage.canonical(zxid));
    }

    pub(crate) fn forgetting(&mut self, node: usize, zxid: Zxid) {
        self.durability.forgetting(&self.lineage, node, self.lineage.canonical(zxid));
    }

    pub(crate) fn forgotten(&mut self, node: usize, zxid: Zxid) {
        self.durability.forgotten(node, self.lineage.canonical(zxid));
    }

    /// A server reports its role.
    pub(crate) fn role_reported(&mut self, node: usize, role_status: &RoleStatus) {
        if role_status.mode == Mode::Standalone {
            self.leaders.established(node, 0, self.leaders.leads(node, 0));
            self.lineage.begin_standalone(role_status.since);
        }
        if role_status.mode == Mode::Leader {
            let last = self.durability.logged[node];
            let told_before = !self.leader_epochs.insert((node, role_status.epoch));
            if self.leaders.established(node, role_status.epoch, told_before) {
                if !self.begins_standalone || last > Zxid::ZERO {
                    self.leaders.has_all(&self.lineage, role_status.epoch, last, self.agreement.committed);
                }
                self.lineage.begin(role_status.epoch, last);
                let members = self.members.of(&self.lineage, self.agreement.committed, last);
                self.durability.committed(&self.lineage, &name(node), last, &members);
            }
        }
        self.role_status[node] = role_status.clone();
    }

    /// A server considers all txns up to `committed` as committed.
    fn commits(&mut self, node: usize, committed: Zxid) {
        let committed = self.lineage.canonical(committed);
        let before = self.agreement.committed;
        self.agreement.commits(&self.lineage, &name(node), committed);
        let new = self.lineage.between(before, self.agreement.committed);
        self.txns += new.len();
        for zxid in new {
            let members = self.members.committed(&self.lineage, zxid);
            self.durability.committed(&self.lineage, &name(node), zxid, &members);
            let body = self.lineage.body(zxid);
            let entry = LogEntry::decode(&body).expect("a txn that was logged");
            self.model.apply(&entry);
            self.exactly_once.committed(&entry);
            self.pings.committed(&entry);
        }
    }

    /// A server stores the members in force. Their txn is committed, even if the server crashes before any other
    /// server learns of it.
    pub(crate) fn members_stored(&mut self, node: usize, members: &Ensemble) {
        if self.members.stored_on.get(&node).is_none_or(|known| known.version() < members.version()) {
            self.members.stored_on.insert(node, members.clone());
        }
        if members.zxid().counter() > 0 {
            self.commits(node, members.zxid());
            return;
        }
        // A leader with outdated files begins its epoch with their members. Its history still needs the quorums before them.
        let logged = self.durability.logged[node];
        // Others learn those members later, even from a vote, while their logs are still of an older epoch.
        let is_first = self.members.stored_versions.insert(members.version());
        let begins_epoch = is_first && members.version() > self.members.in_force.version() && logged < members.zxid();
        if self.members.are_files_outdated && begins_epoch {
            self.commits(node, logged);
            if !self.members.in_force.same_members(members) {
                self.members.in_force = members.clone();
            }
        }
    }

    /// The configurations that a server's data come from, according to the history of the run.
    pub(crate) fn members_in_data(&self, node: usize) -> Vec<Ensemble> {
        self.members.in_data(&self.lineage, node, self.durability.logged[node])
    }

    /// Checks a server's state after each of its steps.
    pub(crate) fn observe(&mut self, node: usize, committed: Zxid, database: Option<&Database>) {
        self.committed_on[node] = committed;
        if committed > Zxid::ZERO {
            self.commits(node, committed);
        }
        let Some(database) = database else {
            let status = &self.role_status[node];
            assert!(!status.serves && status.epoch == 0, "[same state] {} serves without its tree", name(node));
            return self.states.forget(node);
        };
        let applied = self.lineage.canonical(database.last_zxid());
        // An empty history can have a secret, and so a digest of its own.
        let has_only_secret = applied == Zxid::ZERO && SecretZnode::secret_in(database.tree()).is_some();
        self.states.at(node, if has_only_secret { database.last_zxid() } else { applied }, database);
        if self.role_status[node].serves && self.role_status[node].mode != Mode::ReadOnly {
            assert!(
                self.lineage.holds(self.agreement.committed, applied),
                "[reads] {} shows clients {applied}, which is not committed",
                name(node)
            );
        }
    }

    /// A client sends a request.
    pub(crate) fn requested(&mut self, session: SessionId, pending: &Pending) {
        self.exactly_once.sent(session, pending, self.agreement.committed);
    }

    /// A client has received an answer on the connection that `barrier` belongs to.
    pub(crate) fn answered(
        &mut self,
        session: SessionId,
        pending: &Pending,
        header: &ReplyHeader,
        body: &[u8],
        barrier: &Barrier,
    ) {
        let op = pending.request.op();
        // A local session ends without a txn.
        let has_txn = op.kind() == OpKind::Write
            && !refused(header.error)
            && !(op == OpCode::CLOSE_SESSION && self.model.is_local(session));
        if op.kind() == OpKind::Write {
            self.exactly_once.answered(session, pending, has_txn.then_some(header.zxid));
        }
        if header.zxid.0 <= 0 {
            return;
        }
        let zxid = self.lineage.canonical(header.zxid);
        assert!(
            self.lineage.holds(self.agreement.committed, zxid),
            "[linearizable writes] {session} gets an answer at {zxid}, which is not committed"
        );
        self.highest_seen = self.highest_seen.max(zxid);
        let is_barrier = op == OpCode::SYNC && header.error == ErrorCode::OK && !barrier.is_waived;
        let follows_claim = self.reads_wait_for_claims && op.kind() == OpKind::Read && op != OpCode::PING;
        if has_txn || is_barrier || follows_claim {
            self.exactly_once.ordered(session, pending, zxid);
        }
        if self.limits_watches && pending.request.sets_watch() && header.error == ErrorCode::BAD_ARGUMENTS {
            return;
        }
        if op.kind() != OpKind::Write {
            self.reads_answered += 1;
            reads::answered(&self.model, pending, header, zxid, body);
            return;
        }
        if !has_txn {
            return;
        }
        self.writes_answered += 1;
        let body_of = self.lineage.body(zxid);
        let entry = LogEntry::decode(&body_of).expect("a txn that was logged");
        assert!(
            op == OpCode::CLOSE_SESSION || entry.header.op != OpCode::CLOSE_SESSION,
            "[linearizable writes] {zxid}"
        );
        writes::answered(session, pending, header, body, &entry);
    }
}

/// The write was refused before it got a zxid.
fn refused(error: ErrorCode) -> bool {
    error == ErrorCode::MARSHALLING
}

fn name(node: usize) -> String {
    format!("S{}", node + 1)
}
