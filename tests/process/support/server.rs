//! One server process with a directory, a zoo.cfg and an address of its own.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;
use zkd_core::wire::ids::Sid;

use super::hosts::Host;
use super::{Authority, Client, TIMEOUT, binary, eventually};

/// A server that can be started and ended several times. Dropping it, also in a panic, kills the process and removes the
/// directory; a panic prints the log first.
pub(crate) struct Server {
    directory: TempDir,
    address: Ipv4Addr,
    client_port: u16,
    quorum_port: u16,
    election_port: u16,
    admin_port: u16,
    /// Only a member with quorum TLS has a host with a name.
    host: Option<Host>,
    environment: Vec<(&'static str, OsString)>,
    process: Option<Child>,
    /// The length of the log when the process was last started.
    earlier_log_bytes: usize,
}

impl Server {
    /// Writes the configuration, and starts nothing yet. `lines` are added to zoo.cfg.
    pub(crate) fn new(lines: &str) -> Self {
        let address = unused_address();
        let first_port = first_of_free_ports(&[address], 4);
        let [client_port, quorum_port, election_port, admin_port] = [0, 1, 2, 3].map(|offset| first_port + offset);
        let directory = tempfile::tempdir().expect("a temporary directory");
        let server = Self {
            directory,
            address,
            client_port,
            quorum_port,
            election_port,
            admin_port,
            host: None,
            environment: Vec::new(),
            process: None,
            earlier_log_bytes: 0,
        };
        fs::create_dir(server.data_dir()).expect("a new directory");
        server.configure(lines);
        server
    }

    /// A member with `sslQuorum`, on a host of its own and with a certificate for that host alone. It has no `server.N` entries yet.
    pub(crate) fn with_quorum_tls(authority: &Authority) -> Self {
        let mut server = Self::new("");
        server.host = Some(Host { address: server.address });
        server.install("server.pem", &authority.issue(&server.host_name(), &[]));
        server.install("ca.pem", &authority.certificate());
        server.configure("");
        server
    }

    /// Writes a file next to zoo.cfg, or replaces it in one step. Returns its path.
    pub(crate) fn install(&self, name: &str, text: &str) -> String {
        let file = self.directory.path().join(name);
        let new = file.with_added_extension("new");
        fs::write(&new, text).expect("written");
        fs::rename(new, &file).expect("renamed");
        file.display().to_string()
    }

    /// The host in this server's `server.N` entry.
    pub(crate) fn host_name(&self) -> String {
        self.host.map_or_else(|| self.address.to_string(), Host::name)
    }

    /// The lines of zoo.cfg for the stores of [`Self::with_quorum_tls`]. `prefix` is `ssl` or `ssl.quorum`.
    pub(crate) fn stores(&self, prefix: &str) -> String {
        let directory = self.directory.path().display();
        format!("{prefix}.keyStore.location={directory}/server.pem\n{prefix}.trustStore.location={directory}/ca.pem\n")
    }

    /// Starts a standalone server and waits until it serves.
    pub(crate) fn standalone(lines: &str) -> Self {
        let mut server = Self::new(lines);
        server.start();
        server
    }

    /// Replaces zoo.cfg, for the next start.
    pub(crate) fn configure(&self, lines: &str) {
        assert!(
            !lines.contains("sslQuorum="),
            "a member with TLS needs a host of its own: use Server::with_quorum_tls"
        );
        let mut text = format!("dataDir={}\n", self.data_dir().display());
        if self.host.is_some() {
            writeln!(text, "sslQuorum=true\n{}", self.stores("ssl.quorum")).expect("a string");
        }
        writeln!(text, "clientPortAddress={}\nclientPort={}", self.address, self.client_port).expect("a string");
        writeln!(text, "admin.serverAddress={}\nadmin.serverPort={}", self.address, self.admin_port).expect("a string");
        text.push_str("admin.enableServer=false\n4lw.commands.whitelist=*\n");
        text.extend(client_threads().map(|count| format!("nio.numSelectorThreads={count}\n")));
        fs::write(self.config_file(), text + lines).expect("zoo.cfg is written");
    }

    /// The server line of this server, for the zoo.cfg of all members.
    pub(crate) fn member_line(&self, sid: Sid) -> String {
        let host = self.host_name();
        format!("server.{}={host}:{}:{}\n", sid.0, self.quorum_port, self.election_port)
    }

    /// Sets an environment variable for the next starts.
    pub(crate) fn set_variable(&mut self, name: &'static str, value: impl Into<OsString>) {
        self.environment.push((name, value.into()));
    }

    /// Starts the process and waits until it serves clients.
    pub(crate) fn start(&mut self) {
        self.launch();
        self.wait_until_serving();
    }

    /// Starts the process, which must exit with an error instead of serving. Returns what it has logged.
    #[track_caller]
    pub(crate) fn refused_start(&mut self) -> String {
        self.launch();
        let ended = eventually("the server refuses to start", || {
            assert_eq!(self.mode(), None, "the server has not refused to start");
            self.process.as_mut().expect("running").try_wait().expect("a child")
        });
        self.process = None;
        assert!(!ended.success());
        self.log().split_off(self.earlier_log_bytes)
    }

    /// Starts the process and waits for nothing.
    pub(crate) fn launch(&mut self) {
        self.launch_with(Command::new(binary()));
    }

    /// The same under a resource limit, such as `-v 524288`.
    pub(crate) fn launch_with_ulimit(&mut self, limit: &str) {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("ulimit {limit} && exec \"$@\""), "sh", binary()]);
        self.launch_with(shell);
    }

    /// The same with this command, to which the configuration file is added.
    pub(crate) fn launch_with(&mut self, mut command: Command) {
        assert!(self.process.is_none(), "the server is still running");
        self.earlier_log_bytes = self.log().len();
        if let Some(host) = self.host {
            host.place(&mut command);
        }
        let log = File::options().create(true).append(true).open(self.log_file()).expect("a log file");
        let process = command
            .arg("--config")
            .arg(self.config_file())
            .current_dir(self.directory.path())
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn();
        self.process = Some(process.expect("zkd starts"));
    }

    /// Waits until the server serves clients: alone, or with a quorum.
    pub(crate) fn wait_until_serving(&mut self) {
        eventually("the server serves", || {
            let ended = self.process.as_mut().expect("running").try_wait().expect("a child");
            assert!(ended.is_none(), "the server ended with {ended:?}");
            self.mode()
        });
    }

    /// Kills the process with SIGKILL, as in a crash.
    pub(crate) fn kill(&mut self) {
        let mut process = self.process.take().expect("running");
        process.kill().expect("a child");
        process.wait().expect("a child");
    }

    /// Stops the process with SIGTERM and waits for its end.
    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_until_ended()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("a child");
        if signal == Signal::STOP {
            // Each thread first finishes its system call, which may rename a file.
            let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            waitid(WaitId::Pid(self.pid()), options).expect("a child");
        }
    }

    /// The most memory that the process has had.
    #[cfg(target_os = "linux")]
    pub(crate) fn peak_kib(&self) -> u64 {
        self.status_kib("VmHWM:")
    }

    /// The memory that the process has now, without the pages of files.
    #[cfg(target_os = "linux")]
    pub(crate) fn anonymous_kib(&self) -> u64 {
        self.status_kib("RssAnon:")
    }

    #[cfg(target_os = "linux")]
    fn status_kib(&self, field: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid().as_raw_nonzero())).expect("a file");
        status.split(field).nth(1).and_then(|rest| rest.split_whitespace().next()?.parse().ok()).expect("a size")
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(self.process.as_ref().expect("running"))
    }

    /// Waits until the process ends by itself.
    pub(crate) fn wait_until_ended(&mut self) -> ExitStatus {
        let mut process = self.process.take().expect("running");
        let ended = eventually("the server ends", || process.try_wait().expect("a child"));
        self.process = None;
        ended
    }

    /// Opens a session.
    pub(crate) fn connect(&self) -> Client {
        Client::connect(self.client_address()).expect("a session")
    }

    pub(crate) fn client_address(&self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address, self.client_port)
    }

    /// Sends a four-letter word and returns the answer.
    pub(crate) fn four_letter_word(&self, word: &str) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.client_address())?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(word.as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }

    /// `standalone`, `leader`, `follower` or `observer`; `None` while it does not serve.
    pub(crate) fn mode(&self) -> Option<String> {
        let answer = self.four_letter_word("srvr").ok()?;
        answer.lines().find_map(|line| line.strip_prefix("Mode: ").map(str::to_owned))
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// The log of all its starts.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// The address in the line with `message` that the running process logs. It may do so after it has begun to serve.
    pub(crate) fn logged_address(&self, message: &str) -> SocketAddr {
        eventually(message, || {
            let log = self.log();
            let line = log.get(self.earlier_log_bytes..)?.lines().rfind(|line| line.contains(message))?;
            line.split("address=").nth(1)?.split(' ').next()?.parse().ok()
        })
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub(crate) fn config_file(&self) -> PathBuf {
        self.directory.path().join("zoo.cfg")
    }

    fn log_file(&self) -> PathBuf {
        self.directory.path().join("zkd.log")
    }
}

impl Drop for Server {
    #[expect(clippy::print_stderr, reason = "the test harness shows it with the failure")]
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            // This fails if the process has already ended, which is fine.
            let _ = process.kill();
            let _ = process.wait();
        }
        if std::thread::panicking() {
            eprintln!("---- log of the server at {} ----\n{}", self.client_address(), self.log());
        }
    }
}

/// Nearly every host has several threads for clients, so the tests have them too, however few cores they run on.
fn client_threads() -> Option<String> {
    Some(std::env::var("ZKD_TEST_CLIENT_THREADS").unwrap_or_else(|_| "3".to_owned())).filter(|count| count != "auto")
}

/// Finds `count` consecutive ports that are free at all these addresses.
/// They lie below the ports of outgoing connections, which come from the same addresses.
pub(super) fn first_of_free_ports(addresses: &[Ipv4Addr], count: u16) -> u16 {
    eventually("consecutive ports are free", || {
        let first = fastrand::u16(15_000..32_000);
        let is_free = |port| addresses.iter().all(|&address| TcpListener::bind((address, port)).is_ok());
        (first..first + count).all(is_free).then_some(first)
    })
}

/// A loopback address for one server, so that no other test takes its ports. On Linux, all of 127.0.0.0/8 belongs to this machine.
pub(crate) fn unused_address() -> Ipv4Addr {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let [.., high, low] = std::process::id().to_be_bytes();
    let count = COUNT.fetch_add(1, Ordering::Relaxed) % 254;
    Ipv4Addr::new(127, high, low, count as u8 + 1)
}
