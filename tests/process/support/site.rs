//! An ensemble that runs on what `zkd init` and `zkd cert` write, installed with the commands that they print.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddrV4;
use std::path::PathBuf;
use std::process::{Child, Command, Output};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use zkd_client::{Client, Options};
use zkd_core::config::ClientConfig;
use zkd_io::security::tls::ClientTls;

use super::hosts::{Host, has_own_hosts};
use super::server::first_of_free_ports;
use super::{TIMEOUT, command, eventually};

/// Each kind of port has room for this many servers.
pub(crate) const SERVERS_MAX: u16 = 6;

/// Servers on hosts of their own. Dropping it kills them; a panic prints their logs.
pub(crate) struct Site {
    directory: TempDir,
    hosts: [Host; SERVERS_MAX as usize],
    first_port: u16,
    pub(crate) servers: BTreeMap<u8, Child>,
}

impl Site {
    /// Runs `zkd init` for three servers, starts them, and waits until they are healthy.
    pub(crate) fn start(options: &str) -> Self {
        let site = Self::start_servers(3, options);
        site.wait_until_healthy();
        site
    }

    /// Runs `zkd init` for any number of servers, and launches them.
    pub(crate) fn start_servers(count: u8, options: &str) -> Self {
        let hosts = Host::several();
        let first_port = first_of_free_ports(&hosts.map(|host| host.address), 4 * SERVERS_MAX);
        let directory = tempfile::Builder::new().prefix("it's é ").tempdir().expect("a directory");
        let mut site = Self { directory, hosts, first_port, servers: BTreeMap::new() };
        let [client, quorum, election, admin] = [0, 1, 2, 3].map(|kind| first_port + kind * SERVERS_MAX);
        let names = (1..=count).map(|id| site.host(id).name()).collect::<Vec<_>>().join(" ");
        let mut options = options.to_owned();
        if !has_own_hosts() {
            // Otherwise the servers would listen on the addresses of other tests, too.
            let client_key = if options.contains("--plain-clients") { "clientPort" } else { "secureClientPort" };
            let address = hosts[0].address;
            options += &format!(" --setting admin.serverAddress={address} --setting {client_key}Address={address}");
        }
        // On a busy machine, a move of the leader may take longer than the default of peerTimeoutMs allows.
        site.install(&format!(
            "init {names} --install-dir installed --data-dir data --client-port {client} \
             --quorum-port {quorum} --election-port {election} --admin-port {admin} --setting peerTimeoutMs=9000 {options}"
        ));
        (1..=count).for_each(|id| site.launch(id));
        site
    }

    /// Runs a command with the client configuration of `client`, and no other connection option.
    pub(crate) fn run_as(&self, client: &str, line: &str) -> Output {
        self.command_as(client, line).output().expect("zkd runs")
    }

    pub(crate) fn command_as(&self, client: &str, line: &str) -> Command {
        let mut zkd = command(&line.split_whitespace().collect::<Vec<_>>());
        // Under emulation on a busy machine, a command with TLS can take longer than the default timeout.
        zkd.env("ZKD_CLIENT_CONFIGURATION", self.client_file(client)).env("ZKD_TIMEOUT", "20s");
        zkd.current_dir(self.directory.path());
        zkd
    }

    /// Runs a command as the superuser, and returns what it prints.
    #[track_caller]
    pub(crate) fn succeed(&self, line: &str) -> String {
        let output = self.run_as("admin", line);
        assert!(output.status.success(), "{line}: {}", said(&output));
        said(&output)
    }

    /// Runs a command, and then those of its printed steps that copy files.
    pub(crate) fn install(&self, line: &str) -> String {
        let steps = self.succeed(line);
        copy_files(&steps);
        steps
    }

    pub(crate) fn launch(&mut self, id: u8) {
        let log = File::options().create(true).append(true).open(self.path(&format!("{id}.log"))).expect("a log");
        let mut zkd = command(&["--config"]);
        self.host(id).place(&mut zkd);
        zkd.arg(self.path(&format!("installed/{id}/zoo.cfg"))).stdout(log.try_clone().expect("a handle")).stderr(log);
        self.servers.insert(id, zkd.spawn().expect("zkd starts"));
    }

    pub(crate) fn stop(&mut self, id: u8, signal: Signal) {
        let mut server = self.servers.remove(&id).expect("running");
        kill_process(Pid::from_child(&server), signal).expect("a child");
        server.wait().expect("a child");
    }

    /// Warnings about this machine, such as a full disk, give the status 3.
    pub(crate) fn wait_until_healthy(&self) {
        eventually("all members serve", || {
            let status = self.run_as("admin", "status");
            let roles = said(&status).matches("  follower  ").count() + said(&status).matches("  leader  ").count();
            (matches!(status.status.code(), Some(0 | 3)) && roles == self.servers.len()).then_some(())
        });
    }

    /// For an ensemble that is not healthy, because it is small or a member is down.
    pub(crate) fn wait_until_running_members_serve(&self) {
        eventually("all running members serve", || {
            let list = said(&self.run_as("admin", "member list"));
            let followers = list.matches("  follower  ").count();
            (list.contains("  leader  ") && followers + 1 == self.servers.len()).then_some(())
        });
    }

    pub(crate) fn host(&self, id: u8) -> Host {
        self.hosts[usize::from(id) - 1]
    }

    /// For clients within the test, which cannot resolve the hosts' names.
    pub(crate) fn client_address(&self, id: u8) -> SocketAddrV4 {
        SocketAddrV4::new(self.host(id).address, self.first_port + u16::from(id) - 1)
    }

    /// `NAME:PORT` for commands, which check that name in the server's certificate.
    pub(crate) fn client_endpoint(&self, id: u8) -> String {
        format!("{}:{}", self.host(id).name(), self.client_address(id).port())
    }

    /// A session with the files that the client has now.
    pub(crate) fn connect(&self, client: &str) -> Client {
        let mut config = self.client_config(client);
        // This process cannot resolve the hosts' names, and the certificates have no addresses.
        let mut servers = config.servers.clone().expect("servers");
        for host in self.hosts {
            servers = servers.replace(&host.name(), &host.address.to_string());
        }
        config.tls.verify_hosts = false;
        let servers = servers.parse().expect("valid");
        let mut options = Options { session_timeout: Duration::from_secs(40), ..Options::new(servers) };
        options.configure(&mut config).expect("usable");
        assert_eq!(config.warnings, [""; 0]);
        let session = Client::start(options, |_| ()).expect("started");
        assert!(session.wait_until_connected_at_most(TIMEOUT));
        session
    }

    /// The certificate that a server presents to the other members.
    pub(crate) fn certificate_for_members(&self, id: u8) -> Option<Vec<u8>> {
        let tls = ClientTls::new(&self.client_config("admin").tls).expect("usable");
        let election_port = self.client_address(id).port() + 2 * SERVERS_MAX;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let socket = tokio::net::TcpStream::connect((self.host(id).address, election_port)).await.ok()?;
            let stream = tls.connect(socket, &self.host(id).name()).await.ok()?;
            Some(stream.certificate()?.to_vec())
        })
    }

    pub(crate) fn client_config(&self, client: &str) -> ClientConfig {
        let text = fs::read_to_string(self.client_file(client)).expect("a configuration");
        ClientConfig::parse("", Vec::new(), Some((client, &text))).expect("valid")
    }

    pub(crate) fn client_file(&self, client: &str) -> PathBuf {
        self.path(&format!("zkd-ensemble/clients/{client}/client.cfg"))
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn log(&self, id: u8) -> String {
        fs::read_to_string(self.path(&format!("{id}.log"))).unwrap_or_default()
    }
}

impl Drop for Site {
    #[expect(clippy::print_stderr, reason = "the test harness shows it with the failure")]
    fn drop(&mut self) {
        for (id, mut server) in std::mem::take(&mut self.servers) {
            let _ended = server.kill().and_then(|()| server.wait());
            if thread::panicking() {
                eprintln!("---- log of server {id} ----\n{}", self.log(id));
            }
        }
    }
}

pub(crate) fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

pub(crate) fn copy_files(steps: &str) {
    for line in steps.lines().map(str::trim).filter(|line| line.starts_with("mkdir ") || line.starts_with("install ")) {
        assert!(Command::new("sh").args(["-c", line]).status().expect("sh runs").success(), "{line}");
    }
}

/// Sets its flag when it is dropped, also in a panic.
pub(crate) struct StopFlag<'a>(pub(crate) &'a AtomicBool);

impl Drop for StopFlag<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}
