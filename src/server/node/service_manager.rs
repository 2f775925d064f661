//! Reports the server's status to systemd: when it has started, whether it hangs, and its role (`Type=notify`, `WatchdogSec=`).
//!
//! Each message is a datagram to the socket that the environment variable `NOTIFY_SOCKET` names: sd_notify(3).

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use std::{env, io, thread};

use zkd_core::replication::peer::Mode;

use crate::admin::{ServerView, cpu_seconds};

/// How often a server that still loads its database asks systemd for more time.
const LOADING_INTERVAL: Duration = Duration::from_secs(5);
/// A server that loads its database and does not ask again within this time is stopped by systemd.
const LOADING_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a running server notifies systemd, unless `WatchdogSec=` requires a shorter interval.
const RUNNING_INTERVAL: Duration = Duration::from_secs(1);
/// The number of notifications in each `WatchdogSec=` period.
const REPORTS_PER_WATCHDOG: u32 = 3;
/// A message is dropped if systemd does not read it within this time.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// The service manager that has started this process. Without one, nothing is reported.
#[derive(Debug, Default)]
pub struct ServiceManager {
    connection: Option<NotifyConnection>,
}

#[derive(Debug)]
struct NotifyConnection {
    socket: NotifySocket,
    /// Tells the reporting thread that the server has started, and passes it the health check.
    started: Sender<HealthCheck>,
}

/// Checks the health of a running server.
type HealthCheck = Box<dyn Fn() -> Health + Send>;

#[derive(Clone, PartialEq, Eq, Debug)]
struct Health {
    hangs: bool,
    /// What `systemctl status` shows.
    status: String,
}

impl ServiceManager {
    /// Begins to report, on a dedicated thread, if the environment names a socket. Until [`ServiceManager::started`] is called,
    /// the server is reported as loading its database: systemd waits as long as it makes progress.
    #[must_use]
    pub fn from_environment() -> Self {
        let Some(name) = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty()) else { return Self::default() };
        let connection = NotifyConnection::open(&name, watchdog_interval())
            .inspect_err(|error| {
                tracing::warn!(
                    %error, socket = %name.display(),
                    "cannot report the server's status to systemd; it may restart the server"
                )
            })
            .ok();
        Self { connection }
    }

    /// The server listens on its ports. A member of an ensemble need not have found a quorum: `systemctl start` of the first
    /// member would wait for the second one otherwise.
    pub fn started(&self, server: &ServerView) {
        if let Some(connection) = &self.connection {
            let server = server.clone();
            let _thread_is_gone = connection.started.send(Box::new(move || health(&server)));
        }
    }

    /// The server has been asked to stop.
    pub fn stopping(&self) {
        if let Some(connection) = &self.connection {
            connection.socket.send("STOPPING=1\nSTATUS=stopping");
        }
    }
}

impl NotifyConnection {
    fn open(name: &OsStr, watchdog: Option<Duration>) -> io::Result<Self> {
        let socket = NotifySocket::open(name)?;
        let reporter = Reporter {
            socket: socket.try_clone()?,
            loading_interval: LOADING_INTERVAL,
            running_interval: watchdog.map_or(RUNNING_INTERVAL, |watchdog| watchdog.min(RUNNING_INTERVAL)),
        };
        let (started, starts) = channel();
        thread::Builder::new().name("systemd".to_owned()).spawn(move || reporter.run(&starts, cpu_seconds))?;
        Ok(Self { socket, started })
    }
}

/// How often this process must notify systemd, from `WatchdogSec=`.
fn watchdog_interval() -> Option<Duration> {
    let number = |name| env::var(name).ok()?.parse::<u64>().ok();
    // A process may inherit the variables of its parent.
    let is_for_other_process = number("WATCHDOG_PID").is_some_and(|pid| pid != u64::from(std::process::id()));
    let micros = number("WATCHDOG_USEC")?;
    if is_for_other_process || micros == 0 {
        return None;
    }
    Some(Duration::from_micros(micros) / REPORTS_PER_WATCHDOG)
}

#[derive(Debug)]
struct NotifySocket {
    socket: UnixDatagram,
    address: SocketAddr,
}

impl NotifySocket {
    /// `name` is a path, or `@` and an abstract name.
    fn open(name: &OsStr) -> io::Result<Self> {
        let address = match name.as_bytes() {
            [b'@', name @ ..] => zkd_io::platform::abstract_address(name)?,
            _ => SocketAddr::from_pathname(name)?,
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        Ok(Self { socket, address })
    }

    fn try_clone(&self) -> io::Result<Self> {
        Ok(Self { socket: self.socket.try_clone()?, address: self.address.clone() })
    }

    fn send(&self, message: &str) {
        if let Err(error) = self.socket.send_to_addr(message.as_bytes(), &self.address) {
            tracing::debug!(%error, message, "cannot send a message to systemd");
        }
    }
}

struct Reporter {
    socket: NotifySocket,
    loading_interval: Duration,
    running_interval: Duration,
}

impl Reporter {
    /// Reports until the other end of `started` is gone. `cpu_seconds` returns the CPU time of this process.
    fn run(&self, started: &Receiver<HealthCheck>, cpu_seconds: impl Fn() -> Option<f64>) {
        if let Some(check) = self.report_loading(started, cpu_seconds) {
            self.report_running(started, &check);
        }
    }

    /// Extends the start timeout while the process makes progress. A process that is blocked on a hung disk uses no CPU time.
    fn report_loading(
        &self,
        started: &Receiver<HealthCheck>,
        cpu_seconds: impl Fn() -> Option<f64>,
    ) -> Option<HealthCheck> {
        let mut last = None;
        loop {
            let used = cpu_seconds();
            if used.is_none() || used != last {
                let micros = LOADING_TIMEOUT.as_micros();
                self.socket.send(&format!("EXTEND_TIMEOUT_USEC={micros}\nSTATUS=loading the database"));
            }
            last = used;
            match started.recv_timeout(self.loading_interval) {
                Ok(check) => return Some(check),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return None,
            }
        }
    }

    fn report_running(&self, started: &Receiver<HealthCheck>, check: &HealthCheck) {
        let mut last = check();
        self.socket.send(&format!("READY=1\nSTATUS={}", last.status));
        while let Err(RecvTimeoutError::Timeout) = started.recv_timeout(self.running_interval) {
            let health = check();
            if !health.hangs {
                self.socket.send("WATCHDOG=1");
            }
            if health.status != last.status {
                self.socket.send(&format!("STATUS={}", health.status));
            }
            last = health;
        }
    }
}

fn health(server: &ServerView) -> Health {
    if let Some(why) = server.pulse.hangs(server.clock.now().instant) {
        return Health { hangs: true, status: format!("hangs: {why}") };
    }
    let role = match server.role_status.read().mode {
        Mode::Looking => "looking for a leader; clients are not served until a quorum of the members is running",
        Mode::ReadOnly => "without a quorum; clients can only read",
        Mode::Standalone => "standalone; serves clients",
        Mode::Leader => "leader; serves clients",
        Mode::Follower => "follower; serves clients",
        Mode::Observer => "observer; serves clients",
    };
    let full = if server.pulse.disk_is_full() { "; the disk is full, so writes wait" } else { "" };
    Health { hangs: false, status: format!("{role}{full}") }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::Arc;

    use parking_lot::Mutex;
    use tempfile::TempDir;

    use super::*;

    /// The other end of a reporter's socket. No message is late: each is expected within this time.
    const TIMEOUT: Duration = Duration::from_secs(60);

    fn reporter() -> (TempDir, UnixDatagram, Reporter) {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("notify");
        let systemd = UnixDatagram::bind(&path).expect("a socket");
        systemd.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let socket = NotifySocket::open(path.as_os_str()).expect("a socket");
        let interval = Duration::from_millis(1);
        (directory, systemd, Reporter { socket, loading_interval: interval, running_interval: interval })
    }

    fn next(systemd: &UnixDatagram) -> String {
        let mut message = [0; 500];
        let length = systemd.recv(&mut message).expect("a message");
        String::from_utf8_lossy(&message[..length]).into_owned()
    }

    #[test]
    fn a_loading_server_extends_the_start_timeout_only_while_it_uses_the_cpu() {
        let (_directory, systemd, reporter) = reporter();
        let (started, starts) = channel();
        let started = Cell::new(Some(started));
        let calls = Cell::new(0);
        // The process works for two intervals, then hangs for three, then fails.
        let cpu_seconds = || {
            calls.set(calls.get() + 1);
            if calls.get() == 5 {
                drop(started.take());
            }
            Some(f64::from(calls.get().min(2)))
        };
        assert!(reporter.report_loading(&starts, cpu_seconds).is_none());
        systemd.set_nonblocking(true).expect("a socket");
        let more_time = "EXTEND_TIMEOUT_USEC=60000000\nSTATUS=loading the database";
        assert_eq!([next(&systemd), next(&systemd)], [more_time; 2]);
        assert!(systemd.recv(&mut [0; 500]).is_err(), "no third message");
    }

    #[test]
    fn a_server_that_hangs_does_not_feed_the_watchdog_until_it_recovers() {
        let (_directory, systemd, reporter) = reporter();
        let health = |hangs, status: &str| Health { hangs, status: status.to_owned() };
        let shared = Arc::new(Mutex::new(health(false, "follower")));
        let (started, starts) = channel();
        let thread = thread::spawn(move || reporter.run(&starts, || None));
        let checked = Arc::clone(&shared);
        started.send(Box::new(move || checked.lock().clone())).expect("the thread runs");
        let next_but = |ignored: &str| loop {
            let message = next(&systemd);
            if !message.starts_with(ignored) {
                return message;
            }
        };
        assert_eq!(next_but("EXTEND_TIMEOUT_USEC="), "READY=1\nSTATUS=follower");
        assert_eq!(next(&systemd), "WATCHDOG=1");
        *shared.lock() = health(true, "hangs");
        assert_eq!(next_but("WATCHDOG=1"), "STATUS=hangs");
        *shared.lock() = health(false, "leader");
        assert_eq!([next(&systemd), next(&systemd)], ["WATCHDOG=1", "STATUS=leader"], "nothing while it hung");
        drop(started);
        thread.join().expect("the thread ends");
    }
}
