//! An ensemble from `zkd init` lives through a random history under load, with only the manual's commands. There is never a second
//! ensemble, no retired password is accepted, and no write is lost. `ZKD_TEST_SEED` chooses another history.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::process::{Child, Command};
use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::Value;
use zkd_core::wire::ids::Zxid;
use zkd_core::wire::proto::ErrorCode;

use crate::support::site::{Site, StopFlag, said};
use crate::support::{Client, Server, eventually};

const PLAIN_CLIENTS: &str = "--plain-clients";

#[derive(Clone, Copy, Debug)]
enum Step {
    Add,
    Replace,
    Reinstall,
    ChangePassword,
    Renew,
    LoseMajority,
}

#[derive(Default)]
struct Load {
    acknowledged: BTreeSet<String>,
    retired: Vec<String>,
}

fn is_superuser(client: &mut Client, login: &str) -> bool {
    client.auth("digest", login).is_ok() && client.get("/secret").is_ok()
}

/// Visits all ports in turn, so that it meets each server as soon as that serves.
fn write(servers: &[SocketAddrV4], load: &Mutex<Load>, is_over: &AtomicBool) {
    for (number, server) in servers.iter().cycle().enumerate().take_while(|_| !is_over.load(Relaxed)) {
        // A steady load that leaves the processors to the other tests.
        thread::sleep(Duration::from_millis(10));
        let mut load = load.lock().expect("no failure");
        let Ok(mut client) = Client::connect(*server) else { continue };
        match client.create(&format!("/load/{number}"), "") {
            Ok(_) => drop(load.acknowledged.insert(number.to_string())),
            Err(error) => assert_ne!(error, ErrorCode::NO_NODE, "{server} is of a second ensemble"),
        }
        assert!(!load.retired.iter().any(|login| is_superuser(&mut client, login)), "{server} takes an old password");
        let _may_be_lost = client.close();
    }
}

impl Site {
    fn login(&self) -> String {
        let line = fs::read_to_string(self.path("zkd-ensemble/clients/admin/super.auth")).expect("a login");
        line.trim().replace("digest:", "")
    }

    fn status(&self) -> Value {
        serde_json::from_slice(&self.run_as("admin", "status --json").stdout).expect("JSON")
    }

    fn copy(&self, from: &str, to: &str) {
        assert!(Command::new("cp").arg("-aT").args([self.path(from), self.path(to)]).status().expect("cp").success());
    }

    fn lose_host(&mut self, id: u8) {
        self.stop(id, Signal::KILL);
        for directory in ["installed", "data"] {
            fs::remove_dir_all(self.path(&format!("{directory}/{id}"))).expect("removed");
        }
    }

    /// Starts a new server, and returns its entry.
    fn prepare_member(&mut self) -> String {
        let id = self.servers.keys().max().expect("a server") + 1;
        let steps = self.install(&format!("cert server {}", self.host(id).name()));
        let entry = steps.lines().find_map(|line| line.trim().strip_prefix("zkd member add ")).expect("a step");
        self.launch(id);
        entry.to_owned()
    }

    fn take(&mut self, step: Step, random: &mut fastrand::Rng, load: &Mutex<Load>) {
        let mut ids: Vec<_> = self.servers.keys().copied().collect();
        random.shuffle(&mut ids);
        let (chosen, others) = (ids[0], &ids[1..]);
        match step {
            Step::Add => {
                let entry = self.prepare_member();
                self.succeed(&format!("member add {entry}"));
            }
            Step::Replace => {
                let entry = self.prepare_member();
                self.succeed(&format!("member replace {chosen} {entry}"));
                self.stop(chosen, Signal::TERM);
            }
            Step::Reinstall => {
                for &id in &ids[..(ids.len() - 1) / 2] {
                    self.lose_host(id);
                    self.install(&format!("cert reinstall {id}"));
                    self.launch(id);
                }
            }
            Step::ChangePassword => {
                let old = self.login();
                self.succeed("config password");
                load.lock().expect("no failure").retired.push(old);
            }
            Step::Renew => {
                self.install("cert renew");
                self.succeed("cert check --wait 120");
            }
            Step::LoseMajority => {
                // The survivor lacks the last writes, which only the backup has.
                self.stop(chosen, Signal::KILL);
                wait_for_write(load);
                let _paused = load.lock().expect("no failure");
                self.wait_until_synced();
                self.succeed("backup copy");
                others.iter().for_each(|id| self.lose_host(*id));
                let text = self.succeed(&format!("recover --config installed/{chosen}/zoo.cfg --backup copy --yes"));
                assert!(ids.iter().all(|id| text.contains(&format!("server.{id}="))), "{text}");
                for id in others {
                    self.install(&format!("cert reinstall {id}"));
                    self.copy(&format!("data/{chosen}/version-2"), &format!("data/{id}/version-2"));
                    // Configuration management may still have the files of the first day.
                    if *id <= 3 && random.bool() {
                        self.copy(&format!("first-day/{id}/zoo.cfg"), &format!("installed/{id}/zoo.cfg"));
                    }
                }
                ids.iter().rev().for_each(|id| self.launch(*id));
            }
        }
    }

    fn wait_until_synced(&self) -> Vec<Client> {
        let synced =
            |id| Client::connect(self.client_address(id)).and_then(|mut client| client.sync().map(|()| client));
        self.servers.keys().map(|id| eventually("a member serves", || synced(*id).ok())).collect()
    }
}

fn wait_for_write(load: &Mutex<Load>) {
    let count = || load.lock().expect("no failure").acknowledged.len();
    let before = count();
    eventually("a write succeeds", || (count() > before).then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_random_history_keeps_one_ensemble_with_its_data_and_its_last_password() {
    use Step::{Add, ChangePassword, LoseMajority, Reinstall, Renew, Replace};
    let seed = std::env::var("ZKD_TEST_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let mut random = fastrand::Rng::with_seed(seed);
    let mut steps = [Add, Add, Replace, Reinstall, ChangePassword, ChangePassword, Renew, LoseMajority];
    random.shuffle(&mut steps);

    let mut site = Site::start(PLAIN_CLIENTS);
    site.copy("zkd-ensemble", "first-day");
    site.succeed("cli create /secret text x509:CN=nobody:r");
    site.succeed("cli create /load");
    let id = site.status()["ensemble_id"].as_str().expect("an identity").to_owned();
    let (servers, load, is_over) =
        ([1, 2, 3, 4, 5, 6].map(|id| site.client_address(id)), Mutex::default(), false.into());
    thread::scope(|scope| {
        let _stop = StopFlag(&is_over);
        scope.spawn(|| write(&servers, &load, &is_over));
        for step in steps {
            let place = format!("after {step:?} of {steps:?}");
            site.take(step, &mut random, &load);
            site.wait_until_healthy();
            wait_for_write(&load);
            let acknowledged = load.lock().expect("no failure").acknowledged.clone();
            for mut client in site.wait_until_synced() {
                let stored = client.children("/load").expect("listed").into_iter().collect();
                assert!(acknowledged.is_subset(&stored) && is_superuser(&mut client, &site.login()), "{place}");
            }
            let status = site.status();
            let members = status["members"].as_array().expect("members");
            assert!(members.iter().map(|member| &member["id"]).eq(site.servers.keys()), "{place}: {status}");
            assert!(members.iter().all(|member| member["ensemble_id"] == id), "{place}: {status}");
            assert!(!status["verdict"].to_string().contains("differ"), "{place}: {status}");
        }
    });
    assert!(site.succeed("backup list copy --json").contains(&id));
}

#[test]
fn an_empty_majority_waits_instead_of_founding_a_second_ensemble() {
    let mut site = Site::start(PLAIN_CLIENTS);
    site.stop(3, Signal::TERM);
    // One host has lost only its data. On the other, the package has started a standalone server.
    site.stop(1, Signal::TERM);
    fs::remove_dir_all(site.path("data/1/version-2")).expect("removed");
    site.lose_host(2);
    site.install("cert reinstall 2");
    let mut standalone = Server::standalone("");
    standalone.stop();
    site.copy(standalone.data_dir().join("version-2").to_str().expect("UTF-8"), "data/2/version-2");
    [1, 2].into_iter().for_each(|id| site.launch(id));
    let waiting = || site.status()["members"].to_string().matches("waits to join the existing ensemble").count();
    eventually("both say that they wait", || (waiting() == 2).then_some(()));

    // The operator means to begin again.
    for id in [1, 2] {
        site.stop(id, Signal::KILL);
        fs::write(site.path(&format!("data/{id}/initialize")), "").expect("written");
        site.launch(id);
    }
    site.wait_until_synced();
}

#[test]
fn a_directory_of_the_last_release_gets_the_running_settings_and_keeps_its_edits() {
    let mut site =
        Site::start(&format!("--setting sharedSettings=false --setting bootstrapOnce=false {PLAIN_CLIENTS}"));
    let edit = |site: &Site, file: &str, change: &dyn Fn(String) -> String| {
        fs::write(site.path(file), change(fs::read_to_string(site.path(file)).expect(file))).expect(file);
    };
    edit(&site, "zkd-ensemble/ca/ensemble.toml", &|text| text.replace("joins = false\n", ""));
    edit(&site, "zkd-ensemble/1/zoo.cfg", &|text| (text + "snapCount=7\nsuperUser = a\\\n  b\n").replace('\n', "\r\n"));
    (1..=3).for_each(|id| edit(&site, &format!("installed/{id}/zoo.cfg"), &|text| text + "\nenforceQuota=true\n"));
    site.succeed("reload");
    assert!(said(&site.run_as("admin", "config set maxCnxns=9")).contains("does not have sharedSettings=true"));

    let entry = site.prepare_member();
    assert!(!site.succeed(&format!("member replace 3 {entry}")).contains("differs"));
    let text = fs::read_to_string(site.path("zkd-ensemble/1/zoo.cfg")).expect("read");
    let lines =
        ["snapCount=7", "enforceQuota=true", "db.autocreate=false", "server.4=", "server.3=", "superUser ", "  b"];
    assert_eq!(lines.map(|line| text.matches(&format!("\n{line}")).count()), [1, 1, 1, 1, 0, 0, 0], "{text}");
    site.stop(3, Signal::TERM);
    site.succeed("cert check");
    let warning = site.succeed("member remove 4");
    assert!(warning.contains("no failure is tolerated"), "{warning}");
}

struct Background(Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
#[ignore = "slow"]
fn commands_that_run_for_long_outlive_all_first_members() {
    let mut site = Site::start(PLAIN_CLIENTS);
    let _running = ["backup copy --continuous", "status --watch", "trace /probe --duration 1h"].map(|line| {
        let name = line.split(' ').next().expect("a command");
        let output = fs::File::create(site.path(name)).expect("created");
        let mut command = site.command_as("admin", &format!("{line} --server {}", site.client_endpoint(1)));
        Background(command.stdout(output.try_clone().expect("a handle")).stderr(output).spawn().expect("zkd starts"))
    });
    let follow = |site: &Site, id: u8| {
        let (address, path) = (site.client_address(id), format!("/probe/{id}"));
        let shows = |name, text: &str| fs::read_to_string(site.path(name)).expect("read").contains(text).then_some(());
        let mut client = Client::connect(address).expect("a session");
        let zxid = client.set("/", "").expect("written").mzxid;
        eventually("trace", || client.get(&path).err().and_then(|_| shows("trace", &path)));
        eventually("status", || shows("status", &format!(":{}", address.port())));
        eventually("backup", || {
            let list: Value = serde_json::from_slice(&site.run_as("admin", "backup list copy --json").stdout).ok()?;
            let last: Zxid = list[0]["last_zxid"].as_str()?.parse().ok()?;
            (last.0 >= zxid).then_some(())
        });
    };
    follow(&site, 1);
    for old in 1..=3 {
        let entry = site.prepare_member();
        site.succeed(&format!("member replace {old} {entry}"));
        site.stop(old, Signal::TERM);
        site.wait_until_healthy();
        follow(&site, old + 3);
    }
}
