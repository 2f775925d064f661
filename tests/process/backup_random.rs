//! Backups, purges, wrong and wiped servers, restores and kills in random order. Each restore must give exactly the tree of the
//! requested moment, or refuse.
//!
//! `BACKUP_SEEDS=100` runs more seeds, and `BACKUP_SEED=7` one of them. A failure prints its seed and the steps so far.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, thread};

use tempfile::TempDir;
use zkd_core::database::auth::AuthConfig;
use zkd_core::database::tree::TreeOptions;
use zkd_core::replication::peer::DatabaseLoader;
use zkd_core::wire::ids::Zxid;
use zkd_io::disk::{Directories, ReadOnlyDisk, load_database_until};

use crate::backup::{files_in, now, purge, text, with_admin};
use crate::support::{Client, Server, command, zkd};

const STEPS: usize = 40;
/// `/`, `/zookeeper` and its two children.
const BUILT_IN: usize = 4;

type Tree = BTreeMap<String, String>;

/// A state of the database, and the options that name it.
#[derive(Clone)]
struct Moment {
    tree: Tree,
    zxid: Zxid,
    options: Vec<[String; 2]>,
}

struct World {
    seed: u64,
    random: fastrand::Rng,
    steps: Vec<String>,
    server: Server,
    admin: String,
    client: Client,
    /// Another ensemble, which gets the same writes.
    other: (Server, String, Client),
    directory: TempDir,
    tree: Tree,
    moments: Vec<Moment>,
    /// The trees that the latest backup may have: that of the last successful run, and those that killed runs may have copied.
    latest: Vec<Tree>,
}

impl World {
    fn new(seed: u64) -> Self {
        let ((server, admin), (other, other_admin)) = (with_admin(), with_admin());
        let (client, other_client) = (server.connect(), other.connect());
        let mut world = Self {
            seed,
            random: fastrand::Rng::with_seed(seed),
            steps: Vec::new(),
            server,
            admin,
            client,
            other: (other, other_admin, other_client),
            directory: tempfile::tempdir().expect("a directory"),
            tree: Tree::new(),
            moments: Vec::new(),
            latest: Vec::new(),
        };
        world.put("/app");
        // With the same path, only the millisecond tells two creations apart.
        now();
        world.other.2.create("/app", "").expect("created");
        world.write();
        world.back_up();
        world
    }

    fn location(&self) -> PathBuf {
        self.directory.path().join("backups")
    }

    fn run(&mut self, arguments: &[&str]) -> Output {
        let output = zkd(arguments);
        self.steps.push(format!(
            "{arguments:?}: {}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        ));
        output
    }

    fn put(&mut self, path: &str) {
        let data = self.random.u32(..).to_string();
        match self.tree.insert(path.to_owned(), data.clone()) {
            Some(_) => drop(self.client.set(path, &data).expect("written")),
            None => drop(self.client.create(path, &data).expect("created")),
        }
    }

    /// Notes the current state.
    fn note_moment(&mut self) {
        self.put("/app");
        let zxid = Zxid(self.client.get("/app").expect("there").1.mzxid);
        let options =
            [("--time", now().to_string()), ("--zxid", zxid.to_string()), ("--before", Zxid(zxid.0 + 1).to_string())];
        self.steps.push(format!("moment {options:?}"));
        let options = options.map(|(name, value)| [name.to_owned(), value]).into();
        self.moments.push(Moment { tree: self.tree.clone(), zxid, options });
    }

    fn write(&mut self) {
        for _ in 0..self.random.u32(1..6) {
            let path = format!("/app/{}", self.random.u32(0..8));
            if self.random.u32(0..3) == 0 && self.tree.remove(&path).is_some() {
                self.client.delete(&path).expect("deleted");
            } else {
                self.put(&path);
            }
            self.other.2.set("/app", "other").expect("written");
        }
        self.other.2.set("/app", "other").expect("written");
        self.note_moment();
    }

    /// Several sessions delete a subtree, and a backup or a gap may come between them.
    fn delete_subtree(&mut self) {
        let top = format!("/gone{}", self.steps.len());
        let paths = [top.clone(), format!("{top}/a"), format!("{top}/b")];
        paths.iter().for_each(|path| self.put(path));
        self.note_moment();
        let moment = self.moments.last_mut().expect("just noted");
        moment.options = vec![["--before-delete".to_owned(), top]];
        for path in paths.iter().rev() {
            self.server.connect().delete(path).expect("deleted");
            self.tree.remove(path);
            match self.random.u32(0..8) {
                0 => self.back_up(),
                1 => {
                    self.purge();
                    self.back_up();
                }
                _ => {}
            }
        }
    }

    fn backup_options(&mut self) -> &'static [&'static str] {
        let all: [&[&str]; 4] =
            [&[], &["--keep", "4"], &["--snapshot-every", "1h"], &["--snapshot-every", "1h", "--keep", "4"]];
        all[self.random.usize(..all.len())]
    }

    fn back_up(&mut self) {
        let (location, admin, options) = (self.location(), self.admin.clone(), self.backup_options());
        let output = self.run(&[&["backup", text(&location), "--server", &admin], options].concat());
        assert!(output.status.success(), "the ensemble of the location is refused");
        self.latest = vec![self.tree.clone()];
    }

    /// After a backup, the time since the last txn can be restored.
    fn back_up_and_restore(&mut self) {
        self.back_up();
        let (tree, time) = (self.tree.clone(), now().to_string());
        let (location, admin) = (self.location(), self.admin.clone());
        assert!(self.run(&["backup", text(&location), "--server", &admin, "--snapshot-every", "1h"]).status.success());
        assert!(self.restores(&["--time", &time], &[tree]), "the last backup has that time");
    }

    fn kill_backup(&mut self) {
        let (location, options) = (self.location(), self.backup_options());
        let mut backup = command(&["backup", text(&location), "--server", &self.admin]);
        backup.args(options).args(self.random.bool().then_some("--continuous"));
        let mut process = backup.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("zkd starts");
        // Any instant will do.
        thread::sleep(Duration::from_millis(self.random.u64(0..120)));
        process.kill().expect("a child");
        self.steps.push(format!("{backup:?}: {}", process.wait().expect("a child")));
        self.latest.push(self.tree.clone());
        self.delete_unfinished_backups();
    }

    /// A run that is killed between its snapshot and its manifest leaves a folder which might be a damaged backup. The commands
    /// name it, and only an operator may delete it.
    fn delete_unfinished_backups(&mut self) {
        let listed = self.run(&["backup", "list", text(&self.location())]);
        for line in String::from_utf8_lossy(&listed.stderr).lines() {
            let Some((_, remedy)) = line.split_once("(delete ") else { continue };
            let (folder, _) = remedy.split_once(" if you do not need it").expect("a folder");
            assert!(!Path::new(folder).join("manifest.json").exists(), "a kill has damaged a finished backup");
            // Meanwhile a restore must still be right, or refuse.
            self.restores(&[], &self.latest.clone());
            fs::remove_dir_all(folder).expect("removed");
        }
    }

    fn must_be_refused(&mut self, admin: &str) {
        let (location, options) = (self.location(), self.backup_options());
        // What a killed run has left is no backup.
        let finished = || {
            let mut files = files_in(&location);
            files.retain(|file, _| file.with_file_name("manifest.json").exists());
            files
        };
        let before = finished();
        let output = self.run(&[&["backup", text(&location), "--server", admin], options].concat());
        assert!(String::from_utf8_lossy(&output.stderr).contains("--new-ensemble") && !output.status.success());
        assert!(finished() == before, "a refused run has changed the location");
    }

    fn start(&mut self) {
        self.server.start();
        self.client = self.server.connect();
    }

    fn purge(&mut self) {
        self.steps.push("purge".to_owned());
        purge(&mut self.server, &self.admin);
        self.latest.push(self.tree.clone());
        self.client = self.server.connect();
    }

    /// The server loses its data and is used again. Then it is restored.
    fn wipe(&mut self) {
        self.steps.push("wipe".to_owned());
        self.server.kill();
        fs::remove_dir_all(self.server.data_dir().join("version-2")).expect("removed");
        self.start();
        self.client.create("/app", "").expect("created");
        for _ in 0..self.random.u32(0..100) {
            self.client.set("/app", "wiped").expect("written");
        }
        self.must_be_refused(&self.admin.clone());
        self.roll_back();
    }

    /// Restores the server in place: to a random moment if that is available, otherwise to the latest.
    fn roll_back(&mut self) {
        self.server.kill();
        let (location, config) = (self.location(), self.server.config_file());
        let restore = ["restore", text(&location), "--config", text(&config), "--force"];
        let (tree, [name, value]) = self.some_moment();
        let is_restored = self.run(&[&restore[..], &[&name, &value]].concat()).status.success();
        assert!(is_restored || self.run(&restore).status.success());
        let expected = if is_restored { vec![tree] } else { self.latest.clone() };
        let zxid;
        (self.tree, zxid) = restored(&self.server.data_dir(), &expected);
        self.latest.push(self.tree.clone());
        // A wiped server has forgotten the epochs that no backup has, so their zxids get a new meaning.
        self.moments.retain(|moment| moment.zxid < zxid);
        self.start();
    }

    fn some_moment(&mut self) -> (Tree, [String; 2]) {
        // Mostly recent ones, which retention has not removed.
        let back = self.random.usize(..self.moments.len()).min(self.random.usize(..12));
        let moment = &self.moments[self.moments.len() - 1 - back];
        (moment.tree.clone(), moment.options[self.random.usize(..moment.options.len())].clone())
    }

    /// Returns whether the restore was carried out.
    fn restores(&mut self, point: &[&str], expected: &[Tree]) -> bool {
        let (location, target) = (self.location(), self.directory.path().join(self.steps.len().to_string()));
        let output = self.run(&[&["restore", text(&location), "--data-dir", text(&target)], point].concat());
        if output.status.success() {
            restored(&target, expected);
        } else {
            let said = String::from_utf8_lossy(&output.stderr);
            let reasons = ["The backups can restore", "has no deletion", "may be the newest"];
            assert!(reasons.iter().any(|reason| said.contains(reason)), "{said}");
        }
        output.status.success()
    }

    fn step(&mut self) {
        // These clients send no pings, and many steps do not use them.
        for client in [&mut self.client, &mut self.other.2] {
            client.get("/").expect("the session lives");
        }
        match self.random.u32(0..24) {
            0..=4 => self.write(),
            5..=6 => self.back_up(),
            7 => self.back_up_and_restore(),
            8..=9 => self.kill_backup(),
            10 => self.must_be_refused(&self.other.1.clone()),
            11..=12 => {
                self.write();
                self.purge();
            }
            13 => {
                self.steps.push("kill".to_owned());
                self.server.kill();
                self.start();
            }
            14 => self.wipe(),
            15 => self.roll_back(),
            16..=17 => self.delete_subtree(),
            18 => assert!(self.restores(&[], &self.latest.clone())),
            _ => {
                let (tree, [name, value]) = self.some_moment();
                self.restores(&[&name, &value], &[tree]);
            }
        }
    }
}

impl Drop for World {
    #[expect(clippy::print_stderr, reason = "the test harness shows it with the failure")]
    fn drop(&mut self) {
        if thread::panicking() {
            let list = zkd(&["backup", "list", text(&self.location())]).stdout;
            eprintln!("BACKUP_SEED={}\n{}\n{}", self.seed, self.steps.join("\n"), String::from_utf8_lossy(&list));
        }
    }
}

/// Which of the expected trees a data directory has, and its last zxid.
fn restored(data_dir: &Path, expected: &[Tree]) -> (Tree, Zxid) {
    let directories = Directories { data_dir: data_dir.into(), data_log_dir: data_dir.into(), autocreate: false };
    let mut loader = DatabaseLoader::new(TreeOptions::default(), 0);
    let read = load_database_until(&ReadOnlyDisk::open(&directories).expect("there"), None, &mut loader);
    let zxid = read.expect("sound").expect("a snapshot").last_zxid;
    let (database, _) = loader.finish(Arc::new(AuthConfig::default()));
    let tree = database.tree();
    let has =
        |(path, data): (&String, &String)| tree.find(path).is_some_and(|znode| znode.data() == Some(data.as_bytes()));
    let found =
        expected.iter().find(|expected| tree.reported_len() == expected.len() + BUILT_IN && expected.iter().all(has));
    (found.unwrap_or_else(|| panic!("the restore gave another tree than {expected:?}")).clone(), zxid)
}

#[test]
#[ignore = "slow"]
fn each_restore_gives_the_tree_of_its_moment_or_refuses() {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let seeds = number("BACKUP_SEED").map_or_else(|| 0..number("BACKUP_SEEDS").unwrap_or(2), |seed| seed..seed + 1);
    for seed in seeds {
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        let location = world.location();
        assert!(world.run(&["backup", "verify", text(&location)]).status.success());
    }
}
