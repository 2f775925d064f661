//! A running server: how it starts, runs and stops.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use zkd_core::database::pipeline::audit_server;
use zkd_core::database::storage::Dir;
use zkd_core::events::Event;
use zkd_core::metrics::Metrics;
use zkd_core::replication::peer::{QuorumPeer, RecoveredState};
use zkd_io::disk::{OpenError, RealDisk};
use zkd_io::memory::allocator::fit_allocator_to;
use zkd_io::net::{
    ClientContext, ClientPort, ClientPortConfig, Clock, ElectionPort, ListenError, check_port_free, listen,
};
use zkd_io::workers::FILE_WORK;

use super::autopurge::start_purging;
use super::backup::backups::ServerBackups;
use super::clock::SystemClock;
use super::config::live_settings::LiveSettings;
use super::config::peer_config::peer_config;
use super::config::settings::ServerSettings;
use super::config::tls_keys::TlsKeys;
use super::event_loop::EventLoop;
use super::event_loop::output_executor::OutputExecutor;
use super::event_loop::role_times::RoleTimes;
use super::event_loop_handle::EventLoopHandle;
use super::files::RealFiles;
use super::files::file_executor::FileExecutor;
use super::files::file_queue::FileQueue;
use super::files::log_files::{LogFiles, log_reports};
use super::files::member_files::MemberFiles;
use super::files::server_data::ServerData;
use super::integrity::disk_watch::{disk_failure, watch_disks};
use super::integrity::file_watch::FileWatch;
use super::integrity::scrubber::start_scrubbing;
use super::memory::memory_watch::watch_memory;
use super::oracle_file::watch_oracle;
use super::ports::ensemble_ports::EnsemblePorts;
use super::ports::http_ports::HttpPorts;
use super::server_error::ServerError;
use super::server_view::{client_context, server_view};
use super::threads::Threads;
use crate::admin::{BackupService, ConfigReloader, ConsoleLogins, ServerView, announce, start_history, user_name};

/// How long a start waits for the directories of a server that may be exiting.
const PREDECESSOR_EXITS_WITHIN: Duration = Duration::from_secs(3);

/// How long connections may take to send their last responses when the server stops.
const CLOSE_CONNECTIONS_MAX: Duration = Duration::from_millis(500);

/// Where the client ports listen.
#[derive(Clone, Copy)]
struct ClientAddresses {
    /// `clientPort`.
    plain: Option<SocketAddr>,
    /// `secureClientPort`.
    secure: Option<SocketAddr>,
}

/// A running server.
pub struct Server {
    view: ServerView,
    event_loop: EventLoopHandle,
    client_port: ClientPort,
    file_watch: FileWatch,
    client_address: Option<SocketAddr>,
    /// Ends when the event loop has stopped.
    event_loop_task: JoinHandle<()>,
    /// Receives the reason when the server cannot continue.
    failures: mpsc::Receiver<String>,
    /// Receives the reason when the next start would not find this server's files.
    displaced: oneshot::Receiver<String>,
    files: Arc<RealFiles>,
    /// `None` on a standalone server.
    election_port: Option<ElectionPort>,
    console_logins: Option<Arc<ConsoleLogins>>,
}

impl Server {
    /// Starts a server. If a port is in use, the server stops before it reads or changes any data. Clients can connect when
    /// the database is recovered and the log is open. `before_serving` is called before that, and
    /// `start_reloader` before the admin server answers.
    ///
    /// # Errors
    /// See [`ServerError`].
    pub fn start(
        settings: &ServerSettings,
        before_serving: impl FnOnce(),
        start_reloader: impl FnOnce(LiveSettings) -> std::io::Result<Arc<dyn ConfigReloader>>,
    ) -> Result<Self, ServerError> {
        let began = Instant::now();
        let metrics = Arc::<Metrics>::default();
        let clock = Arc::<SystemClock>::default();
        let started_at = clock.now().instant;

        fit_allocator_to(&settings.host, settings.budget.threads);
        wait_for_predecessor(settings);
        let tls_keys = TlsKeys::load(settings)?;
        let http_ports = HttpPorts::open(settings, &tls_keys)?;
        let disk = lock_data_directories(settings)?;
        let threads = Threads::start(settings.budget.threads.count)?;
        FILE_WORK.keep_one_thread()?;
        check_client_ports_free(settings, &threads)?;
        let (data, recovered, repair) =
            ServerData::recover(settings, disk, &metrics, random_seed(&*clock), clock.now())?;
        let peer = new_peer(settings, &data, recovered, &metrics, &*clock)?.with_repair_state(clock.now(), repair);

        // From here on, requests and packets may come in. They wait in `inbox` until the event loop runs.
        let (event_loop, inbox) = EventLoopHandle::new(&threads.event_loop);
        let (failure_sender, failures) = mpsc::channel(1);
        let ensemble_ports = EnsemblePorts::open(settings, &tls_keys, &data, &event_loop, &threads)?;
        let election_port = ensemble_ports.as_ref().map(EnsemblePorts::election_port);
        let mut view = server_view(settings, started_at, &data, metrics, clock, &event_loop, tls_keys.all());
        view.info.admin_url = http_ports.admin_url();
        let displaced = watch_disks(settings, &data.files, &view.disks, failure_sender.downgrade())?;
        announce(&view);
        watch_oracle(settings, &view.clock, &event_loop)?;
        let log_reports = log_reports(settings, &view, &data, &event_loop, &failure_sender);
        let scrub = start_scrubbing(settings, &data.snapshots, &event_loop)?;
        let log = LogFiles::open(data.files.disk.log_dir(), settings.log, log_reports)?;
        let members = member_files(settings, &data);
        let file_watch = FileWatch::start(settings, &data, members.clone(), &event_loop)?;
        before_serving();
        let clients = client_context(settings, &view, &event_loop);
        http_ports.hold_requests();
        let (client_port, listening) = listen_for_clients(settings, &tls_keys, &clients, &threads)?;
        if let Some(address) = listening.plain {
            // The system chooses the port if `clientPort` is 0.
            view.client_port.store(address.port().into(), Relaxed);
        }
        tls_keys.watch(settings)?;
        settings.kerberos.reload_on_change()?;

        let live_settings = LiveSettings {
            view: view.clone(),
            clients: Arc::clone(&clients),
            event_loop: event_loop.clone(),
            host: settings.host,
            memory_source: settings.memory_source,
            snapshot_dir: data.files.disk.dir(Dir::Snapshots).clone(),
        };
        let backups = ServerBackups::new(settings, &data, &view, &event_loop);
        let file_executor = FileExecutor {
            log,
            snapshots: data.snapshots.clone(),
            members,
            kept: data.kept,
            scrub,
            clock: Arc::clone(&view.clock),
            event_loop: event_loop.clone(),
            failures: failure_sender.clone(),
            has_failed: false,
        };
        let executor = OutputExecutor {
            files: FileQueue::start(file_executor, data.recorder)?,
            budget: settings.budget,
            metrics: Arc::clone(&view.metrics),
            event_loop: event_loop.clone(),
            failures: failure_sender,
            role_status: Arc::clone(&view.role_status),
            role_times: RoleTimes::new(Arc::clone(&view.metrics)),
            clients,
            ensemble: ensemble_ports.map(|ports| ports.with_client_port(settings, &client_port, &view)),
            history_changed: backups.history_changed(),
        };
        let task = EventLoop::new(peer, executor, Arc::clone(&view.clock))?;
        let now = view.clock.now().instant;
        view.pulse.note_commits(now, zkd_core::wire::ids::Zxid::ZERO, false);
        view.pulse.beat(now, false);
        let event_loop_task = threads.event_loop.spawn(task.run(inbox));
        let reloader = start_reloader(live_settings)?;
        view.reloader.get_or_init(|| reloader);
        start_purging(settings, &data.snapshots, &event_loop)?;
        watch_memory(settings, &view, &event_loop)?;
        start_history(view.clone())?;
        let console_logins = http_ports.serve(view.clone(), backups)?;
        log_started(listening, began.elapsed(), settings);
        audit(&view, "serverStart", "success");
        Ok(Self {
            view,
            event_loop,
            client_port,
            file_watch,
            client_address: listening.plain,
            event_loop_task,
            failures,
            displaced,
            files: data.files,
            election_port,
            console_logins,
        })
    }

    /// What reports show of this server.
    #[must_use]
    pub const fn view(&self) -> &ServerView {
        &self.view
    }

    /// The logins of the console, if there is an admin server.
    #[must_use]
    pub fn console_logins(&self) -> Option<&ConsoleLogins> {
        self.console_logins.as_deref()
    }

    /// Where the plaintext client port listened when the server started.
    #[must_use]
    pub const fn client_address(&self) -> Option<SocketAddr> {
        self.client_address
    }

    /// Runs until `asked_to_stop` ends; then answers the requests in flight and stops.
    ///
    /// # Errors
    /// [`ServerError::Failed`] if the server cannot continue, for example because a file cannot be written.
    /// [`ServerError::Displaced`] if its files are no longer where the next start would look for them.
    /// [`ServerError::Election`] if a reconfiguration has given its ID to another host.
    pub async fn run(mut self, asked_to_stop: impl Future<Output = ()>) -> Result<(), ServerError> {
        let election_port = self.election_port.take();
        let replaced = async { Some(election_port.as_ref()?.until_replaced().await) };
        tokio::select! {
            Some(error) = replaced => self.stop(None).await.and(Err(ServerError::Election(error))),
            failure = self.failures.recv() => {
                let failure = failure.unwrap_or_else(|| "the event loop has exited".to_owned());
                // That ends the log thread too.
                let conflict = self.files.disk.log_dir().conflict();
                Err(conflict.map_or(ServerError::Failed(failure), ServerError::Displaced))
            }
            Ok(reason) = &mut self.displaced => self.stop(Some(reason)).await,
            () = asked_to_stop => self.stop(None).await,
        }
    }

    async fn stop(self, displaced: Option<String>) -> Result<(), ServerError> {
        audit(&self.view, "serverStop", "invoked");
        self.file_watch.settle().await;
        self.client_port.stop_all();
        self.event_loop.stop();
        if self.event_loop_task.await.is_err() {
            tracing::error!("the event loop failed while the server was stopping");
        }
        self.view.connections.close_all();
        let deadline = Instant::now() + CLOSE_CONNECTIONS_MAX;
        while !self.view.connections.is_empty() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        self.view.disks.refresh();
        let missing = self.files.needed.missing.lock().clone();
        if let Some(reason) = displaced.or_else(|| self.view.disks.displacement()) {
            return Err(ServerError::Displaced(with_whereabouts(reason, &self.files.disk, missing.as_deref())));
        }
        if let Some(failure) = disk_failure(&self.files) {
            return Err(ServerError::Failed(failure));
        }
        if let Some(file) = missing {
            return Err(ServerError::Failed(format!(
                "the next start needs a leader or a backup, because {file} is missing and could not be replaced"
            )));
        }
        Event::Stopped.report();
        Ok(())
    }
}

/// Adds to the reason of a displacement where the database is, if that is not in the directories that the server has opened.
fn with_whereabouts(reason: String, disk: &RealDisk, missing: Option<&str>) -> String {
    let refuges: Vec<_> = [disk.snapshot_dir().refuge(), disk.log_dir().refuge()].into_iter().flatten().collect();
    match missing {
        Some(file) => format!("{reason}, and {file} is missing and could not be replaced"),
        None if refuges.is_empty() => reason,
        None => format!(
            "other data have taken the place of this server's files in {}, so its newest data are now in {}",
            **disk.snapshot_dir(),
            refuges.join(" and ")
        ),
    }
}

/// Gives a server that was just told to stop the time to exit. Scripts start the next one without waiting, which works with Apache
/// because a JVM starts slowly.
fn wait_for_predecessor(settings: &ServerSettings) {
    let directories = settings.directories();
    if !RealDisk::is_in_use(&directories) {
        return;
    }
    tracing::info!("waiting for another process to release the data directories");
    let began = Instant::now();
    while began.elapsed() < PREDECESSOR_EXITS_WITHIN && RealDisk::is_in_use(&directories) {
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn lock_data_directories(settings: &ServerSettings) -> Result<Arc<RealDisk>, OpenError> {
    RealDisk::lock(&settings.directories()).map(Arc::new)
}

/// Fails if another process listens on a client port. Apache's servers do not lock their directories: if one runs here, its
/// port is the only sign of it, and its files must stay as they are (storage.md 7).
fn check_client_ports_free(settings: &ServerSettings, threads: &Threads) -> Result<(), ListenError> {
    let addresses = [settings.client_listen_address(), settings.secure_listen_address()];
    addresses.into_iter().flatten().try_for_each(|address| check_port_free(&address, &threads.event_loop))
}

/// Creates the peer, which decides everything that happens to the recovered data.
fn new_peer(
    settings: &ServerSettings,
    data: &ServerData,
    recovered: RecoveredState,
    metrics: &Arc<Metrics>,
    clock: &dyn Clock,
) -> std::io::Result<QuorumPeer> {
    // A different seed from the database's: session ids depend on it, and clients must not learn from them how the database
    // hashes names.
    let config = peer_config(settings, &data.files.database, metrics, random_seed(clock))?;
    Ok(QuorumPeer::new(config, recovered, clock.now()))
}

/// `None` without `reconfigEnabled`.
fn member_files(settings: &ServerSettings, data: &ServerData) -> Option<Arc<Mutex<MemberFiles>>> {
    let config = &settings.config;
    if !config.reconfig {
        return None;
    }
    let ensemble = settings.ensemble.as_ref()?;
    let file = config.file.clone()?;
    let membership = ensemble.config.membership.clone();
    let metrics = Arc::clone(&data.snapshots.metrics);
    let kept = Arc::clone(&data.kept);
    let files = MemberFiles::new(file, ensemble.me, membership, config.dynamic_file.clone(), metrics, kept);
    Some(Arc::new(Mutex::new(files)))
}

/// Opens the client ports.
fn listen_for_clients(
    settings: &ServerSettings,
    tls_keys: &TlsKeys,
    clients: &Arc<ClientContext>,
    threads: &Threads,
) -> Result<(ClientPort, ClientAddresses), ListenError> {
    let ports = ClientPortConfig {
        plain: settings.client_listen_address(),
        secure: settings.secure_listen_address(),
        tls: tls_keys.clients.clone(),
        port_unification: settings.config.tls.client_unification,
    };
    let (port, [plain, secure]) =
        listen(clients, ports, settings.config.listen_backlog, &threads.accepting, &threads.clients)?;
    Ok((port, ClientAddresses { plain, secure }))
}

fn log_started(listening: ClientAddresses, took: Duration, settings: &ServerSettings) {
    let ClientAddresses { plain: address, secure } = listening;
    let ms = took.as_millis();
    match (address, secure) {
        (None, None) => Event::StartedWithoutPort { ms }.report(),
        _ => Event::Started { address, secure, ms }.report(),
    }
    // Test suites wait for these lines of Apache's, some with the address as Java prints it.
    for at in [address, secure].into_iter().flatten() {
        let host = if at.ip().is_unspecified() { "0.0.0.0/0.0.0.0".to_owned() } else { format!("/{}", at.ip()) };
        tracing::info!("binding to port {host}:{}", at.port());
    }
    if settings.config.skip_acl {
        tracing::warn!("skipACL is set, so every client can read and change every znode, whatever its ACL");
    }
    tracing::info!("ZooKeeper audit is {}.", if settings.config.audit { "enabled" } else { "disabled" });
}

fn audit(view: &ServerView, operation: &str, result: &str) {
    if view.database.read().audits() {
        audit_server(&user_name(), operation, result);
    }
}

/// A seed for hash tables, session ids and the times of snapshots. Each call returns a different one: its randomness comes from
/// the system.
fn random_seed(clock: &dyn Clock) -> u64 {
    use std::hash::{BuildHasher, RandomState};
    RandomState::new().hash_one(clock.now().wall.unix_millis())
}
