//! A property of the protections: after any changes, damage, restarts, restores, recoveries, late members and wrong clocks, all
//! members apply what the operator has last set, unless a command or `zkd status` has said otherwise.
//!
//! The model is an ensemble of three whose database has only the shared settings. Every decision is made by the server's own code.

use fastrand::Rng;
use zkd_core::config::{Config, SettingsTrust, SharedSettings};
use zkd_core::database::auth::{
    FoundSettings, Kinship, ProtectionChoice, ProtectionVersion, SavedSettings, SettingsInForce,
};
use zkd_core::database::tree::{SettingsZnode, Tree, TreeOptions};
use zkd_core::wire::ids::{Epoch, RESTORE_EPOCH_STEP, SessionId, Zxid};
use zkd_core::wire::proto::{AclBytes, OpCode};
use zkd_core::wire::txn::{CreateKind, CreateTxn, SetDataTxn, Txn, TxnHeader};

const SEEDS: u64 = 60;
const INCIDENTS_PER_SEED: usize = 5;
const HOSTS: [usize; 3] = [0, 1, 2];
const PASSWORD: &str = SharedSettings::SUPER_DIGEST;

/// The znodes of the settings.
#[derive(Clone)]
struct Stored {
    text: String,
    history: String,
    created: TxnHeader,
    written: TxnHeader,
}

fn tree_of(stored: Option<&Stored>) -> Tree {
    let mut tree = Tree::new(TreeOptions::default());
    let Some(stored) = stored else { return tree };
    let seal = AclBytes::encode_list(&[SettingsZnode::ACL]);
    for (path, text) in [(SettingsZnode::PARENT, &stored.history), (SettingsZnode::PATH, &stored.text)] {
        let acl = AclBytes::from_valid_bytes(&seal);
        let create = CreateTxn { path: path.into(), data: None, acl, kind: CreateKind::Persistent, parent_cversion: 1 };
        tree.apply(&TxnHeader { op: OpCode::CREATE, ..stored.created }, &Txn::Create(create), &mut (), &mut Vec::new());
        let set = SetDataTxn { path: path.into(), data: Some(text.as_bytes()), version: 1 };
        tree.apply(&stored.written, &Txn::SetData(set), &mut (), &mut Vec::new());
    }
    tree
}

fn found_in(stored: Option<&Stored>) -> FoundSettings {
    FoundSettings::new(None, Some(&tree_of(stored))).unwrap_or_default()
}

#[derive(Clone, Default)]
struct Host {
    database: Option<Stored>,
    epoch: Epoch,
    file: Option<String>,
    /// `None` while it is stopped.
    server: Option<SettingsInForce>,
}

impl Host {
    fn copy(&self) -> Option<SavedSettings> {
        self.file.as_ref().map(|file| SavedSettings::parse(file.as_bytes()).expect("an intact file"))
    }

    fn follow(&mut self, config: &Config) {
        let Some(server) = &mut self.server else { return };
        if let Some(next) = server.follow(config, &tree_of(self.database.as_ref())) {
            self.file = next.saved.as_ref().map(SavedSettings::text);
            *server = next;
        }
    }
}

#[derive(Clone)]
struct Site {
    random: Rng,
    config: Config,
    hosts: [Host; 3],
    /// The leader's database, and its last txn.
    database: Option<Stored>,
    zxid: Zxid,
    /// Each state of the database to which it can be restored.
    points: Vec<Option<Stored>>,
    /// What the operator has last set.
    intent: SharedSettings,
    /// Whether a command has said that protections may be missing.
    was_warned: bool,
}

impl Site {
    fn new(seed: u64) -> Self {
        let lines = "dataDir=/d\nsharedSettings=true\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n";
        let mut site = Self {
            random: Rng::with_seed(seed),
            config: Config::parse("zoo.cfg", lines, &[]).unwrap(),
            hosts: Default::default(),
            database: None,
            zxid: Zxid::new(1, 0),
            points: vec![None],
            intent: SharedSettings::default(),
            was_warned: false,
        };
        HOSTS.into_iter().for_each(|host| site.start(host));
        site.set_password();
        site
    }

    fn running(&self) -> Vec<usize> {
        HOSTS.into_iter().filter(|host| self.hosts[*host].server.is_some()).collect()
    }

    fn server(&self, host: usize) -> &SettingsInForce {
        self.hosts[host].server.as_ref().expect("it runs")
    }

    fn any_running(&mut self) -> usize {
        let running = self.running();
        self.random.choice(running).expect("a server")
    }

    fn start(&mut self, host: usize) {
        self.hosts[host].server = Some(SettingsInForce::new(self.hosts[host].copy()));
        self.hosts[host].follow(&self.config);
        self.replicate();
    }

    fn replicate(&mut self) {
        for host in self.running() {
            self.hosts[host].database = self.database.clone();
            self.hosts[host].epoch = self.zxid.epoch();
            self.hosts[host].follow(&self.config);
        }
    }

    /// The next txn. No clock is ever right.
    fn next_header(&mut self) -> TxnHeader {
        self.zxid = Zxid(self.zxid.0 + 1);
        let time_ms = self.random.i64(1..1 << 41);
        TxnHeader { session: SessionId(7), cxid: 1, zxid: self.zxid, time_ms, op: OpCode::SET_DATA }
    }

    /// Writes through `host`, as `zkd config` does.
    fn write(&mut self, host: usize, names_protection: bool, edit: impl FnOnce(&SharedSettings) -> SharedSettings) {
        let version = ProtectionVersion::new(self.zxid, self.random.u64(..));
        let written = self.next_header();
        let server = self.server(host);
        let (old, mut history) = server.before_write();
        if names_protection {
            history.push(version);
        }
        let created = match &self.database {
            Some(stored) if server.trust == SettingsTrust::Intact => stored.created,
            _ => written,
        };
        self.database = Some(Stored { text: edit(&old).text(), history: history.to_string(), created, written });
        self.points.push(self.database.clone());
        self.replicate();
    }

    fn store_kept(&mut self) {
        let mut hosts = self.running();
        self.random.shuffle(&mut hosts);
        for host in hosts {
            if self.server(host).must_be_stored() {
                self.write(host, false, Clone::clone);
            }
        }
        assert!(self.running().into_iter().all(|host| !self.server(host).must_be_stored()), "the members take turns");
    }

    fn set(&mut self, host: usize, key: &str, value: Option<String>) {
        let line = value.map(|value| format!("{key}={value}")).unwrap_or_default();
        let edit =
            |all: &SharedSettings| all.filter(|other, _| other != key).overlaid(SharedSettings::parse(line.as_bytes()));
        self.intent = edit(&self.intent).only_protections();
        self.write(host, key != "maxCnxns", edit);
    }

    fn set_password(&mut self) {
        let host = self.any_running();
        self.was_warned |= self.server(host).trust >= SettingsTrust::Salvaged;
        let hash = format!("super:{:026}A=", self.random.u32(..));
        self.set(host, PASSWORD, Some(hash));
    }

    fn change_something(&mut self) {
        let (name, number) = (self.random.u8(..2), self.random.u8(1..4));
        let (key, value) = match self.random.u8(..5) {
            0 => return self.set_password(),
            1 => (format!("revokedClient.c{name}"), format!("2026-0{number}-01T00:00:00Z for x509:CN=c{name}")),
            2 => (format!("superUser.{name}"), format!("user{number}")),
            3 => (format!("appRule.a{name}"), format!("path=/a{name}/{number} enforce for sasl:a{name}")),
            _ => ("maxCnxns".to_owned(), number.to_string()),
        };
        let value = self.random.bool().then_some(value);
        let host = self.any_running();
        self.set(host, &key, value);
    }

    /// The superuser overwrites the znode under an Apache leader, and the operator repairs it.
    fn damage_and_repair(&mut self) {
        let written = self.next_header();
        let Some(stored) = &mut self.database else { return };
        *stored = Stored { text: "overwritten".to_owned(), written, ..stored.clone() };
        self.replicate();
        assert!(self.running().into_iter().all(|host| self.warns(host)));
        self.set_password();
    }

    fn warns(&self, host: usize) -> bool {
        !self.server(host).health(&self.config).warnings().is_empty()
    }

    /// Stops all servers, and gives each the database `restored`, from a source whose latest state is `newest`.
    fn replace_database(&mut self, restored: Option<&Stored>, newest: Option<&Stored>, is_recovery: bool) {
        let source_epoch = newest.map_or(0, |stored| stored.written.zxid.epoch());
        self.zxid = Zxid::new(self.zxid.epoch().max(source_epoch) + 2 * RESTORE_EPOCH_STEP, 0);
        self.database = restored.cloned();
        self.points = vec![self.database.clone()];
        for host in &mut self.hosts {
            let target = FoundSettings::new(host.copy(), Some(&tree_of(host.database.as_ref())));
            let choice = ProtectionChoice {
                restored: &found_in(restored),
                source: &found_in(newest),
                target: target.as_ref(),
                kinship: if is_recovery {
                    Kinship::SameEnsemble
                } else {
                    Kinship::Unknown { target_epoch: host.epoch }
                },
            };
            let file = choice.file().as_ref().map(SavedSettings::text);
            *host = Host { database: restored.cloned(), epoch: self.zxid.epoch(), file, server: None };
        }
    }

    /// Another ensemble: an unrelated one, or a clone of this one with changes of its own.
    fn other_ensemble(&mut self) -> Self {
        let mut other = Self::new(self.random.u64(..));
        if self.random.bool() {
            other.hosts = Default::default();
            other.replace_database(self.database.as_ref(), self.database.as_ref(), false);
            other.zxid = Zxid::new(self.zxid.epoch() + 2 * RESTORE_EPOCH_STEP, 0);
            HOSTS.into_iter().for_each(|host| other.start(host));
        }
        (0..3).for_each(|_| other.change_something());
        other
    }

    /// One host may miss changes, and then something happens that stops or empties hosts.
    fn cause_incident(&mut self) {
        let mut hosts = HOSTS;
        self.random.shuffle(&mut hosts);
        let [current, second, third] = hosts;
        if self.random.bool() {
            self.hosts[third].server = None;
        }
        let mut backed_up = self.points.len();
        for _ in 0..self.random.u8(..4) {
            self.change_something();
            if self.random.bool() {
                backed_up = self.points.len();
            }
        }
        let backup = self.points[..backed_up].to_vec();
        let other = self.other_ensemble();
        for host in [second, third] {
            if self.random.u8(..3) == 0 {
                self.hosts[host] = Host::default();
            }
        }
        let newest = backup.last().expect("a point").as_ref();
        let point = self.random.choice(&backup).expect("a point").as_ref();
        match self.random.u8(..5) {
            0 => self.replace_database(point, newest, false),
            1 => self.replace_database(newest, newest, true),
            2 => {
                let point = self.random.choice(&other.points).expect("a point").as_ref();
                self.replace_database(point, other.database.as_ref(), false);
            }
            3 => {
                // All disks are lost just after a backup.
                self.hosts = Default::default();
                self.replace_database(point, self.database.clone().as_ref(), false);
            }
            _ => self.hosts[current].server = None,
        }
    }

    /// Starts the stopped hosts in any order. Returns whether the operator has acted meanwhile.
    fn start_all(&mut self) -> bool {
        let mut stopped: Vec<_> = HOSTS.into_iter().filter(|host| self.hosts[*host].server.is_none()).collect();
        self.random.shuffle(&mut stopped);
        let mut has_acted = false;
        for host in stopped {
            self.start(host);
            if self.random.bool() {
                self.store_kept();
            }
            let restarted = self.any_running();
            match self.random.u8(..8) {
                0 => self.change_something(),
                1 => self.damage_and_repair(),
                _ => {
                    self.start(restarted);
                    continue;
                }
            }
            has_acted = true;
        }
        self.store_kept();
        has_acted
    }

    /// Does what `zkd status` advises, and accepts the result that the command prints.
    fn settle_conflicts(&mut self) {
        for host in HOSTS {
            let Some(kept) = self.server(host).conflicting().cloned() else { continue };
            self.write(host, true, |stored| stored.adopting(&kept, &[]).unwrap());
            self.hosts[host].server.as_mut().expect("it runs").discard_conflicting();
            self.hosts[host].follow(&self.config);
        }
        self.intent = self.server(0).values.only_protections();
    }
}

#[test]
fn members_apply_what_the_operator_has_last_set_or_say_that_they_do_not() {
    let mut conflicts = 0;
    let seeds = std::env::var("PROTECTION_SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    for seed in 0..seeds {
        let mut site = Site::new(seed);
        for incident in 0..INCIDENTS_PER_SEED {
            let place = format!("seed {seed}, incident {incident}");
            site.cause_incident();
            let has_acted = site.start_all();
            let has_conflict = HOSTS.into_iter().any(|host| site.warns(host));
            assert!(has_acted || !has_conflict, "{place}: the order of starts alone has caused a warning");
            conflicts += u32::from(has_conflict);
            if std::mem::take(&mut site.was_warned) || has_conflict {
                site.settle_conflicts();
            }
            for host in HOSTS {
                assert!(!site.warns(host), "{place}: the warning does not end");
                assert_eq!(site.server(host).values.only_protections().text(), site.intent.text(), "{place}");
            }
        }
    }
    assert!(conflicts > 0, "no seed has had a conflict");
}

#[test]
fn without_a_history_only_the_same_znode_counts_as_the_same_ensemble() {
    let header = |counter, time_ms| TxnHeader {
        session: SessionId(7),
        cxid: 1,
        zxid: Zxid::new(1, counter),
        time_ms,
        op: OpCode::SET_DATA,
    };
    let of_0_4_0 = |created_ms, counter| {
        let (text, history) = (format!("superUser=user{counter}\n"), "* 0\n".to_owned());
        found_in(Some(&Stored { text, history, created: header(1, created_ms), written: header(counter, 5) }))
    };
    let target = of_0_4_0(100, 5);
    for (source, stays) in [(of_0_4_0(100, 3), true), (of_0_4_0(100, 7), false), (of_0_4_0(200, 7), true)] {
        let kinship = Kinship::Unknown { target_epoch: 1 };
        let choice = ProtectionChoice { restored: &source, source: &source, target: Some(&target), kinship };
        assert_eq!(choice.staying().is_some(), stays, "{source:?}");
    }
}
