//! The members of the ensemble, and their changes (zab.md 11). While a server runs, its configuration files follow the log:
//! members are proposed when their txn is about to be logged, and active once it is known to be committed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Core, OracleAnswer};
use crate::config::ServerSpec;
use crate::database::storage::epochs::is_epoch_of_restore;
use crate::events::Event;
use crate::replication::peer::leave::Leave;
use crate::replication::peer::role_status::Mode;
use crate::replication::peer::{Output, can_be_repaired};
use crate::replication::zab::{
    Ensemble, EnsembleRecord, EpochHistory, HistoryState, Membership, Notification, PeerFeatures, Quorums,
    reconfiguration,
};
use crate::time::Now;
use crate::wire::ids::{Sid, Zxid};
use crate::wire::path::CONFIG;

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
    /// The configuration in the last notification. Most notifications repeat it, so it is parsed only once.
    last_heard: HeardConfig,
    /// For each other server, the size of the tree that it can hold, bytes.
    pub(super) data_limits: BTreeMap<Sid, u64>,
    /// For each server that has learned from this one, the release that it ran then.
    pub(crate) releases: BTreeMap<Sid, PeerFeatures>,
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

    /// Finds out the members at the start of the server (docs/membership.md). The files decide who is contacted. From the database
    /// come only the quorums that have the acknowledged writes, and what this server was about to save when it ended.
    pub(crate) fn recover_members(&mut self, now: Now) {
        if self.reconfigures() {
            self.compare_files_with_database();
        } else {
            self.require_recorded_quorums();
        }
        if let Some(reason) = self.why_members_are_in_doubt() {
            warn!("the configuration does not fit the database: {reason}");
        } else if let Some(in_database) = self.other_members_in_database() {
            warn!(
                in_database = one_line(in_database),
                "the server.N entries differ from the members in the database; the entries apply unless one of their servers \
                 tells newer members, and a majority of both is required until a leader is established"
            );
        }
        self.publish_members(now);
    }

    /// With `reconfigEnabled`: decides at the start whether the configuration files or the database have the members that apply.
    fn compare_files_with_database(&mut self) {
        let last = self.log.last;
        let in_tree = self.members_in_tree();
        let committed_in_tree = in_tree.as_ref().and_then(|newest| self.committed_members(newest));
        // Members that begin an epoch are in no log. Of two with one version, the record has those that were last in effect.
        let committed = committed_in_tree.into_iter().chain(self.recorded_members()).max_by_key(Ensemble::version);
        let newest = in_tree.into_iter().chain(committed.clone()).max_by_key(Ensemble::version);
        if let Some(committed) = &committed {
            let saved_as_proposed = self.membership().proposed().filter(|next| next.version() == committed.version());
            // `zkd recover` writes a database that begins with the members that the operator has chosen.
            let is_recovered = committed.zxid() == last && last.counter() == 0 && is_epoch_of_restore(last.epoch());
            if let Some(saved) = saved_as_proposed.cloned() {
                self.recover_committed(saved);
            } else if is_recovered {
                self.recover_committed(committed.clone());
            }
        }
        // A server saves a proposal before it logs anything else. So files that it has written lack at most the last one.
        let version = self.members().version();
        let lacks_committed = committed.as_ref().is_some_and(|committed| committed.version() > version);
        let has_edited_voters =
            committed.as_ref().is_some_and(|known| known.version() == version && !known.same_quorums(self.members()));
        let lacks_version = version == 0 && newest.is_some();
        let are_operators_files = lacks_committed || has_edited_voters || lacks_version;
        if are_operators_files {
            let mut in_database: Vec<_> = committed.into_iter().chain(newest).collect();
            in_database.dedup();
            self.reconfigure(|membership| membership.keep_files_over(in_database));
        } else if !self.depends_on_saved_proposal() {
            self.reconfigure(|membership| membership.recover(last, newest));
        }
    }

    /// A server without its log cannot tell whether it has acknowledged the proposal in its files. If the active members have no
    /// quorum without this server, only the proposed ones can have a leader for it.
    fn depends_on_saved_proposal(&self) -> bool {
        let has_lost_log = self.log.last == Zxid(-1);
        let has_oracle = self.quorum().oracle.is_some();
        has_lost_log && !can_be_repaired(self.me(), self.members(), has_oracle)
    }

    /// With `reconfigEnabled`: the last members that this server has known to be committed.
    fn recorded_members(&self) -> Option<Ensemble> {
        self.provenance.record.configurations.last().filter(|members| members.version() > 0).cloned()
    }

    fn other_members_in_database(&self) -> Option<&Ensemble> {
        if !self.reconfigures() {
            return None;
        }
        self.membership().earlier().last().filter(|members| !members.same_members(self.members()))
    }

    /// If the files and the database can mean two things, explains both, with a command for each.
    pub(crate) fn why_members_are_in_doubt(&self) -> Option<String> {
        let membership = self.members.membership.as_ref()?;
        if membership.can_reach_earlier_quorums() {
            return None;
        }
        let in_database = membership.earlier().last()?;
        let file = match &self.config.settings.file {
            Some(file) => quoted(&file.to_string_lossy()),
            None => "zoo.cfg".to_owned(),
        };
        let mut recover = format!("zkd recover --config {file}");
        for (sid, server) in self.members().servers() {
            recover += " --member ";
            recover += &quoted(&format!("{}={server}", sid.0));
        }
        // Sed appends before it deletes, because a deletion ends its work on a line.
        let mut edit = "sed -i.old -E".to_owned();
        for line in in_database.text().lines().filter(|line| !line.starts_with("version=")) {
            edit += " -e ";
            edit += &quoted(&format!("$a {line}"));
        }
        edit += " -e '/^ *(server[.]|group[.]|weight[.]|dynamicConfigFile)/d' ";
        edit += &file;
        Some(format!(
            "the server.N entries leave out a majority of the voters that these data come from, which may have newer writes, so \
             this server elects no leader. If the entries are right, as for a copy, stop the servers and run `{recover}`. If they \
             are outdated, run `{edit}` and restart"
        ))
    }

    fn recover_committed(&mut self, members: Ensemble) {
        self.change_members(|membership| membership.adopt(members));
        // The tree is on disk. But if this server has been an observer without a log, it has joined epochs without their txns.
        if std::mem::take(&mut self.snapshots.has_unlogged) && self.epochs.current > self.log.last.epoch() {
            self.abstain(UNSTORED_EPOCH);
        }
    }

    /// Keeps this server from voting until a leader has sent it the database.
    fn abstain(&mut self, reason: &'static str) {
        self.provenance.state = HistoryState::Lost;
        self.members.mismatch = Some(reason);
    }

    /// Another database has replaced this server's, or its log was truncated.
    pub(crate) fn reload_members(&mut self, now: Now) {
        let unapplied =
            self.log.in_flight.txns().filter_map(|(_, txn)| reconfiguration(txn).ok().flatten()).next_back();
        let newest = unapplied.or_else(|| self.members_in_tree());
        if self.members.membership.as_ref().is_some_and(|known| known.committed().version() == 0) {
            // The database may be a copy, with the addresses of its original.
            if let Some(newest) = newest {
                self.reconfigure(|membership| membership.require_of_database(newest));
            }
            self.rewrite_members(None);
        } else {
            self.rewrite_members(newest);
        }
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
        if is_outdated || !is_known {
            return;
        }
        if self.change_members(|membership| membership.learn(members)) {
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
    /// itself. But the first configuration of an ensemble, and members that other servers have told, are in no log.
    pub(crate) fn publish_members(&mut self, now: Now) {
        let Some(membership) = &self.members.membership else { return };
        let members = membership.committed();
        let version = members.version();
        // An operator may have edited the addresses in the file of this version.
        let is_edited =
            self.members_in_tree().is_some_and(|shown| shown.version() == version && shown.text() != members.text());
        let mut database = self.database.write();
        let known = database.tree().find(CONFIG).map_or(0, |znode| znode.stored_stat().mzxid);
        if !self.config.settings.reconfig || version == 0 || known < version || is_edited {
            database.publish_config(&members.text(), version, now.wall);
        }
    }

    /// A present or future member whose release would stop following at these members.
    pub(crate) fn member_that_cannot_apply(&self, next: &Ensemble) -> Option<Sid> {
        let largest = next.servers().map(|(sid, _)| sid).max()?;
        let is_member = |sid: Sid| self.members().server(sid).is_some() || next.server(sid).is_some();
        let mut releases = self.members.releases.iter().filter(|(sid, _)| is_member(**sid));
        releases.find(|(_, release)| !release.accepts_id(largest)).map(|(sid, _)| *sid)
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
    /// configurations of which the leader of that history requires a quorum. With that setting, the committed members are written
    /// instead, to be compared with the files at the next start.
    pub(crate) fn write_record(&mut self, epochs: EpochHistory, mut configurations: Vec<Ensemble>) {
        if self.reconfigures() {
            let has_version = self.members().version() > 0;
            let committed = if has_version { Some(self.members().clone()) } else { self.recorded_members() };
            configurations = committed.into_iter().collect();
        }
        let unleased = self.provenance.unleased.as_ref().map(|list| list.keys().copied().collect());
        let dropped_epoch = self.provenance.epoch_dropped_by(&epochs);
        let record = EnsembleRecord { epochs, dropped_epoch, configurations, unleased };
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
        if !self.membership().can_reach_earlier_quorums() {
            // The start has a warning of its own for that.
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

/// A word for a shell.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\\''"))
}

fn one_line(members: &Ensemble) -> String {
    members.servers().map(|(sid, server)| format!("{}={server}", sid.0)).collect::<Vec<_>>().join(" ")
}
