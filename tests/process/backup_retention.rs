//! Runs, damage, wrong clocks, other ensembles and interrupted removals in random order. A run that succeeds leaves a location
//! that restores the server's state. One that fails removes nothing, and no removal leaves fewer sound backups than were asked for.
//!
//! `BACKUP_SEEDS=100` runs more seeds. The clock of the running process is varied in src/tools/backup/retention.rs.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::{env, fs};

use jiff::{SignedDuration, Timestamp};
use tempfile::TempDir;

use crate::backup::{files_in, text, with_admin};
use crate::backup_history::edit_manifest;
use crate::backup_trust::start_copy_of;
use crate::support::{Client, Server, zkd};

const STEPS: usize = 30;

struct World {
    random: fastrand::Rng,
    steps: Vec<String>,
    client: Client,
    admin: String,
    /// A copy of the server, and a stranger.
    others: [(Server, String); 2],
    _server: Server,
    directory: TempDir,
    value: u64,
    /// The folders that a step has harmed.
    harmed: BTreeSet<PathBuf>,
}

impl World {
    fn new(seed: u64) -> Self {
        let (mut server, admin) = with_admin();
        server.connect().create("/app", "value 0.").expect("created");
        let directory = tempfile::tempdir().expect("a directory");
        assert!(zkd(&["backup", text(&directory.path().join("backups")), "--server", &admin]).status.success());
        server.stop();
        let others = [start_copy_of(&server), with_admin()];
        others[1].0.connect().create("/app", "a stranger's").expect("created");
        server.start();
        let (random, steps) = (fastrand::Rng::with_seed(seed), vec![format!("seed {seed}")]);
        let (client, harmed) = (server.connect(), BTreeSet::new());
        Self { random, steps, client, admin, others, _server: server, directory, value: 0, harmed }
    }

    fn location(&self) -> PathBuf {
        self.directory.path().join("backups")
    }

    /// The folders with a manifest that no step has harmed, the oldest first.
    fn sound(&self) -> Vec<PathBuf> {
        let manifests = files_in(&self.location()).into_keys().filter(|path| path.ends_with("manifest.json"));
        let folders: BTreeSet<_> = manifests.filter_map(|path| Some(path.parent()?.to_owned())).collect();
        folders.difference(&self.harmed).cloned().collect()
    }

    #[track_caller]
    fn require(&self, holds: bool, what: &str) {
        assert!(holds, "{what}:\n{}", self.steps.join("\n"));
    }

    /// Returns whether it has succeeded.
    fn run(&mut self, admin: &str) -> bool {
        let keep = self.random.usize(0..4);
        let (count, location) = (keep.to_string(), self.location());
        let mut command = vec!["backup", text(&location), "--server", admin];
        command.extend(if keep == 0 { ["--keep-for", "1h"] } else { ["--keep", &count] });
        if self.random.bool() {
            command.extend(["--snapshot-every", "24h"]);
        }
        let (files, sound) = (files_in(&location), self.sound());
        let output = zkd(&command);
        self.steps.push(format!("{command:?}: {output:?}"));
        if !output.status.success() {
            self.require(files.keys().all(|file| file.exists()), "a run that has failed has removed a file");
            return false;
        }
        self.harmed.retain(|folder| folder.exists());
        let left = self.sound();
        let has_removed = sound.iter().any(|folder| !left.contains(folder));
        self.require(!has_removed || (keep > 0 && left.len() >= keep), "a backup was removed early");
        let restored = zkd(&["export", text(&location), "/app"]);
        self.steps.push(format!("{restored:?}"));
        let has_value = String::from_utf8_lossy(&restored.stdout).contains(&format!("value {}.", self.value));
        self.require(has_value, "the location does not restore what the run has reported");
        true
    }

    fn harm(&mut self) {
        let Some(folder) = self.random.choice(self.sound()) else { return };
        // Parts that the manifest does not name yet, or any more, do not occur in such short runs.
        let (path, mut bytes) = self.random.choice(files_in(&folder)).expect("a file");
        let is_manifest = path.ends_with("manifest.json");
        match self.random.u32(0..3) {
            0 => fs::remove_file(&path),
            1 if !is_manifest => {
                let at = self.random.usize(..bytes.len());
                bytes[at] ^= 1;
                fs::write(&path, bytes)
            }
            _ => fs::write(&path, &bytes[..bytes.len() / 2]),
        }
        .expect("changed");
        self.steps.push(format!("harmed {}", path.display()));
        self.harmed.insert(folder);
    }

    /// Makes the newest backup look as if this host's clock had been wrong.
    fn shift_clock(&mut self) {
        let Some(folder) = self.sound().pop() else { return };
        let error = SignedDuration::from_hours(self.random.choice([-9000, -8, 8, 9000]).expect("one"));
        let wrong = (Timestamp::now() + error).to_string();
        edit_manifest(&folder, |manifest| {
            if manifest.get("sorts_at").is_none() {
                manifest["sorts_at"] = manifest["created"].clone();
            }
            manifest["created"] = wrong.clone().into();
            manifest["complete_until"] = wrong.into();
        });
        self.steps.push(format!("the clock of {} is wrong by {error}", folder.display()));
    }

    fn interrupt_removal(&mut self) {
        let [oldest, _, ..] = &self.sound()[..] else { return };
        fs::write(oldest.join("being-removed"), "").expect("written");
        fs::remove_file(oldest.join("manifest.json")).expect("removed");
        self.steps.push(format!("the removal of {} is interrupted", oldest.display()));
    }

    fn step(&mut self) {
        // This client sends no pings, and on a busy machine the steps between two writes can outlast its session.
        self.client.get("/app").expect("read");
        let admin = self.admin.clone();
        match self.random.u32(0..12) {
            0..3 => {
                self.value += 1;
                self.client.set("/app", &format!("value {}.", self.value)).expect("written");
            }
            3..7 => {
                let has_succeeded = self.run(&admin);
                self.require(has_succeeded, "the location's own server is refused");
            }
            7 => self.harm(),
            8 => self.shift_clock(),
            9 => self.interrupt_removal(),
            // Without a readable manifest, nothing tells a copy from its original.
            10 if !self.sound().is_empty() => {
                let other = self.others[self.random.usize(0..2)].1.clone();
                let has_succeeded = self.run(&other);
                self.require(!has_succeeded, "another ensemble is accepted");
            }
            _ => {
                let (location, volume) = (self.location(), self.directory.path().join("volume"));
                fs::rename(&location, &volume).and_then(|()| fs::create_dir(&location)).expect("unmounted");
                let has_succeeded = self.run(&admin);
                self.require(!has_succeeded, "an empty mount point is accepted");
                fs::rename(&volume, &location).expect("mounted");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_run_restores_what_it_reports_or_fails_and_removes_nothing() {
    let seeds = env::var("BACKUP_SEEDS").map_or(4, |count| count.parse().expect("a number"));
    for seed in 0..seeds {
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
    }
}
