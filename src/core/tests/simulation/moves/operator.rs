//! The operator's moves. A careful one keeps to docs/operator-guide/membership.md, and then the ensemble has to serve. A careless one does the
//! same on some hosts, in any order, or at a bad moment.

use zkd_core::config::ServerRole;
use zkd_core::wire::ids::Sid;

use super::entries::Entries;
use super::files::ZOO_CFG;
use super::host::HostId;
use super::plan::Move;
use super::promises::Writes;
use super::remedies::Meaning;
use super::settings::Settings;
use super::tools::{Copied, Place};
use super::{Group, Site};
use crate::plan::pick;
use crate::schedule::ms;

/// Hosts that have joined an ensemble, and hosts that have left it, in the operator's mind.
#[derive(Default)]
struct MemberChange {
    added: Vec<HostId>,
    removed: Vec<HostId>,
}

impl Site {
    pub(super) fn found_ensembles(&mut self) {
        let second = self.plan.second_first_id;
        let sizes = [(1, self.plan.voters, self.plan.observers), (second, 3, 0)];
        // The second ensemble matters only to the moves that bring two together.
        let count =
            if self.plan.kinds.iter().any(|kind| matches!(kind, Move::CopyData | Move::EditMembers)) { 2 } else { 1 };
        for (index, (first_id, voters, observers)) in sizes.into_iter().enumerate().take(count) {
            let group = self.new_group(self.plan.reconfigures[index]);
            for number in 0..voters + observers {
                let role = if number < voters { ServerRole::Participant } else { ServerRole::Observer };
                let host = self.new_host();
                self.enlist(group, host, Sid(first_id + number), role);
            }
            for host in self.members_of(group) {
                self.install_files(host, &Place::ZooCfg);
                self.start(host);
            }
        }
        for group in 0..self.groups.len() {
            self.require_service(group, None);
            self.write_and_wait(group);
            self.back_up(group);
            self.give_past(group);
        }
    }

    /// Few ensembles are in their first epoch, or have their first configuration.
    fn give_past(&mut self, group: usize) {
        let members = self.members_of(group);
        if self.random.bool() {
            self.restart(group, &members);
        }
        if self.groups[group].reconfigures && self.random.bool() {
            let host = self.any(&members);
            self.ask_for_members(host, &self.groups[group].entries.clone());
        }
        self.write_and_wait(group);
    }

    fn new_group(&mut self, reconfigures: bool) -> usize {
        self.groups.push(Group {
            entries: Entries::default(),
            reconfigures,
            settings: Settings::default(),
            owed: Writes::new(),
        });
        self.groups.len() - 1
    }

    fn write_and_wait(&mut self, group: usize) {
        for host in self.members_of(group) {
            if self.random.bool() || self.groups[group].owed.is_empty() {
                self.write_at(host);
            }
        }
        self.pass(ms(200));
    }

    pub(super) fn make_move(&mut self) {
        let kind = *pick(&mut self.random, &self.plan.kinds);
        // Most moves concern the first ensemble, so that they build on each other.
        let prefers_first = if kind == Move::CopyData { self.one_in(4) } else { !self.one_in(4) };
        let group = if prefers_first { 0 } else { self.random.usize(..self.groups.len()) };
        let members = self.members_of(group);
        self.is_careful = self.random.u32(..100) < self.plan.care;
        let is_in_manual = kind != Move::RollBack;
        let is_possible = !members.is_empty() && (is_in_manual || self.plan.care < 100);
        if !is_possible {
            return;
        }
        self.is_careful &= is_in_manual;
        self.is_in_order &= self.is_careful;
        self.is_calm = false;
        self.counts.moves += 1;
        self.say(|site| format!("{kind:?} in ensemble {group}, careful: {}", site.is_careful));
        match kind {
            Move::Restart => self.restart(group, &members),
            Move::Rename => self.rename(group, &members),
            Move::EditMembers => self.edit_members(group, &members),
            Move::ChangeMembersWhileServing => self.change_members_while_serving(group, &members),
            Move::CopyData => self.copy_data(group, &members),
            Move::SplitOff => self.split_off(group, &members),
            Move::RunAlone => self.run_alone(group, &members),
            Move::PutFilesBack => self.put_files_back(group, &members),
            Move::RollBack => self.roll_back(&members),
            Move::Empty => self.empty(group, &members),
            Move::StartRetiredHost => self.start_retired_host(group),
            Move::SwapRoles => self.swap_roles(group, &members),
            Move::RollSetting => self.roll_setting(group, &members),
            Move::Restore => self.restore(group, &members),
            Move::Recover => self.recover_from_disaster(group, &members),
            Move::Migrate => self.migrate(group, &members),
        }
        self.pass(ms(500));
        self.write_and_wait(group);
        self.pause();
        if self.one_in(3) {
            self.back_up(group);
        }
    }

    /// Restarts hosts. Some get their zoo.cfg generated anew, as in a container.
    fn restart(&mut self, group: usize, members: &[HostId]) {
        let hosts = self.some(members);
        let generates = self.random.bool();
        self.maintain(&hosts, |site, host| {
            if generates {
                site.install_files(host, &Place::ZooCfg);
            }
        });
        self.require_service(group, None);
    }

    /// Gives some hosts new addresses.
    fn rename(&mut self, group: usize, members: &[HostId]) {
        let mut hosts = self.all_or_some(members);
        self.random.shuffle(&mut hosts);
        for host in self.some(&hosts) {
            let address = self.new_address();
            self.groups[group].entries.0.entry(self.hosts[host].id).and_modify(|entry| entry.address = address);
        }
        let place = self.draw_place(group);
        self.maintain(&hosts, |site, host| {
            site.hosts[host].address = site.groups[group].entries.0[&site.hosts[host].id].address;
            site.install_files(host, &place);
        });
        self.require_service(group, None);
    }

    /// Decides on other members. A careful operator keeps a majority of the old voters, and gives the new ones none.
    fn draw_change(&mut self, group: usize, members: &[HostId]) -> MemberChange {
        let voters = self.groups[group].entries.voters().len();
        let mut change = MemberChange::default();
        let removed_max = if self.is_careful { voters.saturating_sub(1) / 2 } else { voters.saturating_sub(1).min(4) };
        let removed = self.random.usize(..=removed_max);
        let added_min = usize::from(removed == 0);
        let added_max = if self.is_careful { (voters - removed - 1).clamp(1, 2) } else { 3 };
        let added = if members.len() < 7 { self.random.usize(added_min..=added_max) } else { 0 };
        change.removed = self.some(members);
        change.removed.truncate(removed.min(members.len() - 1));
        change.removed.iter().for_each(|host| self.retire(*host));
        for number in 0..added {
            let unused = self.hosts.iter().map(|host| host.id.0).max().unwrap_or(0) + 1;
            let reused = change.removed.get(number).filter(|_| !self.is_careful && self.random.bool());
            let id = reused.map_or(Sid(unused), |host| self.hosts[*host].id);
            let is_observer = !self.groups[group].entries.voters().is_empty() && number > 0 && self.one_in(4);
            let role = if is_observer { ServerRole::Observer } else { ServerRole::Participant };
            let host = self.host_for_new_member(group, members);
            self.enlist(group, host, id, role);
            change.added.push(host);
        }
        self.say(|site| format!("the members are to be{}", site.groups[group].entries));
        change
    }

    /// A new host. A careless operator may take a used one, with or without its data, or give the new one a member's data.
    fn host_for_new_member(&mut self, group: usize, members: &[HostId]) -> HostId {
        let is_spare = |host: &HostId| {
            let owner = self.hosts[*host].group;
            !members.contains(host) && owner.is_none_or(|owner| owner != group && self.members_of(owner).len() > 2)
        };
        let used: Vec<_> = (0..self.hosts.len()).filter(is_spare).collect();
        if !self.is_careful && !used.is_empty() && self.one_in(3) {
            let host = self.any(&used);
            self.kill(host);
            self.retire(host);
            if self.random.bool() {
                self.install_volume(host, self.empty_volume());
            }
            return host;
        }
        let host = self.new_host();
        if !self.is_careful && self.one_in(4) {
            let source = self.any(members);
            let volume = self.copy_of(source, Copied::Directory);
            self.install_volume(host, volume);
        }
        host
    }

    /// Stops the ensemble, and starts it with other members.
    fn edit_members(&mut self, group: usize, members: &[HostId]) {
        self.is_in_order &= !self.plan.has_apache;
        let place = self.draw_place(group);
        let change = self.draw_change(group, members);
        let mut hosts = self.all_or_some(members);
        self.stop_each(&hosts);
        hosts.retain(|host| !change.removed.contains(host));
        hosts.extend(change.added);
        hosts.iter().for_each(|host| self.install_files(*host, &place));
        self.start_each(&hosts);
        self.require_service(group, None);
    }

    /// Observers become voters, and as many voters become observers. A careful operator does the first before the second.
    fn swap_roles(&mut self, group: usize, members: &[HostId]) {
        let mut voters = self.groups[group].entries.voters();
        let mut observers: Vec<_> = members.iter().map(|host| self.hosts[*host].id).collect();
        observers.retain(|id| !voters.contains(id));
        self.random.shuffle(&mut voters);
        voters.truncate(observers.len());
        // A majority of the voters has to remain at each restart, and one of two is none.
        let leaves_one_voter = self.groups[group].entries.voters().len() == 1;
        if observers.is_empty() || (self.is_careful && leaves_one_voter) {
            return;
        }
        self.is_in_order &= !self.plan.has_apache;
        self.give_role(group, &observers, ServerRole::Participant);
        if self.is_careful {
            self.restart_with_entries(group, members);
            let first = voters.pop().expect("a voter");
            if !voters.is_empty() {
                self.give_role(group, &voters, ServerRole::Observer);
                self.restart_with_entries(group, members);
            }
            voters = vec![first];
        }
        self.give_role(group, &voters, ServerRole::Observer);
        self.restart_with_entries(group, members);
    }

    fn give_role(&mut self, group: usize, ids: &[Sid], role: ServerRole) {
        for id in ids {
            self.groups[group].entries.0.entry(*id).and_modify(|entry| entry.role = role);
        }
    }

    fn restart_with_entries(&mut self, group: usize, members: &[HostId]) {
        let place = self.draw_place(group);
        let hosts = self.all_or_some(members);
        self.maintain(&hosts, |site, host| site.install_files(host, &place));
        self.require_service(group, None);
    }

    /// Changes the members by `reconfig`, or by a rolling restart.
    fn change_members_while_serving(&mut self, group: usize, members: &[HostId]) {
        self.is_in_order &= !self.plan.has_apache;
        let change = self.draw_change(group, members);
        for host in &change.added {
            self.install_files(*host, &Place::ZooCfg);
            self.start(*host);
        }
        self.await_service(&change.added);
        if self.groups[group].reconfigures {
            self.reconfigure(group, members);
        } else {
            let mut staying = self.all_or_some(members);
            staying.retain(|host| !change.removed.contains(host));
            self.random.shuffle(&mut staying);
            for host in staying {
                self.maintain(&[host], |site, host| site.install_files(host, &Place::ZooCfg));
                self.await_service(&[host]);
            }
        }
        if self.is_careful || self.random.bool() {
            self.stop_each(&change.removed);
        }
        self.require_service(group, None);
    }

    fn reconfigure(&mut self, group: usize, old_members: &[HostId]) {
        let entries = self.groups[group].entries.clone();
        let knowledge = self.ledger.knowledge_of(&entries);
        let is_done = |site: &Self| {
            let mut statuses = old_members.iter().flat_map(|host| &site.hosts[*host].process);
            statuses.any(|process| process.membership.as_ref().is_some_and(|known| entries.are_in(known.committed())))
        };
        for attempt in 0..if self.is_in_order { 20 } else { 2 } {
            if attempt == 3 {
                self.calm_down();
            }
            let host = self.any(old_members);
            self.hosts[host].knowledge.add(knowledge);
            self.ask_for_members(host, &entries);
            if self.wait_until(ms(1000), is_done) {
                return;
            }
        }
    }

    /// Gives an ensemble the data of another one, or of one of its own members.
    fn copy_data(&mut self, group: usize, members: &[HostId]) {
        let source_group = if self.one_in(4) { self.random.usize(..self.groups.len()) } else { 0 };
        let sources = self.members_of(source_group);
        if sources.is_empty() {
            return;
        }
        let copied = if self.random.bool() { Copied::Directory } else { Copied::SnapshotsAndLogs };
        let one_source = self.any(&sources);
        let has_one_source = self.random.bool();
        let hosts = self.all_or_some(members);
        let mut copies: Vec<_> = (0..self.hosts.len()).map(|_| None).collect();
        for host in &hosts {
            let source = if has_one_source { one_source } else { self.any(&sources) };
            self.say(|site| format!("{} will get {copied:?} of {}", site.name(*host), site.name(source)));
            let mut copy = self.copy_of(source, copied);
            // One ensemble does not owe the later writes of another.
            if source_group != group {
                copy.descent.disown();
            }
            copies[*host] = Some(copy);
        }
        self.maintain(&hosts, |site, host| {
            site.install_volume(host, copies[host].take().expect("a copy for each host"));
            site.groups[group].owed.clear();
        });
        let meaning = if has_one_source { Meaning::EntriesAreRight } else { Meaning::CopiesDiffer };
        self.require_service(group, Some(meaning));
    }

    /// Makes some members an ensemble of their own. A careful operator takes the observers.
    fn split_off(&mut self, group: usize, members: &[HostId]) {
        let voters = self.groups[group].entries.voters();
        let mut hosts = members.to_vec();
        if self.is_careful || self.random.bool() {
            hosts.retain(|host| !voters.contains(&self.hosts[*host].id));
        } else {
            hosts = self.some(members);
            hosts.retain(|host| voters.first() != Some(&self.hosts[*host].id));
        }
        if hosts.is_empty() {
            return;
        }
        self.is_in_order &= !self.plan.has_apache;
        self.stop_each(&hosts);
        let place = self.draw_place(group);
        let new_group = self.new_group(self.groups[group].reconfigures);
        for host in &hosts {
            self.retire(*host);
            self.enlist(new_group, *host, self.hosts[*host].id, ServerRole::Participant);
        }
        hosts.iter().for_each(|host| self.install_files(*host, &place));
        self.start_each(&hosts);
        self.require_service(new_group, Some(Meaning::EntriesAreRight));
        self.forget_split_members(group);
    }

    /// The rest of an ensemble still lists the members that were split off. The operator takes them out.
    fn forget_split_members(&mut self, group: usize) {
        let members = self.members_of(group);
        if !self.is_careful && self.random.bool() {
            return;
        }
        if self.groups[group].reconfigures {
            self.reconfigure(group, &members);
        } else {
            self.maintain(&members, |site, host| site.install_files(host, &Place::ZooCfg));
        }
        self.require_service(group, None);
    }

    /// One member serves without entries for a while, and then returns.
    fn run_alone(&mut self, group: usize, members: &[HostId]) {
        let voters = self.groups[group].entries.voters();
        let mut candidates = members.to_vec();
        candidates.retain(|host| !self.hosts[*host].runs_apache && voters.contains(&self.hosts[*host].id));
        // An operator turns to the member that is in trouble.
        if candidates.iter().any(|host| !self.serves(*host)) {
            candidates.retain(|host| !self.serves(*host));
        }
        let Some(alone) = self.random.choice(candidates) else { return };
        let mut others = self.all_or_some(members);
        others.retain(|host| *host != alone);
        if self.is_careful {
            // The manual requires that it has all txns of the others, and that it is the first to be back. Apache members do not
            // wait for it.
            self.is_in_order &= !members.iter().any(|host| self.hosts[*host].runs_apache);
            self.calm_down();
            let last = |site: &Self, host: HostId| {
                site.hosts[host].process.as_ref().map(|process| process.program.committed())
            };
            // It is killed, so it keeps only what it has flushed.
            let on_disk = |site: &Self| Some(site.hosts[alone].process.as_ref()?.program.zkd()?.committed_on_disk());
            let has_all =
                |site: &Self| others.iter().all(|host| site.serves(*host) && last(site, *host) == on_disk(site));
            self.is_in_order &= self.wait_until(ms(5000), |site| has_all(site) && site.is_quiet(members));
            members.iter().for_each(|host| self.kill(*host));
        } else {
            self.stop_each(&others);
        }
        self.stop(alone);
        let files = self.hosts[alone].files.clone();
        let knowledge = self.hosts[alone].knowledge;
        self.install_entries(alone, &Entries::default(), &Place::ZooCfg, self.groups[group].reconfigures);
        self.start(alone);
        if self.is_careful || !self.one_in(4) {
            self.accept_loss(alone, &self.complaint(alone));
        }
        for _ in 0..self.random.u32(..8) {
            self.write_at(alone);
        }
        self.pause();
        self.stop(alone);
        if self.random.bool() {
            self.install_files(alone, &Place::ZooCfg);
        } else {
            self.hosts[alone].files = files;
            self.hosts[alone].knowledge = knowledge;
        }
        if self.is_careful || self.random.bool() {
            self.start(alone);
            self.pass(ms(50));
        } else {
            others.push(alone);
        }
        self.start_each(&others);
        self.require_service(group, None);
    }

    /// Whether no txn is in flight among these hosts.
    fn is_quiet(&self, hosts: &[HostId]) -> bool {
        let mut processes = hosts.iter().flat_map(|host| &self.hosts[*host].process);
        processes.all(|process| process.visits.is_empty() && process.storage.database.read().sessions().is_empty())
    }

    /// Configuration management puts back the zoo.cfg of the installation, or a backup brings back all files.
    fn put_files_back(&mut self, group: usize, members: &[HostId]) {
        let others_can_correct = self.groups[group].reconfigures && self.groups[group].entries.voters().len() >= 3;
        if self.is_careful && !others_can_correct {
            return;
        }
        let hosts = if self.is_careful { vec![self.any(members)] } else { self.all_or_some(members) };
        let is_from_backup = self.random.bool();
        self.maintain(&hosts, |site, id| {
            site.say(|site| format!("{} gets old files, from a backup: {is_from_backup}", site.name(id)));
            let host = &mut site.hosts[id];
            let before = host.files.clone();
            match site.random.choice(&host.backups).filter(|_| is_from_backup) {
                Some(backup) => host.files = backup.files.clone(),
                None => host.files.put(ZOO_CFG, host.first_zoo_cfg.clone()),
            }
            if site.is_careful && !site.do_files_lead_home(group, id) {
                site.hosts[id].files = before;
            }
            site.note_new_files(id);
            // The manual lets the running ensemble correct them.
            if site.is_careful {
                site.calm_down();
                site.await_service(&site.others_of(group, id));
            }
        });
        self.require_service(group, Some(Meaning::EntriesAreOutdated));
    }

    fn others_of(&self, group: usize, host: HostId) -> Vec<HostId> {
        self.members_of(group).into_iter().filter(|other| *other != host).collect()
    }

    /// Whether a host's files have its own entry and that of another voter as they are now, and no host of another ensemble.
    /// They also need `reconfigEnabled`, or the ensemble cannot correct them.
    fn do_files_lead_home(&self, group: usize, id: HostId) -> bool {
        let host = &self.hosts[id];
        let Some(members) = host.files.members(host.id) else { return false };
        let old = Entries::of(members.committed(), host.address);
        let wanted = &self.groups[group].entries;
        let is_current = |sid: &Sid| old.0.get(sid) == wanted.0.get(sid);
        let is_foreign = |address| {
            self.hosts.iter().any(|other| other.address == address && other.group != Some(group) && other.should_run)
        };
        host.files.has_reconfig_enabled()
            && is_current(&host.id)
            && wanted.voters().iter().any(|sid| *sid != host.id && is_current(sid))
            && !old.0.values().any(|entry| is_foreign(entry.address))
    }

    /// Sets some hosts back to a snapshot of their volumes, with or without their configuration files.
    fn roll_back(&mut self, members: &[HostId]) {
        let mut hosts = self.some(members);
        if self.random.bool() {
            let spared = self.any(members);
            hosts = members.iter().copied().filter(|host| *host != spared).collect();
        }
        let age = self.random.usize(..2);
        let includes_files = self.one_in(4);
        let stopped = if self.random.bool() { members.to_vec() } else { hosts.clone() };
        self.stop_each(&stopped);
        for id in &hosts {
            let host = &mut self.hosts[*id];
            let Some(backup) = host.backups.iter().rev().take(age + 1).next_back() else { continue };
            let volume = backup.volume.copy();
            if includes_files {
                host.files = backup.files.clone();
                self.note_new_files(*id);
            }
            self.say(|site| format!("{} is rolled back, with its files: {includes_files}", site.name(*id)));
            self.install_volume(*id, volume);
        }
        if self.random.bool() {
            self.start_each(&hosts);
            self.await_service(&hosts);
            hosts.iter().for_each(|host| self.write_at(*host));
        }
        self.start_each(&stopped);
    }

    /// Empties volumes. A careful operator empties one, and keeps that server from voting.
    fn empty(&mut self, group: usize, members: &[HostId]) {
        if self.is_careful && self.groups[group].entries.voters().len() < 3 {
            return;
        }
        let hosts = if self.is_careful { vec![self.any(members)] } else { self.some(members) };
        let waits_for_data = self.is_careful || self.one_in(4);
        self.maintain(&hosts, |site, host| {
            site.say(|site| format!("{} is emptied", site.name(host)));
            site.install_volume(host, site.empty_volume());
            if waits_for_data {
                site.make_wait_for_data(host);
            }
        });
        self.require_service(group, None);
    }

    /// A host that was removed or replaced boots again.
    fn start_retired_host(&mut self, group: usize) {
        let retired: Vec<_> = (0..self.hosts.len()).filter(|host| self.hosts[*host].group.is_none()).collect();
        if !retired.is_empty() {
            let hosts = self.some(&retired);
            self.start_each(&hosts);
            self.require_service(group, None);
        }
    }

    /// Installs the other program on some hosts.
    fn migrate(&mut self, group: usize, members: &[HostId]) {
        let hosts = self.some(members);
        self.maintain(&hosts, |site, host| site.hosts[host].runs_apache ^= true);
        self.require_service(group, None);
    }
}
