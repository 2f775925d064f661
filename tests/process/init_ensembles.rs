//! Ensembles that run on what `zkd init` and `zkd cert` write, installed with the commands that they print.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Output};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use x509_parser::pem::Pem;
use zkd::client::{Client, CreateMode, Options, Watch};
use zkd::config::ClientConfig;
use zkd::security::ClientTls;
use zkd::wire::proto::ErrorCode;

use crate::support::{self, TIMEOUT, command, eventually, unused_address};

/// Each kind of port has room for this many servers.
const SERVERS_MAX: u16 = 4;

/// Servers on one loopback address. Dropping it kills them; a panic prints their logs.
struct Site {
    directory: TempDir,
    address: Ipv4Addr,
    first_port: u16,
    servers: BTreeMap<u8, Child>,
}

impl Site {
    /// Runs `zkd init` for three servers, starts them, and waits until they are healthy.
    fn start(options: &str) -> Self {
        let address = unused_address();
        let first_port = eventually("consecutive ports are free", || {
            let first = TcpListener::bind((address, 0)).ok()?.local_addr().ok()?.port();
            let mut ports = first..first.checked_add(4 * SERVERS_MAX)?;
            ports.all(|port| TcpListener::bind((address, port)).is_ok()).then_some(first)
        });
        let directory = tempfile::Builder::new().prefix("it's é ").tempdir().expect("a directory");
        let mut site = Self { directory, address, first_port, servers: BTreeMap::new() };
        let [client, quorum, election, admin] = [0, 1, 2, 3].map(|kind| first_port + kind * SERVERS_MAX);
        // On a busy machine, a move of the leader may take longer than the default of peerTimeoutMs allows.
        site.install(&format!(
            "init {address} {address} {address} --install-dir installed --data-dir data --client-port {client} \
             --quorum-port {quorum} --election-port {election} --admin-port {admin} --setting admin.serverAddress={address} \
             --setting peerTimeoutMs=9000 {options}={address}"
        ));
        (1..=3).for_each(|id| site.launch(id));
        site.wait_until_healthy();
        site
    }

    /// Runs a command with the client configuration of `client`, and no other connection option.
    fn run_as(&self, client: &str, line: &str) -> Output {
        let mut zkd = command(&line.split(' ').collect::<Vec<_>>());
        // Under emulation on a busy machine, a command with TLS can take longer than the default timeout.
        zkd.env("ZKD_CLIENT_CONFIGURATION", self.client_file(client)).env("ZKD_TIMEOUT", "20s");
        zkd.current_dir(self.directory.path()).output().expect("zkd runs")
    }

    /// Runs a command as the superuser, and returns what it prints.
    #[track_caller]
    fn succeed(&self, line: &str) -> String {
        let output = self.run_as("admin", line);
        assert!(output.status.success(), "{line}: {}", said(&output));
        said(&output)
    }

    /// Runs a command, and then those of its printed steps that copy files.
    fn install(&self, line: &str) -> String {
        let steps = self.succeed(line);
        copy_files(&steps);
        steps
    }

    fn launch(&mut self, id: u8) {
        let log = File::options().create(true).append(true).open(self.path(&format!("{id}.log"))).expect("a log");
        let mut zkd = command(&["--config"]);
        zkd.arg(self.path(&format!("installed/{id}/zoo.cfg"))).stdout(log.try_clone().expect("a handle")).stderr(log);
        self.servers.insert(id, zkd.spawn().expect("zkd starts"));
    }

    fn stop(&mut self, id: u8, signal: Signal) {
        let mut server = self.servers.remove(&id).expect("running");
        kill_process(Pid::from_child(&server), signal).expect("a child");
        server.wait().expect("a child");
    }

    /// Warnings about this machine, such as a full disk, give the status 3.
    fn wait_until_healthy(&self) {
        eventually("all members serve", || {
            let status = self.run_as("admin", "status");
            let roles = said(&status).matches("  follower  ").count() + said(&status).matches("  leader  ").count();
            (matches!(status.status.code(), Some(0 | 3)) && roles == self.servers.len()).then_some(())
        });
    }

    fn client_address(&self, id: u8) -> SocketAddrV4 {
        SocketAddrV4::new(self.address, self.first_port + u16::from(id) - 1)
    }

    /// A session with the files that the client has now.
    fn connect(&self, client: &str) -> Client {
        let mut config = self.client_config(client);
        let servers = config.servers.as_deref().expect("servers").parse().expect("valid");
        let mut options = Options { session_timeout: Duration::from_secs(40), ..Options::new(servers) };
        options.configure(&mut config).expect("usable");
        assert_eq!(config.warnings, [""; 0]);
        let session = Client::start(options, |_| ()).expect("started");
        assert!(session.wait_until_connected_at_most(TIMEOUT));
        session
    }

    /// The certificate that a server presents to the other members.
    fn certificate_for_members(&self, id: u8) -> Option<Vec<u8>> {
        let tls = ClientTls::new(&self.client_config("admin").tls).expect("usable");
        let election_port = self.client_address(id).port() + 2 * SERVERS_MAX;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let socket = tokio::net::TcpStream::connect((self.address, election_port)).await.ok()?;
            let stream = tls.connect(socket, &self.address.to_string()).await.ok()?;
            Some(stream.certificate()?.to_vec())
        })
    }

    fn client_config(&self, client: &str) -> ClientConfig {
        let text = fs::read_to_string(self.client_file(client)).expect("a configuration");
        ClientConfig::parse("", Vec::new(), Some((client, &text))).expect("valid")
    }

    fn client_file(&self, client: &str) -> PathBuf {
        self.path(&format!("zkd-ensemble/clients/{client}/client.cfg"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn log(&self, id: u8) -> String {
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

fn said(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

fn copy_files(steps: &str) {
    for line in steps.lines().map(str::trim).filter(|line| line.starts_with("mkdir ") || line.starts_with("install ")) {
        assert!(Command::new("sh").args(["-c", line]).status().expect("sh runs").success(), "{line}");
    }
}

const TLS_CLIENTS: &str = "--setting secureClientPortAddress";

#[test]
fn only_the_superuser_operates_and_only_members_join() {
    let mut site = Site::start(TLS_CLIENTS);
    site.succeed("cli create /secret text x509:CN=nobody:r");
    for line in ["member list", "leader move", "session list", "reload", "backup copy", "export /secret"] {
        site.succeed(line);
    }
    assert!(support::Client::connect(site.client_address(1)).is_err(), "a client without TLS");

    // A client whose certificate has the superuser's common name, and the members' addresses.
    site.succeed(&format!("cert client super --alt-name 127.0.0.1,{}", site.address));
    assert!(said(&site.run_as("super", "cli whoami")).contains("x509: CN=super\n"));
    assert!(said(&site.run_as("super", "cli get /secret")).contains("Insufficient permission"));
    let refused = said(&site.run_as("super", "leader move"));
    assert!(refused.contains("does not trust this client's certificate"), "{refused}");

    let steps = site.install(&format!("cert server {}", site.address));
    let own = site.path("installed/4/server.pem");
    for (client, refusal) in [("super", "not signed by any authority"), ("admin", "certificate is not for 127.0.0.1")] {
        fs::copy(site.client_file(client).with_file_name("client.pem"), &own).expect("copied");
        site.launch(4);
        eventually(refusal, || site.log(1).contains(refusal).then_some(()));
        site.stop(4, Signal::KILL);
    }
    copy_files(&steps);
    site.launch(4);
    let add = steps.lines().find_map(|line| line.trim().strip_prefix("zkd member add")).expect("a step");
    assert!(site.succeed(&format!("member add{add}")).contains("Voters: 1, 2, 3, 4;"));
    site.wait_until_healthy();
    assert!(site.succeed(&format!("cli -server {} get /secret", site.client_address(4))).contains("text"));
}

#[test]
fn plain_clients_need_no_certificate_and_the_superuser_keeps_tls() {
    let site = Site::start("--plain-clients --setting clientPortAddress");
    let mut client = support::Client::connect(site.client_address(2)).expect("a session");
    site.succeed("cli create /secret text x509:CN=nobody:r");
    client.sync().expect("synchronised");
    assert_eq!(client.get("/secret").map(drop), Err(ErrorCode::NO_AUTH));
    let login = fs::read_to_string(site.client_file("admin").with_file_name("super.auth")).expect("a login");
    client.auth("digest", login.trim().strip_prefix("digest:").expect("a scheme")).expect("accepted");
    assert_eq!(client.get("/secret").expect("readable").0, "text");
    for line in ["leader move", "backup copy", "cert check"] {
        site.succeed(line);
    }
}

/// Sets its flag when it is dropped, also in a panic.
struct StopFlag<'a>(&'a AtomicBool);

impl Drop for StopFlag<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn all_certificates_are_renewed_under_load_without_a_lost_session() {
    let mut site = Site::start(TLS_CLIENTS);
    site.succeed("cert client app");
    let writers = ["/a", "/b", "/c"].map(|path| (path, site.connect("app"), AtomicI32::new(0)));
    for (path, session, _) in &writers {
        session.create(path, None, CreateMode::Ephemeral).wait().expect("created");
    }
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopFlag(&is_over);
        for (path, session, acknowledged) in &writers {
            let is_over = &is_over;
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    match session.set_data(path, Some(b"data"), -1).wait() {
                        Ok(stat) => assert!(acknowledged.swap(stat.version, Relaxed) < stat.version, "a lost write"),
                        Err(error) => assert!(error.is(ErrorCode::CONNECTION_LOSS), "{path}: {error}"),
                    }
                    // A steady load that leaves the processors to the other tests.
                    thread::sleep(Duration::from_millis(5));
                }
            });
        }
        let all_write = || {
            for (path, _, acknowledged) in &writers {
                let before = acknowledged.load(Relaxed);
                eventually(path, || (acknowledged.load(Relaxed) > before).then_some(()));
            }
        };
        all_write();
        let steps = site.succeed("cert renew --ca");
        let stale = site.run_as("admin", "cert check --wait 0");
        assert!(!stale.status.success() && said(&stale).matches("not the latest").count() == 6, "{}", said(&stale));
        copy_files(&steps);
        assert_eq!(site.succeed("cert check --wait 120").matches("current").count(), 6);
        for id in 1..=3 {
            let file = fs::read(site.path(&format!("zkd-ensemble/{id}/server.pem"))).expect("renewed");
            let new = Pem::iter_from_buffer(&file).flatten().last().expect("a certificate").contents;
            eventually("members see the new certificate", || site.certificate_for_members(id).filter(|it| *it == new));
        }
        all_write();

        // Every connection is made again: between servers that have reloaded, and with servers that have restarted.
        site.succeed("leader move");
        for id in 1..=3 {
            site.stop(id, Signal::TERM);
            site.launch(id);
            site.wait_until_healthy();
            all_write();
        }
    });
    let renewed = site.connect("app");
    renewed.sync("/").wait().expect("synchronised");
    for (path, session, acknowledged) in &writers {
        let (_, stat) = renewed.get_data(path, Watch::No).wait().expect("the ephemeral znode");
        assert!(stat.version >= acknowledged.load(Relaxed) && session.state().is_alive());
    }
}
