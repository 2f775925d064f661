//! The promises of docs/reference/edited-files.md, as invariants. None asks the servers what is right.

use std::collections::{BTreeMap, BTreeSet};

use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::epochs::EpochFile;
use zkd_core::replication::peer::{Mode, Output, RoleStatus};
use zkd_core::replication::zab::{Ensemble, EnsembleRecord};
use zkd_core::wire::ids::{Sid, Zxid};
use zkd_core::wire::path::CONFIG;

use super::entries::{Address, Entries};
use super::host::{Host, HostId, Process, Volume};
use super::losses::{Past, Seen};
use super::{Event, Site};
use crate::schedule::ms;

pub(super) type WriteNumber = u32;
pub(super) type Writes = BTreeSet<WriteNumber>;
type LineageId = usize;

/// What a host may know: what the operator has put into its files, and what the servers named there may know in turn.
#[derive(Clone, Copy, Default)]
pub(super) struct Knowledge {
    /// One bit for each address.
    addresses: u128,
    /// One bit for each of [`Ledger::entries`].
    entries: u128,
}

impl Knowledge {
    pub(super) const fn add(&mut self, other: Self) {
        self.addresses |= other.addresses;
        self.entries |= other.entries;
    }

    pub(super) const fn names(self, address: Address) -> bool {
        self.addresses >> address.0 & 1 == 1
    }
}

/// Where the data on a volume come from.
#[derive(Clone, Default)]
pub(super) struct Descent {
    /// `None` for data that owe nobody a write: none at all, or what the operator has chosen to go on with.
    lineage: Option<LineageId>,
    /// Changes whenever the operator replaces the data.
    incarnation: u32,
    /// The members that the operator has written into the data with `zkd recover`.
    pub(super) recovered_for: Knowledge,
    /// The acknowledged writes that the server has known to be committed.
    kept: Writes,
    /// The server has known for so long that this txn is committed that no power cut may make it forget.
    pub(super) remembers_committed: Zxid,
    /// Some epochs have no marks. Rule D3 then cannot always tell that a related history lacks a write.
    pub(super) lacks_marks: bool,
    pub(super) past: Past,
}

impl Descent {
    pub(super) fn disown(&mut self) {
        self.lineage = None;
        self.past.companions.clear();
    }

    pub(super) fn has_lineage_of(&self, other: &Self) -> bool {
        self.lineage.is_some() && self.lineage == other.lineage
    }
}

/// One history, as long as no quorum has forgotten a part of it.
#[derive(Clone, Default)]
struct Lineage {
    acknowledged: Writes,
    /// The incarnation of the data with which each ID has last joined an epoch.
    seats: BTreeMap<Sid, u32>,
    /// The IDs with which two hosts have served in different epochs at once, against assumption A2. Each lacks what the other has.
    shared_ids: BTreeSet<Sid>,
}

#[derive(Default)]
pub(super) struct Ledger {
    last_write: WriteNumber,
    acknowledged: Writes,
    last_incarnation: u32,
    lineages: Vec<Lineage>,
    /// All members that the operator has asked for.
    entries: Vec<Entries>,
    /// An Apache server checks no history, and tells none. So diverged ones can mix through it, and nothing holds afterwards.
    has_apache_mixed_histories: bool,
}

impl Ledger {
    pub(super) const fn next_write(&mut self) -> WriteNumber {
        self.last_write += 1;
        self.last_write
    }

    /// What a host knows from these entries.
    pub(super) fn knowledge_of(&mut self, entries: &Entries) -> Knowledge {
        let index = self.entries.iter().position(|known| known == entries).unwrap_or_else(|| {
            self.entries.push(entries.clone());
            self.entries.len() - 1
        });
        let addresses = entries.0.values().fold(0, |bits, entry| bits | 1 << entry.address.0);
        Knowledge { addresses, entries: 1 << index }
    }

    fn begin_lineage(&mut self, lineage: Lineage) -> LineageId {
        self.lineages.push(lineage);
        self.lineages.len() - 1
    }

    /// Whether the operator has destroyed or set back the copy that this host's ID had of a history.
    fn has_forgotten(&self, host: &Host, lineage: Option<LineageId>) -> bool {
        let descent = &host.volume.descent;
        let seat = lineage.and_then(|lineage| self.lineages[lineage].seats.get(&host.id));
        let is_shared = lineage.is_some_and(|lineage| self.lineages[lineage].shared_ids.contains(&host.id));
        is_shared || seat.is_some_and(|incarnation| *incarnation != descent.incarnation || descent.lineage != lineage)
    }
}

/// What the invariants know of a process.
#[derive(Default)]
pub(super) struct Watch {
    /// As with Apache, a server whose files are its own takes newer members from any ensemble that lists it and calls it.
    believes_callers: bool,
    /// The version in the name of its dynamic file, at its start.
    version_of_files: i64,
    /// The server that it learns from, and the lineage of that server's data.
    leader: Option<(HostId, Option<LineageId>)>,
    /// Whether a server that has forgotten this one's history has connected since this one began to lead.
    has_forgetful_learner: bool,
    /// The servers that have connected since then.
    learners: Vec<HostId>,
    has_written_alone: bool,
    /// The last txn that it has known to be committed, from its start on.
    committed: Zxid,
    pub(super) seen: Seen,
}

impl Watch {
    pub(super) fn new(committed: Zxid) -> Self {
        Self { committed, ..Self::default() }
    }

    /// The server that it learns from, or else `itself`.
    pub(super) fn leader_or(&self, itself: HostId) -> HostId {
        self.leader.map_or(itself, |(leader, _)| leader)
    }
}

/// The writes in a server's tree, each with its zxid.
fn writes_in(process: &Process) -> BTreeMap<WriteNumber, Zxid> {
    writes_of(&process.storage.database.read())
}

pub(super) fn writes_of(database: &Database) -> BTreeMap<WriteNumber, Zxid> {
    let root = database.tree().find("/").expect("a tree");
    let writes = root.child_znodes().filter_map(|(name, znode)| Some((name.parse().ok()?, znode.stored_stat().czxid)));
    writes.map(|(number, zxid)| (number, Zxid(zxid))).collect()
}

impl Site {
    pub(super) fn writes_at(&self, host: HostId) -> Writes {
        self.hosts[host].process.iter().flat_map(|process| writes_in(process).into_keys()).collect()
    }

    /// The operator gives a host other data.
    pub(super) fn install_volume(&mut self, host: HostId, mut volume: Volume) {
        assert!(self.hosts[host].process.is_none(), "the operator changes the data of a running server");
        self.ledger.last_incarnation += 1;
        volume.descent.incarnation = self.ledger.last_incarnation;
        volume.descent.kept.clear();
        volume.descent.remembers_committed = Zxid::ZERO;
        self.hosts[host].volume = volume;
    }

    /// A saved proposal that the operator has left in place is one of a host's files, unless the data show an edit of the others.
    fn note_saved_proposal(&mut self, id: HostId) {
        let host = &mut self.hosts[id];
        let Some(in_files) = host.files.members(host.id) else { return };
        let Some(proposed) = in_files.proposed() else { return };
        let entries = Entries::of(in_files.committed(), host.address);
        let record = EnsembleRecord::load(&*host.volume.disk).ok().and_then(Result::ok).unwrap_or_default();
        if record.configurations.last().is_none_or(|committed| entries.are_in(committed)) {
            host.knowledge.add(self.ledger.knowledge_of(&Entries::of(proposed, host.address)));
        }
    }

    pub(super) fn note_start(&mut self, id: HostId) {
        self.note_saved_proposal(id);
        let Host { address, process: Some(process), volume, knowledge, .. } = &mut self.hosts[id] else { return };
        knowledge.add(volume.descent.recovered_for);
        let record = EnsembleRecord::load(&*volume.disk).ok().and_then(Result::ok).unwrap_or_default();
        if let Some(saved) = &process.saved_members {
            let in_files = Entries::of(saved.committed(), *address);
            let recorded = &record.configurations;
            process.watch.version_of_files = saved.committed().version();
            process.watch.believes_callers = recorded.is_empty() || recorded.iter().any(|known| in_files.are_in(known));
        }
        // After a restart, a server knows only what its files say to be committed.
        let in_tree = writes_in(process);
        volume.descent.kept.retain(|number| in_tree.get(number).is_some_and(|zxid| *zxid <= process.watch.committed));
        self.trace(|site| {
            let host = &site.hosts[id];
            let last = host.process.as_ref().map(|process| process.storage.database.read().last_zxid());
            let program = if host.runs_apache { "Apache" } else { "zkd" };
            format!("{} starts {program} at {last:?}", site.name(id))
        });
        self.note_voters(id);
        self.risk_early_crash(id);
    }

    /// What a server knows to be committed survives a power cut a moment later, unless its disk has failed meanwhile.
    pub(super) fn expect_remembered(&mut self, host: HostId, zxid: Zxid) {
        let process = self.process(host);
        // A server cannot record a commit while the txn still waits for its disk.
        let is_disk_ready = process.storage.file_queue.is_empty() && !process.storage.log_full;
        if zxid > process.watch.committed && is_disk_ready {
            process.watch.committed = zxid;
            let (boot, errors) = (self.hosts[host].boots, self.hosts[host].volume.disk.errors());
            let companions = self.companions_at(host, zxid);
            self.after(ms(1300), Event::Remembered { host, boot, zxid, errors, companions });
        }
    }

    pub(super) fn note_heard(&mut self, host: HostId, sender: HostId) {
        let Host { address, knowledge, .. } = self.hosts[sender];
        // A host with another one's ID and entry passes for that one (assumption A2 of docs/internals/replication.md).
        let members = self.hosts[sender].process.as_ref().and_then(|process| process.membership.as_ref());
        let claimed = members.and_then(|known| known.committed().server(self.hosts[sender].id)).and_then(Address::of);
        let version = members.map_or(0, |known| known.committed().version());
        // With certificates it does not, and no server believes strangers.
        let verifies = self.verifies_hosts(host);
        let claimed = claimed.filter(|_| !verifies);
        let is_named = [Some(address), claimed].into_iter().flatten().any(|one| self.hosts[host].knowledge.names(one));
        let is_empty = self.process(host).storage.database.read().last_zxid() <= Zxid::ZERO;
        let watch = &self.process(host).watch;
        // Without data, a server cannot tell whether its files were edited. Only newer members show that they are outdated.
        let believes_stranger = !verifies && (!is_empty || version > watch.version_of_files);
        if is_named || watch.believes_callers && believes_stranger {
            self.hosts[host].knowledge.add(knowledge);
        }
    }

    pub(super) fn note_leader(&mut self, host: HostId, leader: HostId) {
        self.process(host).watch.leader = Some((leader, self.hosts[leader].volume.descent.lineage));
    }

    pub(super) fn note_learner(&mut self, leader: HostId, learner: HostId) {
        let lineage = self.hosts[leader].volume.descent.lineage;
        let may_count = !self.is_impostor(leader, learner);
        let has_forgotten = self.ledger.has_forgotten(&self.hosts[learner], lineage);
        self.process(leader).watch.has_forgetful_learner |= may_count && has_forgotten;
        self.process(leader).watch.learners.push(learner);
        let (id, is_empty) = (self.hosts[learner].id, self.is_empty(learner));
        *self.process(leader).watch.seen.came_empty.entry(id).or_insert(true) &= is_empty;
    }

    pub(super) fn acknowledged(&mut self, host: HostId, number: WriteNumber) {
        self.trace(|site| format!("{} acknowledges write {number}", site.name(host)));
        self.counts.writes += 1;
        self.ledger.acknowledged.insert(number);
        if let Some(lineage) = self.hosts[host].volume.descent.lineage {
            self.ledger.lineages[lineage].acknowledged.insert(number);
            self.note_shared_ids(lineage);
        }
        if let Some(group) = self.hosts[host].group {
            self.groups[group].owed.insert(number);
        }
    }

    fn note_shared_ids(&mut self, lineage: LineageId) {
        let mut epochs = BTreeMap::new();
        for host in self.hosts.iter().filter(|host| host.volume.descent.lineage == Some(lineage)) {
            let Some(status) = host.process.as_ref().map(|process| &process.status) else { continue };
            if status.serves && epochs.insert(host.id, status.epoch).is_some_and(|other| other != status.epoch) {
                self.ledger.lineages[lineage].shared_ids.insert(host.id);
            }
        }
    }

    /// No server contacts an ensemble that neither its files nor a server in them has named.
    pub(super) fn check_contact(&self, host: HostId, address: Address) {
        let is_named = self.hosts[host].knowledge.names(address);
        assert!(is_named, "[contact] {} calls {address}, which its files do not lead to", self.name(host));
    }

    /// An edit is never undone: the files change only to members that a server in them has told.
    pub(super) fn check_saved_members(&self, host: HostId, saved: &Ensemble) {
        let Host { knowledge, address, .. } = self.hosts[host];
        let new = Entries::of(saved, address);
        let mut entries = self.ledger.entries.iter().enumerate();
        // The addresses can come from several lists, because a server with a wildcard learns its own from another server.
        let is_told = entries.any(|(index, told)| knowledge.entries >> index & 1 == 1 && told.roles().eq(new.roles()))
            && new.0.values().all(|entry| knowledge.names(entry.address));
        assert!(is_told, "[edit] {} replaces its entries by {:?}", self.name(host), saved.text());
    }

    pub(super) fn watch_output(&mut self, host: HostId, output: &Output) {
        let process = self.process(host);
        let is_standalone = process.membership.is_none();
        match output {
            Output::MembershipChanged(members) if members.committed().version() > 0 => {
                process.watch.believes_callers |= process.saved_members.is_some();
            }
            Output::Listen(Some(_)) => {
                process.watch.leader = None;
                process.watch.has_forgetful_learner = false;
                process.watch.learners.clear();
                process.watch.seen.came_empty.clear();
                process.watch.seen.claimed_without = None;
            }
            Output::Dial { .. } | Output::ElectionStarted => self.note_kept(host),
            Output::Append(_) if is_standalone && process.watch.has_written_alone => {}
            Output::Append(_) if is_standalone => {
                process.watch.has_written_alone = true;
                self.fork_lineage(host);
            }
            Output::WriteEpoch(EpochFile::Current, _) => self.join_epoch(host),
            Output::Append(_) | Output::WriteSnapshot(_) | Output::Truncate(_) | Output::TruncateLog(_) => {
                // Until the server has joined the epoch, its data are neither the old history nor the leader's.
                let leaders_lineage = process.watch.leader.map(|(_, lineage)| lineage);
                let descent = &mut self.hosts[host].volume.descent;
                if leaders_lineage.is_some_and(|lineage| lineage != descent.lineage) {
                    descent.disown();
                }
            }
            Output::RoleStatus(status) if status.serves && !process.status.serves => self.begins_to_serve(host, status),
            _ => {}
        }
    }

    /// The acknowledged writes that a server knows to be committed.
    pub(super) fn kept_at(&self, host: HostId) -> Writes {
        self.hosts[host].volume.descent.kept.clone()
    }

    fn note_kept(&mut self, host: HostId) {
        let Host { process: Some(process), volume, .. } = &mut self.hosts[host] else { return };
        let Some(peer) = process.program.zkd() else { return };
        let committed = writes_in(process).into_iter().filter(|(_, zxid)| *zxid <= peer.known_committed());
        let numbers = committed.map(|(number, _)| number);
        volume.descent.kept.extend(numbers.filter(|number| self.ledger.acknowledged.contains(number)));
    }

    /// From now on, a server owes only the writes that it has.
    fn fork_lineage(&mut self, host: HostId) {
        let before = self.hosts[host].volume.descent.lineage;
        let mut lineage = before.map(|before| self.ledger.lineages[before].clone()).unwrap_or_default();
        lineage.acknowledged = &lineage.acknowledged & &self.writes_at(host);
        self.hosts[host].volume.descent.lineage = Some(self.ledger.begin_lineage(lineage));
    }

    fn join_epoch(&mut self, host: HostId) {
        match self.process(host).watch.leader {
            Some((leader, lineage)) => {
                let involves_apache = self.hosts[host].runs_apache || self.hosts[leader].runs_apache;
                let lacks_marks = involves_apache || self.hosts[leader].volume.descent.lacks_marks;
                self.hosts[host].volume.descent.lineage = lineage;
                self.hosts[host].volume.descent.lacks_marks |= lacks_marks;
            }
            None => self.claim_epoch(host),
        }
        let Host { id, volume, .. } = &self.hosts[host];
        if let Some(lineage) = volume.descent.lineage {
            self.ledger.lineages[lineage].seats.insert(*id, volume.descent.incarnation);
        }
    }

    /// A leader lacks an acknowledged write only if its quorum has a server whose copy the operator has destroyed or set back,
    /// and it cannot know that, or if the operator has accepted the loss.
    fn claim_epoch(&mut self, host: HostId) {
        let lineage = self.hosts[host].volume.descent.lineage;
        let is_forgetful =
            self.process(host).watch.has_forgetful_learner || self.ledger.has_forgotten(&self.hosts[host], lineage);
        // Apache requires no quorum of the earlier voters.
        let is_unguarded = self.plan.has_apache && !self.is_in_order;
        let owed = lineage.map(|lineage| self.ledger.lineages[lineage].acknowledged.clone()).unwrap_or_default();
        let lost = &owed - &self.writes_at(host);
        if lineage.is_none() || is_forgetful || is_unguarded || self.hosts[host].volume.descent.past.has_consent {
            self.check_loss_is_unknowable(host, &lost);
            return self.fork_lineage(host);
        }
        let is_excused = lost.is_empty() || self.is_overtaken(host, &lost);
        assert!(is_excused, "[lost write] {} leads without the writes {lost:?}", self.name(host));
    }

    /// Whether a learner has got these writes from a later leader after it had accepted this one's epoch. Its acknowledgement of the
    /// epoch still counts, but it takes no history from this leader. If the writes are lost nevertheless, the next leader lacks them.
    fn is_overtaken(&mut self, leader: HostId, lost: &BTreeSet<WriteNumber>) -> bool {
        let learners = self.process(leader).watch.learners.clone();
        learners.into_iter().any(|learner| {
            let Some(process) = &self.hosts[learner].process else { return false };
            let has_left = process.watch.leader.is_none_or(|(followed, _)| followed != leader);
            has_left && lost.iter().all(|number| writes_in(process).contains_key(number))
        })
    }

    fn begins_to_serve(&mut self, host: HostId, status: &RoleStatus) {
        let leader = self.process(host).watch.leader.map(|(leader, _)| leader);
        self.check_consent(host, leader.filter(|_| status.mode != Mode::Leader));
        let involves_apache = [Some(host), leader].into_iter().flatten().any(|one| self.hosts[one].runs_apache);
        self.hosts[host].volume.descent.lacks_marks |= involves_apache;
        let broken = self.discarded_writes(host).or_else(|| self.other_history(host, leader?, status));
        if let Some(broken) = broken.filter(|_| !self.ledger.has_apache_mixed_histories) {
            // Apache passes on no marks, so such a history can end at the same zxid as another one, and look the same.
            let lacks_marks =
                [Some(host), leader].into_iter().flatten().any(|one| self.hosts[one].volume.descent.lacks_marks);
            assert!(self.plan.has_apache && lacks_marks && !self.is_in_order, "{broken}");
            self.ledger.has_apache_mixed_histories = true;
        }
        if !self.hosts[host].runs_apache {
            self.check_published_members(host);
        }
    }

    /// No server gives up an acknowledged write that it knows to be committed.
    fn discarded_writes(&self, host: HostId) -> Option<String> {
        let descent = &self.hosts[host].volume.descent;
        let discarded = &descent.kept - &self.writes_at(host);
        // A careful operator gives all members the same kind of copy, but does not think of a retired host.
        let is_left_out = !self.is_in_order || self.hosts[host].group.is_none();
        let is_excused = descent.lacks_marks && is_left_out;
        (!discarded.is_empty() && !is_excused)
            .then(|| format!("[discarded write] {} has given up {discarded:?}", self.name(host)))
    }

    /// Servers that serve together have one history.
    fn other_history(&self, host: HostId, leader: HostId, status: &RoleStatus) -> Option<String> {
        let learner = self.hosts[host].process.as_deref()?;
        let leading = self.hosts[leader].process.as_deref()?;
        if leading.status.mode != Mode::Leader || leading.status.epoch != status.epoch {
            return None;
        }
        let upto = [learner, leading].map(|process| process.storage.database.read().last_zxid()).into_iter().min()?;
        let [own, leaders] = [learner, leading]
            .map(|process| writes_in(process).into_iter().filter(|(_, zxid)| *zxid <= upto).collect::<BTreeSet<_>>());
        let differing = &own ^ &leaders;
        let text =
            || format!("[one history] {} follows {}, but {differing:?} differ", self.name(host), self.name(leader));
        (!differing.is_empty()).then(text)
    }

    /// No server names to its clients an ensemble that neither its files nor a server in them has named.
    fn check_published_members(&mut self, host: HostId) {
        let database = self.process(host).storage.database.read();
        let text = database.tree().find(CONFIG).and_then(|znode| znode.data()).unwrap_or_default();
        let published = Ensemble::parse(&String::from_utf8_lossy(text));
        drop(database);
        for address in published.iter().flat_map(Ensemble::servers).filter_map(|(_, server)| Address::of(server)) {
            let is_named = address == self.hosts[host].address || self.hosts[host].knowledge.names(address);
            assert!(is_named, "[published members] {} sends its clients to {address}", self.name(host));
        }
    }
}
