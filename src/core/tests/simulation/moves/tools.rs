//! The single steps of which an operator's moves consist.

use zkd_core::config::ServerRole;
use zkd_core::database::storage::Dir;
use zkd_core::replication::peer::Input;
use zkd_core::wire::ids::Sid;

use super::Site;
use super::entries::{Address, Entries, Entry};
use super::files::{Files, ZOO_CFG};
use super::host::{Backup, Host, HostId, Volume};
use super::promises::Knowledge;
use crate::schedule::ms;
use crate::server::Death;
use crate::support::disk::SimDisk;
use crate::support::environment::Environment;
use crate::support::storage::remove_files;

/// Where the operator writes the entries.
#[derive(Clone, Debug)]
pub(super) enum Place {
    /// Into a zoo.cfg that is generated anew.
    ZooCfg,
    /// Into the dynamic file that a host has, or else into one with this name.
    OwnDynamicFile(String),
    /// Into a dynamic file with this name.
    DynamicFile(String),
}

/// What the operator copies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Copied {
    Directory,
    SnapshotsAndLogs,
}

impl Site {
    pub(super) fn say(&self, action: impl FnOnce(&Self) -> String) {
        self.trace(|site| format!("== {}", action(site)));
    }

    pub(super) fn members_of(&self, group: usize) -> Vec<HostId> {
        (0..self.hosts.len()).filter(|host| self.hosts[*host].group == Some(group)).collect()
    }

    pub(super) fn any(&mut self, hosts: &[HostId]) -> HostId {
        hosts[self.random.usize(..hosts.len())]
    }

    /// At least one of these hosts, in any order.
    pub(super) fn some(&mut self, hosts: &[HostId]) -> Vec<HostId> {
        let mut chosen = hosts.to_vec();
        self.random.shuffle(&mut chosen);
        chosen.truncate(self.random.usize(1..=hosts.len().max(1)));
        chosen
    }

    /// All of these hosts, unless a careless operator forgets some.
    pub(super) fn all_or_some(&mut self, hosts: &[HostId]) -> Vec<HostId> {
        if self.is_careful || self.random.bool() { hosts.to_vec() } else { self.some(hosts) }
    }

    pub(super) const fn new_address(&mut self) -> Address {
        self.last_address.0 += 1;
        self.last_address
    }

    pub(super) fn empty_volume(&self) -> Volume {
        Volume { disk: SimDisk::new(self.plan.layout).into(), ..Volume::default() }
    }

    /// An empty host without files, which belongs to no ensemble yet.
    pub(super) fn new_host(&mut self) -> HostId {
        let host = Host {
            address: self.new_address(),
            id: Sid(0),
            group: None,
            files: Files::default(),
            first_zoo_cfg: String::new(),
            volume: self.empty_volume(),
            backups: Vec::new(),
            runs_apache: self.plan.has_apache && self.random.bool(),
            should_run: false,
            process: None,
            boots: 0,
            exit_message: None,
            knowledge: Knowledge::default(),
        };
        self.hosts.push(host);
        self.install_volume(self.hosts.len() - 1, self.empty_volume());
        self.hosts.len() - 1
    }

    /// Makes a stopped host a member, in the operator's mind and in `myid`.
    pub(super) fn enlist(&mut self, group: usize, host: HostId, id: Sid, role: ServerRole) {
        if self.hosts[host].id != id {
            let volume = self.hosts[host].volume.copy();
            self.install_volume(host, volume);
        }
        self.hosts[host].id = id;
        self.hosts[host].group = Some(group);
        self.groups[group].entries.0.insert(id, Entry { address: self.hosts[host].address, role });
    }

    pub(super) fn retire(&mut self, host: HostId) {
        if let Some(group) = self.hosts[host].group.take() {
            self.groups[group].entries.0.remove(&self.hosts[host].id);
        }
    }

    pub(super) fn draw_place(&mut self, group: usize) -> Place {
        let installed = self.members_of(group).into_iter().filter(|host| !self.hosts[*host].first_zoo_cfg.is_empty());
        let in_use = installed.filter_map(|host| self.hosts[host].files.dynamic_file()).max();
        match (in_use, self.random.u32(..8)) {
            (Some(name), 0..3) => Place::OwnDynamicFile(name),
            (Some(_), 3) if self.groups[group].reconfigures => {
                Place::DynamicFile(format!("{ZOO_CFG}.dynamic.900000000"))
            }
            (_, 4) => Place::DynamicFile(format!("{ZOO_CFG}.dynamic")),
            (_, _) => Place::ZooCfg,
        }
    }

    /// Gives a host the entries of its ensemble.
    pub(super) fn install_files(&mut self, host: HostId, place: &Place) {
        let Some(group) = self.hosts[host].group else { return };
        let entries = self.groups[group].entries.clone();
        self.install_entries(host, &entries, place, self.groups[group].reconfigures);
    }

    pub(super) fn install_entries(&mut self, id: HostId, entries: &Entries, place: &Place, reconfigures: bool) {
        self.say(|site| format!("{} gets{entries} in {place:?}", site.name(id)));
        let host = &mut self.hosts[id];
        let settings = host.group.map(|group| self.groups[group].settings.clone()).unwrap_or_default().lines();
        let mut text = format!(
            "dataDir=/data\nclientPort=2181\n{settings}snapCount={}\ncommitLogCount={}\n\
             reconfigEnabled={reconfigures}\nstandaloneEnabled={}\n",
            self.plan.snapshot_txns,
            self.plan.history_txns,
            entries.0.is_empty()
        );
        let lines = entries.lines(self.plan.has_wildcards.then_some(host.address));
        let is_new = host.first_zoo_cfg.is_empty();
        if is_new {
            host.first_zoo_cfg = format!("{text}{lines}");
        }
        let dynamic_file = match place {
            Place::ZooCfg => None,
            Place::OwnDynamicFile(_) if !is_new && host.files.dynamic_file().is_some() => host.files.dynamic_file(),
            Place::OwnDynamicFile(name) | Place::DynamicFile(name) => Some(name.clone()),
        };
        match dynamic_file {
            Some(name) => {
                text += &format!("dynamicConfigFile={name}\n");
                host.files.put(name, lines);
            }
            None => text += &lines,
        }
        host.files.put(ZOO_CFG, text);
        host.knowledge = self.ledger.knowledge_of(entries);
    }

    /// The operator has replaced a host's files by others than [`Self::install_entries`] writes.
    pub(super) fn note_new_files(&mut self, id: HostId) {
        let host = &mut self.hosts[id];
        host.knowledge = Knowledge::default();
        for members in host.files.members(host.id).iter().flat_map(|known| known.configurations()) {
            host.knowledge.add(self.ledger.knowledge_of(&Entries::of(members, host.address)));
        }
    }

    /// With `db.autocreate=false`, an empty server does not vote.
    pub(super) fn make_wait_for_data(&mut self, host: HostId) {
        let files = &self.hosts[host].files;
        files.put(ZOO_CFG, format!("db.autocreate=false\n{}", files.zoo_cfg()));
    }

    pub(super) fn copy_of(&self, host: HostId, copied: Copied) -> Volume {
        let mut volume = self.hosts[host].volume.copy();
        if copied == Copied::SnapshotsAndLogs {
            for dir in [Dir::Snapshots, Dir::Logs] {
                remove_files(&volume.disk, dir, |name| !name.starts_with("snapshot.") && !name.starts_with("log."));
            }
            // These files alone are a backup, and no member's directory.
            volume.descent.past.has_other_voter = false;
        }
        // Apache neither writes nor reads the record of the voters and the epochs.
        if copied == Copied::SnapshotsAndLogs || self.plan.has_apache {
            volume.descent.disown();
            volume.descent.lacks_marks = true;
        }
        volume
    }

    /// Takes a snapshot of every host of an ensemble.
    pub(super) fn back_up(&mut self, group: usize) {
        for host in self.members_of(group) {
            let host = &mut self.hosts[host];
            host.backups.push(Backup { volume: host.volume.copy(), files: host.files.clone() });
        }
    }

    /// Disables a host's service, and waits until its server has ended.
    pub(super) fn stop(&mut self, host: HostId) {
        self.hosts[host].should_run = false;
        if self.hosts[host].process.is_some() && self.random.bool() {
            self.process(host).stopping = true;
            self.give(host, Input::Stop);
            self.wait_until(ms(3000), |site| site.hosts[host].process.is_none());
        }
        self.kill(host);
    }

    pub(super) fn kill(&mut self, host: HostId) {
        self.hosts[host].should_run = false;
        if self.hosts[host].process.is_some() {
            self.end_process(host, Death::Kill);
        }
        self.hosts[host].volume.disk.process_ended();
    }

    /// The time between two steps, in which clients go on writing.
    pub(super) fn pause(&mut self) {
        let time = if self.random.bool() { self.random.u64(..ms(20)) } else { self.random.u64(..ms(2000)) };
        self.pass(time);
    }

    pub(super) fn stop_each(&mut self, hosts: &[HostId]) {
        let mut hosts = hosts.to_vec();
        self.random.shuffle(&mut hosts);
        for host in hosts {
            self.stop(host);
            self.pause();
        }
    }

    /// Starts these hosts in any order. A careless operator may forget one.
    pub(super) fn start_each(&mut self, hosts: &[HostId]) {
        let mut hosts = hosts.to_vec();
        self.random.shuffle(&mut hosts);
        for host in hosts {
            if self.is_careful || !self.one_in(10) {
                self.start(host);
                self.pause();
            }
        }
    }

    /// Stops these hosts, changes them, and starts them. A careless operator may do so with one host after the other.
    pub(super) fn maintain(&mut self, hosts: &[HostId], mut change: impl FnMut(&mut Self, HostId)) {
        let at_once = if self.is_careful || !self.one_in(3) { hosts.len() } else { 1 };
        for batch in hosts.chunks(at_once.max(1)) {
            self.stop_each(batch);
            batch.iter().for_each(|host| change(self, *host));
            self.start_each(batch);
        }
    }
}
