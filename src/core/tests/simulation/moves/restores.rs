//! `zkd restore` and `zkd recover`, with the commands' own code. The disk may crash, fail or fill up at each of their steps.

use std::rc::Rc;
use std::sync::Arc;

use zkd_core::database::pipeline::Database;
use zkd_core::database::storage::Dir;
use zkd_core::database::storage::read_until::read_until;
use zkd_core::database::tree::TreeOptions;
use zkd_core::files::ServerDisk;
use zkd_core::files::new_database::{NewDatabase, members_in};
use zkd_core::files::restore::{Existing, plan_restore};
use zkd_core::files::survivors::{SurvivingData, recovered_members};
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::replication::zab::Ensemble;
use zkd_core::wire::ids::Zxid;

use super::Site;
use super::entries::Entries;
use super::host::{HostId, Volume};
use super::promises::{Writes, writes_of};
use super::remedies::{Meaning, command_in};
use crate::support::disk::SimDisk;
use crate::support::storage::try_start;

fn load(disk: &SimDisk, until: Option<Zxid>) -> Option<Database> {
    let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
    read_until(disk, until, &mut loader).ok()??;
    Some(loader.finish(Arc::default()).0)
}

fn numbers(database: &Database) -> Writes {
    writes_of(database).into_keys().collect()
}

/// The last zxid and the writes with which a server would start, or why it would not.
fn found_at_start(disk: &SimDisk) -> Result<(Zxid, Writes), String> {
    let storage = try_start(disk)?;
    let database = storage.database.read();
    Ok((database.last_zxid(), numbers(&database)))
}

impl Site {
    /// Restores a member's data, or an earlier state of them, on one host after the other.
    pub(super) fn restore(&mut self, group: usize, members: &[HostId]) {
        let source = self.any(members);
        let source = self.hosts[source].volume.disk.copy();
        let Some(latest) = load(&source, None) else { return };
        let until = self.random.choice(writes_of(&latest).into_values()).filter(|_| self.random.bool());
        let mut database = load(&source, until).unwrap_or(latest);
        let source_epoch = Existing::of(&source).expect("a disk that works").epoch;
        let hosts = self.all_or_some(members);
        self.maintain(&hosts, |site, id| {
            let host = &site.hosts[id];
            let configured = host.files.members(host.id).map(|known| known.committed().clone());
            site.replace_database(id, &mut database, |disk, database| {
                let existing = Existing::of(disk).expect("a disk that works");
                plan_restore(database, source_epoch, &[existing], configured.clone()).expect("epochs are left")
            });
            site.groups[group].owed = numbers(&database);
        });
        self.require_service(group, Some(Meaning::EntriesAreRight));
    }

    /// Some members survive, and the disks of the others are lost.
    pub(super) fn recover_from_disaster(&mut self, group: usize, members: &[HostId]) {
        self.stop_each(members);
        let survivors = self.some(members);
        let named = Ensemble::parse(&self.groups[group].entries.lines(None)).ok();
        self.recover(group, &survivors, named);
        self.start_each(members);
        self.require_service(group, None);
    }

    /// `zkd recover --member` with the directories of all `survivors`. Each member then receives that database.
    pub(super) fn recover(&mut self, group: usize, survivors: &[HostId], named: Option<Ensemble>) {
        let read = |host: &HostId| {
            let disk = self.hosts[*host].volume.disk.copy();
            Some((SurvivingData::read(&disk).ok()?, load(&disk, None)?))
        };
        let (data, mut databases): (Vec<_>, Vec<_>) = survivors.iter().filter_map(read).unzip();
        let Some(newest) = (0..data.len()).max_by_key(|index| data[*index].rank()) else { return };
        let surviving = &databases.iter().flat_map(numbers).collect::<Writes>() & &self.groups[group].owed;
        let database = &mut databases[newest];
        let lost = &surviving - &numbers(database);
        assert!(
            lost.is_empty() || !self.is_in_order,
            "[recover] a survivor has the writes {lost:?}, which are left out"
        );
        self.groups[group].owed = &surviving - &lost;

        let mut new = data[newest].plan_recovery(database.last_zxid(), data.iter()).expect("epochs are left");
        new.members = recovered_members(named, [].iter(), members_in(database).as_ref(), new.zxid);
        for host in self.members_of(group) {
            if !survivors.contains(&host) {
                self.install_volume(host, self.empty_volume());
            }
            self.replace_database(host, database, |_, _| new.clone());
            if let Some(members) = &new.members {
                let knowledge = self.ledger.knowledge_of(&Entries::of(members, self.hosts[host].address));
                self.hosts[host].volume.descent.recovered_for = knowledge;
            }
        }
    }

    /// Runs a command until a start would find the new database. Before that, it must find the old one.
    fn replace_database(
        &mut self,
        host: HostId,
        database: &mut Database,
        plan: impl Fn(&SimDisk, &Database) -> NewDatabase,
    ) {
        let disk = Rc::new(self.hosts[host].volume.disk.copy());
        let (mut before, old_files, name) = (found_at_start(&disk), disk.data_files(), self.name(host));
        loop {
            let new = plan(&disk, database);
            if !self.is_calm && self.random.bool() {
                disk.risk_trouble(50, &mut self.random);
            }
            let result = new.write(&*disk, database, &mut |_| Ok(())).and_then(|written| written.finish("before"));
            if self.random.bool() {
                disk.power_cut(&mut self.random)
            } else {
                disk.process_ended()
            }
            disk.set_full(false);
            disk.create_directories().expect("a disk that works");
            self.say(|_| format!("{name} gets a database at {}: {result:?}", new.zxid));

            if let Some(words) = found_at_start(&disk).err().and_then(|refusal| command_in(&refusal, "mv -T")) {
                disk.remove_subdirectory(Dir::DataRoot, &words[3]).expect("an empty directory");
                disk.rename(Dir::DataRoot, &words[2], &words[3]).expect("the directory that the message names");
            }
            let (after, files) = (found_at_start(&disk), disk.data_files());
            assert!(old_files.iter().all(|old| files.contains(old)), "[restore] {name} has lost an old file");
            if after == Ok((new.zxid, numbers(database))) {
                let sessions = try_start(&disk).map(|storage| storage.database.read().sessions().len());
                assert!(sessions == Ok(0) || before == after, "[restore] {name} lets old sessions go on");
                let is_above_all = before.as_ref().map_or(true, |(zxid, _)| *zxid <= new.zxid);
                assert!(is_above_all, "[restore] {name} goes back from {before:?} to {}", new.zxid);
                // After an error, the operator may just start the server.
                if result.is_ok() || self.random.bool() {
                    break;
                }
            } else {
                assert!(result.is_err() && after == before, "[restore] {name} had {before:?}, and has {after:?}");
            }
            before = after;
        }
        let mut volume = Volume { disk, ..self.empty_volume() };
        volume.descent.lacks_marks = true;
        volume.descent.past.restored_in = Some(self.counts.moves);
        volume.descent.past.is_fresh_restore = !numbers(database).is_empty();
        self.install_volume(host, volume);
    }
}
