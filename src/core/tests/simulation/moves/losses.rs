//! No server goes on without an acknowledged write that it could know of, until the operator has accepted the loss. These checks
//! keep their own account of who could know what.

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::database::storage::epochs::{EpochFile, read_epoch};
use zkd_core::database::storage::snapshot_files::list_snapshots;
use zkd_core::files::survivors::is_recovered;
use zkd_core::replication::peer::Mode;
use zkd_core::wire::ids::{Sid, Zxid};

use super::Site;
use super::entries::Address;
use super::host::HostId;
use super::promises::Writes;
use crate::support::consent::follow_step;

/// What the data on a volume have been through.
#[derive(Clone, Default)]
pub(super) struct Past {
    /// The voters with which the server has served for so long that no power cut may make it forget them.
    pub(super) companions: BTreeSet<Sid>,
    /// They have last served in an ensemble with another voter.
    pub(super) has_other_voter: bool,
    /// The move in which they, or those from which they were copied, were last restored or recovered.
    pub(super) restored_in: Option<u64>,
    /// They are as that command has written them, and have writes.
    pub(super) is_fresh_restore: bool,
    /// The operator has accepted a loss here, and the server has not served since.
    pub(super) has_consent: bool,
}

/// What a process has seen.
#[derive(Default)]
pub(super) struct Seen {
    /// What it was told of before its epoch file was written. That word may have come after it had begun the write, so it may
    /// still step down.
    pub(super) claimed_without: Option<String>,
    /// The acknowledged writes that each member knew to be committed, when it last notified this server.
    witnesses: BTreeMap<HostId, Writes>,
    /// For each ID that has connected since this server began to lead: whether it was empty each time.
    pub(super) came_empty: BTreeMap<Sid, bool>,
}

impl Site {
    /// Does what a refusal says in order to accept a loss. Returns false if it names no such step.
    pub(super) fn accept_loss(&mut self, host: HostId, refusal: &str) -> bool {
        if !refusal.contains("To accept the loss") {
            return false;
        }
        self.say(|site| format!("the loss is accepted on {}: {refusal}", site.name(host)));
        self.counts.commands += 1;
        self.kill(host);
        let mut volume = self.hosts[host].volume.copy();
        follow_step(&volume.disk, refusal);
        volume.descent.past.has_consent = true;
        // A member with a diverged history gives up all of it.
        let causes = ["diverged histories", "the only copy of some data", "is damaged", "are missing"];
        if causes.iter().any(|cause| refusal.contains(cause)) {
            volume.descent.disown();
            volume.descent.past = Past { has_consent: true, ..Past::default() };
            self.install_volume(host, volume);
        } else {
            self.hosts[host].volume = volume;
        }
        self.start(host);
        true
    }

    /// The voters that have served under a server's leader since before this txn.
    pub(super) fn companions_at(&self, host: HostId, txn: Zxid) -> BTreeSet<Sid> {
        let Some(own) = self.hosts[host].process.as_ref().filter(|_| !self.plan.has_apache) else {
            return BTreeSet::new();
        };
        let leader = own.watch.leader_or(host);
        let is_companion = |other: &HostId| {
            let Some(process) = &self.hosts[*other].process else { return false };
            let status = &process.status;
            let is_voter = self.hosts[leader]
                .process
                .iter()
                .flat_map(|leading| &leading.membership)
                .any(|known| known.committed().is_voter(self.hosts[*other].id));
            is_voter
                && !self.is_impostor(leader, *other)
                && (status.mode, status.epoch, process.watch.leader_or(*other)) == (Mode::Follower, txn.epoch(), leader)
                && status.since < txn
        };
        (0..self.hosts.len()).filter(is_companion).map(|other| self.hosts[other].id).collect()
    }

    pub(super) fn is_empty(&self, host: HostId) -> bool {
        let joined = read_epoch(&self.hosts[host].volume.disk.copy(), EpochFile::Current).ok().flatten();
        joined.unwrap_or(0) <= 0
    }

    /// A notification has arrived. Its sender is a member if each of the two has the other's address in its entries.
    pub(super) fn note_witness(&mut self, host: HostId, sender: HostId, writes: Writes) {
        let lists = |one: HostId, other: HostId| {
            let members = self.hosts[one].process.as_ref().and_then(|process| process.membership.as_ref());
            let entry = members.and_then(|known| known.committed().server(self.hosts[other].id));
            entry.and_then(Address::of) == Some(self.hosts[other].address)
        };
        let is_plain = !self.plan.has_apache && !self.plan.has_wildcards && !self.is_impostor(host, sender);
        let is_member = is_plain && lists(host, sender) && lists(sender, host);
        let id = self.hosts[sender].id;
        let namesakes: Vec<_> = (0..self.hosts.len()).filter(|other| self.hosts[*other].id == id).collect();
        let witnesses = &mut self.process(host).watch.seen.witnesses;
        witnesses.retain(|other, _| !namesakes.contains(other));
        if is_member {
            witnesses.insert(sender, writes);
        }
    }

    /// A server claims an epoch without these acknowledged writes, and its quorum has forgotten something.
    pub(super) fn check_loss_is_unknowable(&mut self, host: HostId, lost: &Writes) {
        let past = self.hosts[host].volume.descent.past.clone();
        if past.has_consent || self.plan.has_apache {
            return;
        }
        let mut came_empty = self.process(host).watch.seen.came_empty.clone();
        came_empty.insert(self.hosts[host].id, self.is_empty(host));
        let members = self.process(host).membership.clone().expect("a member");
        let is_absent = |sid| !came_empty.contains_key(&sid);
        let is_emptied = |sid| came_empty.get(&sid) == Some(&true) && past.companions.contains(&sid);
        let members = members.committed();
        let is_hidden = members.voters().any(is_absent) && members.is_quorum(|sid| is_absent(sid) || is_emptied(sid));
        assert!(
            lost.is_empty() || !is_hidden,
            "[lost write] {} leads without {lost:?}, although it has served with a voter that is empty now",
            self.name(host)
        );

        let own = self.writes_at(host);
        for (witness, writes) in self.process(host).watch.seen.witnesses.clone() {
            let [here, there] = [host, witness].map(|one| &self.hosts[one].volume.descent);
            let is_same_history = here.has_lineage_of(there) && !here.lacks_marks && !there.lacks_marks;
            let missing = if is_same_history && own.is_subset(&writes) { lost & &writes } else { Writes::new() };
            let missing = if own.is_empty() && self.is_empty(host) { writes } else { missing };
            let is_listed = members.server(self.hosts[witness].id).is_some();
            if !missing.is_empty() && is_listed {
                let loss = format!("{missing:?}, of which {} has told it", self.name(witness));
                self.process(host).watch.seen.claimed_without = Some(loss);
            }
        }
    }

    fn has_restore(&self) -> bool {
        self.hosts.iter().any(|host| host.volume.descent.past.restored_in.is_some())
    }

    /// A server begins to serve, under this leader if it is a learner.
    pub(super) fn check_consent(&mut self, host: HostId, leader: Option<HostId>) {
        if let Some(loss) = self.process(host).watch.seen.claimed_without.take()
            && leader.is_none()
        {
            panic!("[lost write] {} leads without {loss}", self.name(host));
        }
        let past = self.hosts[host].volume.descent.past.clone();
        let mut leaders_restore = self.hosts[leader.unwrap_or(host)].volume.descent.past.restored_in;
        // A member can get the restored data from a leader that fails before anybody serves.
        let has_restored_snapshot = || {
            let snapshots = list_snapshots(&self.hosts[host].volume.disk.copy()).unwrap_or_default();
            snapshots.iter().any(|snapshot| is_recovered(snapshot.zxid))
        };
        if leaders_restore.is_none()
            && leader.is_none()
            && self.has_restore()
            && (!past.has_other_voter || has_restored_snapshot())
        {
            let has_same_data =
                |other: &HostId| self.hosts[*other].process.is_some() && self.writes_at(*other) == self.writes_at(host);
            let same = (0..self.hosts.len()).filter(has_same_data);
            leaders_restore = same.filter_map(|other| self.hosts[other].volume.descent.past.restored_in).max();
        }
        assert!(
            !past.is_fresh_restore || leaders_restore.is_some() || self.plan.has_apache,
            "[restore] {} was restored, and follows a leader that was not",
            self.name(host)
        );
        let id = self.hosts[host].id;
        let members = self.process(host).membership.clone();
        assert!(
            members.is_some() || !past.has_other_voter || past.has_consent,
            "[former member] {} serves alone, and no operator has said so",
            self.name(host)
        );
        let of_leader = leader.and_then(|leader| self.hosts[leader].process.as_ref()?.membership.clone());
        let has_other_voter =
            members.iter().chain(&of_leader).all(|known| known.committed().voters().any(|voter| voter != id));
        self.process(host).watch.seen.witnesses.clear();
        self.hosts[host].volume.descent.past = Past {
            has_other_voter: has_other_voter && members.is_some() && !self.plan.has_apache,
            companions: if members.is_some() { past.companions } else { BTreeSet::new() },
            restored_in: leaders_restore,
            is_fresh_restore: false,
            has_consent: past.has_consent && members.is_none(),
        };
    }

    /// The members have changed. A server forgets those that are no voters any more.
    pub(super) fn note_voters(&mut self, host: HostId) {
        let id = self.hosts[host].id;
        let Some(members) = self.process(host).membership.clone() else { return };
        let is_serving = self.serves(host);
        let past = &mut self.hosts[host].volume.descent.past;
        past.companions.retain(|sid| members.is_voter(*sid));
        past.has_other_voter &= !is_serving || members.newest().voters().any(|voter| voter != id);
    }
}
