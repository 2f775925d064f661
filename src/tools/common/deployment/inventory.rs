//! The record of an ensemble that `zkd init` has set up: its servers, its clients and their certificates.
//!
//! It is kept beside the keys of the CAs, so `zkd cert` works even after the other directories were moved to their hosts.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};
use zkd_core::config::{ServerRole, ServerSpec};
use zkd_core::shell_word::quoted;

use super::authority::{IssuedCertificate, operator_names};
use super::names::{self, ServerRequest, THIS_MACHINE, join, machine};
use super::running::RunningEnsemble;

pub(crate) const FORMAT: u32 = 1;
pub(crate) const SUPER_PATTERN: &str = "X509AuthenticationProvider.superUserPattern";
pub(crate) const CA_DIRECTORY: &str = "ca";
pub(crate) const CLIENTS_DIRECTORY: &str = "clients";
/// Where the Debian package and conf/zkd.service expect zoo.cfg, and where they keep the data.
pub(crate) const SERVICE_INSTALL_DIR: &str = "/etc/zookeeper/conf";
const SERVICE_DATA_DIR: &str = "/var/lib/zookeeper";
/// Every server's certificate has these, for commands on its own host and for servers that share a host.
const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Inventory {
    pub(crate) format: u32,
    /// A hash of the request of `zkd init`, by which that command recognises its repetition. Releases up to 0.6.0 have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) request: Option<String>,
    pub(crate) plain_clients: bool,
    /// The machine of all servers, if they began on a single one. It is taken to be the one that runs the commands.
    pub(crate) only_machine: Option<String>,
    pub(crate) install_dir: Option<String>,
    pub(crate) data_dir: Option<String>,
    /// The hash of the superuser's password.
    pub(crate) super_digest: String,
    /// The default lifetime of a certificate, in seconds.
    pub(crate) valid_for: i64,
    /// Alternative names of all servers.
    pub(crate) alt_names: Vec<String>,
    /// More lines for zoo.cfg.
    pub(crate) settings: Vec<(String, String)>,
    /// The ports of the first server on each machine.
    pub(crate) ports: PortSet,
    pub(crate) servers: Vec<ServerRecord>,
    pub(crate) clients: Vec<ClientRecord>,
    /// `None` until a command has reached the ensemble.
    pub(crate) running: Option<RunningEnsemble>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PortSet {
    pub(crate) client: u16,
    pub(crate) quorum: u16,
    pub(crate) election: u16,
    pub(crate) admin: u16,
}

impl PortSet {
    const fn named(self) -> [(&'static str, u16); 4] {
        [("client", self.client), ("quorum", self.quorum), ("election", self.election), ("admin", self.admin)]
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ServerRecord {
    pub(crate) id: i64,
    pub(crate) host: String,
    pub(crate) observer: bool,
    /// Whether it was set up after the first members, and has not been seen among the members yet.
    #[serde(default)]
    pub(crate) joins: bool,
    /// Its directory among the written ones.
    pub(crate) directory: String,
    /// Where that directory is when the server runs.
    pub(crate) install_dir: String,
    pub(crate) data_dir: String,
    /// All names and addresses in its certificate.
    pub(crate) names: Vec<String>,
    pub(crate) ports: PortSet,
    pub(crate) certificate: IssuedCertificate,
}

impl ServerRecord {
    /// `HOST:QUORUM_PORT:ELECTION_PORT`
    pub(crate) fn peer_address(&self) -> String {
        format!("{}:{}", names::address(&self.host, self.ports.quorum), self.ports.election)
    }

    /// Its `server.N` line.
    pub(crate) fn entry(&self, is_observer: bool) -> String {
        format!("server.{}={}{}", self.id, self.peer_address(), if is_observer { ":observer" } else { "" })
    }

    /// The command that makes it a member, in place of the one that has its ID, if any.
    pub(crate) fn join_command(&self, replaced: Option<&ServerSpec>) -> String {
        let mut entry = format!("{}={}", self.id, self.peer_address());
        // `zkd member replace` does not guess whether an observer's successor should vote.
        if !self.observer && replaced.is_some_and(|old| old.role == ServerRole::Observer) {
            entry += ":participant";
        }
        let action = replaced.map_or_else(|| "add".to_owned(), |old| format!("replace {}", old.id));
        let option = if self.observer { " --observer" } else { "" };
        format!("zkd member {action} {}{option}", quoted(&entry))
    }

    pub(crate) fn client_address(&self) -> String {
        names::address(&self.host, self.ports.client)
    }

    /// Whether the data directory is `data` in the server's own directory.
    pub(crate) fn has_data_inside(&self) -> bool {
        self.data_dir == join(&self.install_dir, "data")
    }

    /// Whether the user means this server: by its ID, its host or its directory.
    pub(crate) fn is_called(&self, text: &str) -> bool {
        text == self.directory
            || text.trim_start_matches("server.").parse() == Ok(self.id)
            || names::host(text).is_ok_and(|host| host == self.host)
    }

    /// Whether it is the server that a request describes. What the request leaves open may be anything.
    pub(crate) fn satisfies(&self, request: &ServerRequest) -> bool {
        self.host == request.host
            && self.observer == request.observer
            && request.id.is_none_or(|id| id == self.id)
            && request.client_port.is_none_or(|port| port == self.ports.client)
            && request.peer_ports.is_none_or(|ports| ports == (self.ports.quorum, self.ports.election))
    }

    fn add_name(&mut self, name: &str) {
        if !self.names.iter().any(|known| known == name) {
            self.names.push(name.to_owned());
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClientRecord {
    pub(crate) name: String,
    pub(crate) super_user: bool,
    /// Whether a superuser's certificate has its name.
    #[serde(default)]
    pub(crate) named: bool,
    #[serde(default)]
    pub(crate) revoked: bool,
    /// When its certificate was issued, seconds since 1970. Releases up to 0.3.0 do not record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) issued: Option<i64>,
    /// Where its directory is when the client runs.
    pub(crate) install_dir: String,
    pub(crate) alt_names: Vec<String>,
    pub(crate) certificate: IssuedCertificate,
}

impl ClientRecord {
    pub(crate) fn operator_name(&self) -> Option<&str> {
        self.named.then_some(&self.name)
    }

    pub(crate) fn directory(&self) -> String {
        join(CLIENTS_DIRECTORY, &self.name)
    }

    pub(crate) fn is_called(&self, text: &str) -> bool {
        text == self.name || text == self.directory()
    }
}

impl Inventory {
    /// A line of the servers' zoo.cfg, as it was last known.
    pub(crate) fn setting(&self, key: &str) -> Option<&str> {
        match self.running.as_ref().and_then(|running| running.settings.as_ref()) {
            Some(settings) => settings.iter().find(|setting| setting.key == key)?.value.as_deref(),
            None => self.settings.iter().rfind(|(other, _)| other == key).map(|(_, value)| &**value),
        }
    }

    fn identifies_by(&self, kind: &str) -> bool {
        self.setting("ssl.clientIdentity").is_some_and(|value| value.eq_ignore_ascii_case(kind))
    }

    /// What the servers call a superuser in the scheme `x509`.
    pub(crate) fn operator_id(&self, name: Option<&str>) -> String {
        let (subject, host) = operator_names(name);
        if self.identifies_by("dns") { host } else { subject }
    }

    /// The same for any client.
    pub(crate) fn client_id(&self, client: &ClientRecord) -> String {
        if client.super_user {
            return self.operator_id(client.operator_name());
        }
        let is_id = |name: &&String| {
            name.parse::<IpAddr>().is_err() && self.identifies_by(if name.contains("://") { "uri" } else { "dns" })
        };
        client.alt_names.iter().find(is_id).cloned().unwrap_or_else(|| format!("CN={}", client.name))
    }

    /// A file of the first superuser that still has it below `root`.
    pub(crate) fn operator_file(&self, root: &str, name: &str) -> Option<PathBuf> {
        let operators = self.clients.iter().filter(|client| client.super_user && !client.revoked);
        operators.map(|client| Path::new(root).join(client.directory()).join(name)).find(|file| file.is_file())
    }

    /// Reads the record. Its names become paths, so they are checked again.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let table: toml::Table = text.parse()?;
        let format = table.get("format").and_then(toml::Value::as_integer).context("it has no format number")?;
        ensure!(format == i64::from(FORMAT), "it has the format {format}, and this zkd reads only format {FORMAT}");
        let inventory: Self = table.try_into()?;
        ensure!((1..=i64::from(u32::MAX)).contains(&inventory.valid_for), "valid_for is out of range");
        for server in &inventory.servers {
            let ServerRecord { id, host, directory, .. } = server;
            ensure!(names::host(host).is_ok_and(|clean| clean == *host), "server {id} has an invalid host");
            ensure!(
                [id.to_string(), host_directory(server)].contains(directory),
                "server {id} has an invalid directory"
            );
        }
        inventory.clients.iter().try_for_each(|client| names::client_name(&client.name).map(drop))?;
        Ok(inventory)
    }

    /// Gives each new server an ID, ports and directories. `root` is the directory that is written. Returns the IDs.
    pub(crate) fn add_servers(&mut self, requests: &[ServerRequest], root: &str) -> anyhow::Result<Vec<i64>> {
        let mut machines: Vec<_> = self.servers.iter().map(|server| machine(&server.host).to_owned()).collect();
        machines.extend(requests.iter().map(|request| machine(&request.host).to_owned()));
        let local = machines.iter().filter(|name| *name == THIS_MACHINE).count();
        ensure!(
            local == 0 || local == machines.len(),
            "servers on other hosts cannot reach a server at localhost or a loopback address; name every host as the others \
             know it"
        );
        let (mut ids, joins) = (Vec::new(), !self.servers.is_empty());
        for request in requests {
            let id = match request.id {
                Some(id) => id,
                None => self.free_id(requests)?,
            };
            if let Some(other) = self.servers.iter().find(|server| server.id == id) {
                let remedy = if joins {
                    format!("; to set that host up again, run `zkd cert reinstall {id}`")
                } else {
                    String::new()
                };
                bail!("the ID {id} already belongs to the server on {}{remedy}", other.host);
            }
            let own_machine = machine(&request.host);
            let is_here = self.only_machine.as_deref() == Some(own_machine);
            let is_shared = is_here || machines.iter().filter(|name| *name == own_machine).count() > 1;
            let own = |base: &str| if is_shared { join(base, &id.to_string()) } else { base.to_owned() };
            let install_dir =
                own(self.install_dir.as_deref().unwrap_or(if is_here { root } else { SERVICE_INSTALL_DIR }));
            let data_dir = match &self.data_dir {
                None if is_here => join(&install_dir, "data"),
                base => own(base.as_deref().unwrap_or(SERVICE_DATA_DIR)),
            };
            let mut server = ServerRecord {
                id,
                host: request.host.clone(),
                observer: request.observer,
                joins,
                directory: id.to_string(),
                install_dir,
                data_dir,
                names: vec![request.host.clone()],
                ports: self.free_ports(request, id)?,
                certificate: IssuedCertificate::default(),
            };
            if !is_shared {
                server.directory = host_directory(&server);
            }
            self.alt_names.iter().map(String::as_str).chain(LOOPBACK_NAMES).for_each(|name| server.add_name(name));
            self.servers.push(server);
            ids.push(id);
        }
        Ok(ids)
    }

    /// The ID after the highest so far that no request asks for.
    fn free_id(&self, requests: &[ServerRequest]) -> anyhow::Result<i64> {
        let highest = self.servers.iter().map(|server| server.id).max().unwrap_or(0);
        let is_free = |id: &i64| {
            requests.iter().all(|request| request.id != Some(*id))
                && !self.running.as_ref().is_some_and(|running| running.has_member(*id))
        };
        (highest..=i64::from(u8::MAX))
            .skip(1)
            .find(is_free)
            .context("server IDs end at 255; choose a free one with ID=HOST")
    }

    /// The requested ports. The others are the ensemble's, counted up until no server on the same machine has one of them.
    fn free_ports(&self, request: &ServerRequest, id: i64) -> anyhow::Result<PortSet> {
        let neighbours = self.servers.iter().filter(|server| machine(&server.host) == machine(&request.host));
        let mut used: Vec<_> =
            neighbours.flat_map(|server| server.ports.named().map(|(kind, port)| (port, kind, server.id))).collect();
        let taken: BTreeSet<_> = used.iter().map(|(port, ..)| *port).collect();
        let shifted = |by: u16| {
            let PortSet { client, quorum, election, admin } = self.ports;
            let [client, quorum, election, admin] = [client, quorum, election, admin].map(|port| port.checked_add(by));
            Some(PortSet { client: client?, quorum: quorum?, election: election?, admin: admin? })
        };
        let is_free = |ports: &PortSet| ports.named().iter().all(|(_, port)| !taken.contains(port));
        let ports = (0..=u16::MAX).map_while(shifted).find(is_free);
        let mut ports = ports.with_context(|| format!("the ports of server {id} would be above 65535"))?;
        ports.client = request.client_port.unwrap_or(ports.client);
        (ports.quorum, ports.election) = request.peer_ports.unwrap_or((ports.quorum, ports.election));
        for (kind, port) in ports.named() {
            if let Some((_, other_kind, other)) = used.iter().find(|(known, ..)| *known == port) {
                bail!(
                    "port {port} on {} would be both the {kind} port of server {id} and the {other_kind} port of server {other}",
                    request.host
                );
            }
            used.push((port, kind, id));
        }
        Ok(ports)
    }

    /// Applies `--alt-name [SERVER=]NAME` to the servers with these IDs. Returns the names that are for all of them.
    pub(crate) fn add_alt_names(&mut self, arguments: &[String], ids: &[i64]) -> anyhow::Result<Vec<String>> {
        let mut shared = Vec::new();
        for word in names::words(arguments) {
            let (meant, name) = match word.split_once('=').filter(|(server, _)| !server.contains("://")) {
                Some((server, name)) => (Some(server), names::alt_name(name)?),
                None => (None, names::alt_name(word)?),
            };
            let is_meant = |server: &ServerRecord| meant.is_none_or(|meant| server.is_called(meant));
            let servers = self.servers.iter_mut().filter(|server| ids.contains(&server.id) && is_meant(server));
            let count = servers.map(|server| server.add_name(&name)).count();
            ensure!(count > 0, "--alt-name {word:?} matches none of the servers that get a certificate");
            if meant.is_none() {
                shared.push(name);
            }
        }
        Ok(shared)
    }

    pub(crate) fn servers_with<'a>(&'a self, ids: &'a [i64]) -> impl Iterator<Item = &'a ServerRecord> {
        self.servers.iter().filter(|server| ids.contains(&server.id))
    }

    /// Whether a server runs on the machine of the commands.
    pub(crate) fn is_here(&self, server: &ServerRecord) -> bool {
        self.only_machine.as_deref() == Some(machine(&server.host))
    }

    /// The servers, without those that the ensemble has removed.
    pub(crate) fn current_servers(&self) -> impl Iterator<Item = &ServerRecord> {
        self.servers.iter().filter(|server| match &self.running {
            // A record whose ID or address alone is a member's is wrong, but its server may well be running.
            Some(running) => server.joins || running.has_member(server.id) || running.id_of(server).is_some(),
            None => true,
        })
    }

    /// The member that had this ID when the ensemble was last asked.
    pub(crate) fn member(&self, id: i64) -> Option<ServerSpec> {
        self.running.as_ref()?.members().find(|member| member.id == id)
    }

    /// Whether the ensemble had this server, with its ID, when it was last asked.
    pub(crate) fn is_member(&self, server: &ServerRecord) -> bool {
        self.running.as_ref().is_some_and(|running| running.has_server(server))
    }

    /// The names that `--alt-name` has given to this server alone.
    pub(crate) fn own_alt_names<'a>(&'a self, server: &'a ServerRecord) -> impl Iterator<Item = &'a String> {
        let is_shared = |name: &String| self.alt_names.contains(name) || LOOPBACK_NAMES.contains(&name.as_str());
        server.names.iter().filter(move |name| **name != server.host && !is_shared(name))
    }

    pub(crate) fn connection_string(&self) -> String {
        self.current_servers().map(ServerRecord::client_address).collect::<Vec<_>>().join(",")
    }
}

/// The directory of a server that has its host to itself. scp would misread a colon.
fn host_directory(server: &ServerRecord) -> String {
    match &*server.host {
        CA_DIRECTORY | CLIENTS_DIRECTORY => server.id.to_string(),
        host => host.replace(':', "_"),
    }
}
