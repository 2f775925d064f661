//! The directory that `zkd init` writes: which files it has, and which CA signs what.
//!
//! The servers' CA signs the members and the superuser. The clients' CA signs applications, and only the client port trusts it. So
//! an application's certificate is worthless on the quorum port and on the admin port, whatever its names are.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use jiff::Timestamp;
use zeroize::Zeroizing;
use zkd_core::config::{Config, NoteLevel};
use zkd_io::disk::read_text;

use super::authority::{Authority, CertificateHolder, IssuedCertificate};
use super::install_script::{INSTALL_SCRIPT, install_script};
use super::inventory::{CA_DIRECTORY, ClientRecord, Inventory, ServerRecord};
use super::member_settings::{CompletedFile, MemberSettings};
use super::names::{self, join, machine};
use super::running::RunningEnsemble;
use super::staging::StagedFiles;
use super::steps::{print_note, show_expiry};
use super::templates::{
    CA_PEM, CLIENT_CAS_PEM, CLIENT_CFG, CLIENT_PEM, SERVER_PEM, client_cfg, with_current_servers,
    with_running_ensemble, zoo_cfg,
};
use crate::common::connect_args::ConnectArgs;
use crate::common::remote::Remote;
use crate::common::values;

pub(crate) const DEFAULT_DIRECTORY: &str = "zkd-ensemble";
const INVENTORY_FILE: &str = "ensemble.toml";
/// The names of the CAs' files in [`CA_DIRECTORY`], without `.pem` and `.key`.
pub(crate) const SERVER_CA: &str = "server-ca";
pub(crate) const CLIENT_CA: &str = "client-ca";
pub(crate) const DAY_S: i64 = 86_400;
const LIFETIME_DAYS_MAX: i64 = 36_500;
const CA_LIFETIME_S: i64 = 3650 * DAY_S;

/// Parses the lifetime of a certificate, into seconds.
pub(crate) fn lifetime(text: &str) -> anyhow::Result<i64> {
    let seconds = values::retention(text)?.as_secs();
    let seconds = i64::try_from(seconds).ok().filter(|seconds| (1..=LIFETIME_DAYS_MAX * DAY_S).contains(seconds));
    seconds.with_context(|| format!("a certificate can be valid for 1s to {LIFETIME_DAYS_MAX}d"))
}

/// The lifetime of a CA if the user has chosen none.
pub(crate) fn default_ca_lifetime(valid_for: i64) -> i64 {
    CA_LIFETIME_S.max(valid_for)
}

/// Reads the record of the ensemble in `root`.
pub(crate) fn read_inventory(root: &str) -> anyhow::Result<Inventory> {
    let file = Path::new(root).join(CA_DIRECTORY).join(INVENTORY_FILE);
    ensure!(
        !matches!(file.try_exists(), Ok(false)),
        "{} does not exist; name the directory that `zkd init` has written with --dir",
        file.display()
    );
    Inventory::parse(&read_text(&file)?).with_context(|| format!("read {}", file.display()))
}

/// Connects as the options say, or else as a superuser of this directory.
pub(crate) fn connect_as_operator(directory: &Path, connect: &ConnectArgs) -> anyhow::Result<Remote> {
    let root = names::local_directory(directory)?;
    connect
        .or_client_file(read_inventory(&root).ok().and_then(|inventory| inventory.operator_file(&root, CLIENT_CFG)))
        .open()
}

/// The path of a CA's certificate (`pem`) or key (`key`).
pub(crate) fn ca_file(root: &str, ca: &str, extension: &str) -> String {
    join(root, &format!("{CA_DIRECTORY}/{ca}.{extension}"))
}

fn read_authority(root: &str, ca: &str) -> anyhow::Result<Authority> {
    Authority::read(ca_file(root, ca, "pem").as_ref(), ca_file(root, ca, "key").as_ref())
}

/// An ensemble's directory with changes that are not written yet.
pub(crate) struct EnsembleDirectory {
    pub(crate) root: String,
    pub(crate) inventory: Inventory,
    /// The lifetime of the certificates that are issued now, in seconds.
    pub(crate) valid_for: i64,
    /// What the user should know about the result.
    pub(crate) notes: Vec<String>,
    pub(crate) files: StagedFiles,
    server_ca: Authority,
    client_ca: Authority,
    now: i64,
}

impl EnsembleDirectory {
    /// Begins a new directory with new CAs.
    pub(crate) fn create(
        root: String,
        files: StagedFiles,
        inventory: Inventory,
        ca_valid_for: i64,
    ) -> anyhow::Result<Self> {
        let now = Timestamp::now().as_second();
        let server_ca = Authority::new("server", now, now + ca_valid_for)?;
        let client_ca = Authority::new("client", now, now + ca_valid_for)?;
        let valid_for = inventory.valid_for;
        let mut new = Self { root, inventory, valid_for, notes: Vec::new(), files, server_ca, client_ca, now };
        for (name, ca) in [(SERVER_CA, &new.server_ca), (CLIENT_CA, &new.client_ca)] {
            new.files.secret(CA_DIRECTORY, &format!("{name}.key"), ca.key_pem());
            new.files.public(CA_DIRECTORY, &format!("{name}.pem"), &ca.pem);
        }
        Ok(new)
    }

    pub(crate) fn open(path: &Path, valid_for: Option<i64>) -> anyhow::Result<Self> {
        let root = names::local_directory(path)?;
        // This explains a wrong directory better than the lock would. Only what is read under the lock is current.
        read_inventory(&root)?;
        let files = StagedFiles::lock(root.as_ref())?;
        let inventory = read_inventory(&root)?;
        let (server_ca, client_ca) = (read_authority(&root, SERVER_CA)?, read_authority(&root, CLIENT_CA)?);
        let (valid_for, now) = (valid_for.unwrap_or(inventory.valid_for), Timestamp::now().as_second());
        Ok(Self { root, inventory, valid_for, notes: Vec::new(), files, server_ca, client_ca, now })
    }

    /// A revocation tells certificates apart only by the second in which they were issued.
    pub(crate) fn await_next_second(&mut self) {
        let now = Timestamp::now();
        std::thread::sleep(Duration::from_millis(1001 - u64::from(now.subsec_millisecond().unsigned_abs())));
        self.now = Timestamp::now().as_second();
    }

    /// Whether a certificate has not expired yet.
    pub(crate) const fn is_valid(&self, certificate: &IssuedCertificate) -> bool {
        certificate.expires > self.now
    }

    /// When the first of the CAs expires, in seconds since 1970.
    pub(crate) fn ca_expiry(&self) -> i64 {
        self.server_ca.certificate.expires.min(self.client_ca.certificate.expires)
    }

    /// Makes both CAs valid for this many seconds from now.
    pub(crate) fn extend_authorities(&mut self, valid_for: i64) -> anyhow::Result<()> {
        for (name, ca) in [(SERVER_CA, &mut self.server_ca), (CLIENT_CA, &mut self.client_ca)] {
            ca.extend(self.now, self.now + valid_for)?;
            self.files.public(CA_DIRECTORY, &format!("{name}.pem"), &ca.pem);
        }
        Ok(())
    }

    /// Brings the configurations of all servers and clients up to date. Adds a note if the ensemble cannot be asked.
    pub(crate) fn follow_ensemble(&mut self) {
        match RunningEnsemble::ask(&self.root, &self.inventory) {
            Ok(running) => self.adopt(running),
            Err(error) => self.notes.push(format!(
                "cannot ask the ensemble ({error:#}), so the files have the members and settings that were last known"
            )),
        }
    }

    /// The operator says that the ensemble exists, so no file may found another, even if it was never reached from here.
    pub(crate) fn mark_founded(&mut self) {
        if self.inventory.running.is_none() {
            let members = self.inventory.servers.iter().filter(|server| !server.joins);
            let entries = members.map(|server| server.entry(server.observer)).collect();
            self.adopt(RunningEnsemble { entries, settings: None, others: MemberSettings::default() });
        }
    }

    fn adopt(&mut self, running: RunningEnsemble) {
        for server in &mut self.inventory.servers {
            server.joins &= !running.has_server(server);
            let directory = join(&self.root, &server.directory);
            if directory != server.install_dir
                && let Ok(old) = read_text(join(&directory, "zoo.cfg").as_ref())
                && let Some(new) = with_running_ensemble(&old, &running, server).filter(|new| *new != old)
            {
                self.files.secret(&server.directory, "zoo.cfg", Zeroizing::new(new));
            }
        }
        self.inventory.running = Some(running);
        self.update_clients();
    }

    /// Writes the directories of servers that have just been added to the inventory.
    pub(crate) fn write_servers(&mut self, ids: &[i64]) -> anyhow::Result<()> {
        for server in self.inventory.servers_with(ids) {
            if !self.inventory.is_member(server) {
                self.files.new_directory(&server.directory)?;
            } else if join(&self.root, &server.directory) != server.install_dir {
                // A forgotten record may have left this directory behind, with the zoo.cfg of another server.
                self.files.secret(&server.directory, "zoo.cfg", Zeroizing::new(zoo_cfg(&self.inventory, server)));
            }
        }
        self.complete_servers(ids)
    }

    /// Writes everything that these servers need on an empty host. An existing zoo.cfg stays, and gets the
    /// members' settings that it lacks.
    pub(crate) fn complete_servers(&mut self, ids: &[i64]) -> anyhow::Result<()> {
        for server in self.inventory.servers_with(ids) {
            let text = zoo_cfg(&self.inventory, server);
            let config = Config::parse("zoo.cfg", &text, &[]).context("a server would refuse these settings")?;
            // Each server has the same warnings.
            if ids.first() == Some(&server.id) {
                let warnings = config.notes.into_iter().filter(|note| note.level == NoteLevel::Warning);
                self.notes.extend(warnings.map(|note| note.text));
            }
            let file = Path::new(&self.root).join(&server.directory).join("zoo.cfg");
            let old = match self.files.staged(&server.directory, "zoo.cfg") {
                Some(staged) => Some(staged.to_owned()),
                None => file.exists().then(|| read_text(&file)).transpose()?,
            };
            let others = self.inventory.running.as_ref().map(|running| running.others.clone()).unwrap_or_default();
            let is_neighbour =
                |other: &ServerRecord| other.id != server.id && machine(&other.host) == machine(&server.host);
            let shares_machine = self.inventory.current_servers().any(is_neighbour);
            let CompletedFile { text, left_out } =
                others.complete(old.as_ref().unwrap_or(&text), &text, shares_machine);
            if !left_out.is_empty() {
                self.notes.push(format!(
                    "members have settings that depend on their host or differ among them, so {} lacks them; add those that \
                     server {} needs: {}",
                    file.display(),
                    server.id,
                    left_out.join(", ")
                ));
            }
            if old.as_ref() != Some(&text) {
                self.files.secret(&server.directory, "zoo.cfg", Zeroizing::new(text));
            }
            if !self.inventory.is_here(server) {
                self.files.public(&server.directory, INSTALL_SCRIPT, &install_script(server));
            }
            let myid = if server.has_data_inside() { "data/myid" } else { "myid" };
            self.files.public(&server.directory, myid, &format!("{}\n", server.id));
        }
        self.certify_servers(ids)
    }

    /// Writes a new key and certificate for these servers, and the current certificates of the CAs.
    pub(crate) fn certify_servers(&mut self, ids: &[i64]) -> anyhow::Result<()> {
        let expires = self.expiry();
        for server in self.inventory.servers.iter_mut().filter(|server| ids.contains(&server.id)) {
            let holder = CertificateHolder::Server(server.id, &server.names);
            let (pem, certificate) = self.server_ca.issue(holder, self.now, expires)?;
            server.certificate = certificate;
            self.files.public(&server.directory, CA_PEM, &self.server_ca.pem);
            self.files.public(&server.directory, CLIENT_CAS_PEM, &[&*self.server_ca.pem, &self.client_ca.pem].concat());
            self.files.secret(&server.directory, SERVER_PEM, pem);
        }
        Ok(())
    }

    /// Adds a client to the inventory, and writes its directory.
    pub(crate) fn add_client(&mut self, client: ClientRecord) -> anyhow::Result<()> {
        let name = client.name.clone();
        ensure!(
            self.inventory.clients.iter().all(|other| other.name != name),
            "the client {name} already has a certificate, which is revoked, has expired or is for other options; to replace it, \
             run `zkd cert renew {name}`"
        );
        self.files.new_directory(&client.directory())?;
        self.files.public(&client.directory(), CLIENT_CFG, &client_cfg(&self.inventory, &client));
        self.inventory.clients.push(client);
        self.certify_clients(&[name])
    }

    /// Writes a new key and certificate for these clients, and the current certificate of the servers' CA.
    pub(crate) fn certify_clients(&mut self, names: &[String]) -> anyhow::Result<()> {
        let expires = self.expiry();
        for client in self.inventory.clients.iter_mut().filter(|client| names.contains(&client.name)) {
            let (ca, holder) = match client.super_user {
                true => (&self.server_ca, CertificateHolder::SuperUser(client.operator_name())),
                false => (&self.client_ca, CertificateHolder::Client(&client.name, &client.alt_names)),
            };
            let (pem, certificate) = ca.issue(holder, self.now, expires)?;
            (client.certificate, client.issued, client.revoked) = (certificate, Some(self.now), false);
            self.files.public(&client.directory(), CA_PEM, &self.server_ca.pem);
            self.files.secret(&client.directory(), CLIENT_PEM, pem);
        }
        Ok(())
    }

    /// Names the current servers in the configurations of those clients whose directories are still here.
    pub(crate) fn update_clients(&mut self) {
        for directory in self.inventory.clients.iter().map(ClientRecord::directory) {
            if let Ok(text) = fs::read_to_string(Path::new(&self.root).join(&directory).join(CLIENT_CFG)) {
                self.files.public(&directory, CLIENT_CFG, &with_current_servers(&self.inventory, &text));
            }
        }
    }

    /// When the certificates that are issued now should expire. Adds a note if the CAs expire earlier.
    fn expiry(&mut self) -> i64 {
        let expires = self.now + self.valid_for;
        let note = format!(
            "the new certificates expire earlier than requested, together with the CA on {}; `zkd cert renew --ca` extends the CA",
            show_expiry(self.ca_expiry())
        );
        if self.ca_expiry() < expires && !self.notes.contains(&note) {
            self.notes.push(note);
        }
        expires
    }

    /// The files that [`Self::commit`] writes, below the root.
    pub(crate) fn changed_files(&self) -> Vec<String> {
        self.files.paths().chain([join(CA_DIRECTORY, INVENTORY_FILE)]).collect()
    }

    /// Writes all changes, the inventory last. Returns it, and prints the notes.
    pub(crate) fn commit(mut self) -> anyhow::Result<Inventory> {
        let text = format!("# The record of this ensemble, kept by `zkd cert`.\n{}", toml::to_string(&self.inventory)?);
        self.files.secret(CA_DIRECTORY, INVENTORY_FILE, Zeroizing::new(text));
        self.files.commit()?;
        self.notes.iter().for_each(|note| print_note(note));
        Ok(self.inventory)
    }
}
