//! The members of the ensemble, and their changes (zab.md 11). The log decides, and the files follow it: members are proposed
//! when their txn is about to be logged, and in force once it is known to be committed.

use super::Output;
use super::core::{Core, Leave};
use super::role_status::Mode;
use crate::config::{ServerAddress, ServerSpec};
use crate::ids::{Now, Sid, Zxid};
use crate::path::CONFIG;
use crate::zab::{Ensemble, EnsembleRecord, EpochHistory, Membership, Quorums, reconfiguration};

impl Core {
    /// The members of the ensemble. A standalone server must not ask.
    pub(super) fn membership(&self) -> &Membership {
        match &self.membership {
            Some(membership) => membership,
            None => unreachable!("a standalone server has no ensemble"),
        }
    }

    /// The members in force.
    pub(super) fn members(&self) -> &Ensemble {
        &self.membership().committed
    }

    /// The quorums for everything but txns.
    pub(super) fn quorums(&self) -> Quorums<'_> {
        Quorums { oracle: self.oracle(), ..self.membership().quorums() }
    }

    /// Whether this server is an observer.
    pub(super) fn observes(&self) -> bool {
        self.membership.as_ref().is_some_and(|membership| membership.committed.is_observer(self.me()))
    }

    /// `reconfigEnabled`: whether members may change.
    pub(super) fn reconfigures(&self) -> bool {
        self.rules.prepare.reconfig_enabled && self.membership.is_some()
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
    pub(super) fn recover_members(&mut self, now: Now) {
        self.update_last_counted();
        let (last, history, reconfigures) = (self.last_logged, self.members_in_tree(), self.reconfigures());
        let Some(membership) = &mut self.membership else { return };
        if !reconfigures {
            membership.proposed = None;
        } else if membership.recover(last, history) {
            self.members_changed();
        }
        self.publish_members(now);
    }

    /// Another database has replaced this server's.
    pub(super) fn reload_members(&mut self, now: Now) {
        self.rewrite_members(self.members_in_tree());
        self.publish_members(now);
    }

    /// This server has taken over another history, whose last members are these. What it knew of others is void.
    pub(super) fn rewrite_members(&mut self, history: Option<Ensemble>) {
        if self.reconfigures() && self.membership.as_mut().is_some_and(|membership| membership.rewrite(history)) {
            self.members_changed();
        }
    }

    /// A txn is about to be logged. If it proposes members, they count from this txn on.
    pub(super) fn note_members(&mut self, txn: &[u8]) {
        if self.reconfigures()
            && let Ok(Some(members)) = reconfiguration(txn)
        {
            self.propose_members(members);
        }
    }

    /// Members are proposed. If they are known already, or older, nothing changes.
    pub(super) fn propose_members(&mut self, members: Ensemble) {
        if self.reconfigures() && self.membership.as_mut().is_some_and(|membership| membership.propose(members)) {
            self.members_changed();
        }
    }

    /// Everything up to `upto` is committed. Members that were proposed by then are in force.
    pub(super) fn commit_members(&mut self, upto: Zxid) {
        let kept_log = self.keeps_log();
        if self.membership.as_mut().is_some_and(|membership| membership.commit(upto)) {
            self.members_in_force(kept_log);
        }
    }

    /// Other servers say that these members are in force. Returns true if this server did not know (election.md 6).
    pub(super) fn adopt_members(&mut self, now: Now, members: Ensemble) -> bool {
        let kept_log = self.keeps_log();
        let is_news =
            self.reconfigures() && self.membership.as_mut().is_some_and(|membership| membership.adopt(members));
        if is_news {
            self.members_in_force(kept_log);
            self.publish_members(now);
        }
        is_news
    }

    /// Another server has `proposed` in its log, and the configuration with the version `version_in_force` is in force there.
    /// This counts if that server is a voter, and has the same configuration in force as this one.
    pub(super) fn hear_of_members(&mut self, from: Sid, version_in_force: i64, proposed: Ensemble) {
        let Some(membership) = &mut self.membership else { return };
        let counts = membership.committed.is_voter(from) && membership.committed.version() == version_in_force;
        if counts && membership.hear_of(proposed) {
            tracing::info!(from = from.0, "another server knows of a reconfiguration that this one has not seen");
            self.members_changed();
        }
    }

    /// Another server has these server lines. They may name voters that are missing in this server's lines, and this server
    /// may have to follow one of those.
    pub(super) fn hear_of_lines(&mut self, from: Sid, members: &Ensemble) {
        if self.quorums().is_voter(from)
            && self.membership.as_mut().is_some_and(|membership| membership.hear_of_lines(members))
        {
            tracing::info!(
                from = from.0,
                members = one_line(members),
                "another server's configuration names voters that this one's does not"
            );
            self.members_changed();
        }
    }

    /// This server serves, so it no longer needs unconfirmed members.
    pub(super) fn forget_unconfirmed(&mut self) {
        if self.membership.as_mut().is_some_and(Membership::forget_unconfirmed) {
            self.members_changed();
        }
    }

    fn members_in_force(&mut self, kept_log: bool) {
        self.has_unlogged |= !kept_log && self.wants_log();
        tracing::info!(version = %self.members().zxid(), "members in force: {}", one_line(self.members()));
        self.members_changed();
    }

    fn members_changed(&mut self) {
        if let Some(membership) = self.membership.clone() {
            self.outbox.after_log(Output::MembershipChanged(Box::new(membership)));
            if self.role_status.mode != Mode::Looking && self.role_status.membership.is_some() {
                self.report_status(self.role_status.clone());
            }
        }
    }

    /// Puts the members in force into `/zookeeper/config`, where clients find them. A reconfiguration in the log does that
    /// itself. But the first configuration of an ensemble, and members that other servers have told, are in no log.
    pub(super) fn publish_members(&mut self, now: Now) {
        let Some(membership) = &self.membership else { return };
        let (text, version) = (membership.committed.text(), membership.committed.version());
        let mut database = self.database.write();
        let known = database.tree().find(CONFIG).map_or(0, |znode| znode.stored_stat().mzxid);
        if !self.rules.prepare.reconfig_enabled || version == 0 || known < version {
            database.publish_config(&text, version, now.wall_ms);
        }
    }

    /// Whether `leader` may lead on when the members `next` are in force: it has to be a voter, and to keep its addresses
    /// (zab.md 11).
    pub(super) fn stays_leader(&self, leader: Sid, next: &Ensemble) -> bool {
        let place = |server: &ServerSpec| {
            let at = |address: &ServerAddress| (address.host.clone(), address.quorum_port);
            server.addresses.iter().map(at).collect::<Vec<_>>()
        };
        let was = self.members().server(leader).map(place);
        next.is_voter(leader) && was.is_none_or(|was| next.server(leader).map(place) == Some(was))
    }

    /// Writes what this server has to know after a restart: the epochs of its history, and without `reconfigEnabled` the
    /// members that its leader counts. If `is_settled`, the leader has a quorum, so that no quorum of earlier members can
    /// follow another leader. Then those are forgotten.
    pub(super) fn write_record(&mut self, epochs: &EpochHistory, counted: Option<&Ensemble>, is_settled: bool) {
        let mut last_counted =
            if is_settled && counted.is_some() { Vec::new() } else { self.record.last_counted.clone() };
        if let Some(counted) = counted.filter(|counted| !last_counted.iter().any(|known| known.same_quorums(counted))) {
            last_counted.push(counted.clone());
        }
        if self.reconfigures() {
            last_counted.clear();
        }
        let record = EnsembleRecord { epochs: epochs.clone(), last_counted };
        if record != self.record {
            self.record = record;
            self.outbox.after_log(Output::WriteEnsembleRecord(Box::new(self.record.clone())));
            self.update_last_counted();
        }
    }

    /// Makes the members count that the last leader counted, if this server's lines have other quorums.
    fn update_last_counted(&mut self) {
        let reconfigures = self.reconfigures();
        let Some(membership) = &mut self.membership else { return };
        let differs = |members: &&Ensemble| !reconfigures && !members.same_quorums(&membership.committed);
        let last_counted: Vec<_> = self.record.last_counted.iter().filter(differs).cloned().collect();
        if last_counted == membership.last_counted {
            return;
        }
        for members in &last_counted {
            tracing::warn!(
                counted_last = one_line(members),
                configured = one_line(&membership.committed),
                "the server lines name other voters than the last leader counted: a leader needs a majority of both once. If \
                 servers that were removed are needed for it and never come back, stop all members and remove the file {} \
                 from the version-2 directory of each dataDir",
                EnsembleRecord::FILE
            );
        }
        membership.last_counted = last_counted;
        self.members_changed();
    }

    /// Ends the server: the other servers count other quorums than this one, and only the operator can correct that.
    pub(super) fn refuse_members(&mut self) -> Leave {
        let reason = "the ensemble has other members than this server's configuration names; correct the server lines, or \
                      set reconfigEnabled=true as on the other servers";
        self.outbox.push(Output::Fail(reason.to_owned()));
        Leave::because(reason)
    }
}

fn one_line(members: &Ensemble) -> String {
    members.servers().map(|(sid, server)| format!("{}={server}", sid.0)).collect::<Vec<_>>().join(" ")
}
