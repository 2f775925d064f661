//! The members of the ensemble, and their changes (zab.md 11). While a server runs, its configuration files follow the log:
//! members are proposed when their txn is about to be logged, and active once it is known to be committed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tracing::{info, warn};

use super::{OracleAnswer, PeerState};
use crate::config::{ServerAddress, ServerSpec};
use crate::database::storage::consent::Loss;
use crate::events::Event;
use crate::replication::peer::Output;
use crate::replication::peer::leave::Leave;
use crate::replication::peer::role_status::Mode;
use crate::replication::zab::{
    CommittedHistory, Ensemble, EnsembleRecord, EpochHistory, HistoryState, Membership, Notification, PeerFeatures,
    Proof, Quorums, Standing, reconfiguration,
};
use crate::time::Now;
use crate::wire::ids::{Sid, Zxid};
use crate::wire::path::CONFIG;

/// Who belongs to the ensemble, and whose votes are needed.
#[derive(Debug, Default)]
pub(crate) struct Members {
    /// `None` on a standalone server.
    pub(crate) membership: Option<Membership>,
    /// How often the membership has changed.
    pub(crate) changes: u64,
    /// The oracle's last answer; `None` without an oracle.
    pub(crate) oracle_answer: Option<OracleAnswer>,
    /// Why this server has not voted since its start, if its files and its database do not fit together.
    pub(crate) mismatch: Option<&'static str>,
    /// For each other server, the active members in its last notification.
    active_at: BTreeMap<Sid, Ensemble>,
    /// The servers whose election connections have an address in their entries.
    at_configured_address: BTreeSet<Sid>,
    /// Newer members that this server has not taken, because its edited files do not name the server that told them.
    pub(super) unheeded: Option<Ensemble>,
    /// The configuration in the last notification. Most notifications repeat it, so it is parsed only once.
    last_heard: HeardConfig,
    /// For each other server, the size of the tree that it can hold, bytes.
    pub(super) data_limits: BTreeMap<Sid, u64>,
    /// For each server that has learned from this one, the release that it ran then.
    pub(crate) releases: BTreeMap<Sid, PeerFeatures>,
    /// A server with its own limit on txns that has hung up while this one synchronised it, since this one last served.
    pub(crate) hung_up: Option<Sid>,
    /// The largest tree with which this server has begun to serve, bytes.
    pub(super) given_tree_bytes: u64,
}

#[derive(Debug, Default)]
struct HeardConfig {
    text: Option<Bytes>,
    parsed: Option<Ensemble>,
}

impl Members {
    pub(super) fn new(membership: Option<Membership>) -> Self {
        Self { membership, ..Self::default() }
    }

    /// The configuration in a notification.
    pub(crate) fn parse(&mut self, heard: &Notification) -> Option<Ensemble> {
        if self.last_heard.text != heard.config {
            self.last_heard = HeardConfig { text: heard.config.clone(), parsed: heard.members() };
        }
        self.last_heard.parsed.clone()
    }

    /// Notes whether the present election connection of a server has an address in its entry.
    pub(crate) fn set_at_configured_address(&mut self, server: Sid, is_there: bool) {
        if is_there {
            self.at_configured_address.insert(server);
        } else {
            self.at_configured_address.remove(&server);
        }
    }
}

impl PeerState {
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

    /// Without `reconfigEnabled`: the configuration of another server, as far as this server has heard.
    fn static_members_at(&self, server: Sid) -> Option<&Ensemble> {
        if self.reconfigures() { None } else { self.members.active_at.get(&server) }
    }

    /// Whether `candidate` is not a voter in the static configuration of `server`.
    pub(crate) fn is_removed_at(&self, server: Sid, candidate: Sid) -> bool {
        self.static_members_at(server).is_some_and(|members| !members.is_voter(candidate))
    }

    /// Whether the static configuration of `server` has other voters than `members`.
    pub(crate) fn has_other_voters(&self, server: Sid, members: &Ensemble) -> bool {
        self.static_members_at(server).is_some_and(|theirs| !theirs.voters().eq(members.voters()))
    }

    /// Whether only a version sets the configuration of `server` apart from this server's static one, as while `reconfigEnabled`
    /// is being turned on.
    pub(crate) fn has_same_static_quorums(&self, server: Sid) -> bool {
        self.static_members_at(server).is_some_and(|theirs| theirs.same_quorums(self.members()))
    }

    /// The quorums for everything but txns.
    pub(crate) fn quorums(&self) -> Quorums<'_> {
        self.membership().quorums(self.oracle())
    }

    /// Whether this server is an observer.
    pub(crate) fn observes(&self) -> bool {
        self.members.membership.as_ref().is_some_and(|known| known.observes(self.me(), self.quorum().observer_writes))
    }

    /// `reconfigEnabled`: whether members may change.
    pub(crate) fn reconfigures(&self) -> bool {
        self.config.settings.reconfig && self.members.membership.is_some()
    }

    /// The members in the tree: those of the last reconfiguration in the log, committed or not.
    pub(super) fn members_in_tree(&self) -> Option<Ensemble> {
        let database = self.database.read();
        let znode = database.tree().find(CONFIG)?;
        let text = std::str::from_utf8(znode.data()?).ok()?;
        // A client may be allowed to write any text there. Only a reconfiguration writes one with its own zxid as the version.
        Ensemble::parse(text).ok().filter(|members| members.version() == znode.stored_stat().mzxid)
    }

    /// Another database has replaced this server's, or its log was truncated.
    pub(crate) fn reload_members(&mut self, now: Now) {
        let unapplied =
            self.log.in_flight.txns().filter_map(|(_, txn)| reconfiguration(txn).ok().flatten()).next_back();
        // Unless the files are this server's own, the database may be a copy, with the addresses of its original.
        let has_version = self.members.membership.as_ref().is_some_and(|known| known.committed().version() > 0);
        let newest = if has_version { unapplied.or_else(|| self.members_in_tree()) } else { None };
        self.rewrite_members(newest);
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

    /// Whether the server that has sent `members` as its own is the one that this server lists under that ID. Any host of another
    /// ensemble can have the same ID.
    pub(super) fn is_named(&self, from: Sid, members: &Ensemble) -> bool {
        let Some(listed) = self.membership().server(from) else { return false };
        let is_at_listed_host = self.members.at_configured_address.contains(&from);
        let Some(own) = members.server(from) else { return is_at_listed_host };
        // Its own entry may have a wildcard, or another name of the same host.
        let is_listed = |own: &ServerAddress| {
            let mut with_port = listed.addresses.iter().filter(|listed| listed.election_port == own.election_port);
            with_port.any(|listed| is_at_listed_host || listed.host == own.host)
        };
        own.addresses.iter().any(is_listed)
    }

    /// Whether a server has told the history of another ensemble, as a reused host does. Its members are not this server's.
    pub(crate) fn is_foreign(&self, told: Option<&CommittedHistory>) -> bool {
        told.is_some_and(|told| told.epochs.is_foreign_to(&self.provenance.record.epochs)) && !self.is_untouched()
    }

    /// Whether this server takes addresses from the one that has sent `members` as its own.
    fn believes(&self, from: Sid, proof: &Proof, members: &Ensemble) -> bool {
        // It has nothing to lose, and may have been reinstalled with entries that name no running member.
        let is_empty = self.log.last <= Zxid::ZERO && self.membership().earlier().is_empty();
        // Other members with the version of its files mean that an operator has edited those.
        let is_newer = members.version() > self.membership().newest_version();
        let takes_any = is_empty && is_newer && self.reconfigures();
        // A certificate must be for a host in the entries even then: the same CA may have signed those of another ensemble.
        proof.may_announce_members(from, self.me(), self.membership())
            && (takes_any || self.is_named(from, members) || self.believes_callers())
    }

    /// Whether this server takes members from one that it does not list. As with Apache, it may have been away while all others
    /// were replaced. But edited files may be meant to part it from exactly that server.
    fn believes_callers(&self) -> bool {
        let recorded = self.provenance.record.configurations.last();
        let has_own_entries =
            recorded.is_some_and(|members| members.version() > 0 && members.same_entries(self.members()));
        self.reconfigures() && (self.members().version() > 0 || has_own_entries)
    }

    /// Another server says that these members are active. Returns true if this server takes them (election.md 6).
    pub(crate) fn adopt_members(&mut self, now: Now, from: Sid, proof: &Proof, members: &Ensemble) -> bool {
        if !self.reconfigures() || !self.membership().is_superseded_by(members) {
            return false;
        }
        if !self.believes(from, proof, members) {
            self.members.unheeded = Some(members.clone());
            return false;
        }
        self.members.unheeded = None;
        self.reconfigure(|membership| membership.adopt(members.clone()));
        self.publish_members(now);
        true
    }

    /// Notes the active configuration of another server.
    pub(crate) fn note_config(&mut self, from: Sid, proof: &Proof, members: &Ensemble) {
        if proof.standing(from, self.membership()) == Standing::OtherHost {
            return;
        }
        if self.members.active_at.get(&from) != Some(members) {
            self.members.active_at.insert(from, members.clone());
        }
    }

    /// With `reconfigEnabled`: learns the hosts in the active configuration of another server.
    pub(crate) fn learn_hosts(&mut self, from: Sid, proof: &Proof, members: &Ensemble) {
        if !self.reconfigures() || !proof.may_announce_members(from, self.me(), self.membership()) {
            return;
        }
        // Behind NAT, servers with wildcards can recognise each other only after they have learned their hosts.
        let has_wildcard = members.server(from).is_some_and(ServerSpec::has_wildcard);
        if has_wildcard || self.is_named(from, members) {
            self.reconfigure(|membership| membership.learn_hosts(members));
        }
    }

    /// A leader admits no learner whose members are newer than its own, and does not say why. Says it, if that is the case.
    pub(crate) fn why_leader_is_too_old(&self, leader: Sid) -> Option<String> {
        let of_leader = self.members.active_at.get(&leader)?.version();
        let own = self.members().version();
        if !self.reconfigures() || of_leader >= own {
            return None;
        }
        if of_leader == 0 {
            return Some(format!(
                "the leader has not admitted this server, whose configuration has the version {own:x} while the leader's has \
                 none; if the leader lacks reconfigEnabled=true, set that there. Otherwise stop all servers, and run `zkd recover` on \
                 the one with the newest data"
            ));
        }
        Some(format!(
            "the leader's configuration {of_leader:x} is older than this server's {own:x}; if the other members were emptied or \
             rolled back, this server may have the only copy of some data: run `zkd recover` here to keep them. {}",
            self.losses.step_for(&Loss::of_history(self.last_in_files()))
        ))
    }

    /// Notes the possible leaders in the configurations of a notification, if it is from a voter that this server lists. With
    /// `reconfigEnabled` only a newer configuration tells something.
    pub(crate) fn learn_candidates(&mut self, from: Sid, proof: &Proof, active: &Ensemble, second: Option<&Ensemble>) {
        let is_voter = self.membership().is_voter(from) || self.membership().is_electable(from);
        if !is_voter || !self.believes(from, proof, active) {
            return;
        }
        for members in std::iter::once(active).chain(second) {
            let is_outdated = self.reconfigures() && members.version() <= self.members().version();
            if !is_outdated && self.change_members(|membership| membership.learn(members)) {
                info!(
                    from = from.0,
                    members = one_line(members),
                    "another server's configuration lists voters that are not in this server's configuration"
                );
            }
        }
    }

    /// With `reconfigEnabled`: this server is about to store the history of a leader that requires these configurations. Usually
    /// that history tells them. It does not while the leader names its first members, and edited files outrank it.
    pub(crate) fn require_of_leader(&mut self, configurations: &[Ensemble]) {
        let names_first_members = configurations.iter().skip(1).any(|members| members.zxid().counter() == 0)
            || configurations.first().is_some_and(|active| active.version() == 0);
        if names_first_members || self.members().version() == 0 || self.rival_members(configurations).is_some() {
            self.reconfigure(|membership| membership.require_too(configurations));
        }
    }

    /// A leader's configuration that has the version of this server's, and other quorums. Servers that have lost their disks use
    /// the versions again.
    fn rival_members<'a>(&self, of_leader: &'a [Ensemble]) -> Option<&'a Ensemble> {
        let own = self.members();
        of_leader.iter().find(|members| members.version() == own.version() && !members.same_quorums(own))
    }

    /// A leader with these configurations is established. This server has its history now, and the members go with the history.
    pub(crate) fn take_rival_members(&mut self, of_leader: &[Ensemble]) {
        if self.members().version() > 0
            && let Some(members) = self.rival_members(of_leader)
        {
            self.reconfigure(|membership| membership.replace(members.clone()));
        }
    }

    /// An epoch is established, so only the members of its leader count from now on. `of_leader` is the static configuration of
    /// another server that leads.
    pub(crate) fn end_change_of_members(&mut self, of_leader: Option<&Ensemble>) {
        self.members.unheeded = None;
        self.members.hung_up = None;
        self.change_members(|membership| membership.keep_addresses_of(of_leader));
        self.reconfigure(|membership| membership.require(&[]));
    }

    /// Like [`Self::change_members`], but only with `reconfigEnabled`.
    pub(super) fn reconfigure(&mut self, change: impl FnOnce(&mut Membership) -> bool) -> bool {
        self.reconfigures() && self.change_members(change)
    }

    /// Every change of the membership goes through here. `change` returns whether it has changed something, and so does this.
    pub(super) fn change_members(&mut self, change: impl FnOnce(&mut Membership) -> bool) -> bool {
        let kept_log = self.keeps_log();
        let Some(membership) = &mut self.members.membership else { return false };
        let version = membership.committed().version();
        if !change(membership) {
            return false;
        }
        self.members.changes += 1;
        let is_newer = self.members().version() > version;
        if is_newer {
            // The tree of a lost or damaged database must not reach the disk, where it would pass for a history.
            let has_database = self.log.last >= Zxid::ZERO && !self.awaits_repair();
            if !kept_log && self.wants_log() && has_database {
                self.snapshots.has_unlogged = true;
            }
            Event::MembersChanged { version: self.members().zxid(), members: &one_line(self.members()) }.report();
        }
        self.outbox.after_log(Output::MembershipChanged(Box::new(self.membership().clone())));
        // A damaged record must stay damaged until a leader has sent the history.
        if is_newer && self.provenance.state != HistoryState::Lost {
            self.write_record(self.provenance.record.epochs.clone(), Vec::new());
        }
        if self.role_status.mode != Mode::Looking && self.role_status.membership.is_some() {
            self.report_status(self.role_status.clone());
        }
        true
    }

    /// Puts the active members into `/zookeeper/config`, where clients find them. A reconfiguration in the log does that
    /// itself. But the first configuration of an ensemble, and members that other servers have told, are in no log. And the data
    /// may be a copy, with the members of its original.
    pub(crate) fn publish_members(&mut self, now: Now) {
        let shown = self.members_in_tree();
        let Some(membership) = &self.members.membership else {
            if shown.is_some() {
                self.database.write().publish_config("", 0, now.wall);
            }
            return;
        };
        let members = membership.committed();
        let version = members.version();
        let shows_others = shown.is_some_and(|shown| shown != *members && membership.pending() != Some(shown.zxid()));
        let mut database = self.database.write();
        let known = database.tree().find(CONFIG).map_or(0, |znode| znode.stored_stat().mzxid);
        if !self.config.settings.reconfig || version == 0 || known < version || shows_others {
            database.publish_config(&members.text(), version, now.wall);
        }
    }

    /// Whether `leader` may lead on when the members `next` are active: it has to be a voter, and to keep its addresses
    /// (zab.md 11).
    pub(crate) fn stays_leader(&self, leader: Sid, next: &Ensemble) -> bool {
        let quorum_addresses = |server: &ServerSpec| server.listen(false, |address| address.quorum_port);
        let before = self.members().server(leader).map(quorum_addresses);
        let after = next.server(leader).map(quorum_addresses);
        let keeps_addresses = before.is_none() || before == after;
        next.is_voter(leader) && keeps_addresses
    }

    /// Writes what this server has to know after a restart: the epochs of its history, and without `reconfigEnabled` the
    /// configurations of which the leader of that history requires a quorum. With that setting, its own are written instead, to be
    /// compared with the files at the next start.
    pub(crate) fn write_record(&mut self, epochs: EpochHistory, mut configurations: Vec<Ensemble>) {
        if self.reconfigures() {
            configurations = self.members_to_record();
        }
        let unleased = self.provenance.unleased.as_ref().map(|list| list.keys().copied().collect());
        let dropped_epoch = self.provenance.epoch_dropped_by(&epochs);
        let is_tree_copied = self.provenance.is_tree_copied;
        let voters_with_data = Some(self.losses.voters_with_data.clone());
        let record =
            EnsembleRecord { epochs, dropped_epoch, configurations, unleased, is_tree_copied, voters_with_data };
        if record != self.provenance.record {
            self.provenance.record = record.clone();
            self.outbox.after_log(Output::WriteEnsembleRecord(Box::new(record)));
            if self.require_recorded_quorums() {
                self.warn_of_joint_quorum();
            }
        }
    }

    /// With `reconfigEnabled`: the required configurations that neither the log nor the files would tell after a restart, and last
    /// the committed one.
    fn members_to_record(&self) -> Vec<Ensemble> {
        let membership = self.membership();
        let active = membership.committed();
        let has_version = active.version() > 0;
        let recorded = self.provenance.record.configurations.last();
        let committed = recorded.filter(|members| !has_version && members.version() > 0).unwrap_or(active);
        let unlogged = membership.proposed().filter(|members| !has_version || members.zxid().counter() == 0);
        let others = membership.earlier().iter().chain(unlogged).filter(|members| *members != committed);
        others.chain([committed]).cloned().collect()
    }

    /// If the static configuration differs from the last leader's, also requires a quorum of that one. Returns true if that changes
    /// something.
    pub(super) fn require_recorded_quorums(&mut self) -> bool {
        let recorded = &self.provenance.record.configurations.clone();
        !self.reconfigures() && self.change_members(|membership| membership.require(recorded))
    }

    pub(super) fn warn_of_edited_files(&self) {
        if let Some(reason) = self.why_members_are_in_doubt() {
            warn!("the configuration does not fit the database: {reason}");
        } else if let Some(in_database) = self.other_members_in_database() {
            warn!(
                in_database = one_line(in_database),
                "the server.N entries differ from the members in the database; the entries apply unless one of their \
                 servers reports a newer membership, and a majority of both is required until a leader is established"
            );
        }
    }

    fn other_members_in_database(&self) -> Option<&Ensemble> {
        if !self.reconfigures() {
            return None;
        }
        self.membership().earlier().last().filter(|members| !members.same_entries(self.members()))
    }

    pub(super) fn warn_of_joint_quorum(&self) {
        for members in self.membership().earlier() {
            warn!(
                counted_last = one_line(members),
                configured = one_line(self.members()),
                "the configured voters differ from the last leader's; a majority of both is required until a leader is \
                 established"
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
