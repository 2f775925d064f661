//! The members of the ensemble, and their changes (zab.md 11). The log is authoritative, and the configuration files follow it:
//! members are proposed when their txn is about to be logged, and active once it is known to be committed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Core, OracleAnswer};
use crate::config::ServerSpec;
use crate::events::Event;
use crate::replication::peer::Output;
use crate::replication::peer::leave::Leave;
use crate::replication::peer::role_status::Mode;
use crate::replication::zab::{
    Ensemble, EnsembleRecord, EpochHistory, Membership, Notification, Quorums, reconfiguration,
};
use crate::wire::ids::{Now, Sid, Zxid};
use crate::wire::path::CONFIG;

/// Who belongs to the ensemble, and whose votes are needed.
#[derive(Debug, Default)]
pub(crate) struct Members {
    /// `None` on a standalone server.
    pub(crate) membership: Option<Membership>,
    /// The oracle's last answer; `None` without an oracle.
    pub(crate) oracle_answer: Option<OracleAnswer>,
    /// For each other server, the voters of the static configuration in its last notification.
    voters_of: BTreeMap<Sid, BTreeSet<Sid>>,
    /// The configuration in the last notification, with its text. Most notifications repeat it.
    last_heard: (Option<Bytes>, Option<Ensemble>),
    /// For each other server, the size of the tree that it can hold, bytes.
    pub(super) data_limits: BTreeMap<Sid, u64>,
    /// The largest tree with which this server has begun to serve, bytes.
    pub(super) given_tree_bytes: u64,
}

impl Members {
    pub(super) fn new(membership: Option<Membership>) -> Self {
        Self { membership, ..Self::default() }
    }

    /// The configuration in a notification.
    pub(crate) fn parse(&mut self, heard: &Notification) -> Option<Ensemble> {
        if self.last_heard.0 != heard.config {
            self.last_heard = (heard.config.clone(), heard.members());
        }
        self.last_heard.1.clone()
    }

    /// Whether `candidate` is not a voter in the static configuration of `server`, as far as this server has heard.
    pub(crate) fn is_removed_at(&self, server: Sid, candidate: Sid) -> bool {
        self.voters_of.get(&server).is_some_and(|voters| !voters.contains(&candidate))
    }

    /// Whether the static configuration of `server` has other voters than `members`, as far as this server has heard.
    pub(crate) fn has_other_voters(&self, server: Sid, members: &Ensemble) -> bool {
        self.voters_of.get(&server).is_some_and(|voters| *voters != members.voters().collect())
    }
}

impl Core {
    /// The members of the ensemble. Must not be called on a standalone server.
    pub(crate) fn membership(&self) -> &Membership {
        match &self.members.membership {
            Some(membership) => membership,
            None => unreachable!("a standalone server has no ensemble"),
        }
    }

    /// The active members.
    pub(crate) fn members(&self) -> &Ensemble {
        self.membership().committed()
    }

    /// The quorums for everything but txns.
    pub(crate) fn quorums(&self) -> Quorums<'_> {
        self.membership().quorums(self.oracle())
    }

    /// Whether this server is an observer.
    pub(crate) fn observes(&self) -> bool {
        self.members.membership.as_ref().is_some_and(|membership| membership.committed().is_observer(self.me()))
    }

    /// `reconfigEnabled`: whether members may change.
    pub(crate) fn reconfigures(&self) -> bool {
        self.config.settings.reconfig && self.members.membership.is_some()
    }

    /// The members in the tree: those of the last reconfiguration in the log, committed or not.
    fn members_in_tree(&self) -> Option<Ensemble> {
        let database = self.database.read();
        let znode = database.tree().find(CONFIG)?;
        let text = std::str::from_utf8(znode.data()?).ok()?;
        // A client may be allowed to write any text there. Only a reconfiguration writes one with its own zxid as the version.
        Ensemble::parse(text).ok().filter(|members| members.version() == znode.stored_stat().mzxid)
    }

    /// Finds out the members at the start of the server.
    pub(crate) fn recover_members(&mut self, now: Now) {
        let (last, history) = (self.log.last, self.members_in_tree());
        if !self.reconfigures() {
            self.require_recorded_quorums();
        } else {
            self.change_members(|membership| membership.recover(last, history));
            // The database has just been loaded from disk.
            self.snapshots.has_unlogged = false;
        }
        self.publish_members(now);
    }

    /// Another database has replaced this server's, or its log was truncated.
    pub(crate) fn reload_members(&mut self, now: Now) {
        let unapplied =
            self.log.in_flight.txns().filter_map(|(_, txn)| reconfiguration(txn).ok().flatten()).next_back();
        self.rewrite_members(unapplied.or_else(|| self.members_in_tree()));
        self.publish_members(now);
    }

    /// This server has taken over another history, whose last members are these. What it knew of others is void.
    pub(crate) fn rewrite_members(&mut self, history: Option<Ensemble>) {
        self.reconfigure(|membership| membership.rewrite(history));
    }

    /// A txn is about to be logged. If it proposes members, their quorum is required from this txn on.
    pub(crate) fn note_members(&mut self, txn: &[u8]) {
        if self.reconfigures()
            && let Ok(Some(members)) = reconfiguration(txn)
        {
            self.propose_members(members);
        }
    }

    /// Members are proposed. If they are known already, or older, nothing changes.
    pub(crate) fn propose_members(&mut self, members: Ensemble) {
        self.reconfigure(|membership| membership.propose(members));
    }

    /// Everything up to `upto` is committed. Members that were proposed by then are active.
    pub(crate) fn commit_members(&mut self, upto: Zxid) {
        self.reconfigure(|membership| membership.commit(upto));
    }

    /// Other servers say that these members are active. Returns true if this server did not know (election.md 6).
    pub(crate) fn adopt_members(&mut self, now: Now, members: Ensemble) -> bool {
        let is_news = self.reconfigure(|membership| membership.adopt(members));
        if is_news {
            self.publish_members(now);
        }
        is_news
    }

    /// Notes the static configuration of another server, for the choice of a successor.
    pub(crate) fn note_static_config(&mut self, from: Sid, members: &Ensemble) {
        if !self.reconfigures() {
            self.members.voters_of.insert(from, members.voters().collect());
        }
    }

    /// Notes the possible leaders in the configurations of a notification, if it is from a server that this one knows. With
    /// `reconfigEnabled` only a newer configuration tells something.
    pub(crate) fn learn_candidates(&mut self, from: Sid, members: &Ensemble) {
        let is_outdated = self.reconfigures() && members.version() <= self.members().version();
        let is_known = self.membership().is_voter(from) || self.membership().is_electable(from);
        if !is_outdated && is_known && self.change_members(|membership| membership.learn(members)) {
            info!(
                from = from.0,
                members = one_line(members),
                "another server's configuration lists voters that are not in this server's configuration"
            );
        }
    }

    /// This server serves, so it no longer needs the configurations of others.
    pub(crate) fn forget_reported(&mut self) {
        self.change_members(Membership::forget_reported);
    }

    /// Like [`Self::change_members`], but only with `reconfigEnabled`.
    fn reconfigure(&mut self, change: impl FnOnce(&mut Membership) -> bool) -> bool {
        self.reconfigures() && self.change_members(change)
    }

    /// Every change of the membership goes through here. `change` returns whether it has changed something, and so does this.
    fn change_members(&mut self, change: impl FnOnce(&mut Membership) -> bool) -> bool {
        let kept_log = self.keeps_log();
        let Some(membership) = &mut self.members.membership else { return false };
        let version = membership.committed().version();
        if !change(membership) {
            return false;
        }
        if self.members().version() > version {
            // The tree of a lost or damaged database must not reach the disk, where it would pass for a history.
            let has_database = self.log.last >= Zxid::ZERO && !self.awaits_repair();
            self.snapshots.has_unlogged |= !kept_log && self.wants_log() && has_database;
            Event::MembersChanged { version: self.members().zxid(), members: &one_line(self.members()) }.report();
        }
        self.outbox.after_log(Output::MembershipChanged(Box::new(self.membership().clone())));
        if self.role_status.mode != Mode::Looking && self.role_status.membership.is_some() {
            self.report_status(self.role_status.clone());
        }
        true
    }

    /// Puts the active members into `/zookeeper/config`, where clients find them. A reconfiguration in the log does that
    /// itself. But the first configuration of an ensemble, and members that other servers have told, are in no log.
    pub(crate) fn publish_members(&mut self, now: Now) {
        let Some(membership) = &self.members.membership else { return };
        let (text, version) = (membership.committed().text(), membership.committed().version());
        let mut database = self.database.write();
        let known = database.tree().find(CONFIG).map_or(0, |znode| znode.stored_stat().mzxid);
        if !self.config.settings.reconfig || version == 0 || known < version {
            database.publish_config(&text, version, now.wall_ms);
        }
    }

    /// Whether `leader` may lead on when the members `next` are active: it has to be a voter, and to keep its addresses
    /// (zab.md 11).
    pub(crate) fn stays_leader(&self, leader: Sid, next: &Ensemble) -> bool {
        let place = |server: &ServerSpec| server.listen(false, |address| address.quorum_port);
        let was = self.members().server(leader).map(place);
        next.is_voter(leader) && was.is_none_or(|was| next.server(leader).map(place) == Some(was))
    }

    /// Writes what this server has to know after a restart: the epochs of its history, and without `reconfigEnabled` the
    /// configurations of which the leader of that history requires a quorum.
    pub(crate) fn write_record(&mut self, epochs: EpochHistory, mut configurations: Vec<Ensemble>) {
        if self.reconfigures() {
            configurations.clear();
        }
        let unleased = self.provenance.unleased.as_ref().map(|list| list.keys().copied().collect());
        let record = EnsembleRecord { epochs, configurations, unleased };
        if record != self.provenance.record {
            self.provenance.record = record.clone();
            self.outbox.after_log(Output::WriteEnsembleRecord(Box::new(record)));
            self.require_recorded_quorums();
        }
    }

    /// If the static configuration differs from the last leader's, also requires a quorum of that one.
    fn require_recorded_quorums(&mut self) {
        let recorded = &self.provenance.record.configurations.clone();
        if self.reconfigures() || !self.change_members(|membership| membership.require(recorded)) {
            return;
        }
        for members in self.membership().previous() {
            warn!(
                counted_last = one_line(members),
                configured = one_line(self.members()),
                "the configured voters differ from the last leader's; a majority of both is required until a leader is \
                 established. If that needs removed servers that will never return, stop all members and delete the file {} \
                 from the version-2 directory of each dataDir",
                EnsembleRecord::FILE
            );
        }
    }

    /// Ends the server: the other servers use different quorums from this one, and only the operator can correct that.
    pub(crate) fn refuse_members(&mut self) -> Leave {
        let reason = "the ensemble's members differ from those in this server's configuration; correct the server.N entries, \
                      or set reconfigEnabled=true as on the other servers";
        self.outbox.push(Output::Fail(reason.to_owned()));
        Leave::because(reason)
    }
}

fn one_line(members: &Ensemble) -> String {
    members.servers().map(|(sid, server)| format!("{}={server}", sid.0)).collect::<Vec<_>>().join(" ")
}
