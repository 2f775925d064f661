//! The members of the ensemble, and their changes (zab.md 11). The log is authoritative, and the configuration files follow it:
//! members are proposed when their txn is about to be logged, and active once it is known to be committed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Core, OracleAnswer};
use crate::config::ServerSpec;
use crate::database::storage::epochs::is_epoch_of_restore;
use crate::events::Event;
use crate::replication::peer::Output;
use crate::replication::peer::leave::Leave;
use crate::replication::peer::role_status::Mode;
use crate::replication::zab::{
    Ensemble, EnsembleRecord, EpochHistory, HistoryState, Membership, Notification, Quorums, reconfiguration,
};
use crate::wire::ids::{Now, Sid, Zxid};
use crate::wire::path::CONFIG;

const OTHER_ENSEMBLE: &str = "the members in the database share no address with the server.N entries, so this server does not \
    vote until a leader has sent it the database; if the data are a copy for another ensemble, write them with `zkd restore`";
const UNSTORED_EPOCH: &str = "this server is a voter in its database and an observer with syncEnabled=false in its \
    configuration, so it does not vote until a leader has sent it the database; see `zkd recover` if there is no quorum";

/// Who belongs to the ensemble, and whose votes are needed.
#[derive(Debug, Default)]
pub(crate) struct Members {
    /// `None` on a standalone server.
    pub(crate) membership: Option<Membership>,
    /// The oracle's last answer; `None` without an oracle.
    pub(crate) oracle_answer: Option<OracleAnswer>,
    /// Why this server has not voted since its start, if its files and its database do not fit together.
    pub(crate) mismatch: Option<&'static str>,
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
        self.members.membership.as_ref().is_some_and(|known| known.observes(self.me(), self.quorum().observer_writes))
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

    /// The newest members that the database shows to be committed, if `newest` are those in the tree. A configuration that begins
    /// an epoch gets into the tree only when it is committed, and a reconfiguration is proposed only when the one before is.
    fn committed_members(&self, newest: &Ensemble) -> Option<Ensemble> {
        if newest.zxid().counter() == 0 || newest.zxid() <= self.provenance.known_committed {
            return Some(newest.clone());
        }
        self.log.history.back_from(Zxid(newest.version() - 1)).find_map(|(_, txn)| reconfiguration(txn).ok().flatten())
    }

    /// Whether these members are newer than all that this server knows, and share no address with the active ones. If they include
    /// this server, an address must also differ. A wildcard shows neither.
    fn is_foreign(&self, members: &Ensemble) -> bool {
        let known =
            || members.common(self.members()).filter(|(one, other)| !one.has_wildcard() && !other.has_wildcard());
        members.version() > self.membership().newest().version()
            && !known().any(|(one, other)| one.shares_address(other))
            && (members.server(self.me()).is_none() || known().next().is_some())
    }

    /// Finds out the members at the start of the server. A reconfiguration or recovery outranks the files, which configuration
    /// management may have put back. But a database that was copied to other hosts must not lead this server to the original's members.
    pub(crate) fn recover_members(&mut self, now: Now) {
        if !self.reconfigures() {
            self.require_recorded_quorums();
            return self.publish_members(now);
        }
        let (last, history) = (self.log.last, self.members_in_tree());
        let committed = history.as_ref().and_then(|newest| self.committed_members(newest));
        // Files that a server has written may lack a proposal, even one that replaces all members.
        let is_in_doubt = |newest: &&Ensemble| {
            // `zkd recover` writes a database that begins with its members, which may be on other hosts.
            let is_recovered = newest.zxid() == last && last.counter() == 0;
            let is_foreign =
                committed.as_ref().map_or_else(|| self.members().version() == 0, |members| self.is_foreign(members));
            !is_recovered && is_foreign && self.is_foreign(newest)
        };
        match history.as_ref().filter(is_in_doubt) {
            Some(foreign) if foreign.server(self.me()).is_some() => self.keep_configured_members(foreign),
            // This server may have been removed, and then its files name a quorum that no longer exists.
            Some(_) => return self.abstain(OTHER_ENSEMBLE),
            None => {
                committed.into_iter().for_each(|members| self.recover_committed(members));
                self.reconfigure(|membership| membership.recover(last, history));
            }
        }
        self.publish_members(now);
    }

    /// The files apply. Without a version, they get one from the next leader that is newer than any in the log.
    fn keep_configured_members(&mut self, foreign: &Ensemble) {
        warn!(
            in_database = one_line(foreign),
            "the members in the database are at other addresses; this server takes the data for a copy, and uses the server.N \
             entries of its configuration"
        );
        let mut configured = self.members().clone();
        configured.set_version(0);
        let settled = Membership::settled(configured);
        self.change_members(|membership| std::mem::replace(membership, settled) != *membership);
    }

    fn recover_committed(&mut self, members: Ensemble) {
        let configured = self.membership().newest();
        if members.version() > configured.version() && !members.same_members(configured) {
            // A leader took these from its files. A later one may have taken others, of which no log knows. So they
            // count only as proposed, which requires both quorums.
            if members.zxid().counter() == 0 && !is_epoch_of_restore(members.zxid().epoch()) {
                warn!(
                    in_database = one_line(&members),
                    "the server.N entries differ from the first members in the database; a majority of both is required until \
                     another server tells the members, or a leader is established. Check them with `zkd member list`"
                );
                return;
            }
            warn!(
                configured = one_line(configured),
                "the server.N entries are older than the committed members in the database; this server uses the committed \
                 ones. Change them with `zkd member`, or with `zkd recover --member` if their quorum is lost for good"
            );
        }
        self.change_members(|membership| membership.adopt(members));
        // The tree is on disk. But if this server has been an observer without a log, it has joined epochs without their txns.
        if std::mem::take(&mut self.snapshots.has_unlogged) && self.epochs.current > self.log.last.epoch() {
            self.abstain(UNSTORED_EPOCH);
        }
    }

    fn abstain(&mut self, reason: &'static str) {
        (self.provenance.state, self.members.mismatch) = (HistoryState::Lost, Some(reason));
    }

    /// Another database has replaced this server's, or its log was truncated.
    pub(crate) fn reload_members(&mut self, now: Now) {
        let unapplied =
            self.log.in_flight.txns().filter_map(|(_, txn)| reconfiguration(txn).ok().flatten()).next_back();
        // Until its first epoch, a copy has the members of the original on disk.
        let is_own =
            |members: &Ensemble| !self.reconfigures() || self.members().version() > 0 || !self.is_foreign(members);
        self.rewrite_members(unapplied.or_else(|| self.members_in_tree()).filter(is_own));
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

    /// Notes the active configuration of another server: its hosts, or its static voters for the choice of a successor.
    pub(crate) fn note_config(&mut self, from: Sid, members: &Ensemble) {
        if !self.reconfigures() {
            self.members.voters_of.insert(from, members.voters().collect());
        }
        self.reconfigure(|membership| membership.learn_hosts(members));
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
